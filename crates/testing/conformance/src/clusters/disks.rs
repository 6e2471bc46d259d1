//! A disk for each node that loses what was not synced when its power is cut: the program `fault-disk`.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, ensure};

/// The disks of a cluster, each mounted where a node has its data. They go when this is dropped, after the nodes.
pub(super) struct Disks(Vec<Disk>);

struct Disk {
    program: Child,
    /// The disk is unmounted when this closes.
    orders: Option<ChildStdin>,
    answers: BufReader<ChildStdout>,
}

impl Disks {
    /// Mounts a disk at each of these places; the inner `Err` says what is missing on this machine.
    pub(super) fn mount(program: &Path, places: &[PathBuf]) -> Result<Result<Disks, &'static str>> {
        let mut disks = Disks(Vec::new());
        for (seed, place) in places.iter().enumerate() {
            fs::create_dir_all(place)?;
            let mut mount = Command::new(program);
            mount.arg(place).args(["--seed", &seed.to_string()]).stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut program = mount.spawn().with_context(|| format!("starting {}", program.display()))?;
            let orders = program.stdin.take();
            let answers = BufReader::new(program.stdout.take().context("no standard output")?);
            let mut disk = Disk { program, orders, answers };
            if disk.answer().is_err() {
                return Ok(Err("the right to mount FUSE file systems"));
            }
            disks.0.push(disk);
        }
        Ok(Ok(disks))
    }

    /// Cuts the power of all disks at once. From now on nothing reaches them.
    pub(super) fn cut(&mut self) -> Result<()> {
        self.tell("cut")
    }

    /// Lets them work again, with what the cut has left. Nobody may be using them.
    pub(super) fn power(&mut self) -> Result<()> {
        self.tell("power")
    }

    fn tell(&mut self, order: &str) -> Result<()> {
        for disk in &mut self.0 {
            writeln!(disk.orders.as_mut().context("it is unmounted")?, "{order}")?;
        }
        self.0.iter_mut().try_for_each(|disk| disk.answer().with_context(|| format!("{order} of a disk")))
    }
}

impl Disk {
    fn answer(&mut self) -> Result<()> {
        let mut line = String::new();
        self.answers.read_line(&mut line)?;
        ensure!(line.starts_with("ok"), "{}", line.trim());
        Ok(())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.orders = None;
        let _ = self.program.wait();
    }
}
