//! Is the console usable? `clients/console/console.cjs` opens it in Chromium, wide and narrow, light and dark, by
//! keyboard and without script. axe looks for what keeps people out.
//!
//! It also takes the picture for the docs. With `UPDATE=1`, that replaces `docs/console.png`.

use std::{fs, path::Path, process::Command, time::Duration};

use anyhow::Result;

use super::{Verdicts, verdicts};
use crate::{clients, process};

const WAIT_TIMEOUT: Duration = Duration::from_secs(300);

/// Where Debian's package puts the browser. Playwright does not look for it.
const CHROMIUM: &str = "/usr/bin/chromium";

/// What npm installs.
const PACKAGES: &str = "playwright-core@1 axe-core@4";

/// What is asked, in the order of the answers.
const QUESTIONS: [&str; 5] =
    ["every page", "every page on a phone", "a record by its text", "a broker that dies", "a picture"];

/// Asks the binary `milena`. The inner `Err` says what is missing.
///
/// # Errors
/// The packages cannot be installed, or the program does not answer.
pub fn judge(milena: &Path, scratch: &Path) -> Result<Result<Verdicts, String>> {
    let Some(modules) = clients::npm("console", PACKAGES)? else {
        return Ok(Err(clients::NO_NODE.to_owned()));
    };
    if !process::there_is(CHROMIUM, &["--version"])
        && let Some(missing) = clients::install_package("chromium")?
    {
        return Ok(Err(missing));
    }
    let home = scratch.join("console");
    fs::create_dir_all(&home)?;
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    let picture = if std::env::var_os("UPDATE").is_some() { &docs } else { &home }.join("console.png");
    let mut node = Command::new("node");
    node.arg(clients::sources().join("console/console.cjs")).arg(milena).arg(CHROMIUM).arg(picture);
    node.env("NODE_PATH", modules);
    let output = process::run(&mut node, "", WAIT_TIMEOUT)?;
    verdicts(&output, &QUESTIONS, &home.join("output.txt")).map(Ok)
}
