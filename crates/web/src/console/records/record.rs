//! A record on a page, with a mark on the text that was searched for.

use client::search::{Excerpt, FoundRecord, Piece, WithSchema};
use tools::{human, record_decoder};

use crate::{
    console::{schemas, time, topic},
    html,
    html::Html,
};

/// How many bytes are shown as digits if nothing is readable.
const DIGITS_MAX: usize = 64;

/// The same between readable parts.
const DIGITS_BETWEEN_MAX: usize = 8;

pub(super) fn record(record: &FoundRecord) -> Html {
    let part = |excerpt: &Option<Excerpt>, none: &str| excerpt.as_ref().map_or_else(|| quiet(none), shown);
    let headers = record
        .headers
        .iter()
        .map(|(name, value)| html!("<span class=\"header\">{}: {}</span> ", shown(name), part(value, "null")));
    let [key, value] = [(&record.key, 0), (&record.value, 1)].map(|(bytes, at)| match &record.with_schemas[at] {
        Some(WithSchema { decoded: Ok((text, ..)), .. }) => Some(text.clone()),
        _ => bytes.clone(),
    });
    let schemas = ["key", "value"].into_iter().zip(&record.with_schemas).map(|(name, schema)| match schema {
        None => Html::default(),
        Some(WithSchema { id, decoded: Ok((_, subject, number)) }) => {
            html!(", {} with {}", name, schemas::version(subject, *number, &format!("schema {id}")))
        }
        Some(WithSchema { decoded: Err(why), .. }) => html!(", {} not decoded: {}", name, why),
    });
    let content = match decoded(record) {
        Some(text) => html!("<bdi>{}</bdi> ", html::Lines(&text)),
        None => html!("<b>{}</b> {} ", part(&key, "no key"), part(&value, "deleted (null)")),
    };
    html!(
        "<li><p class=\"quiet\">{} {} partition {}, offset {}{}</p><p class=\"record\">{}{}</p></li>\n",
        if record.timestamp.0 < 0 { html!("no time,") } else { time(record.timestamp) },
        topic(&record.topic),
        record.partition,
        human::count(record.offset.0),
        schemas.collect::<Html>(),
        content,
        headers.collect::<Html>(),
    )
}

/// What a record of one of Kafka's own topics means.
pub(super) fn decoded(record: &FoundRecord) -> Option<String> {
    let [key, value] = [&record.key, &record.value].map(Option::as_ref);
    if key.into_iter().chain(value).any(|part| part.bytes.len() < part.size) {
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
    let pieces = pieces.into_iter().map(|piece| match piece {
        Piece::Text(text) => html!("{}", html::Lines(text)),
        Piece::Match(text) => html!("<mark>{}</mark>", html::Lines(text)),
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
