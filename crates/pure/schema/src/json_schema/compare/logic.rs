//! Compares `not` and `if`, and refuses changes near the keywords that cannot be reasoned about.

use super::plan::{Finding, Goal, Planner, Step};

impl Planner<'_, '_> {
    pub(super) fn compare_logic(&mut self) {
        self.compare_negations();
        self.compare_conditions();
        let unevaluated = self.counterparts(|id, rule| rule.has_unevaluated().then_some((id, ())));
        if unevaluated.iter().any(|(written, ())| written.is_none()) {
            let what = "changed alongside unevaluatedProperties or unevaluatedItems, which cannot be compared";
            let helps = "Leave that schema as it was, or use additionalProperties and items";
            self.found(Finding::breaking("UNEVALUATED_CHANGED", what, helps));
        }
        if self.reader.each().any(|rule| rule.dynamic.is_some()) {
            let what = "has a dynamic reference, which cannot be compared in a schema that has changed";
            self.found(Finding::breaking("DYNAMIC_REFERENCE_CHANGED", what, "Use $ref"));
        }
    }

    fn compare_negations(&mut self) {
        let written = self.writer.each().find_map(|rule| rule.not);
        if written.is_some() && self.reader.each().all(|rule| rule.not.is_none()) {
            self.one_sided(false, "NOT_TYPE_NARROWED", "\"not\"");
        }
        for (same, read) in self.counterparts(|_, rule| rule.not.map(|id| (id, id))) {
            match written {
                _ if same.is_some() || !self.reader.rules[read].possible.meets(self.types) => {}
                None => self.one_sided(true, "NOT_TYPE_EXTENDED", "\"not\""),
                // All that the reader excludes, the writer must exclude too.
                Some(written) => {
                    let goal = self.case(&[written], &[read]);
                    let negations = self.goal.negations % 2 + 1;
                    let goal = Goal { writer: goal.reader, reader: goal.writer, negations, ..goal };
                    let helps = self.either("Exclude no more than before", "Exclude at least what was excluded");
                    let finding =
                        Finding::breaking("NOT_TYPE_EXTENDED", "excludes different values with \"not\"", helps);
                    self.steps.push(Step::Judge(goal, finding, Some("NOT_TYPE_NARROWED")));
                }
            }
        }
    }

    fn compare_conditions(&mut self) {
        let pairs = self.counterparts(|_, rule| rule.condition.map(|condition| (condition.test, condition)));
        let kept = pairs.iter().filter(|(written, _)| written.is_some()).count();
        match (self.writer.each().filter(|rule| rule.condition.is_some()).count() > kept, pairs.len() > kept) {
            (true, true) => {
                self.found(Finding::breaking("CONDITION_CHANGED", "has a different \"if\"", "Leave it as it was"))
            }
            (true, false) => self.one_sided(false, "CONDITION_REMOVED", "a condition with \"if\""),
            (false, true) => self.one_sided(true, "CONDITION_ADDED", "a condition with \"if\""),
            (false, false) => {}
        }
        for (written, read) in pairs {
            let Some(written) = written else { continue };
            for (written, read) in [(written.then, read.then), (written.otherwise, read.otherwise)] {
                let goal = self.case(written.as_slice(), read.as_slice());
                self.steps.push(Step::Into(goal, String::new()));
            }
        }
    }
}
