//! Rewrites all files of a table when a column needs a type that Iceberg cannot promote it to.

use iceberg::spec::DataContentType;

use super::{
    Columns, Table, TableError,
    commit::{Base, Change},
    growth::Bounds,
    merge,
    sync::log,
    upkeep::{Sizes, rewritten},
    writer::Writer,
};
use crate::rows::layout::Values;

/// A larger table keeps its columns of integers, because a wider one needs all files written again.
const WIDENED_BYTES_MAX: u64 = 1 << 30;

impl Writer {
    pub(super) async fn bounds(&self, table: &Table) -> Result<Bounds, TableError> {
        let (columns, files) = (Columns::of(&table.metadata)?, self.manifests.files(table).await?);
        let sources = table.metadata.partition_specs_iter().flat_map(|spec| spec.fields());
        let Bounds { mut fixed, keeps_integers } = self.found.lock().clone();
        fixed.extend(sources.filter_map(|field| Some(columns.field_of(field.source_id)?.to_owned())));
        let keeps_integers = keeps_integers
            || files.iter().any(|file| file.content != DataContentType::Data)
            || files.iter().map(|file| file.size).sum::<u64>() > WIDENED_BYTES_MAX;
        Ok(Bounds { fixed, keeps_integers })
    }

    /// Replaces columns of integers by wider ones.
    pub(super) async fn widen(&self, table: &Table, values: Values) -> Result<Option<Table>, TableError> {
        let _turn = self.shared.rewrites.acquire().await;
        // The types have to grow from those that the table has now.
        let now = self.shared.catalog.load(&self.name).await?;
        let Some(table) = now.filter(|now| now.mark() == table.mark()) else { return Ok(None) };
        let own = Columns::of(&table.metadata)?;
        let mut grown = own.values.clone();
        super::growth::grow(&mut grown, values, &self.bounds(&table).await?);
        let columns = own.with(grown)?;
        if !columns.needs_rewrite {
            // The column that needs the wider type is not in the table yet.
            let is_new = columns.schema != own.schema;
            let change = Change { columns: Some(columns), ..Change::default() };
            return if is_new { self.commit(&table, &change).await } else { Ok(Some(table)) };
        }
        log(&self.name, "an integer column requires a wider type; trying to rewrite all files");
        match widen(self.base(&table), columns, self.shared.sizes).await {
            Err(error @ (TableError::Inexact(_) | TableError::Invalid(_))) => {
                let column =
                    if let TableError::Inexact(name) = &error { own.schema.field_id_by_name(name) } else { None };
                match column.and_then(|id| own.field_of(id)) {
                    Some(field) => _ = self.found.lock().fixed.insert(field.to_owned()),
                    None => self.found.lock().keeps_integers = true,
                }
                log(&self.name, &format!("warning: {error}, so fractional values are stored in kafka_value"));
                Ok(Some(table))
            }
            change => self.commit(&table, &change?).await,
        }
    }
}

/// Writes all files again, for columns that have got new ids.
async fn widen(base: Base<'_>, new: Columns, sizes: Sizes) -> Result<Change, TableError> {
    let (files, old) = (base.manifests.files(base.table).await?, Columns::of(&base.table.metadata)?);
    let groups = merge::by_partition(&files).into_iter().flat_map(merge::packed).collect::<Vec<_>>();
    let change = rewritten(base.table, &files, &groups, (&old, &new), sizes).await?;
    Ok(Change { columns: Some(new), removes_all: true, ..change })
}
