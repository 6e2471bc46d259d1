//! Disks that are full or nearly full.

use client::escape::{for_shell, operands};
use protocol::types::BrokerId;
use tools_common::human;

use super::{name, replication, verb, when};
use crate::{
    Part, Sentence,
    brokers::CROWDED_PERCENT,
    problems::disk_space::{ClosedLogs, DiskUsage, FreeSpace, SpaceProblem, SpaceRemedy, UsedBy, WriteImpact},
    sentence::say,
};

pub(super) fn describe(problem: &SpaceProblem) -> (Sentence, Sentence) {
    match problem {
        SpaceProblem::Full { disks, fullest, writes, effects } => {
            let writes = writes.iter().map(|(impact, partitions)| match impact {
                WriteImpact::Rejected => say!["writes are rejected in ", partitions],
                WriteImpact::SoonRejected => {
                    say!["writes are rejected in ", partitions, ", or will be within the next 1 MiB"]
                }
                WriteImpact::Throttled => say!["writes may be throttled or rejected in ", partitions],
                WriteImpact::LeaderFull => say!["writes may be rejected in ", partitions],
                WriteImpact::FollowerFull => say!["writes with acks=all may time out in ", partitions],
            });
            let what = say![disks_of(disks), verb(disks, " is full", " are full")];
            (what.then(writes.collect::<Sentence>()).then(replication::effects(effects)), usage(fullest))
        }
        SpaceProblem::Low { disks, fullest, lacks_inodes } => {
            // Not "85 % full": a file system may reserve blocks that no file uses.
            let free = format!(
                " less than {}% free space{}",
                100 - CROWDED_PERCENT,
                when(*lacks_inodes, " or few free inodes")
            );
            (say![disks_of(disks), verb(disks, " has", " have"), free], usage(fullest))
        }
        SpaceProblem::CompactionFails { brokers, partitions } => (
            say![brokers, " cannot compact ", partitions]
                .then("obsolete values accumulate there, and tombstones are retained on all replicas"),
            say![
                verb(brokers, "its disk has", "their disks have"),
                " too little free space for the compacted segments"
            ],
        ),
    }
}

/// Takes the broker of each disk, in order.
pub(super) fn disks_of(disks: &[BrokerId]) -> Sentence {
    let mut brokers = disks.to_vec();
    brokers.dedup();
    say![verb(disks, "a disk on ", "disks on "), brokers]
}

fn usage(DiskUsage { broker, path, free_bytes, reserve_bytes, closed_logs, used_by }: &DiskUsage) -> Sentence {
    let has = |left: String| say![name(path), " on ", *broker, " has ", left];
    let content = match used_by {
        UsedBy::Inodes { free } => {
            let free =
                if *free == 0 { "no free inodes".to_owned() } else { human::counted(*free as i64, "free inode") };
            return has(format!("{free} left"))
                .then("every file requires an inode, so the broker cannot use the disk's free space");
        }
        UsedBy::Unknown => Sentence::default(),
        UsedBy::OtherFiles { topic_bytes: 0, total_bytes } => {
            say!["its topics use none of the ", human::size(*total_bytes)]
        }
        UsedBy::OtherFiles { topic_bytes, total_bytes } => {
            say!["its topics use only ", human::size(*topic_bytes), " of ", human::size(*total_bytes)]
        }
        UsedBy::Topics { largest, other_bytes } => {
            let others =
                |bytes| say!["other files, reserved blocks and recently deleted segments use ", human::size(bytes)];
            say![verb(largest, "its largest topic is ", "its largest topics are "), Part::Topics(largest.clone())]
                .then(other_bytes.map(others).unwrap_or_default())
        }
    };
    let left = match (*free_bytes, *reserve_bytes) {
        (0, _) => "no space left".to_owned(),
        (free, None) => format!("{} left", human::size(free)),
        (free, Some(reserve)) => {
            format!("{} left, and the broker reserves {}", human::size(free), human::size(reserve))
        }
    };
    let closed = match closed_logs {
        Some(ClosedLogs::WaitingForSpace) => {
            say!["the broker needs free space to open some logs, so their sizes are unknown"]
        }
        Some(ClosedLogs::Failed) => say!["the broker cannot open some logs, so their sizes are unknown"],
        None => Sentence::default(),
    };
    has(left).then(closed).then(content)
}

pub(super) fn advise(remedy: &SpaceRemedy) -> Sentence {
    match remedy {
        SpaceRemedy::FreeInodes => say![
            "delete unused topics or other files on that disk, however small, or add inodes to the file system. Check \
             inode usage with `df -i`"
        ],
        SpaceRemedy::DeleteFilesOrTopics(closed) => {
            say!["delete unused topics or other files on that disk, or add disk space"]
                .then_if(*closed == ClosedLogs::WaitingForSpace, "the broker then opens its logs without a restart")
        }
        SpaceRemedy::DeleteOtherFiles => say![
            "delete other files on that disk, or add disk space. Be careful with directories ending in -stray: they \
             contain partitions that are no longer assigned to this broker, and may be the only copy if cluster \
             metadata was lost. Space from deleted records is freed after file.delete.delay.ms. The disk may also be \
             out of inodes: check `df -i`"
        ],
        SpaceRemedy::OneOf(ways) => {
            ways.iter().map(free_space).reduce(|all, next| say![all, ", or ", next]).unwrap_or_default()
        }
        SpaceRemedy::AddSpaceForCompaction => say![
            "add disk space: compaction writes a new segment of up to segment.bytes before it deletes the old ones. \
             Compaction resumes automatically"
        ],
    }
}

fn free_space(way: &FreeSpace) -> Sentence {
    match way {
        FreeSpace::DrainDir { broker, path } => {
            let path = for_shell(path);
            say![format!("move its partitions to another disk with `milena cluster drain {broker} --dir={path}`")]
        }
        FreeSpace::DeleteOtherFiles { is_certain } => {
            say!["delete other files on that disk", when(!is_certain, ", if it has any")]
        }
        FreeSpace::GrowDisk => say!["add disk space"],
        FreeSpace::LowerLocalRetention { topic, is_copy_disabled, is_remote_storage_failing } => {
            let (enable, topic) = (when(*is_copy_disabled, "--set remote.log.copy.disable=false "), operands(&[topic]));
            let failing = "remote storage is currently failing: if that is blocking uploads, fix it first";
            say![format!(
                "keep old records only in remote storage: `milena topic alter {enable}--set local.retention.ms=MS \
                 {topic}`. A local segment is deleted only after it is uploaded, and an open transaction delays \
                 uploads: see `milena transaction list`"
            )]
            .then_if(*is_remote_storage_failing, failing)
        }
        FreeSpace::DeleteRecords { topic, can_trim, is_compacted } => {
            let command = if *can_trim { "trim --before TIME" } else { "alter --set retention.ms=MS" };
            say![format!("delete old records: `milena topic {command} {}`", operands(&[topic]))]
                .then("only whole segments are deleted, and a small or new partition may have just one")
                .then_if(*is_compacted, "the topic is compacted, so keys with no newer record lose their latest value")
        }
    }
}
