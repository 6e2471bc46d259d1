//! The errors of the API: `{"error_code":40401,"message":"…"}`.

use std::fmt;

use serde_json::{Value, json};

/// An `error_code`. Its first three digits are the status of HTTP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Code(pub u32);

impl Code {
    pub const BAD_REQUEST: Self = Self(400);
    pub const UNAUTHORIZED: Self = Self(401);
    pub const FORBIDDEN: Self = Self(40301);
    pub const NO_ROUTE: Self = Self(404);
    pub const NO_SUBJECT: Self = Self(40401);
    pub const NO_VERSION: Self = Self(40402);
    pub const NO_SCHEMA: Self = Self(40403);
    pub const SUBJECT_DELETED: Self = Self(40404);
    pub const SUBJECT_NOT_DELETED: Self = Self(40405);
    pub const VERSION_DELETED: Self = Self(40406);
    pub const VERSION_NOT_DELETED: Self = Self(40407);
    pub const NO_CONFIG: Self = Self(40408);
    pub const NO_MODE: Self = Self(40409);
    pub const METHOD_NOT_ALLOWED: Self = Self(405);
    pub const INCOMPATIBLE: Self = Self(409);
    /// Milena's own, only for `readFrom=topic`: the topic no longer has all that the registry has read.
    pub const TOPIC_LOST: Self = Self(41001);
    pub const REQUEST_TOO_LARGE: Self = Self(413);
    pub const INVALID_SCHEMA: Self = Self(42201);
    pub const INVALID_VERSION: Self = Self(42202);
    pub const INVALID_LEVEL: Self = Self(42203);
    pub const INVALID_MODE: Self = Self(42204);
    pub const NOT_PERMITTED: Self = Self(42205);
    pub const REFERENCED: Self = Self(42206);
    pub const INVALID_SUBJECT: Self = Self(42208);
    pub const SCHEMA_TOO_LARGE: Self = Self(42209);
    pub const STORE: Self = Self(50001);
    pub const TIMEOUT: Self = Self(50002);
    /// Other requests are using the memory budget. Nothing has changed.
    pub const BUSY: Self = Self(50301);
    /// A client has got no answer of a registry.
    pub const UNREACHABLE: Self = Self(503);

    #[must_use]
    pub fn status(self) -> u16 {
        (if self.0 > 999 { self.0 / 100 } else { self.0 }) as u16
    }

    pub fn because(self, message: impl Into<String>) -> ApiError {
        ApiError { code: self, message: message.into(), detail: None, may_have_applied: false }
    }
}

/// Why the registry has refused a request, or could not answer it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", &.message)]
pub struct ApiError {
    pub code: Code,
    pub message: String,
    pub detail: Option<Detail>,
    /// Whether the change is known to be in flight. Other registries do not report that.
    pub may_have_applied: bool,
}

/// What Confluent's error codes cannot express.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Detail {
    /// ACLs deny the registry access to its own topic.
    StoreDenied,
    /// The id means another schema in the default context, so a client must not retry without its subject.
    IdInOtherContext,
    InvalidSchema {
        reason: String,
    },
    Incompatible {
        subject: String,
        reasons: Vec<String>,
    },
}

// An error response has no field for details, so released clients look for these phrases. They are part of the API.
const STORE_DENIED: &str = "The login that keeps the schemas needs";
const IN_OTHER_CONTEXT: &str = "The schema with this id in the default context is not that of the subject.";
const INVALID_SCHEMA: &str = "Invalid schema: ";
const INCOMPATIBLE: &str = "The schema is incompatible with subject '";
const UNCONFIRMED: &str = "The change may still take effect.";

impl ApiError {
    pub(crate) fn store_denied(acls: &str) -> Self {
        let message = format!("{STORE_DENIED} {acls}. Without these permissions, use a registry URL.");
        Code::STORE.because(message).with(Detail::StoreDenied)
    }

    pub(crate) fn id_in_other_context(id: i32) -> Self {
        Code::NO_SCHEMA.because(format!("Schema {id} not found. {IN_OTHER_CONTEXT}")).with(Detail::IdInOtherContext)
    }

    pub(crate) fn invalid_schema(reason: impl fmt::Display) -> Self {
        let reason = reason.to_string();
        Code::INVALID_SCHEMA.because(format!("{INVALID_SCHEMA}{reason}")).with(Detail::InvalidSchema { reason })
    }

    pub(crate) fn incompatible(subject: &str, reasons: Vec<String>) -> Self {
        let message = format!("{INCOMPATIBLE}{subject}'. {}", reasons.join("\n"));
        Code::INCOMPATIBLE.because(message).with(Detail::Incompatible { subject: subject.to_owned(), reasons })
    }

    /// Adds that the change may still take effect.
    pub(crate) fn unconfirmed(self) -> Self {
        Self { message: format!("{} {UNCONFIRMED}", self.message), may_have_applied: true, ..self }
    }

    fn with(self, detail: Detail) -> Self {
        Self { detail: Some(detail), ..self }
    }

    /// Decodes the error response of a remote registry. Nothing else reads its message.
    pub(crate) fn from_response(code: Code, message: String) -> Self {
        let detail = match code {
            Code::STORE if message.contains(STORE_DENIED) => Some(Detail::StoreDenied),
            Code::NO_SCHEMA if message.ends_with(IN_OTHER_CONTEXT) => Some(Detail::IdInOtherContext),
            Code::INVALID_SCHEMA => {
                message.strip_prefix(INVALID_SCHEMA).map(|reason| Detail::InvalidSchema { reason: reason.to_owned() })
            }
            Code::INCOMPATIBLE => {
                let parts = message.strip_prefix(INCOMPATIBLE).and_then(|rest| rest.split_once("'. "));
                parts.map(|(subject, reasons)| Detail::Incompatible {
                    subject: subject.to_owned(),
                    reasons: reasons.lines().map(str::to_owned).collect(),
                })
            }
            _ => None,
        };
        Self { code, detail, may_have_applied: message.ends_with(UNCONFIRMED), message }
    }

    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({ "error_code": self.code.0, "message": self.message })
    }

    #[must_use]
    pub fn is_absent(&self) -> bool {
        self.code.status() == 404
    }

    /// Whether ACLs keep the registry itself from its topic. Confluent's codes do not tell that from an outage.
    #[must_use]
    pub fn lacks_right(&self) -> bool {
        self.detail == Some(Detail::StoreDenied)
    }
}

/// As much of a client's text as a message repeats.
pub(crate) fn excerpt(text: &str) -> &str {
    &text[..text.floor_char_boundary(300)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_client_gets_the_same_details_as_a_local_one() {
        for error in [
            ApiError::store_denied("READ"),
            ApiError::store_denied("READ").unconfirmed(),
            ApiError::id_in_other_context(7),
            ApiError::invalid_schema("line 1, column 2: no"),
            ApiError::incompatible("orders-value", vec!["One.".to_owned(), "Two.".to_owned()]),
            Code::TIMEOUT.because("Too late.").unconfirmed(),
            Code::NO_SCHEMA.because("Schema 7 not found."),
        ] {
            assert_eq!(ApiError::from_response(error.code, error.message.clone()), error);
        }
    }
}
