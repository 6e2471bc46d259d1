//! The [scenarios](crate::clusters) of `cargo xtask clusters`, with their default options.

use anyhow::Result;

use super::Context;
use crate::clusters::{Options, Scenario};

pub fn run(cx: &mut Context, scenario: Scenario) -> Result<()> {
    let case = match scenario {
        Scenario::Repair => "a sample of the fault matrix",
        Scenario::Failover => "clients continue during the fault",
        _ => "kept, once, in order",
    };
    cx.record(case, Options::with_programs(&cx.milena, &cx.fault_disk).run_scenario(scenario, &cx.home));
    Ok(())
}
