use client::{
    admin::{AdminError, Refusal},
    cluster::{Clash, ClusterError},
    connection::ConnectError,
    consumer::ConsumeError,
    group::GroupError,
    producer::ProduceError,
};
use protocol::{
    ErrorCode,
    types::{BrokerId, TopicPartition},
};

use super::*;
use crate::error::{Activity, BatchError, Guard, Listed, Resource};

#[derive(Debug, thiserror::Error)]
#[error("no controller is responding")]
struct Unsafe;

impl Guard for Unsafe {}

fn rejected(topic: &str, code: ErrorCode) -> Error {
    Error::from(Refusal { code, message: String::new() }).about(Resource::topic(topic))
}

fn hint(diagnosis: impl Into<Diagnosis>) -> String {
    let options = ClusterOptions::bootstrap("h:1").unwrap();
    Failure::new(&diagnosis.into(), Caller { options: Some(&options), ..Caller::default() }).hint.unwrap()
}

/// The arguments after the principal of each `acl add` in the hint.
fn granted(error: Error) -> Vec<String> {
    let arguments = |line: &str| Some(line.split_once("acl add User:NAME ")?.1.trim_end_matches('`').to_owned());
    hint(error).lines().filter_map(arguments).collect()
}

#[test]
fn exit_code_and_http_status_follow_from_the_kind() {
    for (error, expected) in [
        (Error::usage("no"), (2, 422)),
        (ClusterError::Unreachable { tried: Vec::new() }.into(), (3, 503)),
        (ErrorCode::GROUP_AUTHORIZATION_FAILED.into(), (1, 403)),
        (ErrorCode::GROUP_ID_NOT_FOUND.into(), (1, 404)),
        (ErrorCode::MESSAGE_TOO_LARGE.into(), (1, 413)),
        (ErrorCode::INVALID_CONFIG.into(), (1, 422)),
        (ErrorCode::REQUEST_TIMED_OUT.into(), (1, 503)),
        (Unsafe.into(), (1, 422)),
        (Error::stale_plan("it changed"), (1, 409)),
        (Error::interrupted("interrupted", 130), (130, 503)),
        (registry::Code::INCOMPATIBLE.because("No.").into(), (1, 409)),
    ] {
        let failure = Failure::of(&error);
        assert_eq!((failure.exit_code, failure.http_status), expected, "{error}");
    }
}

#[test]
fn a_wrapped_error_keeps_its_hint_and_exit_code() {
    #[derive(Debug, thiserror::Error)]
    #[error("outer")]
    struct Outer(#[source] Box<dyn StdError + Send + Sync>);

    let cause = || ClusterError::Unreachable { tried: vec![ConnectError::Refused { address: "h:1".to_owned() }] };
    for error in [
        Outer(cause().into()),
        Outer(Error::from(cause()).into()),
        Outer(AdminError::from(cause()).into()),
        Outer(ProduceError::from(cause()).into()),
        Outer(GroupError::from(ConsumeError::from(cause())).into()),
        Outer(BatchError::Interrupted(cause().into()).into()),
    ] {
        let failure = Failure::of(&error);
        assert_eq!((failure.message, failure.exit_code), (format!("outer: {}", cause()), 3));
        assert!(failure.hint.unwrap().contains("--bootstrap-server"));
    }
    assert_eq!(Failure::of(&Outer("unknown".into())).message, "outer: unknown");
}

#[test]
fn a_batch_reports_all_errors_and_the_hint_of_the_first() {
    let exists = |name| rejected(name, ErrorCode::TOPIC_ALREADY_EXISTS);
    let one = Failure::of(&BatchError::Refused(vec![exists("a")]));
    assert_eq!(one.message, "topic 'a': the topic already exists (TOPIC_ALREADY_EXISTS)");
    let both = Failure::of(&BatchError::Refused(vec![exists("a"), exists("b")]));
    assert_eq!((both.message, &both.hint), (format!("{}; {}", one.message, exists("b")), &one.hint));
    assert!(one.hint.unwrap().contains("--if-not-exists"));
}

#[test]
fn a_denied_operation_lists_all_its_acls() {
    let denied = |name| rejected(name, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    let creating = |name| denied(name).requires([RequiredAcl::topic(Operation::Create, name)]);
    assert_eq!(granted(denied("a")), ["describe topic a"]);
    assert_eq!(granted(creating("a").requires(RequiredAcl::consumer(&[], Some("g")))), ["consume TOPIC --group g"]);
    let batch = BatchError::Refused(vec![creating("a"), rejected("b", ErrorCode::INVALID_CONFIG), creating("c")]);
    assert_eq!(granted(batch.into()), ["create topic a", "create topic c"]);
}

#[test]
fn a_lower_replication_factor_is_suggested_only_if_it_can_help() {
    for (replication_factor, helps) in [(None, true), (Some(3), true), (Some(2), false), (Some(0), false)] {
        let error =
            rejected("a", ErrorCode::INVALID_REPLICATION_FACTOR).during(Activity::CreateTopic { replication_factor });
        assert_eq!(hint(Diagnosis { brokers_up: Some(2), ..error.into() }).contains("--replication-factor 2"), helps);
    }
}

#[test]
fn brokers_with_the_same_address_are_named_where_they_may_be_the_reason() {
    let clashes = Clash::among([1, 2].map(|id| (BrokerId(id), "localhost:9092".to_owned())));
    let diagnose = |code, clashes: &[Clash]| {
        let error = ProduceError::Refused { partition: TopicPartition::new("t", 0), code, message: None };
        Diagnosis::with_clashes(error.into(), clashes)
    };
    let elsewhere = diagnose(ErrorCode::NOT_LEADER_OR_FOLLOWER, &clashes);
    assert!(elsewhere.error().to_string().starts_with("brokers 1, 2 all advertise localhost:9092: "));
    assert!(hint(elsewhere).contains("advertised.listeners"));
    assert!(!diagnose(ErrorCode::NOT_LEADER_OR_FOLLOWER, &[]).has_duplicate_address);
    assert!(!diagnose(ErrorCode::MESSAGE_TOO_LARGE, &clashes).has_duplicate_address);
}

#[test]
fn only_the_items_of_a_list_begin_new_lines() {
    let listed = Listed { title: "failed:".to_owned(), items: vec!["a\nb".to_owned(), "c".to_owned()] };
    assert_eq!(Error::from_chain(&listed).about(Resource::group("x\ny")).escaped(&[]).lines().count(), 3);
}
