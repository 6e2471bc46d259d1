//! The features of Protobuf editions. A file with an edition is stored as proto2, with them as unresolved options.
//!
//! Three features affect records: `field_presence`, `repeated_field_encoding` and `message_encoding`. The others make
//! no difference here: all enums are read as open, all strings must be UTF-8, and JSON names may always collide.
//!
//! The edition itself is not stored, so the defaults are those of proto2. They differ only in that numbers are not
//! packed, and parsers accept both encodings.

use super::{
    descriptor::{Field, File, Message, Options, Type},
    options,
};
use crate::Set;

const PRESENCE: &str = "field_presence";
const REPEATED_ENCODING: &str = "repeated_field_encoding";
const MESSAGE_ENCODING: &str = "message_encoding";

/// What the fields of a file inherit from it. No scope in between may set these features.
pub(super) struct Features<'a> {
    is_proto3: bool,
    presence: Option<&'a str>,
    repeated_encoding: Option<&'a str>,
}

impl<'a> Features<'a> {
    pub(super) fn of(file: &'a File) -> Self {
        let [presence, repeated_encoding] = [PRESENCE, REPEATED_ENCODING].map(|name| feature(&file.options, name));
        Self { is_proto3: file.is_proto3(), presence, repeated_encoding }
    }

    pub(super) fn is_implicit(&self, field: &Field) -> bool {
        self.is_proto3 || feature(&field.options, PRESENCE).or(self.presence) == Some("IMPLICIT")
    }

    /// A file cannot set this for all its fields.
    pub(super) fn is_required(&self, field: &Field) -> bool {
        !self.is_proto3 && feature(&field.options, PRESENCE) == Some("LEGACY_REQUIRED")
    }

    pub(super) fn is_packed(&self, field: &Field) -> bool {
        self.is_proto3 || feature(&field.options, REPEATED_ENCODING).or(self.repeated_encoding) == Some("PACKED")
    }
}

/// Turns delimited message fields into groups, so that clients can decode them without the features.
pub(super) fn apply_message_encoding(file: &mut File) {
    if file.is_proto3() {
        return;
    }
    let is_delimited = |options: &Options| feature(options, MESSAGE_ENCODING).map(|value| value == "DELIMITED");
    let by_default = is_delimited(&file.options).unwrap_or(false);
    file.each_message_mut(|name, message| {
        if message.is_entry() {
            return;
        }
        let entry_name = |entry: &Message| entry.is_entry().then(|| format!(".{name}.{}", entry.name));
        let entries: Set<_> = message.messages.iter().filter_map(entry_name).collect();
        for field in &mut message.fields {
            let is_message = field.kind() == Type::Message && !entries.contains(&field.type_name);
            if is_message && is_delimited(&field.options).unwrap_or(by_default) {
                field.set_kind(Type::Group);
            }
        }
    });
}

/// The value in `features.name = VALUE` or `features = {name: VALUE}`.
fn feature<'a>(options: &'a Options, name: &str) -> Option<&'a str> {
    let values = options::unresolved(options).filter_map(|(option, value)| match option.strip_prefix("features")? {
        "" => value.split_once(name)?.1.strip_prefix(": ")?.split([',', '}']).next(),
        member => (member.strip_prefix('.')? == name).then_some(value),
    });
    values.last()
}
