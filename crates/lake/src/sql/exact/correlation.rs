//! The engine joins a correlated subquery with an aggregate only on a column. So a field or another expression that
//! has to equal an outer value becomes one.

use datafusion::{
    common::{Column, Result},
    logical_expr::{
        BinaryExpr, Expr, LogicalPlan, LogicalPlanBuilder, Operator, col,
        utils::{conjunction, split_conjunction_owned},
    },
};

use crate::sql::Workaround;

pub(super) fn rewrite(plan: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Filter(filter) = &plan else { return Ok(plan) };
    let mut keys = Vec::new();
    let mut on_column = |mut test: Expr| {
        if let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = &mut test {
            let (own, outer) = if left.contains_outer() { (right, left) } else { (left, right) };
            let plain = if let Expr::Cast(cast) = &**own { &cast.expr } else { &*own };
            let is_computed = plain.try_as_col().is_none() && own.any_column_refs() && !own.contains_outer();
            if is_computed && outer.contains_outer() && !outer.any_column_refs() {
                let name = format!("key:{}:{}", keys.len(), own.schema_name());
                keys.push(std::mem::replace(&mut **own, col(Column::new_unqualified(&name))).alias(name));
            }
        }
        test
    };
    if !filter.predicate.contains_outer() || !Workaround::CorrelatedExpressionKey.is_enabled() {
        return Ok(plan);
    }
    let tests = conjunction(split_conjunction_owned(filter.predicate.clone()).into_iter().map(&mut on_column));
    let Some(tests) = tests.filter(|_| !keys.is_empty()) else { return Ok(plan) };
    let columns = || filter.input.schema().columns().into_iter().map(col);
    LogicalPlanBuilder::from(filter.input.clone())
        .project(columns().chain(keys))?
        .filter(tests)?
        .project(columns())?
        .build()
}
