//! The rebalance history as older releases exchange it, in the `error_message` of a described group. Frozen.
//!
//! Each line holds the epoch, the start time, the duration or `-`, and the reason, separated by tabs.

use crate::{
    group_status::{Cause, Rebalance},
    types::Timestamp,
};

/// What follows the member's name in older releases, by cause code.
const CAUSES: [&str; 9] = [
    " joined",
    " joined again",
    " subscribed to other topics",
    " left",
    " sent no heartbeat in time",
    " did not follow a rebalance in time",
    "topics changed",
    "settings of the group changed",
    "partitions are ready to be read",
];

/// The history for an older CLI, which prints the reason without interpreting it.
#[must_use]
pub fn encode_rebalances(rebalances: &[Rebalance]) -> String {
    let line = |rebalance: &Rebalance| {
        let took = rebalance.took_ms.map_or_else(|| "-".to_owned(), |ms| ms.to_string());
        format!("{}\t{}\t{took}\t{}\n", rebalance.epoch, rebalance.began.0, encode_reason(rebalance))
    };
    rebalances.iter().map(line).collect()
}

fn encode_reason(rebalance: &Rebalance) -> String {
    let known = rebalance.cause.as_ref().and_then(|cause| {
        let suffix = CAUSES.get(usize::from(cause.code()))?;
        Some(format!("{}{suffix}", cause.member().unwrap_or_default()))
    });
    let cause = known.unwrap_or_else(|| "unknown".to_owned());
    match (&rebalance.awaited[..], rebalance.more_awaited) {
        ([], _) => cause,
        (members, 0) => format!("{cause}; waits for {}", members.join(", ")),
        (members, more) => format!("{cause}; waits for {} and {more} more", members.join(", ")),
    }
}

/// The history from an older node. Lines in any other format are skipped.
#[must_use]
pub fn decode_rebalances(text: &str) -> Vec<Rebalance> {
    text.lines().filter_map(decode_line).collect()
}

fn decode_line(line: &str) -> Option<Rebalance> {
    let mut fields = line.splitn(4, '\t');
    let (epoch, began, took, reason) = (fields.next()?, fields.next()?, fields.next()?, fields.next()?);
    let (cause, awaited) = reason.split_once("; waits for ").unwrap_or((reason, ""));
    let more = awaited.strip_suffix(" more").and_then(|rest| rest.rsplit_once(" and "));
    let more = more.and_then(|(names, count)| Some((names, count.parse().ok()?)));
    let (awaited, more_awaited) = more.unwrap_or((awaited, 0));
    Some(Rebalance {
        epoch: epoch.parse().ok()?,
        began: Timestamp(began.parse().ok()?),
        took_ms: took.parse().ok(),
        cause: (0..).zip(CAUSES).find_map(|(code, suffix)| Cause::from_code(code, cause.strip_suffix(suffix)?)),
        awaited: awaited.split_terminator(", ").map(str::to_owned).collect(),
        more_awaited,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group_status::DescribedRebalance;

    #[test]
    fn every_released_line_survives_the_typed_form() {
        for (code, suffix) in (0..).zip(CAUSES) {
            let member = if suffix.starts_with(' ') { "app-1a2b" } else { "" };
            for (took, awaited) in [("5", ""), ("-", "; waits for a"), ("-", "; waits for a, b, c and 2 more")] {
                let line = format!("7\t1000\t{took}\t{member}{suffix}{awaited}\n");
                let decoded = decode_rebalances(&line).remove(0);
                assert_eq!(decoded.cause.as_ref().map(Cause::code), Some(code));
                assert_eq!(encode_rebalances(&[Rebalance::from(&DescribedRebalance::from(decoded))]), line);
            }
        }
        assert_eq!(decode_rebalances("Group g not found."), []);
    }
}
