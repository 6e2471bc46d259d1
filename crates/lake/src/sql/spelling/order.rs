//! In an expression of `ORDER BY`, a name means the column of the table. The engine takes an alias of that name.

use std::{collections::BTreeSet, ops::ControlFlow};

use datafusion::sql::sqlparser::{
    ast::{self, Expr, Ident, OrderByKind, SelectItem, SetExpr, TableFactor, Visit},
    dialect::GenericDialect,
    parser::Parser,
};

use crate::sql::names::{is_single, meant_by, name_of, private, provisional};
use crate::sql::walk;

/// The names of the columns in a node.
pub(super) fn names_in(node: &impl Visit, tables: &[Option<String>], names: &mut BTreeSet<String>) {
    _ = walk::expressions(node, |expr| {
        match expr {
            Expr::Identifier(name) => _ = names.insert(name.value.clone()),
            Expr::CompoundIdentifier(parts) => {
                let column = parts.iter().find(|part| !tables.iter().flatten().any(|table| *table == part.value));
                names.extend(column.or(parts.last()).map(|part| part.value.clone()));
            }
            _ => {}
        }
        ControlFlow::<()>::Continue(())
    });
}

/// The position of the item that a key of `ORDER BY` gives as a number.
pub(super) fn position(key: &Expr) -> Option<usize> {
    let Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(number, _), .. }) = key else { return None };
    number.parse::<usize>().ok()?.checked_sub(1)
}

/// With `DISTINCT ON`, the engine does the opposite: it looks up even a bare alias in the table.
fn spell_out(key: &mut Expr, items: &[SelectItem]) {
    let is_named = |item: &&SelectItem| match item {
        SelectItem::ExprWithAlias { alias, .. } => matches!(&*key, Expr::Identifier(name) if name.value == alias.value),
        _ => false,
    };
    let numbered = position(key).filter(|_| items.iter().all(is_single)).and_then(|at| items.get(at));
    if let Some(expr) = numbered.or_else(|| items.iter().find(is_named)).and_then(expr_of) {
        // A bare number would be a position again.
        *key = if position(expr).is_some() { Expr::value(ast::Value::Null) } else { expr.clone() };
    }
}

/// In `DISTINCT ON`, the engine only finds the fields of the columns that are selected, unless they are in brackets.
fn bracket_fields(key: &mut Expr, tables: &[Option<String>]) {
    let Expr::CompoundIdentifier(parts) = key else { return };
    let is_table = |part: &Ident| tables.iter().flatten().any(|table| *table == part.value);
    let column = parts[..parts.len() - 1].iter().position(is_table).map_or(0, |at| at + 1);
    let field = |part: Ident| {
        let index = Expr::value(ast::Value::SingleQuotedString(part.value));
        ast::AccessExpr::Subscript(ast::Subscript::Index { index })
    };
    let access_chain = parts.drain(column + 1..).map(field).collect::<Vec<_>>();
    if !access_chain.is_empty() {
        let root = if let [name] = &parts[..] { Expr::Identifier(name.clone()) } else { key.clone() };
        *key = Expr::CompoundFieldAccess { root: Box::new(root), access_chain };
    }
}

pub(super) fn spell_distinct_on(select: &mut ast::Select, order: Option<&mut ast::OrderBy>) {
    let tables = super::selects::tables_of(select);
    // The names of these are not among the tables, and would be taken for structs.
    let knows_all = super::selects::factors_of(select)
        .all(|it| matches!(it, TableFactor::Table { .. } | TableFactor::Derived { .. }));
    let Some(ast::Distinct::On(on)) = &mut select.distinct else { return };
    // A repeated key would make the engine panic.
    let is_new = |key: &mut Expr, seen: &mut BTreeSet<Expr>| {
        spell_out(key, &select.projection);
        knows_all.then(|| bracket_fields(key, &tables));
        seen.insert(key.clone())
    };
    let mut seen = BTreeSet::new();
    on.retain_mut(|key| is_new(key, &mut seen));
    seen.clear();
    if let Some(ast::OrderBy { kind: OrderByKind::Expressions(keys), .. }) = order {
        keys.retain_mut(|key| is_new(&mut key.expr, &mut seen));
    }
}

/// `ORDER BY ALL` means each column of the list.
pub(super) fn spell_all(query: &mut ast::Query) {
    let (SetExpr::Select(select), Some(ast::OrderBy { kind: OrderByKind::Expressions(keys), .. })) =
        (&*query.body, &mut query.order_by)
    else {
        return;
    };
    if let [key @ ast::OrderByExpr { expr: Expr::Identifier(Ident { value, quote_style: None, .. }), .. }] = &keys[..]
        && value.eq_ignore_ascii_case("all")
        && select.projection.iter().all(is_single)
    {
        let at = |number: usize| Expr::value(ast::Value::Number(number.to_string(), false));
        *keys =
            (1..=select.projection.len()).map(|number| ast::OrderByExpr { expr: at(number), ..key.clone() }).collect();
    }
}

/// Drops an order that cannot matter, because the engine cannot sort in a correlated subquery.
pub(super) fn drop_unused(query: &mut ast::Query) {
    let picks = query.body.as_select().is_none_or(|select| matches!(select.distinct, Some(ast::Distinct::On(_))));
    if !picks && query.limit_clause.is_none() && query.fetch.is_none() && query.pipe_operators.is_empty() {
        query.order_by = None;
    }
}

pub(super) fn expr_of(item: &SelectItem) -> Option<&Expr> {
    if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item { Some(expr) } else { None }
}

/// Gives such aliases names of their own. An answer gets the names back anyway, and a subquery by one around it.
pub(super) fn unshadow(query: &mut ast::Query, is_answer: bool) {
    let (SetExpr::Select(select), Some(ast::OrderBy { kind: OrderByKind::Expressions(keys), .. })) =
        (&mut *query.body, &mut query.order_by)
    else {
        return;
    };
    if let Some(ast::Distinct::On(_)) = select.distinct {
        return;
    }
    let is_listed = select.projection.iter().all(is_single);
    // The engine does not always see that an expression is in the list.
    for key in keys.iter_mut().filter(|key| is_listed && !matches!(key.expr, Expr::Identifier(_))) {
        let at =
            position(&key.expr).or_else(|| select.projection.iter().position(|item| expr_of(item) == Some(&key.expr)));
        let Some((at, item)) = at.and_then(|at| Some((at, select.projection.get_mut(at)?))) else { continue };
        if let SelectItem::UnnamedExpr(expr) = item
            && !matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
        {
            *item = SelectItem::ExprWithAlias {
                alias: Ident::with_quote('"', provisional(&name_of(expr), at)),
                expr: expr.clone(),
            };
        }
        key.expr = Expr::value(ast::Value::Number((at + 1).to_string(), false));
    }
    let (mut inside, mut columns, tables) = (BTreeSet::new(), BTreeSet::new(), super::selects::tables_of(select));
    keys.iter()
        .filter(|key| !matches!(key.expr, Expr::Identifier(_)))
        .for_each(|key| names_in(key, &tables, &mut inside));
    names_in(&select.projection, &tables, &mut columns);
    // A name with its table in front is certainly a column.
    keys.iter()
        .filter(|key| matches!(key.expr, Expr::CompoundIdentifier(_)))
        .for_each(|key| names_in(key, &tables, &mut columns));
    let shadows = |item: &SelectItem| match item {
        SelectItem::ExprWithAlias { alias, .. } => inside.contains(&alias.value) && columns.contains(&alias.value),
        _ => false,
    };
    if !select.projection.iter().any(shadows) || !is_answer && !is_listed {
        return;
    }
    let mut outer = Vec::new();
    for (at, item) in select.projection.iter_mut().enumerate() {
        let Some(expr) = expr_of(item).cloned() else { continue };
        let name =
            if let SelectItem::ExprWithAlias { alias, .. } = item { alias.value.clone() } else { name_of(&expr) };
        let is_column = matches!(item, SelectItem::UnnamedExpr(Expr::Identifier(_)));
        let own =
            if shadows(item) || !is_answer && meant_by(&name).is_some() { private(&name, at) } else { name.clone() };
        let (own, name) = (Ident::with_quote('"', own), Ident::with_quote('"', name));
        for key in keys.iter_mut().filter(|key| matches!(&key.expr, Expr::Identifier(it) if it.value == name.value)) {
            key.expr = Expr::Identifier(own.clone());
        }
        if shadows(item) || !is_answer && !is_column {
            *item = SelectItem::ExprWithAlias { expr, alias: own.clone() };
        }
        outer.push(SelectItem::ExprWithAlias { expr: Expr::Identifier(own), alias: name });
    }
    if !is_answer {
        enclose(query, outer);
    }
}

fn enclose(query: &mut ast::Query, projection: Vec<SelectItem>) {
    let around =
        Parser::new(&GenericDialect {}).try_with_sql("SELECT 1 FROM (SELECT 1)").and_then(|mut it| it.parse_query());
    let mut around = around.expect("it is SQL");
    if let SetExpr::Select(select) = &mut *around.body
        && let TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
    {
        select.projection = projection;
        std::mem::swap(&mut **subquery, query);
    }
    *query = *around;
}
