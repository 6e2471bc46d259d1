//! Records: the newest of a topic, those with a text, and new ones as they arrive.

use std::{sync::Arc, time::Duration};

use client::{
    admin::{AdminError, OffsetSpec},
    consumer::{Consumer, ConsumerOptions},
};
use http::{Body, Request, Response, Status};
use tokio::{
    sync::{OwnedSemaphorePermit, mpsc},
    task::spawn_local,
};
use tools::{
    human,
    schemas::{Counts, Filter},
};

use super::{HTML, frame, html_page, time};
use crate::{
    html,
    html::Html,
    search::{self, Event, FOUND_MAX, Gaps, Outcome, Query},
    state::State,
};

mod gaps;
pub(super) mod json;
mod plan;
mod record;

use plan::{Plan, SHOWN_MAX, link_but};
use record::record;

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

fn why_hidden(state: &State) -> String {
    let needed = metadata::config::server::Anonymous { records: true, ..state.options.anonymous };
    format!(
        "Records are only shown on the machine that the console runs on, or with {}{needed}.",
        state.options.anonymous_setting
    )
}

const BUSY: &str = "Four searches are running. Stop one of them, or wait a moment.";

/// A page that grows says something now and then, or a proxy gives up on it.
const SIGN_OF_LIFE: Duration = Duration::from_secs(5);

/// Answers a request with a page that grows.
pub(super) async fn answer(state: &Arc<State>, request: &Request, shows_records: bool) -> Response {
    let (frame, form) = (frame("/console/records", "Records", false), form(request));
    let whole = |text: Html| html_page(Status::Ok, format!("{}{}{}", frame.before, text.into_text(), frame.after));
    if !shows_records {
        return whole(html!("<h1>Records</h1><p>{}</p>", why_hidden(state)));
    }
    if request.get("topics").is_empty() {
        return whole(form);
    }
    let filter = match request.get("where").parse::<Filter>() {
        Ok(filter) => filter,
        Err(why) => {
            return Response {
                status: Status::BadRequest,
                ..whole(html!("{}<p role=\"alert\">{}</p>", form, why.to_string()))
            };
        }
    };
    let Ok(place) = Arc::clone(&state.searches).try_acquire_owned() else {
        return whole(html!("{}<p>{}</p>", form, BUSY));
    };
    let (page, parts) = mpsc::channel(16);
    let (state, request) = (Arc::clone(state), request.clone());
    spawn_local(async move {
        let before = format!("{}{}", frame.before, form.into_text());
        if page.send(before).await.is_ok() {
            let last = match fill(&state, &request, filter, &page, place).await {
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
         <label>Where <input name=\"where\" value=\"{}\" placeholder=\"value.customer.id = 7\"></label>\
         <label>Topics <input name=\"topics\" value=\"{}\" placeholder=\"orders*\" required></label>\
         <label>Written <select name=\"since\">{}</select></label>\
         <label class=\"check\"><input type=\"checkbox\" name=\"key\" value=\"1\"{}> the text is the whole key</label>\
         <label class=\"check\"><input type=\"checkbox\" name=\"all\" value=\"1\"{}> also of open and aborted transactions</label>\
         <label class=\"check\"><input type=\"checkbox\" name=\"follow\" value=\"1\"{}> show new ones as they arrive</label>\
         <button>Find records</button></form>\n",
        request.get("text"),
        request.get("where"),
        request.get("topics"),
        since.collect::<Html>(),
        checked("key"),
        checked("all"),
        checked("follow"),
    )
}

/// Sends the records, and returns the end of the page.
async fn fill(
    state: &Arc<State>,
    request: &Request,
    filter: Filter,
    page: &mpsc::Sender<String>,
    _place: OwnedSemaphorePermit,
) -> Result<Html, AdminError> {
    let plan = Plan::new(state, request, filter).await?;
    let Plan { cluster, query, may_lack_topics, .. } = &plan;
    if query.partitions.is_empty() {
        let visible = if *may_lack_topics { html!(" that the console's user may see") } else { Html::default() };
        return Ok(html!("<p>No topic{} has the name {}.</p>", visible, request.get("topics")));
    }
    // A closed page is noticed below.
    let say = async |text: Html| _ = page.send(text.into_text()).await;
    if *may_lack_topics {
        say(html!("<p class=\"quiet\">Only the topics that the console's user may see are read.</p>")).await;
    } else if !plan.unmatched.is_empty() {
        say(html!("<p>No topic has the name {}.</p>", plan.unmatched.join(" or "))).await;
    }
    if !request.get("follow").is_empty() {
        say(gaps::of(&Gaps::of(query), request)).await;
        return follow(cluster, query, page).await;
    }
    if !plan.is_search {
        let (records, gaps) = tokio::select! {
            last = search::last(cluster, &state.pace, query, NEWEST) => last,
            () = page.closed() => return Ok(Html::default()),
        };
        let title = match records.len() {
            0 if gaps.is_empty() && request.get("all").is_empty() => "There are no committed records.".to_owned(),
            0 if gaps.is_empty() => "There are no records.".to_owned(),
            0 => "There are no records in what could be read.".to_owned(),
            1 => "The newest record".to_owned(),
            count => format!("The newest {count} records"),
        };
        let (gaps, list) = (gaps::of(&gaps, request), records.iter().map(record).collect::<Html>());
        return Ok(html!("{}<p class=\"quiet\">{}</p><ol class=\"records\">{}</ol>", gaps, title, list));
    }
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
                    let at = if at.0 == 0 { html!("the beginning") } else { time(at) };
                    html!("<p class=\"quiet progress\">{}, searched back to {}</p>\n", count, at)
                }
            };
            // The search ends with its channel if the page is closed.
            if page.send(text.into_text()).await.is_err() {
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
    let mut end = html!("{}{}", gaps::of(&outcome.gaps, request), conclusion(&plan, request, &outcome));
    if request.get("key") == "1" {
        end.push(html!(
            "<p>Only the partitions where clients put this key were read. <a href=\"{}\">Look in all of them</a></p>",
            link_but(request, &[("key", "all")])
        ));
    }
    Ok(end)
}

/// What a search has found, and where it has looked.
fn conclusion(plan: &Plan, request: &Request, outcome: &Outcome) -> Html {
    if let Some(next) = plan.next_page(request, outcome) {
        let count = human::count(FOUND_MAX as i64);
        return html!("<p>These are {} records. <a href=\"{}\">Look further back</a></p>", count, next);
    }
    if outcome.next.is_some() {
        let count = human::count(SHOWN_MAX as i64);
        return html!("<p>The search ends here, because more than {} records have the same time.</p>", count);
    }
    let chosen = SINCE.iter().find(|(minutes, _)| minutes.parse::<i64>() == Ok(plan.minutes) && !request.has("from"));
    let (when, further) = match outcome.has_older {
        false => Default::default(),
        true => (
            chosen.map_or_else(|| html!(" since {}", time(plan.query.since)), |(_, text)| html!(" {}", *text)),
            html!(
                " There are older records: <a href=\"{}\">search at any time</a>.",
                link_but(request, &[("since", "0")])
            ),
        ),
    };
    let is_partial = plan.may_lack_topics || !outcome.gaps.is_empty();
    let read = if is_partial { " in what could be read" } else { "" };
    let more = if plan.cursor.is_some() { " further" } else { "" };
    let sentence = match outcome.count {
        0 if !plan.query.filter.is_empty() => html!("No{} record{} was found that meets this{}.", more, when, read),
        0 if is_partial => html!("No{} record{} with this text was found{}.", more, when, read),
        0 => html!("No{} record{} has this text.", more, when),
        count => html!("That is all{}{}: {}.", when, read, human::counted(count as i64, "record")),
    };
    html!("<p>{}{}</p>", sentence, further)
}

/// Sends new records until the page is closed.
async fn follow(cluster: &client::Cluster, query: &Query, page: &mpsc::Sender<String>) -> Result<Html, AdminError> {
    let options = ConsumerOptions { isolation: query.isolation, ..ConsumerOptions::default() };
    let mut consumer = Consumer::new(cluster.clone(), options);
    let led = query.partitions.iter().filter(|(_, leader)| leader.is_some());
    let starts = led.map(|(partition, _)| (partition.clone(), OffsetSpec::Latest)).collect();
    let failed = |error: client::consumer::ConsumeError| {
        html!("<p><span class=\"state stopped\">■ stopped</span> {}.</p>", error.to_string())
    };
    if let Err(error) = consumer.assign_at(&starts).await {
        return Ok(failed(error));
    }
    let mut selector = query.selector();
    let mut text = "<p class=\"quiet\">New records appear here.</p><ol class=\"records\">\n".to_owned();
    loop {
        if page.send(text).await.is_err() {
            return Ok(Html::default());
        }
        let records = match consumer.poll(SIGN_OF_LIFE).await {
            Ok(records) => records,
            Err(error) => return Ok(failed(error)),
        };
        let mut found = Vec::new();
        selector.select(records, Counts::default(), &mut found).await;
        let mut items = found.iter().map(record).collect::<Html>();
        if let count @ 1.. = std::mem::take(&mut selector.undecodable) {
            let count = human::counted(count as i64, "record");
            items.push(html!(
                "<li class=\"quiet\">The conditions were not checked for {} that cannot be decoded.</li>",
                count
            ));
        }
        text = items.into_text() + "\n";
    }
}
