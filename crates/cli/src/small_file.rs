//! Reads a file with settings. By mistake, its path may be that of a segment or a device.

use std::{fs::File, io::Read as _, path::Path};

use anyhow::{Context as _, Result, ensure};

const BYTES_MAX: u64 = 16 << 20;

/// The whole file.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>> {
    let (file, mut bytes) = (path.display().to_string(), Vec::new());
    ensure!(!security::secret::may_be_in(&file), "expected the path of a file, but this seems to be its content");
    let read = File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    read.with_context(|| format!("cannot read {file}"))?;
    ensure!(bytes.len() as u64 <= BYTES_MAX, "{file} is larger than 16 MiB: it is no file with settings");
    Ok(bytes)
}
