//! kcat, the command line of librdkafka.
//!
//! It has no admin commands: a topic is created when kcat writes to it, with one partition, so we create the topic for
//! the group test ourselves. All records of one run have the same headers, and kcat cannot set timestamps, so we look
//! up a time between two runs.

use std::{
    process::Command,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result, ensure};
use testkit::{
    certificates::Tls,
    logins::Login,
    process::{self, Background, Output},
    wait::wait_until,
    wire,
};

use super::{Endpoint, Outcome, Phase, cell, lines};
use crate::features::CODECS;

const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
const COUNT: u32 = 100;
/// What its messages contain after a wrong password, a certificate that it refuses, and one that the node refuses.
const REFUSALS: [&str; 3] = ["authentication error", "SSL handshake failed", "SSL alert"];

pub(super) fn walk(endpoint: &Endpoint, phase: Phase, tell: &mut dyn FnMut(&str, Outcome)) {
    let kcat = Kcat { endpoint };
    if phase == Phase::After {
        cell("restart", tell, || kcat.takes_half("restart", COUNT / 2));
        return;
    }
    for feature in ["create", "alter", "delete"] {
        tell(feature, Outcome::NotOffered("it has no administration".into()));
    }
    cell("describe", tell, || kcat.describe());
    for codec in CODECS {
        cell(codec, tell, || kcat.produce_all(codec, &["-z", codec]));
    }
    cell("idempotent", tell, || kcat.produce_all("idempotent", &["-X", "enable.idempotence=true"]));
    cell("consume", tell, || CODECS.iter().try_for_each(|codec| kcat.consume(codec)));
    cell("group", tell, || kcat.group());
    cell("resume", tell, || {
        kcat.produce_all("resume", &[])?;
        kcat.takes_half("resume", 0)?;
        kcat.takes_half("resume", COUNT / 2)
    });
    cell("timestamp", tell, || kcat.timestamp());
    cell("bad-name", tell, || refused(&kcat.send("bad name!", "x\n", &[])?, "Broker: Invalid topic"));
    cell("unknown-topic", tell, || {
        let topic = endpoint.name("nowhere");
        let read = ["-C", "-t", &topic, "-e", "-X", "allow.auto.create.topics=false"];
        refused(&kcat.run(&read, "")?, "Broker: Unknown topic or partition")
    });
    cell("too-large", tell, || {
        let large = format!("{}\n", "x".repeat(2_000_000));
        let sent = kcat.send(&endpoint.name("too-large"), &large, &["-X", "message.max.bytes=3000000"])?;
        refused(&sent, "Broker: Message size too large")
    });
    // The feature `restart` shows a failure here.
    let _ = kcat.produce_all("restart", &[]).and_then(|()| kcat.takes_half("restart", 0));
}

/// Writes a topic and reads it.
pub(super) fn log_in(endpoint: &Endpoint) -> Result<()> {
    let kcat = Kcat { endpoint };
    // It goes on after a refused login, so we do not wait for its end.
    let list = Background::start(&mut kcat.command(&["-L", "-m", "60"]))?;
    let answer = list.wait_for("answer", WAIT_TIMEOUT, |lines| {
        let is_answer =
            |line: &&String| REFUSALS.iter().any(|refusal| line.contains(refusal)) || line.starts_with("Metadata for");
        lines.iter().find(is_answer).cloned()
    })?;
    ensure!(answer.starts_with("Metadata for"), "{answer}");
    kcat.produce_all("login", &[])?;
    kcat.consume("login")
}

struct Kcat<'a> {
    endpoint: &'a Endpoint,
}

impl Kcat<'_> {
    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new("kcat");
        command.args(["-b", &self.endpoint.bootstrap]);
        let mut set = |name: &str, value: &str| {
            command.args(["-X", &format!("{name}={value}")]);
        };
        set("security.protocol", self.endpoint.protocol());
        if let Some(Login { mechanism, user, password }) = self.endpoint.login {
            set("sasl.mechanism", mechanism);
            set("sasl.username", user);
            set("sasl.password", password);
        }
        if let Some(Tls { ca, certificate }) = &self.endpoint.tls {
            set("ssl.ca.location", &ca.display().to_string());
            if let Some(certificate) = certificate {
                set("ssl.certificate.location", &certificate.display().to_string());
                set("ssl.key.location", &certificate.display().to_string());
            }
        }
        command.args(args);
        command
    }

    fn run(&self, args: &[&str], input: &str) -> Result<Output> {
        process::run(&mut self.command(args), input, WAIT_TIMEOUT)
    }

    fn send(&self, topic: &str, text: &str, options: &[&str]) -> Result<Output> {
        self.run(&[&["-P", "-t", topic, "-K", "\t", "-H", "number=all", "-X", "acks=all"], options].concat(), text)
    }

    fn produce_all(&self, name: &str, options: &[&str]) -> Result<()> {
        let topic = self.endpoint.name(name);
        self.send(&topic, &lines(0..COUNT, |_| String::new()), options)?.success()?;
        self.expect_offset(&topic, -1, COUNT)
    }

    /// Checks the offset for a timestamp; -1 means the end.
    fn expect_offset(&self, topic: &str, timestamp: i64, wanted: u32) -> Result<()> {
        let answer = self.run(&["-Q", "-t", &format!("{topic}:0:{timestamp}")], "")?.success()?;
        let wanted = format!("{topic} [0] offset {wanted}");
        ensure!(answer.trim() == wanted, "offset for {timestamp}: {} instead of {wanted}", answer.trim());
        Ok(())
    }

    fn describe(&self) -> Result<()> {
        let topic = self.endpoint.name("describe");
        wire::create_topic(&self.endpoint.bootstrap, &topic, 2)?;
        let listed = self.run(&["-L", "-t", &topic], "")?.success()?;
        ensure!(listed.contains(&format!("topic \"{topic}\" with 2 partitions:")), "listed: {listed}");
        Ok(())
    }

    fn consume(&self, name: &str) -> Result<()> {
        let topic = self.endpoint.name(name);
        let options = ["-C", "-t", &topic, "-p", "0", "-o", "beginning", "-e", "-f", "%o %h %k\t%s\n"];
        let seen = self.run(&options, "")?.success()?;
        let sent = lines(0..COUNT, |number| format!("{number} number=all "));
        let parts = seen.lines().zip(sent.lines()).find(|(seen, sent)| seen != sent);
        ensure!(parts.is_none(), "{name}: read and sent: {parts:?}");
        ensure!(seen.lines().count() == COUNT as usize, "{name}: {} records", seen.lines().count());
        Ok(())
    }

    /// Reads half of a topic's records in its group, which must start at `from`. kcat commits the offsets when it ends.
    fn takes_half(&self, name: &str, from: u32) -> Result<()> {
        let (topic, half) = (self.endpoint.name(name), COUNT / 2);
        let count = half.to_string();
        let options = ["-G", &topic, "-c", &count, "-X", "auto.offset.reset=earliest", "-f", "%o %k\n", &topic];
        let seen = self.run(&options, "")?.success()?;
        let wanted: String = (from..from + half).map(|number| format!("{number} key-{number}\n")).collect();
        ensure!(seen == wanted, "read {:?} instead of {from} to {}", first_and_last(&seen), from + half - 1);
        Ok(())
    }

    fn group(&self) -> Result<()> {
        let topic = self.endpoint.name("group");
        wire::create_topic(&self.endpoint.bootstrap, &topic, 6)?;
        let options = ["-G", &topic, "-u", "-X", "auto.offset.reset=earliest", "-f", "%k\n", &topic];
        let member = || Background::start(&mut self.command(&options));
        let mut members = vec![member()?, member()?, member()?];
        let hold = |members: &[Background], count: usize| {
            let wait = |member: &Background| {
                let what = format!("assignment of {count} partitions");
                member.wait_for(&what, WAIT_TIMEOUT, |lines| (assigned(lines, &topic) == count).then_some(()))
            };
            members.iter().try_for_each(wait)
        };
        hold(&members, 2)?;
        members.pop().context("three members")?.terminate(WAIT_TIMEOUT)?;
        hold(&members, 3)?;
        self.send(&topic, &lines(0..60, |_| String::new()), &[])?.success()?;
        let keys = |lines: &[String]| lines.iter().filter(|line| line.starts_with("key-")).cloned().collect::<Vec<_>>();
        let mut all = wait_until("60 records", WAIT_TIMEOUT, || {
            let all: Vec<String> = members.iter().flat_map(|member| keys(&member.lines())).collect();
            (all.len() >= 60).then_some(all)
        })?;
        all.sort();
        let mut wanted: Vec<String> = (0..60).map(|number| format!("key-{number}")).collect();
        wanted.sort();
        ensure!(all == wanted, "{} records arrived: {all:?}", all.len());
        members.iter_mut().try_for_each(|member| member.terminate(WAIT_TIMEOUT).map(drop))
    }

    fn timestamp(&self) -> Result<()> {
        let (topic, half) = (self.endpoint.name("timestamp"), COUNT / 2);
        self.send(&topic, &lines(0..half, |_| String::new()), &[])?.success()?;
        // After the first half, and not after the second: kcat on this machine has set the timestamps of both.
        let between = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())? + 1;
        std::thread::sleep(Duration::from_millis(2));
        self.send(&topic, &lines(half..COUNT, |_| String::new()), &[])?.success()?;
        self.expect_offset(&topic, between, half)?;
        self.expect_offset(&topic, -2, 0)?;
        self.expect_offset(&topic, -1, COUNT)?;
        let start = format!("s@{between}");
        let read = ["-C", "-t", &topic, "-p", "0", "-o", &start, "-c", "1", "-f", "%o %k\n"];
        let seen = self.run(&read, "")?.success()?;
        ensure!(seen == format!("{half} key-{half}\n"), "from the timestamp on: {seen:?}");
        Ok(())
    }
}

fn refused(output: &Output, message: &str) -> Result<()> {
    ensure!(!output.status.success(), "not refused");
    ensure!(output.stderr.contains(message), "{}", output.tail());
    Ok(())
}

fn first_and_last(text: &str) -> (Option<&str>, Option<&str>) {
    (text.lines().next(), text.lines().last())
}

/// How many partitions of `topic` the latest rebalance has assigned, according to kcat's messages.
fn assigned(lines: &[String], topic: &str) -> usize {
    let last = lines.iter().rev().find(|line| line.starts_with("% Group ") && line.contains(" rebalanced "));
    let Some((_, partitions)) = last.and_then(|line| line.split_once(": assigned: ")) else { return 0 };
    partitions.matches(&format!("{topic} [")).count()
}

#[cfg(test)]
mod tests {
    use super::assigned;

    #[test]
    fn only_the_last_rebalance_counts() {
        let lines = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
        let first = "% Group g rebalanced (memberid m): assigned: t [0], t [1]";
        assert_eq!(assigned(&lines(first), "t"), 2);
        assert_eq!(assigned(&lines(&format!("{first}\n% Group g rebalanced (memberid m): revoked: t [0]")), "t"), 0);
        assert_eq!(assigned(&lines(&format!("{first}\nkey-1\n% Reached end of topic t [1] at offset 3")), "t"), 2);
    }
}
