//! What a long list of copies costs a broker: its memory, and the time from its start to the first old record.
//!
//! The copies exist only in the list. They belong to partitions of a topic that nobody knows, so no broker looks for
//! their files.

use std::{iter, thread, time::Duration};

use anyhow::{Context, Result, ensure};
use protocol::{
    records::{BatchBuilder, Compression},
    sorted::SortedMap,
    types::{LeaderEpoch, Offset, Timestamp, Uuid},
};
use replication::remote_log::{Copy, Record, State, metadata_partition};
use testkit::node::Node;

use super::{Contender, TIMEOUT};
use crate::{
    consume::{self, Plan, Until},
    payload::Payload,
    table::{self, Better, Column, Measured},
    usage::resident_mib,
    wire::Connection,
};

const PARTITIONS: i32 = 100;
const COPIES_OF_EACH: i32 = 1000;
/// How many records a batch has.
const BATCH: usize = 500;
/// How long we leave a broker alone before we measure its memory.
const QUIET: Duration = Duration::from_secs(3);

/// Measures starts before and after there are many copies, and prints the results.
pub(super) fn run(contenders: &mut [Contender], payload: &Payload, rounds: usize) -> Result<()> {
    let mut measured = Vec::<Measured>::new();
    for contender in contenders {
        let name = contender.system.name.clone();
        for (kind, is_long) in [("few copies", false), ("100,000 copies", true)] {
            if is_long {
                contender.list_more().context("listing copies")?;
            }
            let starts = (0..rounds).map(|_| contender.start(payload)).collect::<Result<Vec<_>>>()?;
            eprintln!("{name}, {kind}: {starts:.2?}");
            measured.push((format!("{name}, {kind}"), starts));
        }
    }
    let columns = [
        Column { head: "first old record, s", digits: 2, better: Better::Less },
        Column { head: "resident, MiB", digits: 1, better: Better::Less },
    ];
    table::compare("After a restart", &columns, &measured)?;
    Ok(())
}

impl Contender {
    /// Restarts the broker. Returns the seconds until it has sent an old record, and its memory.
    fn start(&mut self, payload: &Payload) -> Result<Vec<f64>> {
        let begin = self.system.restart(|node: &mut Node| node.stop().map(drop))?;
        let plan = Plan { connections: 1, in_flight: 1, fetch_bytes: 1 << 20, until: Until::Bytes(1) };
        while let Err(error) = consume::run(&self.system.target, &self.in_folder, payload, plan) {
            ensure!(begin.elapsed() < TIMEOUT, "no old record: {error:#}");
            thread::sleep(Duration::from_millis(5));
        }
        let first = begin.elapsed().as_secs_f64();
        thread::sleep(QUIET);
        Ok(vec![first, resident_mib(self.system.pid)?])
    }

    /// Adds copies to the list.
    fn list_more(&self) -> Result<()> {
        let mut connection = Connection::open(&self.system.target)?;
        let list = connection.find_topic("__remote_log_metadata")?;
        let now = Timestamp(i64::try_from(std::time::SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?);
        let mut records = SortedMap::<i32, Vec<Vec<u8>>>::new();
        for partition in 0..PARTITIONS {
            let key = (Uuid(*b"only in the list"), partition);
            let of_key = records.entry(metadata_partition(key, list.partitions)).or_default();
            for index in 0..COPIES_OF_EACH {
                let mut id = [1; 16];
                id[..4].copy_from_slice(&partition.to_be_bytes());
                id[4..8].copy_from_slice(&index.to_be_bytes());
                let start = Offset(i64::from(index) * 1000);
                let copy = Copy {
                    id: Uuid(id),
                    offsets: start..start.plus(1000),
                    epochs: iter::once((LeaderEpoch(0), start)).collect(),
                    newest: now,
                    size: 1 << 30,
                    has_aborted: Some(false),
                    checksums: Some([1, 2, 3, 4]),
                    state: State::Copying,
                    changed_at: now,
                };
                let copied = Record::Changed { id: copy.id, to: Some(State::Copied), at: now };
                of_key.extend([Record::Began(copy), copied].map(|record| record.encode("unknown", key, 1)));
            }
        }
        for (partition, values) in &records {
            for values in values.chunks(BATCH) {
                let mut batch = BatchBuilder::new(Compression::NONE);
                values.iter().for_each(|value| batch.append(now, None, Some(value), &[]));
                let failed = connection.produce(&vec![(&list, vec![*partition])], &batch.build())?;
                ensure!(failed.is_empty(), "{failed:?} refuse records");
            }
        }
        Ok(())
    }
}
