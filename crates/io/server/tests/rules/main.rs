//! What clients rely on that only a whole server can show, with its sockets and threads.
//!
//! The rules that need no socket are in the tests of the crate `broker`. Both make nodes and requests in the same way.

#[allow(dead_code, reason = "the tests of `broker` use the rest")]
#[path = "../../../../node/broker/tests/rules/batches.rs"]
mod batches;
mod freezer;
#[path = "../../../../node/broker/tests/rules/held_decision.rs"]
mod held_decision;
mod nodes;
#[allow(dead_code, reason = "the tests of `broker` use the rest")]
#[path = "../../../../node/broker/tests/rules/requests.rs"]
mod requests;
mod server;

mod failover;
mod following;
mod framing;
mod joining;
mod limits;
mod listeners;
mod logins;
mod metrics;
mod open_files;
mod peers;
mod processes;
mod quotas;
mod reloading;
mod request_memory;
mod sources;
mod stalls;

/// Whether the server runs its portable implementation, which has no procfs.
fn is_portable() -> bool {
    cfg!(not(target_os = "linux")) || std::env::var_os("MILENA_TEST_PORTABLE").is_some()
}
