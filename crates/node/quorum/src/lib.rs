//! A node's part in the KRaft quorum: its replica of the metadata log, and its controller.
//!
//! The pure crates `raft` and `metadata` make the decisions. This crate owns the files, requests and waiting clients
//! that go with them.
//!
//! | Module | Owns | In Kafka |
//! |---|---|---|
//! | `metadata_log` | [`Quorum`]: loading, Raft requests, snapshots and committed metadata | `KafkaRaftClient` |
//! | `controller` | [`QuorumController`]: requests, broker heartbeats and failure detection | `QuorumController` |
//! | `format` | [`Formatter`]: the first contents of log directories | `Formatter` |

mod controller;
mod format;
mod metadata_log;

pub use controller::{
    ControllerStartError, Decision, DecisionReason, NotController, QuorumController,
    auto_join::AutoJoin,
    registration::{RegistrationManager, controller_registration},
};
pub use format::{
    FormatError, Formatted, Formatter, InitialVoters, VoterSet, default_records, format, latest_records, records_of,
};
pub use metadata_log::{
    AppendFailed, LoadError, Quorum, QuorumEvent, QuorumOverview, check_levels, check_voters,
    contacts::Contact,
    last_static_voters, load_quorum,
    messages::RequestOrigin,
    replay_batch, stored_broker_configs,
    voters::{AddVoterError, VoterProbe},
};
