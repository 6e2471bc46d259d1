//! The tags of all status types. A released tag keeps its meaning and type forever, and a later field is an `Option`.
//!
//! No type contains itself, so a peer cannot make the decoder recurse deeply.

use std::ops::Range;

use super::{
    tagged::{Value, enums, read_field, structs, write_field},
    *,
};
use crate::{DecodeError, Reader, Writer, types::TopicPartition};

structs! {
    StatusReport { 0: node, 1: relayed }
    NodeStatus {
        0: node_id,
        1: certificates,
        2: key_stores,
        3: directories,
        4: logs,
        5: peer_failures,
        6: recurring_failures,
        7: stalled_followers,
        8: storage,
        9: quota_usage,
        10: connections,
        11: controllers,
        12: retention_grace_ms,
        13: mirrors,
        14: set_aside,
        15: acl_ranges,
        16: impairments,
        17: overridden_configs,
        18: rack,
        19: unknown_configs,
        20: outdated_nodes,
        21: dead_letter_faults,
    }
    AclRanges { 0: denials, 1: ignored_grants }
    Bounded<T> { 0: items, 1: omitted }
    Range<T> { 0: start, 1: end }
    TopicPartition { 0: topic, 1: partition }

    CertificateStatus {
        0: subject, 1: expires_ms, 2: is_authority, 3: is_in_trust_store, 4: is_checked, 5: is_for_nodes,
        6: listeners, 7: location,
    }
    KeyStoreCheck { 0: age_ms, 1: fault, 2: pending }
    KeyStoreFault { 0: reason, 1: remedy }
    PendingCertificate { 0: listener, 1: expires_ms }

    DirectoryCheck { 0: age_ms, 1: faults }
    LogCheck { 0: faults, 1: is_complete, 2: repairs, 3: scrub, 4: lost_ends }
    LogFault { 0: topic, 1: partition, 2: kind, 3: repair }
    RepairStatus { 0: state, 1: holes, 2: ambiguous_transactions, 3: is_unexplained }
    SetAside { 0: partition, 1: path }
    RepairTotals { 0: segments, 1: bytes, 2: indexes, 3: discarded_offsets }
    ScrubStatus { 0: percent, 1: is_running, 2: is_enabled, 3: last_completed_ms }
    PeerFailure { 0: peer, 1: is_controller, 2: listener, 3: stage, 4: cause, 5: reason }
    RecurringFailure {
        0: operation, 1: resource, 2: error, 3: message, 4: config, 5: replication_factor, 6: available_brokers,
        7: attempts, 8: duration_ms, 9: last_attempt_age_ms, 10: partition,
    }
    StalledFollower { 0: follower, 1: partitions, 2: last_fetch_age_ms }
    ImpairmentCheck { 0: stalled_dirs, 1: unreachable_brokers }
    OverriddenConfig { 0: name, 1: static_name, 2: static_value, 3: dynamic_value }
    UnknownConfig { 0: name, 1: example, 2: resources }
    OutdatedNodes { 0: nodes, 1: config, 2: resource }
    DeadLetterFault { 0: group, 1: topic, 2: kind }
    StalledDirectory { 0: dir, 1: is_recovering }
    UnreachableBroker { 0: broker, 1: is_recovering }

    StorageStatus { 0: remote_failure, 1: untracked_segments, 2: uncompacted }
    RemoteStorageFailure { 0: reason, 1: duration_ms, 2: disk_full_in_ms, 3: unreadable }
    UnreadableRecords { 0: partition, 1: end, 2: is_lost, 3: reason, 4: discardable_from }
    UntrackedSegments { 0: partition, 1: count }

    ClientConnections {
        0: count, 1: principal, 2: host, 3: listener, 4: client_id, 5: software_name, 6: software_version,
    }
    QuotaUsage { 0: key, 1: limit, 2: rate, 3: throttled, 4: client, 5: entity, 6: is_throttled_now }
    QuotaEntityPart { 0: entity_type, 1: name }
    ControllerEndpoint { 0: node_id, 1: listener, 2: host, 3: port }

    MirrorStatus { 0: name, 1: topics, 2: syncs }
    MirrorTopicStatus { 0: topic, 1: partitions }
    MirrorPartitionStatus {
        0: partition, 1: revision, 2: is_settled, 3: destination_offset, 4: source_offset, 5: last_source_offset,
        6: source_age_ms, 7: source_unchanged_ms, 8: lag_ms, 9: open_transactions, 10: fault, 11: stable_offsets,
        12: has_holes, 13: skipped, 14: unverified,
    }
    MirrorFault { 0: kind, 1: detail }
    SyncStatus { 0: task, 1: last_success_age_ms, 2: faults, 3: notes, 4: last_round_age_ms }
    Omission { 0: resource, 1: fault, 2: topic, 3: duration_ms }
}

enums! {
    DeadLetterFaultKind {
        1: FeatureDisabled,
        2: InvalidName,
        3: WrongPrefix { 0: prefix },
        4: Missing,
        5: NotEnabled,
        6: NeedsKeys,
        7: Stalled { 0: reason },
        8: Denied,
    }
    DirectoryFault {
        1: MetaPropertiesMissing { 0: dir },
        2: Inaccessible { 0: path, 1: error },
        3: LowInodes { 0: dir, 1: free },
    }
    LogFaultKind {
        1: Corrupt { 0: first, 1: end, 2: is_copied },
        2: Missing { 0: first, 1: end, 2: is_skipped, 3: is_copied },
        3: Deleted { 0: open_from },
        4: Inaccessible,
    }
    RepairState { 1: Repairing, 2: Waiting { 0: brokers, 1: remote_store }, 3: NeedsSpace, 4: Lost, 5: AwaitsMirror }
    ConnectStage { 1: Tls, 2: Authentication, 3: Network }
    ConnectCause { 1: HostnameMismatch, 2: Kerberos, 3: OAuthToken }
    FailedOperation {
        1: CreateInternalTopic,
        2: LoadCoordinator,
        3: AllocateProducerIds,
        4: AlterPartition,
        5: AssignReplicasToDirs,
        6: WriteMetadataSnapshot,
        7: WriteCheckpoint,
        8: ReplicatePartition,
    }
    MirrorFaultKind {
        1: Unreachable,
        2: Authentication,
        3: Authorization,
        4: Diverged { 0: offset },
        5: TopicDeleted,
        6: TopicRecreated,
        7: ClusterChanged,
        8: Unsupported,
        9: Corrupt,
        10: MissedCompaction,
        11: SourceIsMirror,
        12: TopicExists,
        13: Destination,
        14: Rejected,
        15: Unmatched,
        16: Hidden,
        17: Skipped,
        18: Unverified,
        19: Differs,
        20: Pending,
        21: Released,
    }
    SyncTask { 1: Topics, 2: Acls, 3: Offsets }
}
