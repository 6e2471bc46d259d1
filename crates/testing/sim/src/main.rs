//! Runs the simulator: one seed to look at it, or many to find one that fails.

use anyhow::{Result, bail};
use clap::Parser;
use milena_sim::{Corruption, Options, run};
use protocol::sorted::SortedMap;

/// Runs a node under a simulated disk, clock, network and clients, and looks for promises it does not keep.
#[derive(Debug, Parser)]
#[command(name = "sim")]
struct Args {
    /// Runs this seed.
    #[arg(long, conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Runs the seeds from the first to before the second, as in 0..1000.
    #[arg(long, value_parser = parse_seeds, default_value = "0..100")]
    seeds: (u64, u64),
    /// How many hosts there are, with a node on each.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=9))]
    hosts: u8,
    /// How many events happen before the faults end; with several hosts, and --pipelines or --moves, five times as
    /// many.
    #[arg(long, default_value_t = Options::default().steps)]
    steps: u64,
    /// Kills and stops the node, and leaves the power on.
    #[arg(long)]
    no_power_cuts: bool,
    /// Has only clients that use transactions and consumer groups.
    #[arg(long)]
    pipelines: bool,
    /// Lets disks of a cluster be full for a while, as they are without this option.
    #[arg(long, hide = true)]
    full_disks: bool,
    /// Gives the disks room at all times.
    #[arg(long, conflicts_with = "full_disks")]
    no_full_disks: bool,
    /// Loses disks of a cluster, replaces them by empty ones and sets them back to old copies, as happens without this
    /// option.
    #[arg(long, hide = true)]
    lost_disks: bool,
    /// Replaces disks of a cluster only when all is well.
    #[arg(long, conflicts_with = "lost_disks")]
    no_lost_disks: bool,
    /// Moves old segments of some topics to a remote store, which fails now and then.
    #[arg(long)]
    tiers: bool,
    /// Restores the cluster from that store, and replaces the disks of all replicas, while transactions run.
    #[arg(long, conflicts_with_all = ["pipelines", "moves", "acls"])]
    restores: bool,
    /// Balances the cluster and empties brokers all the time; needs four hosts or more.
    #[arg(long)]
    moves: bool,
    /// Lets nodes go by ACLs, and gives and takes away the right of a client.
    #[arg(long)]
    acls: bool,
    /// Lets the nodes open few files, and at times none.
    #[arg(long)]
    open_files: bool,
    /// Corrupts and deletes the files of replicas; needs --hosts 3.
    #[arg(
        long,
        value_name = "MODE",
        num_args = 0..=1,
        default_missing_value = "repairable",
        conflicts_with_all = ["pipelines", "restores", "moves", "acls", "open_files", "lost_disks"],
    )]
    corruption: Option<Corruption>,
    /// Runs two clusters that mirror a topic from each other; the seed decides the number of their hosts.
    #[arg(
        long,
        conflicts_with_all = ["hosts", "pipelines", "tiers", "restores", "moves", "acls", "open_files", "corruption"],
    )]
    mirrors: bool,
    /// Cuts off and destroys whole racks, with this milena.min.insync.racks; needs --hosts 5.
    #[arg(
        long,
        value_name = "MIN",
        num_args = 0..=1,
        default_missing_value = "2",
        value_parser = clap::value_parser!(u8).range(1..=2),
        conflicts_with_all = ["mirrors", "pipelines", "tiers", "restores", "moves", "acls", "corruption"],
    )]
    racks: Option<u8>,
    /// Gives the nodes a known bug, by the name that `protocol::bugs::on` has for it.
    #[arg(long)]
    bug: Option<String>,
    /// Prints every event.
    #[arg(long)]
    verbose: bool,
    /// Goes on after a seed that fails.
    #[arg(long)]
    keep_going: bool,
}

fn parse_seeds(text: &str) -> Result<(u64, u64), String> {
    let ends = text.split_once("..").ok_or("write it as in 0..1000")?;
    let parse = |end: &str| end.parse::<u64>().map_err(|error| error.to_string());
    Ok((parse(ends.0)?, parse(ends.1)?))
}

fn main() -> Result<()> {
    let args = Args::parse();
    if args.corruption.is_some() && args.hosts != 3 {
        bail!("--corruption needs --hosts 3");
    }
    if args.racks.is_some() && args.hosts != 5 {
        bail!("--racks needs --hosts 5");
    }
    let options = Options {
        hosts: args.hosts.into(),
        steps: args.steps,
        power_cuts: !args.no_power_cuts,
        pipelines: args.pipelines,
        full_disks: args.full_disks || !args.no_full_disks,
        lost_disks: args.lost_disks || !args.no_lost_disks,
        tiers: args.tiers,
        restores: args.restores,
        moves: args.moves,
        acls: args.acls,
        open_files: args.open_files,
        corruption: args.corruption,
        mirrors: args.mirrors,
        racks: args.racks,
        verbose: args.verbose,
    };
    if args.verbose {
        let level = tracing::Level::DEBUG;
        tracing_subscriber::fmt().without_time().with_target(false).with_ansi(false).with_max_level(level).init();
    }
    protocol::bugs::set(args.bug.map(|bug| &*bug.leak()));
    let (from, to) = args.seed.map_or(args.seeds, |seed| (seed, seed + 1));
    let (mut passed, mut failed) = (0u64, Vec::new());
    let (mut kills, mut power_cuts, mut stops, mut acknowledged) = (0, 0, 0, 0);
    let (mut committed, mut copied, mut happened) = (0, 0, SortedMap::<&str, u64>::new());
    // Equal if nothing in the traces has changed, for instance after code has moved.
    let mut digest = 0u64;
    for seed in from..to {
        match run(seed, options) {
            Ok(summary) => {
                passed += 1;
                digest = digest.rotate_left(1) ^ summary.digest;
                kills += summary.kills;
                power_cuts += summary.power_cuts;
                stops += summary.stops;
                acknowledged += summary.acknowledged;
                committed += summary.committed;
                copied += summary.copied;
                for (what, count) in &summary.happened {
                    *happened.entry(what).or_default() += count;
                }
                if args.seed.is_some() {
                    println!("{summary:#?}");
                }
            }
            Err(failure) => {
                println!("{failure}");
                failed.push(seed);
                if !args.keep_going {
                    break;
                }
            }
        }
        if (seed - from + 1).is_multiple_of(100) {
            println!("{} seeds", seed - from + 1);
        }
    }
    println!(
        "{passed} passed, {} failed; {kills} kills, {power_cuts} power cuts, {stops} clean stops, {acknowledged} records, \
         {committed} transactions, {copied} with copies; digest {digest:016x}",
        failed.len()
    );
    happened.iter().for_each(|(what, count)| println!("{count:>8} {what}"));
    if !failed.is_empty() {
        bail!("these seeds fail: {failed:?}");
    }
    Ok(())
}
