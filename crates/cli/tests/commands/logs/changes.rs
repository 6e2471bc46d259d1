//! One line for each change that a client has asked for, and none for anything else.

use std::path::Path;

use client::cluster::Node as At;
use protocol::{
    messages::{
        alter_configs::{AlterConfigsRequest, AlterConfigsResource, AlterableConfig},
        delete_share_group_offsets::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic},
        join_group::{JoinGroupRequest, JoinGroupRequestProtocol},
        leave_group::{LeaveGroupRequest, MemberIdentity},
        offset_delete::{OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
        update_features::{FeatureUpdateKey, UpdateFeaturesRequest},
    },
    sorted::SortedMap,
    types::{BrokerId, Offset, TopicPartition},
};
use serde_json::json;
use testkit::wait::eventually;

use super::{AUDIT, AUTHORIZER, Client, JSON_LOGS, Logs, STATE, apis};
use crate::{Node, remedies::site::succeeds, transactions::begin};

const ANN: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
                   unsecuredLoginStringClaim_sub=ann;";

/// A node with two log directories and an authorizer.
fn node() -> (Node, Logs) {
    let data = tempfile::tempdir().unwrap();
    let home = data.path().display().to_string();
    let properties = |address: &str, controller: &str| {
        format!(
            "log.dirs={home}/a,{home}/b\n{AUTHORIZER}\nsuper.users=User:ANONYMOUS\n\
         offsets.topic.replication.factor=1\noffsets.topic.num.partitions=2\ngroup.initial.rebalance.delay.ms=0\n\
         transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n\
         transaction.state.log.num.partitions=1\ntransaction.abort.timed.out.transaction.cleanup.interval.ms=100\n\
         share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1\n\
         share.coordinator.state.topic.num.partitions=1\n\
         listeners=PLAINTEXT://{address},SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://{controller}\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT\n\
         sasl.enabled.mechanisms=OAUTHBEARER\ndelegation.token.secret.key=hunter5\n\
         listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config={ANN}\n"
        )
    };
    let node = Node::serve(data, &JSON_LOGS, properties);
    let logs = Logs(vec![node.log()]);
    (node, logs)
}

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

fn orders(offset: i64) -> SortedMap<TopicPartition, Offset> {
    SortedMap::from([(TopicPartition::new("orders", 0), Offset(offset))])
}

#[test]
fn the_log_says_who_has_changed_what() {
    let (node, logs) = node();
    let client = Client::of(&node.address);
    topics(&node, &client, &logs);
    configs(&node, &client, &logs);
    access(&node, &logs);
    tokens(&node, &logs);
    groups(&node, &client, &logs);
    transactions(&node, &client, &logs);
    node.ok(&words("topic delete orders"));
    let deleted = logs.one(json!({ "message": "deleted a topic", "resource": "topic orders", "target": AUDIT }));
    assert!(deleted["old"].as_str().unwrap().starts_with("2 partitions, replication factor 1, id "), "{deleted}");
    apis::assert_all_are_in(&logs, false);
    let text = logs.text();
    assert!(!text.contains("hunter") && !text.contains("not confirmed"), "{text}");
}

#[test]
fn a_level_that_a_client_sets_shows_requests_and_what_was_allowed_until_it_is_unset() {
    let (node, logs) = node();
    let count = |target| logs.all(&json!({ "target": target })).len();
    let levels = || node.ok(&words("config describe broker-logger 1 --all"));
    let is_at =
        |name: &str, level: &str| levels().lines().any(|line| line.split_whitespace().take(2).eq([name, level]));
    assert!(is_at("root", "INFO") && is_at("kafka.request.logger", "INFO"), "{}", levels());
    let set = "config alter broker-logger 1 --set kafka.request.logger=DEBUG --set kafka.authorizer.logger=DEBUG";
    node.ok(&words(set));
    logs.one(json!({ "message": "changed a log level", "config": "kafka.request.logger", "new": "DEBUG" }));
    assert!(is_at("root", "INFO") && is_at("kafka.request.logger", "DEBUG"), "{}", levels());
    node.ok_with(&words("produce clicks"), "hunter5\n");
    let line = json!({ "api": "Produce", "principal": "User:ANONYMOUS", "client_id": "milena-cli" });
    assert!(!logs.all(&line).is_empty() && count("kafka.authorizer.logger") > 0, "{}", logs.text());
    assert!(!logs.text().contains("hunter"));

    node.ok(&words("config alter broker-logger 1 --unset kafka.request.logger --set root=WARN"));
    let before = [count("kafka.request.logger"), count(AUDIT)];
    node.ok(&words("topic create orders"));
    assert_eq!([count("kafka.request.logger"), count(AUDIT)], before);
}

fn topics(node: &Node, client: &Client, logs: &Logs) {
    node.ok(&words("topic create orders -p 1 -c retention.ms=3600000"));
    let by = json!({ "resource": "topic orders", "principal": "User:ANONYMOUS", "address": "127.0.0.1" });
    assert_eq!(logs.all(&by).len(), 2, "the topic and its config");
    logs.one(json!({ "message": "created a topic", "resource": "topic orders", "client_id": "milena-cli" }));
    node.ok_with(&words("produce clicks"), "a\n");
    logs.one(
        json!({ "message": "created a topic by using it", "resource": "topic clicks", "client_id": "milena-cli" }),
    );
    node.ok(&words("topic alter orders --partitions 2"));
    logs.one(json!({ "message": "added partitions", "old": "1", "new": "2" }));
    node.ok_with(&words("produce orders -p 0"), &"record\n".repeat(100));
    let first = TopicPartition::new("orders", 0);
    client.run(client.admin.delete_records(&first, Offset(3))).unwrap();
    logs.one(json!({ "message": "deleted records", "old": "0: 0", "new": "0: 3", "client_id": "tool" }));

    let [a, b] = ["a", "b"].map(|dir| node.data.path().join(dir).display().to_string());
    let (from, to) = if Path::new(&a).join("orders-0").exists() { (a, b) } else { (b, a) };
    let dirs = SortedMap::from([(first.clone(), to.clone())]);
    assert!(client.run(client.admin.alter_log_dirs(BrokerId(1), &dirs)).unwrap().is_empty());
    let message = "sent replicas to other log directories";
    logs.one(json!({ "message": message, "old": format!("0: {from}"), "new": format!("0: {to}") }));
    logs.one(json!({ "message": "moved a partition to another log directory" }));

    // Refused, only validated, already so, or no change at all.
    let count = || [AUDIT, STATE].map(|target| logs.all(&json!({ "target": target })).len());
    let before = count();
    node.fails(&words("topic create orders"));
    client.run(client.admin.create_partitions("orders", 5, true)).unwrap();
    node.ok(&words("topic alter orders --set retention.ms=3600000"));
    client.run(client.admin.delete_records(&first, Offset(2))).unwrap();
    client.run(client.admin.alter_log_dirs(BrokerId(1), &dirs)).unwrap();
    node.ok_with(&words("produce orders -p 0"), "record\n");
    node.ok(&words("consume orders"));
    node.ok(&words("cluster describe"));
    assert_eq!(count(), before, "{}", logs.text());
}

fn configs(node: &Node, client: &Client, logs: &Logs) {
    let changed = |resource: &str, config: &str, old: &str, new: &str| {
        logs.one(
            json!({ "message": "changed a config", "resource": resource, "config": config, "old": old, "new": new }),
        );
    };
    node.ok(&words("config alter broker default --set log.retention.ms=7200000"));
    changed("broker default", "log.retention.ms", "(not set)", "7200000");
    node.ok(&words("config alter broker default --set my.plugin.token=hunter1"));
    changed("broker default", "my.plugin.token", "(not set)", "(hidden)");
    let password = "listener.name.plaintext.ssl.key.password";
    node.ok(&words(&format!("config alter broker 1 --set {password}=hunter2")));
    changed("broker 1", password, "(not set)", "(hidden)");
    node.ok(&["config", "alter", "group", "g\n\"x\"", "--set", "consumer.session.timeout.ms=50000"]);
    changed("group g\n\"x\"", "consumer.session.timeout.ms", "(not set)", "50000");

    node.ok(&words("quota set --user etl --produce 1KiB"));
    logs.one(
        json!({ "message": "changed a quota", "config": "producer_byte_rate", "old": "(not set)", "new": "1024" }),
    );

    // This API resets what it leaves out.
    let configs = vec![AlterableConfig { name: "segment.ms".into(), value: Some("7200000".into()) }];
    let resources = vec![AlterConfigsResource { resource_type: 2, resource_name: "orders".into(), configs }];
    client.send(At::Controller, &AlterConfigsRequest { resources, validate_only: false });
    changed("topic orders", "retention.ms", "3600000", "(not set)");
    changed("topic orders", "segment.ms", "(not set)", "7200000");

    let feature = "streams.version".into();
    let feature_updates =
        vec![FeatureUpdateKey { feature, max_version_level: 0, upgrade_type: 2, ..Default::default() }];
    client.send(At::Controller, &UpdateFeaturesRequest { feature_updates, ..Default::default() });
    logs.one(json!({ "message": "changed a feature", "resource": "feature streams.version", "old": "1", "new": "0" }));
}

fn tokens(node: &Node, logs: &Logs) {
    let file = node.data.path().join("ann.properties");
    let login = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.jaas.config={ANN}");
    std::fs::write(&file, login).unwrap();
    let listening = logs.one(json!({ "message": "listening", "listener": "SASL_PLAINTEXT" }));
    let address = listening["address"].as_str().unwrap();
    let ask =
        |words: &str| succeeds(&format!("milena token {words} -b {address} --command-config {}", file.display()), "");
    let token: serde_json::Value = serde_json::from_str(&ask("create --renewer bob -o json")).unwrap();
    let [id, password] = ["id", "password"].map(|key| token[key].as_str().unwrap());
    let listed = ask("list");
    assert!(listed.contains(id) && listed.contains("User:bob") && !listed.contains(password), "{listed}");
    ask(&format!("renew {id} --for 1h"));
    ask(&format!("expire {id}"));
    logs.one(
        json!({ "message": "removed a delegation token", "resource": format!("token {id}"), "principal": "User:ann" }),
    );
    assert!(!logs.text().contains(password));
}

fn access(node: &Node, logs: &Logs) {
    node.ok_with(&words("user add app --rounds 4096"), "hunter3\n");
    logs.one(json!({ "message": "added a SCRAM password", "new": "SCRAM-SHA-512, 4096 iterations" }));
    node.ok_with(&words("user add app --rounds 4096"), "hunter4\n");
    logs.one(json!({ "message": "changed a SCRAM password", "resource": "user app" }));
    node.ok(&words("user remove app"));
    logs.one(json!({ "message": "removed a SCRAM password", "resource": "user app" }));
    let rule = "allow User:app write from *";
    node.ok(&words("acl add User:app produce orders"));
    logs.one(json!({ "message": "added an ACL", "resource": "topic orders", "new": rule }));
    node.ok(&words("acl remove User:app produce orders"));
    logs.one(json!({ "message": "removed an ACL", "resource": "topic orders", "old": rule }));
}

fn groups(node: &Node, client: &Client, logs: &Logs) {
    node.ok(&words("consume orders --group billing"));
    logs.any(json!({ "message": "loaded coordinator partitions", "topic": "__consumer_offsets" }));
    let began = logs.wait_for(2, &json!({ "message": "a group is rebalancing", "group": "billing", "target": STATE }));
    assert!(began[0]["reason"].as_str().unwrap().ends_with(" joined"), "{began:?}");
    logs.any(json!({ "message": "a group finished rebalancing", "group": "billing" }));
    assert!(logs.all(&json!({ "resource": "group billing" })).is_empty(), "a member commits and leaves without a line");

    node.ok(&words("group reset-offsets billing --topic orders -p 0 --to-offset 10 --execute"));
    logs.one(json!({ "message": "set offsets of a group", "old": "orders-0: 101", "new": "orders-0: 10" }));
    node.ok(&words("group reset-offsets billing --topic orders -p 0 --to-offset 20 --execute"));
    logs.one(json!({ "message": "set offsets of a group", "old": "orders-0: 10", "new": "orders-0: 20" }));
    node.ok(&words("group delete billing"));
    let deleted = logs.one(json!({ "message": "deleted a group", "resource": "group billing" }));
    assert!(deleted["old"].as_str().unwrap().starts_with("orders-0: 20"), "{deleted}");

    // As a consumer that chooses its partitions. Only its first commit and its step back have lines.
    for offset in (1..30).chain([5]) {
        let position = SortedMap::from([(TopicPartition::new("orders", 0), Offset(offset).into())]);
        client.run(client.admin.set_offsets("alone", &position)).unwrap();
    }
    let lines = logs.all(&json!({ "resource": "group alone" }));
    assert_eq!(lines.iter().map(|line| &line["new"]).collect::<Vec<_>>(), ["orders-0: 1", "orders-0: 5"]);
    let partitions = vec![OffsetDeleteRequestPartition { partition_index: 0 }];
    let topics = vec![OffsetDeleteRequestTopic { name: "orders".into(), partitions }];
    client.send(At::Coordinator("alone"), &OffsetDeleteRequest { group_id: "alone".into(), topics });
    logs.one(json!({ "message": "deleted offsets of a group", "old": "orders-0: 5" }));

    let join = JoinGroupRequest {
        group_id: "fixed".into(),
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 600_000,
        group_instance_id: Some("pod-1".into()),
        protocol_type: "other".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "any".into(), ..Default::default() }],
        ..Default::default()
    };
    let members = vec![MemberIdentity { group_instance_id: Some("pod-1".into()), ..Default::default() }];
    let leave = LeaveGroupRequest { group_id: "fixed".into(), members, ..Default::default() };
    // The coordinator of this group may still load.
    client.run(client.admin.committed_offsets("fixed", None)).unwrap();
    for _ in 0..30 {
        client.send(At::Coordinator("fixed"), &join);
        client.send(At::Coordinator("fixed"), &leave);
    }
    assert_eq!(logs.wait_for(30, &json!({ "message": "removed members of a group", "old": "pod-1" })).len(), 30);
    let rebalances = logs.all(&json!({ "group": "fixed" })).len();
    assert!((10..60).contains(&rebalances), "{rebalances} lines for 60 rebalances");

    eventually(|| client.run(client.admin.set_share_offsets("queue", &orders(7))).ok());
    logs.any(json!({ "message": "set offsets of a share group", "resource": "group queue", "new": "orders-0: 7" }));
    let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: "orders".into() }];
    client.send(At::Coordinator("queue"), &DeleteShareGroupOffsetsRequest { group_id: "queue".into(), topics });
    logs.one(json!({ "message": "deleted offsets of a share group", "old": "offsets in orders" }));
}

fn transactions(node: &Node, client: &Client, logs: &Logs) {
    node.ok_with(&words("produce orders --transactional-id fine"), "committed\n");
    let mut producer = begin(node, "import", "open");
    let topics = client.run(client.admin.topics(None)).unwrap();
    let open = client.run(client.admin.open_transactions(&topics)).unwrap();
    let import = client.run(client.admin.describe_transaction("import")).unwrap().producer_id;
    let open = open.iter().find(|open| open.producer_id == import).unwrap();
    client.run(client.admin.end_transaction(open, false)).unwrap();
    logs.one(json!({ "message": "aborted a transaction", "resource": "topic orders", "client_id": "tool" }));
    node.ok(&words("transaction terminate import"));
    let message = "aborted a transaction by taking over its id";
    logs.one(json!({ "message": message, "resource": "transactional id import", "client_id": "milena-cli" }));
    assert!(logs.all(&json!({ "message": "committed a transaction" })).is_empty(), "coordinators write no such line");
    producer.kill().unwrap();
    producer.wait().unwrap();
}

#[test]
fn a_transaction_that_times_out_is_named() {
    use protocol::messages::{add_offsets_to_txn::AddOffsetsToTxnRequest, init_producer_id::InitProducerIdRequest};

    let (node, logs) = node();
    let client = Client::of(&node.address);
    client.run(client.admin.committed_offsets("billing", None)).unwrap();
    client.run(client.admin.terminate_transaction("slow")).unwrap();
    let at = At::TransactionCoordinator("slow");
    let init = InitProducerIdRequest {
        transactional_id: Some("slow".into()),
        transaction_timeout_ms: 1,
        ..Default::default()
    };
    client.send(at, &init);
    let slow = client.run(client.admin.describe_transaction("slow")).unwrap();
    let add = AddOffsetsToTxnRequest {
        transactional_id: "slow".into(),
        producer_id: slow.producer_id,
        producer_epoch: slow.producer_epoch,
        group_id: "billing".into(),
    };
    client.send(at, &add);
    logs.one(json!({ "message": "a transaction timed out", "transactional_id": "slow", "timeout_ms": 1 }));
}
