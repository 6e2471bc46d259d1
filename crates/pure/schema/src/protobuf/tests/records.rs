//! Decoding, encoding and shapes.

use std::sync::LazyLock;

use proptest::prelude::*;

use super::{parse, proto3};
use crate::{Field, Full, Nested, Scalar, Schema, Shape, Sink, Undecodable, VALUE_DEPTH_MAX};

const IMPORTS: &str = "import 'google/protobuf/timestamp.proto'; import 'google/protobuf/duration.proto';
    import 'google/protobuf/wrappers.proto'; import 'google/protobuf/struct.proto'; import 'google/protobuf/any.proto';
    import 'google/protobuf/field_mask.proto'; import 'google/type/date.proto'; import 'google/type/timeofday.proto';
    import 'confluent/types/decimal.proto';";

/// A message `M` with these fields. `*` stands for `google.protobuf.`.
fn with(fields: &str) -> Schema {
    let imports = if fields.contains(['*', '.']) { IMPORTS } else { "" };
    let others = "message P { int32 x = 1; int32 y = 2; } enum E { A = 0; B = 1; }";
    proto3(&format!("{imports} message M {{ {} }} {others}", fields.replace('*', "google.protobuf.")))
}

fn decode(schema: &Schema, bytes: &[u8]) -> Result<String, Undecodable> {
    let mut json = String::new();
    schema.decode_to_json(&[0], bytes, &mut json).map(|()| json)
}

fn encode(schema: &Schema, json: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    schema.encode(&[0], json, &mut bytes).map(|()| bytes).map_err(|unfit| unfit.to_string())
}

#[test]
fn values_have_these_bytes_and_this_json() {
    let table: &[(&str, &[u8], &str)] = &[
        ("int32", b"", "0"),
        ("optional int32", b"", "null"),
        ("optional int32", b"\x08\0", "0"),
        ("int32", b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", "-1"),
        ("uint64", b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", "18446744073709551615"),
        ("sint32", b"\x08\xff\xff\xff\xff\x0f", "-2147483648"),
        ("sfixed32", b"\x0d\xfe\xff\xff\xff", "-2"),
        ("float", b"\x0d\0\0\0\x80", "-0.0"),
        ("double", b"\x09\0\0\0\0\0\0\xf0\x7f", r#""Infinity""#),
        ("bytes", b"\x0a\x02\xff\0", r#""/wA=""#),
        ("repeated E", b"\x0a\x03\x01\0\x07", r#"["B","A",7]"#),
        ("repeated P", b"\x0a\0\x0a\x02\x10\x05", r#"[{"x":0,"y":0},{"x":0,"y":5}]"#),
        ("map<bool, string>", b"\x0a\x05\x08\x01\x12\x01a", r#"{"true":"a"}"#),
        ("*Timestamp", b"\x0a\x05\x08\x3c\x10\xe8\x07", r#""1970-01-01T00:01:00.000001Z""#),
        ("*Duration", b"\x0a\x03\x08\xe8\x07", r#""1000s""#),
        ("*Duration", b"\x0a\x0b\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", r#""-0.000000001s""#),
        ("*BoolValue", b"\x0a\0", "false"),
        ("*FieldMask", b"\x0a\x08\x0a\x03a_b\x0a\x01c", r#""aB,c""#),
        ("*FieldMask", b"\x0a\x03\x0a\x01A", r#"{"paths":["A"]}"#),
        ("*Struct", b"\x0a\x0d\x0a\x0b\x0a\x01k\x12\x06\x32\x04\x0a\x02\x08\0", r#"{"k":[null]}"#),
        ("google.type.Date", b"\x0a\x07\x08\xe8\x0f\x10\x02\x18\x1d", r#""2024-02-29""#),
        ("google.type.Date", b"\x0a\x04\x10\x02\x18\x1d", r#"{"year":0,"month":2,"day":29}"#),
        ("google.type.TimeOfDay", b"\x0a\x04\x08\x17\x18\x05", r#""23:00:05""#),
        ("confluent.type.Decimal", b"\x0a\x07\x0a\x01\x92\x10\x03\x18\x02", "-1.10"),
    ];
    for (kind, bytes, value) in table {
        let (schema, json) = (with(&format!("{kind} a = 1;")), format!(r#"{{"a":{value}}}"#));
        assert_eq!(decode(&schema, bytes).unwrap(), json, "{kind}");
        assert_eq!(encode(&schema, &json).unwrap(), *bytes, "{kind}");
    }
}

#[test]
fn fields_may_come_in_any_order_and_any_number_of_times() {
    let one_of = "oneof o { P a = 1; bool b = 2; }";
    let table: &[(&str, &[u8], &str)] = &[
        ("int32 b = 2; int32 a = 1;", b"\x08\x01\x10\x02\x08\x03", r#"{"b":2,"a":3}"#),
        ("int32 a = 1;", b"\x08\x01\x0a\0\x13\x1b\x08\x05\x1c\x14", r#"{"a":1}"#),
        ("repeated int32 a = 1;", b"\x08\x01\x0a\x02\x02\x03\x08\x04", r#"{"a":[1,2,3,4]}"#),
        ("P a = 1;", b"\x0a\x02\x08\x01\x0a\x02\x10\x02", r#"{"a":{"x":1,"y":2}}"#),
        (one_of, b"", "{}"),
        (one_of, b"\x0a\0\x10\0", r#"{"b":false}"#),
        (one_of, b"\x0a\x02\x08\x01\x10\x01\x0a\x02\x10\x02", r#"{"a":{"x":0,"y":2}}"#),
        ("map<int32, E> a = 1;", b"\x0a\0\x0a\x02\x08\x05\x0a\x04\x10\x01\x08\0", r#"{"a":{"5":"A","0":"B"}}"#),
    ];
    for (fields, bytes, json) in table {
        assert_eq!(decode(&with(fields), bytes).unwrap(), *json, "{fields}");
    }
}

#[test]
fn proto2_has_groups_and_required_fields() {
    let schema = parse("message M { repeated group G = 1 { required int32 a = 2; repeated bool b = 3; } }");
    let (json, bytes) = (r#"{"g":[{"a":0,"b":[true]}]}"#, b"\x0b\x10\0\x18\x01\x0c");
    assert_eq!((decode(&schema, bytes).unwrap(), encode(&schema, json).unwrap()), (json.to_owned(), bytes.to_vec()));
    assert_eq!(encode(&schema, r#"{"g":[{}]}"#).unwrap_err(), "g[0].a: it is required, and missing");
    assert_eq!(decode(&schema, b"\x0b\x0c").unwrap_err().to_string(), "M.G.a: it is required, and missing");
    assert!(decode(&schema, b"\x0b\x10\0\x14").is_err());
}

#[test]
fn a_field_that_can_hold_null_is_left_out_if_it_is_absent() {
    for (fields, set) in [("*Value a = 1;", &b"\x0a\x02\x08\0"[..]), ("optional *NullValue a = 1;", b"\x08\0")] {
        for (bytes, json) in [(&b""[..], "{}"), (set, r#"{"a":null}"#)] {
            assert_eq!(decode(&with(fields), bytes).unwrap(), json, "{fields}");
            assert_eq!(encode(&with(fields), json).unwrap(), bytes, "{fields}");
        }
    }
}

#[test]
fn a_json_name_of_two_fields_is_refused() {
    let schema = parse("message M { optional int32 a_b = 1; optional int32 a__b = 2; }");
    assert_eq!(encode(&schema, r#"{"aB":1}"#).unwrap_err(), "aB: M has no such field");
}

#[test]
fn the_json_of_protobuf_is_taken_too() {
    let schema = with("int64 unit_price = 1; E e = 2 [json_name = 'kind']; *Any any = 3; repeated float f = 4;");
    let own = r#"{"unitPrice":"1e3","kind":1,"any":{"@type":"t/P","y":2},"f":["1.5"]}"#;
    let plain = r#"{"unit_price":1000,"e":"B","any":{"type_url":"t/P","value":"EAI="},"f":[1.5]}"#;
    assert_eq!(decode(&schema, &encode(&schema, own).unwrap()).unwrap(), plain);
}

#[test]
fn what_does_not_fit_is_named() {
    let schema = with("repeated P ps = 1; oneof o { bool a = 2; E b = 3; } float a_b = 4; map<uint32, bool> m = 5;");
    for (json, expected) in [
        ("[]", "expected an object, found an array"),
        (r#"{"ps":[{},{"z":1}]}"#, "ps[1].z: P has no such field"),
        (r#"{"ps":[{"x":2147483648}]}"#, "ps[0].x: expected an integer from -2147483648 to 2147483647"),
        (r#"{"ps":[{"x":1.5}]}"#, "ps[0].x: expected an integer"),
        (r#"{"ps":[null]}"#, "ps[0]: expected an object, found null"),
        (r#"{"a":true,"b":"A"}"#, "b: a is also set, but the oneof o allows only one field"),
        (r#"{"a":null,"b":"C"}"#, r#"b: expected one of A, B, found "C""#),
        (r#"{"a_b":1e39}"#, "a_b: expected a number that fits a float"),
        (r#"{"a_b":1,"aB":1}"#, "aB: it is the same field as a_b"),
        (r#"{"m":{"-1":true}}"#, "m.-1: expected an integer from 0"),
    ] {
        let error = encode(&schema, json).unwrap_err();
        assert!(error.starts_with(expected), "{json}: {error}");
    }
}

#[test]
fn values_nest_up_to_the_limit() {
    for fields in ["M a = 1;", "*Value a = 1;"] {
        let (schema, json) = (with(fields), |depth| r#"{"a":"#.repeat(depth) + "null" + &"}".repeat(depth));
        let bytes = encode(&schema, &json(VALUE_DEPTH_MAX)).unwrap();
        assert_eq!(decode(&schema, &bytes).unwrap(), json(VALUE_DEPTH_MAX));
        assert!(encode(&schema, &json(VALUE_DEPTH_MAX + 1)).unwrap_err().ends_with("levels"));
    }
    let groups = [[0x0b; VALUE_DEPTH_MAX], [0x0c; VALUE_DEPTH_MAX]].concat();
    let schema = parse("message M { optional group G = 1 { optional M m = 2; } }");
    assert!(decode(&schema, &groups).is_ok() && decode(&schema, &[0x0b; 100_000]).is_err());
    let deep = (0..VALUE_DEPTH_MAX).fold(Vec::new(), |inner, _| {
        [&[0x0a, inner.len() as u8 | 0x80, (inner.len() >> 7) as u8], &inner[..]].concat()
    });
    assert_eq!(decode(&with("M a = 1;"), &deep), Err(Undecodable::TooDeep));
}

#[test]
fn a_field_that_the_sink_does_not_want_is_not_read() {
    struct OnlyB(Vec<String>);
    impl Sink for OnlyB {
        fn scalar(&mut self, value: Scalar<'_>) -> Result<(), Full> {
            self.0.push(format!("{value:?}"));
            Ok(())
        }
        fn begin(&mut self, _: Nested) -> Result<(), Full> {
            Ok(())
        }
        fn field(&mut self, name: &str) -> Result<bool, Full> {
            Ok(name == "b")
        }
        fn end(&mut self, _: Nested) -> Result<(), Full> {
            Ok(())
        }
    }
    let (schema, bytes, mut sink) = (with("string a = 1; uint32 b = 2;"), b"\x0a\x01\xff\x10\x07", OnlyB(Vec::new()));
    schema.decode(&[0], bytes, &mut sink).unwrap();
    assert_eq!(sink.0, ["Long(7)"]);
    assert_eq!(decode(&schema, bytes).unwrap_err().to_string(), "M.a: the string is not UTF-8");
    assert_eq!(schema.decode(&[9], bytes, &mut sink), Err(Undecodable::NoMessage));
}

#[test]
fn shapes_are_those_of_the_events() {
    let schema = proto3(&format!(
        "{IMPORTS} import 'confluent/meta.proto'; message M {{ M a = 1; map<int32, google.protobuf.UInt32Value> b = 2;
        repeated google.protobuf.Timestamp c = 3; confluent.type.Decimal d = 4 [(confluent.field_meta) = {{
        params: [{{ key: 'precision', value: '9' }}, {{ key: 'scale', value: '2' }}] }}]; }}"
    ));
    let field =
        |name, number, shape, is_optional| Field { number: Some(number), ..Field::new(name, shape, is_optional) };
    let fields = vec![
        field("a", 1, Shape::Any, true),
        field("b", 2, Shape::Map(Box::new(Shape::Long)), false),
        field("c", 3, Shape::List(Box::new(Shape::Timestamp { is_local: false })), false),
        field("d", 4, Shape::Decimal { precision: 9, scale: 2 }, true),
    ];
    assert_eq!(schema.shape(&[0]), Some(Shape::Record(fields)));
    assert!(decode(&schema, &encode(&schema, r#"{"d":5}"#).unwrap()).unwrap().ends_with(r#""d":5.00}"#));
}

static ALL: LazyLock<Schema> = LazyLock::new(|| {
    with(
        "M m = 1; repeated sint64 s = 2; map<uint32, E> e = 3; oneof o { string t = 4; P p = 5; } *Timestamp at = 6;
        *Duration d = 7; *Value v = 8; confluent.type.Decimal n = 9; google.type.Date day = 10; *FieldMask f = 11;
        google.type.TimeOfDay time = 12; optional bytes b = 13; *Int32Value w = 14;",
    )
});

/// Mostly well-formed fields with small numbers, so that they meet those of the schema.
fn any_record() -> impl Strategy<Value = Vec<u8>> {
    let number = (1..4_u8, any::<i64>(), 0..64).prop_map(|(number, bits, shift)| {
        let mut out = vec![number << 3];
        prost::encoding::encode_varint((bits >> shift) as u64, &mut out);
        out
    });
    prop_oneof![20 => number, 1 => any::<[u8; 2]>().prop_map(Vec::from)].prop_recursive(3, 30, 4, |inner| {
        let sized = (prop_oneof![1..3_u32, 1..15_u32], inner.clone()).prop_map(|(number, bytes)| {
            let mut out = Vec::new();
            prost::encoding::bytes::encode(number, &bytes, &mut out);
            out
        });
        prop::collection::vec(prop_oneof![3 => sized, 1 => inner], 0..4).prop_map(|fields| fields.concat())
    })
}

proptest! {
    #[test]
    fn whatever_is_decoded_is_encoded_to_the_same_value(bytes in any_record()) {
        if let Ok(json) = decode(&ALL, &bytes) {
            prop_assert_eq!(decode(&ALL, &encode(&ALL, &json).unwrap()).unwrap(), json);
        }
    }

    #[test]
    fn no_bytes_panic(bytes: Vec<u8>) {
        _ = decode(&ALL, &bytes);
    }
}

#[test]
fn features_decide_which_fields_have_presence() {
    let fields = "optional int32 a = 1; optional string b = 2 [features.field_presence = EXPLICIT];
        optional M c = 3; optional M d = 4 [features.message_encoding = DELIMITED]; oneof o { bool e = 5; }
        optional bool f = 6 [features = {utf8_validation: NONE, field_presence: IMPLICIT}];";
    let [implicit, explicit] = ["option features.field_presence = IMPLICIT;", ""]
        .map(|file| parse(&format!("{file} message M {{ {fields} }}")));
    assert_eq!(decode(&implicit, b"").unwrap(), r#"{"a":0,"b":null,"c":null,"d":null,"f":false}"#);
    assert_eq!(decode(&explicit, b"").unwrap(), r#"{"a":null,"b":null,"c":null,"d":null,"f":false}"#);
    let zeros = r#"{"a":0,"b":"","e":false,"f":false}"#;
    assert_eq!(encode(&implicit, zeros).unwrap(), b"\x12\x00\x28\x00");
    assert_eq!(encode(&explicit, zeros).unwrap(), b"\x08\x00\x12\x00\x28\x00");
}

#[test]
fn a_field_that_a_feature_requires_is_always_written_but_may_be_missing() {
    let schema = parse("message M { optional int32 a = 1 [features.field_presence = LEGACY_REQUIRED]; }");
    assert!(encode(&schema, "{}").unwrap_err().contains("required"));
    assert_eq!(encode(&schema, r#"{"a":0}"#).unwrap(), b"\x08\x00");
    assert_eq!(decode(&schema, b"").unwrap(), r#"{"a":null}"#);
}

#[test]
fn features_decide_which_fields_are_packed() {
    let schema = parse(
        "option features.repeated_field_encoding = PACKED;
         message M { repeated int32 a = 1; repeated int32 b = 2 [features.repeated_field_encoding = EXPANDED]; }",
    );
    assert_eq!(encode(&schema, r#"{"a":[1,2],"b":[1,2]}"#).unwrap(), b"\x0a\x02\x01\x02\x10\x01\x10\x02");
}
