//! The brokers and their disks.

use health::{BrokerState, ClusterSnapshot};
use tools_common::human;

use super::{
    Failure, Page, action, heading, moves, only_visible, state_of,
    table::{Column, table as a_table},
    taken,
};
use crate::{html, html::Html, site::Visit};

pub(super) async fn page(visit: &Visit) -> Result<Page, Failure> {
    let (state, cached) = (&visit.state, visit.state.snapshot().await?);
    let mut main = heading("Brokers", [action(state, "/console/brokers/balance", &[], "Balance")]);
    main.push(html!("{}{}", moves::section(visit).await, table(&cached.report.snapshot)));
    let forms = cached.report.snapshot.cluster.nodes.iter().map(|node| {
        let id = node.id.0.to_string();
        match cached.report.snapshot.is_drained(node.id) {
            true => action(state, "/console/brokers/refill", &[("id", &id)], &format!("Uncordon broker {id}")),
            false => action(state, "/console/brokers/drain", &[("id", &id)], &format!("Drain broker {id}")),
        }
    });
    main.push(html!("<div class=\"actions\">{}</div>", forms.collect::<Html>()));
    let mut dirs = Vec::new();
    for node in &cached.report.snapshot.cluster.nodes {
        dirs.extend(cached.report.snapshot.brokers.dirs(node.id).iter().map(|dir| (node.id, dir)));
    }
    let brokers = &cached.report.snapshot.brokers;
    let rows = dirs.into_iter().map(|(id, dir)| {
        [
            html!("broker {}", id.0),
            match &dir.error {
                Some(error) => state_of("stopped", &format!("■ {error}")),
                None if brokers.has_lost(id, dir) => state_of("risk", "▲ meta.properties is missing"),
                None => state_of("well", "● online"),
            },
            html!("{}", dir.path),
            size(brokers.used_bytes(id, dir)),
            free(dir.usable_bytes, brokers.few_inodes(id, dir).is_some()),
            size(dir.total_bytes),
        ]
    });
    let columns = [
        (Column::Name, "Broker"),
        (Column::State, "State"),
        (Column::Text, "Directory"),
        (Column::Figure, "Log size"),
        (Column::Figure, "Free space"),
        (Column::Number, "Capacity"),
    ];
    main.push(html!("<h2>Log directories</h2>{}", a_table("Log directories", columns, rows)));
    main.push(integrity(&cached.report.snapshot));
    main.extend(only_visible(state, &cached.report.snapshot));
    main.push(taken(&cached));
    Ok(Page::live("Brokers", main))
}

/// The scrub and the repairs of each broker.
fn integrity(snapshot: &ClusterSnapshot) -> Html {
    let rows = snapshot.cluster.nodes.iter().map(|node| {
        let repairs =
            snapshot.repairs_of(node.id).map(|all| if all.is_empty() { "none".to_owned() } else { all.join(", ") });
        let [scrub, repairs] =
            [snapshot.scrub_of(node.id), repairs].map(|text| html!("{}", text.as_deref().unwrap_or("?")));
        [html!("broker {}", node.id.0), scrub, repairs]
    });
    let columns = [(Column::Name, "Broker"), (Column::Fact, "Scrub"), (Column::Fact, "Repairs since startup")];
    html!("<h2>Log integrity</h2>{}", a_table("Log integrity", columns, rows))
}

fn size(bytes: Option<i64>) -> Html {
    bytes.map_or_else(|| html!("?"), |bytes| html!("{}", human::size(bytes)))
}

fn free(bytes: Option<i64>, lacks_inodes: bool) -> Html {
    if lacks_inodes { html!("low on inodes") } else { size(bytes) }
}

/// All brokers, each with its state.
pub(super) fn table(snapshot: &ClusterSnapshot) -> Html {
    let ClusterSnapshot { cluster, brokers, .. } = snapshot;
    let rows = cluster.nodes.iter().map(|node| {
        let load = snapshot.load(node.id);
        let state = match brokers.state(node.id) {
            _ if snapshot.has_stalled_dir(node.id) => state_of("risk", &format!("▲ {}", snapshot.state_of(node.id))),
            BrokerState::Up => state_of("well", &format!("● {}", snapshot.state_of(node.id))),
            BrokerState::Down => state_of("stopped", &format!("■ {}", snapshot.state_of(node.id))),
            BrokerState::Unreachable => state_of("risk", "? unreachable"),
        };
        [
            html!("{} <span class=\"quiet\">{}</span>", node.id.0, format!("{}:{}", node.host, node.port)),
            state,
            html!("{}", node.rack.as_deref().unwrap_or("–")),
            html!("{}", human::count(load.leaders as i64)),
            html!("{}", human::count(load.replicas as i64)),
            size(load.used_bytes),
            free(load.usable_bytes, brokers.lacks_inodes(node.id)),
        ]
    });
    let columns = [
        (Column::Name, "Broker"),
        (Column::State, "State"),
        (Column::Text, "Rack"),
        (Column::Number, "Leaders"),
        (Column::Number, "Replicas"),
        (Column::Figure, "Size"),
        (Column::Figure, "Free space"),
    ];
    a_table("Brokers", columns, rows)
}
