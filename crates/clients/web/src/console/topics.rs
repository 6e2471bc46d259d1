//! All topics, and a page for each.

use std::{cmp::Reverse, sync::Arc};

use client::{
    Admin,
    admin::{ConfigResource, ResourceType},
    cluster::{Partition, Topic},
};
use health::{ClusterSnapshot, Group, Total, partitions::State as Health};
use http::Request;
use protocol::{sorted::SortedMap, types::BrokerId};
use tools_common::{failure::is_absent, human};

use super::{
    Failure, Page, action, ago, charts, configs, count, group, groups, heading,
    list::{Key, List},
    only_visible, rate, records, state_of,
    table::{Column, ROWS, table},
    taken, topic, total, totals, unknown,
};
use crate::{
    html,
    html::{Html, link},
    site::Visit,
    state::State,
};

/// The state of some partitions of a topic in words. The metadata call a replica in sync until it has to write.
fn state(snapshot: &ClusterSnapshot, health: Health, topic: &str, partitions: &[Partition]) -> Html {
    let brokers = &snapshot.brokers;
    let is_silent = partitions.iter().any(|one| brokers.has_silent_replicas(one));
    let is_full = partitions.iter().any(|one| !brokers.on_full_disks(topic, one).is_empty());
    let is_unseen = partitions.iter().flat_map(|one| &one.isr).any(|id| brokers.dirs(*id).is_empty());
    let is_damaged = partitions.iter().any(|one| snapshot.has_log_fault(topic, one));
    match health {
        Health::Good | Health::Moving if is_damaged => state_of("risk", "▲ corrupt or missing files"),
        Health::Good | Health::Moving if is_silent => state_of("risk", "▲ replicas unreachable"),
        Health::Good | Health::Moving if is_full => state_of("risk", "▲ disk full"),
        Health::Good if is_unseen => state_of("risk", "? in sync, disk status unknown"),
        Health::Good => state_of("well", "● in sync"),
        Health::Moving => state_of("well", "● reassigning"),
        Health::UnderReplicated | Health::AtMinIsr => state_of("risk", &format!("▲ {health}")),
        Health::UnderMinIsr | Health::Offline => state_of("stopped", &format!("■ {health}")),
    }
}

const SORT_KEYS: [(&str, &str); 5] = [
    ("name", "Topic"),
    ("partitions", "Partitions"),
    ("replication", "Replication factor"),
    ("rate", "Records/s"),
    ("size", "Size"),
];

/// The pages about one topic.
pub(super) fn tabs(name: &str, current: &str) -> Html {
    let all = [
        (link("/console/topic", &[("name", name)]), "Overview"),
        (link("/console/records", &[("topics", name)]), "Records"),
        (link("/console/configs", &[("kind", "topic"), ("name", name)]), "Configs"),
        (link("/console/topic/rights", &[("name", name)]), "ACLs"),
    ];
    super::tabs("Topic", current, all)
}

pub(super) async fn list(of: &Arc<State>, request: &Request) -> Result<Page, Failure> {
    let cached = of.snapshot().await?;
    let (snapshot, list) = (&cached.report.snapshot, List::sortable("/console/topics", request, &SORT_KEYS));
    // They begin with the worst.
    let mut worst = SortedMap::<&str, Health>::new();
    snapshot.unhealthy.iter().for_each(|one| _ = worst.entry(&one.partition.topic).or_insert(one.health.state));
    let mut topics =
        snapshot.topics.iter().zip(cached.sizes()).filter(|(one, _)| list.matches(&one.name)).collect::<Vec<_>>();
    let is_at_risk = |topic: &Topic| {
        let is_full = |one: &Partition| !snapshot.brokers.on_full_disks(&topic.name, one).is_empty();
        topic.partitions.iter().any(|one| {
            snapshot.brokers.has_silent_replicas(one) || is_full(one) || snapshot.has_log_fault(&topic.name, one)
        })
    };
    // Those with problems first, and Kafka's own last. The snapshot is sorted by name.
    topics.sort_by_cached_key(|(one, _)| (!worst.contains_key(one.name.as_str()) && !is_at_risk(one), one.internal));
    let replication = |one: &Topic| tools::topic::min_replication_factor(one, &snapshot.brokers);
    list.sort(&mut topics, |&(one, size), column| match column {
        "partitions" => Some(Key::Number(one.partitions.len() as i64)),
        "replication" => Some(Key::Number(replication(one) as i64)),
        "rate" => cached.rates.get(&one.name).map(|rate| Key::Number((rate * 1000.0).ceil() as i64)),
        "size" => Key::of(*size),
        _ => Some(Key::Text(&one.name)),
    });
    let (rows, around) = list.rows(topics, "topic");
    let rows = rows.into_iter().map(|(one, size)| {
        [
            topic(&one.name),
            state(snapshot, worst.get(one.name.as_str()).copied().unwrap_or(Health::Good), &one.name, &one.partitions),
            html!("{}", human::count(one.partitions.len() as i64)),
            html!("{}", tools::topic::replication_factors(one, replication(one))),
            html!("{}", cached.rates.get(&one.name).map_or_else(|| "?".to_owned(), |own| rate(*own))),
            total(*size, human::size),
        ]
    });
    let columns = [
        (Column::Name, "Topic"),
        (Column::State, "State"),
        (Column::Figure, "Partitions"),
        (Column::Number, "Replication factor"),
        (Column::Number, "Records/s"),
        (Column::Figure, "Size"),
    ];
    let title = heading("Topics", [action(of, "/console/topics/create", &[], "Create topic")]);
    let mut main = html!("{}{}{}{}", title, list.form(), list.table("Topics", columns, rows), around);
    // The search box leads here if both topics and groups match.
    if !list.filter.is_empty()
        && let count @ 1.. = snapshot.groups.all.iter().filter(|one| list.matches(&one.id)).count()
    {
        let to = link("/console/groups", &[("q", list.filter)]);
        main.push(html!(
            "<p>The filter also matches <a href=\"{}\">{}</a>.</p>",
            to,
            human::counted(count as i64, "group")
        ));
    }
    main.extend(only_visible(of, snapshot));
    main.push(taken(&cached));
    Ok(Page::live("Topics", main))
}

/// The groups that read a topic, and how much each has not read.
fn readers(snapshot: &ClusterSnapshot, name: &str) -> Html {
    let Some(place) = snapshot.topics.iter().position(|topic| topic.name == name) else { return Html::default() };
    let reads = |one: &Group| snapshot.lag(one, |topic| topic == place);
    let mut readers = snapshot.groups.all.iter().filter_map(|one| Some((one, reads(one)?))).collect::<Vec<_>>();
    let gaps = groups::gaps(snapshot);
    if readers.is_empty() {
        let none = if snapshot.is_restricted() {
            "No group visible to this user consumes this topic."
        } else {
            "No group consumes this topic."
        };
        return html!("<h2>Groups</h2>{}", gaps.unwrap_or_else(|| html!("<p>{}</p>", none)));
    }
    readers.sort_by_key(|(one, lag)| (Reverse((!lag.is_whole, lag.known)), one.id.as_str()));
    let (all, troubles) = (readers.len(), groups::troubles(&snapshot.groups));
    let rows = readers.into_iter().take(ROWS).map(|(one, lag)| {
        [
            group(&one.id),
            groups::state(&one.state, one.activity, troubles.get(one.id.as_str())),
            total(Some(lag), human::count),
        ]
    });
    let columns = [(Column::Name, "Group"), (Column::State, "State"), (Column::Figure, "Lag")];
    let rest = match all > ROWS {
        true => html!("<p class=\"quiet\">Showing the top {} of {} groups by lag.</p>", ROWS, all),
        false => Html::default(),
    };
    let gaps = gaps
        .or_else(|| snapshot.is_restricted().then(|| unknown("ACLs may hide other groups that consume this topic.")));
    html!(
        "<h2>Groups</h2>{}{}{}",
        gaps.unwrap_or_default(),
        table("Groups that consume this topic", columns, rows),
        rest
    )
}

pub(super) async fn page(visit: &Visit) -> Result<Page, Failure> {
    let (of, name) = (&visit.state, visit.request.get("name"));
    let (cached, admin) = (of.snapshot().await?, of.admin().await?);
    let snapshot = &cached.report.snapshot;
    let (described, error) = match tools::topic::describe_briefly(&admin, name, &snapshot.brokers).await {
        Err(error) if is_absent(&error) => {
            return Err(Failure::Missing(format!("Topic {name} does not exist.")));
        }
        described => described?,
    };
    let rows = described.iter().map(|(partition, one)| {
        let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(", ");
        [
            html!(
                "<a href=\"{}\">partition {}</a>",
                link("/console/records", &[("topics", name), ("partition", &partition.index.to_string())]),
                partition.index
            ),
            state(snapshot, one.health.state, name, std::slice::from_ref(partition)),
            html!("{}", partition.leader.map_or_else(|| "none".to_owned(), |id| id.0.to_string())),
            html!("{}", ids(&partition.replicas)),
            html!("{}", ids(&partition.isr)),
            count(one.start.map(|offset| offset.0)),
            count(one.end.map(|offset| offset.0)),
        ]
    });
    let columns = [
        (Column::Name, "Partition"),
        (Column::State, "State"),
        (Column::Fact, "Leader"),
        (Column::Text, "Replicas"),
        (Column::Text, "In-sync replicas"),
        (Column::Number, "Start offset"),
        (Column::Figure, "End offset"),
    ];
    let set = described.configs.iter().collect::<Vec<_>>();
    let forms =
        [("write", "Produce a record"), ("change", "Edit topic"), ("empty", "Empty topic"), ("delete", "Delete topic")];
    let forms =
        snapshot.has_lost_offsets(name).then_some(("discard-lost", "Discard lost offsets")).into_iter().chain(forms);
    let forms = forms.map(|(path, text)| action(of, &format!("/console/topic/{path}"), &[("name", name)], text));
    let (chart, newest, retention) = tokio::join!(
        charts::written(of, &admin, &described, visit.request.get("last") == "day"),
        records::newest(visit, &described),
        retention(&admin, name)
    );
    let records = total(Total::of(described.partitions.iter().map(|one| one.records())), human::count);
    let figures = totals([
        (if described.may_have_gaps { "Records (upper bound)" } else { "Records" }, records),
        ("Size", total(snapshot.topic_sizes().get(name).copied(), human::size)),
        ("Records/s", html!("{}", cached.rates.get(name).map_or_else(|| "?".to_owned(), |own| rate(*own)))),
        ("Partitions", count(Some(described.partitions.len() as i64))),
        ("Retention", html!("{}", retention.unwrap_or_else(|| "?".to_owned()))),
    ]);
    let main = html!(
        "{}{}{}{}{}{}{}{}{}<h2>Partitions</h2>{}{}{}",
        heading(name, forms),
        tabs(name, "Overview"),
        super::mirrors::notice(&described.configs).unwrap_or_default(),
        error.map(|error| unknown(&format!("Some configs or offsets are unavailable: {error}."))).unwrap_or_default(),
        figures,
        super::schemas::of_topic(of, name).await,
        chart,
        newest,
        readers(snapshot, name),
        table("Partitions", columns, rows),
        if set.is_empty() { Html::default() } else { html!("<h2>Config overrides</h2>{}", configs::table_of(&set)) },
        taken(&cached),
    );
    Ok(Page::live(name, main))
}

/// Which records a topic keeps, in a few words.
async fn retention(admin: &Admin, name: &str) -> Option<String> {
    let names = ["cleanup.policy", "retention.ms", "retention.bytes"];
    let resource = ConfigResource { kind: ResourceType::Topic, name: name.to_owned() };
    let entries = admin.describe_configs(&resource, Some(&names), false).await.ok()?;
    let [policy, ms, bytes] = names.map(|name| entries.iter().find(|entry| entry.name == name)?.value.as_deref());
    let (policy, ms, bytes) = (policy?, ms?.parse::<i64>().ok()?, bytes?.parse::<i64>().ok()?);
    let deletes = policy.contains("delete");
    let limits = [
        policy.contains("compact").then(|| "compacted".to_owned()),
        (deletes && ms >= 0).then(|| ago(ms)),
        (deletes && bytes >= 0).then(|| format!("{} per partition", human::size(bytes))),
    ];
    let limits = limits.into_iter().flatten().collect::<Vec<_>>();
    Some(if limits.is_empty() { "unlimited".to_owned() } else { limits.join(", ") })
}
