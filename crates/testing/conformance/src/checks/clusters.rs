//! The [scenarios](crate::clusters) of `cargo xtask clusters`, with their default options.

use anyhow::Result;
use testkit::kafka::{BEFORE_4, PREVIOUS};

use super::Context;
use crate::clusters::{Options, Release, Scenario};

pub fn run(cx: &mut Context, scenario: Scenario) -> Result<()> {
    let case = match scenario {
        Scenario::Repair => "a sample of the fault matrix",
        Scenario::Failover => "clients continue during the fault",
        _ => "kept, once, in order",
    };
    cx.record(case, Options::with_programs(&cx.milena, &cx.fault_disk).run_scenario(scenario, &cx.home));
    Ok(())
}

/// Takes over from the older releases. The `migration` scenario covers the current one.
pub fn takeover(cx: &mut Context) -> Result<()> {
    for (release, version) in [(Release::Previous, PREVIOUS), (Release::Before4, BEFORE_4)] {
        let mut options = Options::with_programs(&cx.milena, &cx.fault_disk);
        options.kafka_release = release;
        cx.record(&format!("to and from {version}"), options.run_scenario(Scenario::Takeover, &cx.home.join(version)));
    }
    Ok(())
}
