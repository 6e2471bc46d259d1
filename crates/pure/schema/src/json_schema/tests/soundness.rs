//! If a reader is called compatible, it takes all that the writer takes. Exceptions need `default` or `oneOf`.

use proptest::{collection::vec, prelude::*, sample::select};

use super::*;

const PLAIN: &str = "'type':'integer' 'type':'number' 'type':['string','null'] 'type':'object' 'type':'array' \
    'minimum':1 'exclusiveMinimum':1 'maximum':1 'multipleOf':2 'maxLength':1 'pattern':'^a' 'enum':[1,'a'] 'const':1 \
    'required':['a'] 'required':['b'] 'maxItems':1 'uniqueItems':true 'additionalProperties':false \
    'dependentRequired':{'a':['b']} 'items':{'$ref':'#'}";

/// `X` and `Y` stand for schemas.
const NESTED: &str = "'properties':{'a':X} 'properties':{'a':X,'b':Y} 'patternProperties':{'^a':X} 'items':X \
    'additionalProperties':X 'prefixItems':[X,Y] 'contains':X 'anyOf':[X,Y] 'allOf':[X,Y] 'not':X 'if':X,'then':Y \
    'unevaluatedProperties':X 'dependentSchemas':{'a':X} 'not':{'oneOf':[X,Y]}";

const VALUES: &str = "null true 0 1 2 1.5 'a' 'ab' 'b' [] [1] ['a'] [1,1] [1,'a'] [[2]] {} {'a':1} {'a':'a'} {'b':2} \
    {'ab':1.5} {'a':1,'b':1} {'a':{}} {'a':[],'c':null}";

/// A keyword, and the same with something else inside.
fn keywords() -> impl Strategy<Value = [String; 2]> {
    let any_of = |words: &'static str| select(words.split(' ').collect::<Vec<_>>()).prop_map(str::to_owned);
    let leaf = prop_oneof![any_of(PLAIN).prop_map(|one| [one.clone(), one]), [any_of(PLAIN), any_of(PLAIN)]];
    leaf.prop_recursive(2, 8, 2, move |inner| {
        (any_of(NESTED), vec(inner.clone(), 0..3), vec(inner, 0..2)).prop_map(|(frame, x, y)| {
            [0, 1].map(|side| frame.replace('X', &object(&x, side)).replace('Y', &object(&y, side)))
        })
    })
}

fn object(keywords: &[[String; 2]], side: usize) -> String {
    format!("{{{}}}", keywords.iter().map(|pair| &*pair[side]).collect::<Vec<_>>().join(","))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(600))]

    #[test]
    fn a_compatible_reader_takes_all_values_of_the_writer(keywords in vec(keywords(), 1..4)) {
        let [one, other] = [0, 1].map(|side| schema(&format!("{{2020,{}", &object(&keywords, side)[1..])));
        prop_assert_eq!(backward(&one, &schema(&one.normalized())), []);
        for (writer, reader) in [(&one, &other), (&other, &one)] {
            if !backward(writer, reader).iter().any(Change::breaks) {
                for value in VALUES.split(' ').filter(|value| encode(writer, value).is_ok()) {
                    prop_assert!(encode(reader, value).is_ok(), "{value}: {writer:?} to {reader:?}");
                }
            }
        }
    }
}
