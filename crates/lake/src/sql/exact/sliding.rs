//! Aggregates over a frame that moves. The engine takes a row out again by arithmetic, which leaves traces of it, and
//! fails on a frame of nulls. Here rows are only ever added.

use std::{fmt, sync::Arc};

use datafusion::{
    arrow::{
        array::{Array as _, ArrayRef},
        datatypes::{DataType, FieldRef},
    },
    common::{Result, ScalarValue, internal_err},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, ReversedUDAF, Signature, WindowFunctionDefinition,
        expr::WindowFunction,
        function::{AccumulatorArgs, StateFieldsArgs},
    },
};

use crate::sql::Workaround;

/// Those with a small state that two parts of a frame can merge.
const NAMES: [&str; 9] = ["min", "max", "bit_", "bool_", "var", "stddev", "covar", "corr", "regr_"];

pub(super) fn replace(window: &mut WindowFunction) {
    if let WindowFunctionDefinition::AggregateUDF(function) = &mut window.fun
        && !window.params.window_frame.is_ever_expanding()
        && NAMES.iter().any(|name| function.name().starts_with(name))
        && Workaround::SlidingAggregates.is_enabled()
    {
        *function = Arc::new(Sliding(Arc::clone(function)).into());
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Sliding(pub(super) Arc<AggregateUDF>);

impl AggregateUDFImpl for Sliding {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.0.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn return_field(&self, fields: &[FieldRef]) -> Result<FieldRef> {
        self.0.return_field(fields)
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.0.state_fields(args)
    }

    fn default_value(&self, of: &DataType) -> Result<ScalarValue> {
        self.0.default_value(of)
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        self.0.accumulator(args)
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let (function, schema, name) = (Arc::clone(&self.0), args.schema.clone(), args.name.to_owned());
        let (exprs, expr_fields) = (args.exprs.to_vec(), args.expr_fields.to_vec());
        let AccumulatorArgs { return_field, ignore_nulls, is_distinct, .. } = args;
        let new = move || {
            function.accumulator(AccumulatorArgs {
                return_field: Arc::clone(&return_field),
                schema: &schema,
                ignore_nulls,
                order_bys: &[],
                is_reversed: false,
                name: &name,
                is_distinct,
                exprs: &exprs,
                expr_fields: &expr_fields,
            })
        };
        Ok(Box::new(Frame { newer: new()?, new: Box::new(new), older: Vec::new(), newer_rows: Vec::new() }))
    }
}

struct Frame {
    new: Box<dyn Fn() -> Result<Box<dyn Accumulator>> + Send + Sync>,
    /// For each older row, the oldest last: the state of it and of those before it in this list.
    older: Vec<Vec<ScalarValue>>,
    newer: Box<dyn Accumulator>,
    newer_rows: Vec<Vec<ArrayRef>>,
}

impl fmt::Debug for Frame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Frame").finish_non_exhaustive()
    }
}

impl Frame {
    /// Makes all rows older ones.
    fn turn(&mut self) -> Result<()> {
        let mut all = (self.new)()?;
        while let Some(arrays) = self.newer_rows.pop() {
            for row in (0..arrays[0].len()).rev() {
                all.update_batch(&arrays.iter().map(|array| array.slice(row, 1)).collect::<Vec<_>>())?;
                self.older.push(all.state()?);
            }
        }
        self.newer = (self.new)()?;
        Ok(())
    }
}

impl Accumulator for Frame {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        // A slice would keep all the rows that the engine had at hand.
        let copy = |array: &ArrayRef| datafusion::arrow::compute::concat(&[array, &array.slice(0, 0)]);
        self.newer_rows.push(values.iter().map(copy).collect::<Result<_, _>>()?);
        self.newer.update_batch(values)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for _ in 0..values[0].len() {
            if self.older.is_empty() {
                self.turn()?;
            }
            self.older.pop();
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let (mut all, newer) = ((self.new)()?, self.newer.state()?);
        for state in self.older.last().into_iter().chain([&newer]) {
            all.merge_batch(&state.iter().map(ScalarValue::to_array).collect::<Result<Vec<_>>>()?)?;
        }
        all.evaluate()
    }

    fn size(&self) -> usize {
        size_of::<Self>() + (self.older.len() + self.newer_rows.len()) * 4 * size_of::<ScalarValue>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        internal_err!("a window has no partial results")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        internal_err!("a window has no partial results")
    }
}
