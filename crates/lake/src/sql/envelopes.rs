//! Queries on topics whose records carry their own schema, in Kafka Connect's envelope.

use datafusion::sql::sqlparser::ast;

use super::SqlError;

pub(super) const LEGACY_WARNING: &str = "the query refers to 'payload' or 'schema', so Kafka Connect's envelopes are read \
    as plain JSON, without their declared types\nOmit 'payload.' from column names to get decimals, dates and timestamps.";

/// Whether a query that failed to plan may have been written for an earlier release, which showed an envelope as the
/// columns `schema` and `payload`. Such a query is planned again with these columns.
pub(super) fn may_be_legacy(query: &ast::Statement, error: &SqlError) -> bool {
    let is_member = |word: &str| word.eq_ignore_ascii_case("payload") || word.eq_ignore_ascii_case("schema");
    matches!(error, SqlError::NoColumn { .. } | SqlError::Invalid(_))
        && query.to_string().split(|letter: char| !letter.is_alphanumeric() && letter != '_').any(is_member)
}
