//! The pure parts.

use std::{collections::BTreeSet, sync::Arc};

use iceberg::spec::{DataContentType, Literal, Struct};

use crate::{
    rows::{
        decode::{Decoder, Record},
        layout::Values,
        sample::Sample,
    },
    table::{
        Columns, Entry,
        growth::{Bounds, grow},
        merge,
        partitioning::{Partitioning, end_of},
    },
};

static NONE: BTreeSet<String> = BTreeSet::new();
static FREE: Bounds<'static> = Bounds { fixed: &NONE, may_rewrite: false, may_become_json: true };

fn types(json: &str) -> Values {
    let (mut sample, value, headers) = (Sample::new(&[]), Some(json.as_bytes()), std::iter::empty());
    sample.push(&Record { partition: 0, offset: 0, timestamp: 0, key: None, value, headers }, &mut Decoder::default());
    sample.finish()
}

/// The columns of values after each record, with their ids. A `!` stands for a rewrite.
fn history(records: &[&str], bounds: Bounds<'_>) -> Vec<String> {
    let mut columns = Columns::new(types("{}"), vec!["kafka_timestamp_day".to_owned()]).unwrap();
    let step = |record: &&str| {
        let mut values = columns.values.clone();
        grow(&mut values, types(record), bounds);
        columns = columns.with(values).unwrap();
        let leaves = columns.schema.field_id_to_name_map().iter().filter(|(id, _)| **id > 10);
        let mut leaves = leaves
            .filter(|(id, _)| columns.schema.field_by_id(**id).unwrap().field_type.is_primitive())
            .collect::<Vec<_>>();
        leaves.sort();
        let shown = leaves
            .iter()
            .map(|(id, name)| format!("{id} {name} {}", columns.schema.field_by_id(**id).unwrap().field_type));
        let mark = if std::mem::take(&mut columns.needs_rewrite) { "!" } else { "" };
        shown.collect::<Vec<_>>().join(", ") + mark
    };
    records.iter().map(step).collect()
}

#[test]
fn a_field_gets_a_column_once_it_has_a_type_and_keeps_it() {
    let records =
        [r#"{"a":null,"b":[],"c":{"d":null}}"#, r#"{"b":[1],"c":{"e":"x"}}"#, r#"{"a":true,"b":"x","c":{"d":1}}"#];
    let all = history(&records, FREE);
    assert_eq!(all[..2], ["", "11 b.element long, 13 c.e string"]);
    assert_eq!(all[2], "11 b.element long, 13 c.e string, 15 a boolean, 16 c.d long");
}

#[test]
fn names_do_not_clash_in_any_engine() {
    let records = [r#"{"ID":1,"a.b":1,"a":{"b":1}}"#, r#"{"id":1,"":1,"a_b":1,"kafka_key":1,"kafka_timestamp_day":1}"#];
    let names = history(&records, FREE)[1].replace(" long", "");
    assert_eq!(names, "11 ID, 12 a_b, 13 a.b, 15 id_2, 16 _2, 17 a_b_2, 18 kafka_key_2, 19 kafka_timestamp_day_2");
}

#[test]
fn a_fraction_replaces_a_column_of_integers_unless_that_has_to_stay() {
    let records = [r#"{"n":1,"m":1}"#, r#"{"n":1.5}"#];
    assert_eq!(history(&records, Bounds { may_rewrite: true, ..FREE })[1], "12 m long, 13 n double!");
    for bounds in [FREE, Bounds { fixed: &["n".to_owned()].into(), may_rewrite: true, ..FREE }] {
        assert_eq!(history(&records, bounds)[1], "11 n long, 12 m long");
    }
}

#[test]
fn keys_without_end_get_a_bounded_number_of_columns() {
    let mut values = types(r#"{"tags":{"first":1}}"#);
    let grown = (0..1100).filter(|at| grow(&mut values, types(&format!(r#"{{"k{at}":1}}"#)), FREE).has_changed);
    assert_eq!(grown.count(), 998);
}

#[test]
fn a_partition_ends_with_its_hour_day_month_or_year() {
    let columns = Columns::new(types(r#"{"a b":1}"#), Vec::new()).unwrap();
    let spec = |text: &str| text.parse::<Partitioning>().unwrap().spec(&columns.schema);
    let end = |unit: &str| {
        let spec = spec(&format!("bucket(a b, 4), {unit}(kafka_timestamp)")).unwrap().bind(Arc::clone(&columns.schema));
        end_of(&spec.unwrap(), &[Some(Literal::int(3)), Some(Literal::int(1))].into_iter().collect()).unwrap()
            / 3_600_000
    };
    assert_eq!(["hour", "days", "month", "YEAR"].map(end), [2, 48, 59 * 24, 730 * 24]);
    assert!(["day(a b)", "missing", "kafka_headers"].into_iter().all(|text| spec(text).is_err()));
    assert!(
        ["", "day(", "bucket(0, a)", "week(a)", "a,"].into_iter().all(|text| text.parse::<Partitioning>().is_err())
    );
}

#[test]
fn files_of_a_class_become_one_and_those_with_equality_deletes_stay() {
    let file = |(sequence, kib): (usize, &u64)| Entry {
        path: "".into(),
        content: if *kib == 0 { DataContentType::EqualityDeletes } else { DataContentType::Data },
        size: kib << 10,
        rows: 1,
        rows_with_errors: None,
        spec: 0,
        partition: Struct::empty(),
        sequence: sequence as i64,
        target: None,
        bounds: Arc::new([]),
    };
    let plan = |sizes: &[u64], is_finished| {
        let files = sizes.iter().enumerate().map(file).collect::<Vec<_>>();
        merge::plan(&files, |_| is_finished).iter().map(Vec::len).collect::<Vec<_>>()
    };
    assert_eq!(plan(&[1, 2, 3, 4, 5, 6, 63, 64], false), [0; 0]);
    assert_eq!(plan(&[1, 2, 3, 4, 5, 6, 63, 64, 7], false), [8]);
    assert_eq!(plan(&[100 << 10; 8], false), [2; 4], "up to 256 MiB");
    assert_eq!(plan(&[1, 500, 3000], true), [3]);
    assert_eq!(plan(&[100 << 10, 1, 1], true), [2], "late records leave a large file alone");
    assert_eq!(plan(&[1, 1, 1, 0, 1, 1], true), [2]);
}
