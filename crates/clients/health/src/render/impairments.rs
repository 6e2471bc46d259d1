//! Brokers that are running but cannot work.

use super::{name, replication::effects};
use crate::{
    Sentence,
    problems::impairments::{Impairment, ImpairmentCause, ImpairmentProblem, ImpairmentRemedy},
    sentence::say,
};

pub(super) fn describe(problem: &ImpairmentProblem) -> (Sentence, Sentence) {
    let ImpairmentProblem { broker, impairment: Impairment { cause, is_recovering }, .. } = problem;
    let (what, why) = match cause {
        ImpairmentCause::StalledDirs(dirs) if *is_recovering => {
            (" is recovering from a stalled disk", dirs.iter().map(|dir| say![name(dir), " responds again"]).collect())
        }
        ImpairmentCause::StalledDirs(dirs) => (
            " has a stalled disk",
            dirs.iter().map(|dir| say!["writes or fsyncs in ", name(dir), " do not complete"]).collect(),
        ),
        ImpairmentCause::UnreachableFrom(from) if *is_recovering => {
            (" is recovering from a network fault", say![from, " can reach its inter-broker listener again"])
        }
        ImpairmentCause::UnreachableFrom(from) => {
            (" is unreachable for other brokers", say![from, " get no response from its inter-broker listener"])
        }
    };
    (say![*broker, what], why.then(effects(&problem.effects)))
}

pub(super) fn advise(remedy: ImpairmentRemedy) -> Sentence {
    const REJOINS: &str = "the broker then rejoins without a restart";
    match remedy {
        ImpairmentRemedy::FixDisk(id) => {
            say!["check the volume and the kernel log of ", id, ", and fix the cause"].then(REJOINS)
        }
        ImpairmentRemedy::FixListener(id) => {
            say!["check the network, firewall and advertised address of the inter-broker listener of ", id]
                .then(REJOINS)
        }
        ImpairmentRemedy::AwaitRejoin => say![
            "wait: by default, the broker rejoins after half a minute, or after up to four minutes if the fault keeps \
             recurring"
        ],
    }
}
