//! Measures how well generated plans find bugs. The regression plans would not notice if that got worse.

use std::fs;
use std::ops::Range;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::draw;
use super::simulator::{Options, Simulator};
use crate::root;

/// Runs seeds with each bug switch that has a regression plan, until one fails.
pub(super) fn report(options: &Options) -> Result<()> {
    let sim = Simulator::new(options)?;
    let (first, limit) = (options.from.unwrap_or_else(draw), options.seeds.unwrap_or_default());
    println!("seeds from {first}\n{:>8} {:>8}  bug switch", "seeds", "seconds");
    for bug in switches()? {
        let begin = Instant::now();
        let needed = seeds_to_detect(&sim, &bug, first..first + limit)?;
        let needed = needed.map_or_else(|| format!("> {limit}"), |seeds| seeds.to_string());
        println!("{needed:>8} {:>8.1}  {bug}", begin.elapsed().as_secs_f64());
    }
    Ok(())
}

fn seeds_to_detect(sim: &Simulator, bug: &str, seeds: Range<u64>) -> Result<Option<u64>> {
    for (count, seed) in (1..).zip(seeds) {
        let output = sim.command(seed).args(["--bug", bug]).output().context("starting the simulator")?;
        // The exit status cannot tell, because it is also 1 if a seed passes without reaching the switch.
        if !has_passed(&String::from_utf8_lossy(&output.stdout)) {
            ensure!(sim.command(seed).output()?.status.success(), "seed {seed} also fails without {bug}");
            return Ok(Some(count));
        }
    }
    Ok(None)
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

fn has_passed(output: &str) -> bool {
    output.lines().any(|line| line.starts_with("1 passed, 0 failed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_switches_and_the_detecting_seed_are_found() {
        assert!(switches().unwrap().contains(&"repair-ignores-epochs".to_owned()));
        assert!(has_passed("features: tiers\n1 passed, 0 failed; digest 0\n"));
        assert!(!has_passed("seed 7 fails Reads: no\n0 passed, 1 failed; digest 0\n"));
        assert!(!has_passed("features: tiers\n"), "it has aborted");
    }
}
