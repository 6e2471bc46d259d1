//! Patterns for times that the engine takes, and reads in another way than people expect.

use datafusion::sql::sqlparser::ast::{self, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Value};

use super::refusals::Refusal;
use crate::sql::Workaround;

pub(super) fn of_call(call: &ast::Function) -> Option<Refusal> {
    let FunctionArguments::List(list) = &call.args else { return None };
    let mut patterns = list.args.iter().skip(1).filter_map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(it)))
            if let Value::SingleQuotedString(text) = &it.value =>
        {
            Some(text)
        }
        _ => None,
    });
    match &*call.name.to_string().to_ascii_lowercase() {
        "to_char" | "date_format" => patterns
            .any(|pattern| !pattern.contains('%'))
            .then_some(("a pattern without % in to_char", "a pattern such as '%Y-%m-%d %H:%M:%S'")),
        name if name.starts_with("to_timestamp") || name == "to_unixtime" || name == "to_time" => {
            patterns.find_map(|pattern| of_parsing(pattern))
        }
        _ => None,
    }
}

fn of_parsing(pattern: &str) -> Option<Refusal> {
    let pattern = pattern.replace("%%", "");
    let fields = || pattern.split('%').skip(1).map(|rest| rest.trim_start_matches(['-', '_', '0']));
    let has = |letters: &str| fields().any(|rest| rest.starts_with(|letter| letters.contains(letter)));
    // These have both the hour and the minute.
    let is_whole = has("TRXrc+s") || has("M") && (has("Hk") || has("Il") && has("pP"));
    match () {
        // It would count nanoseconds, so that `.5` is five of them.
        () if has("f") => Some(("%f in a pattern", "%.f instead of .%f")),
        // It would give midnight.
        () if has("HkIlMSpP") && !is_whole && Workaround::IncompleteTimePattern.is_enabled() => Some((
            "a pattern with an incomplete time",
            "both %H and %M, or %I, %M and %p; add ':00' to the text for %M",
        )),
        () => None,
    }
}
