//! Sums that neither wrap around nor forget small values.

use std::sync::Arc;

use datafusion::{
    arrow::{
        array::{Array as _, ArrayRef, AsArray as _},
        datatypes::{DataType, FieldRef, Float64Type},
    },
    common::{Result, ScalarValue, internal_err, plan_err},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ReversedUDAF, Signature, Volatility,
        function::{AccumulatorArgs, StateFieldsArgs},
        utils::AggregateOrderSensitivity,
    },
};

use super::durations::{self, Total};
use crate::sql::Workaround;

/// A decimal of 128 bits with at most this many digits can be added up for 10^10 rows, whatever their values are.
const NARROW_DIGITS: u8 = 28;

/// `sum` or `avg`, whose argument is widened first.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Wide {
    inner: Arc<AggregateUDF>,
    signature: Signature,
}

impl Wide {
    pub(super) fn new(inner: Arc<AggregateUDF>) -> Self {
        Self { inner, signature: Signature::user_defined(Volatility::Immutable) }
    }
}

fn adds_durations(result: &DataType) -> bool {
    *result == durations::RESULT && Workaround::DurationSumOverflow.is_enabled()
}

impl AggregateUDFImpl for Wide {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn aliases(&self) -> &[String] {
        self.inner.aliases()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        let is_sum = self.name() == "sum";
        Ok(vec![match types {
            // The engine asks again about the answer, which has to stay the same.
            [whole] if whole.is_integer() && is_sum => DataType::Decimal128(20, 0),
            // Such as that of sums of integers.
            [DataType::Decimal128(_, 0) | DataType::Decimal256(_, 0)] if !is_sum => DataType::Float64,
            // `avg` also needs four more digits behind the point.
            [DataType::Decimal128(precision, scale)] if *precision > NARROW_DIGITS - 4 => {
                DataType::Decimal256(*precision, *scale)
            }
            [exact @ (DataType::Decimal128(..) | DataType::Decimal256(..) | DataType::Duration(_))] => exact.clone(),
            [other] if other.is_numeric() || other.is_null() => DataType::Float64,
            [DataType::Interval(_)] => {
                return plan_err!(
                    "{} supports only time differences; use extract(epoch FROM …) for other intervals",
                    self.name()
                );
            }
            [_] => {
                let helps = "use CAST(… AS DOUBLE) to convert text, or --sample all to infer the type of a rare field";
                return plan_err!("{} requires numbers; {helps}", self.name());
            }
            _ => return plan_err!("{} takes one argument", self.name()),
        }])
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        match types {
            [DataType::Duration(_)] if Workaround::DurationSumOverflow.is_enabled() => Ok(durations::RESULT),
            _ => self.inner.return_type(types),
        }
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        if !adds_durations(args.return_type()) {
            return self.inner.accumulator(args);
        }
        if args.is_distinct {
            return plan_err!("DISTINCT intervals are not supported here; use a subquery");
        }
        Ok(Box::new(Total::new(self.name() != "sum")))
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        if adds_durations(args.return_type()) {
            Ok(Total::state_fields(args.name))
        } else {
            self.inner.state_fields(args)
        }
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        !adds_durations(args.return_type()) && self.inner.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        self.inner.create_groups_accumulator(args)
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        if adds_durations(args.return_type()) {
            return self.accumulator(args);
        }
        if *args.return_type() == DataType::Float64 && !args.is_distinct && Workaround::SlidingFloatSum.is_enabled() {
            return Ok(Box::new(Sliding { is_mean: self.name() != "sum", ..Sliding::default() }));
        }
        if args.is_distinct {
            return plan_err!("DISTINCT in a sliding window is not supported; use a join");
        }
        self.inner.create_sliding_accumulator(args)
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}

/// The doubles in the frame of a window. It never subtracts: a large value that leaves would take small ones along.
#[derive(Debug, Default)]
struct Sliding {
    is_mean: bool,
    /// The older values, the oldest last. Each is added up with those before it in this list.
    older: Vec<f64>,
    newer: Vec<f64>,
    newer_sum: f64,
}

impl Accumulator for Sliding {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in values[0].as_primitive::<Float64Type>().iter().flatten() {
            self.newer.push(value);
            self.newer_sum += value;
        }
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for _ in 0..values[0].len() - values[0].null_count() {
            if self.older.is_empty() {
                while let Some(value) = self.newer.pop() {
                    self.older.push(value + self.older.last().unwrap_or(&0.0));
                }
                self.newer_sum = 0.0;
            }
            self.older.pop();
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let (count, sum) = (self.older.len() + self.newer.len(), self.newer_sum + self.older.last().unwrap_or(&0.0));
        Ok(ScalarValue::Float64((count > 0).then(|| if self.is_mean { sum / count as f64 } else { sum })))
    }

    fn size(&self) -> usize {
        size_of::<Self>() + (self.older.capacity() + self.newer.capacity()) * size_of::<f64>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        internal_err!("a window has no partial sums")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        internal_err!("a window has no partial sums")
    }
}
