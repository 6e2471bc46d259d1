//! The list of a `SELECT`, and its windows.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use datafusion::sql::sqlparser::ast::{
    self, Expr, Ident, JoinConstraint, JoinOperator, NamedWindowExpr, Select, SelectItem,
    SelectItemQualifiedWildcardKind, TableFactor, VisitMut, WildcardAdditionalOptions, WindowSpec, WindowType,
};

use super::order::{expr_of, names_in, position};
use crate::sql::names::{is_single, meant_by, name_of, provisional};
use crate::sql::walk::{self, WalkMut as _};

fn is_plain_wildcard(item: &SelectItem) -> bool {
    matches!(item, SelectItem::Wildcard(options) if options.to_string().is_empty())
}

/// The engine refuses two columns of one name. A cast of a column is named like it, as in Postgres, unless it is a
/// column of the answer: there, `ORDER BY` would find it under that name.
pub(super) fn tell_apart(items: &mut [SelectItem], is_answer: bool) {
    let has_all = items
        .iter()
        .any(|item| is_plain_wildcard(item) || is_answer && matches!(item, SelectItem::QualifiedWildcard(..)));
    let unnamed = |item: &SelectItem| if let SelectItem::UnnamedExpr(expr) = item { Some(expr.clone()) } else { None };
    let own = items.iter().map(|item| unnamed(item).filter(|_| is_single(item))).collect::<Vec<_>>();
    let mut counts = BTreeMap::<_, usize>::new();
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
        let is_column = matches!(inner, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
        let count = counts.entry(inner).or_insert(usize::from(has_all && is_column));
        *count += 1;
        let is_free = || own.iter().flatten().all(|other| other == expr || name_of(other) != name_of(inner));
        let alias = match expr {
            _ if *count > 1 => provisional(&name_of(expr), at),
            Expr::Cast { .. } if is_column && !is_answer && is_free() => name_of(inner),
            _ => continue,
        };
        items[at] = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', alias) };
    }
}

/// The engine ignores the window on which another builds.
pub(super) fn resolve_windows(select: &mut Select, order: Option<&mut ast::OrderBy>) {
    let mut known = BTreeMap::<String, WindowSpec>::new();
    let built = |known: &BTreeMap<String, WindowSpec>, own: &WindowSpec| {
        let Some(base) = own.window_name.as_ref().and_then(|name| known.get(&name.value)) else { return own.clone() };
        let mut whole = base.clone();
        whole.partition_by.extend(own.partition_by.iter().cloned());
        whole.order_by.extend(own.order_by.iter().cloned());
        WindowSpec { window_frame: own.window_frame.clone().or(whole.window_frame), ..whole }
    };
    for ast::NamedWindowDefinition(name, window) in &select.named_window {
        let spec = match window {
            NamedWindowExpr::WindowSpec(spec) => Some(built(&known, spec)),
            NamedWindowExpr::NamedWindow(other) => known.get(&other.value).cloned(),
        };
        known.extend(spec.map(|spec| (name.value.clone(), spec)));
    }
    if known.is_empty() {
        return;
    }
    fn each(node: &mut impl VisitMut, resolve: &impl Fn(&mut WindowType)) {
        _ = walk::expressions_mut(node, |expr| {
            if let Expr::Function(ast::Function { over: Some(window), .. }) = expr {
                resolve(window);
            }
            ControlFlow::<()>::Continue(())
        });
    }
    let resolve = |window: &mut WindowType| {
        let spec = match &*window {
            WindowType::WindowSpec(own) => Some(built(&known, own)),
            WindowType::NamedWindow(name) => known.get(&name.value).cloned(),
        };
        *window = spec.map_or_else(|| window.clone(), WindowType::WindowSpec);
    };
    each(select, &resolve);
    order.into_iter().for_each(|order| each(order, &resolve));
}

/// The condition of a join that shows each key once, and whether the join keeps its left and its right rows.
pub(in crate::sql) fn by_name(join: &ast::Join) -> Option<(&JoinConstraint, bool, bool)> {
    use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
    let found = match &join.join_operator {
        Join(on) | Inner(on) => (on, false, false),
        Left(on) | LeftOuter(on) => (on, true, false),
        Right(on) | RightOuter(on) => (on, false, true),
        FullOuter(on) => (on, true, true),
        _ => return None,
    };
    matches!(found.0, JoinConstraint::Using(_) | JoinConstraint::Natural).then_some(found)
}

/// With `USING`, `*` takes each key from the table that comes first in the alphabet. It has to be the left one.
pub(super) fn expand_wildcard(select: &mut Select) {
    let joins = || select.from.iter().flat_map(|from| &from.joins);
    let Some(at) = select.projection.iter().position(is_plain_wildcard) else { return };
    if !joins().any(|join| by_name(join).is_some()) {
        return;
    }
    let all_of = |table: &TableFactor, on: Option<&JoinConstraint>| {
        let name = name_of_table(table)?;
        let opt_exclude = match on {
            Some(JoinConstraint::Using(keys)) => Some(ast::ExcludeSelectItem::Multiple(keys.clone())),
            Some(_) => return None,
            None => None,
        };
        let options = WildcardAdditionalOptions { opt_exclude, ..WildcardAdditionalOptions::default() };
        Some(SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), options))
    };
    let tables = select.from.iter().flat_map(|from| {
        let joined = from.joins.iter().map(|join| all_of(&join.relation, by_name(join).map(|it| it.0)));
        [all_of(&from.relation, None)].into_iter().chain(joined)
    });
    if let Some(tables) = tables.collect::<Option<Vec<_>>>() {
        select.projection.splice(at..=at, tables);
    }
}

fn name_of_table(table: &TableFactor) -> Option<ast::ObjectName> {
    match table {
        TableFactor::Table { alias: Some(alias), .. } | TableFactor::Derived { alias: Some(alias), .. } => {
            Some(vec![alias.name.clone()].into())
        }
        TableFactor::Table { name, args: None, .. } => Some(name.clone()),
        _ => None,
    }
}

/// In `WHERE`, the engine takes a key of `USING` for ambiguous.
pub(super) fn qualify_keys(select: &mut Select) {
    struct Keys {
        tables: BTreeMap<String, Ident>,
        /// A subquery has its own names.
        depth: usize,
    }
    impl ast::VisitorMut for Keys {
        type Break = ();

        fn pre_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
            self.depth += 1;
            ControlFlow::Continue(())
        }

        fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
            self.depth -= 1;
            ControlFlow::Continue(())
        }

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            if let Expr::Identifier(name) = expr
                && let Some(table) = self.tables.get(&name.value).filter(|_| self.depth == 0)
            {
                *expr = Expr::CompoundIdentifier(vec![table.clone(), name.clone()]);
            }
            ControlFlow::Continue(())
        }
    }
    let mut tables = BTreeMap::new();
    for (from, (at, join)) in
        select.from.iter().flat_map(|from| from.joins.iter().enumerate().map(move |it| (from, it)))
    {
        let (keys, table) = match by_name(join) {
            Some((JoinConstraint::Using(keys), false, false)) => (keys, &join.relation),
            Some((JoinConstraint::Using(keys), true, false)) if at == 0 => (keys, &from.relation),
            _ => continue,
        };
        let last = |name: &ast::ObjectName| name.0.last()?.as_ident().cloned();
        let table = name_of_table(table).as_ref().and_then(last);
        tables.extend(keys.iter().filter_map(|key| Some((last(key)?.value, table.clone()?))));
    }
    _ = select.selection.walk_mut(&mut Keys { tables, depth: 0 });
}

/// `customer.name` is called `name`, also for `ORDER BY` and for a query around this one.
pub(super) fn name_fields(select: &mut Select, mut order: Option<&mut ast::OrderBy>) {
    let tables = tables_of(select);
    let is_unknown = |table| name_of_table(table).is_none() && !matches!(table, TableFactor::Derived { .. });
    let knows_tables = !factors_of(select).any(is_unknown);
    let is_field = |expr: &Expr| match expr {
        Expr::CompoundIdentifier(parts) if let [.., before, _] = &parts[..] => {
            knows_tables && tables.iter().flatten().all(|table| *table != before.value)
        }
        Expr::CompoundFieldAccess { access_chain, .. } => {
            matches!(access_chain.last(), Some(ast::AccessExpr::Dot(Expr::Identifier(_))))
        }
        _ => false,
    };
    let (mut places, mut wildcards) = (BTreeMap::<String, Vec<usize>>::new(), Vec::new());
    for (at, item) in select.projection.iter().enumerate() {
        match item {
            SelectItem::UnnamedExpr(expr) => places.entry(name_of(expr)).or_default().push(at),
            SelectItem::ExprWithAlias { alias, .. } => places.entry(alias.value.clone()).or_default().push(at),
            SelectItem::Wildcard(it) | SelectItem::QualifiedWildcard(_, it) => wildcards.push((at, excluded(it))),
            _ => {}
        }
    }
    // In an expression of `ORDER BY`, an alias would hide a column of the table.
    let mut in_order = BTreeSet::new();
    if let Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(keys), .. }) = &order {
        let keys = keys.iter().filter(|key| !matches!(key.expr, Expr::Identifier(_)));
        keys.for_each(|key| names_in(key, &tables, &mut in_order));
    }
    for (at, item) in select.projection.iter_mut().enumerate() {
        let SelectItem::UnnamedExpr(expr) = item else { continue };
        if !is_field(expr) {
            continue;
        }
        let name = name_of(expr);
        let of_wildcards = wildcards.iter().filter(|(_, excluded)| !excluded.contains(&name)).map(|(at, _)| at);
        // The places of the other items that may have this name.
        let others = places[&name].iter().take(2).chain(of_wildcards).filter(|other| **other != at).min();
        let is_free = others.is_none() && !in_order.contains(&name);
        let alias = Ident::with_quote('"', if is_free { name.clone() } else { provisional(&name, at) });
        if let Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(keys), .. }) = &mut order
            && others.is_none_or(|other| *other > at)
        {
            let keys = keys.iter_mut().filter(|key| matches!(&key.expr, Expr::Identifier(it) if it.value == name));
            keys.for_each(|key| key.expr = Expr::Identifier(alias.clone()));
        }
        *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
    }
}

/// Whether this key of `ORDER BY` or `DISTINCT ON` may miss the column that the answer has under its name.
pub(in crate::sql) fn may_miss(key: &Expr, select: &Select) -> bool {
    let Expr::Identifier(Ident { value: name, .. }) = key else { return false };
    let is_column = |parts: &[Ident]| {
        matches!(parts, [table, _] if tables_of(select).contains(&Some(table.value.clone())))
            && select.projection.iter().any(is_plain_wildcard)
    };
    let first = select.projection.iter().find_map(|item| match item {
        SelectItem::Wildcard(options) => (!excluded(options).contains(name)).then_some(false),
        SelectItem::UnnamedExpr(Expr::Identifier(own)) => (own.value == *name).then_some(false),
        SelectItem::UnnamedExpr(Expr::CompoundIdentifier(own)) => (own.last()?.value == *name).then_some(false),
        SelectItem::ExprWithAlias { alias, .. } if alias.value == *name => Some(false),
        SelectItem::ExprWithAlias { expr, alias } if meant_by(&alias.value) == Some(name) => Some(match expr {
            Expr::CompoundIdentifier(parts) => !is_column(parts),
            expr => !matches!(expr, Expr::Identifier(_)),
        }),
        _ => None,
    });
    first == Some(true)
}

/// The columns that a `*` leaves out.
fn excluded(options: &WildcardAdditionalOptions) -> Vec<String> {
    let of_exclude = match &options.opt_exclude {
        Some(ast::ExcludeSelectItem::Single(name)) => std::slice::from_ref(name),
        Some(ast::ExcludeSelectItem::Multiple(names)) => names,
        None => &[],
    };
    let of_except = options.opt_except.iter().flat_map(|it| it.additional_elements.iter().chain([&it.first_element]));
    let all = of_exclude.iter().filter_map(|name| name.0.last()?.as_ident()).chain(of_except);
    all.map(|name| name.value.clone()).collect()
}

/// In `ROLLUP (1, 2)`, the engine takes the positions for constants.
pub(super) fn spell_sets(select: &mut Select) {
    let ast::GroupByExpr::Expressions(keys, _) = &mut select.group_by else { return };
    let items = select.projection.iter().take_while(|item| is_single(item)).collect::<Vec<_>>();
    for key in keys {
        let (Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets)) = key else { continue };
        for key in sets.iter_mut().flatten() {
            if let Some(expr) = position(key).and_then(|at| expr_of(items.get(at)?)) {
                *key = expr.clone();
            }
        }
    }
}

pub(super) fn factors_of(select: &Select) -> impl Iterator<Item = &TableFactor> {
    select.from.iter().flat_map(|from| from.joins.iter().map(|it| &it.relation).chain([&from.relation]))
}

/// The names of the tables, if they have any.
pub(super) fn tables_of(select: &Select) -> Vec<Option<String>> {
    factors_of(select).map(|table| Some(name_of_table(table)?.0.last()?.as_ident()?.value.clone())).collect()
}
