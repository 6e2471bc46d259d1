//! Random numbers from one seed.
//!
//! The ids of topics, members, sessions and directories come from here. The runtime takes the seed from the system; the
//! simulator takes it from the run, so that the run can be repeated.

use parking_lot::Mutex;
use protocol::types::Uuid;

/// A random number generator that threads can share.
#[derive(Debug)]
pub struct Random(Mutex<fastrand::Rng>);

impl Random {
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        Self(Mutex::new(fastrand::Rng::with_seed(seed)))
    }

    /// Any number.
    #[must_use]
    pub fn u64(&self) -> u64 {
        self.0.lock().u64(..)
    }

    /// A positive number.
    #[must_use]
    pub fn positive_i32(&self) -> i32 {
        self.0.lock().i32(1..)
    }

    /// A new id, never one of those that Kafka reserves.
    #[must_use]
    pub fn uuid(&self) -> Uuid {
        let mut rng = self.0.lock();
        loop {
            if let Some(id) = Uuid::random_from(rng.u128(..).to_be_bytes()) {
                return id;
            }
        }
    }
}
