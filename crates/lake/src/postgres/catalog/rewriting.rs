//! What tools ask the catalog in ways that neither the engine nor the library's rewriting takes.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Expr, Value};
use datafusion_pg_catalog::sql::PostgresCompatibilityParser;

use crate::{
    postgres::parameters,
    sql::statement::{self, Statement},
};

/// The statements of a text, as the engine can run them.
pub(super) fn parse(parser: &PostgresCompatibilityParser, text: &str) -> Option<Vec<ast::Statement>> {
    let mut text = with_plain_operators(text);
    if text.contains("search_path")
        && let Ok([Statement::Query(query)]) = statement::parse(&text).as_deref_mut()
    {
        fill_in_search_path(query);
        text = query.to_string();
    }
    let mut statements = parser.parse(&text).ok()?;
    statements.iter_mut().for_each(omit_keys);
    Some(statements)
}

/// Grafana asks whether a schema is in the search path, with a subquery that takes that setting apart.
fn fill_in_search_path(query: &mut ast::Statement) {
    _ = ast::visit_expressions_mut(query, |whole| {
        if let Expr::InSubquery { expr, subquery, negated } = whole
            && subquery.to_string().contains("current_setting('search_path')")
        {
            let list = vec![Expr::value(Value::SingleQuotedString("public".to_owned()))];
            *whole = Expr::InList { expr: expr.clone(), list, negated: *negated };
        }
        ControlFlow::<()>::Continue(())
    });
}

/// JDBC writes each operator as `OPERATOR(pg_catalog.=)`, which the parser gives the wrong precedence.
fn with_plain_operators(text: &str) -> String {
    let mut parts = text.split("OPERATOR(pg_catalog.");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + " " + &part.replacen(')', " ", 1))
}

/// JDBC asks for keys and indexes with functions that the engine lacks. Topics have neither, so such a query keeps only
/// the names of its columns.
fn omit_keys(statement: &mut ast::Statement) {
    let text = statement.to_string();
    let ast::Statement::Query(query) = statement else { return };
    let ast::SetExpr::Select(select) = &*query.body else { return };
    if !(text.contains("_pg_expandarray") || text.contains("FKTABLE_NAME") && text.contains("pg_constraint")) {
        return;
    }
    let name = |item: &ast::SelectItem| match item {
        ast::SelectItem::ExprWithAlias { alias, .. } | ast::SelectItem::UnnamedExpr(Expr::Identifier(alias)) => {
            Some(alias.to_string())
        }
        ast::SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) => parts.last().map(ToString::to_string),
        _ => None,
    };
    let columns = select.projection.iter().map(|item| Some(format!("NULL::TEXT AS {}", name(item)?)));
    let Some(columns) = columns.collect::<Option<Vec<_>>>() else { return };
    // The parameters stay, because the client sends their values.
    let condition =
        (1..=parameters::count(statement)).fold("false".to_owned(), |all, n| format!("{all} AND ${n} IS NULL"));
    let empty = statement::parse(&format!("SELECT {} FROM pg_catalog.pg_index WHERE {condition}", columns.join(", ")));
    if let Ok([Statement::Query(empty)]) = empty.as_deref() {
        statement.clone_from(empty);
    }
}
