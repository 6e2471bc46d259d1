//! Three nodes register at once, over a partition that delays, loses and refuses as a real one may. Time is simulated,
//! so a seed replays a run.

use std::{cell::RefCell, rc::Rc, sync::Arc, time::Duration};

use protocol::sorted::SortedMap;
use serde_json::Value;
use tokio::{
    sync::{Mutex, mpsc, oneshot},
    task::{LocalSet, spawn_local},
    time::{sleep, timeout},
};

use super::*;
use crate::{
    Caller,
    state::tests::{avro, request},
};

struct Partition {
    random: fastrand::Rng,
    batches: Vec<Batch>,
    end: Offset,
    /// The epoch and the next sequence of each producer id.
    producers: SortedMap<i64, (i16, i32)>,
    /// What the coordinator has given out last.
    issued: (i64, i16),
}

impl Partition {
    fn append(&mut self, stamp: Stamp, records: Vec<Record>) -> Result<Offset, Failure> {
        let (epoch, next) = self.producers.get(&stamp.producer_id).copied().unwrap_or((-1, 0));
        if let Some(repeated) = self.batches.iter().find(|batch| batch.stamp == stamp && stamp.epoch == epoch) {
            return Ok(repeated.next.plus(-(records.len() as i64)));
        }
        // An unknown producer may begin with any sequence number.
        if stamp.epoch < epoch || epoch >= 0 && stamp.sequence != if stamp.epoch == epoch { next } else { 0 } {
            return Err(Failure::Again("refused".to_owned()));
        }
        self.producers.insert(stamp.producer_id, (stamp.epoch, stamp.sequence + records.len() as i32));
        let (base, next) = (self.end, self.end.plus(records.len() as i64));
        self.batches.push(Batch { stamp, records, next, leader_epoch: LeaderEpoch(0), resets_producers: false });
        self.end = next;
        Ok(base)
    }

    /// Returns the index of the batch.
    fn reset_producers(&mut self) -> usize {
        self.producers.clear();
        self.end = self.end.plus(1);
        let (stamp, next) = (Stamp { producer_id: -1, epoch: -1, sequence: -1 }, self.end);
        let leader_epoch = LeaderEpoch(0);
        self.batches.push(Batch { stamp, records: Vec::new(), next, leader_epoch, resets_producers: true });
        self.batches.len() - 1
    }
}

#[derive(Clone)]
struct Network(Rc<RefCell<Partition>>);

impl Network {
    /// Mostly milliseconds, and now and then longer than a claim lasts.
    async fn delay(&self) {
        let ms = {
            let random = &mut self.0.borrow_mut().random;
            let max = if random.u8(..) < 6 { 20_000 } else { 5 };
            random.u64(..max)
        };
        sleep(Duration::from_millis(ms)).await;
    }

    /// Sends a request. It still arrives if its sender has stopped waiting, or has died.
    async fn call<T: 'static>(
        &self,
        act: impl FnOnce(&mut Partition) -> Result<T, Failure> + 'static,
    ) -> Result<T, Failure> {
        let network = self.clone();
        let answer = spawn_local(async move {
            network.delay().await;
            let result = act(&mut network.0.borrow_mut());
            network.delay().await;
            result
        });
        // A node that is paused notices no timeout.
        let patience = if self.0.borrow_mut().random.bool() { 4 } else { 60 };
        timeout(Duration::from_secs(patience), answer).await.map_or(Err(Failure::Again("late".into())), Result::unwrap)
    }
}

impl Topic for Network {
    async fn is_mirrored(&mut self) -> Result<bool, Failure> {
        Ok(false)
    }

    async fn end(&mut self, _: Position, _: bool) -> Result<Option<End>, Failure> {
        let topic_id = Uuid([1; 16]);
        self.call(move |it| Ok(Some(End { topic_id, offset: it.end, leader_epoch: LeaderEpoch(0), is_trimmed: false })))
            .await
    }

    async fn fetch(&mut self, from: Position) -> Result<(Vec<Batch>, Offset), Failure> {
        let later = move |batch: &&Batch| batch.next > from.offset;
        self.call(move |it| Ok((it.batches.iter().filter(later).take(20).cloned().collect(), it.end))).await
    }

    async fn prepare(&mut self) -> Result<usize, Failure> {
        self.call(|_| Ok(1000)).await
    }

    async fn init(&mut self) -> Result<Stamp, Failure> {
        self.call(|it| {
            // Producer ids have no order.
            it.issued = if it.random.u8(..) < 40 { (it.random.i64(0..), 0) } else { (it.issued.0, it.issued.1 + 1) };
            Ok(Stamp { producer_id: it.issued.0, epoch: it.issued.1, sequence: 0 })
        })
        .await
    }

    async fn append(&mut self, stamp: Stamp, records: &[Record]) -> Result<Offset, Failure> {
        let records = records.to_vec();
        self.call(move |it| it.append(stamp, records)).await
    }
}

fn start(network: &Network, seed: u64) -> (mpsc::UnboundedSender<Job>, tokio::task::JoinHandle<()>) {
    let ((jobs, queued), network, shared) = (mpsc::unbounded_channel(), network.clone(), Arc::<Shared>::default());
    let node = spawn_local(async move {
        let reader = Mutex::new(Reader::new(network.clone(), Arc::clone(&shared)));
        let (_waiters, waiting) = mpsc::unbounded_channel();
        let writer = Writer::new(network, &reader, shared, seed);
        tokio::select! { biased; () = follow(&reader, waiting, true) => {}, () = writer.run(queued) => {} }
    });
    (jobs, node)
}

async fn change(jobs: &mpsc::UnboundedSender<Job>, line: &str, body: &Value) -> Result<Value, ApiError> {
    let (change, (reply, answer)) = (Arc::new(request(line, body)?.change()?), oneshot::channel());
    jobs.send(Job { change, caller: Caller::trusted("", ""), reply, account: <_>::default() }).unwrap();
    answer.await.unwrap()
}

/// Registers schemas of its own and deletes some, on a node that dies now and then. Returns the ids that it was told.
async fn work(network: Network, node: u64) -> Vec<(Value, Value)> {
    let ((mut jobs, mut task), mut told) = (start(&network, node), Vec::new());
    for step in 0..12 {
        let (subject, body) = (format!("/subjects/s{node}-{step}"), avro(&format!("f{node}_{step}")));
        let register = format!("POST {subject}/versions");
        if step % 5 == 4 {
            let ms = network.0.borrow_mut().random.u64(..40);
            _ = timeout(Duration::from_millis(ms), change(&jobs, &register, &body)).await;
            task.abort();
            (jobs, task) = start(&network, node);
        }
        told.push((change(&jobs, &register, &body).await.unwrap()["id"].clone(), body["schema"].clone()));
        for query in ["", "?permanent=true"].into_iter().filter(|_| step % 3 == 0) {
            // A delete that was carried out twice would fail.
            assert_eq!(change(&jobs, &format!("DELETE {subject}{query}"), &Value::Null).await, Ok([1].into()));
        }
    }
    told
}

async fn run(seed: u64) {
    let (random, batches, producers) = (fastrand::Rng::with_seed(seed), Vec::new(), SortedMap::new());
    let network =
        Network(Rc::new(RefCell::new(Partition { random, batches, end: Offset::ZERO, producers, issued: (5, 0) })));
    let mut told = Vec::new();
    for node in [0, 1, 2].map(|node| spawn_local(work(network.clone(), node))) {
        told.extend(timeout(Duration::from_secs(36_000), node).await.expect("all nodes get their turn").unwrap());
    }
    sleep(Duration::from_secs(60)).await;
    let mut written = SortedMap::new();
    for record in network.0.borrow().batches.iter().flat_map(|batch| &batch.records) {
        let value = record.value.as_deref().map_or(Value::Null, |value| serde_json::from_slice(value).unwrap());
        if let Some(id) = value["id"].as_i64() {
            assert_eq!(written.insert(id, value["schema"].clone()), None, "the id {id} was given out twice");
        }
    }
    assert_eq!(written.len(), told.len(), "each schema has one id");
    told.iter().for_each(|(id, schema)| assert_eq!(written[&id.as_i64().unwrap()], *schema));
}

#[test]
fn no_id_is_given_out_twice_whoever_is_late_or_dies() {
    let only = std::env::var("SEED").ok().map(|seed| seed.parse::<u64>().unwrap());
    for seed in only.map_or(0..=150, |seed| seed..=seed) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let ran =
            std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| LocalSet::new().block_on(&runtime, run(seed))));
        assert!(ran.is_ok(), "replay: SEED={seed} cargo test -p milena-registry no_id_is_given_out_twice");
    }
}

/// The source's registry has claimed with the producer ID 9, and a mirror stops twice.
async fn run_with_resets(seed: u64) {
    let (random, batches, producers) = (fastrand::Rng::with_seed(seed), Vec::new(), SortedMap::new());
    let mut partition = Partition { random, batches, end: Offset::ZERO, producers, issued: (5, 0) };
    partition.append(Stamp { producer_id: 9, epoch: 0, sequence: 0 }, vec![Record::claim(9, false)]).unwrap();
    let network = Network(Rc::new(RefCell::new(partition)));
    network.0.borrow_mut().reset_producers();
    let (jobs, _node) = start(&network, seed);
    change(&jobs, "POST /subjects/a/versions", &avro("a")).await.unwrap();
    let second_reset = network.0.borrow_mut().reset_producers();
    change(&jobs, "POST /subjects/b/versions", &avro("b")).await.unwrap();
    let partition = network.0.borrow();
    assert!(partition.batches[1..].iter().all(|batch| batch.stamp.producer_id != 9), "seed {seed}: 9 was fenced");
    assert_eq!(partition.batches[second_reset + 1].stamp.sequence, 0, "seed {seed}: no new claim");
}

#[test]
fn a_producer_reset_voids_all_claims() {
    for seed in 0..10 {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        LocalSet::new().block_on(&runtime, run_with_resets(seed));
    }
}
