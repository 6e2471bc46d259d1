//! Tables in a store in memory. `crates/testing/conformance/suites/sql/tables.py` has real stores, and other engines as
//! judges.

mod case;
mod evolution;
mod faults;
mod history;
mod keyed;
mod memory;
mod moved_keys;
mod released;
mod renames;
mod retention;
mod rules;

use std::{
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use datafusion::arrow::{array::AsArray as _, datatypes::Int64Type};
use iceberg::spec::Snapshot;
use protocol::types::Offset;

use self::memory::Memory;
use super::{
    Catalog as _, Columns, Manifests, Offsets, Reader, Route, Table, TableError, by_name,
    catalog::NewTable,
    commit::{Base, Change},
    files::Files,
    manifests,
    partitioning::Partitioning,
    upkeep::Sizes,
    warehouse::Warehouse,
};
use crate::rows::{
    Rows,
    columns::Type,
    decode::{Decoder, Record},
    layout::{Layout, Values},
};

const NAME: &str = "t";
const SIZES: Sizes = Sizes { batch: 1 << 20, row_group: 1 << 20 };

/// Runs work that waits for nothing but its turn.
fn finish<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        if let Poll::Ready(result) = work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return result;
        }
    }
}

fn with_fields(count: i64) -> Values {
    Values::Decoded(Type::Struct((0..count).map(|at| (format!("f{at}"), Type::Long)).collect()))
}

/// A process that writes the table.
struct Process {
    catalog: Warehouse,
    manifests: Manifests,
}

impl Process {
    fn new(store: &Memory) -> Self {
        Self {
            catalog: Warehouse::new(Arc::new(store.clone()), "memory://lake".to_owned()),
            manifests: Manifests::default(),
        }
    }

    fn base<'a>(&'a self, table: &'a Table) -> Base<'a> {
        Base { catalog: &self.catalog, manifests: &self.manifests, table }
    }

    async fn table(&self) -> Result<Table, TableError> {
        if let Some(table) = self.catalog.load(NAME).await? {
            return Ok(table);
        }
        let columns = Columns::new(with_fields(1), Vec::new())?;
        let spec = "day(kafka_timestamp)".parse::<Partitioning>().unwrap().spec(&columns.schema)?;
        let properties = Offsets::default().texts().into_iter().chain([columns.property()]).collect();
        _ = self.catalog.create(NAME, NewTable { schema: (*columns.schema).clone(), spec, properties }).await;
        self.catalog.load(NAME).await?.ok_or(TableError::Invalid("it was not created".to_owned()))
    }

    /// The next records of a log that has a new day every five offsets, and a new field every ten. `f0` is the offset.
    async fn read(&self, table: &Table, count: i64) -> Result<Change, TableError> {
        let mut offsets = Offsets::of(&table.metadata)?;
        let (from, values) = (offsets.get(0).offset.0, with_fields(2 + (offsets.get(0).offset.0 + count) / 10));
        let (columns, layout) = (
            Columns::of(&table.metadata)?.with(values.clone())?,
            Arc::new(Layout::new(values).with_generation(offsets.generation())),
        );
        let mut rows = Rows::new(Arc::clone(&layout), &(0..layout.schema().fields().len()).collect::<Vec<_>>())?;
        for offset in from..from + count {
            let (value, headers) = (format!("{{\"f0\":{offset}}}"), std::iter::empty());
            let (timestamp, value) = (offset / 5 * 86_400_000, Some(value.as_bytes()));
            rows.push(&Record { partition: 0, offset, timestamp, key: None, value, headers }, &mut Decoder::default());
        }
        let (mut files, mut added) = (Files::new(table, &columns, SIZES.row_group)?, Vec::new());
        let route = Route::new(&columns.naming(&layout), files.arrow.fields(), by_name);
        files.write(route.batch(&rows.finish()?, &files.arrow)?).await?;
        files.finish(&mut added).await?;
        offsets.set(0, Offset(from + count).into());
        Ok(Change { added, columns: Some(columns), offsets: Some(offsets), begun: super::now(), ..Change::default() })
    }

    async fn append(&self, count: i64) -> Result<(), TableError> {
        let table = self.table().await?;
        self.catalog.publish(&table).await?;
        match self.read(&table, count).await?.commit(self.base(&table)).await? {
            Some(table) => self.catalog.publish(&table).await,
            None => Ok(()),
        }
    }

    /// The values of `f0` in a snapshot, in order.
    async fn rows(&self, table: &Table, snapshot: &Snapshot) -> Result<Vec<i64>, TableError> {
        let (schema, mut all) = (Arc::new(Columns::of(&table.metadata)?.arrow()?.project(&[0])?), Vec::new());
        for manifest in manifests::list(table, snapshot).await? {
            for file in self.manifests.with_files(table, manifest).await?.1.iter() {
                let mut reader = Reader::whole(table, file, &schema).await?;
                while let Some(batch) = reader.next().await? {
                    all.extend(batch.column(0).as_primitive::<Int64Type>().iter().map(|it| it.unwrap_or(-1)));
                }
            }
        }
        all.sort_unstable();
        Ok(all)
    }
}

/// Each snapshot has each record below its offset once. Returns the offset of the table.
fn check(store: &Memory) -> Result<i64, String> {
    let judge = Process::new(&store.without_faults());
    let Some(table) = finish(judge.catalog.load(NAME)).map_err(|error| error.to_string())? else { return Ok(0) };
    for snapshot in table.metadata.snapshots() {
        let offsets = &snapshot.summary().additional_properties[super::offsets::OFFSETS];
        let end = offsets.trim_matches(['[', ']']).parse::<i64>().unwrap();
        let rows = finish(judge.rows(&table, snapshot)).map_err(|error| error.to_string())?;
        if rows != (0..end).collect::<Vec<_>>() {
            return Err(format!("a snapshot up to offset {end} has {rows:?}"));
        }
    }
    Ok(Offsets::of(&table.metadata).unwrap().get(0).offset.0)
}
