//! Base64, in which JSON and Kafka's tools write bytes.

use base64::{
    Engine as _, alphabet,
    engine::{GeneralPurpose, GeneralPurposeConfig},
};

/// Like Java's decoder, it ignores the unused bits of the last digit.
const ENGINE: GeneralPurpose =
    GeneralPurpose::new(&alphabet::STANDARD, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));

/// The bytes as text, with padding.
#[must_use]
pub fn encode(bytes: &[u8]) -> String {
    ENGINE.encode(bytes)
}

/// `None` if the text is not valid.
#[must_use]
pub fn decode(text: &str) -> Option<Vec<u8>> {
    ENGINE.decode(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_padded_and_has_to_be() {
        assert_eq!(["", "f", "fo", "foo"].map(|text| encode(text.as_bytes())), ["", "Zg==", "Zm8=", "Zm9v"]);
        assert_eq!(["Zg==", "Zh=="].map(decode), [Some(b"f".to_vec()), Some(b"f".to_vec())]);
        assert!(["Zg", "Zg=", "Z===", "Z g=", "====", "Zm9v\u{e9}=="].iter().all(|text| decode(text).is_none()));
    }
}
