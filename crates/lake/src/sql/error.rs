//! Why a statement has failed.

use std::{error::Error, fmt};

use client::{cluster::ClusterError, consumer::ConsumeError};
use datafusion::{
    arrow::error::ArrowError,
    common::{DataFusionError, SchemaError},
    sql::sqlparser::parser::ParserError,
};
use protocol::ErrorCode;

use super::quoted;
use crate::rows::columns::Widening;

/// How many names a hint lists.
const LISTED_MAX: usize = 30;

#[derive(Clone, Debug)]
pub(crate) enum SqlError {
    Syntax(String),
    /// The name of a topic lacks its quotes. Here it has them.
    Unquoted(String),
    /// Milena does not run such a statement.
    Refused(String),
    /// `like` is the SQL for a table that may be meant.
    NoTopic {
        name: String,
        like: Option<String>,
    },
    NoColumn {
        name: String,
        known: Vec<String>,
        /// Whether an Iceberg table has given columns, and no sample.
        of_table: bool,
    },
    /// The statement cannot be planned.
    Invalid(String),
    /// It failed on some value.
    Failed(String),
    Denied {
        topic: String,
    },
    Read(ConsumeError),
    Registry(String),
    /// The Iceberg table of a topic cannot be read.
    Table(String),
    /// A column is too narrow. It is an error only if rows have left already.
    Narrow {
        topic: String,
        widening: Widening,
    },
    Memory,
    /// A temporary file cannot be written.
    Spill(String),
}

impl SqlError {
    pub(crate) fn of_topic(topic: &str, error: impl Into<ConsumeError>) -> Self {
        match error.into() {
            ConsumeError::Partition { code, .. } | ConsumeError::Cluster(ClusterError::Topic { code, .. })
                if code == ErrorCode::TOPIC_AUTHORIZATION_FAILED =>
            {
                Self::Denied { topic: topic.to_owned() }
            }
            error => Self::Read(error),
        }
    }

    /// What to do next.
    pub(crate) fn hint(&self) -> Option<String> {
        Some(match self {
            Self::NoTopic { like: Some(like), .. } => format!("Did you mean {like}?"),
            Self::NoTopic { .. } => "SHOW TABLES lists all topics.".to_owned(),
            Self::NoColumn { name, known, of_table } => {
                let last = name.rsplit('.').next().unwrap_or(name);
                if let Some(like) = known.iter().find(|known| known.eq_ignore_ascii_case(last) && *known != last) {
                    return Some(format!("Names keep their case. Did you mean {}?", quoted(like)));
                }
                let more = if known.len() > LISTED_MAX { " and more" } else { "" };
                let listed = known.iter().take(LISTED_MAX).map(|name| quoted(name)).collect::<Vec<_>>().join(", ");
                let rare = match of_table {
                    true => "The table may lack a field that is new, or beyond its limits. The log alone has it.",
                    false => "For a field that few records have, use --sample all.",
                };
                let rare = format!("Text needs single quotes. {rare}");
                if known.is_empty() { rare } else { format!("The columns are {listed}{more}.\n{rare}") }
            }
            Self::Denied { topic } => format!(
                "An administrator can allow it: `milena acl add User:NAME read topic {}`",
                client::escape::operands(&[topic])
            ),
            Self::Read(ConsumeError::Recreated { .. } | ConsumeError::Truncated { .. }) => {
                "Run the query again.".to_owned()
            }
            Self::Read(ConsumeError::Stalled { .. }) => {
                "Its remote store may be slow or down: see `milena cluster describe`. --timeout allows more time."
                    .to_owned()
            }
            Self::Read(ConsumeError::Unreadable { .. } | ConsumeError::Cluster(ClusterError::NoLeader { .. })) => {
                "`milena cluster describe` says what helps. A condition on kafka_partition reads the other partitions."
                    .to_owned()
            }
            Self::Registry(_) => "raw.TOPIC has the records without their schemas.".to_owned(),
            Self::Table(_) => "Without --warehouse or --catalog, the query reads the log alone.".to_owned(),
            Self::Narrow { .. } => "The rows so far are not complete. With --sample all, each column is wide enough \
                                    from the start."
                .to_owned(),
            Self::Memory => {
                "Give it more with --memory. In a join, select fewer columns or rows of the smaller table, \
                 and name that table first. \
                 approx_distinct and approx_median need less than the exact ones."
                    .to_owned()
            }
            Self::Spill(_) => "Set TMPDIR to a directory with more room, or give it more --memory.".to_owned(),
            _ => return None,
        })
    }
}

impl fmt::Display for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Syntax(why) => write!(f, "this is not valid SQL: {why}"),
            Self::Unquoted(name) => {
                write!(f, "this is not valid SQL: the name of the topic needs double quotes: {name}")
            }
            Self::Refused(why) | Self::Invalid(why) | Self::Failed(why) => f.write_str(why),
            Self::NoTopic { name, .. } => write!(f, "there is no topic '{name}'"),
            Self::NoColumn { name, .. } => write!(f, "there is no column '{name}'"),
            Self::Denied { topic } => write!(f, "this user may not read topic '{topic}'"),
            Self::Read(ConsumeError::Partition { code: protocol::ErrorCode::UNKNOWN_LEADER_EPOCH, .. }) => f.write_str(
                "a leader is older than the table (if it is cut off, ask another broker; after a restore from a \
                 backup, fill a new table in another --namespace)",
            ),
            Self::Read(_) => f.write_str("cannot read from the cluster"),
            Self::Registry(why) => write!(f, "cannot ask the schema registry: {why}"),
            Self::Table(why) => write!(f, "cannot read the table: {why}"),
            Self::Narrow { topic, widening } => {
                let name = if widening.path.is_empty() { "value".to_owned() } else { widening.path.join(".") };
                write!(f, "field '{name}' of topic '{topic}' needs a wider type than its sample had")
            }
            Self::Memory => f.write_str("the query needs more memory than it may use"),
            Self::Spill(why) => write!(f, "cannot write a temporary file: {why}"),
        }
    }
}

impl Error for SqlError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        if let Self::Read(error) = self { Some(error) } else { None }
    }
}

impl From<SqlError> for DataFusionError {
    fn from(error: SqlError) -> Self {
        Self::External(Box::new(error))
    }
}

impl From<ClusterError> for SqlError {
    fn from(error: ClusterError) -> Self {
        Self::Read(error.into())
    }
}

impl From<ArrowError> for SqlError {
    fn from(error: ArrowError) -> Self {
        DataFusionError::from(error).into()
    }
}

impl From<ParserError> for SqlError {
    fn from(error: ParserError) -> Self {
        Self::Syntax(match error {
            ParserError::TokenizerError(why) | ParserError::ParserError(why) => clause(&why),
            ParserError::RecursionLimitExceeded => "it has too many levels".to_owned(),
        })
    }
}

impl From<DataFusionError> for SqlError {
    fn from(error: DataFusionError) -> Self {
        let mut causes = std::iter::successors(Some(&error as &(dyn Error + 'static)), |error| (*error).source());
        let root = error.find_root();
        if let Some(own) = causes.find_map(|cause| cause.downcast_ref::<Self>()) {
            return own.clone();
        }
        match root {
            DataFusionError::SQL(error, _) => ParserError::clone(error).into(),
            DataFusionError::SchemaError(error, _)
                if let SchemaError::FieldNotFound { field, valid_fields } = &**error =>
            {
                let known = valid_fields.iter().map(|column| column.name.clone());
                let known = known.filter(|name| super::names::meant_by(name).is_none());
                let known = known.collect::<indexmap::IndexSet<_>>().into_iter().collect();
                Self::NoColumn { name: field.flat_name(), known, of_table: false }
            }
            DataFusionError::SchemaError(error, _)
                if let SchemaError::AmbiguousReference { field } = &**error
                    && field.relation.is_some() =>
            {
                Self::Refused(format!(
                    "the alias {} beside a column of that name is not supported; use another",
                    field.name
                ))
            }
            DataFusionError::Plan(what) if what.contains("not found in struct") => {
                Self::Invalid(format!("{}; --sample all finds a field that few records have", clause(what)))
            }
            DataFusionError::Plan(what) if let Some(why) = wrong_types(what) => Self::Invalid(why),
            DataFusionError::SchemaError(..) | DataFusionError::Plan(_) => Self::Invalid(clause(&root.message())),
            DataFusionError::NotImplemented(what) if what.contains("Subquery") || what.contains("OuterReference") => {
                Self::Refused("this correlated subquery is not supported; use a join or a window".to_owned())
            }
            DataFusionError::NotImplemented(what) if what.contains("logical expression WindowFunction") => {
                Self::Refused("a window function is not allowed here; use QUALIFY, or a subquery".to_owned())
            }
            DataFusionError::NotImplemented(what) if what.contains("logical expression Exists") => {
                Self::Refused("EXISTS works only in WHERE; use (SELECT count(*) …) > 0".to_owned())
            }
            DataFusionError::NotImplemented(what) if what.starts_with("Row format") => no_order(),
            DataFusionError::NotImplemented(what) => Self::Refused(format!("not supported: {what}")),
            DataFusionError::Internal(what) if what.contains("expr.is_empty(): Unnest") => {
                Self::Refused("beside unnest, ORDER BY takes only what the list of SELECT has".to_owned())
            }
            DataFusionError::Execution(what) | DataFusionError::Internal(what) if what.contains("empty work table") => {
                Self::Refused("a recursion cannot read its own rows twice, or in a subquery; use one join".to_owned())
            }
            DataFusionError::ResourcesExhausted(_) => Self::Memory,
            DataFusionError::IoError(error) => Self::Spill(error.to_string()),
            DataFusionError::ArrowError(error, _) => match &**error {
                ArrowError::IoError(why, _) => Self::Spill(why.clone()),
                ArrowError::NotYetImplemented(what) if what.starts_with("Row format") => no_order(),
                ArrowError::DivideByZero => Self::Failed("division by zero".to_owned()),
                ArrowError::CastError(why) if why.contains("cast string") && why.contains("of Int") => {
                    Self::Failed(format!("{}; CAST a text with a fraction to DOUBLE", clause(why)))
                }
                ArrowError::CastError(why) | ArrowError::ParseError(why) => Self::Failed(clause(why)),
                error => Self::Failed(clause(&error.to_string())),
            },
            root => Self::Failed(clause(&root.message())),
        }
    }
}

fn no_order() -> SqlError {
    let why = "DISTINCT, UNION, GROUP BY and ORDER BY take no map; name the columns, or use * EXCLUDE (kafka_headers)";
    SqlError::Refused(why.to_owned())
}

/// For a call with arguments of wrong types, the engine lists each signature that it has tried.
fn wrong_types(message: &str) -> Option<String> {
    let is_noise = message.contains("failed to match any signature") || message.contains("Expect to get struct");
    let (_, call) = message.split_once("name and argument types '").filter(|_| is_noise)?;
    let call = call.split_once("'. You might")?.0.replace("Utf8View", "text").replace("Utf8", "text");
    Some(format!("there is no function {call}; CAST its arguments, as in price::DOUBLE or day::DATE"))
}

/// A message of the engine, to follow `error:`. Lines after the first list internals.
fn clause(message: &str) -> String {
    let line = message.lines().next().unwrap_or_default();
    let line = match line.split_once("user-defined coercion failed with: Error during planning: ") {
        Some((_, own)) => own.split(". No function matches").next().unwrap_or(own),
        None => line,
    };
    let mut clause = line.trim_end_matches(['.', ' ']).to_owned();
    clause.truncate(clause.floor_char_boundary(1000));
    if clause.as_bytes().get(1).is_some_and(u8::is_ascii_lowercase) && clause.is_char_boundary(1) {
        clause[..1].make_ascii_lowercase();
    }
    clause
}
