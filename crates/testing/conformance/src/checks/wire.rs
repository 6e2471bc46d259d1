//! Does Milena read and write the same bytes as Kafka's own classes? A Java program (`suites/wire`) takes the
//! definitions of all messages, and the classes generated from them, from Apache Kafka's jars, and runs `milena wire`
//! for three checks:
//!
//! - `structure`: does Milena's description of each message match the definition? `suites/wire/differences.tsv` lists
//!   known differences, each with its reason. A listed difference that no longer exists is also a failure.
//! - `bytes`: random values of every message in every version, including extreme values, in both directions.
//! - `framed`: the same with the header of a request or a stored record.
//!
//! The repository contains none of Kafka's definitions; the check reads them while it runs.

use std::{process::Command, time::Duration};

use anyhow::Result;
use testkit::process;

use super::Context;
use crate::{clients, dependencies::KAFKA, suite};

const WAIT_TIMEOUT: Duration = Duration::from_secs(900);

const CASES: [&str; 3] = ["structure", "bytes", "framed"];

/// Which values to try.
#[derive(Clone, Debug, clap::Args)]
pub struct Values {
    /// Seed of the random values in the check `wire`: the same seed produces the same values
    #[arg(long = "wire-seed", default_value_t = 4, value_name = "N")]
    seed: u64,
    /// How many values `wire` tries, over all messages and versions
    #[arg(long = "wire-values", default_value_t = 5_000, value_name = "N")]
    count: u32,
    /// Try only values of this message in `wire`
    #[arg(long = "wire-message", value_name = "NAME")]
    message: Option<String>,
}

impl Values {
    /// The options that try the same values again.
    #[must_use]
    pub fn again(&self) -> String {
        let message = self.message.as_ref().map(|name| format!(" --wire-message {name}")).unwrap_or_default();
        format!("cargo xtask test --only wire --wire-seed {} --wire-values {}{message}", self.seed, self.count)
    }
}

pub fn run(cx: &mut Context) -> Result<()> {
    let (kafka, milena, values) = (KAFKA.kafka()?, &cx.milena, &cx.options.wire);
    println!("to try the same values again: {}", values.again());
    let sources = suite("wire");
    let class_path = clients::compile(&kafka, &sources, &cx.home.join("classes"))?;
    let mut java = Command::new("java");
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", &class_path, "Wire"])
        .arg(milena)
        .arg(sources.join("differences.tsv"));
    java.args([values.seed.to_string(), values.count.to_string()]).args(&values.message);
    let output = process::run(&mut java, "", WAIT_TIMEOUT)?;
    let due = if values.message.is_some() { &CASES[1..2] } else { &CASES[..] };
    cx.record_output(&output, due)
}
