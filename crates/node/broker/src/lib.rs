//! The node, with its roles as broker and controller, and the handlers of all requests to it.
//!
//! ```text
//! requests ─▶ dispatch ─▶ handlers::* ─▶ Node ┬▶ replicas ─▶ storage, replication
//!                 │                           ├▶ coordinators ─▶ coordinator
//!    answers ◀────┘                           ├▶ controller ─▶ metadata
//!                                             ├▶ quorum ─▶ raft
//!                                             └▶ broker ─▶ outbox ─▶ the controller, here or elsewhere
//! ```
//!
//! Handlers are plain functions. The crate `server` drives a [`node::Node`] in the real world, and has the sockets, the
//! threads, the clock and the random seed. The simulator is the other driver.
//!
//! # Modules
//!
//! A module may use only some of those above it, so there are no cycles.
//!
//! | module | may use | responsibility | in Kafka |
//! |---|---|---|---|
//! | `answer` | none | responses, now or later | |
//! | `failures` | none | operations that the node keeps failing to perform | |
//! | `format` | none | the first contents of log directories | `Formatter` |
//! | `loggers` | none | log levels that clients set | `RuntimeLoggerManager` |
//! | `logging` | none | the client behind a change; the targets and bounds of log lines | |
//! | `metrics` | none | counters, times, and which programs are connected | |
//! | `notify` | none | wakes workers | |
//! | `pace` | none | how workers wait, and limits on what they do | |
//! | `published` | none | the metadata image in force | `KRaftMetadataCache` |
//! | `random` | none | random numbers from one seed | |
//! | `stall` | none | a lock that is held during disk work, and how long others wait for it | |
//! | `outbox` | `answer` | requests to other nodes | `InterBrokerSendThread` |
//! | `sources` | `outbox` | a client for the source cluster of a mirror | |
//! | `pipeline` | `answer` | the order of requests on a connection | |
//! | `quotas` | `logging`, `pace`, `published` | how much of their quotas clients have used | `ClientQuotaManager` |
//! | `telemetry` | `published` | the metrics that clients push | `ClientMetricsManager` |
//! | `request` | `answer`, `metrics`, `quotas`, `telemetry` | who asks, and which APIs a listener serves | `RequestContext`, `ApiVersionManager` |
//! | `authenticator` | `answer`, `logging`, `outbox`, `published`, `request` | the login of a connection; who this node is at others | `SaslServerAuthenticator` |
//! | `quorum` | `answer`, `failures`, `metrics`, `notify`, `outbox`, `published` | this node's replica of the metadata log | `KafkaRaftClient` |
//! | `replicas` | `answer`, `failures`, `logging`, `metrics`, `notify`, `outbox`, `pace`, `published`, `quorum`, `random`, `sources`, `stall` | partitions, their logs and directories | `ReplicaManager`, `Partition`, `LogManager` |
//! | `broker` | `answer`, `failures`, `logging`, `notify`, `outbox`, `replicas`, `request` | what a broker asks of the controller | `BrokerLifecycleManager`, `ForwardingManager` |
//! | `coordinators` | `answer`, `failures`, `logging`, `metrics`, `notify`, `outbox`, `published`, `random`, `replicas`, `request`, `stall` | groups, transactions and share states | `CoordinatorRuntime` |
//! | `controller` | `answer`, `broker`, `logging`, `metrics`, `outbox`, `published`, `quorum`, `random` | decisions on metadata | `QuorumController` |
//! | `shares` | `answer`, `broker`, `coordinators`, `logging`, `notify`, `outbox`, `published`, `replicas`, `request` | share groups at the leaders of partitions | `SharePartitionManager` |
//! | `mirrors` | `answer`, `broker`, `coordinators`, `logging`, `notify`, `outbox`, `pace`, `published`, `sources` | the topics, ACLs and committed offsets that mirrors copy | |
//! | `node` | all above | what a node has | `SharedServer` |
//! | `handlers` | all above | an API each | `KafkaApis`, `ControllerApis` |
//! | `dispatch` | all above | from a frame to its handler | `handle` of both |
//! | `work` | all above | what a node does by itself: start, stop, sync, talk to the controller | `BrokerServer`, `BrokerMetadataPublisher`, `KafkaScheduler` |

pub mod authenticator;
pub mod broker;
pub mod dispatch;
pub mod handlers;
pub mod loggers;
pub mod node;
pub mod pipeline;
pub mod work;
