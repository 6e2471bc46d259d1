//! The shape of the records of a schema. A union has one only if it is a single type, or that and null.

use super::rule::{Id, ROOT, Rules, Types};
use crate::{Annotation, Field, Map, SCHEMA_DEPTH_MAX, Set, Shape, shape::FIELDS_MAX};

const WORK_MAX: usize = 1_000_000;

pub(super) fn of(rules: &Rules) -> Shape {
    Shaper { rules, outer: Vec::new(), fields_left: FIELDS_MAX, work: WORK_MAX }.shape(&[ROOT])
}

struct Shaper<'a> {
    rules: &'a Rules,
    /// The rules of the values around the current one.
    outer: Vec<Vec<Id>>,
    fields_left: usize,
    work: usize,
}

impl Shaper<'_> {
    fn types(&self, ids: &[Id]) -> Types {
        ids.iter().fold(Types::ALL, |types, id| types & self.rules[*id].possible)
    }

    fn shape(&mut self, ids: &[Id]) -> Shape {
        let types = self.types(ids).without(Types::NULL);
        let shape = match types {
            Types::NONE => return Shape::Null,
            Types::BOOLEAN => return Shape::Bool,
            Types::STRING => Shape::Text,
            Types::INTEGER => Shape::Long,
            types if Types::NUMBER.covers(types) => Shape::Double,
            Types::ARRAY | Types::OBJECT => return self.nested(ids, types).unwrap_or(Shape::Any),
            _ => return Shape::Any,
        };
        shape.annotated(self.parts(ids, types).and_then(|parts| self.annotation(&parts)))
    }

    fn annotation(&self, parts: &Set<Id>) -> Option<Annotation> {
        parts.iter().find_map(|id| self.rules[*id].annotation.as_deref().cloned())
    }

    /// The rules that apply to every value of these types.
    fn parts(&mut self, ids: &[Id], types: Types) -> Option<Set<Id>> {
        let rules = self.rules;
        let mut parts = Set::default();
        let mut left = vec![ids.to_vec()];
        while let Some(ids) = left.pop() {
            if self.work == 0 {
                return None;
            }
            for id in rules.included(&ids, &mut self.work) {
                if let (true, Some(union)) = (parts.insert(id), &rules[id].union) {
                    self.work = self.work.saturating_sub(union.branches.len());
                    let fitting = union.branches.iter().copied().filter(|id| rules[*id].possible.meets(types));
                    left.extend(Some(fitting.collect::<Vec<_>>()).filter(|fitting| fitting.len() == 1));
                }
            }
        }
        Some(parts)
    }

    fn nested(&mut self, ids: &[Id], types: Types) -> Option<Shape> {
        let (rules, parts) = (self.rules, self.parts(ids, types)?);
        let annotation = self.annotation(&parts);
        let parts = parts.into_iter().filter(|id| rules[*id].union.is_none() && !rules[*id].only_includes());
        let parts = parts.collect::<Vec<_>>();
        if self.outer.len() == SCHEMA_DEPTH_MAX || self.outer.contains(&parts) {
            return None;
        }
        self.outer.push(parts.clone());
        let shape = if types == Types::ARRAY { Some(self.list(&parts)) } else { self.record(&parts) };
        self.outer.pop();
        Some(shape?.annotated(annotation))
    }

    fn list(&mut self, parts: &[Id]) -> Shape {
        let arrays = parts.iter().filter_map(|id| self.rules[*id].array.as_ref());
        let items = arrays.filter(|array| array.prefix.is_empty()).filter_map(|array| array.rest).collect::<Vec<_>>();
        Shape::List(Box::new(self.shape(&items)))
    }

    fn record(&mut self, parts: &[Id]) -> Option<Shape> {
        let rules = self.rules;
        let objects = || parts.iter().filter_map(|id| rules[*id].object.as_ref());
        let size = objects().map(|object| object.properties.len() + object.required.len()).sum();
        self.work = self.work.saturating_sub(size);
        let mut properties = Map::<&str, Vec<Id>>::default();
        for (name, id) in objects().flat_map(|object| &object.properties) {
            properties.entry(name).or_default().push(*id);
        }
        self.fields_left = self.fields_left.checked_sub(properties.len()).filter(|_| !properties.is_empty())?;
        let required = objects().flat_map(|object| &object.required).map(String::as_str).collect::<Set<_>>();
        let field = |(name, ids): (&str, Vec<Id>)| {
            let is_optional = !required.contains(name) || self.types(&ids).meets(Types::NULL);
            Field::new(name, self.shape(&ids), is_optional)
        };
        Some(Shape::Record(properties.into_iter().map(field).collect()))
    }
}
