//! Producers of both clusters in one log.

use protocol::{
    codec::Records,
    messages::{
        end_txn::EndTxnRequest,
        find_coordinator::FindCoordinatorRequest,
        init_producer_id::InitProducerIdRequest,
        produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    },
    records::{BatchBuilder, Compression},
    types::{ProducerEpoch, ProducerId, Timestamp},
};

use super::*;
use crate::remedies::site::{BROKER, CONTROLLER};

/// An idempotent producer for partition 0 of one topic.
pub(super) struct Producer {
    pub(super) id: ProducerId,
    pub(super) epoch: ProducerEpoch,
    transactional_id: Option<&'static str>,
    sequence: i32,
}

impl Producer {
    pub(super) fn new(address: &str, transactional_id: Option<&'static str>) -> Self {
        if let Some(key) = transactional_id {
            call(address, 3, &FindCoordinatorRequest { key: key.into(), key_type: 1, ..Default::default() }, |it| {
                it.error_code
            });
        }
        let request = InitProducerIdRequest {
            transactional_id: transactional_id.map(Into::into),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        };
        let response = call(address, 4, &request, |it| it.error_code);
        Self { id: response.producer_id, epoch: response.producer_epoch, transactional_id, sequence: 0 }
    }

    pub(super) fn send(&mut self, address: &str, topic: &'static str, value: &str) {
        let mut batch = BatchBuilder::new(Compression::NONE).producer(self.id, self.epoch, self.sequence);
        if self.transactional_id.is_some() {
            batch = batch.transactional();
        }
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
        batch.append(Timestamp(now as i64), Some(value.as_bytes()), Some(value.as_bytes()), &[]);
        let partition_data =
            vec![PartitionProduceData { index: 0, records: Some(Records::Bytes(batch.build().into())) }];
        let request = ProduceRequest {
            transactional_id: self.transactional_id.map(Into::into),
            acks: -1,
            timeout_ms: 60_000,
            topic_data: vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }],
        };
        call(address, 12, &request, |it| it.responses[0].partition_responses[0].error_code);
        self.sequence += 1;
    }

    pub(super) fn commit(self, address: &str) {
        let transactional_id = self.transactional_id.unwrap().into();
        let request =
            EndTxnRequest { transactional_id, producer_id: self.id, producer_epoch: self.epoch, committed: true };
        call(address, 5, &request, |it| it.error_code);
    }
}

#[test]
fn a_producer_that_follows_a_dns_switch_does_not_displace_a_new_one() {
    let (east, west) = (east(""), west(""));
    // West has a block of IDs from before the mirror, and its next one is that of the old producer.
    Producer::new(&west.address(1), None);
    let [_, mut old] = [(); 2].map(|()| Producer::new(&east.address(1), None));
    east.create("orders", "--partitions 1");
    create_mirror(&west, "dr", &east, "--topics orders");
    west.until(|| has_topic(&west, "orders").then_some(()));
    west.ok("mirror stop dr --force --yes");
    west.ok("mirror delete dr --yes");
    let mut new = Producer::new(&west.address(1), None);
    for number in 0..10 {
        [&mut old, &mut new][number % 2].send(&west.address(1), "orders", &number.to_string());
    }
    assert_eq!(west.ok("consume orders"), numbers(0..10));
}

/// Brokers 1 and 2, either of which may stop.
fn two_brokers(more: &str) -> Site {
    let mut site = Site::new(&[3]);
    [(3, CONTROLLER), (1, BROKER), (2, BROKER)].into_iter().for_each(|(id, roles)| site.add(id, roles, more));
    site.wait_for_brokers(2);
    site
}

#[test]
fn a_replica_that_missed_the_stop_keeps_new_records_after_an_unclean_election() {
    let (east, mut west) =
        (east(""), two_brokers("default.replication.factor=2\nunclean.leader.election.enable=true\n"));
    east.create("orders", "--partitions 1");
    let mut old = Producer::new(&east.address(1), None);
    (0..5).for_each(|number| old.send(&east.address(1), "orders", &number.to_string()));
    create_mirror(&west, "dr", &east, "--topics orders --groups ''");
    await_records(&west, "orders", &numbers(0..5));
    west.ok("cluster wait --ignore disk_full");
    west.stop(2);
    west.ok("mirror stop dr --force --yes");
    west.kill(1);
    west.start(2);
    let mut new = Producer::new(&west.address(2), None);
    (5..10).for_each(|number| new.send(&west.address(2), "orders", &number.to_string()));
    assert_eq!(succeeds(&format!("milena -b {} consume orders", west.address(2)), ""), numbers(0..10));
}

#[test]
fn an_offline_partition_does_not_keep_the_others_read_only() {
    let (east, mut west) = (east(""), two_brokers(""));
    east.create("orders", "--partitions 2");
    create_mirror(&west, "dr", &east, "--topics orders --groups ''");
    west.until(|| has_topic(&west, "orders").then_some(()));
    let partitions = json(&west, "topic describe orders")["topics"][0]["partitions"].clone();
    let online = usize::from(partitions[0]["replicas"][0] == 2);
    west.stop(2);
    assert!(rejection(&west, "mirror stop dr --force --yes --timeout 1").contains("has no leader"));
    // The command first waits for the missing leader, until its timeout.
    let produce = format!("produce orders --partition {online} --timeout 5");
    west.until(|| west.run(&produce, "early\n").status.success().then_some(()));
    west.start(2);
    west.ok("mirror stop dr --force --yes");
    assert!(is_writable(&west, &format!("orders --partition {}", 1 - online)));
    assert!(west.ok(&format!("consume orders --partition {online}")).starts_with("early\n"));
}

#[test]
fn records_that_a_mirror_topic_rejects_are_known_to_be_unwritten() {
    let (east, west) = (east(""), west(""));
    fill(&east, "t", 1);
    create_mirror(&west, "dr", &east, "--topics t");
    await_records(&west, "t", "0\n");
    let error = String::from_utf8(west.run("produce t", "local\n").stderr).unwrap();
    assert!(error.contains("read-only") && !error.contains("not acknowledged"), "{error}");
}
