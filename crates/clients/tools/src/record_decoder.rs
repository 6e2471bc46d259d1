//! Decodes the keys and values of records to JSON, as the message parsers of Kafka's `DumpLogSegments` do.

use metadata::config::{ConfigDef, ResourceType, table};
use protocol::{
    records::{ControlRecordType, Record},
    registry::{self, MessageKind},
    stored::split_prefix,
};
use serde_json::{Value, json};
use tools_common::base64;

use crate::message::frame;

/// How to decode keys and values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decoder {
    /// As text, or as escaped bytes.
    Bytes,
    /// As records of the metadata log.
    Metadata,
    /// As records of the log of remote segments.
    RemoteLog,
    /// As records of the group coordinator.
    Offsets,
    /// As records of the transaction coordinator.
    Transactions,
    /// As records of the share coordinator.
    ShareState,
    /// As control records.
    Control,
}

/// The decoded parts of a record, each with the label that Kafka's tool prints before it. Null is not printed.
pub type Parts = Vec<(&'static str, Value)>;

/// Decodes a record. Anything that cannot be decoded is shown as bytes.
pub fn decode(decoder: Decoder, record: &Record<'_>) -> Parts {
    let bytes = |bytes: Option<&[u8]>| bytes.map(show_bytes).into();
    let meaning = meaning(decoder, record.key, record.value);
    meaning.unwrap_or_else(|| vec![("key:", bytes(record.key)), ("payload:", bytes(record.value))])
}

fn meaning(decoder: Decoder, key: Option<&[u8]>, value: Option<&[u8]>) -> Option<Parts> {
    match decoder {
        Decoder::Bytes => None,
        Decoder::Metadata => log_record(MessageKind::Metadata, value),
        Decoder::RemoteLog => log_record(MessageKind::RemoteLog, value),
        Decoder::Offsets | Decoder::Transactions | Decoder::ShareState => coordinator_record(decoder, key, value),
        Decoder::Control => control_record(key, value),
    }
}

/// The record of one of Kafka's own topics as text. `None` if the topic is another one, or if it cannot be decoded.
pub fn of_topic(topic: &str, key: Option<&[u8]>, value: Option<&[u8]>) -> Option<String> {
    let decoder = match topic {
        "__consumer_offsets" => Decoder::Offsets,
        "__transaction_state" => Decoder::Transactions,
        "__share_group_state" => Decoder::ShareState,
        "__remote_log_metadata" => Decoder::RemoteLog,
        _ => return None,
    };
    meaning(decoder, key, value).map(|parts| line(&parts).trim_start().to_owned())
}

/// The parts as text, to append to the line of a record.
pub fn line(parts: &Parts) -> String {
    let mut line = String::new();
    for (name, value) in parts {
        match value {
            Value::Null => {}
            Value::String(text) => line.push_str(&format!(" {name} {text}")),
            value => line.push_str(&format!(" {name} {value}")),
        }
    }
    line
}

/// Shows text as it is, and anything else like a byte string literal.
fn show_bytes(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains(|c: char| c.is_control() && c != '\t') => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    }
}

fn log_record(kind: MessageKind, value: Option<&[u8]>) -> Option<Parts> {
    let mut read = frame::decode_kind(kind, None, None, value?).ok()?;
    hide_secrets(read.entry.schema.name, &mut read.json);
    let name = constant(read.entry.schema.name);
    Some(vec![("payload:", json!({ "type": name, "version": read.version, "data": read.json }))])
}

/// People send what this prints to others. Kafka's tool shows these secrets.
fn hide_secrets(kind: &str, record: &mut Value) {
    let secrets: &[&str] = match kind {
        "UserScramCredentialRecord" => &["salt", "storedKey", "serverKey"],
        "ConfigRecord" => {
            let is_broker = record["resourceType"] == json!(ResourceType::Broker.code());
            let def = record["name"].as_str().and_then(table::find_broker);
            // An unknown config might be a secret.
            if is_broker && def.is_none_or(ConfigDef::is_sensitive) { &["value"] } else { &[] }
        }
        _ => &[],
    };
    for secret in secrets {
        if let Some(value) = record.get_mut(*secret).filter(|value| !value.is_null()) {
            *value = "[hidden]".into();
        }
    }
}

/// `TopicRecord` as Kafka's enum of record types spells it: `TOPIC_RECORD`.
fn constant(name: &str) -> String {
    let mut constant = String::new();
    for (i, letter) in name.char_indices() {
        if i > 0 && letter.is_ascii_uppercase() {
            constant.push('_');
        }
        constant.push(letter.to_ascii_uppercase());
    }
    constant
}

/// The coordinator that a key belongs to: their record types overlap.
fn coordinator(key: &str) -> Decoder {
    match key {
        "TransactionLogKey" => Decoder::Transactions,
        "ShareSnapshotKey" | "ShareUpdateKey" => Decoder::ShareState,
        _ => Decoder::Offsets,
    }
}

fn coordinator_record(decoder: Decoder, key: Option<&[u8]>, value: Option<&[u8]>) -> Option<Parts> {
    let (kind, _) = split_prefix(key?).ok()?;
    let entry = registry::all().find(|entry| {
        entry.kind == MessageKind::Key && entry.schema.key == kind && coordinator(entry.schema.name) == decoder
    })?;
    let key = frame::decode_kind(MessageKind::Key, Some(entry), None, key?).ok()?.json;
    let value = match value {
        None => "<DELETE>".into(),
        Some(bytes) => {
            let name = format!("{}Value", entry.schema.name.strip_suffix("Key")?);
            let mut read = frame::decode_kind(MessageKind::Value, registry::find(&name), None, bytes).ok()?;
            show_members(&mut read.json);
            json!({ "version": read.version.to_string(), "data": read.json })
        }
    };
    Some(vec![("key:", json!({ "type": kind.to_string(), "data": key })), ("payload:", value)])
}

/// Decodes the subscriptions and assignments of a classic consumer group, which are only bytes to the coordinator, so
/// that people can read them.
fn show_members(group: &mut Value) {
    if group.get("protocolType").is_none_or(|kind| kind != "consumer") {
        return;
    }
    for member in group["members"].as_array_mut().into_iter().flatten() {
        for (field, message) in
            [("subscription", "ConsumerProtocolSubscription"), ("assignment", "ConsumerProtocolAssignment")]
        {
            let bytes = member[field].as_str().and_then(base64::decode).unwrap_or_default();
            if let Ok(read) = frame::decode_kind(MessageKind::Data, registry::find(message), None, &bytes) {
                member[field] = read.json;
            }
        }
    }
}

fn control_record(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<Parts> {
    let kind = ControlRecordType::from_key(key?)?;
    let read = |message: &str| {
        let entry = registry::find(message)?;
        frame::decode_kind(entry.kind, Some(entry), None, value?).ok().map(|read| read.json)
    };
    let marker = |kind: &str| {
        let epoch = read("EndTxnMarker")?["coordinatorEpoch"].clone();
        Some(vec![("endTxnMarker:", kind.into()), ("coordinatorEpoch:", epoch)])
    };
    match kind {
        ControlRecordType::Abort => marker("ABORT"),
        ControlRecordType::Commit => marker("COMMIT"),
        ControlRecordType::LeaderChange => Some(vec![("LeaderChange:", read("LeaderChangeMessage")?)]),
        ControlRecordType::SnapshotHeader => Some(vec![("SnapshotHeader", read("SnapshotHeaderRecord")?)]),
        ControlRecordType::SnapshotFooter => Some(vec![("SnapshotFooter", read("SnapshotFooterRecord")?)]),
        ControlRecordType::KRaftVersion => Some(vec![("KRaftVersion", read("KRaftVersionRecord")?)]),
        ControlRecordType::KRaftVoters => Some(vec![("KRaftVoters", read("VotersRecord")?)]),
        ControlRecordType::ProducerReset => Some(vec![("controlType:", "PRODUCER_RESET".into())]),
    }
}

#[cfg(test)]
mod tests {
    use protocol::{
        records::{BatchBuilder, Compression, RecordBatch},
        stored::{
            groups::{GroupMetadataKey, GroupMetadataValue, MemberMetadata, OffsetCommitKey, OffsetCommitValue},
            metadata::{ConfigRecord, FeatureLevelRecord, UserScramCredentialRecord},
            metadata_value, prefixed,
            transactions::TransactionLogKey,
        },
        types::Timestamp,
    };

    use super::*;

    /// The text that is printed for a record after its sizes.
    fn decoded(decoder: Decoder, key: Option<&[u8]>, value: Option<&[u8]>) -> String {
        let mut builder = BatchBuilder::new(Compression::NONE);
        builder.append(Timestamp(0), key, value, &[]);
        let bytes = builder.build();
        let batch = RecordBatch::new(&bytes).unwrap();
        line(&decode(decoder, &batch.records(batch.body()).next().unwrap().unwrap()))
    }

    #[test]
    fn a_record_of_the_metadata_is_its_type_version_and_fields() {
        let record = FeatureLevelRecord { name: "metadata.version".into(), feature_level: 30 };
        let value = metadata_value(&record, 0).unwrap();
        let due = r#" payload: {"type":"FEATURE_LEVEL_RECORD","version":0,"data":{"name":"metadata.version","featureLevel":30}}"#;
        assert_eq!(decoded(Decoder::Metadata, None, Some(&value)), due);
    }

    #[test]
    fn secrets_are_hidden() {
        let config = |kind: i8, name: &'static str| {
            let value = Some("my-value".into());
            let record = ConfigRecord { resource_type: kind, resource_name: "1".into(), name: name.into(), value };
            decoded(Decoder::Metadata, None, Some(&metadata_value(&record, 0).unwrap()))
        };
        for name in ["listener.name.a.plain.sasl.jaas.config", "ssl.keystore.password", "of.some.plugin"] {
            assert!(config(4, name).contains(r#""value":"[hidden]""#), "{name}");
        }
        assert!(config(4, "log.retention.ms").contains("my-value"));
        assert!(config(2, "retention.ms").contains("my-value"));

        let key = || b"my-value".to_vec().into();
        let user = UserScramCredentialRecord {
            name: "ann".into(),
            mechanism: 1,
            salt: key(),
            stored_key: key(),
            server_key: key(),
            iterations: 4096,
        };
        let user = decoded(Decoder::Metadata, None, Some(&metadata_value(&user, 0).unwrap()));
        assert_eq!(user.matches("[hidden]").count(), 3, "{user}");
    }

    #[test]
    fn coordinators_records_are_json_and_a_tombstone_says_so() {
        let key = prefixed(1, &OffsetCommitKey { group: "g".into(), topic: "t".into(), partition: 2 }, 0).unwrap();
        let value = OffsetCommitValue { offset: 7, commit_timestamp: Timestamp(5), ..OffsetCommitValue::default() };
        let value = prefixed(3, &value, 3).unwrap();
        let due = concat!(
            r#" key: {"type":"1","data":{"group":"g","topic":"t","partition":2}}"#,
            r#" payload: {"version":"3","data":{"offset":7,"leaderEpoch":-1,"metadata":"","commitTimestamp":5}}"#
        );
        assert_eq!(decoded(Decoder::Offsets, Some(&key), Some(&value)), due);
        // Another coordinator has a type 0 too.
        let key = prefixed(0, &TransactionLogKey { transactional_id: "t".into() }, 0).unwrap();
        let due = r#" key: {"type":"0","data":{"transactionalId":"t"}} payload: <DELETE>"#;
        assert_eq!(decoded(Decoder::Transactions, Some(&key), None), due);
    }

    #[test]
    fn the_members_of_a_group_of_consumers_say_what_they_read() {
        let key = prefixed(2, &GroupMetadataKey { group: "g".into() }, 0).unwrap();
        // Version 0, one topic `t`, no user data; and its partition 1.
        let subscription = [0, 0, 0, 0, 0, 1, 0, 1, b't', 0xff, 0xff, 0xff, 0xff];
        let assignment = [0, 0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff];
        let member = MemberMetadata {
            subscription: subscription[..].into(),
            assignment: assignment[..].into(),
            ..MemberMetadata::default()
        };
        let group =
            GroupMetadataValue { protocol_type: "consumer".into(), members: vec![member], ..Default::default() };
        let shown = decoded(Decoder::Offsets, Some(&key), Some(&prefixed(3, &group, 3).unwrap()));
        assert!(shown.contains(r#""subscription":{"topics":["t"],"userData":null}"#), "{shown}");
        assert!(shown.contains(r#""assignedPartitions":[{"topic":"t","partitions":[1]}]"#), "{shown}");
    }

    #[test]
    fn a_marker_is_shown_with_the_epoch_of_its_coordinator() {
        let marker = [0, 0, 0, 0, 0, 7];
        assert_eq!(
            decoded(Decoder::Control, Some(&ControlRecordType::Commit.key()), Some(&marker)),
            " endTxnMarker: COMMIT coordinatorEpoch: 7"
        );
    }

    #[test]
    fn what_is_not_of_the_kind_is_shown_as_bytes() {
        for decoder in [Decoder::Bytes, Decoder::Metadata, Decoder::Offsets, Decoder::ShareState, Decoder::Control] {
            let shown = decoded(decoder, Some(b"\x00k"), Some(b"v\n\xff"));
            assert_eq!(shown, r" key: \x00k payload: v\n\xff", "{decoder:?}");
        }
    }
}
