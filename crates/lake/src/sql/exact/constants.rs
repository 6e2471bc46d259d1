//! The engine drops a sort by a column that it knows to be constant, or to follow from a unique key. It keeps that
//! knowledge through outer joins, unions, `ROLLUP` and `unnest`, which make it false. So whatever needs an order
//! forgets what is known of its input.

use std::{fmt, sync::Arc};

use datafusion::{
    common::{
        JoinType, Result, Statistics,
        tree_node::{Transformed, TransformedResult as _, TreeNode as _},
    },
    config::ConfigOptions,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::EquivalenceProperties,
    physical_optimizer::{PhysicalOptimizerRule, output_requirements::OutputRequirementExec},
    physical_plan::{
        DisplayAs, DisplayFormatType, Distribution, ExecutionPlan, Partitioning, PlanProperties,
        aggregates::{AggregateExec, AggregateMode},
        joins::{HashJoinExec, NestedLoopJoinExec},
        limit::{GlobalLimitExec, LocalLimitExec},
        scalar_subquery::ScalarSubqueryExec,
        sorts::sort::SortExec,
        unnest::UnnestExec,
        windows::{BoundedWindowAggExec, WindowAggExec},
    },
};

use crate::sql::Workaround;

/// It has to be the first rule.
#[derive(Debug)]
pub(in crate::sql) struct Rule;

impl PhysicalOptimizerRule for Rule {
    fn name(&self) -> &str {
        "forget_constants"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let forgets = Workaround::StaleConstants.is_enabled();
        plan.transform_up(|plan| {
            let join = plan.downcast_ref::<HashJoinExec>().map(HashJoinExec::join_type);
            let join = join.or_else(|| plan.downcast_ref::<NestedLoopJoinExec>().map(NestedLoopJoinExec::join_type));
            // Also, a projection that moves into a mark join picks other columns.
            if forgets && (join.is_some_and(|it| *it != JoinType::Inner) || plan.is::<UnnestExec>()) {
                return Ok(Transformed::yes(Forget::above(plan)));
            }
            let is_limit = plan.is::<GlobalLimitExec>() || plan.is::<LocalLimitExec>();
            if is_limit && Workaround::SortBelowOffset.is_enabled()
                || plan.is::<ScalarSubqueryExec>() && Workaround::SortBesideScalarSubquery.is_enabled()
            {
                return plan.map_children(keep_order);
            }
            let groups = plan.downcast_ref::<AggregateExec>().is_some_and(|it| {
                matches!(it.mode(), AggregateMode::Partial | AggregateMode::Single | AggregateMode::SinglePartitioned)
            });
            let is_window = plan.is::<WindowAggExec>() || plan.is::<BoundedWindowAggExec>();
            if !(forgets && (groups || is_window || plan.is::<SortExec>())) {
                return Ok(Transformed::no(plan));
            }
            let sets = plan.downcast_ref::<AggregateExec>().is_some_and(|it| it.group_expr().has_grouping_set());
            let plan = plan.map_children(|input| Ok(Transformed::yes(Forget::above(input))))?;
            Ok(plan.update_data(|plan| if sets { Forget::above(plan) } else { plan }))
        })
        .data()
    }
}

/// The engine drops a sort below an `OFFSET`, or beside a scalar subquery, if nothing above it shows the keys.
fn keep_order(plan: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    match plan.downcast_ref::<SortExec>() {
        Some(sort) if sort.fetch().is_none() => {
            let order = Some(sort.expr().clone().into());
            Ok(Transformed::yes(Arc::new(OutputRequirementExec::new(plan, order, Distribution::SinglePartition, None))))
        }
        None if plan.maintains_input_order() == [true] => plan.map_children(keep_order),
        _ => Ok(Transformed::no(plan)),
    }
}

#[derive(Debug)]
struct Forget {
    input: Arc<dyn ExecutionPlan>,
    properties: Arc<PlanProperties>,
}

impl Forget {
    fn above(input: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
        let (own, nothing) = (input.properties(), EquivalenceProperties::new(input.schema()));
        let partitioning = Partitioning::UnknownPartitioning(own.partitioning.partition_count());
        let properties = Arc::new(PlanProperties::new(nothing, partitioning, own.emission_type, own.boundedness));
        Arc::new(Self { input, properties })
    }
}

impl DisplayAs for Forget {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Forget {
    fn name(&self) -> &str {
        "Unordered"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn supports_limit_pushdown(&self) -> bool {
        true
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Self::above(children.swap_remove(0)))
    }

    fn partition_statistics(&self, partition: Option<usize>) -> Result<Arc<Statistics>> {
        self.input.partition_statistics(partition)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}
