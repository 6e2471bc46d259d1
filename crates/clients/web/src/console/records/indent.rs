//! Indents JSON. Numbers and repeated keys stay as they are, and needless escapes become characters.

use std::ops::Range;

use client::search::unescape;

use crate::{html, html::Html};

/// Deeper levels are not indented further.
const DEPTH_MAX: usize = 12;

/// `None` if the text is no object or list. Of one that `is_cut`, only the beginning has to look like that.
pub(super) fn json(text: &str, is_cut: bool, matched: Range<usize>) -> Option<Html> {
    let is_valid = match is_cut {
        true => text.trim_start_matches(|c: char| "[{".contains(c) || c.is_ascii_whitespace()).starts_with('"'),
        false => schema::json::decode(text.as_bytes(), &mut schema::Discard).is_ok(),
    };
    if !text.trim_start().starts_with(['{', '[']) || !is_valid {
        return None;
    }
    let (bytes, mut out, mut depth, mut at) = (text.as_bytes(), Html::default(), 0_usize, 0);
    let break_at = |depth: usize| html!("\n{}", "  ".repeat(depth.min(DEPTH_MAX)));
    let next = |at: usize| bytes[at..].iter().find(|byte| !byte.is_ascii_whitespace()).copied();
    let mut is_empty = false;
    while let Some(&first) = bytes.get(at) {
        let end = end_of_token(bytes, at);
        let token = marked(text, at..end, &matched);
        match first {
            b'{' | b'[' => {
                (depth, is_empty) = (depth + 1, matches!(next(end), Some(b'}' | b']')));
                out.extend([token].into_iter().chain((!is_empty).then(|| break_at(depth))));
            }
            b'}' | b']' => {
                depth = depth.saturating_sub(1);
                out.extend((!std::mem::take(&mut is_empty)).then(|| break_at(depth)).into_iter().chain([token]));
            }
            b',' => out.extend([token, break_at(depth)]),
            b':' => out.extend([token, html!(" ")]),
            b'"' if next(end) == Some(b':') => out.push(html!("<span class=\"field\">{}</span>", token)),
            b'"' => out.push(html!("<bdi>{}</bdi>", token)),
            _ if first.is_ascii_whitespace() => {}
            _ => out.push(html!("<span class=\"literal\">{}</span>", token)),
        }
        at = end;
    }
    Some(out)
}

fn end_of_token(bytes: &[u8], start: usize) -> usize {
    let is_delimiter = |byte: &u8| b"{}[],:\"".contains(byte) || byte.is_ascii_whitespace();
    let mut at = start + 1;
    if bytes[start] == b'"' {
        while at < bytes.len() && bytes[at] != b'"' {
            at += if bytes[at] == b'\\' { 2 } else { 1 };
        }
        return (at + 1).min(bytes.len());
    }
    while !is_delimiter(&bytes[start]) && bytes.get(at).is_some_and(|byte| !is_delimiter(byte)) {
        at += 1;
    }
    at
}

fn marked(text: &str, token: Range<usize>, matched: &Range<usize>) -> Html {
    let [from, to] = [matched.start, matched.end].map(|at| at.clamp(token.start, token.end));
    match (text.get(token.start..from), text.get(from..to), text.get(to..token.end)) {
        (Some(before), Some(own), Some(after)) if !own.is_empty() => {
            html!("{}<mark>{}</mark>{}", &*unescape(before), &*unescape(own), &*unescape(after))
        }
        _ => html!("{}", &*unescape(&text[token])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(html: Html) -> String {
        let text = html.into_text().replace("<mark>", "«").replace("</mark>", "»");
        text.split('<')
            .map(|part| part.split_once('>').map_or(part, |it| it.1))
            .collect::<String>()
            .replace("&quot;", "\"")
    }

    #[test]
    fn only_the_space_between_tokens_changes() {
        let text = r#"{"a" : [1.10,{ }],"a":"é, \"x\": {"}"#;
        let expected = "{\n  \"a\": [\n    «1.1»0,\n    {}\n  ],\n  \"a\": \"é, \\\"x\\\": {\"\n}";
        assert_eq!(plain(json(text, false, 8..11).unwrap()), expected);
        for end in (2..text.len()).filter(|end| text.is_char_boundary(*end)) {
            let without_space = |text: &str| text.replace([' ', '\n'], "");
            assert_eq!(without_space(&plain(json(&text[..end], true, 0..0).unwrap())), without_space(&text[..end]));
        }
        for (text, is_cut) in [("[INFO] a, b", false), ("[INFO] a, b", true), ("\"text\"", false), ("{\"a\":", false)] {
            assert_eq!(json(text, is_cut, 0..0), None, "{text}");
        }
    }
}
