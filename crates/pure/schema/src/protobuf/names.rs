//! Resolves names as Confluent's registry does: the innermost scope that has the whole name wins.
//!
//! protoc instead stops at the first scope that has the first part of a name, so in `package io.confluent.demo` it
//! cannot find `confluent.field_meta`. Whatever protoc does find, this finds too.

use super::{
    Schema,
    descriptor::{Field, File, Type, join},
};
use crate::{Map, Set};

/// `a.b`, `a` and the empty scope.
pub(super) fn outwards(scope: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(scope), |scope| (!scope.is_empty()).then(|| &scope[..scope.rfind('.').unwrap_or(0)]))
}

/// The full names that `name` may stand for in a scope, the innermost first.
pub(super) fn candidates<'a>(scope: &'a str, name: &'a str) -> impl Iterator<Item = String> {
    let (scope, name) = name.strip_prefix('.').map_or((scope, name), |full| ("", full));
    outwards(scope).map(move |scope| join(scope, name))
}

/// The full names of the messages and enums of a file.
pub(super) fn types_of(file: &Schema) -> impl Iterator<Item = (&str, Type)> {
    let messages = file.types.messages.keys().map(|name| (&**name, Type::Message));
    messages.chain(file.types.enums.keys().map(|name| (&**name, Type::Enum)))
}

/// Gives each use of a type its full name. Returns the scope and the name of those that it leaves as they are, because
/// neither the file nor `imports` define them.
pub(super) fn qualify<'a>(file: &mut File, imports: impl Iterator<Item = &'a Schema>) -> Vec<(String, String)> {
    let mut own: Map<_, _> = file.enums.iter().map(|one| (join(&file.package, &one.name), Type::Enum)).collect();
    for (name, message) in file.all_messages() {
        own.extend(message.enums.iter().map(|one| (join(&name, &one.name), Type::Enum)));
        own.insert(name, Type::Message);
    }
    let imported: Map<_, _> = imports.flat_map(types_of).collect();
    let mut unknown = Set::default();
    let mut resolve = |scope: &str, name: &mut String, may_be_enum: bool| {
        let found = candidates(scope, name).find_map(|full| {
            let kind = *own.get(&full).or_else(|| imported.get(&*full))?;
            (may_be_enum || kind == Type::Message).then_some((full, kind))
        });
        let Some((full, kind)) = found else {
            unknown.insert((scope.to_owned(), name.clone()));
            return None;
        };
        *name = format!(".{full}");
        Some(kind)
    };
    for service in &mut file.services {
        for method in &mut service.methods {
            resolve(&file.package, &mut method.input, false);
            resolve(&file.package, &mut method.output, false);
        }
    }
    let mut in_field = |scope: &str, field: &mut Field| {
        if !field.extendee.is_empty() {
            resolve(scope, &mut field.extendee, false);
        }
        if !field.type_name.is_empty()
            && let Some(kind) = resolve(scope, &mut field.type_name, true)
            && (field.kind(), kind) != (Type::Group, Type::Message)
        {
            field.set_kind(kind);
        }
    };
    file.extensions.iter_mut().for_each(|field| in_field(&file.package, field));
    file.each_message_mut(|name, one| {
        one.fields.iter_mut().chain(&mut one.extensions).for_each(|field| in_field(name, field));
    });
    unknown.into_iter().collect()
}
