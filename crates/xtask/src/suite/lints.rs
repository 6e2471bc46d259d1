//! Checks that only read the repository. Clippy runs as part of the [builds](super::builds).

use std::process::Command;

use anyhow::{Result, ensure};
use conformance::{
    checks::Context,
    dependencies::{ACTIONLINT, CARGO_DENY, PROMTOOL},
    report::Skip,
};
use testkit::process::succeeds;

use crate::{cargo, root, run};

pub(super) fn format(cx: &mut Context) -> Result<()> {
    ensure!(succeeds("rustfmt", &["--version"]), Skip::Missing("rustfmt (rustup component add rustfmt)".to_owned()));
    lint(cx, "rustfmt", cargo().args(["fmt", "--all", "--check"]))
}

pub(super) fn workflows(cx: &mut Context) -> Result<()> {
    // Without file names, it only works in a Git repository.
    let files = root().join(".github/workflows").read_dir()?.map(|file| Ok(file?.path()));
    lint(
        cx,
        "actionlint",
        Command::new(ACTIONLINT.install()?).arg("-shellcheck=").args(files.collect::<Result<Vec<_>>>()?),
    )
}

pub(super) fn alerts(cx: &mut Context) -> Result<()> {
    let tests = "packaging/prometheus/alerts_test.yml";
    lint(cx, "promtool", Command::new(PROMTOOL.install()?).args(["test", "rules", tests]))
}

/// Advisories appear without a commit, so the nightly and release workflows check those.
pub(super) fn dependencies(cx: &mut Context) -> Result<()> {
    lint(
        cx,
        "cargo-deny",
        Command::new(CARGO_DENY.install()?).args(["--locked", "check", "licenses", "bans", "sources"]),
    )
}

fn lint(cx: &mut Context, tool: &str, command: &mut Command) -> Result<()> {
    cx.record(tool, run(command.current_dir(root())).map(|()| String::new()));
    Ok(())
}
