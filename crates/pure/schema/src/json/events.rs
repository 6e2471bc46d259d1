//! Passes JSON to a sink, without building a tree.
//!
//! A query runs this for each record, so it only finds out whether a text is JSON. If not, the [`Lexer`] says why.

use super::{
    lexer::{Lexer, Token},
    scan::{number_end, plain_end},
};
use crate::{Full, Invalid, Nested, Scalar, Sink, Undecodable, VALUE_DEPTH_MAX};

enum Stop {
    Malformed,
    TooDeep,
    Full,
}

impl From<Full> for Stop {
    fn from(Full: Full) -> Self {
        Self::Full
    }
}

/// Objects are records. What the sink does not want is still checked.
///
/// # Errors
/// It is not JSON, nests too deep, or the sink is full.
pub fn decode<S: Sink + ?Sized>(bytes: &[u8], sink: &mut S) -> Result<(), Undecodable> {
    let whole = str::from_utf8(bytes).map_err(|_| Undecodable::Malformed("not JSON: it is not UTF-8".to_owned()))?;
    let text = whole.strip_prefix('\u{feff}').unwrap_or(whole);
    match value::<S, true>(text, 0, sink, 0) {
        Ok(end) if token(text, end).is_err() => Ok(()),
        Ok(_) | Err(Stop::Malformed) => Err(why_malformed(whole)),
        Err(Stop::TooDeep) => Err(Undecodable::TooDeep),
        Err(Stop::Full) => Err(Full.into()),
    }
}

/// The next byte that is not a space, and where it is.
#[inline]
fn token(text: &str, mut at: usize) -> Result<(u8, usize), Stop> {
    loop {
        match text.as_bytes().get(at) {
            Some(b' ' | b'\t' | b'\r' | b'\n') => at += 1,
            Some(byte) => return Ok((*byte, at)),
            None => return Err(Stop::Malformed),
        }
    }
}

/// Reads a value, and returns where it ends. The sink gets it only if it is `WANTED`.
#[inline]
fn value<S: Sink + ?Sized, const WANTED: bool>(
    text: &str,
    at: usize,
    sink: &mut S,
    depth: usize,
) -> Result<usize, Stop> {
    let (first, at) = token(text, at)?;
    let word = |word: &str, value| match text.as_bytes()[at..].starts_with(word.as_bytes()) {
        true => Ok((at + word.len(), value)),
        false => Err(Stop::Malformed),
    };
    let (end, scalar) = match first {
        b'"' => {
            let pass = |text: &str| if WANTED { sink.scalar(Scalar::Text(text)) } else { Ok(()) };
            return string(text, at, pass).map(|(end, ())| end);
        }
        b'{' | b'[' if depth == VALUE_DEPTH_MAX => return Err(Stop::TooDeep),
        b'{' => return object::<S, WANTED>(text, at + 1, sink, depth + 1),
        b'[' => return list::<S, WANTED>(text, at + 1, sink, depth + 1),
        b'n' => word("null", Scalar::Null)?,
        b't' => word("true", Scalar::Bool(true))?,
        b'f' => word("false", Scalar::Bool(false))?,
        _ => {
            let end = number_end(text.as_bytes(), at).ok_or(Stop::Malformed)?;
            (end, Scalar::Number(if WANTED { &text[at..end] } else { "" }))
        }
    };
    if WANTED {
        sink.scalar(scalar)?;
    }
    Ok(end)
}

#[inline(never)]
fn object<S: Sink + ?Sized, const WANTED: bool>(
    text: &str,
    at: usize,
    sink: &mut S,
    depth: usize,
) -> Result<usize, Stop> {
    if WANTED {
        sink.begin(Nested::Record)?;
    }
    let (mut next, mut at) = token(text, at)?;
    while next == b'"' {
        let (end, is_wanted) = string(text, at, |key| if WANTED { sink.field(key) } else { Ok(false) })?;
        let (b':', colon) = token(text, end)? else { return Err(Stop::Malformed) };
        let end = match WANTED && is_wanted {
            true => value::<S, WANTED>(text, colon + 1, sink, depth)?,
            false => value::<S, false>(text, colon + 1, sink, depth)?,
        };
        (next, at) = match token(text, end)? {
            (b',', comma) if let quote @ (b'"', _) = token(text, comma + 1)? => quote,
            brace @ (b'}', _) => brace,
            _ => return Err(Stop::Malformed),
        };
    }
    if next != b'}' {
        return Err(Stop::Malformed);
    }
    if WANTED {
        sink.end(Nested::Record)?;
    }
    Ok(at + 1)
}

#[inline(never)]
fn list<S: Sink + ?Sized, const WANTED: bool>(
    text: &str,
    mut at: usize,
    sink: &mut S,
    depth: usize,
) -> Result<usize, Stop> {
    if WANTED {
        sink.begin(Nested::List)?;
    }
    let bracket = match token(text, at)? {
        (b']', bracket) => bracket,
        _ => loop {
            match token(text, value::<S, WANTED>(text, at, sink, depth)?)? {
                (b',', comma) => at = comma + 1,
                (b']', bracket) => break bracket,
                _ => return Err(Stop::Malformed),
            }
        },
    };
    if WANTED {
        sink.end(Nested::List)?;
    }
    Ok(bracket + 1)
}

#[inline]
fn string<T>(text: &str, quote: usize, pass: impl FnOnce(&str) -> Result<T, Full>) -> Result<(usize, T), Stop> {
    let end = plain_end(text.as_bytes(), quote + 1);
    let unescaped;
    let (string, end) = if text.as_bytes().get(end) == Some(&b'"') {
        (text.get(quote + 1..end).unwrap_or_default(), end + 1)
    } else {
        unescaped = Lexer::string_at(text, quote).ok_or(Stop::Malformed)?;
        (&*unescaped.0, unescaped.1)
    };
    Ok((end, pass(string)?))
}

#[cold]
fn why_malformed(text: &str) -> Undecodable {
    let mut lexer = Lexer::new(text, false);
    let invalid = skip(&mut lexer, 0).and_then(|()| lexer.finish()).err();
    Undecodable::Malformed(invalid.map_or_else(|| "not JSON".to_owned(), |invalid| crate::Unfit::from(invalid).why))
}

fn skip(lexer: &mut Lexer<'_>, depth: usize) -> Result<(), Invalid> {
    let ((at, token), mut is_first) = (lexer.value()?, true);
    loop {
        let goes_on = match token {
            Token::List | Token::Object if depth == VALUE_DEPTH_MAX => return Err(lexer.invalid(at, "too many levels")),
            Token::List => lexer.has_item(is_first)?,
            Token::Object => lexer.key(is_first)?.is_some(),
            _ => false,
        };
        if !goes_on {
            return Ok(());
        }
        skip(lexer, depth + 1)?;
        is_first = false;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{PlainJson, json::Node};

    struct WantsNoField;

    impl Sink for WantsNoField {
        fn scalar(&mut self, _: Scalar<'_>) -> Result<(), Full> {
            Ok(())
        }

        fn begin(&mut self, _: Nested) -> Result<(), Full> {
            Ok(())
        }

        fn field(&mut self, _: &str) -> Result<bool, Full> {
            Ok(false)
        }

        fn end(&mut self, _: Nested) -> Result<(), Full> {
            Ok(())
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]

        #[test]
        fn events_agree_with_the_tree_whether_or_not_a_field_is_wanted(
            at: prop::sample::Index,
            cut in 0..3_usize,
            added in r#"[\x00-\x01\n "\\,:\[\]{}0-1eE.+u\-é]{0,2}"#,
        ) {
            let mut text = r#"{"a":[0,-1.5e+3,true,null,[]],"a longer key, é":{"b\n":"x\u00e9 and more","c":{}}, "d":"x"}"#
                .chars()
                .collect::<Vec<_>>();
            let at = at.index(text.len() - 1);
            text.splice(at..at + cut, added.chars());
            let (text, mut out) = (String::from_iter(text), String::new());
            let decoded = decode(text.as_bytes(), &mut PlainJson::new(&mut out));
            prop_assert_eq!(&decoded, &decode(text.as_bytes(), &mut WantsNoField));
            let again = decoded.ok().map(|()| Node::parse(&out).unwrap().to_string());
            prop_assert_eq!(again, Node::parse(&text).ok().map(|node| node.to_string()));
        }
    }
}
