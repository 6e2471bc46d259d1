//! Generates docs/reference/protocol.md: the versions of Kafka's APIs and records, and those that Milena serves.

use std::fmt::Write as _;

use protocol::{
    api::ApiKey,
    registry::{self, MessageKind},
    schema::Versions,
};
use server_common::is_served;

use super::list;

const TOP: &str = "\
# Kafka protocol support

This page lists the Kafka API versions and stored record types that Milena supports. To see the fields of each message,
run `milena wire list --schema`.

## APIs

*Versions* are those of Apache Kafka 4.4. *Broker* and *Controller* are the versions that Milena serves on each type of
listener. Any other request closes the connection, as in Kafka.

Milena serves the *Unstable* versions only if `unstable.api.versions.enable` is set.

| Key | API | Versions | Unstable | Flexible | Listeners in Kafka | Broker | Controller |
|---:|---|---|---|---|---|---|---|
";

const RECORDS: &str = "
## Stored records and embedded messages

| Message | Kind | Key | Versions | Flexible |
|---|---|---:|---|---|
";

/// The page.
fn page() -> String {
    let mut page = String::from(TOP);
    for entry in registry::all().filter(|entry| entry.kind == MessageKind::Request) {
        let (schema, stable) = (entry.schema, list::stable(&entry));
        let unstable = Versions { min: schema.versions.min.max(schema.stable_max + 1), max: schema.versions.max };
        let unstable = Some(unstable).filter(|versions| versions.min <= versions.max);
        let served = |is_controller| stable.filter(|_| is_served(ApiKey(schema.key), is_controller));
        let cells = [stable, unstable, list::flexible(&entry)].map(or_nothing);
        let [broker, controller] = [served(false), served(true)].map(or_nothing);
        let (name, listeners) = (schema.name.trim_end_matches("Request"), list::listeners(&entry).join(", "));
        line(
            &mut page,
            &[&schema.key.to_string(), name, &cells[0], &cells[1], &cells[2], &listeners, &broker, &controller],
        );
    }
    page.push_str(RECORDS);
    for entry in registry::all() {
        if !matches!(entry.kind, MessageKind::Request | MessageKind::Response) {
            let key = list::key(&entry).map(|key| key.to_string()).unwrap_or_default();
            let flexible = or_nothing(list::flexible(&entry));
            let versions = entry.schema.versions.to_string();
            line(&mut page, &[entry.schema.name, entry.kind.name(), &key, &versions, &flexible]);
        }
    }
    page
}

fn or_nothing(versions: Option<Versions>) -> String {
    versions.map(|versions| versions.to_string()).unwrap_or_default()
}

/// A row of a table; an empty cell is a single space.
fn line(page: &mut String, cells: &[&str]) {
    for cell in cells {
        let gap = if cell.is_empty() { "" } else { " " };
        write!(page, "|{gap}{cell} ").expect("a String takes everything");
    }
    page.push_str("|\n");
}

#[test]
fn protocol_page() {
    crate::reference::page::check("protocol", "crates/pure/wire and crates/node/server-common/src/request.rs", &page());
}
