//! The text for problems of groups and transactions.

use client::escape::{for_shell, operands};
use protocol::{sorted::SortedSet, types::TopicPartition};
use tools_common::human;

use super::{partitions, topics_of, verb};
use crate::{
    Arrivals, LostRecords, Part, Sentence, Uncommitted,
    beyond_end::BeyondEnd,
    problems::clients::{ClientProblem, ClientRemedy, Consumers},
    sentence::say,
};

/// The most topics for which a remedy spells out a command.
const RESETS_MAX: usize = 5;

/// What is wrong, and why.
pub(super) fn describe(problem: &ClientProblem) -> (Sentence, Sentence) {
    match problem {
        ClientProblem::TransactionOpen { id, producer_id, age_ms, blocked_groups, .. } => {
            let mut what =
                say!["transaction ", Part::Name(id.clone()), " has been open for ", human::duration(*age_ms)];
            what.add(match blocked_groups.is_empty() {
                true => say!["consumers with read_committed are blocked"],
                false => say!["blocked groups: ", Part::Groups(blocked_groups.clone())],
            });
            (what, say![format!("producer {producer_id} has not committed or aborted it")])
        }
        ClientProblem::Lagging { groups, consumers, overdue_ms } => lagging(groups, *consumers, *overdue_ms),
        ClientProblem::NoCommits { groups, arrivals, overdue_ms } => no_commits(groups, *arrivals, *overdue_ms),
        ClientProblem::DeletedUnread { groups, .. } => {
            let is_one = matches!(&groups[..], [LostRecords { records: 1, .. }]);
            let (were, them) = if is_one { ("was", "it") } else { ("were", "them") };
            let what = lost_records(groups, &format!(" {were} deleted before "), &format!(" consumed {them}"));
            (what, say!["retention or a trim moved the log start offset past the committed offset"])
        }
        ClientProblem::DeliveryLimitReached(groups) => (
            lost_records(groups, " will not be delivered again in share ", ""),
            say!["they reached the delivery limit, or were rejected and did not reach the group's dead-letter topic"],
        ),
        ClientProblem::OffsetsBeyondEnd(all) => beyond_end(all),
        ClientProblem::Abandoned(ids) => (
            say![human::counted(ids.len() as i64, "group"), verb(ids, " has", " have"), " lag but no members"],
            say![verb(ids, "its", "their"), " consumers are stopped or no longer exist: ", Part::Groups(ids.clone())],
        ),
        ClientProblem::WithoutMembers(ids) => (
            groups_in("", ids.iter(), verb(ids, " has lag and may have stopped", " have lag and may have stopped")),
            say!["the consumers are either stopped or use assign() without joining the group, as Flink does"],
        ),
    }
}

pub(super) fn advise(remedy: &ClientRemedy) -> Sentence {
    let text = match remedy {
        ClientRemedy::TerminateTransaction { id } => {
            format!(
                "if the producer is no longer running, abort the transaction: `milena transaction terminate {}`",
                operands(&[id])
            )
        }
        ClientRemedy::CheckMembers { group } => format!(
            "restart any stuck consumer, make sure that offsets are being committed, or add consumers. {} shows each \
             consumer's partitions and lag",
            describe_command(group)
        ),
        ClientRemedy::CheckStandaloneConsumer { group } => format!(
            "check the application for errors and backpressure, or increase its parallelism. {} shows the lag and the \
             last commit",
            describe_command(group)
        ),
        ClientRemedy::StartTableWriter { group } => format!(
            "start the table writer, or check its log. If the table is no longer needed: `milena group delete {}`",
            operands(&[group])
        ),
        ClientRemedy::ResetUncommitted { group, has_others } if group.arrivals == Arrivals::Unknown => {
            return say!["no action is needed if the group uses auto.offset.reset=latest to skip these records"]
                .then(reset_uncommitted(group, *has_others));
        }
        ClientRemedy::ResetUncommitted { group, has_others } => reset_uncommitted(group, *has_others),
        ClientRemedy::AwaitFirstRecord { group } => format!(
            "no action is needed if the group should only consume new records. Otherwise, check the consumers that {} \
             lists",
            describe_command(group)
        ),
        ClientRemedy::ExtendRetention => {
            return say![
                "keep the consumers running: they skip the deleted records, and their next commit clears this problem. \
                 Increase retention.ms to give them more time"
            ];
        }
        ClientRemedy::InspectDroppedRecords { group } => format!(
            "check the consumers for processing errors. {} lists the partitions, and their leaders log the offsets and \
             the cause. If processing is only slow, increase the group's share.record.lock.duration.ms",
            describe_command(group)
        ),
        ClientRemedy::ResetBeyondEnd { first, others } => {
            let mut advice = say![format!("stop the consumers and run `{}`", first.command())];
            advice.add(say![first.effect()]);
            if *others > 0 {
                let others = human::counted(*others as i64, "other offset");
                advice.add(say![format!("do the same for {others}, which `milena group describe` shows")]);
            }
            return advice;
        }
        ClientRemedy::StartOrDelete { groups } => match &groups[..] {
            [one] => format!("start the consumers, or delete the group: `milena group delete {}`", operands(&[one])),
            _ => "start the consumers, or delete the groups that you do not need: `milena group delete GROUP`".into(),
        },
        ClientRemedy::WatchOffsets { group } => format!(
            "check with {} whether the committed offsets advance. If they do not, start the consumers",
            describe_command(group)
        ),
    };
    say![text]
}

fn describe_command(group: &str) -> String {
    format!("`milena group describe {}`", operands(&[group]))
}

/// Such as `10 minutes`.
fn overdue(ms: i64) -> String {
    match (ms / 60_000, ms % 60_000) {
        (minutes @ 1..120, 0) => human::counted(minutes, "minute"),
        _ => human::duration(ms.unsigned_abs()),
    }
}

/// Such as `groups a and b`, between other words.
fn groups_in<'a>(before: &str, ids: impl Iterator<Item = &'a String>, after: &str) -> Sentence {
    let ids = ids.cloned().collect::<Vec<_>>();
    say![format!("{before}{}", verb(&ids, "group ", "groups ")), Part::Groups(ids), after]
}

fn lagging(groups: &[String], consumers: Consumers, overdue_ms: i64) -> (Sentence, Sentence) {
    let why = match consumers {
        Consumers::RebalancingMembers => "the consumers are paused by a rebalance that has not completed",
        Consumers::StableMembers => "the consumers are too slow, or one of them is stuck or not committing offsets",
        Consumers::Standalone => "a consumer that uses assign() has committed recently, but is not keeping up",
        Consumers::TableWriter => "the table writer is stopped, failing, or still backfilling",
    };
    let before = if consumers == Consumers::TableWriter { verb(groups, "the table of ", "the tables of ") } else { "" };
    let behind = format!(" {} more than {} behind", verb(groups, "is", "are"), overdue(overdue_ms));
    (groups_in(before, groups.iter(), &behind), say![why])
}

fn no_commits(groups: &[Uncommitted], arrivals: Arrivals, overdue_ms: i64) -> (Sentence, Sentence) {
    let has = verb(groups, " has no committed offsets for ", " have no committed offsets for ");
    let mut what = groups_in("", groups.iter().map(|group| &group.id), has);
    let topics = topics_of(groups.iter().flat_map(|group| &group.partitions).map(|name| name.topic.as_str()));
    // Several groups may read the same partitions, so a sum would count them twice.
    what.0.extend(match groups {
        [one] => {
            let (hold, records) = (verb(&one.partitions, "contains", "contain"), human::counted(one.records, "record"));
            say![partitions(one.partitions.len()), " of ", topics, format!(", which {hold} {records}")].0
        }
        _ => say!["partitions of ", topics].0,
    });
    let why = match arrivals {
        Arrivals::BeforeAssignment => {
            say!["the old records predate the group's assignment, so this is expected with auto.offset.reset=latest"]
        }
        Arrivals::Unknown | Arrivals::SinceAssignment => say![format!(
            "the first record is more than {} old. A consumer is stuck on it, is not committing offsets, or started at \
             a later offset",
            overdue(overdue_ms)
        )],
    };
    (what, why)
}

fn reset_uncommitted(group: &Uncommitted, has_others: bool) -> String {
    let id = operands(&[&group.id]);
    // A reset of a whole topic would also rewind the partitions that have a commit.
    let reset = |of_topic: &[TopicPartition]| {
        let topic = for_shell(&of_topic[0].topic);
        let indexes = of_topic.iter().map(|name| format!(" -p {}", name.partition)).collect::<String>();
        format!("`milena group reset-offsets --topic={topic}{indexes} --to-earliest --execute {id}`")
    };
    let mut by_topic = group.all_partitions.chunk_by(|one, other| one.topic == other.topic).collect::<Vec<_>>();
    by_topic.sort_by_key(|of_topic| !group.partitions.iter().any(|late| late.topic == of_topic[0].topic));
    let mut resets = by_topic.iter().take(RESETS_MAX).map(|of_topic| reset(of_topic)).collect::<Vec<_>>();
    if by_topic.len() > RESETS_MAX || has_others {
        resets.push(
            "the same for every other partition that had no committed offset in `milena group describe` while they \
             were running"
                .to_owned(),
        );
    }
    let resets = resets.join(" and ");
    format!(
        "`milena group describe {id}` shows the assignments of running consumers. Without a committed offset, a \
         consumer that restarts may skip these records. If the group needs them, stop its consumers, run {resets}, and \
         start them again"
    )
}

/// Such as `3 records of orders`, followed by the groups between `before` and `after`.
fn lost_records(groups: &[LostRecords], before: &str, after: &str) -> Sentence {
    let count = match groups {
        [one] => human::counted(one.records, "record"),
        _ => "records".to_owned(),
    };
    let topics = topics_of(groups.iter().flat_map(|group| &group.partitions).map(|name| name.topic.as_str()));
    let mut what = say![count, " of ", topics];
    what.0.extend(groups_in(before, groups.iter().map(|group| &group.id), after).0);
    what
}

fn beyond_end(all: &[BeyondEnd]) -> (Sentence, Sentence) {
    let ids = all.iter().map(|one| &one.group).collect::<SortedSet<_>>();
    let mut what = groups_in("", ids.iter().copied(), " may skip new records in ");
    what.0.push(topics_of(all.iter().map(|one| one.partition.topic.as_str())));
    let cause = say!["this happens when a log is truncated, for example by an unclean leader election"];
    let Some(first) = all.first() else { return (what, cause) };
    let mut why = say![
        "the committed offset of ",
        Part::Groups(vec![first.group.clone()]),
        format!(" in {} is {}, but the log end offset is {}", first.partition, first.offset, first.end)
    ];
    why.add(cause);
    (what, why)
}
