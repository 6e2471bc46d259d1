//! Transactions that no coordinator ends. The advice of `milena transaction find-hanging` must never lose committed
//! records.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use client::{Cluster, ClusterOptions, cluster::Node as At};
use protocol::{
    codec::Records,
    messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    records::{BatchBuilder, Compression, CompressionType},
    types::{ProducerEpoch, ProducerId, Timestamp, TopicPartition},
};
use serde_json::{Value, json};
use testkit::wait::eventually_or;

use super::{
    Node,
    console::Console,
    send_signal,
    transactions::{begin, error_of, first_protocol},
};

/// Writes a record as part of a transaction of this producer, as if a retry arrived after the end.
fn write_late(node: &Node, id: &str, producer: (i64, i16), sequence: i32, topic: &str, value: &str) {
    let mut batch = BatchBuilder::new(Compression::of(CompressionType::None))
        .producer(ProducerId(producer.0), ProducerEpoch(producer.1), sequence)
        .transactional();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    batch.append(Timestamp(now.as_millis() as i64), None, Some(value.as_bytes()), &[]);
    let records = Some(Records::Bytes(batch.build().into()));
    let partition_data = vec![PartitionProduceData { index: 0, records }];
    let request = ProduceRequest {
        transactional_id: Some(id.into()),
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData { name: topic.into(), partition_data, ..TopicProduceData::default() }],
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let cluster = Cluster::connect(ClusterOptions::bootstrap(&node.address).unwrap()).await.unwrap();
        let leader = cluster.leader(&TopicPartition::new(topic, 0)).await.unwrap();
        let connection = cluster.connection(At::Broker(leader)).await.unwrap();
        // From version 12 on, the leader would add the partition to a new transaction.
        let answer = connection.call_at(&request, 11, Duration::from_secs(30)).await.unwrap();
        let response = answer.read::<ProduceRequest<'_>>().unwrap();
        assert!(response.responses[0].partition_responses[0].error_code.is_none(), "{response:?}");
    });
}

/// The command in `said` with this name, for this topic.
fn command<'a>(said: &'a str, name: &str, topic: &str) -> Vec<&'a str> {
    // It begins with `milena -b ADDRESS`.
    let mut lines = said.lines().map(|line| line.split_whitespace().skip(3).collect::<Vec<_>>());
    let found = lines.find(|words| words.join(" ").starts_with(name) && words.contains(&topic));
    found.unwrap_or_else(|| panic!("no {name} for {topic} in {said}"))
}

fn committed(node: &Node, topic: &str) -> String {
    node.ok(&["consume", topic, "--isolation", "read_committed"])
}

#[test]
fn no_advice_drops_records_that_were_committed() {
    let node = first_protocol();
    for topic in ["kept", "orders", "unclear"] {
        node.ok(&["topic", "create", topic, "-p", "1"]);
    }
    node.ok(&["config", "alter", "broker", "default", "--set", "transaction.partition.verification.enable=false"]);
    let producer = |id: &str| {
        let describe = || node.json(&["transaction", "describe", id])["transactions"][0].take();
        let is_complete = |found: &Value| found["state"].as_str().unwrap().starts_with("Complete");
        let found = eventually_or(|| describe().to_string(), || Some(describe()).filter(is_complete));
        (found["producer_id"].as_i64().unwrap(), found["producer_epoch"].as_i64().unwrap() as i16)
    };
    node.ok_with(&["produce", "kept", "--transactional-id", "commits"], "a\n");
    write_late(&node, "commits", producer("commits"), 1, "kept", "b");
    let aborts = begin(&node, "aborts", "c");
    send_signal("-INT", aborts.id());
    error_of(aborts);
    write_late(&node, "aborts", producer("aborts"), 1, "orders", "d");
    write_late(&node, "forgotten", (987_654, 0), 0, "unclear", "e");

    let said = node.ok(&["transaction", "find-hanging"]);
    let found = node.json(&["transaction", "find-hanging"]);
    let decided = |i: usize| found["transactions"][i]["decided"].clone();
    assert_eq!([decided(0), decided(1), decided(2)], [json!("committed"), json!("aborted"), json!(null)]);
    let advises = |name: &str, topic: &str| said.lines().any(|line| line.contains(name) && line.contains(topic));
    assert!(!advises("transaction abort", " kept ") && !advises("transaction commit", " orders "), "{said}");

    let commit = command(&said, "transaction commit", "kept");
    let abort = commit.iter().map(|word| if *word == "commit" { "abort" } else { word }).collect::<Vec<_>>();
    let (_, refused) = node.fails(&abort);
    assert!(
        refused.contains("transaction was committed, so use `milena") && refused.contains(" transaction commit`"),
        "{refused}"
    );
    assert_eq!(committed(&node, "kept"), "a\n");
    node.ok(&commit);
    assert_eq!(committed(&node, "kept"), "a\nb\n");

    node.ok_with(&["produce", "orders"], "f\n");
    node.ok(&command(&said, "transaction abort", "orders"));
    assert_eq!(committed(&node, "orders"), "f\n");

    assert_eq!(node.ok(&command(&said, "consume", "unclear")), "e\n", "first look at the records");
    node.ok(&command(&said, "transaction commit", "unclear"));
    assert_eq!(committed(&node, "unclear"), "e\n");
    assert_eq!(node.ok(&["transaction", "find-hanging"]), "There are no hanging transactions.\n");
}

#[test]
fn the_console_lets_a_person_decide_what_nobody_knows() {
    let node = first_protocol();
    node.ok(&["topic", "create", "unclear", "-p", "1"]);
    node.ok(&["config", "alter", "broker", "default", "--set", "transaction.partition.verification.enable=false"]);
    write_late(&node, "forgotten", (987_654, 0), 0, "unclear", "e");
    let console = Console::with(&["-b", &node.address, "--anonymous", "pages,changes"]);
    assert!(console.answered("/console/transactions?hanging").contains(">unknown<"));
    let form = "POST /console/transactions/end?topic=unclear&partition=0&offset=0";
    let post = |body: &str| console.send(form, &["Origin: http://localhost"], body.as_bytes());
    assert_eq!(post("").0, 422);
    let (_, plan) = post("decision=commit");
    let sealed = plan.split_once("name=\"plan\" value=\"").unwrap().1.split_once('"').unwrap().0;
    assert_eq!(post(&format!("plan={sealed}")).0, 303);
    assert_eq!(committed(&node, "unclear"), "e\n");
}
