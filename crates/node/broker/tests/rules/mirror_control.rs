//! Who may change mirrors, and what a broker does before the controller sees the change.

use metadata::mirror::{MirrorConfig, TOPIC_CONFIG, config_name};
use protocol::{
    ErrorCode,
    messages::{
        create_acls::{AclCreation, CreateAclsRequest},
        create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic},
        create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
        describe_configs::{DescribeConfigsRequest, DescribeConfigsResource},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
        metadata::{MetadataRequest, MetadataRequestTopic},
    },
    status::{Sections, StatusReport, legacy},
    types::BrokerId,
};
use server_common::{Destination, NoResponse, Peer, Principal, REGISTRY_CLIENT_ID};

use crate::{
    cluster::{Cluster, is_agreed},
    following,
    logged::logged,
    node::TestNode,
    permissions::AUTHORIZER,
    requests::CLUSTER,
};

const TOPIC: i8 = 2;
/// The resource type of the cluster in ACLs, and of brokers in configs.
const WHOLE: i8 = 4;

const CREATE: i8 = 5;
const ALTER: i8 = 7;
const CLUSTER_ACTION: i8 = 9;
const ALTER_CONFIGS: i8 = 11;

const DENIED: ErrorCode = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
const MIRRORING: &str = "name=dr,state=MIRRORING,revision=1";

fn set(resource_type: i8, name: &'static str, configs: &[(&str, &str)]) -> IncrementalAlterConfigsRequest<'static> {
    let config = |&(key, value): &(&str, &str)| AlterableConfig {
        name: if resource_type == WHOLE { config_name("dr", key) } else { key.to_owned() }.into(),
        config_operation: 0,
        value: Some(value.to_owned().into()),
    };
    let configs = configs.iter().map(config).collect();
    let resources = vec![AlterConfigsResource { resource_type, resource_name: name.into(), configs }];
    IncrementalAlterConfigsRequest { resources, validate_only: false }
}

fn alter(node: &TestNode, request: &IncrementalAlterConfigsRequest<'static>) -> ErrorCode {
    node.ask(1, request).responses[0].error_code
}

/// Runs `action` on the controller listener, where no trial connection is made.
fn directly<T>(node: &mut TestNode, user: &str, action: impl FnOnce(&TestNode) -> T) -> T {
    let mut peer = Peer::new(node.peer.address, "CONTROLLER".into(), true).with_principal(Principal::user(user));
    node.swap_peer(&mut peer);
    let outcome = action(node);
    node.swap_peer(&mut peer);
    outcome
}

fn create_mirror(node: &mut TestNode, more: &[(&str, &str)]) {
    let request = set(WHOLE, "", &[&[("bootstrap.servers", "source:9092")], more].concat());
    assert_eq!(directly(node, "root", |node| alter(node, &request)), ErrorCode::NONE);
}

fn new_topic(name: &'static str, mirror: &'static str) -> CreateTopicsRequest<'static> {
    let configs = vec![CreatableTopicConfig { name: TOPIC_CONFIG.into(), value: Some(mirror.into()) }];
    let topic =
        CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1, configs, ..<_>::default() };
    CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() }
}

fn acl(user: &str, resource_type: i8, operation: i8) -> AclCreation<'static> {
    AclCreation {
        resource_type,
        resource_name: if resource_type == TOPIC { "*" } else { "kafka-cluster" }.into(),
        resource_pattern_type: 3,
        principal: format!("User:{user}").into(),
        host: "*".into(),
        operation,
        permission_type: 3,
    }
}

fn secured(creations: Vec<AclCreation<'static>>) -> TestNode {
    let mut node = TestNode::with(&[AUTHORIZER, ("super.users", "User:root")]);
    node.log_in("root");
    node.ask(3, &CreateAclsRequest { creations });
    node
}

#[test]
fn changing_a_mirror_takes_alter_and_alter_configs_on_the_cluster() {
    for operations in [&[][..], &[ALTER], &[ALTER_CONFIGS], &[ALTER, ALTER_CONFIGS]] {
        let on_topics = [CREATE, ALTER_CONFIGS].map(|operation| acl("ann", TOPIC, operation));
        let mut node = secured(operations.iter().map(|&it| acl("ann", WHOLE, it)).chain(on_topics).collect());
        let expected = if operations.len() == 2 { ErrorCode::NONE } else { DENIED };
        node.log_in("ann");
        let asked = node.start(1, &set(WHOLE, "", &[("bootstrap.servers", "source:9092")]));
        assert_eq!(node.node.outbox.take_any().is_some(), expected.is_none(), "a trial with {operations:?}");
        assert_eq!(node.answer(asked).responses[0].error_code == DENIED, expected == DENIED);

        create_mirror(&mut node, &[]);
        assert_eq!(node.ask(7, &new_topic("own", "")).topics[0].error_code, ErrorCode::NONE);
        assert_eq!(node.ask(7, &new_topic("t", MIRRORING)).topics[0].error_code, expected, "{operations:?}");
        let start = set(TOPIC, "own", &[(TOPIC_CONFIG, "name=dr,state=LOG_ALIGNMENT,revision=1")]);
        assert_eq!(alter(&node, &start), expected, "{operations:?}");
        assert_eq!(alter(&node, &set(WHOLE, "", &[("acls.principals", ".*")])), expected, "{operations:?}");
    }
}

#[test]
fn cluster_action_suffices_for_the_manager_but_only_at_the_controller() {
    let mut node = secured(vec![acl("broker", WHOLE, CLUSTER_ACTION)]);
    create_mirror(&mut node, &[]);
    let extend = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic { name: "t".into(), count: 2, assignments: None }],
        timeout_ms: 1000,
        validate_only: false,
    };
    let manage = |node: &TestNode| {
        let copied = [("retention.ms", "5"), (TOPIC_CONFIG, "name=dr,state=MIRRORING,revision=2")];
        [
            node.ask(7, &new_topic("t", MIRRORING)).topics[0].error_code,
            node.ask(3, &extend).results[0].error_code,
            alter(node, &set(TOPIC, "t", &copied)),
            alter(node, &set(WHOLE, "", &[("source.cluster.id", "other")])),
            node.ask(3, &CreateAclsRequest { creations: vec![acl("app", TOPIC, CREATE)] }).results[0].error_code,
        ]
    };
    node.log_in("broker");
    assert!(manage(&node).iter().all(|code| code.is_error()));
    assert!(directly(&mut node, "ann", manage).iter().all(|code| code.is_error()));
    assert_eq!(directly(&mut node, "broker", manage), [ErrorCode::NONE; 5]);

    let mut status = StatusReport::request(BrokerId(1), Sections::MIRRORS);
    status.resources[0].configuration_keys = Some(vec![legacy::CHECKS.into()]);
    assert_eq!(node.ask(4, &status).results[0].error_code, ErrorCode::NONE);
    node.log_in("root");
    assert_eq!(node.ask(3, &extend).results[0].error_code, ErrorCode::POLICY_VIOLATION, "a super user is a client");
}

#[test]
fn describe_configs_on_the_cluster_names_no_hidden_mirror_topic() {
    const DESCRIBE: i8 = 8;
    const DESCRIBE_CONFIGS: i8 = 10;
    const DENY: i8 = 2;
    const PREFIXED: i8 = 4;
    let on_topic = |user, name: &'static str| AclCreation {
        resource_name: name.into(),
        resource_pattern_type: 3,
        ..acl(user, TOPIC, DESCRIBE)
    };
    let mut node = TestNode::with(&[AUTHORIZER, ("super.users", "User:root")]);
    node.log_in("root");
    create_mirror(&mut node, &[("topics.include", "orders,bills"), ("topics.released", "orders,bills")]);
    for topic in ["orders", "bills"] {
        let created = directly(&mut node, "root", |node| node.ask(7, &new_topic(topic, MIRRORING)));
        assert_eq!(created.topics[0].error_code, ErrorCode::NONE);
    }
    let creations = vec![
        acl("ann", WHOLE, DESCRIBE_CONFIGS),
        on_topic("ann", "orders"),
        AclCreation { resource_pattern_type: PREFIXED, ..on_topic("ann", "*") },
        acl("admin", WHOLE, DESCRIBE_CONFIGS),
        acl("admin", WHOLE, ALTER),
        acl("monitor", WHOLE, DESCRIBE_CONFIGS),
        on_topic("monitor", "*"),
        acl("bob", WHOLE, DESCRIBE_CONFIGS),
        on_topic("bob", "*"),
        AclCreation { permission_type: DENY, ..on_topic("bob", "bills") },
    ];
    node.ask(3, &CreateAclsRequest { creations });
    // A test node runs a mirror's workers only if it starts with one.
    let mut node = node.kill();
    (0..30).for_each(|_| node.pass_ms(1000));
    let resources = ["", "1"].map(|name| DescribeConfigsResource {
        resource_type: WHOLE,
        resource_name: name.into(),
        configuration_keys: None,
    });
    let configs =
        DescribeConfigsRequest { resources: resources.to_vec(), include_synonyms: true, ..Default::default() };
    for (user, sees_bills) in [("admin", true), ("monitor", true), ("ann", false), ("bob", false)] {
        node.log_in(user);
        let result = node.ask(4, &StatusReport::request(BrokerId(1), Sections::MIRRORS)).results.remove(0);
        let mirrors = StatusReport::from_result(BrokerId(1), Sections::MIRRORS, &result).unwrap().node.mirrors.unwrap();
        assert_eq!(mirrors[0].topics.len(), 2, "a hidden topic still counts");
        let status = format!("{mirrors:?}");
        let count = |name| status.matches(name).count();
        // Each is also among the omissions, because its partial stop has not finished.
        assert!(count("orders") > 1 && count("bills") == if sees_bills { count("orders") } else { 0 }, "{status}");
        assert_eq!(format!("{:?}", node.ask(4, &configs)).contains("bills"), sees_bills, "{user}");
    }
}

#[test]
fn a_trial_tries_each_server_and_ends_before_a_client_gives_up() {
    let node = TestNode::new();
    let mut asked = node.start(1, &set(WHOLE, "", &[("bootstrap.servers", "a:1,b:1,c:1,d:1,e:1,f:1,g:1")]));
    for host in ["a", "b"] {
        let Some((Destination::Source(id), request)) = node.node.outbox.take_any() else { panic!("no trial") };
        assert_eq!(node.node.outbox.source(id).unwrap().host, host);
        node.node.outbox.complete(request.correlation_id, Err(NoResponse::Refused));
        asked = node.look(asked);
    }
    let result = node.answer(asked).responses.remove(0);
    assert_eq!(result.error_code, ErrorCode::INVALID_CONFIG);
    assert!(result.error_message.unwrap().to_text().contains("cannot connect to its source"));
    assert_eq!(node.elapsed_ms(), 20_000);
    assert!(!MirrorConfig::exists_in(&node.node.image()));
}

#[test]
fn a_cluster_is_never_its_own_source() {
    let mut node = TestNode::new();
    create_mirror(&mut node, &[]);
    assert_eq!(alter(&node, &set(WHOLE, "", &[("source.cluster.id", CLUSTER)])), ErrorCode::INVALID_CONFIG);
}

#[test]
fn the_audit_log_shows_a_mirror_without_its_secrets() {
    let jaas = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username=a password=hunter2;"#;
    let settings = [("security.protocol", "SASL_SSL"), ("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", jaas)];
    let lines = format!("{:?}", logged(|| create_mirror(&mut TestNode::new(), &settings)));
    assert!(lines.contains("source:9092") && !lines.contains("hunter2"), "{lines}");
}

#[test]
fn automatic_creation_leaves_a_mirror_its_names_until_it_stops() {
    let mut node = TestNode::new();
    create_mirror(&mut node, &[("topics.include", r"shop\..*,_schemas")]);
    let mention = |name: &'static str| {
        let topics = Some(vec![MetadataRequestTopic { name: Some(name.into()), ..Default::default() }]);
        node.ask(12, &MetadataRequest { topics, ..MetadataRequest::default() }).topics[0].error_code
    };
    let as_registry = || node.ask_as(REGISTRY_CLIENT_ID, 7, &new_topic("_schemas", "")).topics[0].error_code;
    assert_eq!([mention("shop.a"), mention("other")], [ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::NONE]);
    assert_eq!(as_registry(), ErrorCode::POLICY_VIOLATION);
    assert_eq!(alter(&node, &set(WHOLE, "", &[("phase", "stopped")])), ErrorCode::NONE);
    assert_eq!([mention("shop.a"), as_registry()], [ErrorCode::NONE; 2]);
}

#[test]
fn a_broker_confirms_its_metadata_only_after_reading_a_later_record() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    following::create(&mut cluster, 1, &[]);
    let at = (cluster.controller().expect("there is one") + 1) % 3;
    let may_be_stale = |cluster: &mut Cluster, max_metadata_age_ms| {
        let resources = vec![DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: following::TOPIC.into(),
            configuration_keys: Some(vec![TOPIC_CONFIG.into()]),
        }];
        let request = DescribeConfigsRequest { resources, max_metadata_age_ms, ..Default::default() };
        cluster.ask(at, 4, &request).results[0].may_be_stale
    };
    for is_lagging in [false, true] {
        cluster.blocked = is_lagging.then_some((cluster.members[at].id, "raft"));
        assert!(!may_be_stale(&mut cluster, -1), "nobody asked");
        assert!(may_be_stale(&mut cluster, 0));
        // Too short to miss a heartbeat.
        cluster.pass(300);
        assert_eq!(may_be_stale(&mut cluster, 400), is_lagging);
        cluster.pass(500);
    }
}
