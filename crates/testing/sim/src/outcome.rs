//! How a run ended.

use std::fmt;

use crate::settings::{Corruption, Options};
use protocol::sorted::SortedMap;

/// A rule was broken, or the node did what it must not.
#[derive(Debug)]
pub struct Failure {
    /// The seed.
    pub seed: u64,
    /// How the run was started.
    pub options: Options,
    /// What was broken.
    pub what: String,
    /// The last lines of the trace.
    pub trace: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.trace.iter().try_for_each(|line| writeln!(f, "{line}"))?;
        let Self { seed, options, what, .. } = self;
        let hosts = if options.hosts == 1 { String::new() } else { format!(" --hosts {}", options.hosts) };
        let crowd = if options.pipelines { " --pipelines" } else { "" };
        let tiers = if options.tiers { " --tiers" } else { "" };
        let restores = if options.restores { " --restores" } else { "" };
        let moves = if options.moves { " --moves" } else { "" };
        let acls = if options.acls { " --acls" } else { "" };
        let files = if options.open_files { " --open-files" } else { "" };
        let corruption = match options.corruption {
            None => "",
            Some(Corruption::Repairable) => " --corruption",
            Some(Corruption::Lossy) => " --corruption=lossy",
        };
        let mirrors = if options.mirrors { " --mirrors" } else { "" };
        let racks = options.racks.map(|racks| format!(" --racks={racks}")).unwrap_or_default();
        let power = if options.power_cuts { "" } else { " --no-power-cuts" };
        let disks = if options.lost_disks || options.hosts == 1 { "" } else { " --no-lost-disks" };
        let room = if options.full_disks || options.hosts == 1 { "" } else { " --no-full-disks" };
        write!(
            f,
            "seed {seed}: {what}\nreplay: cargo run -p milena-sim -- --seed {seed}{hosts} --steps {}\
             {crowd}{tiers}{restores}{moves}{acls}{files}{corruption}{mirrors}{racks}{power}{disks}{room} --verbose",
            options.steps
        )
    }
}

impl std::error::Error for Failure {}

/// What a run that passed has done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Equal for equal runs.
    pub digest: u64,
    /// How often the node was killed.
    pub kills: u64,
    /// How often the power was cut.
    pub power_cuts: u64,
    /// How often it was stopped cleanly.
    pub stops: u64,
    /// How many records were acknowledged.
    pub acknowledged: u64,
    /// How many transactions were committed.
    pub committed: u64,
    /// How many transactions were committed with records that others had written, and their offsets.
    pub copied: u64,
    /// How often other things went wrong, by their kind.
    pub happened: SortedMap<&'static str, u64>,
    /// How many steps the nodes' workers have done, by the name of their work.
    pub worked: SortedMap<&'static str, u64>,
}
