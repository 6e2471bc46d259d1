//! What changes the type of a result, and so has to happen before a plan has its columns.

use std::ops::ControlFlow;

use datafusion::{
    arrow::datatypes::{DataType, TimeUnit},
    common::{
        DFSchema, Result, ScalarValue,
        config::ConfigOptions,
        plan_err,
        tree_node::{Transformed, TreeNode as _, TreeNodeRecursion},
    },
    logical_expr::{
        ColumnarValue, Expr, ExprSchemable as _, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
        Volatility, cast,
        expr::InList,
        expr_rewriter::FunctionRewrite,
        lit,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr},
        utils::disjunction,
    },
    sql::sqlparser::ast::{self, BinaryOperator},
};

use super::intervals;
use crate::{
    rows::columns::UTC,
    sql::{Workaround, spelling::wrap, walk},
};

/// These would give their result the type of their argument, and so lose digits.
const KEEPING_TYPES: [&str; 4] = ["median", "power", "pow", "log"];

/// These return an unsigned number, which the engine rejects as an index.
const LENGTHS: [&str; 3] = ["array_length", "cardinality", "json_length"];

/// `/` gives a double. Otherwise its result would depend on whether a sample has seen a fraction in the column. A date
/// with an interval becomes a timestamp, because it would lose the hours.
#[derive(Debug)]
pub(super) struct Operators;

impl ExprPlanner for Operators {
    fn plan_binary_op(&self, mut expr: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        let is_exact = |operand: &Expr| {
            operand.get_type(schema).is_ok_and(|of| of.is_integer() || of.is_decimal() || of.is_null())
        };
        let is_span =
            |operand: &Expr| matches!(operand.get_type(schema), Ok(DataType::Interval(_) | DataType::Duration(_)));
        let is_number = |operand: &Expr| operand.get_type(schema).is_ok_and(|of| of.is_numeric());
        let scales = Workaround::IntervalScaling.is_enabled();
        match expr.op {
            BinaryOperator::Multiply if scales && is_number(&expr.left) && is_span(&expr.right) => {
                return Ok(PlannerResult::Planned(intervals::scaled(expr.right, expr.left, false)));
            }
            BinaryOperator::Multiply | BinaryOperator::Divide
                if scales && is_span(&expr.left) && is_number(&expr.right) =>
            {
                let divides = expr.op == BinaryOperator::Divide;
                return Ok(PlannerResult::Planned(intervals::scaled(expr.left, expr.right, divides)));
            }
            BinaryOperator::Divide if is_exact(&expr.left) && is_exact(&expr.right) => {
                // A parameter gets its type from the other operand.
                let double = |it: Expr| if let Expr::Placeholder(_) = it { it } else { cast(it, DataType::Float64) };
                (expr.left, expr.right) = (double(expr.left), double(expr.right));
            }
            // A key of `DISTINCT ON` is planned without the columns that are not selected.
            BinaryOperator::Divide if expr.left.get_type(schema).and(expr.right.get_type(schema)).is_err() => {
                expr.left = ScalarUDF::from(Finer::new(Finer::NUMBER)).call(vec![expr.left]);
            }
            BinaryOperator::Plus | BinaryOperator::Minus => {
                let time = DataType::Timestamp(TimeUnit::Microsecond, None);
                let keeps_hours = Workaround::DatePlusInterval.is_enabled();
                let wraps = Workaround::TimePlusInterval.is_enabled();
                match (expr.left.get_type(schema), expr.right.get_type(schema)) {
                    (Ok(DataType::Date32), Ok(DataType::Interval(_))) if keeps_hours => {
                        expr.left = cast(expr.left, time)
                    }
                    (Ok(DataType::Interval(_)), Ok(DataType::Date32)) if keeps_hours => {
                        expr.right = cast(expr.right, time)
                    }
                    // The engine would give an interval, which does not wrap at midnight.
                    (Ok(DataType::Time32(_) | DataType::Time64(_)), _) if wraps && is_span(&expr.right) => {
                        let is_plus = expr.op == BinaryOperator::Plus;
                        return Ok(PlannerResult::Planned(shifted(expr.left, expr.right, is_plus)));
                    }
                    (_, Ok(DataType::Time32(_) | DataType::Time64(_)))
                        if wraps && is_span(&expr.left) && expr.op == BinaryOperator::Plus =>
                    {
                        return Ok(PlannerResult::Planned(shifted(expr.right, expr.left, true)));
                    }
                    // These are ranks, whose difference may be negative.
                    (Ok(DataType::UInt64), Ok(DataType::UInt64)) if Workaround::UnsignedRanks.is_enabled() => {
                        (expr.left, expr.right) = (cast(expr.left, DataType::Int64), cast(expr.right, DataType::Int64));
                    }
                    _ => {}
                }
            }
            BinaryOperator::Arrow | BinaryOperator::LongArrow => {
                return super::json::member(expr, schema).map(PlannerResult::Planned);
            }
            BinaryOperator::DuckIntegerDivide => return plan_err!("// is not supported; use floor(a / b)"),
            _ => {}
        }
        Ok(PlannerResult::Original(expr))
    }
}

/// A time of day, later or earlier by an interval.
fn shifted(time: Expr, by: Expr, is_later: bool) -> Expr {
    let of_day = DataType::Time64(TimeUnit::Nanosecond);
    let (instant, by) = (lit(ScalarValue::Date32(Some(0))) + cast(time, of_day.clone()), cast(by, intervals::INTERVAL));
    cast(if is_later { instant + by } else { instant - by }, of_day)
}

/// Where two timestamps meet, the engine cuts both to the coarser unit. So none gets a coarser one than the columns.
/// A function whose result may have a fraction gets a double.
pub(in crate::sql) fn refine_types(statement: &mut ast::Statement) {
    _ = walk::expressions_mut(statement, |expr| {
        if may_be_coarse(expr) && Workaround::CoarseTimestamps.is_enabled() {
            wrap(expr, Finer::TIME, []);
        }
        if matches!(expr, ast::Expr::Function(call) if LENGTHS.contains(&&*call.name.to_string().to_ascii_lowercase()))
            && Workaround::UnsignedLengths.is_enabled()
        {
            wrap(expr, Finer::SIGNED, []);
        }
        if let ast::Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr: operand } = expr
            && !matches!(**operand, ast::Expr::Value(_) | ast::Expr::Interval(_))
            && Workaround::UnsignedRanks.is_enabled()
        {
            wrap(operand, Finer::SIGNED, []);
        }
        if let ast::Expr::Function(ast::Function { name, args: ast::FunctionArguments::List(list), .. }) = expr
            && KEEPING_TYPES.contains(&&*name.to_string().to_ascii_lowercase())
        {
            for arg in &mut list.args {
                if let ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(arg)) = arg {
                    wrap(arg, Finer::NUMBER, []);
                }
            }
        }
        ControlFlow::<()>::Continue(())
    });
}

/// Whether Arrow's cast to a double may miss the nearest one, as 2364.9999999999995 for 2365. That of text does not.
pub(super) fn rounds_twice(of: &DataType) -> bool {
    matches!(*of, DataType::Decimal128(digits, scale) | DataType::Decimal256(digits, scale) if digits > 15 && scale > 0)
        && Workaround::DecimalToDouble.is_enabled()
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

/// Its argument in a finer type: a coarse timestamp in microseconds, the bound of a series in nanoseconds, an exact
/// number as a double, or a rank with a sign.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(in crate::sql) struct Finer(&'static str, Signature);

impl Finer {
    pub(super) const TIME: &str = "in_microseconds";
    pub(in crate::sql) const SERIES: &str = "in_nanoseconds";
    pub(super) const NUMBER: &str = "with_fraction";
    pub(super) const SIGNED: &str = "with_sign";

    pub(super) fn new(name: &'static str) -> Self {
        Self(name, Signature::any(1 + usize::from(name == Self::SERIES), Volatility::Immutable))
    }
}

impl ScalarUDFImpl for Finer {
    fn name(&self) -> &str {
        self.0
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(match types[0].clone() {
            // The second argument is the other bound.
            _ if self.0 == Self::SERIES => {
                let is_local = types.iter().any(|of| matches!(of, DataType::Timestamp(_, None)));
                let is_instant =
                    |of: &DataType| of.is_string() && !is_local || matches!(of, DataType::Timestamp(_, Some(_)));
                DataType::Timestamp(TimeUnit::Nanosecond, types.iter().any(is_instant).then(|| UTC.into()))
            }
            DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, zone) if self.0 == Self::TIME => {
                DataType::Timestamp(TimeUnit::Microsecond, zone)
            }
            exact if self.0 == Self::NUMBER && (exact.is_integer() || exact.is_decimal()) => DataType::Float64,
            rank if self.0 == Self::SIGNED && rank.is_unsigned_integer() => DataType::Int64,
            other => other,
        })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let value = &args.args[0];
        let by_text = rounds_twice(&value.data_type()) && *args.return_type() == DataType::Float64;
        let value = if by_text { value.cast_to(&DataType::Utf8, None)? } else { value.clone() };
        value.cast_to(args.return_type(), None)
    }
}

fn is_constant(expr: &Expr) -> bool {
    !expr.any_column_refs() && !expr.contains_outer() && !expr.contains_scalar_subquery()
}

/// The engine takes a `CASE` in a list for the constant that it gives for no rows. So each item with a column gets a
/// comparison of its own.
fn compared(InList { expr, list, negated }: InList) -> Expr {
    let (constants, others): (Vec<_>, Vec<_>) = list.into_iter().partition(is_constant);
    let of_constants = (!constants.is_empty()).then(|| (*expr).clone().in_list(constants, false));
    let mut tests = others.into_iter().map(|item| (*expr).clone().eq(item)).chain(of_constants).collect::<Vec<_>>();
    // In pairs, so that a long list makes no deep tree.
    while tests.len() > 1 {
        let mut rest = tests.into_iter();
        tests = std::iter::from_fn(|| disjunction(rest.by_ref().take(2))).collect();
    }
    let any = tests.pop().expect("an item has a column");
    if negated { !any } else { any }
}

/// A text that is compared with a time gets its type. The engine would take nanoseconds, which end in 2262.
#[derive(Debug)]
pub(super) struct Operands;

impl FunctionRewrite for Operands {
    fn name(&self) -> &str {
        "operands"
    }

    fn rewrite(&self, expr: Expr, schema: &DFSchema, _: &ConfigOptions) -> Result<Transformed<Expr>> {
        Self::typed(expr, schema)
    }
}

impl Operands {
    fn typed(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
        use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
        let operands = match &expr {
            Expr::BinaryExpr(it)
                if matches!(it.op, Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom) =>
            {
                [&*it.left, &*it.right]
            }
            Expr::Between(it) => [&*it.expr; 2],
            Expr::InList(it)
                if !it.list.iter().all(is_constant)
                    && !it.expr.is_volatile()
                    && Workaround::CaseInList.is_enabled() =>
            {
                let tests = compared(it.clone()).transform_up(|test| Self::typed(test, schema))?;
                return Ok(Transformed::yes(tests.data));
            }
            Expr::InList(it) => [&*it.expr; 2],
            _ => return Ok(Transformed::no(expr)),
        };
        let of = operands.iter().find_map(|operand| match operand.get_type(schema).ok()? {
            DataType::Duration(_) if Workaround::DurationComparedWithText.is_enabled() => Some(intervals::INTERVAL),
            DataType::Timestamp(_, zone) if Workaround::TimestampTextRange.is_enabled() => {
                Some(DataType::Timestamp(TimeUnit::Microsecond, zone))
            }
            _ => None,
        });
        let Some(of) = of else { return Ok(Transformed::no(expr)) };
        let needs_type = |operand: &Expr| {
            let text = operand.as_literal().and_then(|it| it.try_as_str()?);
            text.is_some_and(|text| of == intervals::INTERVAL || !("1678".."2262").contains(&text.trim()))
        };
        let mut has_text = false;
        expr.apply_children(|operand| {
            has_text |= needs_type(operand);
            Ok(TreeNodeRecursion::Continue)
        })?;
        expr.map_children(|operand| {
            let is_text = operand.as_literal().is_some_and(|it| it.try_as_str().is_some());
            let is_finer = matches!(operand.get_type(schema), Ok(DataType::Timestamp(TimeUnit::Nanosecond, _)));
            match has_text && (is_text || is_finer) {
                true => Ok(Transformed::yes(cast(operand, of.clone()))),
                false => Ok(Transformed::no(operand)),
            }
        })
    }
}
