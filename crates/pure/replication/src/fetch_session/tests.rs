use super::*;

fn wanted(partition: i32, offset: i64) -> FetchPartition {
    FetchPartition {
        topic: TopicKey::Name("t".into()),
        partition,
        offset: Offset(offset),
        max_bytes: 100,
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start: Offset::NONE,
        cleaned_offset: Offset::NONE,
        compaction_basis: None,
    }
}

fn told(high_watermark: i64) -> SentPartitionState {
    SentPartitionState {
        error: ErrorCode::NONE,
        high_watermark: Offset(high_watermark),
        log_start: Offset(0),
        has_records: false,
        recheck: false,
    }
}

fn request(id: i32, epoch: i32) -> SessionRequest {
    SessionRequest { id, epoch, by_id: false }
}

const NOW: Monotonic = Monotonic(0);

/// The partitions that an incremental fetch looks at.
fn due(sessions: &mut FetchSessions<()>, epoch: i32, asked: Vec<FetchPartition>, gone: &[i32]) -> Vec<FetchPartition> {
    let gone = gone.iter().map(|p| (TopicKey::Name("t".into()), *p));
    let Ok(FetchContext::Incremental { due, .. }) = sessions.fetch(request(9, epoch), asked, gone, NOW) else {
        panic!()
    };
    due.into_iter().map(|(_, wanted)| wanted).collect()
}

fn with_session(partitions: i32) -> FetchSessions<()> {
    let mut sessions = FetchSessions::default();
    let asked = (0..partitions).map(|p| wanted(p, 0)).collect::<Vec<_>>();
    assert_eq!(sessions.fetch(request(0, 0), asked.clone(), [], NOW), Ok(FetchContext::Full(asked.clone())));
    assert!(sessions.insert(9, Session::new((), false, false, asked.into_iter().map(|p| (p, told(5))), NOW)));
    sessions
}

#[test]
fn an_answer_leaves_out_what_did_not_change() {
    let mut sessions = with_session(3);
    assert_eq!(due(&mut sessions, 1, vec![], &[]).len(), 3);
    let answer = [(0, told(5)), (1, told(6)), (2, told(5))];
    assert_eq!(sessions.update(9, answer.into_iter()), [false, true, false]);
}

#[test]
fn the_high_watermark_is_sent_again_in_a_new_leader_epoch() {
    let mut sessions = with_session(2);
    let asked = vec![FetchPartition { current_leader_epoch: LeaderEpoch(2), ..wanted(0, 0) }, wanted(1, 3)];
    assert_eq!(due(&mut sessions, 1, asked, &[]).len(), 2);
    assert_eq!(sessions.update(9, [(0, told(5)), (1, told(5))].into_iter()), [true, false]);
}

#[test]
fn only_partitions_with_news_are_looked_at() {
    let mut sessions = with_session(10_000);
    assert_eq!(due(&mut sessions, 1, vec![], &[]).len(), 10_000, "nobody has watched them before");
    sessions.update(9, (0..10_000).map(|slot| (slot, SentPartitionState { recheck: slot == 8, ..told(5) })));
    assert_eq!(due(&mut sessions, 2, vec![wanted(7, 3)], &[]), [wanted(7, 3), wanted(8, 0)]);
    assert_eq!(sessions.mark_due_and_get(9, &[3, 20_000]), [(3, wanted(3, 0))]);
    let asked = sessions.fetch(request(9, 3), vec![], [], NOW);
    let due = [(3, wanted(3, 0)), (7, wanted(7, 3)), (8, wanted(8, 0))].to_vec();
    assert_eq!(asked, Ok(FetchContext::Incremental { due, has_others: true }), "until they have been told of");
}

#[test]
fn a_partition_in_error_is_repeated_each_time() {
    let mut sessions = with_session(1);
    let error =
        SentPartitionState { error: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, high_watermark: Offset(-1), ..told(-1) };
    for epoch in 1..3 {
        assert_eq!(due(&mut sessions, epoch, vec![], &[]).len(), 1);
        assert_eq!(sessions.update(9, [(0, error)].into_iter()), [true]);
    }
}

#[test]
fn a_wrong_epoch_is_refused_and_the_session_lives_on() {
    let mut sessions = with_session(1);
    assert_eq!(sessions.fetch(request(9, 4), vec![], [], NOW), Err(SessionError::WrongEpoch));
    assert!(sessions.fetch(request(9, 1), vec![], [], NOW).is_ok());
    assert!(sessions.fetch(request(9, 2), vec![], [], NOW).is_ok());
}

#[test]
fn an_unknown_session_is_not_found_but_epoch_0_opens_a_new_one() {
    let mut sessions = with_session(1);
    assert_eq!(sessions.fetch(request(8, 1), vec![], [], NOW), Err(SessionError::NotFound));
    assert_eq!(sessions.fetch(request(0, 5), vec![], [], NOW), Err(SessionError::NotFound));
    assert_eq!(sessions.fetch(request(8, 0), vec![], [], NOW), Ok(FetchContext::Full(vec![])));
}

#[test]
fn names_and_ids_do_not_mix_in_a_session() {
    let mut sessions = with_session(1);
    let by_id = SessionRequest { by_id: true, ..request(9, 1) };
    assert_eq!(sessions.fetch(by_id, vec![], [], NOW), Err(SessionError::TopicId { id: 9 }));
}

#[test]
fn a_session_takes_new_partitions_and_forgets_others() {
    let mut sessions = with_session(2);
    assert_eq!(due(&mut sessions, 1, vec![wanted(1, 7), wanted(5, 0)], &[0]), [wanted(1, 7), wanted(5, 0)]);
    assert_eq!(due(&mut sessions, 2, vec![wanted(0, 2)], &[1]), [wanted(0, 2), wanted(5, 0)]);
}

#[test]
fn the_next_answer_begins_behind_the_last_one_with_records() {
    let mut sessions = with_session(3);
    sessions.update(9, [(1, SentPartitionState { has_records: true, ..told(5) })].into_iter());
    let asked = due(&mut sessions, 1, vec![], &[]);
    assert_eq!(asked.iter().map(|p| p.partition).collect::<Vec<_>>(), [2, 0, 1]);
}

#[test]
fn the_same_partition_twice_counts_as_it_was_named_last() {
    let mut sessions = FetchSessions::<()>::default();
    let asked = sessions.fetch(request(0, -1), vec![wanted(0, 1), wanted(1, 0), wanted(0, 9)], [], NOW);
    assert_eq!(asked, Ok(FetchContext::Sessionless(vec![wanted(0, 9), wanted(1, 0)])));
}

#[test]
fn the_epoch_after_the_largest_is_1() {
    assert_eq!(next_epoch(i32::MAX), 1);
}
