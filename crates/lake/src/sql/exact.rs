//! Keeps DataFusion from giving wrong answers without an error.
//!
//! - `sums`: a sum of integers is a decimal that is wide enough, as in Postgres.
//! - `expressions`: arithmetic that overflows fails, a cast counts also in a comparison, and there is only one zero.
//! - `nulls`: a test that is null stays null. `intervals`: they compare by their length.
//! - `sliding`: a row that has left a frame leaves no trace. `keys`: those of a subquery do not stay unique.
//! - `constants`: a column that was constant is sorted again once it may not be.
//! - `rules`: the optimiser leaves some plans alone. `lists`: they keep their order. `zones`: `AT TIME ZONE`.
//! - `digits`: a float equals the decimal that it prints as. `distinct`: `DISTINCT ON` as a window.
//! - `correlation`: a subquery may depend on an outer value through a field. `pairs`: counting distinct structs.
//! - `shared`: all uses of a query of `WITH` see the same rows. `texts`: a time as text.
//! - `planning`: a division keeps its fraction, and a timestamp its microseconds.
//! - `refusals`: what it would answer wrongly, and has another way in SQL.

mod constants;
mod correlation;
mod digits;
mod distinct;
mod durations;
mod expressions;
mod frames;
mod ignored;
mod intervals;
mod json;
mod keys;
mod lists;
mod nulls;
mod pairs;
mod patterns;
mod planning;
mod recursion;
mod refusals;
mod rules;
mod shared;
mod sliding;
mod sums;
mod texts;
mod zones;

use std::sync::Arc;

use datafusion::{
    common::Result,
    execution::{FunctionRegistry as _, SessionState},
    physical_optimizer::{PhysicalOptimizerRule, optimizer::PhysicalOptimizer},
};
use datafusion_functions_json::udfs;

pub(super) use self::{
    expressions::within_precision,
    planning::{Finer, refine_types},
    refusals::{check_plan, check_statement},
    rules::optimizer_rules,
    shared::Shared,
    zones::AtZone,
};

/// The engine's rules for the plan that runs.
pub(super) fn physical_rules() -> Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>> {
    [Arc::new(constants::Rule) as _].into_iter().chain(PhysicalOptimizer::new().rules).collect()
}

pub(super) fn register(state: &mut SessionState) -> Result<()> {
    state.register_expr_planner(Arc::new(planning::Operators))?;
    for function in [udfs::json_length_udf(), udfs::json_object_keys_udf()] {
        state.register_udf(function)?;
    }
    for name in ["sum", "avg"] {
        state.register_udaf(Arc::new(sums::Wide::new(state.udaf(name)?).into()))?;
    }
    // Its own code for groups loses the digits of large values.
    state.register_udaf(Arc::new(sliding::Sliding(state.udaf("corr")?).into()))?;
    for name in ["array_agg", "string_agg"] {
        state.register_udaf(Arc::new(lists::Forward(state.udaf(name)?).into()))?;
    }
    state.register_udf(Arc::new(AtZone::new().into()))?;
    state.register_function_rewrite(Arc::new(planning::Operands))?;
    state.add_analyzer_rule(Arc::new(expressions::Rule));
    for function in [planning::Finer::TIME, planning::Finer::SERIES, planning::Finer::NUMBER, planning::Finer::SIGNED] {
        state.register_udf(Arc::new(planning::Finer::new(function).into()))?;
    }
    state.register_relation_planner(Arc::new(keys::Subqueries))?;
    for name in [super::spelling::Named::CAST, super::spelling::Named::SUBQUERY] {
        state.register_udf(Arc::new(super::spelling::Named::new(name).into()))?;
    }
    Ok(())
}
