//! Clients that wait for their quotas. That is what quotas are for, so it is only a note.

use protocol::sorted::SortedMap;

use super::{Kind, Problem, Severity};
use crate::{
    cluster::{ClusterSnapshot, Part, sentence::say},
    human,
    quota::{self, QuotaType, Usage},
};

/// Shorter waits are those of a burst.
const WAITING_MIN: f64 = 0.05;

/// How many clients get a note of their own.
const NOTES_MAX: usize = 5;

pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let mut clients = SortedMap::<_, Vec<&Usage>>::new();
    for usage in snapshot.usage.iter().filter(|usage| usage.waiting >= WAITING_MIN) {
        clients.entry((&usage.client, usage.quota.of)).or_default().push(usage);
    }
    let mut clients = clients.into_values().collect::<Vec<_>>();
    clients.iter_mut().for_each(|all| all.sort_by(|one, other| other.waiting.total_cmp(&one.waiting)));
    clients.sort_by(|one, other| other[0].waiting.total_cmp(&one[0].waiting));
    let mut problems = clients.iter().take(NOTES_MAX).map(|all| problem(all)).collect::<Vec<_>>();
    if let Some(more @ 1..) = clients.len().checked_sub(NOTES_MAX) {
        problems.push(Problem {
            severity: Severity::Note,
            kind: Kind::ClientsThrottled,
            what: say!["quotas also slow down ", human::counted(more as i64, "more client")],
            why: say!["they use more than their quotas allow"],
            helps: say!["`milena quota list` shows all of them"],
            since: None,
        });
    }
    problems
}

/// `all` has the meter of a client at each broker, the one that waits most first.
fn problem(all: &[&Usage]) -> Problem {
    let Usage { client, quota, rate, .. } = all[0];
    let mut brokers = all.iter().map(|usage| usage.broker).collect::<Vec<_>>();
    brokers.sort();
    let (waits, uses) = match quota.of {
        QuotaType::Produce => (" waits ", "it writes"),
        QuotaType::Fetch => (" waits ", "it reads"),
        QuotaType::Request | QuotaType::Mutation => (" waits ", "it uses"),
        QuotaType::Connection => (" is refused ", "it opens"),
    };
    let is_old_debt = *rate < quota.limit / 10.0;
    let [rate, limit] = [*rate, quota.limit].map(|value| quota::amount(quota.of, value));
    let uses = if is_old_debt { "it still pays for an earlier burst".to_owned() } else { format!("{uses} {rate}") };
    let up_to = if brokers.len() > 1 { "up to " } else { "" };
    let command = format!("`milena quota set {} {} LIMIT`", quota::options(&quota.entity), quota::option(quota.of));
    Problem {
        severity: Severity::Note,
        kind: Kind::ClientsThrottled,
        what: say![Part::Name(client.to_string()), waits, up_to, all[0].waits(), " of the time on ", brokers],
        why: say![
            format!("{uses}, and the {} of ", quota.of.key()),
            Part::Name(quota.entity.to_string()),
            format!(" is {limit}")
        ],
        helps: say![format!("if it should be faster, raise that quota: {command}")],
        since: None,
    }
}
