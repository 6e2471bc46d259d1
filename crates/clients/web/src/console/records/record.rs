//! A record on a page, with a mark on the text that was searched for.

use std::{borrow::Cow, ops::Range};

use client::search::{Excerpt, FoundRecord, Piece, Typed, WithSchema, readable_json, unescape};
use tools::record_decoder;
use tools_common::human;

use super::{indent, types};
use crate::{
    console::{exact_time, schemas, topic},
    html,
    html::{Html, link},
};

/// How many bytes are shown as digits if nothing is readable.
const DIGITS_MAX: usize = 64;

/// The same between readable parts.
const DIGITS_BETWEEN_MAX: usize = 8;

/// How many characters of a value the line of a folded record has, and how many of them are before the match.
const LINE_MAX: usize = 240;
const BEFORE_MATCH: usize = 30;

/// Key and value: decoded, or else as they are.
fn parts(record: &FoundRecord) -> [Option<&Excerpt>; 2] {
    [(&record.key, 0), (&record.value, 1)].map(|(bytes, at)| match (&record.with_schemas[at], &record.typed[at]) {
        (Some(WithSchema { decoded: Ok((text, ..)), .. }), _) | (_, Some(Typed { decoded: Ok(text), .. })) => {
            Some(text)
        }
        _ => bytes.as_ref(),
    })
}

pub(super) fn address(record: &FoundRecord) -> String {
    let (partition, offset) = (record.partition.to_string(), record.offset.0.to_string());
    let mut query = vec![("topic", &*record.topic), ("partition", &partition), ("offset", &offset)];
    query.extend(
        types::PARAMETERS.into_iter().zip(&record.typed).filter_map(|(name, it)| Some((name, it.as_ref()?.name))),
    );
    link("/console/record", &query)
}

pub(super) fn written_at(record: &FoundRecord) -> Html {
    if record.timestamp.0 < 0 { html!("no timestamp") } else { exact_time(record.timestamp) }
}

/// The titles above the lines of records.
pub(super) fn titles() -> Html {
    html!(
        "<p class=\"line titles quiet\" aria-hidden=\"true\"><span>Timestamp</span><span>Partition:offset</span>\
         <span>Key</span><span>Value</span></p>"
    )
}

/// A record in one line.
fn line(record: &FoundRecord, names_topic: bool) -> Html {
    let [key, value] = parts(record);
    let [key_mismatch, value_mismatch] = record.typed.each_ref().map(|typed| match typed {
        Some(Typed { name, decoded: Err(_) }) => html!("<span class=\"risk\">not {}:</span> ", *name),
        _ => Html::default(),
    });
    let (key, value) = match decoded(record) {
        Some(text) => (Html::default(), html!("{}", text.chars().take(LINE_MAX).collect::<String>())),
        None => {
            (key.map_or_else(|| quiet("no key"), briefly), value.map_or_else(|| quiet("tombstone (null)"), briefly))
        }
    };
    html!(
        "<span class=\"quiet when\">{}</span> <span class=\"quiet place\" title=\"partition:offset\">{}{}:{}</span> \
         <bdi class=\"key\">{}{}</bdi> <bdi class=\"value\">{}{}</bdi>",
        written_at(record),
        if names_topic { html!("<span class=\"of-topic\">{}</span> ", &*record.topic) } else { Html::default() },
        record.partition,
        record.offset.0,
        key_mismatch,
        key,
        value_mismatch,
        value
    )
}

/// The beginning of a text, or the part around its match.
fn briefly(excerpt: &Excerpt) -> Html {
    let Some(text) = excerpt.text() else { return quiet(&human::counted(excerpt.size as i64, "byte")) };
    let matched = matched(excerpt).filter(|matched| text.get(matched.clone()).is_some()).unwrap_or(0..0);
    let start = text[..matched.start].char_indices().rev().take(BEFORE_MATCH).last().map_or(0, |(at, _)| at);
    let readable = readable(excerpt);
    let cut = |text: &str| readable(text).chars().take(LINE_MAX).collect::<String>().replace(['\n', '\r', '\t'], " ");
    let marked = if matched.is_empty() { Html::default() } else { html!("<b>{}</b>", cut(&text[matched.clone()])) };
    let dots = if start > 0 || excerpt.start > 0 { "…" } else { "" };
    html!("{}{}{}{}", dots, cut(&text[start..matched.start]), marked, cut(&text[matched.end..]))
}

/// Replaces the escapes in the pieces of an excerpt, if it is JSON.
fn readable(excerpt: &Excerpt) -> fn(&str) -> Cow<'_, str> {
    match excerpt.text().filter(|_| excerpt.start == 0).map(readable_json) {
        Some(Cow::Owned(_)) => unescape,
        _ => |text| text.into(),
    }
}

/// Where the match is in the text of an excerpt.
fn matched(excerpt: &Excerpt) -> Option<Range<usize>> {
    let mut at = 0;
    excerpt.pieces().into_iter().find_map(|piece| match piece {
        Piece::Match(text) => Some(at..at + text.len()),
        Piece::Text(text) => {
            at += text.len();
            None
        }
        Piece::Bytes(_) => None,
    })
}

/// For the page of a topic.
pub(super) fn glimpse(record: &FoundRecord) -> Html {
    html!("<li><a class=\"line\" href=\"{}\">{}</a></li>\n", address(record), line(record, false))
}

/// For a list. It folds to one line.
pub(super) fn item(record: &FoundRecord, names_topic: bool, is_open: bool) -> Html {
    html!(
        "<li><details{}><summary class=\"line\">{}</summary>{}\
         <p class=\"quiet\">{} · <a href=\"{}\">partition {}, offset {}</a></p></details></li>\n",
        if is_open { html!(" open") } else { Html::default() },
        line(record, names_topic),
        content(record),
        topic(&record.topic),
        address(record),
        record.partition,
        human::count(record.offset.0),
    )
}

/// Key, headers and value, each by itself.
pub(super) fn content(record: &FoundRecord) -> Html {
    let part = |excerpt: Option<&Excerpt>, none: &str| excerpt.map_or_else(|| quiet(none), indented);
    let row = |name: &str, text: Html, note: Html| html!("<dt>{}</dt><dd><pre>{}</pre>{}</dd>", name, text, note);
    let [of_key, of_value] = [("key", 0), ("value", 1)].map(|(name, at)| match &record.with_schemas[at] {
        None => match &record.typed[at] {
            None => Html::default(),
            Some(Typed { name: kind, decoded: Ok(_) }) => html!("<p class=\"quiet\">{} decoded as {}</p>", name, *kind),
            Some(Typed { decoded: Err(why), .. }) => html!("<p class=\"quiet\">{} not decoded: {}</p>", name, why),
        },
        Some(WithSchema { id, decoded: Ok((_, subject, number)) }) => {
            html!(
                "<p class=\"quiet\">{} decoded with {}</p>",
                name,
                schemas::version(subject, *number, &format!("schema {id}"))
            )
        }
        Some(WithSchema { decoded: Err(why), .. }) => html!("<p class=\"quiet\">{} not decoded: {}</p>", name, why),
    });
    let headers = record.headers.iter().map(|(name, value)| {
        html!(
            "<span class=\"header\">{}: {}</span>\n",
            shown(name),
            value.as_ref().map_or_else(|| quiet("null"), shown)
        )
    });
    let headers = (!record.headers.is_empty()).then(|| row("Headers", headers.collect(), Html::default()));
    let ([key, value], headers) = (parts(record), headers.unwrap_or_default());
    let (key, value) = match decoded(record) {
        Some(text) => (Html::default(), html!("<bdi>{}</bdi>", html::Lines(&text))),
        None => (row("Key", part(key, "no key"), of_key), part(value, "tombstone (null)")),
    };
    html!("<dl class=\"record\">{}{}{}</dl>", key, headers, row("Value", value, of_value))
}

/// JSON over several lines, and anything else as [`shown`].
fn indented(excerpt: &Excerpt) -> Html {
    let text = excerpt.text().filter(|_| excerpt.start == 0);
    match text.and_then(|text| indent::json(text, excerpt.is_cut(), matched(excerpt).unwrap_or(0..0))) {
        Some(json) if excerpt.is_cut() => {
            html!("{}… {}", json, quiet(&format!("({})", human::counted(excerpt.size as i64, "byte"))))
        }
        Some(json) => json,
        None => shown(excerpt),
    }
}

/// What a record of one of Kafka's own topics means.
pub(super) fn decoded(record: &FoundRecord) -> Option<String> {
    let [key, value] = [&record.key, &record.value].map(Option::as_ref);
    if key.into_iter().chain(value).any(|part| part.bytes.len() < part.size) || record.typed.iter().any(Option::is_some)
    {
        return None;
    }
    record_decoder::of_topic(&record.topic, key.map(|key| &key.bytes[..]), value.map(|value| &value.bytes[..]))
}

fn quiet(text: &str) -> Html {
    html!("<span class=\"quiet\">{}</span>", text)
}

/// A text as it is. Of binary data, the readable parts, with digits or the number of the bytes between them.
fn shown(excerpt: &Excerpt) -> Html {
    let pieces = excerpt.pieces();
    let size = human::counted(excerpt.size as i64, "byte");
    if let [Piece::Bytes(bytes)] = pieces[..] {
        let more = if excerpt.size > DIGITS_MAX { "…" } else { "" };
        return html!("{} {}{}", quiet(&size), digits(&bytes[..bytes.len().min(DIGITS_MAX)]), more);
    }
    let readable = readable(excerpt);
    let pieces = pieces.into_iter().map(|piece| match piece {
        Piece::Text(text) => html!("{}", html::Lines(&readable(text))),
        Piece::Match(text) => html!("<mark>{}</mark>", html::Lines(&readable(text))),
        Piece::Bytes(bytes) if bytes.len() <= DIGITS_BETWEEN_MAX => quiet(&format!("‹{}›", digits(bytes))),
        Piece::Bytes(bytes) => quiet(&format!("‹{}›", human::counted(bytes.len() as i64, "byte"))),
    });
    let dots = |is_cut: bool| if is_cut { "…" } else { "" };
    let text = html!("<bdi>{}{}{}</bdi>", dots(excerpt.start > 0), pieces.collect::<Html>(), dots(excerpt.is_cut()));
    if excerpt.text().is_some() && excerpt.bytes.len() == excerpt.size {
        return text;
    }
    let place = excerpt.match_at().map(|at| format!(", match at byte {}", human::count(at as i64)));
    html!("{} {}", text, quiet(&format!("({size}{})", place.unwrap_or_default())))
}

fn digits(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_no_text_are_digits() {
        let text = |bytes: &[u8]| {
            shown(&Excerpt { bytes: bytes.to_vec(), start: 0, size: bytes.len(), matched: None }).into_text()
        };
        assert_eq!(text(b"a<b\n"), "<bdi>a&lt;b\n</bdi>");
        assert_eq!(text(&[0, 255]), "<span class=\"quiet\">2 bytes</span> 00ff");
    }
}
