//! Reads what the csv crate writes, in every dialect that `produce --input csv` detects.

use std::io::BufReader;

use csv::{QuoteStyle, Terminator, WriterBuilder};
use milena_tools::produce::{CsvOptions, CsvRows};
use proptest::{prelude::*, sample::select, test_runner::RngSeed};
use serde_json::{Value, json};

fn read(input: &[u8], capacity: usize) -> Vec<Value> {
    let mut rows = CsvRows::new(BufReader::with_capacity(capacity, input), CsvOptions::default()).unwrap();
    let lines = std::iter::from_fn(|| rows.next_line().unwrap()).filter(|line| !line.is_empty());
    let value = |line: Vec<u8>| serde_json::from_slice::<Value>(&line).unwrap()["value"].as_str().unwrap().parse();
    let values = lines.map(|line| value(line).unwrap()).collect();
    assert_eq!(rows.take_warnings(), [""; 0]);
    values
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn written_rows_are_read_back(
        // The long cells exceed the parser's output buffer.
        rows in prop::collection::vec([r#"[a1é😀 ,;\t|"'\\#\r\n]{0,5}|(é"){400}"#; 3], 0..5),
        delimiter in select(&b",;\t"[..]),
        terminator in select(vec![Terminator::CRLF, Terminator::Any(b'\n'), Terminator::Any(b'\r')]),
        quotes in select(vec![QuoteStyle::Necessary, QuoteStyle::Always, QuoteStyle::NonNumeric]),
        has_final_newline: bool,
        capacity in 1..20_usize,
    ) {
        // Blank rows are skipped by design.
        let rows = rows.into_iter().filter(|row| !row.concat().trim().is_empty()).collect::<Vec<_>>();
        let mut builder = WriterBuilder::new();
        let mut writer = builder.delimiter(delimiter).terminator(terminator).quote_style(quotes).from_writer(vec![]);
        writer.write_record(["id", "a \"b\",;\nc", "é"]).unwrap();
        rows.iter().try_for_each(|row| writer.write_record(row)).unwrap();
        let mut input = writer.into_inner().unwrap();
        while !has_final_newline && input.pop_if(|last| matches!(last, b'\r' | b'\n')).is_some() {}

        let expected = rows.iter().map(|[a, b, c]| json!({ "id": a, "a \"b\",;\nc": b, "é": c }));
        prop_assert_eq!(read(&input, capacity), expected.collect::<Vec<_>>(), "{}", input.escape_ascii());
    }
}
