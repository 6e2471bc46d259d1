//! Records that a share group gives up go to its dead-letter topic.

use protocol::{
    messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest},
    records::next_batch,
    status::DeadLetterFaultKind,
};

use super::*;
use crate::batches::keyed;

const REJECT: i8 = 3;
const ENABLED: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");
const COPY: &str = "errors.deadletterqueue.copy.record.enable";

fn sharing(settings: &[(&'static str, &'static str)]) -> Sharing {
    let s = Sharing::with("earliest", settings, &[]);
    let update = FeatureUpdateKey { feature: "share.version".into(), max_version_level: 2, ..Default::default() };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    assert_eq!(s.node.ask(1, &request).error_code, ErrorCode::NONE);
    s.set("errors.deadletterqueue.topic.name", "dlq.t");
    s
}

fn reject(s: &Sharing, records: Vec<u8>) {
    s.node.produced("t", records);
    let mut member = s.join("one");
    let count = s.get(&mut member).0.len() as i64;
    assert_eq!(s.acknowledge(&mut member, 0, count - 1, REJECT), ErrorCode::NONE);
    (0..20).for_each(|_| s.node.pass_ms(100));
}

/// The value of each dead letter, and its headers as text.
fn letters(s: &Sharing) -> Vec<(Option<String>, String)> {
    let (bytes, mut letters) = (s.node.records("dlq.t", 0), Vec::new());
    let (mut rest, text) = (&bytes[..], |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap());
    while let Some((batch, after)) = next_batch(rest).unwrap() {
        for record in batch.records(batch.body()).map(Result::unwrap) {
            let headers = record.headers.into_iter().map(|it| format!("{}={}", text(it.key), text(it.value.unwrap())));
            letters.push((record.value.map(text), Vec::from_iter(headers).join(" ").replace("__dlq.errors.", "")));
        }
        rest = after;
    }
    letters
}

fn copied(s: &Sharing) -> Vec<Option<String>> {
    letters(s).into_iter().map(|(value, _)| value).collect()
}

fn dropped(s: &Sharing) -> u64 {
    s.node.node.coordinators.share_partitions.dropped.total()
}

#[test]
fn rejected_released_and_expired_records_get_the_headers_of_kafka() {
    let s = sharing(&[]);
    s.set("share.delivery.count.limit", "2");
    s.node.topic("dlq.t", 1, &[ENABLED]);
    s.node.produced("t", batch(&["accepted", "rejected", "released", "expired"]));
    let mut member = s.join("one");
    s.get(&mut member);
    for (first, last, kind) in [(0, 0, ACCEPT), (1, 1, REJECT), (2, 3, RELEASE)] {
        assert_eq!(s.acknowledge(&mut member, first, last, kind), ErrorCode::NONE);
    }
    s.get(&mut member);
    assert_eq!(s.acknowledge(&mut member, 2, 2, RELEASE), ErrorCode::NONE);
    s.node.pass_ms(30_001);
    s.node.pass_ms(100);

    let letter = |offset, count, message| {
        (None, format!("topic=t partition=0 offset={offset} group=s delivery.count={count} message={message}"))
    };
    let exceeded = "Offset delivery count exceeded the threshold.";
    assert_eq!(
        letters(&s),
        [letter(1, 1, "Offset rejected by client."), letter(2, 2, exceeded), letter(3, 2, exceeded)]
    );
    assert_eq!((s.progress().lag, dropped(&s)), (0, 0));
}

#[test]
fn a_record_is_copied_unless_the_topic_cannot_take_it() {
    let s = sharing(&[]);
    s.set(COPY, "true");
    s.node.topic("dlq.t", 1, &[ENABLED, ("max.message.bytes", "700")]);
    let (medium, large) = ("m".repeat(300), "l".repeat(700));
    reject(&s, batch(&[&medium, &large, &medium]));
    assert_eq!(copied(&s), [Some(medium.clone()), None, Some(medium)]);
}

#[test]
fn records_wait_while_the_topic_is_too_small_for_any_letter() {
    let s = sharing(&[]);
    s.set(COPY, "true");
    s.node.topic("dlq.t", 1, &[ENABLED, ("max.message.bytes", "100")]);
    reject(&s, batch(&["a"]));
    (0..40).for_each(|_| s.node.pass_ms(1000));
    let stalls = s.node.node.coordinators.share_partitions.dead_letters.stalls(&s.node.node.image());
    assert!(stalls[0].kind.to_string().contains("max.message.bytes"), "{stalls:?}");
    s.node.ask(1, &crate::tiers::changed_configs("dlq.t", &[("max.message.bytes", "1000")]));
    (0..20).for_each(|_| s.node.pass_ms(100));
    assert_eq!((copied(&s), dropped(&s)), (vec![Some("a".into())], 0));
}

#[test]
fn a_record_above_the_default_message_size_is_copied_if_the_topic_takes_it() {
    let s = sharing(&[("message.max.bytes", "3000000")]);
    s.set(COPY, "true");
    s.node.topic("dlq.t", 1, &[ENABLED]);
    let large = "l".repeat(2_000_000);
    reject(&s, batch(&[&large]));
    assert!(copied(&s) == [Some(large)]);
}

#[test]
fn a_compacted_topic_gets_the_letters_that_have_a_key() {
    let s = sharing(&[]);
    s.set(COPY, "true");
    s.node.topic("dlq.t", 1, &[ENABLED, ("cleanup.policy", "compact")]);
    reject(&s, keyed(&[(Some("k"), "a"), (None, "b"), (Some("l"), "c")]));
    assert_eq!((copied(&s), dropped(&s)), (vec![Some("a".into()), Some("c".into())], 1));
}

#[test]
fn a_topic_that_inherits_compaction_needs_keys() {
    let s = sharing(&[("log.cleanup.policy", "compact")]);
    s.node.topic("dlq.t", 1, &[ENABLED]);
    let (image, file) = (s.node.node.image(), &s.node.node.config.file);
    let faults = metadata::dead_letters::faults(&image, image.configs.broker_layers(1, file));
    assert_eq!(Vec::from_iter(faults.map(|fault| fault.kind)), [DeadLetterFaultKind::NeedsKeys]);
}

#[test]
fn a_topic_that_is_missing_not_enabled_or_misnamed_gets_nothing() {
    for (name, configs) in [("other", &[ENABLED][..]), ("dlq.t", &[]), ("t.dlq", &[ENABLED])] {
        let s = sharing(&[]);
        s.node.topic(name, 1, configs);
        if name == "t.dlq" {
            s.set("errors.deadletterqueue.topic.name", name);
        }
        reject(&s, batch(&["a"]));
        assert_eq!((s.node.records(name, 0).len(), s.progress().lag, dropped(&s)), (0, 0, 1), "{name}");
    }
}

#[test]
fn a_missing_topic_is_created_if_the_broker_allows_it() {
    let s = sharing(&[("errors.deadletterqueue.auto.create.topics.enable", "true")]);
    reject(&s, batch(&["a"]));
    assert_eq!((copied(&s), dropped(&s)), (vec![None], 0));
}

#[test]
fn a_restarted_broker_writes_the_letters_that_it_could_not_write_before() {
    let s =
        sharing(&[("errors.deadletterqueue.auto.create.topics.enable", "true"), ("milena.topic.name.pattern", "t")]);
    reject(&s, batch(&["a"]));
    (0..120).for_each(|_| s.node.pass_ms(1000));
    assert_eq!((s.progress().lag, dropped(&s)), (1, 0), "the topic cannot be created");
    assert_eq!(s.node.node.coordinators.share_partitions.dead_letters.stalls(&s.node.node.image()).len(), 1);

    let s = Sharing { node: s.node.kill(), ..s };
    let config =
        AlterableConfig { name: "milena.topic.name.pattern".into(), config_operation: 0, value: Some(".*".into()) };
    let resources = vec![AlterConfigsResource { resource_type: 4, resource_name: "".into(), configs: vec![config] }];
    s.node.ask(1, &IncrementalAlterConfigsRequest { resources, validate_only: false });
    (0..40).for_each(|_| s.node.pass_ms(1000));
    assert_eq!((copied(&s), s.progress().lag), (vec![None], 0), "no member has to fetch");
    assert_eq!(s.get(&mut s.join("two")).0, strings(&[]));
}

#[test]
fn looking_for_pending_letters_does_not_choose_a_start_offset() {
    let s = sharing(&[]);
    s.set("share.auto.offset.reset", "latest");
    s.join("one");
    let s = Sharing { node: s.node.kill(), ..s };
    (0..40).for_each(|_| s.node.pass_ms(1000));
    assert_eq!(s.progress().start_offset, Offset::NONE);
}
