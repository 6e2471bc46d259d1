//! From plain JSON, or Avro's own JSON, to the binary encoding.
//!
//! The same string is other bytes in each of the two, so the caller names the [`Dialect`], and nothing is guessed. In
//! plain JSON, the value of a union is read in this order:
//!
//! - An object whose only key names a branch is a wrapper, unless the decoder prints such an object bare (see `union`).
//! - A bare value goes to the branch that has its sort of JSON.
//! - If several have that sort, it has to fit only one. A number means the same in int, long, double and float, so the
//!   first that it fits will do, with double and then float last, because they round.
//!
//! Defaults are as the specification has them: bytes in ISO-8859-1, and bare values of the first branch that fits.

use super::{
    Schema,
    logical::{Logical, STORED_PREFIX, whole},
    types::{Kind, Record, Ty},
    union::{Sort, Union},
};
use crate::{
    DECODED_BYTES_MAX, Dialect, Map, Unfit, VALUE_DEPTH_MAX,
    error::excerpt,
    json::{Json, Node},
    plain::{parse_bytes, parse_not_finite},
};

/// Defaults can hold defaults, and unions try their branches, so the input alone does not bound the work.
const STEPS_FREE: usize = 1 << 20;
const STEPS_PER_VALUE: usize = 256;

const WRAPPER: &str = r#"{"type's name": value}"#;

impl Schema {
    pub(crate) fn encode(&self, value: &Node, dialect: Dialect, out: &mut Vec<u8>) -> Result<(), Unfit> {
        let (steps_left, end) = (STEPS_FREE + STEPS_PER_VALUE * size(value), out.len() + DECODED_BYTES_MAX);
        let mut encoder =
            Encoder { charged: out.len(), dialect, out, end, steps_left, limit: None, tried: Map::default() };
        let encoded = encoder.value(self.root(), value, Place { depth: 0, is_default: false });
        encoder.limit.map_or(encoded, Err)
    }
}

/// The encoding of a field's default, if it is valid and takes no more than `steps_left`.
pub(super) fn default<'a>(ty: Ty<'a>, value: &'a Node, steps_left: &mut usize) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    let mut encoder = Encoder {
        charged: 0,
        dialect: Dialect::Avro,
        out: &mut out,
        end: DECODED_BYTES_MAX,
        steps_left: *steps_left,
        limit: None,
        tried: Map::default(),
    };
    let is_valid = encoder.value(ty, value, Place { depth: 0, is_default: true }).is_ok() && encoder.limit.is_none();
    *steps_left = encoder.steps_left;
    is_valid.then_some(out)
}

/// What a value costs without its parts.
fn steps(value: &Node) -> usize {
    1 + value.text().or(value.number()).map_or(0, str::len) / 16
}

fn size(value: &Node) -> usize {
    match &value.value {
        Json::List(items) => 1 + items.iter().map(size).sum::<usize>(),
        Json::Object(members) => 1 + members.iter().map(|(_, member)| size(member)).sum::<usize>(),
        _ => steps(value),
    }
}

pub(super) fn write_long(number: i64, out: &mut Vec<u8>) {
    let mut bits = (number << 1 ^ number >> 63).cast_unsigned();
    while bits >= 0x80 {
        out.push(bits as u8 | 0x80);
        bits >>= 7;
    }
    out.push(bits as u8);
}

pub(super) fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_long(bytes.len() as i64, out);
    out.extend_from_slice(bytes);
}

#[derive(Clone, Copy)]
struct Place {
    depth: usize,
    is_default: bool,
}

/// The index of a branch, and the value for it.
type Reading<'a> = (usize, &'a Node);

struct Encoder<'a, 'o> {
    dialect: Dialect,
    out: &'o mut Vec<u8>,
    /// The length that `out` may reach.
    end: usize,
    /// The length of `out` that the budget covers.
    charged: usize,
    steps_left: usize,
    /// Why it gave up. No other branch is tried after that.
    limit: Option<Unfit>,
    /// What came of each object for which several branches were tried. Without it, nested unions would take exponential
    /// time.
    tried: Map<(Ty<'a>, *const Node), Result<Reading<'a>, Unfit>>,
}

impl<'a> Encoder<'a, '_> {
    fn value(&mut self, ty: Ty<'a>, node: &'a Node, place: Place) -> Result<(), Unfit> {
        self.spend(steps(node))?;
        let inner = Place { depth: place.depth + 1, ..place };
        match (ty.kind(), &node.value) {
            (Kind::Union(union), _) => self.union(ty, union, node, place),
            (Kind::Record(_) | Kind::Array(_) | Kind::Map(_), _) if place.depth >= VALUE_DEPTH_MAX => {
                Err(self.give_up(format!("the value has more than {VALUE_DEPTH_MAX} levels")))
            }
            (Kind::Record(record), Json::Object(members)) => self.record(ty, record, members, inner),
            (Kind::Array(part), Json::List(items)) => self.block(items, |this, index, item| {
                this.value(ty.part(*part), item, inner).map_err(|unfit| unfit.in_item(index))
            }),
            (Kind::Map(part), Json::Object(members)) => self.block(members, |this, _, (key, member)| {
                write_bytes(key.as_bytes(), this.out);
                this.value(ty.part(*part), member, inner).map_err(|unfit| unfit.in_field(key))
            }),
            _ => self.scalar(ty, node, place).ok_or_else(|| self.mismatch(ty, node, place)),
        }
    }

    fn mismatch(&self, ty: Ty<'_>, node: &Node, place: Place) -> Unfit {
        let count = match ty.kind() {
            Kind::Bytes => "bytes".to_owned(),
            Kind::Fixed(size) => format!("{size} bytes"),
            _ => return expected(&expectation(ty), node),
        };
        if place.is_default || self.dialect == Dialect::Avro {
            let of =
                if ty.logical.is_some_and(Logical::is_decimal) { " of a decimal within its precision" } else { "" };
            return expected(&format!("{count}{of} as a string in ISO-8859-1"), node);
        }
        let may_be_avro_json = node.text().is_some() && self.dialect != Dialect::Csv;
        Unfit { may_be_avro_json, ..expected(&expectation(ty), node) }
    }

    fn block<T>(
        &mut self,
        items: &'a [T],
        mut write: impl FnMut(&mut Self, usize, &'a T) -> Result<(), Unfit>,
    ) -> Result<(), Unfit> {
        if !items.is_empty() {
            write_long(items.len() as i64, self.out);
        }
        for (index, item) in items.iter().enumerate() {
            write(self, index, item)?;
        }
        self.out.push(0);
        Ok(())
    }

    fn record(&mut self, ty: Ty<'a>, of: &'a Record, members: &'a [(String, Node)], place: Place) -> Result<(), Unfit> {
        self.spend(of.fields.len().max(members.len()) / 16)?;
        let mut given = vec![None; of.fields.len()];
        for (key, member) in members {
            match of.fields.get_index_of(key) {
                Some(index) => given[index] = Some(member),
                None if place.is_default => {}
                None => return Err(Unfit::new(format!("{} has no such field", excerpt(ty.name()))).in_field(key)),
            }
        }
        for ((name, field), given) in of.fields.iter().zip(given) {
            let ty = ty.part(field.ty);
            let written = match (given, &field.default) {
                (Some(member), _) => self.value(ty, member, place),
                (None, Some(default)) => {
                    self.value(ty, default, Place { is_default: true, ..place }).map_err(|unfit| {
                        let why = || format!("it is missing, and its default in the schema is invalid ({unfit})");
                        if place.is_default { unfit.clone() } else { Unfit::new(why()) }
                    })
                }
                (None, None) if ty.branches().any(|branch| matches!(branch.kind, Kind::Null)) => {
                    Err(Unfit::new("it is missing, and has no default. Write null if it has no value"))
                }
                (None, None) => Err(Unfit::new("it is missing, and has no default")),
            };
            written.map_err(|unfit| unfit.in_field(name))?;
        }
        Ok(())
    }

    fn union(&mut self, ty: Ty<'a>, union: &'a Union, node: &'a Node, place: Place) -> Result<(), Unfit> {
        if place.is_default {
            return self.search(ty, union, node, place);
        }
        let sort = Sort::of_json(&node.value);
        let bare = union.owner(sort).map(|index| (index, node));
        let wrapped = match node.members() {
            Some([(name, inner)]) => union.branches.get_index_of(name).map(|index| (name, (index, inner))),
            _ => None,
        };
        let may_have = |name: &str, (index, _): Reading<'_>| match ty.part(union.branches[index]).kind() {
            Kind::Record(record) => record.fields.contains_key(name),
            _ => true,
        };
        let is_plain = self.dialect != Dialect::Avro;
        match (wrapped, bare) {
            (Some((name, _)), Some(bare)) if is_plain && !union.wraps && may_have(name, bare) => {
                self.branch(ty, union, bare, place).map_err(|unfit| Unfit { may_be_avro_json: true, ..unfit })
            }
            (Some((_, wrapped)), _) => self.branch(ty, union, wrapped, place),
            (None, Some(bare)) if is_plain || sort == Sort::Null => self.branch(ty, union, bare, place),
            _ if is_plain => self.search(ty, union, node, place),
            _ => Err(expected(&format!("{WRAPPER} with one of the types {}", listed(union.branches.keys())), node)),
        }
    }

    /// Tries the branches for a value that does not tell its own.
    fn search(&mut self, ty: Ty<'a>, union: &'a Union, node: &'a Node, place: Place) -> Result<(), Unfit> {
        let (key, sort) = ((ty, std::ptr::from_ref(node)), Sort::of_json(&node.value));
        if let Some(known) = self.tried.get(&key) {
            return self.branch(ty, union, known.clone()?, place);
        }
        let rank = move |branch: Ty<'_>| match branch.kind {
            Kind::Double if !place.is_default => 1,
            Kind::Float if !place.is_default => 2,
            _ => 0,
        };
        let candidates = (0..3).flat_map(|turn| {
            ty.branches().enumerate().filter(move |(_, branch)| sort.may_be(branch) && rank(*branch) == turn)
        });
        let is_number = |branch: Ty<'_>| {
            branch.logical.is_none() && matches!(branch.kind, Kind::Int | Kind::Long | Kind::Float | Kind::Double)
        };
        let (mut attempts, mut failure, mut found, mut rival) = (0, None, None, None);
        for (index, branch) in candidates {
            if found.is_some_and(|(_, first)| place.is_default || is_number(first) && is_number(branch)) {
                continue;
            }
            attempts += 1;
            let start = self.out.len();
            match self.branch(ty, union, (index, node), place) {
                Ok(()) if found.is_none() => found = Some((index, branch)),
                Ok(()) => {
                    rival = Some(branch);
                    break;
                }
                Err(unfit) => {
                    self.out.truncate(start);
                    self.spend(0)?;
                    failure = Some(unfit);
                }
            }
        }
        self.spend(union.branches.len() / 16)?;
        let outcome = match (found, rival) {
            (Some((_, first)), Some(second)) => {
                let (first, second) = (excerpt(first.name()), excerpt(second.name()));
                Err(Unfit::new(format!("it matches both {first} and {second}. Use {WRAPPER}")))
            }
            (Some((index, _)), None) => Ok((index, node)),
            (None, _) => Err(failure.filter(|_| attempts == 1).unwrap_or_else(|| no_branch(union, node, attempts > 1))),
        };
        if attempts > 1 && sort == Sort::Object {
            budget::charge(256 + outcome.as_ref().err().map_or(0, |unfit| unfit.path.len() + unfit.why.len()))?;
            self.tried.insert(key, outcome.clone());
        }
        outcome.map(drop)
    }

    fn branch(&mut self, ty: Ty<'a>, union: &Union, (index, node): Reading<'a>, place: Place) -> Result<(), Unfit> {
        write_long(index as i64, self.out);
        // The decoder counts a wrapper as a level.
        let depth = place.depth + usize::from(union.owner(Sort::of_json(&node.value)) != Some(index));
        self.value(ty.part(union.branches[index]), node, Place { depth, ..place })
    }

    fn scalar(&mut self, ty: Ty<'_>, node: &Node, place: Place) -> Option<()> {
        let is_cell = self.dialect == Dialect::Csv && !place.is_default;
        let integer = || match &node.value {
            Json::Number(text) if is_cell && ty.logical.is_some_and(|logical| !logical.is_unix_timestamp(text)) => None,
            Json::Number(text) => text.parse().ok().or_else(|| whole(text, 0)),
            _ => ty.logical?.read_time(node.text()?),
        };
        let not_finite = || parse_not_finite(node.text()?);
        match (ty.kind(), &node.value) {
            (Kind::Null, Json::Null) => {}
            (Kind::Boolean, Json::Bool(value)) => self.out.push((*value).into()),
            (Kind::Int, _) => write_long(i32::try_from(integer()?).ok()?.into(), self.out),
            (Kind::Long, _) => write_long(integer()?, self.out),
            (Kind::Float, Json::Number(text)) => {
                self.out.extend(text.parse::<f32>().ok().filter(|number| number.is_finite())?.to_le_bytes());
            }
            (Kind::Double, Json::Number(text)) => {
                self.out.extend(text.parse::<f64>().ok().filter(|number| number.is_finite())?.to_le_bytes());
            }
            (Kind::Float, _) => self.out.extend((not_finite()? as f32).to_le_bytes()),
            (Kind::Double, _) => self.out.extend(not_finite()?.to_le_bytes()),
            // An empty cell is no UUID, and deserializers fail on it.
            (Kind::String, Json::Text(text))
                if is_cell && text.is_empty() && matches!(ty.logical, Some(Logical::Uuid)) =>
            {
                return None;
            }
            (Kind::String, Json::Text(text)) => write_bytes(text.as_bytes(), self.out),
            (Kind::Enum(of), Json::Text(text)) => write_long(of.symbols.get_index_of(text)? as i64, self.out),
            (Kind::Bytes, _) => write_bytes(&bytes_of(ty, node, self.dialect, place)?, self.out),
            (Kind::Fixed(size), _) if *size <= DECODED_BYTES_MAX => {
                let bytes = bytes_of(ty, node, self.dialect, place)?;
                self.charge_up_to(self.out.len() + size).ok()?;
                // Only a decimal can be shorter.
                let sign = if bytes.first().is_some_and(|byte| *byte >= 0x80) { 0xff } else { 0 };
                self.out.resize(self.out.len() + size.checked_sub(bytes.len())?, sign);
                self.out.extend(bytes);
            }
            _ => return None,
        }
        Some(())
    }

    fn spend(&mut self, steps: usize) -> Result<(), Unfit> {
        if let Some(limit) = &self.limit {
            return Err(limit.clone());
        }
        if self.out.len() > self.end {
            return Err(self.give_up(format!("the record exceeds {} MiB", DECODED_BYTES_MAX >> 20)));
        }
        self.charge_up_to(self.out.len())?;
        let why = "resolving defaults and union branches takes too long. Specify more fields, and wrap union values";
        self.steps_left = self.steps_left.checked_sub(steps).ok_or_else(|| self.give_up(why.to_owned()))?;
        Ok(())
    }

    fn charge_up_to(&mut self, length: usize) -> Result<(), Unfit> {
        if length > self.charged {
            budget::charge(2 * (length - self.charged)).map_err(|error| self.give_up(error.to_string()))?;
            self.charged = length;
        }
        Ok(())
    }

    fn give_up(&mut self, why: String) -> Unfit {
        self.limit.insert(Unfit::new(why)).clone()
    }
}

fn bytes_of(ty: Ty<'_>, node: &Node, dialect: Dialect, place: Place) -> Option<Vec<u8>> {
    let decimal = ty.logical.filter(|logical| logical.is_decimal());
    let has_size = |bytes: &Vec<u8>| !matches!(ty.kind, Kind::Fixed(size) if size != bytes.len());
    let latin = |text: &str| text.chars().map(|char| u8::try_from(char).ok()).collect::<Option<_>>().filter(has_size);
    match (&node.value, dialect) {
        // Registries hold defaults such as 0 for a decimal, which the specification does not allow.
        (Json::Text(text), _) if place.is_default => latin(text).or_else(|| ty.logical?.read_bytes(text)),
        (Json::Number(text), _) if place.is_default || dialect != Dialect::Avro => decimal?.read_bytes(text),
        (Json::Text(text), Dialect::Avro) => {
            latin(text).filter(|bytes| decimal.is_none_or(|decimal| decimal.decimal_in(bytes).is_some()))
        }
        // Never a number in quotes: "2" is 0.50 in Avro's own JSON.
        (Json::Text(text), Dialect::Plain | Dialect::Csv) => match ty.logical {
            Some(_) if decimal.is_some() => parse_bytes(text.strip_prefix(STORED_PREFIX)?).filter(has_size),
            Some(logical) => logical.read_bytes(text),
            None => parse_bytes(text).filter(has_size),
        },
        _ => None,
    }
}

fn expected(what: &str, node: &Node) -> Unfit {
    Unfit::new(format!("expected {what}, found {}", node.described()))
}

fn expectation(ty: Ty<'_>) -> String {
    let words = match ty.kind() {
        Kind::String if matches!(ty.logical, Some(Logical::Uuid)) => "a UUID",
        Kind::String => "a string",
        _ if ty.logical.is_some() => return ty.logical.map(Logical::expectation).unwrap_or_default(),
        Kind::Null => "null",
        Kind::Boolean => "true or false",
        Kind::Int => "a 32-bit integer",
        Kind::Long => "a 64-bit integer",
        Kind::Float => "a number in the range of a float",
        Kind::Double => "a number in the range of a double",
        Kind::Bytes => "bytes in base64",
        Kind::Fixed(size) => return format!("{size} bytes in base64"),
        Kind::Enum(of) => return format!("one of the symbols {}", listed(of.symbols.iter())),
        Kind::Array(_) => "an array",
        Kind::Record(_) | Kind::Map(_) | Kind::Union(_) => "an object",
    };
    words.to_owned()
}

fn no_branch(union: &Union, node: &Node, is_ambiguous: bool) -> Unfit {
    let mut unfit = expected(&format!("one of the types {}", listed(union.branches.keys())), node);
    if is_ambiguous {
        unfit.why.push_str(&format!(". Use {WRAPPER} to see why the value does not match"));
    }
    unfit
}

fn listed<'a>(names: impl ExactSizeIterator<Item = &'a String>) -> String {
    const NAMES_MAX: usize = 10;
    let more = (names.len() > NAMES_MAX).then(|| "…".to_owned());
    format!("[{}]", names.take(NAMES_MAX).map(|name| excerpt(name)).chain(more).collect::<Vec<_>>().join(", "))
}
