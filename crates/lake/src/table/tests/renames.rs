//! Columns follow the fields that a schema renames.

use super::{Change, Columns, Memory, Process, Table, check, finish};
use crate::rows::{
    columns::Type,
    declared::{Rename, Typing},
    layout::Values,
};

fn rename(path: &[&str], from: &str, to: &str) -> Rename {
    Rename { path: path.iter().map(|&name| name.to_owned()).collect(), from: from.to_owned(), to: to.to_owned() }
}

fn record<const N: usize>(fields: [(&str, Type); N]) -> Type {
    Type::Struct(fields.into_iter().map(|(name, of)| (name.to_owned(), of)).collect())
}

fn commit(process: &Process, columns: Columns) -> Table {
    let change = Change { properties: vec![columns.property()], columns: Some(columns), ..Change::default() };
    finish(change.commit(process.base(&finish(process.table()).unwrap()))).unwrap().unwrap()
}

#[test]
fn a_renamed_column_keeps_its_id_its_rows_and_its_notes() {
    let store = Memory::default();
    let process = Process::new(&store);
    finish(process.append(3)).unwrap();
    let with_names = |first, second, list, inner| {
        let items = Type::List(Box::new(record([(inner, Type::Json), ("a.b", Type::Int)])));
        Values::Decoded(record([(first, Type::Long), (second, Type::Long), (list, items)]))
    };
    let columns = Columns::of(&finish(process.table()).unwrap().metadata).unwrap();
    let table = commit(&process, columns.with(with_names("f0", "f1", "old", "any")).unwrap());
    let old = Columns::of(&table.metadata).unwrap();

    let renames = [
        rename(&[], "f0", "amount"),
        rename(&[], "f1", "kafka_key"),
        rename(&[], "old", "items"),
        rename(&[], "absent", "other"),
        rename(&["items"], "any", "extra"),
    ];
    let table = commit(&process, old.renamed(&renames, &table.metadata).unwrap().unwrap());
    let new = Columns::of(&table.metadata).unwrap();
    assert_eq!((&new.values, new.typing), (&with_names("amount", "kafka_key", "items", "extra"), Typing::Declared));
    for (from, to) in [("f0", "amount"), ("f1", "f1"), ("old.element.any", "items.element.extra")] {
        assert_eq!(old.schema.field_id_by_name(from).unwrap(), new.schema.field_id_by_name(to).unwrap());
    }
    assert_eq!(check(&store), Ok(3));
    assert!(new.renamed(&renames, &table.metadata).unwrap().is_none());
    assert!(old.renamed(&[rename(&[], "f0", "f1")], &table.metadata).unwrap().is_none());
}
