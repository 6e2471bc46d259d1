//! The quotas of the cluster, and what clients use of them.

use std::sync::Arc;

use tools::quota::{self, amount};

use super::{
    Failure, Page, state_of,
    table::{Column, table},
    unknown,
};
use crate::{html, html::Html, state::State};

/// The most rows of each table.
const ROWS_MAX: usize = 500;

pub(super) async fn page(of: &Arc<State>) -> Result<Page, Failure> {
    let (all, program) = (quota::list(&of.admin().await?).await?, &of.options.program);
    if all.quotas.is_empty() {
        let main = html!(
            "<h1>Quotas</h1><p>No quotas are set. Add one on a <a href=\"/console/users\">user's page</a> or with \
             <code>{} quota set</code>.</p>",
            program
        );
        return Ok(Page::live("Quotas", main));
    }
    let more = |count: usize| match count.checked_sub(ROWS_MAX) {
        Some(more @ 1..) => {
            html!("<p>And {} more. Run <code>{} quota list -o json</code> to see all.</p>", more, program)
        }
        _ => Html::default(),
    };
    let rows = all.usage.iter().take(ROWS_MAX).map(|usage| {
        let (class, mark) = if usage.waiting >= 0.005 { ("risk", "▲") } else { ("", "●") };
        [
            html!("{}", usage.client.to_string()),
            state_of(class, &format!("{mark} throttled {} of the time", usage.waits())),
            html!("{}", usage.quota.of.key()),
            html!("{}", amount(usage.quota.of, usage.rate)),
            html!("{}", amount(usage.quota.of, usage.quota.limit)),
            html!("{}", usage.broker.0),
        ]
    });
    let columns = [
        (Column::Name, "Client"),
        (Column::State, "State"),
        (Column::Text, "Quota"),
        (Column::Figure, "Usage"),
        (Column::Figure, "Limit"),
        (Column::Fact, "Broker"),
    ];
    let usage = match all.usage.is_empty() {
        true if all.unanswered.is_empty() && all.caveat().is_none() => html!("<p>No quota usage.</p>"),
        true => Html::default(),
        false => table("Quota usage", columns, rows),
    };
    let gaps = all.unanswered.iter().map(|(id, why)| unknown(&format!("Usage on broker {id} is unknown: {why}.")));
    let rows = all.quotas.iter().take(ROWS_MAX).map(|quota| {
        [html!("{}", quota.entity.to_string()), html!("{}", quota.of.key()), html!("{}", amount(quota.of, quota.limit))]
    });
    let limits = table("Quotas", [(Column::Name, "Entity"), (Column::Text, "Quota"), (Column::Figure, "Limit")], rows);
    let main = html!(
        "<h1>Quotas</h1><h2>Usage in the last minute</h2>{}{}{}<h2>Limits</h2>{}{}",
        gaps.chain(all.caveat().map(unknown)).collect::<Html>(),
        usage,
        more(all.usage.len()),
        limits,
        more(all.quotas.len())
    );
    Ok(Page::live("Quotas", main))
}
