//! Markers reach every partition, whichever broker leads it and however many attempts it takes.

use protocol::messages::write_txn_markers::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use protocol::types::BrokerId;

use super::{super::markers::*, *};

fn ending(id: i64, of: &[(&str, &[i32])]) -> Ending {
    Ending {
        transactional_id: format!("tx-{id}").into(),
        decided: Monotonic(1),
        producer: producer(id, 5),
        is_committed: true,
        client_version: 2,
        partitions: partitions(of),
    }
}

const DECIDER: (i32, LeaderEpoch) = (4, LeaderEpoch(9));
const ONE: BrokerId = BrokerId(1);

fn at(ms: u64) -> Monotonic {
    Monotonic(0).plus_ms(ms)
}

fn answer(request: &WriteTxnMarkersRequest<'static>, code: ErrorCode) -> WriteTxnMarkersResponse<'static> {
    let markers = request.markers.iter().map(|marker| WritableTxnMarkerResult {
        producer_id: marker.producer_id,
        topics: marker
            .topics
            .iter()
            .map(|topic| WritableTxnMarkerTopicResult {
                name: topic.name.clone(),
                partitions: topic
                    .partition_indexes
                    .iter()
                    .map(|&partition_index| WritableTxnMarkerPartitionResult { partition_index, error_code: code })
                    .collect(),
            })
            .collect(),
    });
    WriteTxnMarkersResponse { markers: markers.collect() }
}

/// Sends what is due to the only broker, which answers all with this error.
fn send(markers: &mut Markers, ms: u64, code: Option<ErrorCode>) -> usize {
    markers.route(at(ms), |_, _| Leader::Is(ONE));
    let Some((request, asked)) = markers.take(ONE) else { return 0 };
    let (count, response) = (asked.len(), code.map(|code| answer(&request, code)));
    markers.heard(asked, response.as_ref(), at(ms));
    count
}

fn finished(markers: &mut Markers) -> Vec<String> {
    markers.take_finished().into_iter().map(|(_, ending)| ending.transactional_id.to_string()).collect()
}

#[test]
fn each_leader_gets_the_markers_of_its_partitions_in_one_request() {
    let mut markers = Markers::default();
    markers.add(DECIDER, ending(7, &[("a", &[0, 1, 2]), ("b", &[0])]));
    markers.add(DECIDER, ending(8, &[("a", &[1])]));
    markers.route(at(0), |_, partition| Leader::Is(BrokerId(partition % 2)));
    assert_eq!(markers.brokers(), [BrokerId(0), ONE]);
    let (first, asked) = markers.take(BrokerId(0)).expect("a request");
    assert!(markers.take(BrokerId(0)).is_none());
    let marker = &first.markers[0];
    let names = marker.topics.iter().map(|topic| (topic.name.to_string(), topic.partition_indexes.clone()));
    assert_eq!(names.collect::<Vec<_>>(), [("a".to_owned(), vec![0, 2]), ("b".to_owned(), vec![0])]);
    assert_eq!((marker.producer_id, marker.producer_epoch), (ProducerId(7), ProducerEpoch(5)));
    assert_eq!((marker.transaction_result, marker.coordinator_epoch, marker.transaction_version), (true, 9, 2));
    markers.heard(asked, Some(&answer(&first, ErrorCode::NONE)), at(0));
    assert_eq!(finished(&mut markers), [""; 0], "another leader has not answered");
    let (second, asked) = markers.take(ONE).expect("a request");
    assert_eq!(second.markers.len(), 2);
    markers.heard(asked, Some(&answer(&second, ErrorCode::NONE)), at(0));
    assert_eq!(finished(&mut markers), ["tx-7", "tx-8"]);
    assert!(markers.is_empty());
}

#[test]
fn what_fails_is_sent_again_a_little_later() {
    let again = [3, 6, 7, 19, 20, 56, 13, -1].map(|code| Some(ErrorCode(code)));
    for code in again.into_iter().chain([None]) {
        let mut markers = Markers::default();
        markers.add(DECIDER, ending(7, &[("a", &[0, 1])]));
        assert_eq!(send(&mut markers, 0, code), 2);
        assert_eq!(send(&mut markers, 1, Some(ErrorCode::NONE)), 0, "not at once");
        let due = markers.poll_timeout().expect("a time");
        assert_eq!(send(&mut markers, due.since(at(0)).as_millis() as u64, Some(ErrorCode::NONE)), 2);
        assert_eq!(finished(&mut markers), ["tx-7"], "{code:?}");
    }
}

#[test]
fn what_a_leader_refuses_for_good_is_not_sent_again() {
    for (code, is_finished) in [(35, true), (43, true), (47, true), (52, false)] {
        let mut markers = Markers::default();
        markers.add(DECIDER, ending(7, &[("a", &[0, 1])]));
        send(&mut markers, 0, Some(ErrorCode(code)));
        assert_eq!(finished(&mut markers).len(), usize::from(is_finished), "{code}");
        assert!(markers.is_empty());
        assert_eq!(send(&mut markers, 1000, None), 0);
    }
}

#[test]
fn a_marker_waits_for_a_leader_and_is_given_up_only_with_its_partition() {
    let mut markers = Markers::default();
    markers.add(DECIDER, ending(7, &[("a", &[0]), ("b", &[0])]));
    let nobody = |topic: &str, _| if topic == "a" { Leader::None } else { Leader::Gone };
    markers.route(at(0), nobody);
    assert_eq!((markers.brokers(), markers.poll_timeout()), (vec![], None));
    assert!(!markers.is_empty());
    markers.metadata_changed(|decider| decider == DECIDER);
    markers.route(at(1_000_000), nobody);
    markers.metadata_changed(|_| true);
    assert_eq!(send(&mut markers, 1_000_001, Some(ErrorCode::NONE)), 1);
    assert_eq!(finished(&mut markers), ["tx-7"]);
}

#[test]
fn a_marker_does_not_wait_for_a_frozen_broker_that_leads_no_more() {
    let mut markers = Markers::default();
    markers.add(DECIDER, ending(7, &[("a", &[0])]));
    markers.route(at(0), |_, _| Leader::Is(BrokerId(2)));
    let (_, mut asked) = markers.take(BrokerId(2)).expect("a request");
    assert!(!markers.take_back(BrokerId(2), &mut asked, |_, _| Leader::Is(BrokerId(2))));
    assert!(markers.take_back(BrokerId(2), &mut asked, |_, _| Leader::Is(ONE)));
    assert_eq!(send(&mut markers, 1, Some(ErrorCode::NONE)), 1);
    assert_eq!(finished(&mut markers), ["tx-7"]);
}

#[test]
fn a_marker_that_a_leader_has_lost_is_written_again() {
    let mut markers = Markers::default();
    markers.add(DECIDER, ending(7, &[("a", &[0, 1])]));
    markers.add(DECIDER, Ending { client_version: 0, ..ending(8, &[("a", &[1])]) });
    send(&mut markers, 0, Some(ErrorCode::NONE));
    assert_eq!(finished(&mut markers), ["tx-7", "tx-8"]);
    let topic = "a".into();
    let open = |id, epoch| (ProducerId(id), ProducerEpoch(epoch));
    // Its marker has the epoch after that of the transaction. In the first protocol there is no telling which one is
    // open.
    assert_eq!(markers.lost(&topic, 1, [open(7, 3), open(7, 5), open(8, 4), open(8, 5), open(9, 4)]), 0);
    assert_eq!(markers.lost(&topic, 1, [open(7, 4)]), 1);
    assert_eq!(send(&mut markers, 1, Some(ErrorCode::NONE)), 1);
    assert_eq!(finished(&mut markers), ["tx-7"]);
}

#[test]
fn a_coordinator_that_is_elsewhere_now_sends_nothing_more() {
    let mut markers = Markers::default();
    markers.add(DECIDER, ending(7, &[("a", &[0])]));
    markers.route(at(0), |_, _| Leader::Is(ONE));
    markers.metadata_changed(|_| false);
    assert!(markers.take(ONE).is_none() && markers.is_empty());
}

#[test]
pub(super) fn only_the_end_that_was_decided_last_is_completed() {
    let mut bench = Bench::new();
    let first = bench.init();
    bench.add(first, 0).expect("it begins");
    bench.end(first, true, 0).expect("it ends");
    let old = bench.endings.remove(0);
    bench.pass_ms(1);
    bench.restart();
    assert_eq!(bench.marked(&old), Response::Done(Ok(())));
    assert_eq!(bench.status(), Status::PrepareCommit, "those markers were for another life");
    bench.is_full = true;
    let new = bench.endings.remove(0);
    assert_eq!(bench.marked(&new), Response::Done(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)));
    bench.is_full = false;
    bench.marked(&new);
    assert_eq!(bench.status(), Status::CompleteCommit);
    let records = bench.log.len();
    bench.marked(&new);
    assert_eq!(bench.log.len(), records);
}
