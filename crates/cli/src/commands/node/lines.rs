//! Escapes control characters in all lines of a node's log, because many of them have names that clients have chosen.

use std::{
    fmt,
    io::{self, Write},
};

use client::escape;
use tracing::field::{Field, Visit};
use tracing_subscriber::{
    field::{RecordFields, VisitOutput as _},
    fmt::{
        FormatFields,
        format::{DefaultVisitor, Writer},
    },
};

/// Writes the message and the fields of a line of text. The library alone leaves line breaks in a message, and all
/// control characters in a field that is written with `%`.
pub(super) struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut visitor = Escaping(DefaultVisitor::new(writer, true));
        fields.record(&mut visitor);
        visitor.0.finish()
    }
}

struct Escaping<'w>(DefaultVisitor<'w>);

impl Visit for Escaping<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.record_debug(field, &format_args!("{}", escape::controls(&format!("{value:?}"))));
    }
}

/// Takes whole lines of JSON, and escapes the control characters that JSON allows.
pub(super) struct EscapedJson<W>(pub(super) W);

impl<W: Write> Write for EscapedJson<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_all(escape::controls_except(&String::from_utf8_lossy(line), &['\n']).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, sync::Arc};

    use tracing_subscriber::{fmt::layer, layer::SubscriberExt as _};

    use super::*;

    #[test]
    fn a_name_forges_no_line_wherever_it_stands() {
        let name = "a\n\x1b[2K\u{202e}";
        let [text, json] = [(); 2].map(|()| tempfile::NamedTempFile::new().unwrap());
        let to_json = json.reopen().unwrap();
        let subscriber = tracing_subscriber::registry()
            .with(layer().with_ansi(false).fmt_fields(EscapedFields).with_writer(Arc::new(text.reopen().unwrap())))
            .with(layer().json().with_writer(move || EscapedJson(to_json.try_clone().unwrap())));
        tracing::subscriber::with_default(subscriber, || tracing::info!(group = %name, count = 1, "{name} left"));
        let [text, json] = [text, json].map(|file| fs::read_to_string(file).unwrap());
        assert!(text.ends_with("a\\n\\x1b[2K\\u202e left group=a\\n\\x1b[2K\\u202e count=1\n"), "{text}");
        assert!(json.is_ascii(), "{json}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&json).unwrap()["fields"]["group"], name);
    }
}
