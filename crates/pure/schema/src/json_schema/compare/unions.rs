//! Compares `anyOf` and `oneOf`: each case of the writer must fit some branch of the reader.
//!
//! A side with several unions is taken one union at a time, because their combinations would be too many.

use super::plan::{Ask, Choices, Finding, Goal, Planner, Side, Step};
use crate::{
    Map,
    error::excerpt,
    json_schema::rule::{Id, Rules, Types, listed},
};

const CHANGED: &str = "COMBINED_TYPE_SUBSCHEMAS_CHANGED";

/// Among more of the writer's unions, only the one that the reader has too is tried.
const UNIONS_TRIED_MAX: usize = 8;

/// Labels only guide the search, so they need not look at all of a wide object.
const LABEL_NAMES_MAX: usize = 32;

impl<'a> Side<'a> {
    /// Its other rules, and its unions.
    fn split(self) -> (Vec<Id>, Vec<Id>) {
        self.ids.iter().partition(|id| self.rules[**id].union.is_none())
    }

    fn branches(self, union: Id) -> &'a [Id] {
        self.rules[union].union.as_ref().map_or(&[], |union| &union.branches)
    }
}

/// What tells a branch from its neighbours, and is likely to stay in the next version.
fn label(rules: &Rules, id: Id) -> String {
    let rule = &rules[id];
    let properties = || rule.object.iter().flat_map(|object| &object.properties).take(LABEL_NAMES_MAX);
    let constant = |id: Id| rules[id].checks.values.as_ref().filter(|values| values.0.len() == 1);
    let tag =
        properties().find_map(|(name, id)| Some(format!("{} {}", excerpt(name), listed(constant(*id)?.0.values()))));
    let names = || {
        let required = rule.object.iter().flat_map(|object| &object.required).take(LABEL_NAMES_MAX);
        let names = properties().map(|(name, _)| name).chain(required);
        names.chain(rule.checks.pattern.iter().map(|pattern| &pattern.source)).next().map(|name| excerpt(name))
    };
    let own = constant(id).map(|values| listed(values.0.values()));
    own.or(tag).or_else(|| rule.name.clone()).or_else(names).unwrap_or_default()
}

impl Planner<'_, '_> {
    pub(super) fn compare_unions(&mut self) -> Option<Choices> {
        let ((writer, written), (reader, read)) = (self.writer.split(), self.reader.split());
        let has_types = self.reader.types().covers(self.types);
        if self.goal.ask == Ask::Whole || !has_types {
            self.compare_types();
        }
        if !has_types {
            // The rest is compared for the types that both have.
            let goal = Goal { types: self.types & self.reader.types(), ask: Ask::Case, ..self.goal.clone() };
            self.steps.push(Step::Into(goal, String::new()));
            return None;
        }
        match (&*written, &*read) {
            (_, [_, _, ..]) => {
                for union in &read {
                    self.require(self.goal.writer.clone(), [&reader[..], &[*union]].concat(), self.types);
                }
            }
            ([_, _, ..], _) => {
                let same = written.iter().position(|union| read.iter().any(|read| self.is_same(*union, *read)));
                if let Some(index) = same.filter(|_| written.len() > UNIONS_TRIED_MAX) {
                    self.require([&writer[..], &[written[index]]].concat(), self.goal.reader.clone(), self.types);
                    return None;
                }
                return Some(self.choices(
                    None,
                    same,
                    Finding::breaking(CHANGED, "has different alternatives", "Keep them"),
                ));
            }
            (_, [union]) if self.needs_to_be_same(*union) => {
                if !written.iter().any(|written| self.is_same(*written, *union)) {
                    self.found(Finding::breaking(
                        CHANGED,
                        "has a different oneOf inside \"not\"",
                        "Leave it as it was",
                    ));
                }
                self.require(self.goal.writer.clone(), reader, self.types);
            }
            ([union], _) => {
                let branches = self.writer.branches(*union);
                if let [other] = *read {
                    self.compare_sizes(branches.len(), self.reader.branches(other).len());
                }
                for branch in branches {
                    let branch = self.writer.rules.flattened(&[*branch], &mut self.context.work);
                    self.require([&writer[..], &branch].concat(), self.goal.reader.clone(), self.types);
                }
            }
            ([], _) if self.types.each().count() > 1 => {
                for (_, one) in self.types.each() {
                    self.require(writer.clone(), self.goal.reader.clone(), one & self.types);
                }
            }
            ([], _) => return read.first().map(|union| self.branch_choices(*union)),
        }
        None
    }

    fn needs_to_be_same(&self, union: Id) -> bool {
        !self.is_forgiving() && self.reader.rules[union].union.as_ref().is_some_and(|union| union.is_exclusive)
    }

    /// Adds a goal for the same value, with rules that are already flattened.
    fn require(&mut self, writer: Vec<Id>, reader: Vec<Id>, types: Types) {
        if self.spend(writer.len() + reader.len()) {
            let goal = Goal { writer: unique(writer), reader, types, ask: Ask::Case, negations: self.goal.negations };
            self.steps.push(Step::Into(goal, String::new()));
        }
    }

    fn compare_sizes(&mut self, written: usize, read: usize) {
        if written < read && self.goal.ask == Ask::Whole && self.types == self.reader.types() {
            let (old, new) = self.by_age(written, read);
            self.found(Finding::harmless("SUM_TYPE_EXTENDED", format!("had {old} alternatives, and now has {new}")));
        }
    }

    fn choices(&mut self, union: Option<Id>, favourite: Option<usize>, otherwise: Finding) -> Choices {
        // A goal with choices reports through the one that it takes.
        self.steps.retain(|step| matches!(step, Step::Found(Finding { helps: None, .. })));
        Choices { union, first: favourite.unwrap_or(0), taken: 0, has_favourite: favourite.is_some(), otherwise }
    }

    fn branch_choices(&mut self, union: Id) -> Choices {
        let (writer, reader) = (self.writer, self.reader);
        let Self { context, goal, .. } = self;
        let labels = context.labels.entry((goal.negations == 1, union)).or_insert_with(|| {
            let mut labels = Map::default();
            for (index, branch) in reader.branches(union).iter().enumerate() {
                for id in reader.rules.flattened(&[*branch], &mut context.work) {
                    // A label that several branches have, perhaps from a common base, points to none.
                    let entry = labels.entry(label(reader.rules, id)).or_insert(index);
                    *entry = if *entry == index { index } else { usize::MAX };
                }
            }
            labels.retain(|label, index| !label.is_empty() && *index != usize::MAX);
            labels
        });
        let own = writer.ids.iter().rev().map(|id| label(writer.rules, *id)).collect::<Vec<_>>();
        let favourite = own.iter().find_map(|label| labels.get(label)).copied();
        let favourite =
            favourite.filter(|index| reader.rules[reader.branches(union)[*index]].possible.meets(self.types));
        let name = own.into_iter().find(|label| !label.is_empty()).map(|label| format!(" ({label})"));
        let case = format!("{}{}", self.types, name.unwrap_or_default());
        let what = self.either(format!("no longer has an alternative for {case}"), format!("can now be {case}"));
        let helps = self.either("Keep that alternative", "Leave out that alternative");
        self.choices(Some(union), favourite, Finding::breaking(CHANGED, what, helps))
    }

    pub(super) fn choose(mut self, choices: &mut Choices) -> Option<Goal> {
        let (writer, unions) = self.writer.split();
        let options = choices.union.map_or(&*unions, |union| self.reader.branches(union));
        while choices.taken < options.len() && self.spend(1) {
            let option = options[(choices.first + choices.taken) % options.len()];
            choices.taken += 1;
            if choices.union.is_none() {
                return Some(Goal { writer: [&writer[..], &[option]].concat(), ask: Ask::Case, ..self.goal.clone() });
            }
            if self.reader.rules[option].possible.meets(self.types) {
                let branch = self.reader.rules.flattened(&[option], &mut self.context.work);
                let reader = unique([self.reader.split().0, branch].concat());
                return Some(Goal { reader, types: self.types, ask: Ask::Case, ..self.goal.clone() });
            }
        }
        None
    }
}

fn unique(ids: Vec<Id>) -> Vec<Id> {
    ids.into_iter().collect::<crate::Set<_>>().into_iter().collect()
}
