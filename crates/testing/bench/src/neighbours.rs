//! Neighbours: how long the records of a small flow take while other clients keep the disk busy.
//!
//! The small flow and its neighbours have nothing in common but the broker. The floor shows what they cost each other
//! through the machine alone: there, the neighbours use other nodes on the same disk and cores.
//!
//! - [`small`]: the flow that we measure.
//! - [`large`]: the writer and the reader beside it.
//! - [`route`]: how all of them find their leader.
//! - [`site`]: the brokers.
//! - [`pass`]: one case at one system.
//! - [`report`]: the tables.

use std::{path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use crate::{
    rows::turns,
    system::{Launch, System},
};

mod large;
mod pass;
mod report;
mod route;
mod site;
mod small;

use pass::Pass;
use site::Site;

/// What happens beside the small flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Case {
    /// Nothing
    Alone,
    /// A writer with requests of 1 MB and segments of 256 MiB that retention deletes
    Writer,
    /// The writer, and a reader at half its rate that misses the page cache
    Reader,
    /// The writer, whose segments are copied to a folder
    Store,
    /// The writer, while a fourth broker gets replicas and is drained again; a pass lasts until that is finished
    Moves,
    /// Nothing, and the small flow waits for syncs
    SyncedAlone,
    /// The writer, and the small flow waits for syncs
    Synced,
}

impl Case {
    /// Whether the records of the small flow have to survive a power cut.
    pub(crate) fn is_synced(self) -> bool {
        matches!(self, Self::SyncedAlone | Self::Synced)
    }

    fn has_writer(self) -> bool {
        !matches!(self, Self::Alone | Self::SyncedAlone)
    }

    /// Why it takes brokers that we have started ourselves, if it does.
    fn needs(self) -> Option<&'static str> {
        match self {
            Self::Reader => Some("the broker's files, to take them out of the page cache"),
            Self::Store => Some("a folder for old segments in the broker's settings"),
            Self::Moves => Some("a broker to add"),
            Self::Alone | Self::Writer | Self::SyncedAlone | Self::Synced => None,
        }
    }

    fn title(self) -> &'static str {
        match self {
            Self::Alone => "alone",
            Self::Writer => "beside a writer",
            Self::Reader => "beside the writer and a reader",
            Self::Store => "beside the writer, with copies to a store",
            Self::Moves => "beside the writer, while a broker is added and drained",
            Self::SyncedAlone => "synced, alone",
            Self::Synced => "synced, beside the writer",
        }
    }
}

/// What to measure.
#[derive(Clone, Debug)]
pub(crate) struct Plan<'a> {
    pub(crate) cases: Vec<Case>,
    /// How many replicas each partition has.
    pub(crate) nodes: usize,
    /// The writer's bytes a second.
    pub(crate) rate: u64,
    pub(crate) rounds: usize,
    /// Of a pass.
    pub(crate) length: Duration,
    pub(crate) warm: Duration,
    /// Bytes in the topic that is read, and in the one that moves.
    pub(crate) volume: u64,
    pub(crate) with_floor: bool,
    /// Whether `kafka-reassign-partitions` also moves the replicas of Milena.
    pub(crate) only_by_kafka: bool,
    /// The directory for the brokers' files.
    pub(crate) home: &'a Path,
}

/// A line of the tables.
struct Contender {
    name: String,
    /// Where the small flow is.
    site: Site,
    /// Where its neighbours are, if elsewhere.
    apart: Option<Site>,
    passes: Vec<(Case, Pass)>,
}

impl Contender {
    fn new(name: &str, site: Site, apart: Option<Site>) -> Self {
        Self { name: name.to_owned(), site, apart, passes: Vec::new() }
    }

    fn can_run(&self, case: Case) -> bool {
        self.site.own.is_some() || case.needs().is_none()
    }

    fn pass(&self, case: Case, length: Duration, plan: &Plan<'_>) -> Result<Pass> {
        let pass = pass::run(case, &self.site, self.apart.as_ref(), length, plan);
        pass.with_context(|| format!("{}, {}", self.name, case.title()))
    }
}

/// Measures all systems in passes that alternate, and prints the results.
pub(crate) fn run(launches: &mut [Launch], running: Option<System>, plan: &Plan<'_>) -> Result<()> {
    let mut contenders = Vec::new();
    for launch in launches.iter_mut() {
        let site = Site::start(launch, plan)?;
        contenders.push(Contender::new(&launch.name, site, None));
    }
    if let Some(system) = running {
        let contender = Contender::new(&system.name, Site::running(&system, plan.nodes)?, None);
        let can_run = plan.cases.iter().any(|case| contender.can_run(*case));
        ensure!(can_run, "these cases need brokers that the benchmark starts itself, so they do not go with --address");
        contenders.push(contender);
    }
    if let Some(milena) = launches.iter_mut().find(|launch| plan.with_floor && !launch.is_kafka()) {
        contenders.push(Contender::new("floor", Site::start(milena, plan)?, Some(Site::start(milena, plan)?)));
    }
    for contender in contenders.iter().filter(|_| !plan.warm.is_zero()) {
        // The case that uses most of the broker's code.
        let is_planned = |case: &Case| plan.cases.contains(case) && contender.can_run(*case);
        let other = if plan.cases.iter().any(|case| case.has_writer()) { Case::Writer } else { Case::Alone };
        contender.pass(Some(Case::Store).filter(is_planned).unwrap_or(other), plan.warm, plan)?;
        eprintln!("Neighbours: {} is warmed up", contender.name);
    }
    // All cases are in each round, because we also compare them with each other.
    for round in 0..plan.rounds {
        for &case in &plan.cases {
            for at in turns(round, contenders.len()) {
                let contender = &mut contenders[at];
                if contender.can_run(case) {
                    let pass = contender.pass(case, plan.length, plan)?;
                    let (name, figures) = (&contender.name, report::line(case, &pass));
                    eprintln!("Neighbours {}/{} {name}, {}: {figures}", round + 1, plan.rounds, case.title());
                    contender.passes.push((case, pass));
                }
            }
        }
    }
    report::print(&contenders, plan, launches.iter().any(|launch| launch.certificates.is_some()))
}
