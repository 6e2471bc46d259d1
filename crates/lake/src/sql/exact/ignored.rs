//! Clauses that the parser accepts and the engine ignores.

use datafusion::sql::sqlparser::ast::{
    self, Expr, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments, GroupByExpr, JoinConstraint,
    LimitClause, PipeOperator, SelectItem, SetExpr, TableFactor,
};

use super::refusals::Refusal;
use crate::sql::{Workaround, spelling::ignores_null_treatment};

fn first<const N: usize>(all: [(bool, Refusal); N]) -> Option<Refusal> {
    all.into_iter().find_map(|(is_there, refusal)| is_there.then_some(refusal))
}

const ORDINALITY: Refusal = ("WITH ORDINALITY", "row_number()");

pub(super) fn of_query(query: &ast::Query) -> Option<Refusal> {
    let has_by = matches!(&query.limit_clause, Some(LimitClause::LimitOffset { limit_by, .. }) if !limit_by.is_empty());
    let has_options = query.for_clause.is_some() || query.settings.is_some() || query.format_clause.is_some();
    let is_lossy = |step: &_| matches!(step, PipeOperator::Join(_) | PipeOperator::Aggregate { .. });
    let is_text = |key: &ast::OrderByExpr| matches!(key.expr, Expr::Value(_)) && key.to_string().starts_with('\'');
    let order = query.order_by.as_ref().map(|order| &order.kind);
    let sorts_by_text = matches!(order, Some(ast::OrderByKind::Expressions(keys)) if keys.iter().any(is_text));
    first([
        (sorts_by_text, ("ORDER BY a string literal", "double quotes for a column name")),
        (sorts_distinct_on_again(query), ("a second ORDER BY directly around DISTINCT ON", "a subquery in FROM")),
        (query.pipe_operators.iter().any(is_lossy), ("JOIN or AGGREGATE after |>", "JOIN and GROUP BY")),
        (has_by, ("LIMIT BY", "row_number() with QUALIFY")),
        (has_options, ("FOR, FORMAT or SETTINGS after a query", "the options of `milena sql`")),
    ])
}

/// An outer `ORDER BY` would replace the one that `DISTINCT ON` picks its rows by.
fn sorts_distinct_on_again(mut query: &ast::Query) -> bool {
    let mut is_sorted_outside = false;
    loop {
        is_sorted_outside |= query.pipe_operators.iter().any(|step| matches!(step, PipeOperator::OrderBy { .. }));
        match &*query.body {
            _ if query.limit_clause.is_some() && is_sorted_outside => return false,
            SetExpr::Query(inner) => {
                (is_sorted_outside, query) = (is_sorted_outside || query.order_by.is_some(), inner)
            }
            SetExpr::Select(it) => return is_sorted_outside && matches!(it.distinct, Some(ast::Distinct::On(_))),
            _ => return false,
        }
    }
}

pub(super) fn of_join(join: &ast::Join) -> Option<Refusal> {
    use ast::JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
    let (Join(on) | Inner(on) | Left(on) | LeftOuter(on) | Right(on) | RightOuter(on) | FullOuter(on)) =
        &join.join_operator
    else {
        return None;
    };
    (*on == JoinConstraint::None).then_some(("a JOIN without a condition", "ON, or CROSS JOIN for all pairs"))
}

pub(super) fn of_select(select: &ast::Select) -> Option<Refusal> {
    let (GroupByExpr::All(modifiers) | GroupByExpr::Expressions(_, modifiers)) = &select.group_by;
    let keys = if let GroupByExpr::Expressions(keys, _) = &select.group_by { &keys[..] } else { &[] };
    let has_position = keys.iter().any(|key| {
        let (Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets)) = key else { return false };
        sets.iter().flatten().any(|key| matches!(key, Expr::Value(it) if matches!(it.value, ast::Value::Number(..))))
    });
    let has_pattern = select.projection.iter().any(|item| {
        matches!(item, SelectItem::Wildcard(it) | SelectItem::QualifiedWildcard(_, it) if it.opt_ilike.is_some())
    });
    first([
        (has_pattern, ("ILIKE after *", "explicit column names")),
        (select.flavor == ast::SelectFlavor::FromFirstNoSelect, ("FROM without SELECT", "SELECT *")),
        (!modifiers.is_empty(), ("a modifier after the GROUP BY keys", "GROUP BY ROLLUP (a, b), or CUBE (a, b)")),
        (
            has_position && Workaround::GroupingSetPositions.is_enabled(),
            ("this position in ROLLUP, CUBE or GROUPING SETS", "the column name"),
        ),
        (select.into.is_some(), ("SELECT INTO", "a plain query, or COPY to write a file")),
        (select.prewhere.is_some(), ("PREWHERE", "WHERE")),
        (!select.connect_by.is_empty(), ("CONNECT BY", "WITH RECURSIVE")),
    ])
}

pub(super) fn of_table(factor: &TableFactor) -> Option<Refusal> {
    match factor {
        TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::Function { alias: Some(alias), .. }
        | TableFactor::UNNEST { alias: Some(alias), .. }
        | TableFactor::NestedJoin { alias: Some(alias), .. }
            if alias.columns.iter().any(|column| column.data_type.is_some()) =>
        {
            return Some(("a type in a column alias list", "CAST"));
        }
        TableFactor::Function { args, .. } if args.iter().any(|arg| !matches!(arg, FunctionArg::Unnamed(_))) => {
            return Some(("a named argument of a LATERAL function", "positional arguments"));
        }
        TableFactor::Function { with_ordinality: true, .. } => return Some(ORDINALITY),
        _ => {}
    }
    let TableFactor::Table { with_ordinality, partitions, .. } = factor else { return None };
    first([
        (*with_ordinality, ORDINALITY),
        (!partitions.is_empty(), ("PARTITION after a table name", "a condition on kafka_partition")),
    ])
}

/// `is_scalar` is false for aggregate and window functions.
pub(super) fn of_call(call: &ast::Function, is_scalar: bool) -> Option<Refusal> {
    let FunctionArguments::List(list) = &call.args else { return None };
    let is_row = |arg: &_| matches!(arg, FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(_)));
    let name = call.name.to_string().to_ascii_lowercase();
    let is_percentile = name.contains("percentile_cont") || name == "quantile_cont";
    let counts_rows = matches!(list.args[..], [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)]);
    let is_distinct = list.duplicate_treatment == Some(ast::DuplicateTreatment::Distinct);
    let mut keys = list.clauses.iter().flat_map(|clause| match clause {
        FunctionArgumentClause::OrderBy(keys) => &keys[..],
        _ => &[],
    });
    let is_of_aggregate = call.over.is_some() || call.filter.is_some() || !call.within_group.is_empty();
    let is_of_aggregate = is_of_aggregate || list.duplicate_treatment.is_some() || !list.clauses.is_empty();
    first([
        (
            is_scalar && is_of_aggregate,
            (
                "OVER, FILTER, DISTINCT or ORDER BY on a scalar function",
                "the clause on the aggregate itself, as in round(avg(a) OVER (), 2)",
            ),
        ),
        (keys.any(|key| matches!(key.expr, Expr::Value(_))), ("ORDER BY a position in a function call", "a column")),
        (counts_rows && is_distinct, ("count(DISTINCT *)", "count(*) over a subquery with SELECT DISTINCT")),
        (name == "count" && list.args.len() > 1 && !is_distinct, ("count of several columns", "one count per column")),
        (list.args.iter().any(is_row), ("TABLE.* in a function call", "a column of that table")),
        (is_percentile && !list.clauses.is_empty(), ("ORDER BY within a percentile", "WITHIN GROUP (ORDER BY …)")),
        (
            ignores_null_treatment(call) && Workaround::NullTreatmentAfterCall.is_enabled(),
            ("IGNORE NULLS in this position", "it before OVER"),
        ),
        (
            !matches!(call.parameters, FunctionArguments::None),
            ("a call with two argument lists", "a single argument list"),
        ),
    ])
}
