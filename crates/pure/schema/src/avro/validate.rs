//! The rules for new schemas, which Java's parser applies with strict names and validated defaults.

use std::collections::BTreeSet;

use super::{
    Schema,
    types::{Kind, Ty, split},
};
use crate::{
    Invalid,
    error::excerpt,
    json::{Json, Node},
};

/// A union tries each of its branches, so nested unions can take exponential time.
const STEPS_MAX: usize = 10_000_000;
/// Bounds the memory for the faults of a previous version.
const INHERITED_MAX: usize = 2000;

impl Schema {
    /// Checks what this text defines, except for the faults that `previous` also has. Its references are already
    /// registered.
    pub(crate) fn validate(&self, previous: Option<&Self>) -> Result<(), Invalid> {
        let mut inherited = None;
        self.visit_faults(|fault| {
            let inherited = inherited.get_or_insert_with(|| previous.map(Self::faults).unwrap_or_default());
            if inherited.contains(&fault.why) { Ok(()) } else { Err(fault) }
        })
    }

    /// Up to [`INHERITED_MAX`] of them.
    fn faults(&self) -> BTreeSet<String> {
        let mut faults = BTreeSet::new();
        let _: Result<(), ()> = self.visit_faults(|fault| {
            faults.insert(fault.why);
            if faults.len() < INHERITED_MAX { Ok(()) } else { Err(()) }
        });
        faults
    }

    fn visit_faults<E>(&self, mut visit: impl FnMut(Invalid) -> Result<(), E>) -> Result<(), E> {
        let mut defaults = Defaults { steps_left: STEPS_MAX };
        for ty in &self.types {
            let Some(named) = &ty.named else { continue };
            let owner = excerpt(&named.name);
            let aliases = named.aliases.iter().map(|alias| split(alias).1);
            let (namespace, name) = named.name.rsplit_once('.').map_or((None, &*named.name), |it| (Some(it.0), it.1));
            // The fault of a namespace does not name the type, so new types can join an existing namespace.
            if let Some(namespace) = namespace {
                namespace.split('.').try_for_each(|part| check_name(part, &excerpt(namespace)).or_else(&mut visit))?;
            }
            aliases.chain([name]).try_for_each(|name| check_name(name, &owner).or_else(&mut visit))?;
            match &ty.kind {
                Kind::Enum(enumeration) => {
                    enumeration.symbols.iter().try_for_each(|name| check_name(name, &owner).or_else(&mut visit))?;
                }
                Kind::Record(record) => {
                    for (name, field) in &record.fields {
                        check_name(name, &owner).or_else(&mut visit)?;
                        if let Some(default) = &field.default
                            && let Err(why) = defaults.check(self.get(field.ty), default)
                        {
                            visit(Invalid::new(format!("the default of the field {owner}.{} {why}", excerpt(name))))?;
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn check_name(name: &str, owner: &str) -> Result<(), Invalid> {
    let is_valid = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    is_valid.then_some(()).ok_or_else(|| {
        Invalid::new(format!(
            "\"{}\" in {owner} is not a valid name. Use ASCII letters, digits and _, and do not start with a digit",
            excerpt(name)
        ))
    })
}

struct Defaults {
    steps_left: usize,
}

impl Defaults {
    /// Fails with the rest of a sentence about the default.
    fn check(&mut self, ty: Ty<'_>, default: &Node) -> Result<(), String> {
        // The parser has turned the other strings that Java takes for these types into numbers.
        let is_not_finite = matches!(ty.kind(), Kind::Float | Kind::Double)
            && matches!(default.text(), Some("NaN" | "Infinity" | "+Infinity" | "-Infinity"));
        if is_not_finite || self.fits(ty, default) {
            return Ok(());
        }
        if self.steps_left == 0 {
            return Err("is too complex to validate. Simplify it".to_owned());
        }
        let types = excerpt(&ty.branches().map(|branch| branch.ty.name()).collect::<Vec<_>>().join(" or "));
        let hint = if matches!(default.value, Json::Null) { ", or put the type in a union with \"null\"" } else { "" };
        Err(format!("must be a valid {types}, but is {}. Change the default{hint}", default.described()))
    }

    fn spend(&mut self, steps: usize) -> bool {
        self.steps_left = self.steps_left.saturating_sub(steps);
        self.steps_left > 0
    }

    /// Like Java, this ignores logical types, the symbols of an enum and the size of a fixed.
    fn fits(&mut self, ty: Ty<'_>, value: &Node) -> bool {
        if !self.spend(1) {
            return false;
        }
        match (ty.kind(), &value.value) {
            (Kind::Null, Json::Null)
            | (Kind::Boolean, Json::Bool(_))
            | (Kind::Float | Kind::Double, Json::Number(_))
            | (Kind::String | Kind::Bytes | Kind::Enum(_) | Kind::Fixed(_), Json::Text(_)) => true,
            (Kind::Int, Json::Number(number)) => number.parse::<i32>().is_ok(),
            (Kind::Long, Json::Number(number)) => number.parse::<i64>().is_ok(),
            (Kind::Array(id), Json::List(items)) => items.iter().all(|item| self.fits(ty.part(*id), item)),
            (Kind::Map(id), Json::Object(members)) => members.iter().all(|(_, item)| self.fits(ty.part(*id), item)),
            (Kind::Union(_), _) => ty.branches().any(|branch| self.fits(branch, value)),
            (Kind::Record(record), Json::Object(members)) => {
                if !self.spend(record.fields.len() + members.iter().map(|(key, _)| 1 + key.len() / 16).sum::<usize>()) {
                    return false;
                }
                let mut given = members.iter().filter_map(|(key, item)| Some((record.fields.get(key)?, item)));
                // The default of an omitted field is checked with that field.
                let required = record.fields.values().filter(|field| field.default.is_none()).count();
                given.clone().filter(|(field, _)| field.default.is_none()).count() == required
                    && given.all(|(field, item)| self.fits(ty.part(field.ty), item))
            }
            _ => false,
        }
    }
}
