//! How to bring nodes back.

use super::verb;
use crate::{
    Sentence,
    problems::root_cause::{NodeRemedy, StartReason},
    sentence::say,
};

/// Accompanies any advice to start a broker that is down.
pub const IF_RUNNING: &str = "If a broker is down but its process is running, check its server log; if it is hung, \
                              kill and restart it.";

pub(super) const HAVE_TO_RUN: &str = "must be running, or all of them if one has a new disk";

/// What to do instead of starting so many nodes. A frozen or partitioned node looks like one that has stopped.
pub(super) fn if_running(nodes: usize) -> String {
    let which = if nodes == 1 { "its process" } else { "one of the processes" };
    format!("if {which} is still running, check its server log; if it is hung, kill and restart it")
}

pub(super) fn advise(remedy: &NodeRemedy) -> Sentence {
    match remedy {
        NodeRemedy::Start { brokers, reason } => {
            let reason = match reason {
                StartReason::Down => Sentence::default(),
                StartReason::PossiblyDown => say![verb(brokers, " if it is down", " if they are down")],
                StartReason::OnlyReplica => {
                    say![verb(brokers, ": it has the only replica", ": they have the only replicas")]
                }
                StartReason::EligibleLeader => {
                    say![verb(brokers, ": it", ": they"), " may have records that the other replicas are missing"]
                }
                StartReason::Majority { voters } => {
                    say![format!(": {} of the {voters} controllers {HAVE_TO_RUN}", voters / 2 + 1)]
                }
            };
            say!["start ", brokers, reason].then(if_running(brokers.len()))
        }
        NodeRemedy::StartOrRemove(id) => {
            say![format!("if the broker is permanently gone, run `milena cluster remove {id}`. Otherwise, start it")]
                .then(if_running(1))
        }
        NodeRemedy::ReadStartupLog(brokers) => {
            say![
                "check the server log of ",
                brokers,
                ": startup may still be in progress, or authentication may be failing"
            ]
        }
        NodeRemedy::CheckListeners(brokers) => say![
            "if the log shows no errors, find out why this machine cannot connect to ",
            verb(brokers, "it", "them"),
            ": check advertised.listeners and, with TLS, the hostnames in the certificate"
        ],
        NodeRemedy::FixAuthenticationFirst => {
            say!["first fix authentication between the nodes, which may be the cause"]
        }
    }
}
