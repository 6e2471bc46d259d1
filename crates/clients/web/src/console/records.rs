//! Records: the newest of a topic, those from a place on, those with a text, and new ones as they arrive.

use std::{sync::Arc, time::Duration};

use budget::{Account, Exceeded};
use client::{
    admin::{AdminError, OffsetSpec},
    consumer::{ConsumeError, Consumer, ConsumerOptions, Isolation},
    search::{FoundRecord, Wanted},
};
use http::{Body, Bytes, Request, Response, Status};
use protocol::types::{Timestamp, TopicPartition};
use tokio::{sync::mpsc, task::spawn_local, time::timeout};
use tools::topic::TopicDescription;
use tools_common::{human, schemas::Counts};

use super::{Around, HTML, action, alert, frame::frame, heading, html_page, time, topics, zone};
use crate::{
    html,
    html::{Html, link},
    limit::Permit,
    memory::part,
    search::{self, Event, FOUND_MAX, Gaps, Outcome, Place, Query, Window},
    site::Visit,
    state::State,
};

pub(super) mod export;
mod gaps;
mod indent;
pub(super) mod json;
mod plan;
mod record;
pub(super) mod single;
mod types;

use plan::{Fields, Plan, SHOWN_MAX, link_but};

/// How many records a page shows, unless it is a search.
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

/// How many the page of a topic shows, and how long it waits for them.
const GLIMPSE: usize = 5;
const GLIMPSE_TIMEOUT: Duration = Duration::from_secs(2);
const GLIMPSE_PARTITIONS_MAX: usize = 64;

/// How many names of topics the form suggests.
const SUGGESTED_MAX: usize = 500;

/// How many of the records that a search finds are unfolded.
const OPEN_MAX: usize = 10;

const BUSY: &str = "You have too many searches running. Stop one, or try again in a moment.";

/// A page that grows says something now and then, or a proxy gives up on it.
const SIGN_OF_LIFE: Duration = Duration::from_secs(5);

/// Answers a request with a page that grows.
pub(super) async fn answer(visit: &Visit) -> Response {
    let Visit { state, request, .. } = visit;
    let frame = frame(&Around::of(visit, true).await, "/console/records", "Records", false);
    let whole = |text: Html| html_page(Status::Ok, format!("{}{}{}", frame.before, text.into_text(), frame.after));
    if let Some(why) = visit.why_no_records() {
        return whole(html!("<h1>Records</h1><p>{}</p>", why));
    }
    let form = form(state, request);
    if request.trimmed("topics").is_empty() {
        return whole(form);
    }
    let fields = match Fields::of(request) {
        Ok(fields) => fields,
        Err(why) => {
            return Response {
                status: Status::BadRequest,
                ..whole(html!("{}{}", form, alert(html!("<p>{}</p>", why))))
            };
        }
    };
    let Some(place) = visit.site.searches.try_acquire(&visit.identity.owner()) else {
        return whole(html!("{}<p>{}</p>", form, BUSY));
    };
    let (page, parts) = mpsc::channel(16);
    let (state, request) = (Arc::clone(state), request.clone());
    let (auth, peer) = (Arc::clone(&visit.site.auth), visit.peer.clone());
    spawn_local(Account::current().attach(async move {
        let before = format!("{}{}", frame.before, form.into_text());
        if page.send(part(before)).await.is_ok() {
            let logged_out = async {
                loop {
                    tokio::time::sleep(SIGN_OF_LIFE).await;
                    match auth.identify(&request, &peer).await {
                        Ok(identity) if identity.user.is_none() && state.has_user() => break,
                        Err(error) if error.is_rejection() => break,
                        _ => {}
                    }
                }
            };
            let filled = tokio::select! {
                filled = fill(&state, &request, fields, &page, place) => filled,
                () = logged_out => Ok(html!("<p>Your session ended.</p>")),
            };
            let last = match filled {
                Ok(last) => last,
                Err(error) => html!("<p><span class=\"state stopped\">■ stopped</span> {}.</p>", error.to_string()),
            };
            // The reader may have closed the page.
            _ = page.send(part(last.into_text() + &frame.after)).await;
        }
    }));
    Response { body: Body::Streamed(parts), ..Response::new(Status::Ok, HTML, "") }
}

fn form(state: &State, request: &Request) -> Html {
    let since = SINCE.iter().map(|(minutes, text)| {
        let is_chosen = request.trimmed("since") == *minutes;
        html!(
            "<option value=\"{}\"{}>{}</option>",
            *minutes,
            if is_chosen { html!(" selected") } else { Html::default() },
            *text
        )
    });
    let checked = |name| if request.trimmed(name).is_empty() { Html::default() } else { html!(" checked") };
    let (last, name) = (state.last(), request.trimmed("topics"));
    let topics = last.iter().flat_map(|last| &last.report.snapshot.topics).filter(|topic| !topic.internal);
    let is_one = !name.is_empty() && !name.contains(['*', ',']);
    let has_more = ["where", "key", "all", "follow", "ignore-case"]
        .iter()
        .chain(&types::PARAMETERS)
        .any(|name| !request.trimmed(name).is_empty())
        || !["", SINCE[0].0].contains(&request.trimmed("since"));
    html!(
        "{}{}<form class=\"search\" action=\"/console/records\">\
         <label>Topics <input name=\"topics\" value=\"{}\" placeholder=\"orders*\" list=\"names\" required></label>\
         <label>Text <input name=\"text\" value=\"{}\" placeholder=\"any\"></label>\
         <label>Partition <input name=\"partition\" value=\"{}\" placeholder=\"all\" inputmode=\"numeric\"></label>\
         <label><span>Start at ({})</span> <input name=\"start\" value=\"{}\" data-time \
         placeholder=\"offset, -1h or 2026-11-25 08:00\"></label>\
         <button class=\"main\">Search records</button><details{}><summary>More options</summary><div>\
         <label>Filter <input name=\"where\" value=\"{}\" placeholder=\"value.customer.id = 7\"></label>\
         <label>Produced <select name=\"since\">{}</select></label>{}</div><div>\
         <label class=\"check\"><input type=\"checkbox\" name=\"ignore-case\" value=\"1\"{}> Ignore case</label>\
         <label class=\"check\"><input type=\"checkbox\" name=\"key\" value=\"1\"{}> Match the exact key</label>\
         <label class=\"check\"><input type=\"checkbox\" name=\"all\" value=\"1\"{}> Include open and aborted \
         transactions</label>\
         <label class=\"check\"><input type=\"checkbox\" name=\"follow\" value=\"1\"{}> Live tail</label>\
         </div></details><datalist id=\"names\">{}</datalist></form>\n",
        heading(
            if is_one { name } else { "Records" },
            is_one.then(|| action(state, "/console/topic/write", &[("name", name)], "Produce a record"))
        ),
        if is_one { topics::tabs(name, "Records") } else { Html::default() },
        name,
        request.trimmed("text"),
        request.trimmed("partition"),
        zone(),
        request.trimmed("start"),
        if has_more { html!(" open") } else { Html::default() },
        request.trimmed("where"),
        since.collect::<Html>(),
        types::fields(request),
        checked("ignore-case"),
        checked("key"),
        checked("all"),
        checked("follow"),
        topics.take(SUGGESTED_MAX).map(|topic| html!("<option value=\"{}\"></option>", topic.name)).collect::<Html>(),
    )
}

/// The address of a partition's records from an offset on.
pub(super) fn link_to(topic: &str, partition: i32, offset: i64) -> String {
    link(
        "/console/records",
        &[("topics", topic), ("partition", &partition.to_string()), ("start", &offset.to_string())],
    )
}

/// The last few records, for the page of a topic. If they cannot be read, the page Records says why.
pub(super) async fn newest(Visit { state, open, .. }: &Visit, of: &TopicDescription) -> Html {
    let partitions = of.topic.partitions.iter().map(|one| (TopicPartition::new(&of.topic.name, one.index), one.leader));
    let query = Query {
        wanted: Wanted::new("", false),
        filter: <_>::default(),
        types: [None; 2],
        is_export: false,
        registry: state.registry(),
        partitions: partitions.collect(),
        since: Timestamp(0),
        isolation: Isolation::ReadCommitted,
    };
    let read = state.reading(async |cluster| {
        Ok::<_, AdminError>(search::browse(cluster, &state.pace, &query, &Place::End, GLIMPSE).await)
    });
    if open.records
        && query.partitions.len() <= GLIMPSE_PARTITIONS_MAX
        && let Ok(Ok(Window { records, gaps, .. })) = timeout(GLIMPSE_TIMEOUT, read).await
        && gaps.is_empty()
        && !records.is_empty()
    {
        let items = records.iter().map(record::glimpse).collect::<Html>();
        return html!("<h2>Recent records</h2>{}<ol class=\"records glimpse\">{}</ol>", record::titles(), items);
    }
    Html::default()
}

fn list(records: &[FoundRecord], query: &Query, open: usize) -> Html {
    let names_topic = query
        .partitions
        .keys()
        .next()
        .zip(query.partitions.keys().next_back())
        .is_some_and(|(a, z)| a.topic != z.topic);
    records.iter().enumerate().map(|(at, one)| record::item(one, names_topic, at < open)).collect()
}

/// A page of records from a place on, with links to the next ones.
fn window(plan: &Plan, request: &Request, window: &Window) -> Html {
    let Window { records, gaps, .. } = window;
    let is_filtered = !request.trimmed("text").is_empty() || !plan.query.filter.is_empty();
    let count = human::counted(records.len() as i64, "record");
    let title = match (records.len(), &plan.place) {
        (0, _) if !gaps.is_empty() => "No records found in the readable data.".to_owned(),
        (0, Place::End) if request.trimmed("all").is_empty() => "There are no committed records.".to_owned(),
        (0, Place::End) => "There are no records.".to_owned(),
        (0, _) if is_filtered => "No matching records from this position.".to_owned(),
        (0, _) => "No records from this position.".to_owned(),
        (1, Place::End) => "The newest record".to_owned(),
        (_, Place::End) => format!("The newest {count}"),
        (_, Place::Before(_)) => format!("{count}, newest first"),
        _ => format!("{count}, oldest first"),
    };
    let [older, newer] = Plan::neighbours(request, window);
    let mut links = Html::default();
    for (to, text) in [(&older, "Older records"), (&newer, "Newer records")] {
        links.extend(to.as_ref().map(|to| html!("<a class=\"button\" href=\"{}\">{}</a>", to, text)));
    }
    if links == Html::default() && (window.older.is_some() || window.newer.is_some()) {
        links = html!("To see more, choose a topic or a partition.");
    }
    let items = list(records, &plan.query, if is_filtered { OPEN_MAX } else { 1 });
    html!(
        "{}<p class=\"quiet\">{}</p>{}<ol class=\"records\">{}</ol>\
         <div class=\"pager export\"><p class=\"actions\">{}</p><p class=\"actions\">{}</p></div>",
        gaps::of(gaps, request),
        title,
        if records.is_empty() { Html::default() } else { record::titles() },
        items,
        links,
        if records.is_empty() { Html::default() } else { export::links(request) }
    )
}

/// Sends the records, and returns the end of the page.
async fn fill(
    state: &Arc<State>,
    request: &Request,
    fields: Fields,
    page: &mpsc::Sender<Bytes>,
    _place: Permit,
) -> Result<Html, AdminError> {
    let plan = Plan::new(state, request, fields).await?;
    let Plan { cluster, query, may_lack_topics, .. } = &plan;
    if query.partitions.is_empty() {
        let visible = if *may_lack_topics { html!(" visible to {}", state.who()) } else { Html::default() };
        let partition = Some(request.trimmed("partition")).filter(|it| !it.is_empty());
        let partition = partition.map(|index| format!(" and has a partition {index}")).unwrap_or_default();
        return Ok(html!("<p>No topic{} matches {}{}.</p>", visible, request.trimmed("topics"), partition));
    }
    // A closed page is noticed below.
    let say = async |text: Html| _ = page.send(part(text.into_text())).await;
    if *may_lack_topics {
        say(html!("<p class=\"quiet\">Only topics visible to {} are included.</p>", state.who())).await;
    } else if !plan.unmatched.is_empty() {
        say(html!("<p>No topic matches {}.</p>", plan.unmatched.join(" or "))).await;
    }
    if !request.trimmed("follow").is_empty() {
        say(gaps::of(&Gaps::of(query), request)).await;
        return follow(state, cluster, query, page).await;
    }
    if !plan.is_search {
        let alive = async {
            while timeout(SIGN_OF_LIFE, page.closed()).await.is_err() {
                say(html!("\n")).await;
            }
        };
        let found = tokio::select! {
            found = search::browse(cluster, &state.pace, query, &plan.place, NEWEST) => found,
            () = alive => return Ok(Html::default()),
        };
        state.check_host(cluster)?;
        return Ok(window(&plan, request, &found));
    }
    let (events, mut received) = mpsc::channel(4);
    let answering = async {
        let mut count = 0;
        while let Some(event) = received.recv().await {
            if state.check_host(cluster).is_err() {
                break;
            }
            let text = match event {
                Event::Found(records) if records.is_empty() => continue,
                Event::Found(records) => {
                    let items = list(&records, query, OPEN_MAX.saturating_sub(count));
                    let titles = if count == 0 { record::titles() } else { Html::default() };
                    count += records.len();
                    html!("{}<ol class=\"records\">{}</ol>\n", titles, items)
                }
                Event::Reached(at) => {
                    let count = human::counted(count as i64, "record");
                    let at = if at.0 == 0 { html!("the beginning") } else { time(at) };
                    html!("<p class=\"quiet progress\">{}, searched back to {}</p>\n", count, at)
                }
            };
            // The search ends with its channel if the page is closed.
            if page.send(part(text.into_text())).await.is_err() {
                break;
            }
        }
        drop(received);
    };
    let searching = async {
        let outcome = search::search(cluster, &state.pace, query, plan.cursor, &events).await;
        drop(events);
        outcome
    };
    let (outcome, ()) = tokio::join!(searching, answering);
    state.check_host(cluster)?;
    let mut end = html!("{}{}", gaps::of(&outcome.gaps, request), conclusion(&plan, request, &outcome));
    if plan.is_by_hash {
        end.push(html!(
            "<p>Only the partitions that this key maps to were searched. <a href=\"{}\">Search all partitions</a></p>",
            link_but(request, &[("key", "all")])
        ));
    }
    end.extend((outcome.count > 0).then(|| html!("<p class=\"actions export\">{}</p>", export::links(request))));
    Ok(end)
}

/// What a search has found, and where it has looked.
fn conclusion(plan: &Plan, request: &Request, outcome: &Outcome) -> Html {
    if let Some(next) = plan.next_page(request, outcome) {
        let count = human::count(FOUND_MAX as i64);
        return html!("<p>Showing {} records. <a href=\"{}\">Search further back</a></p>", count, next);
    }
    if outcome.next.is_some() {
        let count = human::count(SHOWN_MAX as i64);
        return html!("<p>The search stopped because more than {} records have the same timestamp.</p>", count);
    }
    let chosen = SINCE.iter().find(|(minutes, _)| minutes.parse::<i64>() == Ok(plan.minutes) && !request.has("from"));
    let (when, further) = match outcome.has_older {
        false => Default::default(),
        true => (
            chosen.map_or_else(|| html!(" since {}", time(plan.query.since)), |(_, text)| html!(" {}", *text)),
            html!(
                " There are older records: <a href=\"{}\">search without a time limit</a>.",
                link_but(request, &[("since", "0")])
            ),
        ),
    };
    let is_partial = plan.may_lack_topics || !outcome.gaps.is_empty();
    let read = if is_partial { " in the readable data" } else { "" };
    let more = if plan.cursor.is_some() { " further" } else { "" };
    let sentence = match outcome.count {
        0 if !plan.query.filter.is_empty() => html!("No{} records{} match the filter{}.", more, when, read),
        0 if is_partial => html!("No{} records{} with this text were found{}.", more, when, read),
        0 => html!("No{} records{} contain this text.", more, when),
        count => html!("End of results{}{}: {}.", when, read, human::counted(count as i64, "record")),
    };
    html!("<p>{}{}</p>", sentence, further)
}

/// Sends new records until the page is closed.
async fn follow(
    state: &State,
    cluster: &client::Cluster,
    query: &Query,
    page: &mpsc::Sender<Bytes>,
) -> Result<Html, AdminError> {
    let options = ConsumerOptions {
        isolation: query.isolation,
        max_bytes: search::FETCH_BYTES,
        poll_max_bytes: search::POLL_BYTES,
        ..ConsumerOptions::default()
    };
    let mut consumer = Consumer::new(cluster.clone(), options);
    let led = query.partitions.iter().filter(|(_, leader)| leader.is_some());
    let starts = led.map(|(partition, _)| (partition.clone(), OffsetSpec::Latest)).collect();
    let failed = |error: &dyn std::error::Error| {
        html!("<p><span class=\"state stopped\">■ stopped</span> {}.</p>", error.to_string())
    };
    if let Err(error) = consumer.assign_at(&starts).await {
        return Ok(failed(&error));
    }
    let mut selector = query.selector();
    let start = html!("<p class=\"quiet\">New records appear here.</p>{}<ol class=\"records\">\n", record::titles());
    let mut text = start.into_text();
    loop {
        if page.send(part(text)).await.is_err() {
            return Ok(Html::default());
        }
        let records = match consumer.poll(SIGN_OF_LIFE).await {
            Ok(records) => records,
            Err(ConsumeError::Memory { error: Exceeded::Busy, .. }) => {
                tokio::time::sleep(Duration::from_secs(1)).await;
                Vec::new()
            }
            Err(error) => return Ok(failed(&error)),
        };
        state.check_host(cluster)?;
        let mut found = Vec::new();
        if let Err(error) = selector.select(records, Counts::default(), &mut found).await {
            return Ok(failed(&error));
        }
        let mut items = list(&found, query, 0);
        if let count @ 1.. = std::mem::take(&mut selector.undecodable) {
            let count = human::counted(count as i64, "record");
            items.push(html!(
                "<li class=\"quiet\">The filter was not applied to {} that could not be decoded.</li>",
                count
            ));
        }
        text = items.into_text() + "\n";
    }
}
