//! `DISTINCT ON` as a window. The engine's aggregate takes minutes for a struct, and cannot use files.

use datafusion::{
    common::{Column, Result},
    functions_window::expr_fn::row_number,
    logical_expr::{
        Distinct, DistinctOn, ExprFunctionExt as _, LogicalPlan, LogicalPlanBuilder, WindowFrame, col, lit,
    },
};

use crate::sql::Workaround;

const RANK: &str = "rank:on";

pub(super) fn rewrite(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !Workaround::DistinctOnAggregate.is_enabled() {
        return Ok(plan);
    }
    let LogicalPlan::Distinct(Distinct::On(DistinctOn { on_expr, select_expr, sort_expr, input, schema })) = plan
    else {
        return Ok(plan);
    };
    let mut of_groups = sort_expr.unwrap_or_default();
    let of_rows = of_groups.split_off(on_expr.len().min(of_groups.len()));
    let rank =
        row_number().partition_by(on_expr).order_by(of_rows).window_frame(WindowFrame::new(Some(true))).build()?;
    let ranked = LogicalPlanBuilder::from(input).window([rank.alias(RANK)])?;
    let firsts = ranked.filter(col(Column::new_unqualified(RANK)).eq(lit(1_u64)))?;
    // A subquery in the list becomes a join, so the sort comes after it.
    let named = select_expr.into_iter().zip(schema.iter());
    let mut list = named
        .map(|(expr, (table, field))| expr.unalias().alias_qualified(table.cloned(), field.name()))
        .collect::<Vec<_>>();
    for (at, key) in of_groups.iter_mut().enumerate() {
        let name = format!("{RANK}:{at}");
        list.push(std::mem::replace(&mut key.expr, col(Column::new_unqualified(&name))).alias(name));
    }
    let listed = firsts.project(list)?;
    if of_groups.is_empty() {
        return listed.build();
    }
    listed.sort(of_groups)?.project(schema.columns().into_iter().map(col))?.build()
}
