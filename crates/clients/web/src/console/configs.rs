//! The configs of a broker, topic or group, and where each value comes from.

use std::sync::Arc;

use client::admin::{ConfigEntry, ConfigSource, ResourceType};
use http::Request;
use tools::config::{self, Selection};
use tools_common::config_units;

use super::{
    Failure, Page, action, heading,
    table::{Column, empty, table},
    tabs, topics, with_code,
};
use crate::{
    html,
    html::{Html, link},
    state::State,
};

pub(super) async fn page(of: &Arc<State>, request: &Request) -> Result<Page, Failure> {
    let (cached, admin) = (of.snapshot().await?, of.admin().await?);
    let (kind, what) = match request.get("kind") {
        "topic" => (ResourceType::Topic, "topic"),
        "group" => (ResourceType::Group, "group"),
        _ => (ResourceType::Broker, "broker"),
    };
    let first = cached.report.snapshot.cluster.nodes.iter().find(|node| !node.fenced).map(|node| node.id.0.to_string());
    let name = match request.get("name") {
        "" => first.unwrap_or_default(),
        name => name.to_owned(),
    };
    let filter = request.trimmed("q");
    let all = Selection { defaults: true, documentation: true, ..Selection::default() };
    let resource = config::resource(kind, &name).map_err(|why| Failure::Missing(format!("{why}.")))?;
    let entries = config::describe(&admin, resource, all).await?.entries;
    let mut shown = entries.iter().filter(|entry| entry.name.contains(filter)).collect::<Vec<_>>();
    // Values that were set come first.
    shown.sort_by_key(|entry| (entry.source == ConfigSource::Default, &entry.name));
    let ids = cached.report.snapshot.cluster.nodes.iter().map(|node| node.id.0.to_string());
    let title_of = |id: &str| if id == "default" { "All brokers".to_owned() } else { format!("Broker {id}") };
    let brokers = ids.chain(["default".to_owned()]).map(|id| (title_of(&id), id)).collect::<Vec<_>>();
    let brokers =
        brokers.iter().map(|(title, id)| (link("/console/configs", &[("name", id), ("q", filter)]), &**title));
    let tabs = match kind {
        ResourceType::Topic => topics::tabs(&name, "Configs"),
        ResourceType::Broker => tabs("Brokers", &title_of(&name), brokers),
        _ => tabs("Brokers", "", brokers),
    };
    let title = match (what, &*name) {
        ("broker", "default") => "Configs for all brokers".to_owned(),
        _ => format!("Configs for {what} {name}"),
    };
    let main = html!(
        "{}{}<form class=\"filter\" action=\"/console/configs\"><label for=\"q\">Filter by name</label>\
         <input id=\"q\" name=\"q\" value=\"{}\" placeholder=\"Filter by name\">\
         <input type=\"hidden\" name=\"kind\" value=\"{}\">\
         <input type=\"hidden\" name=\"name\" value=\"{}\"><button>Filter</button></form>{}",
        heading(&title, [action(of, "/console/configs/change", &[("kind", what), ("name", &name)], "Edit configs")]),
        tabs,
        filter,
        what,
        name,
        if shown.is_empty() { empty("No matching configs.") } else { table_of(&shown) },
    );
    Ok(Page::still(title, main))
}

/// Configs with their values, and what they mean if the cluster was asked for that.
pub(super) fn table_of(entries: &[&ConfigEntry]) -> Html {
    let rows = entries.iter().map(|entry| {
        let value = match &entry.value {
            _ if entry.sensitive => html!("<span class=\"quiet\">hidden</span>"),
            Some(value) if let Some(text) = config_units::readable(&entry.name, value) => {
                html!("<code>{}</code> <span class=\"quiet\">({})</span>", value, text)
            }
            Some(value) if !value.is_empty() => html!("<code>{}</code>", value),
            _ => html!("<span class=\"quiet\">not set</span>"),
        };
        let about = html!(" <span class=\"about quiet\">{}</span>", with_code(&summary(&entry.documentation)));
        [html!("{}{}", entry.name, about), value, html!("{}", entry.source.name())]
    });
    table("Configs", [(Column::Name, "Config"), (Column::Long, "Value"), (Column::Fact, "Source")], rows)
}

/// The first sentences of a config's documentation. Apache Kafka's is HTML, and may fill a page.
fn summary(documentation: &str) -> String {
    const LENGTH: usize = 200;
    let text = documentation.replace("<code>", "`").replace("</code>", "`");
    let mut pieces = text.split('<');
    let mut plain = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let is_tag = |tag: &str| {
            let name = tag.trim_matches('/').split(' ').next().unwrap_or_default();
            ["p", "br", "a", "b", "i", "em", "ul", "li"].contains(&name)
        };
        match piece.split_once('>') {
            Some((tag, rest)) if is_tag(tag) => plain += &format!(" {rest}"),
            _ => plain += &format!("<{piece}"),
        }
    }
    let mut sentences = plain.split_inclusive(". ");
    let mut summary = sentences.next().unwrap_or_default().to_owned();
    for sentence in sentences {
        if summary.len() + sentence.len() > LENGTH {
            return summary + "…";
        }
        summary += sentence;
    }
    summary
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_has_whole_sentences_and_no_tags() {
        assert_eq!(summary("<p>Set <code>a.b</code> to <name> if 1 < 2.</p>").trim(), "Set `a.b` to <name> if 1 < 2.");
        assert_eq!(summary(&format!("One. Two. {}. Four.", "x".repeat(200))), "One. Two. …");
    }
}
