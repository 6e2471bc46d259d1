//! Why a statement has failed.

use std::{error::Error, fmt};

use client::{cluster::ClusterError, consumer::ConsumeError};
use datafusion::{
    arrow::error::ArrowError,
    common::{DataFusionError, SchemaError},
    sql::sqlparser::parser::ParserError,
};
use protocol::ErrorCode;

use super::{panics, quoted};
use crate::rows::columns::Widening;

/// How many names a hint lists.
const LISTED_MAX: usize = 30;

/// How the engine reports a missing field of a struct.
const NO_STRUCT_FIELD: &str = "not found in struct";

#[derive(Clone, Debug, thiserror::Error)]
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
    DivisionByZero,
    Denied {
        topic: String,
    },
    Read(#[source] ConsumeError),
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
    /// The statement caused a panic.
    Internal(String),
}

impl SqlError {
    pub(super) fn internal(panic: &str) -> Self {
        Self::Internal(clause(panic))
    }

    /// Whether the query names a column, or a field of a struct, that a newer sample may have.
    pub(super) fn lacks_field(&self) -> bool {
        matches!(self, Self::NoColumn { .. }) || matches!(self, Self::Invalid(why) if why.contains(NO_STRUCT_FIELD))
    }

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
                    return Some(format!("Quoted names are case-sensitive. Did you mean {}?", quoted(like)));
                }
                let more = if known.len() > LISTED_MAX { " and more" } else { "" };
                let listed = known.iter().take(LISTED_MAX).map(|name| quoted(name)).collect::<Vec<_>>().join(", ");
                let rare = match of_table {
                    true => "A field that is new, or exceeds the table's limits, may exist only in the topic.",
                    false => "To find fields that occur in few records, use --sample all.",
                };
                let rare = format!("String literals require single quotes. {rare}");
                if known.is_empty() { rare } else { format!("The columns are {listed}{more}.\n{rare}") }
            }
            Self::Denied { topic } => format!(
                "An administrator can grant access: `milena acl add User:NAME read topic {}`",
                client::escape::operands(&[topic])
            ),
            Self::Read(ConsumeError::Recreated { .. } | ConsumeError::Truncated { .. }) => {
                "Run the query again.".to_owned()
            }
            Self::Read(ConsumeError::Stalled { .. }) => {
                "Remote storage may be slow or unavailable. Run `milena cluster describe`, or increase --timeout."
                    .to_owned()
            }
            Self::Read(ConsumeError::Unreadable { .. } | ConsumeError::Cluster(ClusterError::NoLeader { .. })) => {
                "Run `milena cluster describe` for a diagnosis. To read the other partitions, filter on \
                 kafka_partition."
                    .to_owned()
            }
            Self::Registry(_) => "Query raw.TOPIC to read the records without decoding them.".to_owned(),
            Self::Table(_) => "Omit --warehouse or --catalog to read only from the topic.".to_owned(),
            Self::Narrow { .. } => "The rows returned so far are incomplete. Use --sample all to infer column types \
                 from all records."
                .to_owned(),
            Self::Memory => {
                "Increase --memory. In a join, select fewer columns or rows from the smaller table, and list that \
                 table first. approx_distinct and approx_median use less memory than the exact aggregates."
                    .to_owned()
            }
            Self::Spill(_) => "Set TMPDIR to a directory with more free disk space, or increase --memory.".to_owned(),
            Self::Internal(_) => "This is a bug. Please report it, with the query.".to_owned(),
            _ => return None,
        })
    }
}

impl fmt::Display for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Syntax(why) => write!(f, "invalid SQL: {why}"),
            Self::Unquoted(name) => {
                write!(f, "invalid SQL: the topic name requires double quotes: {name}")
            }
            Self::Refused(why) | Self::Invalid(why) | Self::Failed(why) => f.write_str(why),
            Self::NoTopic { name, .. } => write!(f, "topic '{name}' does not exist"),
            Self::NoColumn { name, .. } => write!(f, "column '{name}' does not exist"),
            Self::Denied { topic } => write!(f, "not authorized to read topic '{topic}'"),
            Self::Read(ConsumeError::Partition { code: protocol::ErrorCode::UNKNOWN_LEADER_EPOCH, .. }) => f.write_str(
                "a partition's leader epoch is older than the table's (if the leader is isolated, use another broker; \
                 after a restore from a backup, sync a new table in another --namespace)",
            ),
            Self::Read(_) => f.write_str("cannot read from the cluster"),
            Self::Registry(why) => write!(f, "the schema registry request failed: {why}"),
            Self::Table(why) => write!(f, "cannot read the table: {why}"),
            Self::Narrow { topic, widening } if widening.is_declared() => {
                write!(f, "a record of topic '{topic}' has a schema that was not in the sample")
            }
            Self::Narrow { topic, widening } => {
                let name = if widening.path.is_empty() { "value".to_owned() } else { widening.path.join(".") };
                write!(f, "field '{name}' of topic '{topic}' requires a wider type than was inferred from the sample")
            }
            Self::DivisionByZero => f.write_str("division by zero"),
            Self::Memory => f.write_str("the query exceeded the memory limit"),
            Self::Spill(why) => write!(f, "cannot write a temporary file: {why}"),
            Self::Internal(why) => write!(f, "internal error in the query engine: {why}"),
        }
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
            ParserError::RecursionLimitExceeded => "the statement is nested too deeply".to_owned(),
        })
    }
}

impl From<DataFusionError> for SqlError {
    fn from(error: DataFusionError) -> Self {
        let mut causes = std::iter::successors(Some(&error as &(dyn Error + 'static)), |error| (*error).source());
        let root = error.find_root();
        if let Some(own) = causes.find_map(|cause| cause.downcast_ref().cloned().or_else(|| panics::of_task(cause))) {
            return own;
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
                    "the alias {} alongside a column of the same name is not supported; use a different alias",
                    field.name
                ))
            }
            DataFusionError::Plan(what) if what.contains(NO_STRUCT_FIELD) => {
                Self::Invalid(format!("{}; use --sample all to find fields that occur in few records", clause(what)))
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
                Self::Refused("with unnest, ORDER BY expressions must appear in the SELECT list".to_owned())
            }
            DataFusionError::Execution(what) | DataFusionError::Internal(what) if what.contains("empty work table") => {
                Self::Refused(
                    "a recursive query cannot reference itself twice or in a subquery; use a single join".to_owned(),
                )
            }
            DataFusionError::ResourcesExhausted(_) => Self::Memory,
            DataFusionError::IoError(error) => Self::Spill(error.to_string()),
            DataFusionError::ArrowError(error, _) => match &**error {
                ArrowError::IoError(why, _) => Self::Spill(why.clone()),
                ArrowError::NotYetImplemented(what) if what.starts_with("Row format") => no_order(),
                ArrowError::DivideByZero => Self::DivisionByZero,
                ArrowError::CastError(why) if why.contains("cast string") && why.contains("of Int") => {
                    Self::Failed(format!("{}; CAST text with a fractional part to DOUBLE", clause(why)))
                }
                ArrowError::CastError(why) | ArrowError::ParseError(why) => Self::Failed(clause(why)),
                error => Self::Failed(clause(&error.to_string())),
            },
            root => Self::Failed(clause(&root.message())),
        }
    }
}

fn no_order() -> SqlError {
    let why = "DISTINCT, UNION, GROUP BY and ORDER BY do not support maps; list the columns, or use * EXCLUDE \
         (kafka_headers)";
    SqlError::Refused(why.to_owned())
}

/// For a call with arguments of wrong types, the engine lists each signature that it has tried.
fn wrong_types(message: &str) -> Option<String> {
    let is_noise = message.contains("failed to match any signature") || message.contains("Expect to get struct");
    let (_, call) = message.split_once("name and argument types '").filter(|_| is_noise)?;
    let call = call.split_once("'. You might")?.0.replace("Utf8View", "text").replace("Utf8", "text");
    Some(format!("function {call} does not exist; CAST its arguments, as in price::DOUBLE or day::DATE"))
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
