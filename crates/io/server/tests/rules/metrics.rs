//! What dashboards for Apache Kafka look for, by the names that the JMX exporter gives it.

use std::time::Duration;

use protocol::{
    ErrorCode,
    messages::{
        consumer_group_heartbeat::ConsumerGroupHeartbeatRequest,
        delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
        fetch::FetchRequest,
        get_telemetry_subscriptions::GetTelemetrySubscriptionsRequest,
        offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        push_telemetry::PushTelemetryRequest,
    },
    otlp,
    types::Offset,
};
use server_common::Notify;
use testkit::wait::assert_eventually;

use crate::{
    batches::batch,
    requests::{fetch_partition, fetch_request, only_produced, produce_request, set_configs},
    server::{Client, TestServer, make_topic},
};

/// Asks again for up to a minute while the group has no coordinator.
fn patiently(client: &mut Client, mut ask: impl FnMut(&mut Client) -> ErrorCode) {
    for _ in 0..6_000 {
        match ask(client) {
            ErrorCode::NONE => return,
            code if code.is_retriable() => Notify::default().pause(Duration::from_millis(10)),
            code => panic!("{code}"),
        }
    }
    panic!("the group has no coordinator");
}

#[test]
fn groups_show_their_lag_and_why_they_rebalance() {
    let replicas = ("offsets.topic.replication.factor", "1");
    let server = TestServer::with(&[("milena.http.listener", "127.0.0.1:0"), replicas]);
    let client = &mut server.connect();
    make_topic(client);
    let find = protocol::messages::find_coordinator::FindCoordinatorRequest {
        coordinator_keys: vec!["g".into()],
        ..Default::default()
    };
    patiently(client, |client| client.ask(4, &find).coordinators[0].error_code);
    let written = client.ask(9, &produce_request(-1, &[("t", 0, batch(&["a", "b", "c"]))]));
    assert_eq!(only_produced(written).error_code, ErrorCode::NONE);
    let mut commit = |offset| {
        let partitions = vec![OffsetCommitRequestPartition { committed_offset: Offset(offset), ..Default::default() }];
        let topics = vec![OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }];
        let request = OffsetCommitRequest { group_id: "a\"b".into(), topics, ..Default::default() };
        patiently(client, |client| client.ask(8, &request).topics[0].partitions[0].error_code);
    };
    let lag = |unit| server.measured(&format!(r#"milena_group_lag_{unit}{{group="a\"b",topic="t",partition="0"}}"#));
    commit(1);
    assert_eq!(lag("records"), 2.0);
    assert!(lag("seconds") > 0.0, "the records are from long ago");
    let partitions = vec![DeleteRecordsPartition::before(0, Offset(2))];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    _ = server.connect().ask(2, &DeleteRecordsRequest { topics, timeout_ms: 60_000 });
    assert_eq!(lag("records"), 1.0, "deleted records are not lag");
    commit(3);
    assert_eq!((lag("records"), lag("seconds")), (0.0, 0.0));
    assert_eq!(server.metric("kafka_coordinator_group_groupmetadatamanager_numoffsets"), 1);

    let join = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 1000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    patiently(client, |client| client.ask(1, &join).error_code);
    let expected = [
        (r#"milena_group_rebalances_total{protocol="consumer",cause="joined"}"#, 1),
        (r#"milena_group_rebalances_total{protocol="consumer",cause="left"}"#, 0),
        ("kafka_server_groupcoordinatormetrics_consumer_group_rebalance_count", 1),
        (r#"kafka_server_groupcoordinatormetrics_consumer_group_count{state="Stable"}"#, 1),
        (r#"kafka_server_groupcoordinatormetrics_group_count{protocol="classic"}"#, 1),
        ("milena_transactions_hanging", 0),
        ("kafka_server_replicamanager_partitionswithlatetransactionscount", 0),
    ];
    for (name, value) in expected {
        assert_eq!(server.metric(name), value, "{name}");
    }
}

#[test]
fn dashboards_find_how_partitions_and_brokers_are() {
    let server = TestServer::with(&[("milena.http.listener", "127.0.0.1:0")]);
    let client = &mut server.connect();
    make_topic(client);
    let written = client.ask(9, &produce_request(-1, &[("t", 0, batch(&["a", "b", "c"]))]));
    assert_eq!(only_produced(written).error_code, ErrorCode::NONE);
    let expected = [
        ("kafka_server_brokertopicmetrics_messagesin_total", 3),
        (r#"kafka_server_brokertopicmetrics_messagesin_total{topic="t"}"#, 3),
        (r#"kafka_server_brokertopicmetrics_totalproducerequests_total{topic="t"}"#, 1),
        (r#"kafka_server_brokertopicmetrics_failedproducerequests_total{topic="t"}"#, 0),
        (r#"kafka_cluster_partition_replicascount{topic="t",partition="0"}"#, 1),
        (r#"kafka_cluster_partition_atminisr{topic="t",partition="0"}"#, 1),
        (r#"kafka_server_socket_server_metrics_connection_count{listener="PLAINTEXT"}"#, 1),
        ("kafka_server_raftmetrics_current_leader", 1),
        (r#"kafka_server_raftmetrics_current_state{current_state="leader"}"#, 1),
        ("kafka_server_kafkaserver_brokerstate", 3),
        ("kafka_controller_controllerstats_uncleanleaderelections_total", 0),
        (r#"kafka_network_requestmetrics_requests_total{request="FetchConsumer"}"#, 0),
        ("kafka_server_replicamanager_leadercount", 1),
        ("kafka_server_replicamanager_underreplicatedpartitions", 0),
        ("kafka_server_replicamanager_underminisrpartitioncount", 0),
        ("kafka_server_replicamanager_atminisrpartitioncount", 1),
        ("kafka_controller_kafkacontroller_activecontrollercount", 1),
        ("kafka_controller_kafkacontroller_globalpartitioncount", 1),
        ("kafka_controller_kafkacontroller_offlinepartitionscount", 0),
        ("kafka_controller_kafkacontroller_activebrokercount", 1),
        ("kafka_controller_kafkacontroller_fencedbrokercount", 0),
    ];
    for (name, value) in expected {
        assert_eq!(server.metric(name), value, "{name}");
    }
    if crate::is_portable() {
        let metrics = server.metrics("");
        assert!(!metrics.contains("\nprocess_open_fds") && !metrics.contains("\nprocess_resident_memory_bytes"));
    } else {
        assert!(server.metric("process_open_fds") > 5 && server.metric("process_resident_memory_bytes") > 1 << 20);
    }
}

#[test]
fn series_for_every_partition_can_be_switched_off_while_totals_remain() {
    let server = TestServer::with(&[("milena.http.listener", "127.0.0.1:0"), ("offsets.topic.num.partitions", "1")]);
    let client = &mut server.connect();
    make_topic(client);
    let find = protocol::messages::find_coordinator::FindCoordinatorRequest { key: "g".into(), ..Default::default() };
    patiently(client, |client| client.ask(3, &find).error_code);
    let partitions = vec![OffsetCommitRequestPartition::default()];
    let topics = vec![OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }];
    let commit = OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() };
    patiently(client, |client| client.ask(8, &commit).topics[0].partitions[0].error_code);
    let families = |page: &str| page.lines().filter(|line| line.starts_with("# TYPE")).count();
    let before = server.metrics("");
    assert_eq!(before.matches(r#"topic="t",partition="0""#).count(), 10);
    client.ask(1, &set_configs(4, "", &[("milena.metrics.per.partition", "false")]));
    assert_eventually("no series has a partition", || !server.metrics("").contains("partition=\""));
    assert_eq!(families(&server.metrics("")), families(&before));
    for (name, value) in [
        ("kafka_server_replicamanager_leadercount", 2),
        ("kafka_server_replicamanager_atminisrpartitioncount", 2),
        ("kafka_controller_kafkacontroller_globalpartitioncount", 2),
        ("kafka_coordinator_group_groupmetadatamanager_numoffsets", 1),
        ("milena_log_stalled_partitions", 0),
    ] {
        assert_eq!(server.metric(name), value, "{name}");
    }
}

/// What Prometheus asks for, and what `curl` does.
const PROMETHEUS: &str = "Accept: application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.5,\
    application/openmetrics-text;version=0.0.1;q=0.4,text/plain;version=1.0.0;escaping=allow-utf-8;q=0.3,\
    text/plain;version=0.0.4;q=0.2,*/*;q=0.1\r\n";
const CURL: &str = "Accept: */*\r\n";

#[test]
fn metrics_come_in_the_format_that_is_asked_for() {
    let server = TestServer::with(&[("milena.http.listener", "127.0.0.1:0")]);
    let open = server.metrics(PROMETHEUS);
    assert!(
        open.contains("\r\ncontent-type: application/openmetrics-text; version=1.0.0; charset=utf-8\r\n"),
        "{open}"
    );
    assert!(open.ends_with("\n# EOF\n"));
    for headers in ["", CURL, "accept: text/plain; version=0.0.4\r\n"] {
        let text = server.metrics(headers);
        assert!(text.contains("\r\ncontent-type: text/plain; version=0.0.4; charset=utf-8\r\n"), "{headers}: {text}");
        assert!(!text.contains("EOF"));
        let (_, page) = text.split_once("\r\n\r\n").expect("a body");
        let (mut kind, mut counters) = (None, 0);
        for line in page.lines() {
            if let Some(typed) = line.strip_prefix("# TYPE ") {
                kind = typed.split_once(' ');
                continue;
            }
            if let Some((name, _)) = line.strip_prefix("# HELP ").and_then(|told| told.split_once(' ')) {
                assert!(page.contains(&format!("\n# TYPE {name} ")), "{line}");
                continue;
            }
            // A scraper takes a sample with another name than the last TYPE for untyped.
            let (name, kind) = kind.expect("a type before the first sample");
            assert!(line.strip_prefix(name).is_some_and(|rest| rest.starts_with(['{', ' '])), "{name}: {line}");
            assert_eq!(name.ends_with("_total"), kind == "counter", "{line}");
            counters += usize::from(kind == "counter");
        }
        assert!(counters > 20, "{page}");
    }
}

#[test]
fn requests_show_where_their_time_goes_and_which_errors_they_get() {
    let server = TestServer::with(&[("milena.http.listener", "127.0.0.1:0")]);
    let client = &mut server.connect();
    make_topic(client);
    assert!(!server.metrics("").contains(r#"request="FetchConsumer",quantile"#), "there has been none");
    client
        .ask(12, &FetchRequest { max_wait_ms: 300, min_bytes: 1, ..fetch_request(&[("t", &[fetch_partition(0, 0)])]) });
    client.ask(9, &produce_request(1, &[("t", 1, batch(&["a"])), ("t", 2, batch(&["a"]))]));
    client.assert_open();
    let ms = |step| {
        server.measured(&format!(
            r#"kafka_network_requestmetrics_{step}timems{{request="FetchConsumer",quantile="0.50"}}"#
        ))
    };
    assert!(ms("total") >= 270.0 && ms("local") + ms("remote") >= 270.0 && ms("local") > 0.0);
    let errors = r#"kafka_network_requestmetrics_errors_total{request="Produce",error="UNKNOWN_TOPIC_OR_PARTITION"}"#;
    assert_eq!(server.metric(errors), 2);
    assert!(
        server.measured(r#"kafka_controller_controllereventmanager_eventqueueprocessingtimems{quantile="0.99"}"#) > 0.0
    );
}

#[test]
fn what_clients_push_stays_text_and_appears_once_under_their_real_names() {
    let server = TestServer::with(&[("milena.http.listener", "127.0.0.1:0")]);
    let client = &mut server.connect();
    client.ask(1, &set_configs(16, "all", &[("metrics", "*")]));
    let wanted = client.ask(0, &GetTelemetrySubscriptionsRequest::default());
    let labels = [("topic", "a\"} 1\nb\\"), ("user", "root")];
    let metrics =
        otlp::build(&[("org.apache.kafka.producer.b", &labels, 1.0), ("kafka.producer-b", &labels, 2.0)]).into();
    let (client_instance_id, subscription_id) = (wanted.client_instance_id, wanted.subscription_id);
    let push = PushTelemetryRequest { client_instance_id, subscription_id, metrics, ..Default::default() };
    assert_eq!(client.ask(0, &push).error_code, ErrorCode::NONE);
    let page = server.page("/metrics/clients", "");
    let own = format!(r#"client_id="tester",client_instance_id="{client_instance_id}",user="ANONYMOUS""#);
    let series = page.lines().filter(|line| line.starts_with("kafka_")).collect::<Vec<_>>();
    assert_eq!(series, [format!(r#"kafka_producer_b{{{own},topic="a\"}} 1\nb\\"}} 2.0"#)]);
}
