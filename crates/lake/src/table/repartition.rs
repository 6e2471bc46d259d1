//! Applies `--partition-by` to an existing table, by Iceberg's partition evolution: new files get the new spec, and
//! existing files keep theirs.

use std::sync::Arc;

use iceberg::{
    TableUpdate,
    spec::{PartitionField, PartitionSpec, TableMetadata, TableMetadataBuilder, UnboundPartitionField},
};

use super::{
    Catalog, Table, TableError,
    catalog::CommitError,
    partitioning::{self, Partitioning},
    sync::log,
};

const ATTEMPTS_MAX: usize = 10;

/// Makes this the table's default partitioning, if it is not already, and returns the table as it then is.
pub(super) async fn repartition(
    catalog: &dyn Catalog,
    base: &Table,
    partitioning: &Partitioning,
) -> Result<Table, TableError> {
    let (mut table, mut failure) = (base.clone(), None);
    for attempt in 0..=ATTEMPTS_MAX {
        let Some(updates) = plan(&table.metadata, partitioning)? else {
            if attempt > 0 {
                catalog.publish(&table).await?;
                report(&base.metadata, &table);
            }
            return Ok(table);
        };
        if attempt == ATTEMPTS_MAX {
            break;
        }
        // The reloaded table shows whether a commit with an unknown outcome has happened.
        failure = match catalog.commit(&table, updates).await {
            Ok(()) => None,
            Err(CommitError::Refused(error)) => return Err(error),
            Err(CommitError::Conflict(error) | CommitError::Unknown(error)) => Some(error),
        };
        let reloaded = catalog.load(&base.name).await?;
        table = reloaded.filter(|table| table.metadata.uuid() == base.metadata.uuid()).ok_or(TableError::Gone)?;
    }
    Err(failure.unwrap_or_else(|| TableError::Invalid("another writer uses a different --partition-by".to_owned())))
}

fn report(before: &TableMetadata, table: &Table) {
    let (old, new) = (before.default_partition_spec(), table.metadata.default_partition_spec());
    let describe = |spec: &PartitionSpec| match spec.fields() {
        [] => "none".to_owned(),
        fields => fields.iter().map(|field| field.name.as_str()).collect::<Vec<_>>().join(", "),
    };
    let mut text = format!("changed the partitioning of new files from {} to {}", describe(old), describe(new));
    if partitioning::has_time(new) && !partitioning::has_time(old) {
        text += "\nThe existing files are not partitioned by time, so --keep does not drop them.";
    }
    log(&table.name, &text);
}

/// `None` if the default spec already has these transforms of these columns. Pure.
fn plan(metadata: &TableMetadata, partitioning: &Partitioning) -> Result<Option<Vec<TableUpdate>>, TableError> {
    let schema = metadata.current_schema();
    let mut fields = partitioning.fields(schema)?;
    let is_same = |old: &PartitionField, new: &UnboundPartitionField| {
        old.source_id == new.source_id && old.transform == new.transform
    };
    let has_fields = |spec: &PartitionSpec| {
        spec.fields().len() == fields.len() && spec.fields().iter().zip(&fields).all(|(old, new)| is_same(old, new))
    };
    if has_fields(metadata.default_partition_spec()) {
        return Ok(None);
    }
    if let Some(earlier) = metadata.partition_specs_iter().find(|spec| has_fields(spec)) {
        return Ok(Some(vec![TableUpdate::SetDefaultSpec { spec_id: earlier.spec_id() }]));
    }

    // Readers combine the fields of all specs into one struct, so each field has one ID and a name of its own.
    let known = metadata.partition_specs_iter().flat_map(|spec| spec.fields()).collect::<Vec<_>>();
    let mut last_id = metadata.last_partition_id();
    for field in &mut fields {
        if let Some(same) = known.iter().find(|old| is_same(old, field)) {
            *field = PartitionField::clone(same).into_unbound();
            continue;
        }
        last_id += 1;
        field.field_id = Some(last_id);
        // An identity field is named after its own column.
        let column = schema.field_by_name_case_insensitive(&field.name).filter(|column| column.id != field.source_id);
        if column.is_some() || known.iter().any(|old| old.name == field.name) {
            field.name = format!("{}_{last_id}", field.name);
        }
    }
    let spec_id = metadata.partition_specs_iter().map(|spec| spec.spec_id()).max().unwrap_or(0) + 1;
    let spec = PartitionSpec::builder(Arc::clone(schema)).with_spec_id(spec_id).add_unbound_fields(fields)?.build()?;
    Ok(Some(vec![
        TableUpdate::AddSpec { spec: spec.into_unbound() },
        TableUpdate::SetDefaultSpec { spec_id: TableMetadataBuilder::LAST_ADDED },
    ]))
}
