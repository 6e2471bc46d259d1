//! Converts the cells of a CSV row to the JSON types that a schema expects.
//!
//! A cell that is not clearly a value of its field's type, such as `1,5`, stays a string, so the encoder rejects it and
//! names the field.

use client::producer::NewRecord;
use protocol::sorted::SortedMap;
use schema::{
    Shape,
    json::{Json, Node, write_text},
};
use tools_common::schemas::Encoder;

/// The formats of JSON Schema that no empty string has. The encoder does not validate formats, but consumers do.
const NONEMPTY_FORMATS: [&str; 10] =
    ["date", "date-time", "duration", "email", "hostname", "ipv4", "ipv6", "time", "uri", "uuid"];

#[derive(Debug)]
pub(super) struct TypedRows {
    encoder: Encoder,
    fields: SortedMap<String, Field>,
    /// The kind of the columns that the schema does not name.
    other_kind: Kind,
}

#[derive(Debug)]
struct Field {
    declared: Kind,
    /// The kind of the current row's cell.
    kind: Kind,
    empty: Empty,
    /// Whether `empty` is final. A shape does not tell whether a string may be empty, as that of an enum may not, nor
    /// whether an optional field may be null or only absent. The encoder decides that at the first empty cell.
    is_settled: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Integer,
    /// Other numbers, booleans and times. The encoder decides which numbers are times: see [`schema::Dialect::Csv`].
    Literal,
    Text,
    /// The shape has no single type for the column. The encoder decides between `Text` and `Literal` for each cell
    /// that could be either.
    Undecided,
}

/// What an empty cell becomes, in order of preference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Empty {
    Text,
    Null,
    Absent,
}

impl TypedRows {
    /// Returns `None` unless the encoder reads plain JSON.
    pub(super) fn new(encoder: Encoder) -> Option<Self> {
        let (fields, other_kind) = columns_of(encoder.shape()?);
        let fields = fields.into_iter().map(|field| (field.name, Field::of(&field.shape, field.is_optional)));
        Some(Self { encoder, fields: fields.collect(), other_kind })
    }

    /// The JSON object for a row of column names and cells.
    pub(super) fn object(&mut self, row: &[(&str, &str)]) -> String {
        for (name, _) in row {
            match self.fields.get_mut(*name) {
                Some(field) => field.kind = field.declared,
                None => _ = self.fields.insert((*name).to_owned(), Field::new(self.other_kind, true)),
            }
        }
        loop {
            let object = self.write(row);
            let open = row.iter().filter(|(name, cell)| self.fields[*name].is_open(cell)).collect::<Vec<_>>();
            if open.is_empty() {
                return object;
            }
            let mut record = NewRecord { value: Some(object.clone().into_bytes()), ..NewRecord::default() };
            let Err(unfit) = self.encoder.encode(&mut record) else {
                open.into_iter().for_each(|(name, cell)| self.field(name).accepted(cell));
                return object;
            };
            // The import reports any other mismatch, with the line number.
            let Some((name, cell)) = open.into_iter().find(|(name, _)| *name == unfit.path) else { return object };
            self.field(name).rejected(cell);
        }
    }

    /// Whether a spreadsheet may have formatted this cell so that it reads as another number.
    pub(super) fn may_misread(&self, name: &str, cell: &str, has_decimal_comma: bool) -> bool {
        match self.fields.get(name).map(|field| field.kind) {
            Some(Kind::Integer) => may_be_formatted(cell.trim_ascii()),
            Some(Kind::Literal) => has_decimal_comma && may_be_grouped(cell.trim_ascii()),
            _ => false,
        }
    }

    fn field(&mut self, name: &str) -> &mut Field {
        self.fields.get_mut(name).expect("every column has a field")
    }

    fn write(&self, row: &[(&str, &str)]) -> String {
        let mut object = String::from("{");
        for &(name, cell) in row {
            let field = &self.fields[name];
            let cell = field.kind.trim(cell);
            let literal = match field.empty {
                _ if !cell.is_empty() => field.kind.literal(cell),
                Empty::Text => None,
                Empty::Null => Some("null"),
                Empty::Absent => continue,
            };
            if object.len() > 1 {
                object.push(',');
            }
            write_text(name, &mut object);
            object.push(':');
            match literal {
                Some(literal) => object.push_str(literal),
                None => write_text(cell, &mut object),
            }
        }
        object + "}"
    }
}

/// The declared fields, and the kind of any other column.
fn columns_of(shape: Shape) -> (Vec<schema::Field>, Kind) {
    match shape {
        Shape::Annotated(inner, _) => columns_of(*inner),
        Shape::Record(fields) => (fields, Kind::Undecided),
        Shape::Map(values) => (Vec::new(), Kind::of(&values)),
        _ => (Vec::new(), Kind::Undecided),
    }
}

/// Whether the point may separate thousands, as in `25.000`.
fn may_be_grouped(cell: &str) -> bool {
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    cell.trim_start_matches('-').split_once('.').is_some_and(|(first, rest)| {
        matches!((first.len(), rest.len()), (1..=3, 3))
            && !first.starts_with('0')
            && is_digits(first)
            && is_digits(rest)
    })
}

/// Excel also rounds long integers, as in `4.11111E+15`.
fn may_be_formatted(integer: &str) -> bool {
    may_be_grouped(integer) || integer.contains("E+") && integer.parse::<f64>().is_ok()
}

impl Field {
    fn of(shape: &Shape, is_optional: bool) -> Self {
        let is_nonempty = |name: &String| NONEMPTY_FORMATS.contains(&name.as_str());
        let has_format = matches!(shape, Shape::Annotated(_, annotation) if annotation.names.iter().any(is_nonempty));
        let empty = if is_optional && has_format { Empty::Null } else { Empty::Text };
        Self { empty, ..Self::new(Kind::of(shape), is_optional) }
    }

    fn new(kind: Kind, is_optional: bool) -> Self {
        Self { declared: kind, kind, empty: Empty::Text, is_settled: !is_optional }
    }

    /// Whether the encoder has yet to decide what such a cell becomes.
    fn is_open(&self, cell: &str) -> bool {
        match self.kind.trim(cell) {
            "" => !self.is_settled,
            cell => self.kind == Kind::Undecided && Kind::Literal.literal(cell.trim_ascii()).is_some(),
        }
    }

    fn accepted(&mut self, cell: &str) {
        match self.kind.trim(cell) {
            "" => self.is_settled = true,
            _ => self.kind = Kind::Text,
        }
    }

    fn rejected(&mut self, cell: &str) {
        match (self.kind.trim(cell), self.empty) {
            ("", Empty::Text) => self.empty = Empty::Null,
            ("", Empty::Null | Empty::Absent) => (self.empty, self.is_settled) = (Empty::Absent, true),
            _ => self.kind = Kind::Literal,
        }
    }
}

impl Kind {
    fn of(shape: &Shape) -> Self {
        match shape {
            Shape::Annotated(inner, _) => Self::of(inner),
            Shape::Int | Shape::Long | Shape::UnsignedLong | Shape::Decimal { scale: 0, .. } => Self::Integer,
            Shape::Bool | Shape::Float | Shape::Double | Shape::Decimal { .. } => Self::Literal,
            Shape::Date | Shape::Time | Shape::Timestamp { .. } => Self::Literal,
            Shape::Any => Self::Undecided,
            _ => Self::Text,
        }
    }

    /// Spaces around a cell matter only in text.
    fn trim(self, cell: &str) -> &str {
        match self {
            Self::Integer | Self::Literal => cell.trim_ascii(),
            Self::Text | Self::Undecided => cell,
        }
    }

    /// The JSON for a cell that is not to become a string. A number keeps its digits, so nothing is rounded.
    fn literal(self, cell: &str) -> Option<&str> {
        // The first character keeps the parser from building a tree for a large cell.
        let is_number = || {
            cell.starts_with(|first: char| first == '-' || first.is_ascii_digit())
                && matches!(Node::parse(cell), Ok(Node { value: Json::Number(_), .. }))
        };
        match self {
            Self::Integer => (is_number() && !may_be_formatted(cell)).then_some(cell),
            Self::Literal if is_number() => Some(cell),
            Self::Literal => ["true", "false"].into_iter().find(|word| cell.eq_ignore_ascii_case(word)),
            Self::Text | Self::Undecided => None,
        }
    }
}
