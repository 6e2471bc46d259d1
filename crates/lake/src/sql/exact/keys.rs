//! The engine knows that the keys of a grouped subquery are unique, and still believes it after a join or an `unnest`.
//! It then drops a `DISTINCT`, or keys of a `GROUP BY`. It also lets a sort pass an `OFFSET`, and reverses an aggregate
//! to fit an order. So a subquery with keys or an order hides where its columns come from.

use std::{cell::Cell, sync::Arc};

use datafusion::{
    common::{
        Column, Result, TableReference, plan_err,
        tree_node::{Transformed, TreeNode as _},
    },
    logical_expr::{
        Expr, LogicalPlan, LogicalPlanBuilder, SubqueryAlias,
        planner::{PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning},
    },
    sql::sqlparser::ast::{TableAlias, TableFactor},
};

use super::expressions::hidden;
use crate::sql::{Workaround, names};

thread_local! {
    /// The engine asks again about the relation that it is asked to plan.
    static IS_ASKED_AGAIN: Cell<bool> = const { Cell::new(false) };
}

#[derive(Debug)]
pub(super) struct Subqueries;

impl RelationPlanner for Subqueries {
    fn plan_relation(
        &self,
        mut relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        if IS_ASKED_AGAIN.take() || !matches!(relation, TableFactor::Table { .. } | TableFactor::Derived { .. }) {
            return Ok(RelationPlanning::Original(Box::new(relation)));
        }
        let is_call = matches!(relation, TableFactor::Table { args: Some(_), .. });
        let call = (is_call && Workaround::TableFunctionIdentity.is_enabled()).then(|| relation.to_string());
        let names = match &mut relation {
            TableFactor::Table { alias, .. } | TableFactor::Derived { alias, .. } => {
                alias.take_if(|alias| !alias.columns.is_empty() && Workaround::ColumnAliasCase.is_enabled())
            }
            _ => None,
        };
        IS_ASKED_AGAIN.set(true);
        let plan = context.plan(relation);
        IS_ASKED_AGAIN.set(false);
        let mut plan = plan?;
        if let Some(call) = call {
            plan = plan.transform_up(|plan| named(plan, &call))?.data;
        }
        if let Some(names) = names {
            plan = renamed(plan, names, context)?;
        }
        plan = with_final_names(plan)?;
        let has_keys = |plan: &LogicalPlan| match plan {
            LogicalPlan::Aggregate(aggregate) => Ok(!aggregate.group_expr.is_empty()),
            plan => Ok(matches!(plan, LogicalPlan::Distinct(_) | LogicalPlan::Limit(_) | LogicalPlan::Window(_))),
        };
        // A lateral one has to show the columns of its condition.
        if Workaround::StaleUniqueKeys.is_enabled()
            && plan.exists(has_keys)?
            && !plan.exists(|it| Ok(it.contains_outer_reference()))?
        {
            let columns = plan.schema().iter().map(|(table, field)| {
                let column = Expr::Column(Column::from((table, field)));
                hidden(column).alias_qualified(table.cloned(), field.name())
            });
            let columns = columns.collect::<Vec<_>>();
            plan = LogicalPlanBuilder::from(plan).project(columns)?.build()?;
        }
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, None))))
    }
}

fn with_final_names(plan: LogicalPlan) -> Result<LogicalPlan> {
    let old = plan.schema().columns();
    if old.iter().all(|column| names::meant_by(&column.name).is_none()) {
        return Ok(plan);
    }
    // The engine expects the alias of a lateral subquery at its top.
    if let LogicalPlan::SubqueryAlias(SubqueryAlias { input, alias, .. }) = plan {
        return LogicalPlanBuilder::from(with_final_names(Arc::unwrap_or_clone(input))?).alias(alias)?.build();
    }
    let new = names::settled(&old.iter().map(|column| column.name.clone()).collect::<Vec<_>>());
    let new = old.into_iter().zip(new).map(|(old, new)| match old.name == new {
        true => Expr::Column(old),
        false => Expr::Column(old.clone()).alias_qualified(old.relation, new),
    });
    LogicalPlanBuilder::from(plan).project(new)?.build()
}

/// The engine cannot rename a column with capitals.
fn renamed(plan: LogicalPlan, names: TableAlias, context: &dyn RelationPlannerContext) -> Result<LogicalPlan> {
    let (old, TableAlias { name, columns, .. }) = (plan.schema().columns(), names);
    if old.len() != columns.len() {
        return plan_err!(
            "the number of column aliases ({}) does not match the number of columns ({})",
            columns.len(),
            old.len()
        );
    }
    let new = old.into_iter().zip(columns).map(|(old, new)| Expr::Column(old).alias(context.normalize_ident(new.name)));
    LogicalPlanBuilder::from(plan).project(new)?.alias(TableReference::bare(context.normalize_ident(name)))?.build()
}

/// All calls of a table function have one name, so the engine would take two subqueries over them for the same.
fn named(plan: LogicalPlan, call: &str) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::TableScan(scan) = plan else { return Ok(Transformed::no(plan)) };
    let own = LogicalPlanBuilder::scan(TableReference::bare(call), scan.source, None)?;
    Ok(Transformed::yes(own.alias(scan.table_name)?.build()?))
}
