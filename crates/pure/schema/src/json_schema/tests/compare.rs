//! Which changes are found, and how they are worded.

use super::*;

/// Each row has the old schema, the new one, and the kinds for a reader with the new one.
fn check(policy: Policy, table: &str) {
    for [old, new, expected] in rows(table) {
        let changes = schema(new).changes_since(&schema(old), Direction::Backward, policy);
        assert_eq!(kinds(&changes), expected.trim_matches('-'), "{old} to {new}");
        let mirrored = schema(old).changes_since(&schema(new), Direction::Forward, policy);
        assert_eq!(kinds(&mirrored), kinds(&changes), "{new} to {old}, forward");
    }
}

#[test]
fn scalars() {
    let table = "
        {'type':'integer','title':'a'} | {'type':['integer'],'description':'b'} | -
        {'type':'integer'} | {'type':'number'} | TYPE_EXTENDED
        {'type':'number'} | {'type':'integer'} | !TYPE_NARROWED
        {'type':'string','maxLength':1} | {'type':'null'} | !TYPE_CHANGED
        {'maxLength':4} | {'maxLength':5} | MAX_LENGTH_INCREASED
        {'minItems':1} | {'minItems':2,'uniqueItems':true} | !MIN_ITEMS_INCREASED !UNIQUE_ITEMS_ADDED
        {'minimum':1} | {'exclusiveMinimum':1} | !EXCLUSIVE_MINIMUM_INCREASED
        {'exclusiveMaximum':1} | {'maximum':1.0} | MAXIMUM_INCREASED
        {'multipleOf':0.3} | {'multipleOf':0.1} | MULTIPLE_OF_REDUCED
        {'multipleOf':2} | {'multipleOf':4} | !MULTIPLE_OF_EXPANDED
        {'pattern':'a'} | {'pattern':'b'} | !PATTERN_CHANGED
        {'const':1} | {'enum':[2,1.0]} | ENUM_ARRAY_EXTENDED
        {'enum':[1,2]} | {'enum':[1]} | !ENUM_ARRAY_NARROWED
        {'enum':['ab']} | {'enum':['ab'],'maxLength':2} | MAX_LENGTH_ADDED";
    check(Policy::Strict, table);
}

#[test]
fn objects_and_arrays() {
    let table = "
        {} | {'properties':{'a':{'type':'null'}}} | !PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL
        {} | {'properties':{'a':{}}} | PROPERTY_WITH_EMPTY_SCHEMA_ADDED_TO_OPEN_CONTENT_MODEL
        {'properties':{'a':{'type':'null'}}} | {} | PROPERTY_REMOVED_FROM_OPEN_CONTENT_MODEL
        {'additionalProperties':false} | {'properties':{'a':{'type':'null'}},'additionalProperties':false}
            | OPTIONAL_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL
        {2020,'properties':{'a':{}},'unevaluatedProperties':false} | {'additionalProperties':false}
            | !PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL
        {'patternProperties':{'^a':{'type':'integer'}}} | {'properties':{'ab':{'type':'number'}}}
            | PROPERTY_ADDED_IS_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL
        {'patternProperties':{'^x':{}},'additionalProperties':false}
            | {'patternProperties':{'^x':{},'^y':{'type':'null'}},'additionalProperties':false}
            | ADDITIONAL_PROPERTIES_ADDED
        {'patternProperties':{'^x':{}},'additionalProperties':false}
            | {'patternProperties':{'^x':{},'y$':{'type':'null'}},'additionalProperties':false}
            | !ADDITIONAL_PROPERTIES_NARROWED ADDITIONAL_PROPERTIES_ADDED
        {} | {'additionalProperties':false} | !ADDITIONAL_PROPERTIES_REMOVED
        {'required':['a']} | {'required':['b']} | !REQUIRED_ATTRIBUTE_ADDED REQUIRED_ATTRIBUTE_REMOVED
        {'properties':{'a':{}}} | {'properties':{'a':{'default':1}},'required':['a']}
            | REQUIRED_ATTRIBUTE_WITH_DEFAULT_ADDED
        {'dependencies':{'a':['b']}} | {2020,'dependentRequired':{'a':['b','c']}} | !DEPENDENCY_ARRAY_EXTENDED
        {'items':[{}]} | {2020,'prefixItems':[{},{'type':'null'}]} | !ITEM_ADDED_TO_OPEN_CONTENT_MODEL
        {'items':[{}],'additionalItems':false} | {'items':[{},{'type':'null'}],'additionalItems':false}
            | ITEM_ADDED_TO_CLOSED_CONTENT_MODEL
        {'items':{'$ref':'#'},'maxItems':2} | {'items':{'$ref':'#'},'maxItems':3} | MAX_ITEMS_INCREASED";
    check(Policy::Strict, table);
}

#[test]
fn combinations() {
    let table = "
        {'type':'string'} | {'oneOf':[{'type':'null'},{'type':'string'}]} | TYPE_EXTENDED
        {'type':['string','null']} | {'oneOf':[{'type':'null'},{'type':'string'}]} | -
        {'oneOf':[{'type':'null'},{'type':'string'}]} | {'type':'string'} | !TYPE_NARROWED
        {'oneOf':[{'const':1},{'const':2}]} | {'oneOf':[{'const':3},{'const':2},{'const':1}]} | SUM_TYPE_EXTENDED
        {'oneOf':[{'const':1},{'const':2},{'const':3}]} | {'oneOf':[{'const':3},{'const':1}]}
            | !COMBINED_TYPE_SUBSCHEMAS_CHANGED
        {'anyOf':[{'title':'a','maximum':1},{'title':'b','minimum':5}]}
            | {'anyOf':[{'title':'b','minimum':6},{'title':'a','maximum':1}]} | !MINIMUM_INCREASED
        {'allOf':[{'minimum':1},{'maximum':2}]} | {'minimum':1,'maximum':2} | -
        {'not':{'type':'number'}} | {'not':{'type':'integer'}} | NOT_TYPE_NARROWED
        {'not':{'type':'integer'}} | {'not':{'type':'number'}} | !NOT_TYPE_EXTENDED
        {'not':{'properties':{'a':{'default':1}},'required':['a']}} | {'not':{'properties':{'a':{}}}}
            | !NOT_TYPE_EXTENDED
        {'if':{'const':1},'then':false} | {} | CONDITION_REMOVED
        {'if':{'$ref':'#/x'},'then':false,'x':{'const':1}} | {'if':{'$ref':'#/x'},'then':false,'x':{'const':2}}
            | !CONDITION_CHANGED
        {2020,'allOf':[{'properties':{'a':{}}}],'unevaluatedProperties':false}
            | {2020,'allOf':[{}],'unevaluatedProperties':false}
            | !UNEVALUATED_CHANGED PROPERTY_REMOVED_FROM_OPEN_CONTENT_MODEL";
    check(Policy::Strict, table);
}

#[test]
fn lenient_allows_adding_and_removing_properties_but_not_changing_types() {
    let table = "
        {'additionalProperties':{'type':'string'}} \
            | {'properties':{'a':{'type':'number'}},'additionalProperties':{'type':'string'}} \
            | !PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL
        {'properties':{'a':{}},'additionalProperties':false} | {'additionalProperties':false} \
            | PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL
        {'additionalProperties':{'type':'string'}} | {'additionalProperties':false} | ADDITIONAL_PROPERTIES_REMOVED
        {} | {'properties':{'a':{'type':'null'}}} | PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL
        {} | {'additionalProperties':false} | ADDITIONAL_PROPERTIES_REMOVED
        {} | {'required':['a']} | !REQUIRED_ATTRIBUTE_ADDED
        {'properties':{'a':{}}} | {'properties':{'a':{'type':'null'}}} | !TYPE_NARROWED
        {'additionalProperties':{'type':'string'}} | {'additionalProperties':{'type':'null'}} | !TYPE_CHANGED";
    check(Policy::Lenient, table);
}

#[test]
fn changes_read_from_old_to_new_in_both_directions() {
    let [old, new] = [
        "'zip':{'type':'integer'},'floor':{'maximum':9},'fax':{'type':'string'}",
        "'zip':{'type':'string'},'floor':{'maximum':99},'city':{'type':'string'}",
    ]
    .map(|properties| schema(&format!("{{'properties':{{'stops':{{'items':{{'properties':{{{properties}}}}}}}}}}}")));
    let expected = [
        "stops[].city is new",
        "stops[].fax was removed",
        "stops[].floor must now be at most 99, instead of at most 9",
        "stops[].zip was an integer, and is now a string",
    ];
    for direction in [Direction::Backward, Direction::Forward] {
        let mut changes = new.changes_since(&old, direction, Policy::Strict);
        changes.sort_by(|one, other| one.path.cmp(&other.path));
        assert_eq!(changes.iter().map(|change| &change.what).collect::<Vec<_>>(), expected);
        let helps = changes[usize::from(direction == Direction::Forward)].helps.as_ref().unwrap();
        assert!(helps.contains("\"additionalProperties\":false") && helps.contains("compatibilityPolicy=LENIENT"));
    }
}
