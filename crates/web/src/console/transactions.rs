//! Transactions that have been open for a while. Readers of committed records wait for them.

use std::sync::Arc;

use protocol::{sorted::SortedMap, types::Timestamp};
use tools::{human, transaction};

use super::{
    Failure, Page, ago, only_visible, state_of,
    table::{Column, table},
    taken, topic, unknown,
};
use crate::{html, html::Html, state::State};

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
        ]
    });
    let columns = [
        (Column::Name, "Transactional id"),
        (Column::State, "State"),
        (Column::Text, "Topics"),
        (Column::Fact, "Producer id"),
    ];
    let end = html!("{}{}", only_visible(of, &cached.report.snapshot).unwrap_or_default(), taken(&cached));
    let text = "Transactions may be missing here, because not all coordinators answer. The page Health says why.";
    let gaps = cached.report.snapshot.may_lack_transactions().then(|| unknown(text));
    let none = || {
        html!(
            "<p>None has been open for more than 10 seconds, as far as the coordinators know. \
         <code>{} transaction open</code> also asks the partitions, and finds those that hang.</p>",
            of.options.program
        )
    };
    let main = match open.is_empty() {
        true => html!("<h1>Transactions</h1>{}{}", gaps.unwrap_or_else(none), end),
        false => html!(
            "<h1>Transactions</h1>{}<p>Readers of committed records wait for these.</p>{}{}",
            gaps.unwrap_or_default(),
            table("Open transactions", columns, rows),
            end
        ),
    };
    Ok(Page::live("Transactions", main))
}
