//! Breaks each rule, to show that the checker notices.

use super::*;
use protocol::sorted::SortedMap;

fn history(is_power_loss: bool) -> History {
    let mut history = History::default();
    let topic = history.add_topic("t", Uuid([7; 16]), 1, is_power_loss);
    let lane = history.add_lane(topic, 0, true);
    history.sending(lane, 10);
    history
}

fn log(values: std::ops::Range<u32>) -> Seen {
    let records: Vec<_> = values.enumerate().map(|(offset, counter)| (offset as i64, value_id(0, counter))).collect();
    let end = records.len() as i64;
    Seen { start: 0, local_start: 0, end, high_watermark: end, records }
}

fn says(history: &History, part: &str) {
    let violation = history.verdict().expect_err("a rule was broken").message;
    assert!(violation.contains(part), "{violation}");
}

#[test]
fn a_log_that_keeps_its_promises_passes() {
    let mut history = history(true);
    history.acked(0, 0, 3, 0, true);
    history.was_read(0, 0, 1, &value_bytes(value_id(0, 1)));
    history.compare(0, 0, &log(0..4), true);
    assert_eq!(history.verdict(), Ok(()));
}

#[test]
fn an_acknowledged_record_that_is_gone_is_a_lost_write() {
    for power in [false, true] {
        let mut history = history(true);
        history.acked(0, 0, 3, 0, true);
        let mut seen = log(0..2);
        seen.high_watermark = 3;
        history.compare(0, 0, &seen, power);
        says(&history, "lost write");
    }
}

#[test]
fn a_power_cut_may_take_what_was_promised_for_a_kill_only() {
    let mut history = history(false);
    history.acked(0, 0, 3, 0, true);
    history.compare(0, 0, &log(0..1), true);
    assert_eq!(history.verdict(), Ok(()));
    assert_eq!(history.topics[0].partitions[0].losses, 1);
}

#[test]
fn a_value_at_two_offsets_is_a_duplicate() {
    let mut history = history(true);
    history.acked(0, 0, 1, 0, true);
    history.was_read(0, 0, 1, &value_bytes(value_id(0, 0)));
    says(&history, "duplicate");
}

#[test]
fn an_offset_with_two_values_is_noticed() {
    let mut history = history(true);
    history.acked(0, 0, 1, 0, true);
    history.was_read(0, 0, 0, &value_bytes(value_id(0, 1)));
    says(&history, "was before");
}

#[test]
fn records_that_overtook_each_other_are_noticed() {
    let mut history = history(true);
    history.acked(0, 1, 1, 0, true);
    history.acked(0, 0, 1, 1, true);
    says(&history, "out of order");
}

#[test]
fn a_record_that_nobody_sent_is_noticed() {
    let mut history = history(true);
    history.was_read(0, 0, 0, &value_bytes(value_id(0, 10)));
    says(&history, "never sent");
}

#[test]
fn a_committed_offset_must_not_regress() {
    let mut history = history(true);
    history.committing("g", 0, 0, 5);
    history.committing("g", 0, 0, 7);
    history.was_committed("g", 0, 0, 7);
    let floor = history.committed_floor("g", 0, 0);
    history.offset_fetched("g", 0, 0, floor, Some(5));
    says(&history, "regressed");
}

#[test]
fn an_acknowledged_topic_must_not_disappear_nor_a_deleted_one_come_back() {
    let (a, b) = (Uuid([1; 16]), Uuid([2; 16]));
    let mut facts = Facts::default();
    facts.topics.insert("t".to_owned(), TopicFact::Present(Some(a)));
    assert!(facts.compare_topics(&SortedMap::from([("t".to_owned(), a)]), true).is_ok());
    assert!(facts.compare_topics(&SortedMap::new(), true).is_err());
    assert!(facts.compare_topics(&SortedMap::from([("t".to_owned(), b)]), true).is_err());
    facts.topics.insert("t".to_owned(), TopicFact::Absent);
    assert!(facts.compare_topics(&SortedMap::from([("t".to_owned(), a)]), true).is_err());
    // A request that comes late makes another topic of that name.
    (facts.late_creations, facts.created) = (vec!["t".to_owned()], vec![a]);
    assert!(facts.compare_topics(&SortedMap::from([("t".to_owned(), a)]), true).is_err());
    assert!(facts.compare_topics(&SortedMap::from([("t".to_owned(), b)]), true).is_ok());
}

#[test]
fn a_request_that_comes_late_deletes_one_topic_at_most() {
    let mut history = history(true);
    history.facts.late_deletions.push("t".to_owned());
    for is_excused in [true, false] {
        history.facts.topics.insert("t".to_owned(), TopicFact::Present(None));
        history.note_late_deletions(|_| true);
        history.note_late_deletions(|_| false);
        assert_eq!(history.facts.compare_topics(&SortedMap::new(), true).is_ok(), is_excused);
    }
}

#[test]
fn a_setting_is_the_last_one_unless_an_earlier_request_comes_late() {
    let mut facts = Facts::default();
    facts.setting_is("t".to_owned(), 1);
    facts.setting_is("t".to_owned(), 2);
    assert!(facts.compare_setting("t", 1, false).is_err());
    facts.setting_is_late("t", 1);
    facts.setting_is("t".to_owned(), 2);
    assert!(facts.compare_setting("t", 1, false).is_ok());
    assert!(facts.compare_setting("t", 3, false).is_err());
}

#[test]
fn a_producer_id_is_given_once() {
    let mut history = history(true);
    history.producer_id_given(ProducerId(4));
    history.producer_id_given(ProducerId(4));
    says(&history, "twice");
}

/// A topic with three replicas, two of which must be in sync.
fn replicated(is_power_loss: bool) -> History {
    let mut history = history(is_power_loss);
    history.topics[0].is_replicated = true;
    history.acked(0, 0, 3, 0, true);
    history
}

/// The records on the disks of hosts: 0..3, or fewer.
fn disks(ends: &[(usize, u32)]) -> Records {
    let records = |end: u32| log(0..end).records.into_iter().collect();
    ends.iter().map(|&(host, end)| (host, records(end))).collect()
}

#[test]
fn a_new_leader_may_lack_an_acknowledged_record_only_if_no_disk_has_it_that_had_it_in_sync() {
    for (is_power_loss, in_sync, lost_power, elsewhere, may_lose) in [
        (false, &[0, 1][..], &[][..], &[(1, 2)][..], false),
        (false, &[0, 1], &[0], &[(1, 2)], false),
        (false, &[0, 1], &[0, 1], &[(1, 2)], true),
        (false, &[0, 1], &[0, 1], &[(1, 3)], false),
        // Another disk still has the record, but no one knew that it was in sync.
        (false, &[0, 1], &[0, 1], &[(1, 2), (2, 3)], true),
        (true, &[0, 1], &[0, 1], &[(1, 2)], false),
        // All disks that had the record are gone.
        (true, &[], &[], &[(1, 2)], true),
    ] {
        let mut history = replicated(is_power_loss);
        let partition = &mut history.topics[0].partitions[0];
        in_sync.iter().for_each(|host| partition.is_held(*host, 3));
        lost_power.iter().for_each(|host| partition.lost_power(*host));
        history.succeed(0, 0, 0, &log(0..2), &disks(elsewhere));
        if may_lose {
            assert_eq!(history.verdict(), Ok(()), "{in_sync:?} {lost_power:?} {elsewhere:?}");
            assert_eq!(history.topics[0].partitions[0].high_watermark, 2);
        } else {
            says(&history, "a lost write");
        }
    }
}

#[test]
fn a_new_leader_may_lack_what_only_the_last_one_had() {
    let mut history = replicated(true);
    history.acked(0, 3, 2, 3, false);
    history.topics[0].partitions[0].is_held(1, 3);
    history.succeed(0, 0, 0, &log(0..3), &disks(&[(1, 3)]));
    assert_eq!(history.verdict(), Ok(()));
}
