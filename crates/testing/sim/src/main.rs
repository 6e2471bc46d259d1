//! Runs the simulator: one seed or plan to study it, or many seeds to find one that fails.

use std::{
    fs,
    io::{self, Write},
    ops::Range,
    path::PathBuf,
};

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use milena_sim::{Constraints, Feature, NODES_MAX, Plan, Summary, Violation, replay, run};
use protocol::bugs;

/// A run allocates for every event, and glibc's allocator would take a tenth of its time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The value of `--steps` that stands for the usual duration.
const USUAL_STEPS: u64 = 3000;

/// Simulates Milena clusters under faults, and checks their guarantees.
#[derive(Debug, Parser)]
#[command(
    name = "sim",
    after_help = "Examples:\n  sim --seeds 0..1000 --with corruption,tiers\n  sim --seed 7 --print\n  \
                  sim --seed 7 --shrink small.toml\n  sim --plan small.toml --verbose"
)]
struct Args {
    /// Run this seed. With --plan, it replaces the plan's schedule
    #[arg(long, conflicts_with = "seeds", value_parser = clap::value_parser!(u64).range(..u64::MAX))]
    seed: Option<u64>,
    /// Run a range of seeds or schedules, such as 0..1000 [default without --plan: 0..100]
    #[arg(long, value_parser = parse_seeds)]
    seeds: Option<Range<u64>>,
    /// Run the plan in this file instead of generating one
    #[arg(long, value_name = "FILE", conflicts_with = "Choices")]
    plan: Option<PathBuf>,
    /// Print the plan instead of running it
    #[arg(long, conflicts_with_all = ["shrink", "verbose", "bug"])]
    print: bool,
    /// Shrink the first plan that fails, and write the result to this file
    #[arg(long, value_name = "FILE", conflicts_with = "keep_going")]
    shrink: Option<PathBuf>,
    /// Turn on a bug switch
    #[arg(long, value_name = "NAME")]
    bug: Option<String>,
    /// Print every event
    #[arg(long)]
    verbose: bool,
    /// Continue after a failure
    #[arg(long)]
    keep_going: bool,
    #[command(flatten)]
    choices: Choices,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Constraints on generated plans")]
struct Choices {
    /// Features that every plan has, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "FEATURE")]
    with: Vec<Feature>,
    /// Features that no plan has
    #[arg(long, value_delimiter = ',', value_name = "FEATURE", hide_possible_values = true)]
    without: Vec<Feature>,
    /// The number of nodes
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=i64::from(NODES_MAX)))]
    hosts: Option<u8>,
    /// Scales the duration of the faults; 6000 doubles it
    #[arg(long, default_value_t = USUAL_STEPS, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    steps: u64,
    /// Short for --with racks, with this milena.min.insync.racks
    #[arg(long, value_name = "MIN", num_args = 0..=1, default_missing_value = "2")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=2))]
    racks: Option<u8>,
    /// Short for --with corruption, and --with or --without lost-batches
    #[arg(long, value_name = "MODE", num_args = 0..=1, default_missing_value = "repairable")]
    corruption: Option<Corruption>,
    /// Short for --with pipelines
    #[arg(long)]
    pipelines: bool,
    /// Short for --with tiers
    #[arg(long)]
    tiers: bool,
    /// Short for --with restores
    #[arg(long)]
    restores: bool,
    /// Short for --with reassignments
    #[arg(long)]
    moves: bool,
    /// Short for --with acls
    #[arg(long)]
    acls: bool,
    /// Short for --with open-files
    #[arg(long)]
    open_files: bool,
    /// Short for --with mirrors
    #[arg(long)]
    mirrors: bool,
    /// Short for --with full-disks
    #[arg(long)]
    full_disks: bool,
    /// Short for --with lost-disks, unless there are too few hosts to lose one
    #[arg(long)]
    lost_disks: bool,
    /// Short for --without power-cuts
    #[arg(long)]
    no_power_cuts: bool,
    /// Short for --without full-disks
    #[arg(long)]
    no_full_disks: bool,
    /// Short for --without lost-disks,lost-ends,corrupt-metadata
    #[arg(long)]
    no_lost_disks: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Corruption {
    /// One intact copy of every batch is left
    Repairable,
    /// Some batches have none, and an operator discards their offsets
    Lossy,
}

impl Choices {
    fn constraints(&self) -> Constraints {
        use Feature::*;
        let with = [
            (self.racks.is_some(), Racks),
            (self.corruption.is_some(), Corruption),
            (self.corruption == Some(self::Corruption::Lossy), LostBatches),
            (self.pipelines, Pipelines),
            (self.tiers, Tiers),
            (self.restores, Restores),
            (self.moves, Reassignments),
            (self.acls, Acls),
            (self.open_files, OpenFiles),
            (self.mirrors, Mirrors),
            (self.full_disks, FullDisks),
            (self.lost_disks && self.hosts.is_none_or(|hosts| LostDisks.fits(hosts)), LostDisks),
        ];
        let without = [
            (self.corruption == Some(self::Corruption::Repairable), LostBatches),
            (self.no_power_cuts, PowerCuts),
            (self.no_full_disks, FullDisks),
            (self.no_lost_disks, LostDisks),
            (self.no_lost_disks, LostEnds),
            (self.no_lost_disks, CorruptMetadata),
        ];
        let combine = |named: &[Feature], flags: &[(bool, Feature)]| {
            let flagged = flags.iter().filter(|(is_set, _)| *is_set).map(|(_, feature)| feature);
            named.iter().chain(flagged).copied().collect()
        };
        Constraints {
            hosts: self.hosts,
            with: combine(&self.with, &with),
            without: combine(&self.without, &without),
            duration_percent: Some(self.steps * 100 / USUAL_STEPS),
            min_insync_racks: self.racks,
        }
    }
}

fn parse_seeds(text: &str) -> Result<Range<u64>> {
    let (from, to) = text.split_once("..").context("expected a range such as 0..1000")?;
    let seeds = from.parse()?..to.parse()?;
    ensure!(!seeds.is_empty(), "the range is empty");
    Ok(seeds)
}

fn names<'a>(features: impl IntoIterator<Item = &'a Feature>) -> String {
    features.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

fn main() -> Result<()> {
    let args = Args::parse();
    if args.verbose {
        let level = tracing::Level::DEBUG;
        tracing_subscriber::fmt().without_time().with_target(false).with_ansi(false).with_max_level(level).init();
    }
    bugs::set(args.bug.clone().map(|bug| &*bug.leak()));
    let read = |file: &PathBuf| -> Result<Plan> { Ok(fs::read_to_string(file)?.parse()?) };
    let written = args.plan.as_ref().map(|file| read(file).with_context(|| file.display().to_string())).transpose()?;
    let only_seed = args.seed.or(written.as_ref().filter(|_| args.seeds.is_none()).map(|plan| plan.schedule.into()));
    let seeds = only_seed.map(|seed| seed..seed + 1).or(args.seeds.clone()).unwrap_or(0..100);

    let (mut total, mut passed, mut failed) = (Summary::default(), 0, Vec::new());
    for (count, seed) in (1u64..).zip(seeds) {
        let (plan, features) = match &written {
            Some(plan) => (plan.with_schedule(seed.try_into().context("a schedule has 32 bits")?), Default::default()),
            None => Plan::generate(seed, &args.choices.constraints())?,
        };
        if args.print {
            let title =
                if written.is_some() { String::new() } else { format!("# Seed {seed}: {}\n", names(&features)) };
            writeln!(io::stdout(), "{title}{plan}")?;
            continue;
        }
        let lists_features = only_seed.is_some() && written.is_none();
        if lists_features {
            println!("features: {}", names(&features));
        }
        match if args.verbose { replay(&plan) } else { run(&plan) } {
            Ok(summary) => {
                if lists_features {
                    println!("reached: {}", names(features.iter().filter(|it| !summary.has_missed(**it, &plan))));
                }
                passed += 1;
                total.add(&summary);
            }
            Err(violation) => {
                println!("seed {seed} fails {violation}");
                failed.push(seed);
                if let Some(file) = &args.shrink {
                    shrink(plan, &violation, args.bug.clone().filter(|_| bugs::was_reached()), file)?;
                }
                if !args.keep_going {
                    break;
                }
            }
        }
        if count.is_multiple_of(100) {
            println!("{count} seeds");
        }
    }
    if !args.print {
        total.happened.iter().for_each(|(what, count)| println!("{count:>8} {what}"));
        total.marks.iter().for_each(|(mark, count)| println!("{count:>8} mark {mark}"));
        println!("{passed} passed, {} failed; digest {:016x}", failed.len(), total.digest);
    }
    ensure!(
        failed.is_empty(),
        "these seeds fail: {failed:?}; to replay one, repeat the command with --seed and --verbose"
    );
    let mut expected = written.iter().filter(|_| !args.print).flat_map(|plan| &plan.reaches);
    if let Some(mark) = expected.find(|mark| !total.marks.contains_key(mark.as_str())) {
        bail!("no run has reached {mark}; try more schedules with --seeds");
    }
    ensure!(args.bug.is_none() || bugs::was_reached(), "no run has reached this bug switch; is its name right?");
    Ok(())
}

fn shrink(mut plan: Plan, violation: &Violation, bug: Option<String>, file: &PathBuf) -> Result<()> {
    plan.detects = bug;
    let save = |plan: &Plan| fs::write(file, plan.to_string()).with_context(|| format!("writing {}", file.display()));
    save(&plan)?;
    // Each step is saved, so that an interrupted run is still useful. The last one reports a failure to do so.
    let small = plan.shrink(violation.check, |plan| {
        println!("shrinking: {} parts left", plan.size());
        drop(save(plan));
    });
    println!("group: {:?} with {}", violation.check, small.fault_kinds().join(", "));
    save(&small)?;
    println!("wrote {}", file.display());
    Ok(())
}
