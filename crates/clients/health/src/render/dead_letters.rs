//! Share groups that cannot write to their dead-letter topics.

use client::escape::for_shell;
use metadata::dead_letters::{COPY_RECORDS, ENABLE, TOPIC_NAME};
use protocol::status::{DeadLetterFault, DeadLetterFaultKind};

use super::{counted, name};
use crate::{Sentence, sentence::say};

const LISTED_MAX: usize = 3;

pub(super) fn describe(faults: &[DeadLetterFault]) -> (Sentence, Sentence) {
    let each = faults.iter().take(LISTED_MAX).map(|DeadLetterFault { group, topic, kind }| {
        say!["group ", name(group), " cannot write to ", name(topic), ", because ", name(&kind.to_string())]
    });
    (say![counted(faults.len(), "share group"), " cannot write dead letters"], each.collect())
}

pub(super) fn advise(DeadLetterFault { group, topic, kind }: &DeadLetterFault) -> Sentence {
    let (group, topic) = (for_shell(group), for_shell(topic));
    let command = match kind {
        DeadLetterFaultKind::FeatureDisabled => "milena feature upgrade share.version=2".to_owned(),
        DeadLetterFaultKind::Missing => format!("milena topic create {topic} --config {ENABLE}=true"),
        DeadLetterFaultKind::NotEnabled => format!("milena config alter topic {topic} --set {ENABLE}=true"),
        DeadLetterFaultKind::NeedsKeys => format!("milena config alter group {group} --set {COPY_RECORDS}=true"),
        DeadLetterFaultKind::Denied => {
            let check = format!("`milena acl check User:BROKER write topic {topic}`");
            return say!["allow the brokers' user to write to it. ", name(&check), " shows what denies it"];
        }
        DeadLetterFaultKind::Stalled { .. } | DeadLetterFaultKind::Unknown => format!("milena topic describe {topic}"),
        DeadLetterFaultKind::InvalidName | DeadLetterFaultKind::WrongPrefix { .. } => {
            format!("milena config alter group {group} --set {TOPIC_NAME}=TOPIC")
        }
    };
    say!["run ", name(&format!("`{command}`"))]
}
