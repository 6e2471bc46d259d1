//! Rounds a number before its cast to an integer, which Arrow would truncate. As in PostgreSQL, a float rounds half to
//! even, and a decimal half away from zero.

use std::sync::Arc;

use datafusion::{
    arrow::{
        array::{Array, ArrayRef, AsArray as _, ListArray},
        compute::{CastOptions, cast_with_options},
        datatypes::{DataType, FieldRef, Float32Type, Float64Type},
        error::ArrowError,
    },
    common::Result,
    logical_expr::{
        ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
    },
    physical_expr_common::datum,
};

use super::types::retyped;

/// Whether a cast between these types would drop a fraction.
pub(super) fn is_needed(from: &DataType, to: &DataType) -> bool {
    match (from, to) {
        (DataType::List(from), DataType::List(to)) => is_needed(from.data_type(), to.data_type()),
        (DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale), _) => *scale > 0 && to.is_integer(),
        _ => from.is_floating() && to.is_integer(),
    }
}

pub(super) fn rounded(number: Expr) -> Expr {
    ScalarUDF::from(Rounded(Signature::any(1, Volatility::Immutable))).call(vec![number])
}

fn rounded_type(data_type: &DataType) -> DataType {
    match data_type {
        DataType::Decimal128(precision, _) => DataType::Decimal128(*precision, 0),
        DataType::Decimal256(precision, _) => DataType::Decimal256(*precision, 0),
        DataType::List(item) => DataType::List(rounded_field(item)),
        other => other.clone(),
    }
}

fn rounded_field(field: &FieldRef) -> FieldRef {
    retyped(field, rounded_type(field.data_type()))
}

fn round(array: &dyn Array) -> Result<ArrayRef, ArrowError> {
    Ok(match array.data_type() {
        DataType::Float32 => {
            Arc::new(array.as_primitive::<Float32Type>().unary::<_, Float32Type>(f32::round_ties_even))
        }
        DataType::Float64 => {
            Arc::new(array.as_primitive::<Float64Type>().unary::<_, Float64Type>(f64::round_ties_even))
        }
        DataType::List(item) => {
            let lists = array.as_list::<i32>();
            let items = round(lists.values())?;
            Arc::new(ListArray::try_new(rounded_field(item), lists.offsets().clone(), items, lists.nulls().cloned())?)
        }
        decimal => {
            cast_with_options(array, &rounded_type(decimal), &CastOptions { safe: false, ..CastOptions::default() })?
        }
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Rounded(Signature);

impl ScalarUDFImpl for Rounded {
    fn name(&self) -> &str {
        "round_to_integer"
    }

    /// Other parts of the plan refer to the cast by its name.
    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        Ok(args[0].schema_name().to_string())
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(rounded_type(&types[0]))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(rounded_field(&args.arg_fields[0]))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        datum::apply(&args.args[0], &args.args[0], |numbers, _| round(numbers.get().0))
    }
}
