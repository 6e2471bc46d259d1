//! What a login needs from outside: keys, tokens and tickets. The crate `identity` has the answers.

use std::fmt;

use crate::jwt::Signed;

/// The login goes on once it has a [`Reply`]. Its `Debug` text has no credential.
#[derive(Clone, PartialEq, Eq)]
pub enum Question {
    /// Has a key of the provider made this signature? The reply is empty.
    Signature(Signed),
    /// The client's current token.
    Token,
    /// A call of the Kerberos library, in the context of this login.
    Kerberos(Call, Vec<u8>),
}

impl fmt::Debug for Question {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Signature(_) => f.write_str("Signature"),
            Self::Token => f.write_str("Token"),
            Self::Kerberos(call, _) => call.fmt(f),
        }
    }
}

/// The calls of GSS-API (RFC 2743), with the codes that `milena-kerberos` knows them by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Call {
    /// Reads the keytab.
    Check = b'K',
    /// Takes a client's ticket. The reply has a line with the client's name, one with the default realm, and the
    /// server's proof if the client wants one.
    Accept = b'A',
    /// Takes `service/host`, and gives a ticket for it.
    Initiate = b'I',
    /// Takes the server's proof.
    Continue = b'C',
    /// Signs a message. It ends the context of a client.
    Wrap = b'W',
    /// Checks a signed message. It ends the context of a server.
    Unwrap = b'U',
}

pub type Reply = Result<Vec<u8>, Failure>;

/// Why there is no reply. The text never contains a credential.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The credential is wrong, and will stay so.
    #[error("{0}")]
    Refused(String),
    /// Something is down, so a later attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
}
