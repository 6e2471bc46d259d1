//! Keeps one table: creates it, appends what its topic has, and does its upkeep beside that.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use client::{
    Cluster,
    cluster::{ClusterError, Topic},
};
use iceberg::spec::{DataContentType, Operation};
use protocol::types::TopicPartition;
use tokio::sync::{RwLock, Semaphore};
use tools_common::{
    human::{self, counted},
    table_problem::Cause,
};

use super::{
    Catalog, Census, Columns, Manifests, Offsets, Table, TableError,
    append::{Append, Source, Stop, noticed},
    catalog::{CommitError, NewTable, TOPIC, TOPIC_ID},
    cluster,
    commit::{Base, Change},
    groups::Groups,
    keyed::{self, Keyed, Resources, Round},
    partitioning::Partitioning,
    problems,
    repartition::repartition,
    reporting::Reported,
    retention::{DELETE_OLD_VERSIONS, PREVIOUS_VERSIONS_MAX},
    rewrite::{Rewrites, is_paused},
    sync::log,
    upkeep::{self, Sizes},
    warehouse::VERSIONS_KEPT,
};
use crate::{
    rows::{change::Mode, columns::Type, decode::Decoder, layout::Values},
    sql::{Log, Progress, SqlError, User, cluster_id, held_back},
};

/// How often unused files are looked for.
const SWEPT_EVERY_MS: i64 = 3_600_000;

/// How many commits one round of upkeep tries.
pub(super) const STEPS_MAX: usize = 10_000;

/// What all tables of a process share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) user: Arc<User>,
    pub(super) catalog: Arc<dyn Catalog>,
    pub(super) groups: Groups,
    pub(super) mode: Mode,
    pub(super) keyed: Resources,
    pub(super) is_once: bool,
    pub(super) partitioning: Partitioning,
    /// Whether `partitioning` was given explicitly, and therefore applies to existing tables too.
    pub(super) repartitions: bool,
    pub(super) times: Option<options::TableTimes>,
    pub(super) keep: Option<Duration>,
    pub(super) has_upkeep: bool,
    pub(super) sizes: Sizes,
    /// How many appends, and how many rewrites, the memory holds at a time.
    pub(super) appends: Semaphore,
    pub(super) rewrites: Semaphore,
    /// A stop waits a moment for the commits that are under way.
    pub(super) commits: RwLock<()>,
}

#[derive(Debug)]
pub(super) struct Writer {
    pub(super) shared: Arc<Shared>,
    pub(super) topic: String,
    pub(super) name: String,
    pub(super) manifests: Manifests,
    /// The rows that this process has committed.
    pub(super) added: AtomicI64,
    pub(super) rewrites: parking_lot::Mutex<Rewrites>,
    pub(super) reported: parking_lot::Mutex<Reported>,
    /// `None` in append mode.
    keyed: tokio::sync::Mutex<Option<Keyed>>,
    swept_at: AtomicI64,
    /// Whether it has warned of the open transaction that holds it back.
    is_held_back: AtomicBool,
}

/// The types of a row, given those of a whole value.
fn row_values(mode: Mode, values: Values) -> Values {
    if mode != Mode::Debezium {
        return values;
    }
    let whole = if let Values::Decoded(whole) = values { whole } else { Type::Unknown };
    Values::Decoded(match mode.row_type(whole) {
        Type::Unknown => Type::Struct(Default::default()),
        row => row,
    })
}

impl Writer {
    pub(super) fn new(shared: Arc<Shared>, topic: String) -> Self {
        let name = super::table_name(&topic, shared.mode);
        let keyed = shared.mode.is_keyed().then(|| Keyed::new(shared.keyed.clone())).into();
        let (manifests, added, rewrites, reported, swept_at, is_held_back) = Default::default();
        Self { shared, topic, name, manifests, added, rewrites, reported, keyed, swept_at, is_held_back }
    }

    pub(super) fn base<'a>(&'a self, table: &'a Table) -> Base<'a> {
        Base { catalog: &*self.shared.catalog, manifests: &self.manifests, table }
    }

    pub(super) async fn load(&self, topic: &Topic) -> Result<Option<Table>, TableError> {
        let table = self.shared.catalog.load(&self.name).await?;
        if let Some(table) = &table {
            table.check(topic)?;
            table.check_mode(self.shared.mode)?;
        }
        Ok(table)
    }

    pub(super) async fn commit(&self, table: &Table, change: &Change) -> Result<Option<Table>, TableError> {
        let _under_way = self.shared.commits.read().await;
        let committed = change.commit(self.base(table)).await?;
        if let Some(table) = &committed {
            self.shared.catalog.publish(table).await?;
        }
        Ok(committed)
    }

    /// Brings the table up to the ends that the topic has now. Returns whether there is a table.
    pub(super) async fn append(&self) -> Result<bool, TableError> {
        let (_turn, user) = (self.shared.appends.acquire().await, &self.shared.user);
        let Some(topic) = user.topic(&self.topic).await? else {
            return Err(SqlError::NoTopic { name: self.topic.clone(), like: None }.into());
        };
        let lease = user.lease().await?;
        let round = Round::start(&lease.cluster, &topic, self.shared.mode).await?;
        let (logs, offline) = (&round.logs, topic.partitions.iter().find(|partition| partition.leader.is_none()));
        let warning = held_back(&lease.cluster, &topic.name, logs).await?;
        if let (false, Some(warning)) = (self.is_held_back.swap(warning.is_some(), Relaxed), warning) {
            log(&self.name, &format!("warning: {warning}"));
        }
        let cluster_id = cluster_id(&lease.cluster).await?;
        let loaded = self.load(&topic).await;
        if let Err(TableError::Recreated { .. }) = loaded {
            self.report_replaced_topic(&topic, logs);
        }
        let mut table = match loaded? {
            Some(table) => Some(table),
            None if offline.is_none() => self.create(&topic, &cluster_id, logs).await?,
            None => None,
        };
        if let Some(table) = &mut table {
            self.shared.catalog.publish(table).await?;
            // A failure of these two steps is reported, but the topic's records must still reach the table.
            let recorded = cluster::record(&*self.shared.catalog, table, &topic, &cluster_id).await;
            let repartitioned = match self.shared.repartitions {
                true => repartition(&*self.shared.catalog, table, &self.shared.partitioning).await,
                false => Ok(table.clone()),
            };
            let repartitioned = repartitioned.map(|repartitioned| *table = repartitioned);
            let filled = self.fill(&round, table).await;
            // After a resume with another topic, the table's offsets no longer belong to this one.
            let reported = if table.check(&topic).is_ok() { self.report(&topic, table).await } else { Ok(()) };
            filled.and(recorded).and(repartitioned).and(reported)?;
        }
        lease.end();
        match offline.map(|partition| TopicPartition::new(&topic.name, partition.index)) {
            Some(partition) => Err(SqlError::from(ClusterError::NoLeader {
                partition,
                code: protocol::ErrorCode::LEADER_NOT_AVAILABLE,
            })
            .into()),
            None => Ok(table.is_some()),
        }
    }

    /// `None` while nothing tells the columns.
    async fn create(&self, topic: &Topic, cluster_id: &str, logs: &[Log]) -> Result<Option<Table>, TableError> {
        let Shared { user, catalog, partitioning, mode, .. } = &*self.shared;
        let sampled = user.sampled(topic, Some(std::time::Instant::now()), &Progress::default()).await?;
        if sampled.is_empty && logs.iter().all(|log| log.offsets.is_empty()) {
            return Ok(None);
        }
        if let Some(why) = sampled.doubt {
            log(&self.name, &format!("warning: values are stored undecoded; one failed to decode because {why}"));
        }
        // The names of fields have the same limits as later.
        let mut values = row_values(*mode, sampled.layout.values.clone());
        super::growth::bound(&mut values);
        let (columns, mut offsets) = (Columns::for_mode(*mode, values, partitioning.names())?, Offsets::default());
        let columns = columns.with_times(self.shared.times.unwrap_or(options::TableTimes::Native))?;
        offsets.keyed = mode.is_keyed().then(|| keyed::Progress::new(super::now()));
        for Log { partition, offsets: log } in logs {
            match topic.partitions.iter().find(|it| it.index == *partition && log.start.0 > 0) {
                Some(trimmed) => offsets.seek(*partition, log.start.into(), trimmed.leader_epoch),
                None => offsets.set(*partition, log.start.into()),
            }
            if *mode == Mode::Debezium && log.start.0 > 0 {
                offsets.drift.mark(Cause::IncompleteTopic, noticed(*partition, log.start));
            }
        }
        let fixed = [
            (TOPIC, topic.name.clone()),
            (TOPIC_ID, topic.id.to_string()),
            ("write.parquet.compression-codec", "zstd".to_owned()),
            (PREVIOUS_VERSIONS_MAX, VERSIONS_KEPT.to_string()),
            (DELETE_OLD_VERSIONS, true.to_string()),
        ];
        let fixed = fixed.into_iter().chain(mode.is_keyed().then(|| (keyed::MODE, mode.name().to_owned())));
        let fixed = fixed.map(|(key, value)| (key.to_owned(), value));
        let properties = fixed
            .chain(offsets.texts())
            .chain(problems::no_schemas(*mode))
            .chain([columns.property(), Census::new(*mode).property(), cluster::property(topic, cluster_id)])
            .collect::<HashMap<_, _>>();
        let new = NewTable { spec: partitioning.spec(&columns.schema)?, schema: (*columns.schema).clone(), properties };
        let created = catalog.create(&self.name, new).await;
        let verb = if let Err(CommitError::Conflict(_)) = created { "found" } else { "created" };
        let failure = match created {
            Err(CommitError::Refused(error)) => return Err(error),
            Err(CommitError::Unknown(error)) => Some(error),
            Err(CommitError::Conflict(_)) | Ok(()) => None,
        };
        let missing = || TableError::Invalid("the table disappeared immediately after it was created".to_owned());
        let table = self.load(topic).await?.ok_or_else(|| failure.unwrap_or_else(missing))?;
        self.rewrites.lock().is_partial = true;
        log(&self.name, &format!("{verb} {}", table.location()));
        Ok(Some(table))
    }

    /// Commits until the table has these logs. One that cannot be read does not hold the others up.
    async fn fill(&self, round: &Round<'_>, table: &mut Table) -> Result<(), TableError> {
        let (cluster, topic, mut logs) = (round.cluster, round.topic, round.logs.clone());
        let (mut keyed, mut may_evolve) = (self.keyed.lock().await, true);
        let (user, mut failure, mut is_first, mut last) = (&self.shared.user, None, true, None);
        if let Some(keyed) = &mut *keyed {
            // A round that failed may have left one behind.
            keyed.verification = None;
        }
        loop {
            // The table is reloaded after each commit, and may have been resumed with another topic since.
            table.check(topic)?;
            if may_evolve && let Err(error) = self.evolve(cluster, topic, table).await {
                (may_evolve, failure) = (false, failure.or(Some(error)));
            }
            if is_paused(table) {
                return Err(TableError::Paused);
            }
            table.check_not_stopped()?;
            let offsets = Offsets::of(&table.metadata)?;
            self.publish_offsets(topic, &offsets);
            // One Fetch checks for lost records if the offset is past the end, or at it under a newer leader.
            logs.retain(|log| {
                let next = offsets.get(log.partition);
                let has_moved =
                    || topic.partitions.iter().any(|it| it.index == log.partition && it.leader_epoch > next.epoch);
                match next.offset.cmp(&log.offsets.end) {
                    std::cmp::Ordering::Greater => is_first,
                    std::cmp::Ordering::Equal => is_first && next.epoch.0 >= 0 && has_moved(),
                    std::cmp::Ordering::Less => true,
                }
            });
            if logs.is_empty() {
                if std::mem::take(&mut self.rewrites.lock().is_partial) {
                    continue;
                }
                let Some(keyed) = &mut *keyed else { return failure.map_or(Ok(()), Err) };
                match self.start_verification(keyed, round, &offsets).await {
                    Ok(ends) => logs = ends,
                    Err(error) => _ = failure.get_or_insert(error),
                }
                if !logs.is_empty() {
                    continue;
                }
                let finished = self.finish_round(keyed, round, table).await;
                return failure.map_or(finished, Err);
            }
            if let Some(keyed) = keyed.as_ref().filter(|_| !is_first && failure.is_none()) {
                let before = table.metadata.current_snapshot_id();
                // Otherwise a long backlog would pile up deleted rows. A failure must not hold up the records.
                failure = self.compact(keyed, topic, table, true).await.err();
                if table.metadata.current_snapshot_id() != before {
                    continue;
                }
            }
            // The ends are fixed, so the registry has the schemas of all these records.
            let access = user.schemas.access(cluster).await?;
            let columns = Columns::of(&table.metadata)?;
            let decoder = Decoder::new(&user.schemas.versions(access, &topic.name).await?, columns.typing);
            if let Some(renamed) = columns.renamed(decoder.renames(), &table.metadata)? {
                *table = self.rename(topic, table, renamed).await?;
                continue;
            }
            is_first = false;
            let source = Source { user, topic, access };
            let mut changes = keyed.is_some().then(|| self.shared.keyed.changes(topic.partitions.len()));
            let mut append = Append::new(source, table, self.shared.sizes, decoder, changes.as_mut())?;
            let read = self.read(&mut append, cluster, &mut logs, &mut failure).await;
            let (mut change, tracker) = append.finish(read).await?;
            let state = Some((offsets.clone(), table.metadata.current_snapshot_id(), logs.len()));
            if change.offsets.as_ref() == Some(&offsets) && std::mem::replace(&mut last, state.clone()) == state {
                return Err(TableError::Invalid("the sync is not making progress; this is a bug in Milena".to_owned()));
            }
            let mut next = Some(table.clone());
            if change.offsets.as_ref() != Some(&offsets) {
                match (&mut *keyed, changes) {
                    (Some(keyed), Some(changes)) => {
                        self.add_deletes(keyed, round, table, (changes, tracker), &mut change).await?
                    }
                    _ => change.record(tracker, self.shared.mode),
                }
                next = self.commit(table, &change).await?;
                next.iter().for_each(|_| self.tell(&change, &offsets, &logs));
            }
            *table = match next {
                Some(table) => table,
                None => self.load(topic).await?.ok_or(TableError::Gone)?,
            };
        }
    }

    /// Commits renamed columns on their own, so that all later steps find the new names in the table.
    async fn rename(&self, topic: &Topic, table: &Table, columns: Columns) -> Result<Table, TableError> {
        let properties = [columns.property()].into();
        if self.commit(table, &Change { columns: Some(columns), properties, ..Change::default() }).await?.is_some() {
            log(&self.name, "renamed columns to match the latest schema");
        }
        self.load(topic).await?.ok_or(TableError::Gone)
    }

    /// Reads for one commit.
    async fn read(
        &self,
        append: &mut Append<'_>,
        cluster: &Cluster,
        logs: &mut Vec<Log>,
        failure: &mut Option<TableError>,
    ) -> Result<(), TableError> {
        for Log { partition, offsets } in logs.clone() {
            match append.read(cluster, partition, offsets.end).await? {
                None => continue,
                Some(Stop::Full) => break,
                Some(Stop::Rewound { from, to }) => {
                    log(&self.name, &super::append::of_loss(partition, from, to));
                    if to != from {
                        continue;
                    }
                }
                Some(Stop::Blocked(error)) => {
                    logs.clear();
                    failure.get_or_insert(error);
                }
                Some(Stop::Unreadable(error)) => {
                    // Without the registry or the right, each other partition would fail too.
                    if !matches!(error, SqlError::Read(_)) {
                        logs.clear();
                    }
                    failure.get_or_insert(error.into());
                }
            }
            logs.retain(|log| log.partition != partition);
            break;
        }
        Ok(())
    }

    fn tell(&self, change: &Change, before: &Offsets, logs: &[Log]) {
        let Some(after) = &change.offsets else { return };
        let data = change.added.iter().filter(|(_, file)| file.content_type() == DataContentType::Data);
        let rows = data.map(|(_, file)| file.record_count() as i64).sum();
        let bytes = human::size(change.added.iter().map(|(_, file)| file.file_size_in_bytes() as i64).sum());
        let left = logs.iter().map(|log| (log.offsets.end.0 - after.get(log.partition).offset.0).max(0)).sum();
        let left = if left > 0 { format!("; {} to go", counted(left, "offset")) } else { String::new() };
        self.added.fetch_add(rows, Relaxed);
        if rows > 0 || change.deleted_rows > 0 {
            let deleted = match change.deleted_rows {
                0 => String::new(),
                count => format!("; replaced or deleted {}", counted(count as i64, "row")),
            };
            log(&self.name, &format!("added {}, {bytes}{deleted}{left}", counted(rows, "row")));
        }
        let skipped = |offsets: &Offsets| offsets.keyed.as_ref().map_or(0, |progress| progress.skipped);
        if self.shared.mode == Mode::Upsert && skipped(before) == 0 && skipped(after) > 0 {
            log(&self.name, "warning: skipping records that have no key; `milena table list` counts them");
        }
    }

    pub(super) fn log_removal(&self, change: &Change) {
        let (from, to) = (counted(change.removed.len() as i64, "file"), change.added.len());
        match change.operation {
            _ if change.removed.is_empty() => {}
            Operation::Delete => log(&self.name, &format!("dropped {from} because of --keep")),
            _ => log(&self.name, &format!("merged {from} into {to}")),
        }
    }

    /// Runs table maintenance. On a full disk every commit fails, but deleting unused files can still free space.
    pub(super) async fn keep_up(&self) -> Result<(), TableError> {
        let committed = self.commit_maintenance().await;
        committed.and(self.sweep().await)
    }

    /// The table, unless its name belongs to another topic or mode.
    async fn own_table(&self) -> Result<Option<Table>, TableError> {
        let Some(table) = self.shared.catalog.load(&self.name).await? else { return Ok(None) };
        Ok((table.topic() == Some(&self.topic) && table.mode()? == self.shared.mode).then_some(table))
    }

    async fn sweep(&self) -> Result<(), TableError> {
        if !self.shared.has_upkeep || super::now() - self.swept_at.load(Relaxed) <= SWEPT_EVERY_MS {
            return Ok(());
        }
        let (_turn, now) = (self.shared.rewrites.acquire().await, super::now());
        let Some(table) = self.own_table().await? else { return Ok(()) };
        self.swept_at.store(now, Relaxed);
        let count = upkeep::sweep(self.base(&table), now).await? as i64;
        if count > 0 {
            log(&self.name, &format!("deleted {}", counted(count, "unused file")));
        }
        Ok(())
    }

    /// Drops, merges and expires, until nothing is due.
    async fn commit_maintenance(&self) -> Result<(), TableError> {
        let (Shared { keep, has_upkeep, .. }, mut failure) = (&*self.shared, None);
        let (keep, has_upkeep, mut kept) = (*keep, *has_upkeep, Ok(()));
        for _ in 0..STEPS_MAX {
            let (_turn, now) = (self.shared.rewrites.acquire().await, super::now());
            let Some(table) = self.own_table().await?.filter(|table| !is_paused(table)) else { return Ok(()) };
            let base = self.base(&table);
            let mut change = match keep.filter(|_| kept.is_ok()) {
                Some(keep) => {
                    let dropped = upkeep::drop_before(base, now - keep.as_millis() as i64).await;
                    dropped.map_err(|error| kept = Err(error)).unwrap_or(None)
                }
                None => None,
            };
            // A keyed table is merged between its appends.
            if change.is_none() && has_upkeep && failure.is_none() && !self.shared.mode.is_keyed() {
                // On a full disk, the rest makes room.
                change =
                    upkeep::merge(base, now, self.shared.sizes).await.map_err(|it| failure = Some(it)).unwrap_or(None);
            }
            if let Some(change) = change {
                if self.commit(&table, &change).await?.is_some() {
                    self.log_removal(&change);
                }
            } else if has_upkeep && upkeep::expire(base, now).await? {
                self.shared.catalog.publish(&self.shared.catalog.load(&self.name).await?.unwrap_or(table)).await?;
            } else {
                return failure.map_or(kept, Err);
            }
        }
        Err(TableError::Invalid(
            "table maintenance cannot finish, because other writers keep changing the table".to_owned(),
        ))
    }
}
