//! Dynamic configs that some or all nodes do not support.

use super::{counted, name, verb, when};
use crate::{
    Sentence,
    problems::support::{SupportProblem, SupportRemedy},
    sentence::say,
};

pub(super) fn describe(problem: &SupportProblem) -> (Sentence, Sentence) {
    match problem {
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
            "Milena keeps such configs for the version that wrote them; if you do not need one, remove it with \
             `milena config alter` and --unset",
    }]
}
