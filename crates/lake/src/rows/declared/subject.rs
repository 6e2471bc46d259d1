//! Follows fields through the versions of a subject.
//!
//! A field keeps its identity by name, by an Avro alias or by its Protobuf number, and its column has the name from the
//! latest version. Each version is resolved against the next one, which has already been resolved against the rest.

use std::collections::{BTreeMap, BTreeSet};

use schema::{Format, Schema};

use super::{
    Encoded, Field, Input, Plan, Reading, Record, Typing, UsesDefault,
    agreement::{Agreement, retain_logical},
};
use crate::rows::{columns::Type, rebuilt};

/// The message that a Protobuf subject describes.
const FIRST_MESSAGE: &[u32] = &[0];

/// A field whose column has another name in the latest version.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Rename {
    /// The latest names of the fields around it. Lists and maps are passed without one.
    pub(crate) path: Vec<String>,
    pub(crate) from: String,
    pub(crate) to: String,
}

/// A field that older values lack, and that has a default.
#[derive(Debug)]
pub(crate) struct AddedDefault {
    /// As in [`Rename`], but including the field itself.
    pub(crate) path: Vec<String>,
    reading: Reading,
}

impl AddedDefault {
    /// Adds the field to a value that was rebuilt from a table's columns. `None` for any other value.
    pub(crate) fn fill(&self, value: &[u8]) -> Option<String> {
        let json = rebuilt::open(value)?;
        rebuilt::write(|sink| self.reading.decode(Encoded::Rebuilt(json), sink)).ok()
    }
}

#[derive(Debug)]
struct Version {
    schema: Schema,
    /// The name of its record or first message. Versions with different names describe unrelated events.
    name: Option<String>,
    plan: Plan,
}

/// The schemas of a topic's values.
#[derive(Debug, Default)]
pub(in crate::rows) struct Subject {
    pub(in crate::rows) typing: Typing,
    /// The oldest first.
    versions: Vec<Version>,
    /// The united types of the versions that are records, and of the others.
    pub(in crate::rows) types: Vec<Type>,
    /// Outer fields come before those inside them.
    pub(in crate::rows) renames: Vec<Rename>,
    /// For plain JSON, which may follow any version.
    pub(in crate::rows) json: Option<Reading>,
    /// For values that were rebuilt from a table's columns. They have their types, but may have former names.
    pub(in crate::rows) rebuilt: Option<Reading>,
    /// The same for those that were stored without their logical types.
    pub(in crate::rows) redeclared: Option<Reading>,
    /// See [`Agreement::ambiguous_field`].
    pub(in crate::rows) ambiguous_field: Option<String>,
    /// For values of the latest version that have no schema ID.
    latest: Option<Reading>,
}

impl Subject {
    /// `schemas` are its versions, the oldest first.
    pub(in crate::rows) fn new(schemas: &[Schema], typing: Typing) -> Self {
        let mut versions = Vec::<Version>::new();
        for schema in schemas.iter().rev() {
            let Some(mut plan) = plan_of(schema, FIRST_MESSAGE, typing) else { continue };
            let name = schema.name(FIRST_MESSAGE);
            if let Some(next) = versions.iter().rev().find(|next| next.continues(schema, &name)) {
                resolve(&mut plan, &next.plan, true);
            }
            versions.push(Version { schema: schema.clone(), name, plan });
        }
        versions.reverse();

        let (records, others): (Vec<_>, Vec<_>) =
            versions.iter().map(|version| version.plan.column_type()).partition(|of| matches!(of, Type::Struct(_)));
        let types = [records, others]
            .into_iter()
            .filter_map(|types| types.into_iter().reduce(|one, other| one.unite_under(other, typing)))
            .collect();

        let mut renames = indexmap::IndexSet::<_, foldhash::fast::FixedState>::default();
        for (index, version) in versions.iter().enumerate() {
            find_renames(&version.plan, index == 0, &mut Vec::new(), &mut |rename| _ = renames.insert(rename));
        }
        // A table cannot tell whether it has a name in its old or its new role, so such a column stays as it is.
        let targets = renames.iter().map(|it| (it.path.clone(), it.to.clone())).collect::<BTreeSet<_>>();
        let renames = renames.into_iter().filter(|it| !targets.contains(&(it.path.clone(), it.from.clone())));
        let mut renames = renames.collect::<Vec<_>>();
        renames.sort_by_key(|rename| rename.path.len());

        let json = versions.last().map(|latest| {
            let mut all = json_plan(&latest.plan);
            versions.iter().rev().for_each(|version| add_json_fields(&mut all, &version.plan));
            all
        });
        let agreement = Agreement::of(versions.iter().map(|version| &version.plan));
        let with_logical = |is_kept: &dyn Fn(&[String]) -> bool| {
            let mut plan = json.clone()?;
            retain_logical(&mut plan, &mut Vec::new(), is_kept);
            Some(Reading::new(plan, Input::Json))
        };
        let rebuilt = with_logical(&|_| false).filter(|_| !renames.is_empty());
        let redeclared = with_logical(&|path| agreement.holds(path));
        let ambiguous_field = agreement.ambiguous_field();
        let json = json.map(|plan| Reading::new(plan, Input::Json));
        let latest = versions.last().map(|latest| Reading::new(latest.plan.clone(), Input::Native));
        Self { typing, versions, types, renames, json, rebuilt, redeclared, ambiguous_field, latest }
    }

    pub(in crate::rows) fn is_json_schema(&self) -> bool {
        self.versions.last().is_some_and(|latest| latest.schema.format() == Format::Json)
    }

    /// The latest version, if it is Avro or Protobuf.
    pub(in crate::rows) fn latest_binary(&self) -> Option<(&Schema, &Reading)> {
        Some((&self.versions.last().filter(|_| !self.is_json_schema())?.schema, self.latest.as_ref()?))
    }

    /// How to read the values that were written with a schema. `None` if it has no such message.
    pub(in crate::rows) fn reading(&self, schema: &Schema, message: &[u32]) -> Option<Reading> {
        let (mut plan, name) = (plan_of(schema, message, self.typing)?, schema.name(message));
        // A schema that is no version has been deleted, or is newer than all. Defaults are only right in the first
        // case.
        let position = self.versions.iter().rposition(|version| version.schema.text() == schema.text());
        let later = &self.versions[position.map_or(0, |position| position + 1)..];
        if schema.format() == Format::Protobuf && message != FIRST_MESSAGE {
            let next = name.and_then(|name| self.resolved_message(later, &name));
            next.iter().for_each(|next| resolve(&mut plan, next, false));
        } else if let Some(next) = later.iter().find(|next| next.continues(schema, &name)) {
            resolve(&mut plan, &next.plan, position.is_some());
        }
        Some(Reading::new(plan, Input::Native))
    }

    /// The fields that were added with a default, for the paths that are wanted. Stored rows do not tell which record
    /// type they have, so a subject with several has none.
    pub(in crate::rows) fn added_defaults(&self, is_wanted: &dyn Fn(&[String]) -> bool) -> Vec<AddedDefault> {
        let mut added = Vec::<AddedDefault>::new();
        if !self.versions.windows(2).all(|pair| pair[1].continues(&pair[0].schema, &pair[0].name)) {
            return added;
        }
        for version in &self.versions {
            let is_new = |path: &[String]| is_wanted(path) && added.iter().all(|known| known.path != path);
            let found = find_defaults(&version.plan, &mut Vec::new(), &is_new);
            let default = |(path, plan)| AddedDefault { path, reading: Reading::new(plan, Input::Native) };
            added.extend(found.into_iter().map(default));
        }
        added
    }

    /// The plan of a Protobuf message in the first of these versions that has it.
    fn resolved_message(&self, versions: &[Version], name: &str) -> Option<Plan> {
        let plan = |Version { schema, .. }: &Version| plan_of(schema, &schema.message(name)?, self.typing);
        versions.iter().rev().filter_map(plan).reduce(|next, mut plan| {
            resolve(&mut plan, &next, false);
            plan
        })
    }
}

impl Version {
    fn continues(&self, schema: &Schema, name: &Option<String>) -> bool {
        self.schema.format() == schema.format() && self.name == *name
    }
}

fn plan_of(schema: &Schema, message: &[u32], typing: Typing) -> Option<Plan> {
    Some(Plan::of_shape(&schema.shape(message)?, schema.format(), typing))
}

/// Gives the fields of a plan the columns that they have in the next version, and adds the defaults of new fields.
fn resolve(plan: &mut Plan, next: &Plan, adds_defaults: bool) {
    match (plan, next) {
        (Plan::List(inner), Plan::List(next)) | (Plan::Map(inner), Plan::Map(next)) => {
            resolve(inner, next, adds_defaults);
        }
        (Plan::Record(record), Plan::Record(next)) => resolve_record(record, next, adds_defaults),
        _ => {}
    }
}

fn resolve_record(record: &mut Record, next: &Record, adds_defaults: bool) {
    let added = next.fields.iter().filter(|(name, _)| !record.fields.contains_key(*name)).collect::<Vec<_>>();
    let (mut by_alias, mut by_number) = (BTreeMap::new(), BTreeMap::new());
    for (_, field) in added.iter().filter(|(_, field)| !field.is_later) {
        by_alias.extend(field.aliases.iter().map(|alias| (alias.as_str(), *field)));
        by_number.extend(field.number.map(|number| (number, *field)));
    }
    // Two fields of one value must never share a column.
    let mut columns = record.fields.keys().cloned().collect::<BTreeSet<_>>();
    for (name, field) in &mut record.fields {
        let by_number = field.number.and_then(|number| by_number.get(&number)).filter(|next| is_alike(field, next));
        let renamed = by_alias.get(name.as_str()).or(by_number).copied();
        let Some(successor) = next.fields.get(name).or(renamed) else { continue };
        if successor.column == *name || columns.insert(successor.column.clone()) {
            field.column.clone_from(&successor.column);
            resolve(&mut field.plan, &successor.plan, adds_defaults);
        }
    }
    for (name, field) in added {
        if adds_defaults && field.default.is_some() && columns.insert(field.column.clone()) {
            record.insert(name.clone(), Field { is_later: true, uses_default: UsesDefault::IfAbsent, ..field.clone() });
        }
    }
}

/// Tells a renamed Protobuf field from another field that reuses its number.
fn is_alike(one: &Field, other: &Field) -> bool {
    let (one, other) = (one.plan.column_type(), other.plan.column_type());
    let is_string = |of: &Type| matches!(of, Type::Text | Type::Bytes);
    std::mem::discriminant(&one) == std::mem::discriminant(&other)
        || one.is_number() && other.is_number()
        || is_string(&one) && is_string(&other)
}

/// The aliases of the oldest version are the names in versions that have been deleted, but may still be in a table.
fn find_renames(plan: &Plan, is_oldest: bool, path: &mut Vec<String>, found: &mut impl FnMut(Rename)) {
    let record = match plan {
        Plan::List(inner) | Plan::Map(inner) => return find_renames(inner, is_oldest, path, found),
        Plan::Record(record) => record,
        _ => return,
    };
    for (name, field) in record.fields.iter().filter(|(_, field)| !field.is_later) {
        let aliases = field.aliases.iter().filter(|alias| is_oldest && !record.fields.contains_key(*alias));
        for from in aliases.chain([name]).filter(|from| **from != field.column) {
            found(Rename { path: path.clone(), from: from.clone(), to: field.column.clone() });
        }
        path.push(field.column.clone());
        find_renames(&field.plan, is_oldest, path, found);
        path.pop();
    }
}

/// The paths of the fields that only later versions have, each with a plan that fills in just that field.
fn find_defaults(
    plan: &Plan,
    path: &mut Vec<String>,
    is_wanted: &dyn Fn(&[String]) -> bool,
) -> Vec<(Vec<String>, Plan)> {
    let record = match plan {
        Plan::List(inner) | Plan::Map(inner) => {
            let wrap = if matches!(plan, Plan::List(_)) { Plan::List } else { Plan::Map };
            let found = find_defaults(inner, path, is_wanted).into_iter();
            return found.map(|(path, inner)| (path, wrap(Box::new(inner)))).collect();
        }
        Plan::Record(record) => record,
        _ => return Vec::new(),
    };
    let (mut found, only) = (Vec::new(), |field: Field| Plan::Record(Record::from_iter([field])));
    for field in record.fields.values() {
        path.push(field.column.clone());
        if !field.is_later {
            let inner = find_defaults(&field.plan, path, is_wanted).into_iter();
            found.extend(inner.map(|(path, inner)| (path, only(Field::new(&field.column, inner)))));
        } else if is_wanted(path) {
            found.push((path.clone(), only(field.clone())));
        }
        path.pop();
    }
    found
}

/// Adds the fields of an older version to the plan for plain JSON, under the names that they had then.
fn add_json_fields(plan: &mut Plan, older: &Plan) {
    match (plan, older) {
        (Plan::List(inner), Plan::List(older)) | (Plan::Map(inner), Plan::Map(older)) => add_json_fields(inner, older),
        (Plan::Record(record), Plan::Record(older)) => {
            for (name, field) in older.fields.iter().filter(|(_, field)| !field.is_later) {
                if !record.fields.contains_key(name) {
                    let current = record.fields.get_full(&field.column);
                    let (shares_column_of, plan) = match current {
                        Some((index, _, current)) => (Some(index), current.plan.clone()),
                        None => (None, json_plan(&field.plan)),
                    };
                    record.insert(name.clone(), Field { shares_column_of, ..Field::new(&field.column, plan) });
                }
                add_json_fields(&mut record.fields[name].plan, &field.plan);
            }
        }
        _ => {}
    }
}

/// Defaults belong to the schema's own format: in plain JSON, a field that is absent is null.
fn json_plan(plan: &Plan) -> Plan {
    match plan {
        Plan::List(items) => Plan::List(Box::new(json_plan(items))),
        Plan::Map(values) => Plan::Map(Box::new(json_plan(values))),
        Plan::Record(record) => {
            let own = record.fields.values().filter(|field| !field.is_later);
            Plan::Record(own.map(|field| Field::new(&field.column, json_plan(&field.plan))).collect())
        }
        other => other.clone(),
    }
}
