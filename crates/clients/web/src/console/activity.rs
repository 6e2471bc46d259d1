//! The overview's throughput and rankings. They come from the user's own snapshot, and send no further requests.

use std::cmp::Reverse;

use tools_common::human;

use super::{
    charts, group, groups, rate,
    table::{Column, empty, table},
    topic, total, unknown,
};
use crate::{
    html,
    html::Html,
    state::{CachedSnapshot, State},
};

/// How many rows a ranking has.
const TOP: usize = 5;

pub(super) fn section(state: &State, cached: &CachedSnapshot) -> Html {
    let column = |title: &str, (to, all): (&str, &str), content: Html| {
        html!(
            "<section><div class=\"heading\"><h2>{}</h2><a href=\"{}\">{}</a></div>{}</section>",
            title,
            to,
            all,
            content
        )
    };
    html!(
        "{}<div class=\"columns\">{}{}</div>",
        charts::throughput(state, cached),
        column("Busiest topics", ("/console/topics?sort=-rate", "All topics"), busiest(cached)),
        column("Groups with the most lag", ("/console/groups?sort=-lag", "All groups"), lagging(cached)),
    )
}

fn busiest(cached: &CachedSnapshot) -> Html {
    if cached.interval_ms.is_none() {
        return empty("Measuring…");
    }
    let topics = cached.report.snapshot.topics.iter().zip(cached.sizes()).filter(|(one, _)| !one.internal);
    let (mut busy, mut unmeasured) = (Vec::new(), 0);
    for (one, size) in topics {
        match cached.rates.get(&one.name) {
            Some(rate) => busy.extend((*rate > 0.0).then_some((&one.name, *size, *rate))),
            None => unmeasured += 1,
        }
    }
    busy.sort_by(|a, b| b.2.total_cmp(&a.2));
    let rows = busy.iter().take(TOP).map(|(name, size, own)| {
        [topic(name), total(*size, human::size), html!("{}{}", rate(*own), charts::bar(*own, busy[0].2))]
    });
    let columns = [(Column::Name, "Topic"), (Column::Number, "Size"), (Column::Figure, "Records/s")];
    let mut content = table("Busiest topics", columns, rows);
    if unmeasured > 0 {
        content.push(unknown(&format!("No rate is available for {}.", human::counted(unmeasured, "topic"))));
    } else if busy.is_empty() {
        content.push(empty("No records are being produced."));
    }
    content
}

fn lagging(cached: &CachedSnapshot) -> Html {
    let snapshot = &cached.report.snapshot;
    let (mut behind, mut unmeasured) = (Vec::new(), 0);
    for (one, lag) in snapshot.groups.all.iter().zip(cached.lags()) {
        match lag {
            Some(lag) if lag.known > 0 => behind.push((one, *lag)),
            _ => unmeasured += i64::from(lag.map_or(!one.is_known(), |lag| !lag.is_whole)),
        }
    }
    behind.sort_by_key(|(_, lag)| Reverse(lag.known));
    let troubles = groups::troubles(&snapshot.groups);
    let rows = behind.iter().take(TOP).map(|(one, lag)| {
        [
            group(&one.id),
            groups::state(&one.state, one.activity, troubles.get(one.id.as_str())),
            html!("{}{}", total(Some(*lag), human::count), charts::bar(lag.known as f64, behind[0].1.known as f64)),
        ]
    });
    let columns = [(Column::Name, "Group"), (Column::State, "State"), (Column::Figure, "Lag")];
    let mut content = table("Groups with the most lag", columns, rows);
    content.extend(groups::gaps(snapshot));
    if unmeasured > 0 {
        content.push(unknown(&format!("No lag is available for {}.", human::counted(unmeasured, "group"))));
    }
    if content == Html::default() {
        return empty(if snapshot.is_restricted() { "No visible group has lag." } else { "No group has lag." });
    }
    content
}
