//! Decides how a mirror changes the start offsets of a share group.
//!
//! The share coordinators do not know which start offsets are copies, so the group's record notes what each partition
//! was copied from. A start offset then advances with the source's, and keeps any progress that members made here. It
//! goes back only with the source's, or if it is from before a truncation or a failback.
//!
//! The noted offset is raised before a copy is written, and lowered only afterwards. So no copy ever exceeds it, and an
//! interrupted change cannot make a copy pass for progress.

use protocol::{
    messages::alter_share_group_offsets::AlterShareGroupOffsetsRequestPartition,
    stored::share_groups::MirrorOrigin,
    types::{LeaderEpoch, Offset, Timestamp},
};

use crate::group::{MirroredOffset, state::share::Tracked};

/// A start offset at the source, and the one here if there is any.
pub type MirroredStart = (MirroredOffset, Option<Offset>);

fn origin(source: &MirroredOffset) -> MirrorOrigin {
    MirrorOrigin {
        partition: source.partition,
        source_offset: source.offset.unwrap_or(Offset::NONE),
        truncated_in: source.truncated_in.unwrap_or(LeaderEpoch::NONE),
        aligned_at: source.replaces_before.unwrap_or(Timestamp::NONE),
        may_be_ahead: source.may_be_ahead,
    }
}

/// Returns the start offsets to set.
pub(super) fn begin(starts: &[MirroredStart], tracked: &mut Tracked) -> Vec<AlterShareGroupOffsetsRequestPartition> {
    let changes = starts.iter().filter_map(|(source, here)| {
        let noted = tracked.origins.get_mut(&(source.topic_id, source.partition));
        let start_offset = next_start(source, *here, noted.as_deref());
        if let Some(noted) = noted {
            noted.source_offset = noted.source_offset.max(origin(source).source_offset);
            noted.may_be_ahead |= source.may_be_ahead;
        }
        Some(AlterShareGroupOffsetsRequestPartition { partition_index: source.partition, start_offset: start_offset? })
    });
    changes.collect()
}

/// Notes that the start offsets now follow `starts`.
pub(super) fn finish(starts: &[MirroredStart], tracked: &mut Tracked) {
    for (source, _) in starts {
        let noted = tracked.origins.entry((source.topic_id, source.partition)).or_insert_with(|| origin(source));
        *noted = MirrorOrigin { may_be_ahead: noted.may_be_ahead, ..origin(source) };
    }
}

/// `None` leaves the partition alone, which also keeps the acknowledgments after its start offset.
fn next_start(source: &MirroredOffset, here: Option<Offset>, noted: Option<&MirrorOrigin>) -> Option<Offset> {
    let now = origin(source);
    let noted = noted.filter(|noted| (noted.truncated_in, noted.aligned_at) == (now.truncated_in, now.aligned_at));
    match (here, noted) {
        (Some(here), Some(noted)) if noted.source_offset <= now.source_offset => {
            Some(here.min(source.high_watermark).max(source.after(None)?)).filter(|start| *start != here)
        }
        // It may be from before a failback, which can have truncated the group's output.
        (_, None) if source.replaces_before.is_some() => source.after(None),
        _ => source.after(here),
    }
}
