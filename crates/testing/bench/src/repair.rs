//! What automatic repair costs: verifying reads all the time, and replacing one corrupt batch.

mod corrupt_batch;
mod reads;

use std::{path::Path, time::Duration};

use anyhow::Result;

use crate::system::Launch;

/// A broker only trusts bytes that it has written more recently than this.
pub(crate) const FRESH: Duration = Duration::from_secs(3);

/// Measures all binaries, and prints the results. `volume` is the size of the corrupt segment.
pub(crate) fn run(launches: &mut [Launch], rounds: usize, volume: u64, home: &Path) -> Result<()> {
    reads::run(launches, rounds, volume / 2, home)?;
    corrupt_batch::run(launches, rounds, volume)
}
