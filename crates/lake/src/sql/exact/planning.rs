//! What changes the type of a result, and so has to happen before a plan has its columns.

use std::ops::ControlFlow;

use datafusion::{
    arrow::datatypes::{DataType, TimeUnit},
    common::{DFSchema, Result, plan_err},
    logical_expr::{
        ColumnarValue, Expr, ExprSchemable as _, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility, cast,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr},
    },
    sql::sqlparser::ast::{self, BinaryOperator},
};

const IN_MICROS: &str = "in_microseconds";

/// `/` keeps the fraction. Otherwise its result would depend on whether a sample has seen one in the column. A date
/// with an interval becomes a timestamp, because it would lose the hours.
#[derive(Debug)]
pub(super) struct Operators;

impl ExprPlanner for Operators {
    fn plan_binary_op(&self, mut expr: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        let is_whole = |operand: &Expr| {
            let is_whole = |of: DataType| of.is_integer() || matches!(of, DataType::Null | DataType::Decimal128(_, 0));
            operand.get_type(schema).is_ok_and(is_whole)
        };
        let are_whole = |expr: &RawBinaryExpr| is_whole(&expr.left) && is_whole(&expr.right);
        match expr.op {
            BinaryOperator::Divide if are_whole(&expr) => expr.left = cast(expr.left, DataType::Float64),
            BinaryOperator::Plus | BinaryOperator::Minus => {
                let time = DataType::Timestamp(TimeUnit::Microsecond, None);
                match (expr.left.get_type(schema), expr.right.get_type(schema)) {
                    (Ok(DataType::Date32), Ok(DataType::Interval(_))) => expr.left = cast(expr.left, time),
                    (Ok(DataType::Interval(_)), Ok(DataType::Date32)) => expr.right = cast(expr.right, time),
                    // These are ranks, whose difference may be negative.
                    (Ok(DataType::UInt64), Ok(DataType::UInt64)) => {
                        (expr.left, expr.right) = (cast(expr.left, DataType::Int64), cast(expr.right, DataType::Int64));
                    }
                    _ => {}
                }
            }
            BinaryOperator::DuckIntegerDivide => return plan_err!("// is not supported; use floor(a / b)"),
            _ => {}
        }
        Ok(PlannerResult::Original(expr))
    }
}

/// Where two timestamps meet, the engine cuts both to the coarser unit. So none gets a coarser one than the columns.
pub(in crate::sql) fn refine_times(statement: &mut ast::Statement) {
    _ = ast::visit_expressions_mut(statement, |expr| {
        if may_be_coarse(expr) {
            crate::sql::spelling::wrap(expr, IN_MICROS, []);
        }
        ControlFlow::<()>::Continue(())
    });
}

fn may_be_coarse(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::Function(function) => {
            let name = function.name.to_string().to_ascii_lowercase();
            ["from_unixtime", "to_timestamp_seconds", "to_timestamp_millis", "arrow_cast"].contains(&&*name)
        }
        ast::Expr::Cast { data_type, .. } | ast::Expr::TypedString(ast::TypedString { data_type, .. }) => {
            matches!(data_type, ast::DataType::Timestamp(Some(..6), _))
        }
        _ => false,
    }
}

/// Its argument, in microseconds if it is a coarser timestamp.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct InMicros(Signature);

impl InMicros {
    pub(super) fn new() -> Self {
        Self(Signature::any(1, Volatility::Immutable))
    }
}

impl ScalarUDFImpl for InMicros {
    fn name(&self) -> &str {
        IN_MICROS
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(match types[0].clone() {
            DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, zone) => {
                DataType::Timestamp(TimeUnit::Microsecond, zone)
            }
            other => other,
        })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        args.args[0].cast_to(args.return_type(), None)
    }
}
