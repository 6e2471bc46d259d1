//! Numeric literals. DataFusion's `parse_float_as_decimal` makes all of them decimals, so this marks the exceptions:
//! those with too many digits for a decimal, and in Milena's dialect those with an exponent, as in standard SQL.

use std::ops::ControlFlow;

use datafusion::{
    common::ScalarValue,
    sql::sqlparser::ast::{
        self, BinaryOperator, DataType, Expr, UnaryOperator, Value, VisitorMut, WindowFrameBound, WindowType,
    },
};
use options::Dialect;

use super::{DOUBLE_LITERAL, mark};
use crate::sql::walk::WalkMut as _;

/// The most digits of a decimal literal, before and after its point.
const DIGITS_MAX: usize = 76;
const SCALE_MAX: usize = 38;

pub(super) fn classify_literals(statement: &mut ast::Statement, dialect: Dialect) {
    _ = statement.walk_mut(&mut Classifier { dialect });
}

struct Classifier {
    dialect: Dialect,
}

impl VisitorMut for Classifier {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Cast { expr: operand, data_type, .. } = expr
            && matches!(data_type, DataType::Decimal(_) | DataType::Numeric(_) | DataType::Dec(_))
        {
            classify(operand, true);
        }
        classify(expr, self.dialect == Dialect::Postgres);
        ControlFlow::Continue(())
    }

    /// Some syntax accepts only a plain literal.
    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Interval(interval) => unmark(&mut interval.value),
            Expr::Function(ast::Function { over: Some(WindowType::WindowSpec(window)), .. }) => {
                let frame = window.window_frame.iter_mut();
                for bound in frame.flat_map(|frame| frame.end_bound.iter_mut().chain([&mut frame.start_bound])) {
                    if let WindowFrameBound::Preceding(Some(offset)) | WindowFrameBound::Following(Some(offset)) = bound
                    {
                        unmark(offset);
                    }
                }
            }
            Expr::Tuple(values) if values.first().is_some_and(|first| marked(first).is_some()) => {
                *expr = Expr::Struct { values: std::mem::take(values), fields: Vec::new() };
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

fn classify(expr: &mut Expr, exponent_is_exact: bool) {
    let (sign, literal) = match expr {
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => ("-", &mut **expr),
        _ => ("", &mut *expr),
    };
    let Expr::Value(ast::ValueWithSpan { value: Value::Number(text, _), .. }) = literal else { return };
    let has_exponent = text.contains(['e', 'E']);
    match plain_digits(text) {
        Some(_) if !has_exponent => {}
        Some(digits) if exponent_is_exact => *text = digits,
        _ => *expr = mark(Expr::value(Value::SingleQuotedString(format!("{sign}{text}"))), DOUBLE_LITERAL),
    }
}

/// The text of a literal that is marked as a double.
fn marked(expr: &Expr) -> Option<String> {
    let Expr::BinaryOp { left, op: BinaryOperator::Custom(name), .. } = expr else { return None };
    let Expr::Value(text) = &**left else { return None };
    text.clone().into_string().filter(|_| name == DOUBLE_LITERAL)
}

fn unmark(expr: &mut Expr) {
    if let Some(text) = marked(expr) {
        *expr = Expr::value(Value::Number(text, false));
    }
}

/// The number with a point and without an exponent, or `None` if it does not fit a decimal.
fn plain_digits(text: &str) -> Option<String> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let scale = isize::try_from(fraction.len()).ok()? - isize::from(exponent.parse::<i8>().ok()?);
    let zeros = "0".repeat(scale.min(0).unsigned_abs());
    let scale = scale.max(0).unsigned_abs();
    let digits = format!("{whole}{fraction}{zeros}");
    let digits = digits.trim_start_matches('0');
    if scale > SCALE_MAX || digits.len() > DIGITS_MAX {
        return None;
    }
    let digits = format!("{digits:0>width$}", width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    Some(format!("{whole}.{fraction}"))
}

/// Restores the released name of a column that DataFusion has named: `Decimal128(Some(15),2,1)` was `Float64(1.5)`.
pub(in crate::sql) fn with_double_literals(name: &str) -> String {
    let mut parts = name.split("Decimal");
    let mut restored = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match parse_decimal_name(part) {
            Some((value, rest)) => restored.push_str(&format!("{:?}{rest}", ScalarValue::from(value))),
            None => restored.extend(["Decimal", part]),
        }
    }
    restored
}

/// Parses the `128(Some(15),2,1)` at the start of a text, and returns what follows it.
fn parse_decimal_name(text: &str) -> Option<(f64, &str)> {
    let text = text.strip_prefix("128(Some(").or_else(|| text.strip_prefix("256(Some("))?;
    let (digits, text) = text.split_once("),")?;
    let (precision_and_scale, rest) = text.split_once(')')?;
    let (_, scale) = precision_and_scale.split_once(',')?;
    Some((format!("{digits}e-{scale}").parse().ok()?, rest))
}
