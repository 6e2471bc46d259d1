//! Throttled clients.

use metadata::image::quotas::QuotaType;

use super::{counted, name, verb};
use crate::{
    Sentence,
    problems::quotas::{QuotaProblem, QuotaRemedy},
    quota_usage::{self, Usage},
    sentence::say,
};

/// How many clients the summary lists.
const NAMED_MAX: usize = 100;

pub(super) fn describe(problem: &QuotaProblem) -> (Sentence, Sentence) {
    match problem {
        QuotaProblem::Throttled { usage, brokers, is_after_burst } => {
            let Usage { client, quota, rate, .. } = &**usage;
            let (waits, uses) = match quota.of {
                QuotaType::Produce => (" is throttled ", "it produces "),
                QuotaType::Fetch => (" is throttled ", "it fetches "),
                QuotaType::Request | QuotaType::Mutation => (" is throttled ", "it uses "),
                QuotaType::Connection => (" is rejected ", "it opens "),
            };
            let [rate, limit] = [*rate, quota.limit].map(|value| quota_usage::amount(quota.of, value));
            let uses =
                if *is_after_burst { say!["it exceeded its quota in an earlier burst"] } else { say![uses, rate] };
            let up_to = verb(brokers, "", "up to ");
            let share =
                if usage.waiting < 0.01 { "less than 1 %".to_owned() } else { up_to.to_owned() + &usage.waits() };
            (
                say![name(&client.to_string()), waits, share, " of the time on ", brokers],
                say![uses, ", and the ", quota.of.key(), " of ", name(&quota.entity.to_string()), " is ", limit],
            )
        }
        QuotaProblem::MoreClients(all) => {
            let describe = |Usage { client, quota, .. }: &Usage| {
                format!("{client} ({} is {})", quota.of.key(), quota_usage::amount(quota.of, quota.limit))
            };
            let named = all.iter().take(NAMED_MAX).map(describe).collect::<Vec<_>>().join(", ");
            let rest =
                if all.len() > NAMED_MAX { format!(" and {} more", all.len() - NAMED_MAX) } else { String::new() };
            (say!["quotas are also throttling ", counted(all.len(), "more client")], say![name(&named), rest])
        }
    }
}

pub(super) fn advise(remedy: &QuotaRemedy) -> Sentence {
    match remedy {
        QuotaRemedy::Raise(quota) => {
            let (entity, option) = (quota_usage::options(&quota.entity), quota_usage::option(quota.of));
            say![format!(
                "if the client needs more throughput, raise the quota: `milena quota set {entity} {option} LIMIT`"
            )]
        }
        QuotaRemedy::ListAll => say!["run `milena quota list` to see all throttled clients"],
    }
}
