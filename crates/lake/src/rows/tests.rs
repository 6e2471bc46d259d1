use proptest::prelude::*;
use serde_json::{Value, json};

use super::{declared::Typing, sample::Sample, *};
use crate::output::values::{Cells, write_object};

pub(super) fn record(value: &[u8]) -> Record<'_, std::iter::Empty<Header<'_>>> {
    Record { partition: 0, offset: 0, timestamp: -1, key: None, value: Some(value), headers: std::iter::empty() }
}

/// Some values with the columns that a sample of all of them gives.
pub(super) struct Topic {
    pub(super) values: Vec<Vec<u8>>,
    pub(super) layout: Arc<Layout>,
    pub(super) decoder: Decoder,
}

impl Topic {
    /// The IDs of the versions count from 1.
    pub(super) fn new(versions: &[schema::Schema], typing: Typing, values: Vec<Vec<u8>>) -> Self {
        let mut decoder = Decoder::new(versions, typing);
        let mut sample = Sample::new(decoder.declared());
        for value in &values {
            if let Some(id) = decoder.lacks(&record(value), Part::Value) {
                let version = usize::from(*value.get(4).unwrap_or(&0)).checked_sub(1).and_then(|at| versions.get(at));
                decoder.learn(Part::Value, id, version.cloned().ok_or_else(String::new));
            }
            sample.push(&record(value), &mut decoder);
        }
        Self { values, layout: Arc::new(Layout::new(sample.finish())), decoder }
    }

    pub(super) fn plain(values: &[&str]) -> Self {
        let topic = Self::new(&[], Typing::Declared, values.iter().map(|value| value.as_bytes().to_vec()).collect());
        Self { decoder: Decoder::default(), ..topic }
    }

    /// The columns before those of the record itself.
    pub(super) fn columns(&self) -> String {
        let schema = self.layout.schema();
        let own = schema.fields().iter().take(schema.fields().len() - Meta::ALL.len());
        let own = own.map(|field| format!("{} {}", field.name(), crate::sql::type_name(field.data_type())));
        own.collect::<Vec<_>>().join(", ")
    }

    /// Some columns of each row, as JSON text with all digits.
    pub(super) fn rows(&self, names: &[&str]) -> Vec<String> {
        let projection = names.iter().map(|name| self.layout.schema().index_of(name).unwrap()).collect::<Vec<_>>();
        let (mut rows, mut decoder) = (Rows::new(Arc::clone(&self.layout), &projection).unwrap(), self.decoder.clone());
        for value in &self.values {
            rows.push(&record(value), &mut decoder);
        }
        let batch = rows.finish().unwrap();
        batch.columns().iter().for_each(|array| array.to_data().validate_full().unwrap());
        let cells = Cells::of_batch(&batch).unwrap();
        let row = |row| {
            let mut text = String::new();
            write_object(batch.schema_ref().fields(), &cells, row, &mut text);
            text
        };
        (0..batch.num_rows()).map(row).collect()
    }
}

fn layout_of(values: &[&str]) -> Arc<Layout> {
    Topic::plain(values).layout
}

fn columns(values: &[&str]) -> String {
    Topic::plain(values).columns()
}

/// The rows of some columns as JSON, and what has become of each record.
fn rows(layout: &Arc<Layout>, names: &[&str], values: &[&[u8]]) -> (Vec<Value>, Vec<Pushed>) {
    let projection = names.iter().map(|name| layout.schema().index_of(name).unwrap()).collect::<Vec<_>>();
    let mut rows = Rows::new(Arc::clone(layout), &projection).unwrap();
    // A builder goes on after a batch.
    rows.push(&record(values[0]), &mut Decoder::default());
    rows.finish().unwrap();
    let pushed = values.iter().map(|value| rows.push(&record(value), &mut Decoder::default())).collect();
    let batch = rows.finish().unwrap();
    batch.columns().iter().for_each(|array| array.to_data().validate_full().unwrap());
    let cells = Cells::of_batch(&batch).unwrap();
    let row = |row| {
        let mut text = String::new();
        write_object(batch.schema_ref().fields(), &cells, row, &mut text);
        serde_json::from_str(&text).unwrap()
    };
    ((0..batch.num_rows()).map(row).collect(), pushed)
}

#[test]
fn a_sample_decides_the_columns() {
    let wide = format!("{{\"m\":{{{}}}}}", (0..201).map(|key| format!("\"k{key}\":1")).collect::<Vec<_>>().join(","));
    let deep = format!("{}1{}", "{\"a\":".repeat(40), "}".repeat(40));
    for (values, due) in [
        (
            &[r#"{"a":1,"b":1,"c":"2026-01-01"}"#, r#"{"a":1.5,"b":9223372036854775808}"#][..],
            "a double, b decimal(38, 0), c text",
        ),
        (&[r#"{"a":"x"}"#, r#"{"a":1}"#, r#"{"a":2}"#], "a bigint"),
        (&[r#"{"a":null,"b":[],"c":{},"d":[{"e":true}]}"#], "a text, b text[], c text, d struct(e boolean)[]"),
        (
            &[r#"{"id":1,"ID":2,"id_2":3,"kafka_key":4,"":5}"#],
            "id bigint, ID_3 bigint, id_2 bigint, kafka_key_2 bigint, _2 bigint",
        ),
        (&["\u{feff}{\"a\":1}\r\n", r#"{"damaged":1"#], "a bigint"),
        (&["one", "2", r#"{"a":1}"#], "value text"),
        (&["\0\0\0\x01"], "value bytea"),
        (&[&wide], "m text"),
        (&[], ""),
    ] {
        assert_eq!(columns(values), due);
    }
    assert_eq!(columns(&[&deep]).matches("struct").count(), columns::DEPTH_MAX - 1);
}

#[test]
fn what_does_not_fit_is_null_and_the_rest_stays() {
    let layout = layout_of(&[r#"{"a":1,"b":{"c":["x"]},"any":{}}"#]);
    for (value, a, b, error) in [
        (r#"{"a":"x","b":{"c":["y"]}}"#, json!(null), json!({ "c": ["y"] }), "'a' is text, not a number"),
        (r#"{"b":{"c":[{"d":[1]},"y"]},"a":2}"#, json!(2), json!({ "c": [null, "y"] }), "'b.c' is an object, not text"),
        (r#"{"a":2,"new":1}"#, json!(2), json!(null), "'new' has no column"),
        (r#"{"a":2,"b":{"c":["y""#, json!(null), json!(null), "not JSON"),
        (r#"[{"a":2}]"#, json!(null), json!(null), "the value is a list, not an object"),
    ] {
        let (rows, _) = rows(&layout, &["a", "b", "kafka_error", "kafka_value"], &[value.as_bytes()]);
        assert_eq!((&rows[0]["a"], &rows[0]["b"]), (&a, &b), "{value}");
        assert!(rows[0]["kafka_error"].as_str().unwrap().contains(error), "{}", rows[0]);
        assert_eq!(rows[0]["kafka_value"], tools_common::base64::encode(value.as_bytes()));
    }
    let twice = br#"{"b":{"c":["1","2"]},"a":1,"b":{"c":["3"]},"a":4,"any":[1.10,{"x":null},[]]}"#;
    let due = json!({ "a": 4, "b": { "c": ["3"] }, "any": r#"[1.10,{"x":null},[]]"#, "kafka_error": null });
    assert_eq!(rows(&layout, &["a", "b", "any", "kafka_error"], &[twice]), (vec![due], vec![Pushed::Fits]));
}

#[test]
fn a_column_widens_until_it_holds_each_number() {
    let mut layout = layout_of(&[r#"{"a":[{"n":1}],"late":null}"#]);
    for (value, due) in [
        (r#"{"a":[{"n":9223372036854775808}]}"#, "decimal(38, 0)"),
        (r#"{"a":[{"n":0.5}]}"#, "double"),
        (r#"{"late":true}"#, "boolean"),
    ] {
        let [Pushed::Needs(widening)] = &rows(&layout, &["a", "late"], &[value.as_bytes()]).1[..] else {
            panic!("{value}")
        };
        layout = Arc::new(layout.widened(std::slice::from_ref(widening)));
        assert_eq!(rows(&layout, &["a", "late"], &[value.as_bytes()]).1, [Pushed::Fits]);
        assert!(layout.schema().fields().iter().any(|field| crate::sql::type_name(field.data_type()).contains(due)));
    }
    assert!(matches!(rows(&layout, &["a"], &[br#"{"a":[{"n":1e999}]}"#]).1[..], [Pushed::Misfit(_)]));
}

#[test]
fn a_decimal_is_exact_or_null() {
    for (text, due) in
        [("12.30", Some(1230)), ("-1e2", Some(-10_000)), ("0e99", Some(0)), ("0.001", None), ("1000", None)]
    {
        assert_eq!(numbers::decimal(Scalar::Number(text), 5, 2), due, "{text}");
    }
    assert_eq!(numbers::decimal(Scalar::Decimal { unscaled: &[0xff, 0x85], scale: 1 }, 5, 2), Some(-1230));
}

/// Whether the row of a JSON value has a `kafka_error`, and whether it keeps the original.
fn outcome(of: Type, value: &str) -> (bool, bool) {
    let layout = Arc::new(Layout::new(Values::Decoded(of)));
    let (rows, _) = rows(&layout, &["kafka_error", "kafka_value"], &[value.as_bytes(), b"null"]);
    assert!(rows[1]["kafka_value"].is_null(), "the next row is not affected");
    (!rows[0]["kafka_error"].is_null(), rows[0]["kafka_value"] == tools_common::base64::encode(value.as_bytes()))
}

#[test]
fn a_number_that_loses_digits_keeps_its_original_at_any_depth() {
    let (exact, limited, misfit) = ((false, false), (false, true), (true, true));
    let decimal = Type::Decimal { precision: 20, scale: 2 };
    for (of, expected, numbers) in [
        (&Type::Double, exact, "0 -0.0 0e-999 19.99 0.30000000000000004 1.500000000000000000000 12.5E+300 5e-324"),
        (&Type::Double, exact, "9007199254740992 100000000000000000000000 2.9802322387695312e-08"),
        (&Type::Double, misfit, "1.234567890123456789 90071992547409.93 0.10000000000000001 0.99999999999999999"),
        (&Type::Double, misfit, "9007199254740993 9007199254740993.0 9.007199254740993e15 18446744073709551617"),
        (&Type::Double, misfit, "1152921504606846976 1152921504606847000 1234567890123456789012345678901234567890"),
        (&Type::Double, misfit, "1e-400 -1e-99999999999999999999 3e-324 1.23456e-320 1e309"),
        (&Type::Float, exact, "0 0.5 -1024.25 16777216"),
        (&Type::Float, limited, "0.1 19.99 1e30 0.10000000149011612"),
        (&Type::Float, misfit, "16777217 0.123456789 1e-50 1e39"),
        (&decimal, exact, "90071992547409.93 1.500 15e-1"),
        (&decimal, misfit, "1.005 1e18 1e-400"),
        (&Type::Long, misfit, "1.5 9223372036854775808"),
        (&Type::Json, exact, "1.234567890123456789 1e-400"),
    ] {
        let inner = Type::List(Box::new(Type::Map(Box::new(of.clone()))));
        let nested = Type::Struct([("a".to_owned(), inner)].into_iter().collect());
        for number in numbers.split(' ') {
            assert_eq!(outcome(of.clone(), number), expected, "{number} as {of:?}");
            let value = format!(r#"{{"a":[{{"k":{number}}},{{"k":1}}]}}"#);
            assert_eq!(outcome(nested.clone(), &value), expected, "{value} as {of:?}");
        }
    }
}

#[test]
fn a_value_of_a_binary_format_that_loses_digits_keeps_its_original() {
    let timestamp = |nanos| Scalar::Timestamp { seconds: 1, nanos, is_local: false };
    let decimal = |unscaled| Scalar::Decimal { unscaled, scale: 2 };
    for (of, exact, inexact) in [
        (Type::Double, decimal(&[123]), decimal(&[123; 9])),
        (Type::Double, Scalar::Float(0.1), Scalar::UnsignedLong(u64::MAX)),
        (Type::Float, Scalar::Long(1 << 24), Scalar::Long((1 << 24) + 1)),
        (Type::Float, Scalar::Float(0.1), Scalar::Double(0.1)),
        (Type::Time, Scalar::Time(1000), Scalar::Time(1001)),
        (Type::Timestamp { is_local: false }, timestamp(1000), timestamp(1001)),
    ] {
        let mut builder = Builder::whole(&of);
        let keeps_original = [inexact, exact].map(|value| {
            builder.begin_row(usize::MAX);
            builder.scalar(value).unwrap();
            builder.end_row() != Pushed::Fits || builder.needs_original()
        });
        assert_eq!(keeps_original, [true, false], "{inexact:?} and {exact:?} as {of:?}");
    }
}

#[test]
fn a_small_record_cannot_stand_for_gigabytes_of_nulls() {
    let item = (0..200).map(|key| format!("\"k{key}\":1")).collect::<Vec<_>>().join(",");
    let layout = layout_of(&[&format!("{{\"a\":[{{{item}}}]}}")]);
    let many = format!("{{\"a\":[{}{{}}]}}", "{},".repeat(300_000));
    let (rows, pushed) = rows(&layout, &["a"], &[many.as_bytes()]);
    assert!(rows == [json!({ "a": null })] && matches!(&pushed[..], [Pushed::Misfit(why)] if why.contains("MiB")));
}

fn damaged() -> impl Strategy<Value = Vec<u8>> {
    const WHOLE: &str = r#"{"a":1,"b":[{"c":"x","d":[true,null]},{}],"e":{"f":{"g":2.5}},"m":{"k":[1],"l":[2],"k":[3]},"j":[{}],"a":2}"#;
    (0..WHOLE.len(), 0..12_usize, 0..WHOLE.len(), 0..12_usize).prop_map(|(at, cut, from, len)| {
        let (mut value, end) = (WHOLE.as_bytes().to_vec(), |at: usize, len| WHOLE.len().min(at + len));
        // Half of them stay JSON.
        let is_whole = cut % 2 == 0;
        let added = if is_whole { &b""[..] } else { &WHOLE.as_bytes()[from..end(from, len)] };
        value.splice(at..end(at, if is_whole { 0 } else { cut }), added.iter().copied());
        if is_whole && let Some(key) = value[at..].iter().position(u8::is_ascii_lowercase) {
            value[at + key] = b"abcdefgjklm"[len % 11];
        }
        value
    })
}

proptest! {
    #[test]
    fn a_row_depends_neither_on_its_neighbours_nor_on_the_other_columns(values in prop::collection::vec(damaged(), 1..8)) {
        let Values::Decoded(Type::Struct(mut fields)) =
            layout_of(&[r#"{"a":1,"b":[{"c":"x","d":[true]}],"e":{"f":{"g":2.5}},"j":{}}"#]).values.clone()
        else {
            unreachable!()
        };
        fields.insert("m".to_owned(), Type::Map(Box::new(Type::List(Box::new(Type::Long)))));
        let (layout, names) = (Arc::new(Layout::new(Values::Decoded(Type::Struct(fields)))), ["a", "b", "e", "j", "m"]);
        let values = values.iter().map(Vec::as_slice).collect::<Vec<_>>();
        let (together, _) = rows(&layout, &[&names[..], &["kafka_error"]].concat(), &values);
        prop_assert_eq!(together.len(), values.len());
        for (row, value) in together.iter().zip(&values) {
            for name in names {
                prop_assert_eq!(&row[name], &rows(&layout, &[name], &[value]).0[0][name]);
            }
            let parsed = serde_json::from_slice::<Value>(value);
            if row["kafka_error"].is_null() {
                prop_assert_eq!([&row["a"], &row["m"]], [&parsed.as_ref().unwrap()["a"], &parsed.as_ref().unwrap()["m"]]);
            } else if parsed.is_err() {
                prop_assert!(names.iter().all(|name| row[name].is_null()));
            }
        }
    }
}
