//! A sample of [Apache Kafka's integration tests](crate::kafka_tests) passes.

use anyhow::Result;

use super::Context;
use crate::kafka_tests;

pub fn run(cx: &mut Context) -> Result<()> {
    cx.record("a sample", kafka_tests::run_sample(&cx.milena, cx.options.kafka_tests_seed, &cx.home));
    Ok(())
}
