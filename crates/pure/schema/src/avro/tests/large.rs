//! Schemas that would overflow the stack of a test, or never finish, if the work were done in the obvious way.

use std::sync::Arc;

use super::{values::Only, *};
use crate::{PlainJson, avro};

/// A union of records of which each uses the next one before that is defined.
fn chain(length: usize, last: &str) -> Schema {
    let links = (0..length).map(|index| record(&format!("T{index}"), &[&format!("f 'T{}'", index + 1)]));
    let last = record(&format!("T{length}"), &[&format!("f {last}")]);
    parse(&format!("[{}]", links.chain([last]).collect::<Vec<_>>().join(",")))
}

#[test]
fn a_long_chain_in_a_wide_union() {
    let (old, new) = (chain(10_000, "'long'"), chain(10_000, "'int'"));
    assert_eq!(parse(&old.normalized()).text(), old.text());
    assert_eq!(backward(&new, &old)[0].what, "T10000.f was long, and is now int");
    let first = parse_with("'T0'", &[&old]);
    assert!(first.shape(&[]).is_some());
    assert_eq!(decode(&first, &[0]).unwrap_err(), "the value has more than 256 levels");
}

#[test]
fn a_long_chain_of_references_is_dropped() {
    let mut last = Arc::new(avro::Schema::default());
    for _ in 0..100_000 {
        let mut next = avro::Schema::default();
        next.references.push(last);
        last = Arc::new(next);
    }
}

#[test]
fn types_that_double_at_each_level() {
    let doubling = |last: &str| {
        (1..60).fold(parse(&record("T0", &[last])), |inner, level| {
            let [a, b] = ["a", "b"].map(|name| format!("{name} 'T{}','default':{{}}", level - 1));
            parse_with(&record(&format!("T{level}"), &[&a, &b]), &[&inner, &inner])
        })
    };
    let schema = doubling("f 'null','default':null");
    assert_eq!(backward(&schema, &doubling("f 'null'")).len(), 1);
    assert!(schema.shape(&[]).is_some());
    assert!(encode(&schema, "{}").unwrap_err().contains("takes too long"));
    for wanted in ["a", "none"] {
        let error = schema.decode(&[], &[], &mut Only(wanted, PlainJson::new(&mut String::new()))).unwrap_err();
        assert!(error.to_string().contains("too many values"));
    }
}

#[test]
fn nested_unions_are_not_tried_again() {
    let inner = record("B", &["next ['null','A','B']", "tag 'string'"]);
    let schema = parse(&record("A", &[&format!("next ['null','A',{inner}]"), "tag 'int'"]));
    let value = format!("{{'tag':1,'next':{}null{}}}", "{'tag':'b','next':".repeat(100), "}".repeat(100));
    assert_eq!(encode(&schema, &value).unwrap().len(), 302);
    assert!(encode(&schema, &value.replace("null", "1")).unwrap_err().starts_with("next: expected one of the types"));
}

#[test]
fn the_deepest_value_is_encoded_and_decoded() {
    let schema = parse(&record("R", &["f ['null','R']"]));
    let value = |depth| json(&format!("{}null{}", "{'f':".repeat(depth), "}".repeat(depth)));
    assert_eq!(decode(&schema, &encode(&schema, &value(256)).unwrap()), Ok(value(256)));
    assert!(encode(&schema, &value(257)).is_err());
}
