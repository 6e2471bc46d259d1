//! The names and types of result columns, which sqllogictest does not compare.

use datafusion::arrow::datatypes::DataType;
use options::Dialect;

use super::{assert_no_failures, database::Database};

fn assert_names(dialect: Dialect, cases: &'static [(&str, &[&str])]) {
    assert_no_failures(async move |tables| {
        let database = Database::new(tables, 1, dialect);
        let mut failures = Vec::new();
        for (sql, expected) in cases {
            let schema = database.answer(sql).await.schema();
            let names = schema.fields().iter().map(|field| field.name().as_str()).collect::<Vec<_>>();
            if names != *expected {
                failures.push(format!("{sql} has the columns {names:?}"));
            }
        }
        failures
    });
}

#[test]
fn released_names_are_unchanged() {
    assert_names(
        Dialect::Milena,
        &[
            ("SELECT 1.5, price * 1.10, 1e3, 2.5::INT FROM orders", &["1.5", "price * 1.10", "1e3", "2.5::INT"]),
            ("SELECT count(*), count(*), max(id) AS Top FROM orders", &["count(*)", "count(*)_2", "Top"]),
            (
                "SELECT * FROM (SELECT id * 1.10, -1e3, 2.5::INT, id / 2.0 FROM orders)",
                &["orders.id * Float64(1.1)", "Float64(-1000)", "Float64(2.5)", "orders.id / Float64(2)"],
            ),
        ],
    );
}

#[test]
fn names_in_another_case_stay_as_written() {
    assert_names(Dialect::Milena, &[("SELECT ID, price AS Amount FROM orders ORDER BY AMOUNT", &["ID", "Amount"])]);
}

#[test]
fn postgres_names_match_those_of_postgresql() {
    assert_names(
        Dialect::Postgres,
        &[
            (
                "SELECT count(*), COUNT(*), avg(id), max(id)::TEXT, 1 + 1, 'a', 1::BIGINT FROM orders",
                &["count", "count", "avg", "max", "?column?", "?column?", "int8"],
            ),
            (
                r#"SELECT ID, id, id::TEXT, 1 AS A, 2 AS "B", 3 AS a, price AS id FROM orders"#,
                &["id", "id", "id", "a", "B", "a", "id"],
            ),
            (
                "SELECT CASE WHEN paid THEN 1 END, extract(year FROM created), trim(day), DATE '2024-01-01', \
                 (SELECT max(id) FROM orders), unnest(ARRAY[1]) FROM orders",
                &["case", "extract", "btrim", "date", "max", "unnest"],
            ),
            ("SELECT * FROM (SELECT count(*), max(id) AS Top FROM orders) o", &["count", "top"]),
            (r#"SELECT "userId" FROM (SELECT 1 AS "userId") u"#, &["userId"]),
        ],
    );
}

#[test]
fn duplicate_names_are_numbered_for_json_and_files() {
    assert_no_failures(async |tables| {
        let answer = Database::new(tables, 1, Dialect::Postgres).answer("SELECT 1 AS a, 2 AS a").await;
        let mut answer = answer.with_unique_names().unwrap();
        assert_eq!(answer.schema().field(1).name(), "a_2");
        assert_eq!(answer.next().await.unwrap().unwrap().schema(), answer.schema());
        Vec::new()
    });
}

#[test]
fn postgres_keeps_ints() {
    assert_no_failures(async |tables| {
        let sql = "SELECT 1, 1 + 1, max(id::INT) / 2, sum(id::INT), 3000000000 FROM orders";
        let schema = Database::new(tables, 1, Dialect::Postgres).answer(sql).await.schema();
        let types = schema.fields().iter().map(|field| field.data_type().clone()).collect::<Vec<_>>();
        assert_eq!(types, [DataType::Int32, DataType::Int32, DataType::Int32, DataType::Int64, DataType::Int64]);
        Vec::new()
    });
}
