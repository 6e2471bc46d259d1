//! What is in the log, and how a coordinator reads logs that others wrote.

use protocol::{
    codec::Message,
    stored::{
        prefixed,
        transactions::{PartitionsSchema, TransactionLogKey, TransactionLogValue},
    },
    types::Str,
};

use super::*;

fn written(status: i8, partitions: Option<Vec<PartitionsSchema<'static>>>, started: Timestamp) -> Record {
    let value = TransactionLogValue {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(1),
        transaction_timeout_ms: 60_000,
        transaction_status: status,
        transaction_partitions: partitions,
        transaction_last_update_timestamp_ms: started,
        transaction_start_timestamp_ms: started,
        ..TransactionLogValue::default()
    };
    let key = prefixed(TransactionLogKey::KEY, &TransactionLogKey { transactional_id: Str::from(ID) }, 0);
    Record { key: key.expect("a key"), value: Some(prefixed(1, &value, 1).expect("a value")) }
}

#[test]
fn records_are_those_of_apache_kafka() {
    let mut bench = Bench::new();
    let producer = bench.init();
    bench.add(producer, 2).expect("it begins");
    bench.end(producer, true, 2).expect("it ends");
    bench.mark();
    let time = "00 00 00 e8 d4 a5 10 00";
    let hex = |text: &str| {
        let digits = text.split_whitespace().collect::<String>();
        let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).expect("hex");
        (0..digits.len()).step_by(2).map(byte).collect::<Vec<_>>()
    };
    // Version, producer id, epoch, timeout, state; partitions; the times of the last change and of the start; tagged
    // fields: the previous producer id, and the client's protocol from the first transaction on.
    let head = "0001 0000000000000064";
    let expected = [
        format!("{head} 0000 0000ea60 00 00 {time} ffffffffffffffff 01 00 08 0000000000000064"),
        format!(
            "{head} 0000 0000ea60 01 02 02 74 03 00000000 00000001 00 {time} {time} 02 00 08 0000000000000064 02 02 0002"
        ),
        format!(
            "{head} 0001 0000ea60 02 02 02 74 03 00000000 00000001 00 {time} {time} 02 00 08 0000000000000064 02 02 0002"
        ),
        format!("{head} 0001 0000ea60 04 01 {time} {time} 02 00 08 0000000000000064 02 02 0002"),
    ];
    for (record, value) in bench.log.iter().zip(&expected) {
        assert_eq!(record.key, hex("0000 0002 7478"));
        assert_eq!(record.value.as_deref(), Some(&*hex(value)));
    }
    assert_eq!(bench.log.len(), expected.len());
}

#[test]
fn older_brokers_can_read_the_log_until_the_feature_says_otherwise() {
    let mut bench = Bench::new();
    bench.level.0.store(0, Ordering::Relaxed);
    let producer = bench.init();
    bench.add(producer, 0).expect("it begins");
    bench.end(producer, true, 0).expect("it ends");
    bench.mark();
    let versions = bench.log.iter().map(|record| record.value.as_ref().map(|value| value[1]));
    assert_eq!(versions.collect::<Vec<_>>(), [Some(0); 4]);
    bench.restart();
    assert_eq!(bench.init(), super::producer(100, 1));
}

#[test]
fn whatever_state_is_found_is_brought_to_its_end() {
    let topic = || Some(vec![PartitionsSchema { topic: "t".into(), partition_ids: vec![3] }]);
    for (status, partitions, then) in [
        (0, None, Some(Status::Empty)),
        (1, topic(), Some(Status::CompleteAbort)),
        (2, topic(), Some(Status::CompleteCommit)),
        (3, topic(), Some(Status::CompleteAbort)),
        (3, Some(Vec::new()), Some(Status::CompleteAbort)),
        (4, Some(Vec::new()), Some(Status::CompleteCommit)),
        (5, Some(Vec::new()), Some(Status::CompleteAbort)),
        // Kafka never writes these two.
        (6, Some(Vec::new()), None),
        (7, topic(), Some(Status::CompleteAbort)),
    ] {
        let mut bench = Bench::new();
        let started = Timestamp(bench.now.wall.0 - 60_000);
        bench.has_foreign_records = true;
        bench.log.push(written(status, partitions, started));
        bench.restart();
        // One whose time is over gets a little more, as its producer may still live.
        bench.pass_ms(20_000);
        let with_markers = bench.endings.clone();
        bench.mark();
        let state = bench.shard.core().state().get(ID).map(|(_, transaction)| transaction.status);
        assert_eq!(state, then, "found {status}");
        let epochs = with_markers.iter().map(|ending| ending.producer.epoch.0).collect::<Vec<_>>();
        assert_eq!(
            epochs,
            match status {
                2 | 3 => vec![1],
                1 | 7 => vec![2],
                _ => vec![],
            },
            "found {status}"
        );
    }
}

#[test]
fn records_that_nobody_can_read_are_left_alone() {
    let mut bench = Bench::new();
    bench.init();
    bench.has_foreign_records = true;
    let good = bench.log[0].clone();
    let value = good.value.clone().expect("a value");
    let damaged = [vec![], vec![0], value[..9].to_vec(), [&[0, 9][..], &value[2..]].concat()];
    bench.log.extend(damaged.map(|value| Record { value: Some(value), ..good.clone() }));
    bench.log.push(Record { key: vec![0, 5, 1], value: None });
    bench.log.push(written(9, None, Timestamp(0)));
    bench.restart();
    assert_eq!(bench.init(), producer(100, 1));
}
