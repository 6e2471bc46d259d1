//! Intervals by their length. The engine compares months first, then days, then the rest, so that 25 hours are less
//! than a day. As in Postgres, a day has 24 hours here, and a month 30 days.

use std::sync::Arc;

use datafusion::{
    arrow::{
        array::AsArray as _,
        compute::kernels::arity::try_binary,
        datatypes::{DataType, Float64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit, TimeUnit},
        error::ArrowError,
    },
    common::{
        DFSchema, Result, plan_err,
        tree_node::{Transformed, TreeNode as _},
    },
    logical_expr::{
        BinaryExpr, ColumnarValue, Expr, ExprSchemable as _, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
        Signature, Volatility, cast, lit,
    },
    physical_expr_common::datum,
};

use crate::sql::Workaround;

pub(super) const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);
const DAY_NANOS: i128 = 86_400_000_000_000;

/// An interval as days and less than a day. Anything else stays.
pub(super) fn by_length(expr: Expr, schema: &DFSchema) -> Expr {
    if Workaround::IntervalComparison.is_enabled() { in_days(expr, schema, false) } else { expr }
}

fn in_days(expr: Expr, schema: &DFSchema, is_result: bool) -> Expr {
    let signature = Signature::any(1, Volatility::Immutable);
    match expr.get_type(schema) {
        Ok(INTERVAL) => ScalarUDF::from(InDays { signature, is_result }).call(vec![expr]),
        _ => expr,
    }
}

pub(super) fn rewrite(mut expr: Expr, schema: &DFSchema) -> Result<Expr> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    if let Expr::AggregateFunction(call) = &mut expr {
        if call.params.distinct
            && Workaround::IntervalComparison.is_enabled()
            && call.params.order_by.iter().any(|key| key.expr.get_type(schema).ok() == Some(INTERVAL))
        {
            return plan_err!("DISTINCT with ORDER BY an interval is not supported; use DISTINCT in a subquery");
        }
        call.params.order_by.iter_mut().for_each(|key| key.expr = by_length(key.expr.clone(), schema));
    }
    let orders = |name: &str| ["min", "max", "least", "greatest"].contains(&name);
    let compares = match &expr {
        Expr::BinaryExpr(BinaryExpr { op, .. }) => {
            matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom)
        }
        Expr::Cast(it) if matches!(it.expr.get_type(schema), Ok(DataType::Duration(_))) => {
            return Ok(by_length(expr, schema));
        }
        Expr::Between(_) | Expr::InList(_) => true,
        Expr::AggregateFunction(call) => orders(call.func.name()),
        Expr::WindowFunction(call) => orders(call.fun.name()),
        Expr::ScalarFunction(call) if call.name() == "date_part" && Workaround::DurationParts.is_enabled() => {
            return Ok(part(expr, schema));
        }
        Expr::ScalarFunction(call) => orders(call.name()),
        _ => false,
    };
    if !compares || !Workaround::IntervalComparison.is_enabled() {
        return Ok(expr);
    }
    let is_result = !matches!(expr, Expr::BinaryExpr(_) | Expr::Between(_) | Expr::InList(_));
    Ok(expr.map_children(|operand| Ok(Transformed::yes(in_days(operand, schema, is_result))))?.data)
}

/// Of a difference of times, the engine gives totals as parts, and seconds without their fraction.
fn part(mut expr: Expr, schema: &DFSchema) -> Expr {
    if let Expr::ScalarFunction(call) = &mut expr
        && let [part, of] = &mut call.args[..]
        && let Ok(DataType::Duration(unit)) = of.get_type(schema)
    {
        let part = part.as_literal().and_then(|name| name.try_as_str()?).unwrap_or_default();
        if part.trim_matches(['\'', '"']).eq_ignore_ascii_case("epoch") {
            let per_second = match unit {
                TimeUnit::Second => 1.0,
                TimeUnit::Millisecond => 1e3,
                TimeUnit::Microsecond => 1e6,
                TimeUnit::Nanosecond => 1e9,
            };
            return cast(cast(of.clone(), DataType::Int64), DataType::Float64) / lit(per_second);
        }
        *of = by_length(cast(of.clone(), INTERVAL), schema);
    }
    expr
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct InDays {
    signature: Signature,
    /// It may end up in a date, for which a month has no 30 days.
    is_result: bool,
}

impl ScalarUDFImpl for InDays {
    fn name(&self) -> &str {
        "in_days"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(INTERVAL)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let in_days = |it: IntervalMonthDayNano| {
            if self.is_result && it.months != 0 {
                return Err(ArrowError::CastError(
                    "min, max, least and greatest do not support months or years; use days".into(),
                ));
            }
            let nanos = (i128::from(it.months) * 30 + i128::from(it.days)) * DAY_NANOS + i128::from(it.nanoseconds);
            let days = i32::try_from(nanos / DAY_NANOS)
                .map_err(|_| ArrowError::CastError("an interval is out of range".into()))?;
            Ok::<_, ArrowError>(IntervalMonthDayNano::new(0, days, (nanos % DAY_NANOS) as i64))
        };
        datum::apply(&args.args[0], &args.args[0], |one, _| {
            let all = one.get().0.as_primitive::<IntervalMonthDayNanoType>();
            Ok(Arc::new(all.try_unary::<_, IntervalMonthDayNanoType, _>(in_days)?))
        })
    }
}

/// The text of an interval, in which a last number without a unit means seconds, as in Postgres. The engine
/// would take months.
pub(super) fn with_unit(text: Expr) -> Result<Expr> {
    use datafusion::logical_expr::{Operator, binary_expr, lit, when};
    let text = cast(text, DataType::Utf8);
    let is_number = binary_expr(text.clone(), Operator::RegexMatch, lit(r"(^|\s)[-+]?[0-9.]+\s*$"));
    when(is_number, binary_expr(text.clone(), Operator::StringConcat, lit(" seconds"))).otherwise(text)
}

/// An interval times a number, or divided by it. As in Postgres, a fraction of a month becomes days, and one of a day
/// becomes hours.
pub(super) fn scaled(interval: Expr, number: Expr, divides: bool) -> Expr {
    let function = Scaled { signature: Signature::any(2, Volatility::Immutable), divides };
    ScalarUDF::from(function).call(vec![cast(interval, INTERVAL), cast(number, DataType::Float64)])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Scaled {
    signature: Signature,
    divides: bool,
}

impl Scaled {
    fn of(&self, interval: IntervalMonthDayNano, number: f64) -> Option<IntervalMonthDayNano> {
        let scale = |part: f64| if self.divides { part / number } else { part * number };
        // A third of three days has to be a day, however the double is rounded.
        let whole = |part: f64| ((part * 1e9).round() / 1e9).trunc();
        let months = scale(interval.months.into());
        let (own_days, more_days) = (scale(interval.days.into()), (months - whole(months)) * 30.0);
        let rest = own_days - whole(own_days) + more_days - whole(more_days);
        let days = whole(own_days) + whole(more_days) + whole(rest);
        let micros = (scale(interval.nanoseconds as f64 / 1e3) + (rest - whole(rest)) * 86_400e6).round();
        let fits = months.abs() < 2e9 && days.abs() < 2e9 && micros.abs() < 9e15;
        fits.then(|| IntervalMonthDayNano::new(whole(months) as i32, days as i32, micros as i64 * 1000))
    }
}

impl ScalarUDFImpl for Scaled {
    fn name(&self) -> &str {
        if self.divides { "interval_div" } else { "interval_mul" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(INTERVAL)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let all = ColumnarValue::values_to_arrays(&args.args)?;
        let (intervals, numbers) =
            (all[0].as_primitive::<IntervalMonthDayNanoType>(), all[1].as_primitive::<Float64Type>());
        let scaled = try_binary::<_, _, _, IntervalMonthDayNanoType>(intervals, numbers, |interval, number| {
            self.of(interval, number).ok_or_else(|| match self.divides && number == 0.0 {
                true => ArrowError::DivideByZero,
                false => ArrowError::CastError("an interval is out of range".into()),
            })
        })?;
        Ok(ColumnarValue::Array(Arc::new(scaled)))
    }
}
