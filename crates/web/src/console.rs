//! The pages: what they have in common, and which of them answers a request.

use std::{error::Error, sync::Arc};

use http::{Request, Response, Status};
use protocol::types::Timestamp;
use tools::{
    cluster::{ClusterSnapshot, Part, Sentence, Total},
    failure::{is_absent, is_denied},
    human,
};

use crate::{
    html,
    html::{Html, link},
    metrics,
    state::{CachedSnapshot, State},
};

mod brokers;
mod configs;
mod groups;
mod health;
mod json;
mod quotas;
mod records;
mod schemas;
mod table;
mod topics;
mod transactions;

/// The pages in the menu, by path and title.
const MENU: [(&str, &str); 9] = [
    ("/console", "Health"),
    ("/console/topics", "Topics"),
    ("/console/groups", "Groups"),
    ("/console/records", "Records"),
    ("/console/schemas", "Schemas"),
    ("/console/brokers", "Brokers"),
    ("/console/transactions", "Transactions"),
    ("/console/quotas", "Quotas"),
    ("/console/configs", "Configs"),
];

/// A page, before the menu is around it.
struct Page {
    title: String,
    main: Html,
    /// Whether it shows the state of the cluster, and is fetched again now and then.
    is_live: bool,
}

impl Page {
    fn live(title: impl Into<String>, main: Html) -> Self {
        Self { title: title.into(), main, is_live: true }
    }
}

/// Why there is no page.
enum Failure {
    /// The cluster did not answer.
    Cluster(String),
    /// There is no such thing.
    Missing(String),
    /// The ACLs do not let the user of the console see it.
    Denied(String),
    /// The operator has not opened it.
    Closed(String),
}

impl<E: Error + 'static> From<E> for Failure {
    fn from(error: E) -> Self {
        // The address of the page already says what the request was about.
        let text = tools::error::causes(&error).last().map(ToString::to_string).unwrap_or_default();
        match () {
            () if is_denied(&error) => Self::Denied(text),
            () if is_absent(&error) => Self::Missing(format!("{text}.")),
            () => Self::Cluster(text),
        }
    }
}

/// Answers a request.
pub(crate) async fn answer(state: Arc<State>, request: Request, shows_records: bool) -> Response {
    if !state.options.is_own_name(&request.host) {
        let text = "Open the console by the address of this machine, or as localhost.\n\
                    To allow another name, use `milena console --allow-host NAME`, or milena.web.hosts on a node.\n"
            .to_owned();
        return Response::text(Status::Forbidden, text);
    }
    if request.accept.contains("application/json") && !request.accept.contains("text/html") {
        return json::answer(&state, &request, shows_records).await;
    }
    let file = |kind, text| Response::new(Status::Ok, kind, text);
    let path = request.path.trim_end_matches('/');
    let page = match path {
        "" => return redirect("/console"),
        "/metrics" => return metrics::answer(&state).await,
        "/console/console.css" => return file("text/css; charset=utf-8", include_str!("console/console.css")),
        "/console/console.js" => return file("text/javascript; charset=utf-8", include_str!("console/console.js")),
        "/console/find" => return find(&state, request.get("q")).await,
        "/console/records" => return records::answer(&state, &request, shows_records).await,
        "/console" => health::page(&state).await,
        "/console/topics" => topics::list(&state, &request).await,
        "/console/topic" => topics::page(&state, request.get("name")).await,
        "/console/groups" => groups::list(&state, &request).await,
        "/console/group" => groups::page(&state, request.get("id")).await,
        "/console/schemas" => schemas::list(&state, &request).await,
        "/console/schema" => schemas::page(&state, &request).await,
        "/console/brokers" => brokers::page(&state).await,
        "/console/quotas" => quotas::page(&state).await,
        "/console/transactions" => transactions::page(&state).await,
        "/console/configs" => configs::page(&state, &request).await,
        _ => Err(Failure::Missing("There is no such page.".to_owned())),
    };
    match page {
        Ok(page) => html_page(Status::Ok, whole(path, &page)),
        Err(failure) => failed(path, failure),
    }
}

fn failed(path: &str, failure: Failure) -> Response {
    let (status, title, text) = match failure {
        Failure::Missing(text) => (Status::NotFound, "Not found", text),
        Failure::Denied(error) => {
            (Status::Forbidden, "Not authorized", format!("The ACLs do not let the console's user see this: {error}."))
        }
        Failure::Closed(text) => (Status::Forbidden, "Not shown", text),
        Failure::Cluster(error) => (Status::ServiceUnavailable, "No answer", format!("{error}.")),
    };
    let main = html!("<h1>{}</h1><p>{}</p>", title, text);
    let is_live = status == Status::ServiceUnavailable;
    html_page(status, whole(path, &Page { title: title.to_owned(), main, is_live }))
}

/// The content type of pages.
const HTML: &str = "text/html; charset=utf-8";

fn html_page(status: Status, text: String) -> Response {
    Response::new(status, HTML, text)
}

fn redirect(to: &str) -> Response {
    Response { headers: vec![("location", to.to_owned())], ..Response::text(Status::SeeOther, "") }
}

/// Goes to the topic, group or broker of that name, or else looks for the text in records.
async fn find(state: &Arc<State>, name: &str) -> Response {
    if let Ok(cached) = state.snapshot().await {
        let snapshot = &cached.report.snapshot;
        if snapshot.topics.iter().any(|topic| topic.name == name) {
            return redirect(&link("/console/topic", &[("name", name)]));
        }
        if snapshot.cluster.nodes.iter().any(|node| node.id.to_string() == name || node.host == name) {
            return redirect("/console/brokers");
        }
        if let Ok(admin) = state.admin().await
            && tools::group::exists(&admin, name).await.unwrap_or(false)
        {
            return redirect(&link("/console/group", &[("id", name)]));
        }
        if snapshot.topics.iter().any(|topic| topic.name.contains(name)) {
            return redirect(&link("/console/topics", &[("q", name)]));
        }
    }
    redirect(&link("/console/records", &[("text", name), ("topics", "*")]))
}

/// A page with its menu.
fn whole(path: &str, page: &Page) -> String {
    let Frame { before, after } = frame(path, &page.title, page.is_live);
    before + &page.main.clone().into_text() + &after
}

/// What is before and after the content of a page.
struct Frame {
    before: String,
    after: String,
}

fn frame(path: &str, title: &str, is_live: bool) -> Frame {
    let menu = MENU.iter().map(|(to, name)| {
        // The page of a topic belongs to that of all topics.
        let is_here = path == *to || to.strip_suffix('s') == Some(path);
        html!(
            "<a href=\"{}\"{}>{}</a>",
            *to,
            if is_here { html!(" aria-current=\"page\"") } else { Html::default() },
            *name
        )
    });
    let before = html!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\
         <title>{} – Milena</title><link rel=\"icon\" href=\"data:,\">\
         <link rel=\"stylesheet\" href=\"/console/console.css\">\
         <script src=\"/console/console.js\" async></script></head>\n<body{}>\
         <a class=\"skip\" href=\"#main\">Skip to the content</a>\
         <header><form action=\"/console/find\" role=\"search\"><label for=\"find\">Find</label>\
         <input id=\"find\" name=\"q\" type=\"search\" placeholder=\"topic, group, broker, text\" required>\
         <button>Find</button></form><nav aria-label=\"Pages\">{}</nav></header>\n<main id=\"main\">",
        title,
        if is_live { html!(" data-live") } else { Html::default() },
        menu.collect::<Html>(),
    );
    Frame {
        before: before.into_text(),
        after: "</main>\n<p id=\"late\" role=\"status\"></p></body></html>\n".to_owned(),
    }
}

/// A time, which the browser shows in the reader's time zone.
fn time(at: Timestamp) -> Html {
    let text = client::instant::show(at);
    let short = text.get(..16).unwrap_or(&text).replace('T', " ");
    html!("<time datetime=\"{}\">{} UTC</time>", text, short)
}

/// When a snapshot was taken.
fn taken(cached: &CachedSnapshot) -> Html {
    html!("<p class=\"quiet\">As of {}</p>", time(cached.report.snapshot.taken_at))
}

/// Says that a part of a page is not known, and why.
fn unknown(text: &str) -> Html {
    html!("<p>{} {}</p>", state_of("risk", "? not known"), text)
}

/// Says that a list has only what the user may see, where ACLs may apply.
fn only_visible(state: &State, snapshot: &ClusterSnapshot) -> Option<Html> {
    let may_hide = snapshot.is_restricted() || state.options.cluster.connect.login.is_some();
    may_hide.then(|| html!("<p class=\"quiet\">This is only what the console's user may see.</p>"))
}

/// A state: its sign and its word, in its colour.
fn state_of(kind: &str, text: &str) -> Html {
    html!("<span class=\"state {}\">{}</span>", kind, text)
}

fn topic(name: &str) -> Html {
    html!("<a href=\"{}\">{}</a>", link("/console/topic", &[("name", name)]), name)
}

fn group(id: &str) -> Html {
    html!("<bdi><a href=\"{}\">{}</a></bdi>", link("/console/group", &[("id", id)]), id)
}

/// A sentence with links to what it names. The commands in it begin with `program`.
fn sentence(sentence: &Sentence, program: &str) -> Html {
    let mut whole = Html::default();
    sentence.pieces(|part, text| {
        whole.push(match part {
            Some(Part::Name(_)) => html!("<bdi>{}</bdi>", text),
            Some(Part::Topics(_)) => topic(text),
            Some(Part::Groups(_)) => group(text),
            Some(Part::Brokers(_)) => html!("<a href=\"/console/brokers\">{}</a>", text),
            // Commands are between backticks.
            _ => client::escape::with_program(text, program)
                .split('`')
                .enumerate()
                .map(|(i, part)| match i % 2 {
                    0 => html!("{}", part),
                    _ => html!("<code>{}</code>", part),
                })
                .collect(),
        });
    });
    whole
}

/// A number that may be unknown.
fn count(number: Option<i64>) -> Html {
    html!("{}", number.map_or_else(|| "?".to_owned(), human::count))
}

/// A sum of which parts may be unknown.
fn total(sum: Option<Total>, show: fn(i64) -> String) -> Html {
    html!("{}", sum.and_then(|sum| sum.show(show)).unwrap_or_else(|| "?".to_owned()))
}

/// How long ago something was.
fn ago(ms: i64) -> String {
    human::duration(u64::try_from(ms).unwrap_or(0))
}
