//! All groups, and a page for each.

use std::sync::Arc;

use client::{
    admin::OffsetSpec,
    report::{Group, Groups, Picture, words},
};
use http::Request;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Offset, TopicPartition},
};

use super::{
    Failure, Page, ago, group, state_of,
    table::{Column, List, table},
    taken, time, topic,
};
use crate::{html, html::Html, state::State};

/// A group's state, in the broker's words.
pub(super) fn state(text: &str, is_slow: bool) -> Html {
    match text {
        _ if is_slow => state_of("risk", "▲ behind"),
        "Stable" => state_of("well", "● stable"),
        "Empty" | "Dead" => html!("<span class=\"state\">○ {}</span>", text.to_lowercase()),
        "" => html!("?"),
        other => state_of("risk", &format!("▲ {other}")),
    }
}

/// How many records a group has not read in these topics, by their places in the picture. `None` if it reads none of
/// them; the inner `None` if a partition has no leader who answers.
pub(super) fn unread(picture: &Picture, group: &Group, is_meant: impl Fn(usize) -> bool) -> Option<Option<i64>> {
    let committed = group.committed().filter(|((topic, _), _)| is_meant(*topic));
    let lags = committed.map(|(place, next)| Some((picture.ends.get(place)?.0 - next.0).max(0)));
    lags.reduce(|sum, lag| Some(sum? + lag?))
}

/// A number of unread records.
pub(super) fn lag(unread: Option<i64>) -> Html {
    html!("{}", unread.map_or_else(|| "?".to_owned(), words::count))
}

pub(super) async fn list(of: &Arc<State>, request: &Request) -> Result<Page, Failure> {
    let shot = of.shot().await?;
    let list = List::of("/console/groups", request);
    let Groups { all, slow, .. } = &shot.picture.groups;
    let slow = slow.iter().map(|group| group.id.as_str()).collect::<SortedSet<_>>();
    let is_slow = |id: &str| slow.contains(id);
    let mut groups = all.iter().filter(|group| group.id.contains(list.filter)).collect::<Vec<_>>();
    groups.sort_by_key(|group| (!is_slow(&group.id), &group.id));
    let (rows, around) = list.rows(groups, "group");
    let rows = rows.into_iter().map(|one| {
        [
            group(&one.id),
            state(&one.state, is_slow(&one.id)),
            html!("{}", one.kind.to_lowercase()),
            lag(unread(&shot.picture, one, |_| true).unwrap_or(Some(0))),
        ]
    });
    let columns =
        [(Column::Name, "Group"), (Column::State, "State"), (Column::Fact, "Type"), (Column::Figure, "Unread records")];
    let main = html!("<h1>Groups</h1>{}{}{}{}", list.form(), table("Groups", columns, rows), around, taken(&shot));
    Ok(Page::live("Groups", main))
}

pub(super) async fn page(of: &Arc<State>, id: &str) -> Result<Page, Failure> {
    let (shot, admin) = (of.shot().await?, of.admin().await?);
    if !admin.list_groups().await?.iter().any(|group| group.id == id) {
        return Err(Failure::Missing(format!("There is no group {id}.")));
    }
    let (described, committed) = tokio::join!(admin.describe_group(id), admin.committed_offsets(id, None));
    let described = described?;
    let is_slow = shot.picture.groups.slow.iter().any(|group| group.id == id);
    let mut main = html!("<h1>{}</h1><p>{}</p>", id, state(&described.state, is_slow));

    let committed = committed.unwrap_or_default();
    // One without a leader would leave the others without an answer.
    let is_led = |one: &TopicPartition| {
        let topic = shot.picture.topics.iter().find(|topic| topic.name == one.topic);
        let partition = topic.and_then(|topic| topic.partitions.iter().find(|found| found.index == one.partition));
        partition.is_some_and(|partition| partition.leader.is_some())
    };
    let led = committed.keys().filter(|one| is_led(one));
    let places = led.map(|partition| (partition.clone(), OffsetSpec::Latest)).collect::<SortedMap<_, _>>();
    let ends = if places.is_empty() { SortedMap::new() } else { admin.list_offsets(&places).await.unwrap_or_default() };
    let reader = |partition: &TopicPartition| {
        described.members.iter().find(|member| member.assignment.contains(partition)).map(|member| &*member.client_id)
    };
    let rows = committed.iter().map(|(partition, at)| {
        let end = ends.get(partition).and_then(|end| end.as_ref().ok()).map(|end| end.offset);
        // The parts are from different moments, so a reader can seem to be ahead.
        let lag = end.filter(|end| *end >= Offset(0)).map(|end| (end.0 - at.offset.0).max(0));
        [
            html!("{} <span class=\"quiet\">{}</span>", topic(&partition.topic), partition.partition),
            html!("{}", reader(partition).unwrap_or("nobody reads it")),
            html!("{}", words::count(at.offset.0)),
            html!("{}", lag.map_or_else(|| "?".to_owned(), words::count)),
        ]
    });
    let columns = [
        (Column::Name, "Partition"),
        (Column::State, "Read by"),
        (Column::Figure, "Read up to"),
        (Column::Figure, "Unread records"),
    ];
    if !committed.is_empty() {
        main.push(table("Partitions", columns, rows));
    }
    let members = described.members.iter().map(|member| {
        [
            html!("{}", member.client_id),
            html!("{}", member.host),
            html!("{}", member.assignment.len()),
            html!("{}", member.id),
        ]
    });
    let columns = [
        (Column::Name, "Client id"),
        (Column::State, "Address"),
        (Column::Figure, "Partitions"),
        (Column::Text, "Member id"),
    ];
    match described.members.is_empty() {
        true => main.push(html!("<h2>Members</h2><p>It has none.</p>")),
        false => main.push(html!("<h2>Members</h2>{}", table("Members", columns, members))),
    }
    if !described.rebalances.is_empty() {
        let line = |one: &client::admin::Rebalance| {
            let took = one.took_ms.map_or_else(|| "not over yet".to_owned(), |ms| format!("took {}", ago(ms as i64)));
            html!("<li>{}: <bdi>{}</bdi> <span class=\"quiet\">{}</span></li>", time(one.began), one.cause, took)
        };
        main.push(html!(
            "<h2>Last rebalances</h2><ul>{}</ul>",
            described.rebalances.iter().map(line).collect::<Html>()
        ));
    }
    main.push(taken(&shot));
    Ok(Page::live(id, main))
}
