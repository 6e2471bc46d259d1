//! Parses a client's text, including the syntax that only this server has: `COPY … TO STDOUT` and `OPERATOR(…)`.

use std::ops::Range;

use datafusion::sql::sqlparser::{
    ast,
    dialect::PostgreSqlDialect,
    tokenizer::{Location, Token, Tokenizer},
};

use super::{copy, error::PgError};
use crate::sql::{
    User,
    statement::{self, Statement},
};

pub(super) enum Command {
    Sql(Statement),
    CopyOut { query: Box<ast::Statement>, options: copy::Options },
}

impl Command {
    /// The part that may have parameters.
    pub(super) fn tree(&mut self) -> Option<&mut ast::Statement> {
        match self {
            Self::Sql(Statement::Query(tree) | Statement::Other(tree)) | Self::CopyOut { query: tree, .. } => {
                Some(tree)
            }
            Self::Sql(_) => None,
        }
    }
}

/// A token other than white space, and its position in the text.
pub(super) struct Lexeme {
    pub(super) token: Token,
    pub(super) bytes: Range<usize>,
}

impl Lexeme {
    pub(super) fn is_word(&self, expected: &str) -> bool {
        let Token::Word(word) = &self.token else { return false };
        word.quote_style.is_none() && word.value.eq_ignore_ascii_case(expected)
    }
}

/// The text from the first of these lexemes to the last.
pub(super) fn text_of<'a>(text: &'a str, lexemes: &[Lexeme]) -> &'a str {
    lexemes.first().zip(lexemes.last()).map_or("", |(first, last)| &text[first.bytes.start..last.bytes.end])
}

pub(super) async fn parse(user: &User, text: &str) -> Result<Vec<Command>, PgError> {
    let (mut text, mut lexemes) = (text.to_owned(), lex(text));
    if unwrap_operators(&mut text, &lexemes) {
        lexemes = lex(&text);
    }
    let statements = lexemes.split(|lexeme| lexeme.token == Token::SemiColon).collect::<Vec<_>>();
    if !statements.iter().any(|lexemes| lexemes.first().is_some_and(|first| first.is_word("copy"))) {
        return Ok(statement::parse_with_advice(user, &text).await?.into_iter().map(Command::Sql).collect());
    }
    let mut commands = Vec::new();
    for lexemes in statements {
        let Some((query, options)) = copy::parse(&text, lexemes)? else {
            let parsed = statement::parse_with_advice(user, text_of(&text, lexemes)).await?;
            commands.extend(parsed.into_iter().map(Command::Sql));
            continue;
        };
        let Ok([Statement::Query(query)]) = <[_; 1]>::try_from(statement::parse_with_advice(user, &query).await?)
        else {
            return Err(statement::only_reads().into());
        };
        commands.push(Command::CopyOut { query, options });
    }
    Ok(commands)
}

/// Returns nothing for invalid text, which the parser then reports.
pub(super) fn lex(text: &str) -> Vec<Lexeme> {
    // The tokenizer counts lines and characters. Its positions ascend, so one pass converts them all.
    let (mut characters, mut current, mut offset) = (text.chars(), Location::new(1, 1), 0);
    let mut offset_of = |location: Location| {
        while current < location
            && let Some(character) = characters.next()
        {
            offset += character.len_utf8();
            current = match character {
                '\n' => Location::new(current.line + 1, 1),
                _ => Location::new(current.line, current.column + 1),
            };
        }
        offset
    };
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize_with_location().unwrap_or_default();
    let tokens = tokens.into_iter().filter(|it| !matches!(it.token, Token::Whitespace(_)));
    tokens.map(|it| Lexeme { token: it.token, bytes: offset_of(it.span.start)..offset_of(it.span.end) }).collect()
}

/// Turns `OPERATOR(pg_catalog.=)` into `=`, which the engine knows. Returns whether there was such an operator.
fn unwrap_operators(text: &mut String, lexemes: &[Lexeme]) -> bool {
    let mut found = false;
    for [keyword, open, schema, period, _operator, close] in lexemes.array_windows() {
        if keyword.is_word("operator")
            && schema.is_word("pg_catalog")
            && [&open.token, &period.token, &close.token] == [&Token::LParen, &Token::Period, &Token::RParen]
        {
            // Spaces keep the positions of the other lexemes valid.
            for bytes in [keyword.bytes.start..period.bytes.end, close.bytes.clone()] {
                text.replace_range(bytes.clone(), &" ".repeat(bytes.len()));
            }
            found = true;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lexemes_cover_their_text() {
        let text = "SELECT 'ä\n''ö' -- ü\r\n, E'\\'' /* ; */ \"ß\"";
        let found = lex(text).into_iter().map(|lexeme| &text[lexeme.bytes]).collect::<Vec<_>>();
        assert_eq!(found, ["SELECT", "'ä\n''ö'", ",", "E'\\''", "\"ß\""]);
    }

    #[test]
    fn operators_are_unwrapped_except_in_strings() {
        let mut text = "a OPERATOR(pg_catalog.=) 'OPERATOR(pg_catalog.~)' AND b operator (pg_catalog.!~*) c".to_owned();
        let lexemes = lex(&text);
        assert!(unwrap_operators(&mut text, &lexemes));
        assert_eq!(text.split_whitespace().collect::<Vec<_>>().join(" "), "a = 'OPERATOR(pg_catalog.~)' AND b !~* c");
    }
}
