//! The decisions of a partition's replicas: which records are committed, how a follower's log becomes equal to its
//! leader's, and what fetch sessions remember.
//!
//! - [`leader`]: the high watermark, and the requests that wait for it.
//! - [`isr`]: how far the followers are, and which of them are in sync.
//! - [`follower`]: where to fetch, and where to truncate.
//! - [`lost_end`]: when a replica that lost the end of its log may follow or lead again.
//! - [`mirror`]: what the leader of a mirror partition copies from its source, and where the two logs diverge.
//! - [`repair`]: where to find the records for the holes of a log.
//! - [`fetch_session`]: incremental fetches (KIP-227).
//! - [`remote_log`]: which copy in the remote store serves an offset, and which segments nobody needs any more
//!   (KIP-405).
//! - [`share_partition`], [`share_session`]: the progress of share groups, and the partitions that their members want
//!   (KIP-932).
//!
//! Pure: no IO, no clock, no randomness.

pub mod fetch_session;
pub mod follower;
pub mod isr;
#[cfg(test)]
mod known_bugs;
pub mod leader;
pub mod lost_end;
pub mod mirror;
pub mod remote_log;
pub mod repair;
pub mod share_partition;
pub mod share_session;
