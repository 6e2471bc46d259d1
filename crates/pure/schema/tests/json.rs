//! Compares the JSON readers with serde_json.

use milena_schema::{
    PlainJson,
    json::{Json, Node, Reader, decode},
};
use proptest::{prelude::*, test_runner::RngSeed};
use serde::de::IgnoredAny;
use serde_json::Value;

fn json() -> impl Strategy<Value = String> {
    let string =
        r#""([a-c é😀/\x7f\u{2028}]|\\[bfnrt/"\\]|\\u00[0-7][0-9a-fA-F]|\\ud83d\\uDE00|\\uFFFF|\\udc00){0,12}""#;
    let number = r"-?(0|[1-9][0-9]{0,22})(\.[0-9]{1,20})?([eE][+-]?[0-9]{1,3})?";
    let spaced = |value| (r"[ \n]?", value, r"[\t\r]?").prop_map(|(a, value, b)| format!("{a}{value}{b}"));
    spaced(prop_oneof![string, number, "null|true|false"].boxed()).prop_recursive(4, 24, 4, move |inner| {
        let member = (r#" ?"(|a|b|\\u0061)" ?:"#, inner.clone()).prop_map(|(key, value)| key + &value);
        let list = prop::collection::vec(inner, 0..4).prop_map(|items| format!("[{}]", items.join(",")));
        let object = prop::collection::vec(member, 0..4).prop_map(|members| format!("{{{}}}", members.join(",")));
        spaced(prop_oneof![list, object].boxed())
    })
}

fn to_value(node: &Node) -> Value {
    match &node.value {
        Json::Null => Value::Null,
        Json::Bool(value) => Value::from(*value),
        Json::Number(text) => text.parse().unwrap(),
        Json::Text(text) => Value::from(text.as_str()),
        Json::List(items) => items.iter().map(to_value).collect(),
        Json::Object(members) => members.iter().map(|(key, node)| (key.clone(), to_value(node))).collect(),
    }
}

fn assert_agrees(text: &str) {
    let (tree, mut events) = (Node::parse(text).ok(), String::new());
    let outputs = [
        tree.as_ref().map(Node::to_string),
        tree.as_ref().map(Node::indented),
        Reader::read(text, Reader::compact).ok(),
        decode(text.as_bytes(), &mut PlainJson::new(&mut events)).ok().map(|()| events),
    ];
    // Unlike `Value`, this checks only the grammar, so it accepts huge numbers and unpaired surrogates as we do.
    let is_valid = serde_json::from_str::<IgnoredAny>(text).is_ok();
    assert!(outputs.iter().all(|output| output.is_some() == is_valid), "{text}: {outputs:?}");
    // Comparing the texts includes the order of keys.
    let Ok(expected) = text.parse::<Value>().map(|value| value.to_string()) else { return };
    assert_eq!(to_value(&tree.unwrap()).to_string(), expected, "{text}");
    for output in outputs.into_iter().flatten() {
        assert_eq!(output.parse::<Value>().unwrap().to_string(), expected, "{text}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn valid_and_corrupt_texts_are_read_as_serde_json_reads_them(
        text in json(),
        at: prop::sample::Index,
        cut in 0..2_usize,
        added in r#"[\x00\x0b\x0c\x1f\n \u{a0}"'/\\,:\[\]{}01eE.+uné\-]{0,2}"#,
    ) {
        assert_agrees(&text);
        let mut chars = text.chars().collect::<Vec<_>>();
        let at = at.index(chars.len());
        chars.splice(at..at + cut, added.chars());
        assert_agrees(&String::from_iter(chars));
    }
}
