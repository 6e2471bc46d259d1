use clap::ValueEnum;
use protocol::sorted::SortedSet;

use super::{Feature::*, *};

fn plans(constraints: &Constraints) -> impl Iterator<Item = (Plan, SortedSet<Feature>)> {
    (0..500).map(|seed| Plan::generate(seed, constraints).unwrap())
}

#[test]
fn a_generated_plan_is_valid_and_survives_printing() {
    for (plan, _) in plans(&Constraints::default()) {
        let text = plan.to_string();
        assert_eq!(text.parse::<Plan>().unwrap_or_else(|error| panic!("{error}\n{text}")), plan);
    }
}

#[test]
fn every_feature_is_in_some_plans_and_missing_from_most() {
    let features: Vec<_> = plans(&Constraints::default()).map(|(_, features)| features).collect();
    for feature in Feature::value_variants() {
        let count = features.iter().filter(|features| features.contains(feature)).count();
        assert!((1..350).contains(&count), "{count} plans have {feature}");
    }
}

#[test]
fn constraints_hold_for_every_seed() {
    let constraints = Constraints { with: vec![Pipelines, LostDisks], without: vec![PowerCuts], ..Default::default() };
    for (plan, features) in plans(&constraints) {
        assert!(features.contains(&Transactions) && plan.cluster.nodes.len() >= 3);
        assert!(
            plan.cluster.has_fault(|kind| *kind == FaultKind::LoseDisk) && !plan.cluster.has_power_cuts(),
            "{plan}"
        );
    }
}

#[test]
fn contradictory_constraints_are_rejected() {
    for constraints in [
        Constraints { hosts: Some(1), with: vec![Reassignments], ..Default::default() },
        Constraints { with: vec![Pipelines], without: vec![Transactions], ..Default::default() },
        Constraints { with: vec![Mirrors, Restores], ..Default::default() },
    ] {
        assert!(Plan::generate(0, &constraints).is_err(), "{constraints:?}");
    }
}

#[test]
fn a_mistake_in_a_plan_is_named() {
    let plan = |fault: &str| {
        let topics = r#"topics = [{ name = "orders", replicas = [[1]] }]"#;
        format!(
            "schedule = 0\nduration-ms = 1\n[cluster]\nnodes = [{{}}]\n{topics}\nfaults = [{{ at-ms = 0, {fault} }}]"
        )
    };
    plan(r#"fault = "pause", host = "leader of orders-0""#).parse::<Plan>().unwrap();
    for (fault, expected) in [
        (r#"fault = "pause", host = "node 2""#, "the plan has no node 2"),
        (r#"fault = "pause", host = "leader of orders-1""#, "the plan has no partition orders-1"),
        (r#"fault = "pause", host = "leader""#, "expected `node ID`"),
        (r#"fault = "crash", how = "kill", after-write = 1"#, "unknown field `after-write`"),
        (r#"fault = "pause", for_ms = 1"#, "unknown field `for_ms`"),
        (r#"fault = "pause", host = "rack 7""#, "the plan has no rack 7"),
        (r#"fault = "pause", delay-ms = 1"#, "`delay-ms` needs `after`"),
        (r#"fault = "pause", after = "repiar.""#, "`after` needs `restart`, or one of"),
        (r#"fault = "cut-mirror""#, "the plan has no mirror"),
        (r#"fault = "corrupt", partition = "orders-0", harm = "zeros""#, "orders needs `ledger = true`"),
    ] {
        let error = plan(fault).parse::<Plan>().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn shrinking_keeps_only_what_the_failure_needs() {
    let (with, without) = (vec![Corruption, Pauses, Pipelines], vec![Mirrors]);
    let constraints = Constraints { with, without, ..Default::default() };
    let (plan, _) = plans(&constraints).find(|(plan, _)| plan.size() > 30).unwrap();
    // Every other schedule hides the failure.
    let fails = |plan: &Plan| {
        let has = |kind: &str| plan.fault_kinds().iter().any(|name| name == kind);
        has("pause") && has("corrupt") && (plan.schedule as usize + plan.size()).is_multiple_of(2)
    };
    let small = plan.shrink_while(fails, |_| {});
    assert!(fails(&small));
    assert_eq!((small.cluster.faults.len(), small.cluster.workloads.len()), (2, 0), "{small}");
    small.validate().unwrap();
}
