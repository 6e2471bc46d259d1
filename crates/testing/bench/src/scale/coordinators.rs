//! The dimensions that coordinators hold: groups and transactional IDs.

use std::ops::Range;

use anyhow::Result;
use protocol::types::Uuid;

use super::site::{MILLI, Site};
use crate::{
    cluster::router::{GROUP, TRANSACTION},
    groups::find_coordinator,
    wire::{Connection, Topic},
};

pub(super) fn groups(site: &mut Site, count: usize) -> Result<()> {
    let topics = site.create_topics("read", 1, 50, &[])?;
    find_coordinator(&mut site.connect()?, "group", GROUP)?;
    let commit =
        |node: &mut Connection, number: usize| node.commit_offsets(&format!("group-{}", number % count), &topics);
    site.fill(|site| site.in_parallel(count, commit))?;
    site.row("commit 50 offsets, CPU ms", |site| site.cost(MILLI, 500, commit));
    site.row("delete an unread topic, CPU ms", |site| {
        let name = |number: usize| format!("unread-{number}");
        let prepare = |node: &mut Connection, numbers: Range<usize>| {
            let topics = node.create_topics(&numbers.map(name).collect::<Vec<_>>(), 1)?;
            site.wait_usable(node, &topics)
        };
        site.cost_after(MILLI, 20, prepare, |node, number| {
            node.delete_topic(&Topic { name: name(number), id: Uuid::ZERO, partitions: 1 })
        })
    });
    Ok(())
}

pub(super) fn transactional_ids(site: &mut Site, count: usize) -> Result<()> {
    find_coordinator(&mut site.connect()?, "id", TRANSACTION)?;
    let init = |node: &mut Connection, number: usize| node.init_producer_id(Some(&format!("id-{number}"))).map(drop);
    site.fill(|site| site.in_parallel(count, init))?;
    site.row("initialize a producer, CPU ms", |site| {
        site.cost(MILLI, 500, |node, number| site.retry(|| init(node, number % count)))
    });
    Ok(())
}
