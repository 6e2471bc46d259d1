//! Compacted logs whose brokers have too little space to compact them.

use protocol::sorted::SortedSet;

use super::{Kind, Problem, Severity, partitions, topics_of, verb};
use crate::cluster::{ClusterSnapshot, sentence::say};

pub(super) fn problem(snapshot: &ClusterSnapshot) -> Option<Problem> {
    let logs = &snapshot.uncompacted;
    let brokers = logs.iter().map(|(id, _)| *id).collect::<SortedSet<_>>().iter().copied().collect::<Vec<_>>();
    let names = logs.iter().map(|(_, name)| name).collect::<SortedSet<_>>();
    let topics = topics_of(names.iter().map(|name| name.topic.as_str()));
    let mut what = say![brokers.clone(), " cannot compact ", partitions(names.len()), " of ", topics];
    what.add(say!["old values stay there, and tombstones stay on all replicas"]);
    (!logs.is_empty()).then(|| Problem {
        severity: Severity::AtRisk,
        kind: Kind::CompactionFails,
        what,
        why: say![verb(&brokers, "its disk has", "their disks have"), " too little space for the new segments"],
        helps: say![
            "add space: compaction writes a new segment, of up to segment.bytes, before it deletes the old ones. It \
             then goes on by itself"
        ],
        since: None,
    })
}
