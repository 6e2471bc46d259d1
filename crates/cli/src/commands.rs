//! The commands, one file each.

use anyhow::Result;
use client::Admin;
use tools::deletion::{Deletion, Outcome};
use tools_common::List;

use crate::context::Out;

pub(crate) mod acl;
pub(crate) mod cluster;
pub(crate) mod config;
pub(crate) mod console;
pub(crate) mod consume;
pub(crate) mod controller;
mod data_types;
pub(crate) mod dev;
pub(crate) mod dump_log;
pub(crate) mod feature;
pub(crate) mod format;
pub(crate) mod group;
pub(crate) mod health;
pub(crate) mod help_files;
pub(crate) mod lake;
mod listing;
pub(crate) mod mirror;
pub(crate) mod node;
pub(crate) mod produce;
pub(crate) mod profile;
pub(crate) mod quota;
pub(crate) mod random_uuid;
mod restore;
pub(crate) mod schema;
pub(crate) mod server;
pub(crate) mod storage;
pub(crate) mod token;
pub(crate) mod topic;
pub(crate) mod transaction;
pub(crate) mod user;
pub(crate) mod wire;

/// Warns that a list is not complete, if some partitions of the topic that it comes from have no leader.
fn warn_of_offline(offline: usize, program: &str, topic: &str, what: &str) {
    if offline > 0 {
        let has = if offline == 1 { "has" } else { "have" };
        let offline = crate::text::counted(offline as i64, "partition");
        crate::terminal::note!(
            "warning: some {what} may be missing: {offline} of {topic} {has} no leader; \
             see `{program} cluster describe`"
        );
    }
}

/// Says that ACLs may have left something out of a list. For an empty one, [`if_empty`] says so.
fn note_hidden<T>(may_hide: bool, items: &[T], what: &str) {
    if may_hide && !items.is_empty() {
        crate::terminal::note!("Only {what} visible to this user are included.");
    }
}

/// What to say about an empty list: `none`, or `none_visible` if ACLs may have left something out of it.
async fn if_empty<T>(admin: &Admin, items: &[T], [none, none_visible]: [&'static str; 2]) -> &'static str {
    if items.is_empty() && ::health::may_hide(admin).await { none_visible } else { none }
}

fn print_deletions(out: &mut Out, deletions: &List<Deletion>) -> Result<()> {
    for Deletion { name, outcome, .. } in &deletions.items {
        match outcome {
            Outcome::Deleted => out.line(format!("Deleted {name}"))?,
            Outcome::DidNotExist => out.line(format!("{name} does not exist"))?,
            Outcome::Refused => {}
        }
    }
    Ok(())
}

fn strs(names: &[String]) -> Vec<&str> {
    names.iter().map(String::as_str).collect()
}
