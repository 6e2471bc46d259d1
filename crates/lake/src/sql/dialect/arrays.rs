//! DataFusion's functions that take a list and an item, such as `array_has`, reject decimals unless both have exactly
//! the same type. So they are planned with doubles, and `coercion` then casts their arguments to a common type.

use std::ops::ControlFlow;

use datafusion::{
    execution::SessionState,
    sql::sqlparser::ast::{self, BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Value},
};

use super::{ARRAY_ARGUMENT, mark};
use crate::sql::walk;

/// How many of the first arguments of a function are a list and its items. The others are positions or counts.
pub(super) fn list_and_items(function: &str) -> usize {
    match function {
        "array_has" | "array_position" | "array_positions" | "array_append" | "array_prepend" => 2,
        "array_remove" | "array_remove_n" | "array_remove_all" => 2,
        "array_replace" | "array_replace_n" | "array_replace_all" => 3,
        _ => 0,
    }
}

pub(super) fn mark_arguments(statement: &mut ast::Statement, state: &SessionState) {
    let mark_argument = |argument: &mut Expr| {
        *argument = mark(std::mem::replace(argument, Expr::value(Value::Null)), ARRAY_ARGUMENT);
    };
    _ = walk::expressions_mut(statement, |expr| {
        match expr {
            Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. }
                if !matches!(**right, Expr::Subquery(_)) =>
            {
                mark_argument(left);
                mark_argument(right);
            }
            // With a list, this is `array_append` or `array_prepend`.
            Expr::BinaryOp { left, op: BinaryOperator::StringConcat, right } => {
                mark_argument(left);
                mark_argument(right);
            }
            Expr::Function(ast::Function { name, args: FunctionArguments::List(list), .. }) => {
                // Each function has several names.
                let function = state.scalar_functions().get(&name.to_string().to_ascii_lowercase());
                for argument in
                    list.args.iter_mut().take(function.map_or(0, |function| list_and_items(function.name())))
                {
                    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = argument {
                        mark_argument(argument);
                    }
                }
            }
            _ => {}
        }
        ControlFlow::<()>::Continue(())
    });
}
