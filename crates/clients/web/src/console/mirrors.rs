//! The mirrors that copy topics into this cluster.

use std::sync::Arc;

use client::admin::ConfigEntry;
use metadata::mirror::{TOPIC_CONFIG, TopicMirror};
use tools::mirror::{self, Mirror, PartitionState, TopicState};
use tools_common::human;

use super::{
    Failure, Page, alert, count, state_of,
    table::{Column, ROWS, empty, table},
    topic, totals, unknown,
};
use crate::{html, html::Html, state::State};

/// The most problems shown for each mirror.
const PROBLEMS_MAX: usize = 20;

pub(super) async fn page(of: &Arc<State>) -> Result<Page, Failure> {
    let (mirrors, program) = (mirror::describe(&of.admin().await?).await?, &of.options.program);
    let mut main = html!("<h1>Mirrors</h1>");
    if mirrors.items.is_empty() {
        main.push(html!(
            "<p class=\"empty\">This cluster has no mirrors. To copy topics from another cluster, run \
             <code>{} mirror create NAME --source HOST:PORT --topics PATTERNS</code>.</p>",
            program
        ));
    }
    main.extend(mirrors.items.iter().map(|mirror| section(mirror, program)));
    Ok(Page::live("Mirrors", main))
}

/// A notice for the page of a topic with these configs, if a mirror makes it read-only.
pub(super) fn notice(configs: &[ConfigEntry]) -> Option<Html> {
    let value = configs.iter().find(|entry| entry.name == TOPIC_CONFIG)?.value.as_deref()?;
    let mirror = value.parse::<TopicMirror>().ok().filter(|mirror| mirror.state != TopicState::Stopped)?;
    Some(html!("<p>This is a read-only topic of mirror <a href=\"/console/mirrors\">{}</a>.</p>", mirror.name))
}

fn section(mirror: &Mirror, program: &str) -> Html {
    let is_copying = mirror.topics.iter().any(|one| one.is_copying());
    let figures = totals([
        ("Phase", html!("{}", mirror.config.phase.name())),
        ("Topics", count(Some(mirror.topics.len() as i64))),
        ("Total lag", lag(is_copying, mirror.lag().map(human::count))),
    ]);
    let mut section = html!("<h2>{}</h2><p>Source: <bdi>{}</bdi></p>{}", mirror.name(), mirror.source(), figures);
    let more = |total: usize, shown: usize| {
        (total > shown).then(|| {
            html!(
                "<p class=\"quiet\">And {} more. Run <code>{} mirror describe {}</code> to see all.</p>",
                total - shown,
                program,
                mirror.name()
            )
        })
    };

    let silent = mirror.syncs.iter().filter(|(_, syncs)| syncs.is_none()).map(|(id, _)| id).collect::<Vec<_>>();
    if !silent.is_empty() {
        section.push(unknown(&format!("No status from broker {}.", human::list(silent))));
    }
    let problems = mirror.problems();
    if !problems.is_empty() {
        let lines = problems.iter().take(PROBLEMS_MAX).map(|line| html!("<p><bdi>{}</bdi></p>", line));
        section.push(alert(lines.chain(more(problems.len(), PROBLEMS_MAX)).collect()));
    }

    section.push(topics(mirror));
    section.extend(more(mirror.topics.len(), ROWS));
    let settings = mirror.shown_settings().map(|(key, value)| [html!("{}", key), html!("<bdi>{}</bdi>", value)]);
    let columns = [(Column::Name, "Setting"), (Column::Long, "Value")];
    section.push(table(&format!("Settings of {}", mirror.name()), columns, settings));
    section
}

fn topics(mirror: &Mirror) -> Html {
    if mirror.topics.is_empty() {
        return empty("This mirror has no topics.");
    }
    let mut all = mirror.topics.iter().collect::<Vec<_>>();
    all.sort_by_cached_key(|one| one.state() != PartitionState::Failed);
    let rows = all.into_iter().take(ROWS).map(|one| {
        let state = one.state();
        let is_troubled = one.partitions.iter().any(|partition| partition.reason().is_some());
        let (class, mark) = match state {
            PartitionState::Failed => ("stopped", "■"),
            PartitionState::Orphaned => ("", "●"),
            _ if is_troubled => ("risk", "▲"),
            PartitionState::Topic(TopicState::Mirroring) if one.lag().is_some() => ("well", "●"),
            PartitionState::Topic(_) => ("", "●"),
        };
        [
            topic(&one.name),
            state_of(class, &format!("{mark} {state}")),
            count(Some(one.partitions.len() as i64)),
            lag(one.is_copying(), one.lag().map(human::count)),
            lag(one.is_copying(), one.lag_ms().map(human::duration)),
        ]
    });
    let columns = [
        (Column::Name, "Topic"),
        (Column::State, "State"),
        (Column::Number, "Partitions"),
        (Column::Figure, "Lag"),
        (Column::Figure, "Time lag"),
    ];
    table(&format!("Topics of {}", mirror.name()), columns, rows)
}

fn lag(is_copying: bool, value: Option<String>) -> Html {
    html!("{}", value.as_deref().unwrap_or(if is_copying { "unknown" } else { "-" }))
}
