//! Mirrors.

use protocol::status::{Impact, SyncTask};
use tools_common::human;

use super::{counted, name, topics_of};
use crate::{
    Sentence,
    problems::{
        Partitions,
        mirrors::{MirrorProblem, MirrorRemedy, MirrorTrouble},
    },
    sentence::say,
};

pub(super) fn describe(MirrorProblem { mirror, trouble }: &MirrorProblem) -> (Sentence, Sentence) {
    let what = |verb: &str, partitions: &Partitions| {
        let topics = topics_of(partitions.topics.iter().map(String::as_str));
        say!["mirror ", name(mirror), verb, counted(partitions.count, "partition"), " of ", topics]
    };
    match trouble {
        MirrorTrouble::Failed(partitions, fault) => (what(" has failed in ", partitions), say![name(&fault.detail)]),
        MirrorTrouble::Stalled(partitions, fault) => (what(" is not copying ", partitions), say![name(&fault.detail)]),
        MirrorTrouble::Lagging { partitions, lag_ms, is_paused } => (
            what(if *is_paused { " is paused in " } else { " is behind in " }, partitions),
            say!["it was last caught up ", human::duration(*lag_ms), " ago"],
        ),
        MirrorTrouble::SourceWritten(partitions) => (
            what(" has stopped, but its source has new records in ", partitions),
            say!["a producer still writes to the source, and those records are not copied"],
        ),
        MirrorTrouble::Omitted { task, first, count } => {
            let task = match task {
                SyncTask::Topics => "some topics, records or configs",
                SyncTask::Acls => "some ACLs",
                SyncTask::Offsets => "some committed offsets",
                SyncTask::Unknown => "some metadata",
            };
            let verb = if first.impact() < Impact::Retry { " does not copy " } else { " cannot copy " };
            let more = if *count > 1 { format!(" (and {} more)", count - 1) } else { String::new() };
            (say!["mirror ", name(mirror), verb, task], say![name(&first.to_string()), more])
        }
    }
}

pub(super) fn advise(remedy: &MirrorRemedy) -> Sentence {
    say![match remedy {
        MirrorRemedy::Describe(mirror) => format!("run `milena mirror describe {mirror}` for details"),
        MirrorRemedy::Recover(mirror) => {
            format!(
                "save the records that the source lacks, then delete them with `milena mirror recover {mirror} --truncate`"
            )
        }
        MirrorRemedy::Resume(mirror) => format!("run `milena mirror resume {mirror}`"),
        MirrorRemedy::ForceStop(mirror) => {
            format!("if the source is lost, fail over with `milena mirror stop {mirror} --force`")
        }
        MirrorRemedy::MoveProducers(mirror) => {
            format!("move that producer here and copy its records, then run `milena mirror delete {mirror}`")
        }
    }]
}
