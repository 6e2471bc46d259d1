//! The topics of a user as the tables of the catalog list them.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use datafusion::{
    arrow::{
        array::{ArrayRef, Int16Array, Int32Array, RecordBatch, StringArray},
        compute::concat_batches,
        datatypes::{DataType, Field, Schema, SchemaRef},
    },
    catalog::{SchemaProvider as _, TableProvider},
    common::Result,
    datasource::MemTable,
    execution::SessionState,
    logical_expr::TableType,
    physical_plan::collect,
};
use datafusion_pg_catalog::pg_catalog::catalog_info::CatalogInfo;
use parking_lot::Mutex;

use super::{PG_CATALOG, Provider};
use crate::{
    postgres::{
        settings::Settings,
        types::{PgType, modifier},
    },
    rows::layout::{Layout, Values},
    sql::{DATABASE, View, statement::only_reads},
};

/// A topic, and the columns of those of its views that are known.
type Listed = (String, BTreeMap<View, SchemaRef>);

/// The topics of a user, in the order of their names.
#[derive(Clone, Debug, Default)]
pub(super) struct Tables(Arc<Mutex<Arc<[Listed]>>>);

impl Tables {
    pub(super) fn set(&self, topics: Vec<Listed>) {
        *self.0.lock() = topics.into();
    }

    fn columns(view: View, sampled: Option<&SchemaRef>) -> SchemaRef {
        static RAW: std::sync::LazyLock<SchemaRef> = std::sync::LazyLock::new(|| Layout::new(Values::Raw).schema());
        if view == View::Raw { Arc::clone(&RAW) } else { sampled.cloned().unwrap_or_else(|| Arc::new(Schema::empty())) }
    }

    /// In the order in which `pg_catalog` asks for them.
    fn all(&self) -> Vec<(View, String, SchemaRef)> {
        let topics = Arc::clone(&self.0.lock());
        let of_view = |view| {
            topics.iter().map(move |(name, sampled)| (view, name.clone(), Self::columns(view, sampled.get(&view))))
        };
        View::ALL.into_iter().flat_map(of_view).collect()
    }
}

#[async_trait]
impl CatalogInfo for Tables {
    async fn catalog_names(&self) -> Result<Vec<String>> {
        Ok(vec![DATABASE.to_owned()])
    }

    async fn schema_names(&self, _: &str) -> Result<Option<Vec<String>>> {
        Ok(Some(View::ALL.map(View::name).into_iter().chain([PG_CATALOG]).map(str::to_owned).collect()))
    }

    async fn table_names(&self, _: &str, schema: &str) -> Result<Option<Vec<String>>> {
        Ok(View::of(schema).map(|_| self.0.lock().iter().map(|(name, _)| name.clone()).collect()))
    }

    async fn table_schema(&self, _: &str, schema: &str, table: &str) -> Result<Option<SchemaRef>> {
        let topics = self.0.lock();
        let found = topics.binary_search_by(|(name, _)| name.as_str().cmp(table)).ok();
        Ok(View::of(schema).zip(found).map(|(view, at)| Self::columns(view, topics[at].1.get(&view))))
    }

    async fn table_type(&self, _: &str, _: &str, _: &str) -> Result<Option<TableType>> {
        Ok(Some(TableType::Base))
    }
}

fn table_of(batch: RecordBatch) -> Result<Arc<dyn TableProvider>> {
    Ok(Arc::new(MemTable::try_new(batch.schema(), vec![vec![batch]])?))
}

pub(super) fn settings(settings: &Settings) -> Result<Arc<dyn TableProvider>> {
    let (names, values) = settings.all().unzip::<_, _, Vec<_>, Vec<_>>();
    let columns = [("name", names), ("setting", values)];
    table_of(RecordBatch::try_from_iter(
        columns.map(|(name, texts)| (name, Arc::new(StringArray::from(texts)) as ArrayRef)),
    )?)
}

/// The library's `pg_attribute`, with the types that answers have. It would call a timestamp with a zone text.
pub(super) async fn attributes(
    state: &SessionState,
    provider: &Provider,
    tables: &Tables,
) -> Result<Arc<dyn TableProvider>> {
    let table = provider.table("pg_attribute").await?.ok_or_else(only_reads)?;
    let batch =
        concat_batches(&table.schema(), &collect(table.scan(state, None, &[], None).await?, state.task_ctx()).await?)?;
    let all = tables.all();
    let types = all.iter().flat_map(|(.., columns)| columns.fields()).map(|field| field.data_type());
    let mut columns = batch.columns().to_vec();
    let mut replace = |name, array: ArrayRef| batch.schema_ref().index_of(name).map(|at| columns[at] = array);
    replace("atttypid", Arc::new(types.clone().map(|of| PgType::of(of) as i32).collect::<Int32Array>()))?;
    replace("attlen", Arc::new(types.clone().map(|of| PgType::of(of).size()).collect::<Int16Array>()))?;
    replace("atttypmod", Arc::new(types.map(modifier).collect::<Int32Array>()))?;
    table_of(RecordBatch::try_new(batch.schema(), columns)?)
}

/// A table of `information_schema`, with the columns that tools read.
pub(super) fn information(name: &str, tables: &Tables) -> Result<Option<Arc<dyn TableProvider>>> {
    fn texts<R>(rows: &[R], text: impl Fn(&R) -> Option<&str>) -> ArrayRef {
        Arc::new(rows.iter().map(text).collect::<StringArray>())
    }
    let (all, mut columns) = (tables.all(), Vec::new());
    match name {
        "schemata" => columns.extend([
            ("catalog_name", texts(&View::ALL, |_| Some(DATABASE))),
            ("schema_name", texts(&View::ALL, |view| Some(view.name()))),
        ]),
        "tables" => columns.extend([
            ("table_catalog", texts(&all, |_| Some(DATABASE))),
            ("table_schema", texts(&all, |(view, ..)| Some(view.name()))),
            ("table_name", texts(&all, |(_, name, _)| Some(name))),
            ("table_type", texts(&all, |_| Some("BASE TABLE"))),
        ]),
        "columns" => {
            let of_table = all.iter().flat_map(|(view, name, columns)| {
                (1..).zip(columns.fields()).map(move |(at, field)| (*view, name, at, field))
            });
            let rows = of_table.collect::<Vec<_>>();
            let of = |field: &Field| PgType::of(field.data_type());
            let numbers = |number: &dyn Fn(i32, &DataType) -> Option<i32>| -> ArrayRef {
                Arc::new(rows.iter().map(|(.., at, field)| number(*at, field.data_type())).collect::<Int32Array>())
            };
            let digits = |of: &DataType| Some(modifier(of) - 4).filter(|digits| *digits > 0);
            columns.extend([
                ("table_catalog", texts(&rows, |_| Some(DATABASE))),
                ("table_schema", texts(&rows, |(view, ..)| Some(view.name()))),
                ("table_name", texts(&rows, |(_, name, ..)| Some(name))),
                ("column_name", texts(&rows, |(.., field)| Some(field.name()))),
                ("ordinal_position", numbers(&|at, _| Some(at))),
                ("column_default", texts(&rows, |_| None)),
                ("is_nullable", texts(&rows, |(.., field)| Some(if field.is_nullable() { "YES" } else { "NO" }))),
                ("data_type", texts(&rows, |(.., field)| Some(of(field).name()))),
                ("character_maximum_length", numbers(&|_, _| None)),
                ("numeric_precision", numbers(&|_, of| digits(of).map(|digits| digits >> 16))),
                ("numeric_scale", numbers(&|_, of| digits(of).map(|digits| digits & 0xffff))),
                ("udt_schema", texts(&rows, |_| Some(PG_CATALOG))),
                ("udt_name", texts(&rows, |(.., field)| Some(of(field).short_name()))),
                ("is_identity", texts(&rows, |_| Some("NO"))),
                ("is_generated", texts(&rows, |_| Some("NEVER"))),
            ]);
        }
        // Topics have no keys and no views.
        "table_constraints" | "key_column_usage" | "constraint_column_usage" | "referential_constraints" | "views" => {
            let names = "constraint_catalog constraint_schema constraint_name constraint_type table_catalog table_schema \
                         table_name column_name unique_constraint_schema unique_constraint_name view_definition";
            columns.extend(names.split(' ').map(|name| (name, texts::<()>(&[], |()| None))));
            columns.push(("ordinal_position", Arc::new(Int32Array::from(Vec::<i32>::new()))));
        }
        _ => return Ok(None),
    }
    let optional = columns.into_iter().map(|(name, array)| (name, array, true));
    table_of(RecordBatch::try_from_iter_with_nullable(optional)?).map(Some)
}
