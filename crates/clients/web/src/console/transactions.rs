//! Transactions that have been open for a while. Readers of committed records wait for them.

use std::sync::Arc;

use protocol::{sorted::SortedMap, types::Timestamp};
use tools::transaction;
use tools_common::human;

use super::{
    Failure, Page, action, ago, only_visible, state_of,
    table::{Column, empty, table},
    taken, topic, unknown,
};
use crate::{html, html::Html, state::State};

const END: &str = "/console/transactions/end";

/// From this age on, a transaction is worth a look.
const OPEN_MS: i64 = 10_000;

/// From this age on, it is a problem.
const LONG_MS: i64 = 10 * 60 * 1000;

pub(super) async fn page(of: &Arc<State>) -> Result<Page, Failure> {
    let (cached, admin) = (of.snapshot().await?, of.admin().await?);
    let now = cached.report.snapshot.taken_at;
    let open = transaction::open_before(&admin, Timestamp(now.0 - OPEN_MS)).await?;
    let rows = open.iter().map(|one| {
        let mut topics = SortedMap::<&str, usize>::new();
        one.partitions.iter().for_each(|partition| *topics.entry(partition.topic.as_str()).or_insert(0) += 1);
        let topics = topics.into_iter().map(|(name, count)| {
            html!("{} <span class=\"quiet\">{}</span> ", topic(name), human::counted(count as i64, "partition"))
        });
        let age = one.started.map_or(0, |at| now.0 - at.0);
        let class = if age > LONG_MS { "risk" } else { "" };
        [
            html!("{}", one.id),
            state_of(class, &format!("{} open for {}", if age > LONG_MS { "▲" } else { "●" }, ago(age))),
            topics.collect::<Html>(),
            html!("{}", one.producer_id.0),
            action(of, END, &[("id", &one.id)], &format!("Abort {}", one.id)),
        ]
    });
    let columns = [
        (Column::Name, "Transactional ID"),
        (Column::State, "State"),
        (Column::Text, "Topics"),
        (Column::Fact, "Producer ID"),
        (Column::Long, "Action"),
    ];
    let end = html!("{}{}", only_visible(of, &cached.report.snapshot).unwrap_or_default(), taken(&cached));
    let text = "Transactions may be missing because some coordinators did not respond. See the Overview page.";
    let gaps = cached.report.snapshot.may_lack_transactions().then(|| unknown(text));
    let none = || empty("The coordinators report no transactions open for more than 10 seconds.");
    let end = html!("<p><a href=\"/console/transactions?hanging\">Find hanging transactions</a></p>{}", end);
    let main = match open.is_empty() {
        true => html!("<h1>Transactions</h1>{}{}", gaps.unwrap_or_else(none), end),
        false => html!(
            "<h1>Transactions</h1>{}<p>These transactions block read_committed consumers.</p>{}{}",
            gaps.unwrap_or_default(),
            table("Open transactions", columns, rows),
            end
        ),
    };
    Ok(Page::live("Transactions", main))
}

/// Those that no coordinator will ever end. This asks each partition, so the page does not renew itself.
pub(super) async fn hanging(of: &Arc<State>) -> Result<Page, Failure> {
    let found = transaction::find_hanging(&client::Admin::new(of.connect().await?), &[]).await?;
    let rows = found.items.iter().map(|one| {
        let (place, [partition, start]) =
            (&one.open.partition, [one.open.partition.partition.into(), one.open.start.0]);
        let query = [("topic", &*place.topic), ("partition", &partition.to_string()), ("offset", &start.to_string())];
        [
            html!("{} <span class=\"quiet\">{}</span>", topic(&place.topic), partition),
            html!("{}", one.decision.map_or("unknown", |decision| decision.done())),
            html!("{}", human::count(start)),
            action(of, END, &query, &format!("Resolve {place} at {start}")),
        ]
    });
    let columns = [
        (Column::Name, "Partition"),
        (Column::State, "Producer's decision"),
        (Column::Figure, "Start offset"),
        (Column::Long, "Action"),
    ];
    let mut main = html!("<h1>Hanging transactions</h1>");
    let text = "Transactions may be missing because a partition or coordinator is unavailable or hidden by ACLs.";
    main.extend(found.may_be_incomplete().then(|| unknown(text)));
    main.push(if found.items.is_empty() {
        empty("No hanging transactions found.")
    } else {
        table("Transactions", columns, rows)
    });
    Ok(Page::still("Hanging transactions", main))
}
