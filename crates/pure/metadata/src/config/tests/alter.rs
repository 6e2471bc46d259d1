use super::of;
use crate::config::alter::{alter_incrementally, check_new_topic, replace_all};
use crate::config::def::ResourceType::{self, Broker, ClientMetrics, Group, Topic};
use crate::config::layers::{BrokerLayers, Overrides};
use crate::config::{Altered, Change, Standing};

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

fn standing(file: &Overrides) -> Standing<'_> {
    let broker = BrokerLayers::of_file(file);
    Standing { broker, elr_enabled: true, has_remote_storage: true, has_cordoned_dirs: true }
}

type Request<'a> = [(&'a str, i8, Option<&'a str>)];

fn alter(resource: ResourceType, name: &str, existing: &Overrides, request: &Request<'_>) -> Result<Altered, i16> {
    let file = of(&[("node.id", "1"), ("listeners", "PLAINTEXT://:9092")]);
    let standing = standing(&file);
    let changes: Vec<_> = request.iter().map(|&(name, operation, value)| Change { name, operation, value }).collect();
    alter_incrementally(resource, name, existing, &changes, standing).map_err(|error| error.code())
}

/// The records for a topic with these overrides.
fn topic(existing: &[(&str, &str)], request: &Request<'_>) -> Result<Vec<(String, Option<String>)>, i16> {
    alter(Topic, "t", &of(existing), request).map(|altered| altered.changes)
}

fn change(name: &str, value: Option<&str>) -> Vec<(String, Option<String>)> {
    vec![(name.to_owned(), value.map(str::to_owned))]
}

/// The error code for setting one config; 0 if it is accepted.
fn set(resource: ResourceType, name: &str, config: &str, value: &str) -> i16 {
    alter(resource, name, &Overrides::new(), &[(config, SET, Some(value))]).map_or_else(|code| code, |_| 0)
}

#[test]
fn the_four_operations_on_a_topic() {
    let delete = [("cleanup.policy", "delete")];
    let both = change("cleanup.policy", Some("delete,compact"));
    assert_eq!(topic(&[], &[("retention.ms", SET, Some("5"))]), Ok(change("retention.ms", Some("5"))));
    assert_eq!(topic(&[], &[("cleanup.policy", APPEND, Some("compact"))]), Ok(both.clone()), "onto the default");
    assert_eq!(topic(&delete, &[("cleanup.policy", APPEND, Some("compact"))]), Ok(both));
    assert_eq!(topic(&delete, &[("cleanup.policy", APPEND, Some("delete"))]), Ok(vec![]), "twice keeps one");
    assert_eq!(topic(&delete, &[("cleanup.policy", SUBTRACT, Some("delete"))]), Ok(change("cleanup.policy", Some(""))));
    assert_eq!(topic(&delete, &[("cleanup.policy", DELETE, None)]), Ok(change("cleanup.policy", None)));
    assert_eq!(topic(&[], &[("retention.ms", DELETE, None)]), Ok(vec![]), "an unset key");
}

#[test]
fn a_bad_request_on_a_topic_has_kafkas_code() {
    assert_eq!(topic(&[], &[("retention.ms", SET, Some("soon"))]), Err(40));
    assert_eq!(topic(&[], &[("retention", SET, Some("5"))]), Err(40));
    assert_eq!(topic(&[], &[("retention.ms", APPEND, Some("5"))]), Err(40));
    assert_eq!(topic(&[], &[("retention.ms", SET, None)]), Err(42));
    assert_eq!(topic(&[], &[("retention.ms", SET, Some("5")), ("retention.ms", DELETE, None)]), Err(42));
    assert_eq!(topic(&[], &[("retention.ms", 4, Some("5"))]), Err(-1));
    assert_eq!(topic(&[], &[("leader.replication.throttled.replicas", SET, Some(&"0:1,".repeat(9000)))]), Err(40));
    assert_eq!(set(Topic, "", "retention.ms", "5"), 42);
}

#[test]
fn one_bad_key_refuses_the_whole_resource() {
    let request = [("segment.ms", SET, Some("5000")), ("retention.ms", SET, Some("soon"))];
    assert_eq!(topic(&[], &request), Err(40));
}

#[test]
fn what_is_not_supported_yet_is_accepted_at_its_default_only() {
    const NAME: &str = "metric.reporters";
    assert_eq!(set(Broker, "1", NAME, "org.apache.kafka.common.metrics.JmxReporter"), 0);
    assert_eq!(set(Broker, "1", NAME, " org.apache.kafka.common.metrics.JmxReporter"), 0, "written otherwise");
    assert_eq!(set(Broker, "1", NAME, "my.Reporter"), 40);
}

#[test]
fn a_tiered_topic_has_configs_that_fit_together() {
    const ON: (&str, &str) = ("remote.storage.enable", "true");
    let code = |existing: &[(&str, &str)], changes: &[(&str, &str)]| {
        let changes: Vec<_> = changes.iter().map(|&(name, value)| (name, SET, Some(value))).collect();
        topic(existing, &changes).map_or_else(|code| code, |_| 0)
    };
    assert_eq!(code(&[], &[ON, ("local.retention.ms", "1000")]), 0);
    assert_eq!(code(&[], &[ON, ("cleanup.policy", "compact")]), 40);
    assert_eq!(code(&[ON], &[("cleanup.policy", "compact,delete")]), 40);
    assert_eq!(code(&[ON], &[("retention.ms", "1000"), ("local.retention.ms", "1001")]), 40);
    assert_eq!(code(&[ON], &[("retention.ms", "1000"), ("local.retention.ms", "-1")]), 40);
    assert_eq!(code(&[ON], &[("retention.ms", "-1"), ("local.retention.ms", "5000")]), 0);
    assert_eq!(code(&[ON], &[("remote.log.copy.disable", "true"), ("local.retention.bytes", "5000")]), 40);
    assert_eq!(code(&[ON], &[("remote.log.copy.disable", "true")]), 0);
    assert_eq!(code(&[ON], &[("remote.storage.enable", "false")]), 40, "what about the records in the store?");
    assert_eq!(code(&[ON], &[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]), 0);
}

#[test]
fn a_bad_request_on_a_broker_has_kafkas_code() {
    assert_eq!(set(Broker, "1", "max.connections", "100"), 0);
    assert_eq!(set(Broker, "1", "max.connections", "many"), 42);
    assert_eq!(set(Broker, "1", "num.partitions", "2"), 42, "read-only");
    assert_eq!(set(Broker, "1", "num.io.threads", "17"), 42, "more than doubled");
    assert_eq!(set(Broker, "1", "num.io.threads", "3"), 42, "less than half");
    assert_eq!(set(Broker, "", "remote.log.manager.copier.thread.pool.size", "21"), 42);
    assert_eq!(set(Broker, "", "remote.log.manager.copier.thread.pool.size", "20"), 0);
    assert_eq!(set(Broker, "", "listeners", "PLAINTEXT://:9094"), 42, "a per-broker config for all");
    assert_eq!(set(Broker, "1", "ssl.keystore.type", "PEM"), 42, "without its listener");
    assert_eq!(set(Broker, "", "log.retention.ms", "0"), 42, "against the rules between configs");
    assert_eq!(set(Broker, "", "log.retention.ms", "-1"), 0);
    assert_eq!(set(Broker, "one", "max.connections", "1"), 42);
    assert_eq!(set(Broker, "1", "my.plugin.setting", "x"), 0, "nobody knows it, a plugin may");
    assert_eq!(set(Broker, "1", "milena.nonsense", "x"), 40);
    assert_eq!(set(Broker, "", "milena.durability", "power-loss"), 0);
    let unknown = alter(Broker, "1", &Overrides::new(), &[("max.connections", 9, Some("1"))]);
    assert_eq!(unknown.map(|_| ()), Err(42));
}

#[test]
fn what_could_not_be_set_can_still_be_removed() {
    let existing = of(&[("num.partitions", "2")]);
    let altered = alter(Broker, "1", &existing, &[("num.partitions", DELETE, None)]).expect("accepted");
    assert_eq!(altered.changes, change("num.partitions", None));
}

#[test]
fn listeners_cannot_be_changed_while_the_node_runs() {
    assert_eq!(set(Broker, "1", "listeners", "PLAINTEXT://:9092"), 0, "as it is");
    assert_eq!(set(Broker, "1", "listeners", "PLAINTEXT://:9094"), 40);
    assert_eq!(set(Broker, "1", "listener.name.plaintext.max.connections", "5"), 0, "but how many may use one can");
    assert_eq!(set(Broker, "", "listener.name.plaintext.max.connections", "5"), 42, "each node has its own");
    assert_eq!(set(Broker, "1", "listener.name.plaintext.ssl.keystore.location", "/new.jks"), 0, "and its certificate");
    assert_eq!(set(Broker, "1", "ssl.keystore.location", "/new.jks"), 42, "which belongs to a listener");
}

#[test]
fn min_insync_replicas_belongs_to_the_cluster_while_elr_is_on() {
    assert_eq!(set(Broker, "1", "min.insync.replicas", "1"), 40);
    assert_eq!(set(Broker, "", "min.insync.replicas", "2"), 0);
    let existing = of(&[("min.insync.replicas", "1")]);
    let removal = alter(Broker, "", &existing, &[("min.insync.replicas", DELETE, None)]);
    assert_eq!(removal.map(|_| ()), Err(40));
}

#[test]
fn a_broker_config_is_written_again_even_if_it_stays() {
    let existing = of(&[("max.connections", "5")]);
    let altered = alter(Broker, "1", &existing, &[("max.connections", SET, Some("5"))]).expect("accepted");
    assert_eq!(altered.changes, change("max.connections", Some("5")));
}

#[test]
fn a_bad_request_on_a_group_or_subscription_has_kafkas_code() {
    assert_eq!(set(Group, "g", "consumer.session.timeout.ms", "45000"), 0);
    assert_eq!(set(Group, "g", "consumer.session.timeout.ms", "1000"), 40, "below the broker's minimum");
    assert_eq!(set(Group, "g", "streams.num.standby.replicas", "3"), 40);
    assert_eq!(set(Group, "g", "consumer.nonsense", "1"), 40);
    assert_eq!(set(Group, "", "consumer.session.timeout.ms", "45000"), 42);
    assert_eq!(set(ClientMetrics, "s", "interval.ms", "99"), 42);
    assert_eq!(set(ClientMetrics, "s", "interval.ms", "often"), 40);
    assert_eq!(set(ClientMetrics, "s", "nonsense", "1"), 42);
    assert_eq!(set(ClientMetrics, "s", "match", "client_name=x"), 40);
}

#[test]
fn directories_are_cordoned_only_if_the_metadata_can_say_so() {
    let file = of(&[("node.id", "1"), ("listeners", "PLAINTEXT://:9092")]);
    let change = [Change { name: "cordoned.log.dirs", operation: SET, value: Some("*") }];
    let alter = |standing| alter_incrementally(Broker, "1", &Overrides::new(), &change, standing);
    alter(standing(&file)).expect("accepted");
    let error = alter(Standing { has_cordoned_dirs: false, ..standing(&file) }).expect_err("too old");
    assert!(error.code() == 40 && error.to_string().contains("metadata.version >= 4.3-IV0"), "{error}");
}

#[test]
fn replacing_all_puts_back_what_is_not_named() {
    let file = Overrides::new();
    let standing = standing(&file);
    let existing = of(&[("retention.ms", "5"), ("segment.ms", "6"), ("flush.ms", "7")]);
    let request = [("segment.ms", Some("6")), ("flush.ms", Some("8"))];
    let altered = replace_all(Topic, "t", &existing, &request, standing).expect("accepted");
    let expected = [("flush.ms".to_owned(), Some("8".to_owned())), ("retention.ms".to_owned(), None)];
    assert_eq!(altered.changes, expected);
    let code = |request: &[(&str, Option<&str>)]| {
        replace_all(Topic, "t", &existing, request, standing).map_err(|error| error.code()).map(|_| ())
    };
    assert_eq!(code(&[("flush.ms", None)]), Err(42));
    assert_eq!(code(&[("flush.ms", Some("1")), ("flush.ms", Some("2"))]), Err(42));
    assert_eq!(code(&[("flush", Some("1"))]), Err(40));
}

#[test]
fn a_topic_is_not_created_with_configs_that_are_none() {
    let file = Overrides::new();
    let standing = standing(&file);
    let code = |configs: &[(&str, &str)]| check_new_topic(&of(configs), standing).map_or_else(|e| e.code(), |_| 0);
    assert_eq!(code(&[("retention.ms", "5"), ("cleanup.policy", "compact,delete")]), 0);
    assert_eq!(code(&[("retention", "5")]), 40);
    assert_eq!(code(&[("segment.bytes", "1")]), 40);
    assert_eq!(code(&[("remote.storage.enable", "yes")]), 40);
    let without_store = Standing { has_remote_storage: false, ..standing };
    let error = check_new_topic(&of(&[("remote.storage.enable", "true")]), without_store).expect_err("no store");
    assert!(error.code() == 40 && error.to_string().contains("milena.remote.storage"), "{error}");
}

#[test]
fn an_upload_waits_for_the_copy_lag_but_no_longer_than_local_retention() {
    let is_due = |configs: &[(&str, &str)], age_ms, newer_bytes| {
        let file = Overrides::new();
        crate::config::TopicConfig::new(BrokerLayers::of_file(&file), &of(configs)).is_upload_due(age_ms, newer_bytes)
    };
    assert!(is_due(&[], 0, 0));
    let lags = [("remote.copy.lag.ms", "100"), ("remote.copy.lag.bytes", "50")];
    assert_eq!(
        [(99, 49), (100, 0), (0, 50), (-1, 0)].map(|(ms, bytes)| is_due(&lags, ms, bytes)),
        [false, true, true, true]
    );
    let local = [("remote.storage.enable", "true"), ("remote.copy.lag.ms", "-1"), ("local.retention.ms", "70")];
    assert_eq!([69, 70].map(|ms| is_due(&local, ms, u64::MAX)), [false, true]);
    assert_eq!(topic(&local, &[("remote.copy.lag.ms", SET, Some("71"))]), Err(40));
}
