//! Claims the right to write, decides on all waiting changes, and writes them as one batch.
//!
//! The transactional id gets a new producer id after 32,766 claims or an idle week. The next writer then fences the old
//! id with a record at the maximum epoch. Producer ids have no order, so it fences only those that had claimed before
//! it requested its own.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use protocol::{backoff::ExponentialBackoff, types::Offset};
use serde_json::Value;
use tokio::{
    sync::{Mutex, mpsc, oneshot},
    time::{Instant, sleep},
};

use super::{Failure, Reader, Shared, Stamp, Topic};
use crate::{
    ApiError, Caller, Code, TOPIC,
    record::Record,
    state::{Change, Decision, Event},
};

/// After so long, a node looks again at the topic's configs, and for other registries.
const CLAIM_LIFETIME: Duration = Duration::from_secs(10);

/// The upper bound of the random delay before another claim.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::new(10, 1000);

/// What a batch adds to its only record, with some to spare.
const BATCH_OVERHEAD: usize = 128;

/// A change, and who waits for its answer.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) change: Arc<Change>,
    pub(crate) caller: Caller,
    pub(crate) account: budget::Account,
    pub(crate) reply: oneshot::Sender<Result<Value, ApiError>>,
}

#[derive(Clone, Copy)]
struct Claim {
    /// That of the next batch.
    stamp: Stamp,
    until: Instant,
    bytes_max: usize,
}

/// Decisions that hold only if their batch is written.
struct Round {
    decided: Vec<(Job, Result<Decision, ApiError>)>,
    /// How many changes the state had when they were made.
    after: u64,
}

pub(crate) struct Writer<'a, T> {
    topic: T,
    reader: &'a Mutex<Reader<T>>,
    shared: Arc<Shared>,
    random: fastrand::Rng,
    waiting: VecDeque<Job>,
    claim: Option<Claim>,
    /// A batch that was sent, and has not been read.
    in_doubt: Option<Round>,
}

impl<'a, T: Topic> Writer<'a, T> {
    pub(crate) fn new(topic: T, reader: &'a Mutex<Reader<T>>, shared: Arc<Shared>, seed: u64) -> Self {
        let random = fastrand::Rng::with_seed(seed);
        Self { topic, reader, shared, random, waiting: VecDeque::new(), claim: None, in_doubt: None }
    }

    /// Carries out jobs until their channel closes.
    pub(crate) async fn run(mut self, mut jobs: mpsc::UnboundedReceiver<Job>) {
        let mut backoff = BACKOFF;
        loop {
            self.waiting.retain(|job| !job.reply.is_closed());
            if self.waiting.is_empty() && self.in_doubt.is_none() {
                let Some(job) = jobs.recv().await else { return };
                self.waiting.push_back(job);
                backoff.reset();
            }
            let failure = self.attempt(&mut jobs).await.err();
            self.claim = self.claim.filter(|_| failure.is_none());
            self.shared.status().unwritten = None;
            match failure {
                None => backoff.reset(),
                Some(Failure::Final(error)) => {
                    self.waiting.drain(..).for_each(|job| _ = job.reply.send(Err(error.clone())));
                    self.give_up(&ApiError { code: Code::STORE, ..error });
                }
                Some(failure) => {
                    if let Failure::Again(why) = failure {
                        self.shared.status().unwritten = Some(why);
                    }
                    let delay_ms = backoff.next_ms();
                    sleep(Duration::from_millis(self.random.u64(delay_ms / 2..=delay_ms))).await;
                }
            }
        }
    }

    async fn attempt(&mut self, jobs: &mut mpsc::UnboundedReceiver<Job>) -> Result<(), Failure> {
        let mut held = self.claim.filter(|claim| Instant::now() < claim.until);
        if held.is_some() {
            // Only a mirror, or a program that knows no claims, can have written since. A producer reset voids claims.
            let mut reader = self.reader.lock().await;
            reader.read_to(Offset::ZERO).await?;
            held = held.filter(|claim| reader.state.claimants.contains(&claim.stamp.producer_id));
        }
        let mut claim = match held {
            Some(claim) => claim,
            None => self.claim().await?,
        };
        self.claim = Some(claim);
        self.settle().await;
        if let Some(round) = self.in_doubt.take() {
            // It is not in front of the claim, so it never will be written.
            round.decided.into_iter().rev().for_each(|(job, _)| self.waiting.push_front(job));
        }
        self.waiting.extend(std::iter::from_fn(|| jobs.try_recv().ok()));
        self.waiting.retain(|job| !job.reply.is_closed());
        let (round, records) = self.decide(claim.bytes_max).await;
        if records.is_empty() {
            // No write shows that the claim still holds.
            let mut reader = self.reader.lock().await;
            let read = reader.read_to_end(true).await;
            match read.is_ok() && reader.state.changes == round.after {
                true => round.answer(),
                false => round.decided.into_iter().rev().for_each(|(job, _)| self.waiting.push_front(job)),
            }
            return read;
        }
        self.reader.lock().await.watched = Some((claim.stamp, None));
        self.in_doubt = Some(round);
        let offset = match self.topic.append(claim.stamp, &records).await {
            Err(Failure::Final(error)) => {
                let refused = self.in_doubt.take().into_iter().flat_map(|round| round.decided);
                refused.for_each(|(job, _)| _ = job.reply.send(Err(error.clone())));
                self.claim = None;
                return Ok(());
            }
            offset => offset?,
        };
        claim.stamp.sequence += records.len() as i32;
        self.claim = Some(claim);
        self.reader.lock().await.read_to(offset.plus(1)).await?;
        self.settle().await;
        match self.in_doubt {
            Some(_) => Err(Failure::Again("a batch is not at the offset that the leader acknowledged".to_owned())),
            None => Ok(()),
        }
    }

    async fn claim(&mut self) -> Result<Claim, Failure> {
        self.reader.lock().await.read_to_end(false).await?;
        self.settle().await;
        let bytes_max = self.topic.prepare().await?;
        // The transactional id gets a new producer id now and then, whose epochs say nothing about those of the old
        // one. Ids have no order, but one that has claimed before we ask cannot be newer than ours.
        let earlier = self.reader.lock().await.state.claimants.clone();
        let (until, mut stamp) = (Instant::now() + CLAIM_LIFETIME, self.topic.init().await?);
        for &producer_id in earlier.iter().filter(|id| **id != stamp.producer_id) {
            let last = Stamp { producer_id, epoch: i16::MAX, sequence: 0 };
            self.topic.append(last, &[Record::claim(producer_id, true)]).await?;
        }
        let offset = self.topic.append(stamp, &[Record::claim(stamp.producer_id, false)]).await?;
        stamp.sequence += 1;
        let mut reader = self.reader.lock().await;
        if !reader.has_topic() {
            reader.read_to_end(true).await?;
        }
        reader.read_to(offset.plus(1)).await?;
        match reader.state.claimants.iter().all(|id| *id == stamp.producer_id) {
            true => Ok(Claim { stamp, until, bytes_max }),
            false => Err(Failure::Again("another node is writing concurrently".to_owned())),
        }
    }

    /// Decides on as many jobs as fit into a batch. Each sees the records of those before it.
    async fn decide(&mut self, bytes_max: usize) -> (Round, Vec<Record>) {
        let mut state = self.reader.lock().await.state.clone();
        let (mut round, mut records, mut bytes) = (Round { decided: Vec::new(), after: state.changes }, Vec::new(), 0);
        while let Some(job) = self.waiting.pop_front() {
            let decided = crate::memory::unless_busy(&job.account, || state.handle(&job.change, &job.caller));
            let mut decision = decided.flatten().and_then(|it| fitting(it, bytes_max));
            if let Ok(Decision { records: own, .. }) = &mut decision {
                bytes += own.iter().map(|record| record.size() + BATCH_OVERHEAD).sum::<usize>();
                if bytes > bytes_max && !records.is_empty() {
                    self.waiting.push_front(job);
                    break;
                }
                own.iter().for_each(|record| _ = state.replay(&record.key, record.value.as_deref()));
                records.append(own);
            }
            round.decided.push((job, decision));
        }
        (round, records)
    }

    /// Answers the jobs of the batch in doubt, if it has been read.
    async fn settle(&mut self) {
        let Some((_, Some(after))) = self.reader.lock().await.watched else { return };
        if self.in_doubt.as_ref().is_some_and(|round| round.after != after) {
            self.give_up(&Code::STORE.because(format!("Another program wrote to {TOPIC} concurrently.")));
        }
        self.in_doubt.take().into_iter().for_each(Round::answer);
    }

    /// Tells the jobs of the batch in doubt that nobody can say what has become of them.
    fn give_up(&mut self, error: &ApiError) {
        for (job, decision) in self.in_doubt.take().into_iter().flat_map(|round| round.decided) {
            if let Ok(Decision { event: Some(Event { what, subject, .. }), .. }) = decision {
                let Caller { principal, address, .. } = &job.caller;
                tracing::warn!(
                    target: AUDIT, change = what, subject, principal, address,
                    "a change is not confirmed, and may still take effect"
                );
            }
            _ = job.reply.send(Err(error.clone().unconfirmed()));
        }
    }
}

const AUDIT: &str = "milena_registry::audit";

impl Round {
    fn answer(self) {
        for (job, decision) in self.decided {
            if let Ok(Decision { event: Some(Event { what, subject, old, new }), .. }) = &decision {
                let Caller { principal, address, .. } = &job.caller;
                let [subject, old, new] = [subject, old, new].map(|it| Some(it.as_str()).filter(|it| !it.is_empty()));
                tracing::info!(target: AUDIT, subject, old, new, principal, address, "{what}");
            }
            _ = job.reply.send(decision.map(|decision| decision.answer));
        }
    }
}

/// Other registries do not compress, and could not write a larger record again to delete it.
fn fitting(decision: Decision, bytes_max: usize) -> Result<Decision, ApiError> {
    match decision.records.iter().map(|record| record.size() + BATCH_OVERHEAD).find(|size| *size > bytes_max) {
        None => Ok(decision),
        Some(size) => Err(Code::SCHEMA_TOO_LARGE.because(format!(
            "The record would be {size} bytes, but max.message.bytes of the topic {TOPIC} is {bytes_max}."
        ))),
    }
}
