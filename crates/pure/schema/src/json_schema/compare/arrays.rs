//! Compares arrays. The items after a tuple have a content model, like the unnamed properties of an object.

use super::{
    objects::Model,
    plan::{Finding, Planner, Side, Step},
};
use crate::{
    decimal::Decimal,
    json_schema::rule::{Array, Id, Types},
};

impl<'a> Side<'a> {
    fn arrays(self) -> impl Iterator<Item = &'a Array> {
        self.each().filter_map(|rule| rule.array.as_deref())
    }

    fn tuple_length(self) -> usize {
        self.arrays().map(|array| array.prefix.len()).max().unwrap_or(0)
    }

    fn item(self, index: usize) -> Vec<Id> {
        self.arrays().filter_map(|array| array.prefix.get(index).copied().or(array.rest)).collect()
    }
}

impl Planner<'_, '_> {
    pub(super) fn compare_arrays(&mut self) {
        let (written, read) = (self.writer.tuple_length(), self.reader.tuple_length());
        let (length, limit) = (written.max(read), self.writer.limit(Types::ARRAY, true));
        for index in 0..=length {
            let count = Decimal::parse(&(index + 1).to_string());
            let is_beyond = limit.zip(count).is_some_and(|(limit, count)| !limit.allows(&count));
            if is_beyond || !self.spend(self.writer.ids.len() + self.reader.ids.len()) {
                break;
            }
            let goal = self.inner(&self.writer.item(index), &self.reader.item(index));
            let [writes, reads] = [self.writer.with(&goal.writer), self.reader.with(&goal.reader)].map(Model::of);
            let segment = if index == length { "[]".to_owned() } else { format!("[{index}]") };
            let (bad, good) = match (index < written, index < read, writes, reads) {
                (false, true, Model::Open, _) => {
                    ("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", "ITEM_WITH_EMPTY_SCHEMA_ADDED_TO_OPEN_CONTENT_MODEL")
                }
                (false, true, Model::Closed, _) => ("", "ITEM_ADDED_TO_CLOSED_CONTENT_MODEL"),
                (false, true, Model::Partial, _) => (
                    "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                    "ITEM_ADDED_IS_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                ),
                (true, false, _, Model::Open) => ("", "ITEM_REMOVED_FROM_OPEN_CONTENT_MODEL"),
                (true, false, _, Model::Closed) => {
                    ("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", "ITEM_WITH_FALSE_REMOVED_FROM_CLOSED_CONTENT_MODEL")
                }
                (true, false, _, Model::Partial) => (
                    "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                    "ITEM_REMOVED_IS_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                ),
                (false, false, ..) if (writes == Model::Closed) != (reads == Model::Closed) => {
                    let is_readers = reads == Model::Closed;
                    let kind = if is_readers { "ADDITIONAL_ITEMS_REMOVED" } else { "ADDITIONAL_ITEMS_ADDED" };
                    self.one_sided(is_readers, kind, "a rule against additional items");
                    continue;
                }
                _ => {
                    self.steps.push(Step::Into(goal, segment));
                    continue;
                }
            };
            let is_new = (index < read) == self.either(true, false);
            let (what, helps) = if is_new { ("is new", "Leave it out") } else { ("was removed", "Keep it") };
            self.steps.push(Step::Judge(goal, Finding::breaking(bad, what, helps).of(&segment), Some(good)));
        }
        self.compare_contains();
    }

    fn compare_contains(&mut self) {
        let pairs =
            self.counterparts(|_, rule| rule.array.as_ref()?.contains.map(|contains| (contains.rule, contains)));
        let is_written = self.writer.arrays().any(|array| array.contains.is_some());
        if is_written && pairs.is_empty() {
            self.one_sided(false, "CONTAINS_REMOVED", "\"contains\"");
        }
        for (written, read) in pairs {
            if !is_written {
                self.one_sided(true, "CONTAINS_ADDED", "\"contains\"");
            } else if written.is_none_or(|written| written.min < read.min || written.max > read.max) {
                self.found(Finding::breaking("CONTAINS_CHANGED", "has a different \"contains\"", "Leave it as it was"));
            }
        }
    }
}
