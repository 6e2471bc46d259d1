//! Ordinary SQL that the engine only takes in other words.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, Expr, Ident, LimitClause, SelectItem, SetExpr, VisitMut as _, VisitorMut, WildcardAdditionalOptions,
};

use super::names::{is_single, name_of};

pub(super) fn respell(statement: &mut ast::Statement) {
    _ = statement.visit(&mut Speller);
}

struct Speller;

impl VisitorMut for Speller {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        fetch_as_limit(query);
        let recursive = query.with.iter_mut().filter(|with| with.recursive);
        recursive.flat_map(|with| &mut with.cte_tables).for_each(name_columns_inside);
        let mut bodies = vec![&mut *query.body];
        while let Some(body) = bodies.pop() {
            match body {
                SetExpr::Select(select) => tell_apart(&mut select.projection),
                SetExpr::SetOperation { left, right, .. } => bodies.extend([&mut **left, &mut **right]),
                _ => {}
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::CompoundFieldAccess { root, access_chain } => spell_path(root, access_chain),
            // The engine would take nanoseconds, which end in the year 2262.
            Expr::Cast { data_type, .. } | Expr::TypedString(ast::TypedString { data_type, .. }) => {
                if let ast::DataType::Timestamp(digits @ None, _) = data_type {
                    *digits = Some(6);
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Lets `user.name` and `items[1].sku` name fields. The parser takes `user` for a function, and behind an index the
/// engine only knows a name as a string.
fn spell_path(root: &mut Expr, steps: &mut [ast::AccessExpr]) {
    let as_name = |part: &mut Expr| {
        if let Expr::Function(ast::Function { name, args: ast::FunctionArguments::None, .. }) = part {
            *part = Expr::Identifier(Ident::new(name.to_string()));
        }
    };
    as_name(root);
    let mut is_name = matches!(root, Expr::Identifier(_));
    for step in steps {
        is_name &= matches!(step, ast::AccessExpr::Dot(_));
        if let ast::AccessExpr::Dot(part) = step {
            as_name(part);
            if let (Expr::Identifier(name), false) = (&*part, is_name) {
                *part = Expr::value(ast::Value::SingleQuotedString(name.value.clone()));
            }
        }
    }
}

/// `FETCH FIRST 5 ROWS ONLY`, as drivers write it.
fn fetch_as_limit(query: &mut ast::Query) {
    let Some(ast::Fetch { with_ties: false, percent: false, quantity }) = &query.fetch else { return };
    let offset = match &query.limit_clause {
        None => None,
        Some(LimitClause::LimitOffset { limit: None, offset, limit_by }) if limit_by.is_empty() => offset.clone(),
        Some(_) => return,
    };
    let limit = quantity.clone().or_else(|| Some(Expr::value(ast::Value::Number("1".to_owned(), false))));
    (query.limit_clause, query.fetch) = (Some(LimitClause::LimitOffset { limit, offset, limit_by: Vec::new() }), None);
}

/// In `WITH RECURSIVE r(n)`, the engine learns the name `n` only after the recursion.
fn name_columns_inside(cte: &mut ast::Cte) {
    let mut body = &mut *cte.query.body;
    if cte.query.order_by.is_some() || !matches!(body, SetExpr::SetOperation { .. }) {
        return;
    }
    while let SetExpr::SetOperation { left, .. } = body {
        body = left;
    }
    let SetExpr::Select(select) = body else { return };
    // Other clauses may use the old names.
    let is_grouped = !matches!(&select.group_by, ast::GroupByExpr::Expressions(by, _) if by.is_empty());
    if is_grouped || !select.projection.iter().all(is_single) {
        return;
    }
    for (item, column) in select.projection.iter_mut().zip(&cte.alias.columns) {
        if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: column.name.clone() };
        }
    }
}

/// The engine refuses two columns of one name. For it, a cast has the name of what it casts.
fn tell_apart(items: &mut [SelectItem]) {
    let is_plain = |options: &WildcardAdditionalOptions| options.to_string().is_empty();
    let has_all = items.iter().any(|item| matches!(item, SelectItem::Wildcard(options) if is_plain(options)));
    let unnamed = |item: &SelectItem| if let SelectItem::UnnamedExpr(expr) = item { Some(expr.clone()) } else { None };
    let own = items.iter().map(|item| unnamed(item).filter(|_| is_single(item))).collect::<Vec<_>>();
    let mut counts = std::collections::BTreeMap::<_, usize>::new();
    // Columns come first, so that they keep their names.
    let casts = |is_cast| {
        let all = own.iter().enumerate().filter_map(|(at, expr)| Some((at, expr.as_ref()?)));
        all.filter(move |(_, expr)| matches!(expr, Expr::Cast { .. }) == is_cast)
    };
    for (at, expr) in casts(false).chain(casts(true)) {
        let mut inner = expr;
        while let Expr::Cast { expr, .. } | Expr::Nested(expr) = inner {
            inner = expr;
        }
        let is_in_all = has_all && matches!(inner, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
        let count = counts.entry(inner).or_insert(usize::from(is_in_all));
        *count += 1;
        if *count > 1 {
            let alias = Ident::with_quote('"', format!("{}:{at}", name_of(expr)));
            items[at] = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
        }
    }
}
