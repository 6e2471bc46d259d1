//! Lists that Kafka's protocol has no place for. A broker shows them as read-only configs, and only to clients that ask
//! for them by name.
//!
//! The first entry of a list has the number of its rows. Each row follows as another entry with the same name, because
//! a string has at most 32,767 bytes. Tabs separate its fields.

use std::cell::OnceCell;

use metadata::{
    config::{describe, value::Address},
    image::quotas::{CLIENT_ID, IP, USER},
};
use protocol::types::Now;

use crate::{metrics::Client, node::Node, quotas::Usage};

/// Each client: its number of connections, principal, host, listener, client id, and the name and version of its
/// software.
const CONNECTIONS: &str = "milena.connections";
/// Each listener of a registered controller: its `node.id`, and `NAME://HOST:PORT`.
const CONTROLLERS: &str = "milena.controllers";

/// Each meter of a quota that was used in the last minute, those that wait most first: the key of the quota, its limit,
/// the rate, and the share of the time spent waiting. The user, client id and address of the meter follow, then those
/// of the quota. Each of these is empty if that part is missing, `*` for a default, or `=` and the name.
const QUOTAS: &str = "milena.quotas";

/// An answer has no more rows of one list.
const ROWS_MAX: usize = 5000;
/// A principal from a certificate can be long.
const FIELD_LEN_MAX: usize = 1000;

/// The lists of one request. Each is made once, however often the request names it.
#[derive(Default)]
pub(super) struct Listings {
    connections: OnceCell<Vec<String>>,
    controllers: OnceCell<Vec<String>>,
    quotas: OnceCell<Vec<String>>,
}

impl Listings {
    /// The entries of the lists whose names `is_named` accepts.
    pub(super) fn entries(&self, node: &Node, now: Now, is_named: impl Fn(&str) -> bool) -> Vec<describe::Entry> {
        let mut entries = Vec::new();
        if is_named(CONNECTIONS) {
            add(&mut entries, CONNECTIONS, self.connections.get_or_init(|| connections(node)));
        }
        if is_named(CONTROLLERS) {
            add(&mut entries, CONTROLLERS, self.controllers.get_or_init(|| controllers(node)));
        }
        if is_named(QUOTAS) {
            add(&mut entries, QUOTAS, self.quotas.get_or_init(|| quotas(node, now)));
        }
        entries
    }
}

fn add(entries: &mut Vec<describe::Entry>, name: &str, rows: &[String]) {
    let values = std::iter::once(rows.len().to_string()).chain(rows.iter().take(ROWS_MAX).cloned());
    entries.extend(values.map(|value| describe::Entry {
        name: name.to_owned(),
        value: Some(value),
        source: describe::Source::Default,
        is_sensitive: false,
        is_read_only: true,
        synonyms: Vec::new(),
        kind_code: 0,
        doc: None,
    }));
}

fn field(text: &str) -> String {
    text.chars().take(FIELD_LEN_MAX).collect::<String>().replace('\t', r"\t")
}

fn quotas(node: &Node, now: Now) -> Vec<String> {
    let part = |part: Option<Option<&str>>| match part {
        None => String::new(),
        Some(None) => "*".to_owned(),
        Some(Some(name)) => format!("={}", field(name)),
    };
    let row = |Usage { key, entity, limit, rate, waiting, .. }: Usage| {
        let own = [key.user, key.client_id, key.address].map(|name| part(name.as_deref().map(Some))).join("\t");
        let of_quota = [USER, CLIENT_ID, IP].map(|of| part(entity.part(of))).join("\t");
        format!("{}\t{limit}\t{rate}\t{waiting}\t{own}\t{of_quota}", key.of.key())
    };
    node.quotas.usage(now.mono).into_iter().map(row).collect()
}

/// Those with the most connections come first, so that a list that is cut has them.
fn connections(node: &Node) -> Vec<String> {
    let mut counted = node.metrics.connections.counted().into_iter().collect::<Vec<_>>();
    counted.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let row = |(client, count): (Client, u64)| {
        let [id, software, version] = client.names.each_ref().map(|name| field(name));
        let (principal, host, listener) = (field(&client.principal.to_string()), client.host, &client.listener);
        format!("{count}\t{principal}\t{host}\t{listener}\t{id}\t{software}\t{version}")
    };
    counted.into_iter().map(row).collect()
}

fn controllers(node: &Node) -> Vec<String> {
    let (image, mut rows) = (node.image(), Vec::new());
    for controller in image.cluster.controllers.values() {
        for listener in &controller.listeners {
            let address = Address { host: listener.host.clone(), port: listener.port };
            rows.push(format!("{}\t{}://{address}", controller.id, listener.name));
        }
    }
    rows
}
