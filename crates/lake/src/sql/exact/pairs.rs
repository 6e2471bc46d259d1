//! `count(DISTINCT (a, b))` counts bytes. The engine would keep a whole batch for each struct or list that it has seen.

use std::sync::Arc;

use datafusion::{
    arrow::{
        array::{ArrayRef, BinaryArray},
        datatypes::DataType,
        row::{RowConverter, SortField},
    },
    common::{DFSchema, Result},
    logical_expr::{
        ColumnarValue, ExprSchemable as _, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
        expr::AggregateFunction,
    },
};

use crate::sql::Workaround;

pub(super) fn pack(call: &mut AggregateFunction, schema: &DFSchema) {
    if let ([value], "count", true) = (&mut call.params.args[..], call.func.name(), call.params.distinct)
        && let Ok(of) = value.get_type(schema)
        && of.is_nested()
        && Workaround::CountDistinctNested.is_enabled()
        && RowConverter::supports_fields(&[SortField::new(of)])
    {
        *value = ScalarUDF::from(Packed(Signature::any(1, Volatility::Immutable))).call(vec![value.clone()]);
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Packed(Signature);

impl ScalarUDFImpl for Packed {
    fn name(&self) -> &str {
        "packed"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Binary)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let values = args.args[0].to_array(args.number_rows)?;
        let converter = RowConverter::new(vec![SortField::new(values.data_type().clone())])?;
        let (offsets, bytes, _) = converter.convert_columns(&[Arc::clone(&values)])?.try_into_binary()?.into_parts();
        Ok(ColumnarValue::Array(Arc::new(BinaryArray::try_new(offsets, bytes, values.logical_nulls())?) as ArrayRef))
    }
}
