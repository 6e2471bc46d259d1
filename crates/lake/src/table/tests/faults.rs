//! Two writers and their upkeep, which are paused and killed at any step, on a store that fails.

use std::{
    pin::Pin,
    task::{Context, Waker},
};

use futures::{FutureExt as _, future::FusedFuture as _};
use iceberg::{
    TableUpdate,
    spec::{MAIN_BRANCH, SnapshotReference, SnapshotRetention},
};

use super::{Memory, NAME, Process, SIZES, check, finish, keyed};
use crate::table::{Catalog as _, Offsets, TableError, now, upkeep, warehouse::VERSIONS_KEPT};

const SEEDS: u64 = 10;
/// Each takes several seconds in a debug build. The environment variable `SEEDS` selects more.
const KEYED_SEEDS: u64 = 1;
const DAY_MS: i64 = 86_400_000;
const HINT: &str = "memory://lake/t/metadata/version-hint.text";

async fn keep_up(process: &Process, expires: bool) -> Result<(), TableError> {
    let table = process.table().await?;
    if expires {
        return upkeep::expire(process.base(&table), now() + DAY_MS).await.map(drop);
    }
    if let Some(change) = upkeep::merge(process.base(&table), now(), SIZES).await? {
        change.commit(process.base(&table)).await?;
    }
    upkeep::sweep(process.base(&table), now()).await.map(drop)
}

type Actor = Pin<Box<dyn Future<Output = ()>>>;

/// What differs between append-only and keyed tables.
struct Scenario {
    actor: fn(&Memory, usize) -> Actor,
    append: fn(&Memory) -> Result<(), TableError>,
    check: fn(&Memory) -> Result<i64, String>,
    /// The most steps that an actor takes in one turn, for a short, a medium and a long turn.
    steps: [u64; 3],
}

fn actor(store: &Memory, role: usize) -> Actor {
    let store = store.clone();
    Box::pin(async move {
        let process = Process::new(&store);
        loop {
            let choice = store.state.lock().draw(4);
            _ = if role < 2 { process.append(1 + choice as i64).await } else { keep_up(&process, choice == 0).await };
        }
    })
}

fn keyed_actor(store: &Memory, role: usize) -> Actor {
    let store = store.clone();
    Box::pin(async move {
        let mut writer = keyed::Writer::partitioned(&store);
        loop {
            let choice = store.state.lock().draw(4);
            _ = match (role, choice) {
                (0 | 1, _) => writer.append(1 + 5 * choice as i64).await,
                (_, 0) => {
                    async {
                        writer.table().await?;
                        keep_up(&writer.process, true).await
                    }
                    .await
                }
                _ => writer.merge(choice == 1).await.map(drop),
            };
        }
    })
}

fn simulate(seed: u64, &Scenario { actor, append, check, steps }: &Scenario) -> Result<(), String> {
    let store = Memory::failing(seed, 40);
    let mut actors = [0, 1, 2].map(|role| actor(&store, role));
    let draw = |bound| store.state.lock().draw(bound);
    let mut offset = 0;
    for turn in 0..120 {
        // The others are paused meanwhile.
        let (role, longest) = (draw(3) as usize, steps[draw(3) as usize]);
        for _ in 0..=draw(longest) {
            _ = actors[role].as_mut().poll(&mut Context::from_waker(Waker::noop()));
        }
        match draw(12) {
            0 => actors[role] = actor(&store, role),
            1..4 => store.state.lock().arrive(),
            _ => {}
        }
        if turn % 40 == 39 {
            let (before, now) = (offset, check(&store)?);
            offset = if now >= before { now } else { return Err(format!("the offset goes from {before} to {now}")) };
        }
    }
    drop(actors);
    (0..100).for_each(|_| store.state.lock().arrive());
    let process = Process::new(&store.without_faults());
    append(&store.without_faults()).map_err(|error| error.to_string())?;
    store.state.lock().ahead = 2 * DAY_MS;
    let table = finish(process.table()).map_err(|error| error.to_string())?;
    finish(upkeep::sweep(process.base(&table), now() + 2 * DAY_MS)).map_err(|error| error.to_string())?;
    let hint = String::from_utf8_lossy(&store.state.lock().files[HINT].0).into_owned();
    match check(&store)? {
        _ if !table.file.ends_with(&format!("/v{hint}.metadata.json")) => Err(format!("the hint is {hint}")),
        end if end <= offset => Err("it makes no progress".to_owned()),
        _ => Ok(()),
    }
}

#[test]
fn each_record_is_in_the_table_once_whatever_fails() {
    let append = |store: &Memory| finish(Process::new(store).append(1));
    for_each_seed(SEEDS, &Scenario { actor, append, check, steps: [3, 30, 60] });
}

#[test]
fn each_snapshot_of_a_keyed_table_matches_the_log_whatever_fails() {
    let append = |store: &Memory| finish(keyed::Writer::partitioned(store).append(1));
    for_each_seed(KEYED_SEEDS, &Scenario { actor: keyed_actor, append, check: keyed::check, steps: [5, 60, 200] });
}

fn for_each_seed(count: u64, scenario: &Scenario) {
    let chosen = std::env::var("SEEDS").ok().and_then(|text| {
        let (first, end) = text.split_once("..")?;
        Some(first.parse().ok()?..end.parse().ok()?)
    });
    for seed in chosen.unwrap_or(0..count) {
        if let Err(why) = simulate(seed, scenario) {
            panic!("{why}\nSEEDS={seed}..{} cargo test -p milena-lake whatever_fails", seed + 1);
        }
    }
}

/// Runs `meanwhile` after each number of steps of an append, until that has no more.
fn at_each_step(prepare: impl Fn(&Process), meanwhile: impl Fn(&Process), judge: impl Fn(&Memory)) {
    for steps in 0.. {
        let store = Memory::default();
        let (paused, other) = (Process::new(&store), Process::new(&store));
        prepare(&other);
        let mut append = Box::pin(paused.append(3)).fuse();
        if (0..steps).any(|_| append.poll_unpin(&mut Context::from_waker(Waker::noop())).is_ready()) {
            return;
        }
        meanwhile(&other);
        // It may be killed after its next step.
        (0..2).for_each(|_| {
            _ = append.is_terminated() || append.poll_unpin(&mut Context::from_waker(Waker::noop())).is_ready()
        });
        judge(&store);
        if !append.is_terminated() {
            _ = finish(append);
        }
        judge(&store);
    }
}

#[test]
fn a_writer_that_wakes_up_after_its_version_was_deleted_changes_nothing() {
    let meanwhile = |other: &Process| {
        finish(other.append(1)).unwrap();
        for _ in 0..VERSIONS_KEPT + 2 {
            finish(other.catalog.commit(&finish(other.table()).unwrap(), Vec::new())).unwrap();
        }
        finish(other.append(7)).unwrap();
    };
    at_each_step(|other| finish(other.append(1)).unwrap(), meanwhile, |store| assert!(check(store).unwrap() >= 9));
}

#[test]
fn a_writer_does_not_bring_a_deleted_table_back() {
    let meanwhile = |other: &Process| {
        finish(other.catalog.delete(&finish(other.table()).unwrap())).unwrap();
        finish(other.append(1)).unwrap();
    };
    // The new table has as many versions as the old one, or fewer.
    for appends in [1, 3] {
        let prepare = |other: &Process| (0..appends).for_each(|_| finish(other.append(1)).unwrap());
        at_each_step(prepare, meanwhile, |store| assert!([1, 4].contains(&check(store).unwrap())));
    }
}

#[test]
fn the_offsets_follow_a_rollback() {
    let store = Memory::default();
    let process = Process::new(&store);
    finish(process.append(2)).unwrap();
    let first = finish(process.table()).unwrap().metadata.current_snapshot_id().unwrap();
    finish(process.append(4)).unwrap();
    let reference = SnapshotReference::new(first, SnapshotRetention::branch(None, None, None));
    let rollback = TableUpdate::SetSnapshotRef { ref_name: MAIN_BRANCH.to_owned(), reference };
    finish(process.catalog.commit(&finish(process.table()).unwrap(), vec![rollback])).unwrap();
    assert_eq!(Offsets::of(&finish(process.table()).unwrap().metadata).unwrap().get(0).offset.0, 2);
    finish(process.append(1)).unwrap();
    assert_eq!(check(&store), Ok(3));
}

#[test]
fn upkeep_leaves_few_files_and_the_sweep_trusts_only_what_it_knows() {
    let store = Memory::default();
    let process = Process::new(&store);
    (0..5).for_each(|_| finish(process.append(1)).unwrap());
    [false, true].into_iter().for_each(|expires| finish(keep_up(&process, expires)).unwrap());
    let count = |extension| store.state.lock().files.keys().filter(|url| url.ends_with(extension)).count();
    let table = finish(process.table()).unwrap();
    let sweep = || finish(upkeep::sweep(Process::new(&store).base(&table), now() + 2 * DAY_MS));
    assert_eq!(sweep().unwrap(), 0, "only the clock of the process is ahead");
    store.state.lock().ahead = 2 * DAY_MS;
    let manifest = finish(process.manifests.current(&table)).unwrap().swap_remove(0).0.manifest_path;
    let hidden = store.state.lock().files.remove(&manifest).unwrap();
    assert!(sweep().is_err() && count(".parquet") == 6, "a manifest cannot be read");
    store.state.lock().files.insert(manifest, hidden);
    sweep().unwrap();
    assert_eq!((count(".parquet"), table.metadata.snapshots().len(), check(&store)), (1, 1, Ok(5)));
    finish(process.catalog.delete(&table)).unwrap();
    assert_eq!((count(""), finish(process.catalog.load(NAME)).unwrap().is_none()), (0, true));
}
