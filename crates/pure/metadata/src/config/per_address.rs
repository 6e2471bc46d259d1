//! `max.connections.per.ip.overrides`: limits for single addresses, such as `10.0.0.1:200,::1:0`.
//!
//! Apache Kafka also takes host names, and looks them up at its start. Milena knows only `localhost`.
//!
//! Source: Kafka `ConnectionQuotas`, `Csv.parseCsvMap`.

use std::net::{IpAddr, Ipv4Addr};

/// The name of the config.
pub const OVERRIDES: &str = "max.connections.per.ip.overrides";

/// The address and the limit of each entry, as far as they can be read.
fn entries(text: &str) -> impl DoubleEndedIterator<Item = (Option<IpAddr>, Option<usize>)> {
    text.split(',').filter(|entry| !entry.trim().is_empty()).map(|entry| {
        let (host, limit) = entry.rsplit_once(':').unwrap_or_default();
        let address = match host.trim() {
            "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
            host => host.parse::<IpAddr>().ok().map(|address| address.to_canonical()),
        };
        (address, limit.trim().parse::<i32>().ok().map(|limit| usize::try_from(limit).unwrap_or(0)))
    })
}

/// The limit that `text` sets for an address. Of several, the last one counts.
#[must_use]
pub fn limit(text: &str, address: IpAddr) -> Option<usize> {
    entries(text).rev().find_map(|(own, limit)| limit.filter(|_| own == Some(address)))
}

/// The limits of the entries that have no effect; `None` for one that has no number.
pub(super) fn without_effect(text: &str) -> Vec<Option<usize>> {
    entries(text).filter(|(address, limit)| address.is_none() || limit.is_none()).map(|(_, limit)| limit).collect()
}
