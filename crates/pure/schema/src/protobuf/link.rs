//! Finds the files that a file imports, resolves its names and options, and lets prost-reflect check it.
//!
//! The linker gets only what this one file needs. With all that it imports indirectly, each file of a chain would link
//! the whole chain again.

use std::sync::Arc;

use budget::{Exceeded, Lease};
use prost::Message as _;
use prost_reflect::{DescriptorPool, Value};

use super::{
    Schema, builtin,
    descriptor::{Enum, Field, File, Type, camel_case, join},
    footprint,
    names::{self, candidates},
    options,
    source::{self, Source, shortened},
};
use crate::{Invalid, Map, Set, error::excerpt};

/// The name of the file in a serialized descriptor. Clients replace it.
const FILE_NAME: &str = "default";

/// The number of the imports in `FileDescriptorProto`.
const IMPORTS: i32 = 3;

/// `EnumOptions` with `allow_alias = true`.
const ALLOW_ALIAS: [u8; 2] = [0x10, 1];

#[derive(Default)]
pub(super) struct Imports {
    /// The files whose types it may use: those that it imports, and those that they pass on.
    pub(super) visible: Map<Arc<str>, Arc<Schema>>,
    /// Which of them it passes on, by `import public`.
    public: Set<usize>,
}

impl Imports {
    /// Skips imports without a reference. A file that uses only their options does not need them.
    pub(super) fn new(file: &File, references: &[(&str, &Arc<Schema>)]) -> Self {
        let given: Map<_, _> = references.iter().copied().collect();
        let public: Set<_> = file.public_imports.iter().map(|index| *index as usize).collect();
        let (mut imports, mut indirect) = (Self::default(), None);
        for (index, name) in file.imports.iter().enumerate() {
            let found =
                given.get(&**name).copied().cloned().or_else(|| builtin::get(name)).or_else(|| {
                    indirect.get_or_insert_with(|| with_imports(given.clone())).get(&**name).copied().cloned()
                });
            // The linker reads options by the messages of this file, and panics if they are not what it expects.
            let found =
                found.and_then(
                    |found| if defines_options(&found) { builtin::get(builtin::DESCRIPTOR) } else { Some(found) },
                );
            let Some(found) = found else { continue };
            let mut added = vec![imports.visible.insert_full(name.as_str().into(), found.clone()).0];
            for (name, passed) in found.imports.public.iter().filter_map(|at| found.imports.visible.get_index(*at)) {
                let entry = imports.visible.entry(name.clone());
                added.push(entry.index());
                entry.or_insert_with(|| passed.clone());
            }
            if public.contains(&index) {
                imports.public.extend(added);
            }
        }
        imports
    }

    fn files(&self) -> impl Iterator<Item = &Schema> {
        self.visible.values().map(Arc::as_ref)
    }

    fn iter(&self) -> impl Iterator<Item = (&str, &Arc<Schema>)> {
        self.visible.iter().map(|(name, file)| (&**name, file))
    }
}

/// Adds all that the files import, directly or not. Of two with the same name, the nearer one counts.
fn with_imports<'a>(mut files: Map<&'a str, &'a Arc<Schema>>) -> Map<&'a str, &'a Arc<Schema>> {
    let mut next = 0;
    while let Some((_, &file)) = files.get_index(next) {
        file.imports.iter().for_each(|(name, imported)| _ = files.entry(name).or_insert(imported));
        next += 1;
    }
    files
}

fn is_options(full_name: &str) -> bool {
    full_name.starts_with("google.protobuf.") && full_name.ends_with("Options")
}

fn defines_options(file: &Schema) -> bool {
    file.types.messages.keys().any(|name| is_options(name))
}

/// A file with full names, and with options in their binary form.
pub(super) struct Linked {
    pub(super) file: File,
    pub(super) imports: Imports,
    /// Knows the options.
    pub(super) pool: DescriptorPool,
    /// The full names of the entries that its text declares as messages, and in front of another message. Java's
    /// serializer sends such texts. As a `map`, they would no longer count for it in the index of that message.
    pub(super) explicit_entries: Set<String>,
    /// Why protoc rejects the file, although its records can be decoded.
    pub(super) conflict: Option<Invalid>,
    _lease: Lease,
}

impl Linked {
    pub(super) fn new(source: Source<'_>, references: &[(&str, &Arc<Schema>)]) -> Result<Self, Invalid> {
        let Source { mut file, places, mut lease } = source;
        lease.grow(2 * footprint::of_descriptor(&file.encode_to_vec()) + footprint::of_names(&file))?;
        // A client may register its own `descriptor.proto`. See `Imports::new` for why it cannot have options.
        if file.all_messages().any(|(name, _)| is_options(&name)) {
            file.each_options_mut(|_, _, options| *options = None);
        }
        let (imports, is_resolved) = resolve_types(&mut file, references, &mut lease)?;
        if !is_resolved && let Some(index) = file.imports.iter().position(|name| !imports.visible.contains_key(&**name))
        {
            let why = format!("the import {} has no reference", excerpt(&file.imports[index]));
            return Err(places.invalid(&[IMPORTS, index as i32], why));
        }
        lease.grow(footprint::of_conflicts(&file) + footprint::of_extension_conflicts(&file, &file))?;
        let hidden: Set<_> = file.all_messages().filter(|(_, one)| one.is_entry()).map(|(name, _)| name).collect();
        // The linker needs the standard options. Custom ones need the linker, because this file may declare them.
        let standard = DescriptorPool::global();
        file.each_options_mut(|scope, of, bytes| options::resolve(&standard, scope, of, bytes));
        // Only now is `option map_entry = true` in a text known as such.
        source::check(&file)?;

        let mut pool = pool_for(&file, &imports, &mut lease)?;
        let mut link = |file: File| {
            // No import has an empty name.
            pool.decode_file_descriptor_proto(&*for_linker(file, "", imports.visible.keys().map(|name| &**name)))
                .map_err(|error| places.invalid(error.path().unwrap_or_default(), shortened(&error)))
        };
        let conflict = link(file.clone()).err();
        if conflict.is_some() {
            link(without_conflicts(file.clone()))?;
        }
        let mut tidied = Ok(());
        file.each_options_mut(|scope, of, bytes| {
            options::resolve(&pool, scope, of, bytes);
            if tidied.is_ok() {
                tidied = options::tidy(&pool, of, bytes);
            }
        });
        tidied?;
        tidy_fields(&mut file, &pool);
        file.name = FILE_NAME.to_owned();
        let explicit_entries = entries_before_messages(&file).filter(|name| !hidden.contains(name)).collect();
        Ok(Self { file, imports, pool, explicit_entries, conflict, _lease: lease })
    }

    /// Removes what only the text has, because clients could not load it: unresolved options and imports.
    pub(super) fn prepare_for_clients(&mut self) {
        self.file.each_options_mut(|_, _, bytes| options::remove_unresolved(bytes));
        self.file.retain_imports(|name| self.imports.visible.contains_key(name));
    }
}

/// Gives types their full names, and returns whether all were found.
///
/// Confluent's registry also finds built-in types, its own options and the types of indirect references without an
/// import. Clients need that import, so this adds it.
fn resolve_types(
    file: &mut File,
    references: &[(&str, &Arc<Schema>)],
    lease: &mut Lease,
) -> Result<(Imports, bool), Invalid> {
    let imports = Imports::new(file, references);
    reserve_types(imports.files(), lease)?;
    let unknown = names::qualify(file, imports.files());
    let mut added = Set::default();
    if !unknown.is_empty() {
        let reachable = with_imports(references.iter().copied().filter(|(name, _)| !name.is_empty()).collect());
        let reachable = reachable.into_iter().map(|(name, file)| (name.to_owned(), Arc::clone(file)));
        let built_in = builtin::names().filter_map(|name| builtin::get(&name).map(|file| (name, file)));
        let files: Vec<_> = reachable.chain(built_in).collect();
        reserve_types(files.iter().map(|(_, file)| &**file), lease)?;
        let mut sources = Map::default();
        for (name, file) in &files {
            names::types_of(file).for_each(|(full, _)| _ = sources.entry(full).or_insert(name));
        }
        let source = |(scope, name): &(String, String)| candidates(scope, name).find_map(|full| sources.get(&*full));
        added.extend(unknown.iter().filter_map(source).map(|name| (*name).clone()));
    }
    if needs_meta(file, &imports) {
        added.insert(builtin::META.to_owned());
    }
    if added.is_empty() {
        return Ok((imports, unknown.is_empty()));
    }
    file.imports.extend(added);
    let imports = Imports::new(file, references);
    let is_resolved = names::qualify(file, imports.files()).is_empty();
    Ok((imports, is_resolved))
}

/// For a table of their types. This also bounds the work if one large file is imported under thousands of names.
fn reserve_types<'a>(mut files: impl Iterator<Item = &'a Schema>, lease: &mut Lease) -> Result<(), Exceeded> {
    files.try_for_each(|file| lease.grow(names::types_of(file).map(|(name, _)| 128 + name.len()).sum()))
}

/// Whether a file uses Confluent's options, and neither imports nor declares them.
fn needs_meta(file: &mut File, imports: &Imports) -> bool {
    let is_meta = |full: String| {
        let target = full.strip_prefix("confluent.").and_then(|name| name.strip_suffix("_meta"));
        matches!(target, Some("file" | "message" | "field" | "enum" | "enum_value"))
    };
    let mut is_used = false;
    file.each_options_mut(|scope, _, bytes| {
        let mut extensions = options::unresolved(bytes).filter_map(|(name, _)| name.strip_prefix('(')?.split_once(')'));
        is_used |= extensions.any(|(name, _)| name.ends_with("_meta") && candidates(scope, name).any(is_meta));
    });
    is_used
        && !imports.visible.contains_key(builtin::META)
        && !imports.files().any(|imported| imported.types.messages.contains_key("confluent.Meta"))
        && !file.all_messages().any(|(name, _)| name == "confluent.Meta")
}

/// Hides from the linker what only protoc objects to: reserved numbers in use, enum values with the same number or with
/// the name of a value in a sibling enum, and a proto3 enum that does not start with zero.
fn without_conflicts(mut file: File) -> File {
    let in_scope = |enums: &mut [Enum], extensions: &mut [Field], fields: &mut [Field]| {
        let mut earlier = Set::default();
        for (index, one) in enums.iter_mut().enumerate() {
            (one.options, one.reserved_ranges) = (Some(ALLOW_ALIAS.to_vec()), Vec::new());
            for value in &mut one.values {
                if earlier.contains(&value.name) {
                    value.name = format!("{}__{index}", value.name);
                }
            }
            earlier.extend(one.values.iter().map(|value| value.name.clone()));
        }
        // The default may be a renamed value.
        let of_enums = extensions.iter_mut().chain(fields).filter(|field| field.kind() == Type::Enum);
        of_enums.for_each(|field| field.default_value = None);
    };
    file.syntax.clear();
    in_scope(&mut file.enums, &mut file.extensions, &mut []);
    file.each_message_mut(|_, message| {
        message.reserved_ranges.clear();
        in_scope(&mut message.enums, &mut message.extensions, &mut message.fields);
    });
    file
}

/// The full names of the entries on which the index of another message depends.
fn entries_before_messages(file: &File) -> impl Iterator<Item = String> {
    let nested = file.all_messages().map(|(name, one)| (name, &one.messages));
    [(file.package.clone(), &file.messages)].into_iter().chain(nested).flat_map(|(scope, messages)| {
        let before = messages.iter().rev().skip_while(|one| one.is_entry());
        before.filter(|one| one.is_entry()).map(move |one| join(&scope, &one.name))
    })
}

/// Encodes a file with another name and other imports, none of them public.
///
/// The linker refuses fields with the same name in JSON, and in proto3 also `id` beside `ID`. protoc takes both, so
/// they are hidden from it.
fn for_linker<'a>(mut file: File, name: &str, imports: impl Iterator<Item = &'a str>) -> Vec<u8> {
    file.each_options_mut(|_, _, bytes| options::remove_unresolved(bytes));
    let mut has_twins = false;
    file.each_message_mut(|_, message| {
        let names = message.fields.iter().map(|field| field.name.replace('_', "").to_ascii_lowercase());
        has_twins |= names.collect::<Set<_>>().len() < message.fields.len();
        message.fields.iter_mut().for_each(|field| field.json_name = Some(field.name.clone()));
    });
    if has_twins {
        file.syntax.clear();
    }
    let (name, imports) = (name.to_owned(), imports.map(str::to_owned).collect());
    File { name, imports, public_imports: Vec::new(), weak_imports: Vec::new(), ..file }.encode_to_vec()
}

/// The imports of a file. The value of a custom option can have any type that the option's file reaches, so these files
/// are complete. Of all others, the names of the types are enough.
fn pool_for(importer: &File, imports: &Imports, lease: &mut Lease) -> Result<DescriptorPool, Invalid> {
    let extends = !importer.extensions.is_empty() || importer.all_messages().any(|(_, one)| !one.extensions.is_empty());
    let has_options = |(_, one): &(&str, &Arc<Schema>)| extends || one.types.has_extensions || defines_options(one);
    let complete = with_imports(imports.iter().filter(has_options).collect());
    let mut files = complete.clone();
    files.extend(imports.iter());
    let mut set = Vec::new();
    for (name, imported) in files {
        let mut file = File::decode(&*imported.descriptor).map_err(|error| Invalid::new(shortened(&error)))?;
        let is_complete = complete.get(name).is_some_and(|other| Arc::ptr_eq(other, imported));
        if !is_complete {
            file.services.clear();
            file.extensions.clear();
            file.each_message_mut(|_, message| {
                (message.fields, message.extensions, message.oneofs, message.options) = Default::default();
            });
        }
        if imported.conflict.is_some() {
            file = without_conflicts(file);
        }
        lease.grow(footprint::of_names(&file) + footprint::of_extension_conflicts(importer, &file))?;
        let bytes = for_linker(file, name, imported.imports.iter().map(|(name, _)| name).filter(|_| is_complete));
        lease.grow(footprint::of_descriptor(&bytes))?;
        prost::encoding::bytes::encode(1, &bytes, &mut set);
    }
    DescriptorPool::decode(&*set).map_err(|error| Invalid::new(format!("its imports conflict: {}", shortened(&error))))
}

/// Adds the JSON names, as protoc does, and spells defaults in one way, because protoc and protox differ in that.
fn tidy_fields(file: &mut File, pool: &DescriptorPool) {
    let tidy = |scope: &str, field: &mut Field| {
        field.json_name.get_or_insert_with(|| camel_case(&field.name, false));
        let Some(written) = &field.default_value else { return };
        field.default_value = match (field.kind(), written.parse::<f64>()) {
            (Type::Double, Ok(number)) => Some(options::float(number)),
            (Type::Float, Ok(number)) => Some(options::float(number as f32)),
            (Type::Bytes, _) => {
                let own = pool.get_message_by_name(scope).and_then(|message| message.get_field_by_name(&field.name));
                let extension = || pool.get_extension_by_name(&join(scope, &field.name)).map(|one| one.default_value());
                let value = own.map(|field| field.default_value()).or_else(extension);
                value.as_ref().and_then(Value::as_bytes).map(|bytes| options::escaped(bytes))
            }
            _ => return,
        };
    };
    file.extensions.iter_mut().for_each(|field| tidy(&file.package, field));
    file.each_message_mut(|name, one| {
        one.fields.iter_mut().chain(&mut one.extensions).for_each(|field| tidy(name, field))
    });
}
