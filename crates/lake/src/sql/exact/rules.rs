//! The rules of the engine's optimiser, without the cases in which they change an answer.

use std::sync::Arc;

use datafusion::{
    common::{Result, tree_node::Transformed},
    logical_expr::{Expr, LogicalPlan},
    optimizer::{ApplyOrder, Optimizer, OptimizerConfig, OptimizerRule},
};

type Rule = Arc<dyn OptimizerRule + Send + Sync>;

pub(in crate::sql) fn optimizer_rules() -> Vec<Rule> {
    let limit = |rule: Rule| -> Option<Rule> {
        let skips = match rule.name() {
            // It gives a row for no rows.
            "eliminate_group_by_constant" => return None,
            // It adds sums up twice, which would make their type wider than the plan says.
            "single_distinct_aggregation_to_group_by" => has_sum,
            // It drops the keys of a sort behind one that was unique before an `unnest`.
            "eliminate_duplicated_expr" => |plan: &LogicalPlan| matches!(plan, LogicalPlan::Sort(_)),
            _ => return Some(rule),
        };
        Some(Arc::new(Limited { rule, skips }))
    };
    Optimizer::new().rules.into_iter().filter_map(limit).collect()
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
