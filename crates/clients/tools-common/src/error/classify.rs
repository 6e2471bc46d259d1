//! Converts the errors of lower layers. Nothing else decides which kind an error has.

use std::{error::Error as StdError, io, sync::Arc};

use client::{
    admin::{AdminError, Refusal},
    cluster::ClusterError,
    connection::CallError,
    consumer::ConsumeError,
    error_detail::ErrorDetail,
    group::GroupError,
    producer::ProduceError,
};
use protocol::ErrorCode;
use registry::ApiError;

use super::{BatchError, Error, ErrorKind, Guard, Listed, Usage, causes};
use crate::schemas::SchemaError;

/// The innermost error. A [`ClusterError`] is always `Cluster`, whichever client wrapped it.
#[derive(Clone, Debug)]
pub enum Source {
    Cluster(ClusterError),
    Admin(Refusal),
    Produce(ProduceError),
    Consume(ConsumeError),
    Group(GroupError),
    Registry(ApiError),
    Guard(Arc<dyn Guard>),
    Listed(Vec<String>),
    Io(io::ErrorKind),
    None,
}

impl Source {
    pub(super) fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Cluster(
                ClusterError::Topic { code, .. }
                | ClusterError::Coordinator { code, .. }
                | ClusterError::TransactionCoordinator { code, .. },
            )
            | Self::Admin(Refusal { code, .. })
            | Self::Produce(
                ProduceError::Refused { code, .. }
                | ProduceError::NoProducerId { code }
                | ProduceError::Transaction { code, .. },
            )
            | Self::Consume(ConsumeError::Partition { code, .. } | ConsumeError::Fetch { code })
            | Self::Group(GroupError::Refused { code, .. }) => Some(*code),
            _ => None,
        }
    }

    pub(super) fn items(&self) -> Vec<String> {
        match self {
            Self::Guard(guard) => guard.items(),
            Self::Listed(items) => items.clone(),
            _ => Vec::new(),
        }
    }

    pub(crate) fn detail(&self) -> Option<ErrorDetail<'_>> {
        match self {
            Self::Admin(refusal) => refusal.detail(),
            Self::Produce(error) => error.detail(),
            _ => None,
        }
    }

    /// The topic for which a broker returned the error code.
    pub fn topic(&self) -> Option<&str> {
        match self {
            Self::Cluster(ClusterError::Topic { topic, .. }) => Some(topic),
            Self::Produce(ProduceError::Refused { partition, .. })
            | Self::Consume(ConsumeError::Partition { partition, .. }) => Some(&partition.topic),
            _ => None,
        }
    }

    fn kind(&self) -> ErrorKind {
        match self {
            Self::Cluster(ClusterError::Unreachable { .. } | ClusterError::Broker { .. }) => ErrorKind::Unreachable,
            Self::Registry(error) => ErrorKind::Registry(error.code),
            Self::Guard(_) => ErrorKind::Guard,
            _ => self.code().map_or(ErrorKind::Failed, kind_of_code),
        }
    }
}

fn kind_of_code(code: ErrorCode) -> ErrorKind {
    match code {
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
        | ErrorCode::GROUP_AUTHORIZATION_FAILED
        | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
        | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED => ErrorKind::Denied,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::INVALID_TOPIC_EXCEPTION | ErrorCode::GROUP_ID_NOT_FOUND => {
            ErrorKind::NotFound
        }
        code => ErrorKind::Broker(code),
    }
}

impl Error {
    fn caused_by(reason: String, source: Source) -> Self {
        Self::new(source.kind(), reason, source)
    }

    /// Classifies an error whose type was erased, such as an `anyhow::Error`, by its first cause of a known type.
    #[must_use]
    pub fn from_chain(error: &(dyn StdError + 'static)) -> Self {
        let (mut prefixes, mut rest) = (Vec::new(), causes(error));
        let mut found = loop {
            match rest.next().map(|cause| (cause, recognize(cause))) {
                Some((_, Some(found))) => break found,
                Some((cause, None)) => prefixes.push(cause.to_string()),
                None => break Self::caused_by(prefixes.pop().unwrap_or_default(), Source::None),
            }
        };
        rest.for_each(|cause| found.0.reason += &format!(": {cause}"));
        prefixes.into_iter().rev().fold(found, Self::prefixed)
    }
}

fn recognize(error: &(dyn StdError + 'static)) -> Option<Error> {
    fn convert<E: StdError + Clone + Into<Error> + 'static>(error: &(dyn StdError + 'static)) -> Option<Error> {
        error.downcast_ref::<E>().cloned().map(Into::into)
    }
    let conversions = [
        convert::<Error>,
        convert::<BatchError>,
        convert::<Usage>,
        convert::<Listed>,
        convert::<AdminError>,
        convert::<ClusterError>,
        convert::<Refusal>,
        convert::<ErrorCode>,
        convert::<ProduceError>,
        convert::<ConsumeError>,
        convert::<GroupError>,
        convert::<SchemaError>,
        convert::<ApiError>,
    ];
    conversions.iter().find_map(|convert| convert(error)).or_else(|| error.downcast_ref().map(of_io))
}

fn of_io(error: &io::Error) -> Error {
    Error::caused_by(error.to_string(), Source::Io(error.kind()))
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        of_io(&error)
    }
}

impl<G: Guard> From<G> for Error {
    fn from(guard: G) -> Self {
        Self::caused_by(guard.to_string(), Source::Guard(Arc::new(guard)))
    }
}

impl From<Usage> for Error {
    fn from(Usage(message): Usage) -> Self {
        Self::usage(message)
    }
}

impl From<Listed> for Error {
    fn from(Listed { title, items }: Listed) -> Self {
        Self::caused_by(title, Source::Listed(items))
    }
}

impl From<ClusterError> for Error {
    fn from(error: ClusterError) -> Self {
        Self::caused_by(error.to_string(), Source::Cluster(error))
    }
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        ClusterError::Call(error).into()
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Self::caused_by(refusal.to_string(), Source::Admin(refusal))
    }
}

impl From<ErrorCode> for Error {
    fn from(code: ErrorCode) -> Self {
        Self::caused_by(code.to_string(), Source::Admin(Refusal { code, message: String::new() }))
    }
}

impl From<AdminError> for Error {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Cluster(error) => error.into(),
            AdminError::Refused(refusal) => refusal.into(),
        }
    }
}

impl From<ProduceError> for Error {
    fn from(error: ProduceError) -> Self {
        match error {
            ProduceError::Cluster(error) => error.into(),
            error => Self::caused_by(error.to_string(), Source::Produce(error)),
        }
    }
}

impl From<ConsumeError> for Error {
    fn from(error: ConsumeError) -> Self {
        match error {
            ConsumeError::Cluster(error) => error.into(),
            error => Self::caused_by(error.to_string(), Source::Consume(error)),
        }
    }
}

impl From<GroupError> for Error {
    fn from(error: GroupError) -> Self {
        match error {
            GroupError::Cluster(error) => error.into(),
            GroupError::Consume(error) => error.into(),
            error => Self::caused_by(error.to_string(), Source::Group(error)),
        }
    }
}

impl From<ApiError> for Error {
    fn from(error: ApiError) -> Self {
        Self::caused_by(error.to_string(), Source::Registry(error))
    }
}

impl From<SchemaError> for Error {
    fn from(error: SchemaError) -> Self {
        let reason = error.to_string();
        match error {
            SchemaError::Api(error) if error.code == registry::Code::UNREACHABLE => {
                Self::new(ErrorKind::Unreachable, reason, Source::Registry(error))
            }
            SchemaError::Api(error) => Self::caused_by(reason, Source::Registry(error)),
            SchemaError::Input(_) => Self::new(ErrorKind::Guard, reason, Source::None),
        }
    }
}
