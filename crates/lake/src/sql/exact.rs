//! Keeps DataFusion from giving wrong answers without an error.
//!
//! - `sums`: a sum of integers is a decimal that is wide enough, as in Postgres.
//! - `expressions`: arithmetic that overflows fails, a cast counts also in a comparison, and there is only one zero.
//! - `refusals`: what it would answer wrongly, and has another way in SQL.

mod expressions;
mod refusals;
mod sums;

use std::sync::Arc;

use datafusion::{
    common::Result,
    execution::{FunctionRegistry as _, SessionState},
};

pub(super) use self::refusals::{check_plan, check_statement};

pub(super) fn register(state: &mut SessionState) -> Result<()> {
    for name in ["sum", "avg"] {
        state.register_udaf(Arc::new(sums::Wide::new(state.udaf(name)?).into()))?;
    }
    state.add_analyzer_rule(Arc::new(expressions::Rule));
    state.register_function_rewrite(Arc::new(expressions::FinerTimes))
}
