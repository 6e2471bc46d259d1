//! Balances the brokers, drains one, and stops that.

use super::{
    Change, Form, Kind, Work,
    fields::{Control, Field, Input},
};
use crate::{
    commands::{CommandError, Words},
    console::moves,
    html,
    html::{Html, link},
    site::Visit,
};

pub(super) fn form(kind: Kind, visit: &Visit) -> Form {
    let id = visit.request.get("id");
    let hint = "Bytes per second that each broker may copy, such as 100MiB. Empty keeps the cluster's limit.";
    let (title, intro) = match kind {
        Kind::Balance => {
            ("Balance the brokers".to_owned(), "This spreads replicas and leaders evenly, while clients go on.")
        }
        Kind::Drain => {
            (format!("Drain broker {id}"), "This moves all its replicas to the others. It then gets no new ones.")
        }
        Kind::Refill => {
            (format!("Use broker {id} again"), "It then gets new partitions, and a balance moves others there.")
        }
        _ => ("Stop the moves".to_owned(), "This cancels all moves, also those that other tools have begun."),
    };
    let limit =
        matches!(kind, Kind::Balance | Kind::Drain).then(|| Field::new("limit", "Limit", Control::Text).hint(hint));
    let undo = html!(
        "<p>After a drain that was stopped: <a href=\"{}\">use it again</a>.</p>",
        link("/console/brokers/refill", &[("id", id)])
    );
    let undo = if kind == Kind::Drain { undo } else { Html::default() };
    let (back, button) = ("/console/brokers".to_owned(), (kind == Kind::Stop).then_some("Stop"));
    let intro = html!("<p>{}</p>{}", intro, undo);
    Form { title, back, intro, fields: limit.into_iter().collect(), button, ..Form::default() }
}

pub(super) async fn change(kind: Kind, visit: &Visit, input: &Input) -> Result<Change, CommandError> {
    let (id, balance) = (visit.request.get("id"), Words::new("cluster balance", &[]));
    let drain = Words::new("cluster drain", &[id]);
    let (words, title) = match kind {
        Kind::Balance => (balance, "Balancing the brokers".to_owned()),
        Kind::Drain => (drain, format!("Draining broker {id}")),
        Kind::Refill => {
            let (words, status) = (drain.flag("--undo", true), format!("Broker {id} gets new partitions again."));
            let dry_run = Some(words.clone().flag("--dry-run", true));
            return Ok(Change { commands: vec![words], dry_run, status, ..Change::default() });
        }
        _ => {
            moves::stop(visit).await?;
            let status =
                "Stopped the moves. A broker that was being drained gets no new partitions until you use it again."
                    .to_owned();
            return Ok(Change { commands: vec![balance.flag("--stop", true)], status, ..Change::default() });
        }
    };
    let (words, cached) = (words.option("--max", input.get("limit")), visit.state.snapshot().await);
    let snapshot = &cached.map_err(|error| CommandError::of(&error))?.report.snapshot;
    // Sizes change all the time, and the command plans anew as it goes.
    let brokers = snapshot.cluster.nodes.iter().map(|node| (node.id, snapshot.state_of(node.id))).collect::<Vec<_>>();
    Ok(Change {
        dry_run: Some(words.clone().flag("--dry-run", true)),
        commands: vec![words.flag("--yes", true)],
        basis: Some(format!("{brokers:?} {}", snapshot.partitions().count())),
        status: format!("{title} has begun."),
        work: Work::Moves(title),
        ..Change::default()
    })
}
