//! The resources that each node holds after each cycle, and how much they grow.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Instant,
};

use parking_lot::Mutex;

use super::VERIFIED_TOPIC;
use crate::{
    cluster::nodes::Cluster,
    table::{self, Spread},
    usage::{anonymous_mib, descriptors, threads},
};

/// The heading and the decimal places of each figure.
const FIGURES: [(&str, usize); 6] = [
    ("memory, MiB", 1),
    ("descriptors", 0),
    ("threads", 0),
    ("files", 0),
    ("bookkeeping, KiB", 0),
    ("internal logs, MiB", 1),
];
/// The number of cycles between printed samples. The summary compares medians over as many cycles, because compaction
/// and expiry make single samples jump.
const WINDOW: usize = 10;
/// The summary compares the end of the run with a quarter of it, and cycle 200 with cycle 50 if there are that many.
const LATE_CYCLE: usize = 200;

/// NaN stands for a figure of a node that is down.
type Sample = [f64; FIGURES.len()];

/// The process ID and start time of each node that is running.
#[derive(Clone, Debug)]
pub(super) struct Processes(Arc<Mutex<Vec<Option<Process>>>>);

type Process = (u32, Instant);

impl Processes {
    pub(super) fn of(cluster: &Cluster) -> Self {
        Self(Arc::new(Mutex::new(cluster.pids().into_iter().map(|pid| Some((pid, Instant::now()))).collect())))
    }

    pub(super) fn set(&self, place: usize, pid: Option<u32>) {
        self.0.lock()[place] = pid.map(|pid| (pid, Instant::now()));
    }
}

#[derive(Debug)]
pub(super) struct History {
    name: String,
    begin: Instant,
    processes: Processes,
    /// The log directory of each node, and its sample after each cycle.
    nodes: Vec<(PathBuf, Vec<Sample>)>,
}

impl History {
    pub(super) fn new(cluster: &Cluster, processes: Processes) -> Self {
        let nodes = cluster.data().into_iter().map(|data| (data, Vec::new())).collect();
        let headings = FIGURES.map(|(heading, _)| heading).join(" | ");
        println!("\nSoak of {}: resources of each node, without the verified topic's files\n", cluster.name);
        println!("| cycle | time, s | node | uptime, s | {headings} |\n|{}", "---:|".repeat(4 + FIGURES.len()));
        Self { name: cluster.name.clone(), begin: Instant::now(), processes, nodes }
    }

    pub(super) fn sample(&mut self, cycle: u32, is_last: bool) {
        let processes = self.processes.0.lock().clone();
        for (id, ((data, samples), process)) in (1..).zip(self.nodes.iter_mut().zip(processes)) {
            let [memory, descriptors, threads] = [anonymous_mib, descriptors, threads]
                .map(|read| process.and_then(|(pid, _)| read(pid).ok()).unwrap_or(f64::NAN));
            let mut files = Files::default();
            files.add(data, false);
            let (bookkeeping, internal) = (files.bookkeeping as f64 / 1024.0, files.internal as f64 / 1024.0 / 1024.0);
            let sample = [memory, descriptors, threads, files.count as f64, bookkeeping, internal];
            samples.push(sample);
            if cycle == 1 || is_last || samples.len().is_multiple_of(WINDOW) {
                let time = self.begin.elapsed().as_secs();
                let uptime = process.map_or_else(|| "down".to_owned(), |(_, at)| at.elapsed().as_secs().to_string());
                let cells = sample.iter().zip(FIGURES).map(|(figure, (_, digits))| cell(*figure, digits));
                println!("| {cycle} | {time} | {id} | {uptime} | {} |", cells.collect::<Vec<_>>().join(" | "));
            }
        }
    }

    pub(super) fn print_summary(&self) {
        let cycles = self.nodes[0].1.len();
        self.print_growth(cycles.min(LATE_CYCLE));
        if cycles > LATE_CYCLE {
            self.print_growth(cycles);
        }
    }

    fn print_growth(&self, late: usize) {
        let early = late.div_ceil(4);
        let mut lines = Vec::new();
        for (id, (_, samples)) in (1..).zip(&self.nodes) {
            let growth = |(figure, (_, digits)): (usize, (&str, usize))| {
                let (before, after) = (median(&samples[..early], figure), median(&samples[..late], figure));
                format!("{} → {} ({})", cell(before, digits), cell(after, digits), cell(after / before, 2))
            };
            let node = format!("node {id}{}", if id == 1 { ", never killed" } else { "" });
            lines.push([node].into_iter().chain(FIGURES.into_iter().enumerate().map(growth)).collect());
        }
        let title = format!("{}: cycle {early} → cycle {late} (ratio), medians of up to {WINDOW} cycles", self.name);
        table::print(&title, &[&[""], &FIGURES.map(|(heading, _)| heading)[..]].concat(), &lines);
    }
}

/// The median of a figure in the last samples that have it.
fn median(samples: &[Sample], figure: usize) -> f64 {
    let known = samples.iter().rev().take(WINDOW).map(|sample| sample[figure]).filter(|value| !value.is_nan());
    let known = known.collect::<Vec<_>>();
    if known.is_empty() { f64::NAN } else { Spread::of(known).median }
}

fn cell(figure: f64, digits: usize) -> String {
    format!("{:.digits$}", Spread::of([figure]))
}

#[derive(Debug, Default)]
struct Files {
    count: u64,
    /// The bytes of manifests, checkpoints and producer snapshots.
    bookkeeping: u64,
    /// The bytes of the metadata log, its snapshots, and the coordinators' logs.
    internal: u64,
}

impl Files {
    /// Adds a directory, whose files may be deleted meanwhile.
    fn add(&mut self, directory: &Path, is_internal: bool) {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let (Ok(metadata), Ok(name)) = (entry.metadata(), entry.file_name().into_string()) else { continue };
            if metadata.is_dir() {
                // The verified topic keeps all its records, so it grows by design.
                if !name.starts_with(VERIFIED_TOPIC) {
                    self.add(&entry.path(), name.starts_with("__"));
                }
                continue;
            }
            self.count += 1;
            let contains_any = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
            // Preallocated files would hide the growth of the others.
            let is_preallocated = contains_any(&["milena.journal", "milena.reserve", "milena.spare"]);
            if contains_any(&[".log", ".checkpoint"]) && !name.starts_with("milena.") {
                self.internal += if is_internal { metadata.len() } else { 0 };
            } else if !is_preallocated && !contains_any(&[".index", ".timeindex", ".txnindex"]) {
                self.bookkeeping += metadata.len();
            }
        }
    }
}
