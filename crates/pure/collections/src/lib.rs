//! Collections with a deterministic order, and a count of the work done in them. `protocol` re-exports all modules.

pub mod persistent;
pub mod sorted;
pub mod visits;
