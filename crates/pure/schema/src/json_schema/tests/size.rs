//! Schemas that are long, wide or explosive. Tests run on a stack of 2 MiB.

use super::*;
use crate::{VALUE_DEPTH_MAX, json::Node, json_schema::resolve::Document};

fn joined(count: usize, part: impl Fn(usize) -> String) -> String {
    (0..count).map(part).collect::<Vec<_>>().join(",")
}

/// Each of `length` schemas is `link`, in which `NEXT` refers to the next.
fn chain(length: usize, link: &str, end: &str) -> Schema {
    let links =
        joined(length, |at| format!("'{at}':{}", link.replace("NEXT", &format!("{{'$ref':'#/x/{}'}}", at + 1))));
    schema(&format!("{{'$ref':'#/x/0','x':{{{links},'{length}':{{'type':'{end}'}}}}}}"))
}

#[test]
fn long_chains_need_no_stack() {
    for (length, link, is_checked) in [
        (10_000, "NEXT", true),
        (2000, "{'allOf':[NEXT,true]}", false),
        (2000, "{'type':['object','integer'],'properties':{'a':NEXT}}", true),
    ] {
        let (old, new) = (chain(length, link, "integer"), chain(length, link, "number"));
        assert_eq!(kinds(&backward(&old, &new)), "TYPE_EXTENDED", "{link}");
        assert_eq!(encode(&new, "1").is_ok(), is_checked, "{link}");
        assert!(new.shape(&[]).is_some());
    }
}

#[test]
fn a_long_chain_of_documents_is_dropped_without_recursion() {
    let document = |references| Document { root: Node::parse("true").unwrap(), references };
    drop((0..50_000).fold(document(Vec::new()), |next, _| document(vec![(String::new(), next.into())])));
}

#[test]
fn many_unions_are_not_multiplied() {
    let unions = joined(100, |at| format!("{{'anyOf':[{{'required':['a{at}']}},{{'required':['b{at}']}}]}}"));
    let [old, new] = [2, 1].map(|max| schema(&format!("{{'allOf':[{unions}],'maxProperties':{max}}}")));
    assert_eq!(kinds(&backward(&old, &new)), "!MAX_PROPERTIES_DECREASED");
}

#[test]
fn diamonds_of_references_are_visited_once() {
    let text = "{'type':'object','properties':{'a':{'$ref':'left'},'b':{'$ref':'right'}}}";
    let stack = |end| (0..60).fold(schema(end), |s, _| parse_with(text, &[("left", &s), ("right", &s)]).unwrap());
    let (old, new) = (stack("{'maximum':2}"), stack("{'maximum':1}"));
    assert_eq!(kinds(&backward(&old, &new)), "!MAXIMUM_DECREASED");
    assert!(new.shape(&[]).is_some());
}

#[test]
fn wide_schemas_stay_within_the_budget() {
    for (frame, part, kind) in [
        ("{'enum':[ALL]}", "N", "ENUM_ARRAY_EXTENDED"),
        ("{'oneOf':[ALL]}", "{'type':'object','properties':{'kind':{'const':N}}}", "SUM_TYPE_EXTENDED"),
        (
            "{'properties':{ALL},'additionalProperties':false}",
            "'N':{}",
            "OPTIONAL_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
        ),
    ] {
        let wide = |count| schema(&frame.replace("ALL", &joined(count, |at| part.replace('N', &at.to_string()))));
        assert_eq!(kinds(&backward(&wide(2000), &wide(2001))), kind);
    }
}

#[test]
fn the_deepest_value_is_checked() {
    let nested = |depth| format!("{}null{}", "{'a':".repeat(depth), "}".repeat(depth));
    let list = schema("{2020,'oneOf':[{'type':'null'},{'type':'object','properties':{'a':{'$ref':'#'}}}]}");
    assert_eq!(encode(&list, &nested(VALUE_DEPTH_MAX)).err(), None);
    assert!(encode(&list, &nested(VALUE_DEPTH_MAX + 1)).unwrap_err().why.contains("levels"));
    for text in ["{2020,'if':{'$ref':'#'},'unevaluatedProperties':false}", "{'dependencies':{'a':{'$ref':'#'}}}"] {
        assert!(encode(&schema(text), &nested(1)).unwrap_err().why.contains("loop"));
    }
}

#[test]
fn an_explosion_is_given_up() {
    let unfit = encode(&chain(60, "{'allOf':[NEXT,NEXT]}", "null"), "null").unwrap_err();
    assert_eq!(unfit.why, "cannot be checked: the schema takes too many steps");
}
