//! What to do next, if that depends on the command, or if the error has a meaning that only the command line knows.

use anyhow::Error;
use client::{
    cluster::{Clash, ClusterError},
    connection::CallError,
    consumer::ConsumeError,
    escape::operands,
    group::GroupError,
};
use metadata::{balance::drain::Refusal, topic_name::CONSUMER_OFFSETS};
use protocol::ErrorCode;
use tools::{
    error::message,
    failure::{cluster_error, first, refused_with},
};

use super::attempt::{Attempt, named};
use crate::text;

pub(super) fn of(error: &Error, attempt: &Attempt) -> Option<String> {
    if let Some(Clash { .. }) = error.downcast_ref() {
        return Some(
            "So requests for all of them go to the same one. Set advertised.listeners on each broker to an address at \
             which clients and the other brokers can reach it."
                .to_owned(),
        );
    }
    if let Some(refusal) = error.downcast_ref() {
        return Some(of_drain(refusal));
    }
    if error.chain().any(|cause| matches!(cause.downcast_ref(), Some(ConsumeError::OutOfRange { .. }))) {
        return Some("Use --offset beginning for the first record, or --offset end --follow for new ones.".into());
    }
    if error.chain().any(|cause| matches!(cause.downcast_ref(), Some(ConsumeError::Unreadable { .. }))) {
        return Some(
            "The replica on that broker may be damaged, and another one may be intact. Once the broker has found the \
             damage, `milena cluster describe` says what helps. A later --offset reads the records behind this batch."
                .to_owned(),
        );
    }
    if let Some(GroupError::Refused {
        what: "join",
        code: ErrorCode::INCONSISTENT_GROUP_PROTOCOL | ErrorCode::GROUP_ID_NOT_FOUND,
        ..
    }) = error.chain().find_map(|cause| cause.downcast_ref())
    {
        return Some("The group may be of another type (see `milena group list`). Choose another --group.".into());
    }
    let error = first(error.as_ref());
    if let (Some(ClusterError::Call(CallError::Closed { .. })), None) = (cluster_error(error), &attempt.user) {
        let how = match &attempt.origin.login {
            Some(file) => format!("give {file} the configs"),
            None => "give --command-config a file with".to_owned(),
        };
        return Some(format!(
            "If the listener wants a login, {how} security.protocol=SASL_SSL or SASL_PLAINTEXT, sasl.mechanism and \
             sasl.jaas.config. Otherwise, see the log of the broker."
        ));
    }
    attempt.missing_topic.map(|topic| of_missing_topic(topic, attempt)).or_else(|| of_code(error, attempt))
}

fn of_drain(refusal: &Refusal) -> String {
    match refusal {
        Refusal::TooFewBrokers { left: 0, .. } => "Start another broker first.".to_owned(),
        Refusal::TooFewBrokers { left, .. } => format!(
            "Start another broker first, or keep fewer replicas: `milena topic list --internal` shows the topics, and \
             `milena topic replicas TOPIC --replication-factor {left}` changes one."
        ),
        Refusal::NoRoom { .. } => {
            "Start another broker first, or delete old records with `milena topic trim TOPIC --before TIME`.".to_owned()
        }
        // Another replica may have most of the records.
        Refusal::Offline { only_on: None, .. } => "`milena cluster describe` says what helps.".to_owned(),
        Refusal::Offline { partition, .. } => format!(
            "Start that broker. If its disk is lost, format a new one with the same node.id, and start that: the \
             partition then has what is in the remote store, or nothing. `milena topic delete {}` gives up the whole \
             topic, also in the remote store.",
            operands(&[&partition.topic])
        ),
        Refusal::AlsoCordoned { broker, .. } => {
            format!("Drain both brokers with one command, or run `milena cluster drain {broker} --undo` first.")
        }
    }
}

/// Brokers create the topic of a coordinator when it is first needed, but only with all its replicas.
fn of_missing_topic(topic: &str, attempt: &Attempt) -> String {
    let brokers = attempt.brokers.unwrap_or(1);
    let (config, more) = match topic {
        CONSUMER_OFFSETS => ("offsets.topic.replication.factor", ""),
        _ if brokers == 1 => ("transaction.state.log.replication.factor", " and transaction.state.log.min.isr=1"),
        _ => ("transaction.state.log.replication.factor", ""),
    };
    if brokers >= 3 {
        let up = are_up(brokers);
        return format!("The cluster has not created {topic} yet. If this stays, {config} may be too high: {up}.");
    }
    format!(
        "The cluster has not created {topic}. That takes as many brokers as {config} says, 3 by default, and {}.\n\
         Start more brokers, or set {config}={brokers}{more} in the file of each node, and restart the nodes.",
        are_up(brokers)
    )
}

fn are_up(brokers: usize) -> String {
    format!("{} {} up", text::counted(brokers as i64, "broker"), if brokers == 1 { "is" } else { "are" })
}

fn of_code(error: &(dyn std::error::Error + 'static), attempt: &Attempt) -> Option<String> {
    let one = |names| named(names, error).first().map(|name| operands(&[name]));
    let (topic, said) = (one(attempt.topics()), message(error));
    Some(match (refused_with(error)?, attempt.command.as_str()) {
        (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "topic delete") => {
            "`milena topic list` shows all topics. Use --if-exists to ignore this.".to_owned()
        }
        (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "produce") => format!(
            "`milena topic list` shows all topics; `milena topic create {}` creates this one, or names the quota or \
             the right that is in the way.",
            topic?
        ),
        (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "consume") => {
            format!("`milena topic list` shows all topics; `milena topic create {}` creates this one.", topic?)
        }
        (ErrorCode::TOPIC_ALREADY_EXISTS, _) => {
            format!("`milena topic describe {}` shows it. Use --if-not-exists to ignore this.", topic?)
        }
        (ErrorCode::INVALID_REPLICATION_FACTOR, _) => {
            let wanted = attempt.value("replication_factor").and_then(|number| number.parse::<i64>().ok());
            let brokers = attempt.brokers.filter(|up| wanted.is_none_or(|wanted| wanted > *up as i64))?;
            format!("Only {}. Use --replication-factor {brokers}, or start more brokers.", are_up(brokers))
        }
        (ErrorCode::NON_EMPTY_GROUP | ErrorCode::UNKNOWN_MEMBER_ID, "group delete" | "group reset-offsets") => {
            format!(
                "Stop the members of the group first; `milena group describe {}` shows them.",
                one(attempt.groups())?
            )
        }
        (ErrorCode::MESSAGE_TOO_LARGE, "produce") => {
            // Only Milena's brokers say how large the batch is.
            let size = said.split_once("the batch has ")?.1.split(' ').next()?.parse::<u64>().ok()?;
            let limit = size.checked_next_multiple_of(1 << 20)?;
            format!("`milena topic alter --set max.message.bytes={limit} {}` allows this size.", topic?)
        }
        (ErrorCode::INVALID_RECORD, "produce") if said.contains("compacted topic") => {
            "Give each record a key: with --key-separator : each line is KEY:VALUE.".to_owned()
        }
        _ => return None,
    })
}
