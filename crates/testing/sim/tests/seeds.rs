//! The simulator in CI: fixed seeds, and the plans of earlier failures. `cargo xtask explore` runs new seeds.

use std::{fs, ops::Range, path::Path};

use broker::work::LIST;
use clap::ValueEnum;
use milena_sim::{Check, Constraints, Feature, Plan, Summary, run};
use protocol::bugs;

/// How many schedules a regression plan gets to reach its marks or detect its bug.
const SCHEDULES: u32 = 40;

fn generate(seed: u64, constraints: &Constraints) -> Plan {
    Plan::generate(seed, constraints).unwrap().0
}

fn pass(plan: &Plan) -> Summary {
    run(plan)
        .unwrap_or_else(|violation| panic!("{violation}\nSave this plan, and replay it with `sim --plan`:\n{plan}"))
}

fn pass_all(seeds: Range<u64>, with: &[Feature]) -> Summary {
    let (constraints, mut total) = (Constraints { with: with.to_vec(), ..Default::default() }, Summary::default());
    seeds.for_each(|seed| total.add(&pass(&generate(seed, &constraints))));
    total
}

fn count(summary: &Summary, what: &str) -> u64 {
    summary.happened.get(what).copied().unwrap_or(0)
}

#[test]
fn the_first_seeds_pass() {
    assert!(count(&pass_all(0..30, &[]), "records acknowledged") > 1000);
}

#[test]
fn a_plan_gives_the_same_run_each_time() {
    for plan in (0..4).map(|seed| generate(seed, &Constraints::default())) {
        assert_eq!(pass(&plan), pass(&plan));
        assert_ne!(pass(&plan).digest, pass(&plan.with_schedule(plan.schedule + 1)).digest);
    }
}

/// The simulator makes its events from the list that the runtime makes its threads from.
#[test]
fn every_feature_passes_and_every_worker_runs() {
    let mut total = Summary::default();
    for (first, feature) in (100..).step_by(100).zip(Feature::value_variants()) {
        total.add(&pass_all(first..first + 4, &[*feature]));
    }
    let idle: Vec<_> = LIST.iter().map(|work| work.name).filter(|name| !total.worked.contains_key(name)).collect();
    assert!(idle.is_empty(), "these were never called: {idle:?}");
}

#[test]
fn transactions_commit_and_copy_records_despite_the_faults() {
    let total = pass_all(0..8, &[Feature::Pipelines]);
    assert!(count(&total, "transactions committed") > 30, "{total:?}");
    assert!(count(&total, "transactions that copied records") > 30, "{total:?}");
}

#[test]
fn corrupt_replicas_are_repaired_and_lost_batches_are_discarded() {
    let total = pass_all(0..30, &[Feature::Corruption, Feature::LostBatches]);
    assert!(count(&total, "holes repaired") > 50, "{total:?}");
    assert!(total.marks.contains_key("repair.discards"), "{total:?}");
}

#[test]
fn mirrors_keep_one_history_through_switchover_failover_and_failback() {
    let total = pass_all(0..10, &[Feature::Mirrors]);
    for what in ["switchovers completed", "partial switchovers completed", "commands: failover", "commands: recover"] {
        assert!(count(&total, what) > 0, "no run has {what}");
    }
}

#[test]
fn a_destroyed_rack_loses_records_unless_two_racks_have_to_acknowledge() {
    use Feature::*;
    // These are slow, or add losses that no config covers.
    let slow = [Mirrors, Transactions, Tiers, Reassignments, Groups, ShareGroups, RollingRestarts];
    let without = [&slow[..], &[Corruption, LostDisks, LostEnds, UncleanElections]].concat();
    let constraints = Constraints { with: vec![Racks, Producers], without, ..Default::default() };
    let plan = |seed, racks| generate(seed, &Constraints { min_insync_racks: Some(racks), ..constraints.clone() });
    let loses_records = |seed: &u64| run(&plan(*seed, 1)).is_err_and(|violation| violation.check == Check::Durability);
    pass(&plan((0..100).find(loses_records).expect("no run loses a record"), 2));
}

#[test]
fn writes_resume_while_a_host_is_impaired_and_nothing_moves_if_all_are() {
    let run = |fault: &str| {
        let plan = format!(
            r#"
            schedule = 0
            duration-ms = 16000
            [cluster]
            nodes = [{{ extra-dirs = 1 }}, {{ extra-dirs = 1 }}, {{ extra-dirs = 1 }}]
            topics = [{{ name = "t", replicas = [[1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 3, 2]] }}]
            configs = {{ "broker.session.timeout.ms" = "3000", "broker.heartbeat.interval.ms" = "500" }}
            workloads = [{{ workload = "produce", topics = ["t"], idempotent = true, pace-ms = 200 }}]
            faults = [{{ at-ms = 3000, for-ms = 13000, {fault} }}]
            "#
        );
        pass(&plan.parse().unwrap())
    };
    let stalls = [r#"fault = "stall-disk""#, r#"fault = "stall-disk", dir = 0"#, r#"fault = "stall-disk", dir = 1"#];
    for fault in stalls.into_iter().chain([r#"fault = "block-listener""#]) {
        for host in ["controller", "node 1"] {
            let summary = run(&format!(r#"{fault}, host = "{host}""#));
            assert_eq!(count(&summary, "failovers that were verified during their fault"), 1, "{fault}, {host}");
        }
    }
    assert_eq!(count(&run(r#"fault = "stall-disk""#), "faults on all hosts that moved no leader"), 1);
}

#[test]
fn each_regression_plan_passes_reaches_its_marks_and_detects_its_bug() {
    let files = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/plans")).unwrap();
    for path in files.map(|file| file.unwrap().path()) {
        let name = path.display();
        let plan: Plan = fs::read_to_string(&path).unwrap().parse().unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(plan.detects.is_some() || !plan.reaches.is_empty(), "{name} has neither `detects` nor `reaches`");
        let schedules = || (plan.schedule..plan.schedule + SCHEDULES).map(|schedule| plan.with_schedule(schedule));

        let reaches_marks = |run: &Summary| plan.reaches.iter().all(|mark| run.marks.contains_key(mark.as_str()));
        let mut runs = schedules().map(|plan| pass(&plan));
        let first: Vec<_> = runs.by_ref().take(3).collect();
        assert!(first.into_iter().chain(runs).any(|run| reaches_marks(&run)), "{name} misses its marks");

        let Some(bug) = plan.detects.clone().map(|bug| &*bug.leak()) else { continue };
        let fails = |plan: &Plan| bugs::run(Some(bug), || run(plan).map(drop).map_err(|it| it.to_string())).is_err();
        pass(&schedules().find(fails).unwrap_or_else(|| panic!("{name} no longer detects {bug}")));
    }
}
