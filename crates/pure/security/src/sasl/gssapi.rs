//! GSSAPI: the client sends a Kerberos ticket.
//!
//! ```text
//! client ─ its ticket ──────────────────────────▶ server
//!        ◀─ the server's proof ─────────────────           only if the client asks: librdkafka does, Java does not
//!        ─ an empty message ────────────────────▶
//!        ◀─ the security layers that it offers ─           none
//!        ─ its choice ──────────────────────────▶
//! ```
//!
//! Source: RFC 4752; Java's `GssKrb5Server`; Kafka `SaslServerCallbackHandler`, which ignores the authorization id.

use super::{Admitted, Call, Question, Refusal, Step};
use crate::kerberos::Rules;

/// No security layer, and so no size of its messages.
pub(crate) const NO_LAYER: [u8; 4] = [1, 0, 0, 0];

/// Whether an offer or a choice has [`NO_LAYER`].
pub(crate) fn allows_no_layer(message: &[u8]) -> bool {
    message.len() >= NO_LAYER.len() && message[0] & NO_LAYER[0] != 0
}

/// What the server waits for: a message of the client, or a reply of the library.
#[derive(Debug, Default)]
pub(super) enum Awaits {
    #[default]
    Ticket,
    Accepted,
    Empty(String),
    Wrapped(String),
    Choice(String),
    Unwrapped(String),
}

impl Awaits {
    pub(super) fn step(&mut self, bytes: &[u8], rules: &Rules) -> Result<Step, Refusal> {
        let ask = |call, bytes: &[u8]| Step::Ask(Question::Kerberos(call, bytes.to_vec()));
        let step;
        (*self, step) = match std::mem::take(self) {
            Self::Ticket => (Self::Accepted, ask(Call::Accept, bytes)),
            Self::Accepted => {
                let mut parts = bytes.splitn(3, |byte| *byte == b'\n');
                let mut line = || parts.next().and_then(|line| std::str::from_utf8(line).ok());
                let (name, realm) =
                    line().zip(line()).ok_or_else(|| Refusal::hidden("the principal name is not valid UTF-8"))?;
                let user = rules.apply(name, realm).map_err(Refusal::hidden)?;
                match parts.next().unwrap_or_default() {
                    [] => (Self::Wrapped(user), ask(Call::Wrap, &NO_LAYER)),
                    proof => (Self::Empty(user), Step::Challenge(proof.to_vec())),
                }
            }
            Self::Empty(user) if bytes.is_empty() => (Self::Wrapped(user), ask(Call::Wrap, &NO_LAYER)),
            Self::Empty(_) => return Err(Refusal::hidden("the client's response to the server's proof is not empty")),
            Self::Wrapped(user) => (Self::Choice(user), Step::Challenge(bytes.to_vec())),
            Self::Choice(user) => (Self::Unwrapped(user), ask(Call::Unwrap, bytes)),
            Self::Unwrapped(user) if allows_no_layer(bytes) => return Ok(Step::Done(Admitted::user(user))),
            Self::Unwrapped(user) => {
                return Err(Refusal::hidden(format!("{user} requested a SASL security layer; use SASL_SSL instead")));
            }
        };
        Ok(step)
    }
}
