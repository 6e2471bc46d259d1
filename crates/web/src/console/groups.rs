//! All groups, and a page for each.

use std::sync::Arc;

use http::Request;
use protocol::sorted::SortedSet;
use tools::{
    cluster::{ClusterSnapshot, Groups},
    failure::is_absent,
};

use super::{
    Failure, Page, ago, count, group, only_visible, state_of,
    table::{Column, List, table},
    taken, time, topic, unknown,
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

/// A warning, if a snapshot may lack groups.
pub(super) fn gaps(snapshot: &ClusterSnapshot) -> Option<Html> {
    let text = "Groups may be missing here, because not all coordinators answer. The page Health says why.";
    snapshot.may_lack_groups().then(|| unknown(text))
}

pub(super) async fn list(of: &Arc<State>, request: &Request) -> Result<Page, Failure> {
    let cached = of.snapshot().await?;
    let list = List::of("/console/groups", request);
    let Groups { all, slow, .. } = &cached.report.snapshot.groups;
    let slow = slow.iter().map(|group| group.id.as_str()).collect::<SortedSet<_>>();
    let is_slow = |id: &str| slow.contains(id);
    let mut groups = all.iter().filter(|group| group.id.contains(list.filter)).collect::<Vec<_>>();
    groups.sort_by_key(|group| (!is_slow(&group.id), &group.id));
    let gaps = gaps(&cached.report.snapshot);
    let has_count = gaps.is_none() || !groups.is_empty();
    let (rows, around) = list.rows(groups, "group");
    let rows = rows.into_iter().map(|one| {
        [
            group(&one.id),
            state(&one.state, is_slow(&one.id)),
            html!("{}", one.kind.to_lowercase()),
            // Of a share group, only partitions with unfinished records are listed. Others have committed nothing.
            count(cached.report.snapshot.lag(one, |_| true).unwrap_or_else(|| one.is_share().then_some(0))),
        ]
    });
    let columns =
        [(Column::Name, "Group"), (Column::State, "State"), (Column::Fact, "Type"), (Column::Figure, "Unread records")];
    let mut main =
        html!("<h1>Groups</h1>{}{}{}", gaps.unwrap_or_default(), list.form(), table("Groups", columns, rows));
    main.extend(has_count.then_some(around));
    main.extend(only_visible(of, &cached.report.snapshot));
    main.push(taken(&cached));
    Ok(Page::live("Groups", main))
}

pub(super) async fn page(of: &Arc<State>, id: &str) -> Result<Page, Failure> {
    let (cached, admin) = (of.snapshot().await?, of.admin().await?);
    let (snapshot, absent) = (&cached.report.snapshot, || Failure::Missing(format!("There is no group {id}.")));
    // Asking for a group creates the topic of offsets, so the list comes first, unless it may lack groups.
    if !snapshot.may_lack_groups() && !snapshot.is_restricted() && !tools::group::exists(&admin, id).await? {
        return Err(absent());
    }
    let (report, error) = match tools::group::describe_briefly(&admin, id).await {
        Err(error) if is_absent(&error) => return Err(absent()),
        described => described?,
    };
    let described = &report.group;
    let is_slow = cached.report.snapshot.groups.slow.iter().any(|group| group.id == id);
    let mut main = html!("<h1>{}</h1><p>{}</p>", id, state(&described.state, is_slow));
    main.extend(error.map(|error| unknown(&format!("Offsets or partitions are missing here: {error}."))));

    let rows = report.progress.iter().map(|one| {
        [
            html!("{} <span class=\"quiet\">{}</span>", topic(&one.partition.topic), one.partition.partition),
            html!("{}", report.readers(&one.partition).next().map_or("nobody reads it", |member| &member.client_id)),
            count(one.position.as_ref().map(|position| position.offset.0)),
            count(one.lag()),
        ]
    });
    let columns = [
        (Column::Name, "Partition"),
        (Column::State, "Read by"),
        (Column::Figure, "Read up to"),
        (Column::Figure, "Unread records"),
    ];
    if !report.progress.is_empty() {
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
    main.extend(only_visible(of, snapshot));
    main.push(taken(&cached));
    Ok(Page::live(id, main))
}
