//! Replicas that are in sync, but have damaged records or have lost their files.

use client::{Admin, cluster::Partition, escape::operands};
use metadata::topic_name::has_state_of_brokers;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};
use tls::findings::{Findings, Flaw, FlawedLog};
use tokio::time::timeout;

use super::{
    ANSWER_TIMEOUT, ClusterSnapshot, Kind, Part, Problem, Sentence, Severity, groups::place, join_all,
    remote_storage::Troubles, sentence::say,
};
use crate::human;

/// How many logs a problem names.
const NAMED_MAX: usize = 3;

pub(crate) const SEE_DESCRIBE: &str = "`milena cluster describe` says more";

/// The partitions whose logs on a broker are flawed, as far as it says, and why there may be more.
pub(crate) async fn of_broker(admin: &Admin, id: BrokerId) -> (Vec<TopicPartition>, Option<String>) {
    let Ok(Ok(Troubles { findings, .. })) = timeout(ANSWER_TIMEOUT, Troubles::of(admin, id)).await else {
        return (Vec::new(), Some(format!("broker {id} has not said whether its logs are intact")));
    };
    let Some(found) = findings.iter().find(|found| found.node == id.0) else {
        return (Vec::new(), Some(format!("broker {id} does not report whether its logs are intact")));
    };
    let doubt = match found.has_unchecked_logs {
        _ if is_cut(found) => Some(SEE_DESCRIBE.to_owned()),
        true => Some(format!("broker {id} has not checked all its logs, so run this again in a moment")),
        false => None,
    };
    (found.flawed_logs.iter().map(name).collect(), doubt)
}

/// The partitions of which these brokers report damaged or missing files, on their disks or in the remote store, and
/// the brokers that are known to have named all.
pub(crate) async fn reported(
    admin: &Admin,
    ids: impl Iterator<Item = BrokerId>,
) -> (SortedSet<TopicPartition>, SortedSet<BrokerId>) {
    let ask = async |id| Some((id, timeout(ANSWER_TIMEOUT, Troubles::of(admin, id)).await.ok()?.ok()?));
    let (mut names, mut complete) = (SortedSet::new(), SortedSet::new());
    for (id, Troubles { findings, store, .. }) in join_all(ids.map(ask)).await.into_iter().flatten() {
        let Some(found) = findings.iter().find(|found| found.node == id.0) else { continue };
        complete.extend((!found.has_unchecked_logs && !is_cut(found) && store.is_none()).then_some(id));
        names.extend(found.flawed_logs.iter().map(name));
        names.extend(store.into_iter().flat_map(|store| store.unreadable).map(|records| records.partition));
    }
    (names, complete)
}

/// Whether a broker is known to be one of Milena: only those report findings.
pub(crate) async fn is_milena(admin: &Admin, id: BrokerId) -> bool {
    matches!(timeout(ANSWER_TIMEOUT, Troubles::of(admin, id)).await, Ok(Ok(said)) if !said.findings.is_empty())
}

/// Warns about new leaders whose logs are flawed, or not known to be intact.
pub(crate) async fn of_new_leaders(admin: &Admin, leaders: &[(&TopicPartition, BrokerId)]) -> Vec<String> {
    let mut warnings = Vec::new();
    for id in leaders.iter().map(|(_, id)| *id).collect::<SortedSet<_>>().iter().copied() {
        let (mut flawed, doubt) = of_broker(admin, id).await;
        flawed.retain(|name| leaders.contains(&(name, id)));
        flawed.dedup();
        let Some((first, others)) = flawed.split_first() else {
            warnings.extend(doubt.map(|why| format!("it is not known whether broker {id} has all records: {why}")));
            continue;
        };
        let others = match others.len() {
            0 => String::new(),
            more => format!(" and {}", human::counted(more as i64, "other partition")),
        };
        warnings.push(format!(
            "broker {id} lacks records of {first}{others} or cannot open them, so consumers may miss them or stop \
             while it leads; {SEE_DESCRIBE}"
        ));
    }
    warnings
}

/// Whether the node knows of more flawed logs than it names.
pub(super) fn is_cut(found: &Findings) -> bool {
    found.more_flawed_logs > 0 || !found.lost_dirs.is_empty()
}

fn name(log: &FlawedLog) -> TopicPartition {
    TopicPartition::new(log.topic.as_str(), log.partition)
}

const MAKE_USABLE: &str = "look for \"cannot be used\" in the broker's server log, and remove the cause, such as a wrong \
                           owner. No restart is needed, unless the file system is read-only or the disk has failed";

/// What can be done about a flawed log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Case {
    /// No replica in sync is intact. The advice has the offsets of this log, so each is a problem of its own.
    Only(usize),
    /// This broker may have the records, but has not checked its logs yet.
    Unchecked(BrokerId),
    /// This broker may have the records, but cannot open its files.
    Blocked(BrokerId),
    /// This broker has the records, but a new copy could come from another flawed replica. Also a problem for each log.
    Misled(usize, BrokerId),
    /// Another replica in sync has the records.
    Copied,
    /// The records may be intact.
    Unusable,
}

/// A problem for each broker and case. One about a whole directory says it all for deleted files.
pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let findings = &snapshot.brokers.findings;
    let mut cases = SortedMap::<_, Vec<_>>::new();
    for (id, found) in findings {
        let logs = found.flawed_logs.iter().filter(|log| !log.is_deleted() || found.lost_dirs.is_empty());
        for (at, log) in logs.enumerate() {
            let Some((topic, index)) = place(&snapshot.topics, &log.topic.as_str().into(), log.partition) else {
                continue;
            };
            let partition = &snapshot.topics[topic].partitions[index];
            let is_whole =
                |found: &&Findings| !is_cut(found) && !found.flawed_logs.iter().any(|other| name(other) == name(log));
            let is_unchecked = |id: &BrokerId| findings.get(id).filter(is_whole).map(|it| it.has_unchecked_logs);
            let is_unusable = |other: &&BrokerId| {
                let mut logs = findings.get(other).into_iter().flat_map(|found| &found.flawed_logs);
                !log.is_deleted() && logs.any(|one| one.flaw == Flaw::Unusable && name(one) == name(log))
            };
            let is_intact = |other: &BrokerId| is_unchecked(other) == Some(false);
            let is_led_well = partition.leader.iter().chain(partition.replicas.first()).all(is_intact);
            // A replica that is behind may never catch up with this leader, and `can-stop` would wait for it.
            let holds_up = partition.leader == Some(*id) && partition.isr.len() < partition.replicas.len();
            let is_alone = !holds_up && partition.isr.iter().all(|other| other == id || is_intact(other));
            let new = snapshot.brokers.moves_to(&log.topic, log.partition);
            let intact = partition.isr.iter().copied().filter(is_intact).min_by_key(|id| new.contains(id));
            let case = match (intact, partition.isr.iter().find(|other| is_unchecked(other) == Some(true))) {
                _ if log.flaw == Flaw::Unusable => Case::Unusable,
                (Some(_), _) if is_alone || is_led_well => Case::Copied,
                (None, _) if let Some(other) = partition.replicas.iter().find(is_unusable) => Case::Blocked(*other),
                (_, Some(unchecked)) => Case::Unchecked(*unchecked),
                (Some(intact), None) => Case::Misled(at, intact),
                (None, None) => Case::Only(at),
            };
            cases.entry((case, *id)).or_default().push((log, partition));
        }
    }
    let problem = |(&(case, id), logs): (_, &Vec<_>)| {
        let is_only = |case: &Case| matches!(case, Case::Only(_) | Case::Unchecked(_) | Case::Blocked(_));
        let only_ones = cases.iter().filter(|((case, other), _)| *other == id && is_only(case));
        let only_ones = only_ones.flat_map(|(_, logs)| logs).map(|(log, _)| name(log)).collect::<Vec<_>>();
        let is_cut = findings.get(&id).is_some_and(|found| found.more_flawed_logs > 0);
        let helps = match case {
            Case::Copied => copy_again(id, &only_ones, is_cut),
            Case::Misled(_, intact) => let_lead(snapshot, intact, logs[0]),
            Case::Unchecked(other) => format!(
                "leave the broker running, and look again in a moment: broker {other} may have these records, but has \
                 not checked all its logs. If that lasts, its server log says why"
            ),
            Case::Only(_) => without_copy(snapshot, id, logs[0]),
            Case::Unusable => MAKE_USABLE.to_owned(),
            Case::Blocked(other) => {
                format!("broker {other} may have these records: first let it open its files, and look again")
            }
        };
        problem(id, logs, is_cut, helps)
    };
    cases.iter().map(problem).collect()
}

fn problem(id: BrokerId, logs: &[(&FlawedLog, &Partition)], is_cut: bool, helps: String) -> Problem {
    let led = logs.iter().filter(|(_, partition)| partition.leader == Some(id));
    let effects = led.filter_map(|(log, _)| effect(log.flaw)).collect::<SortedSet<_>>();
    let count = human::counted(logs.len() as i64, "partition");
    let is_unusable = logs[0].0.flaw == Flaw::Unusable;
    let lacks = if is_unusable { "cannot open files" } else { "lacks records" };
    let mut what = say![id, format!(" {lacks} of {}{count}", if is_cut { "at least " } else { "" })];
    if is_unusable {
        what.add(say!["once it needs them, the whole log directory goes offline, and the broker may stop"]);
    }
    effects.iter().for_each(|effect| what.add(say![*effect]));
    let mut why = Sentence::default();
    for (log, _) in logs.iter().take(NAMED_MAX) {
        let shown = Part::Name(name(log).to_string());
        why.add(match log.flaw {
            Flaw::Damaged { first, end, .. } => {
                say![shown, format!(" is damaged between the offsets {first} and {}", end - 1)]
            }
            Flaw::Missing { first, end, .. } => {
                say!["segments of ", shown, format!(" between the offsets {first} and {} were deleted", end - 1)]
            }
            Flaw::Deleted { .. } => say!["the files of ", shown, " were deleted"],
            Flaw::Unusable => say!["the directory of ", shown, " or a file in it is there, but cannot be opened"],
        });
    }
    if logs.len() > NAMED_MAX {
        why.add(say!["the server log names the others"]);
    }
    let severity = if effects.is_empty() { Severity::AtRisk } else { Severity::Stopped };
    Problem { severity, kind: Kind::RecordsDamaged, what, why, helps: say![helps], since: None }
}

/// What a flaw of the leader's log does to consumers.
fn effect(flaw: Flaw) -> Option<&'static str> {
    match flaw {
        Flaw::Damaged { .. } => Some("consumers cannot read past damaged records"),
        Flaw::Missing { is_skipped: true, .. } => Some("consumers do not get the oldest records"),
        Flaw::Missing { .. } => Some("a read of a deleted segment may take the whole log directory offline"),
        Flaw::Deleted { .. } | Flaw::Unusable => None,
    }
}

/// What helps first if a flawed replica leads or may lead: a replica copies only from its leader.
fn let_lead(snapshot: &ClusterSnapshot, intact: BrokerId, (log, partition): (&FlawedLog, &Partition)) -> String {
    let found = format!("broker {intact} has an intact replica, but others may copy from a flawed one");
    let new = snapshot.brokers.moves_to(&log.topic, log.partition);
    // A cancellation deletes the new replicas.
    if !new.is_empty() && !new.contains(&intact) {
        return format!("{found}. The partition is being moved: run `milena cluster balance --stop`, and look again");
    }
    let (index, topic) = (log.partition, operands(&[&log.topic]));
    let order = [&intact].into_iter().chain(partition.replicas.iter().filter(|other| **other != intact));
    let order = order.map(ToString::to_string).collect::<Vec<_>>().join(",");
    format!(
        "{found}. Let it lead, and look again: `milena topic replicas -p {index} --brokers {order} {topic}`, then \
         `milena topic elect -p {index} {topic}`"
    )
}

/// What helps if another replica in sync is intact.
///
/// # Arguments
/// - `only_ones`: the broker's flawed logs without such a replica.
/// - `is_cut`: whether it has more flawed logs than it has named.
fn copy_again(id: BrokerId, only_ones: &[TopicPartition], is_cut: bool) -> String {
    let mut names = only_ones.iter().take(NAMED_MAX).map(ToString::to_string).collect::<Vec<_>>();
    if is_cut || only_ones.len() > NAMED_MAX {
        names.push("any flawed partition without an intact replica in sync".to_owned());
    }
    let first = match names.is_empty() {
        true => String::new(),
        false => format!(
            " But a stop may lose this broker's records of {}: save them first, and leave their files in place.",
            names.join(" and ")
        ),
    };
    format!(
        "another replica is intact.{first} Run `milena cluster can-stop {id}`, stop the broker, move what is left of \
         these partitions out of its log directories, and start it: it copies them again. If it does not, \
         `milena cluster describe` says why"
    )
}

/// What helps if no replica in sync is intact.
fn without_copy(snapshot: &ClusterSnapshot, id: BrokerId, (log, partition): (&FlawedLog, &Partition)) -> String {
    const ONLY_OPEN: &str = "do not stop the broker: only its open files may still have";
    // A backup may have caught a segment while it grew, or before compaction merged later ones into it.
    const RESTORE: &str = "If a backup has the segments, stop the broker, restore them, and start it. But replace no \
                           file with a shorter one, and none of a compacted topic: that loses intact records. ";
    let (index, topic) = (log.partition, operands(&[&log.topic]));
    let settings = snapshot.topic_settings.get(&log.topic);
    let others = match (partition.replicas.len(), partition.isr.len()) {
        (1, _) => "",
        _ if log.is_deleted() => "Do that before you start another replica, which would read earlier offsets. ",
        (all, in_sync) if in_sync < all && matches!(log.flaw, Flaw::Missing { is_skipped: true, .. }) => {
            "A replica that is down may have them: start it, and look again. If its log ends before this one begins, \
             or it is new, it cannot catch up until this problem has ended. "
        }
        (all, in_sync) if in_sync < all && matches!(log.flaw, Flaw::Missing { .. }) => {
            "A replica that is down may have them. Restart this broker before you start that one, which could read a \
             deleted segment. In a compacted or tiered topic the problem may then no longer show: let that replica \
             lead as soon as it is in sync, and copy this one again. "
        }
        (all, in_sync) if in_sync < all => {
            "Bring the other replicas back first. One that is new, or whose log ends before the damage does, cannot \
             catch up until this problem has ended. "
        }
        _ => "Another one may lack other records than these: let it lead to read them. ",
    };
    let save = |from: &str| {
        // With read_committed, the command would end at an open transaction.
        let command = format!("milena consume -p {index}{from} --output json {topic}");
        format!("Stop the producers, and save the output of `{command}`, which includes aborted records")
    };
    match log.flaw {
        Flaw::Unusable => MAKE_USABLE.to_owned(),
        // Consumers read from the leader, whose segments may begin elsewhere.
        Flaw::Deleted { .. } if partition.leader != Some(id) => {
            format!("{ONLY_OPEN} these records, and no replica in sync is known to be intact. See to the leader first")
        }
        Flaw::Deleted { open_from: None } => format!(
            "{ONLY_OPEN} these records. {}. Then let another replica copy them; `milena topic replicas -p {index} \
             --brokers IDS {topic}` adds one. If the broker has closed the file, a read takes the whole log directory \
             offline, and may stop the broker",
            save("")
        ),
        Flaw::Deleted { open_from: Some(from) } => format!(
            "{ONLY_OPEN} the records from offset {from} on. {}. {others}A read of earlier offsets takes the whole log \
             directory offline, and may stop the broker. Once all is saved, stop the broker, restore the files from a \
             backup, and start it. Deleting the topic also ends this, but takes with it all earlier records that any \
             replica still has, its other partitions and its remote copies",
            save(&format!(" --offset {from}"))
        ),
        Flaw::Damaged { is_copied: true, .. } | Flaw::Missing { is_copied: true, .. } => format!(
            "the remote store has these records, and serves them once their segment has left the disk: `milena topic \
             alter --set local.retention.ms=MS {topic}`"
        ),
        Flaw::Damaged { .. } if has_state_of_brokers(&log.topic) => format!(
            "no replica in sync is known to be intact. {others}{RESTORE}No command gives these records up: the brokers \
             keep their own state in this topic, and may not be able to load it"
        ),
        Flaw::Damaged { end, .. } | Flaw::Missing { end, .. } => {
            let trim = format!("milena topic trim -p {index} --before-offset {end} {topic}");
            let skip = match log.flaw {
                _ if settings.is_none_or(|it| it.can_delete) && !has_state_of_brokers(&log.topic) => {
                    format!("delete all up to there, also intact records and remote copies: `{trim}`")
                }
                Flaw::Missing { is_skipped: true, .. } => {
                    format!("stop the broker, delete the file `{}/milena.start-*`, and start it", name(log))
                }
                Flaw::Missing { .. } => "restart the broker, and look again".to_owned(),
                _ => format!("move the consumers of {} to offset {end}; the damage stays", name(log)),
            };
            format!("no replica in sync is known to be intact. {others}{RESTORE}To give these records up, {skip}")
        }
    }
}
