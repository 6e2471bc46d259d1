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
        ApiError { code: self, message: message.into() }
    }
}

/// Why the registry has refused a request, or could not answer it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    pub code: Code,
    pub message: String,
}

impl ApiError {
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
        self.code == Code::STORE && self.message.contains(NEEDS)
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ApiError {}

pub(crate) const NEEDS: &str = "The login that keeps the schemas needs";

/// Ends the error for an id that a client must not ask for again without its subject.
pub(crate) const IN_OTHER_CONTEXT: &str = "The schema with this id in the default context is not that of the subject.";

/// As much of a client's text as a message repeats.
pub(crate) fn excerpt(text: &str) -> &str {
    &text[..text.floor_char_boundary(300)]
}
