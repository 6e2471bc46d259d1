//! What an operation costs beside N and 10 N partitions, groups, ACLs and so on. Ideally, the ratio is 1.
//!
//! Each size gets a new node. Costs are the broker's CPU time, which other load on the machine disturbs much less than
//! elapsed time. A size that fails or exceeds its time limit is reported as such, and the run continues.

mod clients;
mod coordinators;
mod logs;
mod metadata;
mod report;
mod site;

use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;

use self::site::Site;
use crate::system::Launch;

/// What grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Dimension {
    /// 10,000 empty partitions, ten per topic
    Partitions,
    /// 200 partitions with lagging readers
    Readers,
    /// 1,000 partitions that are written in turn
    Appends,
    /// 5,000 segments
    Segments,
    /// 2,000 groups with 50 offsets each
    Groups,
    /// 5,000 ACLs
    Acls,
    /// 50,000 producer IDs
    ProducerIds,
    /// 10,000 transactional IDs
    TransactionalIds,
    /// 700 consumers that poll an empty topic
    Consumers,
    /// 200 producers that each take five seconds to send 1 MB
    SlowProducers,
}

/// Measures the rows of one size.
type Run = fn(&mut Site, usize) -> Result<()>;

struct Benchmark {
    title: &'static str,
    /// The default N.
    size: usize,
    settings: &'static [&'static str],
    run: Run,
}

impl Dimension {
    fn benchmark(self) -> Benchmark {
        let new = |title, size, run: Run| Benchmark { title, size, settings: &[], run };
        match self {
            Self::Partitions => new("Empty partitions, ten per topic", 10_000, metadata::partitions),
            Self::Readers => new("Partitions with lagging readers", 200, logs::readers),
            Self::Appends => new("Written partitions", 1_000, logs::appends),
            Self::Segments => new("Segments", 5_000, logs::segments),
            Self::Groups => new("Groups with 50 offsets", 2_000, coordinators::groups),
            Self::Acls => Benchmark { settings: metadata::ACL_SETTINGS, ..new("ACLs", 5_000, metadata::acls) },
            Self::ProducerIds => Benchmark {
                settings: logs::CHECKPOINT_SETTINGS,
                ..new("Producer IDs in ten partitions", 50_000, logs::producer_ids)
            },
            Self::TransactionalIds => new("Transactional IDs", 10_000, coordinators::transactional_ids),
            Self::Consumers => new("Polling consumers", 700, clients::consumers),
            Self::SlowProducers => new("Slow producers of 1 MB", 200, clients::slow_producers),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan<'a> {
    pub(crate) dimensions: &'a [Dimension],
    /// Multiplies N.
    pub(crate) scale: f64,
    /// The time limit for one size of one dimension.
    pub(crate) limit: Duration,
    /// How long idle CPU is measured.
    pub(crate) idle: Duration,
    pub(crate) settings: &'a [String],
}

pub(crate) fn run(launches: &mut [Launch], plan: &Plan<'_>) -> Result<()> {
    clients::raise_open_file_limit()?;
    println!("\nCPU is the broker's, less its idle CPU. Memory is anonymous RSS.");
    for dimension in plan.dimensions {
        let benchmark = dimension.benchmark();
        // A multiple of ten, so that the partitions fill whole topics.
        let small = ((benchmark.size as f64 * plan.scale / 10.0).round() as usize).max(1) * 10;
        let sizes = [small, small * 10];
        let mut systems = Vec::new();
        for launch in launches.iter_mut() {
            let results = sizes.map(|size| Site::run(launch, &benchmark, size, plan));
            systems.push((launch.name.clone(), results));
        }
        report::print(benchmark.title, sizes, &systems);
    }
    Ok(())
}
