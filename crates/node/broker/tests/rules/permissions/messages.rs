//! Messages as short text, so that a table can have them: `topics: {name: orders/bills, partitions: {}}`.
//!
//! Fields have Kafka's names. One that is left out has its default, and one that a version lacks is left out there, so
//! one text fits all versions of a request. A list of one item needs no brackets; `a/b` makes an item of each.

use std::iter::Peekable;

use protocol::{
    schema::{Kind, List, Reflect, Scalar, Struct, Value},
    stored::{self, principal::DefaultPrincipalData},
    types::Uuid,
};

use crate::batches::{batch, patched};

pub(super) enum Tree {
    Word(String),
    Fields(Vec<(String, Tree)>),
    Items(Vec<Tree>),
}

/// Reads the fields of a message.
pub(super) fn parse(text: &str) -> Tree {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let len = match first {
            '{' | '}' | '[' | ']' | ':' | ',' => 1,
            '"' => rest[1..].find('"').expect("the end of a quotation") + 2,
            _ => rest.find(|c: char| "{}[]:, \n".contains(c)).unwrap_or(rest.len()),
        };
        tokens.push(&rest[..len]);
        rest = rest[len..].trim_start();
    }
    tokens.push("}");
    let mut tokens = tokens.into_iter().peekable();
    let fields = fields(&mut tokens);
    assert_eq!(tokens.next(), None, "{text}");
    fields
}

fn fields<'a>(tokens: &mut Peekable<impl Iterator<Item = &'a str>>) -> Tree {
    let mut fields = Vec::new();
    loop {
        match tokens.next().expect("a closing brace") {
            "}" => return Tree::Fields(fields),
            "," => {}
            name => {
                assert_eq!(tokens.next(), Some(":"), "after {name}");
                fields.push((name.to_owned(), value(tokens)));
            }
        }
    }
}

fn value<'a>(tokens: &mut Peekable<impl Iterator<Item = &'a str>>) -> Tree {
    match tokens.next().expect("a value") {
        "{" => fields(tokens),
        "[" => {
            let mut items = Vec::new();
            loop {
                match *tokens.peek().expect("a closing bracket") {
                    "]" => break,
                    "," => {}
                    _ => {
                        items.push(value(tokens));
                        continue;
                    }
                }
                tokens.next();
            }
            tokens.next();
            Tree::Items(items)
        }
        word => Tree::Word(word.trim_matches('"').to_owned()),
    }
}

impl Tree {
    /// How many items it makes in a list.
    fn count(&self) -> usize {
        let words = |tree: &Self| if let Self::Word(word) = tree { word.split('/').count() } else { 1 };
        match self {
            Self::Fields(fields) => fields.iter().map(|(_, tree)| words(tree)).max().unwrap_or(1),
            tree => words(tree),
        }
    }
}

/// Fills a message. Topics have their ids from `id_of`.
pub(super) struct Fill<'a> {
    pub(super) version: i16,
    pub(super) id_of: &'a dyn Fn(&str) -> Uuid,
}

impl Fill<'_> {
    pub(super) fn fill(&self, message: &mut dyn Struct, tree: &Tree, nth: usize) {
        let schema = message.schema();
        let Tree::Fields(fields) = tree else { panic!("{} needs fields", schema.name) };
        for (name, tree) in fields {
            let named = || schema.fields.iter().enumerate().filter(|(_, field)| field.name == name);
            assert!(named().next().is_some(), "{} has no field {name}", schema.name);
            if let Some((i, field)) = named().find(|(_, field)| field.versions.contains(self.version)) {
                self.set(message.field_mut(i), field.kind, tree, nth);
            }
        }
    }

    fn set(&self, value: &mut dyn Reflect, kind: Kind, tree: &Tree, nth: usize) {
        match (kind, tree) {
            (_, Tree::Word(word)) if word == "null" => value.set(Scalar::Null).expect("a field that may be null"),
            (Kind::Array(kind), Tree::Items(items)) => self.push(value.list_mut().expect("a list"), *kind, items),
            (Kind::Array(kind), item) => {
                self.push(value.list_mut().expect("a list"), *kind, std::slice::from_ref(item));
            }
            (Kind::Struct(_), tree) => self.fill(value.struct_mut().expect("a struct"), tree, nth),
            (_, Tree::Word(word)) => {
                let word = word.split('/').nth(nth).unwrap_or(word);
                value.set(self.scalar(kind, word)).unwrap_or_else(|_| panic!("{word} is no {kind}"));
            }
            _ => panic!("a {kind} is one word"),
        }
    }

    fn push(&self, list: &mut dyn List, kind: Kind, items: &[Tree]) {
        list.clear();
        for item in items {
            (0..item.count()).for_each(|nth| self.set(list.push(), kind, item, nth));
        }
    }

    fn scalar(&self, kind: Kind, word: &str) -> Scalar {
        match kind {
            Kind::Bool => Scalar::Bool(word == "true"),
            Kind::Uuid => Scalar::Uuid((self.id_of)(word)),
            Kind::String => Scalar::Bytes(word.into()),
            Kind::Bytes | Kind::Records => Scalar::Bytes(bytes(word)),
            _ => Scalar::Int(word.parse().unwrap_or_else(|_| panic!("{word} is no {kind}"))),
        }
    }
}

/// A user, as an Envelope names it.
pub(super) fn principal(user: &str) -> Vec<u8> {
    let data = DefaultPrincipalData { r#type: "User".into(), name: user.into(), token_authenticated: false };
    stored::prefixed(0, &data, 0).expect("it is short")
}

fn bytes(word: &str) -> Vec<u8> {
    const ATTRIBUTES: usize = 21;
    match word {
        "batch" => batch(&["a"]),
        "transactional-batch" => patched(&batch(&["a"]), ATTRIBUTES, &[0, 0x10]),
        "localhost" => vec![127, 0, 0, 1],
        "principal" => principal("nobody"),
        // A ListPartitionReassignments, without its size.
        "request" => vec![0, 46, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0],
        word => word.into(),
    }
}

/// What the errors of an answer are about, in words such as `orders 0, bills 29`. Their order says nothing.
///
/// An error stands behind the names around it, or behind the field that it is in if there are none. Without an error
/// or a name, the answer is `0`.
pub(super) fn errors(answer: &dyn Struct, version: i16, name_of: &dyn Fn(Uuid) -> String) -> Vec<String> {
    let mut said = Vec::new();
    Show { version, name_of }.show(answer, "", None, &mut said);
    if said.is_empty() {
        said.push("0".to_owned());
    }
    said.sort_unstable();
    said.dedup();
    said
}

/// The fields that name what an error is about.
const NAMES: [&str; 9] =
    ["name", "topic", "topicName", "groupId", "key", "transactionalId", "resourceName", "user", "entityName"];

/// Lists with names that are no part of the question.
const PASSED_OVER: [&str; 4] = ["configs", "supportedFeatures", "finalizedFeatures", "nodes"];

struct Show<'a> {
    version: i16,
    name_of: &'a dyn Fn(Uuid) -> String,
}

impl Show<'_> {
    /// The error of a struct, or of the first one in it that has any.
    fn first_code(&self, of: &dyn Struct) -> Option<i64> {
        let fields = of.schema().fields.iter().enumerate();
        let mut fields = fields.filter(|(_, field)| field.versions.contains(self.version));
        fields.find_map(|(i, field)| match of.field(i).get() {
            Value::Int(code) if field.name.ends_with("rrorCode") => Some(code),
            Value::List(list) if !list.is_empty() => match list.item(0).get() {
                Value::Struct(inner) => self.first_code(inner),
                _ => None,
            },
            _ => None,
        })
    }

    fn show(&self, of: &dyn Struct, around: &str, within: Option<&str>, said: &mut Vec<String>) {
        let fields = || {
            let all = of.schema().fields.iter().enumerate();
            all.filter(|(_, field)| field.versions.contains(self.version)).map(|(i, field)| (field, of.field(i).get()))
        };
        let name = fields().find_map(|(field, value)| match value {
            Value::String(name) if NAMES.contains(&field.name) && !name.is_empty() => {
                Some(String::from_utf8_lossy(name).into_owned())
            }
            _ => None,
        });
        let id = fields().find_map(|(field, value)| match value {
            Value::Uuid(id) if field.name == "topicId" => Some(id),
            _ => None,
        });
        let codes = fields().filter_map(|(field, value)| match value {
            Value::Int(code) if field.name.ends_with("rrorCode") => Some((field.name, code)),
            _ => None,
        });
        let codes = codes.collect::<Vec<_>>();
        let is_refused = self.first_code(of).is_some_and(|code| code != 0);
        let name = match (name, id) {
            // A client that may not see a topic must not learn its id, or that it exists.
            (Some(name), Some(id)) if is_refused && !id.is_zero() => Some(format!("{name} with its id")),
            (Some(name), Some(id)) if !is_refused && id.is_zero() => Some(format!("{name} without an id")),
            (None, Some(id)) => Some((self.name_of)(id)),
            (name, _) => name,
        };
        let has_name = name.is_some();
        let around = match name {
            Some(name) if around.is_empty() => name,
            Some(name) => format!("{around}/{name}"),
            None => around.to_owned(),
        };
        let count = said.len();
        for (field, value) in fields().filter(|(field, _)| !PASSED_OVER.contains(&field.name)) {
            match value {
                Value::Struct(inner) => self.show(inner, &around, Some(field.name), said),
                Value::List(list) => {
                    for i in 0..list.len() {
                        if let Value::Struct(inner) = list.item(i).get() {
                            self.show(inner, &around, Some(field.name), said);
                        }
                    }
                }
                // What a streams group lacks is no error.
                Value::String(text)
                    if field.name == "statusDetail" && String::from_utf8_lossy(text).contains("Unauthorized") =>
                {
                    said.push("status: unauthorized".to_owned());
                }
                Value::Int(bits) if field.name.ends_with("uthorizedOperations") && bits != i64::from(i32::MIN) => {
                    said.push(format!("{around} may {bits}").trim_start().to_owned());
                }
                _ => {}
            }
        }
        let has_more = said.len() > count;
        let what = if around.is_empty() { within.unwrap_or_default() } else { &around };
        for (i, (field, code)) in codes.iter().enumerate() {
            let is_shown = *code != 0 || i == 0 && !has_more && within.is_some();
            match i {
                _ if !is_shown => {}
                0 => said.push(format!("{what} {code}").trim_start().to_owned()),
                _ => said.push(format!("{what} {field} {code}").trim_start().to_owned()),
            }
        }
        if codes.is_empty() && has_name && !has_more {
            said.push(around);
        }
    }
}
