//! When plain JSON wraps the value of a union, as `{"full name of the branch": value}`.
//!
//! A value is bare if its sort of JSON tells the branch: `["null","string","long"]` needs no wrapper, while
//! `["int","long"]` and two records do. An object that looks like a wrapper is wrapped too, unless the only
//! other branch is null.

use super::{
    Schema,
    logical::Logical,
    types::{Id, Kind, Type},
};
use crate::{Map, Scalar, json::Json};

/// The sorts of values that JSON has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sort {
    Null,
    Bool,
    Number,
    Text,
    List,
    Object,
}

impl Sort {
    const ALL: [Self; 6] = [Self::Null, Self::Bool, Self::Number, Self::Text, Self::List, Self::Object];

    pub(super) fn of_json(value: &Json) -> Self {
        match value {
            Json::Null => Self::Null,
            Json::Bool(_) => Self::Bool,
            Json::Number(_) => Self::Number,
            Json::Text(_) => Self::Text,
            Json::List(_) => Self::List,
            Json::Object(_) => Self::Object,
        }
    }

    #[inline]
    pub(super) fn of_scalar(value: &Scalar<'_>) -> Self {
        match value {
            Scalar::Null => Self::Null,
            Scalar::Bool(_) => Self::Bool,
            _ if value.is_quoted() => Self::Text,
            _ => Self::Number,
        }
    }

    /// What the values of a branch usually are.
    pub(super) fn usual(ty: &Type) -> Self {
        match (&ty.kind, ty.logical) {
            (_, Some(logical)) if logical.is_decimal() => Self::Number,
            (_, Some(_)) | (Kind::Bytes | Kind::String | Kind::Fixed(_) | Kind::Enum(_), _) => Self::Text,
            (Kind::Null, _) => Self::Null,
            (Kind::Boolean, _) => Self::Bool,
            (Kind::Int | Kind::Long | Kind::Float | Kind::Double, _) => Self::Number,
            (Kind::Array(_), _) => Self::List,
            (Kind::Record(_) | Kind::Map(_) | Kind::Union(_), _) => Self::Object,
        }
    }

    /// What the others are: `"NaN"`, and those outside the range of a logical type.
    fn rare(ty: &Type) -> Option<Self> {
        match (&ty.kind, ty.logical) {
            (Kind::Float | Kind::Double, _) | (_, Some(Logical::Decimal { .. } | Logical::BigDecimal)) => {
                Some(Self::Text)
            }
            (_, Some(Logical::Time { .. })) => Some(Self::Number),
            _ => None,
        }
    }

    /// Whether the encoder has any use for this sort.
    pub(super) fn may_be(self, ty: &Type) -> bool {
        let is_stored = self == Self::Number && matches!(ty.kind, Kind::Int | Kind::Long);
        self == Self::usual(ty) || Some(self) == Self::rare(ty) || is_stored
    }
}

#[derive(Default)]
pub(super) struct Union {
    /// By [`Type::name`].
    pub(super) branches: Map<String, Id>,
    /// The named branches, by their short name and by each alias.
    pub(super) namesakes: Map<String, Vec<Id>>,
    /// For each sort, the index of the branch that a bare value has.
    owners: [Option<usize>; 6],
    /// Whether it has several branches besides null. If not, no value is ever wrapped, so its shape is certain.
    pub(super) wraps: bool,
}

impl Union {
    pub(super) fn new(schema: &Schema, branches: Map<String, Id>) -> Self {
        let types = || branches.values().map(|id| schema.get(*id).ty).enumerate();
        let owners = Sort::ALL.map(|sort| {
            let with = |sort_of: fn(&Type) -> Option<Sort>| types().filter(move |(_, ty)| sort_of(ty) == Some(sort));
            let is_usual = types().any(|(_, ty)| Sort::usual(ty) == sort);
            let mut claims = if is_usual { with(|ty| Some(Sort::usual(ty))) } else { with(Sort::rare) };
            claims.next().filter(|_| claims.next().is_none()).map(|(index, _)| index)
        });
        let wraps = types().filter(|(_, ty)| !matches!(ty.kind, Kind::Null)).count() > 1;
        let mut namesakes = Map::<_, Vec<_>>::default();
        for (index, ty) in types() {
            let Some(named) = &ty.named else { continue };
            for name in named.aliases.iter().map(String::as_str).chain([ty.short_name()]) {
                namesakes.entry(name.to_owned()).or_default().push(branches[index]);
            }
        }
        Self { branches, namesakes, owners, wraps }
    }

    #[inline]
    pub(super) fn owner(&self, sort: Sort) -> Option<usize> {
        self.owners[sort as usize]
    }
}
