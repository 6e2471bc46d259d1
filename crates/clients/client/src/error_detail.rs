//! Facts that brokers send only as text, because the protocol has no field or error code for them.
//!
//! This is the only place that reads the error messages of brokers. Released clients read them too, so their wording is
//! part of the protocol.

use protocol::ErrorCode;
use security::login::LoginError;

use crate::{
    admin::{Refusal, ResourceType},
    connection::ConnectError,
    producer::ProduceError,
};

/// What the message of a broker adds to its error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorDetail<'a> {
    UnknownConfig {
        resource: ResourceType,
        name: &'a str,
    },
    NotANumber {
        config: &'a str,
    },
    /// The name differs from that of another topic only in `.` and `_`.
    TopicNameCollision,
    TooManyPartitions,
    /// Only Milena reports the size.
    BatchTooLarge {
        bytes: u64,
    },
    /// A record for a compacted topic has no key.
    MissingKey,
    /// Only Milena tells this from other storage errors.
    DiskFull,
    /// The broker rejected an OAuth token or a Kerberos ticket, and only its log says why.
    TokenRejected,
}

impl Refusal {
    /// Milena and Apache Kafka use the same wording for these.
    #[must_use]
    pub fn detail(&self) -> Option<ErrorDetail<'_>> {
        let message = self.message.trim_end_matches('.');
        if let Some((kind, name)) = message.strip_prefix("Unknown ").and_then(|it| it.split_once(" config name: ")) {
            let resource = if kind == "topic" { ResourceType::Topic } else { ResourceType::Group };
            return Some(ErrorDetail::UnknownConfig { resource, name });
        }
        if let Some((start, _)) = message.split_once(": Not a number of type ") {
            return Some(ErrorDetail::NotANumber { config: start.rsplit_once(" for configuration ")?.1 });
        }
        if message.contains(" collides with existing topic") {
            return Some(ErrorDetail::TopicNameCollision);
        }
        message.starts_with("Excessively large number of partitions").then_some(ErrorDetail::TooManyPartitions)
    }
}

impl ProduceError {
    #[must_use]
    pub fn detail(&self) -> Option<ErrorDetail<'_>> {
        let Self::Refused { code, message: Some(message), .. } = self else { return None };
        match *code {
            ErrorCode::MESSAGE_TOO_LARGE => {
                let bytes = message.split_once("the batch has ")?.1.split(' ').next()?.parse().ok()?;
                Some(ErrorDetail::BatchTooLarge { bytes })
            }
            ErrorCode::INVALID_RECORD if message.contains("compacted topic") => Some(ErrorDetail::MissingKey),
            ErrorCode::KAFKA_STORAGE_ERROR if message.contains("no space is left") => Some(ErrorDetail::DiskFull),
            _ => None,
        }
    }
}

impl ConnectError {
    #[must_use]
    pub fn detail(&self) -> Option<ErrorDetail<'_>> {
        let Self::Login { error: LoginError::Refused { message, .. }, .. } = self else { return None };
        (message.contains("invalid_token") || message.contains("GSSAPI")).then_some(ErrorDetail::TokenRejected)
    }
}

#[cfg(test)]
mod tests {
    use protocol::types::TopicPartition;

    use super::*;

    #[test]
    fn admin_messages_are_parsed() {
        for (message, detail) in [
            (
                "Unknown topic config name: a.b",
                Some(ErrorDetail::UnknownConfig { resource: ResourceType::Topic, name: "a.b" }),
            ),
            (
                "Invalid value 1x for configuration retention.ms: Not a number of type LONG",
                Some(ErrorDetail::NotANumber { config: "retention.ms" }),
            ),
            ("Topic 'a_b' collides with existing topic: a.b", Some(ErrorDetail::TopicNameCollision)),
            ("Excessively large number of partitions per request.", Some(ErrorDetail::TooManyPartitions)),
            (": Not a number of type ", None),
            ("", None),
        ] {
            assert_eq!(Refusal { code: ErrorCode::INVALID_CONFIG, message: message.to_owned() }.detail(), detail);
        }
    }

    #[test]
    fn a_produce_message_counts_only_with_its_error_code() {
        for (code, message, detail) in [
            (ErrorCode::MESSAGE_TOO_LARGE, "the batch has 70 bytes", ErrorDetail::BatchTooLarge { bytes: 70 }),
            (ErrorCode::INVALID_RECORD, "a record of a compacted topic needs a key", ErrorDetail::MissingKey),
            (ErrorCode::KAFKA_STORAGE_ERROR, "no space is left on the disk", ErrorDetail::DiskFull),
        ] {
            let with = |code| ProduceError::Refused {
                partition: TopicPartition::new("t", 0),
                code,
                message: Some(message.to_owned()),
            };
            assert_eq!(with(code).detail(), Some(detail));
            assert_eq!(with(ErrorCode::CORRUPT_MESSAGE).detail(), None);
        }
    }
}
