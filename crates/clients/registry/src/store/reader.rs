//! Reads `_schemas` into the state: whenever someone needs all of it, and every few seconds.
//!
//! Known ids are served from memory, so other nodes can serve a permanently deleted id until their next read.

use std::{sync::Arc, time::Duration};

use protocol::{
    backoff::ExponentialBackoff,
    types::{LeaderEpoch, Offset, Uuid},
};
use tokio::{
    sync::{Mutex, mpsc},
    time::{Instant, sleep, timeout},
};

use super::{Batch, Failure, Position, Shared, Stamp, Topic};
use crate::{ApiError, Code, TOPIC, state::State};

/// How long it waits before it reads by itself: with the topic, and without.
const PERIODS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(10)];

const BACKOFF: ExponentialBackoff = ExponentialBackoff::new(10, 500);

/// Someone who waits for a read to the end that begins after now.
pub(crate) struct Waiter {
    pub(crate) deadline: Instant,
    pub(crate) done: Box<dyn FnOnce(Result<(), ApiError>) + Send>,
}

pub(crate) struct Reader<T> {
    topic: T,
    shared: Arc<Shared>,
    pub(super) state: State,
    position: Position,
    /// The epoch of the leader that has last confirmed the position.
    confirmed_in: LeaderEpoch,
    has_shrunk: bool,
    /// The batch that the writer waits for and, once it is read, how many changes came before it.
    pub(super) watched: Option<(Stamp, Option<u64>)>,
}

impl<T: Topic> Reader<T> {
    pub(crate) fn new(topic: T, shared: Arc<Shared>) -> Self {
        let position = Position { topic_id: Uuid::ZERO, offset: Offset::ZERO, epoch: LeaderEpoch::NONE };
        let (state, confirmed_in) = (State::default(), LeaderEpoch::NONE);
        Self { topic, shared, state, position, confirmed_in, has_shrunk: false, watched: None }
    }

    pub(super) fn has_topic(&self) -> bool {
        !self.position.topic_id.is_zero()
    }

    /// Reads all that was acknowledged before the call.
    pub(super) async fn read_to_end(&mut self, is_thorough: bool) -> Result<(), Failure> {
        if self.has_shrunk {
            return Err(self.shrunk());
        }
        let has_records = self.position.offset > Offset::ZERO;
        let end = self.topic.end(self.position, is_thorough).await;
        match end.map_err(|failure| if matches!(failure, Failure::Shrunk) { self.shrunk() } else { failure })? {
            None if has_records => return Err(self.lost("was deleted")),
            None => self.position.topic_id = Uuid::ZERO,
            Some(end) if has_records && end.topic_id != self.position.topic_id => {
                if !self.topic.is_mirrored().await? {
                    return Err(self.lost("was deleted and recreated"));
                }
                self.start_over();
                return Err(Failure::Again("a mirror has replaced it".to_owned()));
            }
            Some(end) => {
                (self.position.topic_id, self.state.is_trimmed) = (end.topic_id, end.is_trimmed);
                // The log of a new leader may be as long as ours, and still another one.
                if (end.offset, end.leader_epoch) != (self.position.offset, self.confirmed_in) {
                    self.read_to(end.offset).await?;
                    self.confirmed_in = end.leader_epoch;
                }
            }
        }
        let mut status = self.shared.status();
        (status.is_loaded, status.loss) = (true, None);
        Ok(())
    }

    /// Reads at least up to an offset, and what else the leader has committed by now.
    pub(super) async fn read_to(&mut self, mut end: Offset) -> Result<(), Failure> {
        let (start, mut is_first) = (self.position.offset, true);
        let result = loop {
            let (batches, high_watermark) = match self.topic.fetch(self.position).await {
                Ok(fetched) => fetched,
                Err(Failure::Shrunk) => break Err(self.shrunk()),
                Err(failure) => break Err(failure),
            };
            if std::mem::take(&mut is_first) {
                end = end.max(high_watermark);
            }
            let before = self.position.offset;
            batches.iter().for_each(|batch| self.replay(batch));
            if self.position.offset >= end {
                break Ok(());
            }
            if self.position.offset == before {
                break Err(Failure::Again(format!("its leader returned no records at offset {before}")));
            }
        };
        if self.position.offset != start || !self.shared.status().is_loaded {
            self.shared.state.store(Arc::new(self.state.clone()));
        }
        result
    }

    fn replay(&mut self, batch: &Batch) {
        if let Some((_, found @ None)) = self.watched.as_mut().filter(|(stamp, _)| *stamp == batch.stamp) {
            *found = Some(self.state.changes);
        }
        if batch.resets_producers {
            // Fencing those IDs would lock out the local producers that have or get the same ones.
            self.state.claimants = Default::default();
        }
        for record in &batch.records {
            if !self.state.replay(&record.key, record.value.as_deref()) {
                let key = String::from_utf8_lossy(&record.key);
                tracing::warn!(key = crate::error::excerpt(&key), "skipped an invalid record in {TOPIC}");
            }
        }
        (self.position.offset, self.position.epoch) = (batch.next, batch.leader_epoch);
    }

    /// Forgets all schemas. The mirror's source may use the same IDs for other ones.
    fn start_over(&mut self) {
        tracing::warn!("a mirror has replaced the topic {TOPIC}, so this registry reads it again");
        let changes = self.state.changes + 1;
        (self.state, self.position.offset, self.position.epoch) = (State::default(), Offset::ZERO, LeaderEpoch::NONE);
        (self.state.changes, self.confirmed_in) = (changes, LeaderEpoch::NONE);
        self.shared.state.store(Arc::new(self.state.clone()));
        self.shared.status().is_loaded = false;
    }

    fn shrunk(&mut self) -> Failure {
        self.has_shrunk = true;
        self.lost(SHRUNK)
    }

    /// New ids would be those of the schemas that are gone.
    fn lost(&mut self, what: &'static str) -> Failure {
        if self.shared.status().loss.replace(what).is_none() {
            tracing::error!("the topic {TOPIC} {what}, so this registry only serves the schemas in its memory");
        }
        Failure::Final(Code::STORE.because(format!(
            "The topic {TOPIC} {what}, so this registry only serves the schemas in its memory. Save them with `milena \
             schema export --registry URL` before you restart it."
        )))
    }
}

const SHRUNK: &str = "has lost records";

/// Serves waiters until their channel closes. Unless `is_eager`, it reads nothing before the first one.
pub(crate) async fn follow<T: Topic>(
    reader: &Mutex<Reader<T>>,
    mut waiters: mpsc::UnboundedReceiver<Waiter>,
    is_eager: bool,
) {
    let shared = Arc::clone(&reader.lock().await.shared);
    let (mut waiting, mut backoff) = (Vec::new(), BACKOFF);
    let mut period = if is_eager { Duration::ZERO } else { Duration::MAX };
    loop {
        if waiting.is_empty() {
            match timeout(period, waiters.recv()).await {
                Ok(None) => return,
                waiter => waiting.extend(waiter.ok().flatten()),
            }
        }
        let mut reader = reader.lock().await;
        waiting.extend(std::iter::from_fn(|| waiters.try_recv().ok()));
        let read = reader.read_to_end(!waiting.is_empty()).await;
        period = PERIODS[usize::from(read.is_ok() && !reader.has_topic())];
        drop(reader);
        let (result, is_final) = match read {
            Ok(()) => (Ok(()), true),
            Err(Failure::Final(error)) => (Err(error), true),
            Err(Failure::Again(why)) => (Err(Code::STORE.because(format!("Cannot read {TOPIC}: {why}."))), false),
            Err(Failure::Shrunk) => (Err(Code::STORE.because(format!("The topic {TOPIC} {SHRUNK}."))), true),
        };
        shared.status().unread = result.as_ref().err().map(ToString::to_string);
        let now = Instant::now();
        waiting.extract_if(.., |one| is_final || one.deadline <= now).for_each(|one| (one.done)(result.clone()));
        if is_final {
            backoff.reset();
        } else {
            sleep(backoff.next_delay()).await;
        }
    }
}
