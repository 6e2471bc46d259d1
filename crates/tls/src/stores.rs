//! What a node says about its stores: whether it could come back with them after a restart.
//!
//! A node keeps its old certificates while its files are of no use, and open connections outlast a certificate. So
//! nothing else shows such a fault before the restart.

use std::fmt;

use crate::expiry::{Expiry, Report};

/// The first field of its line in [`CONFIG`](crate::expiry::CONFIG).
const TAG: &str = "stores";

/// Why a node would not start with its stores, or would be of no use afterwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flaw {
    pub why: String,
    /// What to do on that node.
    pub helps: String,
}

/// What a node has found in its last look at its stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Look {
    /// `node.id`.
    pub node: i32,
    /// How long ago the look began, at most. It has not seen later changes.
    pub age_ms: u64,
    pub flaw: Option<Flaw>,
    /// The listeners whose new certificates have other names, so that only a restart takes them, each with the
    /// [`first_end`] of these.
    pub pending: Vec<(String, i64)>,
}

/// The CAs in a trust store are left out: a new key store does not change them, and nodes ignore their dates.
fn counts(expiry: &Expiry) -> bool {
    expiry.is_checked || !expiry.is_authority
}

/// When the first of a listener's certificates ends.
#[must_use]
pub fn first_end(reports: &[Report]) -> Option<i64> {
    reports.iter().map(|report| &report.expiry).filter(|expiry| counts(expiry)).map(|expiry| expiry.expires_ms).min()
}

impl Look {
    /// Whether a restart would replace a certificate of this node by one that lasts longer, and beyond `until_ms`.
    #[must_use]
    pub fn renews(&self, report: &Report, until_ms: i64) -> bool {
        let until_ms = until_ms.max(report.expiry.expires_ms);
        let is_renewed = |listener| self.pending.iter().any(|(name, end)| name == listener && *end > until_ms);
        self.flaw.is_none() && counts(&report.expiry) && report.listeners.iter().all(is_renewed)
    }

    /// Reads a line as [`Display`](fmt::Display) writes it. Later releases may add fields.
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        let fields = line.split('\t').collect::<Vec<_>>();
        let [TAG, node, age_ms, why, helps, ..] = fields[..] else { return None };
        let pending = fields.get(5).into_iter().flat_map(|all| all.split(',')).filter_map(|one| {
            let (listener, end) = one.rsplit_once('=')?;
            Some((listener.to_owned(), end.parse().ok()?))
        });
        let flaw = (!why.is_empty()).then(|| Flaw { why: why.to_owned(), helps: helps.to_owned() });
        Some(Self { node: node.parse().ok()?, age_ms: age_ms.parse().ok()?, flaw, pending: pending.collect() })
    }
}

/// One line, with tabs between its fields.
impl fmt::Display for Look {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts = self.flaw.as_ref().map_or(["", ""], |flaw| [flaw.why.as_str(), flaw.helps.as_str()]);
        let [why, helps] = texts.map(|text| text.replace(char::is_control, "\u{fffd}"));
        let pending = self.pending.iter().map(|(listener, end)| format!("{listener}={end}")).collect::<Vec<_>>();
        write!(f, "{TAG}\t{}\t{}\t{why}\t{helps}\t{}", self.node, self.age_ms, pending.join(","))
    }
}
