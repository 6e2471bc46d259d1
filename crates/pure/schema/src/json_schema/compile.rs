//! Turns documents into rules, and refuses keywords of the wrong type. Unknown keywords are ignored.

use std::sync::Arc;

use super::{
    pattern::{Memory, Pattern},
    resolve::{Document, Draft, Fault, Place, Resolver, Target},
    rule::{self, Array, Checks, Condition, Contains, Id, Object, RULE_BYTES, Rule, Rules, Types},
    uri,
};
use crate::{
    Annotation, Invalid, Map, Set,
    error::excerpt,
    json::{Json, Node},
};

mod checks;
mod link;

type Compiled<'a, T> = Result<T, Fault<'a>>;

pub(super) fn rules(text: &str, document: &Document) -> Result<Rules, Invalid> {
    let mut compiler = Compiler::default();
    compiler.run(document).map_err(|fault| compiler.invalid(text, fault))?;
    Ok(link::link(compiler.rules, compiler.scopes.into_values().collect()))
}

pub(super) fn imports(text: &str, document: &Document) -> Result<Vec<String>, Invalid> {
    let mut compiler = Compiler { missing: Some(Set::default()), ..Compiler::default() };
    compiler.run(document).map_err(|fault| compiler.invalid(text, fault))?;
    Ok(compiler.missing.into_iter().flatten().map(str::to_owned).collect())
}

/// An estimate of what compiling a schema allocates: its own keywords, and an empty rule for each subschema.
fn footprint(schema: &Node) -> usize {
    let keyword = |(name, value): &(String, Node)| {
        let subschemas = value.items().map(<[_]>::len).or(value.members().map(<[_]>::len)).unwrap_or(1);
        let copied = match &**name {
            "enum" | "const" | "required" | "dependentRequired" => return size_of::<Object>() + 2 * value.footprint(),
            "dependencies" => value.footprint(),
            "$ref" => 0,
            _ if value.text().or(value.number()).is_some() => return 2 * value.footprint(),
            _ => {
                size_of::<Object>()
                    + value.members().unwrap_or_default().iter().map(|(name, _)| name.len()).sum::<usize>()
            }
        };
        copied + subschemas * RULE_BYTES
    };
    schema.members().unwrap_or_default().iter().map(keyword).sum()
}

#[derive(Default)]
struct Compiler<'a> {
    resolver: Resolver<'a>,
    rules: Vec<Rule>,
    /// The schemas that have an id, in the order in which they get their rules.
    places: Map<*const Node, (Place<'a>, Id)>,
    /// By resource.
    scopes: Map<usize, Map<String, Id>>,
    patterns: Map<&'a str, Arc<Pattern>>,
    memory: Memory,
    /// Collects unknown documents, if they are no fault.
    missing: Option<Set<&'a str>>,
}

/// A schema whose keywords are being read.
#[derive(Clone, Copy)]
struct Keywords<'a> {
    place: Place<'a>,
    draft: Draft,
}

impl<'a> Keywords<'a> {
    /// A keyword, if the draft of the schema has it.
    fn get(self, keyword: &str) -> Option<&'a Node> {
        let node = self.place.node.get(keyword)?;
        let is_known = match keyword {
            "const" | "contains" | "propertyNames" => self.draft >= Draft::V6,
            "if" | "then" | "else" => self.draft >= Draft::V7,
            "dependentRequired" | "dependentSchemas" | "minContains" | "maxContains" => self.draft >= Draft::V2019,
            "unevaluatedItems" | "unevaluatedProperties" => self.draft >= Draft::V2019,
            "$recursiveRef" => self.draft == Draft::V2019,
            "$dynamicRef" | "prefixItems" => self.draft == Draft::V2020,
            _ => true,
        };
        is_known.then_some(node)
    }

    fn wrong(self, node: &'a Node, what: &str, expected: &str) -> Fault<'a> {
        Fault(Place { node, ..self.place }, format!("{what} must be {expected}, not {}", node.described()))
    }

    /// A keyword as `read` takes it, which returns `None` for anything but what is `expected`.
    fn read<T>(self, keyword: &str, expected: &str, read: impl Fn(&'a Node) -> Option<T>) -> Compiled<'a, Option<T>> {
        self.get(keyword).map(|node| read(node).ok_or_else(|| self.wrong(node, keyword, expected))).transpose()
    }

    /// Confluent's converter puts the name of a Kafka Connect schema into `title`. Such a name has dots.
    fn annotation(self) -> Option<Annotation> {
        let text = |keyword| self.get(keyword).and_then(Node::text);
        let names = [text("title").filter(|title| title.contains('.')), text("format"), text("connect.type")];
        Annotation::new(names.into_iter().flatten(), self.get("connect.parameters"))
    }

    fn members(self, keyword: &str) -> Compiled<'a, &'a [(String, Node)]> {
        Ok(self.read(keyword, "an object", Node::members)?.unwrap_or_default())
    }

    fn names(self, node: &'a Node, what: &str) -> Compiled<'a, Set<String>> {
        let items = node.items().ok_or_else(|| self.wrong(node, what, "an array of property names"))?;
        let wrong = |item| self.wrong(item, &format!("a name in {what}"), "a string");
        items.iter().map(|item| item.text().map(str::to_owned).ok_or_else(|| wrong(item))).collect()
    }
}

impl<'a> Compiler<'a> {
    fn run(&mut self, document: &'a Document) -> Compiled<'a, ()> {
        let root = self.resolver.load(document)?;
        self.id(root);
        let mut done = 0;
        while let Some((_, &(place, id))) = self.places.get_index(done) {
            budget::charge(footprint(place.node)).map_err(|error| Fault(place, error.to_string()))?;
            let mut rule = self.rule(place)?;
            rule.name = rule.name.or(self.rules[id].name.take());
            self.rules[id] = rule;
            done += 1;
        }
        Ok(())
    }

    fn invalid(&self, text: &str, Fault(place, why): Fault<'_>) -> Invalid {
        match self.resolver.resources[place.resource].document {
            0 => Invalid::at(text, place.node.at, why),
            other => Invalid::new(format!("in the reference {}: {why}", excerpt(self.resolver.document_name(other)))),
        }
    }

    fn push(&mut self, rule: Rule) -> Id {
        self.rules.push(rule);
        self.rules.len() - 1
    }

    /// The id of a schema. Its rule is made later, so nothing recurses.
    fn id(&mut self, place: Place<'a>) -> Id {
        let (_, id) = *self.places.entry(place.node).or_insert((place, self.rules.len()));
        if id == self.rules.len() { self.push(Rule::default()) } else { id }
    }

    fn inner(&mut self, of: Keywords<'a>, node: &'a Node) -> Id {
        self.id(self.resolver.inside(of.place, node))
    }

    fn one(&mut self, of: Keywords<'a>, keyword: &str) -> Option<Id> {
        of.get(keyword).map(|node| self.inner(of, node))
    }

    fn list(&mut self, of: Keywords<'a>, keyword: &str) -> Compiled<'a, Option<Vec<Id>>> {
        let items = of.read(keyword, "an array of schemas", Node::items)?;
        Ok(items.map(|items| items.iter().map(|item| self.inner(of, item)).collect()))
    }

    fn named(&mut self, of: Keywords<'a>, keyword: &str) -> Compiled<'a, Map<String, Id>> {
        Ok(of.members(keyword)?.iter().map(|(name, node)| (name.clone(), self.inner(of, node))).collect())
    }

    fn pattern(&mut self, source: &'a str) -> Arc<Pattern> {
        Arc::clone(self.patterns.entry(source).or_insert_with(|| Arc::new(Pattern::new(source, &self.memory))))
    }

    fn scope(&mut self, resource: usize) -> usize {
        self.scopes.get_index_of(&resource).unwrap_or_else(|| {
            let anchors = self.resolver.resources[resource].dynamic_anchors.clone().into_iter();
            let anchors = anchors.map(|(name, node)| (name.to_owned(), self.id(Place { node, resource }))).collect();
            self.scopes.insert_full(resource, anchors).0
        })
    }

    fn rule(&mut self, place: Place<'a>) -> Compiled<'a, Rule> {
        let resource = &self.resolver.resources[place.resource];
        let (of, is_own) = (Keywords { place, draft: resource.draft }, resource.document == 0);
        let mut rule = Rule { scope: self.scope(place.resource), ..Rule::default() };
        match place.node.value {
            Json::Object(_) | Json::Bool(true) => {}
            Json::Bool(false) => rule.checks.types = Types::NONE,
            _ => return Err(of.wrong(place.node, "a schema", r#"an object such as {"type":"string"}, or a boolean"#)),
        }
        if place.node.members().is_none() {
            return Ok(rule);
        }
        rule.has_default = of.get("default").is_some();
        // Other schemas may refer to these later. Of a reference, only what is used gets rules.
        for keyword in ["definitions", "$defs"].into_iter().filter(|_| is_own) {
            for (_, node) in of.members(keyword)?.iter().filter(|(_, node)| node.members().is_some()) {
                self.inner(of, node);
            }
        }
        self.references(of, &mut rule)?;
        if of.draft <= Draft::V7 && of.get("$ref").is_some() {
            return Ok(rule);
        }
        rule.name = of.read("title", "a string", Node::text)?.map(excerpt);
        rule.annotation = of.annotation().map(Box::new);
        rule.checks = of.checks()?;
        rule.checks.pattern = of.read("pattern", "a string", Node::text)?.map(|source| self.pattern(source));
        rule.all.extend(self.list(of, "allOf")?.unwrap_or_default());
        for (keyword, is_exclusive) in [("anyOf", false), ("oneOf", true)] {
            match self.list(of, keyword)? {
                Some(branches) if branches.len() == 1 => rule.all.extend(branches),
                Some(branches) => {
                    let union = Some(rule::Union { branches, is_exclusive });
                    rule.all.push(self.push(Rule { union, scope: rule.scope, ..Rule::default() }));
                }
                None => {}
            }
        }
        rule.not = self.one(of, "not");
        let (test, then, otherwise) = (self.one(of, "if"), self.one(of, "then"), self.one(of, "else"));
        rule.condition = test.map(|test| Condition { test, then, otherwise });
        let is_alone = rule.all.is_empty() && rule.condition.is_none() && rule.dynamic.is_none();
        rule.object = self.object(of, is_alone)?;
        rule.array = self.array(of, is_alone)?;
        Ok(rule)
    }

    fn references(&mut self, of: Keywords<'a>, rule: &mut Rule) -> Compiled<'a, ()> {
        for keyword in ["$ref", "$recursiveRef", "$dynamicRef"] {
            let Some((node, text)) = of.read(keyword, "a string", |node| Some((node, node.text()?)))? else { continue };
            let (document, fragment) = uri::split(text);
            match (self.resolver.resolve(of.place.resource, text), &mut self.missing) {
                (Target::At(place), _) => {
                    let id = self.id(place);
                    self.rules[id].name.get_or_insert_with(|| excerpt(text.rsplit('/').next().unwrap_or(text)));
                    let anchors = &self.resolver.resources[place.resource].dynamic_anchors;
                    if keyword != "$ref" && anchors.contains_key(fragment) {
                        rule.dynamic = Some((fragment.to_owned(), id));
                    } else {
                        rule.all.push(id);
                    }
                }
                (Target::Meta { is_part }, _) => {
                    let types = if is_part { Types::ALL } else { Types::from_iter([Types::OBJECT, Types::BOOLEAN]) };
                    let checks = Checks { types, ..Checks::default() };
                    rule.all.push(self.push(Rule { checks, scope: rule.scope, ..Rule::default() }));
                }
                (Target::NoDocument, Some(missing)) => drop(missing.insert(document)),
                (target, _) => return Err(Fault(Place { node, ..of.place }, target.advice(text))),
            }
        }
        Ok(())
    }

    /// If no other schema applies to the same value, `unevaluatedProperties` is just `additionalProperties`. That can
    /// be compared.
    fn object(&mut self, of: Keywords<'a>, is_alone: bool) -> Compiled<'a, Option<Box<Object>>> {
        let mut object = Object {
            properties: self.named(of, "properties")?,
            additional: self.one(of, "additionalProperties"),
            unevaluated: self.one(of, "unevaluatedProperties"),
            names: self.one(of, "propertyNames"),
            required: of.get("required").map(|node| of.names(node, "required")).transpose()?.unwrap_or_default(),
            dependent_rules: self.named(of, "dependentSchemas")?,
            ..Object::default()
        };
        for (source, node) in of.members("patternProperties")? {
            object.patterns.push((self.pattern(source), self.inner(of, node)));
        }
        for keyword in ["dependencies", "dependentRequired"] {
            for (name, node) in of.members(keyword)? {
                if keyword == "dependencies" && node.items().is_none() {
                    object.dependent_rules.entry(name.clone()).or_insert(self.inner(of, node));
                } else {
                    object.dependent_names.entry(name.clone()).or_default().extend(of.names(node, "a dependency")?);
                }
            }
        }
        if object.additional.is_some() || is_alone && object.dependent_rules.is_empty() {
            object.additional = object.additional.or(object.unevaluated.take());
        }
        Ok((object != Object::default()).then(|| Box::new(object)))
    }

    fn array(&mut self, of: Keywords<'a>, is_alone: bool) -> Compiled<'a, Option<Box<Array>>> {
        let is_old_tuple = of.get("items").is_some_and(|items| items.items().is_some());
        let (prefix, rest) = if is_old_tuple { ("items", "additionalItems") } else { ("prefixItems", "items") };
        let (min, max) = (of.count("minContains")?.unwrap_or(1), of.count("maxContains")?.unwrap_or(usize::MAX));
        let evaluates = of.draft == Draft::V2020;
        let mut array = Array {
            prefix: self.list(of, prefix)?.unwrap_or_default(),
            rest: self.one(of, rest),
            unevaluated: self.one(of, "unevaluatedItems"),
            contains: self.one(of, "contains").map(|rule| Contains { rule, min, max, evaluates }),
        };
        if array.rest.is_some() || is_alone && array.contains.is_none() {
            array.rest = array.rest.or(array.unevaluated.take());
        }
        Ok((array != Array::default()).then(|| Box::new(array)))
    }
}
