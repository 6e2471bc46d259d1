//! Do acknowledged records survive `kill -9`? An idempotent Java producer sends without pause, with five concurrent
//! requests, while we kill and restart the node. Then we read everything back.
//!
//! We kill the node a short time after the producer has received a number of acknowledgements since the last start. So
//! the moment varies from kill to kill, and no machine is too slow for the check.

use std::{thread, time::Duration};

use anyhow::{Context as _, Result};
use testkit::node::Node;

use super::Context;
use crate::checks::numbers::Numbers;

/// Records to acknowledge before the next kill.
const ACKNOWLEDGED_MIN: u64 = 1_000;

pub fn run(cx: &mut Context) -> Result<()> {
    let mut node = Node::new(cx.product()?, &cx.home)?;
    node.start()?;
    cx.record("kept, once, in order", kill_under_load(&cx.java_clients()?, &mut node, cx.options.kill_cycles));
    node.stop()?;
    cx.dump_log(&node.data(), "after the kills");
    Ok(())
}

/// Kills `node`, which must be running, `cycles` times; returns the producer's summary after reading everything back.
fn kill_under_load(class_path: &str, node: &mut Node, cycles: u32) -> Result<String> {
    let numbers = Numbers::start(class_path, node)?;
    for cycle in 0..cycles {
        numbers.wait_for_more(ACKNOWLEDGED_MIN).with_context(|| format!("cycle {cycle}"))?;
        // The exact numbers do not matter as long as the moments differ: steps of 37 ms, modulo 200 ms.
        thread::sleep(Duration::from_millis(u64::from(cycle) * 37 % 200));
        node.kill().with_context(|| format!("cycle {cycle}"))?;
        node.start().with_context(|| format!("after kill {}", cycle + 1))?;
    }
    numbers.finish()
}
