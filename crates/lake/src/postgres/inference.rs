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
    sql::sqlparser::ast::{self, Expr, LimitClause, TimezoneInfo, Visit as _, Visitor},
};

use super::{
    error::{NOT_SUPPORTED, PgError},
    nodes,
    parameters::{self, OID, OID_ARRAY},
    session::Session,
    types::PgType,
};

/// The arguments of each of these have a common type.
const UNIFYING_FUNCTIONS: [&str; 4] = ["coalesce", "nullif", "greatest", "least"];

impl Session {
    /// A parameter keeps the oid 0 if nothing determines its type.
    pub(super) async fn infer_parameters(&mut self, tree: &ast::Statement, oids: &mut [i32]) -> Result<(), PgError> {
        _ = tree.visit(&mut FromSyntax(oids));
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

/// The engine infers a type from the other operand of a comparison. So parameters of known types become typed nulls,
/// and `x = ANY($1)` becomes `x = $1`. Returns the indexes of such arrays.
fn prepare_for_planning(query: &mut ast::Statement, oids: &[i32]) -> BTreeSet<usize> {
    let mut arrays = BTreeSet::new();
    _ = ast::visit_expressions_mut(query, |expr| {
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
                if let Some((operands, of)) = operand_type(expr, &schema) {
                    for operand in operands {
                        if let logical_expr::Expr::Placeholder(parameter) = operand {
                            types.entry(parameter.id.clone()).or_insert_with(|| of.clone());
                        }
                    }
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    types
}

/// Some operands of an expression, and the type for those of them that are parameters.
fn operand_type<'a>(
    expr: &'a logical_expr::Expr,
    schema: &DFSchema,
) -> Option<(Vec<&'a logical_expr::Expr>, DataType)> {
    use logical_expr::Expr::{BinaryExpr, Case, Cast, Placeholder, ScalarFunction};
    let operands: Vec<_> = match expr {
        // Planning has added it, because the casts of the statement have already given their parameters a type.
        Cast(cast) => return Some((vec![&*cast.expr], cast.field.data_type().clone())),
        BinaryExpr(binary) => vec![&*binary.left, &*binary.right],
        Case(case) => case.when_then_expr.iter().map(|(_, then)| &**then).chain(case.else_expr.as_deref()).collect(),
        ScalarFunction(call) if UNIFYING_FUNCTIONS.contains(&call.name()) => call.args.iter().collect(),
        ScalarFunction(call) if call.args.iter().any(|argument| matches!(argument, Placeholder(_))) => {
            let is_accepted = |null: &ScalarValue| {
                let typed =
                    call.args.iter().map(|it| if let Placeholder(_) = it { lit(null.clone()) } else { it.clone() });
                call.func.call(typed.collect()).get_type(schema).is_ok()
            };
            // Without an oid, a parameter is text already.
            let needs_integers = !is_accepted(&ScalarValue::Utf8(None)) && is_accepted(&ScalarValue::Int64(None));
            return needs_integers.then(|| (call.args.iter().collect(), DataType::Int64));
        }
        _ => return None,
    };
    let of = operands.iter().filter_map(|operand| operand.get_type(schema).ok()).find(|of| !of.is_null())?;
    Some((operands, of))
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
