//! Dynamic configs that some or all nodes do not support.

use protocol::status::OutdatedNodes;
use tools_common::human;

use super::{counted, name, verb, when};
use crate::{
    Sentence,
    problems::support::{SupportProblem, SupportRemedy},
    sentence::say,
};

pub(super) fn describe(problem: &SupportProblem) -> (Sentence, Sentence) {
    match problem {
        SupportProblem::OutdatedNodes(OutdatedNodes { nodes, config, resource }) => (
            say![name(config), " of ", name(resource), " is ignored on node ", human::list(nodes)],
            say!["Apache Kafka and older Milena releases do not enforce it"],
        ),
        SupportProblem::UnknownConfigs(all) => {
            let each = all.iter().map(|config| {
                let others = format!(" and {}", counted(config.resources.saturating_sub(1), "other resource"));
                say![name(&config.name), " is set for ", name(&config.example), when(config.resources > 1, &others)]
            });
            (say![verb(all, "an unknown config has no effect", "unknown configs have no effect")], each.collect())
        }
    }
}

pub(super) fn advise(remedy: SupportRemedy) -> Sentence {
    say![match remedy {
        SupportRemedy::UpgradeOrUnset =>
            "run a current release of Milena there, or unset the config or stop its mirror",
        SupportRemedy::KeepOrUnset =>
            "Milena keeps such configs for the version that wrote them; if you do not need one, remove it with \
             `milena config alter` and --unset",
    }]
}
