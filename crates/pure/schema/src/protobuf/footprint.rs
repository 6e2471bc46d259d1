//! Estimates the memory that protox and prost-reflect need for a file. They cannot be interrupted, so it is reserved
//! before they run.

use super::{
    descriptor::{File, Range},
    source::string_length,
    wire::{self, Wire},
};

/// A token becomes a syntax node, a part of two descriptors, and a source location whose path grows with its depth.
const TOKEN_BYTES: usize = 512;
const LEVEL_BYTES: usize = 16;

/// A decoded message or string, and a decoded number.
const MESSAGE_BYTES: usize = 384;
const NUMBER_BYTES: usize = 32;

/// How deep prost decodes.
const DEPTH_MAX: usize = 100;

/// The table entries for a name, besides the copies of its text.
const NAME_BYTES: usize = 512;

const ERROR_BYTES: usize = 1024;

/// For parsing a text without comments.
pub(super) fn of_text(text: &str) -> usize {
    let (mut rest, mut total, mut depth) = (text.trim_start(), 8 * text.len(), 0_usize);
    // The parser copies the options of `extensions` for each range, and the name after `extend` for each field.
    let (mut keyword, mut ranges, mut is_in_options, mut brackets) = ("", 1_usize, false, 0_usize);
    let (mut head, mut extendee) = (0, 0);
    while !rest.is_empty() {
        let length = match rest.starts_with(['"', '\'']) {
            true => string_length(rest),
            false => rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_'),
        };
        let (token, after) = rest.split_at(rest.ceil_char_boundary(length.unwrap_or(rest.len()).max(1)));
        (rest, head) = (after.trim_start(), head + token.len());
        let copies = if is_in_options { ranges } else { 1 };
        total =
            total.saturating_add(copies.saturating_mul(TOKEN_BYTES + depth * LEVEL_BYTES + 4 * token.len() + extendee));
        match token {
            "[" => (is_in_options, brackets) = (true, brackets + 1),
            "]" => brackets = brackets.saturating_sub(1),
            _ if brackets > 0 => {}
            "," if keyword == "extensions" => ranges += 1,
            "{" | "}" | ";" => {
                extendee = if keyword == "extend" { extendee.max(head) } else { extendee };
                depth = (depth + usize::from(token == "{")).saturating_sub(usize::from(token == "}"));
                (keyword, ranges, is_in_options, head) = ("", 1, false, 0);
            }
            _ if keyword.is_empty() => keyword = token,
            _ => {}
        }
    }
    total
}

/// For decoding a descriptor. Anything that looks like a message counts as one, and as packed numbers otherwise.
pub(super) fn of_descriptor(bytes: &[u8]) -> usize {
    fn walk(bytes: &[u8], depth: usize) -> usize {
        let field = |(_, wire, value): (u32, Wire, wire::Value<'_>)| match wire {
            Wire::Sized | Wire::Group if depth < DEPTH_MAX => MESSAGE_BYTES + walk(value.bytes, depth + 1),
            _ => NUMBER_BYTES,
        };
        wire::fields(bytes).map(field).sum::<usize>().max(bytes.len() * NUMBER_BYTES / 2)
    }
    walk(bytes, 0)
}

/// For tables with the full names of all that a file defines.
pub(super) fn of_names(file: &File) -> usize {
    let mut total = 0;
    file.each_name(|scope, name| total += NAME_BYTES + 6 * (scope.len() + name.len()));
    total
}

/// For the linker's errors: it collects one for each reserved range that a number is in.
pub(super) fn of_conflicts(file: &File) -> usize {
    let count = |mut numbers: Vec<i32>, ranges: &[Range]| {
        numbers.sort_unstable();
        let inside = |range: &Range| {
            numbers
                .partition_point(|n| *n <= range.end())
                .saturating_sub(numbers.partition_point(|n| *n < range.start()))
        };
        ranges.iter().map(inside).sum::<usize>()
    };
    let messages = || file.all_messages().map(|(_, message)| message);
    let fields =
        messages().map(|one| count(one.fields.iter().map(|field| field.number).collect(), &one.reserved_ranges));
    let enums = file.enums.iter().chain(messages().flat_map(|one| &one.enums));
    let values = enums.map(|one| count(one.values.iter().map(|value| value.number()).collect(), &one.reserved_ranges));
    fields.chain(values).sum::<usize>().saturating_mul(ERROR_BYTES)
}

/// The same for extensions, which may extend any message of `other`.
pub(super) fn of_extension_conflicts(file: &File, other: &File) -> usize {
    let extensions = file.extensions.len() + file.all_messages().map(|(_, one)| one.extensions.len()).sum::<usize>();
    let ranges = other.all_messages().map(|(_, one)| one.reserved_ranges.len()).max().unwrap_or(0);
    (extensions * ranges).saturating_mul(ERROR_BYTES)
}
