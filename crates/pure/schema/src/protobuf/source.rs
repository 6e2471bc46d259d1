//! Reads text or base64 into a descriptor that is safe to link.

use budget::Lease;
use prost::Message as _;
use prost_reflect::prost_types::{UninterpretedOption, source_code_info::Location};

use super::{
    descriptor::{File, Label, Message, Options, Type},
    footprint,
    options::{self, UNINTERPRETED},
    rewrite::{PLACEHOLDER, Rewritten},
    wire,
};
use crate::{Invalid, error::excerpt, plain::parse_bytes};

/// How deep brackets may nest, and how many parts a name may have. protoc allows 31 levels of messages. The parts of an
/// option's name nest too, so prost, which reads 100 levels, may get twice this number.
pub(super) const DEPTH_MAX: usize = 40;

/// The linker keeps the full name of each field, so a long package would be in memory thousands of times.
const NAME_BYTES_MAX: usize = 1024;

/// Confluent's registry rejects such a text too.
const EDITIONS: &str = "Protobuf editions are not supported in .proto text; use syntax = \"proto2\" or \"proto3\"";

/// A file whose names and options are still as they were written.
pub(super) struct Source<'a> {
    pub(super) file: File,
    pub(super) places: Places<'a>,
    pub(super) lease: Lease,
}

/// Where the parts of a descriptor are in its text. The linker is not given them: it searches all for each option.
#[derive(Default)]
pub(super) struct Places<'a> {
    text: &'a str,
    /// The text to which the locations refer.
    rewritten: Rewritten,
    locations: Vec<Location>,
}

impl Places<'_> {
    /// A fault in the part with this path of field numbers and indexes.
    pub(super) fn invalid(&self, path: &[i32], why: String) -> Invalid {
        let around = self.locations.iter().filter(|place| !place.path.is_empty() && path.starts_with(&place.path));
        let Some([line, column, ..]) = around.max_by_key(|place| place.path.len()).map(|place| &place.span[..]) else {
            return Invalid::new(why);
        };
        let line_start: usize = self.rewritten.text.split_inclusive('\n').take(*line as usize).map(str::len).sum();
        Invalid::at(self.text, self.rewritten.original_offset(line_start + *column as usize), why)
    }
}

impl<'a> Source<'a> {
    pub(super) fn read(text: &'a str) -> Result<Self, Invalid> {
        let text = text.trim_start_matches('\u{feff}');
        if text.trim().is_empty() {
            return Err(Invalid::new("the schema is empty"));
        }
        // Any statement has a character that base64 lacks.
        let source = match parse_bytes(text.trim()) {
            Some(bytes) => Self {
                lease: budget::reserve(footprint::of_descriptor(&bytes))?,
                file: read_descriptor(&bytes)?,
                places: Places::default(),
            },
            None => Self::parse(text)?,
        };
        check(&source.file).map(|()| source)
    }

    fn parse(text: &'a str) -> Result<Self, Invalid> {
        let bare = without_comments(text)?;
        let lease = budget::reserve(footprint::of_text(&bare))?;
        let mut rewritten = Rewritten::new(text, &bare)?;
        let mut parsed = protox_parse::parse("", &rewritten.text).map_err(|error| {
            let offset = error.span().map_or(text.len(), |span| rewritten.original_offset(span.start));
            Invalid::at(text, offset, shortened(&error))
        })?;
        let locations = parsed.source_code_info.take().unwrap_or_default().location;
        let mut file = File::decode(&*parsed.encode_to_vec()).map_err(|error| Invalid::new(shortened(&error)))?;
        file.imports = std::mem::take(&mut rewritten.imports);
        let written = std::mem::take(&mut rewritten.options);
        file.each_options_mut(|_, _, options| restore(options, &written));
        Ok(Self { file, places: Places { text, rewritten, locations }, lease })
    }
}

/// Replaces placeholders with the text of their options. Only `map_entry` of a `map` is already in binary form.
fn restore(options: &mut Options, written: &[String]) {
    let Some(bytes) = options else { return };
    let (mut restored, placeholders) = options::split(bytes);
    for placeholder in placeholders.into_iter().filter_map(|bytes| UninterpretedOption::decode(bytes).ok()) {
        if placeholder.name.first().is_some_and(|part| part.name_part == PLACEHOLDER)
            && let Some(text) = placeholder.positive_int_value.and_then(|index| written.get(index as usize))
        {
            options::append_text(text, &mut restored);
        }
    }
    *bytes = restored;
}

/// The message of a library, which may repeat any amount of the input.
pub(super) fn shortened(error: &dyn std::error::Error) -> String {
    let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
    format!("{error}{cause}").chars().take(400).collect()
}

fn read_descriptor(bytes: &[u8]) -> Result<File, Invalid> {
    let file = File::decode(bytes).ok().filter(|file| *file != File::default());
    let mut file = file.ok_or_else(|| Invalid::new("it is neither a .proto file nor a descriptor in base64"))?;
    // Confluent's registry stores such a file as proto2, with its features as options.
    if file.syntax == "editions" {
        file.syntax.clear();
    }
    // Such an option may hold text, which has not been checked for its depth.
    let mut is_compiled = true;
    file.each_options_mut(|_, _, options| {
        is_compiled &= wire::find(options.as_deref().unwrap_or_default(), UNINTERPRETED).is_none();
    });
    if is_compiled { Ok(file) } else { Err(Invalid::new("the descriptor has options that were not compiled")) }
}

/// The text with spaces for its comments, which protox does not take everywhere. Refuses what nests too deep.
fn without_comments(text: &str) -> Result<String, Invalid> {
    let (mut out, mut closers, mut dots) = (String::with_capacity(text.len()), Vec::new(), 0);
    while out.len() < text.len() {
        let rest = &text[out.len()..];
        let invalid = |why: &str| Invalid::at(text, text.len() - rest.len(), why);
        let (length, is_comment) = match rest.as_bytes() {
            [b'/', b'/', ..] | [b'#', ..] => (rest.find('\n').unwrap_or(rest.len()), true),
            [b'/', b'*', ..] => (rest[2..].find("*/").ok_or_else(|| invalid("unterminated comment"))? + 4, true),
            [b'"' | b'\'', ..] => (string_length(rest).ok_or_else(|| invalid("unterminated string"))?, false),
            _ => (rest.ceil_char_boundary(1), false),
        };
        match rest.as_bytes()[0] {
            b'{' => closers.push(b'}'),
            b'[' => closers.push(b']'),
            b'<' => closers.push(b'>'),
            byte if closers.last() == Some(&byte) => _ = closers.pop(),
            _ => {}
        }
        match rest.as_bytes()[0] {
            b'.' => dots += 1,
            b'=' | b':' | b';' | b',' | b'{' | b'}' | b'[' => dots = 0,
            _ => {}
        }
        if closers.len().max(dots) > DEPTH_MAX {
            return Err(invalid(&format!("it has more than {DEPTH_MAX} levels")));
        }
        if is_comment {
            out.extend(rest[..length].bytes().map(|byte| if byte == b'\n' { '\n' } else { ' ' }));
        } else {
            out.push_str(&rest[..length]);
        }
    }
    let start = out.trim_start();
    if start.starts_with("edition") { Err(Invalid::at(text, out.len() - start.len(), EDITIONS)) } else { Ok(out) }
}

/// With its quotes. A string ends in the line in which it begins.
pub(super) fn string_length(text: &str) -> Option<usize> {
    let (quote, mut is_escaped) = (text.as_bytes()[0], false);
    let mut line = text.bytes().skip(1).take_while(|byte| *byte != b'\n');
    let end = line.position(|byte| {
        let was_escaped = is_escaped;
        is_escaped = byte == b'\\' && !was_escaped;
        byte == quote && !was_escaped
    });
    end.map(|end| end + 2)
}

fn is_identifier(name: &str) -> bool {
    name.bytes().next().is_some_and(|first| !first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Checks what the linker and the printer take for granted.
pub(super) fn check(file: &File) -> Result<(), Invalid> {
    let refuse = |why: String| Err(Invalid::new(why));
    match &*file.syntax {
        "" | "proto2" | "proto3" => {}
        other => return refuse(format!("the syntax {} is unknown", excerpt(other))),
    }
    if !file.package.is_empty() && !file.package.split('.').all(is_identifier) {
        return refuse(format!("\"{}\" is not a valid package name", excerpt(&file.package)));
    }
    let is_import = |index: &i32| usize::try_from(*index).is_ok_and(|index| index < file.imports.len());
    if file.imports.iter().any(String::is_empty) || !file.public_imports.iter().chain(&file.weak_imports).all(is_import)
    {
        return refuse("an import has no name".to_owned());
    }
    let is_long = |name: &str| name.len() > NAME_BYTES_MAX || name.matches('.').count() > 2 * DEPTH_MAX;
    let mut scopes = [file.package.clone()].into_iter().chain(file.all_messages().map(|(name, _)| name));
    let mut fault = scopes.find(|scope| is_long(scope)).map(|name| format!("the name {} is too long", excerpt(&name)));
    if fault.is_none() {
        file.each_name(|_, name| {
            if !is_identifier(name) || is_long(name) {
                fault = Some(format!("\"{}\" is not a valid name", excerpt(name)));
            }
        });
    }
    if let Some(why) = fault {
        return refuse(why);
    }
    match file.all_messages().find(|(_, message)| message.is_entry() && !has_key_and_value(message)) {
        Some((name, _)) => refuse(format!("{name} is a map entry, so it must have only a key and a value")),
        None => Ok(()),
    }
}

fn has_key_and_value(entry: &Message) -> bool {
    let [key, value] = &entry.fields[..] else { return false };
    (key.number, value.number) == (1, 2)
        && entry.fields.iter().all(|field| field.label() == Label::Optional && field.oneof_index.is_none())
        && key.type_name.is_empty()
        && !matches!(key.kind(), Type::Double | Type::Float | Type::Bytes)
}
