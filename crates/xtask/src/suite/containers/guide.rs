//! Runs the commands of `docs/guides/docker.md` as they are written.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use testkit::process::Background;

use super::Host;
use crate::{
    podman::{Load, TIMEOUT, wait_for},
    root,
};

/// The block of commands that contains `text`.
fn block(text: &str) -> Result<String> {
    let guide = fs::read_to_string(root().join("docs/guides/docker.md"))?;
    let mut blocks = guide.split("```sh\n").skip(1).filter_map(|rest| Some(rest.split_once("```")?.0));
    Ok(blocks.find(|block| block.contains(text)).with_context(|| format!("the guide has no `{text}`"))?.to_owned())
}

pub(super) fn single_node(host: &Host) -> Result<()> {
    let mut bash = host.podman.command_in(&host.project, "bash");
    let mut terminal =
        Background::start(bash.args(["-ec", &format!("trap 'echo EXIT' EXIT\n{}", block("docker load")?)]))?;
    let is_ready = terminal.wait_for("banner", TIMEOUT, |lines| {
        lines.iter().find(|line| line.starts_with("Try this") || *line == "EXIT").map(|line| line != "EXIT")
    })?;
    ensure!(is_ready, "the commands failed: {:?}", terminal.lines());
    host.produce()?;
    ensure!(host.milena("consume orders", "")? == "espresso\n", "the record is missing");
    host.check_console_shows_records()?;
    host.podman.shell("docker stop --all --time 600")?;
    let status = terminal.wait(TIMEOUT)?;
    ensure!(status.success(), "`docker run` failed with {status}: {:?}", terminal.lines());
    Ok(())
}

pub(super) fn compose(host: &Host) -> Result<()> {
    let (start, client) = (block("compose up --wait\n")?, || host.client());
    let ids = || host.shell_in("packaging", "docker compose ps --quiet");
    host.podman.with_health_checks(|| {
        host.shell_in("", &start)?;
        let (load, before) = (Load::start(&client)?, ids()?);
        let printed = host.shell_in("packaging", &format!("exec 2>&1\n{}", block("can-stop")?))?;
        // The guide's loop succeeds even if it stops early.
        let after = ids()?;
        ensure!(after.lines().filter(|id| !before.contains(id)).count() == 3, "the restart skipped a node: {printed}");
        let written = load.finish()?;

        host.shell_in("packaging", "docker compose down; docker compose up --wait")?;
        written.check()?;
        // The listener for other containers.
        let list = "docker compose exec milena-2 milena topic list --bootstrap-server milena-1:9092";
        wait_for("another container connects", || host.shell_in("packaging", list))?;
        host.shell_in("packaging", "docker compose down --volumes").map(drop)
    })
}
