//! Kafka's error codes.
//!
//! A peer of a later version may send a code that we do not know. It then keeps its number, and is not worth a retry.
//! That is why [`ErrorCode`] is a number with named constants instead of an enum.
//!
//! The names, the numbers and the retriable codes are those of Kafka's `Errors` in 4.3. The messages are ours.

use std::fmt;

/// An error code of Kafka's protocol; [`ErrorCode::NONE`] is success.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
pub struct ErrorCode(pub i16);

/// Declares the constants and the tables. `retry` marks the codes that Kafka's clients retry by themselves.
macro_rules! error_codes {
    ($($number:literal $name:ident $($retry:ident)?: $message:literal,)*) => {
        impl ErrorCode {
            $(
                #[doc = concat!("`", stringify!($number), "`: ", $message, ".")]
                pub const $name: Self = Self($number);
            )*

            /// Every code of Kafka 4.4, in ascending order.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// Kafka's name for the code; `None` if Kafka 4.4 does not have it.
            #[must_use]
            pub const fn name(self) -> Option<&'static str> {
                match self.0 {
                    $($number => Some(stringify!($name)),)*
                    _ => None,
                }
            }

            /// Its meaning in one clause, without a full stop.
            #[must_use]
            pub const fn message(self) -> &'static str {
                match self.0 {
                    $($number => $message,)*
                    _ => "the error code is not defined in Kafka 4.4",
                }
            }

            /// Whether the same request may succeed later, possibly with new metadata. In Java clients this is a
            /// `RetriableException`.
            #[must_use]
            pub const fn is_retriable(self) -> bool {
                match self.0 {
                    $($number => error_codes!(@retry $($retry)?),)*
                    _ => false,
                }
            }
        }
    };
    (@retry retry) => { true };
    (@retry) => { false };
}

error_codes! {
    -1 UNKNOWN_SERVER_ERROR: "the server encountered an unexpected error",
    0 NONE: "success",
    1 OFFSET_OUT_OF_RANGE: "the offset is out of range for the partition",
    2 CORRUPT_MESSAGE retry: "the batch has an invalid checksum, size or magic byte",
    3 UNKNOWN_TOPIC_OR_PARTITION retry: "this server does not host the topic partition",
    4 INVALID_FETCH_SIZE: "the fetch size is invalid",
    5 LEADER_NOT_AVAILABLE retry: "the partition has no leader at the moment",
    6 NOT_LEADER_OR_FOLLOWER retry: "the broker is not the leader or an eligible follower for the partition",
    7 REQUEST_TIMED_OUT retry: "the request timed out",
    8 BROKER_NOT_AVAILABLE: "the broker is not available",
    9 REPLICA_NOT_AVAILABLE retry: "the replica is not available",
    10 MESSAGE_TOO_LARGE: "the batch is larger than the topic allows",
    11 STALE_CONTROLLER_EPOCH: "the controller has moved to another broker",
    12 OFFSET_METADATA_TOO_LARGE: "the metadata of the committed offset is too large",
    13 NETWORK_EXCEPTION retry: "the server disconnected before responding",
    14 COORDINATOR_LOAD_IN_PROGRESS retry: "the coordinator is still loading",
    15 COORDINATOR_NOT_AVAILABLE retry: "the coordinator is not available",
    16 NOT_COORDINATOR retry: "this broker is not the coordinator",
    17 INVALID_TOPIC_EXCEPTION: "the topic name is invalid, or the operation is not allowed on this topic",
    18 RECORD_LIST_TOO_LARGE: "the batch is larger than a segment",
    19 NOT_ENOUGH_REPLICAS retry: "the number of in-sync replicas is below min.insync.replicas",
    20 NOT_ENOUGH_REPLICAS_AFTER_APPEND retry: "the records were written, but to fewer replicas than min.insync.replicas",
    21 INVALID_REQUIRED_ACKS: "acks must be -1, 0 or 1",
    22 ILLEGAL_GENERATION: "the group generation ID is invalid",
    23 INCONSISTENT_GROUP_PROTOCOL: "the member's protocols are incompatible with the group's",
    24 INVALID_GROUP_ID: "the group ID is invalid",
    25 UNKNOWN_MEMBER_ID: "the coordinator does not recognize the member ID",
    26 INVALID_SESSION_TIMEOUT: "the session timeout is outside the range allowed by the broker",
    27 REBALANCE_IN_PROGRESS: "the group is rebalancing, so the member must rejoin",
    28 INVALID_COMMIT_OFFSET_SIZE: "the offsets to commit are too large to be stored",
    29 TOPIC_AUTHORIZATION_FAILED: "not authorized for the topic",
    30 GROUP_AUTHORIZATION_FAILED: "not authorized for the group",
    31 CLUSTER_AUTHORIZATION_FAILED: "not authorized for the cluster",
    32 INVALID_TIMESTAMP: "the record timestamp is outside the range allowed by the topic",
    33 UNSUPPORTED_SASL_MECHANISM: "the SASL mechanism is not supported",
    34 ILLEGAL_SASL_STATE: "the request is invalid in the current SASL state",
    35 UNSUPPORTED_VERSION: "this version of the API is not supported",
    36 TOPIC_ALREADY_EXISTS: "a topic with this name already exists",
    37 INVALID_PARTITIONS: "the number of partitions is invalid",
    38 INVALID_REPLICATION_FACTOR: "the replication factor is below 1 or above the number of brokers",
    39 INVALID_REPLICA_ASSIGNMENT: "the replica assignment is invalid",
    40 INVALID_CONFIG: "the configuration is invalid",
    41 NOT_CONTROLLER retry: "this node is not the active controller",
    42 INVALID_REQUEST: "the request is malformed or inconsistent",
    43 UNSUPPORTED_FOR_MESSAGE_FORMAT: "the message format of the broker does not support the request",
    44 POLICY_VIOLATION: "the request violates a policy",
    45 OUT_OF_ORDER_SEQUENCE_NUMBER: "the broker received an out-of-order sequence number",
    46 DUPLICATE_SEQUENCE_NUMBER: "the broker received a duplicate sequence number",
    47 INVALID_PRODUCER_EPOCH: "the producer epoch is stale",
    48 INVALID_TXN_STATE: "the operation is invalid in the current transaction state",
    49 INVALID_PRODUCER_ID_MAPPING: "the producer ID does not belong to the transactional ID",
    50 INVALID_TRANSACTION_TIMEOUT: "the transaction timeout is larger than transaction.max.timeout.ms",
    51 CONCURRENT_TRANSACTIONS retry: "another operation of the same transaction is in progress",
    52 TRANSACTION_COORDINATOR_FENCED: "there is a newer transaction coordinator",
    53 TRANSACTIONAL_ID_AUTHORIZATION_FAILED: "not authorized for the transactional ID, or none was given",
    54 SECURITY_DISABLED: "security is disabled",
    55 OPERATION_NOT_ATTEMPTED: "the operation was not attempted because another part of the request failed",
    56 KAFKA_STORAGE_ERROR retry: "a disk or remote storage error occurred",
    57 LOG_DIR_NOT_FOUND: "the log directory was not found on the broker",
    58 SASL_AUTHENTICATION_FAILED: "authentication failed",
    59 UNKNOWN_PRODUCER_ID: "the broker has no state for the producer ID",
    60 REASSIGNMENT_IN_PROGRESS: "the partition is being reassigned",
    61 DELEGATION_TOKEN_AUTH_DISABLED: "delegation tokens are disabled",
    62 DELEGATION_TOKEN_NOT_FOUND: "the delegation token was not found",
    63 DELEGATION_TOKEN_OWNER_MISMATCH: "the principal is not the owner or a renewer of the delegation token",
    64 DELEGATION_TOKEN_REQUEST_NOT_ALLOWED: "delegation token requests are not allowed on this connection",
    65 DELEGATION_TOKEN_AUTHORIZATION_FAILED: "not authorized for the delegation token",
    66 DELEGATION_TOKEN_EXPIRED: "the delegation token has expired",
    67 INVALID_PRINCIPAL_TYPE: "this type of principal is not supported",
    68 NON_EMPTY_GROUP: "the group still has members",
    69 GROUP_ID_NOT_FOUND: "the group does not exist",
    70 FETCH_SESSION_ID_NOT_FOUND retry: "the fetch session was not found",
    71 INVALID_FETCH_SESSION_EPOCH retry: "the fetch session epoch is invalid",
    72 LISTENER_NOT_FOUND retry: "the leader has no listener matching the one that received the request",
    73 TOPIC_DELETION_DISABLED: "deleting topics is disabled",
    74 FENCED_LEADER_EPOCH retry: "the leader epoch of the request is older than the broker's",
    75 UNKNOWN_LEADER_EPOCH retry: "the leader epoch of the request is newer than the broker's",
    76 UNSUPPORTED_COMPRESSION_TYPE: "this version of the API does not support the compression type",
    77 STALE_BROKER_EPOCH: "the broker epoch is stale",
    78 OFFSET_NOT_AVAILABLE retry: "the new leader's high watermark has not caught up yet",
    79 MEMBER_ID_REQUIRED: "the member must rejoin with its assigned member ID",
    80 PREFERRED_LEADER_NOT_AVAILABLE retry: "the preferred leader is not available",
    81 GROUP_MAX_SIZE_REACHED: "the group has reached its maximum size",
    82 FENCED_INSTANCE_ID: "another member has taken over the group instance ID",
    83 ELIGIBLE_LEADERS_NOT_AVAILABLE retry: "no eligible leader is available",
    84 ELECTION_NOT_NEEDED retry: "leader election is not needed for the partition",
    85 NO_REASSIGNMENT_IN_PROGRESS: "the partition is not being reassigned",
    86 GROUP_SUBSCRIBED_TO_TOPIC: "the group is subscribed to the topic",
    87 INVALID_RECORD: "the batch or a record in it is invalid",
    88 UNSTABLE_OFFSET_COMMIT retry: "the offsets are pending in an open transaction",
    89 THROTTLING_QUOTA_EXCEEDED retry: "the throttling quota was exceeded",
    90 PRODUCER_FENCED: "there is a newer producer with the same transactional ID",
    91 RESOURCE_NOT_FOUND: "the resource does not exist",
    92 DUPLICATE_RESOURCE: "the request specifies the same resource twice",
    93 UNACCEPTABLE_CREDENTIAL: "the credential does not meet the requirements",
    94 INCONSISTENT_VOTER_SET: "the sender or recipient is not one of the expected voters",
    95 INVALID_UPDATE_VERSION: "the version of the update is invalid",
    96 FEATURE_UPDATE_FAILED: "the features could not be updated",
    97 PRINCIPAL_DESERIALIZATION_FAILURE: "the forwarded principal could not be deserialized",
    98 SNAPSHOT_NOT_FOUND: "the snapshot was not found",
    99 POSITION_OUT_OF_RANGE: "the position is outside the snapshot",
    100 UNKNOWN_TOPIC_ID retry: "this server does not host the topic ID",
    101 DUPLICATE_BROKER_REGISTRATION: "another process is registered with the broker ID",
    102 BROKER_ID_NOT_REGISTERED: "the broker ID is not registered",
    103 INCONSISTENT_TOPIC_ID retry: "the log's topic ID does not match the request",
    104 INCONSISTENT_CLUSTER_ID: "the cluster ID in the request does not match the server's",
    105 TRANSACTIONAL_ID_NOT_FOUND: "the transactional ID was not found",
    106 FETCH_SESSION_TOPIC_ID_ERROR retry: "the fetch session mixes topic IDs and names",
    107 INELIGIBLE_REPLICA: "the replica is not eligible to join the ISR",
    108 NEW_LEADER_ELECTED: "the partition was updated, but its leader changed",
    109 OFFSET_MOVED_TO_TIERED_STORAGE: "the offset is in tiered storage",
    110 FENCED_MEMBER_EPOCH: "the member epoch was fenced, so the member must rejoin",
    111 UNRELEASED_INSTANCE_ID: "another member still uses the group instance ID",
    112 UNSUPPORTED_ASSIGNOR: "the group does not support the assignor",
    113 STALE_MEMBER_EPOCH: "the member epoch is stale; retry after the next heartbeat",
    114 MISMATCHED_ENDPOINT_TYPE: "the request was sent to the wrong kind of endpoint",
    115 UNSUPPORTED_ENDPOINT_TYPE: "this kind of endpoint is not supported",
    116 UNKNOWN_CONTROLLER_ID: "the controller ID is unknown",
    117 UNKNOWN_SUBSCRIPTION_ID: "the telemetry subscription is out of date",
    118 TELEMETRY_TOO_LARGE: "the telemetry is larger than the broker allows",
    119 INVALID_REGISTRATION: "the registration is invalid",
    120 TRANSACTION_ABORTABLE: "the transaction failed and must be aborted",
    121 INVALID_RECORD_STATE: "the record's state does not allow the acknowledgement",
    122 SHARE_SESSION_NOT_FOUND retry: "the share session was not found",
    123 INVALID_SHARE_SESSION_EPOCH retry: "the share session epoch is invalid",
    124 FENCED_STATE_EPOCH: "the state epoch is older than the share coordinator's",
    125 INVALID_VOTER_KEY: "the voter key does not match the receiving replica",
    126 DUPLICATE_VOTER: "the node is already a voter",
    127 VOTER_NOT_FOUND: "the node is not a voter",
    128 INVALID_REGULAR_EXPRESSION: "the regular expression is invalid",
    129 REBOOTSTRAP_REQUIRED: "the client must bootstrap again",
    130 STREAMS_INVALID_TOPOLOGY: "the topology is invalid",
    131 STREAMS_INVALID_TOPOLOGY_EPOCH: "the topology epoch is invalid",
    132 STREAMS_TOPOLOGY_FENCED: "the topology epoch is out of date",
    133 SHARE_SESSION_LIMIT_REACHED retry: "the broker reached its share session limit",
    134 GROUP_DELETION_FAILED: "the group could not be deleted",
    135 STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED: "the topology description could not be stored",
    136 CONTROLLER_ID_NOT_REGISTERED: "no controller is registered with this ID",
}

impl ErrorCode {
    /// Whether this is success.
    #[must_use]
    pub const fn is_none(self) -> bool {
        self.0 == Self::NONE.0
    }

    /// Whether this is anything but success.
    #[must_use]
    pub const fn is_error(self) -> bool {
        !self.is_none()
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.pad(name),
            None => write!(f, "error code {}", self.0),
        }
    }
}

impl fmt::Debug for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.0, self.name().unwrap_or("(unknown)"))
    }
}

impl From<i16> for ErrorCode {
    fn from(code: i16) -> Self {
        Self(code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_codes_of_kafka_4_4_are_there_without_a_gap() {
        let numbers: Vec<i16> = ErrorCode::ALL.iter().map(|code| code.0).collect();
        assert_eq!(numbers, (-1..=136).collect::<Vec<_>>());
        assert!(ErrorCode::ALL.iter().all(|code| code.name().is_some() && !code.message().ends_with('.')));
    }

    #[test]
    fn clients_retry_what_javas_clients_retry() {
        // Every code of Kafka 4.4.0 whose exception is a RetriableException.
        let retriable: Vec<i16> = ErrorCode::ALL.iter().filter(|c| c.is_retriable()).map(|c| c.0).collect();
        assert_eq!(
            retriable,
            [
                2, 3, 5, 6, 7, 9, 13, 14, 15, 16, 19, 20, 41, 51, 56, 70, 71, 72, 74, 75, 78, 80, 83, 84, 88, 89, 100,
                103, 106, 122, 123, 133
            ]
        );
    }

    #[test]
    fn an_unknown_code_survives() {
        let code = ErrorCode(4711);
        assert_eq!(code.name(), None);
        assert!(code.is_error() && !code.is_retriable());
        assert_eq!(code.to_string(), "error code 4711");
        assert_eq!(ErrorCode::OFFSET_OUT_OF_RANGE.to_string(), "OFFSET_OUT_OF_RANGE");
        assert_eq!(ErrorCode::default(), ErrorCode::NONE);
    }
}
