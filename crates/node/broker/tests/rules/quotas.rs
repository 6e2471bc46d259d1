//! Quotas: which one counts, how long a client waits, and that nodes never do.

use broker::dispatch::throttled_until;
use protocol::{
    ErrorCode,
    messages::{
        alter_client_quotas::AlterClientQuotasRequest,
        create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic},
        create_topics::{CreatableTopic, CreateTopicsRequest},
        delete_topics::DeleteTopicsRequest,
        describe_client_quotas::{ComponentData, DescribeClientQuotasRequest},
        fetch::{FetchPartition, FetchRequest},
        metadata::{MetadataRequest, MetadataRequestTopic},
        produce::ProduceRequest,
    },
};
use server_common::ResponseAction;

use crate::{
    batches::{batch, values},
    cluster::{Cluster, is_agreed},
    logged::logged,
    node::TestNode,
    requests::{bytes, fetch_partition, fetch_request, only_fetched, only_produced, produce_request, quotas},
};

const PRODUCE: &str = "producer_byte_rate";
pub(crate) const CONSUME: &str = "consumer_byte_rate";
const MUTATE: &str = "controller_mutation_rate";

pub(crate) fn set(node: &TestNode, entity: &'static str, key: &'static str, limit: f64) {
    let result = node.ask(1, &quotas(entity, &[(key, limit)])).entries.remove(0);
    assert_eq!(result.error_code, ErrorCode::NONE, "{:?}", result.error_message);
}

fn with_topic() -> TestNode {
    let node = TestNode::new();
    node.topic("t", 2, &[]);
    node
}

fn of_size(bytes: usize) -> ProduceRequest<'static> {
    produce_request(1, &[("t", 0, batch(&[&"x".repeat(bytes)]))])
}

/// Writes about so many bytes, and returns the seconds of the wait.
fn write(node: &TestNode, client_id: &str, bytes: usize) -> i32 {
    let response = node.ask_as(client_id, 11, &of_size(bytes));
    let seconds = response.throttle_time_ms / 1000;
    assert_eq!(only_produced(response).error_code, ErrorCode::NONE, "it is appended all the same");
    seconds
}

#[test]
fn the_first_of_the_eight_levels_that_has_a_quota_counts() {
    const LEVELS: [&str; 8] = [
        "user=etl,client-id=night",
        "user=etl,client-id",
        "user=etl",
        "user,client-id=night",
        "user,client-id",
        "user",
        "client-id=night",
        "client-id",
    ];
    for first in 0..LEVELS.len() {
        let mut node = with_topic();
        set(&node, LEVELS[first], PRODUCE, 1000.0);
        // Neither lower nor higher limits of weaker levels count, and not those of others.
        LEVELS[first + 1..].iter().zip([1.0, 1e9].repeat(4)).for_each(|(of, limit)| set(&node, of, PRODUCE, limit));
        set(&node, "user=web,client-id=night", PRODUCE, 1.0);
        set(&node, "user=etl,client-id=day", PRODUCE, 1.0);
        set(&node, LEVELS[0], CONSUME, 1.0);
        node.log_in("etl");
        assert_eq!(write(&node, "night", 200_000), 190, "{}", LEVELS[first]);
    }
}

#[test]
fn clients_share_a_meter_if_they_agree_in_what_their_quota_names() {
    for (entity, of_same_user, of_same_id) in [("user", 30, 10), ("client-id", 10, 30), ("user,client-id", 10, 10)] {
        for (user, client_id, seconds) in [("etl", "day", of_same_user), ("web", "night", of_same_id), ("web", "", 10)]
        {
            let mut node = with_topic();
            set(&node, entity, PRODUCE, 1000.0);
            node.log_in("etl");
            assert_eq!(write(&node, "night", 20_000), 10);
            node.log_in(user);
            assert_eq!(write(&node, client_id, 20_000), seconds, "{entity}: {user}, {client_id}");
        }
    }
}

#[test]
fn a_producer_that_obeys_its_waits_gets_its_quota_evenly() {
    let node = with_topic();
    set(&node, "user", PRODUCE, 100_000.0);
    let (since, mut sent, mut longest) = (node.elapsed_ms(), 0, 0);
    while node.elapsed_ms() < since + 30_000 {
        let wait = node.ask(11, &of_size(10_000)).throttle_time_ms;
        (sent, longest) = (sent + 10_000, longest.max(wait));
        node.pass_ms(wait as u64);
    }
    assert!((3_900_000..=4_010_000).contains(&sent), "{sent} bytes are not those of 40 s");
    assert!(longest <= 105, "it has paused for {longest} ms");
}

#[test]
fn a_request_mutes_its_connection_before_it_is_answered_and_without_an_answer() {
    for acks in [-1, 0] {
        let mut node = TestNode::new();
        node.topic("t", 1, &[("milena.durability", "power-loss")]);
        set(&node, "user", PRODUCE, 1000.0);
        let (answer, muted_until) = node.receive(&node.frame(11, &ProduceRequest { acks, ..of_size(20_000) }));
        assert!(!matches!(answer, ResponseAction::Send(_)), "it is not synced yet");
        assert_eq!(muted_until.since(node.now().mono).as_secs(), 10, "acks={acks}");
    }
}

#[test]
fn new_connections_of_a_client_in_debt_wait_one_behind_the_other() {
    let node = with_topic();
    set(&node, "user", PRODUCE, 1000.0);
    assert_eq!(write(&node, "a", 50_000), 40);
    let frame = node.frame(11, &of_size(20_000));
    let held = || {
        let mut peer = node.new_peer();
        let until = throttled_until(&node.node, &mut peer, &frame[4..], node.now());
        (until.map(|until| until.since(node.now().mono).as_secs()), peer)
    };
    let all = [held(), held(), held()];
    assert_eq!(all.each_ref().map(|(seconds, _)| *seconds), [Some(30), Some(50), Some(70)]);
    drop(all);
    assert_eq!(held().0, Some(30), "those that have given up owe nothing");
}

#[test]
fn a_raised_quota_pays_a_debt_sooner_and_a_removed_one_ends_it() {
    let node = with_topic();
    set(&node, "user", PRODUCE, 1000.0);
    assert_eq!(write(&node, "a", 200_000), 190);
    set(&node, "user", PRODUCE, 100_000.0);
    assert_eq!(write(&node, "a", 10), 1);
    set(&node, "user", PRODUCE, 0.0);
    assert_eq!(write(&node, "a", 900_000), 0);
}

#[test]
fn a_batch_that_is_larger_than_the_bucket_is_delivered_and_paid_for_afterwards() {
    let node = with_topic();
    let large = "x".repeat(200_000);
    node.produced("t", batch(&[&large]));
    node.produced("t", batch(&["next"]));
    set(&node, "user", CONSUME, 1000.0);
    let fetch = |offset| {
        let response = node.ask(12, &fetch_request(&[("t", &[fetch_partition(0, offset)])]));
        (response.throttle_time_ms / 1000, values(&bytes(&only_fetched(response))))
    };
    assert_eq!(fetch(0), (1, vec![large]));
    assert_eq!(fetch(1), (1, vec![]), "a consumer in debt reads nothing");
    node.pass_ms(180_000);
    assert_eq!(fetch(1), (1, vec![]));
    node.pass_ms(12_000);
    assert_eq!(fetch(1), (0, vec!["next".to_owned()]));
}

#[test]
fn a_consumer_gets_its_quota_however_much_it_asks_for() {
    let node = with_topic();
    (0..600).for_each(|_| _ = node.produced("t", batch(&[&"x".repeat(1000)])));
    set(&node, "user", CONSUME, 10_000.0);
    let (since, mut offset) = (node.elapsed_ms(), 0);
    while node.elapsed_ms() < since + 30_000 {
        let response = node.ask(12, &fetch_request(&[("t", &[fetch_partition(0, offset)])]));
        assert!(response.throttle_time_ms <= 1100, "it pauses for {} ms", response.throttle_time_ms);
        node.pass_ms(response.throttle_time_ms as u64 + 1);
        offset += values(&bytes(&only_fetched(response))).len() as i64;
    }
    assert!((330..=400).contains(&offset), "{offset} records are not those of 40 s");
}

#[test]
fn a_consumer_pays_for_no_half_batches() {
    let node = with_topic();
    (0..100).for_each(|_| _ = node.produced("t", batch(&[&"x".repeat(52_000)])));
    set(&node, "user", CONSUME, 100_000.0);
    let (since, mut offset) = (node.elapsed_ms(), 0);
    while node.elapsed_ms() < since + 30_000 {
        let response = node.ask(12, &fetch_request(&[("t", &[fetch_partition(0, offset)])]));
        node.pass_ms(response.throttle_time_ms as u64 + 1);
        offset += values(&bytes(&only_fetched(response))).len() as i64;
    }
    assert!((74..=78).contains(&offset), "{offset} records are not those of 40 s");
}

#[test]
fn many_consumers_of_one_quota_take_turns_and_none_waits_long() {
    let mut node = with_topic();
    (0..600).for_each(|_| _ = node.produced("t", batch(&[&"x".repeat(1000)])));
    set(&node, "user", CONSUME, 100_000.0);
    // Each has a connection, an offset, and a time at which it may ask again.
    let mut consumers = (0..50).map(|_| (node.new_peer(), 0, 0)).collect::<Vec<_>>();
    let since = node.elapsed_ms();
    while let Some((peer, offset, at)) = consumers.iter_mut().min_by_key(|(.., at)| *at).filter(|(.., at)| *at < 60_000)
    {
        node.pass_ms((since + *at).saturating_sub(node.elapsed_ms()));
        node.swap_peer(peer);
        let partition = FetchPartition { partition_max_bytes: 50_000, ..fetch_partition(0, *offset) };
        let response = node.ask(12, &fetch_request(&[("t", &[partition])]));
        node.swap_peer(peer);
        assert!(response.throttle_time_ms <= 2000, "it pauses for {} ms", response.throttle_time_ms);
        *at += response.throttle_time_ms as u64 + 1;
        *offset += values(&bytes(&only_fetched(response))).len() as i64;
    }
    let offsets = consumers.iter().map(|(_, offset, _)| *offset).collect::<Vec<_>>();
    assert!(offsets.iter().all(|offset| *offset > 40), "{offsets:?}");
    assert!((4500..6700).contains(&offsets.iter().sum::<i64>()), "{offsets:?}");
}

#[test]
fn an_empty_fetch_of_a_session_loses_no_news() {
    let node = with_topic();
    set(&node, "user", CONSUME, 1000.0);
    node.produced("t", batch(&[&"x".repeat(20_000)]));
    let both = fetch_request(&[("t", &[fetch_partition(0, 0), fetch_partition(1, 0)])]);
    let session_id = node.ask(12, &FetchRequest { session_epoch: 0, ..both }).session_id;
    node.produce_at(11, "t", 1, batch(&["news"]));
    let next = |session_epoch, request| {
        let partitions = node.ask(12, &FetchRequest { session_id, session_epoch, ..request }).responses;
        partitions.iter().flat_map(|topic| &topic.partitions).flat_map(|data| values(&bytes(data))).collect::<Vec<_>>()
    };
    assert!(next(1, fetch_request(&[("t", &[fetch_partition(0, 1)])])).is_empty());
    node.pass_ms(12_000);
    assert_eq!(next(2, fetch_request(&[])), ["news"]);
}

#[test]
fn time_in_handlers_is_paid_for_by_waits_of_at_most_a_second() {
    let mut node = with_topic();
    set(&node, "user", "request_percentage", 10.0);
    let mut wait_after = |ms| {
        node.ask(12, &MetadataRequest::default());
        node.count_time(ms);
        node.ask(12, &MetadataRequest::default()).throttle_time_ms
    };
    assert_eq!([wait_after(900), wait_after(150), wait_after(5000)], [0, 500, 1000]);
}

#[test]
fn every_request_of_a_client_above_its_request_quota_is_delayed_as_reported() {
    let mut node = with_topic();
    set(&node, "user", "request_percentage", 0.001);
    let waits = [(); 6].map(|()| {
        let (answer, muted_until) = node.receive(&node.frame(12, &MetadataRequest::default()));
        node.count_time(1);
        let ResponseAction::Send(response) = answer else { panic!("Metadata does not wait") };
        let reported = crate::requests::decode_frame::<MetadataRequest<'_>>(12, response.bytes).throttle_time_ms;
        let delay = muted_until.since(node.now().mono).as_millis() as u64;
        node.pass_ms(delay);
        (reported, delay)
    });
    assert_eq!(waits[1..], [(1000, 1000); 5]);
}

#[test]
fn a_client_counts_as_throttled_from_its_first_wait_until_shortly_after_its_last() {
    let node = with_topic();
    set(&node, "user", PRODUCE, 1000.0);
    let is_throttled = || node.node.clients.quotas.usage(node.now().mono)[0].is_throttled_now;
    write(&node, "a", 5000);
    node.pass_ms(25_000);
    assert!(!is_throttled());
    write(&node, "a", 10_100);
    assert!(is_throttled());
    node.pass_ms(6000);
    assert!(!is_throttled());
}

fn create(names: &[&'static str], num_partitions: i32) -> CreateTopicsRequest<'static> {
    let topic = |name: &&'static str| CreatableTopic {
        name: (*name).into(),
        num_partitions,
        replication_factor: 1,
        ..CreatableTopic::default()
    };
    CreateTopicsRequest { topics: names.iter().map(topic).collect(), timeout_ms: 30_000, validate_only: false }
}

#[test]
fn a_client_in_debt_cannot_create_or_delete_partitions_through_any_broker() {
    const REFUSED: ErrorCode = ErrorCode::THROTTLING_QUOTA_EXCEEDED;
    for at in 0..3 {
        let mut cluster = Cluster::new(3, &[]);
        cluster.until("a cluster of three", is_agreed);
        assert_eq!(cluster.ask(at, 1, &quotas("client-id=tester", &[(MUTATE, 1.0)])).entries[0].error_code.0, 0);
        cluster.until("all know the quota", |cluster| cluster.running().all(|(_, node)| node.clients.quotas.has_any()));
        let checked = cluster.ask(at, 7, &CreateTopicsRequest { validate_only: true, ..create(&["a"], 99) });
        assert_eq!(checked.topics[0].error_code, ErrorCode::NONE);

        let created = cluster.ask(at, 7, &create(&["a", "b"], 21));
        assert_eq!(created.topics.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [ErrorCode::NONE, REFUSED]);
        assert!((9000..=10_000).contains(&created.throttle_time_ms), "{created:?}");
        let topics = vec![CreatePartitionsTopic { name: "a".into(), count: 22, assignments: None }];
        let grow = CreatePartitionsRequest { topics, timeout_ms: 30_000, validate_only: false };
        assert_eq!(cluster.ask(at, 3, &grow).results[0].error_code, REFUSED);
        let delete = DeleteTopicsRequest { topic_names: vec!["a".into()], timeout_ms: 30_000, ..<_>::default() };
        assert_eq!(cluster.ask(at, 5, &delete).responses[0].error_code, REFUSED);

        // This version lacks the error.
        let created = cluster.ask(at, 5, &create(&["b"], 5));
        assert!(created.topics[0].error_code.is_none() && created.throttle_time_ms > 14_000, "{created:?}");
        cluster.pass(15_100);
        assert_eq!(cluster.ask(at, 5, &delete).responses[0].error_code, ErrorCode::NONE);
        assert_eq!(cluster.ask(at, 7, &create(&["c"], 1)).topics[0].error_code, REFUSED, "deleting counts");
    }
}

#[test]
fn topics_that_a_client_creates_by_using_them_count_for_its_quota() {
    let node = TestNode::with(&[("num.partitions", "20")]);
    set(&node, "client-id=app", MUTATE, 1.0);
    let created = [("app", "a"), ("app", "b"), ("other", "c")].map(|(client_id, name)| {
        let topics = Some(vec![MetadataRequestTopic { name: Some(name.into()), ..<_>::default() }]);
        node.ask_as(client_id, 12, &MetadataRequest { topics, allow_auto_topic_creation: true, ..<_>::default() });
        node.node.image().topics.by_name(name).is_some()
    });
    assert_eq!(created, [true, false, true]);
}

#[test]
fn a_wrong_entry_changes_nothing() {
    let node = TestNode::new();
    let wrong: [(&str, &[(&str, f64)]); 12] = [
        ("user=", &[]),
        ("group=g", &[]),
        ("user=a,user=b", &[]),
        ("user=a,ip=10.0.0.1", &[]),
        ("ip=10.0.0.1", &[]),
        ("user=a", &[("connection_creation_rate", 1.0)]),
        ("user=a", &[("speed", 1.0)]),
        ("user=a", &[(CONSUME, -1.0)]),
        ("user=a", &[(CONSUME, 1.5)]),
        ("user=a", &[(CONSUME, f64::INFINITY)]),
        ("user=a", &[(MUTATE, f64::NAN)]),
        ("user=a", &[(PRODUCE, 2.0)]),
    ];
    for (entity, limits) in wrong {
        let result = node.ask(1, &quotas(entity, &[&[(PRODUCE, 1.0)], limits].concat())).entries.remove(0);
        assert_eq!(result.error_code, ErrorCode::INVALID_REQUEST, "{entity} {limits:?}");
    }
    let checked = node.ask(1, &AlterClientQuotasRequest { validate_only: true, ..quotas("user", &[(PRODUCE, 1.0)]) });
    assert_eq!(checked.entries[0].error_code, ErrorCode::NONE);
    assert!(!node.node.clients.quotas.has_any());

    let describe = |types: &[&'static str]| {
        let any = |of: &&'static str| ComponentData { entity_type: (*of).into(), match_type: 2, r#match: None };
        node.ask(1, &DescribeClientQuotasRequest { components: types.iter().map(any).collect(), strict: false })
    };
    assert_eq!(describe(&["group"]).error_code, ErrorCode::UNSUPPORTED_VERSION);
    assert_eq!(describe(&["user", "ip"]).error_code, ErrorCode::INVALID_REQUEST);
}

#[test]
fn quotas_outlast_a_restart() {
    let node = with_topic();
    set(&node, "user", PRODUCE, 1000.0);
    assert_eq!(write(&node.lose_power(), "a", 200_000), 190);
}

#[test]
fn the_log_says_once_a_minute_that_a_client_waits() {
    let node = with_topic();
    set(&node, "client-id", PRODUCE, 1000.0);
    let lines = logged(|| {
        for _ in 0..9 {
            write(&node, "a\n\"b", 20_000);
            node.pass_ms(10_000);
        }
    });
    let lines = lines.iter().filter(|line| line.contains("exceeded its quota")).collect::<Vec<_>>();
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert!(lines[0].contains(r#"client_id="a\n\"b""#) && lines[0].contains(PRODUCE), "{}", lines[0]);
}

#[test]
fn a_client_gains_nothing_from_new_ids_once_the_meters_are_used_up() {
    let node = with_topic();
    set(&node, "client-id", PRODUCE, 1.0);
    let nothing = ProduceRequest { acks: 1, ..ProduceRequest::default() };
    let wait = |id: usize| node.ask_as(&format!("{id:07}"), 11, &nothing).throttle_time_ms;
    let first = wait(0);
    assert!((1..100_001).map(wait).all(|wait| wait == first));
    assert!(wait(100_001) > 2 * first);
    assert_eq!(node.node.clients.quotas.usage(node.now().mono).len(), 100_001);
}
