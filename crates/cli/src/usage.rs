//! Errors of the command line that do not repeat a secret.
//!
//! Clap repeats the argument that it does not understand. If a blank has split a password, or an option is missing in
//! front of it, that argument is the password.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, Error, ErrorKind};
use security::secret;

/// The options whose values may be secrets.
const OPTIONS: [&str; 5] = ["--add-scram", "--append", "--override", "--set", "--subtract"];

const HIDDEN: &str = "(hidden: it may be a secret)";

/// The error without the argument that it repeats, if that may be a secret. `words` is the whole command line.
pub(crate) fn without_secrets(mut error: Error, words: &[OsString]) -> Error {
    let words: Vec<_> = words.iter().map(|word| word.to_string_lossy()).collect();
    let is_option = |word: &str| OPTIONS.contains(&word.split('=').next().unwrap_or_default());
    // `user add` takes no password as an argument, but people try it.
    let has_secrets = words.get(1).is_some_and(|command| command == "user")
        || words.iter().any(|word| is_option(word) || secret::may_be_in(word));
    let text = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let (argument, value) = (text(ContextKind::InvalidArg), text(ContextKind::InvalidValue));
    let repeated = match error.kind() {
        _ if !has_secrets => return error,
        // The reason comes from a parser, which may repeat the value again.
        _ if secret::may_be_in(&value) => {
            return Error::raw(error.kind(), format!("invalid value {HIDDEN} for '{argument}'\n"));
        }
        ErrorKind::UnknownArgument if !is_long_option(&argument) => ContextKind::InvalidArg,
        ErrorKind::InvalidSubcommand if secret::may_be_in(&text(ContextKind::InvalidSubcommand)) => {
            ContextKind::InvalidSubcommand
        }
        // A word that has lost its option is taken for the next argument without one.
        ErrorKind::InvalidValue | ErrorKind::ValueValidation
            if !value.is_empty() && (!argument.starts_with('-') || argument.contains("NAME=VALUE")) =>
        {
            ContextKind::InvalidValue
        }
        _ => return error,
    };
    error.insert(repeated, ContextValue::String(HIDDEN.to_owned()));
    error.remove(ContextKind::Suggested);
    error
}

fn is_long_option(word: &str) -> bool {
    word.strip_prefix("--").is_some_and(|name| name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-'))
}
