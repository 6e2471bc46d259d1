//! KRaft: how the replicas of `__cluster_metadata` agree on one log, with Kafka's rules and files.
//!
//! The core decides, and a driver acts. [`Raft`] gets events ([`Input`]) and returns what to do ([`Effect`]). It opens
//! no files, reads no clock and has no threads. Its tests run several replicas with simulated disks and networks.
//!
//! ```text
//!  quorum-state ─┐
//!  checkpoints ──┼─► ControlState ─► Raft ◄── propose(records) ── the controller
//!  the log ──────┘   (replay)        ▲  │
//!      other replicas ── messages ───┘  └─► persist · append · sync · send · reply · committed · became leader · …
//! ```
//!
//! - [`raft`]: the state machine, its table of transitions, inputs and effects. `testdata/*.txt` has examples, such as
//!   an election, or a leader that has lost its connections.
//! - [`start`]: whether a replica may start and vote with what its disk has.
//! - [`salvage`]: which batches of a log are intact.
//! - [`message`]: the messages between replicas.
//! - [`quorum_state`]: `quorum-state`, which a voter must never forget.
//! - [`voters`]: the voters, and the KRaftVoters record.
//! - [`control`]: the control records of the log and its snapshots, at every offset.
//! - [`snapshot`]: checkpoint files, their names, content and retention.
//! - [`mod@format`]: the files that `milena format` writes.
//! - [`Raft::describe`]: the answer to DescribeQuorum.
//!
//! Pure: no IO, no clock, no randomness. The time is the argument `now`; [`Raft::poll_timeout`] says when to call.
//!
//! Source: Kafka `KafkaRaftClient`, `QuorumState`; KIP-595, KIP-630 (snapshots), KIP-853 (dynamic voters).

pub mod control;
pub mod format;
pub mod message;
pub mod quorum_state;
pub mod raft;
pub mod salvage;
pub mod snapshot;
pub mod start;
pub mod voters;

mod batches;
mod lines;
mod progress;
mod role;
mod unapplied;

pub use batches::fitting;
pub use control::{ControlState, LoadError, LogEnd};
pub use quorum_state::{ElectionState, QUORUM_STATE_FILE, QuorumStateError};
pub use raft::{
    Config, Effect, Input, Loss, NotCommitted, ProposeError, Raft, Rewrite, RollCall, Timers, VoterChange,
    VoterChangeError,
};
pub use salvage::Salvage;
pub use snapshot::{Snapshot, SnapshotError, SnapshotId, SnapshotWriter};
pub use voters::{Endpoint, KRAFT_VERSIONS, ReplicaKey, Voter, VoterSet};
