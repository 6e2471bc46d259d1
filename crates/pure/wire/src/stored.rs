//! The records in Kafka's logs, snapshots and internal topics.
//!
//! - [`metadata`]: the records that the controller writes to `__cluster_metadata`.
//! - [`control`]: the records that a quorum or a transaction coordinator writes between the data.
//! - [`quorum`]: the state that a node of the quorum keeps in `quorum-state`.
//! - [`groups`], [`consumer_groups`], [`share_groups`], [`streams_groups`]: the records that the group coordinator
//!   writes to `__consumer_offsets`.
//! - [`transactions`]: the records that the transaction coordinator writes to `__transaction_state`.
//! - [`share_state`]: the records that the share coordinator writes to `__share_group_state`.
//! - [`remote_log`]: the records that brokers write to `__remote_log_metadata`.
//! - [`producers`]: the state of its producers that a partition keeps beside its log.
//! - [`consumer_protocol`]: the data that members of a classic consumer group send each other through the broker.
//! - [`principal`]: the identity of a client, as brokers send it to each other.

use crate::codec::{self, Decode, DecodeError, DecodeProblem, Encode, EncodeError, Message, Reader, Writer};

pub mod consumer_groups;
pub mod consumer_protocol;
pub mod control;
pub mod groups;
pub mod metadata;
pub mod principal;
pub mod producers;
pub mod quorum;
pub mod remote_log;
pub mod share_groups;
pub mod share_state;
pub mod streams_groups;
pub mod transactions;

/// The type and version before a metadata record. They are preceded by the frame version, which is always 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetadataFrame {
    /// The type, see [`Message::KEY`].
    pub key: i16,
    /// The version of the record.
    pub version: i16,
}

/// The only frame version. Version 0 was a preview in Kafka 2.8 and is refused.
const FRAME_VERSION: u32 = 1;

/// Decodes the frame of a metadata record. The reader is then at the start of the record.
///
/// # Errors
/// Truncated bytes, another frame version than 1, or a type or version that does not fit in an `i16`.
pub fn read_metadata_frame(reader: &mut Reader<'_>) -> Result<MetadataFrame, DecodeError> {
    let frame = reader.unsigned_varint()?;
    if frame != FRAME_VERSION {
        return Err(reader.error(DecodeProblem::Version { version: i16::try_from(frame).unwrap_or(i16::MAX) }));
    }
    let mut number = || {
        let value = reader.unsigned_varint()?;
        i16::try_from(value).map_err(|_| reader.error(DecodeProblem::Varint))
    };
    Ok(MetadataFrame { key: number()?, version: number()? })
}

/// Encodes the frame of a metadata record. The record must follow.
pub fn write_metadata_frame(writer: &mut Writer, frame: MetadataFrame) {
    writer.unsigned_varint(FRAME_VERSION);
    writer.unsigned_varint(frame.key as u32);
    writer.unsigned_varint(frame.version as u32);
}

/// Encodes the value to store for a metadata record: frame version, type, version and record.
///
/// # Errors
/// The version does not support a value.
pub fn metadata_value<M: Message + Encode>(record: &M, version: i16) -> Result<Vec<u8>, EncodeError> {
    let mut writer = Writer::new();
    write_metadata_frame(&mut writer, MetadataFrame { key: M::KEY, version });
    codec::encode(record, &mut writer, version)?;
    Ok(writer.into_bytes())
}

/// Encodes a message after a prefix: the type of a coordinator's key, or the version of a coordinator's value or a
/// consumer's subscription.
///
/// # Errors
/// The version does not support a value.
pub fn prefixed<M: Message + Encode>(prefix: i16, message: &M, version: i16) -> Result<Vec<u8>, EncodeError> {
    let mut writer = Writer::new();
    writer.put(&prefix.to_be_bytes());
    codec::encode(message, &mut writer, version)?;
    Ok(writer.into_bytes())
}

/// Splits off the `i16` at the start of `bytes`; the inverse of [`prefixed`].
///
/// # Errors
/// Fewer than two bytes.
pub fn split_prefix(bytes: &[u8]) -> Result<(i16, &[u8]), DecodeError> {
    let mut reader = Reader::new(bytes);
    let prefix = i16::decode(&mut reader, codec::Format { version: 0, flexible: false })?;
    Ok((prefix, &bytes[2..]))
}

#[cfg(test)]
mod tests {
    use super::{control::LeaderChangeMessage, metadata::FeatureLevelRecord, *};

    #[test]
    fn a_metadata_record_carries_its_type_and_version() {
        let record = FeatureLevelRecord { name: "metadata.version".into(), feature_level: 30 };
        let value = metadata_value(&record, 0).unwrap();
        assert_eq!(value[..4], [1, 12, 0, 17]);
        let mut reader = Reader::new(&value);
        assert_eq!(read_metadata_frame(&mut reader), Ok(MetadataFrame { key: 12, version: 0 }));
        assert_eq!(codec::decode_from::<FeatureLevelRecord<'_>>(&mut reader, 0).unwrap(), record);
    }

    #[test]
    fn the_preview_of_kafka_2_8_is_refused() {
        assert!(read_metadata_frame(&mut Reader::new(&[0, 12, 0])).is_err());
    }

    #[test]
    fn a_leader_change_of_one_voter_has_the_19_bytes_that_kafka_writes() {
        let voter = control::LeaderChangeVoter { voter_id: 1, ..control::LeaderChangeVoter::default() };
        let message = LeaderChangeMessage {
            version: 0,
            leader_id: protocol::types::BrokerId(1),
            voters: vec![voter.clone()],
            granting_voters: vec![voter],
        };
        assert_eq!(codec::to_bytes(&message, 0).unwrap().len(), 19);
    }
}
