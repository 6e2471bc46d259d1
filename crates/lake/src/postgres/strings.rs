//! The ways in which drivers use strings, and which the engine lacks: `ESCAPE`, `COLLATE`, and quoted constants for
//! booleans and bytes.

use std::{ops::ControlFlow, sync::Arc};

use datafusion::{
    arrow::datatypes::DataType,
    common::{DFSchema, Result, ScalarValue, exec_err},
    execution::{FunctionRegistry as _, SessionState},
    logical_expr::{
        self, ExprSchemable as _, ScalarUDF, lit,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr},
    },
    sql::sqlparser::ast::{self, BinaryOperator, Expr, Value},
};

use super::{
    function::{as_text, define},
    nodes,
};
use crate::rows::decode::parse_hex;
use crate::sql::walk;

const LIKE_ESCAPE: &str = "like_escape";

/// The engine compares bytes, as these do.
const BYTEWISE_COLLATIONS: [&str; 4] = ["default", "C", "POSIX", "ucs_basic"];

pub(super) fn register(state: &mut SessionState) -> Result<()> {
    state.register_udf(like_escape())?;
    state.register_expr_planner(Arc::new(QuotedConstants))
}

pub(super) fn rewrite(statement: &mut ast::Statement) {
    _ = walk::expressions_mut(statement, |expr| {
        match expr {
            Expr::Like { pattern, escape_char, .. } | Expr::ILike { pattern, escape_char, .. } => {
                if let Some(escape) = escape_char.take() {
                    **pattern = nodes::call(LIKE_ESCAPE, [nodes::take(pattern), Expr::Value(escape)]);
                }
            }
            Expr::Collate { expr: inner, collation }
                if BYTEWISE_COLLATIONS.contains(&nodes::last_name(collation).as_str()) =>
            {
                *expr = nodes::take(inner);
            }
            // The engine would take the bytes of the text itself.
            Expr::Cast { expr: inner, data_type: ast::DataType::Bytea, .. } => {
                if let Expr::Value(constant) = &mut **inner
                    && let Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) = &constant.value
                    && parse_hex(text).is_some()
                {
                    constant.value = Value::HexStringLiteral(text[2..].to_owned());
                }
            }
            _ => {}
        }
        ControlFlow::<()>::Continue(())
    });
}

/// Gives a quoted constant the type of what it is compared with, as in `paid = 'true'`. The engine does that only for
/// numbers and times.
#[derive(Debug)]
struct QuotedConstants;

impl ExprPlanner for QuotedConstants {
    fn plan_binary_op(&self, mut expr: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        if matches!(expr.op, Eq | NotEq | Lt | LtEq | Gt | GtEq) {
            convert_constant(&mut expr.left, &expr.right, schema)?;
            convert_constant(&mut expr.right, &expr.left, schema)?;
        }
        Ok(PlannerResult::Original(expr))
    }
}

fn convert_constant(constant: &mut logical_expr::Expr, other: &logical_expr::Expr, schema: &DFSchema) -> Result<()> {
    let Some(text) = constant.as_literal().and_then(as_text) else { return Ok(()) };
    match other.get_type(schema) {
        Ok(DataType::Boolean) => *constant = lit(ScalarValue::from(text).cast_to(&DataType::Boolean)?),
        Ok(DataType::Binary) if let Some(bytes) = parse_hex(text) => *constant = lit(bytes),
        _ => {}
    }
    Ok(())
}

/// `like_escape(pattern, escape)` converts a pattern to one whose escape character is the backslash.
fn like_escape() -> Arc<ScalarUDF> {
    define(LIKE_ESCAPE, 2..=2, DataType::Utf8, |arguments| match (as_text(&arguments[0]), as_text(&arguments[1])) {
        (Some(pattern), Some(escape)) => Ok(with_backslashes(pattern, escape)?.into()),
        _ => exec_err!("a LIKE pattern and its escape character must be text"),
    })
}

fn with_backslashes(pattern: &str, escape: &str) -> Result<String> {
    if escape.chars().count() > 1 {
        return exec_err!("ESCAPE takes at most one character");
    }
    let (mut characters, mut converted) = (pattern.chars(), String::new());
    while let Some(mut character) = characters.next() {
        let is_escaped = escape.starts_with(character);
        if is_escaped {
            let Some(next) = characters.next() else {
                return exec_err!("a LIKE pattern cannot end with its escape character");
            };
            character = next;
        }
        if character == '\\' || is_escaped && "%_".contains(character) {
            converted.push('\\');
        }
        converted.push(character);
    }
    Ok(converted)
}

#[cfg(test)]
mod tests {
    use super::with_backslashes;

    #[test]
    fn any_escape_character_becomes_a_backslash() {
        assert_eq!(with_backslashes(r"%/%_/_//\/a", "/").unwrap(), r"%\%_\_/\\a");
        assert_eq!(with_backslashes(r"\%\\", r"\").unwrap(), r"\%\\");
        assert_eq!(with_backslashes("%%_", "%").unwrap(), r"\%_");
        assert_eq!(with_backslashes(r"\%", "").unwrap(), r"\\%");
        assert!(with_backslashes("a/", "/").is_err());
        assert!(with_backslashes("a", "//").is_err());
    }
}
