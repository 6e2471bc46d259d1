//! A record of the metadata log, of any kind.
//!
//! [`protocol::stored::metadata`] has the structs of the 27 kinds. This module combines them in one type that can be
//! decoded, kept, and encoded in the version that the cluster's `metadata.version` requires. An unknown kind or version
//! is an error that names it: skipping the record would leave the metadata incomplete.
//!
//! Source: Kafka `MetadataRecordType`, `MetadataRecordSerde`; the versions: `MetadataVersion`.

use protocol::{
    codec::{self, DecodeError, EncodeError, Message, Reader},
    stored::{self, metadata::*},
};

use crate::MetadataVersion;

mod owned;
use owned::IntoOwned;

/// Declares the enum and everything that is needed once per kind.
macro_rules! records {
    ($($name:ident($record:ident $(<$life:lifetime>)?),)*) => {
        /// A record of the metadata log that owns its data.
        #[derive(Clone, Debug, PartialEq)]
        pub enum MetadataRecord {
            $(
                #[doc = concat!("A `", stringify!($name), "Record`.")]
                $name($record $(<$life>)?),
            )*
        }

        $(
            impl From<$record $(<$life>)?> for MetadataRecord {
                fn from(record: $record $(<$life>)?) -> Self {
                    Self::$name(record)
                }
            }
        )*

        impl MetadataRecord {
            /// Kafka's name of the kind, as in `TopicRecord`.
            #[must_use]
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$name(_) => <$record $(<$life>)? as Message>::NAME,)*
                }
            }

            /// Decodes the value of a record of the metadata log.
            ///
            /// # Errors
            /// A kind or version that this node does not know, or malformed bytes.
            pub fn decode(value: &[u8]) -> Result<Self, RecordError> {
                let mut reader = Reader::new(value);
                let frame = stored::read_metadata_frame(&mut reader).map_err(RecordError::Frame)?;
                match frame.key {
                    $(
                        <$record $(<$life>)? as Message>::KEY => {
                            decode_record(&mut reader, frame.version).map(|r| Self::$name($record::into_owned(r)))
                        }
                    )*
                    kind => Err(RecordError::UnknownKind { kind, version: frame.version }),
                }
            }

            /// Encodes the value to store at the finalized level of the cluster.
            ///
            /// # Errors
            /// Fields that the record's version at this level does not have, or strings that are too long.
            pub fn encode(&self, level: MetadataVersion) -> Result<Vec<u8>, EncodeError> {
                let version = self.version(level);
                match self {
                    $(Self::$name(record) => stored::metadata_value(record, version),)*
                }
            }
        }
    };
}

records! {
    RegisterBroker(RegisterBrokerRecord<'static>),
    UnregisterBroker(UnregisterBrokerRecord),
    Topic(TopicRecord<'static>),
    Partition(PartitionRecord),
    Config(ConfigRecord<'static>),
    PartitionChange(PartitionChangeRecord),
    FenceBroker(FenceBrokerRecord),
    UnfenceBroker(UnfenceBrokerRecord),
    RemoveTopic(RemoveTopicRecord),
    DelegationToken(DelegationTokenRecord<'static>),
    UserScramCredential(UserScramCredentialRecord<'static>),
    FeatureLevel(FeatureLevelRecord<'static>),
    ClientQuota(ClientQuotaRecord<'static>),
    ProducerIds(ProducerIdsRecord),
    BrokerRegistrationChange(BrokerRegistrationChangeRecord),
    AccessControlEntry(AccessControlEntryRecord<'static>),
    RemoveAccessControlEntry(RemoveAccessControlEntryRecord),
    NoOp(NoOpRecord),
    ZkMigrationState(ZkMigrationStateRecord),
    RemoveUserScramCredential(RemoveUserScramCredentialRecord<'static>),
    BeginTransaction(BeginTransactionRecord<'static>),
    EndTransaction(EndTransactionRecord),
    AbortTransaction(AbortTransactionRecord<'static>),
    RemoveDelegationToken(RemoveDelegationTokenRecord<'static>),
    RegisterController(RegisterControllerRecord<'static>),
    ClearElr(ClearElrRecord<'static>),
    UnregisterController(UnregisterControllerRecord),
}

impl MetadataRecord {
    /// The version in which the record is written at a level.
    fn version(&self, level: MetadataVersion) -> i16 {
        match self {
            Self::RegisterBroker(_) if level.has_cordoned_dirs() => 4,
            Self::RegisterBroker(_) if level.has_directories() => 3,
            Self::RegisterBroker(_) if level.has_migration() => 2,
            Self::RegisterBroker(_) => 1,
            Self::Partition(_) | Self::PartitionChange(_) if level.has_elr() => 2,
            Self::Partition(_) | Self::PartitionChange(_) if level.has_directories() => 1,
            // For changes to a registration, Kafka uses the lowest version that has the needed fields, whatever the
            // level.
            Self::BrokerRegistrationChange(record) => match record {
                BrokerRegistrationChangeRecord { cordoned_log_dirs: Some(_), .. } => 3,
                BrokerRegistrationChangeRecord { log_dirs, .. } if !log_dirs.is_empty() => 2,
                BrokerRegistrationChangeRecord { in_controlled_shutdown, .. } if *in_controlled_shutdown != 0 => 1,
                _ => 0,
            },
            _ => 0,
        }
    }
}

fn decode_record<'a, R: Message + codec::Decode<'a>>(reader: &mut Reader<'a>, version: i16) -> Result<R, RecordError> {
    let error = |error| RecordError::Record { name: R::NAME, version, error };
    let record = codec::decode_from(reader, version).map_err(error)?;
    match reader.remaining() {
        0 => Ok(record),
        count => Err(error(reader.error(codec::DecodeProblem::TrailingBytes { count }))),
    }
}

/// Why a value cannot be decoded as a metadata record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The three numbers at the start are wrong.
    #[error("this is not a metadata record: {0}")]
    Frame(DecodeError),
    /// A kind of record that Kafka 4.4 does not have.
    #[error("unknown metadata record: kind {kind}, version {version}")]
    UnknownKind {
        /// Its number.
        kind: i16,
        /// Its version.
        version: i16,
    },
    /// Kafka 4.4 does not have this version, or the bytes are malformed.
    #[error("{name} in version {version}: {error}")]
    Record {
        /// The kind.
        name: &'static str,
        /// The version.
        version: i16,
        /// What is wrong.
        error: DecodeError,
    },
}

#[cfg(test)]
mod tests;
