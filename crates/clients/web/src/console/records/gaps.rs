//! Says what a search has not seen.

use http::Request;
use protocol::{sorted::SortedMap, types::TopicPartition};
use tools_common::human;

use super::plan::link_but;
use crate::{
    console::{state_of, topic},
    html,
    html::Html,
    search::Gaps,
};

/// How many topics a paragraph names. JSON has all.
const TOPICS_MAX: usize = 20;

/// A paragraph for each reason.
pub(super) fn of(gaps: &Gaps, request: &Request) -> Html {
    let mut by_reason = SortedMap::<&str, Vec<&TopicPartition>>::new();
    gaps.left_out.iter().for_each(|(partition, reason)| by_reason.entry(reason.as_str()).or_default().push(partition));
    let left_out = by_reason.into_iter().map(|(reason, partitions)| {
        html!("<p>{} In {}: {}.</p>", state_of("risk", "▲ skipped"), names(&partitions), reason)
    });
    let mut text = left_out.collect::<Html>();
    let held = gaps.open_transactions.keys().collect::<Vec<_>>();
    if let Some((_, offset)) = gaps.open_transactions.first_key_value() {
        let at = if held.len() == 1 { format!(", at offset {}", human::count(offset.0)) } else { String::new() };
        text.push(html!(
            "<p>{} A transaction is open in {}{}. Records from that point on were not read. \
             <a href=\"{}\">Include open and aborted transactions</a></p>",
            state_of("risk", "▲ skipped"),
            names(&held),
            at,
            link_but(request, &[("all", "1")])
        ));
    }
    if gaps.undecodable > 0 {
        text.push(html!(
            "<p>{} The filter was not applied to {} that could not be decoded. <a href=\"{}\">Show all records</a></p>",
            state_of("risk", "▲ skipped"),
            human::counted(gaps.undecodable as i64, "record"),
            link_but(request, &[("where", "")])
        ));
    }
    text
}

/// Such as `partitions 0-2,5 of orders, partition 1 of clicks`.
fn names(partitions: &[&TopicPartition]) -> Html {
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).collect::<Vec<_>>();
    let mut text = Html::default();
    for (i, own) in topics.iter().take(TOPICS_MAX).enumerate() {
        let numbers = human::ranges(&own.iter().map(|one| one.partition).collect::<Vec<_>>());
        let (comma, s) = (if i == 0 { "" } else { ", " }, if own.len() == 1 { "" } else { "s" });
        text.push(html!("{}partition{} {} of {}", comma, s, numbers, topic(&own[0].topic)));
    }
    if topics.len() > TOPICS_MAX {
        text.push(html!(", and in {}", human::counted((topics.len() - TOPICS_MAX) as i64, "more topic")));
    }
    text
}
