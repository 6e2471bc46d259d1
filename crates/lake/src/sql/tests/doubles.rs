//! The retry with double literals, in the respects that sqllogictest does not cover.

use options::Dialect;

use super::{assert_no_failures, database::Database};
use crate::sql::SqlError;

#[test]
fn only_a_retry_warns() {
    assert_no_failures(async |tables| {
        let database = Database::new(tables, 2, Dialect::Milena);
        let warnings = database.answer("SELECT id % 0.0 FROM orders").await.warnings().await.unwrap();
        assert!(
            matches!(&warnings[..], [only] if only.text.contains("exact decimals: division by zero")),
            "{warnings:?}"
        );
        assert_eq!(database.answer("SELECT id % 0.5 FROM orders").await.warnings().await.unwrap(), []);
        Vec::new()
    });
}

#[test]
fn the_postgres_dialect_does_not_retry() {
    assert_no_failures(async |tables| {
        let result = Database::new(tables, 2, Dialect::Postgres).execute("SELECT id % 0.0 FROM orders").await;
        assert!(matches!(result, Err(SqlError::DivisionByZero)));
        Vec::new()
    });
}

#[test]
fn planning_alone_also_retries() {
    assert_no_failures(async |tables| {
        let query = "SELECT 0.5, [MAP {'a': 1.5}, MAP {'a': 22.25}]";
        let plan = Database::new(tables, 2, Dialect::Milena).plan(query).await;
        assert!(plan.schema().field(0).data_type().is_floating());
        Vec::new()
    });
}
