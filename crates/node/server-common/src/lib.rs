//! What the crates of a node share: requests and responses, the metadata cache, and the means to wait and to retry.
//!
//! Code belongs here only if at least two of those crates use it.
//!
//! | Module | Owns | In Kafka |
//! |---|---|---|
//! | `request` | The sender of a request, its permissions, and the APIs of each listener | `RequestContext` |
//! | `response` | Immediate and delayed responses | `DelayedOperation` |
//! | `metadata_cache` | The current metadata image | `KRaftMetadataCache` |
//! | `outbox`, `request_slot` | Requests to other nodes, and their retries | `InterBrokerSendThread` |
//! | `controller_channel` | Requests to the active controller | `NodeToControllerChannelManager` |
//! | `forwarding` | Client requests on their way to the controller | `ForwardingManager` |
//! | `auto_topic_creation` | Topics that are created on first use | `AutoTopicCreationManager` |
//! | `client_quotas` | Quota usage | `ClientQuotaManager` |
//! | `client_metrics` | Metrics that clients push | `ClientMetricsManager` |
//! | [`metrics`], [`logging`], `failures` | Counters, the audit log, and operations that keep failing | |
//! | `notify`, `throttle` | When workers run | `Throttler` |
//! | `disk_lock` | A lock that is held during disk I/O, with timeouts | |
//! | `random` | Random numbers from the driver's seed | |

mod auto_topic_creation;
mod client_metrics;
mod client_quotas;
mod controller_channel;
mod disk_lock;
mod failures;
mod forwarding;
pub mod logging;
mod metadata_cache;
pub mod metrics;
mod notify;
mod outbox;
mod random;
mod request;
mod request_slot;
mod response;
mod throttle;

pub use auto_topic_creation::AutoTopicCreationManager;
pub use client_metrics::{ClientInstance, ClientMetricsManager, EffectiveSubscription, Push};
pub use client_quotas::{ClientQuotaManager, Reservation, Usage};
pub use controller_channel::ControllerChannel;
pub use disk_lock::{DiskLock, LockTimeout, STALLED_RETRY_MS};
pub use failures::{Cause, FailureTracker, Operation};
pub use forwarding::{ForwardedResponse, ForwardingManager, build_envelope, envelope_response, parse_envelope};
pub use metadata_cache::{CommittedMetadata, ConnectionLimits, MetadataCache, MetadataPosition};
pub use notify::{NAP, Notify};
pub use outbox::{
    Destination, LoopbackRequest, NoResponse, NodeApiVersions, Outbox, OutgoingRequest, PendingResponse, Purpose,
    RawResponse, SourceConnection, SourceEndpoint, SourceId,
};
pub use random::Random;
pub use request::{
    Authorizer, FORWARDED_APIS, ListenerType, LogLimit, Origin, OutdatedClients, Peer, Permissions, Principal,
    REGISTRY_CLIENT_ID, RejectedBatches, RequestContext, SERVED_APIS, SharedFlag, is_served, served_versions,
};
pub use request_slot::{RETRY_MS, RequestError, RequestSlot};
pub use response::{
    BrokenPromise, DelayedOperation, DelayedResponse, EncodedList, PendingResult, Promise, Reply, RequestInfo,
    ResponseAction, ResponseBody, ResponseBudget, ResponseFrame, Throttled, WithFileRanges, promise,
};
pub use throttle::{Step, ThrottleFn, Throttler, TokenBucket};
