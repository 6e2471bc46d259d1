//! Selects records by their fields: `value.customer.id = 7 and key ~ eu`.
//!
//! A condition holds if any value at its path meets it; a path goes through lists. So a field that is absent meets
//! none. A key or value without a schema counts as JSON if it is that, and else as one text.

use std::{cmp::Ordering, str::FromStr};

use client::consumer::ConsumedRecord;
use schema::{Full, Nested, Scalar, Sink, json::Node};

use super::{Decoder, Part};
use crate::error::excerpt;

const CONDITIONS_MAX: usize = 32;

/// Longer ones come first.
const OPERATORS: [&str; 8] = ["!=", "<=", ">=", "==", "=", "<", ">", "~"];

#[derive(Clone, Debug, Default)]
pub struct Filter(Vec<Condition>);

#[derive(Clone, Debug)]
struct Condition {
    part: Part,
    path: Vec<String>,
    operator: &'static str,
    wanted: String,
    /// In quotes, it is text even if it looks like a number or null.
    is_quoted: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}. Example filter: value.customer.id = 7 and key ~ eu")]
pub struct FilterError(String);

/// Takes text in quotes, or up to a character that ends it.
fn word(rest: &mut &str, ends: fn(char) -> bool) -> Result<(String, bool), FilterError> {
    let Some(quote) = rest.chars().next().filter(|first| ['"', '\''].contains(first)) else {
        let (word, after) = rest.split_at(rest.find(ends).unwrap_or(rest.len()));
        *rest = after;
        return Ok((word.to_owned(), false));
    };
    let mut is_escaped = false;
    let is_end = |c| {
        let was_escaped = is_escaped;
        is_escaped = !was_escaped && c == '\\' && quote == '"';
        !was_escaped && c == quote
    };
    let end = rest[1..].find(is_end).ok_or_else(|| FilterError("A closing quote is missing".to_owned()))?;
    let (quoted, after) = rest.split_at(end + 2);
    *rest = after;
    let unescaped = Node::parse(quoted).ok().and_then(|node| node.text().map(str::to_owned));
    Ok((unescaped.unwrap_or_else(|| quoted[1..=end].to_owned()), true))
}

impl FromStr for Filter {
    type Err = FilterError;

    fn from_str(text: &str) -> Result<Self, FilterError> {
        let (mut rest, mut conditions) = (text.trim(), Vec::new());
        let expected = |what: &str, rest: &str| match rest {
            "" => FilterError(format!("{what} is missing at the end")),
            _ => FilterError(format!("{what} is missing before '{}'", excerpt(rest))),
        };
        while !rest.is_empty() {
            if !conditions.is_empty() {
                let (and, after) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
                rest = and
                    .eq_ignore_ascii_case("and")
                    .then(|| after.trim_start())
                    .ok_or_else(|| expected("'and'", rest))?;
            }
            let (start, ends_name) = (rest, |c: char| c.is_whitespace() || ".=!<>~".contains(c));
            let name = word(&mut rest, ends_name)?.0;
            let part = Part::BOTH.into_iter().find(|part| part.name() == name);
            let (part, mut path) = (part.ok_or_else(|| expected("'key' or 'value'", start))?, Vec::new());
            while let Some(after) = rest.strip_prefix('.') {
                rest = after;
                path.push(word(&mut rest, ends_name)?.0);
            }
            rest = rest.trim_start();
            let operator = OPERATORS.into_iter().find(|operator| rest.starts_with(operator));
            let operator = operator.ok_or_else(|| expected("One of = != < <= > >= ~", rest))?;
            rest = rest[operator.len()..].trim_start();
            let (wanted, is_quoted) = word(&mut rest, char::is_whitespace)?;
            if wanted.is_empty() && !is_quoted {
                return Err(expected("A value", rest));
            }
            conditions.push(Condition { part, path, operator, wanted, is_quoted });
            if conditions.len() > CONDITIONS_MAX {
                return Err(FilterError(format!("There are more than {CONDITIONS_MAX} conditions")));
            }
            rest = rest.trim_start();
        }
        Ok(Self(conditions))
    }
}

impl Condition {
    fn holds(&self, value: Scalar<'_>, text: &str) -> bool {
        if self.operator == "~" {
            return value != Scalar::Null && text.contains(&self.wanted);
        }
        let is_null = !self.is_quoted && self.wanted == "null";
        let order = match value {
            Scalar::Null => is_null.then_some(Ordering::Equal),
            _ if is_null => None,
            Scalar::Bool(_) => (text == self.wanted).then_some(Ordering::Equal),
            Scalar::Timestamp { .. } | Scalar::Time(_) => value.compare_time(&self.wanted),
            _ if value.is_quoted() => Some(text.cmp(&self.wanted)),
            _ => schema::compare_numbers(text, &self.wanted),
        };
        match self.operator {
            "!=" => order != Some(Ordering::Equal),
            "<" => order == Some(Ordering::Less),
            ">" => order == Some(Ordering::Greater),
            "<=" => order.is_some_and(Ordering::is_le),
            ">=" => order.is_some_and(Ordering::is_ge),
            _ => order == Some(Ordering::Equal),
        }
    }
}

/// Notes which conditions the values of one key or value meet. Each set of conditions is one bit for each.
struct Matcher<'a> {
    conditions: &'a [Condition],
    /// For each record or map around the value: the conditions whose paths lead into it.
    outer: Vec<u32>,
    /// Those whose paths lead to the value.
    current: u32,
    met: u32,
    text: String,
}

impl<'a> Matcher<'a> {
    fn new(conditions: &'a [Condition], part: Part) -> Self {
        let mut matcher = Self { conditions, outer: Vec::new(), current: 0, met: 0, text: String::new() };
        matcher.current = matcher.those(u32::MAX, |condition| condition.part == part);
        matcher
    }

    fn those(&self, among: u32, test: impl Fn(&Condition) -> bool) -> u32 {
        let all = self.conditions.iter().enumerate().filter(|(index, one)| among >> index & 1 == 1 && test(one));
        all.fold(0, |bits, (index, _)| bits | 1 << index)
    }

    /// `~` also looks into all that is below its path.
    fn has_arrived(&self, condition: &Condition, depth: usize) -> bool {
        condition.path.len() == depth || condition.path.len() < depth && condition.operator == "~"
    }
}

impl Sink for Matcher<'_> {
    fn scalar(&mut self, value: Scalar<'_>) -> Result<(), Full> {
        self.text.clear();
        value.write(&mut self.text);
        let depth = self.outer.len();
        self.met |= self.those(self.current, |one| self.has_arrived(one, depth) && one.holds(value, &self.text));
        Ok(())
    }

    fn begin(&mut self, nested: Nested) -> Result<(), Full> {
        if nested != Nested::List {
            // It is equal to no scalar.
            self.met |= self.those(self.current, |one| one.path.len() == self.outer.len() && one.operator == "!=");
            self.outer.push(self.current);
        }
        Ok(())
    }

    fn field(&mut self, name: &str) -> Result<bool, Full> {
        let (depth, among) = (self.outer.len(), self.outer.last().copied().unwrap_or(0));
        let leads_on = |one: &Condition| one.path.get(depth - 1).map_or(one.operator == "~", |step| step == name);
        self.current = self.those(among, leads_on);
        Ok(self.current != 0)
    }

    fn end(&mut self, nested: Nested) -> Result<(), Full> {
        if nested != Nested::List {
            self.current = self.outer.pop().unwrap_or(0);
        }
        Ok(())
    }
}

impl Filter {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a record meets all conditions. `None` if that is not known, because it cannot be decoded.
    pub fn takes(&self, record: &ConsumedRecord, decoder: &mut Decoder) -> Option<bool> {
        let mut is_known = true;
        for part in Part::BOTH {
            let mut matcher = Matcher::new(&self.0, part);
            let all = matcher.current;
            if all == 0 {
                continue;
            }
            // The matcher copies each scalar, and invalid UTF-8 triples in size on the way.
            let _lease = budget::reserve(6 * part.of(record).map_or(0, <[u8]>::len)).ok()?;
            match (decoder.decode(record, part, &mut matcher), part.of(record)) {
                (Some(decoded), _) if decoded.result.is_err() => {
                    is_known = false;
                    continue;
                }
                (Some(_), _) => {}
                (None, None) => _ = matcher.scalar(Scalar::Null),
                (None, Some(bytes)) => {
                    if schema::json::decode(bytes, &mut matcher).is_err() {
                        matcher = Matcher::new(&self.0, part);
                        _ = matcher.scalar(Scalar::Text(&String::from_utf8_lossy(bytes)));
                    }
                }
            }
            if matcher.met != all {
                return Some(false);
            }
        }
        is_known.then_some(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_follow_paths_through_lists_and_compare_numbers_exactly() {
        let value = r#"{"id":9007199254740993,"a b":null,"items":[{"n":1.50,"tag":"x y"},{"n":10}],"c":{"d":"eu-1"}}"#;
        let holds = |text: &str| {
            let Filter(conditions) = text.parse().unwrap();
            let mut matcher = Matcher::new(&conditions, Part::Value);
            let all = matcher.current;
            schema::json::decode(value.as_bytes(), &mut matcher).unwrap();
            matcher.met == all
        };
        for text in [
            "value.id=9007199254740993 AND value.id > 9007199254740992",
            r#"value.items.n = 1.5 and value.items.n >= 1e1 and value.items.tag = "x\u0020y""#,
            "value.'a b' = null and value.c != null and value.c.d < f",
            "value ~ eu- and value.c ~ 1",
        ] {
            assert!(holds(text), "{text}");
        }
        for text in
            ["value.id = 9007199254740992", "value.n = 10", "value.none != 1", "value.'a b' = 'null'", "value.c ~ x"]
        {
            assert!(!holds(text), "{text}");
        }
        for text in ["id = 1", "value.id", "value.id =", "value = 1 or key = 2", "value = 'a", "key = 1 and"] {
            assert!(text.parse::<Filter>().is_err(), "{text}");
        }
    }
}
