//! Comparing versions.

use super::{parse, parse_with, proto3};
use crate::{Direction, Policy, Schema};

/// The kinds of the changes backward and forward, with `!` before those that break.
fn kinds(old: &Schema, new: &Schema) -> [String; 2] {
    let both = [Direction::Backward, Direction::Forward].map(|way| new.changes_since(old, way, Policy::Strict));
    let [backward, forward] = both.each_ref().map(|changes| {
        let mut sentences: Vec<_> = changes.iter().map(|change| &change.what).collect();
        sentences.sort();
        sentences
    });
    assert_eq!(backward, forward);
    both.map(|changes| {
        let kinds = changes.iter().map(|change| format!("{}{}", if change.breaks() { "!" } else { "" }, change.kind));
        kinds.collect::<Vec<_>>().join(" ")
    })
}

#[test]
fn fields_follow_the_rules_of_evolution() {
    let (two, one_of_two) = ("bool a = 1; bool b = 2;", "oneof o { bool a = 1; bool b = 2; }");
    let (one_of_one, beside) = ("oneof o { bool a = 1; }", "oneof o { bool a = 1; } bool b = 2;");
    // An empty last column means the same as backward.
    for (old, new, backward, forward) in [
        (two, two, "", ""),
        ("bool a = 1;", two, "FIELD_ADDED", "FIELD_REMOVED"),
        ("bool a = 1;", "bool b = 1;", "FIELD_NAME_CHANGED", ""),
        ("uint32 a = 1;", "E a = 1;", "FIELD_TYPE_CHANGED", ""),
        ("string a = 1;", "bytes a = 1;", "FIELD_TYPE_CHANGED", ""),
        ("int32 a = 1;", "sint32 a = 1;", "!FIELD_SCALAR_KIND_CHANGED", ""),
        ("fixed32 a = 1;", "fixed64 a = 1;", "!FIELD_SCALAR_KIND_CHANGED", ""),
        ("bytes a = 1;", "N a = 1;", "!FIELD_KIND_CHANGED", ""),
        ("M a = 1;", "N a = 1;", "!FIELD_NAMED_TYPE_CHANGED", ""),
        ("string a = 1;", "repeated string a = 1;", "FIELD_LABEL_CHANGED", ""),
        ("int32 a = 1;", "optional int32 a = 1;", "FIELD_LABEL_CHANGED", ""),
        ("int32 a = 1;", "repeated int32 a = 1;", "!FIELD_NUMERIC_LABEL_CHANGED", ""),
        ("map<int32, N> a = 1;", "map<int32, N> b = 1;", "FIELD_NAME_CHANGED", ""),
        ("map<int32, N> a = 1;", "map<string, N> a = 1;", "!FIELD_SCALAR_KIND_CHANGED", ""),
        (one_of_one, one_of_two, "ONEOF_FIELD_ADDED", "!ONEOF_FIELD_REMOVED"),
        (two, beside, "ONEOF_ADDED", "ONEOF_REMOVED"),
        (beside, one_of_two, "!FIELD_MOVED_TO_EXISTING_ONEOF", "ONEOF_FIELD_MOVED_TO_TOP_LEVEL"),
        (
            one_of_two,
            "oneof o { bool a = 1; } oneof p { bool b = 2; }",
            "ONEOF_ADDED",
            "!FIELD_MOVED_TO_EXISTING_ONEOF",
        ),
        (one_of_two, "bool a = 1;", "!ONEOF_FIELD_REMOVED ONEOF_REMOVED", "ONEOF_ADDED ONEOF_FIELD_ADDED"),
        (one_of_two, "", "FIELD_REMOVED FIELD_REMOVED", "FIELD_ADDED FIELD_ADDED"),
        (one_of_two, "oneof renamed { bool a = 1; bool b = 2; }", "", ""),
        (
            two,
            one_of_two,
            "!MULTIPLE_FIELDS_MOVED_TO_ONEOF !MULTIPLE_FIELDS_MOVED_TO_ONEOF",
            "ONEOF_REMOVED ONEOF_REMOVED",
        ),
        ("", "message Inner {}", "MESSAGE_ADDED", "!MESSAGE_REMOVED"),
        (
            "enum F { X = 0; }",
            "enum F { Y = 0; Z = 1; }",
            "ENUM_CONST_CHANGED ENUM_CONST_ADDED",
            "ENUM_CONST_CHANGED ENUM_CONST_REMOVED",
        ),
    ] {
        let schema = |fields| proto3(&format!("message M {{ {fields} }} message N {{}} enum E {{ A = 0; }}"));
        let forward = if forward.is_empty() { backward } else { forward };
        assert_eq!(kinds(&schema(old), &schema(new)), [backward, forward], "{old} to {new}");
    }
}

#[test]
fn packages_and_required_fields_must_stay() {
    let required = "message M { required bool a = 1; }";
    for (old, new, expected) in [
        ("package a; message M {}", "message M {}", ["!PACKAGE_CHANGED"; 2]),
        ("message M {}", required, ["!REQUIRED_FIELD_ADDED", "!REQUIRED_FIELD_REMOVED"]),
        ("message M { optional bool a = 1; }", required, ["!REQUIRED_FIELD_ADDED", "FIELD_LABEL_CHANGED"]),
    ] {
        assert_eq!(kinds(&parse(old), &parse(new)), expected, "{old} to {new}");
    }
}

#[test]
fn a_change_in_a_reference_is_found_and_explained() {
    let [old, new] = ["int64", "string"].map(|kind| {
        let order = proto3(&format!("package shop; message Order {{ Order next = 1; {kind} cents = 2; }}"));
        parse_with("import 'o'; message M { map<string, shop.Order> orders = 1; }", &[("o", &order)]).unwrap()
    });
    let [change] = &new.changes_since(&old, Direction::Forward, Policy::Strict)[..] else { panic!() };
    assert_eq!((&*change.path, &*change.what), ("Order.cents", "Order.cents (2) was int64, and is now string"));
    assert_eq!(change.helps.as_deref(), Some("Give the new field a different number"));
}
