//! `milena cluster can-stop`: whether the cluster can spare a node, so that a rolling restart does no harm.
//!
//! Waiting for fresh checks takes about 2 s, up to 8 s with dedicated controllers, and up to 15 s with TLS. The command
//! does not wait for the next connection probes (every 5 s, or 0.5 s per peer if that is longer). Probes do not test
//! ACLs.

use anyhow::{Result, bail};
use client::Admin;
use health::{Blocker, check_stop};
use protocol::types::BrokerId;

use crate::{context::Context, terminal::note};

/// Runs the command.
pub(super) async fn run(context: &mut Context, admin: &Admin, id: BrokerId, wait: bool) -> Result<()> {
    let mut is_waiting = false;
    let on_blocked = |blockers: &[Blocker]| {
        if !std::mem::replace(&mut is_waiting, true) {
            note!("Waiting: {}", reason(blockers));
        }
    };
    match check_stop(admin, id, wait, on_blocked).await? {
        Ok(impact) => {
            context.out.print(&impact, |out, impact| Ok(impact.lines().iter().try_for_each(|line| out.line(line))?))
        }
        Err(blockers) => bail!("node {id} cannot stop yet: {}", reason(&blockers)),
    }
}

/// The first blocker. The others are usually its symptoms.
fn reason(blockers: &[Blocker]) -> String {
    blockers.first().map(ToString::to_string).unwrap_or_default()
}
