//! Gives a cast a name of its own. The engine finds expressions by their names, and a cast has that of what it casts.
//! So `ORDER BY sum(n)` would sort by `sum(n)::text`.

use datafusion::{
    arrow::datatypes::{DataType, FieldRef},
    common::Result,
    logical_expr::{
        ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility,
        simplify::{ExprSimplifyResult, SimplifyContext},
    },
    sql::sqlparser::ast,
};

const NAME: &str = "cast_as";

const SYNONYMS: [(&str, &str); 4] =
    [("integer", "int"), ("varchar", "text"), ("double precision", "double"), ("float8", "double")];

/// A constant needs no name, and some clauses take nothing else.
pub(super) fn name(expr: &mut ast::Expr) {
    let ast::Expr::Cast { expr: inner, data_type, kind, .. } = expr else { return };
    if !matches!(**inner, ast::Expr::Value(_)) {
        let is_try = matches!(kind, ast::CastKind::TryCast | ast::CastKind::SafeCast);
        let of = data_type.to_string().to_lowercase();
        let of = SYNONYMS.iter().find(|(other, _)| *other == of).map_or(&*of, |(_, usual)| usual);
        let of = format!("{of}{}", if is_try { "?" } else { "" });
        super::wrap(expr, NAME, [ast::Expr::value(ast::Value::SingleQuotedString(of))]);
    }
}

/// Its first argument. It is gone before a query runs.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(in crate::sql) struct CastAs(Signature);

impl CastAs {
    pub(in crate::sql) fn new() -> Self {
        Self(Signature::any(2, Volatility::Immutable))
    }
}

impl ScalarUDFImpl for CastAs {
    fn name(&self) -> &str {
        NAME
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types[0].clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(args.arg_fields[0].clone())
    }

    fn simplify(&self, mut args: Vec<Expr>, _: &SimplifyContext) -> Result<ExprSimplifyResult> {
        Ok(ExprSimplifyResult::Simplified(args.swap_remove(0)))
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(args.args.swap_remove(0))
    }
}
