//! Plans a statement and runs it.
//!
//! A sample may miss the first fraction in a column of integers. The query then starts again with the wider type, so
//! an answer holds its first rows back: until they have left, nobody notices. It also starts again if its rows turn out
//! to be wide, or too many for a sort with `LIMIT`.

use std::{collections::VecDeque, sync::Arc, time::Instant};

use datafusion::{
    arrow::{
        array::{ArrayRef, RecordBatch, RecordBatchOptions, StringArray},
        datatypes::SchemaRef,
    },
    catalog::{
        CatalogProvider as _, CatalogProviderList as _, MemoryCatalogProvider, MemoryCatalogProviderList,
        MemorySchemaProvider, TableProvider,
    },
    common::TableReference,
    execution::{SendableRecordBatchStream, SessionState},
    logical_expr::LogicalPlan,
    physical_plan::{EmptyRecordBatchStream, ExecutionPlan, execute_stream},
    prelude::SQLOptions,
    sql::{parser, planner::object_name_to_table_reference, sqlparser::ast},
};
use futures::StreamExt as _;
use options::Dialect;

use super::{
    DATABASE, Progress, SqlError, User, View, dialect, doubles,
    engine::BATCH_ROWS,
    envelopes, exact, named, names, quoted,
    run::{Round, Run, Warning},
    statement::{Statement, only_reads},
    topics::Table,
    type_name,
    walk::Walk as _,
};
use crate::rows::declared::Typing;

/// How much an answer holds back.
const HELD_ROWS: usize = 10_000;
const HELD_BYTES: usize = 4 << 20;

pub(crate) struct Answer {
    schema: SchemaRef,
    held: VecDeque<RecordBatch>,
    stream: SendableRecordBatchStream,
    run: Option<Arc<Run>>,
    is_plan: bool,
}

impl Answer {
    /// Runs a statement up to its first rows. `state` is the engine's, perhaps with more functions.
    pub(crate) async fn start(
        user: &Arc<User>,
        state: &SessionState,
        statement: &Statement,
        progress: &Arc<Progress>,
    ) -> Result<Self, SqlError> {
        match statement {
            Statement::Query(query) | Statement::Copy { query, .. } => {
                Self::of_query(user, state, query, (progress, None), &Ok).await
            }
            Statement::ShowTables => Self::of_texts([("topic", user.topics().await?)]),
            Statement::Describe(name) => {
                let run = Arc::new(Run::new(Arc::clone(user), Arc::clone(progress)));
                let schema = table(&run, state, &object_name_to_table_reference(name.clone(), false)?).await?.schema();
                let names = schema.fields().iter().map(|field| field.name().clone()).collect();
                let types = schema.fields().iter().map(|field| type_name(field.data_type())).collect();
                Ok(Self { run: Some(run), ..Self::of_texts([("column", names), ("type", types)])? })
            }
            Statement::Other(_) => Err(only_reads()),
        }
    }

    pub(crate) fn of_texts<const N: usize>(columns: [(&str, Vec<String>); N]) -> Result<Self, SqlError> {
        let batch = RecordBatch::try_from_iter(
            columns.map(|(name, values)| (name, Arc::new(StringArray::from(values)) as ArrayRef)),
        )?;
        let stream = Box::pin(EmptyRecordBatchStream::new(batch.schema()));
        Ok(Self { held: [batch].into(), ..Self::of_stream(stream) })
    }

    pub(crate) fn of_stream(stream: SendableRecordBatchStream) -> Self {
        Self { schema: stream.schema(), held: VecDeque::new(), stream, run: None, is_plan: false }
    }

    /// `adapt` gets each plan before it runs.
    pub(super) async fn of_query(
        user: &Arc<User>,
        state: &SessionState,
        query: &ast::Statement,
        context: (&Arc<Progress>, Option<&Round>),
        adapt: &(dyn Fn(LogicalPlan) -> Result<LogicalPlan, SqlError> + Sync),
    ) -> Result<Self, SqlError> {
        let error = match Self::execute(user, state, query, context, adapt).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        let Some(state) = doubles::for_retry(state, query, user.engine.dialect, &error) else { return Err(error) };
        context.0.reset();
        let Ok(answer) = Self::execute(user, &state, query, context, adapt).await else { return Err(error) };
        if let Some(run) = &answer.run {
            run.note(Some(doubles::warning(&error)));
        }
        Ok(answer)
    }

    async fn execute(
        user: &Arc<User>,
        state: &SessionState,
        query: &ast::Statement,
        (progress, round): (&Arc<Progress>, Option<&Round>),
        adapt: &(dyn Fn(LogicalPlan) -> Result<LogicalPlan, SqlError> + Sync),
    ) -> Result<Self, SqlError> {
        let (mut widened, mut batch_rows, mut spills) = (Vec::new(), BATCH_ROWS, false);
        loop {
            let (run, mut state, plan) = plan_for(user, state, query, (progress, round)).await?;
            state.config_mut().options_mut().execution.batch_size = batch_rows;
            let mut fitting = run.rows_per_batch.subscribe();
            let mut could_spill = false;
            let attempt = async {
                let (plan, mut shared, context) = (adapt(plan)?, exact::Shared::default(), state.task_ctx());
                let mut start = |plan: Arc<dyn ExecutionPlan>| {
                    let other = super::memory::with_spilling_sorts(&plan)?;
                    could_spill |= other.is_some() && !spills;
                    execute_stream(other.filter(|_| spills).unwrap_or(plan), Arc::clone(&context))
                };
                let firsts = exact::Shared::find(query, &plan)?;
                if !firsts.is_empty() {
                    // Planning fixes the ends of all partitions, before any part runs. Each part is planned once.
                    let mut empty = exact::Shared::default();
                    for first in &firsts {
                        let schema = state.create_physical_plan(&empty.apply(first.plan())?).await?.schema();
                        empty.keep(first.clone(), Box::pin(EmptyRecordBatchStream::new(schema)), &context).await?;
                    }
                    state.create_physical_plan(&empty.apply(plan.clone())?).await?;
                }
                for first in firsts {
                    let own = shared.apply(first.plan())?;
                    let rows = start(state.create_physical_plan(&own).await?)?;
                    tokio::select! {
                        kept = shared.keep(first, rows, &context) => kept?,
                        () = super::memory::exceeded(user.engine.limits.memory) => return Err(SqlError::Memory),
                    }
                }
                let stream = start(state.create_physical_plan(&shared.apply(plan)?).await?)?;
                let is_plan = matches!(query, ast::Statement::Explain { .. });
                let schema = named(&stream.schema(), query, user.engine.dialect);
                Self { schema, run: Some(Arc::clone(&run)), is_plan, ..Self::of_stream(stream) }.hold().await
            };
            // The engine fills its own batches by rows, so wide ones would take any amount of memory.
            let answer = tokio::select! {
                biased;
                Ok(rows) = async { fitting.wait_for(|rows| *rows <= batch_rows / 2).await.map(|rows| *rows) } => {
                    batch_rows = rows;
                    None
                }
                answer = attempt => Some(answer),
            };
            match answer {
                Some(Err(SqlError::Narrow { topic, widening }))
                    if !widened.contains(&(topic.clone(), widening.clone())) =>
                {
                    user.widen(&topic, &widening);
                    widened.push((topic, widening));
                }
                Some(Err(SqlError::Memory)) if could_spill => spills = true,
                Some(answer) => return answer,
                None => {}
            }
            progress.reset();
        }
    }

    async fn hold(mut self) -> Result<Self, SqlError> {
        let (mut rows, mut bytes) = (0, 0);
        while rows < HELD_ROWS && bytes < HELD_BYTES {
            let Some(batch) = self.read().await? else { break };
            (rows, bytes) = (rows + batch.num_rows(), bytes + batch.get_array_memory_size());
            self.held.push_back(batch);
        }
        Ok(self)
    }

    pub(crate) fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    /// Numbers the names that repeat, for formats that identify a column by its name.
    pub(crate) fn with_unique_names(mut self) -> Result<Self, SqlError> {
        self.schema = names::unique(&self.schema);
        for batch in &mut self.held {
            let options =
                RecordBatchOptions::new().with_row_count(Some(batch.num_rows())).with_match_field_names(false);
            *batch = RecordBatch::try_new_with_options(Arc::clone(&self.schema), batch.columns().to_vec(), &options)?;
        }
        Ok(self)
    }

    /// Whether it is that of `EXPLAIN`.
    pub(crate) fn is_plan(&self) -> bool {
        self.is_plan
    }

    /// The rows that it has at hand.
    pub(crate) fn held(&self) -> impl Iterator<Item = &RecordBatch> {
        self.held.iter()
    }

    pub(crate) async fn next(&mut self) -> Result<Option<RecordBatch>, SqlError> {
        match self.held.pop_front() {
            Some(batch) => Ok(Some(batch)),
            None => self.read().await,
        }
    }

    async fn read(&mut self) -> Result<Option<RecordBatch>, SqlError> {
        let size = self.run.as_ref().map_or(usize::MAX, |run| run.user.engine.limits.memory);
        let next = tokio::select! {
            next = self.stream.next() => next,
            () = super::memory::exceeded(size) => return Err(SqlError::Memory),
        };
        let batch = next.map(|batch| {
            let (_, columns, rows) = batch?.into_parts();
            let columns = columns.into_iter().map(super::exact::within_precision).collect::<Result<_, _>>()?;
            let options = RecordBatchOptions::new().with_row_count(Some(rows)).with_match_field_names(false);
            Ok(RecordBatch::try_new_with_options(self.schema(), columns, &options)?)
        });
        let batch = batch.transpose();
        if matches!(batch, Ok(None)) {
            // This stops the scans that a `LIMIT` has left running.
            self.stream = Box::pin(EmptyRecordBatchStream::new(self.schema()));
        }
        if let (Err(SqlError::Narrow { topic, widening }), Some(run)) = (&batch, &self.run) {
            run.user.widen(topic, widening);
        }
        batch
    }

    /// Whether [`Self::warnings`] has nothing to read.
    pub(crate) fn is_checked(&self) -> bool {
        self.run.as_ref().is_none_or(|run| run.is_checked())
    }

    /// The warnings for the rows so far. Finding them may take as long as reading the rest of a Debezium topic.
    pub(crate) fn warnings(&self) -> impl Future<Output = Result<Vec<Warning>, SqlError>> + use<> {
        let run = self.run.clone();
        async move {
            let Some(run) = run else { return Ok(Vec::new()) };
            tokio::select! {
                biased;
                warnings = run.warnings() => Ok(warnings),
                () = super::memory::exceeded(run.user.engine.limits.memory) => Err(SqlError::Memory),
            }
        }
    }
}

/// Plans a query without running it.
pub(crate) async fn plan(
    user: &Arc<User>,
    state: &SessionState,
    query: &ast::Statement,
) -> Result<LogicalPlan, SqlError> {
    let context = (&Arc::default(), None);
    let error = match plan_for(user, state, query, context).await {
        Ok((.., plan)) => return Ok(plan),
        Err(error) => error,
    };
    let Some(state) = doubles::for_retry(state, query, user.engine.dialect, &error) else { return Err(error) };
    plan_for(user, &state, query, context).await.map(|(.., plan)| plan).map_err(|_| error)
}

async fn plan_for(
    user: &Arc<User>,
    state: &SessionState,
    query: &ast::Statement,
    context: (&Arc<Progress>, Option<&Round>),
) -> Result<(Arc<Run>, SessionState, LogicalPlan), SqlError> {
    if user.engine.typing == Typing::Legacy {
        return plan_with(Typing::Legacy, user, state, query, context).await;
    }
    if envelopes::opens_key(query)
        && let Ok(legacy) = Box::pin(plan_with(Typing::Legacy, user, state, query, context)).await
    {
        legacy.0.note(Some(envelopes::KEY_WARNING.to_owned()));
        return Ok(legacy);
    }
    let declared = plan_with(Typing::Declared, user, state, query, context).await;
    let warning = match &declared {
        Err(error) if envelopes::may_be_legacy(query, error) => envelopes::LEGACY_WARNING,
        Err(SqlError::Invalid(_) | SqlError::Failed(_)) if depends_on_typing(user, state, query) => {
            envelopes::TYPES_WARNING
        }
        Ok((_, planned, plan)) if depends_on_typing(user, state, query) && !has_valid_types(planned, plan) => {
            envelopes::TYPES_WARNING
        }
        _ => return declared,
    };
    match Box::pin(plan_with(Typing::Legacy, user, state, query, context)).await {
        Ok((run, state, plan)) if declared.is_err() || has_valid_types(&state, &plan) => {
            run.note(Some(warning.to_owned()));
            Ok((run, state, plan))
        }
        _ => declared,
    }
}

/// Whether the subject of one of the query's topics declares other types than it did in earlier releases.
fn depends_on_typing(user: &User, state: &SessionState, query: &ast::Statement) -> bool {
    let tables = state.resolve_table_references(&parser::Statement::Statement(Box::new(query.clone())));
    tables.is_ok_and(|tables| tables.iter().any(|table| user.depends_on_typing(table.table())))
}

/// DataFusion finds most type errors only after planning.
fn has_valid_types(state: &SessionState, plan: &LogicalPlan) -> bool {
    state.analyzer().execute_and_check(plan.clone(), state.config_options(), |_, _| {}).is_ok()
}

async fn plan_with(
    typing: Typing,
    user: &Arc<User>,
    state: &SessionState,
    query: &ast::Statement,
    (progress, round): (&Arc<Progress>, Option<&Round>),
) -> Result<(Arc<Run>, SessionState, LogicalPlan), SqlError> {
    let (begun, mut columns_since) = (Instant::now(), None);
    loop {
        let mut run = Run::new(Arc::clone(user), Arc::clone(progress));
        (run.columns_since, run.round, run.typing) = (columns_since, round.cloned(), typing);
        run.snapshot = state.config().get_extension();
        let run = Arc::new(run);
        match plan_in_any_case(&run, state, query).await {
            // Kept columns may lack a new field.
            Err(error) if error.lacks_field() && columns_since.is_none() => columns_since = Some(begun),
            Err(SqlError::NoColumn { name, known, .. }) => {
                let of_table = run.tables.lock().await.values().any(Option::is_some);
                return Err(SqlError::NoColumn { name, known, of_table });
            }
            planned => return planned.map(|(state, plan)| (run, state, plan)),
        }
    }
}

/// Lets unquoted names match in any case. In Milena's dialect, a query whose names match exactly keeps that meaning.
async fn plan_in_any_case(
    run: &Arc<Run>,
    state: &SessionState,
    query: &ast::Statement,
) -> Result<(SessionState, LogicalPlan), SqlError> {
    use SqlError::{Invalid, NoColumn, Refused};
    let mut respelled = query.clone();
    dialect::match_relations(&mut respelled, run.user.engine.dialect);
    if run.user.engine.dialect == Dialect::Postgres {
        match_columns(run, state, &mut respelled).await?;
        return plan_once(run, state.clone(), &respelled).await;
    }
    // If so, the exact names take a common table expression for a topic, which can fail in many ways.
    let relations_differ = respelled != *query;
    let error = match plan_once(run, state.clone(), query).await {
        Err(error) if relations_differ || matches!(error, NoColumn { .. } | Invalid(_) | Refused(_)) => error,
        planned => return planned,
    };
    match match_columns(run, state, &mut respelled).await {
        Ok(()) if respelled != *query => {}
        Err(other) if relations_differ => return Err(other),
        _ => return Err(error),
    }
    match (plan_once(run, state.clone(), &respelled).await, &error) {
        // The first error shows the name as it was written.
        (Err(NoColumn { name, .. }), NoColumn { name: written, .. }) if name.eq_ignore_ascii_case(written) => {
            Err(error)
        }
        (planned, _) => planned,
    }
}

async fn match_columns(run: &Arc<Run>, state: &SessionState, query: &mut ast::Statement) -> Result<(), SqlError> {
    let mut topics = Vec::new();
    for reference in state.resolve_table_references(&parser::Statement::Statement(Box::new(query.clone())))? {
        if reference.schema().is_some() || !is_function(query, reference.table()) {
            topics.push((reference.table().to_owned(), provider(run, state, &reference).await?.schema()));
        }
    }
    dialect::match_columns(query, &topics, run.user.engine.dialect);
    Ok(())
}

async fn plan_once(
    run: &Arc<Run>,
    mut state: SessionState,
    query: &ast::Statement,
) -> Result<(SessionState, LogicalPlan), SqlError> {
    let (mut prepared, dialect) = (query.clone(), run.user.engine.dialect);
    if dialect == Dialect::Postgres {
        dialect::rewrite_for_postgres(&mut prepared);
    }
    super::spelling::respell(&mut prepared);
    exact::refine_types(&mut prepared);
    exact::check_statement(&prepared, &state)?;
    dialect::prepare(&mut prepared, &mut state, dialect);
    let statement = parser::Statement::Statement(Box::new(prepared));
    let catalog = MemoryCatalogProvider::new();
    for reference in state.resolve_table_references(&statement)? {
        if reference.schema().is_none() && is_function(query, reference.table()) {
            continue;
        }
        let name = schema_name(&state, &reference);
        let schema = catalog.schema(name).unwrap_or_else(|| Arc::new(MemorySchemaProvider::new()));
        if reference.catalog().is_some_and(|catalog| catalog != DATABASE) || !schema.table_exist(reference.table()) {
            schema.register_table(reference.table().to_owned(), provider(run, &state, &reference).await?)?;
        }
        catalog.register_schema(name, schema)?;
    }
    let catalogs = MemoryCatalogProviderList::new();
    catalogs.register_catalog(DATABASE.to_owned(), Arc::new(catalog));
    state.register_catalog_list(Arc::new(catalogs));
    state.mark_start_execution();
    let plan = state.statement_to_plan(statement).await?;
    let reads = SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
    reads.verify_plan(&plan).map_err(|_| only_reads())?;
    let plan = dialect::coerce(plan, dialect)?;
    exact::check_plan(&plan)?;
    Ok((state, plan))
}

/// Whether this name in `FROM` only ever has arguments, as `generate_series(1, 9)` has.
fn is_function(query: &ast::Statement, name: &str) -> bool {
    struct Finder<'a>(&'a str);
    impl ast::Visitor for Finder<'_> {
        type Break = ();

        fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> std::ops::ControlFlow<()> {
            match factor {
                ast::TableFactor::Table { name, args: None, .. }
                    if name.0.last().and_then(|part| part.as_ident()).is_some_and(|last| last.value == self.0) =>
                {
                    std::ops::ControlFlow::Break(())
                }
                _ => std::ops::ControlFlow::Continue(()),
            }
        }
    }
    query.walk(&mut Finder(name)).is_continue()
}

/// A table that is registered in the session, as those of tests are, takes the place of a topic.
async fn provider(
    run: &Arc<Run>,
    state: &SessionState,
    reference: &TableReference,
) -> Result<Arc<dyn TableProvider>, SqlError> {
    let schema = state.schema_for_ref(reference.clone()).ok();
    if let Some(schema) = schema
        && let Some(registered) = schema.table(reference.table()).await?
    {
        return Ok(registered);
    }
    Ok(Arc::new(table(run, state, reference).await?))
}

fn schema_name<'a>(state: &'a SessionState, reference: &'a TableReference) -> &'a str {
    reference.schema().unwrap_or(&state.config_options().catalog.default_schema)
}

async fn table(run: &Arc<Run>, state: &SessionState, reference: &TableReference) -> Result<Table, SqlError> {
    let view = View::of(schema_name(state, reference));
    let view = view.filter(|_| reference.catalog().is_none_or(|catalog| catalog == DATABASE));
    if let Some(view) = view
        && let Some(topic) = run.user.topic_or_table(reference.table()).await?
    {
        return Table::new(run, topic, view).await;
    }
    // A name with dots that has no quotes looks like a schema and a table.
    let mut parts = reference.to_vec();
    let prefix = View::of(&parts[0]).filter(|_| parts.len() > 1).map(|_| parts.remove(0) + ".").unwrap_or_default();
    let name = parts.join(".");
    let simple = |name: &str| name.to_lowercase().replace(['.', '-'], "_");
    let like = run.user.topics().await?.into_iter().filter(|topic| simple(topic) == simple(&name));
    let like = like.max_by_key(|topic| *topic == name).map(|topic| format!("{prefix}{}", quoted(&topic)));
    Err(SqlError::NoTopic { name, like })
}
