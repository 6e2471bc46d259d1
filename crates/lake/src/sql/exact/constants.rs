//! The engine drops a sort by a column that it knows to be constant, or to follow from a unique key. It keeps that
//! knowledge through outer joins, `ROLLUP` and `unnest`, which make it false. Here it is forgotten.

use std::{fmt, sync::Arc};

use datafusion::{
    common::{
        JoinType, Result, Statistics,
        tree_node::{Transformed, TransformedResult as _, TreeNode as _},
    },
    config::ConfigOptions,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::EquivalenceProperties,
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
        aggregates::{AggregateExec, AggregateMode},
        joins::{HashJoinExec, NestedLoopJoinExec},
        unnest::UnnestExec,
    },
};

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
        plan.transform_up(|plan| {
            let join = plan.downcast_ref::<HashJoinExec>().map(HashJoinExec::join_type);
            let join = join.or_else(|| plan.downcast_ref::<NestedLoopJoinExec>().map(NestedLoopJoinExec::join_type));
            let sets = plan.downcast_ref::<AggregateExec>().filter(|it| it.group_expr().has_grouping_set());
            let adds_rows = matches!(join, Some(JoinType::Left | JoinType::Right | JoinType::Full))
                || sets.is_some_and(|it| *it.mode() == AggregateMode::Partial)
                || plan.is::<UnnestExec>();
            Ok(if adds_rows { Transformed::yes(Forget::above(plan)) } else { Transformed::no(plan) })
        })
        .data()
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
