//! Measures how well generated plans find bugs. The regression plans would not notice if that got worse.

use std::fs;
use std::time::Instant;

use anyhow::{Context, Result};

use super::draw;
use super::simulator::{Options, Simulator};
use crate::root;

/// Runs seeds with each bug switch that has a regression plan, until one fails.
pub(super) fn report(options: &Options) -> Result<()> {
    let sim = Simulator::new(options)?;
    let (first, limit) = (options.from.unwrap_or_else(draw), options.seeds.unwrap_or_default());
    println!("seeds from {first}\n{:>8} {:>8}  bug switch", "seeds", "seconds");
    for bug in switches()? {
        let (begin, seeds) = (Instant::now(), format!("--seeds={first}..{}", first + limit));
        let output = sim.command().arg(seeds).args(["--bug", &bug]).output().context("starting the simulator")?;
        let needed = failed_seed(&String::from_utf8_lossy(&output.stdout));
        let needed = needed.map_or_else(|| format!("> {limit}"), |seed| (seed - first + 1).to_string());
        println!("{needed:>8} {:>8.1}  {bug}", begin.elapsed().as_secs_f64());
    }
    Ok(())
}

fn switches() -> Result<Vec<String>> {
    let mut switches = Vec::new();
    for file in fs::read_dir(root().join("crates/testing/sim/tests/plans"))? {
        let plan = fs::read_to_string(file?.path())?;
        let detects = plan.lines().filter_map(|line| line.strip_prefix("detects = "));
        switches.extend(detects.map(|name| name.trim_matches('"').to_owned()));
    }
    switches.sort_unstable();
    switches.dedup();
    Ok(switches)
}

fn failed_seed(output: &str) -> Option<u64> {
    output.lines().find_map(|line| line.strip_prefix("seed ")?.split_once(" fails ")?.0.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_switches_and_the_detecting_seed_are_found() {
        assert!(switches().unwrap().contains(&"repair-ignores-epochs".to_owned()));
        assert_eq!(failed_seed("100 seeds\nseed 107 fails Reads: a seed 5 fails \n"), Some(107));
        assert_eq!(failed_seed("100 seeds\n100 passed, 0 failed\n"), None);
    }
}
