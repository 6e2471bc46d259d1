//! Compares types, enums, limits, patterns and multiples.

use super::plan::{Ask, Finding, Planner, Side};
use crate::{
    Map,
    error::excerpt,
    json::{Json, Node},
    json_schema::{
        rule::{Limit, Types, listed},
        validate,
    },
};

macro_rules! kinds {
    ($name:literal, $tighter:literal, $looser:literal) => {
        [concat!($name, "_ADDED"), concat!($name, $tighter), concat!($name, $looser), concat!($name, "_REMOVED")]
    };
    (min $name:literal) => {
        kinds!($name, "_INCREASED", "_DECREASED")
    };
    (max $name:literal) => {
        kinds!($name, "_DECREASED", "_INCREASED")
    };
}

/// For lower and upper limits: the kinds for a reader whose limit is new, tighter, looser, or gone.
const LIMITS: [(Types, [[&str; 4]; 2]); 4] = [
    (Types::NUMBER, [kinds!(min "MINIMUM"), kinds!(max "MAXIMUM")]),
    (Types::STRING, [kinds!(min "MIN_LENGTH"), kinds!(max "MAX_LENGTH")]),
    (Types::ARRAY, [kinds!(min "MIN_ITEMS"), kinds!(max "MAX_ITEMS")]),
    (Types::OBJECT, [kinds!(min "MIN_PROPERTIES"), kinds!(max "MAX_PROPERTIES")]),
];

const EXCLUSIVE: [[&str; 4]; 2] = [kinds!(min "EXCLUSIVE_MINIMUM"), kinds!(max "EXCLUSIVE_MAXIMUM")];

impl<'a> Side<'a> {
    /// The tightest one.
    pub(super) fn limit(self, of: Types, is_max: bool) -> Option<&'a Limit> {
        let limits = self.each().flat_map(|rule| &rule.checks.limits);
        let alike = limits.filter(|limit| limit.of == of && limit.is_max == is_max);
        alike.reduce(|one, other| if one.covers(other) { other } else { one })
    }
}

impl<'a> Planner<'a, '_> {
    /// The values that all enums of a side have, if there is any enum.
    fn values(&mut self, side: Side<'a>) -> Option<Map<&'a str, &'a Node>> {
        let mut enums = side.each().filter_map(|rule| rule.checks.values.as_ref());
        let mut common = enums.next()?.0.iter().map(|(key, value)| (&**key, value)).collect::<Map<_, _>>();
        self.spend(common.len());
        for other in enums {
            self.spend(common.len());
            common.retain(|key, _| other.0.contains_key(*key));
        }
        Some(common)
    }

    /// If the writer's values can be listed, trying each needs no reasoning.
    pub(super) fn accepts_each_value(&mut self) -> bool {
        let (writer, reader) = (self.writer, self.reader);
        let few = [Json::Null, Json::Bool(false), Json::Bool(true)].map(|value| Node { at: 0, value });
        let mut values: Vec<_> = match self.values(writer) {
            Some(values) => values.into_values().collect(),
            None if Types::from_iter([Types::NULL, Types::BOOLEAN]).covers(self.types) => few.iter().collect(),
            None => return false,
        };
        values.retain(|value| self.types.meets(Types::of(value)));
        // A single value finds its branch faster by its label.
        let is_branch = values.len() == 1 && reader.each().any(|rule| rule.union.is_some());
        let mut fits = |side: Side<'_>, value| validate::fits(side.rules, side.ids, value, &mut self.context.work);
        !(is_branch || writer.rules.is_dynamic || reader.rules.is_dynamic)
            && values.into_iter().all(|value| fits(reader, value) == Some(true) || fits(writer, value) == Some(false))
    }

    pub(super) fn compare_types(&mut self) {
        let (written, read) = (self.types, self.reader.types());
        let kind = match (read.covers(written), written.covers(read)) {
            (true, false) if self.goal.ask == Ask::Whole => "TYPE_EXTENDED",
            (true, _) => return,
            (false, true) => "TYPE_NARROWED",
            (false, false) => "TYPE_CHANGED",
        };
        let (old, new) = self.by_age(written, read);
        let lost = written.without(read);
        let helps = self.either(format!("Keep allowing {lost}"), format!("Do not allow {lost}"));
        let helps = (lost != Types::NONE).then(|| format!("{helps}, or use a property with another name"));
        self.found(Finding { helps, ..Finding::harmless(kind, format!("was {old}, and is now {new}")) });
    }

    pub(super) fn compare_scalars(&mut self) {
        if self.shares(Types::ALL) {
            self.compare_values();
        }
        for (of, kinds) in LIMITS {
            for is_max in [false, true] {
                if self.shares(of) {
                    self.compare_limits(of, is_max, kinds[usize::from(is_max)]);
                }
            }
        }
        if self.shares(Types::NUMBER) {
            self.compare_multiples();
        }
        if self.shares(Types::STRING) {
            self.compare_patterns();
        }
        let [written, read] = [self.writer, self.reader].map(|side| side.each().any(|rule| rule.checks.is_unique));
        if self.shares(Types::ARRAY) && written != read {
            self.one_sided(read, if read { "UNIQUE_ITEMS_ADDED" } else { "UNIQUE_ITEMS_REMOVED" }, "uniqueItems");
        }
    }

    fn compare_values(&mut self) {
        let (written, read) = match (self.values(self.writer), self.values(self.reader)) {
            (None, None) => return,
            (Some(written), Some(read)) => (written, read),
            (Some(values), None) | (None, Some(values)) => {
                let is_readers = self.reader.each().any(|rule| rule.checks.values.is_some());
                let kind = if is_readers { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_EXTENDED" };
                return self.one_sided(
                    is_readers,
                    kind,
                    &format!("a list of values: {}", listed(values.into_values())),
                );
            }
        };
        let only = |one: &Map<&str, &Node>, other: &Map<&str, &Node>| {
            let values = one.iter().filter(|(key, _)| !other.contains_key(*key)).map(|(_, value)| *value);
            listed(values.collect::<Vec<_>>().into_iter())
        };
        let (lost, gained) = (only(&written, &read), only(&read, &written));
        let (removed, added) = self.by_age(&lost, &gained);
        let what = match (&**removed, &**added) {
            ("", "") => return,
            ("", _) => format!("can now be {added}"),
            (_, "") => format!("can no longer be {removed}"),
            _ => format!("can no longer be {removed}, and can now be {added}"),
        };
        let helps = format!("{} {lost}", self.either("Keep", "Leave out"));
        match (&*lost, &*gained) {
            ("", _) if self.goal.ask == Ask::Case && written.len() == 1 => {}
            ("", _) => self.found(Finding::harmless("ENUM_ARRAY_EXTENDED", what)),
            (_, "") => self.found(Finding::breaking("ENUM_ARRAY_NARROWED", what, helps)),
            _ => self.found(Finding::breaking("ENUM_ARRAY_CHANGED", what, helps)),
        }
    }

    /// Reports that a demand such as `at most 5` has changed.
    fn demand(&mut self, kind: &'static str, verb: &str, demands: [Option<String>; 2], breaks: bool) {
        let [written, read] = demands;
        let (what, helps) = match self.by_age(written, read) {
            (Some(old), Some(new)) => (format!("must now {verb} {new}, instead of {old}"), format!("Keep {old}")),
            (None, Some(new)) => (format!("must now {verb} {new}"), "Leave that out".to_owned()),
            (Some(old), None) => (format!("no longer has to {verb} {old}"), "Keep that".to_owned()),
            (None, None) => return,
        };
        self.found(Finding { helps: breaks.then_some(helps), ..Finding::harmless(kind, what) });
    }

    fn compare_limits(&mut self, of: Types, is_max: bool, kinds: [&'static str; 4]) {
        let limits = [self.writer, self.reader].map(|side| side.limit(of, is_max));
        let change = match limits {
            [written, read] if written == read => return,
            [None, _] => 0,
            [Some(written), Some(read)] => 1 + usize::from(read.covers(written)),
            [_, None] => 3,
        };
        let is_exclusive = limits[1].or(limits[0]).is_some_and(|limit| limit.is_exclusive);
        let kind = if is_exclusive { EXCLUSIVE[usize::from(is_max)][change] } else { kinds[change] };
        let verb = if of == Types::NUMBER { "be" } else { "have" };
        self.demand(kind, verb, limits.map(|limit| limit.map(Limit::to_string)), change < 2);
    }

    fn compare_multiples(&mut self) {
        let [written, read] = [self.writer, self.reader]
            .map(|side| side.each().filter_map(|rule| rule.checks.multiple_of.as_ref()).collect::<Vec<_>>());
        if written == read || !self.spend(written.len() * read.len()) {
            return;
        }
        let unmet = read.iter().find(|read| !written.iter().any(|written| read.divides(&written.number.exact)));
        let divisors = [written.first(), unmet.or(read.first())];
        let kind = match divisors {
            [None, _] => "MULTIPLE_OF_ADDED",
            [_, None] => "MULTIPLE_OF_REMOVED",
            _ if unmet.is_none() => "MULTIPLE_OF_REDUCED",
            [Some(written), Some(read)] if written.divides(&read.number.exact) => "MULTIPLE_OF_EXPANDED",
            _ => "MULTIPLE_OF_CHANGED",
        };
        let demands = divisors.map(|divisor| divisor.map(|divisor| format!("a multiple of {}", divisor.number.text)));
        self.demand(kind, "be", demands, unmet.is_some());
    }

    fn compare_patterns(&mut self) {
        let [written, read] = [self.writer, self.reader].map(|side| {
            side.each().filter_map(|rule| Some(&*rule.checks.pattern.as_ref()?.source)).collect::<crate::Set<_>>()
        });
        let patterns = [written.difference(&read).next(), read.difference(&written).next()];
        let kind = match patterns {
            [None, _] => "PATTERN_ADDED",
            [_, None] => "PATTERN_REMOVED",
            _ => "PATTERN_CHANGED",
        };
        self.demand(kind, "match", patterns.map(|source| source.map(|source| excerpt(source))), patterns[1].is_some());
    }
}
