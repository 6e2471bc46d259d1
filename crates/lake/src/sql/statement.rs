//! Parses statements, and lets through only those that read.

mod dialect;

use std::ops::ControlFlow;

use datafusion::sql::{
    parser::{self, CopyToSource, CopyToStatement, DFParserBuilder},
    sqlparser::{
        ast::{self, Expr, ObjectName, Visitor},
        dialect::{Dialect, PostgreSqlDialect},
        keywords::Keyword,
        tokenizer::{Token, TokenWithSpan, Tokenizer},
    },
};

use self::dialect::Lenient;
use super::{SqlError, User, Workaround, quoted, walk::Walk as _};

/// The size of the text of statements.
pub(crate) const BYTES_MAX: usize = 1 << 20;

/// How long a chain of operators or of `UNION` may be. Planning takes quadratic time in it.
const DEPTH_MAX: usize = 1000;

/// A `CASE` has many tokens without a comma, and is not deep.
const CHAIN_TOKENS_MAX: usize = 30_000;

#[derive(Clone, Debug)]
pub(crate) enum Statement {
    /// A query, or `EXPLAIN` of one.
    Query(Box<ast::Statement>),
    Copy {
        query: Box<ast::Statement>,
        file: String,
        format: Option<String>,
    },
    ShowTables,
    Describe(ObjectName),
    /// Only the server knows some of these, such as `SET`.
    Other(Box<ast::Statement>),
}

pub(crate) fn parse(text: &str) -> Result<Vec<Statement>, SqlError> {
    if text.len() > BYTES_MAX {
        return Err(SqlError::Refused(format!("a statement cannot exceed {} MiB", BYTES_MAX >> 20)));
    }
    check_tokens(text)?;
    let parse = |dialect: &dyn Dialect| {
        let builder = match Tokenizer::new(dialect, text).tokenize_with_location() {
            Ok(tokens) => {
                let tokens = tokens.into_iter().map(without_underscores).flat_map(without_sign);
                DFParserBuilder::new(tokens.collect::<Vec<_>>())
            }
            Err(_) => DFParserBuilder::new(text),
        };
        builder.with_dialect(dialect).build()?.parse_statements()
    };
    let parsed = parse(&PostgreSqlDialect {}).or_else(|error| parse(&Lenient).map_err(|_| error));
    parsed?.into_iter().map(classify).collect()
}

/// The engine cannot read `1_000`.
fn without_underscores(mut token: TokenWithSpan) -> TokenWithSpan {
    if let Token::Number(digits, _) = &mut token.token
        && Workaround::NumberUnderscores.is_enabled()
    {
        digits.retain(|digit| digit != '_');
    }
    token
}

/// The tokenizer takes the `>-` of `id>-1` for one operator.
fn without_sign(whole: TokenWithSpan) -> Vec<TokenWithSpan> {
    let Token::CustomBinaryOperator(text) = &whole.token else { return vec![whole] };
    let comparison = match text.strip_suffix('-').filter(|_| Workaround::ComparisonBeforeMinus.is_enabled()) {
        Some(">") => Token::Gt,
        Some(">=") => Token::GtEq,
        Some("<=") => Token::LtEq,
        Some("<>") => Token::Neq,
        _ => return vec![whole],
    };
    [comparison, Token::Minus].map(|token| TokenWithSpan::new(token, whole.span)).into()
}

fn too_long() -> SqlError {
    SqlError::Refused(format!(
        "a chain of operators, joins or unions can have at most {DEPTH_MAX} parts; use IN (…) for longer lists"
    ))
}

/// The parser reads a chain in a loop, but its tree is as deep as the chain is long, and the stack has to hold that.
fn check_tokens(text: &str) -> Result<(), SqlError> {
    // The tokens since the last comma, with those of the brackets around them.
    let (mut chain, mut outer, mut parts) = (0, Vec::new(), 0);
    let dialects: [&dyn Dialect; 2] = [&PostgreSqlDialect {}, &Lenient];
    for token in dialects
        .into_iter()
        .flat_map(|it| Tokenizer::new(it, text).tokenize().unwrap_or_default().into_iter().chain([Token::EOF]))
    {
        match token {
            Token::Whitespace(_) => continue,
            Token::SemiColon | Token::EOF => (chain, outer, parts) = (0, Vec::new(), 0),
            Token::Comma => chain = outer.last().copied().unwrap_or(0),
            Token::LParen | Token::LBracket | Token::LBrace => outer.push(chain),
            Token::RParen | Token::RBrace => chain = outer.pop().unwrap_or(chain),
            // As in the type `int[][]`.
            Token::RBracket if outer.last().is_some_and(|before| chain - before <= 2) => {
                outer.pop();
                chain += CHAIN_TOKENS_MAX / DEPTH_MAX;
            }
            Token::RBracket => chain = outer.pop().unwrap_or(chain),
            Token::Word(word) => {
                use Keyword::{EXCEPT, INTERSECT, JOIN, MINUS, PIVOT, UNION, UNPIVOT};
                parts += usize::from([UNION, EXCEPT, INTERSECT, MINUS, JOIN, PIVOT, UNPIVOT].contains(&word.keyword));
            }
            _ => {}
        }
        chain += 1;
        if chain > CHAIN_TOKENS_MAX || parts > DEPTH_MAX {
            return Err(too_long());
        }
    }
    Ok(())
}

/// The same. A name with a hyphen that has no quotes is not even SQL, so the error shows it with them.
pub(crate) async fn parse_with_advice(user: &User, text: &str) -> Result<Vec<Statement>, SqlError> {
    let why = match parse(text) {
        Err(SqlError::Syntax(why)) => why,
        parsed => return parsed,
    };
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || "._-\"".contains(letter);
    let words = text.split(|letter| !is_in_name(letter));
    let mut names = words.flat_map(|word| [word, word.split_once('.').map_or(word, |(_, name)| name)]);
    let topics = user.topics().await.unwrap_or_default();
    let needs_quotes =
        |name: &&str| topics.binary_search_by(|topic| topic.as_str().cmp(name)).is_ok() && quoted(name) != *name;
    Err(names.find(needs_quotes).map_or(SqlError::Syntax(why), |name| SqlError::Unquoted(quoted(name))))
}

fn classify(statement: parser::Statement) -> Result<Statement, SqlError> {
    let statement = match statement {
        parser::Statement::Statement(statement) => *statement,
        parser::Statement::CopyTo(copy) => return of_copy(copy),
        parser::Statement::Explain(explain) => {
            let Statement::Query(statement) = classify(*explain.statement)? else {
                return Err(SqlError::Refused("EXPLAIN requires a query".to_owned()));
            };
            if explain.format.is_some() {
                return Err(SqlError::Refused("EXPLAIN does not support FORMAT".to_owned()));
            }
            ast::Statement::Explain {
                describe_alias: ast::DescribeAlias::Explain,
                analyze: explain.analyze,
                verbose: explain.verbose,
                query_plan: false,
                estimate: false,
                statement,
                format: None,
                options: None,
            }
        }
        parser::Statement::Reset(parser::ResetStatement::Variable(name)) => {
            ast::Statement::Reset(ast::ResetStatement { reset: ast::Reset::ConfigurationParameter(name) })
        }
        parser::Statement::CreateExternalTable(_) => return Err(only_reads()),
    };
    if statement.walk(&mut Depth::default()).is_break() {
        return Err(too_long());
    }
    Ok(match statement {
        ast::Statement::Query(_) | ast::Statement::Explain { .. } => Statement::Query(Box::new(statement)),
        ast::Statement::ShowTables { .. } if statement.to_string() == "SHOW TABLES" => Statement::ShowTables,
        ast::Statement::ExplainTable { table_name, .. } => Statement::Describe(table_name),
        other => Statement::Other(Box::new(other)),
    })
}

fn of_copy(copy: CopyToStatement) -> Result<Statement, SqlError> {
    if !copy.options.is_empty() || !copy.partitioned_by.is_empty() {
        return Err(SqlError::Refused("COPY does not support options: it always writes a single file".to_owned()));
    }
    let query = match copy.source {
        CopyToSource::Query(query) => classify(parser::Statement::Statement(Box::new(ast::Statement::Query(query))))?,
        CopyToSource::Relation(name) => parse(&format!("SELECT * FROM {name}"))?.swap_remove(0),
    };
    let Statement::Query(query) = query else { return Err(only_reads()) };
    Ok(Statement::Copy { query, file: copy.target, format: copy.stored_as })
}

pub(crate) fn only_reads() -> SqlError {
    SqlError::Refused("only queries are supported: topics and files cannot be changed or created in SQL".to_owned())
}

#[derive(Default)]
struct Depth {
    expressions: usize,
}

impl Visitor for Depth {
    type Break = ();

    fn pre_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.expressions += 1;
        if self.expressions > DEPTH_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.expressions -= 1;
        ControlFlow::Continue(())
    }
}

/// Whether the last statement of a text has its semicolon.
pub(crate) fn is_complete(text: &str) -> bool {
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize().unwrap_or_default();
    tokens.iter().rfind(|token| !matches!(token, Token::Whitespace(_))) == Some(&Token::SemiColon)
}
