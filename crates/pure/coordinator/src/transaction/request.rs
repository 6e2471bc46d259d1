//! The requests, responses and errors of the transaction coordinator.

use std::{fmt, sync::Arc};

use protocol::{
    ErrorCode,
    sorted::SortedSet,
    types::{Monotonic, ProducerEpoch, ProducerId},
};

use super::{
    list::{Filter, Listed},
    state::{Partitions, Transaction},
};

/// A producer: its id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    /// The id.
    pub id: ProducerId,
    /// The epoch.
    pub epoch: ProducerEpoch,
}

/// A request.
pub enum Request<'a> {
    /// Take over a transactional id.
    Init(Init),
    /// Add partitions to a transaction, and begin it if there is none.
    Add(Add),
    /// Say which of these partitions are in the transaction.
    Verify(Add),
    /// End a transaction.
    End(End),
    /// All markers of a transaction are written, and on disk.
    Marked {
        /// The transactional id.
        transactional_id: Arc<str>,
        /// From [`Ending::decided`](super::Ending::decided).
        decided: Monotonic,
    },
    /// List transactional ids.
    List(Filter<'a>),
    /// Describe a transactional id.
    Describe {
        /// The transactional id.
        transactional_id: String,
        /// Reserves this many bytes of the memory limit for the whole response. Once it returns `false`, the limit is
        /// reached.
        room: &'a dyn Fn(usize) -> bool,
    },
}

/// See [`Request::Init`].
#[derive(Clone, Debug)]
pub struct Init {
    /// The transactional id.
    pub transactional_id: String,
    /// After how long an open transaction is aborted.
    pub timeout_ms: i32,
    /// Whether an external system decides how the transactions end, so that they have no timeout.
    pub two_phase_commit: bool,
    /// The producer that asks, if it had an id and an epoch before.
    pub expected: Option<Producer>,
    /// An unused producer id, in case a new one is needed.
    pub fresh: ProducerId,
}

/// See [`Request::Add`] and [`Request::Verify`].
#[derive(Clone, Debug)]
pub struct Add {
    /// The transactional id.
    pub transactional_id: String,
    /// The producer.
    pub producer: Producer,
    /// The partitions, which exist.
    pub partitions: Partitions,
    /// The client's protocol: 2 if the leader of a partition asks, and otherwise 0.
    pub client_version: i16,
}

impl Add {
    /// How many partitions there are.
    pub(super) fn count(&self) -> usize {
        self.partitions.values().map(SortedSet::len).sum()
    }
}

/// See [`Request::End`].
#[derive(Clone, Debug)]
pub struct End {
    /// The transactional id.
    pub transactional_id: String,
    /// The producer.
    pub producer: Producer,
    /// Whether to commit rather than abort.
    pub is_committed: bool,
    /// The client's protocol: 2 if each transaction has an epoch of its own, and otherwise 0.
    pub client_version: i16,
    /// An unused producer id. Only needed if the producer's epoch is the last one.
    pub fresh: Option<ProducerId>,
}

/// The response to a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    /// To [`Request::Init`] and [`Request::End`]: the producer for the next transaction.
    Producer(Result<Producer, ErrorCode>),
    /// To [`Request::Add`] and [`Request::Marked`].
    Done(Result<(), ErrorCode>),
    /// To [`Request::Verify`]: the partitions in the request that are in the transaction.
    Verified(Result<Partitions, ErrorCode>),
    /// To [`Request::List`].
    Listed(Result<Vec<Listed>, ErrorCode>),
    /// To [`Request::Describe`].
    Described(Result<Box<Transaction>, ErrorCode>),
}

impl fmt::Debug for Request<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a request about {:?}", self.transactional_id())
    }
}

impl Request<'_> {
    /// The transactional id in the request, whose coordinator has to be asked.
    #[must_use]
    pub fn transactional_id(&self) -> Option<&str> {
        match self {
            Self::Init(Init { transactional_id, .. })
            | Self::Add(Add { transactional_id, .. })
            | Self::Verify(Add { transactional_id, .. })
            | Self::End(End { transactional_id, .. })
            | Self::Describe { transactional_id, .. } => Some(transactional_id),
            Self::Marked { transactional_id, .. } => Some(transactional_id),
            Self::List(_) => None,
        }
    }

    /// What is wrong with the transactional id.
    pub(super) fn fault(&self) -> Option<TransactionError> {
        let is_wrong = |id: &str| id.is_empty() || id.len() > i16::MAX as usize;
        self.transactional_id().is_some_and(is_wrong).then_some(TransactionError::BadId)
    }

    /// A response that contains only this error.
    #[must_use]
    pub fn refuse(&self, error: ErrorCode) -> Response {
        match self {
            Request::Init(_) | Request::End(_) => Response::Producer(Err(error)),
            Request::Add(_) | Request::Marked { .. } => Response::Done(Err(error)),
            Request::Verify(_) => Response::Verified(Err(error)),
            Request::List(_) => Response::Listed(Err(error)),
            Request::Describe { .. } => Response::Described(Err(error)),
        }
    }
}

impl Response {
    /// Replaces the content with this error, even if it is a refusal: that may be based on records that no other
    /// replica has.
    pub(super) fn fail(&mut self, error: ErrorCode) {
        match self {
            Self::Producer(result) => *result = Err(error),
            Self::Done(result) => *result = Err(error),
            Self::Verified(result) => *result = Err(error),
            Self::Listed(result) => *result = Err(error),
            Self::Described(result) => *result = Err(error),
        }
    }
}

/// Why a request is refused. [`TransactionError::code`] is the error code for the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionError {
    /// The transactional id is empty, or too long to be stored.
    BadId,
    /// The coordinator does not know the transactional id.
    NoSuchId,
    /// The transactional id belongs to another producer, or to none.
    UnknownProducer,
    /// A newer instance of the producer has taken its place.
    Fenced,
    /// The previous transaction is not complete yet.
    Concurrent,
    /// There is no transaction that could end this way.
    InvalidState,
    /// The timeout is not positive, or larger than allowed.
    Timeout,
    /// Two-phase commit is not enabled.
    TwoPhaseCommit,
    /// A new producer id is needed, and there is none.
    NoProducerId,
}

impl TransactionError {
    /// What the client gets.
    #[must_use]
    pub const fn code(self) -> ErrorCode {
        match self {
            Self::BadId => ErrorCode::INVALID_REQUEST,
            Self::NoSuchId => ErrorCode::TRANSACTIONAL_ID_NOT_FOUND,
            Self::UnknownProducer => ErrorCode::INVALID_PRODUCER_ID_MAPPING,
            Self::Fenced => ErrorCode::PRODUCER_FENCED,
            Self::Concurrent => ErrorCode::CONCURRENT_TRANSACTIONS,
            Self::InvalidState => ErrorCode::INVALID_TXN_STATE,
            Self::Timeout => ErrorCode::INVALID_TRANSACTION_TIMEOUT,
            Self::TwoPhaseCommit => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            Self::NoProducerId => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        }
    }
}
