//! Problems of the applications: their groups and transactions.

use client::escape::operands;
use protocol::{sorted::SortedSet, types::TopicPartition};

use super::{Kind, Problem, Severity, partitions, topics_of, verb};
use crate::{
    cluster::{ClusterSnapshot, MissedRecords, Part, Sentence, SlowGroup, Uncommitted, sentence::say},
    human,
};

pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let mut all = transactions(snapshot).collect::<Vec<_>>();
    all.extend(slow_groups(snapshot));
    all.extend(slow_tables(snapshot));
    // A member that begins at the end commits nothing in a quiet partition. That is likely if it commits in others.
    let (some, none) = snapshot.groups.uncommitted.iter().partition::<Vec<_>, _>(|group| group.commits_elsewhere);
    all.extend(uncommitted(snapshot, Severity::AtRisk, &none));
    all.extend(uncommitted(snapshot, Severity::Note, &some));
    let (reading, stopped) = snapshot.groups.missed.iter().partition::<Vec<_>, _>(|group| group.has_members);
    all.extend(missed(Severity::AtRisk, &reading));
    all.extend(missed(Severity::Note, &stopped));
    all.extend(beyond_end(snapshot));
    all.extend(abandoned_groups(snapshot));
    all
}

/// Such as `10 minutes`.
fn overdue(snapshot: &ClusterSnapshot) -> String {
    match (snapshot.overdue_ms / 60_000, snapshot.overdue_ms % 60_000) {
        (minutes @ 1..120, 0) => human::counted(minutes, "minute"),
        _ => human::duration(snapshot.overdue_ms.unsigned_abs()),
    }
}

/// Such as `groups a and b`, between other words.
fn groups_in<'a>(before: &str, ids: impl Iterator<Item = &'a String>, after: &str) -> Sentence {
    let ids = ids.cloned().collect::<Vec<_>>();
    say![format!("{before}{}", verb(&ids, "group ", "groups ")), Part::Groups(ids), after]
}

/// The groups that wait for a transaction: they are behind in its partitions.
fn waiting<'a>(snapshot: &'a ClusterSnapshot, partitions: &'a [TopicPartition]) -> impl Iterator<Item = &'a SlowGroup> {
    snapshot.groups.slow.iter().filter(|group| group.partitions.iter().any(|partition| partitions.contains(partition)))
}

fn transactions(snapshot: &ClusterSnapshot) -> impl Iterator<Item = Problem> {
    snapshot.transactions.iter().filter_map(|transaction| {
        let age = human::duration((snapshot.taken_at.0 - transaction.started?.0).unsigned_abs());
        let groups = waiting(snapshot, &transaction.partitions).map(|group| group.id.clone()).collect::<Vec<_>>();
        let mut what = say!["transaction ", Part::Name(transaction.id.clone()), " has been open for ", age];
        what.add(match groups.is_empty() {
            true => say!["consumers with read_committed get no further"],
            false => say!["groups that wait for it: ", Part::Groups(groups)],
        });
        let id = operands(&[&transaction.id]);
        Some(Problem {
            severity: Severity::AtRisk,
            kind: Kind::TransactionOpen,
            what,
            why: say![format!("its producer {} has not ended it", transaction.producer_id)],
            helps: say![format!("if the producer is gone: `milena transaction terminate {id}`")],
            since: transaction.started,
        })
    })
}

/// Groups that are behind for no reason that is a problem by itself.
fn slow_groups(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let offline = snapshot.offline();
    let has_other_cause = |group: &SlowGroup| {
        let is_open = |partition| snapshot.transactions.iter().any(|one| one.partitions.contains(partition));
        group.partitions.iter().any(|partition| offline.contains(partition) || is_open(partition))
    };
    let slow = snapshot.groups.slow.iter().filter(|group| !has_other_cause(group));
    let (stable, rebalancing) = slow.partition::<Vec<_>, _>(|group| group.state == "Stable");
    let reasons = [
        (rebalancing, "the members are not done with a rebalance, and read nothing meanwhile"),
        (stable, "the members read too slowly, or one of them has stopped reading or does not commit"),
    ];
    let some = reasons.into_iter().filter(|(groups, _)| !groups.is_empty());
    let problem = |(groups, why): (Vec<&SlowGroup>, &str)| {
        let first = operands(&[&groups[0].id]);
        let behind = format!(" {} more than {} behind", verb(&groups, "is", "are"), overdue(snapshot));
        Problem {
            severity: Severity::AtRisk,
            kind: Kind::GroupsBehind,
            what: groups_in("", groups.iter().map(|group| &group.id), &behind),
            why: say![why],
            helps: say![format!(
                "restart a member that has stopped, turn on commits where they are off, or add members. `milena \
                 group describe {first}` shows what each one reads"
            )],
            since: None,
        }
    };
    some.map(problem).collect()
}

fn slow_tables(snapshot: &ClusterSnapshot) -> Option<Problem> {
    let ids = &snapshot.groups.tables;
    let first = operands(&[ids.first()?]);
    let behind = format!(" {} more than {} behind", verb(ids, "is", "are"), overdue(snapshot));
    Some(Problem {
        severity: Severity::AtRisk,
        kind: Kind::GroupsBehind,
        what: groups_in(verb(ids, "the table of ", "the tables of "), ids.iter(), &behind),
        why: say!["its writer is stopped, fails, or is still filling it"],
        helps: say![format!(
            "start the writer of the table, or look at its log. If the table is no longer wanted: `milena group delete \
             {first}`"
        )],
        since: None,
    })
}

/// For how many topics a hint has a command.
const RESETS_MAX: usize = 5;

fn uncommitted(snapshot: &ClusterSnapshot, severity: Severity, groups: &[&Uncommitted]) -> Option<Problem> {
    let first = operands(&[&groups.first()?.id]);
    let all = || groups.iter().flat_map(|group| &group.partitions);
    let has = verb(groups, " has committed nothing in ", " have committed nothing in ");
    let mut what = groups_in("", groups.iter().map(|group| &group.id), has);
    let topics = topics_of(all().map(|partition| partition.topic.as_str()));
    // A reset of a whole topic would also move back the partitions that have a commit.
    let reset = |of_topic: &[protocol::types::TopicPartition]| {
        let (topic, indexes) =
            (client::escape::for_shell(&of_topic[0].topic), of_topic.iter().map(|it| format!(" -p {}", it.partition)));
        format!(
            "`milena group reset-offsets --topic={topic}{} --to-earliest --execute {first}`",
            indexes.collect::<String>()
        )
    };
    let mut by_topic = groups[0].all_partitions.chunk_by(|one, other| one.topic == other.topic).collect::<Vec<_>>();
    by_topic.sort_by_key(|of_topic| !groups[0].partitions.iter().any(|late| late.topic == of_topic[0].topic));
    let mut resets = by_topic.iter().take(RESETS_MAX).map(|of_topic| reset(of_topic)).collect::<Vec<_>>();
    if by_topic.len() > RESETS_MAX || groups.len() > 1 {
        resets.push(
            "the same for each other partition that had no commit in `milena group describe` before the stop"
                .to_owned(),
        );
    }
    let resets = resets.join(" and ");
    // Several groups may read the same partitions, so a sum would count them twice.
    what.0.extend(match groups {
        [one] => {
            let (hold, records) = (verb(&one.partitions, "holds", "hold"), human::counted(one.records, "record"));
            say![partitions(one.partitions.len()), " of ", topics, format!(", which {hold} {records}")].0
        }
        _ => say!["partitions of ", topics].0,
    });
    Some(Problem {
        severity,
        kind: Kind::GroupsWithoutCommits,
        what,
        why: say![format!(
            "the first record is more than {} old. A member is stuck on it, does not commit, or began behind it",
            overdue(snapshot)
        )],
        helps: say![format!(
            "`milena group describe {first}` shows what each member reads, while it runs. Without a commit, a member \
             that restarts may skip these records. If the group needs them, stop its members, run {resets}, and start \
             them again"
        )],
        since: None,
    })
}

fn missed(severity: Severity, groups: &[&MissedRecords]) -> Option<Problem> {
    let count = match groups {
        [] => return None,
        [one] => human::counted(one.records, "record"),
        _ => "records".to_owned(),
    };
    let (were, them) = if count == "1 record" { ("was", "it") } else { ("were", "them") };
    let topics = topics_of(groups.iter().flat_map(|group| &group.partitions).map(|one| one.topic.as_str()));
    let mut what = say![count, " of ", topics];
    let ids = groups.iter().map(|group| &group.id);
    what.0.extend(groups_in(&format!(" {were} deleted before "), ids, &format!(" read {them}")).0);
    Some(Problem {
        severity,
        kind: Kind::RecordsMissed,
        what,
        why: say!["the log begins behind the committed offset, because of its retention or a trim"],
        helps: say![
            "let the consumers read on: this ends with their next commit, and they skip what is gone. A longer \
             retention.ms gives them more time"
        ],
        since: None,
    })
}

fn beyond_end(snapshot: &ClusterSnapshot) -> Option<Problem> {
    let all = &snapshot.groups.ahead;
    let first = all.first()?;
    let ids = all.iter().map(|one| &one.group).collect::<SortedSet<_>>();
    let mut what = groups_in("", ids.iter().copied(), " may skip new records of ");
    what.0.push(topics_of(all.iter().map(|one| one.partition.topic.as_str())));
    let mut why = say![
        "the offset of ",
        Part::Groups(vec![first.group.clone()]),
        format!(" in {} is {}, but the log ends at {}", first.partition, first.offset, first.end)
    ];
    why.add(say!["a log gets shorter when it loses records, as in an unclean election"]);
    let mut helps = say![format!("stop the members, and run `{}`", first.command())];
    helps.add(say![first.effect()]);
    if all.len() > 1 {
        let others = human::counted(all.len() as i64 - 1, "other offset");
        helps.add(say![format!("do the same for {others}, which `milena group describe` shows")]);
    }
    Some(Problem { severity: Severity::AtRisk, kind: Kind::OffsetsBeyondEnd, what, why, helps, since: None })
}

fn abandoned_groups(snapshot: &ClusterSnapshot) -> Option<Problem> {
    let ids = snapshot.groups.abandoned.clone();
    let (what, their, delete) = match &ids[..] {
        [] => return None,
        [one] => ("1 group has".to_owned(), "its", format!("the group: `milena group delete {}`", operands(&[one]))),
        all => {
            let delete = "the groups that you do not need: `milena group delete GROUP`".to_owned();
            (format!("{} groups have", human::count(all.len() as i64)), "their", delete)
        }
    };
    Some(Problem {
        severity: Severity::Note,
        kind: Kind::GroupsAbandoned,
        what: say![what, " unread records, but no members"],
        why: say![format!("{their} consumers are stopped, or gone for good: "), Part::Groups(ids)],
        helps: say![format!("start the consumers, or delete {delete}")],
        since: None,
    })
}
