use metadata::image::Configs;
use protocol::status::{Impact, MirrorFault};

use super::*;

const ID: Uuid = Uuid([1; 16]);

/// A job reads `in` and writes `out`. The input is always copied in full.
struct Job {
    mirror: MirrorConfig,
    checkpoints: Checkpoints,
    copies: Copies,
    output: Option<TopicMirror>,
    fault: Option<MirrorFaultKind>,
    /// Whether another topic, `failed`, needs an operator.
    has_failed_topic: bool,
    /// Whether `out` has a second partition, which needs an operator.
    has_failed_partition: bool,
    /// A topic that is deleted here after the round has read the ends.
    deleted: Option<&'static str>,
    /// How many results the source has beyond our log's end.
    uncopied: i64,
    /// How many results it had written when it was reset to the start.
    reset_at: i64,
    now: Monotonic,
    listed: Vec<Omission>,
}

impl Job {
    fn new(released: &str) -> Self {
        let values = [("bootstrap.servers", "a:1"), ("topics.released", released)];
        let values: Configs = values.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let (mirror, output) = (MirrorConfig::new("dr", &values).unwrap(), Some(mirroring()));
        let (checkpoints, copies, has_failed_topic, now, listed) = Default::default();
        Self {
            mirror,
            checkpoints,
            copies,
            output,
            fault: None,
            has_failed_topic,
            has_failed_partition: false,
            deleted: None,
            uncopied: 0,
            reset_at: 0,
            now,
            listed,
        }
    }

    /// A round in which the job has committed `offset`, and as many results. Returns the safe offset, and the most
    /// serious omission.
    fn round(&mut self, offset: i64, stable_output: i64) -> (i64, Option<Omission>) {
        self.now = self.now.plus_ms(5_000);
        let mut checkpoint = Checkpoint::default();
        let commit = Commit { offset: Offset(offset), metadata: Box::default() };
        checkpoint.groups.commits.insert(("job".into(), "in".into(), 0), commit);
        let mut positions = Positions::default();
        let topics = [
            ("in", Some(mirroring()), 100, 0, 100, None),
            ("out", self.output.clone(), self.reset_at + offset, self.uncopied, stable_output, self.fault),
            ("failed", Some(mirroring()), 9, 0, 9, self.has_failed_topic.then_some(MirrorFaultKind::Authorization)),
        ];
        for (name, member, end, uncopied, stable, fault) in topics {
            let history = member.as_ref().map(|member| History::of(ID, member));
            checkpoint.ends.insert(name.into(), TopicEnds { history, partitions: [(0, Some(Offset(end)))].into() });
            let status = MirrorPartitionStatus {
                is_settled: true,
                destination_offset: Offset(end - uncopied),
                source_offset: Some(Offset(end)),
                source_age_ms: Some(0),
                stable_offsets: Some(Offset(1)..Offset(stable)),
                fault: fault.map(|kind| MirrorFault { kind, detail: String::new() }),
                ..MirrorPartitionStatus::default()
            };
            let position =
                member.map(|member| TopicPosition { id: ID, member, partitions: [(0, Some(status))].into() });
            positions.topics.extend(position.map(|position| (name.into(), position)));
        }
        if self.has_failed_partition {
            let fault = Some(MirrorFault { kind: MirrorFaultKind::Authorization, detail: String::new() });
            let status = MirrorPartitionStatus { fault, ..MirrorPartitionStatus::default() };
            checkpoint.ends.get_mut("out").unwrap().partitions.insert(1, Some(Offset(9)));
            positions.topics.get_mut("out").unwrap().partitions.insert(1, Some(status));
        }
        positions.topics.retain(|name, _| Some(&**name) != self.deleted);
        let decision = self.checkpoints.decide(&self.mirror, &checkpoint, &positions, &self.copies, self.now);
        let copy = self.checkpoints.offsets(&checkpoint, &positions, &decision, &[]).remove(0);
        self.copies.may_be_ahead = copy.may_be_ahead || self.copies.may_be_ahead && !self.checkpoints.has_caught_up();
        self.listed = self.checkpoints.conclude(checkpoint, decision);
        (copy.safe.0, self.listed.iter().max_by_key(|it| it.impact()).cloned())
    }
}

fn mirroring() -> TopicMirror {
    TopicMirror::new("dr", TopicState::Mirroring)
}

#[test]
fn offsets_follow_a_lagging_output_without_ever_passing_it() {
    let mut job = Job::new("");
    let rounds =
        [(10, 2), (20, 9), (30, 10), (40, 29), (50, 30), (50, 50)].map(|(offset, output)| job.round(offset, output));
    assert_eq!(rounds.each_ref().map(|(safe, _)| *safe), [1, 1, 10, 1, 30, 50], "1 is the log start");
    let stalled_ms = rounds.map(|(_, omission)| omission.and_then(|omission| omission.duration_ms));
    assert_eq!(stalled_ms, [Some(0), Some(5_000), Some(0), Some(5_000), Some(0), None]);
}

#[test]
fn paused_aligning_and_unreachable_topics_are_waited_for() {
    for (state, fault, stable) in [
        (TopicState::Paused, None, 5),
        (TopicState::LogAlignment, None, 99),
        (TopicState::Mirroring, Some(MirrorFaultKind::Unreachable), 5),
    ] {
        let mut job = Job { output: Some(TopicMirror::new("dr", state)), fault, ..Job::new("") };
        let (safe, omission) = job.round(10, stable);
        assert_eq!((safe, omission.map(|it| it.impact())), (1, Some(Impact::Delay)), "{state}");
    }
}

#[test]
fn a_fault_that_means_nothing_to_copy_is_ignored_once_the_source_has_more() {
    for kind in [MirrorFaultKind::SourceIsMirror, MirrorFaultKind::TopicDeleted] {
        let round = |uncopied| Job { fault: Some(kind), uncopied, ..Job::new("") }.round(10, 5);
        assert_eq!(round(0), (10, None), "{kind:?}");
        let (safe, omission) = round(5);
        assert_eq!((safe, omission.map(|it| it.impact())), (1, Some(Impact::Delay)), "{kind:?}");
    }
}

#[test]
fn a_failed_topic_is_listed_instead_of_waited_for() {
    let (safe, omission) = Job { fault: Some(MirrorFaultKind::Authorization), ..Job::new("") }.round(10, 5);
    assert_eq!((safe, omission.and_then(|it| it.resource).as_deref()), (10, Some("out")));
    let mut orphan = Job { output: Some(TopicMirror { is_orphan: true, ..mirroring() }), ..Job::new("") };
    assert_eq!(orphan.round(10, 5), (10, None));
}

#[test]
fn a_new_topic_is_waited_for_until_it_is_clear_that_it_will_not_be_created() {
    let mut job = Job { output: None, ..Job::new("") };
    assert_eq!([(); 4].map(|()| job.round(10, 0).0), [1, 1, 1, 10]);
}

#[test]
fn released_topics_wait_only_for_each_other() {
    let (safe, omission) = Job::new("in").round(10, 5);
    assert_eq!((safe, omission.and_then(|it| it.topic).as_deref()), (10, Some("out")));
    let (safe, omission) = Job::new("in,out").round(10, 5);
    assert_eq!((safe, omission.map(|it| it.topic)), (1, Some(None)));
}

#[test]
fn a_held_checkpoint_ends_with_the_history_that_it_was_read_in() {
    let mut job = Job::new("");
    job.round(10, 5);
    job.output = Some(TopicMirror { aligned_at: Some(Timestamp(7)), ..mirroring() });
    assert_eq!(job.round(20, 15).0, 1);
    assert_eq!(job.round(30, 20).0, 20);
}

#[test]
fn a_topic_that_had_failed_is_listed_until_it_has_caught_up_with_the_offsets() {
    for restarts in [false, true] {
        let mut job = Job { fault: Some(MirrorFaultKind::Authorization), ..Job::new("") };
        job.round(10, 5);
        job.fault = None;
        if restarts {
            job.checkpoints = Checkpoints::default();
        }
        let is_listed = [(20, 5), (30, 9), (40, 20), (50, 20)].map(|(offset, output)| {
            job.round(offset, output);
            let is_listed = job.listed.iter().any(|it| it.fault.kind == MirrorFaultKind::Unverified);
            assert_eq!(job.copies.may_be_ahead, is_listed);
            is_listed
        });
        assert_eq!(is_listed, [true, true, false, false], "{restarts}");
    }
}

#[test]
fn a_new_coordinator_lists_a_recovering_topic_beside_a_failed_one() {
    let mut job = Job { fault: Some(MirrorFaultKind::Authorization), has_failed_topic: true, ..Job::new("") };
    job.round(10, 5);
    (job.fault, job.checkpoints) = (None, Checkpoints::default());
    let listed = [(20, 5), (30, 9), (40, 20), (50, 20)].map(|(offset, output)| {
        job.round(offset, output);
        let unverified = job.listed.iter().filter(|it| it.fault.kind == MirrorFaultKind::Unverified);
        unverified.filter_map(|it| it.resource.clone()).collect::<Vec<_>>().join(",")
    });
    assert_eq!(listed, ["failed,out", "failed,out", "failed", "failed"]);
}

#[test]
fn a_failed_partition_is_reported_while_the_others_of_its_topic_lag() {
    let mut job = Job { has_failed_partition: true, ..Job::new("") };
    job.round(10, 5);
    assert_eq!((job.round(20, 10).0, job.copies.may_be_ahead), (10, true));
}

#[test]
fn a_failed_topic_that_is_deleted_here_is_reported_until_its_new_copy_has_caught_up() {
    let mut job = Job { fault: Some(MirrorFaultKind::Authorization), ..Job::new("") };
    job.round(10, 5);
    (job.fault, job.deleted) = (None, Some("out"));
    job.round(10, 0);
    job.deleted = None;
    let is_flagged = [0, 10].map(|output| {
        job.round(10, output);
        job.copies.may_be_ahead
    });
    assert_eq!(is_flagged, [true, false]);
}

#[test]
fn passing_an_older_checkpoint_does_not_catch_up_with_the_offsets() {
    let mut job = Job::new("");
    job.round(10, 5);
    let held = job.checkpoints.held.take();
    job.fault = Some(MirrorFaultKind::Authorization);
    job.round(20, 5);
    // During a partial stop, a topic that is not released can keep an older checkpoint held.
    (job.fault, job.checkpoints.held) = (None, held);
    job.round(30, 10);
    assert!(job.copies.may_be_ahead);
}

#[test]
fn a_held_offset_is_not_safe_after_a_reset() {
    let mut job = Job::new("");
    job.round(10, 5);
    job.reset_at = 10;
    job.round(4, 5);
    assert_eq!(job.round(12, 10).0, 1, "the output of the second run is missing");
}
