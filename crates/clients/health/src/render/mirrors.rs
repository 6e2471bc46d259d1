//! Mirrors.

use protocol::status::SyncTask;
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
        MirrorTrouble::SyncFails { task, resource, fault } => {
            let task = match task {
                SyncTask::Topics => "some topics or their configs",
                SyncTask::Acls => "ACLs",
                SyncTask::Offsets => "committed offsets",
                SyncTask::Unknown => "some metadata",
            };
            let why = resource
                .as_ref()
                .map_or_else(|| fault.detail.clone(), |resource| format!("{resource}: {}", fault.detail));
            (say!["mirror ", name(mirror), " cannot copy ", task], say![name(&why)])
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
