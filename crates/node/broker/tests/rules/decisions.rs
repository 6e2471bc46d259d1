//! Decisions about metadata that are too large for one batch of the metadata log, and what a client only mentions.

use protocol::{
    ErrorCode,
    messages::{
        alter_configs::{
            AlterConfigsRequest, AlterConfigsResource as ReplaceResource, AlterableConfig as ReplaceConfig,
        },
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
        metadata::{MetadataRequest, MetadataRequestTopic},
    },
    types::Str,
};

use crate::{
    configs::{BROKER, SET, TOPIC, value},
    node::TestNode,
};

/// So many values of this length are more than 8 MiB.
const VALUES: usize = 262;
const LENGTH: usize = 32_700;

fn name(index: usize) -> Str<'static> {
    format!("of.a.plugin.{index}").into()
}

fn large_value() -> Option<Str<'static>> {
    Some("v".repeat(LENGTH).into())
}

/// The node still decides, and what it decided is there after a restart.
fn assert_goes_on(node: TestNode) {
    assert_eq!(node.node.trouble(), None);
    node.topic("afterwards", 1, &[]);
    let node = node.restart();
    assert!(node.node.image().topics.by_name("afterwards").is_some());
}

#[test]
fn configs_that_are_too_many_at_once_are_refused_and_the_node_goes_on() {
    let node = TestNode::new();
    let all = (0..VALUES).map(|i| AlterableConfig { name: name(i), config_operation: SET, value: large_value() });
    let resource = |configs| AlterConfigsResource { resource_type: BROKER, resource_name: "1".into(), configs };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource(all.collect())], validate_only: false };
    let response = node.ask(1, &request).responses.remove(0);
    assert_eq!(response.error_code, ErrorCode::POLICY_VIOLATION);
    assert!(response.error_message.expect("a message").to_string().contains("excessively large"));

    // Half as many are taken.
    let mut request = request;
    request.resources[0].configs.truncate(VALUES / 2);
    assert_eq!(node.ask(1, &request).responses[0].error_code, ErrorCode::NONE);
    assert_goes_on(node);
}

#[test]
fn configs_that_replace_others_are_held_to_the_same() {
    let node = TestNode::new();
    let configs = (0..VALUES).map(|i| ReplaceConfig { name: name(i), value: large_value() }).collect();
    let resources = vec![ReplaceResource { resource_type: BROKER, resource_name: "1".into(), configs }];
    let response = node.ask(2, &AlterConfigsRequest { resources, validate_only: false }).responses.remove(0);
    assert_eq!(response.error_code, ErrorCode::POLICY_VIOLATION);
    assert_goes_on(node);
}

#[test]
fn an_internal_topic_that_a_client_mentions_is_made_as_kafka_makes_it() {
    let node = TestNode::with(&[
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.segment.bytes", "2097152"),
        ("share.coordinator.state.topic.replication.factor", "1"),
        ("num.partitions", "4"),
    ]);
    type Configs = &'static [(&'static str, &'static str)];
    let expected: [(&'static str, usize, Configs); 3] = [
        (
            "__transaction_state",
            50,
            &[
                ("cleanup.policy", "compact"),
                ("compression.type", "uncompressed"),
                ("min.insync.replicas", "2"),
                ("segment.bytes", "2097152"),
                ("unclean.leader.election.enable", "false"),
            ],
        ),
        (
            "__share_group_state",
            50,
            &[
                ("cleanup.policy", "delete"),
                ("compression.type", "producer"),
                ("min.insync.replicas", "2"),
                ("retention.ms", "-1"),
                ("segment.bytes", "104857600"),
            ],
        ),
        ("a-user-s", 4, &[("cleanup.policy", "delete")]),
    ];
    let topics =
        expected.iter().map(|(name, ..)| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() });
    let topics = Some(topics.collect());
    let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..MetadataRequest::default() };
    node.ask(12, &request);
    let answers = node.ask(12, &request).topics;
    for ((name, partitions, configs), answer) in expected.into_iter().zip(answers) {
        assert_eq!((answer.error_code, answer.partitions.len()), (ErrorCode::NONE, partitions), "{name}");
        for (config, set) in configs {
            assert_eq!(value(&node, TOPIC, name, config), *set, "{name} {config}");
        }
    }
}

#[test]
fn a_snapshot_that_was_never_finished_is_gone_after_the_next_start() {
    let node = TestNode::new();
    let part = node.path("__cluster_metadata-0/00000000000000004711-0000000003.checkpoint.part");
    storage::disk::write_file(&node.disk, &part, b"half of one").expect("it is written").sync().expect("and synced");
    let node = node.kill();
    let left = storage::Disk::list(&node.disk, &node.path("__cluster_metadata-0")).expect("it is there");
    assert!(left.iter().all(|entry| !entry.name.ends_with(".part")), "{left:?}");
}
