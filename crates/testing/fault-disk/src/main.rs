//! A disk for real processes that loses data, tears writes and refuses operations on command.
//!
//! It mounts the [`FaultDisk`] of the storage engine's tests with FUSE. Synced data stays; a seed decides what a power
//! cut leaves of the rest. So there is only one model of a bad disk, and a whole node with sockets, threads and page
//! cache can run on it.
//!
//! The program reads commands from standard input, one per line, and prints one line for each. When the input ends, it
//! unmounts the disk, and the content is gone. Linux does not pass `syncfs` on to a FUSE file system and reports
//! success, so a program that relies on it loses data here that it would keep on another file system.

mod file_system;
mod names;

use std::io::{self, BufRead, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use clap::Parser;
use fuser::{BackgroundSession, Config, MountOption};
use storage::disk::{FaultDisk, FaultRule};

use crate::file_system::FileSystem;

/// Mounts a disk in memory that loses data, tears writes and refuses operations on command
#[derive(Debug, Parser)]
#[command(
    name = "fault-disk",
    after_help = "Commands on standard input, each answered by `ok` or `error` and why:
  cut              the power goes: from now on nothing reaches the disk
  power            it comes back, when nobody uses the disk any more: mounted again, with what the cut left
  fail OP [PART]   read, write, sync or open fails with an IO error where the path has PART, until `power`"
)]
struct Args {
    /// Directory to mount it on
    mount_point: PathBuf,
    /// Seed that decides what each power cut leaves
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Size of the disk in bytes
    #[arg(long, default_value_t = 1 << 30)]
    size: u64,
}

fn main() -> Result<()> {
    let args = Args::parse();
    let disk = FaultDisk::new(args.seed);
    disk.set_capacity(args.size);
    let mut session = Some(mount(&disk, &args.mount_point)?);
    answer(&format!("ok, mounted with seed {}", args.seed))?;
    for line in io::stdin().lock().lines() {
        match carry_out(&line?, &disk, &args.mount_point, &mut session) {
            Ok(()) => answer("ok")?,
            Err(error) => answer(&format!("error: {error:#}"))?,
        }
    }
    session.map_or(Ok(()), BackgroundSession::umount_and_join).context("unmounting")
}

fn answer(line: &str) -> Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "{line}")?;
    Ok(out.flush()?)
}

fn mount(disk: &FaultDisk, mount_point: &Path) -> Result<BackgroundSession> {
    let mut config = Config::default();
    config.mount_options = vec![MountOption::FSName("fault-disk".into()), MountOption::NoAtime];
    fuser::spawn_mount(FileSystem::new(disk.clone()), mount_point, &config)
        .with_context(|| format!("mounting at {}", mount_point.display()))
}

fn carry_out(
    command: &str,
    disk: &FaultDisk,
    mount_point: &Path,
    session: &mut Option<BackgroundSession>,
) -> Result<()> {
    match command.split_whitespace().collect::<Vec<_>>()[..] {
        ["cut"] => disk.stop_after(0),
        ["power"] => {
            // Mount it again, so that the kernel has nothing cached from before.
            session.take().map_or(Ok(()), BackgroundSession::umount_and_join).context("unmounting")?;
            disk.crash();
            *session = Some(mount(disk, mount_point)?);
        }
        ["fail", operation, ref part @ ..] if part.len() <= 1 => {
            let operations = ["read", "write", "sync", "open"];
            let known = operations.into_iter().find(|known| *known == operation);
            let operation = known.with_context(|| format!("{operation} is none of {}", operations.join(", ")))?;
            let path_contains = part.first().map(|part| (*part).to_owned());
            disk.fail(FaultRule { operation: Some(operation), path_contains, skip: 0, times: u64::MAX });
        }
        _ => bail!("no such command, see --help"),
    }
    Ok(())
}
