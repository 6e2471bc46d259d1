//! Decides which connection to its leader a partition uses.
//!
//! Partitions on one [link](super::Link) wait for each other, so these get separate links:
//! - those in different log directories, here or on the leader, because one of them may hang;
//! - those whose records have to survive a power failure: their followers sync before they fetch more;
//! - those that a reassignment copies to this node: producers do not wait for them, and they take large responses and
//!   many new files;
//! - those that get [megabytes in a second](super::traffic): their writes are large, and wait when the disk is behind.

use protocol::types::BrokerId;

use crate::partition::follower::FetchSource;

/// The most links of one kind for which log directories are kept apart; beyond that, directories share links. Each link
/// takes one of its leader's fetch sessions, of which there are 1,000 by default.
const LINKS_MAX: usize = 128;

/// Over how many links the partitions of one leader and kind are spread.
#[derive(Clone, Copy, Debug)]
pub struct FetchFanout {
    /// `num.replica.fetchers`.
    pub(super) fetchers: usize,
    /// A lane has its own links and workers, and normally serves one of this node's log directories.
    pub(super) lanes: usize,
    /// How many of a leader's log directories a lane can keep apart. They matter less, because most reads come from
    /// the page cache.
    leader_dirs: usize,
}

impl FetchFanout {
    /// Memory and connection limits allow `links_max` links of each kind, to all leaders together.
    pub(super) fn new(fetchers: usize, leaders: usize, dirs: usize, links_max: usize) -> Self {
        let links = (LINKS_MAX.min(links_max) / (leaders * fetchers)).max(1);
        let lanes = dirs.clamp(1, links);
        Self { fetchers, lanes, leader_dirs: links / lanes }
    }

    /// How many links of one kind a fetcher may have to a leader with this many log directories.
    pub(super) fn links_per_fetcher(self, leader_dirs: usize) -> usize {
        self.lanes * leader_dirs.clamp(1, self.leader_dirs)
    }
}

/// The amount of data that the partitions of a link receive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    Light,
    /// A reassignment copies them.
    Copies,
    Heavy,
}

/// A connection to a leader: which broker, and which of the connections to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LinkId {
    pub(super) leader: BrokerId,
    pub(super) index: usize,
}

impl LinkId {
    /// How many kinds of links there are: with and without syncs, for each [`Load`].
    pub(super) const KINDS: usize = 6;

    pub(super) fn of(source: FetchSource, partition: i32, fanout: FetchFanout) -> Self {
        let fetcher = partition as usize % fanout.fetchers;
        let (leader_dir, lane) = (source.leader_dir % fanout.leader_dirs, source.dir % fanout.lanes);
        let route = (fetcher * LINKS_MAX + leader_dir) * LINKS_MAX + lane;
        let load = match source {
            FetchSource { is_copied: true, .. } => Load::Copies,
            FetchSource { is_busy: true, .. } => Load::Heavy,
            _ => Load::Light,
        };
        let kind = usize::from(source.syncs) + 2 * load as usize;
        Self { leader: source.leader, index: route * Self::KINDS + kind }
    }

    /// Whether its partitions sync records before they fetch more.
    pub(super) fn syncs(self) -> bool {
        self.index & 1 > 0
    }

    pub(super) fn load(self) -> Load {
        [Load::Light, Load::Copies, Load::Heavy][self.index % Self::KINDS / 2]
    }

    pub(super) fn lane(self) -> usize {
        self.index / Self::KINDS % LINKS_MAX
    }
}
