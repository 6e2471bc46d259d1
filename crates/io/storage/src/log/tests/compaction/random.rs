//! Compares compaction with the model, under random operations during and between cleanings.

use proptest::prelude::*;

use super::*;
use crate::{Checkpoint, CleanError};

#[derive(Clone, Debug)]
enum Action {
    Append(u8, Vec<(u8, bool)>, CompressionType),
    End(u8, bool),
    Sync,
    Save,
    /// The size of the key map, the time that passes, the segment size, and what happens in between.
    Clean(usize, i64, u32, Meanwhile),
    Kill,
    Crash,
    Stop,
    DieAfter(u64, bool),
}

#[derive(Clone, Debug)]
enum Meanwhile {
    Nothing,
    Append,
    /// Appends something that is not committed yet, and truncates it.
    Cut,
    Sync,
}

fn action() -> impl Strategy<Value = Action> {
    let codec = prop::sample::select(&CompressionType::ALL[..]);
    let keys = prop::collection::vec((0..6u8, prop::bool::weighted(0.2)), 1..5);
    let meanwhile = prop_oneof![
        6 => Just(Meanwhile::Nothing),
        2 => Just(Meanwhile::Append),
        1 => Just(Meanwhile::Cut),
        1 => Just(Meanwhile::Sync),
    ];
    prop_oneof![
        12 => (0..4u8, keys, codec).prop_map(|(producer, keys, codec)| Action::Append(producer, keys, codec)),
        4 => (2..4u8, any::<bool>()).prop_map(|(producer, commit)| Action::End(producer, commit)),
        3 => Just(Action::Sync),
        1 => Just(Action::Save),
        5 => (1..10usize, 0..3000i64, 200..2000u32, meanwhile)
            .prop_map(|(keys, later, bytes, meanwhile)| Action::Clean(keys, later, bytes, meanwhile)),
        1 => Just(Action::Kill),
        1 => Just(Action::Crash),
        1 => Just(Action::Stop),
        2 => (0..60u64, any::<bool>()).prop_map(|(changes, crash)| Action::DieAfter(changes, crash)),
    ]
}

/// Runs one action; returns whether the disk has stopped.
fn step(node: &Node, log: &mut Log, model: &mut Model, at: &mut Timestamp, action: &Action) -> bool {
    match action {
        Action::Append(producer, keys, codec) => {
            let (bytes, entry) = model.next_batch(log.start().0, *producer, keys, *codec);
            !append_all(log, model, &bytes, entry)
        }
        Action::End(producer, commit) => {
            if !model.has_open(i64::from(*producer)) {
                return false;
            }
            let (bytes, entry) = model.marker(i64::from(*producer), *commit);
            !append_all(log, model, &bytes, entry)
        }
        Action::Sync => sync_log(log, model),
        Action::Save => {
            let dir = node.dir.as_ref().unwrap();
            Checkpoint::ALL.iter().any(|kind| dir.save_checkpoint(*kind).is_err())
        }
        Action::Clean(keys, later, segment_bytes, meanwhile) => {
            log.set_config(LogConfig { segment_bytes: *segment_bytes, ..config() });
            if sync_log(log, model) {
                return true;
            }
            at.0 += later;
            let mut meanwhile = Some(meanwhile.clone());
            let mut failed = false;
            let cleaned = clean_with(log, *at, limits(*keys), |log| match meanwhile.take() {
                Some(doing @ (Meanwhile::Append | Meanwhile::Cut)) => {
                    let (bytes, entry) = model.next_batch(log.start().0, 0, &[(0, false)], CompressionType::None);
                    failed |= !append_all(log, model, &bytes, entry);
                    if matches!(doing, Meanwhile::Cut) && !failed {
                        failed |= cut(log, model);
                    }
                }
                Some(Meanwhile::Sync) => failed |= sync_log(log, model),
                Some(Meanwhile::Nothing) | None => {}
            });
            match cleaned {
                Ok(Some(cleaned)) => {
                    assert!(cleaned.to > cleaned.from, "each cleaning gets on: {cleaned:?}");
                    model.clean_to = cleaned.to.0;
                    failed |= node.dir.as_ref().unwrap().save_checkpoint(Checkpoint::Cleaner).is_err();
                }
                Ok(None) => {}
                Err(error) => failed |= error != CleanError::Aborted.to_string(),
            }
            failed
        }
        Action::Kill | Action::Crash | Action::Stop | Action::DieAfter(..) => false,
    }
}

fn sync_log(log: &mut Log, model: &mut Model) -> bool {
    let Ok(job) = log.sync_job(SyncScope::Records) else { return true };
    let Some(job) = job else { return false };
    let result = job.run();
    match log.sync_done(&job, result) {
        Ok(durable) => model.durable = durable.0,
        Err(_) => return true,
    }
    false
}

/// Truncates the last batch.
fn cut(log: &mut Log, model: &mut Model) -> bool {
    let lost = model.entries.pop().expect("it was just appended");
    model.was_cut = true;
    model.durable = model.durable.min(lost.base);
    let failed = log.truncate_to(Offset(lost.base)).is_err();
    if failed {
        model.attempted.push(lost);
    }
    failed
}

fn run(seed: u64, actions: Vec<Action>) {
    let disk = FaultDisk::new(seed);
    let mut node = Node::new(&disk);
    let mut log = node.open(config());
    let mut model = Model::default();
    let mut at = NOW;
    let mut dying = None;
    for action in actions {
        let died = step(&node, &mut log, &mut model, &mut at, &action);
        match action {
            Action::DieAfter(changes, crash) if dying.is_none() => {
                disk.stop_after(changes);
                dying = Some(crash);
            }
            Action::Stop if log.stop().is_ok_and(|log| node.dir.take().unwrap().close(vec![log], 1).is_ok()) => {
                disk.kill();
                dying = None;
                log = node.open(config());
                model.durable = model.end();
                let kept = model.end();
                model.check_reopened(&log, kept);
            }
            Action::Kill | Action::Crash => dying = Some(matches!(action, Action::Crash)),
            Action::Stop => {}
            _ if !died => model.check(&log),
            _ => {}
        }
        let stopped = matches!(action, Action::Stop) && dying.is_some();
        let end_now = died || stopped || matches!(action, Action::Kill | Action::Crash);
        if let Some(crash) = dying.filter(|_| end_now) {
            let kept = if crash { model.durable } else { model.end() };
            if crash {
                disk.crash()
            } else {
                disk.kill()
            }
            log = node.open(config());
            model.check_reopened(&log, kept);
            dying = None;
        }
    }
}

#[test]
fn a_segment_that_a_start_found_sealed_is_not_cleaned_before_our_file_has_its_producers() {
    use Action::{Append, Clean, DieAfter, Kill, Save, Sync};
    let append = |producer, codec| Append(producer, vec![(0, false)], codec);
    let clean = |bytes| Clean(1, 0, bytes, Meanwhile::Nothing);
    let (plain, gzip) = (CompressionType::None, CompressionType::Gzip);
    #[rustfmt::skip]
    let actions = vec![
        append(1, plain), clean(344), DieAfter(27, false), append(0, gzip), Sync, Save, append(1, gzip), clean(436),
        append(0, gzip), clean(200), Save, append(0, plain), clean(200), Kill,
    ];
    run(0, actions);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn whatever_is_cleaned_the_last_value_of_each_key_is_there_and_all_that_is_there_is_as_it_was_written(
        seed: u64,
        actions in prop::collection::vec(action(), 1..60),
    ) {
        run(seed, actions);
    }
}
