//! PEM: certificates and keys as text.
//!
//! ```text
//! -----BEGIN CERTIFICATE-----
//! MIIB…                            Base64, with blanks or line breaks anywhere
//! -----END CERTIFICATE-----
//! ```
//!
//! Text around the entries means nothing. In a config, all may be in one line, with blanks in place of the line breaks.
//!
//! Source: Kafka `DefaultSslEngineFactory.PemParser`.

use base64::{Engine, engine::general_purpose::STANDARD};

use crate::store::Problem;

const BEGIN: &str = "-BEGIN ";
const END: &str = "-END ";

/// What is between a BEGIN and an END.
#[derive(Debug)]
pub(crate) struct Entry<'a> {
    /// Such as `CERTIFICATE` or `ENCRYPTED PRIVATE KEY`.
    pub(crate) label: &'a str,
    pub(crate) der: Vec<u8>,
}

/// The text of a file. PEM is ASCII, so UTF-16 only loses its other bytes. Unlike decoding, that also works for a
/// bundle that was concatenated from files in several encodings.
pub(crate) fn text(file: &[u8]) -> String {
    match protocol::text::Utf16::detected(file) {
        Some(_) => file.iter().filter(|byte| (1..0x80).contains(*byte)).map(|byte| char::from(*byte)).collect(),
        None => String::from_utf8_lossy(file).into_owned(),
    }
}

/// Whether the value of a config is the name of a file instead of PEM.
pub(crate) fn is_file_name(value: &str) -> bool {
    let has_ending = [".pem", ".key", ".crt", ".cer"].iter().any(|ending| value.ends_with(ending));
    !value.contains(BEGIN) && (value.starts_with('/') || has_ending)
}

/// The entries whose label contains `wanted`.
pub(crate) fn entries<'a>(text: &'a str, wanted: &str) -> Result<Vec<Entry<'a>>, Problem> {
    let (mut found, mut rest) = (Vec::new(), text);
    while let Some(begin) = rest.find(BEGIN) {
        rest = &rest[begin + BEGIN.len()..];
        let label_end = rest.find('-').ok_or(Problem::Pem)?;
        let label = rest[..label_end].trim();
        let body = rest[label_end..].trim_start_matches('-');
        let body_end = body.find(END).ok_or(Problem::Pem)?;
        rest = &body[body_end + END.len()..];
        if !label.contains(wanted) {
            continue;
        }
        let body = body[..body_end].trim_end_matches('-');
        // Kafka wants one, too.
        if !body.starts_with(|c: char| c.is_ascii_whitespace()) {
            return Err(Problem::PemInOneWord);
        }
        // OpenSSL may put lines such as `Proc-Type: 4,ENCRYPTED` before the Base64.
        let base64 = body.lines().filter(|line| !line.contains(':')).flat_map(str::split_ascii_whitespace);
        let der = STANDARD.decode(base64.collect::<String>()).map_err(|_| Problem::Pem)?;
        found.push(Entry { label, der });
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<Vec<u8>>, Problem> {
        Ok(entries(text, "CERTIFICATE")?.into_iter().map(|entry| entry.der).collect())
    }

    #[test]
    fn line_breaks_and_other_text_do_not_matter() {
        let several = "subject=CN = one\n-----BEGIN CERTIFICATE-----\r\nYWJj\r\nZGVm\r\n-----END CERTIFICATE-----\r\n\
                       -----BEGIN PRIVATE KEY-----\nYQ==\n-----END PRIVATE KEY-----\n\
                       -----BEGIN CERTIFICATE----- Z2 hp -----END CERTIFICATE-----";
        assert_eq!(read(several).unwrap(), [b"abcdef".to_vec(), b"ghi".to_vec()]);
        let headers = "-----BEGIN CERTIFICATE-----\nProc-Type: 4\nDEK-Info: x\n\nYWJj\n-----END CERTIFICATE-----";
        assert_eq!(read(headers).unwrap(), [b"abc"]);
        assert!(read("").unwrap().is_empty());
    }

    #[test]
    fn damage_is_found() {
        for text in [
            "-----BEGIN CERTIFICATE",
            "-----BEGIN CERTIFICATE-----\nYWJj",
            "-----BEGIN CERTIFICATE-----\nYWJj!\n-----END CERTIFICATE-----",
            "-----BEGIN CERTIFICATE-----\nYWJ\n-----END CERTIFICATE-----",
        ] {
            assert!(matches!(read(text), Err(Problem::Pem)), "{text}");
        }
        let glued = read("-----BEGIN CERTIFICATE-----YWJj-----END CERTIFICATE-----");
        assert!(matches!(glued, Err(Problem::PemInOneWord)));
    }
}
