//! Runs a node in the real world: with sockets, threads, signals, the system's clock and its random numbers.
//!
//! ```text
//! net::listener ─▶ net::connection ─▶ broker::dispatch ─▶ …
//!                        ▲                    │
//!                        └───── responses ────┘
//! ```
//!
//! The simulator is the other driver of the same [`Node`](broker::node::Node).

mod metrics;
pub mod net;
mod platform;
pub mod runtime;
