//! Schemas that protoc rejects, but that Confluent's registry accepts and may therefore have stored.

use super::{
    parse, parse_with, proto3,
    texts::{base64, descriptor},
};
use crate::{Schema, protobuf::descriptor::Type};

/// Returns the stored text, after checking that storing it again changes nothing.
#[track_caller]
fn stored(schema: &Schema) -> String {
    let again = parse(schema.text());
    assert_eq!((again.text(), again.serialized()), (schema.text(), schema.serialized()));
    assert_eq!(parse(&schema.normalized()).normalized(), schema.normalized());
    schema.text().to_owned()
}

fn decoded(schema: &Schema, bytes: &[u8]) -> String {
    let mut json = String::new();
    schema.decode_to_json(&[0], bytes, &mut json).unwrap();
    json
}

#[test]
fn every_spelling_of_a_declared_option_is_the_same_schema() {
    let with = |options: &str| {
        stored(&proto3(&format!(
            "package io.confluent.demo; import 'confluent/meta.proto'; message M {{ string a = 1 [{options}]; }}"
        )))
    };
    let expected = with("(.confluent.field_meta) = {doc: 'd' tags: 'A' tags: 'B'}");
    for options in [
        "(confluent.field_meta) = {doc: 'd', tags: ['A', 'B',],}",
        "(confluent.field_meta).tags = ['A', 'B'], (confluent.field_meta).doc = 'd'",
        "(confluent.field_meta).tags = 'A', ( confluent . field_meta ) = {tags: ['\\x42']; doc: '' \"\\d\"}",
    ] {
        assert_eq!(with(options), expected, "{options}");
    }
}

#[test]
fn unresolved_options_stay_in_the_text_but_not_in_the_descriptor() {
    let file = |option: &str| {
        let (statement, list) = match option {
            "" => Default::default(),
            _ => (format!("option {option};"), format!("[{option}]")),
        };
        parse(&format!(
            "{statement} message M {{ {statement} oneof o {{ {statement} int32 a = 1 {list}; }} extensions 9 {list}; }}
             enum E {{ {statement} A = 0 {list}; }} extend M {{ optional E e = 9 {list}; }}
             service S {{ {statement} rpc Get (M) returns (M) {{ {statement} }}; }}"
        ))
    };
    for (written, printed) in [
        ("(my_option)=true", "(my_option) = true"),
        ("unknown = - inf", "unknown = -inf"),
        ("deprecated = 'yes'", "deprecated = \"yes\""),
        ("(e) = B", "(e) = B"),
        ("(a.b).(c).d = [1e+3, x.Y, []]", "(a.b).(c).d = [1e+3, x.Y, []]"),
        ("(r) = {a: 1 b <[x.y]: '\\377'> a: [2]; c {}}", "(r) = {a: [1, 2], b: {[x.y]: \"\\377\"}, c: {}}"),
        // Java's serializer prints a file with an edition as proto2, where Python rejects features.
        ("features = {\n  enum_type: CLOSED\n}", "features = {enum_type: CLOSED}"),
    ] {
        let schema = file(written);
        assert_eq!(stored(&schema).matches(printed).count(), 10, "{}", schema.text());
        assert_eq!(schema.serialized(), file("").serialized(), "{written}");
        assert_eq!(decoded(&schema, b"\x08\x07"), r#"{"a":7}"#);
    }
    let [one, other] = ["(a) = 1, (b) = 2", "(b) = 2, (a) = 1"]
        .map(|options| proto3(&format!("message M {{ bool a = 1 [{options}]; }}")));
    assert!(one.text() != other.text() && one.normalized() == other.normalized());
}

#[test]
fn malformed_options_are_rejected() {
    for option in ["a", "a =", "= 1", "a b = 1", "a = {b}", "a = {b: 1", "a = [1 2]", "a = '\\x'", "a = {[b/ /c]: 1}"] {
        for text in [format!("option {option};"), format!("enum E {{ A = 0 [{option}]; }}")] {
            assert!(parse_with(&text, &[]).is_err_and(|error| error.place.is_some()), "{text}");
        }
    }
    let error = parse_with("option (a) = {\n b: 1 }; message M { optional N n = 1; }", &[]).unwrap_err();
    assert_eq!(error.place, Some((2, 31)), "{error}");
}

#[test]
fn lenient_syntax_is_the_same_as_its_standard_form() {
    for (lenient, standard) in [
        ("extensions 5, 1000 [verification=UNVERIFIED];", "extensions 5, 1000 to 1000 [verification=UNVERIFIED];"),
        ("reserved 1, 'a', 'b', 3 to 4;", "reserved 1, 3 to 4; reserved 'a', 'b';"),
        ("optional bytes a = 1 [default = abc];", "optional bytes a = 1 [default = 'abc'];"),
        ("optional int32 a = 1 [default = '-3'];", "optional int32 a = 1 [default = -3];"),
    ] {
        let [lenient, standard] = [lenient, standard].map(|body| stored(&parse(&format!("message M {{ {body} }}"))));
        assert_eq!(lenient, standard);
    }
    assert!(stored(&proto3("message M { int32 a = 1 [default = 3]; }")).contains("[default = 3]"));
    let set = "message M { option message_set_wire_format = true; extensions 4 to max; }";
    assert_eq!(descriptor(set).messages[0].extension_ranges[0].end, Some(i32::MAX));
}

#[test]
fn an_import_needs_a_reference_only_for_its_types() {
    let text = "import 'rules.proto'; import public 'google/type/date.proto'; option (rules.on) = true;";
    assert!(stored(&parse(text)).contains("import \"rules.proto\";"));
    let file = descriptor(text);
    assert_eq!((file.imports, file.public_imports), (vec!["google/type/date.proto".to_owned()], vec![0]));
    let other = parse("message A {}");
    parse_with("import '../a.proto'; message M { optional A a = 1; }", &[("../a.proto", &other)]).unwrap();
}

#[test]
fn types_are_found_in_outer_scopes_and_without_their_import() {
    let message = "message M { confluent.type.Decimal a = 1; map<bool, google.protobuf.Timestamp> b = 2; }";
    let imports = "import 'confluent/type/decimal.proto'; import 'google/protobuf/timestamp.proto';";
    let [without, with] = ["", imports].map(|head| stored(&proto3(&format!("package io.confluent; {head} {message}"))));
    assert_eq!(without, with);

    let inner = parse_with("import 'a';", &[("a", &parse("message A {}"))]).unwrap();
    let outer = parse_with("import 'b'; message M { optional A a = 1; }", &[("b", &inner)]).unwrap();
    assert!(outer.text().contains("import \"a\";"), "{}", outer.text());
}

#[test]
fn searching_many_imports_for_a_type_stays_within_the_budget() {
    let messages: String = (0..200).map(|n| format!("message M{n} {{}}")).collect();
    let large = parse(&format!("package {}; {messages}", "p".repeat(1000)));
    let names: Vec<_> = (0..2000).map(|n| n.to_string()).collect();
    let references: Vec<_> = names.iter().map(|name| (&**name, &large)).collect();
    let imports: String = names.iter().map(|name| format!("import '{name}';")).collect();
    let limits = budget::Limits { total: 64 << 20, request: 64 << 20, cache: 0, headroom: 0 };
    for head in ["", &imports] {
        let text = format!("{head} message M {{ optional Unknown a = 1; }}");
        let error = budget::Budget::new(limits).account().enter(|| parse_with(&text, &references)).unwrap_err();
        assert!(error.why.contains("MiB of memory"), "{error}");
    }
}

#[test]
fn conflicts_that_do_not_affect_records_only_fail_validation() {
    for body in [
        "message M { reserved 1; E e = 1; } enum E { A = 0; B = 1; }",
        "message M { E e = 1; } enum E { A = 0; B = 1; C = 1; }",
        "message M { E e = 1; } enum E { B = 1; }",
        "message M { E e = 1; } enum F { B = 0; } enum E { A = 0; B = 1; reserved 1; }",
    ] {
        let schema = proto3(body);
        stored(&schema);
        assert_eq!(decoded(&schema, b"\x08\x01"), r#"{"e":"B"}"#);
        assert!(schema.validate().is_err_and(|error| error.place.is_some()), "{body}");
        let importer = parse_with("import 'm'; message N { optional M m = 1; }", &[("m", &schema)]).unwrap();
        assert_eq!(importer.validate(), Ok(()));
    }
    assert!(parse_with("message M { optional bool a = 1; optional bool b = 1; }", &[]).is_err());
}

#[test]
fn a_file_may_declare_features_of_a_later_protobuf() {
    let text =
        "import 'google/protobuf/descriptor.proto'; extend google.protobuf.FeatureSet { optional bool a = 1002; }";
    assert_eq!(parse(text).validate(), Ok(()));
}

#[test]
fn a_file_with_an_edition_is_read_as_proto2() {
    let mut file = descriptor("message M { optional M a = 1; }");
    file.syntax = "editions".to_owned();
    // features { message_encoding: DELIMITED }
    file.messages[0].fields[0].options = Some(b"\xaa\x01\x02\x28\x02".to_vec());
    let of_field = parse(&base64(&file));
    let of_file = parse("option features.message_encoding = DELIMITED; message M { optional M a = 1; }");
    for schema in [of_field, of_file] {
        assert_eq!(descriptor(&stored(&schema)).messages[0].fields[0].kind(), Type::Group);
        assert_eq!(decoded(&schema, b"\x0b\x0c"), r#"{"a":{"a":null}}"#);
    }
}

#[test]
fn a_descriptor_keeps_its_implicit_presence_when_it_is_stored() {
    let mut file = descriptor("message M { optional int32 a = 1; optional int32 b = 2; }");
    file.syntax = "editions".to_owned();
    // features { field_presence: IMPLICIT }, and then EXPLICIT
    file.options = Some(b"\x92\x03\x02\x08\x02".to_vec());
    file.messages[0].fields[1].options = Some(b"\xaa\x01\x02\x08\x01".to_vec());
    let schema = parse(&base64(&file));
    for schema in [parse(&stored(&schema)), schema] {
        assert_eq!(decoded(&schema, b""), r#"{"a":0,"b":null}"#);
    }
}
