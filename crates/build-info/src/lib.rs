//! The version and commit of this build.
//!
//! Only the programs depend on this crate, because every new commit recompiles its dependents.

/// The abbreviated commit hash, or `unknown`. Uncommitted changes do not affect it.
pub const COMMIT: &str = env!("MILENA_COMMIT");

/// What `--version` prints after the program name, such as `0.2.0 (bc7f38a2)`.
pub const VERSION_WITH_COMMIT: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("MILENA_COMMIT"), ")");
