//! The keys of Debezium's change events, which are JSON objects with the columns of the primary key.
//!
//! A key's identity ignores the spelling of its numbers, but not the names of its fields: a topic may combine several
//! tables, and `{"order_id":1}` must not delete `{"user_id":1}`. So a renamed key column can only be reported.

use schema::{Full, Nested, Scalar, Sink};
use serde::{Deserialize, Serialize};

/// A number with a larger exponent keeps its spelling.
const EXPONENT_MAX: u16 = 1000;

/// Names that differ only after this many bytes count as equal.
const NAMES_BYTES_MAX: usize = 200;

/// Spells the numbers of an object without exponents and trailing zeros, and its integers without quotes, so that a
/// change of a column's scale, or between integer and text, does not change its keys. `None` if the key stays as it is.
pub(crate) fn normalized(key: &[u8]) -> Option<String> {
    let may_change = key.windows(2).any(|pair| matches!(pair, [b'0'..=b'9', b'.' | b'e' | b'E' | b'"']));
    if !key.starts_with(b"{") || !may_change {
        return None;
    }
    let text = str::from_utf8(key).ok()?;
    let (mut out, mut rest) = (String::new(), text);
    while let Some(start) = rest.find(|letter: char| letter == '"' || letter.is_ascii_digit()) {
        out.push_str(&rest[..start]);
        rest = &rest[start..];
        let length = if rest.starts_with('"') { string_length(rest)? } else { number_length(rest) };
        let token = &rest[..length];
        rest = &rest[length..];
        match quoted_integer(token) {
            Some(integer) if !rest.trim_start().starts_with(':') => out.push_str(integer),
            _ => out.push_str(plain_number(token).as_deref().unwrap_or(token)),
        }
    }
    out.push_str(rest);
    (out != text).then_some(out)
}

/// Only the one spelling that a cast to text gives, because `"01"` and `"1"` are different keys.
fn quoted_integer(token: &str) -> Option<&str> {
    let text = token.strip_prefix('"')?.strip_suffix('"')?;
    text.parse::<i128>().is_ok_and(|integer| integer.to_string() == text).then_some(text)
}

/// Including its quotes.
fn string_length(text: &str) -> Option<usize> {
    let mut at = 1;
    loop {
        match text.as_bytes().get(at)? {
            b'"' => return Some(at + 1),
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
}

fn number_length(text: &str) -> usize {
    text.find(|letter| !matches!(letter, '0'..='9' | '.' | 'e' | 'E' | '+' | '-')).unwrap_or(text.len())
}

/// `None` unless the token is a number without a sign.
fn plain_number(token: &str) -> Option<String> {
    let (mantissa, exponent) = token.split_once(['e', 'E']).unwrap_or((token, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent = exponent.parse::<i16>().ok().filter(|exponent| exponent.unsigned_abs() <= EXPONENT_MAX)?;
    if !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let zeros = "0".repeat(exponent.unsigned_abs().into());
    let digits = format!("{zeros}{whole}{fraction}{zeros}");
    let (whole, fraction) = digits.split_at((zeros.len() + whole.len()).checked_add_signed(exponent.into())?);
    let (whole, fraction) = (whole.trim_start_matches('0'), fraction.trim_end_matches('0'));
    let point = if fraction.is_empty() { "" } else { "." };
    Some(format!("{whole:0>1}{point}{fraction}"))
}

/// The first two different lists of field names among some keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyFields(Vec<String>);

impl KeyFields {
    /// Returns whether this key is the first whose fields differ from those of the others.
    pub(crate) fn add(&mut self, key: &[u8]) -> bool {
        let mut names = Names(String::new());
        self.0.len() < 2
            && key.starts_with(b"{")
            && schema::json::decode(key, &mut names).is_ok()
            && self.insert(names.0)
    }

    fn insert(&mut self, names: String) -> bool {
        let is_new = self.0.len() < 2 && !self.0.contains(&names);
        self.0.extend(is_new.then_some(names));
        is_new && self.0.len() == 2
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        for names in &other.0 {
            self.insert(names.clone());
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn warning(&self) -> Option<String> {
        let [one, other] = &self.0[..] else { return None };
        Some(format!(
            "some keys have the fields ({one}) and others ({other}). If a key column was renamed, rows from before \
             that are never replaced or deleted; take a new snapshot into a new topic"
        ))
    }
}

/// Collects the names at the top level of an object.
struct Names(String);

impl Sink for Names {
    fn scalar(&mut self, _: Scalar<'_>) -> Result<(), Full> {
        Ok(())
    }

    fn begin(&mut self, _: Nested) -> Result<(), Full> {
        Ok(())
    }

    fn field(&mut self, name: &str) -> Result<bool, Full> {
        if !self.0.is_empty() {
            self.0.push_str(", ");
        }
        self.0.push_str(name);
        self.0.truncate(self.0.floor_char_boundary(NAMES_BYTES_MAX));
        Ok(false)
    }

    fn end(&mut self, _: Nested) -> Result<(), Full> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_numbers_have_one_spelling_and_text_keeps_its_own() {
        for (key, expected) in [
            (r#"{"a":1.5000,"b":-100.00,"c":100}"#, Some(r#"{"a":1.5,"b":-100,"c":100}"#)),
            (r#"{"a":0E-8,"b":1.2E+3,"c":15e-3,"d":true}"#, Some(r#"{"a":0,"b":1200,"c":0.015,"d":true}"#)),
            (r#"{"1.0":"\"1.50é","b":2.0}"#, Some(r#"{"1.0":"\"1.50é","b":2}"#)),
            (r#"{"1":"1","b":"-20"}"#, Some(r#"{"1":1,"b":-20}"#)),
            (r#"{"a":"01","b":"+1","c":"-0","d":"1.0","e":"x1"}"#, None),
            (r#"{"a":1.5,"b":1e9999}"#, None),
            (r#"{"a":1.0,"b\"#, None),
            ("1.50", None),
        ] {
            assert_eq!(normalized(key.as_bytes()).as_deref(), expected, "{key}");
        }
    }

    #[test]
    fn renamed_fields_are_reported_once() {
        let mut fields = KeyFields::default();
        let keys = [r#"{"id":1}"#, "text", r#"{"id":{"x":2}}"#, r#"{"no":1,"n":2}"#, r#"{"other":1}"#];
        assert_eq!(keys.map(|key| fields.add(key.as_bytes())), [false, false, false, true, false]);
        assert!(fields.warning().unwrap().contains("(id) and others (no, n)"));
    }
}
