//! Tests what is answered while a follower hangs, so that the last records are not committed.

use protocol::messages::offset_fetch::OffsetFetchResponseGroup;

use super::*;

fn offset_fetch(require_stable: bool) -> Body<'static> {
    let group = OffsetFetchRequestGroup { group_id: "g".into(), topics: None, ..OffsetFetchRequestGroup::default() };
    Body::OffsetFetch { group, require_stable }
}

/// The offsets for the partitions of `t1`.
fn offsets(group: &OffsetFetchResponseGroup<'_>) -> Vec<(i32, i64)> {
    assert_eq!(group.error_code, OK);
    let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|partition| (partition.partition_index, partition.committed_offset.0)).collect()
}

impl Bench {
    fn committed_offsets(&mut self) -> Vec<(i32, i64)> {
        let Response::OffsetFetch(group) = self.ask(9, offset_fetch(false)) else { panic!() };
        offsets(&group)
    }
}

#[test]
fn lists_descriptions_and_offsets_are_answered_at_once_from_what_is_committed() {
    let mut bench = Bench::new();
    bench.commit(Commit { offset: 5, ..Commit::default() });
    bench.is_stalled = true;
    for (partition, offset) in [(0, 6), (1, 1), (0, 7)] {
        bench.send(9, Body::OffsetCommit(Commit { partition, offset, ..Commit::default() }.request()));
    }
    assert_eq!(bench.committed_offsets(), [(0, 5)]);
    assert_eq!(bench.list(&[], &[]), ["g Empty classic"]);
    // Another group begins, and this one is deleted.
    bench.send(9, Body::OffsetCommit(Commit { group: "h", ..Commit::default() }.request()));
    bench.send(2, Body::DeleteGroups(vec!["g".into()]));
    assert_eq!(bench.list(&[], &[]), ["g Empty classic"]);
    assert_eq!((bench.state(), bench.committed_offsets()), ("Empty".to_owned(), vec![(0, 5)]));
    assert_eq!(bench.open.len(), 5, "who changes something waits");
    bench.commit_all();
    assert_eq!(bench.list(&[], &[]), ["h Empty classic"]);
    assert_eq!((bench.open.len(), bench.committed_offsets()), (0, vec![]));
}

#[test]
fn a_member_waits_for_the_offsets_of_the_one_before_and_hears_an_error_that_old_clients_know() {
    let mut bench = Bench::new();
    bench.commit(Commit { offset: 5, ..Commit::default() });
    bench.is_stalled = true;
    let commit = bench.send(9, Body::OffsetCommit(Commit { offset: 6, ..Commit::default() }.request()));
    let early = bench.send(9, offset_fetch(true));
    assert!(!bench.answers.contains_key(&early));
    bench.commit_all();
    let Some(Response::OffsetFetch(group)) = bench.answers.remove(&early) else { panic!("it is committed") };
    assert_eq!(offsets(&group), [(0, 6)]);
    assert!(bench.answers.contains_key(&commit));

    bench.send(9, Body::OffsetCommit(Commit { offset: 7, ..Commit::default() }.request()));
    let late = bench.send(9, offset_fetch(true));
    bench.pass_ms(5_000);
    let Some(Response::OffsetFetch(group)) = bench.answers.remove(&late) else { panic!("it has waited long enough") };
    assert_eq!(group.error_code, ErrorCode::NOT_COORDINATOR);
}

#[test]
fn a_stable_list_waits_for_the_first_commit_of_a_new_group() {
    let mut bench = Bench::new();
    bench.is_stalled = true;
    bench.send(9, Body::OffsetCommit(Commit::default().request()));
    let list = bench.send(5, Body::ListGroups(ListGroupsRequest { require_stable: true, ..Default::default() }));
    assert!(!bench.answers.contains_key(&list));
    bench.commit_all();
    let Some(Response::ListGroups(groups)) = bench.answers.remove(&list) else { panic!("it is committed") };
    assert_eq!(groups.map(|groups| groups.len()), Ok(1));
}
