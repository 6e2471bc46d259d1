//! Gives every number in a plan its final type, before DataFusion's own coercion runs.
//!
//! This cannot happen during planning, when a `CASE` or a `UNION` still has the type of its first branch. So it walks
//! the finished plan from the leaves up, and updates each schema. No column changes its name.

mod expressions;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use datafusion::{
    arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field, Schema, SchemaRef},
    common::{
        Column, DFSchema, Result,
        tree_node::{Transformed, TreeNode as _},
    },
    datasource::{cte_worktable::CteWorkTable, provider_as_source, source_as_provider},
    logical_expr::{
        Distinct, Expr, ExprSchemable as _, Join, LogicalPlan, LogicalPlanBuilder, Projection, RecursiveQuery,
        TableScan, Union, Values,
        expr_rewriter::{NamePreserver, coerce_plan_expr_for_schema},
        utils::{grouping_set_to_exprlist, merge_schema},
    },
};
use options::Dialect;

use self::expressions::{cast_if_needed, is_sum_of_ints};
use super::types::{self, Digits};

/// The most decimal places of a column of a recursive query. This leaves 18 digits before the point.
const RECURSIVE_SCALE_MAX: i16 = 20;

pub(in crate::sql) fn coerce(plan: LogicalPlan, dialect: Dialect) -> Result<LogicalPlan> {
    let mut coercion = Coercion {
        dialect,
        unconstrained: HashSet::new(),
        bigint_sums: HashSet::new(),
        retyped: HashMap::new(),
        work_tables: HashMap::new(),
    };
    Ok(coercion.plan(plan)?.data)
}

struct Coercion {
    dialect: Dialect,
    /// The names of the columns whose decimals are unconstrained. See [`types`].
    unconstrained: HashSet<String>,
    /// The names of the sums that are a `bigint` in PostgreSQL's dialect.
    bigint_sums: HashSet<String>,
    /// The new type of a column, by its old type. A subquery has its own copy of the type of an outer column.
    retyped: HashMap<(Column, DataType), DataType>,
    /// The columns of each recursive query, by its name.
    work_tables: HashMap<String, SchemaRef>,
}

impl Coercion {
    fn plan(&mut self, plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        let old_schema = Arc::clone(plan.schema());
        let plan = match plan {
            LogicalPlan::RecursiveQuery(query) => Transformed::yes(self.recursive_query(query)?),
            LogicalPlan::TableScan(scan) => self.scan(scan)?,
            LogicalPlan::Values(values) => self.values(values)?,
            plan => plan
                .map_children(|input| self.plan(input))?
                .transform_data(|plan| plan.map_subqueries(|subquery| self.plan(subquery)))?
                .transform_data(|plan| self.expressions(plan))?,
        };
        let plan = match plan.data {
            LogicalPlan::Union(union) => self.union(union, plan.transformed)?,
            LogicalPlan::Join(join) => self.join_keys(join, plan.transformed)?,
            changed if plan.transformed => Transformed::yes(changed.recompute_schema()?),
            unchanged => Transformed::no(unchanged),
        };
        self.record_columns(&plan.data, &old_schema)?;
        Ok(plan)
    }

    fn expressions(&self, plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        let (schema, names) = (merge_schema(&plan.inputs()), NamePreserver::new(&plan));
        let rewrite = |expr: Expr| {
            let name = names.save(&expr);
            let rewritten = self.expression(expr, &schema)?;
            Ok(if rewritten.transformed { rewritten.update_data(|expr| name.restore(expr)) } else { rewritten })
        };
        plan.map_expressions(
            |expr| if let Expr::GroupingSet(_) = expr { expr.map_children(rewrite) } else { rewrite(expr) },
        )
    }

    /// Remembers what later nodes need to know about the output of this one.
    fn record_columns(&mut self, plan: &LogicalPlan, old_schema: &DFSchema) -> Result<()> {
        for ((table, old), new) in old_schema.iter().zip(plan.schema().fields()) {
            if old.data_type() != new.data_type() || !self.retyped.is_empty() {
                self.retyped.insert((Column::from((table, old)), old.data_type().clone()), new.data_type().clone());
            }
        }
        let outputs = match plan {
            LogicalPlan::Projection(projection) => projection.expr.iter().collect(),
            LogicalPlan::Distinct(Distinct::On(on)) => on.select_expr.iter().collect(),
            LogicalPlan::Window(window) => window.window_expr.iter().collect(),
            LogicalPlan::Aggregate(aggregate) => {
                grouping_set_to_exprlist(&aggregate.group_expr)?.into_iter().chain(&aggregate.aggr_expr).collect()
            }
            LogicalPlan::Unnest(unnest) => {
                for (field, source) in unnest.schema.fields().iter().zip(&unnest.dependency_indices) {
                    if self.unconstrained.contains(unnest.input.schema().field(*source).name()) {
                        self.unconstrained.insert(field.name().clone());
                    }
                }
                Vec::new()
            }
            _ => Vec::new(),
        };
        for expr in outputs {
            if self.is_unconstrained(expr) {
                self.unconstrained.insert(expr.qualified_name().1);
            }
            if self.dialect == Dialect::Postgres && matches!(expr, Expr::AggregateFunction(_) | Expr::WindowFunction(_))
            {
                match is_sum_of_ints(expr, plan.inputs()[0].schema()) {
                    true => self.bigint_sums.insert(expr.qualified_name().1),
                    false => self.bigint_sums.remove(&expr.qualified_name().1),
                };
            }
        }
        Ok(())
    }

    fn union(&mut self, union: Union, has_changed: bool) -> Result<Transformed<LogicalPlan>> {
        // The inputs of `UNION BY NAME` claim to have the types of the first.
        let refresh = |input: &Arc<LogicalPlan>| match &**input {
            LogicalPlan::Projection(_) => LogicalPlan::clone(input).recompute_schema(),
            other => Ok(other.clone()),
        };
        let inputs = union.inputs.iter().map(refresh).collect::<Result<Vec<_>>>()?;
        let mut targets = Vec::new();
        for (index, output) in union.schema.fields().iter().enumerate() {
            let fields = inputs.iter().map(|input| input.schema().field(index));
            let is_unconstrained = fields.clone().any(|field| self.unconstrained.contains(field.name()));
            if is_unconstrained {
                self.unconstrained.insert(output.name().clone());
            }
            let types = fields.map(|field| field.data_type().clone()).collect::<Vec<_>>();
            let differ = types.iter().any(|own| *own != types[0]);
            targets.push(types::common(&types, is_unconstrained).filter(|_| differ));
        }
        if !has_changed && targets.iter().all(Option::is_none) {
            return Ok(Transformed::no(LogicalPlan::Union(union)));
        }
        let inputs = inputs.into_iter().map(|input| with_types(input, &targets).map(Arc::new));
        let union = Union::try_new_with_loose_types(inputs.collect::<Result<_>>()?)?;
        Ok(Transformed::yes(LogicalPlan::Union(union)))
    }

    /// The keys of `USING`, `INTERSECT` and `EXCEPT`.
    fn join_keys(&self, mut join: Join, mut has_changed: bool) -> Result<Transformed<LogicalPlan>> {
        for (left, right) in &mut join.on {
            let old = [left.get_type(join.left.schema())?, right.get_type(join.right.schema())?];
            let mut new = old.clone();
            types::align(&mut new, self.is_unconstrained(left) || self.is_unconstrained(right));
            has_changed |= cast_if_needed(left, &old[0], &new[0]) | cast_if_needed(right, &old[1], &new[1]);
        }
        let join = LogicalPlan::Join(join);
        Ok(if has_changed { Transformed::yes(join.recompute_schema()?) } else { Transformed::no(join) })
    }

    fn values(&mut self, mut values: Values) -> Result<Transformed<LogicalPlan>> {
        let (no_columns, mut has_changed) = (DFSchema::empty(), false);
        for (index, field) in values.schema.fields().iter().enumerate() {
            let mut cells = values.values.iter_mut().map(|row| &mut row[index]).collect::<Vec<_>>();
            let has_decimals = types::contains(field.data_type(), DataType::is_decimal);
            for cell in &mut cells {
                if has_decimals {
                    remove_implicit_cast(cell, &no_columns);
                }
                let rewritten = self.expression(std::mem::take(*cell), &no_columns)?;
                has_changed |= rewritten.transformed || has_decimals;
                **cell = rewritten.data;
            }
            if cells.iter().any(|cell| self.is_unconstrained(cell)) {
                self.unconstrained.insert(field.name().clone());
            }
            has_changed |= self.merge(cells, &no_columns);
        }
        match has_changed {
            true => LogicalPlanBuilder::values(values.values)?.build().map(Transformed::yes),
            false => Ok(Transformed::no(LogicalPlan::Values(values))),
        }
    }

    /// The first term fixes the types. An unconstrained decimal gets as many decimal places as the recursive term
    /// needs. If each round needs more, as in `balance * 1.05`, it becomes a double.
    fn recursive_query(&mut self, query: RecursiveQuery) -> Result<LogicalPlan> {
        let RecursiveQuery { name, static_term, recursive_term, is_distinct, .. } = query;
        let first = self.plan(Arc::unwrap_or_clone(static_term))?.data;
        let recursive_term = without_implicit_casts(Arc::unwrap_or_clone(recursive_term))?;
        let mut fields = first.schema().fields().iter().map(|field| Field::clone(field)).collect::<Vec<_>>();
        let mut growing = Vec::new();
        for (index, field) in fields.iter_mut().enumerate() {
            field.set_nullable(true);
            if let DataType::Decimal128(_, scale) = *field.data_type()
                && self.unconstrained.contains(field.name())
            {
                field.set_data_type(DataType::Decimal128(DECIMAL128_MAX_PRECISION, scale));
                growing.push(index);
            }
        }
        let mut may_add_places = true;
        loop {
            let schema = Arc::new(Schema::new(fields.clone()));
            self.work_tables.insert(name.clone(), Arc::clone(&schema));
            let next = self.plan(recursive_term.clone())?.data;
            for &index in &growing {
                let Some(current) = Digits::of(fields[index].data_type()) else { continue };
                let needed = next.schema().field(index).data_type();
                match Digits::of(needed) {
                    Some(needed) if needed.scale <= current.scale => {}
                    Some(needed) if may_add_places && needed.scale <= RECURSIVE_SCALE_MAX => {
                        fields[index].set_data_type(DataType::Decimal128(DECIMAL128_MAX_PRECISION, needed.scale as i8));
                    }
                    _ if needed.is_numeric() => fields[index].set_data_type(DataType::Float64),
                    _ => {}
                }
            }
            may_add_places = false;
            if schema.fields().iter().zip(&fields).all(|(old, new)| old.data_type() == new.data_type()) {
                let first = coerce_plan_expr_for_schema(first, &DFSchema::try_from(schema)?)?;
                return LogicalPlanBuilder::from(first).to_recursive_query(name, next, is_distinct)?.build();
            }
        }
    }

    fn scan(&self, scan: TableScan) -> Result<Transformed<LogicalPlan>> {
        let provider = source_as_provider(&scan.source)?;
        if let Some(table) = provider.downcast_ref::<CteWorkTable>()
            && let Some(schema) = self.work_tables.get(table.name())
            && schema.fields() != table.schema().fields()
        {
            let source = provider_as_source(Arc::new(CteWorkTable::new(table.name(), Arc::clone(schema))));
            return LogicalPlanBuilder::scan(scan.table_name, source, None)?.build().map(Transformed::yes);
        }
        Ok(Transformed::no(LogicalPlan::TableScan(scan)))
    }
}

/// Casts the columns that have a target type.
fn with_types(plan: LogicalPlan, targets: &[Option<DataType>]) -> Result<LogicalPlan> {
    let (mut columns, mut has_changed) = (Vec::new(), false);
    for ((table, field), target) in plan.schema().iter().zip(targets) {
        let mut column = Expr::from((table, field));
        if target.as_ref().is_some_and(|target| cast_if_needed(&mut column, field.data_type(), target)) {
            column = column.alias_qualified(table.cloned(), field.name());
            has_changed = true;
        }
        columns.push(column);
    }
    if has_changed { Projection::try_new(columns, Arc::new(plan)).map(LogicalPlan::Projection) } else { Ok(plan) }
}

/// Removes the casts of a recursive term to the types of the first term.
fn without_implicit_casts(term: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Projection(Projection { mut expr, input, .. }) = term else { return Ok(term) };
    expr.iter_mut().for_each(|column| remove_implicit_cast(column, input.schema()));
    Projection::try_new(expr, input).map(LogicalPlan::Projection)
}

/// Removes a cast between numbers that DataFusion has added during planning. A cast that the user has written is inside
/// a function here, unless it casts a constant to a type other than decimal.
fn remove_implicit_cast(expr: &mut Expr, schema: &DFSchema) {
    let is_number = |data_type: &DataType| types::contains(data_type, DataType::is_numeric);
    match expr {
        Expr::Alias(alias) => remove_implicit_cast(&mut alias.expr, schema),
        Expr::Cast(cast)
            if is_number(cast.field.data_type()) && cast.expr.get_type(schema).is_ok_and(|from| is_number(&from)) =>
        {
            *expr = std::mem::take(&mut *cast.expr);
        }
        _ => {}
    }
}
