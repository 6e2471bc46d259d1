//! Compares what a GiB costs a broker, and how quickly it starts: Milena and Apache Kafka, side by side.
//!
//! The load generator needs little CPU time, so we measure the broker and not the generator. It encodes each Produce
//! request once and changes only the correlation id, and it drops fetched batches after a look at their headers. The
//! main figure is the broker's *CPU seconds per GiB*, because on a single machine MB/s depends just as much on the
//! generator and the disk.
//!
//! On a shared machine, numbers from different minutes are not comparable: memory returned to the hypervisor, a busy
//! disk or another virtual machine can change them severalfold. Therefore:
//!
//! - Both brokers run at the same time, and their passes alternate: A B B A. We compare pairs of passes, and show the
//!   median ratio with minimum and maximum.
//! - Both brokers first run the load of each row to warm up, because a JVM needs it.
//! - Before each pass that writes, we sync the disk, and fill and free as much page cache as the pass will need.
//! - A floor can run with them: the least work that any broker must do, on this machine and in this minute.
//! - We read back what we wrote: every batch, with its CRC, at contiguous offsets, and as many as were acknowledged. If
//!   the check of a pass fails, the run ends without a result.
//!
//! `cargo run --release -p milena-bench -- --help` explains how to use it.

mod clients;
mod cluster;
mod commits;
mod compaction;
mod compressed;
mod console;
mod consume;
mod dev;
mod durable;
mod fleet;
mod floor;
mod groups;
mod http;
mod idle;
mod java_tools;
mod lagging;
mod logins;
mod mirror;
mod neighbours;
mod options;
mod pairs;
mod payload;
mod perf_test;
mod produce;
mod quotas;
mod recovery;
mod registry;
mod repair;
mod results;
mod rows;
mod scale;
mod secured;
mod shipped;
mod soak;
mod sql;
mod stored;
mod system;
mod table;
mod tiers;
mod tls;
mod topics;
mod transactions;
mod upserts;
mod usage;
mod verified;
mod wire;
mod workloads;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use testkit::{
    certificates::{Certificates, Tls},
    kafka::Kafka,
    node::Product,
};

use crate::{
    options::Cli,
    rows::Row,
    system::{Floor, Launch, System},
};

fn main() -> Result<()> {
    let cli = Cli::checked()?;
    if let Some(home) = &cli.serve_floor {
        return match &cli.follow {
            Some(leader) => floor::follower::serve(home, leader),
            None if cli.commits => floor::commits::serve(home),
            None => floor::leader::serve(home, cli.followers),
        };
    }
    let mut directory = match &cli.home {
        Some(home) => {
            tempfile::tempdir_in(home).with_context(|| format!("creating a directory in {}", home.display()))?
        }
        None => tempfile::tempdir()?,
    };
    let home = &directory.path().to_owned();
    let mut launches = Vec::new();
    for path in &cli.milena {
        let binary = path.canonicalize().with_context(|| format!("cannot find {}", path.display()))?;
        shipped::check(&binary)?;
        let name = if cli.milena.len() == 1 { "Milena".to_owned() } else { path.display().to_string() };
        launches.push(Launch::new(&name, Product::Milena(binary), home));
    }
    if cli.kafka {
        if let Some(missing) = Kafka::missing() {
            anyhow::bail!("Apache Kafka needs {missing}, which is not installed");
        }
        launches.push(Launch::new("Apache Kafka", Product::Kafka(Kafka::fetch()?), home));
    }
    ensure!(
        !launches.is_empty() || cli.address.is_some() || cli.floor,
        "choose what to measure: --milena PATH, --kafka, --floor, or --address HOST:PORT"
    );
    if cli.tls {
        let certificates = Certificates::make(&home.join("certificates"))?;
        launches.iter_mut().for_each(|launch| launch.certificates = Some(certificates.clone()));
    }
    let running = || {
        let tls = cli.ca.clone().map(|ca| Tls { ca, certificate: None });
        let named = cli.address.as_ref().zip(cli.pid);
        named.map(|(address, pid)| System::running(address, pid, tls.as_ref())).transpose()
    };
    // A wrong address must not show only after an hour of other rows.
    running()?;
    println!("{}, load {}", usage::machine()?, usage::load_average()?);
    if let Some(path) = &cli.results {
        let [milena] = &cli.milena[..] else { anyhow::bail!("--results needs exactly one --milena") };
        results::begin(path, milena)?;
    }

    let (data, own): (Vec<Row>, Vec<Row>) = cli.rows().iter().partition(|row| row.is_data());
    let floor = cli.floor.then_some(home.as_path());
    let mut costs = Vec::new();
    // These rows run first, because the memory and the files that other rows free would disturb them.
    for row in own {
        match row {
            Row::Idle => idle::run(&mut launches, cli.rounds)?,
            Row::Durable => durable::run(&mut launches, cli.rounds)?,
            Row::Groups => groups::run(&mut launches, cli.rounds, floor)?,
            Row::Transactions => transactions::run(&mut launches, cli.rounds, floor)?,
            Row::Tls => tls::run(&mut launches, cli.rounds, home)?,
            Row::Cluster => cluster::run(&mut launches, &cli.load(home), cli.idle_partitions, cli.floor)?,
            Row::Replication => cluster::replication::run(&mut launches, &cli.load(home), cli.floor)?,
            Row::Mirror => mirror::run(&mut launches, &cli.load(home))?,
            Row::Neighbours => neighbours::run(&mut launches, running()?, &cli.neighbours(home))?,
            Row::Growth => {
                let volume = cli.volume.unwrap_or(2048) << 20;
                let warm = Duration::from_secs_f64(cli.warm);
                cluster::growth::run(&mut launches, cli.rounds, volume, warm, cli.reassign)?;
            }
            Row::Compaction => {
                costs.push(compaction::run(&mut launches, cli.rounds, cli.volume(), cli.floor, home)?);
            }
            Row::Tiers => tiers::run(&mut launches, cli.rounds, cli.volume(), home)?,
            Row::Objects => tiers::objects::run(&mut launches, cli.rounds, cli.volume())?,
            Row::Quotas => quotas::run(&mut launches, cli.rounds, cli.volume(), home)?,
            Row::Console => console::run(&mut launches, cli.rounds)?,
            Row::Logins => logins::run(&mut launches, cli.rounds, home)?,
            Row::Registry => registry::run(&mut launches, cli.rounds)?,
            Row::Repair => repair::run(&mut launches, cli.rounds, cli.volume(), home)?,
            Row::Sql => sql::run(&mut launches, cli.rounds, cli.volume.unwrap_or(200) << 20)?,
            Row::Upserts => upserts::run(&mut launches, cli.rounds, cli.volume.unwrap_or(1000) << 20)?,
            Row::Soak => soak::run(&mut launches, &cli.soak()).inspect_err(|_| keep(&mut directory))?,
            Row::Fleet => fleet::run(&mut launches, &cli.fleet()).inspect_err(|_| keep(&mut directory))?,
            Row::Scale => scale::run(&mut launches, &cli.scale())?,
            Row::Compressed => compressed::run(&mut launches, &cli.load(home))?,
            Row::Lagging => lagging::run(&mut launches, &cli.load(home))?,
            Row::PerfTest => perf_test::run(&mut launches, &cli.load(home))?,
            Row::Production => workloads::PRODUCTION.run(&mut launches, cli.rounds, cli.pass_seconds(), home)?,
            Row::ShareGroups => workloads::SHARE_GROUPS.run(&mut launches, cli.rounds, cli.pass_seconds(), home)?,
            Row::Recovery => {
                let volume = cli.volume.unwrap_or(8192) << 20;
                costs.push(recovery::run(&mut launches, cli.rounds, volume, cli.floor)?);
            }
            _ => topics::run(&mut launches, cli.rounds)?,
        }
    }
    if !data.is_empty() {
        let mut systems = Vec::new();
        for launch in &mut launches {
            systems.push(System::start(launch)?);
        }
        systems.extend(running()?);
        if let Some(home) = floor {
            systems.push(System::floor(&home.join("floor"), Floor::Data)?);
        }
        let load = cli.load(home);
        for row in data {
            costs.push(rows::run(row, &mut systems, &load)?);
        }
    }
    if costs.len() > 1 {
        table::sum_up(&costs);
    }
    Ok(())
}

/// Leaves the nodes' data and logs in place, because a failure after a long run may be hard to reproduce.
fn keep(directory: &mut TempDir) {
    directory.disable_cleanup(true);
    eprintln!("The data and logs of the nodes remain in {}", directory.path().display());
}
