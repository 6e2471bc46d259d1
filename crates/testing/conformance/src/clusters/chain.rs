//! Applications in a chain: each reads a topic and writes to the next one exactly once, with a client of its own. Nodes
//! and applications are killed meanwhile, and nodes restarted.
//!
//! `suites/clients/java/Chain.java` feeds the chain and compares its topics. It also says which node coordinates what,
//! so that the kills hit somebody who matters.

use std::{
    fmt,
    fs::{self, File},
    path::PathBuf,
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use testkit::process::{Background, Process};

use super::{cluster::Cluster, scenarios::Programs};
use crate::{clients::sources, dependencies::PYTHON_CLIENTS};

/// The applications: the client that they use, and the letter that they put behind each value.
const STAGES: [(&str, &str); 3] = [("java", "j"), ("confluent-kafka", "l"), ("kafka-python", "p")];
/// How many processes share the work of a stage.
const MEMBERS: usize = 2;
/// Records that must come out of the chain after each event.
const PASSED_MIN: u64 = 40;
/// The maximum time in which nothing comes out, and for the judge to compare all topics.
const WAIT_TIMEOUT: Duration = Duration::from_secs(300);
/// Longer than the timeouts of transactions and of members, which are 10 s.
const ABSENCE: Duration = Duration::from_secs(13);

/// What happens to the chain. All concern the stage whose turn it is.
#[derive(Clone, Copy, Debug)]
enum Event {
    /// `kill -9` of the node that coordinates its transactions.
    TransactionCoordinator,
    /// `kill -9` of one of its processes, which starts again at once.
    Application,
    /// `kill -9` of the node that coordinates its group.
    GroupCoordinator,
    /// `kill -9` of one of its processes, which stays away until others have taken over.
    Absence,
    /// `kill -9` of the node that leads a partition of its output.
    Leader,
    /// `kill -9` of one of its processes and of the node that coordinates its transactions.
    Both,
    /// SIGTERM and a start of each node, one after the other.
    Restarts,
}

impl Event {
    const ALL: [Event; 7] = [
        Event::TransactionCoordinator,
        Event::Application,
        Event::GroupCoordinator,
        Event::Absence,
        Event::Leader,
        Event::Both,
        Event::Restarts,
    ];
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Event::TransactionCoordinator => "kill -9 of the transaction coordinator",
            Event::Application => "kill -9 of an application",
            Event::GroupCoordinator => "kill -9 of the group coordinator",
            Event::Absence => "an application is away",
            Event::Leader => "kill -9 of a partition's leader",
            Event::Both => "kill -9 of application and coordinator",
            Event::Restarts => "rolling restart",
        })
    }
}

/// Runs the chain for so long; returns what the judge found when it had compared all topics.
pub(super) fn play(mut cluster: Cluster, programs: &Programs<'_>, length: Duration) -> Result<String> {
    cluster.start()?;
    let bootstrap = cluster.bootstrap();
    let letters = STAGES.map(|(_, letter)| letter);
    let judge = Background::start(&mut java(programs.class_path, &bootstrap, "Chain", &letters))?;
    judge.wait_for("topics", WAIT_TIMEOUT, |lines| said(lines, "ready").next().map(drop))?;
    let mut chain = Chain { cluster, judge, members: Vec::new() };
    for (stage, (client, letter)) in STAGES.into_iter().enumerate() {
        for member in 0..MEMBERS {
            let log = programs.home.join(format!("{client}-{member}.log"));
            let words = [stage.to_string(), letter.to_owned(), member.to_string()];
            let mut command = if client == "java" {
                java(programs.class_path, &bootstrap, "ChainStage", &words)
            } else {
                let mut python = Command::new(PYTHON_CLIENTS.install()?);
                python.arg(sources().join("python/chain_stage.py")).arg(client).args(&words);
                python.env("BOOTSTRAP", &bootstrap);
                python
            };
            command.stdin(Stdio::null());
            let mut member = Member { command, log, child: None };
            member.start()?;
            chain.members.push(member);
        }
    }
    chain.wait_for_more()?;
    println!("{:<40} {:<16} {:>9}", "longest pause in ms", "stage", "end");
    let begin = Instant::now();
    for (turn, event) in (0..).zip(Event::ALL.into_iter().cycle()) {
        if begin.elapsed() >= length {
            break;
        }
        // So that each event comes to each stage and each of its processes.
        let (stage, member) = ((turn + turn / 7) % STAGES.len(), turn / 7 % MEMBERS);
        chain.happens(event, stage, member).with_context(|| format!("{event}, {}", STAGES[stage].0))?;
    }
    chain.finish()
}

fn java<S: AsRef<std::ffi::OsStr>>(class_path: &str, bootstrap: &str, class: &str, words: &[S]) -> Command {
    let mut java = Command::new("java");
    java.args(["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", class_path, class]).args(words);
    java.env("BOOTSTRAP", bootstrap);
    java
}

/// A process of a stage. We kill it when we drop this.
struct Member {
    command: Command,
    log: PathBuf,
    child: Option<Process>,
}

impl Member {
    fn start(&mut self) -> Result<()> {
        let log = File::options().create(true).append(true).open(&self.log)?;
        self.command.stdout(log.try_clone()?).stderr(log);
        self.child = Some(Process::spawn(&mut self.command)?);
        Ok(())
    }

    fn kill(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// The lines that begin with this word and a tab.
    fn said(&self, word: &str) -> Result<Vec<String>> {
        let log = fs::read(&self.log)?;
        let lines = String::from_utf8_lossy(&log);
        Ok(lines.lines().filter(|line| line.split('\t').next() == Some(word)).map(str::to_owned).collect())
    }
}

struct Chain {
    cluster: Cluster,
    judge: Background,
    members: Vec<Member>,
}

impl Chain {
    fn happens(&mut self, event: Event, stage: usize, member: usize) -> Result<()> {
        let [transactions, group, leader] = self.places(stage)?;
        let member = stage * MEMBERS + member;
        self.pause()?;
        match event {
            Event::TransactionCoordinator => self.kill_node(transactions)?,
            Event::GroupCoordinator => self.kill_node(group)?,
            Event::Leader => self.kill_node(leader)?,
            Event::Application => self.members[member].kill()?,
            Event::Absence => {
                self.members[member].kill()?;
                thread::sleep(ABSENCE);
            }
            Event::Both => {
                self.members[member].kill()?;
                self.kill_node(transactions)?;
            }
            Event::Restarts => {
                for place in 0..3 {
                    self.cluster.wait_until_whole()?;
                    self.cluster.node(place).stop()?;
                    self.cluster.node(place).start()?;
                }
            }
        }
        if self.members[member].child.is_none() {
            self.members[member].start()?;
        }
        self.cluster.wait_until_whole()?;
        self.wait_for_more()?;
        println!("{:<40} {:<16} {:>9}", event.to_string(), STAGES[stage].0, self.pause()?);
        Ok(())
    }

    fn kill_node(&mut self, place: usize) -> Result<()> {
        self.cluster.node(place).kill()?;
        thread::sleep(Duration::from_secs(1));
        self.cluster.node(place).start().map(drop)
    }

    /// The nodes that coordinate the transactions and the group of a stage, and the leader of its output.
    fn places(&mut self, stage: usize) -> Result<[usize; 3]> {
        let said = self.ask(&format!("places {stage}"), "places")?;
        let places = said.split('\t').map(|id| Ok(id.parse::<usize>()? - 1)).collect::<Result<Vec<_>>>()?;
        places.try_into().map_err(|_| anyhow::anyhow!("no three places: {said}"))
    }

    /// The longest time, in milliseconds, in which nothing came out of the chain since the last call.
    fn pause(&mut self) -> Result<u64> {
        Ok(self.ask("pause", "pause")?.parse()?)
    }

    fn ask(&mut self, order: &str, answer: &str) -> Result<String> {
        let asked = said(&self.judge.lines(), answer).count();
        self.judge.tell(order)?;
        self.judge.wait_for(answer, WAIT_TIMEOUT, |lines| said(lines, answer).nth(asked).map(str::to_owned))
    }

    fn wait_for_more(&self) -> Result<()> {
        let passed = |lines: &[String]| said(lines, "passed").last().and_then(|count| count.parse().ok()).unwrap_or(0);
        let before: u64 = passed(&self.judge.lines());
        // If the judge sees something wrong, there is nothing to wait for.
        let is_enough = |lines: &[String]| {
            (passed(lines) >= before + PASSED_MIN || said(lines, "wrong").next().is_some()).then_some(())
        };
        self.judge.wait_for(&format!("{PASSED_MIN} more records, after {before}"), WAIT_TIMEOUT, is_enough)?;
        self.check()
    }

    /// Fails if somebody has seen something that must not be.
    fn check(&self) -> Result<()> {
        let mut wrong = said(&self.judge.lines(), "wrong").map(str::to_owned).collect::<Vec<_>>();
        for member in &self.members {
            wrong.extend(member.said("wrong")?);
        }
        ensure!(wrong.is_empty(), "{}", wrong.join(" / "));
        Ok(())
    }

    fn finish(mut self) -> Result<String> {
        let verdict = self.ask("finish", "verdict")?;
        self.check()?;
        let found = verdict.strip_prefix("ok\t").with_context(|| verdict.clone())?;
        let mut errors = 0;
        for member in &self.members {
            errors += member.said("note")?.len();
        }
        Ok(format!("{found}; the applications recovered from {errors} errors"))
    }
}

/// What follows this word and a tab, in the lines that begin so.
fn said<'a>(lines: &'a [String], word: &'a str) -> impl Iterator<Item = &'a str> {
    lines.iter().filter_map(move |line| line.strip_prefix(word)?.strip_prefix('\t'))
}
