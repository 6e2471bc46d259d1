//! Models of a database with its connector, and of the writer of its table.

use super::*;

#[derive(Clone, Debug)]
pub(super) struct Logged {
    pub(super) at: Position,
    pub(super) key: Option<String>,
    pub(super) value: String,
    pub(super) run_id: Option<String>,
}

/// A database table, and the topic that its connector writes.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) partitions: i32,
    /// The field of `source` that names the table, and that name.
    pub(super) name: (&'static str, &'static str),
    pub(super) key: Option<&'static str>,
    pub(super) columns: Vec<Value>,
    pub(super) lsn: i64,
    pub(super) restarts: u32,
    pub(super) sends_run_id: bool,
    pub(super) log: Vec<Logged>,
}

impl Source {
    pub(super) fn new(partitions: i32) -> Self {
        let columns = vec![column("id", "int32"), column("a", "string")];
        let (name, key) = (("table", "t"), Some("id"));
        Self { partitions, name, key, columns, lsn: 0, restarts: 0, sends_run_id: true, log: Vec::new() }
    }

    pub(super) fn send(&mut self, op: &str, id: i32, marker: &str) {
        let row = json!({ "field": "after", "type": "struct", "optional": true, "fields": self.columns });
        let schema = json!({ "type": "struct", "fields": [row, column("op", "string")] });
        let lsn = (self.name.0 == "table").then_some(self.lsn);
        let source = json!({ "snapshot": marker, self.name.0: self.name.1, "lsn": lsn });
        let after = (op != "d" && op != "t").then(|| json!({ "id": id }));
        let value = json!({ "schema": schema, "payload": { "after": after, "source": source, "op": op } }).to_string();
        let partition = id % self.partitions;
        let offset = self.log.iter().filter(|it| it.at.partition == partition).count() as i64;
        let at = Position { partition, offset, timestamp: 1000 + self.log.len() as i64 };
        let key = self.key.map(|name| json!({ name: id }).to_string());
        self.log.push(Logged { at, key, value, run_id: self.sends_run_id.then(|| self.restarts.to_string()) });
    }

    pub(super) fn stream(&mut self, op: &str, ids: &[i32]) {
        for id in ids {
            self.lsn += 1;
            self.send(op, *id, "false");
        }
    }

    pub(super) fn snapshot(&mut self, ids: &[i32]) {
        self.snapshot_of(ids, |_, _| true);
    }

    /// Sends only the events whose index and key arrive.
    pub(super) fn snapshot_of(&mut self, ids: &[i32], arrives: impl Fn(usize, i32) -> bool) {
        let first = if self.name.0 == "collection" { "true" } else { "first" };
        for (index, id) in ids.iter().enumerate().filter(|(index, id)| arrives(*index, **id)) {
            self.send("r", *id, if index + 1 == ids.len() { "last" } else { [first, "true"][index.min(1)] });
        }
    }

    pub(super) fn synced(&self) -> Table {
        let mut table = Table::default();
        self.sync(&mut table);
        table
    }

    /// A round that reaches the end of every partition.
    pub(super) fn sync(&self, table: &mut Table) {
        let earlier = table.drift.clone();
        table.partitions = self.partitions as usize;
        table.commit(&self.log);
        table.drift.caught_up(&earlier);
    }

    /// Takes as many snapshots as the table can ask for, and prunes it. Returns the remaining keys.
    pub(super) fn repair(&mut self, table: &mut Table, ids: &[i32]) -> Result<Vec<i64>, NoSnapshot> {
        for _ in 0..if self.partitions == 1 && ids.len() > 1 { 1 } else { 3 } {
            self.snapshot(ids);
            self.sync(table);
        }
        if table.problems().is_empty() { Ok(table.keys()) } else { table.prune() }
    }
}

/// Does what a writer does.
#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    pub(super) drift: Drift,
    pub(super) schemas: Schemas,
    pub(super) next: BTreeMap<i32, i64>,
    pub(super) rows: BTreeMap<Vec<u8>, Position>,
    pub(super) partitions: usize,
}

impl Table {
    pub(super) fn change(&mut self, change: impl FnOnce(&mut Tracker, &mut Self)) {
        // Everything that a writer keeps must survive its restart.
        let stored = json!((&self.drift, &self.schemas)).to_string();
        let (drift, schemas) = serde_json::from_str(&stored).unwrap();
        let next = |partition| self.next.get(&partition).copied().unwrap_or(0);
        let mut tracker = Tracker::resume(drift, schemas, next, !self.next.is_empty());
        change(&mut tracker, self);
        (self.drift, self.schemas) = tracker.finish();
        let boundary = self.drift.boundary();
        self.drift.has_stale_rows &= self.rows.values().any(|row| boundary.covers(Some(*row)));
    }

    pub(super) fn commit(&mut self, log: &[Logged]) {
        self.change(|tracker, table| table.observe(tracker, log));
    }

    /// Skips the records that it has already.
    pub(super) fn observe(&mut self, tracker: &mut Tracker, log: &[Logged]) {
        let (mut classifier, mut decoder) = (Classifier::new(Mode::Debezium), Decoder::default());
        let mut repeats = Vec::new();
        for Logged { at, key, value, run_id } in log {
            if self.next.get(&at.partition).is_some_and(|next| at.offset < *next) {
                continue;
            }
            let Position { partition, offset, timestamp } = *at;
            let (key, value) = (key.as_ref().map(String::as_bytes), Some(value.as_bytes()));
            let headers =
                run_id.iter().map(|id| Header { key: b"__debezium.context.runId", value: Some(id.as_bytes()) });
            let record = Record { partition, offset, timestamp, key, value, headers };
            let (change, event) = classifier.classify(&record, &mut decoder);
            tracker.observe(*at, change, &event);
            match change {
                Change::Upsert(key) => {
                    let earlier = self.rows.insert(key.to_vec(), *at);
                    repeats.extend(earlier.filter(|_| tracker.needs_key_check(*at)).zip(Some(timestamp)));
                }
                Change::Delete(key) => _ = self.rows.remove(key),
                Change::Truncate => self.rows.clear(),
                Change::Skip => {}
            }
            self.next.insert(partition, offset + 1);
        }
        repeats.into_iter().for_each(|(earlier, timestamp)| tracker.observe_repeated_key(earlier, timestamp));
    }

    pub(super) fn skip_to(&mut self, cause: Cause, offset: i64, now: i64) {
        self.change(|tracker, table| {
            tracker.mark(cause, Position { partition: 0, offset, timestamp: now });
            table.next.insert(0, offset);
        });
    }

    pub(super) fn problems(&self) -> Vec<(Kind, Cause)> {
        let problems = self.drift.problems(Mode::Debezium, self.partitions);
        problems.into_iter().map(|problem| (problem.kind, problem.cause)).collect()
    }

    /// Returns the remaining keys.
    pub(super) fn prune(&mut self) -> Result<Vec<i64>, NoSnapshot> {
        let (prunable, stale) = (self.drift.prunable(self.partitions)?.0, self.drift.boundary());
        self.rows.retain(|_, row| !prunable.covers(Some(*row)));
        self.drift.pruned(Mode::Debezium, self.rows.values().any(|row| stale.covers(Some(*row))));
        Ok(self.keys())
    }

    /// The keys that the latest snapshot has replaced, whether or not that is enough to delete the others.
    pub(super) fn current_keys(&self) -> Result<Vec<i64>, NoSnapshot> {
        match self.drift.prunable(self.partitions) {
            Ok(_) | Err(NoSnapshot::Unconfirmed) => {}
            Err(why) => return Err(why),
        }
        let (mut table, stale) = (self.clone(), self.drift.boundary_of(&self.drift.finished_snapshot().unwrap()));
        table.rows.retain(|_, row| !stale.covers(Some(*row)));
        Ok(table.keys())
    }

    pub(super) fn keys(&self) -> Vec<i64> {
        let id = |key: &Vec<u8>| serde_json::from_slice::<BTreeMap<String, i64>>(key).unwrap().into_values().sum();
        self.rows.keys().map(id).collect::<BTreeSet<_>>().into_iter().collect()
    }
}
