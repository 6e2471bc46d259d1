//! Share groups: assignments, and what has to happen before them.

use protocol::messages::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::{
    super::{
        MirroredOffset,
        share::offsets::{ShareBody, ShareEffect, ShareResponse},
        state::share::Topics as Tracked,
    },
    *,
};

impl Bench {
    fn beat(&mut self, member: &str, epoch: i32, topics: Option<&[&str]>) -> ShareGroupHeartbeatResponse<'static> {
        let request = ShareGroupHeartbeatRequest {
            group_id: "s".into(),
            member_id: member.to_owned().into(),
            member_epoch: epoch,
            rack_id: None,
            subscribed_topic_names: topics.map(|names| names.iter().map(|name| (*name).to_owned().into()).collect()),
        };
        match self.ask(1, Body::ShareGroupHeartbeat(request)) {
            Response::ShareGroupHeartbeat(response) => response,
            other => panic!("{other:?}"),
        }
    }

    fn share(&mut self, body: ShareBody<'_>) -> ShareResponse {
        match self.ask(0, Body::Share("s".into(), body)) {
            Response::Share(response) => response,
            other => panic!("{other:?}"),
        }
    }

    /// Takes the pending initializations without completing them: topic, partitions and start offset.
    fn start_offsets(&mut self) -> Vec<(u8, Vec<i32>, i64)> {
        let mut all = Vec::new();
        for effect in self.take_effects() {
            let Effect::Share(ShareEffect::Initialize { topics, start, .. }) = effect else { panic!("{effect:?}") };
            all.extend(topics.into_iter().map(|(id, (_, indexes))| (id.0[15], indexes.into_iter().collect(), start.0)));
        }
        all
    }

    /// Does what was asked for since the last time, and says which partitions were initialized.
    fn initialize(&mut self) -> Tracked {
        let mut all = Tracked::new();
        for effect in self.take_effects() {
            let Effect::Share(ShareEffect::Initialize { topics, .. }) = effect else { panic!("{effect:?}") };
            assert_eq!(self.share(ShareBody::Initialized { topics: &topics, is_done: true }), ShareResponse::Noted(OK));
            all.extend(topics);
        }
        all
    }
}

fn assigned(response: &ShareGroupHeartbeatResponse<'_>) -> Vec<(u8, Vec<i32>)> {
    let topics = &response.assignment.as_ref().expect("an assignment").topic_partitions;
    topics.iter().map(|of| (of.topic_id.0[15], of.partitions.clone())).collect()
}

#[test]
fn partitions_are_assigned_once_their_state_is_there() {
    let mut bench = Bench::new();
    let joined = bench.beat("a", 0, Some(&["t1", "nowhere"]));
    assert_eq!((joined.error_code, joined.member_epoch, assigned(&joined)), (OK, 2, vec![]));
    let quiet = bench.beat("a", 2, None);
    assert_eq!((quiet.member_epoch, quiet.assignment), (2, None), "it is not initialized yet");
    assert_eq!((joined.heartbeat_interval_ms, quiet.heartbeat_interval_ms), (500, 500), "but it will be soon");
    assert_eq!(bench.initialize().len(), 1);
    let ready = bench.beat("a", 2, None);
    assert_eq!((ready.member_epoch, assigned(&ready)), (3, vec![(1, vec![0, 1, 2])]));
    assert_eq!(ready.heartbeat_interval_ms, 5_000);
    let before = bench.log.len();
    assert_eq!(bench.beat("a", 3, None).assignment, None);
    assert_eq!(bench.beat("a", 2, None).error_code, OK, "the last answer may have been lost");
    assert_eq!(bench.log.len(), before, "a heartbeat without news writes nothing");
    assert_eq!(bench.beat("a", 1, None).error_code, ErrorCode::FENCED_MEMBER_EPOCH);
    assert!(bench.take_effects().is_empty());
}

#[test]
fn members_share_what_there_is_and_leave() {
    let mut bench = Bench::new();
    bench.beat("a", 0, Some(&["t1"]));
    bench.initialize();
    bench.beat("a", 2, None);
    let joined = bench.beat("b", 0, Some(&["t1"]));
    let (own, others) = (assigned(&joined), assigned(&bench.beat("a", 0, Some(&["t1"]))));
    let mut all = [own, others].concat().into_iter().flat_map(|(_, partitions)| partitions).collect::<Vec<_>>();
    all.sort_unstable();
    assert_eq!(all, [0, 1, 2]);
    assert_eq!(bench.beat("a", -1, None).member_epoch, -1);
    let alone = bench.beat("b", joined.member_epoch, None);
    assert_eq!(assigned(&alone), [(1, vec![0, 1, 2])]);
    assert_eq!(bench.beat("a", 3, None).error_code, ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(bench.list(&[], &[]), ["s Stable share"]);
    bench.pass_ms(45_001);
    assert_eq!(bench.list(&[], &[]), ["s Empty share"], "a silent member is out");
    let text =
        crate::group::encode_rebalances(&bench.core().soft.histories.of("s").expect("it has rebalanced").describe(&[]));
    let causes: Vec<_> = text.lines().filter_map(|line| line.rsplit('\t').next()).collect();
    let expected =
        ["c-b sent no heartbeat in time", "c-a left", "c-b joined", "partitions are ready to be read", "c-a joined"];
    assert_eq!(causes, expected);
}

#[test]
fn a_member_without_partitions_is_asked_to_come_back_soon() {
    let mut bench = Bench::new();
    bench.topics.0.lock().unwrap().settings.insert("share.assignment.interval.ms", 1_000);
    bench.beat("a", 0, Some(&["t1"]));
    bench.initialize();
    let early = bench.beat("a", 2, None);
    assert_eq!((early.assignment, early.heartbeat_interval_ms), (None, 500), "it has just got an empty assignment");
    bench.pass_ms(1_000);
    let ready = bench.beat("a", 2, None);
    assert_eq!((assigned(&ready), ready.heartbeat_interval_ms), (vec![(1, vec![0, 1, 2])], 5_000));
}

#[test]
fn a_clock_that_is_set_back_keeps_nobody_from_reading() {
    let mut bench = Bench::new();
    bench.topics.0.lock().unwrap().settings.insert("share.assignment.interval.ms", 1_000);
    bench.beat("a", 0, Some(&["t1"]));
    bench.initialize();
    bench.now.wall.0 -= 900_000;
    bench.pass_ms(1_000);
    assert_eq!(assigned(&bench.beat("a", 2, None)), [(1, vec![0, 1, 2])]);
}

#[test]
fn heartbeats_are_refused_with_the_errors_of_kafka() {
    let mut bench = Bench::new();
    assert_eq!(bench.beat("a", 1, None).error_code, ErrorCode::GROUP_ID_NOT_FOUND);
    assert_eq!(bench.beat("a", 0, None).error_code, ErrorCode::INVALID_REQUEST);
    assert_eq!(bench.beat("", 0, Some(&["t1"])).error_code, ErrorCode::INVALID_REQUEST);
    assert_eq!(bench.beat("a", -2, None).error_code, ErrorCode::INVALID_REQUEST);
}

#[test]
fn what_was_begun_is_done_again_after_a_restart() {
    let mut bench = Bench::new();
    bench.beat("a", 0, Some(&["t1"]));
    bench.take_effects();
    bench.restart();
    assert_eq!(bench.initialize().len(), 1);
    bench.restart();
    assert!(bench.take_effects().is_empty());
    assert_eq!(assigned(&bench.beat("a", 0, Some(&["t1"]))), [(1, vec![0, 1, 2])]);
}

/// KAFKA-20742.
#[test]
fn added_partitions_start_at_zero_and_new_topics_do_not() {
    let mut bench = Bench::new();
    bench.beat("a", 0, Some(&["t1"]));
    bench.initialize();
    bench.change_topics(|partitions| _ = partitions.insert(1, 4));
    bench.beat("a", 0, Some(&["t1", "t2"]));
    let expected = [(2, vec![0, 1, 2], -1), (1, vec![3], 0)];
    assert_eq!(bench.start_offsets(), expected);
    bench.restart();
    assert_eq!(bench.start_offsets(), expected, "after a failover");
    bench.change_topics(|partitions| partitions.extend([(1, 5), (2, 4)]));
    bench.beat("a", 0, Some(&["t1", "t2"]));
    bench.initialize();
    bench.pass_ms(30_000);
    assert_eq!(bench.start_offsets(), expected, "on a retry, although higher partitions were initialized first");
}

#[test]
fn a_group_is_deleted_after_what_it_has_read() {
    let mut bench = Bench::new();
    bench.beat("a", 0, Some(&["t1"]));
    bench.initialize();
    let delete = |bench: &mut Bench| match bench.ask(2, Body::DeleteGroups(vec!["s".into()])) {
        Response::DeleteGroups(results) => results[0].error_code,
        other => panic!("{other:?}"),
    };
    let refused = bench.share(ShareBody::DeleteAll);
    assert!(matches!(refused, ShareResponse::Refused(ErrorCode::NON_EMPTY_GROUP, _)), "{refused:?}");
    bench.beat("a", -1, None);
    assert_eq!(delete(&mut bench), ErrorCode::NON_EMPTY_GROUP, "its state is still there");
    let ShareResponse::Delete { topics, .. } = bench.share(ShareBody::DeleteAll) else { panic!() };
    assert_eq!(topics.len(), 1);
    assert_eq!(delete(&mut bench), OK);
    assert!(bench.core().state.is_empty());
    bench.restart();
    assert!(bench.core().state.is_empty());
}

#[test]
fn a_group_can_be_deleted_after_a_topic_that_it_has_read() {
    let mut bench = Bench::new();
    bench.beat("a", 0, Some(&["t1", "t2"]));
    bench.initialize();
    bench.beat("a", -1, None);
    // The group had no coordinator when the topic was deleted.
    bench.topics.0.lock().unwrap().partitions.remove(&1);
    let ShareResponse::Delete { topics, .. } = bench.share(ShareBody::DeleteAll) else { panic!() };
    assert_eq!(
        topics.keys().collect::<Vec<_>>(),
        [&topic_id(2)],
        "of the other one, no share coordinator knows anything"
    );
}

/// KAFKA-20442.
#[test]
fn an_empty_group_assigns_at_once() {
    let mut bench = Bench::new();
    bench.topics.0.lock().unwrap().settings.insert("share.assignment.interval.ms", 1_000);
    bench.beat("a", 0, Some(&["t1"]));
    bench.initialize();
    bench.beat("a", -1, None);
    assert_eq!(assigned(&bench.beat("b", 0, Some(&["t1"]))), [(1, vec![0, 1, 2])]);
}

/// The source's start offset in a topic that has joined its mirror in a failback.
fn at_source(offset: i64, safe: i64) -> MirroredOffset {
    MirroredOffset {
        group: "s".into(),
        topic: "t1".into(),
        partition: 0,
        offset: Some(Offset(offset)),
        safe: Offset(safe),
        may_be_ahead: false,
        metadata: Box::default(),
        topic_id: topic_id(1),
        high_watermark: Offset(99),
        revision: 1,
        truncated_in: None,
        replaces_before: Some(Timestamp(7)),
    }
}

impl Bench {
    /// Returns the start offset to set, if any. The coordinator restarts before it learns whether that has worked.
    fn begin_mirror(&mut self, source: MirroredOffset, here: i64) -> Option<i64> {
        let start = match self.share(ShareBody::Mirror(&[(source, Some(Offset(here)))])) {
            ShareResponse::Alter(alteration) => Some(alteration.starts[0].2.0),
            ShareResponse::Noted(OK) => None,
            other => panic!("{other:?}"),
        };
        self.restart();
        start
    }

    fn mirror(&mut self, source: MirroredOffset, here: i64) -> Option<i64> {
        let start = self.begin_mirror(source.clone(), here)?;
        let topics = [(topic_id(1), ("t1".into(), [0, 1, 2].into()))].into();
        self.share(ShareBody::Initialized { topics: &topics, is_done: true });
        assert_eq!(self.share(ShareBody::Mirrored(&[(source, None)])), ShareResponse::Noted(OK));
        self.restart();
        Some(start)
    }
}

#[test]
fn a_mirrored_start_offset_is_outdated_only_until_it_has_been_copied_once() {
    let mut bench = Bench::new();
    assert_eq!(bench.begin_mirror(at_source(20, 0), 15), Some(0));
    assert_eq!(bench.mirror(at_source(20, 0), 15), Some(0), "the first attempt may have failed");
    assert_eq!(bench.mirror(at_source(20, 20), 0), Some(20));
    assert_eq!(bench.mirror(at_source(20, 0), 20), None, "a new coordinator has no safe checkpoint yet");
    let truncated = MirroredOffset { truncated_in: Some(protocol::types::LeaderEpoch(3)), ..at_source(20, 0) };
    let aligned_again = MirroredOffset { replaces_before: Some(Timestamp(8)), ..at_source(20, 0) };
    let other_partition = MirroredOffset { partition: 1, ..at_source(20, 0) };
    for source in [truncated, aligned_again, other_partition] {
        assert_eq!(bench.begin_mirror(source, 20), Some(0));
    }
    bench.share(ShareBody::Delete(&["t1".into()]));
    assert_eq!(bench.begin_mirror(at_source(20, 0), 20), Some(0), "the group may have begun again here");
}

#[test]
fn progress_here_yields_only_to_a_reset_or_more_progress_at_the_source() {
    let mut bench = Bench::new();
    bench.mirror(at_source(20, 20), 0);
    assert_eq!([20, 30].map(|offset| bench.mirror(at_source(offset, offset), 50)), [None, None]);
    assert_eq!(bench.mirror(at_source(25, 25), 50), Some(25));
    assert_eq!(bench.mirror(at_source(60, 60), 50), Some(60));
    assert_eq!(bench.mirror(MirroredOffset { high_watermark: Offset(70), ..at_source(60, 0) }, 80), Some(70));
}

#[test]
fn a_start_offset_that_may_be_ahead_is_known_as_such_after_a_failover() {
    let mut bench = Bench::new();
    for (may_be_ahead, here, expected) in [(false, 0, false), (true, 20, true), (false, 20, true)] {
        bench.mirror(MirroredOffset { may_be_ahead, ..at_source(20, 20) }, here);
        let Response::MirroredOffsets(Ok(copies)) = bench.ask(0, Body::MirroredOffsets(&["t1".into()])) else {
            panic!()
        };
        assert_eq!(copies.may_be_ahead, expected);
    }
    for (topic, expected) in [("t2", true), ("t1", false)] {
        bench.ask(0, Body::MirrorCaughtUp(&[topic.into()]));
        bench.restart();
        let listed = bench.ask(0, Body::MirroredOffsets(&["t1".into()]));
        assert!(matches!(listed, Response::MirroredOffsets(Ok(copies)) if copies.may_be_ahead == expected), "{topic}");
    }
}

#[test]
fn an_interrupted_copy_does_not_pass_for_progress() {
    let mut bench = Bench::new();
    bench.mirror(at_source(20, 20), 0);
    assert_eq!(bench.begin_mirror(at_source(40, 40), 20), Some(40));
    assert_eq!([(); 2].map(|()| bench.begin_mirror(at_source(30, 30), 40)), [Some(30); 2]);
}
