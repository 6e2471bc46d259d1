//! The simulator: whole nodes on one thread, under disks, clocks, wires and clients that one seed decides.
//!
//! ```text
//!            ┌────────────── World ──────────────┐
//!  clients ──┤ frames, late, in order, or lost   ├──▶ broker::dispatch ──▶ Node ──▶ FaultDisk
//!     ▲      │ each step of a worker, late       │                          │
//!     └──────┤ deaths: kill, power cut, stop     │◀── answers ──────────────┘
//!            └───────────────┬───────────────────┘
//!                            ▼
//!                  History: what was promised, and whether it was kept
//! ```
//!
//! The node is the one that serves the real world, down to the bytes of its frames. What differs is who drives it: here
//! it is [`World`](world::World), which owns time, carries frames between clients and node, calls the workers of
//! [`broker::work::LIST`], and lets the node die, between two events or in the middle of a write. After every event the
//! node's invariants are looked at; after every restart its logs are compared with what the clients know; at the end
//! everything must have been answered.
//!
//! Several hosts are a cluster. Their nodes talk over wires that are slow, break, and can be cut in one direction; a
//! host can die alone or with all others, pause, have a slow disk or a clock that drifts. After each event the
//! committed metadata must be the same on all nodes, and in-sync replicas must have all committed records. Each new
//! leader must have what clients were promised. Once the faults have ended, the nodes must agree, and every partition
//! must be led and in sync.
//!
//! Beside each coordinator of groups and transactions there is a second one that only replays the log, and both must
//! always agree. With [`Options::pipelines`] all clients use transactions and consumer groups: what some write others
//! copy, each record once.
//!
//! With [`Options::tiers`], old segments move to a remote store. It refuses calls, fails after it has done them, is
//! full, not mounted, or loses its power. After each event, it must have what the disks of the nodes no longer have,
//! even if its power fails then.
//!
//! With [`Options::restores`], disks are lost with the records that were not copied yet, while transactions run. No
//! consumer with `read_committed` may get a record whose commit is unknown, or be stuck before one.
//!
//! With [`Options::moves`], a command balances the cluster and empties brokers, with the plans of `milena cluster`. No
//! partition may lose a replica by that, and once the faults have ended, nothing may be left to move.
//!
//! With [`Options::corruption`], files of any replica are corrupted or deleted, on stopped and running nodes. Clients
//! must get exactly what was committed, no node may destroy the last intact copy of a record, and once the faults have
//! ended, all replicas must be repaired.
//!
//! With [`Options::mirrors`], two clusters mirror a topic from each other, while an operator pauses, stops, fails over
//! and switches back. With [`Options::racks`], whole racks are cut off and destroyed, and no acknowledged record may be
//! lost.
//!
//! A run is a function of its seed and its [`Options`]. A seed that fails prints the command that replays it, with
//! `--verbose` event by event.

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
mod restores;
mod segments;
mod settings;
mod store;
mod trace;
mod wires;
mod world;

pub use damage::{Harmed, damage};
pub use outcome::{Failure, Summary};
pub use settings::{Corruption, Options};
pub use world::run;
