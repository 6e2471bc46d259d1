//! The name under which a client is known.
//!
//! Source: Kafka `KafkaPrincipal`, `SecurityUtils.parseKafkaPrincipal`.

use std::{
    fmt,
    sync::{Arc, LazyLock},
};

/// Who sends requests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Principal {
    /// `User`, for all principals of Apache Kafka.
    pub kind: Box<str>,
    pub name: Box<str>,
    /// Whether the client logged in with a delegation token.
    pub by_token: bool,
}

impl Principal {
    /// The kind of all principals that log in.
    pub const USER: &str = "User";

    /// A user.
    #[must_use]
    pub fn user(name: &str) -> Self {
        Self { kind: Self::USER.into(), name: name.into(), by_token: false }
    }

    /// The principal of clients that have not logged in.
    #[must_use]
    pub fn anonymous() -> Arc<Self> {
        static ANONYMOUS: LazyLock<Arc<Principal>> = LazyLock::new(|| Arc::new(Principal::user("ANONYMOUS")));
        Arc::clone(&ANONYMOUS)
    }

    /// Reads `User:name`. `None` if one of both is missing.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, name) = text.split_once(':')?;
        let is_whole = !kind.is_empty() && !name.is_empty();
        is_whole.then(|| Self { kind: kind.into(), name: name.into(), by_token: false })
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}
