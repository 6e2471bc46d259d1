//! Reading the schema of an id, next to `GET /`, which costs only HTTP: how often, and how quickly beside searches.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use protocol::records::Compression;

use super::orders::{self, BATCH, Format, Order};
use crate::{
    dev::{Dev, append},
    http::{Http, quoted},
    pairs::{Aim, Line, Rounds, Side},
};

const CONNECTIONS: usize = 4;
const RATE_PASS: Duration = Duration::from_millis(400);
const LATENCY_PASS: Duration = Duration::from_millis(700);
/// Between two requests whose latency we measure, so that they leave the cores to the searches.
const PAUSE: Duration = Duration::from_micros(100);
/// As many as the console runs at once.
const SEARCHES: usize = 4;
/// The batches that each search goes through.
const BATCHES: usize = 200;

/// A path, and the answer that it must get each time.
#[derive(Debug)]
struct Question {
    path: String,
    answer: String,
}

impl Question {
    fn new(http: &mut Http, path: &str, part_of_answer: &str) -> Result<Self> {
        let answer = http.get(path)?.to_owned();
        ensure!(answer.contains(part_of_answer), "GET {path}: {answer}");
        Ok(Self { path: path.to_owned(), answer })
    }

    fn ask(&self, http: &mut Http) -> Result<()> {
        let answer = http.get(&self.path)?;
        ensure!(answer == self.answer, "GET {}: {answer}", self.path);
        Ok(())
    }
}

pub(super) fn run(dev: &Dev, rounds: usize) -> Result<Vec<Line>> {
    let (mut http, (kind, schema)) = (dev.http()?, Format::Avro.schema());
    let id = http.register("searched-value", kind, &schema)?;
    let by_id = Question::new(&mut http, &format!("/schemas/ids/{id}"), &quoted(&schema))?;
    let root = Question::new(&mut http, "/", "{}")?;
    let rates =
        Rounds::measure("reads", rounds, |side| rate(dev, if side == Side::Measured { &by_id } else { &root }))?;

    let search = fill(dev, id)?;
    let tails = Rounds::measure("p99 beside searches", rounds, |side| {
        let searches = if side == Side::Measured { SEARCHES } else { 0 };
        beside_searches(dev, &search, searches, || p99(dev, [&by_id, &root]))
    })?;
    let against_root = tails.0.iter().map(|[[by_id, root], _]| (*by_id, *root));
    Ok(vec![
        rates.line(0, "reading an id / `GET /`: requests per second", Aim::AtLeast(0.7)),
        rates.line(1, "… CPU µs of the node for each", Aim::None),
        Line::new("… p99 in µs, both beside four searches", Aim::AtMost(2.0), against_root),
        tails.line(0, "reading an id beside four searches / beside none: p99 in µs", Aim::None),
    ])
}

/// Requests per second, and the node's CPU microseconds for each.
fn rate(dev: &Dev, question: &Question) -> Result<[f64; 2]> {
    let (cpu, begin) = (dev.cpu_seconds()?, Instant::now());
    let client = || -> Result<f64> {
        let (mut http, mut count) = (dev.http()?, 0.0);
        while begin.elapsed() < RATE_PASS {
            question.ask(&mut http)?;
            count += 1.0;
        }
        Ok(count)
    };
    let count = thread::scope(|scope| {
        let threads: Vec<_> = (0..CONNECTIONS).map(|_| scope.spawn(client)).collect();
        threads.into_iter().map(|thread| thread.join().expect("no panic")).sum::<Result<f64>>()
    })?;
    Ok([count / begin.elapsed().as_secs_f64(), (dev.cpu_seconds()? - cpu) * 1e6 / count])
}

/// The p99 of each question in microseconds. They alternate request by request, so both meet the same disturbances.
fn p99(dev: &Dev, questions: [&Question; 2]) -> Result<[f64; 2]> {
    let (mut http, mut times, begin) = (dev.http()?, [Vec::new(), Vec::new()], Instant::now());
    while begin.elapsed() < LATENCY_PASS {
        for (question, times) in questions.iter().zip(&mut times) {
            thread::sleep(PAUSE);
            let sent = Instant::now();
            question.ask(&mut http)?;
            times.push(sent.elapsed());
        }
    }
    Ok(times.map(|mut times| {
        times.sort();
        times[times.len() * 99 / 100].as_secs_f64() * 1e6
    }))
}

/// Fills a topic; returns the path of a search that has to decode all of it, and finds one record.
fn fill(dev: &Dev, id: u32) -> Result<String> {
    let mut connection = dev.connect()?;
    let topic = connection.create_topic("searched", 1)?;
    let batch = |numbers| orders::batch(numbers, Format::Avro, id, Compression::NONE);
    append(&mut connection, &topic, &batch(BATCH.end..BATCH.end + 1))?;
    let others = batch(BATCH);
    (0..BATCHES).try_for_each(|_| append(&mut connection, &topic, &others))?;
    Ok(format!("/console/records?topics=searched&where=value.id%20%3D%20%22{}%22", Order::new(BATCH.end).id))
}

/// Does `work` while so many clients repeat a search.
fn beside_searches<T>(dev: &Dev, path: &str, clients: usize, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let is_done = AtomicBool::new(false);
    let client = || -> Result<()> {
        while !is_done.load(Ordering::Relaxed) {
            let mut http = dev.http()?;
            let answer = http.get(path)?.replace(' ', "");
            let is_right = answer.matches(r#""offset":"#).count() == 1 && answer.contains(r#""offset":0,"#);
            ensure!(is_right && answer.contains(r#""may_be_incomplete":false"#), "a search has found {answer}");
        }
        Ok(())
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..clients).map(|_| scope.spawn(client)).collect();
        let result = work();
        is_done.store(true, Ordering::Relaxed);
        threads.into_iter().try_for_each(|thread| thread.join().expect("no panic"))?;
        result
    })
}
