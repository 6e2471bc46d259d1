//! Compares objects. Their content model is open, closed or partially open, by what they say about unnamed properties.

use super::plan::{Finding, Goal, Planner, Side, Step};
use crate::{
    Map, Set,
    error::excerpt,
    json_schema::{
        pattern::Pattern,
        rule::{Id, Object, Types},
    },
};

const OPEN_HELPS: &str = "Old records may have a property of this name with any value, because the object is open. \
    Close objects with \"additionalProperties\":false from their first version on, or set the config \
    compatibilityPolicy=LENIENT";

const OPEN_HELPS_FORWARD: &str = "New records may have a property of this name with any value, because the object is \
    open. Keep it, close the object with \"additionalProperties\":false, or set the config compatibilityPolicy=LENIENT";

/// What all rules of a side say about an object.
#[derive(Default)]
struct Merged<'a> {
    named: Map<&'a str, Vec<Id>>,
    /// Those with patterns or `additionalProperties`.
    wide: Vec<&'a Object>,
    patterns: Set<&'a str>,
    required: Set<&'a str>,
    dependent_names: Set<(&'a str, &'a str)>,
    dependent_rules: Map<&'a str, Vec<Id>>,
    names: Vec<Id>,
}

impl<'a> Merged<'a> {
    fn of(side: Side<'a>) -> Self {
        let mut merged = Self::default();
        for object in side.each().filter_map(|rule| rule.object.as_deref()) {
            object.properties.iter().for_each(|(name, id)| merged.named.entry(name).or_default().push(*id));
            for (name, id) in &object.dependent_rules {
                merged.dependent_rules.entry(name).or_default().push(*id);
            }
            for (name, others) in &object.dependent_names {
                merged.dependent_names.extend(others.iter().map(|other| (&**name, &**other)));
            }
            merged.wide.extend((object.additional.is_some() || !object.patterns.is_empty()).then_some(object));
            merged.patterns.extend(object.patterns.iter().map(|(pattern, _)| &*pattern.source));
            merged.required.extend(object.required.iter().map(String::as_str));
            merged.names.extend(object.names);
        }
        merged
    }

    fn size(&self) -> usize {
        let dependencies = self.dependent_names.len() + self.dependent_rules.len();
        self.named.len() + self.patterns.len() + self.required.len() + dependencies
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Model {
    Open,
    Partial,
    Closed,
}

impl Model {
    /// By the rules for a property or an item that has none of its own. They must be flattened.
    pub(super) fn of(side: Side<'_>) -> Self {
        match side.types() {
            Types::NONE => Self::Closed,
            _ if side.ids.is_empty() => Self::Open,
            _ => Self::Partial,
        }
    }
}

impl Planner<'_, '_> {
    pub(super) fn compare_objects(&mut self) {
        let (written, read) = (Merged::of(self.writer), Merged::of(self.reader));
        self.spend(written.size() + read.size());
        for name in read.named.keys().chain(written.named.keys().filter(|name| !read.named.contains_key(*name))) {
            if self.spend(1 + written.wide.len() + read.wide.len()) {
                self.compare_property(name, &written, &read);
            }
        }
        self.compare_required(&written, &read);
        self.compare_unnamed(&written, &read);
        self.compare_dependencies(&written, &read);
        if !written.names.is_empty() || !read.names.is_empty() {
            let goal = Goal { types: Types::STRING, ..self.case(&written.names, &read.names) };
            self.steps.push(Step::Into(goal, "(names)".to_owned()));
        }
    }

    /// The rules for a property. Where a pattern cannot be run, the writer promises less and the reader demands more.
    /// `writer` is given for the reader, because a pattern that both have is compared by itself.
    fn property(&mut self, name: &str, of: &Merged<'_>, writer: Option<&Merged<'_>>) -> Vec<Id> {
        let mut ids = of.named.get(name).cloned().unwrap_or_default();
        for object in &of.wide {
            let mut is_additional = !object.properties.contains_key(name);
            for (pattern, id) in &object.patterns {
                let (applies, covers) = match (pattern.finds(name, &mut self.context.work).ok(), writer) {
                    (Some(found), _) => (found, found),
                    (None, Some(writer)) => (!writer.patterns.contains(&*pattern.source), false),
                    (None, None) => (false, true),
                };
                ids.extend(applies.then_some(*id));
                is_additional &= !covers;
            }
            ids.extend(object.additional.filter(|_| is_additional));
        }
        ids
    }

    fn compare_property(&mut self, name: &str, written: &Merged<'_>, read: &Merged<'_>) {
        let (writer, reader) = (self.property(name, written, None), self.property(name, read, Some(written)));
        let goal = self.inner(&writer, &reader);
        let [writes, reads] = [self.writer.with(&goal.writer), self.reader.with(&goal.reader)].map(Model::of);
        let is_readers = match (written.named.contains_key(name), read.named.contains_key(name)) {
            (true, true) => return self.steps.push(Step::Into(goal, excerpt(name))),
            (_, is_readers) => is_readers,
        };
        let what = if is_readers == self.either(true, false) { "is new" } else { "was removed" };
        let (bad, good) = match (is_readers, writes, reads) {
            (true, Model::Open, Model::Open) => ("", "PROPERTY_WITH_EMPTY_SCHEMA_ADDED_TO_OPEN_CONTENT_MODEL"),
            (true, Model::Open, _) => ("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"),
            (true, Model::Closed, _) => ("", "OPTIONAL_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL"),
            (true, Model::Partial, _) => (
                "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                "PROPERTY_ADDED_IS_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
            ),
            (false, _, Model::Open) => ("", "PROPERTY_REMOVED_FROM_OPEN_CONTENT_MODEL"),
            (false, _, Model::Closed) => {
                ("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", "PROPERTY_WITH_FALSE_REMOVED_FROM_CLOSED_CONTENT_MODEL")
            }
            (false, _, Model::Partial) => (
                "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                "PROPERTY_REMOVED_IS_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
            ),
        };
        let is_unwritten =
            is_readers && writes == Model::Open && self.is_lenient() && !written.required.contains(name) && {
                let mut patterns = written.wide.iter().flat_map(|object| &object.patterns);
                patterns.all(|(pattern, _)| pattern.finds(name, &mut self.context.work) == Ok(false))
            };
        if !is_readers && reads == Model::Closed && writes != Model::Closed && self.is_lenient() {
            return self.found(Finding::harmless(bad, what).of(name));
        }
        if bad.is_empty() || is_unwritten {
            return self.found(Finding::harmless(good, what).of(name));
        }
        let helps = match (is_readers, writes, reads) {
            (true, Model::Open, _) => self.either(OPEN_HELPS, OPEN_HELPS_FORWARD),
            (true, ..) => self.either("Accept everything that the old schema allowed under this name", "Keep it"),
            (false, _, Model::Closed) => self.either(
                "Keep it: old records may have it, and the object is closed",
                "Leave it out: the old schema closes the object, so its readers reject it",
            ),
            (false, ..) => self.either("Keep it", "Allow only what the old schema allowed under this name"),
        };
        self.steps.push(Step::Judge(goal, Finding::breaking(bad, what, helps).of(name), Some(good)));
    }

    fn compare_required(&mut self, written: &Merged<'_>, read: &Merged<'_>) {
        let (gained, lost) = self.by_age("is now required", "is no longer required");
        for name in read.required.difference(&written.required) {
            let has_default =
                read.named.get(name).into_iter().flatten().any(|id| self.reader.rules.list[*id].has_default);
            let is_added = read.named.contains_key(name) && !written.named.contains_key(name);
            let (bad, good) = if is_added && !written.wide.is_empty() {
                (
                    "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
                    "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_UNOPEN_CONTENT_MODEL",
                )
            } else {
                ("REQUIRED_ATTRIBUTE_ADDED", "REQUIRED_ATTRIBUTE_WITH_DEFAULT_ADDED")
            };
            let helps = self.either("Leave it optional, or give it a default", "Keep it required");
            let is_excused = has_default && self.is_forgiving();
            let finding =
                if is_excused { Finding::harmless(good, gained) } else { Finding::breaking(bad, gained, helps) };
            self.found(finding.of(name));
        }
        for name in written.required.difference(&read.required) {
            self.found(Finding::harmless("REQUIRED_ATTRIBUTE_REMOVED", lost).of(name));
        }
    }

    /// The cases of a property that neither side names, and to which the reader applies `pattern`, or else the
    /// `additionalProperties` of `object`. Each case has rules that the writer promises.
    fn cases(&mut self, written: &Merged<'_>, object: &Object, pattern: Option<&Pattern>) -> Vec<Vec<Id>> {
        let (mut sure, mut unsure) = (Vec::new(), None);
        let excluded = object.patterns.iter().map(|(pattern, _)| &*pattern.source).collect::<Set<_>>();
        self.spend(excluded.len() + written.wide.len() + written.patterns.len());
        let patterns = written.wide.iter().flat_map(|object| &object.patterns);
        let same = patterns.filter(|(other, _)| pattern == Some(other)).map(|(_, id)| *id).collect::<Vec<_>>();
        if !same.is_empty() {
            return vec![same];
        }
        for own in &written.wide {
            let may_match =
                |other: &Pattern| pattern.map_or(!excluded.contains(&*other.source), |p| !p.excludes(other));
            let mut cases =
                own.patterns.iter().filter(|(other, _)| may_match(other)).map(|(_, id)| Some(*id)).peekable();
            if cases.peek().is_none() {
                sure.extend(own.additional);
            } else {
                unsure.get_or_insert_with(|| cases.chain([own.additional]).collect());
            }
        }
        self.spend(sure.len() * unsure.as_ref().map_or(1, Vec::len));
        let cases = unsure.unwrap_or(vec![None]).into_iter().take(self.context.work);
        cases.map(|case| [&sure, case.as_slice()].concat()).collect()
    }

    fn compare_unnamed(&mut self, written: &Merged<'_>, read: &Merged<'_>) {
        for object in &read.wide {
            let patterns = object.patterns.iter().map(|(pattern, id)| (Some(&**pattern), *id));
            for (pattern, id) in patterns.chain(object.additional.map(|id| (None, id))) {
                if !self.spend(1) {
                    return;
                }
                for case in self.cases(written, object, pattern) {
                    let goal = self.inner(&case, &[id]);
                    self.compare_case(goal, pattern, written);
                }
            }
        }
        if read.wide.iter().all(|object| object.additional.is_none()) {
            let additional = written.wide.iter().filter_map(|object| object.additional).collect::<Vec<_>>();
            let goal = self.inner(&additional, &[]);
            self.compare_case(goal, None, written);
        }
    }

    fn compare_case(&mut self, goal: Goal, pattern: Option<&Pattern>, written: &Merged<'_>) {
        let [writes, reads] = [self.writer.with(&goal.writer), self.reader.with(&goal.reader)].map(Model::of);
        let segment = pattern.map_or("*".to_owned(), |pattern| format!("/{}/", excerpt(&pattern.source)));
        let is_both = pattern.is_none_or(|pattern| written.patterns.contains(&*pattern.source));
        let kind = match (writes, reads) {
            (Model::Partial, Model::Partial) if is_both => return self.steps.push(Step::Into(goal, segment)),
            (Model::Open, Model::Open) | (Model::Closed, Model::Closed) => return,
            (Model::Closed, _) => "ADDITIONAL_PROPERTIES_ADDED",
            (_, Model::Closed) => "ADDITIONAL_PROPERTIES_REMOVED",
            (_, Model::Open) => "ADDITIONAL_PROPERTIES_EXTENDED",
            _ => "ADDITIONAL_PROPERTIES_NARROWED",
        };
        let amount = |model| match model {
            Model::Open => "any",
            Model::Partial => "some",
            Model::Closed => "no",
        };
        let (old, new) = self.by_age(amount(writes), amount(reads));
        let names =
            if pattern.is_some() { format!("properties like {segment}") } else { "other properties".to_owned() };
        let what = if old == new {
            format!("has different rules for {names}")
        } else {
            format!("allowed {old} {names}, and now allows {new}")
        };
        let is_closing = reads == Model::Closed && pattern.is_none();
        let is_unwritten =
            self.is_lenient() && (is_closing || writes == Model::Open && (pattern.is_none() || !is_both));
        // A required property is written, even if it has no schema.
        if is_unwritten && written.required.iter().all(|name| written.named.contains_key(name)) {
            return self.found(Finding::harmless(kind, what));
        }
        let way_out = if writes == Model::Open && !self.is_lenient() {
            ", or set the config compatibilityPolicy=LENIENT"
        } else {
            ""
        };
        self.steps.push(Step::Judge(
            goal,
            Finding::breaking(kind, what, format!("Leave that as it was{way_out}")),
            Some(kind),
        ));
    }

    fn compare_dependencies(&mut self, written: &Merged<'_>, read: &Merged<'_>) {
        let (gained, lost) = self.by_age("now requires", "no longer requires");
        for (name, other) in read.dependent_names.difference(&written.dependent_names) {
            let breaks = !written.required.contains(other) && self.may_write(name, written);
            let helps = breaks.then(|| self.either("Leave that dependency out", "Keep that dependency").to_owned());
            let finding =
                Finding::harmless("DEPENDENCY_ARRAY_EXTENDED", format!("{gained} {} to be present", excerpt(other)));
            self.found(Finding { helps, ..finding }.of(name));
        }
        for (name, other) in written.dependent_names.difference(&read.dependent_names) {
            let what = format!("{lost} {} to be present", excerpt(other));
            self.found(Finding::harmless("DEPENDENCY_ARRAY_NARROWED", what).of(name));
        }
        for (name, ids) in &read.dependent_rules {
            if let Some(own) = written.dependent_rules.get(name) {
                let goal = Goal { types: Types::OBJECT, ..self.case(own, ids) };
                self.steps.push(Step::Into(goal, String::new()));
            } else if self.may_write(name, written) {
                self.one_sided(true, "DEPENDENCY_SCHEMA_ADDED", &format!("a schema that depends on {}", excerpt(name)));
            }
        }
        for name in written.dependent_rules.keys().filter(|name| !read.dependent_rules.contains_key(*name)) {
            self.one_sided(false, "DEPENDENCY_SCHEMA_REMOVED", &format!("a schema that depends on {}", excerpt(name)));
        }
    }

    fn may_write(&mut self, name: &str, written: &Merged<'_>) -> bool {
        let is_named = written.named.contains_key(name) || written.required.contains(name);
        if !self.spend(written.wide.len()) || self.is_lenient() && !is_named && written.patterns.is_empty() {
            return false;
        }
        let ids = self.property(name, written, None);
        self.writer.with(&ids).types() != Types::NONE
    }
}
