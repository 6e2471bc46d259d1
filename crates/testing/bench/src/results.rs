//! Appends every comparison to the file of `--results`, as JSON Lines. The manual's performance page is generated from
//! such a file.
//!
//! A run begins with a line that describes it. Each comparison follows as soon as it is complete, so a failure in a
//! later row loses nothing.

use std::{
    env,
    fs::{self, File},
    io::Write,
    path::Path,
    sync::OnceLock,
};

use anyhow::{Context, Result};
use serde_json::{Map, Value, json};

use crate::{
    table::{Column, Measured},
    usage,
};

/// A second output of the process, besides stdout.
static FILE: OnceLock<File> = OnceLock::new();

/// Opens the file, and describes the run of the binary `milena`.
pub(crate) fn begin(path: &Path, milena: &Path) -> Result<()> {
    let file = File::options().append(true).create(true).open(path);
    let file = file.with_context(|| format!("opening {}", path.display()))?;
    FILE.get_or_init(|| file);
    append(&json!({
        "arguments": env::args().skip(1).collect::<Vec<_>>().join(" "),
        "machine": usage::machine()?,
        "build": format!("{:08x}", crc32c::crc32c(&fs::read(milena)?)),
    }))
}

/// Saves all passes of a comparison. An unknown number becomes `null`.
pub(crate) fn save(title: &str, columns: &[Column<'_>], measured: &[Measured]) -> Result<()> {
    let columns = Vec::from_iter(columns.iter().map(|column| column.head));
    let rounded = |pass: &Vec<f64>| Vec::from_iter(pass.iter().map(|number| (number * 1e4).round() / 1e4));
    let passes = measured.iter().map(|(name, passes)| (name.clone(), passes.iter().map(rounded).collect()));
    append(&json!({ "title": title, "columns": columns, "passes": Map::from_iter(passes) }))
}

fn append(line: &Value) -> Result<()> {
    let Some(mut file) = FILE.get() else { return Ok(()) };
    file.write_all(format!("{line}\n").as_bytes()).context("writing the results file")
}
