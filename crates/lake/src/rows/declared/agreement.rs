//! A stored row does not tell which version of the subject it was written with. So a logical type can only be applied
//! to stored rows if all versions that have the field agree on it.

use std::collections::BTreeMap;

use super::{Plan, logical::Logical};

/// What the versions declare for one field.
#[derive(Default)]
struct Declarations {
    /// `None` stands for any type that is not logical.
    types: Vec<Option<Logical>>,
    /// Those that earlier releases have stored in their encoded form.
    encoded: Vec<Logical>,
}

/// By the latest names of a field and of those around it.
#[derive(Default)]
pub(super) struct Agreement(BTreeMap<Vec<String>, Declarations>);

impl Agreement {
    pub(super) fn of<'a>(versions: impl Iterator<Item = &'a Plan>) -> Self {
        let mut agreement = Self::default();
        versions.for_each(|plan| agreement.add(plan, &mut Vec::new()));
        agreement
    }

    fn add(&mut self, plan: &Plan, path: &mut Vec<String>) {
        let logical = match plan {
            Plan::List(inner) | Plan::Map(inner) => return self.add(inner, path),
            Plan::Record(record) | Plan::Tuple(record) => {
                for field in record.fields.values().filter(|field| !field.is_later) {
                    path.push(field.column.clone());
                    self.add(&field.plan, path);
                    path.pop();
                }
                None
            }
            // The precision does not change what a value means.
            Plan::Logical { logical: Logical::Decimal { scale, .. }, .. } => {
                Some(Logical::Decimal { precision: None, scale: *scale })
            }
            Plan::Logical { logical, .. } => Some(logical.clone()),
            Plan::Plain(_) => None,
        };
        let declarations = self.0.entry(path.clone()).or_default();
        if let Plan::Logical { is_native: false, .. } = plan {
            declarations.encoded.extend(logical.clone());
        }
        declarations.types.push(logical);
    }

    pub(super) fn holds(&self, path: &[String]) -> bool {
        self.0.get(path).is_some_and(|declarations| are_equal(&declarations.types))
    }

    /// A field that was stored in two encodings, such as milliseconds and microseconds.
    pub(super) fn ambiguous_field(&self) -> Option<String> {
        let (path, _) = self.0.iter().find(|(_, declarations)| !are_equal(&declarations.encoded))?;
        Some(if path.is_empty() { "value".to_owned() } else { path.join(".") })
    }
}

fn are_equal<T: PartialEq>(items: &[T]) -> bool {
    items.iter().all(|item| *item == items[0])
}

/// Removes the conversions of the other logical types from a plan.
pub(super) fn retain_logical(plan: &mut Plan, path: &mut Vec<String>, is_kept: &dyn Fn(&[String]) -> bool) {
    match plan {
        Plan::List(inner) | Plan::Map(inner) => retain_logical(inner, path, is_kept),
        Plan::Record(record) | Plan::Tuple(record) => {
            for field in record.fields.values_mut() {
                path.push(field.column.clone());
                retain_logical(&mut field.plan, path, is_kept);
                path.pop();
            }
        }
        Plan::Logical { logical, .. } if !is_kept(path) => *plan = Plan::Plain(logical.column_type()),
        Plan::Logical { .. } | Plan::Plain(_) => {}
    }
}
