//! `milena cluster balance --stop`: cancels all moves, between brokers and between the log directories of each.

use anyhow::{Result, bail};
use client::{Admin, admin::AdminError, escape::for_shell};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::BrokerId,
};
use serde_json::json;

use super::{limit, lists::Lists, moves, show_only, survey::Survey, waits::some_of};
use crate::{context::Out, failure::Listed, terminal::note, text};

/// Shows what [`run`] would cancel.
pub(super) async fn show(out: &mut Out, admin: &Admin) -> Result<()> {
    let survey = Survey::take(admin, &[]).await?;
    survey.warn_of_down(&SortedSet::new(), None);
    let moving = survey.moving.iter().map(ToString::to_string).collect::<Vec<_>>();
    let replicas = survey.dirs.values().flatten().flat_map(|dir| &dir.replicas);
    let copies = replicas.filter(|replica| replica.is_future).count();
    let names = if moving.is_empty() { String::new() } else { format!(" ({})", some_of(&moving)) };
    let [between, within] = [moving.len(), copies].map(|count| text::counted(count as i64, "move"));
    let plan = format!("This cancels {between} between brokers{names}, and {within} between log directories.");
    show_only(out, &plan, json!({ "moving_partitions": moving.len(), "log_dir_moves": copies }))
}

pub(super) async fn run(out: &mut Out, admin: &Admin) -> Result<()> {
    let moving = admin.reassignments().await?;
    let up = admin.describe_cluster().await?.nodes.iter().filter(|node| !node.fenced).map(|node| node.id).collect();
    // Only where the lists are needed can a run of this command have made them.
    let needs_lists = !moving.is_empty() && limit::needs_lists(admin, &up).await?;
    let lists = if needs_lists { Lists::of_moves(admin).await? } else { Lists::default() };
    let (cancelled, refused) = moves::try_to_cancel(admin, moving.keys()).await?;
    lists.clear(admin).await?;
    let names = some_of(&refused.iter().map(|(name, _)| name).collect::<Vec<_>>());
    let still_moving = refused.first().map(|(_, refusal)| format!("still being moved: {names}. {refusal}"));
    let mut problems = still_moving.into_iter().collect::<SortedSet<_>>();
    let (mut copies, mut unasked) = (0, Vec::new());
    for id in &up {
        match cancel_copies(admin, *id, &mut problems).await {
            Ok(count) => copies += count,
            Err(error) if error.is_of_lost_broker() => {
                note!("Warning: broker {id} cannot be reached, so copies between its log directories may go on.");
                unasked.push(id.0);
            }
            Err(error) => _ = problems.insert(format!("broker {id}: {error}")),
        }
    }
    if out.is_json() {
        out.json(&json!({
            "cancelled_partitions": cancelled,
            "cancelled_log_dir_moves": copies,
            "unreachable_brokers": unasked,
        }))?;
    } else {
        match cancelled {
            0 if copies > 0 => {}
            0 if problems.is_empty() && unasked.is_empty() => out.line("Nothing is being moved.")?,
            0 if !moving.is_empty() => {}
            0 => out.line("Nothing is being moved between brokers.")?,
            1 => out.line("Cancelled the move of 1 partition. It stays where it was.")?,
            _ => {
                let partitions = text::counted(cancelled as i64, "partition");
                out.line(format!("Cancelled the moves of {partitions}. They stay where they were."))?;
            }
        }
        if copies > 0 {
            out.line(format!("Cancelled {} between log directories.", text::counted(copies as i64, "move")))?;
        }
    }
    if !problems.is_empty() {
        let title = "not all moves are cancelled:".to_owned();
        bail!(Listed { title, items: problems.into_iter().collect() });
    }
    Ok(())
}

/// Sends each replica that is being copied to the directory that has it, which ends the copy. Returns how many.
async fn cancel_copies(admin: &Admin, broker: BrokerId, problems: &mut SortedSet<String>) -> Result<usize, AdminError> {
    let dirs = admin.describe_log_dirs(broker).await?;
    let replicas = || dirs.iter().flat_map(|dir| dir.replicas.iter().map(move |replica| (replica, &dir.path)));
    let copied = replicas().filter(|(replica, _)| replica.is_future).map(|(replica, _)| &replica.partition);
    let copied = copied.collect::<SortedSet<_>>();
    let current = replicas().filter(|(replica, _)| !replica.is_future && copied.contains(&replica.partition));
    let request = current.map(|(replica, path)| (replica.partition.clone(), path.clone())).collect::<SortedMap<_, _>>();
    if request.is_empty() {
        return Ok(0);
    }
    let refused = admin.alter_log_dirs(broker, &request).await?;
    for (name, refusal) in &refused {
        let cordoned = request.get(name).filter(|path| dirs.iter().any(|dir| dir.path == **path && dir.is_cordoned));
        problems.insert(match (refusal.code, cordoned) {
            (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::REPLICA_NOT_AVAILABLE, _) => continue,
            (ErrorCode::INVALID_REPLICA_ASSIGNMENT, Some(path)) => format!(
                "broker {broker} takes no replica back into a drained directory; run `milena cluster drain {broker} \
                 --dir {} --undo`, and then this command again",
                for_shell(path)
            ),
            _ => format!("{name} on broker {broker}: {refusal}"),
        });
    }
    Ok(request.len().saturating_sub(refused.len()))
}
