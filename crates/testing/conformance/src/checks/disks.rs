//! Do acknowledged records survive a bad disk with `milena.durability=power-loss`? The node runs on a disk that we
//! mount for it: ext4 and XFS in a file, which an ioctl stops without writing what is still in memory, and the program
//! `fault-disk`, which can also be full (`suites/clients/python/disks.py`). A producer sends without pause.
//!
//! While the ioctl runs, ext4 and XFS report success for some `fdatasync` calls whose data they drop. The check
//! therefore ignores acknowledgments that arrive after the power cut began.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Result, bail};
use testkit::{ports::reserve_range, process};

use super::Context;
use crate::{clients::sources, dependencies::PYTHON_CLIENTS, report::Skip};

/// Time limit for one power cut and the starts of the node before and after it.
const POWER_CUT_TIMEOUT: Duration = Duration::from_secs(60);
/// The exit code of a program if this machine cannot run it.
const CANNOT: i32 = 77;

/// What the checks need.
#[derive(Debug)]
pub(super) struct Disks<'a> {
    /// A Python with the clients installed.
    python: PathBuf,
    /// The binary of the node.
    milena: &'a Path,
    /// The program `fault-disk`.
    fault_disk: &'a Path,
}

impl<'a> Disks<'a> {
    pub(super) fn of(cx: &'a Context) -> Result<Self> {
        Ok(Self { python: PYTHON_CLIENTS.install()?, milena: &cx.milena, fault_disk: &cx.fault_disk })
    }

    /// Repeatedly cuts the power of a node on `ext4`, `xfs` or `fuse`. Copies its data directory to `left`.
    ///
    /// # Errors
    /// Fails if an acknowledged record is missing, or if the node does not start again.
    pub(super) fn cut_power(&self, file_system: &str, cuts: u32, left: &Path) -> Result<String> {
        let (number, left) = (cuts.to_string(), left.to_string_lossy());
        let args = ["--fs", file_system, "--cuts", &number, "--leave", &left];
        self.ask("power_cut.py", &args, POWER_CUT_TIMEOUT * (cuts + 1))
    }

    /// Makes the disk of a node `full`, `failed` or `half-failed`, and then repairs it.
    ///
    /// # Errors
    /// Fails if the node does not do what `failing_disk.py` expects, or if an acknowledged record is missing.
    pub(super) fn fail(&self, how: &str) -> Result<String> {
        self.ask("failing_disk.py", &[how], POWER_CUT_TIMEOUT * 5)
    }

    fn ask(&self, program: &str, args: &[&str], limit: Duration) -> Result<String> {
        let mut command = Command::new(&self.python);
        command.arg(sources().join("python").join(program)).env("PORTS", reserve_range(50)?);
        command.arg("--milena").arg(self.milena).arg("--fault-disk").arg(self.fault_disk).args(args);
        let output = process::run(&mut command, "", limit)?;
        let verdict = output.stdout.lines().last().unwrap_or_default();
        match (output.status.code(), verdict.split_once('\t')) {
            (Some(0), Some(("ok", detail))) => Ok(detail.to_owned()),
            (Some(CANNOT), Some((_, missing))) => Err(Skip::Unsupported(missing.to_owned()).into()),
            _ => bail!("{verdict} {}", output.tail()),
        }
    }
}
