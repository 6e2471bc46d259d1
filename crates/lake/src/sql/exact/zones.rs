//! `AT TIME ZONE` as in Postgres. The engine only changes how a time is shown, and forgets that at the next cast.

use std::sync::Arc;

use datafusion::{
    arrow::datatypes::{DataType, Field, TimeUnit},
    common::{Result, ScalarValue, exec_err, plan_err},
    functions::datetime::to_local_time,
    logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility},
};

use crate::rows::columns::UTC;

/// Of an instant, it gives what the clocks of a zone show. Of such a time, it gives the instant.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(in crate::sql) struct AtZone(Signature);

impl AtZone {
    pub(in crate::sql) const NAME: &str = "at_time_zone";

    pub(super) fn new() -> Self {
        Self(Signature::any(2, Volatility::Immutable))
    }
}

fn time_in(zone: Option<&str>) -> DataType {
    DataType::Timestamp(TimeUnit::Microsecond, zone.map(Into::into))
}

impl ScalarUDFImpl for AtZone {
    fn name(&self) -> &str {
        Self::NAME
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        match types[0] {
            DataType::Timestamp(_, None) => Ok(time_in(Some(UTC))),
            DataType::Timestamp(..) | DataType::Date32 | DataType::Null => Ok(time_in(None)),
            _ => {
                plan_err!("AT TIME ZONE needs a time; cast text to TIMESTAMPTZ, or to TIMESTAMP if it is a local time")
            }
        }
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [time, ColumnarValue::Scalar(ScalarValue::Utf8(Some(zone)))] = &args.args[..] else {
            return exec_err!("AT TIME ZONE needs one zone for all rows, such as 'Europe/Berlin'");
        };
        if *args.return_type() != time_in(None) {
            return time.cast_to(&time_in(Some(zone)), None)?.cast_to(args.return_type(), None);
        }
        let shown = time.cast_to(&time_in(Some(UTC)), None)?.cast_to(&time_in(Some(zone)), None)?;
        let arg_fields = vec![Arc::new(Field::new("", shown.data_type(), true))];
        to_local_time().invoke_with_args(ScalarFunctionArgs { args: vec![shown], arg_fields, ..args })
    }
}
