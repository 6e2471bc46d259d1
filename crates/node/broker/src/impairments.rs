//! Detects stalled log directories and unreachable brokers, and reports them in this broker's heartbeats. The
//! [controller](metadata::controller::impairments) decides on the failover.
//!
//! A request that hangs on a stalled disk never gets a response, so its client would learn of the new leader only after
//! its own timeout. After a failover, the driver therefore [closes](Impairments::abandons_before) those connections.
//!
//! A follower's fetch may cover several log directories, so one that hangs can stop the replication of healthy ones. It
//! is closed [as soon as](Impairments::abandons_followers_before) a directory fails a check, and the next fetch skips
//! that directory.
//!
//! If the stall also keeps this node from applying metadata, it is *cut off*: it cannot know where its partitions have
//! moved. It then closes a connection at its first request for data, so that the client turns to another broker.
//!
//! The partitions in its healthy directories may not have moved yet. During a *handover*, which lasts one session, it
//! therefore still serves followers and writes with acks=all. Those cannot succeed once the followers have a new
//! leader, and their connections are then closed within a fraction of a second.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use protocol::{status::ImpairmentCheck, types::Monotonic};
use server_common::Notify;

mod checker;
mod dir_prober;
mod peers;
mod shared_workers;

pub(crate) use checker::{ImpairmentChecker, workers};
pub(crate) use dir_prober::DirProber;
pub use shared_workers::SharedStep;

use shared_workers::SharedWorkers;

/// Requests are abandoned until `until`, once they have waited for `after_ms`.
#[derive(Clone, Copy, Debug, Default)]
struct Abandonment {
    until: Monotonic,
    after_ms: u64,
}

impl Abandonment {
    fn before(self, now: Monotonic) -> Option<Monotonic> {
        (now < self.until).then(|| now.minus_ms(self.after_ms))
    }
}

/// The latest results of the checks. No lock here is held during disk I/O.
#[derive(Debug)]
pub struct Impairments {
    /// `None` while detection is off.
    found: Mutex<Option<ImpairmentCheck>>,
    abandonment: Mutex<Abandonment>,
    /// Closes the connections of clients sooner than `abandonment` does.
    handover_abandonment: Mutex<Abandonment>,
    follower_abandonment: Mutex<Abandonment>,
    is_cut_off: AtomicBool,
    is_handing_over: AtomicBool,
    /// Whether the cause is that Raft itself waits for the disk.
    is_raft_stuck: AtomicBool,
    /// For each log directory.
    probes: Vec<ProbeRequest>,
    pub(crate) shared_workers: SharedWorkers,
}

/// Tells a directory's prober to run once.
#[derive(Debug, Default)]
struct ProbeRequest {
    is_pending: AtomicBool,
    notify: Notify,
}

impl Impairments {
    pub(crate) fn new(dirs: usize) -> Self {
        Self {
            found: Mutex::default(),
            abandonment: Mutex::default(),
            handover_abandonment: Mutex::default(),
            follower_abandonment: Mutex::default(),
            is_cut_off: AtomicBool::new(false),
            is_handing_over: AtomicBool::new(false),
            is_raft_stuck: AtomicBool::new(false),
            probes: (0..dirs).map(|_| ProbeRequest::default()).collect(),
            shared_workers: SharedWorkers::default(),
        }
    }

    /// What this broker observes; `None` while detection is off.
    #[must_use]
    pub fn found(&self) -> Option<ImpairmentCheck> {
        self.found.lock().clone()
    }

    /// If this returns a time, the driver closes each broker connection that has been waiting for a response since
    /// then. It has to ask at least twice a second, and far more often during a [handover](Self::is_handing_over).
    #[must_use]
    pub fn abandons_before(&self, now: Monotonic, is_follower: bool) -> Option<Monotonic> {
        let sooner = self.handover_abandonment.lock().before(now).filter(|_| !is_follower);
        self.abandonment.lock().before(now).max(sooner)
    }

    /// The same for followers, before any failover. If the driver closes any, it has to
    /// [report](replica_manager::LogDirs::note_hung_fetch) that.
    #[must_use]
    pub fn abandons_followers_before(&self, now: Monotonic) -> Option<Monotonic> {
        self.follower_abandonment.lock().before(now)
    }

    /// Whether a listener has to turn requests away; see the [module](self). A controller listener does while Raft is
    /// stuck, or the other voters would keep following a leader that can no longer act.
    #[must_use]
    pub fn is_cut_off(&self, is_controller_listener: bool) -> bool {
        if is_controller_listener { &self.is_raft_stuck } else { &self.is_cut_off }.load(Ordering::Relaxed)
    }

    /// See the [module](self).
    #[must_use]
    pub fn is_handing_over(&self) -> bool {
        self.is_handing_over.load(Ordering::Relaxed)
    }

    pub(crate) fn probe_notify(&self, dir: usize) -> &Notify {
        &self.probes[dir].notify
    }
}
