//! SQL that DataFusion takes, and answers wrongly.

use std::ops::ControlFlow;

use datafusion::{
    arrow::datatypes::DataType,
    common::{
        DFSchema,
        tree_node::{TreeNode as _, TreeNodeRecursion},
    },
    execution::SessionState,
    logical_expr::{
        BinaryExpr, Cast, Distinct, Expr, ExprSchemable as _, Join, JoinType, LogicalPlan, Operator, Subquery, TryCast,
        utils::{merge_schema, split_conjunction},
    },
    sql::sqlparser::ast::{self, SetExpr, SetOperator, SetQuantifier, TableFactor, Visitor},
};

use super::{AtZone, frames, ignored, json, patterns, recursion};
use crate::sql::{
    SqlError, Workaround,
    names::{is_single, meant_by},
    spelling::{by_name, may_miss},
    walk::Walk as _,
};

/// What is refused, and what to write in its place.
pub(super) type Refusal = (&'static str, &'static str);

fn refused((what, instead): Refusal) -> SqlError {
    SqlError::Refused(format!("{what} is not supported; use {instead}"))
}

pub(in crate::sql) fn check_statement(statement: &ast::Statement, state: &SessionState) -> Result<(), SqlError> {
    statement.walk(&mut Clauses(state)).break_value().map_or(Ok(()), |refusal| Err(refused(refusal)))
}

struct Clauses<'a>(&'a SessionState);

impl Clauses<'_> {
    fn is_scalar(&self, call: &ast::Function) -> bool {
        let name = call.name.0.last().and_then(ast::ObjectNamePart::as_ident).map(|it| it.value.to_ascii_lowercase());
        name.is_some_and(|name| name == "unnest" || self.0.scalar_functions().contains_key(&name))
    }
}

fn stop_at(refusal: Option<Refusal>) -> ControlFlow<Refusal> {
    refusal.map_or(ControlFlow::Continue(()), ControlFlow::Break)
}

/// The engine takes a key from one table only.
fn of_joins(from: &ast::TableWithJoins) -> ControlFlow<Refusal> {
    stop_at(Workaround::JoinWithoutCondition.check(|| from.joins.iter().find_map(ignored::of_join)))?;
    match from.joins.iter().filter_map(by_name).any(|(_, _, keeps_right)| keeps_right)
        && Workaround::OuterJoinUsing.is_enabled()
    {
        true => {
            ControlFlow::Break(("USING or NATURAL in a RIGHT or FULL JOIN", "ON, and coalesce(a.id, b.id) for the key"))
        }
        false => ControlFlow::Continue(()),
    }
}

/// That may be the wrong table, unless `*` was spelled out.
fn of_wildcard(from: &ast::TableWithJoins) -> ControlFlow<Refusal> {
    for table in [&from.relation].into_iter().chain(from.joins.iter().map(|join| &join.relation)) {
        if let TableFactor::NestedJoin { table_with_joins, .. } = table {
            of_wildcard(table_with_joins)?;
        }
    }
    match from.joins.iter().filter_map(by_name).any(|(_, keeps_left, keeps_right)| keeps_left && !keeps_right)
        && Workaround::UsingWildcard.is_enabled()
    {
        true => ControlFlow::Break(("* over this LEFT JOIN with USING or NATURAL", "explicit column names, or ON")),
        false => ControlFlow::Continue(()),
    }
}

/// A name that may repeat is provisional until its list is planned, so other clauses cannot refer to it.
fn of_names(query: &ast::Query) -> Option<Refusal> {
    use SetQuantifier::{AllByName, ByName, DistinctByName};
    let order = match &query.order_by {
        Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(keys), .. }) => &keys[..],
        _ => &[],
    };
    let is_provisional =
        |item: &_| matches!(item, ast::SelectItem::ExprWithAlias { alias, .. } if meant_by(&alias.value).is_some());
    let mut bodies = vec![(&*query.body, false)];
    while let Some((body, by_name)) = bodies.pop() {
        match body {
            SetExpr::Query(inner) if by_name || !order.is_empty() => bodies.push((&inner.body, by_name)),
            SetExpr::SetOperation { left, right, set_quantifier, .. } => {
                let by_name = by_name || matches!(set_quantifier, ByName | AllByName | DistinctByName);
                bodies.extend([(&**left, by_name), (&**right, by_name)]);
            }
            SetExpr::Select(select) => {
                let on = if let Some(ast::Distinct::On(keys)) = &select.distinct { &keys[..] } else { &[] };
                let mut keys = order.iter().map(|key| &key.expr).chain(on);
                if keys.any(|key| may_miss(key, select)) || by_name && select.projection.iter().any(is_provisional) {
                    return Some((
                        "referencing a name that may appear twice in the SELECT list",
                        "AS to make it unique",
                    ));
                }
            }
            _ => {}
        }
    }
    None
}

fn of_window(function: &ast::Function, window: &ast::WindowSpec) -> ControlFlow<Refusal> {
    use ast::WindowFrameBound::{Following, Preceding};
    let name = function.name.to_string().to_ascii_lowercase();
    let count = if let ast::FunctionArguments::List(list) = &function.args { list.args.len() } else { 0 };
    let ignores = function.null_treatment == Some(ast::NullTreatment::IgnoreNulls);
    // After an empty frame, the engine keeps the rows from before it.
    let may_be_empty = window.window_frame.as_ref().is_some_and(|frame| {
        frame.units == ast::WindowFrameUnits::Range
            && matches!(
                (&frame.start_bound, &frame.end_bound),
                (Preceding(Some(_)), Some(Preceding(_))) | (Following(_), Some(Following(Some(_))))
            )
    });
    ControlFlow::Break(match () {
        () if window.window_name.is_some() && Workaround::NamedWindowInheritance.is_enabled() => {
            ("a reference to an undefined window", "a name from the WINDOW clause")
        }
        () if may_be_empty && Workaround::EmptyRangeFrame.is_enabled() => {
            ("a RANGE that excludes the current row", "a frame up to CURRENT ROW and subtract, or a join")
        }
        () if ignores
            && count > 1
            && ["lead", "lag"].contains(&&*name)
            && Workaround::OffsetWithIgnoreNulls.is_enabled() =>
        {
            ("an offset with IGNORE NULLS", "WHERE … IS NOT NULL in a subquery")
        }
        () => return ControlFlow::Continue(()),
    })
}

impl Visitor for Clauses<'_> {
    type Break = Refusal;

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<Refusal> {
        stop_at(of_names(query))?;
        stop_at(Workaround::RecursiveUnionClauses.check(|| recursion::of_clauses(query)))?;
        stop_at(Workaround::IgnoredQueryClauses.check(|| ignored::of_query(query)))?;
        let mut bodies = vec![&*query.body];
        while let Some(body) = bodies.pop() {
            if let SetExpr::SetOperation { left, op, set_quantifier, right } = body {
                if *op != SetOperator::Union
                    && *set_quantifier == SetQuantifier::All
                    && Workaround::ExceptIntersectAll.is_enabled()
                {
                    return ControlFlow::Break(("ALL with EXCEPT or INTERSECT", "them without ALL, or count the rows"));
                }
                bodies.extend([&**left, &**right]);
            }
            let SetExpr::Select(select) = body else { continue };
            if select.projection.iter().any(|item| matches!(item, ast::SelectItem::Wildcard(_))) {
                select.from.iter().try_for_each(of_wildcard)?;
            }
            select.from.iter().try_for_each(of_joins)?;
            stop_at(Workaround::IgnoredSelectClauses.check(|| ignored::of_select(select)))?;
            if let Some(ast::Distinct::On(keys)) = &select.distinct
                && !select.projection.iter().all(is_single)
                && Workaround::DistinctOnKeys.is_enabled()
                && keys.iter().any(|key| matches!(key, ast::Expr::Value(_)))
            {
                return ControlFlow::Break(("a position in DISTINCT ON combined with *", "the column name"));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Refusal> {
        stop_at(Workaround::IgnoredTableClauses.check(|| ignored::of_table(factor)))?;
        match factor {
            TableFactor::Table { sample: Some(_), .. } | TableFactor::Derived { sample: Some(_), .. }
                if Workaround::TableSample.is_enabled() =>
            {
                ControlFlow::Break(("TABLESAMPLE", "WHERE random() < 0.1"))
            }
            TableFactor::Derived { lateral: true, subquery, .. }
                if subquery.body.as_select().is_some_and(|it| it.having.is_some())
                    && Workaround::LateralHaving.is_enabled() =>
            {
                ControlFlow::Break(("HAVING in a LATERAL subquery", "WHERE outside the subquery"))
            }
            TableFactor::NestedJoin { table_with_joins, .. } => of_joins(table_with_joins),
            TableFactor::UNNEST { array_exprs, .. }
                if let [ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_), ..] = array_exprs[..] =>
            {
                ControlFlow::Break(("unnest of a column in FROM", "unnest in the SELECT list"))
            }
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expr: &ast::Expr) -> ControlFlow<Refusal> {
        use ast::BinaryOperator::{BitwiseXor, Gt, GtEq, Lt, LtEq, NotEq, PGExp};
        stop_at(json::of_expr(expr))?;
        match expr {
            ast::Expr::Function(call)
                if let Some(refusal) = ignored::of_call(call, self.is_scalar(call))
                    && Workaround::IgnoredCallClauses.is_enabled() =>
            {
                ControlFlow::Break(refusal)
            }
            ast::Expr::BinaryOp { left, op: Lt | LtEq | Gt | GtEq | NotEq, .. }
                if matches!(**left, ast::Expr::Tuple(_)) && Workaround::RowComparison.is_enabled() =>
            {
                ControlFlow::Break(("a row comparison", "one comparison per column, as in a < 1 OR a = 1 AND b < 2"))
            }
            ast::Expr::BinaryOp { op: PGExp | BitwiseXor, .. } => {
                ControlFlow::Break(("^", "power(a, b), or # for bitwise XOR"))
            }
            ast::Expr::Function(call) if let Some(ast::WindowType::WindowSpec(window)) = &call.over => {
                of_window(call, window)
            }
            ast::Expr::Function(call) if let Some(refusal) = patterns::of_call(call) => ControlFlow::Break(refusal),
            ast::Expr::Function(call)
                if call.name.to_string().eq_ignore_ascii_case("nvl2") && Workaround::Nvl2Coercion.is_enabled() =>
            {
                ControlFlow::Break(("nvl2", "CASE"))
            }
            ast::Expr::Function(call)
                if ["map_extract", "element_at"].contains(&&*call.name.to_string().to_lowercase())
                    && Workaround::MapExtract.is_enabled() =>
            {
                ControlFlow::Break(("map_extract or element_at", "map['key']"))
            }
            ast::Expr::Trim { trim_characters: Some(all), .. }
                if all.len() > 1 && Workaround::TrimArguments.is_enabled() =>
            {
                ControlFlow::Break(("trim with three arguments", "one string with all the characters"))
            }
            ast::Expr::Substring { substring_from: Some(from), .. }
                if let ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::SingleQuotedString(_), .. }) =
                    &**from =>
            {
                ControlFlow::Break(("substring with a pattern", "regexp_match(text, pattern)[1]"))
            }
            ast::Expr::SimilarTo { .. } if Workaround::SimilarTo.is_enabled() => {
                ControlFlow::Break(("SIMILAR TO", "LIKE, or ~ with a regular expression"))
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

pub(in crate::sql) fn check_plan(plan: &LogicalPlan) -> Result<(), SqlError> {
    let (mut found, mut uses_zones, mut loses_zones) = (None, false, false);
    plan.apply_with_subqueries(|plan| {
        let is_zone = |expr: &Expr| Ok(matches!(expr, Expr::ScalarFunction(call) if call.name() == AtZone::NAME));
        uses_zones |= plan.expressions().iter().any(|expr| expr.exists(is_zone).unwrap_or(false));
        // Such a mix has no zone, so `AT TIME ZONE` would take it for a local time.
        let is_instant = |of: &DataType| matches!(of, DataType::Timestamp(_, Some(_)));
        loses_zones |= mixes(plan, &["coalesce", "greatest", "least", "nullif", "make_array"], is_instant, |of| {
            *of == DataType::Date32
        });
        loses_zones |= matches!(plan, LogicalPlan::Values(it) if it.values.iter().flatten().any(drops_zone));
        let place = if let LogicalPlan::Filter(_) | LogicalPlan::Join(_) = plan { Place::And } else { Place::Value };
        found = found
            .or_else(|| plan.expressions().iter().find_map(|expr| of_subqueries(expr, place)))
            .or_else(|| Workaround::LagDefaultTruncation.check(|| of_defaults(plan)))
            .or_else(|| of_mixed_types(plan))
            .or_else(|| Workaround::OrderedCount.check(|| of_ordered_count(plan)))
            .or_else(|| Workaround::CorrelatedFilterPullUp.check(|| of_outer_columns(plan)))
            .or_else(|| of_cut_times(plan))
            .or_else(|| Workaround::RangeFrameOffsets.check(|| frames::of_ranges(plan)))
            .or_else(|| Workaround::RecursiveTermNarrowing.check(|| recursion::of_types(plan)))
            .or_else(|| of_times_as_numbers(plan));
        Ok(TreeNodeRecursion::Continue)
    })?;
    let of_zones = ("a mix of dates and times in a query with AT TIME ZONE", "a CAST of the date to TIMESTAMPTZ");
    found.or((uses_zones && loses_zones).then_some(of_zones)).map_or(Ok(()), |refusal| Err(refused(refusal)))
}

/// Whether the engine has cast it to a type without a zone. A cast that a user writes is inside a function here.
fn drops_zone(value: &Expr) -> bool {
    let Expr::Cast(Cast { expr, field }) = value else { return false };
    matches!(expr.get_type(&DFSchema::empty()), Ok(DataType::Timestamp(_, Some(_))))
        && matches!(field.data_type(), DataType::Timestamp(_, None))
}

/// A condition on an outer column moves out of its subquery, also past what has to come after it.
fn of_outer_columns(plan: &LogicalPlan) -> Option<Refusal> {
    let has = |plan: &LogicalPlan, test: &dyn Fn(&LogicalPlan) -> bool| plan.exists(|it| Ok(test(it))).unwrap_or(false);
    let has_keys = |plan: &LogicalPlan| match plan {
        LogicalPlan::Aggregate(aggregate) => !aggregate.group_expr.is_empty(),
        plan => matches!(plan, LogicalPlan::Distinct(_)),
    };
    let is_distinct = |plan: &LogicalPlan| match plan {
        LogicalPlan::Aggregate(aggregate) => aggregate.aggr_expr.is_empty(),
        plan => matches!(plan, LogicalPlan::Distinct(_)),
    };
    let is_lateral_with_keys = |plan: &LogicalPlan| match plan {
        LogicalPlan::Subquery(it) => !it.outer_ref_columns.is_empty() && has(&it.subquery, &has_keys),
        _ => false,
    };
    match plan {
        LogicalPlan::Window(window) if !free_columns(&window.input).is_empty() => {
            Some(("a window in a correlated or LATERAL subquery", "a join with a subquery that has PARTITION BY"))
        }
        LogicalPlan::Distinct(Distinct::On(_)) if !free_columns(plan).is_empty() => {
            Some(("DISTINCT ON in a correlated or LATERAL subquery", "a join with an uncorrelated subquery"))
        }
        LogicalPlan::Aggregate(it)
            if matches!(it.group_expr[..], [Expr::GroupingSet(_)]) && !free_columns(plan).is_empty() =>
        {
            Some(("ROLLUP, CUBE or GROUPING SETS in a correlated or LATERAL subquery", "a join"))
        }
        _ if is_distinct(plan) && !free_columns(plan).is_empty() && has(plan, &compares_outer) => {
            Some(("DISTINCT or GROUP BY after a condition other than column = outer value", "a join"))
        }
        // The engine takes its keys for unique after the join.
        _ if has_keys(plan) && has(plan, &is_lateral_with_keys) => {
            Some(("DISTINCT or GROUP BY both in a LATERAL subquery and around it", "a join with a grouped subquery"))
        }
        _ => None,
    }
}

/// Whether it has a condition on an outer column other than that a column equals it.
fn compares_outer(plan: &LogicalPlan) -> bool {
    let is_key = |test: &Expr| match test {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => [(left, right), (right, left)]
            .iter()
            .any(|(own, outer)| own.try_as_col().is_some() && !outer.any_column_refs()),
        _ => false,
    };
    let LogicalPlan::Filter(filter) = plan else { return false };
    split_conjunction(&filter.predicate).into_iter().any(|test| test.contains_outer() && !is_key(test))
}

/// The outer columns in a plan that none of its own tables has.
fn free_columns(plan: &LogicalPlan) -> Vec<Expr> {
    let is_own = |outer: &Expr| {
        let Expr::OuterReferenceColumn(_, column) = outer else { return true };
        let is_joined =
            |it: &LogicalPlan| matches!(it, LogicalPlan::Join(join) if join.left.schema().has_column(column));
        plan.exists(|it| Ok(is_joined(it))).unwrap_or(false)
    };
    plan.all_out_ref_exprs().into_iter().filter(|outer| !is_own(outer)).collect()
}

/// The text would lose its time of day.
fn of_cut_times(plan: &LogicalPlan) -> Option<Refusal> {
    let is_mix = |one: &DataType, other: &DataType| one.is_string() && *other == DataType::Date32;
    // `INTERSECT` and `EXCEPT`.
    if let LogicalPlan::Join(join @ Join { join_type: JoinType::LeftSemi | JoinType::LeftAnti, .. }) = plan {
        let types = |(left, right): &(Expr, Expr)| {
            left.get_type(join.left.schema()).ok().zip(right.get_type(join.right.schema()).ok())
        };
        if join.on.iter().filter_map(types).any(|(left, right)| is_mix(&left, &right) || is_mix(&right, &left)) {
            return Some(("INTERSECT or EXCEPT between text and dates", "a CAST of the text"));
        }
    }
    let schema = merge_schema(&plan.inputs());
    let cuts = |expr: &Expr| {
        let Expr::InSubquery(within) = expr else { return Ok(false) };
        let own = within.expr.get_type(&schema).ok().filter(|of| !of.is_string() || within.expr.as_literal().is_none());
        let types = own.iter().chain(within.subquery.subquery.schema().fields().iter().map(|it| it.data_type()));
        Ok(types.clone().any(DataType::is_string) && types.clone().any(|of| *of == DataType::Date32))
    };
    let cuts = plan.expressions().iter().any(|expr| expr.exists(cuts).unwrap_or(false));
    cuts.then_some(("IN with a subquery between text and dates", "a CAST of the text"))
}

/// Whether the types that meet in a `UNION`, a `CASE` or one of these functions are such a mix.
fn mixes(plan: &LogicalPlan, functions: &[&str], one: fn(&DataType) -> bool, other: fn(&DataType) -> bool) -> bool {
    let is_mixed = |types: Vec<DataType>| types.iter().any(one) && types.iter().any(other);
    let (inputs, schema) = (plan.inputs(), merge_schema(&plan.inputs()));
    let of_choice = |expr: &Expr| {
        let results: Vec<&Expr> = match expr {
            Expr::Case(case) => {
                case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr).map(|it| &**it).collect()
            }
            Expr::ScalarFunction(call) if functions.contains(&call.name()) => call.args.iter().collect(),
            _ => return Ok(false),
        };
        Ok(is_mixed(results.iter().filter_map(|result| result.get_type(&schema).ok()).collect()))
    };
    match plan {
        LogicalPlan::Union(union) => (0..union.schema.fields().len()).any(|at| {
            is_mixed(
                inputs.iter().filter_map(|input| Some(input.schema().fields().get(at)?.data_type().clone())).collect(),
            )
        }),
        _ => plan.expressions().iter().any(|expr| expr.exists(of_choice).unwrap_or(false)),
    }
}

/// The numbers would become text, and sort as such.
fn of_mixed_types(plan: &LogicalPlan) -> Option<Refusal> {
    mixes(plan, &[], |of| of.is_numeric() || *of == DataType::Date32, DataType::is_string)
        .then_some(("a CASE or UNION of text and numbers or dates", "numbers without quotes, or a CAST"))
}

/// The engine would count the sort keys as well.
fn of_ordered_count(plan: &LogicalPlan) -> Option<Refusal> {
    let LogicalPlan::Aggregate(aggregate) = plan else { return None };
    let is_ordered_count = |expr: &Expr| match expr {
        Expr::AggregateFunction(call) => call.func.name() == "count" && !call.params.order_by.is_empty(),
        _ => false,
    };
    aggregate.aggr_expr.iter().any(is_ordered_count).then_some(("ORDER BY in count", "count without ORDER BY"))
}

/// `lag` and `lead` cut their default to the type of the column.
fn of_defaults(plan: &LogicalPlan) -> Option<Refusal> {
    let LogicalPlan::Window(window) = plan else { return None };
    let type_of = |expr: &Expr| expr.get_type(window.input.schema()).ok();
    let is_cut = |expr: &Expr| {
        matches!(expr, Expr::WindowFunction(call) if ["lead", "lag"].contains(&call.fun.name())
            && matches!(&call.params.args[..], [column, _, default]
                if type_of(column).is_some_and(|of| of.is_integer())
                    && type_of(default).is_some_and(|of| of.is_numeric() && !of.is_integer())))
    };
    window.window_expr.iter().any(is_cut).then_some(("a fraction as the default for integers", "coalesce(lag(…), 0.5)"))
}

/// Each type would give the number in another unit.
fn of_times_as_numbers(plan: &LogicalPlan) -> Option<Refusal> {
    let schema = merge_schema(&plan.inputs());
    let is_such = |expr: &Expr| {
        let (Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field })) = expr else {
            return Ok(false);
        };
        Ok(field.data_type().is_numeric() && expr.get_type(&schema).is_ok_and(|of| of.is_temporal()))
    };
    let is_there = plan.expressions().iter().any(|expr| expr.exists(is_such).unwrap_or(false));
    is_there.then_some(("a cast of a time, a date or an interval to a number", "extract(epoch FROM …)"))
}

/// What is between an expression and the top of its condition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    And,
    /// Null and false still mean the same.
    Or,
    Value,
}

fn of_subqueries(expr: &Expr, place: Place) -> Option<Refusal> {
    let inner = match expr {
        Expr::SetComparison(_) if Workaround::QuantifiedSubquery.is_enabled() => {
            return Some(("ANY or ALL with a subquery", "IN, or compare with its min() or max()"));
        }
        Expr::InSubquery(within)
            if (place == Place::Value || within.negated && place == Place::Or)
                && Workaround::InSubqueryNulls.is_enabled() =>
        {
            return Some((
                "IN with a subquery as a value, or NOT IN inside OR,",
                "EXISTS in WHERE, or (SELECT count(*) …) > 0",
            ));
        }
        Expr::InSubquery(within)
            if within.negated
                && !(within.subquery.outer_ref_columns.is_empty() && within.expr.any_column_refs())
                && Workaround::CorrelatedNotIn.is_enabled() =>
        {
            return Some(("NOT IN with a correlated subquery, or after a constant,", "NOT EXISTS"));
        }
        Expr::InSubquery(within) => return of_correlated(&within.subquery, true),
        Expr::Exists(exists) => return of_correlated(&exists.subquery, true),
        Expr::ScalarSubquery(subquery) => return of_correlated(subquery, false),
        Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }) => place,
        Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) => place.max(Place::Or),
        _ => Place::Value,
    };
    let mut found = None;
    _ = expr.apply_children(|child| {
        found = found.or_else(|| of_subqueries(child, inner));
        Ok(TreeNodeRecursion::Continue)
    });
    found
}

/// Such a subquery becomes a join, which has no row where nothing matches, and no limit for each outer row.
fn of_correlated(Subquery { subquery, outer_ref_columns, .. }: &Subquery, is_test: bool) -> Option<Refusal> {
    if !Workaround::SubqueryDecorrelation.is_enabled() {
        return None;
    }
    let mut found = None;
    _ = subquery.apply(|plan| {
        found = found.or(match plan {
            _ if outer_ref_columns.is_empty() || plan.all_out_ref_exprs().is_empty() => None,
            LogicalPlan::Limit(limit) if limit.skip.is_some() => Some(("OFFSET in a correlated subquery", "count(*)")),
            LogicalPlan::Filter(filter) if filter.predicate.contains_outer() && has_aggregate(&filter.input) => {
                Some(("an outer column in a condition on an aggregate of a subquery", "CASE around the subquery"))
            }
            LogicalPlan::Join(join) if join.join_type.is_outer() => {
                Some(("an outer column inside an outer join of a subquery", "the column in the subquery's WHERE"))
            }
            LogicalPlan::Aggregate(aggregate) if is_test && aggregate.group_expr.is_empty() => {
                Some(("an aggregate in a correlated EXISTS or IN", "a comparison, as in (SELECT count(*) …) > 2"))
            }
            _ => None,
        });
        Ok(TreeNodeRecursion::Continue)
    });
    found
}

/// Whether it has an aggregate that gives a row for no rows, and depends on an outer column.
fn has_aggregate(plan: &LogicalPlan) -> bool {
    let is_total = |plan: &LogicalPlan| matches!(plan, LogicalPlan::Aggregate(it) if it.group_expr.is_empty());
    plan.exists(|plan| Ok(is_total(plan) && !plan.all_out_ref_exprs().is_empty())).unwrap_or(true)
}
