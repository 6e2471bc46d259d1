//! The requests of a login to one topic share a producer, and those that wait together share its batches.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use client::producer::ProduceError;
use protocol::{ErrorCode, sorted::SortedMap};
use tokio::{
    sync::{mpsc, oneshot},
    task::spawn_local,
    time::{Instant, timeout},
};
use tools::writer::{Fate, Placed, Writer};

use super::Problem;
use crate::state::{State, lock};

/// After so long, a producer makes way for one that knows the topic's configs, and has logged in anew.
const LIFETIME: Duration = Duration::from_secs(60);

/// A slower round continues in the background, and the next gets a new producer: a leader may be dead or frozen.
const PATIENCE: Duration = Duration::from_secs(2);

/// How many topics of a login keep their producers.
const TOPICS_MAX: usize = 64;

/// How many requests go into one round.
const REQUESTS_MAX: usize = 64;

/// The fate of each record, and why not all are written.
pub(crate) type Outcome = (Vec<Fate>, Option<Problem>);

/// A producer and its creation time.
type Kept = Option<(Writer, Instant)>;

type Job = (Vec<Placed>, oneshot::Sender<Outcome>);

/// Requests for partitions without a leader wait apart, so that they hold up no others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Usual,
    Leaderless,
}

#[derive(Default)]
pub(crate) struct Writers(Mutex<SortedMap<(String, Lane), mpsc::UnboundedSender<Job>>>);

pub(crate) async fn write(state: &Arc<State>, topic: &str, records: Vec<Placed>) -> Outcome {
    let (count, (reply, outcome)) = (records.len(), oneshot::channel());
    enqueue(state, topic, Lane::Usual, (records, reply));
    outcome.await.unwrap_or_else(|_| (vec![Fate::Unknown; count], Some(Problem::unavailable("the producer stopped"))))
}

fn enqueue(state: &Arc<State>, topic: &str, lane: Lane, job: Job) {
    let (mut all, key) = (lock(&state.writers.0), (topic.to_owned(), lane));
    all.retain(|_, jobs| !jobs.is_closed());
    if !all.contains_key(&key) {
        if all.len() >= TOPICS_MAX {
            all.pop_first();
        }
        let (jobs, queue) = mpsc::unbounded_channel();
        all.insert(key.clone(), jobs);
        spawn_local(work(Arc::clone(state), key.clone(), queue));
    }
    _ = all[&key].send(job);
}

async fn work(state: Arc<State>, (topic, lane): (String, Lane), mut queue: mpsc::UnboundedReceiver<Job>) {
    let mut writer = None;
    loop {
        let mut jobs = Vec::new();
        match timeout(LIFETIME, queue.recv_many(&mut jobs, REQUESTS_MAX)).await {
            Ok(0) => return,
            Ok(_) => {}
            Err(_) => queue.close(),
        }
        jobs.retain(|(_, reply)| !reply.is_closed());
        writer.take_if(|(_, since): &mut (Writer, Instant)| since.elapsed() > LIFETIME);
        let serving = spawn_local(serve(Arc::clone(&state), (topic.clone(), lane), writer, jobs));
        writer = timeout(PATIENCE, serving).await.ok().and_then(Result::ok).flatten();
    }
}

/// Answers some requests. Returns the producer, if it is still of use.
async fn serve(state: Arc<State>, (topic, lane): (String, Lane), mut writer: Kept, jobs: Vec<Job>) -> Kept {
    for ((records, reply), mut fates) in round(&state, (&topic, lane), &mut writer, jobs).await {
        let rest = records.into_iter().zip(&fates).filter(|(_, fate)| **fate == Fate::NotWritten);
        let (again, outcome) = oneshot::channel();
        round(&state, (&topic, lane), &mut writer, vec![(rest.map(|(record, _)| record).collect(), again)]).await;
        let Ok((new, problem)) = outcome.await else { continue };
        fates.iter_mut().filter(|fate| **fate == Fate::NotWritten).zip(new).for_each(|(old, new)| *old = new);
        _ = reply.send((fates, problem));
    }
    writer
}

/// Writes the records of some requests. Returns those of which some may have failed only because of another request.
async fn round(
    state: &Arc<State>,
    (topic, lane): (&str, Lane),
    kept: &mut Kept,
    mut jobs: Vec<Job>,
) -> Vec<(Job, Vec<Fate>)> {
    let refuse =
        |(records, reply): Job, why: Problem| _ = reply.send((vec![Fate::NotWritten; records.len()], Some(why)));
    if let Some((writer, _)) = kept
        && !writer.is_current().await
    {
        *kept = None;
    }
    // The topic may have more partitions by now.
    kept.take_if(|(writer, _)| jobs.iter().any(|(records, _)| writer.lacks(records).is_some()));
    let connect = async {
        let cluster = state.connect().await.map_err(Problem::of)?;
        Writer::new(cluster, topic).await.map_err(Problem::from)
    };
    let (mut writer, since) = match kept.take() {
        Some(kept) => kept,
        None if jobs.is_empty() => return Vec::new(),
        None => match connect.await {
            Ok(writer) => (writer, Instant::now()),
            Err(problem) => {
                jobs.into_iter().for_each(|job| refuse(job, problem.clone()));
                return Vec::new();
            }
        },
    };
    for job in std::mem::take(&mut jobs) {
        match writer.lacks(&job.0) {
            Some(partition) => refuse(job, Problem::no_partition(topic, partition)),
            None if lane == Lane::Usual && writer.awaits_leader(&job.0) => enqueue(state, topic, Lane::Leaderless, job),
            None => jobs.push(job),
        }
    }
    let (fates, error) = writer.write(&jobs.iter().map(|(records, _)| &records[..]).collect::<Vec<_>>()).await;
    *kept = error.is_none().then_some((writer, since));
    let is_of_records = matches!(&error, Some(ProduceError::Refused { code, .. })
        if !code.is_retriable() && *code != ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    let (mut fates, is_shared, mut again) = (fates.into_iter(), jobs.len() > 1, Vec::new());
    for (records, reply) in jobs {
        let own = fates.by_ref().take(records.len()).collect::<Vec<_>>();
        if is_shared && is_of_records && own.contains(&Fate::NotWritten) && !own.contains(&Fate::Unknown) {
            again.push(((records, reply), own));
            continue;
        }
        let why = || {
            error
                .as_ref()
                .map_or_else(|| Problem::unavailable("no broker acknowledged the write"), |it| it.clone().into())
        };
        let problem = own.iter().any(|fate| !matches!(fate, Fate::Written { .. })).then(why);
        _ = reply.send((own, problem));
    }
    again
}
