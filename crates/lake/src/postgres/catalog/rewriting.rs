//! Translates the SQL that tools send to the catalog into equivalent SQL that the engine can plan. Each rule is about a
//! construct of the language, and none about the query of a particular tool.

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc};

use datafusion::{
    arrow::datatypes::{Schema, SchemaRef},
    execution::SessionState,
    sql::sqlparser::ast::{
        self, AccessExpr, BinaryOperator, DataType, Expr, GroupByExpr, Ident, Query, Select, SelectItem, SetExpr,
        TableAlias, TableAliasColumnDef, TableFactor, TableWithJoins, UnaryOperator, Value, VisitorMut,
    },
};
use datafusion_pg_catalog::sql::rules::{self, SqlStatementRewriteRule};

use super::{functions::OidAlias, pruning, system::System};
use crate::postgres::nodes::{self, name_of};
use crate::sql::walk::WalkMut as _;

/// The engine rejects columns with equal names. Those get this invisible character and their position as a suffix.
const DUPLICATE: char = '\u{2063}';

/// The columns of `pg_type` that refer to functions. The library has their names, and `-` for the oid 0.
const FUNCTION_COLUMNS: [&str; 8] =
    ["typsubscript", "typinput", "typoutput", "typreceive", "typsend", "typmodin", "typmodout", "typanalyze"];

pub(super) fn rewrite(mut statement: ast::Statement, system: &System, state: &SessionState) -> ast::Statement {
    pruning::prune(&mut statement, &system.empty, state);
    if let ast::Statement::Query(query) = &mut statement
        && let SetExpr::Select(select) = &mut *query.body
    {
        select.projection.iter_mut().for_each(print_oid_alias);
    }
    _ = statement.walk_mut(&mut Rewriter { state, open_cases: 0 });
    // The library's other rules replace queries by their text, or subqueries by null.
    let of_library: [&dyn SqlStatementRewriteRule; 7] = [
        &rules::AliasDuplicatedProjectionRewrite,
        &rules::ResolveUnqualifiedIdentifier,
        &rules::RewriteArrayAnyAllOperation,
        &rules::StripCallableQualifier,
        &rules::FixArrayLiteral,
        &rules::CurrentUserVariableToSessionUserFunctionCall,
        &rules::StripCollate,
    ];
    of_library.into_iter().fold(statement, |statement, rule| rule.rewrite(statement))
}

/// The columns of a rewritten query, with the names that its client expects.
pub(super) fn restore_names(schema: &Schema) -> SchemaRef {
    let fields = schema.fields().iter().map(|field| {
        let name = field.name().split(DUPLICATE).next().unwrap_or_default();
        field.as_ref().clone().with_name(name).with_nullable(true)
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// What Postgres calls a column without `AS`.
pub(super) fn column_name(expr: &Expr) -> String {
    match nodes::without_casts(expr) {
        Expr::Function(function) => nodes::last_name(&function.name),
        Expr::CompoundFieldAccess { access_chain, .. } if let Some(AccessExpr::Dot(field)) = access_chain.last() => {
            column_name(field)
        }
        other => nodes::column_of(other).unwrap_or_else(|| "?column?".to_owned()),
    }
}

/// The type of an expression, if it is `regclass` or the like.
pub(super) fn oid_alias_of(expr: &Expr) -> Option<OidAlias> {
    let lookup = match nodes::without_parentheses(expr) {
        Expr::Cast { data_type, .. } => format!("to_{}", nodes::type_name(data_type)),
        Expr::Function(function) => nodes::last_name(&function.name),
        _ => return None,
    };
    OidAlias::ALL.into_iter().find(|alias| alias.lookup() == lookup)
}

/// Within a query such a value is an oid, but a client gets the name.
fn print_oid_alias(item: &mut SelectItem) {
    let Some(expr) = nodes::expression_of(item).filter(|expr| oid_alias_of(expr).is_some()) else { return };
    let alias = match &*item {
        SelectItem::ExprWithAlias { alias, .. } => alias.clone(),
        _ => Ident::with_quote('"', format!("{}{DUPLICATE}", column_name(expr))),
    };
    *item = SelectItem::ExprWithAlias { expr: nodes::cast(expr.clone(), DataType::Text), alias };
}

struct Rewriter<'a> {
    state: &'a SessionState,
    /// How many `CASE` expressions surround the current node.
    open_cases: usize,
}

impl VisitorMut for Rewriter<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let recursive = query.with.iter_mut().filter(|with| with.recursive);
        recursive.flat_map(|with| &mut with.cte_tables).for_each(name_first_term);
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        rename_duplicates(&mut select.projection);
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<()> {
        // The only column of a function in `FROM` has the name of its alias.
        let TableFactor::Table { name, args: Some(arguments), alias: Some(alias), .. } = table else {
            return ControlFlow::Continue(());
        };
        let function = nodes::last_name(name);
        let is_series = function == "generate_series";
        let is_scalar = self.state.scalar_functions().contains_key(&function)
            && !self.state.table_functions().contains_key(&function);
        if alias.columns.is_empty() && (is_series || is_scalar) {
            alias.columns.push(TableAliasColumnDef { name: alias.name.clone(), data_type: None });
        }
        if is_scalar {
            let value = SelectItem::UnnamedExpr(nodes::call_with(name.clone(), arguments.args.clone()));
            *table = derived(nodes::query(nodes::select(vec![value])), alias.clone());
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        translate_cast(expr);
        match expr {
            Expr::Case { .. } => self.open_cases += 1,
            Expr::Subquery(query) => aggregate_single_value(query, self.state),
            Expr::BinaryOp { left, op: BinaryOperator::Eq | BinaryOperator::NotEq, right }
                if nodes::column_of(left).is_some_and(|name| FUNCTION_COLUMNS.contains(&&*name))
                    && matches!(nodes::value_of(right), Some(Value::Number(oid, _)) if oid == "0") =>
            {
                **right = nodes::text("-");
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Case { .. } => self.open_cases -= 1,
            // The engine can only turn it into a join, which is not possible here.
            Expr::InSubquery { expr: value, subquery, negated } if self.open_cases > 0 => {
                let found = is_in_rows(nodes::take(value), subquery.clone());
                *expr = if *negated { Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(found) } } else { found };
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// In the recursive term of `WITH RECURSIVE t(a, b)`, the engine only knows the names of the first term's columns.
fn name_first_term(table: &mut ast::Cte) {
    if let SetExpr::SetOperation { left, .. } = &mut *table.query.body
        && let SetExpr::Select(first) = &mut **left
        && first.projection.iter().all(|item| nodes::expression_of(item).is_some())
    {
        for (item, column) in first.projection.iter_mut().zip(&table.alias.columns) {
            if let Some(expr) = nodes::expression_of(item).cloned() {
                *item = SelectItem::ExprWithAlias { expr, alias: column.name.clone() };
            }
        }
    }
}

/// Handles casts from and to the types that only the catalog has.
fn translate_cast(cast: &mut Expr) {
    let target = oid_alias_of(cast);
    let Expr::Cast { expr: value, data_type, .. } = cast else { return };
    let name = nodes::type_name(data_type);
    if let Some(alias) = target {
        *cast = nodes::call(alias.input(), [nodes::take(value)]);
    } else if name == "regproc"
        && let Some(Value::SingleQuotedString(function)) = nodes::value_of(value)
    {
        *cast = nodes::text(function.trim_start_matches("pg_catalog."));
    } else if ["text", "varchar", "name"].contains(&&*name)
        || matches!(data_type, DataType::Custom(..)) && name == "char"
    {
        match oid_alias_of(value) {
            Some(alias) => *cast = nodes::call(alias.output(), [nodes::take(value)]),
            None => *data_type = DataType::Text,
        }
    }
}

/// The engine runs a correlated subquery only if it aggregates. The maximum of its single row is the same value.
fn aggregate_single_value(query: &mut Query, state: &SessionState) {
    let is_plain = query.order_by.is_none() && query.limit_clause.is_none() && query.fetch.is_none();
    if let (SetExpr::Select(select), true) = (&mut *query.body, is_plain)
        && select.selection.is_some()
        && matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty())
        && let [item] = &mut select.projection[..]
        && !pruning::aggregates(item, state)
        && let Some(value) = nodes::expression_of(item)
    {
        *item = SelectItem::UnnamedExpr(nodes::call("max", [value.clone()]));
        select.distinct = None;
    }
}

/// `coalesce(array_has((SELECT array_agg(item) FROM (rows) AS items(item)), value), false)`
fn is_in_rows(value: Expr, rows: Box<Query>) -> Expr {
    let columns = vec![TableAliasColumnDef::from_name("item")];
    let alias = TableAlias { explicit: true, name: Ident::new("items"), columns, at: None };
    let items = nodes::call("array_agg", [Expr::Identifier(Ident::new("item"))]);
    let from = vec![TableWithJoins { relation: derived(rows, alias), joins: Vec::new() }];
    let array = Expr::Subquery(nodes::query(Select { from, ..nodes::select(vec![SelectItem::UnnamedExpr(items)]) }));
    nodes::call("coalesce", [nodes::call("array_has", [array, value]), nodes::boolean(false)])
}

fn derived(subquery: Box<Query>, alias: TableAlias) -> TableFactor {
    TableFactor::Derived { lateral: false, subquery, alias: Some(alias), sample: None }
}

fn rename_duplicates(projection: &mut [SelectItem]) {
    let mut used = BTreeSet::new();
    for (position, item) in projection.iter_mut().enumerate() {
        let Some(expr) = nodes::expression_of(item) else { continue };
        // The engine names a column after its expression, without casts.
        let (key, name) = match &*item {
            SelectItem::ExprWithAlias { alias, .. } => (name_of(alias), name_of(alias)),
            _ => {
                let inner = nodes::without_casts(expr);
                (nodes::column_of(inner).unwrap_or_else(|| inner.to_string()), column_name(expr))
            }
        };
        if !used.insert(key) {
            let alias = Ident::with_quote('"', format!("{name}{DUPLICATE}{position}"));
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
        }
    }
}
