//! Checks a value against rules. `format` and `content…` are only annotations.
//!
//! The functions that recurse are small, and leave messages to others: their frames must fit a small stack.

use super::{
    pattern::Pattern,
    rule::{Array, Checks, Condition, Contains, Id, Object, ROOT, Rule, Rules, Types, Union, key, listed},
};
use crate::{
    Map, Set, Undecodable, Unfit, VALUE_DEPTH_MAX,
    decimal::Decimal,
    error::excerpt,
    json::{Json, Node},
};

/// How many rules may be inside each other. A recursive type takes about three for each level of a value.
const DEPTH_MAX: usize = 4 * VALUE_DEPTH_MAX;

const WORK_MIN: usize = 1_000_000;
const WORK_PER_BYTE: usize = 50;

/// Checks a record whose text has `size` bytes.
pub(super) fn record(rules: &Rules, value: &Node, size: usize) -> Result<(), Unfit> {
    if is_deeper(value, VALUE_DEPTH_MAX) {
        return Err(Unfit::new(Undecodable::TooDeep.to_string()));
    }
    let mut work = WORK_MIN + size.saturating_mul(WORK_PER_BYTE);
    Validator::new(rules, &mut work).check(ROOT, value, &mut []).map_err(|failure| failure.unfit)
}

/// Whether a value is valid for all these rules; `None` if that cannot be told.
pub(super) fn fits(rules: &Rules, ids: &[Id], value: &Node, work: &mut usize) -> Option<bool> {
    let mut validator = Validator::new(rules, work);
    passes(ids.iter().try_for_each(|id| validator.check(*id, value, &mut []))).ok()
}

fn is_deeper(value: &Node, levels: usize) -> bool {
    match &value.value {
        Json::List(items) => levels == 0 || items.iter().any(|item| is_deeper(item, levels - 1)),
        Json::Object(members) => levels == 0 || members.iter().any(|(_, member)| is_deeper(member, levels - 1)),
        _ => false,
    }
}

struct Failure {
    unfit: Unfit,
    /// If not, the value could not be checked, and `not` must not take that for a mismatch.
    is_certain: bool,
}

type Checked<T = ()> = Result<T, Box<Failure>>;

fn unfit(why: impl Into<String>) -> Box<Failure> {
    Box::new(Failure { unfit: Unfit::new(why), is_certain: true })
}

fn unknown(why: &str) -> Box<Failure> {
    Box::new(Failure { unfit: Unfit::new(format!("cannot be checked: {why}")), is_certain: false })
}

fn expected(what: impl std::fmt::Display, value: &Node) -> Box<Failure> {
    unfit(format!("expected {what}, found {}", value.described()))
}

fn passes(checked: Checked) -> Checked<bool> {
    checked.map(|()| true).or_else(|failure| if failure.is_certain { Ok(false) } else { Err(failure) })
}

impl Failure {
    fn in_field(mut self: Box<Self>, name: &str) -> Box<Self> {
        self.unfit = self.unfit.in_field(name);
        self
    }

    fn in_item(mut self: Box<Self>, index: usize) -> Box<Self> {
        self.unfit = self.unfit.in_item(index);
        self
    }
}

fn size(value: &Node) -> usize {
    value.members().map(<[_]>::len).or(value.items().map(<[_]>::len)).unwrap_or(0)
}

/// `seen`, in its functions, tells which members or items of the value were evaluated. It is empty if nobody asks.
struct Validator<'a> {
    rules: &'a Rules,
    work: &'a mut usize,
    /// The scope of each rule that is being applied, outermost first.
    scopes: Vec<usize>,
}

fn mark(seen: &mut [bool], index: usize) {
    if let Some(is_seen) = seen.get_mut(index) {
        *is_seen = true;
    }
}

fn merge(seen: &mut [bool], more: &[bool]) {
    seen.iter_mut().zip(more).for_each(|(is_seen, more)| *is_seen |= more);
}

impl<'a> Validator<'a> {
    fn new(rules: &'a Rules, work: &'a mut usize) -> Self {
        Self { rules, work, scopes: Vec::new() }
    }

    fn spend(&mut self, work: usize) -> Checked {
        *self.work = self.work.saturating_sub(work);
        if *self.work == 0 { Err(unknown("the schema takes too many steps")) } else { Ok(()) }
    }

    fn check(&mut self, id: Id, value: &Node, seen: &mut [bool]) -> Checked {
        let rule = &self.rules[id];
        self.enter(rule, value, seen.len())?;
        let checked =
            if rule.has_unevaluated() { self.apply_all(rule, value, seen) } else { self.apply(rule, value, seen) };
        self.scopes.pop();
        checked
    }

    fn enter(&mut self, rule: &Rule, value: &Node, tracked: usize) -> Checked {
        if self.scopes.len() == DEPTH_MAX {
            return Err(unknown("the schema refers to itself in a loop, or nests too deep"));
        }
        let length = value.text().or(value.number()).map_or(0, str::len);
        self.spend(1 + (length + tracked) / 64)?;
        self.checks(&rule.checks, value)?;
        self.scopes.push(rule.scope);
        Ok(())
    }

    fn apply(&mut self, rule: &Rule, value: &Node, seen: &mut [bool]) -> Checked {
        match (&value.value, &rule.object, &rule.array) {
            (Json::Object(members), Some(object), _) => self.object(object, value, members, seen),
            (Json::List(items), _, Some(array)) => self.array(array, items, seen),
            _ => Ok(()),
        }?;
        for id in &rule.all {
            self.check(*id, value, seen)?;
        }
        match &rule.union {
            Some(union) => self.union(union, value, seen),
            None => self.logic(rule, value, seen),
        }
    }

    /// Applies a rule, and then its `unevaluated…` to what is left.
    fn apply_all(&mut self, rule: &Rule, value: &Node, seen: &mut [bool]) -> Checked {
        let mut own = vec![false; size(value)];
        self.apply(rule, value, &mut own)?;
        let of_members = rule.object.as_ref().and_then(|object| object.unevaluated);
        let of_items = rule.array.as_ref().and_then(|array| array.unevaluated);
        for (index, is_seen) in own.iter_mut().enumerate().filter(|(_, is_seen)| !**is_seen) {
            match (&value.value, of_members, of_items) {
                (Json::Object(members), Some(id), _) => self.member(id, &members[index])?,
                (Json::List(items), _, Some(id)) => self.item(id, items, index)?,
                _ => continue,
            }
            *is_seen = true;
        }
        merge(seen, &own);
        Ok(())
    }

    /// Checks a rule that may fail. Then it has evaluated nothing.
    fn attempt(&mut self, id: Id, value: &Node, seen: &mut [bool]) -> Checked {
        let mut own = vec![false; seen.len()];
        self.check(id, value, &mut own).map(|()| merge(seen, &own))
    }

    fn logic(&mut self, rule: &Rule, value: &Node, seen: &mut [bool]) -> Checked {
        if let Some((name, fallback)) = &rule.dynamic {
            let outermost = self.scopes.iter().find_map(|scope| self.rules.scopes[*scope].get(name));
            self.check(*outermost.unwrap_or(fallback), value, seen)?;
        }
        if let Some(id) = rule.not
            && passes(self.check(id, value, &mut []))?
        {
            return Err(expected("a value that \"not\" does not exclude", value));
        }
        let Some(Condition { test, then, otherwise }) = rule.condition else { return Ok(()) };
        let next = if passes(self.attempt(test, value, seen))? { then } else { otherwise };
        next.map_or(Ok(()), |id| self.check(id, value, seen))
    }

    fn union(&mut self, union: &Union, value: &Node, seen: &mut [bool]) -> Checked {
        let (types, mut fitting, mut failures) = (Types::of(value), 0, Vec::new());
        self.spend(union.branches.len() / 16)?;
        for id in &union.branches {
            if self.rules[*id].possible.meets(types) {
                match self.attempt(*id, value, seen) {
                    Ok(()) if !union.is_exclusive && seen.is_empty() => return Ok(()),
                    Ok(()) => fitting += 1,
                    Err(failure) => failures.push(failure),
                }
            }
        }
        self.verdict(union, value, fitting, failures)
    }

    fn verdict(
        &self,
        union: &Union,
        value: &Node,
        fitting: usize,
        failures: impl IntoIterator<Item = Box<Failure>>,
    ) -> Checked {
        let (mut count, mut closest) = (0, None::<Box<Failure>>);
        let depth = |failure: &Failure| failure.unfit.path.split_terminator(['.', '[']).count();
        for failure in failures {
            if !failure.is_certain {
                return Err(failure);
            }
            count += 1;
            closest = closest.filter(|closest| depth(closest) >= depth(&failure)).or(Some(failure));
        }
        match (fitting, closest) {
            (0, None) => {
                Err(expected(union.branches.iter().map(|id| self.rules[*id].possible).collect::<Types>(), value))
            }
            (0, Some(only)) if count == 1 => Err(only),
            (0, Some(closest)) => {
                let why = excerpt(&closest.unfit.to_string());
                Err(unfit(format!("matches none of the {} alternatives; for example, {why}", union.branches.len())))
            }
            (2.., _) if union.is_exclusive => {
                Err(unfit(format!("matches {fitting} alternatives of oneOf, but must match exactly one")))
            }
            _ => Ok(()),
        }
    }

    fn finds(&mut self, pattern: &Pattern, text: &str) -> Checked<bool> {
        let found = pattern.finds(text, self.work);
        found.map_err(|undecided| unknown(&format!("the pattern {} {undecided}", excerpt(&pattern.source))))
    }

    fn checks(&mut self, checks: &Checks, value: &Node) -> Checked {
        let types = Types::of(value);
        if !checks.types.meets(types) {
            return Err(expected(checks.types, value));
        }
        if let Some(values) = &checks.values
            && !values.0.contains_key(&self.key(value)?)
        {
            let prefix = if values.0.len() == 1 { "" } else { "one of " };
            return Err(expected(format!("{prefix}{}", listed(values.0.values())), value));
        }
        let exact = |text: &str| Decimal::parse(text).ok_or_else(|| unknown("its exponent is too large"));
        for limit in checks.limits.iter().filter(|limit| limit.of.meets(types)) {
            let count = || value.text().map_or(size(value), |text| text.chars().count()).to_string();
            let measure = value.number().map_or_else(count, str::to_owned);
            if !limit.allows(&exact(&measure)?) {
                return Err(unfit(format!("expected {limit}, found {}", excerpt(&measure))));
            }
        }
        match (&value.value, &checks.multiple_of, &checks.pattern) {
            (Json::Number(text), Some(divisor), _) if !divisor.divides(&exact(text)?) => {
                Err(expected(format!("a multiple of {}", divisor.number.text), value))
            }
            (Json::Text(text), _, Some(pattern)) if !self.finds(pattern, text)? => {
                Err(expected(format!("a string that matches {}", excerpt(&pattern.source)), value))
            }
            (Json::List(items), ..) if checks.is_unique => {
                let mut places = Map::default();
                for (index, item) in items.iter().enumerate() {
                    if let Some(first) = places.insert(self.key(item)?, index) {
                        return Err(unfit(format!("repeats item {first}, but items must be unique")).in_item(index));
                    }
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn key(&mut self, value: &Node) -> Checked<String> {
        let key = key(value);
        self.spend(1 + key.len() / 16).map(|()| key)
    }

    fn member(&mut self, id: Id, (name, value): &(String, Node)) -> Checked {
        let is_forbidden = self.rules[id].checks.types == Types::NONE;
        if is_forbidden {
            Err(unfit("the schema does not allow this property"))
        } else {
            self.check(id, value, &mut [])
        }
        .map_err(|failure| failure.in_field(name))
    }

    fn item(&mut self, id: Id, items: &[Node], index: usize) -> Checked {
        self.check(id, &items[index], &mut []).map_err(|failure| failure.in_item(index))
    }

    fn object(&mut self, object: &Object, value: &Node, members: &[(String, Node)], seen: &mut [bool]) -> Checked {
        for (index, member) in members.iter().enumerate() {
            for id in self.rules_of(object, &member.0)? {
                self.member(id, member)?;
                mark(seen, index);
            }
            if let Some(id) = object.dependent_rules.get(&member.0) {
                self.check(*id, value, seen)?;
            }
        }
        self.names(object, members)
    }

    fn rules_of(&mut self, object: &Object, name: &str) -> Checked<Vec<Id>> {
        self.spend(1 + name.len() / 64)?;
        let mut ids = Vec::from_iter(object.properties.get(name).copied());
        for (pattern, id) in &object.patterns {
            if self.finds(pattern, name).map_err(|failure| failure.in_field(name))? {
                ids.push(*id);
            }
        }
        ids.extend(object.additional.filter(|_| ids.is_empty()));
        Ok(ids)
    }

    fn names(&mut self, object: &Object, members: &[(String, Node)]) -> Checked {
        let present = members.iter().map(|(name, _)| &**name).collect::<Set<_>>();
        let missing = |names: &Set<String>| names.iter().find(|name| !present.contains(name.as_str())).cloned();
        if let Some(name) = missing(&object.required) {
            return Err(unfit("it is required, but missing").in_field(&name));
        }
        for name in &present {
            if let Some(names) = object.dependent_names.get(*name) {
                self.spend(names.len())?;
                if let Some(other) = missing(names) {
                    return Err(unfit(format!("it is required when {} is present, but missing", excerpt(name)))
                        .in_field(&other));
                }
            }
            if let Some(id) = object.names {
                let text = Node { at: 0, value: Json::Text((*name).to_owned()) };
                self.check(id, &text, &mut []).map_err(|mut failure| {
                    failure.unfit.why.insert_str(0, "as its name, ");
                    failure.in_field(name)
                })?;
            }
        }
        Ok(())
    }

    fn array(&mut self, array: &Array, items: &[Node], seen: &mut [bool]) -> Checked {
        for index in 0..items.len() {
            let Some(id) = array.prefix.get(index).copied().or(array.rest) else { break };
            self.item(id, items, index)?;
            mark(seen, index);
        }
        array.contains.map_or(Ok(()), |contains| self.contains(contains, items, seen))
    }

    fn contains(
        &mut self,
        Contains { rule, min, max, evaluates }: Contains,
        items: &[Node],
        seen: &mut [bool],
    ) -> Checked {
        let mut count = 0;
        for index in 0..items.len() {
            if passes(self.item(rule, items, index))? {
                count += 1;
                if evaluates {
                    mark(seen, index);
                }
            }
        }
        let (words, limit) = if count < min { ("at least", min) } else { ("at most", max) };
        if (min..=max).contains(&count) {
            return Ok(());
        }
        Err(unfit(format!("expected {words} {limit} of its items to match \"contains\", found {count}")))
    }
}
