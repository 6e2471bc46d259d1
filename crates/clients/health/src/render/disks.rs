//! Log directories that are offline, missing or inaccessible.

use protocol::types::BrokerId;

use super::{UNKNOWN_FAULT, name, verb};
use crate::{
    Sentence,
    problems::disks::{DiskProblem, DiskRemedy, OfflineDir},
    sentence::say,
};

pub(super) fn is_offline(OfflineDir { path, error }: &OfflineDir) -> Sentence {
    say![name(path), format!(" is offline ({error})")]
}

pub(super) fn describe(problem: &DiskProblem) -> (Sentence, Sentence) {
    match problem {
        DiskProblem::Offline { broker, dir } => (say![*broker, " has an offline log directory"], is_offline(dir)),
        DiskProblem::Lost { node, dirs } => (
            say![node, " is running on files that may have been deleted"],
            dirs.iter().map(|dir| say![name(dir), " is missing or has no meta.properties"]).collect(),
        ),
        DiskProblem::Inaccessible { node, path, error } => (
            say![node, " cannot access one of its files, and may shut down when it needs that file"],
            say!["it cannot open ", name(&format!("{path}: {error}"))],
        ),
        DiskProblem::Unknown { node } => {
            (say![node, " has a faulty log directory"], say!["the node reports ", UNKNOWN_FAULT])
        }
    }
}

pub(super) fn advise(remedy: &DiskRemedy) -> Sentence {
    match remedy {
        DiskRemedy::RuleOutPermissions => say![
            "look for \"log directory\" in the server log. If the cause is file permissions, fix them and restart the \
             broker. The remaining steps apply only to a failed disk"
        ],
        DiskRemedy::Repair(brokers) => {
            say!["repair the disk and restart ", brokers, ": it may have records that no other broker has"]
        }
        DiskRemedy::Replace(brokers) => say![
            verb(brokers, "stop ", "one at a time, stop each of "),
            brokers,
            ", replace the disk, and start it again. At startup, the broker prints the command to format the new disk"
        ],
        DiskRemedy::RestoreDirectory { id, is_only_controller } => restore_directory(*id, *is_only_controller),
        DiskRemedy::FixFileAccess => say![
            "fix the cause, such as incorrect file ownership or a directory where a file should be. No restart is \
             required, unless the file system is read-only or the disk has failed"
        ],
    }
}

fn restore_directory(id: BrokerId, is_only_controller: bool) -> Sentence {
    let restore = format!(
        "if only meta.properties is missing, keep the directory and leave the node running: it recreates the file \
         within seconds, provided that all partitions in the directory still have segments. If the files were moved, \
         put them back. If the disk is not mounted, mount it and restart the node. Otherwise, run `milena cluster \
         can-stop {id}`: partitions in the directory that have no other replica will lose their records"
    );
    let metadata = format!(
        "take extra care if the directory holds the only controller's __cluster_metadata-0. If that log is missing, \
         stopping the node loses all of the cluster's topics, users and ACLs: export what you need while the node is \
         running, and restore the log from a backup. If the log still exists, stop the node, leave the log in place, \
         and move everything else aside. Create meta.properties with the lines version=1, node.id={id}, and the \
         cluster.id and directory.id from the server log, and start the node"
    );
    say![restore].then_if(is_only_controller, metadata).then(say![
        if is_only_controller { "for any other directory," } else { "then" },
        " stop the node, move any remaining files aside, and start the node with an empty directory at the same path. \
         At startup, the node prints the command to format the directory"
    ])
}
