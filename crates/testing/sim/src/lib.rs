//! The simulator runs whole clusters on one thread, with simulated disks, clocks, networks and clients.
//!
//! ```text
//!  seed ──▶ Plan ──▶ ┌────────────── World ──────────────┐
//!           clients ─┤ frames: late, in order, or lost   ├──▶ broker::dispatch ──▶ Node ──▶ FaultDisk
//!              ▲     │ each step of a worker, late       │                          │
//!              └─────┤ the faults of the plan            │◀── responses ────────────┘
//!                    └───────────────┬───────────────────┘
//!                                    ▼
//!                        History and checks: what was promised, and whether it was kept
//! ```
//!
//! The node is the production code, down to the bytes of its frames. Only its driver differs: [`World`](world::World)
//! owns the time, carries frames, calls the workers of [`broker::work::LIST`], and injects faults between two events or
//! in the middle of a write.
//!
//! A run is a function of its [`Plan`]. A seed [generates](Plan::generate) one from a few [features](Feature), and a
//! failing plan [shrinks](Plan::shrink) to a regression test. The same [checks](Check) apply to all plans: after every
//! event, after every restart, and once the faults have ended.

use std::panic::{AssertUnwindSafe, catch_unwind};

mod checks;
mod client;
mod clients;
mod damage;
mod disks;
mod faults;
mod history;
mod host;
mod mirrors;
mod outcome;
mod peers;
mod plan;
mod random;
mod restores;
mod segments;
mod settings;
mod store;
mod trace;
mod wires;
mod world;

pub use damage::{Harmed, damage};
pub use outcome::{Check, Summary, Violation};
pub use plan::{ConstraintError, Constraints, Feature, NODES_MAX, Plan, PlanError};

/// Runs a plan.
///
/// # Errors
/// The first check that fails.
pub fn run(plan: &Plan) -> Result<Summary, Violation> {
    execute(plan, false)
}

/// Runs a plan, and prints every event.
///
/// # Errors
/// The first check that fails.
pub fn replay(plan: &Plan) -> Result<Summary, Violation> {
    execute(plan, true)
}

fn execute(plan: &Plan, is_verbose: bool) -> Result<Summary, Violation> {
    let execute = || match &plan.mirror {
        Some(mirror) => mirrors::run(plan, mirror, is_verbose),
        None => world::World::new(plan, &plan.cluster, "", is_verbose)?.run(),
    };
    catch_unwind(AssertUnwindSafe(execute)).unwrap_or_else(|panic| Err(Violation::of_panic(&*panic)))
}
