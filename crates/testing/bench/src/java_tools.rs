//! Runs Apache Kafka's own performance tools, and reads their summaries.

use std::{process::Command, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use testkit::{kafka::Kafka, process};

const TIMEOUT: Duration = Duration::from_secs(1800);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tool {
    Producer,
    Consumer,
    ShareConsumer,
}

impl Tool {
    /// Its name in a Kafka distribution.
    pub(crate) fn script(self) -> &'static str {
        match self {
            Self::Producer => "kafka-producer-perf-test.sh",
            Self::Consumer => "kafka-consumer-perf-test.sh",
            Self::ShareConsumer => "kafka-share-consumer-perf-test.sh",
        }
    }

    fn class(self) -> &'static str {
        match self {
            Self::Producer => "org.apache.kafka.tools.ProducerPerformance",
            Self::Consumer => "org.apache.kafka.tools.ConsumerPerformance",
            Self::ShareConsumer => "org.apache.kafka.tools.ShareConsumerPerformance",
        }
    }
}

pub(crate) struct JavaTools(Kafka);

impl JavaTools {
    pub(crate) fn fetch() -> Result<Self> {
        if let Some(missing) = Kafka::missing() {
            bail!("Apache Kafka's tools need {missing}, which is not installed");
        }
        Kafka::fetch().map(Self)
    }

    /// Runs a tool to its end, and checks that it has sent or received `records`.
    pub(crate) fn run(&self, tool: Tool, arguments: &[String], records: u64) -> Result<Summary> {
        // The heap and the collector that the scripts choose. `Kafka::program` would disable the optimizing compiler.
        let mut java = Command::new("java");
        java.args(["-Xmx512M", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-cp", self.0.class_path(), tool.class()]);
        let summary = Summary(process::run(java.args(arguments), "", TIMEOUT)?.success()?);
        let is_complete = match tool {
            Tool::Producer => summary.0.lines().any(|line| line.starts_with(&format!("{records} records sent,"))),
            Tool::Consumer | Tool::ShareConsumer => summary.consumed("data.consumed.in.nMsg")? >= records as f64,
        };
        ensure!(is_complete, "{} stopped before {records} records: {}", tool.script(), summary.0);
        Ok(summary)
    }
}

/// A tool's output.
pub(crate) struct Summary(String);

impl Summary {
    /// The figure before `unit` in the producer's last summary, which excludes any warm-up.
    pub(crate) fn produced(&self, unit: &str) -> Result<f64> {
        let summary = self.0.lines().rfind(|line| line.contains("99.9th"));
        let before = summary.and_then(|line| line.split_once(&format!(" {unit}"))?.0.rsplit(' ').next());
        Ok(before.with_context(|| format!("no {unit} in {}", self.0))?.parse()?)
    }

    /// The figure in a column of a consumer's last line.
    pub(crate) fn consumed(&self, column: &str) -> Result<f64> {
        let head = self.0.lines().find(|line| line.starts_with("start.time")).unwrap_or_default();
        let values = self.0.lines().last().unwrap_or_default();
        let found = head.split(", ").zip(values.split(", ")).find(|(name, _)| *name == column);
        Ok(found.with_context(|| format!("no {column} in {}", self.0))?.1.parse()?)
    }
}

/// Splits a command line that has no quotes.
pub(crate) fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}
