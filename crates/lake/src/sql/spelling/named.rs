//! Gives casts and subqueries names of their own. The engine finds expressions by their names, and a cast has that of
//! what it casts. So `ORDER BY sum(n)` would sort by `sum(n)::text`.

use std::hash::BuildHasher as _;

use datafusion::{
    arrow::datatypes::{DataType, FieldRef},
    common::Result,
    logical_expr::{
        ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility,
        simplify::{ExprSimplifyResult, SimplifyContext},
    },
    sql::sqlparser::ast,
};

use crate::sql::Workaround;

const SYNONYMS: [(&str, &str); 4] =
    [("integer", "int"), ("varchar", "text"), ("double precision", "double"), ("float8", "double")];

/// A constant needs no name, and some clauses take nothing else. But only a user's cast may round text to a decimal.
pub(super) fn name_cast(expr: &mut ast::Expr) {
    if !Workaround::CastNames.is_enabled() {
        return;
    }
    let ast::Expr::Cast { expr: inner, data_type, kind, .. } = expr else { return };
    use ast::DataType::{Dec, Decimal, Numeric};
    if !matches!(**inner, ast::Expr::Value(_)) || matches!(data_type, Decimal(_) | Numeric(_) | Dec(_)) {
        let is_try = matches!(kind, ast::CastKind::TryCast | ast::CastKind::SafeCast);
        let of = data_type.to_string().to_lowercase();
        let of = SYNONYMS.iter().find(|(other, _)| *other == of).map_or(&*of, |(_, usual)| usual);
        let of = format!("{of}{}", if is_try { "?" } else { "" });
        super::wrap(expr, Named::CAST, [ast::Expr::value(ast::Value::SingleQuotedString(of))]);
    }
}

/// The engine also overlooks that a subquery without a row is null.
pub(super) fn name_subquery(expr: &mut ast::Expr) {
    let hash = foldhash::fast::FixedState::default().hash_one(expr.to_string());
    super::wrap(expr, Named::SUBQUERY, [ast::Expr::value(ast::Value::SingleQuotedString(format!("{hash:x}")))]);
}

/// The opposite, behind `ANY` and `ALL`.
pub(super) fn unname_subquery(expr: &mut ast::Expr) {
    if let ast::Expr::Function(ast::Function { name, args: ast::FunctionArguments::List(list), .. }) = expr
        && name.to_string() == Named::SUBQUERY
        && let Some(ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(subquery))) = list.args.first()
    {
        *expr = subquery.clone();
    }
}

/// Its first argument.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(in crate::sql) struct Named(&'static str, Signature);

impl Named {
    pub(in crate::sql) const CAST: &str = "cast_as";
    pub(in crate::sql) const SUBQUERY: &str = "subquery";

    pub(in crate::sql) fn new(name: &'static str) -> Self {
        Self(name, Signature::any(2, Volatility::Immutable))
    }
}

impl ScalarUDFImpl for Named {
    fn name(&self) -> &str {
        self.0
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types[0].clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let own = args.arg_fields[0].as_ref().clone();
        let is_optional = own.is_nullable() || self.0 == Self::SUBQUERY;
        Ok(own.with_nullable(is_optional).into())
    }

    fn simplify(&self, mut args: Vec<Expr>, _: &SimplifyContext) -> Result<ExprSimplifyResult> {
        Ok(match self.0 {
            Self::CAST => ExprSimplifyResult::Simplified(args.swap_remove(0)),
            _ => ExprSimplifyResult::Original(args),
        })
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(args.args.swap_remove(0))
    }
}
