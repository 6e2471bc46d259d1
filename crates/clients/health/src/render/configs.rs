//! Configs in the nodes' files that have no effect.

use client::escape;

use super::{name, verb};
use crate::{
    Sentence,
    problems::configs::{OverriddenConfigs, SetDefaults, weakens_durability},
    sentence::say,
};

pub(super) fn describe(OverriddenConfigs(all): &OverriddenConfigs) -> (Sentence, Sentence) {
    let each = all.iter().map(|(config, nodes)| {
        let default = format!("{}={}", config.name, config.dynamic_value);
        say!["the default ", name(&default), " overrides ", name(&config.static_name), " in the file of ", nodes]
            .then_if(weakens_durability(config), "writes with acks=all are less durable than configured there")
    });
    let what = verb(
        all,
        "a dynamic cluster default overrides a static config",
        "dynamic cluster defaults override static configs",
    );
    (say![what], each.collect())
}

pub(super) fn advise(SetDefaults(wanted): &SetDefaults) -> Sentence {
    if wanted.is_empty() {
        return say!["the other brokers may need the default, so change those lines to match it, or remove them"];
    }
    let changes =
        wanted.iter().map(|(name, value)| format!(" --set {}", escape::for_shell(&format!("{name}={value}"))));
    let command = format!("`milena config alter broker default{}`", String::from_iter(changes));
    say!["to apply the static values, run ", name(&command)].then("otherwise, remove them from the files")
}
