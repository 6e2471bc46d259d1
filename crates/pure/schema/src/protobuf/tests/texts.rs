//! Parsing, linking and printing.

use std::sync::LazyLock;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use proptest::prelude::*;
use prost::Message as _;

use super::{parse, parse_with, proto3};
use crate::{
    Format,
    protobuf::{builtin, descriptor::File, source::DEPTH_MAX},
};

const PROTO3: &str = r#"syntax = "proto3";
package shop.v1;

import "google/protobuf/timestamp.proto";
import public "confluent/meta.proto";

option java_package = "a\"b\\é\001";

message Order {
  reserved 9, 20 to max;
  reserved "old";

  option deprecated = true;

  string id = 1 [(confluent.field_meta) = {
    params: [
      {
        key: "aa",
        value: "1"
      },
      {
        key: "b",
        value: "2"
      }
    ],
    tags: [
      "PII"
    ]
  }];

  oneof payment {
    string card = 2;
    Line voucher = 3;
  }

  optional int64 cents = 4 [
    json_name = "price",
    deprecated = true
  ];

  message Line {}

  map<string, Line> lines = 5;
  google.protobuf.Timestamp at = 6;
  string ID = 7;

  message Note {
    repeated State states = 1 [packed = false];
  }
  enum State {
    option allow_alias = true;

    NEW = 0;
    OPEN = 0 [deprecated = true];
  }
}

service Orders {
  rpc Watch (Order) returns (stream Order.Note);
  rpc Get (Order) returns (Order) {
    option idempotency_level = NO_SIDE_EFFECTS;
  }
}
"#;

const PROTO2: &str = r#"syntax = "proto2";

import weak "google/protobuf/empty.proto";

message Crate {
  required float kilos = 1 [default = -inf];
  optional double litres = 2 [default = 1e30];
  optional bytes seal = 3 [default = "\000a\377"];
  optional Size size = 4 [default = BIG];
  repeated group Slot = 5 {
    optional string label = 1 [default = "it's\n"];
  }

  extensions 100 to 199;

  message Lid {}
}
enum Size {
  reserved -5 to -2;

  SMALL = -1;
  BIG = 1;
}
"#;

const GROUPS_IN_EXTENSIONS: &str = r#"syntax = "proto2";

message Base {
  extensions 1 to max;
}

extend Base {
  optional int32 first = 1;
  optional group Second = 2 {}
}

message Last {}
"#;

const TEXTS: [&str; 3] = [PROTO3, PROTO2, GROUPS_IN_EXTENSIONS];

pub(super) fn descriptor(text: &str) -> File {
    File::decode(&*STANDARD.decode(parse(text).serialized().unwrap()).unwrap()).unwrap()
}

pub(super) fn base64(file: &File) -> String {
    STANDARD.encode(file.encode_to_vec())
}

#[test]
fn everything_survives_in_all_three_forms() {
    for text in TEXTS {
        let schema = parse(text);
        assert_eq!(schema.text(), text);
        let from_descriptor = parse(&schema.serialized().unwrap());
        assert_eq!((from_descriptor.text(), from_descriptor.serialized()), (text, schema.serialized()));
        assert_eq!(parse(&schema.normalized()).normalized(), schema.normalized());
    }
}

#[test]
fn comments_spaces_and_the_spelling_of_names_do_not_count() {
    let plain = "syntax = \"proto3\";\npackage a;\n\nmessage M {\n  M m = 1;\n}\n";
    let text = "\u{feff}// é {\r\nsyntax='proto3';/* /* \" */package a;\r\nmessage M{ . /**/ a.M m=1;}// end";
    assert_eq!(parse(text).text(), plain);
    let with = |a, b| proto3(&format!("import 'google/type/{a}.proto'; import 'google/type/{b}.proto';"));
    assert_ne!(with("date", "money").text(), with("money", "date").text());
    assert_eq!(with("date", "money").normalized(), with("money", "date").normalized());
}

#[test]
fn a_hidden_name_is_written_out() {
    let schema = proto3("package a; message X {} message map {} message M { message X {} .a.X x = 1; a.map y = 2; }");
    assert!(schema.text().contains("  a.X x = 1;\n  a.map y = 2;\n"), "{}", schema.text());
    let schema = proto3("message X {} message M { message X {} .X x = 1; }");
    assert!(schema.text().contains("  .X x = 1;\n"), "{}", schema.text());
}

#[test]
fn indexes_count_the_entries_of_maps() {
    let schema = parse(PROTO3);
    assert_eq!(schema.message("Order.Line"), Some(vec![0, 0]));
    assert_eq!(schema.message("shop.v1.Order.Note"), Some(vec![0, 2]));
    assert_eq!(schema.message("Order.LinesEntry"), None);
    for indexes in [[0, 2], [0, 1]] {
        assert_eq!(schema.name(&indexes).as_deref(), Some("shop.v1.Order.Note"));
    }
    assert_eq!([schema.name(&[]), schema.name(&[1]), schema.name(&[0, 3])], [None, None, None]);
}

#[test]
fn an_index_with_two_meanings_is_not_guessed() {
    let schema = proto3("message M { map<bool, M> a = 1; message Door {} message Gate {} }");
    let why = schema.decode_to_json(&[0, 1], &[], &mut String::new()).unwrap_err().to_string();
    assert!(why.contains("M.Door") && why.contains("M.Gate"), "{why}");
    assert_eq!([0, 2].map(|index| schema.name(&[0, index]).unwrap()), ["M.Door", "M.Gate"]);
    let of_go = proto3("message M { map<bool, M> a = 1; map<bool, M> b = 2; message Door {} message Gate {} }");
    assert_eq!([1, 2].map(|index| of_go.name(&[0, index])), [None, None]);
}

#[test]
fn an_explicit_entry_in_front_of_a_message_stays() {
    let entry = "repeated .M.TagsEntry tags = 1;
        message TagsEntry { option map_entry = true; string key = 1; string value = 2; }";
    let (map, others) = ("map<string, string> tags = 1;", "message Door {} message Gate {}");
    let [of_java, with_map] = [entry, map].map(|tags| proto3(&format!("message M {{ {tags} {others} }}")));
    let stored = parse(of_java.text());
    assert!(stored.text() == of_java.text() && stored.text().contains("option map_entry = true;"), "{stored:?}");
    assert_eq!([0, 1, 2].map(|index| stored.name(&[0, index]).unwrap_or_default()), ["M.Door", "", "M.Gate"]);
    assert_eq!(stored.message("M.Door"), Some(vec![0, 1]));
    let mut json = String::new();
    stored.decode_to_json(&[0], b"\x0a\x03\x0a\x01a", &mut json).unwrap();
    assert_eq!(json, r#"{"tags":{"a":""}}"#);

    assert_eq!(stored.normalized(), with_map.normalized());
    assert_eq!(
        parse(&stored.serialized().unwrap()).text(),
        with_map.text(),
        "a descriptor has no other way to say map"
    );
    let [last, last_map] = [entry, map].map(|tags| proto3(&format!("message M {{ {others} {tags} }}")));
    assert_eq!(last.text(), last_map.text(), "no index depends on it");
}

#[test]
fn entries_in_another_order_than_their_maps_keep_their_position() {
    let text = "syntax = 'proto3'; message M { map<bool, M> a = 1; message N {} map<int32, M> b = 2; }";
    let mut file = descriptor(text);
    file.messages[0].fields.reverse();
    let schema = parse(&base64(&file));
    assert_eq!(parse(schema.text()).message("M.N"), Some(vec![0, 1]));
    let mut json = String::new();
    schema.decode_to_json(&[0], &[], &mut json).unwrap();
    assert_eq!(json, r#"{"b":{},"a":{}}"#);
}

#[test]
fn faults_are_named_with_their_place() {
    for (text, expected) in [
        (" ", "the schema is empty"),
        ("AAAA", "it is neither a .proto file nor a descriptor in base64"),
        ("// a\n edition = \"2023\";", "line 2, column 2: Protobuf editions are not supported"),
        ("message M {\n  optional int32 a = ;", "line 2, column 22: expected"),
        ("message M {\n /*é*/ optional N a = 1; }", "line 2, column 17: name 'N' is not defined"),
        ("message M { optional X x = 1; }\nimport 'x.proto';", "line 2, column 1: the import x.proto has no reference"),
        ("option a = 'b;\n'", "line 1, column 12: unterminated string"),
        ("message E { option map_entry = true; }", "E is a map entry"),
        (&base64(&File { package: "a; message B {}".to_owned(), ..File::default() }), "\"a; message B {}\" is not"),
        (&format!("package {};", "a".repeat(2000)), "the name aaa"),
    ] {
        let error = parse_with(text, &[]).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{text}: {error}");
    }
}

#[test]
fn nothing_nests_deep_enough_to_fill_the_stack() {
    let option = |name: String, open: &str, close: &str, depth| {
        let declared = "import 'google/protobuf/descriptor.proto'; message R { optional R r = 1; extensions 2; }
            extend R { optional R x = 2; } extend google.protobuf.FileOptions { optional R o = 5000; }";
        parse_with(&format!("{declared} option (o){name} = {{{}{}}};", open.repeat(depth), close.repeat(depth)), &[])
    };
    assert!(option(String::new(), "r{", "}", DEPTH_MAX - 1).is_ok());
    assert!(option(".r".repeat(DEPTH_MAX), "r<", ">", DEPTH_MAX - 1).is_err());
    assert!(option(".r".repeat(9999), "", "", 0).is_err());
    assert!(option(".[x]".repeat(9999), "", "", 0).is_ok(), "it stays text");
    assert!(option(String::new(), "r<", ">", 9999).is_err());
    let nested = |depth| parse_with(&("message M {".repeat(depth) + &"}".repeat(depth)), &[]);
    assert!(nested(31).is_ok() && nested(9999).is_err());
    let long = "é".repeat(30_000);
    let text = format!("import 'confluent/meta.proto'; option (confluent.file_meta).doc = '{long}'; // {long}");
    assert!(parse(&text).text().contains(&long));
}

#[test]
fn built_in_files_need_no_reference_but_may_have_one() {
    for name in builtin::names() {
        assert_eq!(Format::Protobuf.imports(&format!("import '{name}'; import 'a';")).unwrap(), ["a"]);
        assert!(builtin::get(&name).is_some(), "{name}");
    }
    let own = proto3("package google.type; message Date { string text = 1; }");
    let text = "syntax = 'proto3'; import 'google/type/date.proto'; message M { google.type.Date day = 1; }";
    let schema = parse_with(text, &[("google/type/date.proto", &own)]).unwrap();
    assert!(schema.encode(&[0], r#"{"day":{"text":"x"}}"#, &mut Vec::new()).is_ok());
}

#[test]
fn the_options_of_confluent_get_their_import() {
    let message = "message M { int32 a = 1 [(confluent.field_meta).tags = 'PII']; }";
    assert_eq!(proto3(message).text(), proto3(&format!("import 'confluent/meta.proto'; {message}")).text());
}

#[test]
fn other_messages_for_options_do_not_reach_the_linker() {
    let own =
        parse("package google.protobuf; option java_package = 'x'; message FileOptions { optional int32 a = 1; }");
    let importer = parse_with("import 'own'; option a = 1;", &[("own", &own)]).unwrap();
    assert_eq!(File::decode(&*STANDARD.decode(importer.serialized().unwrap()).unwrap()).unwrap().options, None);
    parse("package google.protobuf; option a = 1; message FileOptions { optional int32 a = 1; }");
}

#[test]
fn only_public_imports_are_passed_on() {
    let first = parse("message A {}");
    for (word, is_seen) in [("public", true), ("", false)] {
        let second = parse_with("import public 'a';", &[("a", &first)]).unwrap();
        let third = parse_with(&format!("import {word} 'b';"), &[("b", &second)]).unwrap();
        let last = parse_with("import 'c'; message M { optional A a = 1; }", &[("c", &third)]).unwrap();
        assert_eq!(last.text().contains("import \"a\";"), !is_seen, "it gets the import that it lacks");
    }
}

#[test]
fn a_long_chain_of_diamonds_is_cheap() {
    let chain = |end| {
        let first = parse(&format!("message M0 {{ optional {end} a = 1; }}"));
        (1..500).fold(first, |last, n| {
            let text = format!("import 'f{n}'; message M{n} {{ optional M{0} a = 1; optional M{0} b = 2; }}", n - 1);
            parse_with(&text, &[(&format!("f{n}"), &last)]).unwrap()
        })
    };
    let (old, new) = (chain("int32"), chain("string"));
    let changes = new.changes_since(&old, crate::Direction::Backward, crate::Policy::Strict);
    assert_eq!(changes.iter().map(|change| &*change.path).collect::<Vec<_>>(), ["M0.a"]);
    assert!(new.shape(&[0]).is_some());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn damage_is_refused_or_gives_a_schema(which in 0..3_usize, is_text: bool, at: usize, byte in 0..128_u8) {
        static FILES: LazyLock<[File; 3]> = LazyLock::new(|| TEXTS.map(descriptor));
        let mut bytes = if is_text { TEXTS[which].into() } else { FILES[which].encode_to_vec() };
        let at = at % bytes.len();
        bytes[at] = byte;
        let text = if is_text { String::from_utf8_lossy(&bytes).into_owned() } else { STANDARD.encode(bytes) };
        if let Ok(schema) = parse_with(&text, &[]) {
            prop_assert_eq!(parse(schema.text()).normalized(), schema.normalized());
        }
    }
}
