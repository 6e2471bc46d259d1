//! Loads the state of a coordinator from the log of its partition.
//!
//! Source: Kafka `CoordinatorLoaderImpl`.

use coordinator::runtime::{Coordinator, Marker, Position, Shard};
use protocol::{
    bugs,
    records::{ControlRecordType, RecordBatch},
    types::Offset,
};
use replica_manager::Partition;
use storage::{WalkError, disk::wait_in_shortage};

/// The limit for decompressed batches: the largest that a coordinator writes, with room to spare.
pub(crate) const DECOMPRESSED_MAX: usize = 64 * 1024 * 1024;

/// Replays the whole log of a partition. Nothing counts as committed yet: this node may no longer lead.
pub(crate) fn load<C: Coordinator>(mut core: C, partition: &Partition) -> Result<Shard<C>, WalkError> {
    let end = replay(&mut core, partition, partition.log_start())?;
    Ok(Shard::new(core, end, Offset::ZERO))
}

/// Replays the log from `from` on. Returns the offset up to which the coordinator knows the log then.
pub(crate) fn replay<C: Coordinator>(core: &mut C, partition: &Partition, from: Offset) -> Result<Offset, WalkError> {
    // A coordinator that fails to load serves nobody until the next leader epoch.
    let _waiting = wait_in_shortage();
    partition.walk_from(from, |batch| replay_batch(core, batch))
}

fn replay_batch<C: Coordinator>(core: &mut C, batch: &RecordBatch<'_>) -> Result<(), String> {
    let header = batch.header();
    let body = batch.decompress(DECOMPRESSED_MAX).map_err(|error| error.to_string())?;
    for record in batch.records(&body) {
        let record = record.map_err(|error| error.to_string())?;
        let Some(key) = record.key else { continue };
        if header.attributes.is_control() {
            if bugs::on("loading-skips-markers") {
                continue;
            }
            match ControlRecordType::from_key(key) {
                Some(ControlRecordType::Commit) => core.end_transaction(header.producer_id, Marker::Commit),
                Some(ControlRecordType::Abort) => core.end_transaction(header.producer_id, Marker::Abort),
                _ => {}
            }
            continue;
        }
        let transaction = header.attributes.is_transactional().then_some(header.producer_id);
        core.replay(Position { offset: record.offset, transaction }, key, record.value);
    }
    Ok(())
}
