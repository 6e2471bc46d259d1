//! Is the console usable? `suites/console/console.cjs` opens it in Chromium, wide and narrow, light and dark, by
//! keyboard and without script. axe looks for what keeps people out. `forms.cjs` logs in, and sends each form.
//!
//! It also takes the picture for the docs. With `UPDATE=1`, that replaces `docs/images/console.png`.

use std::{path::Path, process::Command, time::Duration};

use anyhow::Result;
use testkit::{ports::reserve_range, process};

use super::Context;
use crate::{
    dependencies::{CHROMIUM, PLAYWRIGHT},
    suite,
};

const WAIT_TIMEOUT: Duration = Duration::from_secs(1500);

const CASES: [&str; 9] = [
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

const FORM_CASES: [&str; 8] = [
    "logins",
    "two users",
    "forms without script, and without the right",
    "forms",
    "forms on a phone",
    "a stale plan",
    "concurrent edits",
    "single sign-on",
];

pub fn run(cx: &mut Context) -> Result<()> {
    let (milena, home) = (cx.milena.clone(), cx.home.clone());
    let (modules, chromium) = (PLAYWRIGHT.install()?, CHROMIUM.install()?);
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/images");
    let picture = if std::env::var_os("UPDATE").is_some() { &docs } else { &home }.join("console.png");
    for (script, last, cases) in [("console.cjs", &picture, &CASES[..]), ("forms.cjs", &home, &FORM_CASES)] {
        let mut node = Command::new("node");
        node.arg(suite("console").join(script)).args([&milena, &chromium, last]).env("NODE_PATH", &modules);
        cx.record_output(&process::run(node.env("PORTS", reserve_range(20)?), "", WAIT_TIMEOUT)?, cases)?;
    }
    Ok(())
}
