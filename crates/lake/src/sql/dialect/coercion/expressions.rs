//! Casts the operands of each expression. An expression whose types are invalid is left for DataFusion to report.

use std::sync::Arc;

use datafusion::{
    arrow::datatypes::{DECIMAL_DEFAULT_SCALE, DECIMAL128_MAX_PRECISION, DataType},
    common::{
        DFSchema, Result, ScalarValue,
        tree_node::{Transformed, TreeNode as _},
    },
    logical_expr::{
        Between, BinaryExpr, Case, Cast, Expr, ExprSchemable as _, Operator, TryCast, WindowFrameBound,
        WindowFrameUnits, cast,
        expr::{InList, InSubquery, ScalarFunction, WindowFunction},
        expr_schema::cast_subquery,
    },
};
use options::Dialect;

use super::Coercion;
use crate::sql::{
    dialect::{
        PROVISIONAL_CAST, arrays, division, rounding,
        types::{self, Digits},
    },
    spelling::Named,
};

/// Besides the array functions, these cast all their arguments to one type.
const MERGING_FUNCTIONS: [&str; 5] = ["coalesce", "greatest", "least", "nullif", "make_array"];

/// Returns whether it has added a cast.
pub(super) fn cast_if_needed(expr: &mut Expr, from: &DataType, to: &DataType) -> bool {
    if from != to {
        convert_nested_decimals(expr, from, to);
        *expr = cast(std::mem::take(expr), to.clone());
    }
    from != to
}

/// Prepares the decimals in a list or a struct for a cast to doubles. `exact` does the same for a single decimal.
fn convert_nested_decimals(expr: &mut Expr, from: &DataType, to: &DataType) -> bool {
    let between = types::text_between(from, to);
    let is_needed = to.is_nested() && between != *to;
    if is_needed {
        *expr = cast(std::mem::take(expr), between);
    }
    is_needed
}

fn cast_all(operands: Vec<&mut Expr>, from: &[DataType], to: &[DataType]) -> bool {
    let mut has_changed = false;
    for (operand, (from, to)) in operands.into_iter().zip(from.iter().zip(to)) {
        has_changed |= cast_if_needed(operand, from, to);
    }
    has_changed
}

fn types_of(operands: &[&mut Expr], schema: &DFSchema) -> Option<Vec<DataType>> {
    operands.iter().map(|operand| operand.get_type(schema).ok()).collect()
}

fn results_of(case: &Case) -> impl Iterator<Item = &Expr> {
    case.when_then_expr.iter().map(|(_, result)| result).chain(&case.else_expr).map(|result| &**result)
}

/// Whether this expression is at most an `int` in PostgreSQL. DataFusion's integer literals are `bigint`.
fn is_int(expr: &Expr, schema: &DFSchema) -> bool {
    match expr {
        Expr::Literal(ScalarValue::Int64(Some(value)), _) => i32::try_from(*value).is_ok(),
        Expr::Case(case) => results_of(case).all(|result| is_int(result, schema)),
        _ => matches!(expr.get_type(schema), Ok(DataType::Int8 | DataType::Int16 | DataType::Int32)),
    }
}

pub(super) fn is_sum_of_ints(expr: &Expr, schema: &DFSchema) -> bool {
    let (name, args) = match expr {
        Expr::AggregateFunction(call) => (call.func.name(), &call.params.args),
        Expr::WindowFunction(call) => (call.fun.name(), &call.params.args),
        _ => return false,
    };
    name == "sum" && args.iter().all(|arg| is_int(arg, schema))
}

impl Coercion {
    /// Whether the decimals in the result of this expression are unconstrained. See [`types`].
    pub(super) fn is_unconstrained(&self, expr: &Expr) -> bool {
        let any = |args: &[Expr]| args.iter().any(|arg| self.is_unconstrained(arg));
        match expr {
            Expr::Literal(value, _) => !value.is_null() && value.data_type().is_decimal(),
            Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => self.unconstrained.contains(&column.name),
            Expr::ScalarSubquery(query) => {
                query.subquery.schema().fields().iter().any(|field| self.unconstrained.contains(field.name()))
            }
            Expr::Alias(alias) => self.is_unconstrained(&alias.expr),
            Expr::Negative(expr) | Expr::Cast(Cast { expr, .. }) => self.is_unconstrained(expr),
            Expr::BinaryExpr(BinaryExpr { left, op, right }) if op.is_numerical_operators() => {
                self.is_unconstrained(right) || self.is_unconstrained(left)
            }
            Expr::Case(case) => results_of(case).any(|result| self.is_unconstrained(result)),
            Expr::ScalarFunction(call) if call.name() == Named::CAST => false,
            Expr::ScalarFunction(call) => call.name() == division::NAME || any(&call.args),
            Expr::AggregateFunction(call) => any(&call.params.args),
            Expr::WindowFunction(call) => any(&call.params.args),
            _ => false,
        }
    }

    pub(super) fn expression(&self, expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
        expr.transform_up(|mut expr| {
            let has_changed = self.node(&mut expr, schema)?;
            Ok(Transformed::new_transformed(expr, has_changed))
        })
    }

    /// Returns whether it has changed the expression, as do the methods below.
    fn node(&self, expr: &mut Expr, schema: &DFSchema) -> Result<bool> {
        Ok(match expr {
            Expr::Column(column) if self.bigint_sums.contains(&column.name) => {
                let from = expr.get_type(schema)?;
                cast_if_needed(expr, &from, &DataType::Int64)
            }
            Expr::OuterReferenceColumn(field, column) => {
                match self.retyped.get(&(column.clone(), field.data_type().clone())) {
                    Some(new) if new != field.data_type() => {
                        *field = Arc::new(field.as_ref().clone().with_data_type(new.clone()));
                        true
                    }
                    _ => false,
                }
            }
            Expr::Cast(cast) if cast.field.name() == PROVISIONAL_CAST => {
                *expr = std::mem::take(&mut *cast.expr);
                true
            }
            Expr::Cast(Cast { expr: number, field }) | Expr::TryCast(TryCast { expr: number, field }) => {
                match number.get_type(schema) {
                    Ok(from) if rounding::is_needed(&from, field.data_type()) => {
                        **number = rounding::rounded(std::mem::take(&mut **number));
                        true
                    }
                    // Arrow has no such cast.
                    Ok(from) if from.is_decimal() && *field.data_type() == DataType::Boolean => {
                        cast_if_needed(number, &from, &DataType::Float64)
                    }
                    Ok(from) => convert_nested_decimals(number, &from, field.data_type()),
                    Err(_) => false,
                }
            }
            Expr::BinaryExpr(BinaryExpr { op: Operator::Divide, .. }) => self.division(expr, schema),
            Expr::BinaryExpr(BinaryExpr { op, .. }) if op.is_numerical_operators() => self.arithmetic(expr, schema),
            Expr::BinaryExpr(BinaryExpr { op: Operator::And | Operator::Or | Operator::StringConcat, .. }) => false,
            Expr::BinaryExpr(BinaryExpr { left, right, .. }) => self.align(vec![&mut **left, &mut **right], schema),
            Expr::Between(Between { expr, low, high, .. }) => {
                self.align(vec![&mut **expr, &mut **low, &mut **high], schema)
            }
            Expr::InList(InList { expr, list, .. }) => {
                self.align(list.iter_mut().chain([&mut **expr]).collect(), schema)
            }
            Expr::InSubquery(test) => self.in_subquery(test, schema)?,
            Expr::Case(Case { expr: operand, when_then_expr, else_expr }) => {
                let (mut values, mut results): (Vec<_>, Vec<_>) =
                    when_then_expr.iter_mut().map(|(value, result)| (&mut **value, &mut **result)).unzip();
                results.extend(else_expr.as_deref_mut());
                let has_aligned = operand.as_deref_mut().is_some_and(|operand| {
                    values.push(operand);
                    self.align(values, schema)
                });
                self.merge(results, schema) | has_aligned
            }
            Expr::ScalarFunction(call) if matches!(call.name(), "ceil" | "floor") => self.ceil_or_floor(expr, schema),
            Expr::ScalarFunction(call) if call.name() == Named::CAST => self.cast_to_numeric(call, schema),
            Expr::ScalarFunction(call) if let count @ 1.. = arrays::list_and_items(call.name()) => {
                self.list_and_items(call.args.iter_mut().take(count).collect(), schema)
            }
            Expr::ScalarFunction(call)
                if MERGING_FUNCTIONS.contains(&call.name()) || call.name().starts_with("array_") =>
            {
                self.align(call.args.iter_mut().collect(), schema)
            }
            Expr::AggregateFunction(call) => self.aggregate(call.func.name(), &mut call.params.args, schema),
            Expr::WindowFunction(call) => self.window(call, schema),
            _ => false,
        })
    }

    /// For values that are compared, or merged by a function.
    fn align(&self, operands: Vec<&mut Expr>, schema: &DFSchema) -> bool {
        let Some(from) = types_of(&operands, schema) else { return false };
        let mut to = from.clone();
        types::align(&mut to, operands.iter().any(|operand| self.is_unconstrained(operand)));
        cast_all(operands, &from, &to)
    }

    /// Casts all values to their common type, for a construct that takes its type from the first.
    pub(super) fn merge(&self, values: Vec<&mut Expr>, schema: &DFSchema) -> bool {
        let Some(from) = types_of(&values, schema) else { return false };
        let is_unconstrained = values.iter().any(|value| self.is_unconstrained(value));
        types::common(&from, is_unconstrained).is_some_and(|to| cast_all(values, &from, &vec![to; from.len()]))
    }

    fn list_and_items(&self, args: Vec<&mut Expr>, schema: &DFSchema) -> bool {
        let Some(from) = types_of(&args, schema) else { return false };
        let items = from.iter().map(|own| types::items_of(own).clone()).collect::<Vec<_>>();
        let is_unconstrained = args.iter().any(|arg| self.is_unconstrained(arg));
        match types::common(&items, is_unconstrained).filter(|_| items.iter().any(DataType::is_decimal)) {
            Some(item) => {
                cast_all(args, &from, &from.iter().map(|own| types::with_items(own, &item)).collect::<Vec<_>>())
            }
            None => self.align(args, schema),
        }
    }

    fn in_subquery(&self, test: &mut InSubquery, schema: &DFSchema) -> Result<bool> {
        let column = test.subquery.subquery.schema().fields().first();
        let (Ok(value_type), Some(column)) = (test.expr.get_type(schema), column) else { return Ok(false) };
        let from = [value_type, column.data_type().clone()];
        let mut to = from.clone();
        types::align(&mut to, self.is_unconstrained(&test.expr) || self.unconstrained.contains(column.name()));
        cast_if_needed(&mut test.expr, &from[0], &to[0]);
        test.subquery = cast_subquery(test.subquery.clone(), &to[1])?;
        Ok(from != to)
    }

    fn arithmetic(&self, expr: &mut Expr, schema: &DFSchema) -> bool {
        let is_unconstrained = self.is_unconstrained(expr);
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = expr else { return false };
        let has_constant_factor = *op == Operator::Multiply && !(left.any_column_refs() && right.any_column_refs());
        let operands = vec![&mut **left, &mut **right];
        let Some(from) = types_of(&operands, schema) else { return false };
        let to = types::arithmetic(&from[0], *op, &from[1], is_unconstrained);
        let has_changed = to.is_some_and(|to| cast_all(operands, &from, &to));
        // The optimizer replaces `n * 0.0` with the literal, which has another type.
        if has_constant_factor && let Some(product) = expr.get_type(schema).ok().filter(DataType::is_decimal) {
            *expr = cast(std::mem::take(expr), product);
            return true;
        }
        has_changed
    }

    fn division(&self, expr: &mut Expr, schema: &DFSchema) -> bool {
        let Expr::BinaryExpr(BinaryExpr { left, right, .. }) = expr else { return false };
        let operands = vec![&mut **left, &mut **right];
        let Some(from) = types_of(&operands, schema) else { return false };
        if self.dialect == Dialect::Milena {
            let has_decimal = from.iter().any(DataType::is_decimal) && from.iter().all(DataType::is_numeric);
            return has_decimal && cast_all(operands, &from, &[DataType::Float64, DataType::Float64]);
        }
        let places = division::places(&*operands[0], &*operands[1]);
        let Some(quotient) = types::quotient(&from[0], &from[1], places) else { return false };
        if !quotient.is_decimal() {
            cast_all(operands, &from, &[quotient.clone(), quotient.clone()]);
        }
        *expr = division::divide(std::mem::take(&mut **left), std::mem::take(&mut **right), quotient);
        true
    }

    /// These keep the type of a decimal, which has no digit for the 10 of `ceil(9.5)`.
    fn ceil_or_floor(&self, expr: &mut Expr, schema: &DFSchema) -> bool {
        let Expr::ScalarFunction(ScalarFunction { args, .. }) = expr else { return false };
        let [number] = &mut args[..] else { return false };
        let Ok(from) = number.get_type(schema) else { return false };
        let Some(Digits { whole, scale }) = Digits::of(&from).filter(|digits| digits.scale > 0) else { return false };
        if self.dialect == Dialect::Milena && !self.is_unconstrained(number) {
            return false;
        }
        cast_if_needed(number, &from, &Digits { whole: whole + 1, scale }.decimal());
        *expr = cast(std::mem::take(expr), Digits { whole: whole + 1, scale: 0 }.decimal());
        true
    }

    /// `NUMERIC` without a precision keeps all digits of an exact number. DataFusion reads it as `NUMERIC(38, 10)`.
    fn cast_to_numeric(&self, call: &mut ScalarFunction, schema: &DFSchema) -> bool {
        let [Expr::Cast(written), Expr::Literal(type_name, _)] = &mut call.args[..] else { return false };
        if !matches!(type_name.try_as_str().flatten(), Some("numeric" | "decimal" | "dec")) {
            return false;
        }
        let Some(digits) = written.expr.get_type(schema).ok().as_ref().and_then(Digits::of) else { return false };
        let default_scale = i16::from(DECIMAL_DEFAULT_SCALE);
        let fits = digits.whole <= i16::from(DECIMAL128_MAX_PRECISION) - default_scale;
        let loses_digits = digits.scale > default_scale || !fits && self.is_unconstrained(&written.expr);
        // Released results have ten decimal places.
        if self.dialect == Dialect::Milena && !loses_digits {
            return false;
        }
        *written = Cast::new(std::mem::take(&mut written.expr), digits.decimal());
        true
    }

    /// The average of a decimal would have only four more decimal places, too few for `avg(n * 1.0)`.
    fn aggregate(&self, name: &str, args: &mut [Expr], schema: &DFSchema) -> bool {
        let [arg] = args else { return false };
        name == "avg"
            && self.is_unconstrained(arg)
            && arg
                .get_type(schema)
                .is_ok_and(|from| from.is_decimal() && cast_if_needed(arg, &from, &DataType::Float64))
    }

    fn window(&self, call: &mut WindowFunction, schema: &DFSchema) -> bool {
        let params = &mut call.params;
        let mut has_changed = self.aggregate(call.fun.name(), &mut params.args, schema);
        // These cast their default to the type of the value.
        if let ("lag" | "lead", [value, _, default]) = (call.fun.name(), &mut params.args[..])
            && self.is_unconstrained(value)
        {
            has_changed |= self.merge(vec![value, default], schema);
        }
        // The offsets of a `RANGE` are cast to the type of the sort key.
        let frame = &params.window_frame;
        let offsets = [&frame.start_bound, &frame.end_bound].into_iter().filter_map(|bound| match bound {
            WindowFrameBound::Preceding(offset) | WindowFrameBound::Following(offset) => offset.try_as_str().flatten(),
            WindowFrameBound::CurrentRow => None,
        });
        let offset_scale = offsets.map(|offset| offset.split_once('.').map_or(0, |(_, fraction)| fraction.len())).max();
        if let (WindowFrameUnits::Range, Some(offset_scale), [key]) =
            (frame.units, offset_scale, &mut params.order_by[..])
            && self.is_unconstrained(&key.expr)
            && let Ok(from) = key.expr.get_type(schema)
            && let Some(digits) = Digits::of(&from).filter(|_| from.is_decimal())
        {
            let scale = digits.scale.max(offset_scale.min(DECIMAL128_MAX_PRECISION.into()) as i16);
            let to = match digits.whole + scale < DECIMAL128_MAX_PRECISION.into() {
                true => DataType::Decimal128(DECIMAL128_MAX_PRECISION, scale as i8),
                false => DataType::Float64,
            };
            has_changed |= cast_if_needed(&mut key.expr, &from, &to);
        }
        has_changed
    }
}
