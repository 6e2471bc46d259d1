//! The `metadata` and the `ruleSet` of a schema.

use serde_json::{Value, json};

/// A property that holds the number of its version. Zero or less asks the registry to fill it in.
pub(super) const VERSION: &str = "confluent:version";

pub(super) const METADATA: &str =
    r#"like {"properties":{"owner":"sales"},"tags":{"**.ssn":["PII"]},"sensitive":["key"]}"#;
pub(super) const RULE_SET: &str =
    r#"like {"domainRules":[{"name":"positive","kind":"CONDITION","mode":"WRITE","type":"CEL"}]}"#;

const MODES: [&str; 6] = ["UPGRADE", "DOWNGRADE", "UPDOWN", "WRITE", "READ", "WRITEREAD"];

fn is_list(value: &Value, fits: impl Fn(&Value) -> bool) -> bool {
    value.is_null() || value.as_array().is_some_and(|all| all.iter().all(fits))
}

fn is_map(value: &Value, fits: impl Fn(&Value) -> bool) -> bool {
    value.is_null() || value.as_object().is_some_and(|all| all.values().all(fits))
}

/// Other registries skip a record with other types, and clients fail on it.
pub(super) fn is_metadata(value: &Value) -> bool {
    value.is_object()
        && is_map(&value["properties"], Value::is_string)
        && is_map(&value["tags"], |tags| is_list(tags, Value::is_string))
        && is_list(&value["sensitive"], Value::is_string)
}

pub(super) fn is_rule_set(value: &Value) -> bool {
    let is_one_of = |value: &Value, all: &[&str]| value.is_null() || all.iter().any(|one| value == one);
    let is_rule = |rule: &Value| {
        let is_text = |key| rule[key].is_null() || rule[key].is_string();
        rule["name"].is_string()
            && ["doc", "type", "expr", "onSuccess", "onFailure"].into_iter().all(is_text)
            && is_one_of(&rule["kind"], &["TRANSFORM", "CONDITION"])
            && is_one_of(&rule["mode"], &MODES)
            && is_list(&rule["tags"], Value::is_string)
            && is_map(&rule["params"], Value::is_string)
            && (rule["disabled"].is_null() || rule["disabled"].is_boolean())
    };
    value.as_object().is_some_and(|all| all.iter().all(|(key, it)| !key.ends_with("Rules") || is_list(it, is_rule)))
}

/// Lays the fields of `over` over `under`: tags and properties by name, and rules by the name in them.
pub(super) fn merged(under: Value, over: &Value) -> Value {
    match (under, over) {
        (under, Value::Null) => under,
        (Value::Object(mut under), Value::Object(over)) => {
            for (key, value) in over.iter().filter(|(_, value)| !value.is_null()) {
                let entry = under.entry(key).or_insert(Value::Null);
                *entry = merged(entry.take(), value);
            }
            Value::Object(under)
        }
        (Value::Array(mut under), Value::Array(over)) => {
            let name = |item: &Value| item.get("name").unwrap_or(item).to_string();
            let replaced = over.iter().map(name).collect::<protocol::sorted::SortedSet<_>>();
            under.retain(|old| !replaced.contains(&name(old)));
            under.into_iter().chain(over.iter().cloned()).collect()
        }
        (_, over) => over.clone(),
    }
}

/// One spelling for what clients write in many: without what is empty, with the defaults of rules, and with sets in
/// order. Null if nothing is left.
pub(super) fn pruned(mut value: Value) -> Value {
    let Some(object) = value.as_object_mut() else { return value };
    let is_said = |_: &String, field: &mut Value| !field.is_null() && *field != json!([]) && *field != json!({});
    object.retain(is_said);
    for (key, field) in object.iter_mut() {
        match (key.as_str(), field) {
            ("sensitive", set) => sort(set),
            ("tags", Value::Object(tags)) => tags.values_mut().for_each(sort),
            (key, Value::Array(rules)) if key.ends_with("Rules") => {
                for rule in rules.iter_mut().filter_map(Value::as_object_mut) {
                    rule.retain(is_said);
                    rule.entry("kind").or_insert(json!("TRANSFORM"));
                    rule.entry("mode").or_insert(json!("WRITEREAD"));
                    rule.entry("disabled").or_insert(json!(false));
                    rule.get_mut("tags").into_iter().for_each(sort);
                }
            }
            _ => {}
        }
    }
    if object.is_empty() { Value::Null } else { value }
}

fn sort(set: &mut Value) {
    if let Some(items) = set.as_array_mut() {
        items.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
        items.dedup();
    }
}

/// Whether two say the same, but for [`VERSION`].
pub(super) fn is_same(a: &Value, b: &Value) -> bool {
    let [a, b] = [a, b].map(|value| {
        let mut value = value.clone();
        value.get_mut("properties").and_then(Value::as_object_mut).map(|all| all.swap_remove(VERSION));
        pruned(value)
    });
    a == b
}
