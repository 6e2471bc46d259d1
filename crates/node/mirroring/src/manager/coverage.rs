//! Finds the patterns that select less than an operator expects.
//!
//! A listing silently leaves out what the mirror's user may not describe. A request by name is denied instead, whether
//! or not the name exists, so a [probe](Expression::probe) shows whether a listing can be trusted.

use metadata::{mirror::Expression, topic_name::SCHEMAS};
use protocol::status::{MirrorFaultKind, Omission};

use super::{fault, omission_of};

/// Whether the listing leaves open what an expression selects.
pub(super) fn needs_probe(expression: &Expression, has_match: bool) -> bool {
    !has_match || expression.name().is_none()
}

/// `noun` is what the expression selects, and `is_denied` the result of its probe.
pub(super) fn check(expression: &Expression, noun: &str, has_match: bool, is_denied: bool) -> Option<Omission> {
    let (kind, detail) = match (has_match, is_denied) {
        (false, true) => (
            MirrorFaultKind::Authorization,
            format!(
                "the mirror's user sees no such {noun}, and lacks Describe on them; grant it, or remove the pattern"
            ),
        ),
        (true, true) => (
            MirrorFaultKind::Hidden,
            format!(
                "{noun}s may be hidden, because the mirror's user lacks Describe on some names; grant it, or list them"
            ),
        ),
        (false, false) if expression.as_str() == SCHEMAS => (
            MirrorFaultKind::Unmatched,
            "the source has no such topic; copy the schemas of a hosted registry with `milena schema export`"
                .to_owned(),
        ),
        (false, false) if expression.as_str() != ".*" => {
            (MirrorFaultKind::Unmatched, format!("no {noun} of the source matches this pattern"))
        }
        _ => return None,
    };
    Some(omission_of(expression.as_str(), fault(kind, detail)))
}
