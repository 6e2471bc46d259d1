//! Makes joins, windows and recursions give way, so that a query can be cancelled and others go on beside it.
//!
//! The engine gives way only while it waits for rows. A join without `=` compares a whole batch with a whole table in
//! between, and a recursion never waits.

use std::{
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use datafusion::{
    arrow::array::RecordBatch,
    common::{
        Result, Statistics,
        tree_node::{Transformed, TransformedResult as _, TreeNode as _},
    },
    config::ConfigOptions,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
        joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec},
        recursive_query::RecursiveQueryExec,
        stream::RecordBatchStreamAdapter,
        windows::BoundedWindowAggExec,
    },
};
use futures::StreamExt as _;

/// How long a join should compute at a time.
const TURN: Duration = Duration::from_millis(10);

/// These functions go through all of a frame for each row.
const WHOLE_FRAMES: [&str; 4] = ["median(", "percentile_cont(", "array_agg(", "string_agg("];

#[derive(Debug)]
pub(super) struct Rule;

impl PhysicalOptimizerRule for Rule {
    fn name(&self) -> &str {
        "yielding"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|mut plan| {
            if let Some(window) = plan.downcast_ref::<BoundedWindowAggExec>() {
                let slices =
                    window.window_expr().iter().any(|it| WHOLE_FRAMES.iter().any(|name| it.name().contains(name)));
                let input = Arc::new(Yielding { input: Arc::clone(window.input()), slices });
                return plan.with_new_children(vec![input]).map(Transformed::yes);
            }
            let hash_join = plan.downcast_ref::<HashJoinExec>();
            // These may compute for any time without a row to show for it.
            let filters = plan.is::<NestedLoopJoinExec>() || hash_join.is_some_and(|join| join.filter().is_some());
            let (is_join, recurs) =
                (filters || hash_join.is_some() || plan.is::<CrossJoinExec>(), plan.is::<RecursiveQueryExec>());
            if let (&[left, right], true) = (&plan.children()[..], filters || recurs) {
                let right = Arc::new(Yielding { input: Arc::clone(right), slices: filters });
                plan = Arc::clone(&plan).with_new_children(vec![Arc::clone(left), right])?;
            }
            if is_join {
                plan = Arc::new(Yielding { input: plan, slices: false });
            }
            Ok(Transformed::new_transformed(plan, is_join || recurs))
        })
        .data()
    }
}

/// Gives way before each batch.
#[derive(Debug)]
struct Yielding {
    input: Arc<dyn ExecutionPlan>,
    /// Whether it cuts batches so that its reader needs a [`TURN`] for each.
    slices: bool,
}

impl DisplayAs for Yielding {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Yielding {
    fn name(&self) -> &str {
        "Yield"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { input: children.swap_remove(0), slices: self.slices }))
    }

    fn partition_statistics(&self, partition: Option<usize>) -> Result<Arc<Statistics>> {
        self.input.partition_statistics(partition)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.execute(partition, context)?;
        let turns = Turns { input, rest: None, rows: self.slices.then_some(1), handed: None };
        let batches = futures::stream::try_unfold(turns, |mut turns| async move {
            Ok(turns.next().await?.map(|batch| (batch, turns)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.fuse())))
    }
}

struct Turns {
    input: SendableRecordBatchStream,
    rest: Option<RecordBatch>,
    /// The size of a slice, if there are any.
    rows: Option<usize>,
    /// When the reader got the last batch, and its rows.
    handed: Option<(Instant, usize)>,
}

impl Turns {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        if let (Some(rows), Some((at, handed @ 1..))) = (&mut self.rows, self.handed) {
            let fitting = handed as u128 * TURN.as_nanos() / at.elapsed().as_nanos().max(1);
            *rows = usize::try_from(fitting).unwrap_or(usize::MAX).clamp(1, rows.saturating_mul(2));
        }
        tokio::task::yield_now().await;
        let batch = match self.rest.take() {
            Some(rest) => rest,
            None => match self.input.next().await {
                Some(batch) => batch?,
                None => return Ok(None),
            },
        };
        let (all, rows) = (batch.num_rows(), self.rows.unwrap_or(usize::MAX).min(batch.num_rows()));
        self.rest = (rows < all).then(|| batch.slice(rows, all - rows));
        self.handed = Some((Instant::now(), rows));
        Ok(Some(batch.slice(0, rows)))
    }
}
