//! A time that is cast to text looks as in Postgres and DuckDB: `2024-01-31 08:00:00.5+00`. The engine writes RFC 3339.

use std::sync::Arc;

use datafusion::{
    arrow::{
        array::{AsArray as _, StringArray},
        compute::cast,
        datatypes::DataType,
    },
    common::Result,
    logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility},
};

pub(super) fn of_time(time: Expr) -> Expr {
    ScalarUDF::from(TimeText(Signature::any(1, Volatility::Immutable))).call(vec![time])
}

fn respelled(text: &str) -> String {
    let Some((day, rest)) = text.split_once('T') else { return text.to_owned() };
    let (time, zone) = rest.split_at(rest.find(['Z', '+', '-']).unwrap_or(rest.len()));
    let time = if time.contains('.') { time.trim_end_matches('0') } else { time };
    format!("{day} {time}{}", if zone == "Z" { "+00" } else { zone.strip_suffix(":00").unwrap_or(zone) })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct TimeText(Signature);

impl ScalarUDFImpl for TimeText {
    fn name(&self) -> &str {
        "time_text"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Utf8)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let texts = cast(&args.args[0].to_array(args.number_rows)?, &DataType::Utf8)?;
        let texts = texts.as_string::<i32>().iter().map(|text| text.map(respelled));
        Ok(ColumnarValue::Array(Arc::new(texts.collect::<StringArray>())))
    }
}
