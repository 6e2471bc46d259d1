//! The metrics that clients push (KIP-714).

use protocol::{
    ErrorCode,
    api::ApiKey,
    messages::{
        get_telemetry_subscriptions::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse},
        push_telemetry::PushTelemetryRequest,
    },
    otlp::build,
    records::{Compression, CompressionType},
    types::Uuid,
};

use crate::{
    node::{Got, TestNode},
    requests::{set_configs, software},
};

fn subscribe(node: &TestNode, name: &'static str, configs: &[(&'static str, &'static str)]) {
    let result = node.ask(1, &set_configs(16, name, configs)).responses.remove(0);
    assert_eq!(result.error_code, ErrorCode::NONE, "{:?}", result.error_message);
}

fn subscribed(settings: &[(&'static str, &'static str)]) -> TestNode {
    let node = TestNode::with(settings);
    subscribe(&node, "all", &[("metrics", "*"), ("interval.ms", "1000")]);
    node
}

fn ask(node: &TestNode, client_id: &str, client_instance_id: Uuid) -> GetTelemetrySubscriptionsResponse<'static> {
    node.ask_as(client_id, 0, &GetTelemetrySubscriptionsRequest { client_instance_id })
}

fn push_of(wanted: &GetTelemetrySubscriptionsResponse<'_>, metrics: Vec<u8>) -> PushTelemetryRequest<'static> {
    PushTelemetryRequest {
        client_instance_id: wanted.client_instance_id,
        subscription_id: wanted.subscription_id,
        metrics: metrics.into(),
        ..PushTelemetryRequest::default()
    }
}

fn push(node: &TestNode, request: &PushTelemetryRequest<'static>) -> i16 {
    node.ask_as("app", 0, request).error_code.0
}

fn kept(node: &TestNode) -> Vec<f64> {
    let pushes = node.node.clients.metrics.pushes(node.now().mono);
    pushes.iter().flat_map(|push| &push.points).map(|point| point.value).collect()
}

#[test]
fn the_apis_are_advertised_if_the_node_serves_metrics() {
    for (settings, is_advertised) in [(&[][..], false), (&[("milena.http.listener", "127.0.0.1:0")], true)] {
        let node = TestNode::with(settings);
        let apis = node.ask(3, &software("app", "1")).api_keys;
        for key in [ApiKey::GET_TELEMETRY_SUBSCRIPTIONS, ApiKey::PUSH_TELEMETRY] {
            assert_eq!(apis.iter().any(|api| api.api_key == key.0), is_advertised);
        }
        let wanted = ask(&node, "app", Uuid::ZERO);
        assert_eq!((wanted.error_code.0, wanted.requested_metrics.len(), wanted.push_interval_ms), (0, 0, 300_000));
        assert_eq!(push(&node, &push_of(&wanted, build(&[("a", &[], 1.0)]))), 0);
        assert!(kept(&node).is_empty(), "nobody has asked for it");
    }
}

#[test]
fn a_client_gets_the_metrics_of_all_subscriptions_that_match_it_and_their_shortest_interval() {
    let node = TestNode::new();
    subscribe(&node, "all", &[("metrics", "a."), ("interval.ms", "5000")]);
    subscribe(&node, "etl", &[("metrics", "b.,a."), ("interval.ms", "2000"), ("match", "client_id=etl-[0-9]")]);
    let wanted = |client_id| {
        let wanted = ask(&node, client_id, Uuid::ZERO);
        assert!(!wanted.delta_temporality && wanted.client_instance_id != Uuid::ZERO);
        (wanted.requested_metrics.iter().map(ToString::to_string).collect::<String>(), wanted.push_interval_ms)
    };
    assert_eq!(wanted("etl-1"), ("a.b.".to_owned(), 2000));
    assert_eq!(wanted("etl-12"), ("a.".to_owned(), 5000), "a pattern matches the whole value");
}

#[test]
fn a_push_replaces_the_one_before_and_is_shown_for_a_minute_or_until_its_connection_ends() {
    let mut node = subscribed(&[]);
    let wanted = ask(&node, "app", Uuid::ZERO);
    assert_eq!(ask(&node, "app", wanted.client_instance_id).error_code, ErrorCode::THROTTLING_QUOTA_EXCEEDED);
    let push_one = |node: &TestNode, value| push(node, &push_of(&wanted, build(&[("a", &[], value)])));
    assert_eq!([push_one(&node, 1.0), push_one(&node, 2.0)], [0, 89]);
    node.pass_ms(1000);
    assert_eq!((push_one(&node, 3.0), kept(&node)), (0, vec![3.0]));
    node.pass_ms(60_000);
    assert!(kept(&node).is_empty());
    assert_eq!((push_one(&node, 4.0), kept(&node)), (0, vec![4.0]));
    node.reconnect();
    assert!(kept(&node).is_empty());
    assert_eq!((push_one(&node, 5.0), kept(&node)), (0, vec![5.0]), "a client need not ask again");

    subscribe(&node, "all", &[("interval.ms", "2000")]);
    assert_eq!(push_one(&node, 6.0), ErrorCode::UNKNOWN_SUBSCRIPTION_ID.0);
    let wanted = ask(&node, "app", wanted.client_instance_id);
    assert_eq!((wanted.error_code.0, wanted.push_interval_ms), (0, 2000));
    let last = PushTelemetryRequest { terminating: true, ..push_of(&wanted, Vec::new()) };
    assert_eq!([push(&node, &last), push(&node, &last)], [0, 42]);
}

#[test]
fn a_wrong_push_gets_its_error_and_is_not_kept() {
    let node = subscribed(&[("telemetry.max.bytes", "1000")]);
    let packed = |bytes: &[u8]| {
        let mut packed = Vec::new();
        Compression::of(CompressionType::Zstd).compress(bytes, &mut packed);
        packed
    };
    let good = build(&[("a", &[], 1.0)]);
    for (compression_type, metrics, error) in [
        (9, good.clone(), 76),
        (-1, good.clone(), 76),
        (0, vec![0; 1001], 118),
        (4, packed(&[0; 1001]), 118),
        (4, good.clone(), 87),
        (0, good[..good.len() - 1].to_vec(), 87),
        (4, packed(&good), 0),
    ] {
        let request = PushTelemetryRequest { compression_type, ..push_of(&ask(&node, "app", Uuid::ZERO), metrics) };
        assert_eq!((push(&node, &request), kept(&node).is_empty()), (error, error != 0));
    }
    assert_eq!(push(&node, &PushTelemetryRequest::default()), 42);

    let mut with_null = node.frame(0, &push_of(&ask(&node, "tester", Uuid::ZERO), Vec::new()));
    *with_null.iter_mut().nth_back(1).expect("the length of its metrics") = 0;
    assert_ne!(node.exchange_frame(&with_null), Got::Closed, "librdkafka sends that");
}

#[test]
fn a_client_cannot_push_what_nobody_asked_for_or_the_metrics_of_others() {
    let names = ["org.apache.kafka.producer.a", "kafka.server.replicamanager.underreplicatedpartitions", "up"];
    let metrics = build(&names.map(|name| (name, &[("job", "kafka"), ("instance", "b:1")][..], 1.0)));
    let all = ["client_kafka_server_replicamanager_underreplicatedpartitions", "client_up", "kafka_producer_a"];
    for (prefix, expected) in [("org.apache.kafka.producer.", &all[2..]), ("*", &all)] {
        let node = TestNode::new();
        subscribe(&node, "some", &[("metrics", prefix)]);
        assert_eq!(push(&node, &push_of(&ask(&node, "app", Uuid::ZERO), metrics.clone())), 0);
        let points = &node.node.clients.metrics.pushes(node.now().mono)[0].points;
        assert_eq!(points.iter().map(|point| &*point.name).collect::<Vec<_>>(), expected);
        assert!(points.iter().all(|point| point.labels.is_empty()));
    }
}

#[test]
fn points_beyond_the_limit_are_counted() {
    let node = subscribed(&[]);
    let names = (0..10_007).map(|number| format!("m{number}")).collect::<Vec<_>>();
    let points = names.iter().map(|name| (name.as_str(), &[][..], 1.0)).collect::<Vec<_>>();
    assert_eq!(push(&node, &push_of(&ask(&node, "app", Uuid::ZERO), build(&points))), 0);
    assert_eq!((kept(&node).len(), node.node.clients.metrics.dropped()), (10_000, 7));
}
