//! The engine runs a query of `WITH` once for each use. If ties, chance or the order of a sum decide about its rows,
//! the uses would see different ones. So such a query runs first, and its rows become a table.

use std::{collections::HashMap, ops::ControlFlow, sync::Arc};

use datafusion::{
    arrow::datatypes::SchemaRef,
    catalog::{TableProvider, streaming::StreamingTable},
    common::{
        Result,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    datasource::{MemTable, provider_as_source},
    execution::{SendableRecordBatchStream, TaskContext, disk_manager::RefCountedTempFile},
    logical_expr::{Distinct, Expr, LogicalPlan, LogicalPlanBuilder, SubqueryAlias},
    physical_plan::{
        SpillManager,
        metrics::{ExecutionPlanMetricsSet, SpillMetrics},
        stream::RecordBatchStreamAdapter,
        streaming::PartitionStream,
    },
    sql::sqlparser::ast::{self, Visit as _},
};
use futures::{StreamExt as _, TryStreamExt as _};

/// More rows go to a file.
const MEMORY_BYTES: usize = 8 << 20;

/// The queries that have run, each with the scan of its rows.
#[derive(Default)]
pub(in crate::sql) struct Shared(HashMap<SubqueryAlias, LogicalPlan>);

impl Shared {
    /// The queries that have to run first, in that order.
    pub(in crate::sql) fn find(statement: &ast::Statement, plan: &LogicalPlan) -> Result<Vec<SubqueryAlias>> {
        let (mut names, mut uses) = (Names(Vec::new()), indexmap::IndexMap::<_, usize>::new());
        _ = statement.visit(&mut names);
        if names.0.is_empty() || matches!(statement, ast::Statement::Explain { .. }) {
            return Ok(Vec::new());
        }
        plan.clone().transform_up_with_subqueries(|plan| {
            if let LogicalPlan::SubqueryAlias(query) = &plan
                && names.0.iter().any(|name| name == query.alias.table())
            {
                *uses.entry(query.clone()).or_default() += 1;
            }
            Ok(Transformed::no(plan))
        })?;
        let shared = uses.into_iter().filter(|(_, count)| *count > 1).map(|(query, _)| query);
        Ok(shared.filter(|query| may_differ(&query.input) && query.input.all_out_ref_exprs().is_empty()).collect())
    }

    /// Lets a plan read the rows of those that have run.
    pub(in crate::sql) fn apply(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        if self.0.is_empty() {
            return Ok(plan);
        }
        let replaced = plan.transform_down_with_subqueries(|plan| match &plan {
            LogicalPlan::SubqueryAlias(query) if let Some(scan) = self.0.get(query) => {
                Ok(Transformed::yes(scan.clone()))
            }
            _ => Ok(Transformed::no(plan)),
        })?;
        Ok(replaced.data)
    }

    pub(in crate::sql) async fn keep(
        &mut self,
        query: SubqueryAlias,
        mut rows: SendableRecordBatchStream,
        context: &TaskContext,
    ) -> Result<()> {
        let (schema, mut batches, mut bytes) = (rows.schema(), Vec::new(), 0);
        while bytes <= MEMORY_BYTES
            && let Some(batch) = rows.try_next().await?
        {
            bytes += batch.get_array_memory_size();
            batches.push(batch);
        }
        let table: Arc<dyn TableProvider> = if bytes <= MEMORY_BYTES {
            Arc::new(MemTable::try_new(schema, vec![batches])?)
        } else {
            let metrics = SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0);
            let files = SpillManager::new(context.runtime_env(), metrics, Arc::clone(&schema));
            let mut file = files.create_in_progress_file("WITH")?;
            let mut all = futures::stream::iter(batches).map(Ok).chain(rows);
            while let Some(batch) = all.try_next().await? {
                file.append_batch(&batch)?;
            }
            let file = Spilled { file: file.finish()?.expect("it has rows"), files };
            Arc::new(StreamingTable::try_new(schema, vec![Arc::new(file)])?)
        };
        let scan = LogicalPlanBuilder::scan(query.alias.clone(), provider_as_source(table), None)?.build()?;
        self.0.insert(query, scan);
        Ok(())
    }
}

/// The names that `WITH` gives.
struct Names(Vec<String>);

impl ast::Visitor for Names {
    type Break = ();

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        self.0.extend(query.with.iter().flat_map(|with| &with.cte_tables).map(|it| it.alias.name.value.clone()));
        ControlFlow::Continue(())
    }
}

fn may_differ(plan: &LogicalPlan) -> bool {
    use LogicalPlan::{Aggregate, Limit, Window};
    let walk = plan.apply_with_subqueries(|plan| {
        let picks = matches!(plan, Limit(_) | Window(_) | Aggregate(_) | LogicalPlan::Distinct(Distinct::On(_)));
        let differs = picks || plan.expressions().iter().any(Expr::is_volatile);
        Ok(if differs { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    !matches!(walk, Ok(TreeNodeRecursion::Continue))
}

#[derive(Debug)]
struct Spilled {
    files: SpillManager,
    file: RefCountedTempFile,
}

impl PartitionStream for Spilled {
    fn schema(&self) -> &SchemaRef {
        self.files.schema()
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let rows = futures::stream::iter([self.files.read_spill_as_stream(self.file.clone(), None)]).try_flatten();
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(self.schema()), rows))
    }
}
