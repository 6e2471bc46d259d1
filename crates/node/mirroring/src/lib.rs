//! Copies topics from other clusters, with their offsets.
//!
//! | Module | Owns |
//! |---|---|
//! | `fetcher` | [`MirrorFetcherManager`]: the records, which each partition's leader fetches |
//! | `manager` | [`MirrorManager`] and [`OffsetCopier`]: topics, configs, ACLs, committed offsets and state transitions |
//! | `source_client` | Connections to a source cluster |

use std::sync::Arc;

mod fetcher;
mod manager;
mod source_client;

pub use fetcher::{MirrorFetcher, MirrorFetcherManager};
pub use manager::{MirrorContext, MirrorManager, MirrorTasks, OffsetCopier};
pub use source_client::{SourceClient, SourceRequest, Target, check_versions, decode, rejected};

/// What the mirroring workers share with the rest of the node.
#[derive(Debug, Default)]
pub struct Mirroring {
    pub fetchers: Arc<MirrorFetcherManager>,
    pub tasks: MirrorTasks,
}
