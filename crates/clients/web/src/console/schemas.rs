//! The subjects of the schema registry, and what each version of one has changed.

use std::sync::Arc;

use http::Request;
use registry::{ApiError, Call, Client, Code, client::Stored, subject};
use schema::Format;
use serde_json::Value;
use tools_common::{
    human,
    schemas::{self, Description, Difference},
};

use super::{
    Failure, Page, action, heading,
    list::List,
    state_of,
    table::{Column, ROWS, table},
    topic,
};
use crate::{
    html,
    html::{Html, Lines, link},
    site::Visit,
    state::State,
};

/// How many versions of a subject are compared with the one before.
const COMPARED_MAX: usize = 20;

pub(super) fn client(state: &State) -> Result<Client, Failure> {
    state.registry().ok_or_else(|| {
        let needed = metadata::config::server::Anonymous { schemas: true, ..state.options.anonymous };
        Failure::Closed(format!(
            "Schemas are not available in this console. {} enables them.",
            (state.options.anonymous_setting)(needed)
        ))
    })
}

pub(super) fn failed(error: ApiError) -> Failure {
    match error.is_absent() {
        true => Failure::Missing(error.message),
        false if error.lacks_right() => Failure::Closed(error.message),
        false => Failure::Cluster(error.message.trim_end_matches('.').to_owned()),
    }
}

/// A link to a version of a subject.
pub(super) fn version(subject: &str, number: i32, text: &str) -> Html {
    let to = link("/console/schema", &[("subject", subject), ("version", &number.to_string())]);
    html!("<bdi><a href=\"{}\">{}</a></bdi>", to, text)
}

fn format(stored: &Stored) -> String {
    Format::of_key(stored.kind()).map_or_else(|| stored.kind().to_owned(), |format| format.to_string())
}

pub(super) async fn list(state: &Arc<State>, request: &Request) -> Result<Page, Failure> {
    let mut all = schemas::list(&client(state)?, "", false).await.map_err(failed)?.items;
    if all.is_empty() {
        let text = html!(
            "<h1>Schemas</h1><p>No schemas are registered. Use this console's URL as schema.registry.url, or \
             run <code>{} schema add orders-value order.avsc</code>.</p>",
            state.options.program
        );
        return Ok(Page::live("Schemas", text));
    }
    let list = List::of("/console/schemas", request);
    all.retain(|one| list.matches(one.latest.subject()));
    let (rows, around) = list.rows(all, "subject");
    let rows = rows.into_iter().map(|one| {
        let subject = one.latest.subject();
        [
            html!("<bdi><a href=\"{}\">{}</a></bdi>", link("/console/schema", &[("subject", subject)]), subject),
            html!("{}", format(&one.latest)),
            html!("{}", human::count(one.versions as i64)),
            html!("{}", one.latest.id()),
        ]
    });
    let columns = [
        (Column::Name, "Subject"),
        (Column::State, "Format"),
        (Column::Figure, "Versions"),
        (Column::Figure, "Latest ID"),
    ];
    let main = html!("<h1>Schemas</h1>{}{}{}", list.form(), table("Subjects", columns, rows), around);
    Ok(Page { title: "Schemas".to_owned(), main, is_live: false })
}

pub(super) async fn page(state: &Arc<State>, request: &Request) -> Result<Page, Failure> {
    let (client, number) = (client(state)?, Some(request.trimmed("version")).filter(|it| !it.is_empty()));
    let subject = Some(request.get("subject")).filter(|it| !it.is_empty());
    let subject = subject.ok_or_else(|| Failure::Missing("The URL does not specify a subject.".to_owned()))?;
    let described = schemas::describe(&client, subject, number.unwrap_or("latest")).await.map_err(failed)?;
    let Description { shown, mode, referrers, .. } = &described;
    let mut main = html!(
        "{}<p>{}, compatibility {}, mode {}</p>",
        heading(shown.subject(), [action(state, "/console/schema/add", &[("subject", subject)], "Add version")]),
        described.format(),
        described.level(),
        mode.as_deref().unwrap_or("unknown")
    );
    main.push(topics(state, shown.subject()).await);
    main.push(html!("<h2>Versions</h2>{}", versions(&client, &described).await));
    main.push(html!("<h2>Version {}, ID {}</h2>", shown.version(), shown.id()));
    let named = |(subject, number): &(String, i32)| version(subject, *number, &format!("{subject}, version {number}"));
    let references = shown.references().map(|(_, place)| place).collect::<Vec<_>>();
    for (title, places) in [("References", &references), ("Referenced by", referrers)] {
        let links = places.iter().take(ROWS).map(|place| html!("<li>{}</li>", named(place))).collect::<Html>();
        let more = if places.len() > ROWS { html!("<li>{} more</li>", places.len() - ROWS) } else { Html::default() };
        main.extend((!places.is_empty()).then(|| html!("<p>{}:</p><ul>{}{}</ul>", title, links, more)));
    }
    if let Err(why) = &described.schema {
        main.push(html!(
            "<p>{} Milena serves this schema but cannot parse it: {}.</p>",
            state_of("risk", "▲ not parsed"),
            why
        ));
    }
    main.push(html!("<pre class=\"schema\"><code>{}</code></pre>", Lines(&described.text())));
    Ok(Page { title: shown.subject().to_owned(), main, is_live: false })
}

/// The topic whose keys or values have this subject by default.
async fn topics(state: &State, subject: &str) -> Html {
    let Some(name) = subject::topic_of(subject) else { return Html::default() };
    let found = async { state.admin().await?.topics(Some(&[name])).await }.await;
    if !found.is_ok_and(|found| found.iter().any(|one| one.error.is_none())) {
        return Html::default();
    }
    let part = if subject.ends_with("-key") { "keys" } else { "values" };
    let records = link("/console/records", &[("topics", name)]);
    html!("<p>Used for the {} of topic {} · <a href=\"{}\">Newest records</a></p>", part, topic(name), records)
}

/// The newest first, each with what it has changed.
async fn versions(client: &Client, described: &Description) -> Html {
    let (all, mut rows) = (&described.versions, Vec::new());
    for (at, (one, is_deleted)) in all.iter().enumerate().rev().take(ROWS) {
        let before = all[..at].iter().rfind(|(_, is_gone)| *is_deleted || !is_gone).map(|(before, _)| before);
        let changes = match before {
            None => html!("<span class=\"quiet\">initial version</span>"),
            Some(_) if rows.len() >= COMPARED_MAX && one != &described.shown => Html::default(),
            Some(before) => match (client.parse(before).await, client.parse(one).await) {
                (Ok(old), Ok(new)) => changes(&schemas::differences(&old, &new, described.policy()).items),
                _ => state_of("risk", "? cannot be compared"),
            },
        };
        let name = format!("version {}{}", one.version(), if *is_deleted { ", deleted" } else { "" });
        rows.push([version(one.subject(), one.version(), &name), html!("ID {}", one.id()), changes]);
    }
    let rest =
        (all.len() > ROWS).then(|| html!("<p class=\"quiet\">Showing the newest {} of {}.</p>", ROWS, all.len()));
    let columns = [(Column::Name, "Version"), (Column::State, "ID"), (Column::Name, "Changes")];
    html!("{}{}", table("Versions", columns, rows), rest.unwrap_or_default())
}

fn changes(all: &[Difference]) -> Html {
    if all.is_empty() {
        return html!(
            "{} <span class=\"quiet\">no changes that affect consumers</span>",
            state_of("well", "● compatible")
        );
    }
    let line = |one: &Difference| {
        let (class, sign) =
            if one.backward.is_some() || one.forward.is_some() { ("risk", "▲") } else { ("well", "●") };
        html!("<li>{} <bdi>{}</bdi></li>", state_of(class, &format!("{sign} {}", one.effect())), one.what)
    };
    html!("<ul class=\"changes\">{}</ul>", all.iter().map(line).collect::<Html>())
}

/// Links to the subjects of a topic's keys and values, if it has any.
pub(super) async fn of_topic(state: &State, name: &str) -> Html {
    let mut links = Html::default();
    for (subject, part) in [(subject::of_topic(name, true), "keys"), (subject::of_topic(name, false), "values")] {
        let Some(client) = state.registry() else { break };
        match client.version(&subject, "latest", false).await {
            Ok(latest) => links.push(version(&subject, latest.version(), &format!("Schema for {part}"))),
            Err(error) if error.is_absent() => {}
            Err(_) => break,
        }
    }
    if links == Html::default() { links } else { html!("<p class=\"actions\">{}</p>", links) }
}

/// Why a visit may change no schema, if that is so.
pub(super) fn why_no_changes(visit: &Visit) -> Option<String> {
    let options = &visit.site.options;
    let needed = metadata::config::server::Anonymous { schemas: true, schema_changes: true, ..options.anonymous };
    match options.is_readonly {
        true => visit.why_no_changes(),
        false => (!visit.open.schema_changes)
            .then(|| format!("Schemas cannot be changed here. {}", options.how_to_open(needed))),
    }
}

/// Registers a schema unless the subject has it, and returns its id.
pub(crate) async fn register(visit: &Visit, subject: &str, schema: &Value) -> Result<i32, ApiError> {
    let Visit { state, identity, .. } = visit;
    if let Some(client) = state.registry()
        && let Ok(known) = client.call("POST", (&["subjects", subject], &[]), Some(schema)).await
    {
        return Ok(Stored(known).id());
    }
    if let Some(why) = why_no_changes(visit) {
        return Err(Code::FORBIDDEN.because(why));
    }
    let Some(caller) = state.options.caller(identity) else {
        // The user writes to `_schemas` directly, so the brokers decide.
        let own = state.own_registry().ok_or_else(|| Code::UNREACHABLE.because("The console has no credentials."))?;
        return Ok(Stored(own.call("POST", (&["subjects", subject, "versions"], &[]), Some(schema)).await?).id());
    };
    let (path, body) = (format!("/subjects/{}/versions", http::encoded(subject)), schema.to_string().into_bytes());
    let call = Call { method: "POST".to_owned(), path, query: Vec::new(), body, takes_new_fields: false };
    Ok(Stored(serde_json::from_str(&state.options.registry.call(call, &caller).await?).unwrap_or_default()).id())
}
