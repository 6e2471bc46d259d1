//! Why a transaction is not ended.

use metadata::topic_name::TRANSACTION_STATE;
use protocol::types::{Offset, TopicPartition};
use tools_common::Guard;

use super::{Decision, Doubt};

#[derive(Debug, thiserror::Error)]
pub enum TransactionGuard {
    #[error("transactional ID '{id}' has no open transaction; its state is {state}")]
    NotOngoing { id: String, state: String },
    #[error("no open transaction in {partition} starts at offset {start}")]
    NotOpen { partition: TopicPartition, start: Offset },
    #[error(
        "the transaction belongs to transactional ID '{id}' ({state}) and is not hanging; use --force to {} it in \
         this partition anyway",
        wanted.verb()
    )]
    NotHanging { id: String, state: String, wanted: Decision },
    #[error(
        "the producer may still complete the transaction: {}; use --force to {} it in this partition anyway",
        doubt.reason(),
        wanted.verb()
    )]
    MayNotBeHanging { doubt: Doubt, wanted: Decision },
    #[error(
        "the transaction was {}, so use `milena transaction {}`, or --force to {} it anyway",
        decided.done(),
        decided.verb(),
        wanted.verb()
    )]
    DecidedOtherwise { decided: Decision, wanted: Decision },
    #[error("timed out looking up the transaction's outcome in {}; use --force to skip this check", TRANSACTION_STATE)]
    DecisionLookupTimedOut,
    #[error("the producer's decision is unknown, so choose whether to commit or abort the transaction")]
    UnknownDecision,
}

impl Guard for TransactionGuard {}
