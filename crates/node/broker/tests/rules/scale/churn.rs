//! Coordinators keep nothing of the groups and transactional IDs that are gone.

use super::{INTERVAL_MS, node::MeteredNode};

/// Creates a group of each type and a transactional ID, which all have `churn` in their names.
const CREATE: &[&str] = &[
    "CreateTopics 7 topics: {name: scratch, numPartitions: 1, replicationFactor: 1}",
    "OffsetCommit 8 groupId: churn-simple, topics: {name: orders/scratch, partitions: {}}",
    "JoinGroup 3 groupId: churn-classic, sessionTimeoutMs: 10000, rebalanceTimeoutMs: 10000, protocolType: consumer, \
     protocols: {name: range, metadata: x}",
    "SyncGroup 3 groupId: churn-classic, generationId: 1, memberId: $member",
    "JoinGroup 3 groupId: churn-unsynced, sessionTimeoutMs: 10000, rebalanceTimeoutMs: 10000, protocolType: consumer, \
     protocols: {name: range, metadata: x}",
    "ConsumerGroupHeartbeat 1 groupId: churn-consumer, memberId: m, rebalanceTimeoutMs: 1000, \
     subscribedTopicRegex: \"scr.*\", topicPartitions: []",
    "ShareGroupHeartbeat 1 groupId: churn-share, memberId: BwcHBwcHBwcHBwcHBwcHBw, \
     subscribedTopicNames: orders/scratch",
    "StreamsGroupHeartbeat 0 groupId: churn-streams, memberId: m, rebalanceTimeoutMs: 1000, processId: p, \
     activeTasks: [], standbyTasks: [], warmupTasks: [], \
     topology: {subtopologies: {subtopologyId: 0, sourceTopics: orders}}",
    "InitProducerId 4 transactionalId: churn-id, transactionTimeoutMs: 1000",
    "InitProducerId 4 transactionalId: tx-0, transactionTimeoutMs: 1000",
    "AddOffsetsToTxn 3 transactionalId: tx-0, producerId: $producer, groupId: churn-aborted",
    "TxnOffsetCommit 3 transactionalId: tx-0, producerId: $producer, groupId: churn-aborted, \
     topics: {name: orders, partitions: {}}",
];

/// The state of the group, transaction and share coordinators. The debug output covers indexes and caches, too.
fn states(node: &MeteredNode) -> [String; 3] {
    let [mut groups, mut transactions, mut shares] = <[String; 3]>::default();
    node.node.coordinators.groups.runtime.for_each_loaded(|coordinator| groups = format!("{coordinator:?}"));
    let runtime = &node.node.coordinators.transactions.runtime;
    runtime.for_each_loaded(|coordinator| transactions = format!("{coordinator:?}"));
    node.node.coordinators.share_state.for_each_loaded(|coordinator| shares = format!("{coordinator:?}"));
    [groups, transactions, shares]
}

#[test]
fn expired_and_deleted_ids_leave_no_state() {
    let mut node = MeteredNode::new(&[("offsets.retention.minutes", "1"), ("transactional.id.expiration.ms", "60000")]);
    CREATE.iter().for_each(|request| assert!(node.send(request).is_empty(), "{request}"));
    assert!(states(&node).iter().all(|state| state.contains("churn")));
    node.prepare(&["DeleteTopics 5 topicNames: scratch, timeoutMs: 1000".to_owned()]);
    node.wait(3 * INTERVAL_MS);
    node.prepare(&["DeleteGroups 2 groupsNames: churn-share".to_owned()]);
    for state in states(&node) {
        let left = state.match_indices("churn").map(|(at, _)| &state[at.saturating_sub(60)..at + 15]);
        assert_eq!(left.collect::<Vec<_>>(), [""; 0]);
    }
}
