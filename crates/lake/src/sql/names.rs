//! The names of an answer's columns. The engine would call one `orders.amount + Int64(1)`, and give two the same name,
//! which no object of JSON can have.

use std::{collections::BTreeSet, sync::Arc};

use datafusion::{
    arrow::datatypes::{Schema, SchemaRef},
    sql::sqlparser::ast::{self, AccessExpr, Expr, SelectItem, SetExpr},
};
use options::Dialect;

use super::dialect::{column_name, with_double_literals};

/// How much of an expression becomes a name.
const NAME_MAX: usize = 100;

/// An invisible character, which ends no name that a user gives.
const PROVISIONAL: char = '\u{2063}';

/// In Milena's dialect, a column without `AS` gets the name of its field, or else its own text, and no name repeats.
pub(crate) fn named(schema: &Schema, query: &ast::Statement, dialect: Dialect) -> SchemaRef {
    let items = if let ast::Statement::Query(query) = query { first_select(query) } else { &[] };
    let mut names = schema.fields().iter().map(|field| with_double_literals(field.name())).collect::<Vec<_>>();
    for (at, item) in items.iter().enumerate() {
        let Some(own) = written_name(item) else { continue };
        let hidden = [private(&own, at), provisional(&own, at)];
        let is_hidden = |name: &&mut String| hidden.iter().any(|hidden| hidden.eq_ignore_ascii_case(name));
        names.iter_mut().filter(is_hidden).for_each(|name| name.truncate(own.len()));
    }
    let rename = |(name, item): (&mut String, &SelectItem)| {
        let new = match dialect {
            Dialect::Milena => written_name(item),
            // A column such as `userId` keeps its case, however the query spells it.
            Dialect::Postgres => column_name(item)
                .filter(|new| matches!(item, SelectItem::ExprWithAlias { .. }) || !new.eq_ignore_ascii_case(name)),
        };
        if let Some(new) = new {
            *name = new;
        }
    };
    // In PostgreSQL, `unnest` is one column like any other function.
    let is_one_each = dialect == Dialect::Postgres
        && items.len() == names.len()
        && items.iter().all(|item| written_name(item).is_some());
    let is_single = |item: &SelectItem| is_one_each || is_single(item);
    names.iter_mut().zip(items.iter().take_while(|item| is_single(item))).for_each(rename);
    if !items.iter().all(is_single) {
        names.iter_mut().rev().zip(items.iter().rev().take_while(|item| is_single(item))).for_each(rename);
    }
    match dialect {
        Dialect::Milena => with_names(schema, settled(&names)),
        Dialect::Postgres => with_names(schema, names.iter().map(|name| meant_by(name).unwrap_or(name).to_owned())),
    }
}

/// Numbers the names that repeat.
pub(super) fn unique(schema: &Schema) -> SchemaRef {
    with_names(schema, settled(&schema.fields().iter().map(|field| field.name().clone()).collect::<Vec<_>>()))
}

fn with_names(schema: &Schema, names: impl IntoIterator<Item = String>) -> SchemaRef {
    let fields = schema.fields().iter().zip(names);
    let fields = fields.map(|(field, name)| field.as_ref().clone().with_name(name).with_nullable(true));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// The final names of some columns. One that repeats gets a number.
pub(super) fn settled(names: &[String]) -> Vec<String> {
    let names = || names.iter().map(|name| meant_by(name).unwrap_or(name));
    let (own, mut used) = (names().collect::<BTreeSet<_>>(), BTreeSet::new());
    let unique = |name: &str| {
        let numbered = (2..).map(|number| format!("{name}_{number}")).filter(|other| !own.contains(&**other));
        [name.to_owned()].into_iter().chain(numbered).find(|name| used.insert(name.clone())).unwrap_or_default()
    };
    names().map(unique).collect()
}

/// What the engine calls an item whose name may repeat, until all columns of its list are known.
pub(super) fn provisional(name: &str, at: usize) -> String {
    format!("{name}:{at}{PROVISIONAL}")
}

/// The name for which a provisional one stands.
pub(super) fn meant_by(name: &str) -> Option<&str> {
    Some(name.strip_suffix(PROVISIONAL)?.rsplit_once(':')?.0)
}

/// What the engine calls an item of a list whose own name would confuse it.
pub(super) fn private(name: &str, at: usize) -> String {
    format!("{name}:{at}")
}

/// `*` and `unnest` may stand for any number of columns.
pub(super) fn is_single(item: &SelectItem) -> bool {
    let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else { return false };
    !matches!(expr, Expr::Function(function) if function.name.to_string().eq_ignore_ascii_case("unnest"))
}

/// The list that gives the columns their order, if there is one.
pub(super) fn first_select(query: &ast::Query) -> &[SelectItem] {
    use ast::SetQuantifier::{AllByName, ByName, DistinctByName};
    let mut body = &*query.body;
    loop {
        body = match body {
            _ if !query.pipe_operators.is_empty() => return &[],
            SetExpr::Select(select) => return &select.projection,
            SetExpr::Query(inner) => return first_select(inner),
            SetExpr::SetOperation { set_quantifier: ByName | AllByName | DistinctByName, .. } => return &[],
            SetExpr::SetOperation { left, .. } => left,
            _ => return &[],
        };
    }
}

fn written_name(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::UnnamedExpr(expr) => Some(name_of(expr)),
        SelectItem::ExprWithAlias { alias, .. } => Some(alias.value.clone()),
        _ => None,
    }
}

pub(super) fn name_of(expr: &Expr) -> String {
    match expr {
        Expr::Identifier(last) => last.value.clone(),
        Expr::CompoundIdentifier(parts) if let Some(last) = parts.last() => last.value.clone(),
        Expr::CompoundFieldAccess { access_chain, .. }
            if let Some(AccessExpr::Dot(Expr::Identifier(last))) = access_chain.last() =>
        {
            last.value.clone()
        }
        other => other.to_string().chars().take(NAME_MAX).collect(),
    }
}
