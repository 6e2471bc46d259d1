//! What schemas cost. Apache Kafka has no registry, so each figure is compared with a *baseline*: the same binary,
//! doing the nearest thing that needs no schema. The two take turns, and the result is their ratio.

mod checks;
mod decode;
pub(crate) mod orders;
mod reads;
mod series;
mod start;

use anyhow::{Context, Result};

use crate::{dev::Dev, pairs, system::Launch};

/// Measures each binary of Milena, and prints a table for it.
pub(crate) fn run(launches: &mut [Launch], rounds: usize) -> Result<()> {
    for launch in launches {
        let Some(binary) = launch.product().binary().map(ToOwned::to_owned) else { continue };
        let dev = Dev::start(&binary, &launch.new_home())?;
        let mut lines = reads::run(&dev, rounds).context("reading ids")?;
        lines.extend(series::run(&dev, rounds).context("registering schemas")?);
        lines.extend(start::run(&binary, &launch.new_home(), rounds).context("starting with many versions")?);
        lines.extend(decode::run(&dev, rounds).context("decoding records")?);
        lines.extend(checks::run(&dev, rounds).context("checking ids")?);
        pairs::print(&format!("Schema registry of {}", launch.name), &lines);
    }
    Ok(())
}
