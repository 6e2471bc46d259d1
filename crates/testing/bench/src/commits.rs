//! Commits of offsets: how many a broker accepts per second, and what they cost it.

use anyhow::{Context, Result};
use protocol::{
    messages::offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    types::{Offset, Str},
};

use crate::{
    clients::{self, Client, Next, is_done},
    groups::find_coordinator,
    rows::turns,
    system::System,
    table::{self, Better, Column, Measured},
    usage::Meter,
    wire::{Connection, Target, Topic},
};

const COMMITTERS: usize = 10;
const COMMITS: usize = 100_000;
/// An offset whose bytes are nowhere else in a request.
const PLACEHOLDER: Offset = Offset(0x7fed_cba9_8765_4321);

/// What each system has needed.
#[derive(Debug)]
pub(crate) struct Commits(Vec<Measured>);

impl Commits {
    pub(crate) fn of(systems: &[&System]) -> Self {
        Self(systems.iter().map(|system| (system.name.clone(), Vec::new())).collect())
    }

    /// Measures each system once. The first round only warms them up.
    pub(crate) fn round(&mut self, systems: &[&System], round: usize, rounds: usize) -> Result<()> {
        for at in turns(round, systems.len()) {
            let pass = pass(systems[at], round).with_context(|| format!("commits on {}", systems[at].name))?;
            eprintln!("Commits {round}/{rounds} {}: {pass:.1?}", systems[at].name);
            if round > 0 {
                self.0[at].1.push(pass);
            }
        }
        Ok(())
    }

    pub(crate) fn print(&self) -> Result<()> {
        let title = format!("Commits: {COMMITS} of one offset each, {COMMITTERS} clients with one request at a time");
        let columns = [
            Column { head: "commits per second", digits: 0, better: Better::More },
            Column { head: "broker CPU, s", digits: 2, better: Better::Less },
        ];
        table::compare(&title, &columns, &self.0)
    }
}

/// Commits offsets; returns the rate and the broker's CPU seconds.
fn pass(system: &System, round: usize) -> Result<Vec<f64>> {
    let mut connection = Connection::open(&system.target)?;
    let topic = connection.create_topic(&format!("commits-{round}"), 1)?;
    let committer = |at| Committer::begin(&system.target, &topic, &format!("commits-{round}-{at}"));
    let mut committers = (0..COMMITTERS).map(committer).collect::<Result<Vec<_>>>()?;
    // The first commit may have to wait until the coordinator is ready.
    clients::run(&mut committers)?;
    committers.iter_mut().for_each(|committer| committer.left = COMMITS / COMMITTERS);
    let meter = Meter::start(system.pid)?;
    clients::run(&mut committers)?;
    let usage = meter.stop()?;
    connection.delete_topic(&topic)?;
    Ok(vec![COMMITS as f64 / usage.wall, usage.broker])
}

/// The only member of a group, or rather a client without a group that commits for it.
struct Committer {
    connection: Connection,
    /// The encoded request, in which only the offset changes.
    request: Vec<u8>,
    offset_at: usize,
    offset: i64,
    left: usize,
}

impl Committer {
    fn begin(target: &Target, topic: &Topic, group: &str) -> Result<Self> {
        let mut connection = Connection::open(target)?;
        find_coordinator(&mut connection, group, 0)?;
        let partition = OffsetCommitRequestPartition { committed_offset: PLACEHOLDER, ..Default::default() };
        let topic =
            OffsetCommitRequestTopic { name: Str::from(&*topic.name), topic_id: topic.id, partitions: vec![partition] };
        let request =
            OffsetCommitRequest { group_id: Str::from(group), topics: vec![topic], ..OffsetCommitRequest::default() };
        let request = connection.encoded(&request)?;
        let offset_at = request.windows(8).position(|bytes| bytes == PLACEHOLDER.0.to_be_bytes());
        let offset_at = offset_at.context("the offset is not in the request")?;
        Ok(Self { connection, request, offset_at, offset: 0, left: 1 })
    }
}

impl Client for Committer {
    fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    fn ask(&mut self) -> Result<()> {
        self.request[self.offset_at..self.offset_at + 8].copy_from_slice(&self.offset.to_be_bytes());
        self.connection.send_encoded(&mut self.request)
    }

    fn hear(&mut self) -> Result<Next> {
        let response = self.connection.response::<OffsetCommitRequest<'_>>()?;
        let committed = response.topics.first().and_then(|topic| topic.partitions.first());
        if !is_done("OffsetCommit", committed.context("OffsetCommit: an empty response")?.error_code)? {
            return Ok(Next::AskAgain);
        }
        (self.offset, self.left) = (self.offset + 1, self.left - 1);
        Ok(if self.left == 0 { Next::End } else { Next::Ask })
    }
}
