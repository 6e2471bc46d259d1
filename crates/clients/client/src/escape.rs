//! Text that others have chosen, such as the id of a group, for people and for their shells.
//!
//! A terminal obeys control characters, and terminals and browsers reorder the text behind Unicode's bidirectional
//! controls (UAX #9). With these, a name could erase lines, forge rows, or reverse the rest of a sentence.

use std::{borrow::Cow, fmt::Write as _};

/// Whether a character acts on the text around it, or cannot be seen.
#[must_use]
pub fn is_control(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
        || matches!(c, '\u{200b}' | '\u{2060}' | '\u{feff}')
}

/// Shows control characters as `\n`, `\x1b` or `\u202e`.
///
/// A line of JSON keeps its values: those characters that JSON allows in a string get an escape that JSON has.
#[must_use]
pub fn controls(text: &str) -> Cow<'_, str> {
    controls_except(text, &[])
}

/// The same, but the characters in `kept` stay as they are.
#[must_use]
pub fn controls_except<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    let is_escaped = |c: char| is_control(c) && !kept.contains(&c);
    if !text.contains(is_escaped) {
        return text.into();
    }
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        // Writing to a String cannot fail.
        _ = match c {
            _ if !is_escaped(c) => shown.write_char(c),
            '\n' | '\r' | '\t' => write!(shown, "{}", c.escape_default()),
            ..' ' => write!(shown, "\\x{:02x}", u32::from(c)),
            _ => write!(shown, "\\u{:04x}", u32::from(c)),
        };
    }
    shown.into()
}

/// Quotes a word for a shell, if necessary. The result has no control character and no backtick, so it can be printed,
/// also in a sentence that has its command between backticks.
#[must_use]
pub fn for_shell(word: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+:,@%".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    // In fish, a backslash can escape the closing quote.
    let is_special = |c: char| is_control(c) || matches!(c, '`' | '\\');
    if !word.contains(is_special) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }
    // A shell that does not know `$'…'` (POSIX.1-2024) finds no quote within it, and so runs nothing of it.
    let mut quoted = "$'".to_owned();
    for c in word.chars() {
        match c {
            // No argument can have this character. A shell would end the word there, which may be another's name.
            '\0' => quoted.push_str(r"\\0"),
            _ if is_special(c) || c == '\'' => {
                c.encode_utf8(&mut [0; 4]).bytes().for_each(|byte| _ = write!(quoted, "\\{byte:03o}"));
            }
            _ => quoted.push(c),
        }
    }
    quoted + "'"
}

/// The last arguments of a command, quoted for a shell. If one of them looks like an option, they follow `--`.
#[must_use]
pub fn operands(words: &[&str]) -> String {
    let end_of_options = words.iter().any(|word| word.starts_with('-')).then(|| "--".to_owned());
    end_of_options.into_iter().chain(words.iter().map(|word| for_shell(word))).collect::<Vec<_>>().join(" ")
}

/// Lets each command between backticks in `advice` begin with `program`, such as `milena -b kafka:9092`.
#[must_use]
pub fn with_program(advice: &str, program: &str) -> String {
    advice.replace("`milena ", &format!("`{program} "))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn control_characters_are_shown() {
        assert_eq!(controls("g\x1b[2K\rX\n\u{9b}\u{202e}\u{2066}ü"), r"g\x1b[2K\rX\n\u009b\u202e\u2066ü");
        assert_eq!(controls_except("a\tb\n", &['\t']), "a\tb\\n");
    }

    #[test]
    fn a_shell_reads_a_quoted_word_as_it_was() {
        let words =
            ["/data/node-1", "", "a; echo b", "$HOME *", "it's", "`id`'", "a\\'", "\x1b1\n\u{202e}7", "~", "!!"];
        for word in words {
            let quoted = for_shell(word);
            assert!(!quoted.contains(|c| is_control(c) || c == '`'), "{quoted:?}");
            let output = Command::new("bash").args(["-c", &format!("printf '<%s>' {quoted}")]).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout), format!("<{word}>"), "{quoted}");
        }
        assert_eq!(for_shell("orders\0x"), r"$'orders\\0x'", "it must not name orders");
    }

    #[test]
    fn a_name_is_never_taken_for_an_option() {
        assert_eq!([operands(&["orders", "0"]), operands(&["--help", "0"])], ["orders 0", "-- --help 0"]);
    }
}
