//! Keeps DataFusion from giving wrong answers without an error.
//!
//! - `sums`: a sum of integers is a decimal that is wide enough, as in Postgres.
//! - `expressions`: arithmetic that overflows fails, a cast counts also in a comparison, and there is only one zero.
//! - `nulls`: a test that is null stays null. `intervals`: they compare by their length.
//! - `sliding`: a row that has left a frame leaves no trace. `keys`: those of a subquery are not unique for good.
//! - `planning`: a division keeps its fraction, and a timestamp its microseconds.
//! - `refusals`: what it would answer wrongly, and has another way in SQL.

mod expressions;
mod intervals;
mod keys;
mod nulls;
mod planning;
mod refusals;
mod sliding;
mod sums;

use std::sync::Arc;

use datafusion::{
    common::Result,
    execution::{FunctionRegistry as _, SessionState},
};

pub(super) use self::{
    planning::refine_types,
    refusals::{check_plan, check_statement},
    sums::optimizer_rules,
};

pub(super) fn register(state: &mut SessionState) -> Result<()> {
    for name in ["sum", "avg"] {
        state.register_udaf(Arc::new(sums::Wide::new(state.udaf(name)?).into()))?;
    }
    state.add_analyzer_rule(Arc::new(expressions::Rule));
    for function in [planning::Finer::TIME, planning::Finer::NUMBER] {
        state.register_udf(Arc::new(planning::Finer::new(function).into()))?;
    }
    // Some promise a time without a zone, and give one in that of the session.
    let in_zone =
        state.scalar_functions().values().filter_map(|it| it.inner().with_updated_config(state.config_options()));
    for function in in_zone.collect::<Vec<_>>() {
        state.register_udf(Arc::new(function))?;
    }
    state.register_relation_planner(Arc::new(keys::Subqueries))?;
    state.register_udf(Arc::new(super::spelling::CastAs::new().into()))?;
    state.register_expr_planner(Arc::new(planning::Operators))
}
