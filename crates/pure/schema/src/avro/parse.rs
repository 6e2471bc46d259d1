//! From text to types.
//!
//! It accepts more than Java's parser does by default, because registries hold such schemas: defaults that do not fit
//! their type, any characters in a name, and `{"type":"Name"}` for a name. `validate` rejects the first two.
//!
//! A record is known from its name on. So within `a.R`, the name `R` is that record, as the specification says, even
//! where Java 1.12.1 would take an earlier `R` that has no namespace.

use std::sync::Arc;

use super::{
    Imported, Schema, imported,
    logical::Logical,
    print::{self, Style},
    types::{Attributes, Enum, Field, Id, Kind, Link, Named, Record, Type, qualify, split},
    union::Union,
};
use crate::{
    Invalid, Map, SCHEMA_DEPTH_MAX, Set,
    error::excerpt,
    json::{Json, Node},
};

const TYPE_KEYS: [&str; 10] =
    ["type", "name", "namespace", "aliases", "doc", "fields", "symbols", "size", "items", "values"];
const FIELD_KEYS: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];

/// Every name within a namespace holds a copy of it.
const NAMESPACE_BYTES_MAX: usize = 500;

/// The memory of a type with its field or branch, and how often the types and the printer copy a full name.
const TYPE_BYTES: usize = 512;
const NAME_COPIES: usize = 6;

pub(crate) fn imports(text: &str) -> Result<Vec<String>, Invalid> {
    let none = Imported::default();
    let Parser { schema, early, .. } = Parser::read(text, &none)?;
    let missing = early.into_iter().map(|early| early.name).filter(|name| !schema.defined.contains_key(name));
    Ok(missing.collect::<Set<_>>().into_iter().collect())
}

impl Schema {
    /// The names of references do not matter: a text uses their types by the names that these have.
    pub(crate) fn parse(text: &str, references: &[(&str, &Arc<Self>)]) -> Result<Self, Invalid> {
        let references: Vec<_> = references.iter().map(|(_, schema)| Arc::clone(schema)).collect();
        let imported = imported(&references);
        let mut schema = Parser::read(text, &imported)?.link()?;
        schema.text = print::text(&schema, &imported, Style::Stored);
        schema.references = references;
        Ok(schema)
    }
}

/// A place that needs another look once all types are known.
struct Pending {
    id: Id,
    name: String,
    at: usize,
}

struct Parser<'a> {
    text: &'a str,
    imported: &'a Imported<'a>,
    schema: Schema,
    /// Names that are used before they are defined.
    early: Vec<Pending>,
    /// Definitions of a name that already has one.
    repeated: Vec<Pending>,
}

impl<'a> Parser<'a> {
    fn read(text: &'a str, imported: &'a Imported<'a>) -> Result<Self, Invalid> {
        let mut parser = Self { text, imported, schema: Schema::default(), early: Vec::new(), repeated: Vec::new() };
        // The tree is dropped here, but attributes, defaults and symbols keep copies of up to all of it.
        let (root, _tree) = budget::measure(|| Node::parse_with_comments(text))?;
        let root = root?;
        budget::charge(root.footprint())?;
        parser.schema.root = parser.any(&root, "", 0)?;
        Ok(parser)
    }

    fn link(self) -> Result<Schema, Invalid> {
        let Self { text, mut schema, early, repeated, .. } = self;
        for Pending { id, name, at } in early {
            let Some(target) = schema.defined.get(&name) else {
                let why = format!("{} is not a known type. Define it, or add a reference that does", excerpt(&name));
                return Err(Invalid::at(text, at, why));
            };
            schema.types[id].link = Some(Link::Own(*target));
        }
        let mut outlines = Map::default();
        for Pending { id, name, at } in repeated {
            let first = schema.get(id);
            let outline = outlines.entry(first).or_insert_with(|| print::outline(first.schema, first.ty));
            if *outline != print::outline(&schema, &schema.types[id]) {
                let place = if std::ptr::eq(first.schema, &schema) { "above" } else { "in a reference" };
                let why = format!(
                    "{} has a conflicting definition {place}. Rename it, or refer to it by name",
                    excerpt(&name)
                );
                return Err(Invalid::at(text, at, why));
            }
        }
        for id in 0..schema.types.len() {
            if let Kind::Union(union) = &mut schema.types[id].kind {
                let branches = std::mem::take(&mut union.branches);
                schema.types[id].kind = Kind::Union(Box::new(Union::new(&schema, branches)));
            }
        }
        Ok(schema)
    }

    fn any(&mut self, node: &Node, namespace: &str, depth: usize) -> Result<Id, Invalid> {
        budget::charge(TYPE_BYTES + NAME_COPIES * namespace.len())?;
        let word = match &node.value {
            Json::Text(word) => word,
            Json::Object(_) => self.text_of(self.member(node, "type", "type")?, "\"type\" within a type")?,
            Json::List(branches) => return self.union(branches, namespace, self.deeper(node, depth)?),
            _ => return Err(self.expected(node, "a type: a name, an object or an array")),
        };
        let mut part = |key| self.any(self.member(node, key, word)?, namespace, self.deeper(node, depth)?);
        let kind = match (word, &node.value) {
            ("record" | "error" | "enum" | "fixed", Json::Object(_)) => {
                return self.definition(node, word, namespace, depth);
            }
            ("array", Json::Object(_)) => Kind::Array(part("items")?),
            ("map", Json::Object(_)) => Kind::Map(part("values")?),
            _ => match Kind::primitive(word) {
                Some(kind) => kind,
                None => return Ok(self.name(node, word, namespace)),
            },
        };
        let (logical, attributes) = (Logical::of(&kind, node), attributes(node, &TYPE_KEYS));
        Ok(self.add(Type { kind, logical, attributes, ..Type::default() }))
    }

    fn add(&mut self, ty: Type) -> Id {
        self.schema.types.push(ty);
        self.schema.types.len() - 1
    }

    fn find(&self, name: &str) -> Option<Link> {
        let own = self.schema.defined.get(name).map(|id| Link::Own(*id));
        own.or_else(|| self.imported.get(name).map(|(schema, id)| Link::Imported(Arc::clone(schema), *id)))
    }

    /// The use of a name. One that is unknown in this namespace may mean a known type without a namespace.
    fn name(&mut self, node: &Node, written: &str, namespace: &str) -> Id {
        let name = qualify(written, namespace);
        let link = self.find(&name).or_else(|| self.find(written));
        if link.is_none() {
            self.early.push(Pending { id: self.schema.types.len(), name, at: node.at });
        }
        self.add(Type { link, ..Type::default() })
    }

    fn union(&mut self, nodes: &[Node], namespace: &str, depth: usize) -> Result<Id, Invalid> {
        let mut union = Union::default();
        for node in nodes {
            if node.items().is_some() {
                return Err(self.invalid(node, "a union cannot contain a union. Put all branches into one array"));
            }
            let id = self.any(node, namespace, depth)?;
            let name = match self.early.last() {
                Some(early) if early.id == id => &early.name,
                _ => self.schema.get(id).ty.name(),
            };
            if union.branches.insert(name.to_owned(), id).is_some() {
                return Err(self.invalid(node, format!("the union has {} twice. Remove one", excerpt(name))));
            }
        }
        Ok(self.add(Type { kind: Kind::Union(Box::new(union)), ..Type::default() }))
    }

    fn definition(&mut self, node: &Node, word: &str, namespace: &str, depth: usize) -> Result<Id, Invalid> {
        let named = self.named(node, word, namespace)?;
        let (name, link) = (named.name.clone(), self.find(&named.name));
        let id = self.schema.types.len();
        if link.is_some() {
            self.repeated.push(Pending { id, name: name.clone(), at: node.at });
        } else {
            self.schema.defined.insert(name.clone(), id);
        }
        // The name comes first, because the fields may use it.
        self.add(Type { named: Some(Box::new(named)), link, ..Type::default() });
        let mut attributes = attributes(node, &TYPE_KEYS);
        let kind = match word {
            "fixed" => self.fixed(node)?,
            "enum" => {
                attributes.retain(|(key, _)| key != "default");
                self.enumeration(node)?
            }
            _ => {
                let fields = self.fields(node, split(&name).0, self.deeper(node, depth)?)?;
                Kind::Record(Box::new(Record { fields, is_error: word == "error" }))
            }
        };
        let ty = &mut self.schema.types[id];
        (ty.logical, ty.kind, ty.attributes) = (Logical::of(&kind, node), kind, attributes);
        Ok(id)
    }

    fn named(&self, node: &Node, word: &str, namespace: &str) -> Result<Named, Invalid> {
        let written = self.member(node, "name", word)?;
        let namespace = node.get("namespace").and_then(Node::text).unwrap_or(namespace);
        let name = qualify(self.text_of(written, "a name")?, namespace);
        let (namespace, short) = split(&name);
        if short.is_empty() {
            return Err(self.expected(written, "a name"));
        }
        if Kind::primitive(&name).is_some() {
            return Err(self.invalid(written, format!("{name} is a primitive type. Choose another name")));
        }
        if namespace.len() > NAMESPACE_BYTES_MAX {
            let why = format!("the namespace is longer than {NAMESPACE_BYTES_MAX} bytes. Shorten it");
            return Err(self.invalid(node, why));
        }
        let aliases = self.aliases(node)?;
        budget::charge(aliases.len() * NAME_COPIES * namespace.len())?;
        let aliases = aliases.iter().map(|alias| qualify(alias, namespace)).collect();
        Ok(Named { name, aliases, doc: optional_text(node, "doc") })
    }

    fn fixed(&self, node: &Node) -> Result<Kind, Invalid> {
        let size = self.member(node, "size", "fixed")?;
        let bytes = size.number().and_then(|text| usize::try_from(text.parse::<i32>().ok()?).ok());
        bytes.map(Kind::Fixed).ok_or_else(|| self.expected(size, "a size: an integer from 0 to 2147483647"))
    }

    fn enumeration(&self, node: &Node) -> Result<Kind, Invalid> {
        let mut symbols = Set::default();
        for item in self.items_of(self.member(node, "symbols", "enum")?, "symbols")? {
            let symbol = self.text_of(item, "a symbol")?;
            if !symbols.insert(symbol.to_owned()) {
                return Err(self.invalid(item, format!("the enum has {} twice. Remove one", excerpt(symbol))));
            }
        }
        if let Some(default) = node.get("default")
            && default.text().is_some_and(|symbol| !symbols.contains(symbol))
        {
            return Err(self.expected(default, "one of the enum's symbols as its default"));
        }
        Ok(Kind::Enum(Box::new(Enum { symbols, default: optional_text(node, "default") })))
    }

    fn fields(&mut self, record: &Node, namespace: &str, depth: usize) -> Result<Map<String, Field>, Invalid> {
        let mut fields = Map::default();
        for node in self.items_of(self.member(record, "fields", "record")?, "fields")? {
            let written = self.member(node, "name", "field")?;
            let name = self.text_of(written, "a name")?;
            let ty = self.any(self.member(node, "type", "field")?, namespace, depth)?;
            if fields.insert(name.to_owned(), self.field(node, name, ty)?).is_some() {
                return Err(self.invalid(written, format!("the record has {} twice. Rename one", excerpt(name))));
            }
        }
        Ok(fields)
    }

    fn field(&self, node: &Node, name: &str, ty: Id) -> Result<Field, Invalid> {
        let order = match node.get("order").map(|order| (order, order.text().map(str::to_ascii_lowercase))) {
            None => None,
            Some((order, word)) => match word.as_deref() {
                Some("ascending") => None,
                Some("descending") => Some("descending"),
                Some("ignore") => Some("ignore"),
                _ => return Err(self.expected(order, r#"the order "ascending", "descending" or "ignore""#)),
            },
        };
        let mut default = node.get("default").cloned();
        // Java takes a string as the default of these, and prints it as a number.
        if let (Kind::Float | Kind::Double, Some(default)) = (&self.schema.types[ty].kind, &mut default)
            && let Some(number) = default.text().and_then(|text| text.parse::<f64>().ok())
            && number.is_finite()
        {
            default.value = Json::Number(format!("{number:?}"));
        }
        let (doc, aliases) = (optional_text(node, "doc"), self.aliases(node)?);
        Ok(Field {
            ty,
            key: crate::JsonKey::new(name),
            doc,
            default,
            order,
            aliases,
            attributes: attributes(node, &FIELD_KEYS),
        })
    }

    /// The specification allows any string here, so that a schema can get rid of an invalid name.
    fn aliases(&self, node: &Node) -> Result<Set<String>, Invalid> {
        let aliases = node.get("aliases").map_or(Ok(&[][..]), |aliases| self.items_of(aliases, "aliases"))?;
        aliases.iter().map(|alias| self.text_of(alias, "an alias").map(str::to_owned)).collect()
    }

    fn deeper(&self, node: &Node, depth: usize) -> Result<usize, Invalid> {
        let why = || format!("types nest more than {SCHEMA_DEPTH_MAX} levels deep. Move some into a reference");
        if depth < SCHEMA_DEPTH_MAX { Ok(depth + 1) } else { Err(self.invalid(node, why())) }
    }

    fn member<'n>(&self, node: &'n Node, key: &str, owner: &str) -> Result<&'n Node, Invalid> {
        node.get(key).ok_or_else(|| match node.value {
            Json::Object(_) => self.invalid(node, format!("this {owner} has no \"{key}\". Add it")),
            _ => self.expected(node, &format!("an object for a {owner}")),
        })
    }

    fn text_of<'n>(&self, node: &'n Node, what: &str) -> Result<&'n str, Invalid> {
        node.text().ok_or_else(|| self.expected(node, &format!("a string for {what}")))
    }

    fn items_of<'n>(&self, node: &'n Node, what: &str) -> Result<&'n [Node], Invalid> {
        node.items().ok_or_else(|| self.expected(node, &format!("an array of {what}")))
    }

    fn expected(&self, node: &Node, what: &str) -> Invalid {
        self.invalid(node, format!("expected {what}, found {}", node.described()))
    }

    fn invalid(&self, node: &Node, why: impl Into<String>) -> Invalid {
        Invalid::at(self.text, node.at, why)
    }
}

fn optional_text(node: &Node, key: &str) -> Option<String> {
    node.get(key)?.text().map(str::to_owned)
}

fn attributes(node: &Node, reserved: &[&str]) -> Attributes {
    node.members().unwrap_or_default().iter().filter(|(key, _)| !reserved.contains(&&**key)).cloned().collect()
}
