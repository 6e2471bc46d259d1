//! AlterReplicaLogDirs (key 34), versions 1–2: moves partitions to other log directories of this broker (KIP-113).
//!
//! The response comes once a move has begun. DescribeLogDirs shows its progress, and a restart does not end it. Asking
//! for the current directory cancels a move. If a request names several directories for a partition, the last one
//! counts.
//!
//! | case | response |
//! |---|---|
//! | the partition does not exist | UNKNOWN_TOPIC_OR_PARTITION; once it does, it is in that directory |
//! | its log has failed, or a move would begin while any directory is offline | KAFKA_STORAGE_ERROR |
//! | the topic's name is too long for the directory of the copy | INVALID_TOPIC_EXCEPTION |
//! | the target is not one of `log.dirs` | LOG_DIR_NOT_FOUND |
//! | the target is cordoned, and this cancels no move | INVALID_REPLICA_ASSIGNMENT |
//!
//! The moves themselves are in [`replica_manager`]. Source: Kafka `ReplicaManager.alterReplicaLogDirs`.

use std::sync::Arc;

use metadata::topic_name::LENGTH_MAX;
use protocol::{
    ErrorCode,
    messages::alter_replica_log_dirs::{
        AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
        AlterReplicaLogDirsResponse,
    },
    sorted::SortedMap,
    types::{Now, TopicPartition},
};
use replica_manager::{DataDir, Partition};
use replication::fetch_session::TopicKey;
use server_common::{
    Reply, RequestContext,
    logging::{Change, join_bounded},
};
use storage::LogDir;

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: AlterReplicaLogDirsRequest<'_>,
    _: Now,
) -> Reply<AlterReplicaLogDirsResponse<'static>> {
    let mut wanted = SortedMap::<_, SortedMap<_, _>>::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            let partitions = wanted.entry(&topic.name).or_default();
            partitions.extend(topic.partitions.iter().map(|partition| (*partition, &dir.path)));
        }
    }
    let moves = node.replicas.mover.moves().into_iter();
    let targets = moves.map(|(moved, to, _)| (TopicPartition::new(moved.topic(), moved.index()), to));
    let targets = targets.collect::<SortedMap<_, _>>();
    let results = wanted.into_iter().filter(|(_, partitions)| !partitions.is_empty()).map(|(name, partitions)| {
        let known = name.as_str().filter(|name| name.len() <= LENGTH_MAX);
        let mut changed = Vec::new();
        let partitions = partitions.into_iter().map(|(partition_index, path)| {
            let moved = match (known, path.as_str()) {
                (None, _) => Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
                (_, None) => Err(ErrorCode::LOG_DIR_NOT_FOUND),
                (Some(name), Some(path)) => send(node, name, partition_index, path).map(|(from, to)| {
                    // If a move was under way, the request has replaced its target.
                    let old = targets.get(&TopicPartition::new(name, partition_index)).unwrap_or(&from);
                    changed.extend((old.id != to.id).then(|| (partition_index, old.name.clone(), to.name.clone())));
                }),
            };
            AlterReplicaLogDirPartitionResult { partition_index, error_code: moved.err().unwrap_or(ErrorCode::NONE) }
        });
        let partitions = partitions.collect();
        if !changed.is_empty() {
            let old = join_bounded(changed.iter().map(|(index, old, _)| format!("{index}: {old}")));
            let new = join_bounded(changed.iter().map(|(index, _, new)| format!("{index}: {new}")));
            cx.audit_context().log_change(
                &Change::of("sent replicas to other log directories", "topic", name).old_value(old).new_value(new),
            );
        }
        AlterReplicaLogDirTopicResult { topic_name: name.clone().into_owned(), partitions }
    });
    AlterReplicaLogDirsResponse { results: results.collect(), ..AlterReplicaLogDirsResponse::default() }.into()
}

/// Returns the directory that has the partition now, and the one that `path` names.
fn send(node: &Node, topic: &str, index: i32, path: &str) -> Result<(Arc<DataDir>, Arc<DataDir>), ErrorCode> {
    let id = TopicPartition::new(topic, index);
    if !LogDir::can_be_moved(&id) {
        return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
    }
    let (_, to) = node.replicas.dirs.named(path).ok_or(ErrorCode::LOG_DIR_NOT_FOUND)?;
    let to = to.ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?;
    let leaves_it = |(moved, ..): &(Arc<Partition>, _, _)| {
        (moved.topic(), moved.index()) == (topic, index) && moved.dir().is_some_and(|dir| dir.id == to.id)
    };
    if to.is_cordoned() && !node.replicas.mover.moves().iter().any(leaves_it) {
        return Err(ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    }
    let partition = node.replicas.topics.find(&TopicKey::Name(topic.into()), index).inspect_err(|error| {
        if *error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
            node.replicas.mover.prefer(id.clone(), to.id);
        }
    })?;
    let from = partition.dir().ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?;
    let is_under_way = |to: &Arc<DataDir>| {
        let moves = node.replicas.mover.moves();
        moves.iter().any(|(moved, known, _)| Arc::ptr_eq(moved, &partition) && known.id == to.id)
    };
    if from.id != to.id && !node.replicas.dirs.are_all_online() && !is_under_way(to) {
        // The offline directory may hold a copy of the partition.
        node.replicas.mover.send(&partition, &from);
        return Err(ErrorCode::KAFKA_STORAGE_ERROR);
    }
    if from.id != to.id {
        let made = to.log_dir.make_future(&id, partition.topic_id(), node.random.uuid());
        made.map_err(|error| {
            tracing::error!(?partition, to = to.name, %error, "cannot move a partition");
            ErrorCode::KAFKA_STORAGE_ERROR
        })?;
    }
    node.replicas.mover.send(&partition, to);
    Ok((from, Arc::clone(to)))
}
