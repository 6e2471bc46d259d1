//! Breaks a goal down into what differs on the spot, and goals for what lies inside.

use super::Context;
use crate::{
    Direction, Policy,
    json_schema::rule::{Id, Rule, Rules, Types},
};

/// Is each value of these types that fits all the writer's rules valid for all the reader's?
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Goal {
    pub(super) writer: Vec<Id>,
    pub(super) reader: Vec<Id>,
    pub(super) types: Types,
    pub(super) ask: Ask,
    /// 0 outside of `not`. Inside, 1 if the two schemas have changed places, and 2 if they have changed back.
    pub(super) negations: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Ask {
    Whole,
    /// About one of several cases. That the reader has more types than this one is no change.
    Case,
}

pub(super) struct Finding {
    /// From the value of the goal to the one that it is about.
    pub(super) segment: String,
    pub(super) kind: &'static str,
    /// A sentence without its subject.
    pub(super) what: String,
    pub(super) helps: Option<String>,
}

impl Finding {
    pub(super) fn harmless(kind: &'static str, what: impl Into<String>) -> Self {
        Self { segment: String::new(), kind, what: what.into(), helps: None }
    }

    pub(super) fn breaking(kind: &'static str, what: impl Into<String>, helps: impl Into<String>) -> Self {
        Self { helps: Some(helps.into()), ..Self::harmless(kind, what) }
    }

    pub(super) fn of(self, segment: &str) -> Self {
        Self { segment: crate::error::excerpt(segment), ..self }
    }
}

pub(super) enum Step<G> {
    Found(Finding),
    /// A goal that reports for itself, at this segment of the path.
    Into(G, String),
    /// A goal of which only the outcome is reported: the finding, or if it is met, the same under the harmless kind.
    Judge(G, Finding, Option<&'static str>),
}

impl<G> Step<G> {
    pub(super) fn map<H>(self, map: impl FnOnce(G) -> H) -> Step<H> {
        match self {
            Self::Found(finding) => Step::Found(finding),
            Self::Into(goal, segment) => Step::Into(map(goal), segment),
            Self::Judge(goal, finding, kind) => Step::Judge(map(goal), finding, kind),
        }
    }
}

/// Ways to meet a goal. They are made one at a time, because the first mostly does.
pub(super) struct Choices {
    /// The reader's union whose branches are tried. Without one, the writer's unions are.
    pub(super) union: Option<Id>,
    pub(super) first: usize,
    pub(super) taken: usize,
    /// Whether the first is clearly the counterpart, so that its faults explain a failure.
    pub(super) has_favourite: bool,
    pub(super) otherwise: Finding,
}

/// The rules of one schema that apply to a value.
#[derive(Clone, Copy)]
pub(super) struct Side<'a> {
    pub(super) rules: &'a Rules,
    pub(super) ids: &'a [Id],
}

impl<'a> Side<'a> {
    pub(super) fn each(self) -> impl Iterator<Item = &'a Rule> + Clone {
        self.ids.iter().map(move |id| &self.rules[*id])
    }

    pub(super) fn types(self) -> Types {
        self.each().fold(Types::ALL, |types, rule| types & rule.possible)
    }

    /// Other rules of the same schema.
    pub(super) fn with<'b>(self, ids: &'b [Id]) -> Side<'b>
    where
        'a: 'b,
    {
        Side { rules: self.rules, ids }
    }
}

pub(super) struct Planner<'a, 'c> {
    pub(super) context: &'a mut Context<'c>,
    pub(super) goal: &'a Goal,
    pub(super) writer: Side<'a>,
    pub(super) reader: Side<'a>,
    /// The types that the writer may write.
    pub(super) types: Types,
    pub(super) steps: Vec<Step<Goal>>,
}

impl<'a, 'c> Planner<'a, 'c> {
    pub(super) fn new(context: &'a mut Context<'c>, goal: &'a Goal) -> Self {
        let (writer, reader) = (context.writer, context.reader);
        let (writer, reader) = if goal.negations == 1 { (reader, writer) } else { (writer, reader) };
        let (writer, reader) = (Side { rules: writer, ids: &goal.writer }, Side { rules: reader, ids: &goal.reader });
        Self { context, goal, writer, reader, types: goal.types & writer.types(), steps: Vec::new() }
    }

    /// A goal has either steps or choices.
    pub(super) fn plan(mut self) -> (Vec<Step<Goal>>, Option<Choices>) {
        let (writer, reader) = (self.writer, self.reader);
        if writer.ids.len() == reader.ids.len() && writer.ids.iter().zip(reader.ids).all(|(w, r)| self.is_same(*w, *r))
        {
            return (Vec::new(), None);
        }
        let has_union = writer.each().chain(reader.each()).any(|rule| rule.union.is_some());
        if self.types == Types::NONE || self.accepts_each_value() {
            self.compare_types();
            if !has_union {
                self.compare_scalars();
            }
            for step in &mut self.steps {
                if let Step::Found(finding) = step {
                    finding.helps = None;
                }
            }
        } else if has_union {
            let choices = self.compare_unions();
            return (self.steps, choices);
        } else {
            self.compare_types();
            self.compare_scalars();
            if self.shares(Types::OBJECT) {
                self.compare_objects();
            }
            if self.shares(Types::ARRAY) {
                self.compare_arrays();
            }
            self.compare_logic();
        }
        (self.steps, None)
    }

    /// Whether both sides have values of these types.
    pub(super) fn shares(&self, types: Types) -> bool {
        (self.types & types).meets(self.reader.types())
    }

    /// Whether the exceptions from soundness apply.
    pub(super) fn is_forgiving(&self) -> bool {
        self.goal.negations == 0
    }

    pub(super) fn is_lenient(&self) -> bool {
        self.is_forgiving() && self.context.policy == Policy::Lenient
    }

    /// Puts what belongs to the writer and to the reader in the order old, new.
    pub(super) fn by_age<T>(&self, writer: T, reader: T) -> (T, T) {
        if self.context.direction == Direction::Backward { (writer, reader) } else { (reader, writer) }
    }

    /// The first if the reader has the new schema, else the second.
    pub(super) fn either<T>(&self, backward: T, forward: T) -> T {
        self.by_age(backward, forward).0
    }

    /// Returns whether work is left. Without any, plans may be incomplete: they are not used.
    pub(super) fn spend(&mut self, work: usize) -> bool {
        self.context.work = self.context.work.saturating_sub(work);
        self.context.work > 0
    }

    pub(super) fn is_same(&mut self, writer: Id, reader: Id) -> bool {
        let Context { writer: first, reader: second, same, work, .. } = self.context;
        same.holds([first, second], if self.goal.negations == 1 { [reader, writer] } else { [writer, reader] }, work)
    }

    /// Finds the writer's counterpart for each of the reader's rules. Mostly it follows the one before.
    pub(super) fn counterparts<T: Copy>(
        &mut self,
        part: impl Fn(Id, &'a Rule) -> Option<(Id, T)>,
    ) -> Vec<(Option<T>, T)> {
        let [written, read] = [self.writer, self.reader]
            .map(|side| side.ids.iter().filter_map(|id| part(*id, &side.rules[*id])).collect::<Vec<_>>());
        let (mut next, mut pairs) = (0, Vec::new());
        for (id, value) in read {
            let order = (next..written.len()).chain(0..next);
            let found = order.take(self.context.work).find(|index| self.is_same(written[*index].0, id));
            next = found.map_or(next, |index| index + 1);
            pairs.push((found.map(|index| written[index].1), value));
        }
        pairs
    }

    /// A goal for another value.
    pub(super) fn inner(&mut self, writer: &[Id], reader: &[Id]) -> Goal {
        let work = &mut self.context.work;
        let (writer, reader) = (self.writer.rules.flattened(writer, work), self.reader.rules.flattened(reader, work));
        Goal { writer, reader, types: Types::ALL, ask: Ask::Whole, negations: self.goal.negations }
    }

    /// A goal for the same value.
    pub(super) fn case(&mut self, writer: &[Id], reader: &[Id]) -> Goal {
        Goal { types: self.types, ask: Ask::Case, ..self.inner(writer, reader) }
    }

    pub(super) fn found(&mut self, finding: Finding) {
        self.spend(super::WORK_PER_GOAL);
        self.steps.push(Step::Found(finding));
    }

    /// Reports a keyword that only one side has. That breaks the reader if it is the reader's.
    pub(super) fn one_sided(&mut self, is_readers: bool, kind: &'static str, keyword: &str) {
        let is_new = is_readers == self.either(true, false);
        let what = format!("{} {keyword}", if is_new { "now has" } else { "no longer has" });
        let helps = is_readers.then(|| self.either("Leave that out", "Keep that").to_owned());
        self.found(Finding { helps, ..Finding::harmless(kind, what) });
    }
}
