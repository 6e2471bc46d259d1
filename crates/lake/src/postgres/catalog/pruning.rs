//! Removes the parts of a query that cannot produce a row, before the engine plans it.
//!
//! Tools look for keys, indexes, defaults and the like with SQL that the engine cannot plan, such as correlated
//! subqueries and `unnest` of a column. Topics have none of these objects, so their catalog tables are always empty,
//! and so is every inner join with them. Pruning keeps the rows and the column names of a result. The columns of a
//! pruned `SELECT` lose their types, and errors in it go unnoticed.

use std::{collections::BTreeSet, ops::ControlFlow};

use datafusion::{
    execution::SessionState,
    sql::sqlparser::ast::{
        self, BinaryOperator, Expr, FunctionArguments, GroupByExpr, Ident, JoinOperator, ObjectName, Query, Select,
        SelectItem, SetExpr, SetOperator, TableFactor, TableWithJoins, Value, Visitor, VisitorMut,
    },
};

use super::{PG_CATALOG, of_catalog, rewriting::column_name, system::ABSENT_TYPE_KINDS, tables::NULL_ARRAYS};
use crate::postgres::nodes::{self, name_of};
use crate::sql::walk::{Walk as _, WalkMut as _};

pub(super) fn prune(statement: &mut ast::Statement, empty_tables: &BTreeSet<&str>, state: &SessionState) {
    _ = statement.walk_mut(&mut Pruner { empty_tables, state, common_tables: Vec::new() });
}

struct Pruner<'a> {
    empty_tables: &'a BTreeSet<&'a str>,
    state: &'a SessionState,
    /// The `WITH` queries in scope, innermost last, and whether each is empty.
    common_tables: Vec<(String, bool)>,
}

/// Its tests for emptiness return false when in doubt.
impl Pruner<'_> {
    fn is_empty_query(&self, query: &Query) -> bool {
        query.with.is_none() && query.pipe_operators.is_empty() && self.is_empty_body(&query.body)
    }

    fn is_empty_body(&self, body: &SetExpr) -> bool {
        match body {
            SetExpr::Select(select) => self.has_no_input(select) && !self.has_grand_total(select),
            SetExpr::Query(query) => self.is_empty_query(query),
            SetExpr::SetOperation { op: SetOperator::Union, left, right, .. } => {
                self.is_empty_body(right) && self.is_empty_body(left)
            }
            _ => false,
        }
    }

    fn has_no_input(&self, select: &Select) -> bool {
        select.from.iter().any(|tables| self.is_empty_join(tables))
    }

    /// Whether it may return a row without any input, as `SELECT count(*)` does.
    fn has_grand_total(&self, select: &Select) -> bool {
        let GroupByExpr::Expressions(keys, modifiers) = &select.group_by else { return true };
        if !keys.is_empty() {
            let is_set =
                |key: &Expr| matches!(key, Expr::Rollup(_) | Expr::Cube(_) | Expr::GroupingSets(_) | Expr::Tuple(_));
            return !modifiers.is_empty() || keys.iter().any(is_set);
        }
        select.having.is_some() || select.projection.iter().any(|item| aggregates(item, self.state))
    }

    fn is_empty_join(&self, tables: &TableWithJoins) -> bool {
        tables.joins.iter().fold(self.is_empty_table(&tables.relation), |left, join| {
            let right = self.is_empty_table(&join.relation);
            match join.join_operator {
                JoinOperator::Join(_) | JoinOperator::Inner(_) | JoinOperator::CrossJoin(_) => left || right,
                JoinOperator::Left(_) | JoinOperator::LeftOuter(_) => left,
                JoinOperator::Right(_) | JoinOperator::RightOuter(_) => right,
                _ => left && right,
            }
        })
    }

    fn is_empty_table(&self, table: &TableFactor) -> bool {
        let is_null_array = |array: &Expr| nodes::column_of(array).is_some_and(|name| NULL_ARRAYS.contains(&&*name));
        match table {
            TableFactor::Table { name, args: None, .. } => self.is_empty_name(name),
            TableFactor::Table { name, args: Some(arguments), .. } => {
                nodes::last_name(name) == "unnest"
                    && nodes::positional(&arguments.args).is_some_and(|arrays| arrays.into_iter().all(is_null_array))
            }
            TableFactor::UNNEST { array_exprs, .. } => array_exprs.iter().all(is_null_array),
            TableFactor::Derived { subquery, .. } => self.is_empty_query(subquery),
            TableFactor::NestedJoin { table_with_joins, .. } => self.is_empty_join(table_with_joins),
            _ => false,
        }
    }

    fn is_empty_name(&self, name: &ObjectName) -> bool {
        let last = nodes::last_name(name);
        match self.common_tables.iter().rfind(|(own, _)| name.0.len() == 1 && *own == last) {
            Some((_, is_empty)) => *is_empty,
            None => matches!(of_catalog(name), Some((PG_CATALOG, table)) if self.empty_tables.contains(table.as_str())),
        }
    }

    /// A `SELECT` with the same columns and no rows, if this one has no rows either.
    fn without_rows(&self, select: &Select) -> Option<Select> {
        if !self.has_no_input(select) || self.has_grand_total(select) {
            return None;
        }
        let column = |item: &SelectItem| {
            let alias = match item {
                SelectItem::ExprWithAlias { alias, .. } => alias.clone(),
                _ => Ident::with_quote('"', column_name(nodes::expression_of(item)?)),
            };
            Some(SelectItem::ExprWithAlias { expr: nodes::null(), alias })
        };
        let projection = select.projection.iter().map(column).collect::<Option<_>>()?;
        Some(Select { selection: Some(nodes::boolean(false)), ..nodes::select(projection) })
    }
}

/// Whether an item of a select list calls an aggregate function, outside its subqueries.
pub(super) fn aggregates(item: &SelectItem, state: &SessionState) -> bool {
    item.walk(&mut AggregateFinder { state, open_queries: 0 }).is_break()
}

struct AggregateFinder<'a> {
    state: &'a SessionState,
    open_queries: usize,
}

impl Visitor for AggregateFinder<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.open_queries += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.open_queries -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let Expr::Function(ast::Function { name, over: None, .. }) = expr
            && self.open_queries == 0
        {
            let name = nodes::last_name(name);
            // The engine lacks some of Postgres' aggregates, such as `json_agg`.
            if self.state.aggregate_functions().contains_key(&name) || name.ends_with("_agg") || name == "every" {
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }
}

/// Whether it tests for a kind of type that does not exist, as `t.typtype = 'd'` does.
fn is_never_true(condition: &Expr) -> bool {
    let Expr::BinaryOp { left, op: BinaryOperator::Eq, right } = nodes::without_parentheses(condition) else {
        return false;
    };
    let Some(Value::SingleQuotedString(kind)) = nodes::value_of(right) else { return false };
    nodes::column_of(left).is_some_and(|name| name == "typtype") && ABSENT_TYPE_KINDS.contains(&kind.as_str())
}

impl VisitorMut for Pruner<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        for table in query.with.iter().flat_map(|with| &with.cte_tables) {
            let is_empty = self.is_empty_query(&table.query);
            self.common_tables.push((name_of(&table.alias.name), is_empty));
        }
        // Its keys may refer to the tables that are about to be removed.
        if matches!(&*query.body, SetExpr::Select(select) if self.without_rows(select).is_some()) {
            query.order_by = None;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let own = query.with.as_ref().map_or(0, |with| with.cte_tables.len());
        self.common_tables.truncate(self.common_tables.len() - own);
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        if let Some(pruned) = self.without_rows(select) {
            *select = pruned;
        } else if self.has_no_input(select) {
            // The condition does not matter, and may refer to an outer query.
            select.selection = None;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Subquery(query) if self.is_empty_query(query) => *expr = nodes::null(),
            Expr::Exists { subquery, negated } | Expr::InSubquery { subquery, negated, .. }
                if self.is_empty_query(subquery) =>
            {
                *expr = nodes::boolean(*negated);
            }
            Expr::Function(ast::Function { name, args: FunctionArguments::Subquery(query), .. })
                if nodes::last_name(name) == "array" && self.is_empty_query(query) =>
            {
                let empty = Expr::Array(ast::Array { elem: Vec::new(), named: true });
                *expr = nodes::cast(empty, nodes::array_of(ast::DataType::Text));
            }
            Expr::Case { operand: None, conditions, .. } => {
                for branch in conditions.iter_mut().filter(|branch| is_never_true(&branch.condition)) {
                    branch.result = nodes::null();
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let is_null = |result: &Expr| nodes::value_of(nodes::without_parentheses(result)) == Some(&Value::Null);
        if let Expr::Case { conditions, else_result, .. } = expr
            && conditions.iter().map(|branch| &branch.result).chain(else_result.as_deref()).all(is_null)
        {
            *expr = nodes::null();
        }
        ControlFlow::Continue(())
    }
}
