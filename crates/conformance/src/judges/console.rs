//! Is the console usable? `suites/console/console.cjs` opens it in Chromium, wide and narrow, light and dark, by
//! keyboard and without script. axe looks for what keeps people out. `forms.cjs` logs in, and sends each form.
//!
//! It also takes the picture for the docs. With `UPDATE=1`, that replaces `docs/images/console.png`.

use std::{path::Path, process::Command, time::Duration};

use anyhow::{Context as _, Result};
use testkit::{ports::reserve_range, process};

use super::{Verdicts, verdicts};
use crate::{
    dependencies::{CHROMIUM, PLAYWRIGHT},
    suite,
};

const WAIT_TIMEOUT: Duration = Duration::from_secs(1500);

/// What is asked, in the order of the answers.
const QUESTIONS: [&str; 9] = [
    "every page",
    "every page on a phone",
    "a record by its text",
    "time zones",
    "sorting and export",
    "tight layouts",
    "a failed refresh",
    "a broker that dies",
    "a picture",
];

const OF_FORMS: [&str; 8] = [
    "logins",
    "two users",
    "forms without script, and without the right",
    "forms",
    "forms on a phone",
    "a stale plan",
    "concurrent edits",
    "single sign-on",
];

/// Asks the binary `milena`.
///
/// # Errors
/// The packages cannot be installed, or the program does not answer.
pub fn judge(milena: &Path, home: &Path) -> Result<Verdicts> {
    let (modules, chromium) = (PLAYWRIGHT.install()?, CHROMIUM.install()?);
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/images");
    let picture = if std::env::var_os("UPDATE").is_some() { &docs } else { home }.join("console.png");
    let sources = suite("console");
    let mut biome = Command::new(modules.join(".bin/biome"));
    biome.args([
        "lint",
        "--error-on-warnings",
        "--skip=suspicious/noRedundantUseStrict",
        "--skip=performance",
        "forms.cjs",
        "shared.cjs",
    ]);
    process::run(biome.current_dir(&sources), "", WAIT_TIMEOUT)?.success().context("biome")?;
    let ask = |script: &str, last: &Path, questions: &[&'static str]| {
        let mut node = Command::new("node");
        node.arg(sources.join(script)).arg(milena).arg(&chromium).arg(last).env("NODE_PATH", &modules);
        node.env("PORTS", reserve_range(20)?);
        verdicts(&process::run(&mut node, "", WAIT_TIMEOUT)?, questions, &home.join(script).with_extension("txt"))
    };
    let mut all = ask("console.cjs", &picture, &QUESTIONS)?;
    all.extend(ask("forms.cjs", home, &OF_FORMS)?);
    Ok(all)
}
