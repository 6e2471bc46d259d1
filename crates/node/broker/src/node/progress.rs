//! How far a node has got with starting, and with leaving its cluster.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use metadata::Image;
use parking_lot::Mutex;
use protocol::types::{LeaderEpoch, Monotonic, Offset};

use super::{Node, OpenError};

/// The epoch, high watermark and end offset of the metadata log.
type LogVersion = (LeaderEpoch, Offset, Offset);

#[derive(Debug, Default)]
pub(crate) struct Start {
    pub(crate) has_begun: AtomicBool,
    /// When the start tries again to write its files, if the disk had no room for them.
    pub(crate) retry_at: Mutex<Option<Monotonic>>,
    pub(crate) is_up: AtomicBool,
    pub(crate) failed: Mutex<Option<OpenError>>,
    /// The ACLs in the local metadata log, cached until the metadata is loaded.
    pub(crate) local_acls: Mutex<Option<(LogVersion, Arc<Image>)>>,
}

/// How far a node has got with leaving its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Leaving {
    #[default]
    Stays,
    /// Since this time, it has asked the controller for permission to leave.
    AsksToGo(Monotonic),
    /// It waits for the other voters until this time at most.
    SaysFarewell(Monotonic),
}

impl Node {
    /// Whether this node has opened its partitions, so that clients may connect.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.start.is_up.load(Ordering::Acquire)
    }

    /// Whether this node may register.
    pub(crate) fn may_join(&self) -> bool {
        self.start.has_begun.load(Ordering::Acquire)
    }

    /// Why this node cannot continue, if it cannot.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        let trouble = self.replicas.dirs.trouble().or_else(|| self.quorum.trouble());
        trouble.or_else(|| self.start.failed.lock().as_ref().map(ToString::to_string))
    }
}
