//! Named random streams. Each client, link, disk, worker and fault has its own, so that removing one of them from a
//! plan does not change what the others draw.

use std::fmt::Display;

use fastrand::Rng;

/// A family of streams.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Streams(u64);

impl Streams {
    pub(crate) fn new(seed: u64) -> Self {
        Self(FNV_OFFSET).within(seed)
    }

    /// An independent family.
    pub(crate) fn within(self, name: impl Display) -> Self {
        Self(format!("{name}/").bytes().fold(self.0, |hash, byte| mix(hash, byte.into())))
    }

    pub(crate) fn stream(self, name: impl Display) -> Rng {
        Rng::with_seed(self.within(name).0)
    }
}

pub(crate) const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;

/// One step of FNV-1a.
pub(crate) fn mix(hash: u64, value: u64) -> u64 {
    (hash ^ value).wrapping_mul(0x0100_0000_01b3)
}

pub(crate) fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

pub(crate) fn chance(rng: &mut Rng, percent: u8) -> bool {
    rng.u8(..100) < percent
}
