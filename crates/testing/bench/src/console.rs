//! What the console costs: a login, a topic's chart, ten people beside a producer, and records over HTTP.

use std::{
    fs,
    io::{Read as _, Write as _},
    path::Path,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use testkit::ports::free_address;

use crate::{
    http::Http,
    pairs::{self, Aim, Rounds, Side},
    quotas::latencies,
    secured::{SECURITY, Secured, output},
    system::Launch,
    wire::connect,
};

/// `ann:secret`.
const LOGIN: &str = "Authorization: Basic YW5uOnNlY3JldA==\r\n";

const PAGES: u32 = 200;
const RECORDS: usize = 500_000;
const BATCH: usize = 100;
const WRITERS: usize = 4;

/// How many people have a page open, how often it renews itself, and how long a producer measures beside them.
const PEOPLE: u32 = 10;
const RENEWED_EVERY: Duration = Duration::from_secs(5);
const WATCHED_FOR: Duration = Duration::from_secs(10);

const VALUE: &str = r#"{"id":"order-4711","customer":977,"country":"DE","cents":1250,"note":"leave it at the door"}"#;

pub(crate) fn run(launches: &mut [Launch], rounds: usize) -> Result<()> {
    for launch in launches {
        let Some(binary) = launch.product().binary().map(ToOwned::to_owned) else { continue };
        let (home, web) = (launch.new_home(), free_address());
        let lines = format!(
            "milena.web.listener={web}\nmilena.web.anonymous=pages,records,changes\nsasl.enabled.mechanisms=PLAIN\n\
             listener.name.sasl.plain.sasl.jaas.config={SECURITY}.plain.PlainLoginModule required user_ann=\"secret\";\n"
        );
        let node = Secured::start(launch.product(), &home, &lines, "")?;
        let milena = |words: &str| {
            let words = words.split(' ').chain(["--profile", "none", "-b", &node.target.address]);
            output(Command::new(&binary).args(words).current_dir(&home))
        };
        let names = (0..50).map(|number| format!("topic-{number}")).collect::<Vec<_>>();
        milena(&format!("topic create --partitions 6 orders {}", names.join(" ")))?;
        fs::write(Path::new(&home).join("lines"), format!("{VALUE}\n").repeat(RECORDS))?;
        let written = Rounds::measure("records", rounds, |side| {
            let begin = Instant::now();
            if side == Side::Measured { post(&web) } else { milena("produce orders lines").map(drop) }?;
            Ok([RECORDS as f64 / 1000.0 / begin.elapsed().as_secs_f64()])
        })?;
        milena("consume orders --group billing --max-records 1000")?;
        let time = |what, measured, baseline| {
            Rounds::measure(what, rounds, |side| {
                let ((path, login), begin) = (if side == Side::Measured { measured } else { baseline }, Instant::now());
                (0..PAGES).try_for_each(|_| page(&web, path, login))?;
                Ok([begin.elapsed().as_secs_f64() * 1000.0 / f64::from(PAGES)])
            })
        };
        let login = time("login", ("topics", LOGIN), ("topics", ""))?;
        let chart = time("chart", ("topic?name=orders", ""), ("topics", ""))?;
        let beside = Rounds::measure("people", rounds, |side| {
            let (begin, web) = (Instant::now(), &web);
            thread::scope(|scope| {
                let people = scope.spawn(move || {
                    while side == Side::Measured && begin.elapsed() < WATCHED_FOR {
                        page(web, "topic?name=orders", LOGIN)?;
                        thread::sleep(RENEWED_EVERY / PEOPLE);
                    }
                    anyhow::Ok(())
                });
                let measured = latencies(&node.target, || begin.elapsed() >= WATCHED_FOR);
                people.join().expect("no panic").and(measured)
            })
        })?;
        let lines = [
            login.line(0, "ms for the list of topics with a login, and without", Aim::AtMost(1.2)),
            chart.line(0, "ms for a topic with its chart and last records, and for the list", Aim::AtMost(2.0)),
            beside.line(1, "99th percentile of a producer in µs beside ten open pages, and alone", Aim::AtMost(1.1)),
            written.line(0, "1,000 records/s in batches of 100 over HTTP, and by milena produce", Aim::AtLeast(0.33)),
        ];
        pairs::print(&format!("Console of {}", launch.name), &lines);
    }
    Ok(())
}

fn page(web: &str, path: &str, login: &str) -> Result<()> {
    let (mut stream, mut answer) = (connect(web)?, String::new());
    stream.write_all(format!("GET /console/{path} HTTP/1.1\r\nHost: {web}\r\n{login}\r\n").as_bytes())?;
    stream.read_to_string(&mut answer)?;
    ensure!(answer.starts_with("HTTP/1.1 200"), "{path}: {answer}");
    Ok(())
}

fn post(web: &str) -> Result<()> {
    let body = format!(r#"{{"records":[{}]}}"#, vec![format!(r#"{{"value":{VALUE}}}"#); BATCH].join(","));
    let write = || {
        let mut http = Http::open(web)?;
        for _ in 0..RECORDS / BATCH / WRITERS {
            let (status, answer) = http.call("POST", "/topics/orders", &body)?;
            ensure!(status == 200 && !answer.contains(r#""offset":null"#), "{status} {answer}");
        }
        Ok(())
    };
    thread::scope(|scope| {
        [(); WRITERS].map(|()| scope.spawn(write)).into_iter().try_for_each(|it| it.join().expect("no panic"))
    })
}
