//! The parser lets `IS DISTINCT FROM` take all that follows it, also `AND` and `OR`. This puts them back.

use datafusion::sql::sqlparser::ast::{
    BinaryOperator::{And, Or},
    Expr, UnaryOperator, Value,
};

fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::value(Value::Null))
}

/// Its operands have to be in order already. Brackets are nodes of their own, so they stay as they are.
pub(super) fn regroup(expr: &mut Expr) {
    let binds_tighter = |operand: &Expr, is_and: bool| match operand {
        Expr::BinaryOp { op: Or, .. } => true,
        Expr::BinaryOp { op: And, .. } => !is_and,
        _ => false,
    };
    let is_and = matches!(expr, Expr::BinaryOp { .. });
    let (Expr::IsDistinctFrom(_, last)
    | Expr::IsNotDistinctFrom(_, last)
    | Expr::UnaryOp { op: UnaryOperator::Not, expr: last }
    | Expr::BinaryOp { op: And, right: last, .. }) = expr
    else {
        return;
    };
    if !binds_tighter(last, is_and) {
        return;
    }
    // `a IS DISTINCT FROM (b OR c)` becomes `(a IS DISTINCT FROM b) OR c`.
    let mut chain = take(last);
    if let Expr::BinaryOp { left, .. } = &mut chain {
        **last = take(left);
        **left = take(expr);
        regroup(left);
    }
    *expr = chain;
}
