//! What a manifest says about the columns of a file, from its footer.
//!
//! The library's own writer leaves a row group out of the bounds if its text is long, and readers would skip rows.

use std::collections::{BTreeSet, HashMap};

use datafusion::parquet::file::{metadata::ParquetMetaData, statistics::Statistics};
use iceberg::spec::{DataFileBuilder, Datum, PrimitiveType, Schema};

use crate::rows::layout::Meta;

/// How many columns get statistics, beside those of the record itself. Each makes all manifests larger.
const COLUMNS_MAX: usize = 100;

pub(super) fn add(file: &mut DataFileBuilder, footer: &ParquetMetaData, schema: &Schema) {
    let (mut sizes, mut values, mut nulls, mut lower, mut upper) =
        <(HashMap<_, _>, HashMap<_, _>, HashMap<_, _>, HashMap<_, _>, HashMap<_, _>)>::default();
    let meta = Meta::ALL.iter().filter_map(|meta| schema.field_id_by_name(meta.name())).collect::<BTreeSet<_>>();
    let leaves = footer.file_metadata().schema_descr().columns().iter().enumerate();
    // Bounds say nothing about the items of a list.
    for (rank, (index, leaf)) in leaves.filter(|(_, leaf)| leaf.max_rep_level() == 0).enumerate() {
        let id = leaf.self_type().get_basic_info().id();
        if rank >= COLUMNS_MAX && !meta.contains(&id) {
            continue;
        }
        let chunks = || footer.row_groups().iter().map(|group| group.column(index));
        sizes.insert(id, chunks().map(|chunk| chunk.compressed_size() as u64).sum());
        values.insert(id, chunks().map(|chunk| chunk.num_values() as u64).sum());
        nulls.extend(
            chunks().map(|chunk| chunk.statistics()?.null_count_opt()).sum::<Option<u64>>().map(|sum| (id, sum)),
        );
        let of = schema.field_by_id(id).and_then(|field| field.field_type.as_primitive_type());
        let filled = chunks()
            .filter(|chunk| chunk.statistics().and_then(Statistics::null_count_opt) != Some(chunk.num_values() as u64));
        let all = filled.map(|chunk| bounds(chunk.statistics()?, of?)).collect::<Option<Vec<_>>>();
        let widest = |(low, high): (Datum, Datum), (min, max): (Datum, Datum)| {
            (if min < low { min } else { low }, if max > high { max } else { high })
        };
        if let Some((min, max)) = all.into_iter().flatten().reduce(widest) {
            lower.insert(id, min);
            upper.insert(id, max);
        }
    }
    let starts = footer.row_groups().iter().map(|group| group.column(0).byte_range().0 as i64).collect();
    file.column_sizes(sizes).value_counts(values).null_value_counts(nulls);
    file.lower_bounds(lower).upper_bounds(upper).split_offsets(Some(starts));
}

/// For these types, Parquet and Iceberg have the same bytes. Engines differ about NaN, so floats get no bounds.
fn bounds(statistics: &Statistics, of: &PrimitiveType) -> Option<(Datum, Datum)> {
    use PrimitiveType::{Boolean, Date, Int, Long, String, Time, Timestamp, Timestamptz};
    let datum = |bytes: Option<&[u8]>| Datum::try_from_bytes(bytes?, of.clone()).ok();
    matches!(of, Boolean | Int | Long | Date | Time | Timestamp | Timestamptz | String).then_some(())?;
    datum(statistics.min_bytes_opt()).zip(datum(statistics.max_bytes_opt()))
}
