//! Reads the keywords that have no schema in them: types, values and limits.

use super::{Compiled, Keywords};
use crate::{
    Map,
    decimal::Decimal,
    error::excerpt,
    json::{Json, Node},
    json_schema::{
        resolve::Draft,
        rule::{Checks, Divisor, Limit, Number, Types, Values, key},
    },
};

const COUNT: &str = "a non-negative integer";

fn number(node: &Node) -> Option<Number> {
    node.number().and_then(|text| Some(Number { exact: Decimal::parse(text)?, text: excerpt(text) }))
}

fn count(node: &Node) -> Option<Number> {
    number(node).filter(|number| !number.exact.is_negative && number.exact.exponent >= 0)
}

fn boolean(node: &Node) -> Option<bool> {
    if let Json::Bool(value) = node.value { Some(value) } else { None }
}

impl<'a> Keywords<'a> {
    /// All but the pattern, which rules share.
    pub(super) fn checks(self) -> Compiled<'a, Checks> {
        let divisor = format!("a number above 0 with at most {} digits", Divisor::DIGITS_MAX);
        Ok(Checks {
            types: self.types()?,
            values: self.values()?,
            limits: self.limits()?,
            multiple_of: self.read("multipleOf", &divisor, |node| Divisor::new(number(node)?))?,
            pattern: None,
            is_unique: self.read("uniqueItems", "true or false", boolean)?.unwrap_or(false),
        })
    }

    pub(super) fn count(self, keyword: &str) -> Compiled<'a, Option<usize>> {
        self.read(keyword, COUNT, |node| count(node).and(node.number()?.parse::<f64>().ok()).map(|n| n as usize))
    }

    fn types(self) -> Compiled<'a, Types> {
        let Some(node) = self.get("type") else { return Ok(Types::ALL) };
        let named = |node: &'a Node| match Types::NAMED.iter().find(|(name, _)| node.text() == Some(name)) {
            Some((_, types)) => Ok(*types),
            None => Err(self.wrong(node, "type", "object, array, string, number, integer, boolean or null, in quotes")),
        };
        node.items().unwrap_or(std::slice::from_ref(node)).iter().map(named).collect()
    }

    fn values(self) -> Compiled<'a, Option<Values>> {
        let keyed = |values: &[Node]| values.iter().map(|value| (key(value), value.clone())).collect::<Map<_, _>>();
        let listed = self.read("enum", "an array", Node::items)?.map(keyed);
        let Some(constant) = self.get("const") else { return Ok(listed.map(Values)) };
        let mut values = keyed(std::slice::from_ref(constant));
        values.retain(|key, _| listed.as_ref().is_none_or(|listed| listed.contains_key(key)));
        Ok(Some(Values(values)))
    }

    fn limits(self) -> Compiled<'a, Vec<Limit>> {
        let mut limits = Vec::new();
        for (keyword, exclusive, is_max) in
            [("minimum", "exclusiveMinimum", false), ("maximum", "exclusiveMaximum", true)]
        {
            let limit = |is_exclusive| move |number| Limit { of: Types::NUMBER, is_max, is_exclusive, number };
            let flag = self.get(exclusive).and_then(boolean).filter(|_| self.draft == Draft::V4);
            limits.extend(self.read(keyword, "a number", number)?.map(limit(flag == Some(true))));
            if flag.is_none() {
                let expected = "a number (a boolean only if $schema specifies draft 4)";
                limits.extend(self.read(exclusive, expected, number)?.map(limit(true)));
            }
        }
        for (of, keywords) in [
            (Types::STRING, ["minLength", "maxLength"]),
            (Types::ARRAY, ["minItems", "maxItems"]),
            (Types::OBJECT, ["minProperties", "maxProperties"]),
        ] {
            for (keyword, is_max) in keywords.into_iter().zip([false, true]) {
                let number = self.read(keyword, COUNT, count)?.filter(|n| is_max || !n.exact.digits.is_empty());
                limits.extend(number.map(|number| Limit { of, is_max, is_exclusive: false, number }));
            }
        }
        Ok(limits)
    }
}
