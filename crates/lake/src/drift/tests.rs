//! Change events as Connect's `JsonConverter` writes them, and the problems that they reveal.

mod faults;
mod model;

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use protocol::records::Header;
use serde_json::{Value, json};
use tools_common::table_problem::{
    Cause::{self, *},
    Fix,
    Kind::{self, *},
};

use self::model::{Logged, Source, Table};
use super::{Drift, NoSnapshot, Position, Schemas, Tracker};
use crate::rows::{
    change::{Change, Classifier, Mode},
    columns::Type,
    decode::{Decoder, Record},
    layout::Values,
};

fn column(name: &str, kind: &str) -> Value {
    json!({ "field": name, "type": kind, "optional": true })
}

fn with(mut column: Value, key: &str, value: Value) -> Value {
    column[key] = value;
    column
}

fn decimal(scale: u32) -> Value {
    let column = with(column("c", "bytes"), "name", json!("org.apache.kafka.connect.data.Decimal"));
    with(column, "parameters", json!({ "scale": scale.to_string() }))
}

#[test]
fn a_schema_change_is_a_problem_if_it_can_change_existing_rows() {
    let (id, a, c) = (column("id", "int32"), column("a", "string"), column("c", "int32"));
    let with_default = with(c.clone(), "default", json!(1));
    let timestamp = |name: &str| with(column("c", "int64"), "name", json!(format!("io.debezium.time.{name}")));
    let labels = |allowed: &str| with(column("c", "string"), "parameters", json!({ "allowed": allowed }));
    let array = |allowed| with(column("c", "array"), "items", labels(allowed));
    let cases = [
        (vec![vec![array("a,b")], vec![array("z,b")]], Some(ColumnTypeChanged)),
        (vec![vec![labels("a,b")], vec![labels("a,c,b")], vec![labels("a,c")]], None),
        (vec![vec![labels("a,b")], vec![labels("z,b")]], Some(ColumnTypeChanged)),
        (vec![vec![], vec![c.clone()]], None),
        (vec![vec![], vec![c.clone()], vec![with_default.clone()]], None),
        (vec![vec![c.clone()], vec![column("c", "int64")], vec![decimal(2)], vec![decimal(4)]], None),
        (vec![vec![timestamp("Timestamp")], vec![timestamp("MicroTimestamp")]], None),
        (vec![vec![], vec![with_default]], Some(ColumnAdded)),
        (vec![vec![], vec![with(c.clone(), "optional", json!(false))]], Some(ColumnAdded)),
        (vec![vec![a.clone()], vec![column("b", "string")]], Some(ColumnRemoved)),
        (vec![vec![a.clone()], vec![], vec![a.clone()]], Some(ColumnRemoved)),
        (vec![vec![a.clone(), c.clone()], vec![c.clone(), a]], Some(ColumnRemoved)),
        (vec![vec![decimal(4)], vec![decimal(2)]], Some(ColumnTypeChanged)),
        (vec![vec![c], vec![column("c", "string")]], Some(ColumnTypeChanged)),
        (vec![vec![timestamp("MicroTimestamp")], vec![timestamp("Timestamp")]], Some(ColumnTypeChanged)),
    ];
    // With eight partitions, no partition sees two schemas.
    for ((versions, expected), partitions) in cases.iter().flat_map(|case| [(case, 1), (case, 8)]) {
        let mut source = Source::new(partitions);
        for (key, columns) in (0..).zip(versions) {
            source.columns = [std::slice::from_ref(&id), columns].concat();
            source.stream("c", &[key]);
        }
        let mut table = source.synced();
        assert_eq!(table.problems(), Vec::from_iter(expected.map(|cause| (StaleRows, cause))), "{versions:?}");
        source.stream("u", &[0, 1, 2, 3]);
        table.commit(&source.log);
        assert_eq!(table.problems(), [], "every row has been updated since {versions:?}");
    }
}

#[test]
fn a_text_column_is_a_problem_while_the_source_declares_a_number() {
    let copy = |of| Values::Decoded(Type::Struct([("c".to_owned(), of)].into_iter().collect()));
    let mut source = Source::new(1);
    for (column, is_number) in [(decimal(30), true), (column("c", "string"), false)] {
        source.columns = vec![column];
        source.stream("c", &[1]);
        source.synced().change(|tracker, _| {
            assert_eq!(tracker.column_problems(&copy(Type::Json)).len(), usize::from(is_number));
            assert_eq!(tracker.column_problems(&copy(Type::BIG_INTEGER)), []);
        });
    }
}

#[test]
fn a_former_column_that_takes_the_name_of_a_current_one_is_a_problem() {
    let copy =
        Values::Decoded(Type::Struct(["s", "S"].map(|name| (name.to_owned(), Type::Text)).into_iter().collect()));
    for (names, expected) in [(&["S"][..], 1), (&["s"], 0), (&["s", "S"], 0)] {
        let mut source =
            Source { columns: names.iter().map(|name| column(name, "string")).collect(), ..Source::new(1) };
        source.stream("c", &[1]);
        source.synced().change(|tracker, _| assert_eq!(tracker.column_problems(&copy).len(), expected, "{names:?}"));
    }
}

#[test]
fn without_a_schema_any_new_field_may_have_a_default() {
    let event = |offset, after: Value| Logged {
        at: Position { partition: 0, offset, timestamp: 0 },
        key: Some(offset.to_string()),
        value: json!({ "after": after, "op": "c" }).to_string(),
        run_id: None,
    };
    let mut table = Table::default();
    table.commit(&[event(0, json!({ "id": 1, "a": null })), event(1, json!({ "id": 2, "a": { "x": 1 } }))]);
    assert_eq!(table.problems(), []);
    table.commit(&[event(2, json!({ "id": 3, "a": null, "b": true }))]);
    assert_eq!(table.problems(), [(StaleRows, ColumnAdded)]);
}

#[test]
fn a_second_snapshot_shows_the_deleted_rows_even_at_the_same_position() {
    for (partitions, ids) in [(1, &[1, 3][..]), (1, &[3]), (3, &[1, 3])] {
        let mut source = Source::new(partitions);
        source.snapshot(&[1, 2, 3]);
        let mut table = source.synced();
        assert_eq!(table.problems(), []);
        source.snapshot(ids);
        table.commit(&source.log);
        assert_eq!(table.problems(), [(StaleRows, NotInSnapshot)]);
        let keys = Ok(ids.iter().map(|id| i64::from(*id)).collect());
        assert_eq!(table.current_keys(), keys);
        assert_eq!((source.repair(&mut table, ids), table.problems()), (keys, vec![]));
    }
}

#[test]
fn a_snapshot_that_has_lost_the_end_of_a_partition_deletes_no_live_row() {
    let fix = |table: &Table| table.drift.problems(Mode::Debezium, 2).first().map(|problem| problem.fix);
    // In the second case, the table never sees an event of that partition's snapshot.
    for arrived in [&[0, 1, 2, 4][..], &[0, 2, 4]] {
        let mut source = Source::new(2);
        source.stream("c", &[0, 1, 2, 3, 4, 5, 6]);
        let mut table = source.synced();
        source.snapshot(arrived);
        source.sync(&mut table);
        assert_eq!((fix(&table), table.prune()), (Some(Fix::RepeatSnapshot), Err(NoSnapshot::Unconfirmed)));

        // Rows 5 and 6 were deleted. The second snapshot loses the end of the other partition.
        source.snapshot(&[0, 1, 3]);
        source.sync(&mut table);
        assert_eq!((fix(&table), table.prune()), (Some(Fix::Prune), Ok(vec![0, 1, 2, 3, 4])));
        assert_eq!(fix(&table), Some(Fix::RepeatSnapshot));

        source.snapshot(&[0, 1, 2, 3]);
        source.sync(&mut table);
        assert_eq!((table.prune(), fix(&table)), (Ok(vec![0, 1, 2, 3]), None));
    }
}

#[test]
fn events_that_were_appended_before_the_first_marker_belong_to_their_snapshot() {
    let mut source = Source::new(2);
    source.stream("c", &[0, 1, 2, 3, 5]);
    let mut table = source.synced();
    [(1, "true"), (3, "true"), (0, "first"), (2, "last")].into_iter().for_each(|(id, it)| source.send("r", id, it));
    source.sync(&mut table);
    source.snapshot(&[0, 2]);
    source.sync(&mut table);
    assert_eq!(table.prune(), Ok(vec![0, 1, 2, 3]));
}

#[test]
fn a_retried_batch_at_the_end_of_a_snapshot_deletes_no_live_row() {
    for (field, retried, retries) in [("table", 1, 1), ("table", 1, 3), ("collection", 2, 1), ("collection", 2, 3)] {
        let mut source = Source { name: (field, "t"), ..Source::new(1) };
        source.stream("c", &[0]);
        for id in 1..=5 {
            source.send(
                "r",
                id,
                if id == 5 {
                    "last"
                } else if id == 1 && field == "table" {
                    "first"
                } else {
                    "true"
                },
            );
        }
        let mut table = source.synced();
        for _ in 0..retries {
            source.log.extend_from_within(source.log.len() - retried..);
            (0..).zip(&mut source.log).for_each(|(offset, logged)| logged.at.offset = offset);
            source.sync(&mut table);
            assert_eq!(table.prune(), Err(NoSnapshot::Unconfirmed), "{field}");
        }
    }
}

#[test]
fn snapshots_at_one_position_show_a_deleted_row_in_a_partition_without_markers() {
    for first in ["first", "true"] {
        let mut source = Source { name: (if first == "true" { "collection" } else { "table" }, "t"), ..Source::new(2) };
        let mut table = Table::default();
        for middle in [&[0, 2, 4][..], &[0, 4]] {
            source.send("r", 1, first);
            middle.iter().for_each(|id| source.send("r", *id, "true"));
            source.send("r", 3, "last");
            table.commit(&source.log);
        }
        assert_eq!((table.problems(), table.current_keys()), (vec![(StaleRows, NotInSnapshot)], Ok(vec![0, 1, 3, 4])));
    }
}

#[test]
fn a_lone_last_marker_is_not_the_latest_snapshot_if_another_has_ended_since() {
    let mut source = Source { name: ("collection", "c"), ..Source::new(3) };
    [&[0, 1, 2][..], &[0, 1, 2], &[0, 1]].into_iter().for_each(|ids| source.snapshot(ids));
    assert_eq!(source.synced().current_keys(), Ok(vec![0, 1]));
}

#[test]
fn a_snapshot_after_a_restart_does_not_continue_the_interrupted_one() {
    for (field, interrupted, ids) in [("collection", &[1, 2, 3][..], &[1, 3, 4][..]), ("table", &[1], &[2])] {
        let mut source = Source { name: (field, "t"), ..Source::new(1) };
        source.snapshot_of(&[interrupted, &[9]].concat(), |_, id| id != 9);
        source.restarts += 1;
        source.snapshot(ids);
        assert_eq!(source.synced().problems(), [(StaleRows, NotInSnapshot)], "{field}");
    }
}

#[test]
fn a_repeated_key_reveals_snapshots_that_nothing_separates() {
    let rows = Vec::from_iter(0..300);
    // MongoDB's connector sends no last marker when it is interrupted, or when another collection follows.
    for (partitions, sends_run_id) in [(1, false), (1, true), (3, false), (3, true)] {
        for deleted in [0..1, 0..270, 0..298, 150..151, 298..299] {
            let case = format!("{partitions}, {sends_run_id}, {deleted:?}");
            let mut source = Source { name: ("collection", "c"), sends_run_id, ..Source::new(partitions) };
            source.snapshot_of(&rows, |index, _| index < 299);
            let mut table = source.synced();
            assert_eq!(table.problems(), [], "{case}");
            let rest = Vec::from_iter(rows.iter().copied().filter(|id| !deleted.contains(id)));
            source.snapshot(&rest);
            source.sync(&mut table);
            assert_eq!(table.problems(), [(StaleRows, SnapshotUnfinished)], "{case}");

            // The start of that snapshot is unknown, so it cannot confirm one that has lost a partition's events.
            source.snapshot_of(&rest, |_, id| id % partitions != 1);
            source.sync(&mut table);
            assert_eq!(table.prune(), Err(NoSnapshot::Unconfirmed), "{case}");

            for _ in 0..2 {
                source.snapshot(&rest);
                source.sync(&mut table);
            }
            assert_eq!(table.prune(), Ok(rest.into_iter().map(i64::from).collect()), "{case}");
            assert_eq!(table.problems(), [], "{case}");
        }
    }
}

#[test]
fn a_key_repeats_only_within_its_run_and_with_a_later_timestamp() {
    let mut source = Source { name: ("collection", "c"), ..Source::new(1) };
    source.stream("c", &[1]);
    source.snapshot(&[1, 2, 3]);
    let (streamed, read) = (source.log[0].at, source.log[1].at);
    let lost = Position { timestamp: streamed.timestamp, ..read };
    for (earlier, timestamp, is_flagged) in
        [(read, 2000, true), (read, read.timestamp, false), (streamed, 2000, false), (lost, 2000, false)]
    {
        let mut table = Table::default();
        table.commit(&source.log);
        table.change(|tracker, _| tracker.observe_repeated_key(earlier, timestamp));
        assert_eq!(!table.problems().is_empty(), is_flagged, "{earlier:?}, {timestamp}");
    }
}

#[test]
fn a_key_that_one_pass_over_a_partition_finds_repeated_survives_the_next_pass() {
    let mut source = Source { name: ("collection", "c"), ..Source::new(1) };
    source.stream("t", &[0]);
    source.snapshot(&[1, 2, 3]);
    for log in [&source.log[..], &source.log[1..]] {
        let (mut first, mut merged) = (Tracker::default(), Tracker::default());
        Table::default().observe(&mut first, log);
        let second = first.clone();
        first.observe_repeated_key(source.log[1].at, 2000);
        [first, second].iter().for_each(|pass| merged.merge(pass, 0));
        assert!(merged.settle().boundary().covers(Some(source.log[1].at)), "{} records", log.len());
    }
}

#[test]
fn a_streamed_event_ends_an_unmarked_snapshot_in_every_partition() {
    for (first, second, is_right) in [(&[0, 1, 2, 3, 4][..], &[0, 1, 2, 3, 4][..], true), (&[0, 1, 2], &[0, 2], false)]
    {
        let mut source = Source { name: ("collection", "c"), ..Source::new(2) };
        first.iter().for_each(|id| source.send("r", *id, "true"));
        source.stream("u", &[0]);
        source.snapshot(second);
        assert_eq!(source.synced().problems().is_empty(), is_right);
    }
}

#[test]
fn the_records_around_the_end_of_an_unmarked_snapshot_do_not_divide_it() {
    for (partitions, rows, delay) in [(2, 4, 0), (2, 4, 1), (3, 3, 0), (3, 3, 1)] {
        let mut source = Source { name: ("collection", "c"), ..Source::new(partitions) };
        source.snapshot(&Vec::from_iter(0..rows));
        source.stream("u", &[0]);
        source.log.last_mut().unwrap().at.timestamp -= 1 - delay;
        assert_eq!(source.synced().problems(), [], "{partitions}, {delay}");
    }
    let mut source = Source { name: ("collection", "c"), ..Source::new(2) };
    source.snapshot(&[0, 1, 3, 4, 5]);
    source.log[3].value = "undecodable".to_owned();
    assert!(!source.synced().problems().contains(&(StaleRows, NotInSnapshot)));
}

#[test]
fn only_a_whole_snapshot_of_one_table_allows_pruning() {
    let mut source = Source::new(1);
    source.stream("c", &[1, 2, 3]);
    source.send("r", 1, "incremental");
    assert_eq!((source.synced().problems(), source.synced().prune()), (vec![], Err(NoSnapshot::NotTaken)));

    let mut interrupted = source.clone();
    interrupted.snapshot(&[1, 2, 3]);
    interrupted.log.pop();
    interrupted.stream("u", &[1]);
    assert_eq!(interrupted.synced().problems(), [(StaleRows, SnapshotUnfinished)]);
    assert_eq!(interrupted.synced().prune(), Err(NoSnapshot::Unfinished));

    // What retention has left looks like the snapshot of a table with one row.
    let mut table = source.synced();
    source.snapshot(&[1, 2, 3]);
    table.skip_to(MissedRecords, 6, 2000);
    table.commit(&source.log);
    assert_eq!(table.prune(), Err(NoSnapshot::Unfinished));

    // A blocking snapshot that fails lets the connector stream again.
    source.send("r", 1, "first");
    source.stream("u", &[1]);
    assert_eq!(source.synced().prune(), Err(NoSnapshot::Unfinished));
}

#[test]
fn a_topic_with_several_tables_is_never_pruned() {
    let mut source = Source::new(1);
    source.stream("c", &[4, 5]);
    source.name.1 = "another shard";
    let mut table = Table::default();
    for _ in 0..2 {
        source.snapshot(&[1, 2]);
        table.commit(&source.log);
        assert_eq!(table.prune(), Err(NoSnapshot::SeveralTables));
        table.drift.dismiss();
    }
    source.stream("t", &[0]);
    table.commit(&source.log);
    assert_eq!(table.problems(), [(MissingRows, SharedTruncate)]);
}

#[test]
fn the_threads_of_a_parallel_snapshot_may_have_their_own_positions() {
    for partitions in 1..=6 {
        let mut source = Source::new(partitions);
        source.stream("c", &[0, 1, 2, 3, 4, 5]);
        for (id, marker, lsn) in [(1, "first", 10), (2, "true", 11), (3, "true", 10), (4, "true", 10), (5, "last", 11)]
        {
            source.lsn = lsn;
            source.send("r", id, marker);
        }
        assert_eq!(source.synced().current_keys(), Ok(vec![1, 2, 3, 4, 5]), "{partitions} partitions");
    }
}

#[test]
fn the_end_of_a_dismissed_snapshot_is_not_a_whole_one() {
    let mut source = Source::new(1);
    source.stream("c", &[1, 2, 3]);
    source.snapshot(&[1, 2, 3]);
    let mut table = Table::default();
    table.commit(&source.log[..5]);
    table.drift.dismiss();
    table.commit(&source.log);
    assert_eq!(table.prune(), Ok(vec![1, 2, 3]));
}

#[test]
fn a_snapshot_of_mongodb_has_no_first_marker() {
    for partitions in [1, 3] {
        let mut source = Source { name: ("collection", "c"), ..Source::new(partitions) };
        source.stream("c", &[0, 1, 2, 3]);
        for _ in 0..2 {
            [(1, "true"), (2, "true"), (3, "last")].into_iter().for_each(|(id, marker)| source.send("r", id, marker));
            assert_eq!(source.synced().current_keys(), Ok(vec![1, 2, 3]));
        }
    }
}

#[test]
fn the_rest_of_a_snapshot_that_an_earlier_release_began_is_not_a_whole_one() {
    for (field, synced) in [("table", 2), ("collection", 1)] {
        let mut source = Source { name: (field, "t"), ..Source::new(1) };
        [(1, "true"), (2, "true"), (3, "last")].into_iter().for_each(|(id, marker)| source.send("r", id, marker));
        let mut table = Table::default();
        table.commit(&source.log[..synced]);
        table.drift = Drift::unobserved([0].into_iter());
        table.commit(&source.log);
        assert_eq!(table.prune(), Err(NoSnapshot::Unfinished));
    }
}

#[test]
fn a_run_that_may_continue_a_snapshot_of_an_earlier_release_includes_the_next_one() {
    let mut source = Source { name: ("collection", "c"), ..Source::new(2) };
    source.stream("c", &[0, 2, 4, 5]);
    let mut table = Table { drift: Drift::unobserved(0..2), ..source.synced() };
    assert_eq!(source.repair(&mut table, &[0, 2, 5]), Ok(vec![0, 2, 5]));
}

#[test]
fn only_pruning_accounts_for_the_rows_of_an_earlier_release() {
    let mut source = Source::new(1);
    source.stream("c", &[1, 2, 3]);
    let mut table = Table { drift: Drift::unobserved(0..1), ..source.synced() };
    assert!(table.drift.for_new_topic().has_unobserved_rows);
    source.snapshot(&[1, 2]);
    source.sync(&mut table);
    table.drift.dismiss();
    source.sync(&mut table);
    assert!(table.drift.has_unobserved_rows);
    assert_eq!((source.repair(&mut table, &[1, 2]), table.drift.has_unobserved_rows), (Ok(vec![1, 2]), false));
}

#[test]
fn a_snapshot_that_has_lost_events_confirms_no_later_one() {
    let mut source = Source::new(2);
    source.stream("c", &[9]);
    source.snapshot(&[0, 1, 2]);
    let mut table = source.synced();
    let lost_from = Position { partition: 1, offset: 1, timestamp: 1003 };
    table.change(|tracker, _| tracker.rewind(Failover, lost_from, 2));
    // The second snapshot's event for row 1 has not arrived yet.
    source.snapshot(&[0, 2]);
    source.sync(&mut table);
    assert_eq!(table.prune(), Err(NoSnapshot::Unconfirmed));
}

#[test]
fn a_gap_in_one_partition_spoils_the_snapshot() {
    let mut source = Source::new(2);
    source.snapshot(&[1, 0, 2, 4, 3]);
    // The offset after the gap has a transaction marker.
    let mut table = Table::default();
    table.skip_to(MissedRecords, 1, 2000);
    table.commit(&[&source.log[..2], &source.log[3..]].concat());
    assert_eq!(table.prune(), Err(NoSnapshot::Unfinished));

    let mut table = source.synced();
    table.change(|tracker, _| tracker.rewind(Failover, Position { partition: 0, offset: 0, timestamp: 2000 }, 3));
    assert_eq!(table.prune(), Err(NoSnapshot::Unfinished));
}

#[test]
fn equal_timestamps_do_not_reverse_a_schema_change() {
    let mut source = Source::new(2);
    source.stream("c", &[0, 2]);
    source.columns.push(column("c", "int32"));
    source.stream("c", &[1]);
    source.log[2].at.timestamp = source.log[1].at.timestamp;
    assert_eq!(source.synced().problems(), []);
}

#[test]
fn a_snapshot_supplies_the_missing_rows() {
    for cause in [IncompleteTopic, MissedRecords, SkippedRecords, KeyChanged] {
        let mut source = Source::new(1);
        source.key = (cause != SkippedRecords).then_some("old");
        source.stream("c", &[1, 2]);
        let mut table = Table::default();
        if matches!(cause, IncompleteTopic | MissedRecords) {
            table.skip_to(cause, 2, 1001);
        }
        source.key = Some("id");
        source.stream("u", &[1]);
        table.commit(&source.log);
        assert_eq!(table.problems(), [(if cause == KeyChanged { StaleRows } else { MissingRows }, cause)]);
        source.snapshot(&[1, 2]);
        table.commit(&source.log);
        assert_eq!((table.prune(), table.problems()), (Ok(vec![1, 2]), vec![]), "{cause:?}");
    }
}

#[test]
fn a_truncate_ends_all_problems() {
    let mut source = Source::new(1);
    source.stream("c", &[1, 2]);
    let mut table = Table::default();
    table.skip_to(IncompleteTopic, 1, 0);
    source.stream("t", &[0]);
    table.commit(&source.log);
    assert_eq!(table.problems(), []);
}

#[test]
fn a_rollback_finds_a_schema_change_again_but_a_dismissal_does_not() {
    let mut source = Source::new(1);
    source.stream("c", &[1]);
    let earlier = source.synced();
    source.columns.pop();
    source.stream("c", &[2]);
    let mut rolled_back = Table { schemas: source.synced().schemas, ..earlier };
    rolled_back.commit(&source.log);
    assert_eq!(rolled_back.problems(), [(StaleRows, ColumnRemoved)]);

    let mut dismissed = source.synced();
    dismissed.drift.dismiss();
    source.stream("c", &[3]);
    dismissed.commit(&source.log);
    assert_eq!(dismissed.problems(), []);
}

#[test]
fn pruning_deletes_the_rows_that_a_truncated_log_has_lost() {
    let mut source = Source::new(1);
    source.stream("c", &[1, 2, 3, 4, 5]);
    let mut table = source.synced();
    table.change(|tracker, table| {
        tracker.rewind(LostRecords, Position { partition: 0, offset: 1, timestamp: 1500 }, 5);
        table.next.insert(0, 1);
    });
    assert_eq!(table.problems(), [(MissingRows, LostRecords), (StaleRows, LostRecords)]);
    source.log.truncate(1);
    source.snapshot(&[1, 2]);
    source.log[1..].iter_mut().for_each(|it| it.at.timestamp += 1000);
    table.commit(&source.log);
    assert_eq!((table.prune(), table.problems()), (Ok(vec![1, 2]), vec![]));
}

#[derive(Clone, Debug)]
enum Step {
    Put(i32),
    Delete(i32),
    AddColumn,
    DropColumn,
    /// The row is deleted while the connector is down, and a snapshot follows.
    LoseDelete(i32),
    Snapshot,
    /// The writer reads one partition.
    Commit(i32),
    Sync,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let key = || 0..6;
    let step = prop_oneof![
        4 => key().prop_map(Step::Put),
        1 => key().prop_map(Step::Delete),
        1 => Just(Step::AddColumn),
        1 => Just(Step::DropColumn),
        1 => key().prop_map(Step::LoseDelete),
        1 => Just(Step::Snapshot),
        4 => key().prop_map(Step::Commit),
        1 => Just(Step::Sync),
    ];
    prop::collection::vec(step, 0..24)
}

proptest! {
    #[test]
    fn a_table_is_right_or_flagged_in_any_order_of_partitions_and_a_snapshot_repairs_it(
        partitions in 1..4,
        steps in steps(),
    ) {
        let (mut source, mut table) = (Source::new(partitions), Table::default());
        // Each row's value is the number of schema changes that it had undergone at its last event.
        let (mut rows, mut version) = (BTreeMap::from([(6, 0)]), 0);
        let mut sent = rows.clone();
        source.stream("c", &[6]);
        for step in steps.iter().chain([&Step::Put(6)]) {
            match *step {
                Step::Put(key) => {
                    source.stream("u", &[key]);
                    rows.insert(key, version);
                }
                Step::Delete(key) => {
                    source.stream("d", &[key]);
                    rows.remove(&key);
                    sent.remove(&key);
                }
                Step::AddColumn | Step::DropColumn => {
                    version += 1;
                    source.columns.truncate(if matches!(step, Step::DropColumn) { 1 } else { usize::MAX });
                    source.columns.push(with(column(&format!("v{version}"), "int32"), "default", json!(1)));
                }
                Step::LoseDelete(_) | Step::Snapshot => {
                    if let Step::LoseDelete(key) = step {
                        source.lsn += 1;
                        rows.remove(key);
                    }
                    source.snapshot(&Vec::from_iter(rows.keys().copied()));
                    rows.values_mut().for_each(|row| *row = version);
                }
                Step::Commit(partition) => {
                    let own = source.log.iter().filter(|it| it.at.partition == partition % partitions);
                    table.commit(&Vec::from_iter(own.cloned()));
                }
                Step::Sync => source.sync(&mut table),
            }
            sent.extend(rows.clone());
        }
        source.sync(&mut table);
        let is_right = sent == rows && rows.values().all(|row| *row == version);
        prop_assert!(is_right || !table.problems().is_empty(), "silently wrong");
        prop_assert!(!is_right || partitions > 1 || table.problems().is_empty(), "{:?}", table.problems());
        if let Ok(kept) = table.current_keys() {
            prop_assert!(rows.keys().all(|key| kept.contains(&i64::from(*key))), "a live row was pruned");
        }

        let kept = source.repair(&mut table, &Vec::from_iter(rows.keys().copied()));
        prop_assert_eq!(kept, Ok(rows.keys().map(|key| i64::from(*key)).collect()));
        prop_assert_eq!(table.problems(), []);
    }
}
