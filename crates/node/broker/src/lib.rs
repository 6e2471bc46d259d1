//! A node: it combines the other crates of this directory, handles all requests and lists all background work.
//!
//! ```text
//! request ─▶ dispatch ─▶ handlers ─▶ Node ┬▶ replica-manager ◀─ tiered-storage, mirroring
//!               │                         ├▶ coordinator-runtime
//! response ◀─ pipeline                    ├▶ quorum
//!                                         └▶ controller_clients ─▶ the active controller, here or elsewhere
//! ```
//!
//! Handlers are plain functions. A driver owns the sockets, threads, clock and random seed: `server` in production, and
//! `sim` in tests.
//!
//! | Module | Owns | In Kafka |
//! |---|---|---|
//! | [`node`] | The subsystems of a node | `BrokerServer`, `ControllerServer` |
//! | [`authenticator`] | SASL authentication of a connection | `SaslServerAuthenticator` |
//! | [`pipeline`] | The order of requests and responses on a connection | `KafkaChannel` |
//! | [`dispatch`], `handlers` | The way from a frame to its API's handler | `KafkaApis`, `ControllerApis` |
//! | [`work`] | Startup, shutdown and all workers | `BrokerMetadataPublisher`, `KafkaScheduler` |
//! | `lifecycle` | Registration and heartbeats | `BrokerLifecycleManager` |
//! | [`impairments`] | Detecting stalled disks and unreachable brokers | |
//! | `alter_partition` | ISR changes | `AlterPartitionManager` |
//! | `dir_assignments` | Reporting the directories of replicas | `AssignmentsManager` |
//! | `producer_ids` | Blocks of producer IDs | `ProducerIdManager` |
//! | `read_barrier` | Proof that the metadata is current | |
//! | [`loggers`] | Log levels that clients set | `RuntimeLoggerManager` |

mod alter_partition;
pub mod authenticator;
mod controller_clients;
mod dir_assignments;
pub mod dispatch;
mod handlers;
pub mod impairments;
mod lifecycle;
pub mod loggers;
pub mod node;
pub mod pipeline;
mod producer_ids;
mod read_barrier;
pub mod work;
