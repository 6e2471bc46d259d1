//! A stricter retention waits one full check interval, however it was set.

use std::path::Path;

use protocol::{
    ErrorCode, bugs,
    messages::{
        alter_configs::{AlterConfigsRequest, AlterConfigsResource, AlterableConfig},
        create_topics::CreateTopicsRequest,
    },
    records::{BatchBuilder, Compression},
    types::Timestamp,
};
use storage::disk::{Disk, Open};

use super::{TINY, start_of};
use crate::{
    cluster::{Cluster, is_agreed},
    configs::{BROKER, SET, TOPIC, alter, value},
    following,
    node::TestNode,
    requests::{START, fetch_partition, fetch_request, led_by_each, only_fetched, only_produced, produce_request},
    tiers::{self, changed_configs},
};

type Config = (&'static str, &'static str);

const INTERVAL: Config = ("log.retention.check.interval.ms", "30000");
const FOREVER: Config = ("retention.ms", "-1");
const COMPACT: Config = ("cleanup.policy", "compact");
const NO_COMPACTION_YET: Config = ("min.compaction.lag.ms", "9000000000");
const DELETE: i8 = 1;

fn month_old_record() -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::NONE);
    builder.append(Timestamp(START.wall.0 - 30 * 86_400_000), Some(b"key"), Some(b"value"), &[]);
    builder.build()
}

fn pass_seconds(node: &TestNode, seconds: u64) {
    (0..seconds).for_each(|_| node.pass_ms(1000));
}

/// A topic with three month-old records of one key, shortly before a periodic check.
fn with_records(settings: &[Config], configs: &[Config]) -> TestNode {
    let node = TestNode::with(&[&[INTERVAL], settings].concat());
    node.topic("t", 1, &[&[TINY], configs].concat());
    (0..3).for_each(|_| _ = node.produced("t", month_old_record()));
    pass_seconds(&node, 27);
    node
}

fn set(node: &TestNode, config: Config) {
    assert_eq!(tiers::alter(node, &[config]), ErrorCode::NONE);
}

fn records(node: &TestNode) -> usize {
    tiers::read(node, start_of(node), 0).len()
}

#[track_caller]
fn assert_deletes_after_one_interval(node: &TestNode, case: &str) {
    // After a restart, the first check skips logs that are not open yet.
    node.node.replicas.open_logs();
    node.node.replicas.enforce_retention(&node.node.replicas.dir_work[0], node.now());
    pass_seconds(node, 29);
    assert_eq!(records(node), 3, "{case}: deleted too early");
    pass_seconds(node, 4);
    assert!(records(node) < 3, "{case}: not deleted");
}

#[test]
fn a_stricter_topic_config_waits_one_interval() {
    for (configs, change) in [
        (&[FOREVER][..], ("retention.ms", SET, Some("2592000"))),
        (&[FOREVER], ("retention.ms", DELETE, None)),
        (&[FOREVER], ("retention.bytes", SET, Some("1"))),
        (&[FOREVER], ("cleanup.policy", SET, Some("compact"))),
        (&[COMPACT, NO_COMPACTION_YET], ("cleanup.policy", SET, Some("delete"))),
        (&[COMPACT, NO_COMPACTION_YET], ("min.compaction.lag.ms", SET, Some("0"))),
    ] {
        let node = with_records(&[], configs);
        assert_eq!(alter(&node, TOPIC, "t", &[change]), ErrorCode::NONE);
        assert_deletes_after_one_interval(&node, &format!("{change:?}"));
    }
}

#[test]
fn a_stricter_default_waits_one_interval() {
    for broker in ["", "1"] {
        let node = with_records(&[("log.retention.hours", "-1")], &[]);
        assert_eq!(alter(&node, BROKER, broker, &[("log.retention.ms", SET, Some("30"))]), ErrorCode::NONE);
        assert_deletes_after_one_interval(&node, broker);
    }
    let (disk, mut settings, now) = with_records(&[("log.retention.hours", "-1")], &[]).die();
    settings.insert("log.retention.ms", "30");
    assert_deletes_after_one_interval(&TestNode::open(disk, settings, now).expect("it starts"), "server.properties");
}

#[test]
fn remote_retention_waits_one_interval() {
    let node = with_records(&tiers::SETTINGS[..2], &[tiers::TIERED[0], tiers::TIERED[2], FOREVER]);
    assert_eq!(tiers::copies(&node), 2);
    set(&node, ("retention.ms", "1000"));
    assert_deletes_after_one_interval(&node, "tiered");
}

#[test]
fn a_policy_that_alter_configs_has_reset_can_be_restored() {
    let node = with_records(&[], &[COMPACT, NO_COMPACTION_YET]);
    let configs = vec![AlterableConfig { name: "segment.bytes".into(), value: Some("2000000".into()) }];
    let resources = vec![AlterConfigsResource { resource_type: TOPIC, resource_name: "t".into(), configs }];
    node.ask(2, &AlterConfigsRequest { resources, validate_only: false });
    assert_eq!(value(&node, TOPIC, "t", "cleanup.policy"), "delete");
    pass_seconds(&node, 29);
    assert_eq!(tiers::alter(&node, &[COMPACT, NO_COMPACTION_YET]), ErrorCode::NONE);
    pass_seconds(&node, 70);
    assert_eq!(records(&node), 3);
}

#[test]
fn a_second_change_gets_its_own_grace_period() {
    let node = with_records(&[], &[FOREVER]);
    set(&node, ("retention.ms", "9000000000"));
    pass_seconds(&node, 20);
    set(&node, ("retention.ms", "9000000"));
    assert_deletes_after_one_interval(&node, "second change");
}

#[test]
fn a_restart_does_not_shorten_the_grace_period() {
    for config in [("retention.ms", "1000"), COMPACT] {
        let node = with_records(&[], &[FOREVER]);
        set(&node, config);
        assert_deletes_after_one_interval(&node.kill(), config.0);
    }
}

#[test]
fn a_leader_change_does_not_shorten_the_grace_period() {
    let mut cluster = Cluster::new(3, &[INTERVAL, ("log.retention.ms", "-1")]);
    cluster.until("a cluster of three", is_agreed);
    cluster.ask(0, 7, &CreateTopicsRequest { topics: vec![led_by_each()], ..CreateTopicsRequest::default() });
    cluster.pass(1000);
    let produced = cluster.ask(0, 11, &produce_request(-1, &[("t", 0, month_old_record())]));
    assert_eq!(only_produced(produced).error_code, ErrorCode::NONE);
    cluster.ask(0, 1, &changed_configs("t", &[("retention.ms", "1000")]));
    let stop_ms = cluster.stop(0);
    for (ms, expected) in [(29_000 - stop_ms, ErrorCode::NONE), (5000, ErrorCode::OFFSET_OUT_OF_RANGE)] {
        cluster.pass(ms);
        let fetched = cluster.ask(1, 12, &fetch_request(&[("t", &[fetch_partition(0, 0)])]));
        assert_eq!(only_fetched(fetched).error_code, expected);
    }
}

#[test]
fn a_broker_that_missed_the_correction_does_not_enforce_the_mistake() {
    fn scenario() {
        let mut cluster = Cluster::new(3, &[("log.retention.check.interval.ms", "11000"), ("log.retention.ms", "-1")]);
        cluster.until("a cluster of three", is_agreed);
        let controller = cluster.controller().expect("there is one");
        let stale = (controller + 1) % 3;
        following::create(&mut cluster, 1, &[TINY]);
        for _ in 0..3 {
            let produced = cluster.ask(0, 11, &produce_request(-1, &[(following::TOPIC, 0, month_old_record())]));
            assert_eq!(only_produced(produced).error_code, ErrorCode::NONE);
        }
        cluster.ask(controller, 1, &changed_configs(following::TOPIC, &[("retention.ms", "1000")]));
        cluster.pass(1000);
        cluster.pause(stale, true);
        // It stays cut off when it resumes.
        (0..3).filter(|other| *other != stale).for_each(|other| cluster.cut(stale, other, true));
        cluster.ask(controller, 1, &changed_configs(following::TOPIC, &[FOREVER]));
        cluster.pass(11_000);
        cluster.pause(stale, false);
        cluster.pass(3000);
        assert_eq!(following::replica(&cluster, stale).log_start().0, 0);
    }
    scenario();
    protocol::bugs::are_noticed(&[("stale-broker-ends-grace", scenario)]);
}

#[test]
fn only_a_nearly_full_disk_ends_the_grace_period() {
    let node = with_records(&[], &[FOREVER]);
    let (free, total) = node.disk.space(&node.path("")).expect("a disk");
    node.disk.set_capacity(total - free + (100 << 30));
    let other = node.disk.open(Path::new("/other"), Open::OrCreate).expect("a file");
    set(&node, ("retention.ms", "1000"));
    for (percent, left, reported) in [(90, 3, "30000"), (96, 0, "0")] {
        other.allocate(percent << 30).expect("there is space");
        pass_seconds(&node, 13);
        assert_eq!((records(&node), &*value(&node, BROKER, "1", "milena.retention.grace.ms")), (left, reported));
    }
}

#[test]
fn a_missing_grace_period_is_noticed() {
    let tests: [fn(); 5] = [
        a_stricter_topic_config_waits_one_interval,
        a_stricter_default_waits_one_interval,
        remote_retention_waits_one_interval,
        a_policy_that_alter_configs_has_reset_can_be_restored,
        a_restart_does_not_shorten_the_grace_period,
    ];
    bugs::are_noticed(&tests.map(|test| ("retention-has-no-grace", test)));
}
