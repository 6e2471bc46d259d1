//! Earlier releases stored the JSON value `null` without `kafka_value`. Its row looks like that of `{}`, although it
//! deletes its key.

use datafusion::arrow::array::{Array as _, RecordBatch};

use crate::{
    rows::{
        change::Mode,
        declared::Typing,
        layout::{Layout, Meta},
        stored::PAYLOAD,
    },
    sql::scan::Source,
    table::{Columns, has_envelopes},
};

/// The columns that are null in such a row. None are needed for a table that cannot have any.
pub(super) fn columns(layout: &Layout, view: Mode, table: &Columns) -> Vec<String> {
    if view != Mode::Upsert || table.typing != Typing::Legacy || !layout.is_decoded() {
        return Vec::new();
    }
    let schema = layout.schema();
    let names = schema.fields().iter().take(layout.field_count()).map(|field| field.name().clone());
    names.filter(|name| name == PAYLOAD || !has_envelopes(&layout.values)).collect()
}

fn has_empty_row(batch: &RecordBatch, columns: &[String]) -> bool {
    let names = columns.iter().map(String::as_str).chain([Meta::Error.name()]);
    let arrays = names.map(|name| &batch[name]).collect::<Vec<_>>();
    !columns.is_empty() && (0..batch.num_rows()).any(|row| arrays.iter().all(|array| array.is_null(row)))
}

/// Warns if one of these current rows may stand for a delete.
pub(super) fn check(source: &Source, batch: &RecordBatch, columns: &[String]) {
    source.run.note(has_empty_row(batch, columns).then(|| {
        format!(
            "the table of topic '{}' has rows whose fields are all null, and their keys may have been deleted\nAn \
             earlier release created the table, and stored the JSON value null like an empty object. To leave these \
             rows out, filter on a field with IS NOT NULL.",
            source.topic.name
        )
    }));
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::arrow::array::{ArrayRef, StringArray};

    use super::*;

    #[test]
    fn only_a_row_without_fields_and_without_an_error_is_empty() {
        for (cells, expected) in
            [([None, None, None], true), ([None, Some("x"), None], false), ([None, None, Some("not JSON")], false)]
        {
            let arrays = cells.map(|cell| Arc::new(StringArray::from(vec![cell])) as ArrayRef);
            let batch = RecordBatch::try_from_iter(["a", "b", Meta::Error.name()].into_iter().zip(arrays)).unwrap();
            assert_eq!(has_empty_row(&batch, &["a".to_owned(), "b".to_owned()]), expected);
            assert!(!has_empty_row(&batch, &[]));
        }
    }
}
