//! A float becomes a decimal by way of its digits. The engine multiplies, and makes 16.399999999999998 of 16.4.

use std::sync::Arc;

use datafusion::{
    arrow::{
        array::{Array, ArrayRef, AsArray as _, StringArray},
        datatypes::{ArrowPrimitiveType, DataType, Float32Type, Float64Type},
    },
    common::Result,
    logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility},
    physical_expr_common::datum,
};

/// Arrow cannot parse a much longer fraction.
const FRACTION_MAX: usize = 60;

/// The shortest text that stands for a float, without an exponent.
pub(super) fn of(float: Expr) -> Expr {
    ScalarUDF::from(Digits(Signature::any(1, Volatility::Immutable))).call(vec![float])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Digits(Signature);

fn texts<T: ArrowPrimitiveType<Native: ToString>>(array: &dyn Array) -> Option<ArrayRef> {
    let text = |value: T::Native| {
        let mut text = value.to_string();
        text.truncate(text.find('.').map_or(text.len(), |point| point + FRACTION_MAX));
        text
    };
    let texts = array.as_primitive_opt::<T>()?.iter().map(|value| value.map(text));
    Some(Arc::new(texts.collect::<StringArray>()))
}

impl ScalarUDFImpl for Digits {
    fn name(&self) -> &str {
        "digits"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Utf8)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        datum::apply(&args.args[0], &args.args[0], |floats, _| {
            let array = floats.get().0;
            let texts = texts::<Float64Type>(array).or_else(|| texts::<Float32Type>(array));
            texts.map_or_else(|| datafusion::arrow::compute::cast(array, &DataType::Utf8), Ok)
        })
    }
}
