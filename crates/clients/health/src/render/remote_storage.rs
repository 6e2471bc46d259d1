//! Failures of tiered storage.

use client::escape::operands;
use protocol::status::{UnreadableRecords, UntrackedSegments};
use tools_common::human;

use crate::{
    Part, Sentence,
    problems::remote_storage::{DiskForecast, RemoteStorageProblem, RemoteStorageRemedy},
    sentence::say,
};

pub(super) fn describe(problem: &RemoteStorageProblem) -> (Sentence, Sentence) {
    match problem {
        RemoteStorageProblem::Failing { brokers, reason, forecast } => (
            say!["tiered storage is failing on ", brokers]
                .then("segments accumulate on local disks, and older records may be unreadable")
                .then(time_left(*forecast)),
            say![format!("reason: {reason}")],
        ),
        RemoteStorageProblem::Unreadable { partitions, broker, example, forecast } => {
            let UnreadableRecords { partition, reason, .. } = example;
            (
                say!["consumers cannot read old records in ", partitions].then(time_left(*forecast)),
                say![*broker, format!(" cannot fetch {partition} from remote storage: {reason}")],
            )
        }
        RemoteStorageProblem::Untracked { topics, example: UntrackedSegments { partition, count } } => {
            let segments = if *count == 1 { "segment" } else { "segments" };
            let why = format!(
                "remote storage contains {count} {segments} of {partition} that the cluster does not track, for \
                 example because __remote_log_metadata lost its data"
            );
            (say!["consumers are missing old records of ", Part::Topics(topics.clone())], say![why])
        }
    }
}

fn time_left(forecast: Option<DiskForecast>) -> Sentence {
    forecast.map_or_else(Sentence::default, |DiskForecast { full_in_ms, broker }| {
        say!["at this rate, ", broker, " will run out of disk space in ", human::duration(full_in_ms)]
    })
}

pub(super) fn advise(remedy: &RemoteStorageRemedy) -> Sentence {
    match remedy {
        RemoteStorageRemedy::FixUploads => say!["fix the cause. Uploads resume automatically"],
        RemoteStorageRemedy::FixReads => {
            say!["fix the cause. Consumers keep their positions, and the broker retries automatically"]
        }
        RemoteStorageRemedy::RestoreOrTrim { partition, end } => say![format!(
            "restore the remote segment. If it is permanently lost, `milena topic trim --partition {} --before-offset \
             {end} {}` unblocks consumers by deleting all records before that offset, including readable ones",
            partition.partition,
            operands(&[&partition.topic])
        )],
        RemoteStorageRemedy::RestoreOrDiscard { partition, start, end } => say![format!(
            "restore the remote segment, unless a replica that still has the records uploads it again. If it is \
             permanently lost, `milena topic discard-lost -p {} {}` lets consumers skip {}",
            partition.partition,
            operands(&[&partition.topic]),
            human::offsets(std::slice::from_ref(&(start.0..end.0)))
        )],
        RemoteStorageRemedy::RecoverUntracked => say![
            "`milena storage check STORE -o json` reports these segments as unlisted. Move their files to another \
             prefix, keeping their relative paths, and copy milena.cluster there. A new cluster can then restore them \
             from that prefix"
        ],
    }
}
