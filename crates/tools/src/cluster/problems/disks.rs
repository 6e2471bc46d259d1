//! Log directories that have failed, are full, or are nearly full.

use client::{
    admin::LogDir,
    cluster::{Partition, Topic},
    escape::{for_shell, operands},
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};

use super::{Cause, Kind, Problem, Severity, effects, partitions, topics_of, verb};
use crate::{
    cluster::{
        ClusterSnapshot, Part, Sentence,
        brokers::{CROWDED_PERCENT, is_crowded, is_crowded_volume},
        groups::place,
        health::{State, Why},
        sentence::say,
    },
    human,
};

/// The largest batch that producers send by default.
const BATCH_BYTES: i64 = 1 << 20;

/// A log directory and its broker.
type Dir<'a> = (BrokerId, &'a LogDir);

/// Names a log directory if it has failed.
pub(super) fn failure(dir: &LogDir) -> Option<Sentence> {
    Some(say![Part::Name(dir.path.clone()), format!(" is offline ({})", dir.error.as_ref()?.code)])
}

/// What helps against a failed disk. A new one helps only if its records are on other brokers, too.
pub(super) fn mend(snapshot: &ClusterSnapshot, brokers: Vec<BrokerId>) -> Sentence {
    // A partition that also lacks a broker that is down belongs to the problem of that broker.
    let offline = snapshot.unhealthy.iter().filter(|one| one.health.state == State::Offline);
    let mut missing = offline.flat_map(|one| &one.health.missing);
    // Kafka's protocol has one error for all that takes a directory offline.
    let mut helps = say![
        "look for \"log directory\" in the server log. If only a right is missing, give it, and restart the broker. \
         The rest is for a broken disk"
    ];
    if missing.any(|(id, why)| *why == Why::DiskFailed && brokers.contains(id)) || snapshot.may_lack_topics() {
        helps.add(say!["repair the disk, and restart ", brokers, ": it may have records that no other broker has"]);
        return helps;
    }
    let first = verb(&brokers, "stop ", "one at a time, stop each of ");
    let rest = ", replace the disk, and start it again. It prints the command that formats the new disk";
    helps.add(say![first, brokers, rest]);
    helps
}

/// `reported` are brokers that have a problem already, and `causes` the partitions that lack a replica because of a
/// full disk.
pub(super) fn problems(
    snapshot: &ClusterSnapshot,
    reported: &SortedSet<BrokerId>,
    causes: &[Cause<'_>],
) -> Vec<Problem> {
    let all = || snapshot.brokers.dirs.iter().flat_map(|(id, dirs)| dirs.iter().map(move |dir| (*id, dir)));
    let failed = all().filter(|(id, _)| !reported.contains(id)).filter_map(|(id, dir)| {
        Some(Problem {
            severity: Severity::AtRisk,
            kind: Kind::DiskFailed,
            what: say![id, " has lost a log directory"],
            why: failure(dir)?,
            helps: mend(snapshot, vec![id]),
            since: None,
        })
    });
    let is_full = |(id, dir): &Dir<'_>| {
        // A cause names only the broker. Its other disks may have room.
        let is_fullest = || {
            snapshot
                .brokers
                .dirs(*id)
                .iter()
                .filter(|other| is_crowded(other))
                .all(|other| other.usable_bytes >= dir.usable_bytes)
        };
        dir.usable_bytes == Some(0)
            || snapshot.brokers.limits.get(id).is_some_and(|limits| limits.is_full(dir))
            || causes.iter().any(|cause| cause.brokers.contains(id)) && is_fullest()
    };
    let (full, crowded) = all().filter(|(_, dir)| is_crowded(dir)).partition::<Vec<_>, _>(is_full);
    let crowded = fullest(&crowded).map(|dir| {
        // Not "85 % full": a file system may keep blocks from the broker that no file uses.
        let has = verb(&crowded, " has", " have");
        let lacks_inodes = crowded.iter().any(|(id, dir)| snapshot.brokers.few_inodes(*id, dir).is_some());
        let or = if lacks_inodes { ", or few inodes" } else { "" };
        let what = disks(&crowded, &format!("{has} less than {} % free{or}", 100 - CROWDED_PERCENT));
        let (why, helps) = explain(snapshot, dir, "");
        Problem { severity: Severity::AtRisk, kind: Kind::DiskFull, what, why, helps, since: None }
    });
    failed.chain(full_disks(snapshot, &full, causes)).chain(crowded).collect()
}

fn fullest<'a>(dirs: &[Dir<'a>]) -> Option<Dir<'a>> {
    dirs.iter().copied().min_by_key(|(_, dir)| dir.usable_bytes)
}

fn disks(dirs: &[Dir<'_>], state: &str) -> Sentence {
    let brokers = dirs.iter().map(|(id, _)| *id).collect::<SortedSet<_>>().iter().copied().collect::<Vec<_>>();
    say![verb(dirs, "a disk of ", "disks of "), brokers, state]
}

fn find<'a>(snapshot: &'a ClusterSnapshot, name: &TopicPartition) -> Option<(&'a Topic, &'a Partition)> {
    let (topic, partition) = place(&snapshot.topics, &name.topic.as_str().into(), name.partition)?;
    Some((&snapshot.topics[topic], &snapshot.topics[topic].partitions[partition]))
}

fn min_isr(snapshot: &ClusterSnapshot, topic: &Topic) -> usize {
    snapshot.topic_settings.get(&topic.name).map_or(1, |settings| settings.min_isr)
}

/// Whether a partition can take records only if a full disk does.
pub(super) fn needs_full_disk(snapshot: &ClusterSnapshot, name: &TopicPartition) -> bool {
    find(snapshot, name)
        .is_some_and(|(topic, partition)| snapshot.brokers.needs_full_disk(topic, partition, min_isr(snapshot, topic)))
}

/// What full disks do to the producers of a partition, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Harm {
    /// No replica in sync has any room.
    Refused,
    /// None has room for a large batch, but a small one may still fit.
    SoonRefused,
    /// All are close to the reserve.
    Slowed,
    /// Another replica has room, and the leader may change.
    LeaderFull,
    FollowerFull,
}

/// One problem for all full disks and all that suffers from them.
fn full_disks(snapshot: &ClusterSnapshot, dirs: &[Dir<'_>], causes: &[Cause<'_>]) -> Option<Problem> {
    let reserve = |(id, dir): Dir<'_>| snapshot.brokers.limits.get(&id)?.reserve_in(dir).filter(|bytes| *bytes > 0);
    let remark = reserve(fullest(dirs)?).map(|bytes| format!(", and the broker keeps {} free", human::size(bytes)));
    let (why, helps) = explain(snapshot, fullest(dirs)?, &remark.unwrap_or_default());
    let room = |dir: &Dir<'_>| dir.1.usable_bytes.map_or(i64::MAX, |free| free - reserve(*dir).unwrap_or(0));
    // Just above the reserve, a broker only slows producers down, unless it has been below it before.
    let is_certain = dirs.iter().any(|dir| room(dir) < BATCH_BYTES);
    let unhealthy = causes.iter().flat_map(|cause| &cause.unhealthy).copied().collect::<Vec<_>>();
    let stopped = snapshot.unhealthy.iter().filter(|one| one.health.state >= State::UnderMinIsr);
    let stopped = stopped.map(|one| &one.partition).collect::<SortedSet<_>>();
    // The replicas on these disks, and what producers may still write there.
    let mut rooms = SortedMap::<&TopicPartition, SortedMap<BrokerId, i64>>::new();
    for dir in dirs {
        for replica in dir.1.replicas.iter().filter(|one| !one.is_future && !stopped.contains(&&one.partition)) {
            rooms.entry(&replica.partition).or_default().insert(dir.0, room(dir));
        }
    }
    let mut suffering = SortedMap::<Harm, Vec<&str>>::new();
    for (name, rooms) in &rooms {
        // Internal topics use the reserve.
        let Some((topic, partition)) = find(snapshot, name).filter(|(topic, _)| !topic.internal) else { continue };
        let full = partition.isr.iter().filter_map(|id| rooms.get(id).copied()).collect::<Vec<_>>();
        if !snapshot.brokers.cannot_give_way(partition, full.len(), min_isr(snapshot, topic)) {
            continue;
        }
        let harm = match full.iter().max().filter(|_| full.len() == partition.isr.len()) {
            Some(..=0) => Harm::Refused,
            Some(room) if *room < BATCH_BYTES => Harm::SoonRefused,
            Some(_) => Harm::Slowed,
            None if partition.leader.is_some_and(|id| rooms.contains_key(&id)) => Harm::LeaderFull,
            None => Harm::FollowerFull,
        };
        suffering.entry(harm).or_default().push(&topic.name);
    }
    let (mut severity, effects) = effects(snapshot, &unhealthy);
    let mut what = disks(dirs, verb(dirs, " is full", " are full"));
    for (harm, topics) in suffering {
        severity = severity.min(if is_certain { Severity::Stopped } else { Severity::AtRisk });
        let words = match harm {
            Harm::Refused | Harm::SoonRefused => "producers are refused in ",
            Harm::Slowed => "producers may be slowed down or refused in ",
            Harm::LeaderFull => "producers may be refused in ",
            Harm::FollowerFull => "producers with acks=all may time out in ",
        };
        let mut sentence = say![words, partitions(topics.len()), " of ", topics_of(topics)];
        if harm == Harm::SoonRefused {
            sentence.0.extend(say![", or will be after less than 1 MiB more"].0);
        }
        what.add(sentence);
    }
    what.add(effects);
    Some(Problem { severity, kind: Kind::DiskFull, what, why, helps, since: None })
}

/// What fills a disk, and what frees it. `remark` follows the free space, if there is any.
fn explain(snapshot: &ClusterSnapshot, (id, dir): Dir<'_>, remark: &str) -> (Sentence, Sentence) {
    const SHOWN: usize = 3;
    if let Some(count) = snapshot.brokers.few_inodes(id, dir) {
        let left = if count == 0 { "no free inodes".to_owned() } else { human::counted(count as i64, "free inode") };
        let mut why = say![Part::Name(dir.path.clone()), " on ", id, format!(" has {left} left")];
        why.add(say!["each file takes one, so the broker cannot use the free space of that disk"]);
        let helps = "delete other files on that disk, however small, or topics that you do not need. Or give the disk \
                     more inodes: see `df -i`";
        return (why, say![helps]);
    }
    let (total, free) = dir.total_bytes.zip(dir.usable_bytes).expect("the size of a crowded disk is known");
    let left = if free == 0 { "no space left".to_owned() } else { format!("{} left{remark}", human::size(free)) };
    let mut why = say![Part::Name(dir.path.clone()), " on ", id, format!(" has {left}")];
    let has_closed_logs = snapshot.brokers.used_bytes(id, dir).is_none();
    let logs_wait = snapshot.brokers.waiting_logs.keys().any(|(broker, _)| *broker == id);
    let takes_little = dir.used_bytes() < (total - free) / 10;
    if has_closed_logs {
        let does = if logs_wait { "needs space to open logs" } else { "cannot open some logs" };
        why.add(say![format!("the broker {does}, whose sizes are not known")]);
    }
    if has_closed_logs && takes_little {
        let then = if logs_wait { ". The broker then opens its logs without a restart" } else { "" };
        let helps = format!("delete other files on that disk, or topics that you do not need, or add space{then}");
        return (why, say![helps]);
    }
    if takes_little {
        let (used, total) = (human::size(dir.used_bytes()), human::size(total));
        why.add(match dir.used_bytes() {
            0 => say![format!("its topics take none of the {total}")],
            _ => say![format!("its topics take only {used} of {total}")],
        });
        return (
            why,
            say![
                "delete other files on that disk, or add space. Directories that end in -stray have partitions that \
                 the metadata no longer give to this broker: if metadata were lost, they may be the only copy. Deleted \
                 records free their space after file.delete.delay.ms. The disk may also lack inodes: see `df -i`"
            ],
        );
    }
    let largest = largest_topics(dir);
    let shown = largest.iter().take(SHOWN).map(|name| (*name).to_owned()).collect::<Vec<_>>();
    why.add(say![verb(&shown, "its largest topic is ", "its largest topics are "), Part::Topics(shown)]);
    let (mut ways, others) = ("add space".to_owned(), total - free - dir.used_bytes());
    // A file system keeps some space for itself.
    if others > total / 4 && !has_closed_logs {
        why.add(say![format!("other files, reserved blocks and just deleted segments take {}", human::size(others))]);
        ways = format!("delete other files on that disk, or {ways}");
    } else if others > total / 4 {
        ways = format!("delete other files on that disk, if it has any, or {ways}");
    }
    if !has_closed_logs && has_room_elsewhere(snapshot, (id, dir)) {
        let path = for_shell(&dir.path);
        ways = format!("move its partitions to another disk with `milena cluster drain {id} --dir={path}`, or {ways}");
    }
    let can_delete = |name: &str| snapshot.topic_settings.get(name).is_some_and(|settings| settings.can_delete);
    // Next to no space is not worth the records of a topic.
    let size =
        |name: &str| dir.replicas.iter().filter(|one| one.partition.topic == name).map(|one| one.size).sum::<i64>();
    let topics = largest.iter().take_while(|name| size(name) >= size(largest[0]) / 10).filter(|name| can_delete(name));
    let topic =
        topics.filter_map(|name| snapshot.topics.iter().find(|one| one.name == *name)).find(|one| !one.internal);
    let Some(topic) = topic else { return (why, say![ways]) };
    // To trim such a topic would first delete its whole history in the store.
    if let Some(settings) = snapshot.topic_settings.get(&topic.name).filter(|settings| settings.is_tiered) {
        let enable = if settings.is_copy_disabled { "--set remote.log.copy.disable=false " } else { "" };
        let command = format!("milena topic alter {enable}--set local.retention.ms=MS {}", operands(&[&topic.name]));
        let then = "A segment leaves the disk only once the remote store has it, and an open transaction holds up the \
                    copies: see `milena transaction list`";
        let mut helps = say![format!("{ways}, or keep old records only in the remote store: `{command}`. {then}")];
        if snapshot.stores.values().any(|failure| failure.unreadable.iter().all(|one| one.reason != failure.reason)) {
            helps.add(say!["the remote store has a problem now: if that holds up the copies, mend it first"]);
        }
        return (why, helps);
    }
    // A replica that has left its place does not fetch, so it would not learn that its leader has deleted records.
    let follows = topic.partitions.iter().all(|one| one.isr.contains(&id) || !one.replicas.contains(&id));
    let command = if follows { "trim --before TIME" } else { "alter --set retention.ms=MS" };
    let name = operands(&[&topic.name]);
    let whole = "Only whole segments leave the disk, and a small, young partition may have just one";
    let mut helps = say![format!("{ways}, or delete old records: `milena topic {command} {name}`. {whole}")];
    if snapshot.topic_settings.get(&topic.name).is_some_and(|settings| settings.is_compacted) {
        helps.add(say!["that topic is compacted, so a key without a later record loses its last value"]);
    }
    (why, helps)
}

/// Whether another log directory of the broker could take all partitions of this one, and would not be crowded then.
fn has_room_elsewhere(snapshot: &ClusterSnapshot, (id, dir): Dir<'_>) -> bool {
    let all = snapshot.brokers.dirs.get(&id).map_or(&[][..], Vec::as_slice);
    let has_room = |other: &LogDir| {
        let volume = other.total_bytes.zip(other.usable_bytes).filter(|_| !other.is_cordoned);
        volume.is_some_and(|(total, free)| !is_crowded_volume(total, free - dir.used_bytes()))
    };
    // A broker with a failed directory moves nothing.
    all.iter().all(|other| other.error.is_none()) && all.iter().any(has_room)
}

/// The topics in a log directory, the largest first.
fn largest_topics(dir: &LogDir) -> Vec<&str> {
    let mut sizes = SortedMap::<&str, i64>::new();
    for replica in &dir.replicas {
        *sizes.entry(&replica.partition.topic).or_default() += replica.size;
    }
    let mut sizes = sizes.into_iter().filter(|(_, size)| *size > 0).collect::<Vec<_>>();
    sizes.sort_by_key(|(_, size)| std::cmp::Reverse(*size));
    sizes.into_iter().map(|(topic, _)| topic).collect()
}
