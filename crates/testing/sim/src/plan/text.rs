//! Prints a plan as TOML, with one line for each node, workload and fault.

use std::fmt;

use serde::Serialize;
use toml::{Table, Value};

use super::Plan;

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_table(f, "", &Table::try_from(self).map_err(|_| fmt::Error)?)
    }
}

/// The name of an enum's variant, which is stored under `key`.
pub(super) fn tag(variant: &impl Serialize, key: &str) -> String {
    let table = Table::try_from(variant).unwrap_or_default();
    table.get(key).and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// Whether a value gets headers of its own, instead of being written inline.
fn is_section(value: &Value) -> bool {
    let has_tables = |item: &Value| item.as_table().is_some_and(|table| table.values().any(Value::is_table));
    value.is_table() || value.as_array().is_some_and(|items| items.iter().any(has_tables))
}

fn write_table(f: &mut fmt::Formatter<'_>, path: &str, table: &Table) -> fmt::Result {
    for (key, value) in table.iter().filter(|(_, value)| !is_section(value)) {
        let key = if key.contains('.') { format!("{key:?}") } else { key.clone() };
        match value.as_array().filter(|items| items.iter().any(Value::is_table)) {
            Some(items) => {
                writeln!(f, "{key} = [")?;
                items.iter().try_for_each(|item| writeln!(f, "    {item},"))?;
                writeln!(f, "]")?;
            }
            None => writeln!(f, "{key} = {value}")?,
        }
    }
    for (key, value) in table.iter().filter(|(_, value)| is_section(value)) {
        let (header, items) = match value {
            Value::Array(items) => (format!("[[{path}{key}]]"), &items[..]),
            value => (format!("[{path}{key}]"), std::slice::from_ref(value)),
        };
        for item in items.iter().filter_map(Value::as_table) {
            writeln!(f, "\n{header}")?;
            write_table(f, &format!("{path}{key}."), item)?;
        }
    }
    Ok(())
}
