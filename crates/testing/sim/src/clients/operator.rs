//! The operator of the logs in the ledger. It asks brokers to discard their holes if records may be lost. That includes
//! uncommitted ones: if no follower is known to have all committed records, the cluster cannot tell the difference.
//!
//! While the faults last, it may also do *maintenance*. It then trims logs and moves replicas between log directories,
//! which both race with repairs. And it discards any hole: a broker must never give up a record that still exists.

use protocol::{
    ErrorCode,
    messages::{
        alter_replica_log_dirs::{AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest},
        delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
    },
    types::Offset,
};

use super::transactor::read;
use crate::{
    client::{Client, Cx, Heard, Input, Links},
    history::{History, Hole},
    random::pick,
};

/// The version of both requests.
const VERSION: i16 = 2;

const PACE_US: u64 = 600_000;

#[derive(Debug)]
enum Action {
    Trim {
        log: usize,
        before: i64,
    },
    Move,
    /// Repeats the trim of a mirror topic, which may be read-only by now.
    TrimAgain,
    Discard,
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Operator {
    links: Links<Action>,
    /// The log directories of each node.
    log_dirs: Vec<Vec<String>>,
    /// Such a broker cannot show that it has trimmed a log. If it alone knows of a trim, the operator repeats that.
    has_old_peer: bool,
    /// The topics that its maintenance trims. `None` if it does none.
    trimmed: Option<Vec<usize>>,
    pace_us: u64,
}

impl Operator {
    /// `maintenance`: the topics to trim, and the pace.
    pub(crate) fn new(
        name: String,
        log_dirs: Vec<Vec<String>>,
        has_old_peer: bool,
        maintenance: Option<(Vec<usize>, u64)>,
    ) -> Self {
        let (trimmed, pace_us) = maintenance.unzip();
        Self { links: Links::new(name), log_dirs, has_old_peer, trimmed, pace_us: pace_us.unwrap_or(PACE_US) }
    }

    fn act(&mut self, cx: &mut Cx<'_>) {
        let ledger = &cx.history.ledger;
        let log = cx.rng.usize(..ledger.logs.len());
        let is_trimmed = |hole: &Hole| hole.log == log && hole.offsets.start < ledger.logs[log].trim_requested;
        // The leader may have deleted remote segments or last copies for a failed trim, and then lost its record of it.
        let committed = &ledger.logs[log];
        let has_failed = (committed.is_tiered || committed.may_forget_trim)
            && committed.trim_acknowledged < committed.trim_requested;
        if cx.is_ending
            && self.trims(committed.topic)
            && (self.has_old_peer || has_failed)
            && ledger.holes.iter().any(is_trimmed)
            // A hole that extends beyond the trim blocks it, and needs a discard.
            && cx.rng.bool()
        {
            return self.trim(log, cx);
        }
        let is_uncommitted = |hole: &Hole| hole.offsets.start >= ledger.logs[hole.log].end();
        let is_maintaining = !cx.is_ending && self.trimmed.is_some();
        let holes = ledger.holes.iter().filter(|hole| {
            is_maintaining || is_uncommitted(hole) || ledger.has_lost_records(&ledger.logs[hole.log].name)
        });
        let hole = cx.rng.choice(holes.collect::<Vec<_>>()).cloned();
        // A crash can bring trimmed offsets back. The ledgers cannot follow a mirror that copies the gap of a discard.
        let was_trimmed = hole.as_ref().is_some_and(|hole| {
            let committed = &ledger.logs[hole.log];
            committed.is_mirrored && hole.offsets.end <= committed.trim_requested
        });
        match (cx.rng.u8(..6), hole) {
            (0, _) if is_maintaining => self.trim(log, cx),
            (1, _) if is_maintaining => self.move_replica(log, cx),
            (_, Some(hole)) if was_trimmed => self.trim_again(hole.log, cx),
            (_, Some(hole)) => self.discard(hole, cx),
            _ => {}
        }
    }

    fn trims(&self, topic: usize) -> bool {
        self.trimmed.iter().flatten().any(|trimmed| *trimmed == topic)
    }

    fn trim(&mut self, log: usize, cx: &mut Cx<'_>) {
        let committed = &cx.history.ledger.logs[log];
        if !self.trims(committed.topic) {
            return;
        }
        let (topic, partition, start) = (committed.topic, committed.partition, committed.trim_requested);
        let before = if cx.is_ending { start } else { cx.rng.i64(start..=start + (committed.end() - start) / 2) };
        let Some(leader) = self.links.leader(cx, topic, partition).filter(|to| self.links.reach(cx, *to)) else {
            return;
        };
        cx.history.ledger.logs[log].trim_requested = before;
        cx.note(format_args!(
            "operator deletes the records of {} before {before}",
            cx.history.topics[topic].name.clone()
        ));
        let request = delete_records(cx, log, DeleteRecordsPartition::before(partition as i32, Offset(before)));
        self.links.send(cx, leader, &request, VERSION, Action::Trim { log, before });
    }

    fn trim_again(&mut self, log: usize, cx: &mut Cx<'_>) {
        let committed = &cx.history.ledger.logs[log];
        let (topic, partition, before) = (committed.topic, committed.partition, Offset(committed.trim_requested));
        if let Some(leader) = self.links.leader(cx, topic, partition).filter(|to| self.links.reach(cx, *to)) {
            let request = delete_records(cx, log, DeleteRecordsPartition::before(partition as i32, before));
            self.links.send(cx, leader, &request, VERSION, Action::TrimAgain);
        }
    }

    fn move_replica(&mut self, log: usize, cx: &mut Cx<'_>) {
        let broker = pick(cx.rng, cx.nodes);
        let dirs = &self.log_dirs[broker.0 as usize - 1];
        if dirs.len() > 1 && self.links.reach(cx, broker) {
            let (name, path) = (cx.history.ledger.logs[log].name.clone(), dirs[cx.rng.usize(..dirs.len())].clone());
            cx.note(format_args!("operator moves {name} on broker {broker} to {path}"));
            let topics = vec![AlterReplicaLogDirTopic {
                name: name.into(),
                partitions: vec![cx.history.ledger.logs[log].partition as i32],
            }];
            let request = AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: path.into(), topics }] };
            self.links.send(cx, broker, &request, VERSION, Action::Move);
        }
    }

    fn discard(&mut self, hole: Hole, cx: &mut Cx<'_>) {
        if self.links.reach(cx, hole.broker) {
            cx.note(format_args!("operator discards {hole:?}"));
            let committed = &mut cx.history.ledger.logs[hole.log];
            let partition = committed.partition;
            committed.discarded.push(hole.offsets.clone());
            let is_forced = committed.ambiguous_on.contains(&hole.broker);
            if is_forced {
                committed.force_discards();
            }
            if hole.offsets.start >= committed.end() {
                committed.abandoned.push(hole.offsets.clone());
                // A producer that retries these batches finds its later ones in the log, even after a retry of an
                // earlier one has succeeded.
                let log = &mut cx.history.topics[committed.topic].partitions[partition];
                (log.losses, log.may_forget_batches) = (log.losses + 1, true);
            }
            let offsets = Offset(hole.offsets.start)..Offset(hole.offsets.end);
            let request =
                delete_records(cx, hole.log, DeleteRecordsPartition::discard(partition as i32, offsets, is_forced));
            self.links.send(cx, hole.broker, &request, VERSION, Action::Discard);
        }
    }

    fn take(&mut self, action: &Action, body: &[u8], cx: &mut Cx<'_>) -> Result<(), String> {
        let code = match action {
            Action::Move => read::<AlterReplicaLogDirsRequest<'_>>(body, VERSION)?.results[0].partitions[0].error_code,
            _ => read::<DeleteRecordsRequest<'_>>(body, VERSION)?.topics[0].partitions[0].error_code,
        };
        cx.note(format_args!("operator: {action:?}: {code:?}"));
        match (action, code) {
            (Action::Trim { log, before }, ErrorCode::NONE) => cx.history.ledger.logs[*log].trim_acknowledged = *before,
            (_, ErrorCode::NONE) | (Action::Discard, ErrorCode::INVALID_REQUEST) => {}
            (Action::TrimAgain, ErrorCode::POLICY_VIOLATION) => {}
            // The broker has no such replica, or is being drained.
            (Action::Move, ErrorCode::REPLICA_NOT_AVAILABLE | ErrorCode::INVALID_REPLICA_ASSIGNMENT) => {}
            // A new leader may not know yet how much was committed under the last one.
            (_, ErrorCode::OFFSET_OUT_OF_RANGE) => {}
            (_, code) if cx.history.may_refuse(code) => self.links.doubt(cx),
            (_, code) => return Err(format!("operator: {action:?} fails with {code:?}")),
        }
        Ok(())
    }
}

fn delete_records(cx: &Cx<'_>, log: usize, partition: DeleteRecordsPartition) -> DeleteRecordsRequest<'static> {
    let topic =
        DeleteRecordsTopic { name: cx.history.ledger.logs[log].name.clone().into(), partitions: vec![partition] };
    DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1_000 }
}

impl Client for Operator {
    fn name(&self) -> &str {
        self.links.name()
    }

    fn on(&mut self, input: Input, cx: &mut Cx<'_>) {
        if let Heard::Answer(_, action, body) = self.links.on(input, cx)
            && let Err(problem) = self.take(&action, &body, cx)
        {
            cx.history.violated(problem);
        }
        if self.links.is_free() {
            self.act(cx);
            self.links.pause(cx, self.pace_us);
        }
    }

    fn may_rest(&self) -> bool {
        true
    }

    fn is_done(&self, _: &History) -> bool {
        true
    }
}
