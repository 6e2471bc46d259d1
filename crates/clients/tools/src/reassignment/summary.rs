//! The text of plans, progress and outcomes, shared by the CLI and the console.

use std::fmt;

use client::escape::for_shell;
use metadata::balance::Load;
use protocol::types::BrokerId;
use tools_common::{Change, Value, human};

use super::{
    ActiveMoves, BalancePlan, BalanceProposal, Balanced, BrokerLoad, Cancelled, Destination, DirDrained, DrainDirPlan,
    DrainPlan, Drained, Estimate, Moved, RackLoss, StalledCopies, Status, UncordonDirPlan, UncordonPlan, Uncordoned,
    UnregisterPlan,
    balance::full_brokers,
    log_dirs::LogDirMoves,
    text::{abridged, counted, duration, plural, size},
};

pub trait Summary {
    /// Unescaped lines. Suggested commands start with `milena`, for [`client::escape::with_program`] to complete.
    fn summary(&self) -> Vec<String>;
}

impl fmt::Display for Moved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", counted(self.replicas, "replica"), size(self.bytes))
    }
}

/// Follows a subject such as "The plan".
impl fmt::Display for Estimate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.moved.replicas == 0 {
            return f.write_str("moves no replicas");
        }
        let (rate, time) = (size(self.rate), duration(self.duration));
        write!(f, "moves {}. At {rate}/s per broker (--max), it takes about {time}", self.moved)
    }
}

impl fmt::Display for RackLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} would span fewer racks", counted(self.partitions, "partition"))
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.bytes {
            Some(bytes) => write!(f, "{} left", Moved { replicas: self.replicas, bytes })?,
            None => write!(f, "{} left", counted(self.replicas, "replica"))?,
        }
        if let Some(time) = self.time {
            write!(f, ", about {}", duration(time))?;
        }
        let Some(StalledCopies { partition, destination, others }) = &self.stalled else { return Ok(()) };
        match destination {
            Destination::Broker(id) => write!(f, "; {partition} is stalled on broker {id}")?,
            Destination::LogDir(path) => write!(f, "; {partition} is stalled in {path}")?,
        }
        if *others > 0 { write!(f, ", and {others} more") } else { Ok(()) }
    }
}

impl BrokerLoad {
    pub(super) fn change(&self) -> Change {
        let value = |load: Load| {
            let writes = if self.has_write_rates { format!("{}/s", size(load.written)) } else { "unknown".to_owned() };
            let (replicas, leaders) = (counted(load.replicas, "replica"), counted(load.leaders, "leader"));
            Value::Text(format!("{}, {replicas}, {leaders}, writes {writes}", size(load.bytes)))
        };
        let rack = self.rack.as_ref().map(|rack| format!(" (rack {rack})")).unwrap_or_default();
        Change::new(format!("Broker {}{rack}", self.id), value(self.before), value(self.after))
    }
}

impl BalanceProposal {
    /// The lines about under-replicated partitions, which balancing skips.
    #[must_use]
    pub fn skipped_summary(&self) -> Vec<String> {
        let skipped = self.snapshot.unhealthy().len();
        let first = (skipped > 0).then(|| {
            format!(
                "The plan skips {} with out-of-sync replicas, and counts those replicas at full size: see `milena \
                 cluster describe`.",
                counted(skipped, "partition")
            )
        });
        let advice = |id| format!("Broker {id} may be too full to catch up: `milena cluster drain {id}` empties it.");
        first.into_iter().chain(self.drain_candidates.iter().map(advice)).collect()
    }
}

impl Summary for BalancePlan {
    fn summary(&self) -> Vec<String> {
        let BalanceProposal { snapshot, moves, log_dirs, .. } = &self.proposal;
        let excluded = |(id, state)| format!("Broker {id} {state}, so its partitions are not moved.");
        let mut lines = snapshot.excluded.iter().map(excluded).collect::<Vec<_>>();
        let full = full_brokers(snapshot).map(|(id, _)| id).collect::<Vec<_>>();
        if !full.is_empty() {
            lines.push(format!(
                "Large replicas are not moved to disks that are more than 90% full: broker {}.",
                human::list(&full)
            ));
        }
        let skipped = self.proposal.skipped_summary();
        let is_partial = !(skipped.is_empty() && snapshot.excluded.is_empty());
        lines.extend(skipped);
        if let active @ 1.. = snapshot.moving.len() {
            let (partitions, are) = (counted(active, "partition"), plural(active, "is", "are"));
            lines.push(format!("{partitions} {are} already being reassigned; the plan assumes the target assignment."));
        }
        let reordered = moves.changes.values().filter(|change| change.copies().next().is_none()).count();
        let leaders = format!("changes the preferred leader of {}", counted(reordered, "partition"));
        lines.push(match (moves.copies(), reordered) {
            (0, 0) if is_partial => "Apart from these, there is nothing to move between brokers.".to_owned(),
            (0, 0) if !log_dirs.is_empty() => "There is nothing to move between brokers.".to_owned(),
            (0, 0) => "There is nothing to move: the brokers are balanced, or no move would help.".to_owned(),
            (0, _) => format!("The plan only {leaders}."),
            _ => format!("The plan {}.", Estimate::between_brokers(moves, &snapshot.cluster, self.throttle.rate)),
        });
        lines.extend((moves.copies() > 0 && reordered > 0).then(|| format!("It also {leaders}.")));
        for (LogDirMoves { dirs, moves }, throttle) in log_dirs.iter().zip(&self.log_dir_throttles) {
            let estimate = Estimate::single_batch(moves, &dirs.cluster, throttle.rate);
            lines.push(format!("Between the log directories of broker {}, the plan {estimate}.", dirs.broker));
        }
        lines
    }
}

impl Summary for Balanced {
    fn summary(&self) -> Vec<String> {
        vec![format!("Done: {} moved in {}.", self.moved, duration(self.elapsed))]
    }
}

fn subject(brokers: &[BrokerId]) -> String {
    format!("{} {}", plural(brokers.len(), "Broker", "Brokers"), human::list(brokers))
}

impl Summary for DrainPlan {
    fn summary(&self) -> Vec<String> {
        vec![format!("This {}. {} would be cordoned (no new partitions).", self.estimate(), subject(&self.brokers))]
    }
}

impl Summary for Drained {
    fn summary(&self) -> Vec<String> {
        let (have, it) = if self.brokers.len() == 1 { ("has", "it") } else { ("have", "them") };
        let stop = if self.is_any_running { format!("stop {it} and ") } else { String::new() };
        let removals = self.brokers.iter().map(|id| format!("`milena cluster remove {id}`")).collect::<Vec<_>>();
        let operands = self.brokers.iter().map(ToString::to_string).collect::<Vec<_>>();
        vec![
            format!("{} {have} no partitions now.", subject(&self.brokers)),
            format!("To remove {it} permanently, {stop}run {}.", removals.join(" and ")),
            format!("To use {it} again, run `milena cluster drain {} --undo`.", operands.join(" ")),
        ]
    }
}

impl Summary for DrainDirPlan {
    fn summary(&self) -> Vec<String> {
        vec![format!("This {}. {} would be cordoned (no new partitions).", self.estimate(), self.path)]
    }
}

impl Summary for DirDrained {
    fn summary(&self) -> Vec<String> {
        let Self { broker, path, .. } = self;
        vec![
            format!("{path} on broker {broker} has no partitions now."),
            format!("To use it again, run `milena cluster drain {broker} --dir {} --undo`.", for_shell(path)),
        ]
    }
}

impl Summary for UncordonPlan {
    fn summary(&self) -> Vec<String> {
        vec![format!("{} would accept new partitions again.", subject(&self.brokers))]
    }
}

impl Summary for UncordonDirPlan {
    fn summary(&self) -> Vec<String> {
        vec![format!("Broker {} would place new partitions in {} again.", self.broker, self.path)]
    }
}

impl Summary for Uncordoned {
    fn summary(&self) -> Vec<String> {
        match self {
            Self::Brokers(brokers) => vec![
                format!("{} can accept new partitions again.", subject(brokers)),
                "`milena cluster balance` moves replicas there.".to_owned(),
            ],
            Self::LogDir { broker, path } => vec![format!("Broker {broker} can place new partitions in {path} again.")],
        }
    }
}

impl Summary for UnregisterPlan {
    fn summary(&self) -> Vec<String> {
        vec![format!("This removes broker {}.", self.broker)]
    }
}

impl Summary for ActiveMoves {
    fn summary(&self) -> Vec<String> {
        let Self { reassignments, log_dir_moves } = self;
        let names = if reassignments.is_empty() { String::new() } else { format!(" ({})", abridged(reassignments)) };
        let [between, within] = [reassignments.len(), *log_dir_moves].map(|count| counted(count, "move"));
        vec![format!("This cancels {between} between brokers{names}, and {within} between log directories.")]
    }
}

impl Summary for Cancelled {
    fn summary(&self) -> Vec<String> {
        let mut lines = match self.reassignments {
            0 if self.log_dir_moves > 0 => vec![],
            0 if self.failures.is_empty() && self.unreachable.is_empty() => {
                vec!["No reassignments are in progress.".to_owned()]
            }
            0 if self.had_reassignments => vec![],
            0 => vec!["No reassignments between brokers are in progress.".to_owned()],
            1 => vec!["Canceled the reassignment of 1 partition. It keeps its original replicas.".to_owned()],
            all => vec![format!(
                "Canceled the reassignment of {}. They keep their original replicas.",
                counted(all, "partition")
            )],
        };
        if self.log_dir_moves > 0 {
            lines.push(format!("Canceled {} between log directories.", counted(self.log_dir_moves, "move")));
        }
        lines
    }
}
