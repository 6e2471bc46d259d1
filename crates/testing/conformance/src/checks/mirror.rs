//! Cluster mirroring with real sources and clients. The cases are in `suites/mirror`.

use std::time::Duration;

use anyhow::Result;
use testkit::{ports::reserve_range, process};

use super::{Context, python_script};
use crate::dependencies::{KAFKA_3, KAFKA_CONNECT, KAFKA_STREAMS, OPENSSL, PYTHON_CLIENTS};

const TIMEOUT: Duration = Duration::from_secs(1800);

const CASES: [&str; 7] = [
    "migration from a secured Kafka 4",
    "migration from Kafka 3 with ZooKeeper",
    "rollback with MirrorMaker 2",
    "switchover, disaster and failback",
    "schemas after a failback",
    "the drill in the guide",
    "the drill with an exactly-once job and a share group",
];

pub fn run(cx: &mut Context) -> Result<()> {
    OPENSSL.install()?;
    let mut script = python_script(&PYTHON_CLIENTS.install()?, "mirror/checks.py");
    script.args([&cx.milena, &cx.home]);
    for dependency in [KAFKA_STREAMS, KAFKA_3, KAFKA_CONNECT] {
        script.arg(dependency.kafka()?.class_path());
    }
    cx.record_output(&process::run(script.env("PORTS", reserve_range(100)?), "", TIMEOUT)?, &CASES)
}
