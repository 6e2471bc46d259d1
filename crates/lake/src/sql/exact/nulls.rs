//! The optimiser merges lists of `IN` as sets, and takes `~ '.*'` for `IS NOT NULL`. Both forget that a test may be
//! null. It also forgets what null means to a join.

use datafusion::{
    common::{
        DFSchema, Result, ScalarValue,
        tree_node::{Transformed, TreeNode as _},
    },
    logical_expr::{BinaryExpr, Expr, ExprSchemable as _, Operator, lit, when},
};

use super::expressions::hidden;
use crate::sql::Workaround;

/// Hides the tests for which that matters. In a condition, null and false mean the same.
pub(super) fn keep(expr: Expr, is_condition: bool, schema: &DFSchema) -> Result<Expr> {
    use Operator::{And, Or, RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch};
    let may_be_null = |expr: &Expr| expr.nullable(schema).unwrap_or(true);
    let (is_inner_condition, hides_operands) = match &expr {
        Expr::BinaryExpr(BinaryExpr { op: And | Or, .. }) if is_condition => (true, false),
        Expr::BinaryExpr(BinaryExpr { op: And, .. }) | Expr::Not(_) => {
            (false, Workaround::NullableBooleanSimplification.is_enabled())
        }
        _ => (false, false),
    };
    let operand = |operand| {
        let operand = keep(operand, is_inner_condition, schema)?;
        Ok(Transformed::yes(if hides_operands && may_be_null(&operand) { hidden(operand) } else { operand }))
    };
    Ok(match expr.map_children(operand)?.data {
        Expr::InList(test)
            if (test.negated && may_be_null(&test.expr) || test.list.iter().any(may_be_null))
                && Workaround::InListMerging.is_enabled() =>
        {
            hidden(Expr::InList(test))
        }
        Expr::BinaryExpr(mut test) if matches!(test.op, RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch) => {
            let respell = |part: Expr| match part.as_literal().and_then(|value| value.try_as_str()) {
                Some(Some(".*")) if Workaround::RegexMatchAll.is_enabled() => Ok(Transformed::yes(lit("(?:.*)"))),
                _ => Ok(Transformed::no(part)),
            };
            *test.right = test.right.transform_up(respell)?.data;
            Expr::BinaryExpr(test)
        }
        other => other,
    })
}

/// For the parts of a condition that become the keys of a join.
pub(super) fn of_keys(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    Ok(Transformed::yes(match expr {
        // Joins that are put into another order would all take null for equal to null, or none would.
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::IsNotDistinctFrom, right })
            if Workaround::NullSafeJoinKeys.is_enabled() =>
        {
            match left.get_type(schema).and_then(|of| ScalarValue::new_default(&of)) {
                Ok(default) if !default.is_null() && !default.data_type().is_nested() => {
                    let filled =
                        |side: &Expr| when(side.clone().is_null(), lit(default.clone())).otherwise(side.clone());
                    filled(&left)?.eq(filled(&right)?).and(left.is_null().eq(right.is_null()))
                }
                _ => hidden(Expr::BinaryExpr(BinaryExpr::new(left, Operator::IsNotDistinctFrom, right))),
            }
        }
        // Other conditions on the column would be copied into the subquery, and remove its null.
        Expr::InSubquery(mut test) if test.negated && Workaround::NotInFilterPushdown.is_enabled() => {
            *test.expr = hidden(*test.expr);
            Expr::InSubquery(test)
        }
        other => return Ok(Transformed::no(other)),
    }))
}
