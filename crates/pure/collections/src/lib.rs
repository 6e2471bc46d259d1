//! Collections with a deterministic order, and a count of the work done in them. `protocol` re-exports both modules.

pub mod sorted;
pub mod visits;
