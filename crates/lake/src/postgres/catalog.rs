//! `pg_catalog` and `information_schema`, from which tools learn the tables and their columns.
//!
//! Tools send SQL that only Postgres runs. `datafusion-pg-catalog` rewrites it, and may replace a subquery by null. So
//! only statements that name no topic are rewritten.
//!
//! Columns need a sample, and a cluster may have 10,000 topics. A statement that wants columns waits for the topics
//! that it names, and a moment for the others. These go on in the background, and a warning says that they are missing.

mod rewriting;
mod tables;

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc, time::Duration};

use datafusion::{
    catalog::{
        CatalogProvider as _, CatalogProviderList as _, MemoryCatalogProvider, MemoryCatalogProviderList,
        MemorySchemaProvider, SchemaProvider as _,
    },
    execution::{SessionState, SessionStateBuilder},
    logical_expr::LogicalPlan,
    physical_plan::execute_stream,
    prelude::{SQLOptions, SessionContext},
    sql::{
        parser,
        sqlparser::ast::{self, Expr, ObjectName},
    },
};
use datafusion_pg_catalog::{
    pg_catalog::{PG_CATALOG_TABLES, PgCatalogSchemaProvider, PgCatalogStaticTables, context::EmptyContextProvider},
    sql::PostgresCompatibilityParser,
};
use futures::StreamExt as _;
use tokio::{sync::OnceCell, task::JoinHandle};

use self::tables::{Tables, attributes, information};
use super::settings::Settings;
use crate::sql::{
    Answer, DATABASE, Engine, SqlError, User,
    statement::{Statement, only_reads},
};

const PG_CATALOG: &str = "pg_catalog";
const INFORMATION_SCHEMA: &str = "information_schema";

/// How long a statement waits for the columns of topics that it does not name.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(5);
const SAMPLES_AT_ONCE: usize = 4;

type Provider = PgCatalogSchemaProvider<Tables, EmptyContextProvider>;

/// What all connections share.
pub(super) struct Shared {
    /// It has Postgres' functions, and writes names without quotes in lower case.
    state: SessionState,
    parser: PostgresCompatibilityParser,
    constant: Arc<PgCatalogStaticTables>,
}

/// The schema and the name of a table of the catalog.
fn of_catalog(name: &ObjectName) -> Option<(&'static str, String)> {
    let mut parts = name.0.iter().rev().filter_map(|part| part.as_ident()).map(|part| part.value.to_lowercase());
    match (parts.next()?, parts.next().as_deref()) {
        (table, Some(INFORMATION_SCHEMA)) => Some((INFORMATION_SCHEMA, table)),
        (table, Some(PG_CATALOG)) => Some((PG_CATALOG, table)),
        (table, None) if PG_CATALOG_TABLES.contains(&table.as_str()) || table == "pg_get_keywords" => {
            Some((PG_CATALOG, table))
        }
        _ => None,
    }
}

fn tables_in(query: &ast::Statement) -> BTreeSet<(&'static str, String)> {
    let mut tables = BTreeSet::new();
    _ = ast::visit_relations(query, |name| {
        tables.extend(of_catalog(name));
        ControlFlow::<()>::Continue(())
    });
    tables
}

impl Shared {
    pub(super) fn new(engine: &Engine) -> Result<Self, SqlError> {
        let mut state = SessionStateBuilder::new_from_existing(engine.state.clone()).build();
        state.config_mut().options_mut().sql_parser.enable_ident_normalization = true;
        let context = SessionContext::new_with_state(state);
        datafusion_pg_catalog::setup_pg_catalog(&context, DATABASE, EmptyContextProvider).map_err(|error| *error)?;
        let constant = Arc::new(PgCatalogStaticTables::try_new()?);
        Ok(Self { state: context.state(), parser: PostgresCompatibilityParser::new(), constant })
    }

    /// Whether a query reads the catalog, or calls only its functions. It then finds no topic.
    pub(super) fn is_about(&self, query: &ast::Statement) -> bool {
        let is_of_postgres = |expr: &Expr| match expr {
            Expr::Function(function) => {
                let name = function.name.to_string().to_lowercase();
                name.starts_with("pg_") || name == "current_schemas" || name.starts_with("has_")
            }
            _ => false,
        };
        let has_tables = || ast::visit_relations(query, |_| ControlFlow::Break(())).is_break();
        let calls = || {
            ast::visit_expressions(query, |expr| {
                if is_of_postgres(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })
        };
        !tables_in(query).is_empty() || !has_tables() && calls().is_break()
    }

    /// Rewrites those of the statements of a text that are about the catalog.
    pub(super) fn adapt(&self, text: &str, mut statements: Vec<Statement>) -> Vec<Statement> {
        let is_about = |statement: &Statement| matches!(statement, Statement::Query(query) if self.is_about(query));
        if !statements.iter().any(is_about) {
            return statements;
        }
        let rewritten = rewriting::parse(&self.parser, text).filter(|rewritten| rewritten.len() == statements.len());
        for (statement, rewritten) in statements.iter_mut().zip(rewritten.into_iter().flatten()) {
            if is_about(statement) {
                *statement = Statement::Query(Box::new(rewritten));
            }
        }
        statements
    }

    /// `tables` says what the catalog lists.
    async fn plan(
        &self,
        provider: &Provider,
        (tables, settings): (&Tables, &Settings),
        query: &ast::Statement,
    ) -> Result<(SessionState, LogicalPlan), SqlError> {
        let (mut state, catalog) = (self.state.clone(), MemoryCatalogProvider::new());
        for (schema, name) in tables_in(query) {
            let table = match (schema, name.as_str()) {
                (PG_CATALOG, "pg_attribute") => Some(attributes(&state, provider, tables).await?),
                (PG_CATALOG, "pg_settings") => Some(tables::settings(settings)?),
                (PG_CATALOG, _) => provider.table(&name).await?,
                _ => information(&name, tables)?,
            };
            let own = catalog.schema(schema).unwrap_or_else(|| Arc::new(MemorySchemaProvider::new()));
            table.map(|table| own.register_table(name, table)).transpose()?;
            catalog.register_schema(schema, own)?;
        }
        let catalogs = MemoryCatalogProviderList::new();
        catalogs.register_catalog(DATABASE.to_owned(), Arc::new(catalog));
        state.register_catalog_list(Arc::new(catalogs));
        state.config_mut().options_mut().catalog.default_schema = PG_CATALOG.to_owned();
        state.mark_start_execution();
        let plan = state.statement_to_plan(parser::Statement::Statement(Box::new(query.clone()))).await?;
        let reads = SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
        reads.verify_plan(&plan).map_err(|_| only_reads())?;
        Ok((state, plan))
    }
}

/// The plan of a statement for an empty catalog, which has the same columns and parameters.
pub(super) async fn plan_alone(
    shared: &Shared,
    settings: &Settings,
    query: &ast::Statement,
) -> Result<LogicalPlan, SqlError> {
    let tables = Tables::default();
    let provider = Provider::try_new(tables.clone(), Arc::clone(&shared.constant), EmptyContextProvider)?;
    Ok(shared.plan(&provider, (&tables, settings), query).await?.1)
}

/// The catalog of a connection. Its oids stay, because tools use them in their next statement.
#[derive(Clone, Default)]
pub(super) struct Catalog {
    provider: Arc<OnceCell<Provider>>,
    tables: Tables,
    sampler: Arc<tokio::sync::Mutex<Option<Sampler>>>,
}

/// It ends with its connection.
struct Sampler(JoinHandle<()>);

impl Drop for Sampler {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Catalog {
    /// Returns a warning too, if columns are missing.
    pub(super) async fn answer(
        &self,
        shared: &Shared,
        (user, settings): (&Arc<User>, &Settings),
        query: &ast::Statement,
    ) -> Result<(Answer, Option<String>), SqlError> {
        let topics = user.topics().await?;
        let wants_columns = tables_in(query).iter().any(|(_, name)| name == "pg_attribute" || name == "columns");
        let mut texts = String::new();
        _ = ast::visit_expressions(query, |expr| {
            if let Expr::Value(value) = expr {
                texts.extend(value.clone().into_string().map(|text| text.replace('\\', "") + " "));
            }
            ControlFlow::<()>::Continue(())
        });
        // psql names a table in one statement, and asks for the columns of its oid in the next.
        let words = texts.split(|letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter));
        let words =
            words.flat_map(|word| [word, word.split_once('.').map_or(word, |(_, name)| name)]).collect::<BTreeSet<_>>();
        for topic in topics.iter().filter(|topic| words.contains(topic.as_str())) {
            _ = user.learn_columns(topic).await;
        }
        if wants_columns {
            self.sample_others(user, &topics).await;
        }
        let columns = topics.into_iter().map(|topic| (user.view_columns(&topic), topic));
        let listed = columns.map(|(columns, topic)| (topic, columns)).collect::<Vec<_>>();
        let missing = listed.iter().filter(|(_, columns)| wants_columns && columns.is_empty()).collect::<Vec<_>>();
        let warning = missing.first().map(|(first, _)| {
            format!(
                "the catalog is missing the columns of {}, such as '{first}'\nThe columns are not loaded yet, or this \
                 user is not authorized to read them.",
                tools::human::counted(missing.len() as i64, "topic")
            )
        });
        self.tables.set(listed);
        let new = async || Provider::try_new(self.tables.clone(), Arc::clone(&shared.constant), EmptyContextProvider);
        let (state, plan) =
            shared.plan(self.provider.get_or_try_init(new).await?, (&self.tables, settings), query).await?;
        let stream = execute_stream(state.create_physical_plan(&plan).await?, state.task_ctx())?;
        Ok((Answer::of_stream(stream), warning))
    }

    async fn sample_others(&self, user: &Arc<User>, topics: &[String]) {
        let mut sampler = self.sampler.lock().await;
        if sampler.as_ref().is_some_and(|sampler| !sampler.0.is_finished()) {
            return;
        }
        // Those without columns come first. The others are read again only if theirs are old.
        let (mut topics, user) = (topics.to_vec(), Arc::clone(user));
        topics.sort_by_cached_key(|topic| !user.view_columns(topic).is_empty());
        let task = tokio::spawn(async move {
            let learn = |topic: String| {
                let user = Arc::clone(&user);
                async move { _ = user.learn_columns(&topic).await }
            };
            futures::stream::iter(topics).for_each_concurrent(SAMPLES_AT_ONCE, learn).await;
        });
        _ = tokio::time::timeout(OTHERS_TIMEOUT, &mut sampler.insert(Sampler(task)).0).await;
    }
}
