//! Logs when a fault begins and ends: once for all partitions that share it.

use parking_lot::Mutex;
use protocol::{
    sorted::SortedMap,
    status::{MirrorFault, MirrorFaultKind},
};
use replica_manager::Partition;

const LOG_TARGET: &str = "milena_broker::replicas::mirror::fault_log";

/// The mirror, what the fault affects, and its kind.
type Subject = (String, String, String);

/// A partition's share in a logged fault.
#[derive(Debug)]
pub(super) struct LoggedFault {
    pub(super) kind: MirrorFaultKind,
    subject: Subject,
}

/// How many partitions have each fault.
#[derive(Debug, Default)]
pub(super) struct FaultLog(Mutex<SortedMap<Subject, usize>>);

impl FaultLog {
    pub(super) fn begin(&self, mirror: &str, partition: &Partition, fault: &MirrorFault) -> LoggedFault {
        use MirrorFaultKind::{Authentication, ClusterChanged, Corrupt, Diverged, MissedCompaction, Unreachable};
        let scope = match fault.kind {
            Unreachable | Authentication | ClusterChanged => "source".to_owned(),
            Diverged { .. } | Corrupt | MissedCompaction => format!("partition {partition:?}"),
            _ => format!("topic {}", partition.topic()),
        };
        let kind = match fault.kind {
            Diverged { .. } => "Diverged".to_owned(),
            kind => format!("{kind:?}"),
        };
        let subject = (mirror.to_owned(), scope, kind);
        let mut counts = self.0.lock();
        let count = counts.entry(subject.clone()).or_default();
        *count += 1;
        if *count == 1 {
            tracing::warn!(
                target: LOG_TARGET,
                mirror,
                ?partition,
                fault = subject.2,
                reason = fault.detail,
                "a mirror cannot copy records"
            );
        }
        LoggedFault { kind: fault.kind, subject }
    }

    /// `is_resolved` is false if the partition has another fault now, or is no longer copied here.
    pub(super) fn end(&self, LoggedFault { subject, .. }: LoggedFault, is_resolved: bool) {
        let mut counts = self.0.lock();
        let Some(count) = counts.get_mut(&subject) else { return };
        *count -= 1;
        if *count == 0 {
            counts.remove(&subject);
            if is_resolved {
                tracing::info!(
                    target: LOG_TARGET, mirror = subject.0, scope = subject.1, fault = subject.2,
                    "a mirror's fault has ended"
                );
            }
        }
    }
}
