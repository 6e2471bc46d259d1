//! PostgreSQL's `/`: integers truncate, decimals stay decimals, and division by zero is an error for every type.

use std::sync::{Arc, LazyLock};

use datafusion::{
    arrow::{
        array::{Array, ArrayRef, ArrowPrimitiveType, AsArray as _, Decimal256Array, PrimitiveArray},
        compute::{CastOptions, cast_with_options, kernels::numeric, try_binary},
        datatypes::{DataType, Decimal256Type, Field, FieldRef, Float32Type, Float64Type, i256},
        error::ArrowError,
    },
    common::{
        Result, ScalarValue,
        config::ConfigOptions,
        tree_node::{Transformed, TransformedResult as _, TreeNode as _},
    },
    logical_expr::{
        Cast, ColumnarValue, Expr, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
        Volatility,
    },
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{BinaryExpr, case, lit},
    },
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::{
        ExecutionPlan,
        filter::{FilterExec, FilterExecBuilder},
    },
};

use super::types::Digits;
use crate::sql::spelling::Named;

pub(super) const NAME: &str = "divide";

/// PostgreSQL stores a decimal in groups of this many digits.
const GROUP_DIGITS: i16 = 4;

/// PostgreSQL computes at least about this many digits of a quotient.
const SIGNIFICANT_DIGITS: i16 = 16;

/// PostgreSQL gives a quotient between 0.0001 and 1 this many decimal places, and larger quotients fewer.
const PLACES_MIN: i16 = 20;

/// All rows share one type, so a small quotient of columns has fewer digits. Rounding it below this is an error.
const KEPT_DIGITS_MIN: i16 = 8;

static POWERS_OF_TEN: LazyLock<Vec<i256>> =
    LazyLock::new(|| std::iter::successors(Some(i256::ONE), |power| power.checked_mul(i256::from(10))).collect());

/// The decimal places that a quotient needs. An operand that is not a literal is assumed to be 1.
pub(super) fn places(dividend: &Expr, divisor: &Expr) -> i16 {
    let [dividend, divisor] = [dividend, divisor].map(|operand| literal(operand).unwrap_or(Decimal::ONE));
    dividend.places(divisor).unwrap_or(0).max(PLACES_MIN)
}

/// The magnitude of a literal, which may be negated or cast.
fn literal(expr: &Expr) -> Option<Decimal> {
    match expr {
        Expr::Literal(value, _) => {
            let digits = Digits::of(&value.data_type())?;
            let ScalarValue::Decimal256(Some(unscaled), ..) = value.cast_to(&digits.wide_decimal()).ok()? else {
                return None;
            };
            Some(Decimal { unscaled, scale: digits.scale })
        }
        Expr::Negative(expr) | Expr::Cast(Cast { expr, .. }) => literal(expr),
        Expr::ScalarFunction(call) if call.name() == Named::CAST => literal(call.args.first()?),
        _ => None,
    }
}

/// The operands must have the type of the result, unless that is a decimal.
pub(super) fn divide(dividend: Expr, divisor: Expr, result: DataType) -> Expr {
    ScalarUDF::from(Divide { result, signature: Signature::any(2, Volatility::Immutable) })
        .call(vec![dividend, divisor])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Divide {
    result: DataType,
    signature: Signature,
}

impl ScalarUDFImpl for Divide {
    fn name(&self) -> &str {
        NAME
    }

    /// Other parts of the plan refer to the operator by its name.
    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        Ok(format!("{} / {}", args[0].schema_name(), args[1].schema_name()))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let is_nullable = args.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(Field::new(NAME, self.result.clone(), is_nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (dividends, divisors) =
            (args.args[0].to_array(args.number_rows)?, args.args[1].to_array(args.number_rows)?);
        let quotients = match self.result {
            DataType::Float32 => divide_floats::<Float32Type>(&dividends, &divisors),
            DataType::Float64 => divide_floats::<Float64Type>(&dividends, &divisors),
            DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => {
                cast(&divide_decimals(&dividends, &divisors, scale.into())?, &self.result)
            }
            _ => numeric::div(&dividends, &divisors),
        };
        Ok(ColumnarValue::Array(quotients?))
    }
}

fn cast(array: &dyn Array, to: &DataType) -> Result<ArrayRef, ArrowError> {
    cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })
}

fn divide_floats<T>(dividends: &ArrayRef, divisors: &ArrayRef) -> Result<ArrayRef, ArrowError>
where
    T: ArrowPrimitiveType<Native: Into<f64> + std::ops::Div<Output = T::Native>>,
{
    let divide = |dividend: T::Native, divisor: T::Native| {
        let (is_zero, is_nan) = (Into::<f64>::into(divisor) == 0.0, Into::<f64>::into(dividend).is_nan());
        if is_zero && !is_nan { Err(ArrowError::DivideByZero) } else { Ok(dividend / divisor) }
    };
    let quotients: PrimitiveArray<T> = try_binary(dividends.as_primitive::<T>(), divisors.as_primitive::<T>(), divide)?;
    Ok(Arc::new(quotients))
}

fn divide_decimals(dividends: &ArrayRef, divisors: &ArrayRef, scale: i16) -> Result<Decimal256Array, ArrowError> {
    let widen = |array: &ArrayRef| {
        let digits = Digits::of(array.data_type()).unwrap_or(Digits { whole: 1, scale: 0 });
        let wide = cast(array, &digits.wide_decimal())?;
        Ok::<_, ArrowError>((wide.as_primitive::<Decimal256Type>().clone(), digits.scale))
    };
    let ((dividends, dividend_scale), (divisors, divisor_scale)) = (widen(dividends)?, widen(divisors)?);
    let quotients: Decimal256Array = try_binary(&dividends, &divisors, |dividend, divisor| {
        if divisor == i256::ZERO {
            return Err(ArrowError::DivideByZero);
        }
        let dividend = Decimal { unscaled: dividend, scale: dividend_scale };
        let quotient = dividend.divide(Decimal { unscaled: divisor, scale: divisor_scale }, scale);
        let why = "the quotient is too large or too small for a decimal; CAST an operand to DOUBLE PRECISION";
        quotient.ok_or_else(|| ArrowError::ArithmeticOverflow(why.to_owned()))
    })?;
    quotients.with_precision_and_scale(76, scale as i8)
}

fn power_of_ten(exponent: i16) -> Option<i256> {
    POWERS_OF_TEN.get(usize::try_from(exponent).ok()?).copied()
}

#[derive(Clone, Copy, Debug)]
struct Decimal {
    unscaled: i256,
    scale: i16,
}

impl Decimal {
    const ONE: Self = Self { unscaled: i256::ONE, scale: 0 };

    /// The position and the value of the first group of digits that is not zero.
    fn leading_group(self) -> Option<(i16, i256)> {
        let magnitude = self.unscaled.checked_abs()?;
        if magnitude == i256::ZERO {
            return Some((0, magnitude));
        }
        let digits = POWERS_OF_TEN.partition_point(|power| *power <= magnitude) as i16;
        let position = (digits - 1 - self.scale).div_euclid(GROUP_DIGITS);
        let value = match position * GROUP_DIGITS + self.scale {
            shift @ 0.. => magnitude.checked_div(power_of_ten(shift)?)?,
            shift => magnitude.checked_mul(power_of_ten(-shift)?)?,
        };
        Some((position, value))
    }

    /// The decimal places that PostgreSQL gives a quotient.
    fn places(self, divisor: Self) -> Option<i16> {
        let ((position, value), (divisor_position, divisor_value)) = (self.leading_group()?, divisor.leading_group()?);
        let groups = position - divisor_position - i16::from(value <= divisor_value);
        Some((SIGNIFICANT_DIGITS - groups * GROUP_DIGITS).max(self.scale).max(divisor.scale))
    }

    /// The unscaled quotient for a type of this scale, or `None` if the type cannot hold it.
    ///
    /// PostgreSQL chooses the decimal places of each quotient from its magnitude. Rounding at the same place gives the
    /// same value, with trailing zeros.
    fn divide(self, divisor: Self, scale: i16) -> Option<i256> {
        let places = self.places(divisor)?.min(scale);
        let numerator = self.unscaled.checked_abs()?.checked_mul(power_of_ten(places - self.scale + divisor.scale)?)?;
        let denominator = divisor.unscaled.checked_abs()?;
        let rounded = numerator.checked_add(denominator >> 1u8)?.checked_div(denominator)?;
        if rounded < power_of_ten(KEPT_DIGITS_MIN - 1)? && numerator.checked_rem(denominator)? != i256::ZERO {
            return None;
        }
        let magnitude = rounded.checked_mul(power_of_ten(scale - places)?)?;
        let is_negative = self.unscaled.is_negative() != divisor.unscaled.is_negative();
        if is_negative { magnitude.checked_neg() } else { Some(magnitude) }
    }
}

/// Makes `WHERE n <> 0 AND total / n > 1` work. DataFusion evaluates both sides of `AND` and `OR` for all rows.
#[derive(Debug)]
pub(in crate::sql) struct GuardDivisions;

impl PhysicalOptimizerRule for GuardDivisions {
    fn name(&self) -> &str {
        "guard_divisions"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|plan| match plan.downcast_ref::<FilterExec>() {
            Some(filter) if has_division(filter.predicate()) => {
                let filter = FilterExecBuilder::from(filter).with_predicate(guarded(filter.predicate())?).build()?;
                Ok(Transformed::yes(Arc::new(filter) as _))
            }
            _ => Ok(Transformed::no(plan)),
        })
        .data()
    }
}

fn has_division(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| call.fun().inner().is::<Divide>())
        || expr.children().into_iter().any(has_division)
}

/// A condition that keeps the same rows, and divides only where its other parts have not decided.
fn guarded(condition: &Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
    let connective = condition.downcast_ref::<BinaryExpr>().filter(|binary| binary.op().is_logic_operator());
    let Some(binary) = connective.filter(|_| has_division(condition)) else { return Ok(Arc::clone(condition)) };
    let (mut first, mut second) = (guarded(binary.left())?, guarded(binary.right())?);
    if !has_division(&second) {
        std::mem::swap(&mut first, &mut second);
    }
    match binary.op() {
        Operator::And => case(None, vec![(first, second)], Some(lit(false))),
        _ => case(None, vec![(first, lit(true))], Some(second)),
    }
}
