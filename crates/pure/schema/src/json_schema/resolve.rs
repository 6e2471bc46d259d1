//! Finds the schema that a `$ref` means, among a document and the references that the registry gave it.

use std::{ptr, sync::Arc};

use super::{rule::RULE_BYTES, uri};
use crate::{
    Map, SCHEMA_DEPTH_MAX,
    error::excerpt,
    json::{Json, Node},
};

/// Each relative address repeats its base.
const ADDRESS_BYTES_MAX: usize = 2048;

/// Keywords with a schema, or with an array of them.
const WITH_SCHEMAS: [&str; 16] = [
    "additionalItems",
    "additionalProperties",
    "allOf",
    "anyOf",
    "contains",
    "contentSchema",
    "else",
    "if",
    "items",
    "not",
    "oneOf",
    "prefixItems",
    "propertyNames",
    "then",
    "unevaluatedItems",
    "unevaluatedProperties",
];

/// Keywords with an object of schemas.
const WITH_NAMED_SCHEMAS: [&str; 6] =
    ["$defs", "definitions", "dependencies", "dependentSchemas", "patternProperties", "properties"];

pub(super) struct Document {
    pub(super) root: Node,
    pub(super) references: Vec<(String, Arc<Document>)>,
}

/// A long chain of references would otherwise be dropped by recursion.
impl Drop for Document {
    fn drop(&mut self) {
        while let Some((_, reference)) = self.references.pop() {
            if let Some(mut last) = Arc::into_inner(reference) {
                self.references.append(&mut last.references);
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
}

impl Draft {
    /// The draft that has its meta-schema, or a part of it, at this address.
    fn at(address: &str) -> Option<Self> {
        let path = address.split_once("://")?.1.trim_start_matches("www.").strip_prefix("json-schema.org/")?;
        let drafts = [
            ("draft-04/", Self::V4),
            ("draft-06/", Self::V6),
            ("draft-07/", Self::V7),
            ("schema", Self::V7),
            ("draft/2019-09/", Self::V2019),
            ("draft/2020-12/", Self::V2020),
        ];
        drafts.into_iter().find(|(prefix, _)| path.starts_with(prefix)).map(|(_, draft)| draft)
    }
}

/// A document, or a schema in it that has an address of its own.
pub(super) struct Resource<'a> {
    pub(super) document: usize,
    pub(super) draft: Draft,
    pub(super) dynamic_anchors: Map<&'a str, &'a Node>,
    anchors: Map<&'a str, &'a Node>,
    root: &'a Node,
    address: String,
}

#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) node: &'a Node,
    pub(super) resource: usize,
}

pub(super) enum Target<'a> {
    At(Place<'a>),
    /// A draft's own schema for schemas, or with `is_part` something in it.
    Meta {
        is_part: bool,
    },
    NoDocument,
    NoFragment,
}

/// What is wrong, and where.
pub(super) struct Fault<'a>(pub(super) Place<'a>, pub(super) String);

#[derive(Default)]
pub(super) struct Resolver<'a> {
    pub(super) resources: Vec<Resource<'a>>,
    /// With the name under which each was first met, and its root resource. The first is the one being parsed.
    documents: Map<*const Document, (&'a str, usize)>,
    by_root: Map<*const Node, usize>,
    /// What an address means in one document. Two references may bring different versions of a third.
    near: Map<(usize, String), usize>,
    anywhere: Map<String, usize>,
    /// The members of objects that pointers went through, because `Node::get` looks at all of them.
    members: Map<*const Node, Map<&'a str, &'a Node>>,
}

impl<'a> Resolver<'a> {
    /// Learns the addresses of a document and of all that it refers to.
    pub(super) fn load(&mut self, first: &'a Document) -> Result<Place<'a>, Fault<'a>> {
        let mut documents = vec![first];
        self.add_document("", first)?;
        let mut index = 0;
        while let Some(document) = documents.get(index).copied() {
            let base = self.resources[self.documents[index].1].address.clone();
            for (name, reference) in &document.references {
                if !self.documents.contains_key(&Arc::as_ptr(reference)) {
                    self.add_document(name, reference)?;
                    documents.push(reference);
                }
                let (name, resource) = (uri::split(name).0, self.documents[&Arc::as_ptr(reference)].1);
                for address in [uri::join("", name), uri::join(&base, name), self.resources[resource].address.clone()] {
                    let place = Place { node: &first.root, resource: 0 };
                    budget::charge(256 + 2 * address.len()).map_err(|error| Fault(place, error.to_string()))?;
                    self.name(index, address, resource);
                }
            }
            index += 1;
        }
        Ok(Place { node: &first.root, resource: 0 })
    }

    pub(super) fn document_name(&self, document: usize) -> &str {
        self.documents[document].0
    }

    fn name(&mut self, document: usize, address: String, resource: usize) {
        self.anywhere.entry(address.clone()).or_insert(resource);
        self.near.entry((document, address)).or_insert(resource);
    }

    fn add_document(&mut self, name: &'a str, document: &'a Document) -> Result<(), Fault<'a>> {
        let (index, _) = self.documents.insert_full(document, (name, self.resources.len()));
        let mut left = vec![(&document.root, None, 0)];
        while let Some((node, outer, depth)) = left.pop() {
            let resource = self.add_schema(index, node, outer);
            let place = Place { node, resource };
            let of_resource =
                if outer == Some(resource) { 0 } else { 1024 + 3 * self.resources[resource].address.len() };
            let of_anchor = node.get("$dynamicAnchor").map_or(0, |name| RULE_BYTES + name.footprint());
            budget::charge(of_resource + of_anchor).map_err(|error| Fault(place, error.to_string()))?;
            if depth > SCHEMA_DEPTH_MAX {
                return Err(Fault(place, format!("it has more than {SCHEMA_DEPTH_MAX} levels. Move some into $defs")));
            }
            if self.resources[resource].address.len() > ADDRESS_BYTES_MAX {
                return Err(Fault(place, format!("its $id is longer than {ADDRESS_BYTES_MAX} bytes. Shorten it")));
            }
            for (keyword, value) in node.members().unwrap_or_default() {
                let inner = |node| (node, Some(resource), depth + 1);
                if WITH_SCHEMAS.contains(&&**keyword) {
                    left.extend(value.items().unwrap_or(std::slice::from_ref(value)).iter().map(inner));
                } else if WITH_NAMED_SCHEMAS.contains(&&**keyword) {
                    left.extend(value.members().unwrap_or_default().iter().map(|(_, node)| inner(node)));
                }
            }
        }
        Ok(())
    }

    /// Notes the names that a schema gives itself, and returns its resource.
    fn add_schema(&mut self, document: usize, node: &'a Node, outer: Option<usize>) -> usize {
        let text = |keyword| node.get(keyword).and_then(Node::text);
        let (base, inherited) =
            outer.map(|outer| &self.resources[outer]).map_or(("", Draft::V7), |outer| (&outer.address, outer.draft));
        let draft = text("$schema").and_then(Draft::at).unwrap_or(inherited);
        let id = if draft == Draft::V4 { text("id").or(text("$id")) } else { text("$id") };
        // Old drafts ignore what stands beside `$ref`, but generators put it beside the `$id` of a whole document.
        let id = id.filter(|_| draft >= Draft::V2019 || outer.is_none() || text("$ref").is_none());
        let (address, fragment) = uri::split(id.unwrap_or_default());
        let index = outer.filter(|_| address.is_empty()).unwrap_or(self.resources.len());
        if index == self.resources.len() {
            let (address, anchors, dynamic_anchors) = (uri::join(base, address), Map::default(), Map::default());
            self.name(document, address.clone(), index);
            self.by_root.insert(node, index);
            self.resources.push(Resource { document, draft, dynamic_anchors, anchors, root: node, address });
        }
        let resource = &mut self.resources[index];
        let is_recursive = matches!(node.get("$recursiveAnchor"), Some(Node { value: Json::Bool(true), .. }));
        let dynamic = text("$dynamicAnchor").or((is_recursive && ptr::eq(node, resource.root)).then_some(""));
        resource.dynamic_anchors.extend(dynamic.map(|name| (name, node)));
        resource.anchors.extend([Some(fragment), text("$anchor"), dynamic].into_iter().flatten().map(|a| (a, node)));
        index
    }

    /// The place of a node that is directly inside `outer`.
    pub(super) fn inside(&self, outer: Place<'a>, node: &'a Node) -> Place<'a> {
        Place { node, resource: self.by_root.get(&ptr::from_ref(node)).copied().unwrap_or(outer.resource) }
    }

    pub(super) fn resolve(&mut self, from: usize, reference: &str) -> Target<'a> {
        let (name, fragment) = uri::split(reference);
        let resource = if name.is_empty() {
            from
        } else {
            let Resource { document, address: base, .. } = &self.resources[from];
            let keys = [base, ""].map(|base| (*document, uri::join(base, name)));
            let near = keys.iter().find_map(|key| self.near.get(key));
            match near.or_else(|| keys.iter().find_map(|(_, address)| self.anywhere.get(address))) {
                Some(resource) => *resource,
                None if Draft::at(&keys[0].1).is_some() => return Target::Meta { is_part: !fragment.is_empty() },
                None => return Target::NoDocument,
            }
        };
        self.find(resource, &uri::decoded(fragment)).map_or(Target::NoFragment, Target::At)
    }

    fn find(&mut self, resource: usize, fragment: &str) -> Option<Place<'a>> {
        let root = Place { node: self.resources[resource].root, resource };
        match fragment.strip_prefix('/') {
            Some("") => self.step(root, "").or(Some(root)),
            Some(pointer) => pointer.split('/').try_fold(root, |place, step| self.step(place, step)),
            None if fragment.is_empty() => Some(root),
            None => self.resources[resource].anchors.get(fragment).map(|node| Place { node, resource }),
        }
    }

    fn step(&mut self, place: Place<'a>, step: &str) -> Option<Place<'a>> {
        let node = match &place.node.value {
            Json::List(items) => items.get(step.parse::<usize>().ok()?)?,
            Json::Object(members) => {
                let by_name = || members.iter().map(|(name, node)| (&**name, node)).collect();
                let name = step.replace("~1", "/").replace("~0", "~");
                *self.members.entry(place.node).or_insert_with(by_name).get(&*name)?
            }
            _ => return None,
        };
        Some(self.inside(place, node))
    }
}

impl Target<'_> {
    /// What to tell the author of a reference that leads nowhere.
    pub(super) fn advice(&self, reference: &str) -> String {
        let (whole, name) = (excerpt(reference), excerpt(uri::split(reference).0));
        match self {
            Self::NoDocument => format!(
                "$ref {whole} points to another document, which Milena does not fetch. Register that document, and \
                 add a reference with the name {name}"
            ),
            _ => format!("$ref {whole} cannot be resolved. Define it, or correct what follows the #"),
        }
    }
}
