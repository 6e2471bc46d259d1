//! Rewrites expressions once their types are known.

use std::sync::Arc;

use datafusion::{
    arrow::{
        array::{Array as _, ArrayRef, AsArray as _, StructArray},
        compute::kernels::numeric,
        datatypes::{DataType, Decimal128Type, Decimal256Type, Field, FieldRef, Float32Type, Float64Type, TimeUnit},
        error::ArrowError,
    },
    common::{
        DFSchema, DataFusionError, Result, ScalarValue,
        config::ConfigOptions,
        exec_err, plan_err,
        tree_node::{Transformed, TreeNode as _, TreeNodeRecursion},
    },
    functions::datetime::to_timestamp_nanos,
    logical_expr::{
        BinaryExpr, Cast, ColumnarValue, Expr, ExprSchemable as _, LogicalPlan, Operator, ReturnFieldArgs,
        ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TryCast, Volatility, cast,
        expr_rewriter::NamePreserver, lit, utils::merge_schema,
    },
    optimizer::AnalyzerRule,
    physical_expr_common::datum,
};

use super::{intervals, sliding};
use crate::{
    rows::columns::UTC,
    sql::{Workaround, spelling::Named},
};

#[derive(Debug)]
pub(super) struct Rule;

impl AnalyzerRule for Rule {
    fn name(&self) -> &str {
        "exact_expressions"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let rewrite_plan = |plan: LogicalPlan| {
            let (schema, names) = (merge_schema(&plan.inputs()), NamePreserver::new(&plan));
            let is_condition = matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::Join(_));
            let is_sort = matches!(plan, LogicalPlan::Sort(_));
            let named = |expr: Expr| {
                let name = names.save(&expr);
                let expr = expr.transform_up(|expr| let_round(expr, &schema))?.data;
                let expr = expr.transform_up(|expr| rewrite(intervals::rewrite(expr, &schema)?, &schema))?.data;
                let expr =
                    if is_condition { expr.transform_up(|it| super::nulls::of_keys(it, &schema))?.data } else { expr };
                let expr = if is_sort { intervals::by_length(expr, &schema) } else { expr };
                Ok(Transformed::yes(name.restore(super::nulls::keep(expr, is_condition, &schema)?)))
            };
            let plan = plan.map_expressions(|expr| {
                if let Expr::GroupingSet(_) = expr { expr.map_children(named) } else { named(expr) }
            })?;
            plan.map_data(super::distinct::rewrite)?.map_data(super::correlation::rewrite)
        };
        Ok(plan.transform_up_with_subqueries(rewrite_plan)?.data)
    }
}

/// A cast of text to a decimal may round if the user has written it.
fn let_round(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    if let Expr::ScalarFunction(call) = &mut expr
        && call.name() == Named::CAST
        && let Expr::Cast(Cast { expr: text, field }) | Expr::TryCast(TryCast { expr: text, field }) = &mut call.args[0]
        && field.data_type().is_decimal()
        && text.get_type(schema)?.is_string()
    {
        **text = super::texts::for_number((**text).clone(), field.data_type());
        return Ok(Transformed::yes(expr));
    }
    Ok(Transformed::no(expr))
}

/// Whether the engine has made text of a list or a struct. A cast that a user writes is inside a function here.
fn is_spelled_out(argument: &Expr, schema: &DFSchema) -> bool {
    matches!(argument, Expr::Cast(Cast { expr, field })
        if field.data_type().is_string() && expr.get_type(schema).is_ok_and(|of| of.is_nested()))
}

fn rewrite(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    use Operator::{Divide, Minus, Modulo, Multiply, Plus};
    let is_try = matches!(expr, Expr::TryCast(_));
    match &mut expr {
        Expr::ScalarFunction(call) if call.func.name() == "to_date" && call.args.len() == 1 => {
            to_time(&mut call.args[0], &DataType::Date32, schema)?;
        }
        Expr::ScalarFunction(call)
            if ![Named::CAST, "concat", "concat_ws"].contains(&call.name())
                && call.args.iter().any(|arg| is_spelled_out(arg, schema))
                && Workaround::NestedValueAsText.is_enabled() =>
        {
            return plan_err!("{} requires text; use cardinality(list) to count the items in a list", call.name());
        }
        Expr::ScalarFunction(call)
            if call.name() == "to_char"
                && matches!(call.args[0].get_type(schema)?, DataType::Duration(_))
                && Workaround::DurationToChar.is_enabled() =>
        {
            return plan_err!("to_char ignores its pattern for an interval; use extract");
        }
        Expr::WindowFunction(window) => sliding::replace(window),
        Expr::AggregateFunction(call) => super::pairs::pack(call, schema),
        Expr::Cast(Cast { expr: inner, field }) | Expr::TryCast(TryCast { expr: inner, field }) => {
            to_time(inner, field.data_type(), schema)?;
            if field.data_type().is_nested() && changes_items(&inner.get_type(schema)?, field.data_type(), is_try) {
                return plan_err!("this cast of a list or a struct is not supported; cast each item, after unnest");
            }
            if field.data_type().is_string() && matches!(inner.get_type(schema)?, DataType::Timestamp(..)) {
                **inner = super::texts::of_time((**inner).clone());
                return Ok(Transformed::yes(expr));
            }
            if matches!(field.data_type(), DataType::Interval(_)) && inner.get_type(schema)?.is_string() {
                **inner = super::intervals::with_unit((**inner).clone())?;
            }
            if let DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) = field.data_type()
                && inner.get_type(schema)?.is_string()
                && !super::texts::is_prepared(inner)
                && Workaround::TextComparedWithDecimal.is_enabled()
            {
                **inner = super::texts::for_digits((**inner).clone(), *scale);
            }
            if field.data_type().is_numeric() && inner.get_type(schema)?.is_string() && !super::texts::is_plain(inner) {
                **inner = super::texts::for_number((**inner).clone(), field.data_type());
            }
            if field.data_type().is_decimal()
                && inner.get_type(schema)?.is_floating()
                && Workaround::FloatToDecimal.is_enabled()
            {
                **inner = super::digits::of((**inner).clone());
                return Ok(Transformed::yes(hidden(expr)));
            }
        }
        _ => {}
    }
    let computes = matches!(
        expr,
        Expr::BinaryExpr(_)
            | Expr::Negative(_)
            | Expr::Cast(_)
            | Expr::TryCast(_)
            | Expr::ScalarFunction(_)
            | Expr::Case(_)
            | Expr::Between(_)
            | Expr::InList(_)
    );
    let Some(Ok(result)) = computes.then(|| expr.get_type(schema)) else { return Ok(Transformed::no(expr)) };
    let call = |operator: Option<Operator>, operands| {
        let operation = operator.map(|operator| (operator, result.clone()));
        let function = Exact { operation, signature: Signature::variadic_any(Volatility::Immutable) };
        Ok(Transformed::yes(ScalarUDF::from(function).call(operands)))
    };
    // A decimal gets more digits from each operation, until it has all that there are.
    let is_full = matches!(result, DataType::Decimal128(38, _) | DataType::Decimal256(76, _));
    let may_be_null_struct = matches!(result, DataType::Struct(_)) && Workaround::FieldOfNullStruct.is_enabled();
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Plus | Minus | Multiply), right })
            if result.is_integer() && left.get_type(schema)?.is_integer() =>
        {
            call(Some(op), vec![*left, *right])
        }
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Plus | Minus | Multiply | Divide), right }) if is_full => {
            call(Some(op), vec![*left, *right])
        }
        Expr::Negative(operand) if result.is_integer() => {
            call(Some(Minus), vec![lit(ScalarValue::new_zero(&result)?), *operand])
        }
        // The engine cannot order a window by a negation.
        Expr::Negative(operand)
            if (result.is_floating() || result.is_decimal()) && Workaround::Negation.is_enabled() =>
        {
            call(None, vec![cast(lit(ScalarValue::new_zero(&result)?) - *operand, result.clone())])
        }
        // It multiplies floats, which misses the microsecond, and knows no overflow.
        Expr::ScalarFunction(ref it)
            if let ("to_timestamp", [seconds]) = (it.name(), &it.args[..])
                && seconds.get_type(schema).is_ok_and(|of| of.is_floating() || of.is_decimal())
                && Workaround::FractionalEpochSeconds.is_enabled() =>
        {
            let seconds = cast(super::digits::of(seconds.clone()), DataType::Decimal128(27, 6));
            let nanos = hidden(seconds) * lit(ScalarValue::Decimal128(Some(1_000_000_000), 10, 0));
            let nanos = hidden(cast(nanos, DataType::Int64));
            Ok(Transformed::yes(cast(to_timestamp_nanos(&ConfigOptions::default()).call(vec![nanos]), result)))
        }
        // The float that prints as 19.99 has to equal the double 19.99.
        Expr::Cast(Cast { expr: inner, .. }) | Expr::TryCast(TryCast { expr: inner, .. })
            if result == DataType::Float64
                && inner
                    .get_type(schema)
                    .is_ok_and(|of| of == DataType::Float32 || super::planning::rounds_twice(&of)) =>
        {
            call(None, vec![cast(cast(*inner, DataType::Utf8), DataType::Float64)])
        }
        Expr::Cast(Cast { expr: ref inner, .. })
            if changes_values(&inner.get_type(schema)?, &result) && Workaround::CastInComparison.is_enabled() =>
        {
            call(None, vec![expr])
        }
        Expr::TryCast(_) if Workaround::TryCastInComparison.is_enabled() => call(None, vec![expr]),
        // The optimiser would turn a year into nanoseconds, which do not reach far.
        Expr::ScalarFunction(ref it) if it.name() == "date_part" && Workaround::YearComparison.is_enabled() => {
            call(None, vec![expr])
        }
        // It takes `% 1` for 0.
        Expr::BinaryExpr(BinaryExpr { left, op: Modulo, right })
            if result.is_decimal() && Workaround::DecimalModuloOne.is_enabled() =>
        {
            call(Some(Modulo), vec![*left, *right])
        }
        // Of a column of text, these promise a time with a zone and give one without.
        Expr::ScalarFunction(it)
            if it.name().starts_with("to_timestamp")
                && Workaround::ToTimestampZone.is_enabled()
                && it.args.first().is_some_and(|text| text.get_type(schema).is_ok_and(|of| of.is_string()))
                && let Some(without_zone) = it.func.inner().with_updated_config(&ConfigOptions::default()) =>
        {
            Ok(Transformed::yes(cast(without_zone.call(it.args), result)))
        }
        Expr::BinaryExpr(_) | Expr::Between(_) | Expr::InList(_) if cuts_times(&expr, schema)? => {
            let time = DataType::Timestamp(TimeUnit::Microsecond, None);
            expr.map_children(|operand| {
                let mut value = as_text(&operand, schema).unwrap_or(&operand).clone();
                to_time(&mut value, &time, schema)?;
                Ok(Transformed::yes(cast(value, time.clone())))
            })
        }
        Expr::Case(_) if may_be_null_struct => call(None, vec![expr]),
        Expr::ScalarFunction(ref it) if may_be_null_struct && it.name() != "get_field" => call(None, vec![expr]),
        Expr::BinaryExpr(BinaryExpr { op: Multiply | Divide | Modulo, .. }) | Expr::ScalarFunction(_)
            if result.is_floating() && Workaround::NegativeZero.is_enabled() =>
        {
            call(None, vec![expr])
        }
        _ => Ok(Transformed::no(expr)),
    }
}

/// Whether a cast has to prepare the items of a list or a struct, which is only done for whole values.
fn changes_items(from: &DataType, to: &DataType, is_try: bool) -> bool {
    use DataType::{FixedSizeList, LargeList, List, Struct};
    match (from, to) {
        (List(from) | LargeList(from) | FixedSizeList(from, _), List(to) | LargeList(to) | FixedSizeList(to, _)) => {
            changes_items(from.data_type(), to.data_type(), is_try)
        }
        (Struct(from), Struct(to)) => to.iter().enumerate().any(|(at, to)| {
            let own = from.find(to.name()).map(|(_, own)| own).or(from.get(at));
            own.is_some_and(|own| changes_items(own.data_type(), to.data_type(), is_try))
        }),
        (from, to) if from.is_string() => to.is_decimal() || is_try && to.is_numeric(),
        (from, to) => from.is_numeric() && to.is_temporal(),
    }
}

/// Prepares what is cast to a timestamp or a date.
fn to_time(value: &mut Expr, to: &DataType, schema: &DFSchema) -> Result<()> {
    match (value, to) {
        (text, DataType::Timestamp(..) | DataType::Date32) if text.get_type(schema)?.is_string() => {
            *text = super::texts::for_time(text.clone());
        }
        (_, DataType::Timestamp(TimeUnit::Second, _)) => {}
        // As a date, it would count days.
        (value, DataType::Timestamp(..) | DataType::Date32 | DataType::Time32(_) | DataType::Time64(_))
            if value.get_type(schema)?.is_numeric() =>
        {
            return plan_err!(
                "this number is not a valid time; use to_timestamp(seconds) or to_timestamp_millis(milliseconds)"
            );
        }
        _ => {}
    }
    Ok(())
}

/// The text that the engine has made a date of by itself. A cast that a user writes is inside a function here.
fn as_text<'a>(expr: &'a Expr, schema: &DFSchema) -> Option<&'a Expr> {
    let Expr::Cast(Cast { expr, field }) = expr else { return None };
    (expr.get_type(schema).is_ok_and(|of| of.is_string()) && *field.data_type() == DataType::Date32).then_some(expr)
}

/// Whether a test compares text with a date, and so would ignore its time of day.
fn cuts_times(test: &Expr, schema: &DFSchema) -> Result<bool> {
    let mut cuts = false;
    test.apply_children(|operand| {
        cuts |= as_text(operand, schema).is_some_and(|text| text.as_literal().is_none());
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(cuts && test.get_type(schema)? == DataType::Boolean)
}

/// A value at which the optimiser cannot look from outside.
pub(super) fn hidden(value: Expr) -> Expr {
    ScalarUDF::from(Exact { operation: None, signature: Signature::variadic_any(Volatility::Immutable) })
        .call(vec![value])
}

/// Whether two values may come out of a cast as one, as others or not at all. The optimiser moves a cast from one side
/// of a comparison to the other all the same. Text may also become the negative zero.
fn changes_values(from: &DataType, to: &DataType) -> bool {
    match (from, to) {
        (DataType::Timestamp(old, None), DataType::Timestamp(new, Some(zone))) => new < old || &**zone != UTC,
        (DataType::Timestamp(old, _), DataType::Timestamp(new, _)) => new < old,
        (DataType::Decimal128(_, old), DataType::Decimal128(_, new)) => new < old,
        (from, DataType::Decimal128(digits, scale)) if from.is_integer() => i16::from(*digits) - i16::from(*scale) < 20,
        (from, to) if from.is_integer() && to.is_integer() => {
            from != to && (to.primitive_width() <= from.primitive_width() || to.is_unsigned_integer())
        }
        (from, DataType::Boolean) => from.is_numeric(),
        (from, to) if to.is_floating() => !from.is_integer(),
        (from, to) => from != to && (from.is_temporal() || from.is_decimal()),
    }
}

/// An operator that fails if its result is too large. Without one, it is its argument, at which the optimiser cannot
/// look. Then it also drops the sign of a zero and of NaN, which the engine would take for less than 0.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Exact {
    /// With the type of its result.
    operation: Option<(Operator, DataType)>,
    signature: Signature,
}

impl Exact {
    fn operator(&self) -> Option<Operator> {
        self.operation.as_ref().map(|(operator, _)| *operator)
    }
}

impl ScalarUDFImpl for Exact {
    fn name(&self) -> &str {
        match self.operator() {
            Some(Operator::Plus) => "checked_add",
            Some(Operator::Minus) => "checked_sub",
            Some(Operator::Multiply) => "checked_mul",
            Some(Operator::Modulo) => "checked_rem",
            Some(_) => "checked_div",
            None => "exact",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(self.operation.as_ref().map_or(&types[0], |(_, result)| result).clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let is_optional = args.arg_fields.iter().any(|field| field.is_nullable());
        let result = self.return_type(&[args.arg_fields[0].data_type().clone()])?;
        Ok(Arc::new(Field::new(self.name(), result, is_optional)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let kernel = match self.operator() {
            Some(Operator::Plus) => numeric::add,
            Some(Operator::Minus) => numeric::sub,
            Some(Operator::Multiply) => numeric::mul,
            Some(Operator::Modulo) => numeric::rem,
            Some(_) => numeric::div,
            None => return datum::apply(&args.args[0], &args.args[0], |one, _| Ok(canonical(one.get().0))),
        };
        match datum::apply(&args.args[0], &args.args[1], |left, right| kernel(left, right).and_then(within_precision)) {
            Err(DataFusionError::ArrowError(ref error, _)) if let ArrowError::ArithmeticOverflow(_) = **error => {
                let (operator, of) =
                    (self.operator().unwrap_or(Operator::Plus), crate::sql::type_name(args.return_type()));
                exec_err!("the result of {operator} is too large for {of}; use CAST(… AS DOUBLE) for a wider range")
            }
            result => result,
        }
    }
}

fn canonical(array: &dyn datafusion::arrow::array::Array) -> ArrayRef {
    match array.data_type() {
        DataType::Float32 => Arc::new(
            array
                .as_primitive::<Float32Type>()
                .unary::<_, Float32Type>(|it| if it.is_nan() { f32::NAN } else { it + 0.0 }),
        ),
        DataType::Float64 => Arc::new(
            array
                .as_primitive::<Float64Type>()
                .unary::<_, Float64Type>(|it| if it.is_nan() { f64::NAN } else { it + 0.0 }),
        ),
        // The engine reads a field without looking whether its struct is null.
        DataType::Struct(_) => {
            let (fields, columns) = array.as_struct().flatten();
            let columns = columns.iter().map(|column| canonical(column)).collect();
            let whole = StructArray::try_new_with_length(fields, columns, array.nulls().cloned(), array.len());
            whole
                .ok()
                .filter(|it| it.data_type() == array.data_type())
                .map_or_else(|| array.slice(0, array.len()), |it| Arc::new(it) as _)
        }
        _ => array.slice(0, array.len()),
    }
}

/// Its bits hold a digit more than a decimal may have, and its text would lose that digit.
pub(in crate::sql) fn within_precision(array: ArrayRef) -> Result<ArrayRef, ArrowError> {
    let checked = match *array.data_type() {
        DataType::Decimal128(digits, _) => array.as_primitive::<Decimal128Type>().validate_decimal_precision(digits),
        DataType::Decimal256(digits, _) => array.as_primitive::<Decimal256Type>().validate_decimal_precision(digits),
        _ => Ok(()),
    };
    checked.map(|()| array).map_err(|error| ArrowError::ArithmeticOverflow(error.to_string()))
}
