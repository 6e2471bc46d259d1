//! Validates JSON and removes its whitespace, by copying whole runs of the input.
//!
//! This is a fast path. It gives up on anything unusual without saying why, and the caller then uses a general parser.

use super::{
    lexer::Lexer,
    scan::{number_end, plain_end},
    write_text,
};
use crate::VALUE_DEPTH_MAX;

/// The search for duplicate keys is quadratic, so it gives up on objects with more members.
const KEYS_MAX: usize = 64;

/// Appends what [`PlainJson`](crate::PlainJson) would write for a JSON text, which is never longer than the input.
/// Returns `false`, and appends nothing, if it gives up.
pub(crate) fn append_all(bytes: &[u8], out: &mut String) -> bool {
    let Ok(text) = str::from_utf8(bytes) else { return false };
    let (length, text) = (out.len(), text.trim_end_matches([' ', '\t', '\r', '\n']));
    let is_done = Compactor { text, copied: 0, out, keys: None }.run(0) == Some(text.len());
    if !is_done {
        out.truncate(length);
    }
    is_done
}

/// What [`Node::write`](super::Node::write) would write for the value at `at`, and where that value ends. It also gives
/// up on duplicate keys, which a tree merges. `keys` is scratch space.
pub(super) fn value<'a>(text: &'a str, at: usize, depth: usize, keys: &mut Vec<&'a [u8]>) -> Option<(String, usize)> {
    let mut out = String::new();
    keys.clear();
    let end = Compactor { text, copied: at, out: &mut out, keys: Some(keys) }.run(depth)?;
    Some((out, end))
}

/// Its methods take the position at which something starts, and return the position at which it ends.
struct Compactor<'a, 'o> {
    text: &'a str,
    /// The input before this position has been copied or skipped.
    copied: usize,
    out: &'o mut String,
    /// The keys of the open objects, if duplicates matter.
    keys: Option<&'o mut Vec<&'a [u8]>>,
}

impl Compactor<'_, '_> {
    fn run(mut self, depth: usize) -> Option<usize> {
        let end = self.value(self.copied, depth)?;
        self.skip(end, end);
        Some(end)
    }

    /// Copies the input up to `start`, and leaves out what follows up to `end`.
    fn skip(&mut self, start: usize, end: usize) {
        self.out.push_str(&self.text[self.copied..start]);
        self.copied = end;
    }

    /// The next byte that is not whitespace, and its position.
    #[inline(always)]
    fn token(&mut self, at: usize) -> Option<(u8, usize)> {
        let byte = *self.text.as_bytes().get(at)?;
        if byte > b' ' { Some((byte, at)) } else { self.token_after_whitespace(at) }
    }

    #[inline(never)]
    fn token_after_whitespace(&mut self, start: usize) -> Option<(u8, usize)> {
        let bytes = self.text.as_bytes();
        let at = start + bytes[start..].iter().position(|byte| !matches!(byte, b' ' | b'\t' | b'\r' | b'\n'))?;
        self.skip(start, at);
        Some((bytes[at], at))
    }

    #[inline(always)]
    fn value(&mut self, at: usize, depth: usize) -> Option<usize> {
        let ((first, at), bytes) = (self.token(at)?, self.text.as_bytes());
        let word = |word: &[u8]| bytes[at..].starts_with(word).then_some(at + word.len());
        match first {
            b'"' => self.string(at),
            b'{' | b'[' if depth >= VALUE_DEPTH_MAX => None,
            b'{' => self.object(at, depth + 1),
            b'[' => self.list(at, depth + 1),
            b'n' => word(b"null"),
            b't' => word(b"true"),
            b'f' => word(b"false"),
            _ => number_end(bytes, at),
        }
    }

    #[inline(always)]
    fn string(&mut self, quote: usize) -> Option<usize> {
        let end = plain_end(self.text.as_bytes(), quote + 1);
        if self.text.as_bytes().get(end) == Some(&b'"') { Some(end + 1) } else { self.escaped_string(quote) }
    }

    /// A character can be escaped in several ways, and the output uses only one of them.
    #[inline(never)]
    fn escaped_string(&mut self, quote: usize) -> Option<usize> {
        let (string, end) = Lexer::string_at(self.text, quote)?;
        self.skip(quote, end);
        write_text(&string, self.out);
        Some(end)
    }

    #[inline(never)]
    fn object(&mut self, brace: usize, depth: usize) -> Option<usize> {
        let outer_keys = self.keys.as_ref().map_or(0, |keys| keys.len());
        let mut next = self.token(brace + 1)?;
        if let (b'}', at) = next {
            return Some(at + 1);
        }
        while let (b'"', quote) = next {
            let end = self.string(quote)?;
            if let Some(keys) = &mut self.keys {
                // Keys with escapes can be equal although their text differs.
                let (key, is_escaped) = (&self.text.as_bytes()[quote..end], self.copied == end);
                if is_escaped || keys.len() - outer_keys == KEYS_MAX || keys[outer_keys..].contains(&key) {
                    return None;
                }
                keys.push(key);
            }
            let (b':', colon) = self.token(end)? else { return None };
            let end = self.value(colon + 1, depth)?;
            match self.token(end)? {
                (b',', comma) => next = self.token(comma + 1)?,
                (b'}', at) => {
                    self.keys.iter_mut().for_each(|keys| keys.truncate(outer_keys));
                    return Some(at + 1);
                }
                _ => return None,
            }
        }
        None
    }

    #[inline(never)]
    fn list(&mut self, bracket: usize, depth: usize) -> Option<usize> {
        let (first, mut at) = self.token(bracket + 1)?;
        if first == b']' {
            return Some(at + 1);
        }
        loop {
            let end = self.value(at, depth)?;
            match self.token(end)? {
                (b',', comma) => at = comma + 1,
                (b']', at) => return Some(at + 1),
                _ => return None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{
        PlainJson,
        json::{Node, Reader, decode},
    };

    fn json() -> impl Strategy<Value = String> {
        let string = r#""([a é]|\\[n/"\\]|\\u0061|\\u001b|\\ud83d|\\ude00){0,10}""#;
        let scalar = prop_oneof![string, r"null|true|false|-?(0|10)(\.50)?([eE][+-]?1)?"];
        let spaced = |value| (r"[ \n]?", value, r"[\t\r]?").prop_map(|(a, value, b)| format!("{a}{value}{b}"));
        spaced(scalar.boxed()).prop_recursive(4, 24, 4, move |inner| {
            let member = (r#" ?"(a|b|c|\\u0061)" ?:"#, inner.clone()).prop_map(|(key, value)| key + &value);
            let list = prop::collection::vec(inner, 0..4).prop_map(|items| format!("[{}]", items.join(",")));
            let object = prop::collection::vec(member, 0..4).prop_map(|members| format!("{{{}}}", members.join(",")));
            spaced(prop_oneof![list, object].boxed())
        })
    }

    fn assert_agrees(text: &str) {
        let (mut fast, mut general) = ("before".to_owned(), "before".to_owned());
        let is_valid = decode(text.as_bytes(), &mut PlainJson::new(&mut general)).is_ok();
        assert_eq!(append_all(text.as_bytes(), &mut fast), is_valid, "{text}");
        assert_eq!(fast, if is_valid { &general } else { "before" });
        assert!(fast.len() <= "before".len() + text.len());
        assert_eq!(Reader::read(text, Reader::compact), Node::parse(text).map(|node| node.to_string()));
    }

    #[test]
    fn deep_and_wide_values_agree_with_the_general_parsers() {
        for depth in [256, 257, 512, 513] {
            assert_agrees(&("[".repeat(depth) + &"]".repeat(depth)));
        }
        for width in [KEYS_MAX - 1, KEYS_MAX, KEYS_MAX + 1] {
            assert_agrees(&format!(
                r#"{{{}"0":1}}"#,
                String::from_iter((0..width).map(|key| format!(r#""{key}":0,"#)))
            ));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn valid_and_corrupt_json_agrees_with_the_general_parsers(
            text in json(),
            at: prop::sample::Index,
            cut in 0..2_usize,
            added in r#"[\x00\x0c "\\,:\[\]{}0e.é]{0,2}"#,
        ) {
            assert_agrees(&text);
            let mut chars = text.chars().collect::<Vec<_>>();
            let at = at.index(chars.len());
            chars.splice(at..at + cut, added.chars());
            assert_agrees(&String::from_iter(chars));
        }
    }
}
