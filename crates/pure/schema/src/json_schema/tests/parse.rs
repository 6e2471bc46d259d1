//! Texts, references and shapes.

use super::*;
use crate::{Field, Shape};

#[test]
fn text_keeps_order_and_numbers_and_is_a_fixed_point() {
    let first = schema("\u{feff}{\r\n 'title': 'Fare', 'minimum': 1.10, 'x-unit': {'b': 1, 'a': 2}\r\n}");
    assert_eq!(first.text(), r#"{"title":"Fare","minimum":1.10,"x-unit":{"b":1,"a":2}}"#);
    assert_eq!(first.normalized(), r#"{"minimum":1.10,"title":"Fare","x-unit":{"a":2,"b":1}}"#);
    assert_eq!(schema(first.text()).text(), first.text());
    assert_eq!(schema(&first.normalized()).normalized(), first.normalized());
    assert_eq!(first.name(&[]).as_deref(), Some("Fare"));
}

#[test]
fn faults_have_a_place_and_say_what_is_expected() {
    let table = "
        [] | column 1: a schema must be an object
        {'type':'text'} | column 9: type must be object, array
        {'properties':{'a':'string'}} | column 20: a schema must be an object such as
        {'required':true} | column 13: required must be an array of property names
        {'maxLength':-1} | column 14: maxLength must be a non-negative integer
        {'multipleOf':0} | column 15: multipleOf must be a number above 0
        {'exclusiveMinimum':true} | only if $schema specifies draft 4
        {'$defs':{'a':{'oneOf':{}}}} | column 24: oneOf must be an array of schemas
        {'$ref':'#/$defs/a'} | column 9: $ref #/$defs/a cannot be resolved
        {'$ref':'fare.json#/a'} | add a reference with the name fare.json";
    for [text, expected] in rows(table) {
        let why = parse_with(text, &[]).unwrap_err().to_string();
        assert!(why.contains(expected), "{text}: {why}");
    }
    let deep = format!("{}true{}", "{'not':".repeat(101), "}".repeat(101));
    assert!(parse_with(&deep, &[]).unwrap_err().why.contains("100 levels"));
}

#[test]
fn references_are_found_by_name_by_id_and_through_others() {
    let cents = schema("{'$id':'urn:cents','type':'integer','x':{'a/b c':{'type':'integer'}}}");
    let money = "{'$ref':'./cents.json','$defs':{'a':{'$id':'#amount','type':'integer'}}}";
    let money = parse_with(money, &[("cents.json", &cents)]).unwrap();
    for text in [
        "{'$ref':'common/money.json'}",
        "{'$ref':'./x/../common/money.json#amount'}",
        "{'$id':'https://shop.example/v1/order','allOf':[{'$ref':'/v1/common/money.json#/$defs/a'}]}",
        "{'$ref':'urn:cents'}",
        "{'$ref':'cents.json#/x/a~1b%20c'}",
    ] {
        let schema = parse_with(text, &[("common/money.json", &money)]).unwrap();
        assert!(encode(&schema, "1").is_ok() && encode(&schema, "'1'").is_err(), "{text}");
    }
}

#[test]
fn each_reference_keeps_its_own_version_of_a_third() {
    let [one, two] = ["{'const':1}", "{'const':2}"]
        .map(|text| parse_with("{'$ref':'base.json'}", &[("base.json", &schema(text))]).unwrap());
    let both = parse_with("{'items':[{'$ref':'one'},{'$ref':'two'}]}", &[("one", &one), ("two", &two)]).unwrap();
    assert!(encode(&both, "[1,2]").is_ok() && encode(&both, "[1,1]").is_err());
}

#[test]
fn imports_are_the_documents_that_it_lacks() {
    let text = r##"{"anyOf":[{"$ref":"a.json#/x"},{"$ref":"a.json"},{"$ref":"#"},{"$ref":"own"},{"$id":"own"},
        {"$ref":"http://json-schema.org/draft-07/schema#"},{"const":{"$ref":"data"}},{"$ref":"../b.json"}]}"##;
    assert_eq!(Format::Json.imports(text).unwrap(), ["a.json", "../b.json"]);
}

#[test]
fn a_shape_looks_through_references_and_nullable_unions() {
    let text = "{'type':'object','required':['id','note'],'allOf':[{'properties':{'id':{'type':'integer'}}}],
        'properties':{'note':{'type':['string','null']},'next':{'$ref':'#'},'any':{'type':['string','number']},
        'rates':{'oneOf':[{'type':'null'},{'type':'array','items':{'type':'number'}}]}}}";
    let field = Field::new;
    let fields = vec![
        field("note", Shape::Text, true),
        field("next", Shape::Any, true),
        field("any", Shape::Any, true),
        field("rates", Shape::List(Box::new(Shape::Double)), true),
        field("id", Shape::Long, false),
    ];
    assert_eq!(schema(text).shape(&[]), Some(Shape::Record(fields)));
}
