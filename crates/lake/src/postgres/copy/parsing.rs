//! Parses `COPY … TO STDOUT`, with its options in parentheses or in the older syntax without them.

use std::collections::BTreeMap;

use datafusion::sql::sqlparser::tokenizer::{Token, Word};

use super::{Format, Options, Quoted};
use crate::{
    postgres::{
        error::{INVALID_VALUE, NOT_SUPPORTED, PgError, SYNTAX_ERROR, error},
        syntax::{Lexeme, text_of},
    },
    sql::statement::only_reads,
};

/// The text of the query, and the options. `None` for any other statement, including `COPY` to a file.
pub(in crate::postgres) fn parse(text: &str, lexemes: &[Lexeme]) -> Result<Option<(String, Options)>, PgError> {
    let Some((_, rest)) = lexemes.split_first().filter(|(first, _)| first.is_word("copy")) else { return Ok(None) };
    let mut depth = 0;
    for (index, [direction, target]) in rest.array_windows().enumerate() {
        depth += i32::from(direction.token == Token::LParen) - i32::from(direction.token == Token::RParen);
        if depth == 0 && direction.is_word("from") {
            return Err(only_reads().into());
        }
        if depth == 0 && direction.is_word("to") && target.is_word("stdout") {
            let query = query(text, &rest[..index])?;
            return Ok(Some((query, validate(Reader(&rest[index + 2..]).options()?)?)));
        }
    }
    Ok(None)
}

fn query(text: &str, source: &[Lexeme]) -> Result<String, PgError> {
    if let [open, query @ .., close] = source
        && (&open.token, &close.token) == (&Token::LParen, &Token::RParen)
    {
        return Ok(text_of(text, query).to_owned());
    }
    let mut reader = Reader(source);
    reader.names(&Token::Period)?;
    let table = text_of(text, &source[..source.len() - reader.0.len()]);
    let columns = match reader.skip(&Token::LParen) {
        true => reader.columns()?.iter().map(Word::to_string).collect::<Vec<_>>().join(", "),
        false => "*".to_owned(),
    };
    reader.end()?;
    Ok(format!("SELECT {columns} FROM {table}"))
}

enum Argument {
    Absent,
    Text(String),
    Columns(Quoted),
}

/// The lexemes that are left.
struct Reader<'a>(&'a [Lexeme]);

impl Reader<'_> {
    fn unexpected(&self) -> PgError {
        match self.0.first() {
            Some(next) => error(SYNTAX_ERROR, format!("syntax error in COPY at {}", next.token)),
            None => error(SYNTAX_ERROR, "the COPY statement is incomplete"),
        }
    }

    fn next_if<T>(&mut self, accept: impl FnOnce(&Lexeme) -> Option<T>) -> Option<T> {
        let accepted = accept(self.0.first()?)?;
        self.0 = &self.0[1..];
        Some(accepted)
    }

    fn skip(&mut self, token: &Token) -> bool {
        self.next_if(|next| (next.token == *token).then_some(())).is_some()
    }

    fn skip_word(&mut self, word: &str) -> bool {
        self.next_if(|next| next.is_word(word).then_some(())).is_some()
    }

    fn expect(&mut self, token: &Token) -> Result<(), PgError> {
        if self.skip(token) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn end(&self) -> Result<(), PgError> {
        if self.0.is_empty() { Ok(()) } else { Err(self.unexpected()) }
    }

    fn word(&mut self) -> Result<Word, PgError> {
        let word = self.next_if(|next| if let Token::Word(word) = &next.token { Some(word.clone()) } else { None });
        word.ok_or_else(|| self.unexpected())
    }

    fn names(&mut self, separator: &Token) -> Result<Vec<Word>, PgError> {
        let mut names = vec![self.word()?];
        while self.skip(separator) {
            names.push(self.word()?);
        }
        Ok(names)
    }

    /// The names after an opening parenthesis.
    fn columns(&mut self) -> Result<Vec<Word>, PgError> {
        let names = self.names(&Token::Comma)?;
        self.expect(&Token::RParen)?;
        Ok(names)
    }

    fn argument(&mut self) -> Result<Argument, PgError> {
        if self.skip(&Token::Mul) {
            return Ok(Argument::Columns(Quoted::All));
        }
        if self.skip(&Token::LParen) {
            return Ok(Argument::Columns(Quoted::Columns(self.columns()?)));
        }
        let text = self.next_if(|next| match &next.token {
            Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) | Token::Number(text, _) => {
                Some(text.clone())
            }
            Token::Word(word) if word.quote_style.is_some() => Some(word.value.clone()),
            Token::Word(word) => Some(word.value.to_lowercase()),
            _ => None,
        });
        Ok(text.map_or(Argument::Absent, Argument::Text))
    }

    fn options(mut self) -> Result<BTreeMap<String, Argument>, PgError> {
        let mut given = Vec::new();
        self.skip_word("with");
        if self.skip(&Token::LParen) {
            while given.is_empty() || self.skip(&Token::Comma) {
                given.push((self.word()?.value.to_lowercase(), self.argument()?));
            }
            self.expect(&Token::RParen)?;
        } else {
            while !self.0.is_empty() {
                given.push(self.legacy_option()?);
            }
        }
        self.end()?;
        let mut options = BTreeMap::new();
        for (name, argument) in given {
            if options.insert(name.clone(), argument).is_some() {
                return Err(error(SYNTAX_ERROR, format!("the COPY option {name} is given twice")));
            }
        }
        Ok(options)
    }

    fn legacy_option(&mut self) -> Result<(String, Argument), PgError> {
        let name = self.word()?.value.to_lowercase();
        Ok(match name.as_str() {
            "binary" | "csv" => ("format".to_owned(), Argument::Text(name)),
            "header" => (name, Argument::Absent),
            "force" if self.skip_word("quote") => {
                let columns =
                    if self.skip(&Token::Mul) { Quoted::All } else { Quoted::Columns(self.names(&Token::Comma)?) };
                ("force_quote".to_owned(), Argument::Columns(columns))
            }
            _ => {
                self.skip_word("as");
                (name, self.argument()?)
            }
        })
    }
}

fn validate(mut given: BTreeMap<String, Argument>) -> Result<Options, PgError> {
    let format = match given.remove("format") {
        None => Format::Text,
        Some(Argument::Text(name)) if name == "text" => Format::Text,
        Some(Argument::Text(name)) if name == "csv" => Format::Csv,
        Some(Argument::Text(name)) if name == "binary" => Format::Binary,
        Some(_) => return Err(error(INVALID_VALUE, "the COPY format must be text, csv or binary")),
    };
    let (mut options, has_escape) = (Options::of(format), given.contains_key("escape"));
    for (name, argument) in given {
        let is_allowed = match name.as_str() {
            "encoding" => true,
            "header" => format != Format::Binary || as_boolean(&argument) == Some(false),
            "delimiter" | "null" => format != Format::Binary,
            "quote" | "escape" | "force_quote" => format == Format::Csv,
            _ => return Err(error(SYNTAX_ERROR, format!("COPY TO has no option {name}"))),
        };
        if !is_allowed {
            return Err(error(NOT_SUPPORTED, format!("the COPY option {name} is not available in this format")));
        }
        let character = |text: &str| match *text.as_bytes() {
            [byte] if !b"\0\r\n".contains(&byte) => Ok(byte),
            _ => Err(error(NOT_SUPPORTED, format!("the COPY {name} must be one ASCII character, and no line break"))),
        };
        match (name.as_str(), argument) {
            ("header", argument) if let Some(header) = as_boolean(&argument) => options.header = header,
            ("delimiter", Argument::Text(text)) => options.delimiter = character(&text)?,
            ("quote", Argument::Text(text)) => options.quote = character(&text)?,
            ("escape", Argument::Text(text)) => options.escape = character(&text)?,
            ("null", Argument::Text(text)) => options.null = text,
            ("force_quote", Argument::Columns(columns)) => options.quoted = columns,
            ("encoding", Argument::Text(text)) if text.replace('-', "").eq_ignore_ascii_case("utf8") => {}
            ("encoding", _) => return Err(error(NOT_SUPPORTED, "the only COPY encoding is UTF8")),
            _ => return Err(error(SYNTAX_ERROR, format!("the COPY option {name} has an invalid value"))),
        }
    }
    if !has_escape {
        options.escape = options.quote;
    }
    match ambiguity(&options) {
        Some(why) => Err(error(INVALID_VALUE, why)),
        None => Ok(options),
    }
}

fn as_boolean(argument: &Argument) -> Option<bool> {
    match argument {
        Argument::Absent => Some(true),
        Argument::Text(text) => match text.to_lowercase().as_str() {
            "true" | "on" | "1" => Some(true),
            "false" | "off" | "0" => Some(false),
            _ => None,
        },
        Argument::Columns(_) => None,
    }
}

/// Why a reader could not tell the values apart with these options.
fn ambiguity(options: &Options) -> Option<&'static str> {
    let Options { format, delimiter, quote, null, .. } = options;
    let starts_escape = delimiter.is_ascii_lowercase() || delimiter.is_ascii_digit() || b"\\.".contains(delimiter);
    if null.bytes().any(|byte| [*delimiter, b'\r', b'\n'].contains(&byte)) {
        Some("the COPY null string cannot contain the delimiter or a line break")
    } else if *format == Format::Csv && (delimiter == quote || null.as_bytes().contains(quote)) {
        Some("the COPY quote cannot be the delimiter, or occur in the null string")
    } else if *format == Format::Text && starts_escape {
        Some("in the text format, the COPY delimiter cannot be a lowercase letter, digit, backslash or period")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::syntax::lex;

    fn query_of(text: &str) -> Result<Option<String>, PgError> {
        Ok(parse(text, &lex(text))?.map(|(query, _)| query))
    }

    #[test]
    fn the_source_becomes_a_query() {
        for (statement, query) in [
            ("copy latest.\"a.b\" (x, \"Y\") to stdout", Some("SELECT x, \"Y\" FROM latest.\"a.b\"")),
            ("COPY (SELECT ')' FROM t) TO STDOUT CSV", Some("SELECT ')' FROM t")),
            ("COPY t TO 'stdout'", None),
            ("SELECT 1", None),
        ] {
            assert_eq!(query_of(statement).unwrap().as_deref(), query);
        }
    }

    #[test]
    fn invalid_statements_are_rejected() {
        for statement in [
            "COPY TO STDOUT",
            "COPY t FROM STDIN",
            "COPY t WHERE x TO STDOUT",
            "COPY t () TO STDOUT",
            "COPY t TO STDOUT ()",
            "COPY t TO STDOUT (FORMAT csv",
            "COPY t TO STDOUT (FORMAT csv) HEADER",
            "COPY t TO STDOUT (FREEZE)",
            "COPY t TO STDOUT (HEADER match)",
            "COPY t TO STDOUT (ENCODING 'latin1')",
            "COPY t TO STDOUT (DELIMITER 'n')",
            "COPY t TO STDOUT (DELIMITER 'ä')",
            "COPY t TO STDOUT CSV DELIMITER '\"'",
            "COPY t TO STDOUT CSV NULL 'a,b'",
            "COPY t TO STDOUT BINARY NULL ''",
        ] {
            assert!(query_of(statement).is_err(), "{statement}");
        }
    }
}
