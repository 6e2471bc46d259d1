use proptest::prelude::*;
use protocol::{
    records::{BatchBuilder, Compression, ControlRecordType, RecordBatch, batch::MAGIC_AT, next_batch},
    types::{ProducerEpoch, ProducerId, Timestamp},
};

use super::{
    successors::{MAX_KEYS, STEP_BATCHES},
    *,
};

mod vendors;

const DAY: Duration = Duration::from_secs(86_400);

/// A batch of `history` with those of `count` records whose bits are set in `kept`.
fn partial(base: i64, count: i64, history: u8, kept: u8) -> Vec<u8> {
    let mut batch = BatchBuilder::new(Compression::NONE).base_offset(Offset(base));
    for delta in (0..count).filter(|delta| kept >> delta & 1 == 1) {
        let value = [history, (base + delta) as u8];
        let timestamp = Timestamp(base + delta + 1000 * i64::from(history));
        batch.append_at(delta as i32, timestamp, None, Some(&value), protocol::records::Headers::default());
    }
    batch.build_spanning(count as i32 - 1)
}

fn batch(base: i64, count: i64, history: u8) -> Vec<u8> {
    partial(base, count, history, u8::MAX)
}

fn view(batch: &[u8]) -> RecordBatch<'_> {
    RecordBatch::new(batch).unwrap()
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Log {
    start: Offset,
    end: Offset,
    batches: Vec<Vec<u8>>,
    /// Whether a missing batch is corrupt, and another replica may have it.
    is_repairing: bool,
}

impl Log {
    fn empty_at(offset: i64) -> Self {
        Self { start: Offset(offset), end: Offset(offset), ..Self::default() }
    }

    fn of(counts: &[i64]) -> Self {
        Self::default().and(counts, 0)
    }

    fn and(mut self, counts: &[i64], history: u8) -> Self {
        for &count in counts {
            self.batches.push(batch(self.end.0, count, history));
            self.end = self.end.plus(count);
        }
        self
    }

    fn starting_at(mut self, start: Offset) -> Self {
        self.start = start;
        self.batches.retain(|batch| view(batch).next_offset() > start);
        self
    }

    /// Keeps the records whose bits are set in their batch's mask.
    fn compacted(mut self, masks: &[u8]) -> Self {
        let compact = |(batch, mask): (&Vec<u8>, &u8)| {
            let batch = view(batch);
            let (count, history) = (i64::from(batch.record_count), (batch.max_timestamp.0 / 1000) as u8);
            (mask & ((1 << count) - 1) != 0).then(|| partial(batch.base_offset.0, count, history, *mask))
        };
        self.batches = self.batches.iter().zip(masks.iter().cycle()).filter_map(compact).collect();
        self
    }

    fn truncate(&mut self, to: Offset) {
        self.batches.retain(|batch| view(batch).next_offset() <= to);
        (self.start, self.end) = (self.start.min(to), to);
    }

    fn from(&self, offset: Offset) -> impl Iterator<Item = &Vec<u8>> {
        self.batches.iter().skip(self.batches.partition_point(|batch| {
            protocol::records::BatchHeader::read(batch).is_ok_and(|header| header.next_offset() <= offset)
        }))
    }
}

impl LocalLog for Log {
    fn batch_from(&self, offset: Offset) -> Result<Option<Vec<u8>>, MirrorFault> {
        assert!((self.start..self.end).contains(&offset), "{offset} is out of range");
        Ok(self.from(offset).next().cloned())
    }

    fn has_skipped_repairable(&self) -> bool {
        self.is_repairing
    }
}

struct World {
    copier: Copier,
    ours: Log,
    source: Log,
    now: Monotonic,
    /// The fields that the log does not determine.
    local: Local,
    source_high_watermark: Option<Offset>,
    /// The source returns no records for these offsets, as during a repair.
    hole: std::ops::Range<i64>,
    batches_per_response: usize,
    queries: usize,
    /// As a leader does until the finding is recorded.
    stops_at_finding: bool,
}

impl World {
    fn new(mode: Mode, ours: Log, source: Log) -> Self {
        let now = Monotonic::default();
        let (copier, local) = (Copier::new(mode, now), Local::default());
        let (source_high_watermark, hole, stops_at_finding) = (None, 0..0, false);
        Self {
            copier,
            ours,
            source,
            now,
            local,
            source_high_watermark,
            hole,
            batches_per_response: 3,
            queries: 0,
            stops_at_finding,
        }
    }

    fn compacted(mut self) -> Self {
        self.local.tombstone_retention = Some(DAY);
        self
    }

    fn local(&self) -> Local {
        Local { start: self.ours.start, end: self.ours.end, high_watermark: self.ours.end, ..self.local }
    }

    fn fetch(&mut self, offset: Offset) {
        let source = &self.source;
        if !(source.start..=source.end).contains(&offset) {
            return self.copier.out_of_range(&self.ours, self.now);
        }
        let high_watermark = self.source_high_watermark.unwrap_or(source.end);
        let count = if self.hole.contains(&offset.0) { 0 } else { self.batches_per_response };
        let records: Vec<u8> = source.from(offset).take(count).flatten().copied().collect();
        let fetched =
            Fetched { high_watermark, last_stable: high_watermark, log_start: source.start, records: &records };
        if let Some(append) = self.copier.fetched(&fetched, &self.ours, self.now) {
            self.append(&append);
            self.copier.starved(self.now);
        }
    }

    fn append(&mut self, append: &Append<'_>) {
        assert_eq!(append.expected_end, self.ours.end);
        if let Some(at) = append.restart_at {
            assert!(self.ours.start == self.ours.end || self.ours.end <= self.source.start, "records would be lost");
            self.ours = Log::empty_at(at.0);
        }
        let mut rest = &*append.records;
        while let Some((batch, after)) = next_batch(rest).unwrap() {
            assert!(batch.base_offset >= self.ours.end);
            self.ours.batches.push(batch.bytes().to_vec());
            (self.ours.end, rest) = (batch.next_offset(), after);
        }
        let start = self.ours.start.max(append.source_start.min(self.ours.end));
        self.ours = std::mem::take(&mut self.ours).starting_at(start);
        self.copier.appended(append, self.local(), self.now);
    }

    /// Runs until the copy has caught up or has a fault.
    fn run(&mut self) -> Option<MirrorFaultKind> {
        self.copier.change(self.copier.mode, false, self.now);
        self.resume()
    }

    fn resume(&mut self) -> Option<MirrorFaultKind> {
        for _ in 0..10_000 {
            self.now = self.now.plus_ms(100);
            if self.copier.mode == Mode::Align && self.copier.is_aligned() {
                assert_eq!(self.copier.position(), None, "alignment copies nothing");
                self.copier.change(Mode::Copy, true, self.now);
            }
            let need = self.copier.need(self.now);
            self.queries += usize::from(matches!(need, Need::Query(_)));
            match need {
                Need::Begin => self.copier.begin(self.local(), self.now),
                Need::Query(Query::Future) if self.hole.contains(&(self.source.end.0 - 1)) => {
                    self.copier.fail(fault(MirrorFaultKind::Unreachable, "damaged"), self.now);
                }
                Need::Query(query @ Query::Start) => self.copier.listed(query, self.source.start, &self.ours, self.now),
                Need::Query(query @ (Query::End | Query::LogEnd | Query::Future)) => {
                    let end = self.source_high_watermark.unwrap_or(self.source.end);
                    self.copier.listed(query, end, &self.ours, self.now);
                }
                Need::Query(Query::Probe { offset, .. } | Query::Alone { offset }) | Need::Fetch(offset) => {
                    self.fetch(offset);
                }
                Need::Query(Query::Repair { .. }) => panic!("a copier needs no repair"),
                Need::Refresh => self.append(&self.copier.refresh()),
                Need::Nothing => assert!(self.copier.due(self.now).is_some(), "it would sleep forever"),
            }
            let is_stopped = self.stops_at_finding && self.copier.unverified.is_some();
            if is_stopped || self.copier.fault().is_some() || need == Need::Fetch(self.source.end) {
                return self.copier.fault().map(|fault| fault.kind);
            }
        }
        panic!("neither caught up nor failed: {:?}", self.copier);
    }

    /// Expects a fault that leaves the log unchanged.
    #[track_caller]
    fn fails(&mut self, kind: MirrorFaultKind) {
        let before = self.ours.clone();
        assert_eq!(self.run(), Some(kind));
        assert_eq!(self.ours, before);
    }

    #[track_caller]
    fn copies_everything(&mut self) {
        assert_eq!(self.run(), None);
        assert_eq!(self.ours, self.source);
    }
}

fn diverged(offset: i64) -> MirrorFaultKind {
    MirrorFaultKind::Diverged { offset: Offset(offset) }
}

fn counts(max: usize) -> impl Strategy<Value = Vec<i64>> {
    prop::collection::vec(1..4_i64, 0..max)
}

fn masks() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(prop_oneof![Just(0), Just(u8::MAX), any::<u8>()], 1..12)
}

proptest! {
    #[test]
    fn divergence_is_found_exactly(
        (common, stranded, new) in (counts(40), counts(20), counts(20)),
        mode in prop_oneof![Just(Mode::Align), Just(Mode::Copy)],
        batches_per_response in 1..5_usize,
    ) {
        let common = Log::of(&common);
        let world = World::new(mode, common.clone().and(&stranded, 1), common.clone().and(&new, 2));
        let mut world = World { batches_per_response, ..world };
        if !stranded.is_empty() {
            world.fails(diverged(common.end.0));
            prop_assert!(!world.copier.is_aligned() && world.queries < 25, "{} queries", world.queries);
            world.ours.truncate(common.end);
        }
        world.copies_everything();
    }

    #[test]
    fn a_corrupt_batch_neither_moves_nor_hides_a_divergence(
        (common, stranded) in (counts(6), counts(3)),
        corrupt in any::<prop::sample::Index>(),
        mode in prop_oneof![Just(Mode::Align), Just(Mode::Copy)],
    ) {
        let common = Log::of(&common).and(&[1], 0);
        let intact = common.clone().and(&stranded, 1);
        let mut ours = Log { is_repairing: true, ..intact.clone() };
        ours.batches.remove(corrupt.index(intact.batches.len()));
        let mut world = World::new(mode, ours, common.clone().and(&[3; 3], 2));
        if let Some(fault) = world.run() {
            prop_assert_eq!(fault, MirrorFaultKind::Destination);
            world.ours = intact;
            prop_assert_eq!(world.run(), (!stranded.is_empty()).then(|| diverged(common.end.0)));
        } else {
            prop_assert!(stranded.is_empty());
        }
    }

    #[test]
    fn compaction_and_retention_are_not_divergence(
        (common, new) in (counts(30), counts(10)),
        (ours, theirs) in (masks(), masks()),
        deleted in 0..100_i64,
    ) {
        let source = Log::of(&common).and(&new, 0).compacted(&theirs);
        let start = Offset(source.end.0 * deleted / 100);
        let mut world = World::new(Mode::Copy, Log::of(&common).compacted(&ours), source.starting_at(start)).compacted();
        let end = world.ours.end;
        prop_assert_eq!(world.run(), None);
        prop_assert_eq!((world.ours.start, world.ours.end), (world.source.start, world.source.end));
        let copied = world.ours.from(end).filter(|batch| view(batch).record_count > 0);
        prop_assert!(copied.eq(world.source.from(end)));
    }

    #[test]
    fn alignment_never_mixes_histories(
        (common, stranded, new) in (counts(20), counts(10), counts(10)),
        (ours, theirs) in (masks(), masks()),
        deleted in (0..100_i64, 0..100_i64),
    ) {
        let common = Log::of(&common);
        let log = |counts: &[i64], history, masks: &[u8], deleted: i64| {
            let log = common.clone().and(counts, history).compacted(masks);
            let start = Offset(log.end.0 * (deleted - 50).max(0) / 49);
            log.starting_at(start)
        };
        let (ours, source) = (log(&stranded, 1, &ours, deleted.0), log(&new, 2, &theirs, deleted.1));
        let mut world = World::new(Mode::Align, ours.clone(), source).compacted();
        if let Some(kind) = world.run() {
            let MirrorFaultKind::Diverged { offset } = kind else { panic!("{kind:?}") };
            prop_assert!(world.ours == ours && offset < ours.end);
            world.ours.truncate(offset);
            prop_assert_eq!(world.run(), None);
        }
        prop_assert!(world.ours.batches.iter().all(|batch| view(batch).max_timestamp.0 / 1000 != 1));
        let copied = world.ours.from(common.end).filter(|batch| view(batch).record_count > 0);
        prop_assert!(copied.eq(world.source.from(common.end)));
    }
}

#[test]
pub(crate) fn a_retried_batch_at_the_same_offset_does_not_hide_divergence() {
    let log = |history| Log::of(&[2, 2]).and(&[1], history).and(&[3], 0);
    World::new(Mode::Copy, log(1), log(2)).fails(diverged(4));
}

#[test]
fn isolated_failures_during_a_switchover_are_not_reported() {
    let World { mut copier, ours, now, .. } = World::new(Mode::Align, Log::of(&[2]), Log::of(&[2]));
    copier.postpone(Some(fault(MirrorFaultKind::SourceIsMirror, "")), now);
    for _ in 0..10 {
        copier.fail(fault(MirrorFaultKind::Unreachable, "a new leader"), now);
        assert_eq!(copier.fault().map(|fault| fault.kind), Some(MirrorFaultKind::SourceIsMirror));
        copier.listed(Query::End, Offset(2), &ours, now);
    }
}

#[test]
fn a_high_watermark_behind_the_local_end_is_not_divergence() {
    let mut world = World::new(Mode::Copy, Log::of(&[2, 2]), Log::of(&[2, 2, 2]));
    world.source_high_watermark = Some(Offset(2));
    world.fails(MirrorFaultKind::Unreachable);
    world.source_high_watermark = None;
    world.copies_everything();
}

#[test]
fn records_that_the_source_has_deleted_are_skipped_unless_aligning() {
    let source = Log::of(&[2, 2, 3, 2]).starting_at(Offset(5));
    World::new(Mode::Copy, Log::of(&[2]), source.clone()).copies_everything();
    World::new(Mode::Align, Log::of(&[2]), source.clone()).fails(diverged(0));
    World::new(Mode::Align, Log::empty_at(5), source).copies_everything();
    World::new(Mode::Align, Log::default(), Log::empty_at(33)).copies_everything();
    // The source's first records were never here, although the local log starts after them.
    World::new(Mode::Align, Log::empty_at(4), Log::of(&[2, 2, 2])).fails(diverged(0));
}

#[test]
fn withheld_records_are_not_a_trailing_gap() {
    for hole in [2..4, 2..6] {
        let mut world = World { hole, ..World::new(Mode::Copy, Log::of(&[2]), Log::of(&[2, 2, 2])).compacted() };
        world.batches_per_response = 1;
        world.fails(MirrorFaultKind::Unreachable);
        world.hole = 0..0;
        world.copies_everything();
    }
    let source = Log::of(&[2, 2]).compacted(&[3, 0]);
    World::new(Mode::Copy, Log::of(&[2]), source.clone()).fails(MirrorFaultKind::Unreachable);
    let mut world = World::new(Mode::Copy, Log::of(&[2]), source).compacted();
    // The second run compares the filler with the gap.
    assert_eq!((world.run(), world.run(), world.ours.end), (None, None, Offset(4)));
}

#[test]
fn bad_batches_are_not_appended() {
    for (at, byte, kind) in [(70, 0xAA, MirrorFaultKind::Corrupt), (MAGIC_AT, 1, MirrorFaultKind::Unsupported)] {
        let mut world = World::new(Mode::Copy, Log::default(), Log::of(&[2, 2]));
        world.source.batches[1][at] = byte;
        assert_eq!((world.run(), &world.ours), (Some(kind), &Log::of(&[2])));
    }
}

#[test]
fn a_long_absence_from_a_compacted_topic_fails_only_if_records_are_gone() {
    let world = |idle, masks: &[u8]| {
        let mut world = World::new(Mode::Copy, Log::of(&[2]), Log::of(&[2, 2, 2]).compacted(masks)).compacted();
        world.local.idle = idle;
        world
    };
    world(2 * DAY, &[3, 0, 3]).fails(MirrorFaultKind::MissedCompaction);
    world(2 * DAY, &[3]).copies_everything();
    world(DAY / 2, &[3, 0, 3]).copies_everything();
}

#[test]
fn a_transaction_that_only_the_source_has_ended_stops_the_copy() {
    let mut world = World::new(Mode::Copy, Log::of(&[2]), Log::of(&[2])).compacted();
    world.local.first_open = Some(Offset(0));
    world.fails(MirrorFaultKind::MissedCompaction);
    // The producer's next commit would cover the transaction.
    world.copier.begin(world.local(), world.now);
    assert_eq!(world.copier.need(world.now), Need::Nothing);
}

#[test]
fn copying_waits_for_followers() {
    let mut world = World::new(Mode::Copy, Log::default(), Log::of(&[2]));
    world.copies_everything();
    let (stuck, now) = (Local { high_watermark: Offset(0), ..world.local() }, world.now);
    let large = Append { records: vec![0; MAX_UNCOMMITTED_BYTES + 1].into(), ..world.copier.refresh() };
    world.copier.appended(&large, stuck, now);
    assert_eq!((world.copier.fetch_offset(), world.copier.need(now.plus_ms(REFRESH_MS))), (None, Need::Refresh));
    world.append(&world.copier.refresh());
    assert_eq!(world.copier.fetch_offset(), Some(Offset(2)));
}

#[test]
fn lag_stays_bounded_for_a_copy_that_is_always_a_little_behind() {
    let at = |seconds: i64| Monotonic::default().plus_ms(1000 * seconds as u64);
    let mut progress = Progress::new(at(0));
    for second in 5..100 {
        progress.observe(Offset(second), at(second));
        progress.advance(Offset(second), Offset(second - 5));
    }
    assert!((at(89)..=at(94)).contains(&progress.committed_at(Offset(94)).unwrap()));
}

#[test]
fn a_source_with_uncommitted_records_is_not_idle() {
    let at = |seconds: u64| Monotonic::default().plus_ms(seconds * 1000);
    let mut progress = Progress::new(at(0));
    progress.observe(Offset(5), at(0));
    progress.confirm(at(6));
    assert_eq!(progress.idle(), Duration::ZERO);
    progress.observe_log_end(Offset(5), at(6));
    assert_eq!(progress.idle(), Duration::from_secs(6));
    progress.observe_log_end(Offset(6), at(9));
    assert_eq!(progress.idle(), Duration::ZERO);
}

#[test]
fn a_divergence_remains_after_the_source_has_compacted_it() {
    let log = |history| Log::of(&[2]).and(&[1], history);
    let mut world = World::new(Mode::Copy, log(1), log(2).and(&[2], 2)).compacted();
    world.fails(diverged(2));
    world.source = world.source.clone().compacted(&[3, 0, 3]);
    for _ in 0..400 {
        assert_eq!(world.resume(), Some(diverged(2)));
    }
    assert_eq!(world.ours, log(1));
}

/// A log with one record per batch, each with a key, and whether it is a tombstone.
fn keyed(records: &[(u8, bool)], is_kept: impl Fn(usize) -> bool) -> Log {
    let batch = |(offset, (key, is_tombstone)): (usize, &(u8, bool))| {
        let mut batch = BatchBuilder::new(Compression::NONE).base_offset(Offset(offset as i64));
        batch.append(Timestamp(0), Some(&[*key]), (!is_tombstone).then_some(b"value"), &[]);
        is_kept(offset).then(|| batch.build())
    };
    let batches = records.iter().enumerate().filter_map(batch).collect();
    Log { start: Offset::ZERO, end: Offset(records.len() as i64), batches, is_repairing: false }
}

fn has_successor(records: &[(u8, bool)], offset: usize) -> bool {
    records[offset + 1..].iter().any(|(key, _)| *key == records[offset].0)
}

#[test]
fn a_loss_is_found_although_the_source_has_compacted_the_replacements() {
    for (later, idle) in (0..10).flat_map(|later| [(later, Duration::ZERO), (later, 2 * DAY)]) {
        let theirs = Vec::from_iter([1, 2, 2].into_iter().chain(10..10 + later).map(|key| (key, false)));
        let source = keyed(&theirs, |offset| !has_successor(&theirs, offset));
        let mut world = World::new(Mode::Copy, keyed(&[(1, false), (3, false)], |_| true), source).compacted();
        world.local.idle = idle;
        world.fails(diverged(1));
        world.ours.truncate(Offset(1));
        world.local.idle = Duration::ZERO;
        world.copies_everything();
    }
}

#[test]
fn the_scan_for_successors_continues_after_an_interruption() {
    let records = Vec::from_iter((0..100).chain([1]).map(|key| (key, false)));
    let mut world = World::new(Mode::Copy, keyed(&records[..2], |_| true), keyed(&records, |at| at != 1)).compacted();
    (world.hole, world.batches_per_response) = (90..91, 1);
    world.fails(MirrorFaultKind::Unreachable);
    assert!(world.queries < 2 * 90, "three attempts took {} queries", world.queries);
    world.hole = 0..0;
    assert!((0..1000).any(|_| world.resume().is_none()));
    assert_eq!(world.ours.end, world.source.end);
}

#[test]
fn a_key_whose_tombstone_may_have_expired_is_no_divergence() {
    let records = [(1, false), (2, false), (2, true), (3, false)];
    let cases = [(DAY, 2 * DAY, Some(MirrorFaultKind::MissedCompaction)), (Duration::ZERO, Duration::ZERO, None)];
    for (retention, idle, expected) in cases {
        let mut world = World::new(Mode::Copy, keyed(&records[..2], |_| true), keyed(&records, |at| at % 3 == 0));
        (world.local.tombstone_retention, world.local.idle) = (Some(retention), idle);
        assert_eq!(world.run(), expected);
        assert_eq!(world.copier.take_unverified(), expected.is_none().then_some(Offset(1)..Offset(2)));
    }
}

#[test]
fn nothing_is_appended_to_a_log_that_may_have_diverged() {
    let theirs = Vec::from_iter([1, 2, 2].into_iter().chain(10..20).chain([30, 30]).map(|key| (key, false)));
    let ours = keyed(&[(1, false), (3, false)], |_| true);
    let mut world = World::new(Mode::Copy, ours.clone(), keyed(&theirs, |at| !has_successor(&theirs, at))).compacted();
    world.local.idle = 2 * DAY;
    world.fails(MirrorFaultKind::MissedCompaction);
    assert_eq!(world.ours, ours);
}

proptest! {
    #[test]
    fn compaction_by_key_is_not_divergence(
        records in prop::collection::vec((0..6_u8, prop::bool::weighted(0.2)), 1..40),
        [copied, cleaned, deleted] in any::<[prop::sample::Index; 3]>(),
    ) {
        let [copied, cleaned, deleted] = [copied, cleaned, deleted].map(|index| index.index(records.len() + 1));
        let is_obsolete = |offset: usize| has_successor(&records, offset) || records[offset].1 && offset < copied;
        let source = keyed(&records, |offset| offset >= cleaned || !is_obsolete(offset));
        let source = source.starting_at(Offset(deleted.saturating_sub(10) as i64));
        let mut world = World::new(Mode::Copy, keyed(&records[..copied], |_| true), source).compacted();
        prop_assert_eq!(world.run(), None);
        prop_assert_eq!(world.ours.end, world.source.end);
    }
}

/// Replaces the batch at `offset` with a transaction of one record, and the next with its marker.
fn with_transaction(mut log: Log, offset: usize, key: u8, end: ControlRecordType) -> Log {
    let builder = |offset| {
        let builder = BatchBuilder::new(Compression::NONE).base_offset(Offset(offset as i64));
        builder.producer(ProducerId(7), ProducerEpoch(0), 0).transactional()
    };
    let (mut data, mut marker) = (builder(offset), builder(offset + 1).control());
    data.append(Timestamp(0), Some(&[key]), Some(b"value"), &[]);
    marker.append_control(Timestamp(0), end, &[0; 6]);
    log.batches.splice(offset..offset + 2, [data.build(), marker.build()]);
    log
}

/// A source that has lost everything after offset 0, and has compacted away what took offsets 1 to `count`.
fn replaced(count: usize) -> Log {
    let records = Vec::from_iter([(1, false)].into_iter().chain(vec![(2, false); count + 1]));
    keyed(&records, |offset| !has_successor(&records, offset))
}

#[test]
fn a_lost_transaction_is_found_if_it_was_committed() {
    for (end, expected) in [(ControlRecordType::Commit, Some(diverged(1))), (ControlRecordType::Abort, None)] {
        let ours = with_transaction(keyed(&[(1, false); 3], |_| true), 1, 3, end);
        assert_eq!(World::new(Mode::Copy, ours, replaced(2)).compacted().run(), expected);
    }
}

#[test]
fn a_loss_is_found_although_the_keys_of_the_last_batches_have_successors() {
    let ours = Vec::from_iter([(1, false), (3, false)].into_iter().chain([(2, false); 20]));
    World::new(Mode::Copy, keyed(&ours, |_| true), replaced(21)).compacted().fails(diverged(1));
}

#[test]
fn a_loss_is_found_far_from_the_end_and_before_a_local_gap() {
    let ours = Vec::from_iter([(1, false), (3, false)].into_iter().chain([(2, false); 1000]));
    World::new(Mode::Copy, keyed(&ours, |offset| offset != 990), replaced(1001)).compacted().fails(diverged(1));
}

/// Whether the copy continues with a finding, if the source lacks all records but the first, and then has key 2.
fn is_unverified(ours: Log) -> bool {
    let end = ours.end;
    let mut world = World::new(Mode::Copy, ours, replaced(end.0 as usize - 1)).compacted();
    assert_eq!(world.run(), None);
    world.copier.take_unverified().inspect(|offsets| assert_eq!(*offsets, Offset(1)..end)).is_some()
}

#[test]
fn missing_records_are_reported_unless_all_their_successors_were_seen() {
    let with = |rest: &[(u8, bool)]| keyed(&[&[(1, false)], rest].concat(), |_| true);
    assert!(!is_unverified(with(&vec![(2, false); 5000])));
    assert!(!is_unverified(with(&[(2, true)])));
    assert!(is_unverified(with(&[(1, true)])), "a tombstone");

    let transaction = with_transaction(with(&[(2, false); 2]), 1, 2, ControlRecordType::Commit);
    assert!(!is_unverified(transaction.clone()));
    for (removed, expected, what) in [(1, true, "only a marker"), (2, false, "an open transaction")] {
        let mut ours = transaction.clone();
        ours.batches.remove(removed);
        assert_eq!(is_unverified(ours), expected, "{what}");
    }
}

#[test]
fn an_open_transaction_needs_successors_unless_the_source_has_aborted_it() {
    for (end, expected) in [(ControlRecordType::Commit, true), (ControlRecordType::Abort, false)] {
        let mut source = with_transaction(keyed(&[(1, false); 3], |_| true), 1, 3, end);
        let mut ours = source.clone();
        ours.truncate(Offset(2));
        source.batches.remove(1);
        let mut world = World::new(Mode::Copy, ours, source).compacted();
        assert_eq!((world.run(), world.copier.take_unverified().is_some()), (None, expected), "{end:?}");
    }
}

#[test]
fn only_the_number_of_keys_limits_the_scan() {
    for (count, length, expected) in [(5, 1 << 20, false), (MAX_KEYS, 8, false), (MAX_KEYS + 1, 8, true)] {
        let with_keys_at = |base: usize| {
            let mut batch = BatchBuilder::new(Compression::NONE).base_offset(Offset(base as i64));
            for key in 0..count {
                batch.append(Timestamp(0), Some(&key.to_be_bytes().repeat(length / 8)), Some(b"value"), &[]);
            }
            let mut log = keyed(&[(1, false)], |_| true);
            log.batches.push(batch.build());
            Log { end: Offset((base + count) as i64), ..log }
        };
        let mut world = World::new(Mode::Copy, with_keys_at(1), with_keys_at(1 + count)).compacted();
        assert_eq!((world.run(), world.copier.take_unverified().is_some()), (None, expected), "{count}");
    }
}

#[test]
fn recording_a_finding_does_not_repeat_the_scan() {
    let ours = Vec::from_iter([(1, false), (1, true)].into_iter().chain([(2, false); 40 * STEP_BATCHES]));
    let theirs = Vec::from_iter(ours.iter().copied().chain([(2, false); 300]));
    let source = keyed(&theirs, |offset| offset == 0 || offset >= ours.len());
    let mut world = World::new(Mode::Copy, keyed(&ours, |_| true), source).compacted();
    world.stops_at_finding = true;
    let [first, second] = [(); 2].map(|()| {
        world.copier.change(Mode::Copy, true, world.now);
        assert_eq!((world.resume(), world.copier.take_unverified()), (None, Some(Offset(1)..world.ours.end)));
        std::mem::take(&mut world.queries)
    });
    assert!(second + 40 + 99 <= first, "{first} and {second} queries");
}

#[test]
fn the_local_keys_are_read_in_steps() {
    let log = keyed(&[(2, false); STEP_BATCHES + 1], |_| true);
    let mut scan = SuccessorScan::new(log.start..log.end, log.start);
    assert_eq!([(); 2].map(|()| scan.read(&log).is_ok() && scan.is_reading()), [true, false]);
}

#[test]
fn a_new_leader_does_not_forget_what_an_earlier_one_found() {
    let source = Log::of(&[2, 2, 2]).starting_at(Offset(4));
    for (findings, expected) in [
        ((false, false), None),
        ((true, false), Some(diverged(0))),
        ((false, true), Some(MirrorFaultKind::MissedCompaction)),
    ] {
        let mut world = World::new(Mode::Copy, Log::of(&[2]).and(&[2], 1), source.clone());
        world.copier.inherit(findings.0, findings.1);
        assert_eq!(world.resume(), expected);
    }
}
