//! Finds the types of the parameters that a client has left unspecified. Their oid is 0 until then.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use datafusion::{
    arrow::datatypes::DataType,
    common::{
        DFSchema, ScalarValue,
        tree_node::{TreeNode as _, TreeNodeRecursion},
    },
    logical_expr::{self, ExprSchemable as _, LogicalPlan, lit, utils::merge_schema},
    sql::sqlparser::ast::{self, Expr, LimitClause, TimezoneInfo, Visitor},
};

use super::{
    error::{NOT_SUPPORTED, PgError},
    nodes,
    parameters::{self, OID, OID_ARRAY, UUID},
    session::Session,
    types::PgType,
};
use crate::sql::walk::{self, Walk as _};

/// The arguments of each of these have a common type.
const UNIFYING_FUNCTIONS: [&str; 4] = ["coalesce", "nullif", "greatest", "least"];

impl Session {
    /// A parameter keeps the oid 0 if nothing determines its type.
    pub(super) async fn infer_parameters(&mut self, tree: &ast::Statement, oids: &mut [i32]) -> Result<(), PgError> {
        _ = tree.walk(&mut FromSyntax(oids));
        if !oids.contains(&0) {
            return Ok(());
        }
        let mut query = match tree {
            ast::Statement::Query(_) | ast::Statement::Explain { .. } => tree.clone(),
            ast::Statement::Declare { stmts }
                if let Some(query) = stmts.first().and_then(|it| it.for_query.clone()) =>
            {
                ast::Statement::Query(query)
            }
            _ => return Ok(()),
        };
        let arrays = prepare_for_planning(&mut query, oids);
        let mut types = match self.plan(&query).await {
            Ok((plan, _)) => types_in(&plan),
            // The statement may still work with its values.
            Err(PgError::Sent { code, .. }) if code.starts_with("42") || code == NOT_SUPPORTED => Default::default(),
            Err(error) => return Err(error),
        };
        for (index, oid) in oids.iter_mut().enumerate().filter(|(_, oid)| **oid == 0) {
            let inferred = types.remove(&format!("${}", index + 1));
            *oid = match inferred {
                _ if arrays.contains(&index) => inferred.as_ref().map_or(PgType::Text, PgType::of).array_oid(),
                Some(DataType::List(item)) => PgType::of(item.data_type()).array_oid(),
                Some(other) => PgType::of(&other) as i32,
                None => 0,
            };
        }
        Ok(())
    }
}

/// In the default dialect, `$1::timestamp` converts text with an offset to UTC, as the cast of a literal does. Such a
/// parameter therefore stays text. As a timestamp, it would lose its offset, as in PostgreSQL.
pub(super) fn keep_offsets(tree: &ast::Statement, oids: &mut [i32], is_binary: impl Fn(usize) -> bool) {
    let mut cast_to = oids.to_vec();
    _ = tree.walk(&mut FromSyntax(&mut cast_to));
    for (index, oid) in oids.iter_mut().enumerate() {
        if *oid == 0 && cast_to[index] == PgType::Timestamp as i32 && !is_binary(index) {
            *oid = PgType::Text as i32;
        }
    }
}

/// The engine infers a type from the other operand of a comparison. So parameters of known types become typed nulls,
/// and `x = ANY($1)` becomes `x = $1`. Returns the indexes of such arrays.
fn prepare_for_planning(query: &mut ast::Statement, oids: &[i32]) -> BTreeSet<usize> {
    let mut arrays = BTreeSet::new();
    parameters::cast_uuids_to_text(query);
    _ = walk::expressions_mut(query, |expr| {
        if let Some(&oid) = parameters::index(expr).and_then(|index| oids.get(index)).filter(|oid| **oid != 0)
            && let Ok(null) = parameters::literal(oid, None, false)
        {
            *expr = null;
        }
        if let Expr::AnyOp { left, compare_op, right, .. } | Expr::AllOp { left, compare_op, right } = expr
            && let Some(index) = parameters::index(right)
        {
            arrays.insert(index);
            *expr = Expr::BinaryOp { left: left.clone(), op: compare_op.clone(), right: right.clone() };
        }
        ControlFlow::<()>::Continue(())
    });
    arrays
}

/// The types of parameters by their names. The engine's own inference misses `HAVING`, `CASE` and functions.
fn types_in(plan: &LogicalPlan) -> BTreeMap<String, DataType> {
    let of_engine = plan.get_parameter_types().unwrap_or_default().into_iter();
    let of_engine = of_engine.filter_map(|(name, of)| Some((name, of.filter(|of| !of.is_null())?)));
    let mut types = of_engine.collect::<BTreeMap<_, _>>();
    _ = plan.apply_with_subqueries(|node| {
        let schema = merge_schema(&node.inputs());
        node.apply_expressions(|expr| {
            expr.apply(|expr| {
                for (operand, of) in operand_types(expr, &schema) {
                    if let logical_expr::Expr::Placeholder(parameter) = operand {
                        types.entry(parameter.id.clone()).or_insert(of);
                    }
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    types
}

/// Some operands of an expression, each with the type that it gets if it is a parameter.
fn operand_types<'a>(expr: &'a logical_expr::Expr, schema: &DFSchema) -> Vec<(&'a logical_expr::Expr, DataType)> {
    use logical_expr::Expr::{BinaryExpr, Case, Cast, Placeholder, ScalarFunction};
    let operands: Vec<_> = match expr {
        // Planning has added it, because the casts of the statement have already given their parameters a type.
        Cast(cast) => return vec![(&*cast.expr, cast.field.data_type().clone())],
        BinaryExpr(binary) => vec![&*binary.left, &*binary.right],
        Case(case) => case.when_then_expr.iter().map(|(_, then)| &**then).chain(case.else_expr.as_deref()).collect(),
        ScalarFunction(call) if UNIFYING_FUNCTIONS.contains(&call.name()) => call.args.iter().collect(),
        ScalarFunction(call) if call.args.iter().any(|argument| matches!(argument, Placeholder(_))) => {
            return call.args.iter().zip(numeric_arguments(call, schema)).collect();
        }
        _ => return Vec::new(),
    };
    let of = operands.iter().filter_map(|operand| operand.get_type(schema).ok()).find(|of| !of.is_null());
    operands.into_iter().filter_map(|operand| Some((operand, of.clone()?))).collect()
}

/// The type of each argument, if the parameters of a call have to be numbers. A client truncates a fraction to fit an
/// integer, so a parameter is a double wherever the function takes one.
fn numeric_arguments(call: &logical_expr::expr::ScalarFunction, schema: &DFSchema) -> Vec<DataType> {
    let with_parameters = |null: ScalarValue| {
        let is_parameter = |argument: &logical_expr::Expr| matches!(argument, logical_expr::Expr::Placeholder(_));
        call.args.iter().map(|it| if is_parameter(it) { lit(null.clone()) } else { it.clone() }).collect::<Vec<_>>()
    };
    let is_accepted = |arguments| call.func.call(arguments).get_type(schema).is_ok();
    let integers = with_parameters(ScalarValue::Int64(None));
    // Without an oid, a parameter is text already.
    if is_accepted(with_parameters(ScalarValue::Utf8(None))) || !is_accepted(integers.clone()) {
        return Vec::new();
    }
    let type_of = |index: usize| {
        let mut arguments = integers.clone();
        arguments[index] = lit(ScalarValue::Float64(None));
        if is_accepted(arguments) { DataType::Float64 } else { DataType::Int64 }
    };
    (0..integers.len()).map(type_of).collect()
}

/// Takes types from casts and row counts. As in Postgres, the first use of a parameter decides.
struct FromSyntax<'a>(&'a mut [i32]);

impl FromSyntax<'_> {
    fn assign(&mut self, expr: &Expr, oid: i32) {
        let index = parameters::index(nodes::without_parentheses(expr));
        if let Some(unknown @ 0) = index.and_then(|index| self.0.get_mut(index)) {
            *unknown = oid;
        }
    }
}

impl Visitor for FromSyntax<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let Expr::Cast { expr, data_type, .. } = expr {
            self.assign(expr, oid_of(data_type));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        let mut counts = Vec::from_iter(query.fetch.as_ref().and_then(|fetch| fetch.quantity.as_ref()));
        match &query.limit_clause {
            Some(LimitClause::LimitOffset { limit, offset, .. }) => {
                counts.extend(limit.iter().chain(offset.iter().map(|offset| &offset.value)));
            }
            Some(LimitClause::OffsetCommaLimit { offset, limit }) => counts.extend([offset, limit]),
            None => {}
        }
        counts.into_iter().for_each(|count| self.assign(count, PgType::Int8 as i32));
        ControlFlow::Continue(())
    }
}

fn oid_of(of: &ast::DataType) -> i32 {
    let is_oid = |of| nodes::type_name(of) == "oid";
    match of {
        ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(item, _)) => {
            if is_oid(item) {
                OID_ARRAY
            } else {
                scalar_type(item).array_oid()
            }
        }
        _ if is_oid(of) => OID,
        ast::DataType::Uuid => UUID,
        _ => scalar_type(of) as i32,
    }
}

/// A value of any other type arrives as text, and its cast converts it.
fn scalar_type(of: &ast::DataType) -> PgType {
    use ast::DataType as Sql;
    match of {
        Sql::Bool | Sql::Boolean => PgType::Bool,
        Sql::SmallInt(_) | Sql::Int2(_) => PgType::Int2,
        Sql::Int(_) | Sql::Integer(_) | Sql::Int4(_) => PgType::Int4,
        Sql::BigInt(_) | Sql::Int8(_) => PgType::Int8,
        Sql::Real | Sql::Float4 => PgType::Float4,
        Sql::Float(_) | Sql::Float8 | Sql::Double(_) | Sql::DoublePrecision => PgType::Float8,
        Sql::Numeric(_) | Sql::Decimal(_) => PgType::Numeric,
        Sql::Bytea => PgType::Bytea,
        Sql::Date => PgType::Date,
        Sql::Time(..) => PgType::Time,
        Sql::Timestamp(_, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => PgType::Timestamptz,
        Sql::Timestamp(..) => PgType::Timestamp,
        Sql::Interval { .. } => PgType::Interval,
        _ => PgType::Text,
    }
}

#[cfg(test)]
mod tests {
    use datafusion::{
        prelude::SessionContext,
        sql::sqlparser::{dialect::PostgreSqlDialect, parser::Parser},
    };
    use futures::FutureExt as _;

    use super::*;

    fn parse(query: &str) -> ast::Statement {
        Parser::parse_sql(&PostgreSqlDialect {}, query).unwrap().remove(0)
    }

    #[test]
    fn a_parameter_is_a_double_wherever_the_function_takes_one() {
        let state = SessionContext::new().state();
        for (call, expected) in [
            ("radians($1)", &[DataType::Float64][..]),
            ("sqrt($1)", &[DataType::Float64]),
            ("ln($1)", &[DataType::Float64]),
            ("round($1, $2)", &[DataType::Float64, DataType::Int64]),
            ("substr('abc', $1, $2)", &[DataType::Int64, DataType::Int64]),
            ("repeat('a', $1)", &[DataType::Int64]),
            ("left('a', $1)", &[DataType::Int64]),
        ] {
            let plan = state.create_logical_plan(&format!("SELECT {call}")).now_or_never().unwrap().unwrap();
            assert_eq!(Vec::from_iter(types_in(&plan).into_values()), expected, "{call}");
        }
    }

    #[test]
    fn only_untyped_text_that_is_cast_to_a_timestamp_keeps_its_offset() {
        let (text, timestamp) = (PgType::Text as i32, PgType::Timestamp as i32);
        let mut oids = [0, 0, timestamp, 0];
        let tree = parse("SELECT $1::timestamp, $2::timestamp, $3::timestamp, $4::int");
        keep_offsets(&tree, &mut oids, |index| index == 1);
        assert_eq!(oids, [text, 0, timestamp, 0]);
    }

    #[test]
    fn a_uuid_parameter_is_text() {
        let (mut tree, mut oids) = (parse("SELECT $1::uuid"), [0]);
        _ = tree.walk(&mut FromSyntax(&mut oids));
        parameters::substitute(&mut tree, &[parameters::literal(oids[0], Some(&[0xab; 16]), true).unwrap()]).unwrap();
        assert_eq!(tree.to_string(), "SELECT 'abababab-abab-abab-abab-abababababab'::TEXT");
    }
}
