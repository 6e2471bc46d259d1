//! The disks get full while the remote store is away. Once the store is back, the nodes copy the backlog and free their
//! disks by themselves: nobody makes room for them. A partition that the store still refuses holds up no other.
//!
//! This needs a cluster in which nothing else goes wrong, so it comes at the end of a run.

use std::path::Path;

use protocol::{
    ErrorCode,
    codec::Records,
    messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    records::{BatchBuilder, Compression},
    types::Uuid,
};
use storage::disk::{Disk, Open};

use crate::{
    host::{Host, true_time},
    outcome::{Check, Checked, Violation},
    plan::{Death, Topic},
    store::Trouble,
    world::{Event, RECOVERY_NS, World, requests::answer},
};

/// The topic. It keeps as little as possible on the disks.
const BACKLOG: &str = "backlog";

/// A record fills any segment.
const RECORD_BYTES: usize = 21_000;

/// How many records each of the two partitions gets.
const RECORDS: i64 = 4;

/// The size of a file that stands for all other data. A small disk would have a reserve of a few bytes.
const BALLAST: u64 = 4 << 20;

/// The leader's own disk is full, or so many full replicas have given way that too few are in sync.
const REFUSED: [ErrorCode; 2] = [ErrorCode::KAFKA_STORAGE_ERROR, ErrorCode::NOT_ENOUGH_REPLICAS];

impl World {
    /// See the [module](self).
    pub(crate) fn check_backlog(&mut self) -> Result<(), Violation> {
        let Some(store) = self.store.clone().filter(|_| self.plan.final_backlog) else { return Ok(()) };
        let rng = &mut self.streams.stream("backlog");
        self.note(format_args!("the store goes away, and the disks get full"));
        self.count("backlogs on full disks");
        // The ends of earlier faults would end these, too.
        drop(self.take_events(|event| matches!(event, Event::Room { .. } | Event::MendStore { .. })));
        // It compares the topics that it lists with the history, which learns of this one at another moment.
        self.retire_clients(|name| name.starts_with("admin"));
        let configs = [
            ("milena.durability", "power-loss"),
            ("internal.segment.bytes", "1500"),
            ("remote.storage.enable", "true"),
            ("local.retention.bytes", "0"),
        ];
        let replicas =
            |first| self.nodes.iter().cycle().skip(first).take(self.nodes.len().min(3)).map(|id| id.0).collect();
        self.create_topics(&[Topic {
            name: BACKLOG.to_owned(),
            replicas: vec![replicas(0), replicas(1)],
            ledger: false,
            configs: configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        }])?;
        let id = self.history.topics.last().expect("it was just created").id;
        self.history.the_store_failed = true;
        store.suffer(Trouble::Refuses);
        for partition in (0..RECORDS).flat_map(|_| 0..2) {
            self.wait_until("a producer can write", |world| world.produce_backlog(id, partition, &[ErrorCode::NONE]))?;
        }
        // A disk that was full a moment ago makes its replica withdraw, and that would not return to a full one.
        self.wait_until("all replicas have the backlog", |world| Ok(world.is_replicated(id)))?;

        self.history.a_disk_was_full = true;
        self.hosts.iter_mut().for_each(Host::fill_to_reserve);
        self.wait_until("producers are refused", |world| world.produce_backlog(id, 0, &REFUSED))?;
        if rng.bool() {
            let host = rng.usize(..self.hosts.len());
            self.die(host, Death::Kill);
            self.start(host)?;
        }

        if rng.bool() {
            self.note(format_args!("the store is back, but not for {BACKLOG}-0"));
            store.suffer(Trouble::RefusesPartitions(vec![format!("{BACKLOG}-0-{id}")]));
            self.wait_until("the other partition leaves the full disks", |world| Ok(world.has_left(1)))?;
        }
        self.mend_store();
        let have_left = |world: &mut Self| Ok(world.has_left(0) && world.has_left(1));
        self.wait_until("the backlog leaves the full disks", have_left)?;
        (0..self.hosts.len()).for_each(|host| self.make_room(host));
        Ok(())
    }

    fn wait_until(
        &mut self,
        what: &str,
        is_true: impl Fn(&mut Self) -> Result<bool, Violation>,
    ) -> Result<(), Violation> {
        let until = self.time_ns + RECOVERY_NS;
        while !is_true(self)? {
            if self.time_ns > until {
                let nodes = self.hosts.iter().filter_map(|host| host.node.as_ref());
                let failures: Vec<_> = nodes.map(|node| node.remote.activity.failure()).collect();
                return Err(Check::Liveness.fails(format_args!("timed out until {what}; the nodes say {failures:?}")));
            }
            self.call_workers();
            self.let_happen(100_000_000)?;
        }
        Ok(())
    }

    /// Sends a record to the leader of a partition. Returns whether it answers with one of these codes.
    fn produce_backlog(&mut self, id: Uuid, index: i32, expected: &[ErrorCode]) -> Result<bool, Violation> {
        let leads = |host: &Host| {
            let image = host.node.as_ref()?.image();
            Some(image.topics.by_id(id)?.partitions.get(&index)?.leader? == host.id())
        };
        let Some(host) = self.hosts.iter().position(|host| leads(host) == Some(true)) else { return Ok(false) };
        let mut batch = BatchBuilder::new(Compression::NONE);
        batch.append(true_time(self.time_ns).wall, None, Some(&[0; RECORD_BYTES]), &[]);
        let partition_data = vec![PartitionProduceData { index, records: Some(Records::Bytes(batch.build().into())) }];
        let topic_data = vec![TopicProduceData { name: BACKLOG.into(), partition_data, ..Default::default() }];
        let request = ProduceRequest { acks: -1, timeout_ms: 5_000, topic_data, ..Default::default() };
        let frame = self.ask(host, &request, 9)?;
        let response = answer::<ProduceRequest<'_>>(&frame, 9).or_fail(Check::Responses)?;
        let code = response.responses[0].partition_responses[0].error_code;
        self.note(format_args!("a record for {BACKLOG}-{index} gets {code:?}"));
        Ok(expected.contains(&code))
    }

    /// Whether every node sees all replicas of a topic in sync.
    fn is_replicated(&self, id: Uuid) -> bool {
        self.hosts.iter().filter_map(|host| host.node.as_ref()).all(|node| {
            let image = node.image();
            let topic = image.topics.by_id(id);
            topic.is_some_and(|topic| topic.partitions.values().all(|it| it.isr.len() == it.replicas.len()))
        })
    }

    /// Whether no disk has a file with the complete segments of a partition any more.
    fn has_left(&self, index: i32) -> bool {
        let has_segments = |host: &Host| {
            let dirs = host.config.log_dirs.iter().map(|dir| Path::new(dir).join(format!("{BACKLOG}-{index}")));
            let files = dirs.flat_map(|dir| host.disk.list(&dir).unwrap_or_default());
            files.filter_map(|file| file.name.split_once(".log")?.0.parse::<i64>().ok()).any(|base| base < RECORDS - 1)
        };
        !self.hosts.iter().any(has_segments)
    }
}

impl Host {
    /// Leaves as much room as producers do: a little less than the reserve.
    fn fill_to_reserve(&mut self) {
        let ballast = self.disk.open(Path::new("/ballast"), Open::Empty);
        ballast.and_then(|file| file.allocate(BALLAST).and_then(|()| file.sync())).expect("a disk with room");
        let (free, total) = self.disk.space(Path::new("/")).expect("a disk that runs");
        let reserve = self.node.as_ref().map_or(0, |node| {
            u64::try_from(node.metadata_cache.config_layers(&node.image()).long("milena.disk.reserve.bytes"))
                .unwrap_or(0)
        });
        let used = total - free;
        self.disk.set_capacity(used + reserve.min(used / 32) * 9 / 10);
        self.is_full = true;
    }
}
