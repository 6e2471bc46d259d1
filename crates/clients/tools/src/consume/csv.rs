//! Writes records as CSV (RFC 4180) for spreadsheets. Unlike JSON lines, this format is lossy.

use std::{
    borrow::Cow,
    io::{self, Write},
};

use client::{consumer::ConsumedRecord, escape, instant, search::readable_json};
use tools_common::hex;

/// Without the byte-order mark, Excel assumes a legacy encoding.
pub(super) const HEADER: &str = "\u{feff}topic,partition,offset,timestamp,key,value,headers\r\n";

/// Writes a row, with these bytes for the key and the value.
pub(super) fn write(record: &ConsumedRecord, parts: [Option<&[u8]>; 2], out: &mut dyn Write) -> io::Result<()> {
    let [key, value] = parts.map(|part| part.map(|bytes| cell(&text(bytes))).unwrap_or_default());
    let headers = record.headers.iter().map(|(name, value)| match value {
        Some(value) => format!("{}={}", text(name), text(value)),
        None => text(name).into_owned(),
    });
    let (topic, headers) = (cell(&record.topic), cell(&headers.collect::<Vec<_>>().join("\n")));
    let (partition, offset, time) = (record.partition, record.offset, instant::show(record.timestamp));
    write!(out, "{topic},{partition},{offset},{time},{key},{value},{headers}\r\n")
}

/// Binary data becomes hex.
fn text(bytes: &[u8]) -> Cow<'_, str> {
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains(|c: char| c.is_control() && !"\n\r\t\x1b".contains(c)) => readable_json(text),
        _ => format!("0x{}", hex(bytes)).into(),
    }
}

/// Quotes text, and puts an apostrophe before anything that a spreadsheet could evaluate as a formula.
fn cell(text: &str) -> String {
    if text.bytes().all(|byte| byte.is_ascii_digit() || b"-.e".contains(&byte)) && text.parse::<f64>().is_ok() {
        return text.to_owned();
    }
    let (mut cell, mut may_start_cell) = (String::from('"'), true);
    for c in escape::controls_except(text, &['\n', '\r', '\t']).chars() {
        match c {
            '=' | '+' | '-' | '@' | '＝' | '＋' | '－' | '＠' if may_start_cell => cell.push('\''),
            '"' => cell.push('"'),
            _ => {}
        }
        cell.push(c);
        // A spreadsheet that expects another delimiter ignores our quotes, and splits the text at these characters.
        may_start_cell = matches!(c, ';' | '\t' | '\r' | '\n') || (may_start_cell && (c == '"' || c.is_whitespace()));
    }
    cell + "\""
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_can_become_a_formula() {
        for (value, expected) in [
            (&b"=1+1"[..], r#""'=1+1""#),
            (b" @SUM(A1)", r#"" '@SUM(A1)""#),
            (b"-1+1", r#""'-1+1""#),
            (b"\t+x", "\"\t'+x\""),
            (b"a;\"=b\n=c", "\"a;\"\"'=b\n'=c\""),
            (b"-1.5", "-1.5"),
            (b"-inf", r#""'-inf""#),
            (br#"{"a":-1,"b":"\u00fc"}"#, r#""{""a"":-1,""b"":""ü""}""#),
            (b"\0\xff", r#""0x00ff""#),
            (b"\x1b[2J", r#""\x1b[2J""#),
        ] {
            assert_eq!(cell(&text(value)), expected);
        }
    }
}
