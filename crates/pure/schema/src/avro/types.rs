//! The parsed form of a schema.

use std::{
    hash::{Hash, Hasher},
    ops::Deref,
    sync::Arc,
};

use super::{Schema, logical::Logical, union::Union};
use crate::{JsonKey, Map, Set, json::Node};

/// A place in the types of a schema.
pub(super) type Id = usize;

/// Members of a JSON object that the specification does not reserve.
pub(super) type Attributes = Vec<(String, Node)>;

#[derive(Default)]
pub(super) struct Type {
    pub(super) kind: Kind,
    pub(super) logical: Option<Logical>,
    pub(super) named: Option<Box<Named>>,
    pub(super) attributes: Attributes,
    /// The definition that counts, if this is only a name or repeats a definition. It has no link itself.
    pub(super) link: Option<Link>,
}

pub(super) enum Link {
    Own(Id),
    Imported(Arc<Schema>, Id),
}

#[derive(Default)]
pub(super) enum Kind {
    #[default]
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Fixed(usize),
    Enum(Box<Enum>),
    Record(Box<Record>),
    Array(Id),
    Map(Id),
    Union(Box<Union>),
}

/// Names are full names.
pub(super) struct Named {
    pub(super) name: String,
    pub(super) aliases: Set<String>,
    pub(super) doc: Option<String>,
}

pub(super) struct Enum {
    pub(super) symbols: Set<String>,
    pub(super) default: Option<String>,
}

pub(super) struct Record {
    pub(super) fields: Map<String, Field>,
    pub(super) is_error: bool,
}

pub(super) struct Field {
    pub(super) ty: Id,
    pub(super) key: JsonKey,
    pub(super) doc: Option<String>,
    /// It need not be a value of the type.
    pub(super) default: Option<Node>,
    /// `None` is ascending.
    pub(super) order: Option<&'static str>,
    pub(super) aliases: Set<String>,
    pub(super) attributes: Attributes,
}

impl Kind {
    pub(super) fn primitive(word: &str) -> Option<Self> {
        [Self::Null, Self::Boolean, Self::Int, Self::Long, Self::Float, Self::Double, Self::Bytes, Self::String]
            .into_iter()
            .find(|kind| kind.word() == word)
    }

    pub(super) fn word(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Fixed(_) => "fixed",
            Self::Enum(_) => "enum",
            Self::Record(_) => "record",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
        }
    }

    pub(super) fn is_like(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }
}

impl Type {
    /// The full name, or else the word for its kind. No two branches of a union have the same.
    pub(super) fn name(&self) -> &str {
        self.named.as_ref().map_or(self.kind.word(), |named| &named.name)
    }

    pub(super) fn short_name(&self) -> &str {
        split(self.name()).1
    }
}

/// The namespace, which may be empty, and the rest of a full name.
pub(super) fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}

/// The full name for what is written within a namespace. A dot in front stands for no namespace.
pub(super) fn qualify(written: &str, namespace: &str) -> String {
    match written.rsplit_once('.').unwrap_or((namespace, written)) {
        ("", name) => name.to_owned(),
        (namespace, name) => format!("{namespace}.{name}"),
    }
}

/// A type, with the schema in which its parts are. It equals only itself.
#[derive(Clone, Copy)]
pub(super) struct Ty<'a> {
    pub(super) schema: &'a Schema,
    pub(super) ty: &'a Type,
}

impl<'a> Ty<'a> {
    #[inline]
    pub(super) fn kind(self) -> &'a Kind {
        &self.ty.kind
    }

    #[inline]
    pub(super) fn part(self, id: Id) -> Self {
        self.schema.get(id)
    }

    /// Those of a union. Any other type is its own only branch.
    pub(super) fn branches(self) -> impl Iterator<Item = Self> {
        let union = if let Kind::Union(union) = self.kind() { Some(union) } else { None };
        let ids = union.into_iter().flat_map(|union| union.branches.values());
        ids.map(move |id| self.part(*id)).chain(union.is_none().then_some(self))
    }
}

impl Deref for Ty<'_> {
    type Target = Type;

    fn deref(&self) -> &Type {
        self.ty
    }
}

impl PartialEq for Ty<'_> {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.ty, other.ty)
    }
}

impl Eq for Ty<'_> {}

impl Hash for Ty<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::ptr::hash(self.ty, state);
    }
}
