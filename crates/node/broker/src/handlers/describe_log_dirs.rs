//! DescribeLogDirs (key 35), versions 1–5: the log directories, what is in them and how large (KIP-113).
//!
//! Null asks for every partition. Partitions that this broker lacks are left out, and one that is named twice is listed
//! once. A partition that is being moved is listed in both directories: in the new one it has `is_future_key`, and its
//! lag is the number of records that the copy still lacks. An offline directory is KAFKA_STORAGE_ERROR, without
//! content. v4 adds the size of the file system and its free space (KIP-827). v5 says whether a directory refuses new
//! partitions (KIP-1066). While a partition is stalled, its size is the last one known, and those of its file
//! system are -1. Logs that are not open are left out, and so are leaders that wait for their copies in the remote
//! store.

use protocol::{
    ErrorCode,
    messages::describe_log_dirs::{
        DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult,
        DescribeLogDirsTopic,
    },
    sorted::{SortedMap, SortedSet},
    types::{Now, Str},
};
use replica_manager::Partition;
use server_common::{LockTimeout, Reply, RequestContext};

use crate::node::Node;

/// By directory and topic.
type Sizes = SortedMap<String, SortedMap<String, Vec<DescribeLogDirsPartition>>>;

pub(crate) fn handle(
    node: &Node,
    _: &RequestContext<'_>,
    request: DescribeLogDirsRequest<'_>,
    _: Now,
) -> Reply<DescribeLogDirsResponse<'static>> {
    let mut sizes = Sizes::new();
    let mut add = |partition: &Partition| {
        let Some(dir) = partition.named_dir().filter(|_| partition.open() && !partition.is_restoring_tier_state())
        else {
            return;
        };
        let topics = sizes.entry(dir.name.clone()).or_default();
        topics.entry(partition.topic().to_owned()).or_default().push(DescribeLogDirsPartition {
            partition_index: partition.index(),
            partition_size: i64::try_from(partition.recent_size()).unwrap_or(i64::MAX),
            offset_lag: 0,
            is_future_key: false,
        });
    };
    let asked = request.topics.as_ref().map(|topics| {
        let mut asked = SortedMap::<_, SortedSet<_>>::new();
        for topic in topics {
            asked.entry(topic.topic.as_bytes()).or_default().extend(&topic.partitions);
        }
        asked
    });
    match &asked {
        None => node.replicas.topics.all_partitions().iter().for_each(|partition| add(partition)),
        Some(asked) => {
            for (name, indexes) in asked {
                let Some(topic) = node.replicas.topics.by_str(&Str::from_bytes(name)) else { continue };
                let known = indexes.iter().filter_map(|index| topic.partition(*index));
                known.for_each(|partition| add(partition));
            }
        }
    }
    for (partition, to, copied) in node.replicas.mover.moves() {
        let is_in = |asked: &SortedMap<&[u8], SortedSet<i32>>| {
            asked.get(partition.topic().as_bytes()).is_some_and(|indexes| indexes.contains(&partition.index()))
        };
        if !asked.as_ref().is_none_or(is_in) || !partition.is_open() || partition.is_stalled(LockTimeout::Long) {
            continue;
        }
        let topics = sizes.entry(to.name.clone()).or_default();
        topics.entry(partition.topic().to_owned()).or_default().push(DescribeLogDirsPartition {
            partition_index: partition.index(),
            partition_size: i64::try_from(copied.size).unwrap_or(i64::MAX),
            offset_lag: partition.log_end().0 - copied.end.0,
            is_future_key: true,
        });
    }
    let results = node.replicas.dirs.described().map(|(name, dir)| {
        let Some(dir) = dir else {
            return DescribeLogDirsResult {
                error_code: ErrorCode::KAFKA_STORAGE_ERROR,
                log_dir: name.to_owned().into(),
                ..DescribeLogDirsResult::default()
            };
        };
        let (usable_bytes, total_bytes) = dir.disk_bytes();
        let topics = sizes.remove(name).unwrap_or_default().into_iter();
        DescribeLogDirsResult {
            error_code: ErrorCode::NONE,
            log_dir: name.to_owned().into(),
            topics: topics.map(|(name, partitions)| DescribeLogDirsTopic { name: name.into(), partitions }).collect(),
            total_bytes,
            usable_bytes,
            is_cordoned: dir.is_cordoned(),
        }
    });
    DescribeLogDirsResponse { results: results.collect(), ..DescribeLogDirsResponse::default() }.into()
}
