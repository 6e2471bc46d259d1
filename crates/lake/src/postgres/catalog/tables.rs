//! The topics of a user as the tables of the catalog list them.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    sync::{Arc, LazyLock},
};

use async_trait::async_trait;
use datafusion::{
    arrow::{
        array::{Array, ArrayRef, BooleanArray, Int16Array, Int32Array, RecordBatch, StringArray, new_null_array},
        datatypes::{DataType, Field, Schema, SchemaRef},
    },
    catalog::TableProvider,
    common::{Result, ScalarValue},
    datasource::MemTable,
    logical_expr::TableType,
};
use datafusion_pg_catalog::pg_catalog::catalog_info::CatalogInfo;

use super::{PG_CATALOG, system::System};
use crate::{
    postgres::{
        settings::Settings,
        types::{PgType, modifier},
    },
    rows::layout::{Layout, Values},
    sql::{DATABASE, View},
};

pub(super) const PG_CATALOG_OID: i32 = 11;

/// The oid of the only role in `pg_authid` that can own objects.
const OWNER_OID: i32 = 10;

/// Each topic has a slot of consecutive oids from here on, one for each of its tables.
const FIRST_TABLE_OID: i32 = 1 << 15;
const SLOTS: u64 = 1 << 28;
const OIDS_PER_SLOT: i32 = View::ALL.len() as i32;

/// The options and access privileges, which are null for every object.
pub(super) const NULL_ARRAYS: [&str; 6] = ["reloptions", "relacl", "nspacl", "attacl", "attoptions", "attfdwoptions"];

/// A topic, and the columns of those of its views that are known.
type Listed = (String, BTreeMap<View, SchemaRef>);

/// The topics of a user.
#[derive(Clone, Debug, Default)]
pub(super) struct Tables(Arc<Topics>);

#[derive(Debug, Default)]
struct Topics {
    by_name: BTreeMap<String, (i32, BTreeMap<View, SchemaRef>)>,
    by_slot: BTreeMap<i32, String>,
}

/// One of the tables of a topic.
struct Relation<'a> {
    oid: i32,
    view: View,
    name: &'a str,
    columns: SchemaRef,
}

fn table_oid(slot: i32, view: View) -> i32 {
    FIRST_TABLE_OID + slot * OIDS_PER_SLOT + view as i32
}

fn namespace_oid(view: View) -> i32 {
    // `public` has this oid in every PostgreSQL.
    2200 + view as i32
}

/// The oid and the name of each schema.
pub(super) fn namespaces() -> impl Iterator<Item = (i32, &'static str)> {
    [(PG_CATALOG_OID, PG_CATALOG)].into_iter().chain(View::ALL.map(|view| (namespace_oid(view), view.name())))
}

impl Tables {
    /// Tools use an oid in later statements and on other connections, so it is derived from the name of the topic.
    pub(super) fn new(listed: Vec<Listed>) -> Self {
        let mut topics = Topics::default();
        for (name, columns) in listed {
            let mut slot = (BuildHasherDefault::<DefaultHasher>::new().hash_one(&name) % SLOTS) as i32;
            while topics.by_slot.contains_key(&slot) {
                slot += 1;
            }
            topics.by_slot.insert(slot, name.clone());
            topics.by_name.insert(name, (slot, columns));
        }
        Self(Arc::new(topics))
    }

    pub(super) fn oid(&self, view: View, topic: &str) -> Option<i32> {
        self.0.by_name.get(topic).map(|(slot, _)| table_oid(*slot, view))
    }

    pub(super) fn by_oid(&self, oid: i32) -> Option<(View, &str)> {
        let index = oid.checked_sub(FIRST_TABLE_OID).filter(|index| *index >= 0)?;
        Some((View::ALL[(index % OIDS_PER_SLOT) as usize], self.0.by_slot.get(&(index / OIDS_PER_SLOT))?))
    }

    fn columns(view: View, sampled: Option<&SchemaRef>) -> SchemaRef {
        static RAW: LazyLock<SchemaRef> = LazyLock::new(|| Layout::new(Values::Raw).schema());
        if view == View::Raw { Arc::clone(&RAW) } else { sampled.cloned().unwrap_or_else(|| Arc::new(Schema::empty())) }
    }

    fn all(&self) -> Vec<Relation<'_>> {
        let of_view = |view| {
            self.0.by_name.iter().map(move |(name, (slot, sampled))| Relation {
                oid: table_oid(*slot, view),
                view,
                name,
                columns: Self::columns(view, sampled.get(&view)),
            })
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
        Ok(View::of(schema).map(|_| self.0.by_name.keys().cloned().collect()))
    }

    async fn table_schema(&self, _: &str, schema: &str, table: &str) -> Result<Option<SchemaRef>> {
        let found = View::of(schema).zip(self.0.by_name.get(table));
        Ok(found.map(|(view, (_, sampled))| Self::columns(view, sampled.get(&view))))
    }

    async fn table_type(&self, _: &str, _: &str, _: &str) -> Result<Option<TableType>> {
        Ok(Some(TableType::Base))
    }
}

pub(super) fn table_of(batch: RecordBatch) -> Result<Arc<dyn TableProvider>> {
    Ok(Arc::new(MemTable::try_new(batch.schema(), vec![vec![batch]])?))
}

pub(super) fn settings(settings: &Settings) -> Result<Arc<dyn TableProvider>> {
    let (names, values) = settings.all().unzip::<_, _, Vec<_>, Vec<_>>();
    let columns = [("name", names), ("setting", values)];
    table_of(RecordBatch::try_from_iter(
        columns.map(|(name, texts)| (name, Arc::new(StringArray::from(texts)) as ArrayRef)),
    )?)
}

/// The columns of a catalog table that is being built, with a value for each of `rows`.
struct Columns<'a, R> {
    rows: &'a [R],
    columns: Vec<(&'static str, ArrayRef, bool)>,
}

impl<'a, R> Columns<'a, R> {
    fn new(rows: &'a [R]) -> Self {
        Self { rows, columns: Vec::new() }
    }

    fn add<A, V>(mut self, name: &'static str, value: impl Fn(&'a R) -> V) -> Self
    where
        A: Array + FromIterator<Option<V>> + 'static,
    {
        self.columns.push((name, Arc::new(self.rows.iter().map(|row| Some(value(row))).collect::<A>()), true));
        self
    }

    /// Adds columns that have the same value in every row. Spaces separate their names.
    fn constant(mut self, names: &'static str, value: impl Into<ScalarValue>) -> Result<Self> {
        let values = value.into().to_array_of_size(self.rows.len())?;
        self.columns.extend(names.split(' ').map(|name| (name, Arc::clone(&values), true)));
        Ok(self)
    }

    /// `prefix` is how all column names of this table start.
    fn finish(mut self, prefix: &str) -> Result<Arc<dyn TableProvider>> {
        let nulls = new_null_array(&DataType::new_list(DataType::Utf8, true), self.rows.len());
        let arrays = NULL_ARRAYS.into_iter().filter(|name| name.starts_with(prefix));
        self.columns.extend(arrays.map(|name| (name, Arc::clone(&nulls), true)));
        table_of(RecordBatch::try_from_iter_with_nullable(self.columns)?)
    }
}

pub(super) fn pg_namespace() -> Result<Arc<dyn TableProvider>> {
    Columns::new(&namespaces().collect::<Vec<_>>())
        .add::<Int32Array, _>("oid", |(oid, _)| *oid)
        .add::<StringArray, _>("nspname", |(_, name)| *name)
        .constant("nspowner", OWNER_OID)?
        .finish("nsp")
}

pub(super) fn pg_class(tables: &Tables) -> Result<Arc<dyn TableProvider>> {
    Columns::new(&tables.all())
        .add::<Int32Array, _>("oid", |table| table.oid)
        .add::<StringArray, _>("relname", |table| table.name)
        .add::<Int32Array, _>("relnamespace", |table| namespace_oid(table.view))
        .constant("reltype reloftype", 0)?
        .constant("relowner", OWNER_OID)?
        // These are the statistics of a table that was never analyzed. DuckDB would split a scan by pages otherwise.
        .constant("relam relfilenode reltablespace relpages", 0)?
        .constant("reltuples", -1.0)?
        .constant("relallvisible reltoastrelid", 0)?
        .constant("relhasindex relisshared", false)?
        .constant("relpersistence", "p")?
        .constant("relkind", "r")?
        .add::<Int16Array, _>("relnatts", |table| table.columns.fields().len() as i16)
        .constant("relchecks", 0_i16)?
        .constant("relhasrules relhastriggers relhassubclass relrowsecurity relforcerowsecurity", false)?
        .constant("relispopulated", true)?
        .constant("relreplident", "d")?
        .constant("relispartition", false)?
        .constant("relrewrite relfrozenxid relminmxid", 0)?
        .constant("relpartbound", ScalarValue::Utf8(None))?
        .finish("rel")
}

/// A column of a table.
struct Attribute<'a> {
    table: &'a Relation<'a>,
    number: i16,
    field: &'a Field,
    of: PgType,
}

fn attributes<'a>(tables: &'a [Relation<'a>]) -> Vec<Attribute<'a>> {
    let of_table = |table: &'a Relation<'a>| {
        let fields = (1..).zip(table.columns.fields());
        fields.map(move |(number, field)| Attribute { table, number, field, of: PgType::of(field.data_type()) })
    };
    tables.iter().flat_map(of_table).collect()
}

pub(super) fn pg_attribute(tables: &Tables, system: &System) -> Result<Arc<dyn TableProvider>> {
    let type_of = |column: &Attribute<'_>| &system.types[&(column.of as i32)];
    Columns::new(&attributes(&tables.all()))
        .add::<Int32Array, _>("attrelid", |column| column.table.oid)
        .add::<StringArray, _>("attname", |column| column.field.name())
        .add::<Int32Array, _>("atttypid", |column| column.of as i32)
        .constant("attstattarget", -1)?
        .add::<Int16Array, _>("attlen", |column| column.of.size())
        .add::<Int16Array, _>("attnum", |column| column.number)
        .constant("attndims", 0)?
        .constant("attcacheoff", -1)?
        .add::<Int32Array, _>("atttypmod", |column| modifier(column.field.data_type()))
        .add::<BooleanArray, _>("attbyval", |column| type_of(column).is_by_value)
        .add::<StringArray, _>("attalign", |column| &type_of(column).alignment)
        .add::<StringArray, _>("attstorage", |column| &type_of(column).storage)
        .constant("attcompression", "")?
        .add::<BooleanArray, _>("attnotnull", |column| !column.field.is_nullable())
        .constant("atthasdef atthasmissing", false)?
        .constant("attidentity attgenerated", "")?
        .constant("attisdropped", false)?
        .constant("attislocal", true)?
        .constant("attinhcount attcollation", 0)?
        .constant("attmissingval", ScalarValue::Utf8(None))?
        .finish("att")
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
            ("table_schema", texts(&all, |table| Some(table.view.name()))),
            ("table_name", texts(&all, |table| Some(table.name))),
            ("table_type", texts(&all, |_| Some("BASE TABLE"))),
        ]),
        "columns" => {
            let of_table = all.iter().flat_map(|Relation { view, name, columns, .. }| {
                (1..).zip(columns.fields()).map(move |(at, field)| (*view, *name, at, field))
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
