//! When a mirror can stop without leaving anything behind at the source.

use protocol::status::{MirrorFault, MirrorPartitionStatus};

use super::{TopicMirror, TopicState};

/// How long the source's end offset has to stay unchanged before its producers count as stopped.
pub const QUIET_MS: u64 = 5000;

/// Why a partition is not ready for a planned stop, the most lasting reason first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopBlocker {
    Fault(MirrorFault),
    /// Neither records nor committed offsets are being copied.
    Paused,
    /// The leader has not reported on the current revision, or is still comparing or truncating its log.
    Unsettled,
    SourceUnknown,
    Lag(i64),
    OpenTransaction,
    /// The source has taken records within [`QUIET_MS`], or has some that are not committed yet.
    SourceActive,
}

/// `None` if the partition has everything, according to its leader's `status`.
#[must_use]
pub fn stop_blocker(topic: &TopicMirror, status: Option<&MirrorPartitionStatus>) -> Option<StopBlocker> {
    match topic.state {
        TopicState::Stopping | TopicState::Stopped => return None,
        TopicState::Paused => return Some(StopBlocker::Paused),
        TopicState::LogAlignment | TopicState::Mirroring => {}
    }
    let Some(status) = status.filter(|status| status.revision == topic.revision) else {
        return Some(StopBlocker::Unsettled);
    };
    if let Some(fault) = &status.fault {
        return Some(StopBlocker::Fault(fault.clone()));
    }
    if topic.state == TopicState::LogAlignment || !status.is_settled {
        return Some(StopBlocker::Unsettled);
    }
    match status.source_offset.map(|end| end.0.saturating_sub(status.destination_offset.0)) {
        // A new source leader can report an end that it has already passed.
        None | Some(..0) => Some(StopBlocker::SourceUnknown),
        Some(lag @ 1..) => Some(StopBlocker::Lag(lag)),
        Some(0) if status.open_transactions > 0 => Some(StopBlocker::OpenTransaction),
        Some(0) => status.source_unchanged_ms.is_none_or(|ms| ms < QUIET_MS).then_some(StopBlocker::SourceActive),
    }
}

#[cfg(test)]
mod tests {
    use protocol::{status::MirrorFaultKind, types::Offset};

    use super::*;

    #[test]
    fn every_sign_of_missing_records_blocks_a_stop() {
        let topic = TopicMirror::new("dr", TopicState::Mirroring);
        let ready = MirrorPartitionStatus {
            revision: 1,
            is_settled: true,
            destination_offset: Offset(7),
            source_offset: Some(Offset(7)),
            source_unchanged_ms: Some(QUIET_MS),
            ..MirrorPartitionStatus::default()
        };
        assert_eq!(stop_blocker(&topic, Some(&ready)), None);
        assert_eq!(stop_blocker(&topic, None), Some(StopBlocker::Unsettled));
        let changes: [fn(&mut MirrorPartitionStatus); 9] = [
            |status| status.revision = 0,
            |status| status.is_settled = false,
            |status| status.source_offset = None,
            |status| status.source_offset = Some(Offset(6)),
            |status| status.source_offset = Some(Offset(8)),
            |status| status.open_transactions = 1,
            |status| status.source_unchanged_ms = None,
            |status| status.source_unchanged_ms = Some(QUIET_MS - 1),
            |status| status.fault = Some(MirrorFault { kind: MirrorFaultKind::Unreachable, detail: String::new() }),
        ];
        for change in changes {
            let mut status = ready.clone();
            change(&mut status);
            assert!(stop_blocker(&topic, Some(&status)).is_some(), "{status:?}");
        }
        for state in [TopicState::Paused, TopicState::LogAlignment] {
            assert!(stop_blocker(&TopicMirror::new("dr", state), Some(&ready)).is_some(), "{state}");
        }
    }
}
