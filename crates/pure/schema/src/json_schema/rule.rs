//! Schemas without the differences between drafts. They refer to each other by index, so nothing here nests.

use std::{cmp::Ordering, fmt, ops, sync::Arc};

use super::pattern::Pattern;
use crate::{
    Map, Set,
    decimal::Decimal,
    error::excerpt,
    json::{Json, Node, write_text},
};

pub(super) type Id = usize;

pub(super) const ROOT: Id = 0;

/// The memory of an empty rule in a growing list, with its index entries.
pub(super) const RULE_BYTES: usize = 2 * size_of::<Rule>() + 128;

pub(super) struct Rules {
    pub(super) list: Vec<Rule>,
    /// The dynamic anchors of each resource. `$recursiveAnchor` has the empty name.
    pub(super) scopes: Vec<Map<String, Id>>,
    /// Whether the target of some reference depends on the way to it.
    pub(super) is_dynamic: bool,
}

/// Looks through rules that only refer to another.
impl ops::Index<Id> for Rules {
    type Output = Rule;

    fn index(&self, id: Id) -> &Rule {
        &self.list[self.target(id)]
    }
}

impl Rules {
    pub(super) fn target(&self, id: Id) -> Id {
        self.list[id].alias.unwrap_or(id)
    }

    /// These rules and all that they include, each once, without those that say nothing themselves.
    pub(super) fn flattened(&self, ids: &[Id], work: &mut usize) -> Vec<Id> {
        self.included(ids, work).into_iter().filter(|id| !self[*id].only_includes()).collect()
    }

    /// These rules and all that they include.
    pub(super) fn included(&self, ids: &[Id], work: &mut usize) -> Set<Id> {
        let (mut found, mut left) = (Set::default(), ids.iter().rev().copied().collect::<Vec<_>>());
        while let Some(id) = left.pop() {
            *work = work.saturating_sub(1);
            if found.insert(self.target(id)) {
                left.extend(self[id].all.iter().rev());
            }
        }
        found
    }
}

#[derive(Default)]
pub(super) struct Rule {
    pub(super) checks: Checks,
    pub(super) object: Option<Box<Object>>,
    pub(super) array: Option<Box<Array>>,
    /// `allOf` and `$ref`, and a rule for each of `anyOf` and `oneOf`.
    pub(super) all: Vec<Id>,
    /// A rule that has it has nothing else.
    pub(super) union: Option<Union>,
    pub(super) not: Option<Id>,
    pub(super) condition: Option<Condition>,
    /// The name of a dynamic anchor, and the rule to take if no outer resource has it.
    pub(super) dynamic: Option<(String, Id)>,
    pub(super) scope: usize,
    /// The end of the chain, if it only refers to another rule.
    pub(super) alias: Option<Id>,
    /// No value has another type, also in view of `all` and `union`.
    pub(super) possible: Types,
    pub(super) has_default: bool,
    /// The title, or the name under which it is referred to.
    pub(super) name: Option<String>,
    pub(super) annotation: Option<Box<crate::Annotation>>,
}

impl Rule {
    pub(super) fn only_includes(&self) -> bool {
        let has_parts = self.object.is_some() || self.array.is_some();
        let has_logic = self.union.is_some() || self.not.is_some() || self.condition.is_some();
        !has_parts && !has_logic && self.dynamic.is_none() && self.checks == Checks::default()
    }

    pub(super) fn has_unevaluated(&self) -> bool {
        self.object.as_ref().is_some_and(|object| object.unevaluated.is_some())
            || self.array.as_ref().is_some_and(|array| array.unevaluated.is_some())
    }
}

/// The keywords that have no schema in them.
#[derive(Default, PartialEq)]
pub(super) struct Checks {
    pub(super) types: Types,
    pub(super) values: Option<Values>,
    pub(super) limits: Vec<Limit>,
    pub(super) multiple_of: Option<Divisor>,
    pub(super) pattern: Option<Arc<Pattern>>,
    pub(super) is_unique: bool,
}

#[derive(Default, PartialEq)]
pub(super) struct Object {
    pub(super) properties: Map<String, Id>,
    pub(super) patterns: Vec<(Arc<Pattern>, Id)>,
    pub(super) additional: Option<Id>,
    pub(super) unevaluated: Option<Id>,
    pub(super) names: Option<Id>,
    pub(super) required: Set<String>,
    pub(super) dependent_names: Map<String, Set<String>>,
    pub(super) dependent_rules: Map<String, Id>,
}

#[derive(Default, PartialEq)]
pub(super) struct Array {
    pub(super) prefix: Vec<Id>,
    pub(super) rest: Option<Id>,
    pub(super) unevaluated: Option<Id>,
    pub(super) contains: Option<Contains>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Contains {
    pub(super) rule: Id,
    pub(super) min: usize,
    pub(super) max: usize,
    /// Since 2020-12, the items that it finds count as evaluated.
    pub(super) evaluates: bool,
}

pub(super) struct Union {
    pub(super) branches: Vec<Id>,
    /// `oneOf`, not `anyOf`.
    pub(super) is_exclusive: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Condition {
    pub(super) test: Id,
    pub(super) then: Option<Id>,
    pub(super) otherwise: Option<Id>,
}

/// A set of types. By default it has all.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Types(u8);

impl Types {
    pub(super) const NONE: Self = Self(0);
    pub(super) const NULL: Self = Self(1);
    pub(super) const BOOLEAN: Self = Self(2);
    pub(super) const INTEGER: Self = Self(4);
    pub(super) const NUMBER: Self = Self(4 | 8);
    pub(super) const STRING: Self = Self(16);
    pub(super) const ARRAY: Self = Self(32);
    pub(super) const OBJECT: Self = Self(64);
    pub(super) const ALL: Self = Self(127);

    pub(super) const NAMED: [(&str, Self); 7] = [
        ("object", Self::OBJECT),
        ("array", Self::ARRAY),
        ("string", Self::STRING),
        ("number", Self::NUMBER),
        ("integer", Self::INTEGER),
        ("boolean", Self::BOOLEAN),
        ("null", Self::NULL),
    ];

    pub(super) fn of(value: &Node) -> Self {
        let is_whole =
            |text: &str| !text.contains(['.', 'e', 'E']) || Decimal::parse(text).is_some_and(|n| n.exponent >= 0);
        match &value.value {
            Json::Null => Self::NULL,
            Json::Bool(_) => Self::BOOLEAN,
            Json::Number(text) if is_whole(text) => Self::INTEGER,
            Json::Number(_) => Self::NUMBER.without(Self::INTEGER),
            Json::Text(_) => Self::STRING,
            Json::List(_) => Self::ARRAY,
            Json::Object(_) => Self::OBJECT,
        }
    }

    pub(super) fn meets(self, other: Self) -> bool {
        self & other != Self::NONE
    }

    pub(super) fn covers(self, other: Self) -> bool {
        self & other == other
    }

    pub(super) fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Its types with their names; integers appear only without other numbers.
    pub(super) fn each(self) -> impl Iterator<Item = (&'static str, Self)> {
        let whole = self & Self::NUMBER == Self::INTEGER;
        let other = if whole { Self::NUMBER } else { Self::INTEGER };
        Self::NAMED.into_iter().filter(move |(_, one)| self.meets(*one) && *one != other)
    }
}

impl Default for Types {
    fn default() -> Self {
        Self::ALL
    }
}

impl ops::BitAnd for Types {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl FromIterator<Self> for Types {
    fn from_iter<I: IntoIterator<Item = Self>>(all: I) -> Self {
        Self(all.into_iter().fold(0, |sum, one| sum | one.0))
    }
}

impl fmt::Display for Types {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let with_article = |(name, one)| match one {
            Self::NULL => "null".to_owned(),
            Self::OBJECT | Self::ARRAY | Self::INTEGER => format!("an {name}"),
            _ => format!("a {name}"),
        };
        match *self {
            Self::NONE => f.write_str("nothing"),
            Self::ALL => f.write_str("anything"),
            _ => f.write_str(&self.each().map(with_article).collect::<Vec<_>>().join(" or ")),
        }
    }
}

/// `enum` and `const`, by their [`key`].
pub(super) struct Values(pub(super) Map<String, Node>);

impl PartialEq for Values {
    fn eq(&self, other: &Self) -> bool {
        self.0.len() == other.0.len() && self.0.keys().all(|key| other.0.contains_key(key))
    }
}

/// The first few values, for a message.
pub(super) fn listed<'a>(values: impl ExactSizeIterator<Item = &'a Node>) -> String {
    const SHOWN: usize = 8;
    let more = values.len().saturating_sub(SHOWN);
    let shown = values.take(SHOWN).map(|value| excerpt(&value.to_string())).collect::<Vec<_>>().join(", ");
    if more == 0 { shown } else { format!("{shown} and {more} more") }
}

/// A text that two values share exactly if they are equal, like `1.0` and `1`.
pub(super) fn key(value: &Node) -> String {
    let (mut out, mut left) = (String::new(), vec![value]);
    while let Some(value) = left.pop() {
        match &value.value {
            Json::Number(text) if let Some(Decimal { is_negative, digits, exponent }) = Decimal::parse(text) => {
                out.push_str(&format!("{}{digits}e{exponent}", if is_negative { "-" } else { "" }));
            }
            Json::List(items) => {
                out.push_str(&format!("[{}", items.len()));
                left.extend(items);
            }
            Json::Object(members) => {
                let mut members = members.iter().collect::<Vec<_>>();
                members.sort_by_key(|(name, _)| name);
                out.push('{');
                for (name, member) in members {
                    write_text(name, &mut out);
                    left.push(member);
                }
            }
            _ => value.write(false, &mut out),
        }
        out.push(',');
    }
    out
}

/// A bound for a number, or for the size of a string, an array or an object.
#[derive(Clone, PartialEq)]
pub(super) struct Limit {
    pub(super) of: Types,
    pub(super) is_max: bool,
    pub(super) is_exclusive: bool,
    pub(super) number: Number,
}

impl Limit {
    fn outward(&self, number: &Decimal) -> Ordering {
        let order = number.cmp(&self.number.exact);
        if self.is_max { order } else { order.reverse() }
    }

    pub(super) fn allows(&self, number: &Decimal) -> bool {
        self.outward(number).is_lt() || !self.is_exclusive && *number == self.number.exact
    }

    /// Whether it allows all that another limit of the same sort does.
    pub(super) fn covers(&self, other: &Self) -> bool {
        self.allows(&other.number.exact) || other.is_exclusive && other.number == self.number
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = [["at least", "more than"], ["at most", "less than"]];
        write!(f, "{} {}", words[usize::from(self.is_max)][usize::from(self.is_exclusive)], self.number.text)?;
        let (one, many) = match self.of {
            Types::STRING => (" character", " characters"),
            Types::ARRAY => (" item", " items"),
            Types::OBJECT => (" property", " properties"),
            _ => ("", ""),
        };
        f.write_str(if self.number.text == "1" { one } else { many })
    }
}

#[derive(Clone)]
pub(super) struct Number {
    pub(super) exact: Decimal,
    /// As written, for messages.
    pub(super) text: String,
}

impl PartialEq for Number {
    fn eq(&self, other: &Self) -> bool {
        self.exact == other.exact
    }
}

/// `multipleOf`.
#[derive(PartialEq)]
pub(super) struct Divisor {
    pub(super) number: Number,
    digits: u128,
}

impl Divisor {
    /// Ten times as much still fits into 128 bits.
    pub(super) const DIGITS_MAX: usize = 37;

    pub(super) fn new(number: Number) -> Option<Self> {
        let Decimal { is_negative, digits, .. } = &number.exact;
        let digits = digits.parse().ok().filter(|_| !is_negative && digits.len() <= Self::DIGITS_MAX)?;
        Some(Self { number, digits })
    }

    pub(super) fn divides(&self, number: &Decimal) -> bool {
        // Zeros only supply the factors 2 and 5, and the divisor has fewer than 128 of each.
        let Ok(zeros) = usize::try_from((number.exponent - self.number.exact.exponent).min(128)) else {
            return number.digits.is_empty();
        };
        let digits = number.digits.bytes().map(|digit| digit - b'0').chain(std::iter::repeat_n(0, zeros));
        digits.fold(0, |rest, digit| (rest * 10 + u128::from(digit)) % self.digits) == 0
    }
}
