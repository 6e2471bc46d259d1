//! JSON text: `->`, `->>` and two functions. The library's others give null for what they do not understand, or a
//! union, of which a cast keeps only one kind of values.

use datafusion::{
    arrow::datatypes::DataType,
    common::{DFSchema, Result, plan_err},
    logical_expr::{Expr, ExprSchemable as _, cast, planner::RawBinaryExpr},
    sql::sqlparser::ast::{self, BinaryOperator},
};
use datafusion_functions_json::udfs::{json_as_text_udf, json_get_json_udf};

use super::refusals::Refusal;

pub(super) fn member(RawBinaryExpr { op, left, right }: RawBinaryExpr, schema: &DFSchema) -> Result<Expr> {
    match left.get_type(schema) {
        Ok(DataType::Struct(_)) => {
            return plan_err!("-> and ->> require JSON text, not a struct; use column.field");
        }
        Ok(of) if of.is_nested() => return plan_err!("-> and ->> require JSON text; use map['key'] or list[1]"),
        _ => {}
    }
    let key = right.as_literal().and_then(|key| key.try_as_str()?).unwrap_or_default();
    if key.starts_with("$.") || key.starts_with("$[") {
        return plan_err!("-> and ->> require a key, not a path; use column -> 'a' ->> 'b'");
    }
    // A negative index would find nothing, so it has to fail.
    let right =
        if right.get_type(schema).is_ok_and(|of| of.is_numeric()) { cast(right, DataType::UInt64) } else { right };
    let function = if op == BinaryOperator::Arrow { json_get_json_udf() } else { json_as_text_udf() };
    Ok(function.call(vec![left, right]))
}

fn is_json(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::Nested(inner) => is_json(inner),
        expr => matches!(expr, ast::Expr::BinaryOp { op: BinaryOperator::Arrow, .. }),
    }
}

/// A string of JSON has its quotes, so it would equal no text. A path as an argument would find nothing.
pub(super) fn of_expr(expr: &ast::Expr) -> Option<Refusal> {
    use {
        BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq},
        ast::Expr::{Between, BinaryOp, Function, ILike, InList, InSubquery, Like},
    };
    match expr {
        BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right } => is_json(left) || is_json(right),
        InList { expr, .. } | InSubquery { expr, .. } | Between { expr, .. } => is_json(expr),
        Like { expr, .. } | ILike { expr, .. } => is_json(expr),
        Function(ast::Function { name, args: ast::FunctionArguments::List(list), .. })
            if list.args.len() > 1 && name.to_string().to_ascii_lowercase().starts_with("json_") =>
        {
            return Some(("this JSON function", "-> and ->>, and json_length or json_object_keys of their result"));
        }
        _ => false,
    }
    .then_some(("comparing the result of ->", "->> for the last step"))
}
