//! An operation costs in proportion to what it touches, and an idle node costs almost nothing.
//!
//! Two nodes have [`SMALL`] and ten times as many unrelated topics, written logs, segments, producer IDs, groups, share
//! groups, ACLs and transactional IDs. Both play the scenarios of `scale/scenarios.txt`. In each, the request handler
//! and every worker are measured separately, and none may do more than twice the work on the larger node.

use broker::work::LIST;
use protocol::{
    api::{Api, request_frame},
    sorted::{SortedMap, SortedSet},
};
use server_common::SERVED_APIS;

use self::{meter::Work, node::MeteredNode};
use crate::{
    batches::{batch, sequenced},
    permissions::table::paragraphs,
    requests::produce_request,
};

mod churn;
mod meter;
mod node;
mod patterns;

const SMALL: usize = 40;
const FACTOR: usize = 10;

/// Each scenario counts with its cheapest round, which leaves out amortized costs such as the growth of a vector.
const ROUNDS: usize = 3;

/// Longer than the interval of every periodic check on these nodes.
const INTERVAL_MS: u64 = 65_000;

/// A paragraph of `scenarios.txt`, whose header explains the fields.
#[derive(Default)]
struct Scenario {
    title: &'static str,
    before: Vec<&'static str>,
    requests: Vec<&'static str>,
    errors: SortedSet<i16>,
    waits: bool,
    lists_all: bool,
    writes_checkpoints: bool,
}

fn scenarios() -> Vec<Scenario> {
    let parse = |paragraph: &'static str| {
        let mut lines = paragraph.lines().map(str::trim);
        let mut scenario = Scenario { title: lines.next().expect("a title"), ..Scenario::default() };
        for line in lines {
            match line.split_once(' ').unwrap_or((line, "")) {
                ("before", request) => scenario.before.push(request),
                ("send", request) => scenario.requests.push(request),
                ("error", code) => _ = scenario.errors.insert(code.parse().expect("an error code")),
                ("wait", "") => scenario.waits = true,
                ("checkpoints", "") => scenario.writes_checkpoints = true,
                ("exempt", reason) if !reason.is_empty() => scenario.lists_all = true,
                _ => panic!("cannot parse {line}"),
            }
        }
        scenario
    };
    paragraphs(include_str!("scale/scenarios.txt")).map(parse).collect()
}

/// A node with `count` of everything, whose periodic checks have seen it all once.
fn populated(count: usize) -> MeteredNode {
    let mut node = MeteredNode::new(&[]);
    let names = (0..count).map(|n| format!("other.{n}")).collect::<Vec<_>>().join("/");
    let each = |request: &str| (0..count).map(|n| request.replace('%', &n.to_string())).collect::<Vec<_>>();
    node.prepare(&[format!(
        "CreateTopics 7 topics: {{name: {names}, numPartitions: 1, replicationFactor: 1, \
         configs: {{name: max.message.bytes, value: 100000}}}}"
    )]);
    node.prepare(&[format!(
        "CreateAcls 3 creations: {{resourceType: 2, resourceName: {names}, principal: \"User:ann\", host: *, \
         operation: 3, permissionType: 3}}"
    )]);
    node.prepare(&[format!("Produce 11 acks: -1, topicData: {{name: {names}, partitionData: {{records: batch}}}}")]);
    node.prepare(&each("OffsetCommit 8 groupId: other.%, topics: {name: other.%, partitions: {}}"));
    node.prepare(&each("AlterShareGroupOffsets 0 groupId: shares.%, topics: {topicName: other.%, partitions: {}}"));
    node.prepare(&each("InitProducerId 4 transactionalId: other.%, transactionTimeoutMs: 60000"));

    let segment_bytes = |operation| {
        format!(
            "IncrementalAlterConfigs 1 resources: {{resourceType: 2, resourceName: orders, \
             configs: {{name: internal.segment.bytes, configOperation: {operation}, value: 1}}}}"
        )
    };
    let produce =
        |records| request_frame(&produce_request(-1, &[("orders", 0, records)]), 11, 1, None).expect("a valid request");
    node.prepare(&[segment_bytes(0)]);
    node.exchange((0..count).map(|_| produce(batch(&["a"]))).collect(), false);
    node.prepare(&[segment_bytes(1)]);
    node.exchange((0..count).map(|n| produce(sequenced(1_000_000 + n as i64, 0, 0, 1))).collect(), false);
    assert_eq!(node.segment_count("orders-0"), count);
    node.wait(2 * INTERVAL_MS);
    node
}

/// The work of the request handler and of each worker.
fn play(
    node: &mut MeteredNode,
    scenario: &Scenario,
    failures: &mut SortedSet<String>,
) -> SortedMap<&'static str, Work> {
    let mut least = SortedMap::<_, Work>::new();
    for _ in 0..ROUNDS {
        node.round += 1;
        for request in &scenario.before {
            let errors = node.send(request);
            if !errors.is_empty() {
                failures.insert(format!("{}: {request} failed with {errors:?}", scenario.title));
            }
        }
        node.take_work();
        let errors: SortedSet<_> = scenario.requests.iter().flat_map(|request| node.send(request)).collect();
        if errors != scenario.errors {
            failures.insert(format!("{}: unexpected errors {errors:?}", scenario.title));
        }
        if scenario.waits {
            node.wait(INTERVAL_MS);
        }
        for (name, work) in node.take_work() {
            let least = least.entry(name).or_insert(work);
            *least = least.least(work);
        }
    }
    least
}

#[test]
fn every_served_api_has_a_scenario() {
    let scenarios = scenarios();
    let requests = scenarios.iter().flat_map(|scenario| &scenario.requests);
    let covered: SortedSet<_> = requests.filter_map(|request| request.split(' ').next()).collect();
    let served = SERVED_APIS.iter().map(|(key, _)| Api::of(*key).expect("a known API").name);
    assert_eq!(served.filter(|name| !covered.contains(name)).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn no_request_or_worker_does_more_work_beside_ten_times_the_state() {
    let mut nodes = [SMALL, SMALL * FACTOR].map(populated);
    let mut failures = SortedSet::new();
    for scenario in scenarios() {
        let [small, large] = nodes.each_mut().map(|node| play(node, &scenario, &mut failures));
        assert_eq!(large.len(), LIST.len() + 1, "the handler and every worker are measured");
        // `log-check` has a fixed budget, which the small node does not use up. `idle.rs` tests it.
        let is_exempt =
            |name: &str| scenario.lists_all || name == "log-check" || name == "log-dir" && scenario.writes_checkpoints;
        for (name, large) in large.into_iter().filter(|(name, _)| !is_exempt(name)) {
            let small = small[&name];
            if !large.is_comparable_to(small, SMALL * (FACTOR - 1)) {
                failures.insert(format!("{}, in {name}: {small} became {large}", scenario.title));
            }
        }
    }
    assert!(failures.is_empty(), "\n{}", failures.into_iter().collect::<Vec<_>>().join("\n"));
}
