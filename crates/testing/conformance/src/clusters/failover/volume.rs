//! An ext4 file system on a loop device, which can be frozen.
//!
//! A frozen file system would block its users until the next reboot. So a shell undoes each step when its input closes,
//! which happens however this program ends.

use std::{
    fs::{self, File},
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use testkit::process;

use crate::{clusters::cluster::NODE_TIMEOUT, report::Skip};

/// A step that is undone when this is dropped.
pub(super) struct Undo(Child);

impl Undo {
    /// Both commands get `path` as `$1`.
    fn after(step: &str, undo: &str, path: &Path) -> Result<Self> {
        let script = format!("trap '' INT TERM HUP; {step} || exit; echo done; read -r _; {undo}");
        let mut shell = Command::new("sh");
        shell.args(["-c", &script, "sh"]).arg(path).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut undo = Self(shell.spawn()?);
        let output = undo.0.stdout.take().context("no standard output")?;
        ensure!(BufReader::new(output).lines().next().is_some(), "`{step}` failed for {}", path.display());
        Ok(undo)
    }
}

impl Drop for Undo {
    fn drop(&mut self) {
        // This closes the input first.
        _ = self.0.wait();
    }
}

pub(super) struct Volume {
    pub(super) path: PathBuf,
    _mount: Undo,
}

impl Volume {
    /// Creates a sparse image next to `path`, and mounts it there.
    pub(super) fn mount(path: PathBuf, size: u64) -> Result<Self> {
        let image = path.with_extension("image");
        fs::create_dir_all(&path)?;
        File::create(&image)?.set_len(size)?;
        let mut format = Command::new("mkfs.ext4");
        format.args(["-q", "-F", "-E", "lazy_itable_init=1,lazy_journal_init=1"]).arg(&image);
        process::run(&mut format, "", NODE_TIMEOUT)?.success()?;
        let mount = Undo::after(r#"mount -o loop,noinit_itable "$1.image" "$1""#, r#"umount --lazy "$1""#, &path);
        let unsupported = |_| Skip::Unsupported("permission to mount loop devices".to_owned());
        Ok(Self { path, _mount: mount.map_err(unsupported)? })
    }

    /// Blocks all writes until the result is dropped.
    pub(super) fn freeze(&self) -> Result<Undo> {
        Undo::after(r#"fsfreeze --freeze "$1""#, r#"fsfreeze --unfreeze "$1""#, &self.path)
    }
}
