//! The tables of the row: one for each case, and then all cases side by side.

use anyhow::Result;

use super::{Case, Contender, Pass, Plan};
use crate::table::{self, Better, Column, Measured, Spread};

/// The places of p99 and p99.9 in [`Pass::latency`].
const TAILS: [(usize, &str); 2] = [(1, "p99"), (2, "p99.9")];

type Figure = (Column<'static>, fn(&Pass) -> f64);

/// What there is to say about a case.
fn figures(case: Case) -> Vec<Figure> {
    let cost = |head, digits| Column { head, digits, better: Better::Less };
    let fact = |head| Column { head, digits: 0, better: Better::Neither };
    let mut figures: Vec<Figure> = vec![
        (cost("p50 ms", 2), |pass| pass.latency[0]),
        (cost("p99 ms", 2), |pass| pass.latency[1]),
        (cost("p99.9 ms", 2), |pass| pass.latency[2]),
        (cost("max ms", 1), |pass| pass.latency[3]),
        (cost("broker CPU ms/s", 1), |pass| pass.cpu),
    ];
    if case.has_writer() {
        figures.push((fact("written MB/s"), |pass| pass.written));
        let head = if case == Case::Store { "copied and deleted MB/s" } else { "deleted MB/s" };
        figures.push((fact(head), |pass| pass.deleted));
    }
    if case == Case::Reader {
        figures.push((fact("read MB/s"), |pass| pass.read));
        figures.push((fact("from the disk MB/s"), |pass| pass.from_disk));
    }
    if case == Case::Moves {
        figures.push((fact("seconds"), |pass| pass.seconds));
        figures.push((fact("new leaders of the flow"), |pass| pass.changes as f64));
    }
    figures
}

/// One pass in one line.
pub(super) fn line(case: Case, pass: &Pass) -> String {
    let text = |(column, of): &Figure| format!("{} {:.*}", column.head, column.digits, Spread::of([of(pass)]));
    figures(case).iter().map(text).collect::<Vec<_>>().join(", ")
}

impl Contender {
    fn passes_of(&self, case: Case) -> impl Iterator<Item = &Pass> {
        self.passes.iter().filter(move |(of, _)| *of == case).map(|(_, pass)| pass)
    }
}

pub(super) fn print(contenders: &[Contender], plan: &Plan<'_>, has_tls: bool) -> Result<()> {
    let nodes = if plan.nodes == 1 { "one node" } else { "three nodes" };
    let setting = format!("{nodes}{}", if has_tls { ", clients with TLS" } else { "" });
    for &case in &plan.cases {
        let figures = figures(case);
        let numbers = |pass| figures.iter().map(|(_, of)| of(pass)).collect();
        let measured = contenders.iter().filter(|contender| contender.can_run(case));
        let measured: Vec<Measured> =
            measured.map(|one| (one.name.clone(), one.passes_of(case).map(numbers).collect())).collect();
        let columns = figures.iter().map(|(column, _)| *column).collect::<Vec<_>>();
        let title = format!("1,000 records of 1 KiB a second, from producer to consumer, {setting}: {}", case.title());
        table::compare(&title, &columns, &measured)?;
    }
    if plan.cases.len() > 1 {
        for (at, name) in TAILS {
            let latencies = |one: &Contender, case| one.passes_of(case).map(|pass| pass.latency[at]).collect();
            side_by_side(&format!("{name} of the small flow in ms, {setting}"), contenders, &plan.cases, latencies);
        }
    }
    let further = plan.cases.iter().copied().filter(|case| matches!(case, Case::Store | Case::Moves));
    let further = further.collect::<Vec<_>>();
    if plan.cases.contains(&Case::Writer) && !further.is_empty() {
        for (at, name) in TAILS {
            let ratios = |one: &Contender, case| {
                let pairs = one.passes_of(case).zip(one.passes_of(Case::Writer));
                pairs.map(|(with, without)| with.latency[at] / without.latency[at]).collect()
            };
            side_by_side(&format!("{name} as a multiple of that beside the writer only"), contenders, &further, ratios);
        }
    }
    for contender in contenders.iter().filter(|contender| contender.site.own.is_none()) {
        println!("\n{} was already running. Its CPU time is only that of --pid.", contender.name);
        if plan.cases.iter().any(|case| case.has_writer()) {
            println!("It deletes segments as often as its own log.retention.check.interval.ms says, or the like.");
        }
        for (case, needs) in plan.cases.iter().filter_map(|case| Some((case, case.needs()?))) {
            println!("Left out: \"{}\", which needs {needs}.", case.title());
        }
    }
    Ok(())
}

/// Prints a line for each system and a column for each case.
fn side_by_side(title: &str, all: &[Contender], cases: &[Case], numbers: impl Fn(&Contender, Case) -> Vec<f64>) {
    let line = |contender: &Contender| {
        let cell = |case: &Case| match numbers(contender, *case) {
            numbers if numbers.is_empty() => "n/a".to_owned(),
            numbers => format!("{:.1}", Spread::of(numbers)),
        };
        [contender.name.clone()].into_iter().chain(cases.iter().map(cell)).collect()
    };
    let head = [""].into_iter().chain(cases.iter().map(|case| case.title())).collect::<Vec<_>>();
    table::print(title, &head, &all.iter().map(line).collect::<Vec<_>>());
}
