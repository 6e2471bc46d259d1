//! Clauses of other dialects that the parser takes, and the engine never looks at.

use datafusion::sql::sqlparser::ast::{
    self, FunctionArgumentClause, FunctionArguments, GroupByExpr, LimitClause, TableFactor,
};

use super::refusals::Refusal;
use crate::sql::spelling::ignores_null_treatment;

fn first<const N: usize>(all: [(bool, Refusal); N]) -> Option<Refusal> {
    all.into_iter().find_map(|(is_there, refusal)| is_there.then_some(refusal))
}

pub(super) fn of_query(query: &ast::Query) -> Option<Refusal> {
    let has_by = matches!(&query.limit_clause, Some(LimitClause::LimitOffset { limit_by, .. }) if !limit_by.is_empty());
    let has_options = query.for_clause.is_some() || query.settings.is_some() || query.format_clause.is_some();
    first([
        (has_by, ("LIMIT BY", "row_number() with QUALIFY")),
        (has_options, ("FOR, FORMAT or SETTINGS behind a query", "the options of `milena sql`")),
    ])
}

pub(super) fn of_select(select: &ast::Select) -> Option<Refusal> {
    let (GroupByExpr::All(modifiers) | GroupByExpr::Expressions(_, modifiers)) = &select.group_by;
    first([
        (!modifiers.is_empty(), ("a word behind the keys of GROUP BY", "GROUP BY ROLLUP (a, b), or CUBE (a, b)")),
        (select.prewhere.is_some(), ("PREWHERE", "WHERE")),
        (!select.connect_by.is_empty(), ("CONNECT BY", "WITH RECURSIVE")),
        (select.exclude.is_some(), ("EXCLUDE behind a list", "* EXCLUDE (a)")),
        (select.value_table_mode.is_some(), ("SELECT AS STRUCT or AS VALUE", "struct(a, b)")),
    ])
}

pub(super) fn of_table(factor: &TableFactor) -> Option<Refusal> {
    let TableFactor::Table { with_ordinality, version, partitions, json_path, .. } = factor else { return None };
    first([
        (*with_ordinality, ("WITH ORDINALITY", "row_number()")),
        (version.is_some(), ("a version of a table", "a condition on kafka_timestamp")),
        (!partitions.is_empty(), ("PARTITION behind a table", "a condition on kafka_partition")),
        (json_path.is_some(), ("a path behind a table", "it in the list of SELECT")),
    ])
}

pub(super) fn of_call(call: &ast::Function) -> Option<Refusal> {
    let is_known = |clause: &_| {
        matches!(clause, FunctionArgumentClause::OrderBy(_) | FunctionArgumentClause::IgnoreOrRespectNulls(_))
    };
    let has_others = matches!(&call.args, FunctionArguments::List(list) if !list.clauses.iter().all(is_known));
    first([
        (ignores_null_treatment(call), ("IGNORE NULLS in this place", "it before OVER")),
        (has_others, ("this clause in a call", "only ORDER BY and IGNORE NULLS there")),
        (!matches!(call.parameters, FunctionArguments::None), ("a call with two lists", "one list of arguments")),
    ])
}
