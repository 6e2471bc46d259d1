//! The rows of a query that has run, as a table: in memory if they are few, and otherwise in a file.

use std::{fmt, sync::Arc};

use async_trait::async_trait;
use datafusion::{
    arrow::{
        array::{RecordBatch, RecordBatchOptions, UInt64Array},
        compute::take_record_batch,
        datatypes::{Schema, SchemaRef},
    },
    catalog::{Session, TableProvider},
    common::{Result, Statistics, project_schema, stats::Precision},
    execution::{SendableRecordBatchStream, TaskContext, disk_manager::RefCountedTempFile},
    logical_expr::{Expr, TableType},
    physical_expr::EquivalenceProperties,
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, SpillManager,
        execution_plan::{Boundedness, EmissionType},
        metrics::{ExecutionPlanMetricsSet, SpillMetrics},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt as _, TryStreamExt as _};

/// More rows go to a file.
const MEMORY_BYTES: usize = 8 << 20;

#[derive(Debug)]
struct Rows {
    files: SpillManager,
    first: Vec<RecordBatch>,
    rest: Option<RefCountedTempFile>,
    count: usize,
    bytes: usize,
}

#[derive(Debug)]
pub(in crate::sql) struct Table(Arc<Rows>);

impl Table {
    pub(in crate::sql) async fn collect(mut stream: SendableRecordBatchStream, context: &TaskContext) -> Result<Self> {
        let fields =
            stream.schema().fields().iter().map(|field| (**field).clone().with_nullable(true)).collect::<Vec<_>>();
        let (schema, metrics) = (Arc::new(Schema::new(fields)), SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0));
        let files = SpillManager::new(context.runtime_env(), metrics, Arc::clone(&schema));
        let (mut rows, mut file) = (Rows { files, first: Vec::new(), rest: None, count: 0, bytes: 0 }, None);
        while let Some(batch) = stream.try_next().await? {
            // The branches of a union keep their own names.
            let options =
                RecordBatchOptions::new().with_row_count(Some(batch.num_rows())).with_match_field_names(false);
            let batch = RecordBatch::try_new_with_options(Arc::clone(&schema), batch.into_parts().1, &options)?;
            rows.count += batch.num_rows();
            rows.bytes += batch.get_array_memory_size();
            match &mut file {
                _ if rows.bytes <= MEMORY_BYTES => rows.first.push(batch),
                None => _ = file.insert(rows.files.create_in_progress_file("WITH")?).append_batch(&batch)?,
                Some(file) => _ = file.append_batch(&batch)?,
            }
        }
        rows.rest = file.map(|mut file| file.finish()).transpose()?.flatten();
        Ok(Self(Arc::new(rows)))
    }
}

#[async_trait]
impl TableProvider for Table {
    fn schema(&self) -> SchemaRef {
        Arc::clone(self.0.files.schema())
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    async fn scan(
        &self,
        _: &dyn Session,
        projection: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let known = EquivalenceProperties::new(project_schema(&self.schema(), projection)?);
        let partitioning = Partitioning::UnknownPartitioning(1);
        let properties = PlanProperties::new(known, partitioning, EmissionType::Incremental, Boundedness::Bounded);
        let columns = projection.cloned().unwrap_or_else(|| (0..self.schema().fields().len()).collect());
        Ok(Arc::new(Scan { rows: Arc::clone(&self.0), columns, properties: Arc::new(properties) }))
    }
}

#[derive(Debug)]
struct Scan {
    rows: Arc<Rows>,
    columns: Vec<usize>,
    properties: Arc<PlanProperties>,
}

impl DisplayAs for Scan {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Scan {
    fn name(&self) -> &str {
        "SharedScan"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    /// A join needs the count to choose its smaller side. From an exact one, the engine would draw wrong answers.
    fn partition_statistics(&self, _: Option<usize>) -> Result<Arc<Statistics>> {
        Ok(Arc::new(Statistics::new_unknown(&self.schema()).with_num_rows(Precision::Inexact(self.rows.count))))
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let Rows { files, first, rest, .. } = &*self.rows;
        let rest = rest.clone().map(|file| files.read_spill_as_stream(file, None)).transpose()?;
        let [columns, of_file] = [(); 2].map(|()| self.columns.clone());
        let first = futures::stream::iter(first.clone()).map(move |batch| Ok(batch.project(&columns)?));
        let rest = futures::stream::iter(rest).flatten().map(move |batch| copied(batch?.project(&of_file)?));
        let projected = first.chain(rest);
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), projected)))
    }
}

/// All columns of a batch from a file share one buffer, which a join would keep, and count for each of them.
fn copied(batch: RecordBatch) -> Result<RecordBatch> {
    if batch.num_columns() == 0 {
        return Ok(batch);
    }
    Ok(take_record_batch(&batch, &UInt64Array::from_iter_values(0..batch.num_rows() as u64))?)
}
