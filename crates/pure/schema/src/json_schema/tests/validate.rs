//! What `encode` takes and refuses.

use super::*;

#[test]
fn a_record_is_compact_and_keeps_its_numbers() {
    assert_eq!(encode(&schema("{'format':'email'}"), "{ 'b': 1.10, 'a': [1E2] }").unwrap(), r#"{"b":1.10,"a":[1E2]}"#);
}

#[test]
fn each_keyword_takes_one_value_and_refuses_another() {
    let table = r#"
        {'type':'integer'} | 2.0 | 2.5 | expected an integer, found 2.5
        {'maximum':9007199254740992} | 9007199254740992 | 9007199254740993 | expected at most 9007199254740992
        {'$schema':'http://json-schema.org/draft-04/schema#','minimum':1,'exclusiveMinimum':true}
            | 2 | 1 | expected more than 1
        {'multipleOf':0.01} | 19.99 | 19.999 | expected a multiple of 0.01
        {'maxLength':1} | '😀' | 'ab' | expected at most 1 character, found 2
        {'enum':[{'a':1,'b':2},7]} | {'b':2.0,'a':1} | 8 | expected one of {"a":1,"b":2}, 7, found 8
        {'pattern':'^\\d[\\w-.]{2}$'} | '1-.' | '١ab' | expected a string that matches
        {'not':{'type':'string','pattern':'(?=a)'}} | 'b' | 'a' | expected a value that
        {'uniqueItems':true} | [1,'1',[1]] | [1,1.0] | [1]: repeats item 0
        {'items':{'required':['a']}} | [{'a':1}] | [{'a':1},{}] | [1].a: it is required, but missing
        {'items':[true],'additionalItems':false} | [1] | [1,2] | [1]: expected nothing
        {'patternProperties':{'^x':true},'additionalProperties':false} | {'xa':1} | {'a':1} | a: the schema does not
        {'propertyNames':{'maxLength':1}} | {'a':1} | {'ab':1} | ab: as its name, expected at most 1
        {'dependencies':{'a':['b']}} | {'b':1} | {'a':1} | b: it is required when a is present
        {'oneOf':[{'type':'null'},{'properties':{'a':{'type':'null'}},'type':'object'}]}
            | null | {'a':1} | a: expected null, found 1
        {'oneOf':[{'minimum':1},{'maximum':3}]} | 0 | 2 | matches 2 alternatives
        {'if':{'minimum':5},'then':{'const':6},'else':{'const':1}} | 1 | 5 | expected 6, found 5
        {'$ref':'#/$defs/a','minimum':5,'$defs':{'a':{'maximum':7}}} | 1 | 8 | expected at most 7
        {2020,'$ref':'#/$defs/a','minimum':5,'$defs':{'a':{'maximum':7}}} | 6 | 1 | expected at least 5
        {2020,'contains':{'const':1},'maxContains':1} | [1,2] | [1,1] | expected at most 1 of its items
        {2020,'anyOf':[{'properties':{'a':{'const':1}}},true],'unevaluatedProperties':false}
            | {'a':1} | {'a':2} | a: the schema does not allow
        {2020,'allOf':[{'prefixItems':[true]}],'unevaluatedItems':{'const':1}} | [2,1] | [2,2] | [1]: expected 1
        {'anyOf':[{'type':'null'},{'$ref':'#'}]} | null | 1 | cannot be checked: the schema refers to itself"#;
    for [text, good, bad, why] in rows(table) {
        let schema = schema(text);
        assert_eq!(encode(&schema, good).err(), None, "{text}");
        let unfit = encode(&schema, bad).expect_err(text).to_string();
        assert!(unfit.starts_with(why), "{text}: {unfit}");
    }
}

#[test]
fn a_dynamic_reference_takes_the_outermost_anchor() {
    let page = schema("{2020,'items':{'$dynamicRef':'#row'},'$defs':{'row':{'$dynamicAnchor':'row'}}}");
    let [numbers, again, texts] = ["number", "number", "string"].map(|name| {
        let text = format!("{{2020,'$ref':'page','$defs':{{'row':{{'$dynamicAnchor':'row','type':'{name}'}}}}}}");
        parse_with(&text, &[("page", &page)]).unwrap()
    });
    assert!(encode(&numbers, "[1]").is_ok() && encode(&texts, "[1]").is_err());
    assert_eq!(kinds(&backward(&numbers, &again)), "");
    assert_eq!(kinds(&backward(&numbers, &texts)), "!DYNAMIC_REFERENCE_CHANGED");
}
