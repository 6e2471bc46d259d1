//! Replicas that are in sync, but have damaged records or have lost their files.

use client::{Admin, cluster::Partition, escape::operands};
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};
use tls::findings::{Findings, FlawedLog};
use tokio::time::timeout;

use super::{
    ANSWER_TIMEOUT, ClusterSnapshot, Kind, Part, Problem, Sentence, Severity, groups::place, remote_storage::Troubles,
    sentence::say,
};
use crate::human;

/// How many logs a problem names.
const NAMED_MAX: usize = 3;

/// The partitions whose logs on a broker are flawed, as far as it says.
pub(crate) async fn of_broker(admin: &Admin, id: BrokerId) -> Vec<TopicPartition> {
    let Ok(Ok(Troubles { findings, .. })) = timeout(ANSWER_TIMEOUT, Troubles::of(admin, id)).await else {
        return Vec::new();
    };
    findings.iter().filter(|found| found.node == id.0).flat_map(|found| &found.flawed_logs).map(name).collect()
}

fn name(log: &FlawedLog) -> TopicPartition {
    TopicPartition::new(log.topic.as_str(), log.partition)
}

/// What can be done about a flawed log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Case {
    /// No other replica in sync has the records, and the files are open but deleted.
    OnlyDeleted,
    OnlyDamaged,
    /// Another replica in sync has them.
    Copied,
}

/// A problem for each broker and case. One about a whole directory says it all for deleted files.
pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let findings = &snapshot.brokers.findings;
    let mut cases = SortedMap::<_, Vec<_>>::new();
    for (id, found) in findings {
        for log in found.flawed_logs.iter().filter(|log| log.damaged.is_some() || found.lost_dirs.is_empty()) {
            let Some((topic, index)) = place(&snapshot.topics, &log.topic.as_str().into(), log.partition) else {
                continue;
            };
            let partition = &snapshot.topics[topic].partitions[index];
            let is_whole = |found: &Findings| {
                let is_listed = found.flawed_logs.iter().any(|other| name(other) == name(log));
                !is_listed && found.more_flawed_logs == 0 && found.lost_dirs.is_empty()
            };
            let case = match partition.isr.iter().any(|other| findings.get(other).is_some_and(is_whole)) {
                true => Case::Copied,
                false if log.damaged.is_some() => Case::OnlyDamaged,
                false => Case::OnlyDeleted,
            };
            cases.entry((case, *id)).or_default().push((log, partition));
        }
    }
    cases.iter().map(|((case, id), logs)| problem(snapshot, *case, *id, logs)).collect()
}

fn problem(snapshot: &ClusterSnapshot, case: Case, id: BrokerId, logs: &[(&FlawedLog, &Partition)]) -> Problem {
    let is_read = logs.iter().any(|(log, partition)| log.damaged.is_some() && partition.leader == Some(id));
    let is_cut = snapshot.brokers.findings.get(&id).is_some_and(|found| found.more_flawed_logs > 0);
    let count = human::counted(logs.len() as i64, "partition");
    let mut what = say![id, format!(" lacks records of {}{count}", if is_cut { "at least " } else { "" })];
    if is_read {
        what.add(say!["consumers cannot read past damaged records"]);
    }
    let mut why = Sentence::default();
    for (log, _) in logs.iter().take(NAMED_MAX) {
        let shown = Part::Name(name(log).to_string());
        why.add(match log.damaged {
            Some((first, end)) => say![shown, format!(" is damaged between the offsets {first} and {}", end - 1)],
            None => say!["the files of ", shown, " were deleted"],
        });
    }
    if logs.len() > NAMED_MAX {
        why.add(say!["the server log names the others"]);
    }
    let (log, partition) = logs[0];
    let (index, topic) = (log.partition, operands(&[&log.topic]));
    let can_delete = snapshot.topic_settings.get(&log.topic).is_some_and(|settings| settings.can_delete);
    let others =
        if partition.replicas.len() > 1 { "If other replicas are missing, bring them back first. " } else { "" };
    let helps = match (case, log.damaged) {
        (Case::Copied, _) => format!(
            "other replicas have these records. Run `milena cluster can-stop {id}`, stop the broker, move what is left \
             of these partitions out of its log directories, and start it: it copies them again"
        ),
        (_, None) => format!(
            "do not stop the broker: only its open files may still have these records. {others}Copy them to another \
             broker with `milena topic replicas --replication-factor {} {topic}`, or save them with `milena consume`",
            partition.replicas.len() + 1
        ),
        (_, Some((_, end))) => {
            let skip = match can_delete {
                true => format!("delete all up to there: `milena topic trim -p {index} --before-offset {end} {topic}`"),
                false => format!("move the consumers of {} to offset {end}", name(log)),
            };
            format!("no other replica in sync is known to have these records. {others}To give them up, {skip}")
        }
    };
    let severity = if is_read { Severity::Stopped } else { Severity::AtRisk };
    Problem { severity, kind: Kind::RecordsDamaged, what, why, helps: say![helps], since: None }
}
