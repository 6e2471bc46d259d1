//! A SQL function that a closure computes row by row.

use std::{
    fmt,
    hash::{Hash, Hasher},
    ops::RangeInclusive,
    sync::Arc,
};

use datafusion::{
    arrow::{array::new_empty_array, datatypes::DataType},
    common::{Result, ScalarValue},
    logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature, Volatility},
};

type Body = dyn Fn(&[ScalarValue]) -> Result<ScalarValue> + Send + Sync;

/// Defines a function whose arguments may have any type. It returns null if its first argument is null.
pub(super) fn define(
    name: &'static str,
    arguments: RangeInclusive<usize>,
    returns: DataType,
    body: impl Fn(&[ScalarValue]) -> Result<ScalarValue> + Send + Sync + 'static,
) -> Arc<ScalarUDF> {
    let counts = arguments.map(|count| if count == 0 { TypeSignature::Nullary } else { TypeSignature::Any(count) });
    let signature = Signature::one_of(counts.collect(), Volatility::Stable);
    Arc::new(Function { name, signature, returns, body: Box::new(body) }.into())
}

pub(super) fn as_text(value: &ScalarValue) -> Option<&str> {
    value.try_as_str().flatten()
}

struct Function {
    name: &'static str,
    signature: Signature,
    returns: DataType,
    body: Box<Body>,
}

impl Function {
    fn evaluate(&self, arguments: &[ColumnarValue], row: usize) -> Result<ScalarValue> {
        let value = |argument: &ColumnarValue| match argument {
            ColumnarValue::Scalar(value) => Ok(value.clone()),
            ColumnarValue::Array(values) => ScalarValue::try_from_array(values, row),
        };
        let values = arguments.iter().map(value).collect::<Result<Vec<_>>>()?;
        if values.first().is_some_and(ScalarValue::is_null) {
            return ScalarValue::try_from(&self.returns);
        }
        (self.body)(&values)
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.returns.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if call.args.iter().all(|argument| matches!(argument, ColumnarValue::Scalar(_))) {
            return self.evaluate(&call.args, 0).map(ColumnarValue::Scalar);
        }
        if call.number_rows == 0 {
            return Ok(ColumnarValue::Array(new_empty_array(&self.returns)));
        }
        let values = (0..call.number_rows).map(|row| self.evaluate(&call.args, row)).collect::<Result<Vec<_>>>()?;
        ScalarValue::iter_to_array(values).map(ColumnarValue::Array)
    }
}

// The engine compares functions. In one query, each name has one body.

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Function {}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl fmt::Debug for Function {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
