//! Decoding and encoding.

use super::*;
use crate::{Dialect, Full, Nested, PlainJson, Scalar, Sink};

const PRICE: &str = "{'type':'bytes','logicalType':'decimal','precision':4,'scale':2}";
const MILLIS: &str = "{'type':'long','logicalType':'timestamp-millis'}";
const INTS: &str = "{'type':'map','values':'int'}";
const DURATION: &str = "{'type':'fixed','name':'F','size':12,'logicalType':'duration'}";

#[test]
fn bytes_and_plain_json_stand_for_each_other() {
    let table: &[(&str, &[u8], &str)] = &[
        ("'long'", &[255, 255, 255, 255, 255, 255, 255, 255, 255, 1], "-9223372036854775808"),
        ("'float'", &[0, 0, 192, 63], "1.5"),
        ("{'type':'array','items':'boolean'}", &[4, 1, 0, 0], "[true,false]"),
        ("{'type':'enum','name':'E','symbols':['A','B']}", &[2], "'B'"),
        ("{'type':'int','logicalType':'date'}", &[1], "'1969-12-31'"),
        ("{'type':'int','logicalType':'time-millis'}", &[2], "'00:00:00.001'"),
        ("{'type':'long','logicalType':'time-micros'}", &[1], "-1"),
        (MILLIS, &[1], "'1969-12-31T23:59:59.999Z'"),
        ("{'type':'long','logicalType':'local-timestamp-nanos'}", &[2], "'1970-01-01T00:00:00.000000001'"),
        (PRICE, &[4, 4, 226], "12.50"),
        (PRICE, &[4, 39, 16], "'base64:JxA='"),
        (PRICE, &[6, 0xd7, 0x6d, 0xf8], "'base64:1234'"),
        ("{'type':'fixed','name':'F','size':3,'logicalType':'decimal','precision':5}", &[255, 255, 254], "-2"),
        ("{'type':'bytes','logicalType':'big-decimal'}", &[6, 2, 10, 6], "0.010"),
        (DURATION, &[1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0], "'P1M2DT0.003S'"),
        (
            "{'type':'fixed','name':'F','size':16,'logicalType':'uuid'}",
            &[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 255],
            "'00010203-0405-0607-0809-0a0b0c0d0eff'",
        ),
        ("['null','string','long']", &[4, 2], "1"),
        ("['int','long','string']", &[2, 2], "{'long':1}"),
        ("['int','long','string']", &[4, 0], "''"),
        ("['null','float']", &[2, 0, 0, 128, 127], "'Infinity'"),
        ("['string','float']", &[2, 0, 0, 128, 127], "{'float':'Infinity'}"),
        (&format!("['int',{INTS}]"), b"\x02\x02\x02a\x02\0", "{'a':1}"),
        (&format!("['int',{INTS}]"), b"\x02\x02\x06int\x02\0", "{'map':{'int':1}}"),
        (&format!("['null',{INTS}]"), b"\x02\x02\x06map\x02\0", "{'map':1}"),
        (&format!("[{},{}]", record("a.R", &[]), record("a.S", &[])), &[2], "{'a.S':{}}"),
    ];
    for (schema, bytes, plain) in table {
        assert_eq!(decode(&parse(schema), bytes), Ok(json(plain)));
        assert_eq!(encode(&parse(schema), plain).as_deref(), Ok(*bytes), "{plain}");
    }
}

#[test]
fn other_ways_to_write_a_value() {
    let defaults = ["a ['null','int'],'default':1", "b 'bytes','default':'AAAA'", "c ['float','long'],'default':1"];
    for (schema, written, plain) in [
        ("'int'", "1.20e2", "120"),
        (MILLIS, "1000", "'1970-01-01T00:00:01Z'"),
        (MILLIS, "'1970-01-01T01:00:00+01:00'", "'1970-01-01T00:00:00Z'"),
        (PRICE, "12.5", "12.50"),
        ("['bytes','string']", "'a b'", "{'string':'a b'}"),
        ("['null','string']", "{'string':'a'}", "'a'"),
        ("['float','int','long']", "4000000001", "{'long':4000000001}"),
        (&record("R", &defaults), "{}", "{'a':1,'b':'QUFBQQ==','c':{'float':1.0}}"),
    ] {
        let schema = parse(schema);
        assert_eq!(decode(&schema, &encode(&schema, written).unwrap()), Ok(json(plain)));
    }
}

#[test]
fn the_json_of_avro_has_one_reading_too() {
    let maps = format!("['null',{{'type':'map','values':{INTS}}}]");
    for (schema, written, plain) in [
        ("'bytes'", "'test'", Some("'dGVzdA=='")),
        ("'bytes'", "'ÿ'", Some("'/w=='")),
        ("{'type':'fixed','name':'F','size':4}", "'AAAA'", Some("'QUFBQQ=='")),
        (PRICE, "'2'", Some("0.50")),
        (PRICE, "'\\u0004â'", Some("12.50")),
        (&maps, "{'map':{}}", Some("{}")),
        (&maps, "null", Some("null")),
        (&maps, "{'a':{}}", None),
        ("{'type':'fixed','name':'F','size':3}", "'AAAA'", None),
        (PRICE, "'12.50'", None),
        (PRICE, "12.50", None),
    ] {
        let (schema, mut bytes) = (parse(schema), Vec::new());
        let encoded = schema.encode_from(Dialect::Avro, &[], &json(written), &mut bytes);
        assert_eq!(encoded.ok().map(|()| decode(&schema, &bytes).unwrap()), plain.map(json), "{written}");
    }
}

#[test]
fn plain_json_is_never_read_in_a_second_way() {
    let records = format!("[{},{}]", record("R", &["a 'int'"]), record("S", &["a 'long'"]));
    for (schema, value, helps) in [
        ("'bytes'", "'ÿ'", "--avro-json"),
        ("{'type':'fixed','name':'F','size':4}", "'AAAA'", "--avro-json"),
        (PRICE, "'2'", "--avro-json"),
        (PRICE, "'none'", "--avro-json"),
        (DURATION, "'AAAAAAAAAAAAAAAA'", "--avro-json"),
        (&format!("['null',{INTS}]"), "{'map':{'a':1}}", "--avro-json"),
        ("['int',{'type':'map','values':'string'}]", "{'int':'a'}", "expected a 32-bit integer"),
        (&format!("['int',{MILLIS}]"), "4000000001", "expected a 32-bit integer"),
        ("['bytes','string']", "'test'", "matches both bytes and string"),
        (&format!("['double',{PRICE}]"), "1.5", "matches both"),
        (&records, "{'a':1}", "matches both R and S"),
    ] {
        let found = encode(&parse(schema), value).unwrap_err();
        assert!(found.contains(helps), "{found}");
    }
}

#[test]
fn what_does_not_fit_is_refused_with_its_field() {
    let list = record("R", &["items {'type':'array','items':['null','R']}", "n 'int','default':0"]);
    for (schema, value, error) in [
        (&*list, "{'items':[null,{'items':[],'n':1.5}]}", "items[1].n: expected a 32-bit integer, found 1.5"),
        (&list, "{'items':[{'R':{}}]}", "items[0].items: it is missing, and has no default"),
        (&list, "{'items':[],'m':1}", "m: R has no such field"),
        (&list, "{'items':[1]}", "items[0]: expected one of the types [null, R], found 1"),
        (&record("R", &["f ['null','int']"]), "{}", "f: it is missing, and has no default. Write null"),
        (&record("R", &["f 'int','default':null"]), "{}", "f: it is missing, and its default in the schema is invalid"),
        (&record("R", &["f 'R','default':{}"]), "{}", "the value has more than 256 levels"),
        ("'int'", "2147483648", "expected a 32-bit integer"),
        ("'float'", "1e39", "expected a number in the range of a float"),
        ("'bytes'", "'€'", "expected bytes in base64"),
        (MILLIS, "'1970-01-01T00:00:00.0001Z'", "expected a time like '2024-01-31T13:45:00Z', with at most 3 digits"),
        (PRICE, "1.255", "expected a number with at most 2 digits before the point and 2 after it"),
        (PRICE, "100", "expected a number"),
        (PRICE, "'12,50'", "expected a number"),
        (DURATION, "'P1Y2M3DT4H5M'", "expected a duration"),
    ] {
        let found = encode(&parse(schema), value).unwrap_err();
        assert!(found.starts_with(&json(error)), "{found}");
    }
}

#[test]
fn bytes_that_are_no_value_are_refused() {
    let nulls = "{'type':'array','items':'null'}";
    let table: &[(&str, &[u8], &str)] = &[
        (&record("R", &["f 'string'"]), &[4, 97], "f: the record ends before the value does, after 1 of 2 bytes"),
        ("'int'", &[0, 0], "the value ends before the record does"),
        ("'int'", &[128, 128, 128, 128, 16], "an int has more than 32 bits"),
        ("'long'", &[255; 11], "a number has more than 64 bits"),
        ("'string'", &[2, 255], "a string is not UTF-8"),
        ("'bytes'", &[1], "a length is negative"),
        ("'boolean'", &[2], "a boolean is neither"),
        ("['null']", &[1], "the union has no such branch"),
        (nulls, &[128, 128, 128, 128, 128, 128, 128, 128, 32, 0], "the decoded value has more than 64 MiB"),
        (&record("R", &["f 'R'"]), &[], "the value has more than 256 levels"),
    ];
    for (schema, bytes, error) in table {
        let found = decode(&parse(schema), bytes).unwrap_err();
        assert!(found.starts_with(error), "{found}");
    }
}

/// Wants only the fields with this name.
pub(super) struct Only<'a>(pub(super) &'a str, pub(super) PlainJson<'a>);

impl Sink for Only<'_> {
    fn scalar(&mut self, value: Scalar<'_>) -> Result<(), Full> {
        self.1.scalar(value)
    }

    fn begin(&mut self, nested: Nested) -> Result<(), Full> {
        self.1.begin(nested)
    }

    fn field(&mut self, name: &str) -> Result<bool, Full> {
        if name == self.0 { self.1.field(name) } else { Ok(false) }
    }

    fn end(&mut self, nested: Nested) -> Result<(), Full> {
        self.1.end(nested)
    }
}

#[test]
fn blocks_with_a_size_are_read_and_skipped() {
    let schema = parse(&record("R", &[&format!("m {INTS}"), "n 'int'"]));
    let bytes = b"\x01\x06\x02a\x02\x02\x02b\x04\0\x06";
    assert_eq!(decode(&schema, bytes), Ok(json("{'m':{'a':1,'b':2},'n':3}")));
    let mut text = String::new();
    schema.decode(&[], bytes, &mut Only("n", PlainJson::new(&mut text))).unwrap();
    assert_eq!(text, json("{'n':3}"));
}
