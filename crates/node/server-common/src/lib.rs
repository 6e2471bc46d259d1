//! What the crates of a node share: requests and responses, the metadata cache, and the means to wait and to retry.
//!
//! Code belongs here only if at least two of those crates use it.
//!
//! | Module | Owns | In Kafka |
//! |---|---|---|
//! | [`request`] | The sender of a request, its permissions, and the APIs of each listener | `RequestContext` |
//! | [`response`] | Immediate and delayed responses | `DelayedOperation` |
//! | [`metadata_cache`] | The current metadata image | `KRaftMetadataCache` |
//! | [`outbox`], [`request_slot`] | Requests to other nodes, and their retries | `InterBrokerSendThread` |
//! | [`controller_channel`] | Requests to the active controller | `NodeToControllerChannelManager` |
//! | [`forwarding`] | Client requests on their way to the controller | `ForwardingManager` |
//! | [`auto_topic_creation`] | Topics that are created on first use | `AutoTopicCreationManager` |
//! | [`client_quotas`] | Quota usage | `ClientQuotaManager` |
//! | [`client_metrics`] | Metrics that clients push | `ClientMetricsManager` |
//! | [`metrics`], [`logging`], [`failures`] | Counters, the audit log, and operations that keep failing | |
//! | [`notify`], [`throttle`] | When workers run | `Throttler` |
//! | [`disk_lock`] | A lock that is held during disk I/O, with timeouts | |
//! | [`random`] | Random numbers from the driver's seed | |

pub mod auto_topic_creation;
pub mod client_metrics;
pub mod client_quotas;
pub mod controller_channel;
pub mod disk_lock;
pub mod failures;
pub mod forwarding;
pub mod logging;
pub mod metadata_cache;
pub mod metrics;
pub mod notify;
pub mod outbox;
pub mod random;
pub mod request;
pub mod request_slot;
pub mod response;
pub mod throttle;
