//! The rules of the engine's optimiser, without the cases in which they change an answer.

use std::sync::Arc;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, col},
    optimizer::{ApplyOrder, Optimizer, OptimizerConfig, OptimizerRule},
};

use crate::sql::Workaround;

type Rule = Arc<dyn OptimizerRule + Send + Sync>;

pub(in crate::sql) fn optimizer_rules() -> Vec<Rule> {
    let limit = |rule: Rule| -> Option<Rule> {
        let skips = match rule.name() {
            // It gives a row for no rows.
            "eliminate_group_by_constant" if Workaround::GroupByConstant.is_enabled() => return None,
            // It adds sums up twice, which would make their type wider than the plan says.
            "single_distinct_aggregation_to_group_by" if Workaround::SumBesideDistinct.is_enabled() => has_sum,
            // It drops the keys of a sort behind one that was unique before an `unnest`.
            "eliminate_duplicated_expr" if Workaround::SortKeyElimination.is_enabled() => {
                |plan: &LogicalPlan| matches!(plan, LogicalPlan::Sort(_))
            }
            // It moves a condition without columns below an aggregate that gives a row for no rows.
            "push_down_filter" if Workaround::FilterBelowGlobalAggregate.is_enabled() => filters_total,
            // It takes from a recursion the columns that only its next round needs.
            "optimize_projections" if Workaround::RecursionProjections.is_enabled() => has_recursion,
            "decorrelate_lateral_join" if Workaround::LateralJoinColumns.is_enabled() => {
                return Some(Arc::new(SameColumns(rule)));
            }
            _ => return Some(rule),
        };
        Some(Arc::new(Limited { rule, skips }))
    };
    Optimizer::new().rules.into_iter().filter_map(limit).collect()
}

fn filters_total(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Filter(filter) = plan else { return false };
    match &*filter.input {
        LogicalPlan::Aggregate(aggregate) => matches!(aggregate.group_expr[..], [] | [Expr::GroupingSet(_)]),
        input => filters_total(input),
    }
}

fn has_recursion(plan: &LogicalPlan) -> bool {
    let walk = plan.apply_with_subqueries(|plan| {
        Ok(if let LogicalPlan::RecursiveQuery(_) = plan {
            TreeNodeRecursion::Stop
        } else {
            TreeNodeRecursion::Continue
        })
    });
    matches!(walk, Ok(TreeNodeRecursion::Stop))
}

fn has_sum(plan: &LogicalPlan) -> bool {
    let is_sum =
        |expr: &Expr| matches!(expr, Expr::AggregateFunction(it) if it.func.name() == "sum" && !it.params.distinct);
    matches!(plan, LogicalPlan::Aggregate(aggregate) if aggregate.aggr_expr.iter().any(is_sum))
}

#[derive(Debug)]
struct Limited {
    rule: Rule,
    skips: fn(&LogicalPlan) -> bool,
}

impl OptimizerRule for Limited {
    fn name(&self) -> &str {
        self.rule.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.rule.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if (self.skips)(&plan) { Ok(Transformed::no(plan)) } else { self.rule.rewrite(plan, config) }
    }
}

/// A lateral join gets further columns from its rule. Those of a later join would then be taken for others.
#[derive(Debug)]
struct SameColumns(Rule);

impl OptimizerRule for SameColumns {
    fn name(&self) -> &str {
        self.0.name()
    }

    /// From above, it would miss a second lateral join.
    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let schema = Arc::clone(plan.schema());
        match self.0.rewrite(plan, config)? {
            Transformed { data, transformed: true, .. } => {
                let columns = schema.columns().into_iter().map(col);
                LogicalPlanBuilder::from(data).project(columns)?.build().map(Transformed::yes)
            }
            same => Ok(same),
        }
    }
}
