//! Records: the newest of a topic, those with a text, and new ones as they arrive.

use std::{sync::Arc, time::Duration};

use client::{
    admin::{AdminError, OffsetSpec},
    cluster::Topic,
    consumer::{ConsumedRecord, Consumer, ConsumerOptions, Isolation},
    search::Wanted,
};
use http::{Body, Request, Response, Status};
use protocol::types::{Timestamp, TopicPartition};
use tokio::{
    sync::{OwnedSemaphorePermit, mpsc},
    task::spawn_local,
};
use tools::{human, record_decoder};

use super::{HTML, frame, html_page, time, topic};
use crate::{
    html,
    html::{Html, link},
    search::{self, Cursor, Event, FOUND_MAX, Query},
    state::State,
};

/// How many records a topic's page shows.
const NEWEST: usize = 50;

/// How far a search goes back, in minutes, and how to say it.
const SINCE: [(&str, &str); 6] = [
    ("60", "in the last hour"),
    ("10", "in the last 10 minutes"),
    ("1440", "in the last 24 hours"),
    ("10080", "in the last 7 days"),
    ("43200", "in the last 30 days"),
    ("0", "at any time"),
];

/// So many records with the same time can be paged through.
const SHOWN_MAX: usize = 100_000;

/// A page that grows says something now and then, or a proxy gives up on it.
const SIGN_OF_LIFE: Duration = Duration::from_secs(5);

/// Answers a request with a page that grows.
pub(super) async fn answer(state: &Arc<State>, request: &Request) -> Response {
    let (frame, form) = (frame("/console/records", "Records", false), form(request));
    let whole = |text: Html| html_page(Status::Ok, format!("{}{}{}", frame.before, text.into_text(), frame.after));
    if !state.options.shows_records {
        let text = "Records are only shown on the machine that the console runs on.";
        return whole(html!("<h1>Records</h1><p>{}</p>", text));
    }
    if request.get("topics").is_empty() {
        return whole(form);
    }
    let Ok(place) = Arc::clone(&state.searches).try_acquire_owned() else {
        return whole(html!("{}<p>Four searches are running. Stop one of them, or wait a moment.</p>", form));
    };
    let (page, parts) = mpsc::channel(16);
    let (state, request) = (Arc::clone(state), request.clone());
    spawn_local(async move {
        let before = format!("{}{}", frame.before, form.into_text());
        if page.send(before).await.is_ok() {
            let last = match fill(&state, &request, &page, place).await {
                Ok(last) => last,
                Err(error) => html!("<p><span class=\"state stopped\">■ stopped</span> {}.</p>", error.to_string()),
            };
            // The reader may have closed the page.
            _ = page.send(last.into_text() + &frame.after).await;
        }
    });
    Response { body: Body::Streamed(parts), ..Response::new(Status::Ok, HTML, "") }
}

fn form(request: &Request) -> Html {
    let since = SINCE.iter().map(|(minutes, text)| {
        let is_chosen = request.get("since") == *minutes;
        html!(
            "<option value=\"{}\"{}>{}</option>",
            *minutes,
            if is_chosen { html!(" selected") } else { Html::default() },
            *text
        )
    });
    let checked = |name| if request.get(name).is_empty() { Html::default() } else { html!(" checked") };
    html!(
        "<h1>Records</h1><form class=\"search\" action=\"/console/records\">\
         <label>Text <input name=\"text\" value=\"{}\" placeholder=\"any\"></label>\
         <label>Topics <input name=\"topics\" value=\"{}\" placeholder=\"orders*\" required></label>\
         <label>Written <select name=\"since\">{}</select></label>\
         <label class=\"check\"><input type=\"checkbox\" name=\"key\" value=\"1\"{}> the text is the whole key</label>\
         <label class=\"check\"><input type=\"checkbox\" name=\"all\" value=\"1\"{}> also of open and aborted transactions</label>\
         <label class=\"check\"><input type=\"checkbox\" name=\"follow\" value=\"1\"{}> show new ones as they arrive</label>\
         <button>Find records</button></form>\n",
        request.get("text"),
        request.get("topics"),
        since.collect::<Html>(),
        checked("key"),
        checked("all"),
        checked("follow"),
    )
}

/// Whether a name fits a pattern, in which `*` stands for anything.
fn fits(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let Some(mut name) = name.strip_prefix(first) else { return false };
    let mut parts = rest.split('*').collect::<Vec<_>>();
    let last = parts.pop().unwrap_or_default();
    for part in parts {
        match name.find(part) {
            Some(at) => name = &name[at + part.len()..],
            None => return false,
        }
    }
    name.ends_with(last)
}

/// Whether a topic is in a list of names and patterns. Kafka's own topics have to be named.
fn is_wanted(list: &str, name: &str, is_internal: bool) -> bool {
    list.split(',').map(str::trim).any(|one| fits(one, name) && !(is_internal && one.contains('*')))
}

/// Sends the records, and returns the end of the page.
async fn fill(
    state: &Arc<State>,
    request: &Request,
    page: &mpsc::Sender<String>,
    _place: OwnedSemaphorePermit,
) -> Result<Html, AdminError> {
    let (cluster, admin) = (state.connect().await?, state.admin().await?);
    let pattern = request.get("topics");
    let topics = admin.topics(None).await?;
    let wanted = topics.iter().filter(|topic| is_wanted(pattern, &topic.name, topic.internal)).collect::<Vec<_>>();
    // Brokers list only the topics that the user may see.
    let may_hide = tools::cluster::may_hide(&admin).await;
    if wanted.is_empty() {
        let visible = if may_hide { html!(" that the console's user may see") } else { Html::default() };
        return Ok(html!("<p>No topic{} has the name {}.</p>", visible, pattern));
    }
    let is_found = |name: &str| wanted.iter().any(|topic| topic.name == name);
    let may_lack_topics = may_hide && !pattern.split(',').map(str::trim).all(is_found);
    if may_lack_topics {
        let note = html!("<p class=\"quiet\">Only the topics that the console's user may see are read.</p>");
        // A closed page is noticed below.
        _ = page.send(note.into_text()).await;
    }
    let text = request.get("text");
    let is_key = !request.get("key").is_empty();
    // Clients put a key into one partition, so there is no need to read the others.
    let may_have_key = |topic: &Topic, index: i32| match request.get("key") {
        "1" => search::key_partitions(text.as_bytes(), topic.partitions.len() as i32).contains(&index),
        _ => true,
    };
    let partitions = wanted.iter().flat_map(|topic| {
        let read = topic.partitions.iter().filter(|partition| may_have_key(topic, partition.index));
        read.map(|partition| (TopicPartition::new(topic.name.clone(), partition.index), partition.leader))
    });
    let (led, offline) = partitions.partition::<Vec<_>, _>(|(_, leader)| leader.is_some());
    let mut is_partial = may_lack_topics || !offline.is_empty();
    let names = |partitions: Vec<(TopicPartition, _)>| partitions.into_iter().map(|(name, _)| name).collect::<Vec<_>>();
    if page.send(missing(&names(offline)).into_text()).await.is_err() {
        return Ok(Html::default());
    }
    let minutes = request.get("since").parse::<i64>().unwrap_or(60);
    let since = if minutes == 0 { 0 } else { (client::instant::now().0 - minutes * 60_000).max(0) };
    // Later pages go back as far as the first one, however long it was read.
    let since = request.get("from").parse().unwrap_or(since);
    let query = Query {
        wanted: Wanted::new(text, is_key),
        partitions: names(led),
        since: Timestamp(since),
        isolation: if request.get("all").is_empty() { Isolation::ReadCommitted } else { Isolation::ReadUncommitted },
    };
    let say = async |text: Html| page.send(text.into_text()).await;
    if !request.get("follow").is_empty() {
        return follow(&cluster, &query, page).await;
    }
    if text.is_empty() && !is_key {
        let (records, left_out) = search::last(&cluster, &state.pace, &query, NEWEST).await?;
        let list = records.iter().map(record).collect::<Html>();
        let count = human::counted(records.len() as i64, "record");
        return Ok(html!(
            "<p class=\"quiet\">The newest {}</p><ol class=\"records\">{}</ol>{}",
            count,
            list,
            missing(&left_out)
        ));
    }
    let number = |name| request.get(name).parse::<i64>().ok();
    let cursor = number("before").zip(number("shown")).zip(number("within")).map(|((at, shown), slice_end)| Cursor {
        at: Timestamp(at),
        shown: usize::try_from(shown).unwrap_or(0).min(SHOWN_MAX),
        slice_end: Timestamp(slice_end),
    });
    let (events, mut received) = mpsc::channel(4);
    let answering = async {
        let mut count = 0;
        while let Some(event) = received.recv().await {
            let text = match event {
                Event::Found(records) if records.is_empty() => continue,
                Event::Found(records) => {
                    count += records.len();
                    html!("<ol class=\"records\">{}</ol>\n", records.iter().map(record).collect::<Html>())
                }
                Event::Reached(at) => {
                    let count = human::counted(count as i64, "record");
                    html!("<p class=\"quiet progress\">{}, searched back to {}</p>\n", count, time(at))
                }
                Event::LeftOut(partitions) => {
                    is_partial = true;
                    missing(&partitions)
                }
            };
            // The search ends with its channel if the page is closed.
            if say(text).await.is_err() {
                break;
            }
        }
        drop(received);
    };
    let searching = async {
        let found = search::search(&cluster, &state.pace, &query, cursor, &events).await;
        drop(events);
        found
    };
    let (found, ()) = tokio::join!(searching, answering);
    // The same search, except for some parameters.
    let but = |others: &[(&str, &str)]| {
        let asked = ["text", "topics", "since", "key", "all"].map(|name| (name, request.get(name)));
        let is_kept = |(name, value): &(&str, &str)| !value.is_empty() && others.iter().all(|(other, _)| other != name);
        link("/console/records", &asked.into_iter().filter(is_kept).chain(others.iter().copied()).collect::<Vec<_>>())
    };
    let mut end = match found? {
        (0, _) if is_partial => {
            let further = if cursor.is_some() { " further" } else { "" };
            html!("<p>No{} record with this text was found in what could be read.</p>", further)
        }
        (0, _) if cursor.is_some() => html!("<p>That is all.</p>"),
        (0, _) => html!("<p>No record has this text.</p>"),
        (_, Some(Cursor { shown: SHOWN_MAX.., .. })) => {
            html!("<p>The search ends here, because more than {} records have the same time.</p>", SHOWN_MAX as i64)
        }
        (_, Some(Cursor { at, shown, slice_end })) => {
            let numbers = [at.0, shown as i64, slice_end.0, since];
            let [at, shown, slice_end, since] = numbers.map(|number| number.to_string());
            html!(
                "<p>These are {} records. <a href=\"{}\">Look further back</a></p>",
                human::count(FOUND_MAX as i64),
                but(&[("before", &at), ("shown", &shown), ("within", &slice_end), ("from", &since)])
            )
        }
        (count, _) if is_partial => {
            html!("<p>That is all in what could be read: {}.</p>", human::counted(count as i64, "record"))
        }
        (count, _) => html!("<p>That is all: {}.</p>", human::counted(count as i64, "record")),
    };
    if request.get("key") == "1" {
        end.push(html!(
            "<p>Only the partitions where clients put this key were read. <a href=\"{}\">Look in all of them</a></p>",
            but(&[("key", "all")])
        ));
    }
    Ok(end)
}

/// Sends new records until the page is closed.
async fn follow(cluster: &client::Cluster, query: &Query, page: &mpsc::Sender<String>) -> Result<Html, AdminError> {
    let options = ConsumerOptions { isolation: query.isolation, ..ConsumerOptions::default() };
    let mut consumer = Consumer::new(cluster.clone(), options);
    let starts = query.partitions.iter().map(|partition| (partition.clone(), OffsetSpec::Latest)).collect();
    let failed = |error: client::consumer::ConsumeError| {
        html!("<p><span class=\"state stopped\">■ stopped</span> {}.</p>", error.to_string())
    };
    if let Err(error) = consumer.assign_at(&starts).await {
        return Ok(failed(error));
    }
    let mut text = "<p class=\"quiet\">New records appear here.</p><ol class=\"records\">\n".to_owned();
    loop {
        if page.send(text).await.is_err() {
            return Ok(Html::default());
        }
        let records = match consumer.poll(SIGN_OF_LIFE).await {
            Ok(records) => records,
            Err(error) => return Ok(failed(error)),
        };
        let wanted = records.iter().filter(|record| query.wanted.has(record));
        text = wanted.map(record).collect::<Html>().into_text() + "\n";
    }
}

fn missing(partitions: &[TopicPartition]) -> Html {
    match partitions {
        [] => Html::default(),
        [one] => html!("<p><span class=\"state risk\">▲ left out</span> {} cannot be read.</p>", one.to_string()),
        [one, ..] => html!(
            "<p><span class=\"state risk\">▲ left out</span> {} cannot be read, {} among them.</p>",
            human::counted(partitions.len() as i64, "partition"),
            one.to_string()
        ),
    }
}

fn record(record: &ConsumedRecord) -> Html {
    let decoded = record_decoder::of_topic(&record.topic, record.key.as_deref(), record.value.as_deref());
    let part = |bytes: &Option<Vec<u8>>, none: &str| match bytes {
        Some(bytes) => text(bytes),
        None => html!("<span class=\"quiet\">{}</span>", none),
    };
    let headers = record
        .headers
        .iter()
        .map(|(name, value)| html!("<span class=\"header\">{}: {}</span> ", text(name), part(value, "null")));
    let content = match decoded {
        Some(text) => html!("<bdi>{}</bdi> ", html::Lines(&text)),
        None => html!("<b>{}</b> {} ", part(&record.key, "no key"), part(&record.value, "deleted (null)")),
    };
    html!(
        "<li><p class=\"quiet\">{} {} partition {}, offset {}</p><p class=\"record\">{}{}</p></li>\n",
        time(record.timestamp),
        topic(&record.topic),
        record.partition,
        human::count(record.offset.0),
        content,
        headers.collect::<Html>(),
    )
}

/// Bytes as text, or else in hexadecimal digits.
fn text(bytes: &[u8]) -> Html {
    let is_text = |text: &&str| text.chars().all(|c| !c.is_control() || matches!(c, '\n' | '\r' | '\t'));
    match std::str::from_utf8(bytes).ok().filter(is_text) {
        Some(text) => html!("<bdi>{}</bdi>", html::Lines(text)),
        None => {
            const SHOWN: usize = 64;
            let hex = bytes.iter().take(SHOWN).map(|byte| format!("{byte:02x}")).collect::<String>();
            let more = if bytes.len() > SHOWN { "…" } else { "" };
            html!("<span class=\"quiet\">bytes</span> {}{}", hex, more)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_anything() {
        for (pattern, name, does) in [
            ("orders*", "orders-eu", true),
            ("*", "x", true),
            ("orders", "orders-eu", false),
            ("*-eu", "orders-eu", true),
            ("o*s-*u", "orders-eu", true),
            ("a*a", "a", false),
            ("a*b*a", "aba", true),
            ("a*b*a", "ab", false),
        ] {
            assert_eq!(fits(pattern, name), does, "{pattern} {name}");
        }
    }

    #[test]
    fn names_and_patterns_can_be_listed() {
        let list = "orders*, payments-eu,__consumer_offsets";
        for name in ["orders-eu", "payments-eu", "__consumer_offsets"] {
            assert!(is_wanted(list, name, name.starts_with("__")), "{name}");
        }
        assert!(!is_wanted(list, "payments", false) && !is_wanted("*", "__consumer_offsets", true));
    }

    #[test]
    fn bytes_that_are_no_text_are_digits() {
        assert_eq!(text("a<b\n".as_bytes()).into_text(), "<bdi>a&lt;b\n</bdi>");
        assert_eq!(text(&[0, 255]).into_text(), "<span class=\"quiet\">bytes</span> 00ff");
    }
}
