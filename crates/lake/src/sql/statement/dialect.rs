//! The dialect for statements that are not Postgres', such as those with `* EXCLUDE`.

use std::any::TypeId;

use datafusion::sql::sqlparser::{
    dialect::{Dialect, GenericDialect, PostgreSqlDialect, Precedence},
    parser::{Parser, ParserError},
};

/// The parser's generic dialect with the precedence and the numbers of Postgres. One clause of another dialect must not
/// change what the rest of a statement means.
#[derive(Debug)]
pub(super) struct Lenient;

macro_rules! yes {
    ($($method:ident)*) => {
        $(fn $method(&self) -> bool {
            true
        })*
    };
}

impl Dialect for Lenient {
    fn dialect(&self) -> TypeId {
        TypeId::of::<GenericDialect>()
    }

    fn is_delimited_identifier_start(&self, letter: char) -> bool {
        GenericDialect.is_delimited_identifier_start(letter)
    }

    fn is_identifier_start(&self, letter: char) -> bool {
        PostgreSqlDialect {}.is_identifier_start(letter)
    }

    fn is_identifier_part(&self, letter: char) -> bool {
        PostgreSqlDialect {}.is_identifier_part(letter)
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        PostgreSqlDialect {}.get_next_precedence(parser)
    }

    fn prec_value(&self, precedence: Precedence) -> u8 {
        PostgreSqlDialect {}.prec_value(precedence)
    }

    // What Postgres has, too.
    yes! {
        allow_extract_custom allow_extract_single_quotes supports_array_typedef_with_brackets
        supports_bitwise_shift_operators supports_comma_separated_trim supports_empty_projections
        supports_filter_during_aggregation supports_group_by_expr supports_interval_options supports_nested_comments
        supports_notnull_operator supports_numeric_literal_underscores supports_string_escape_constant
        supports_unicode_string_literal
    }

    // What the engine understands.
    yes! {
        support_map_literal_syntax supports_dictionary_syntax supports_extract_comma_syntax supports_from_first_select
        supports_limit_comma supports_named_fn_args_with_assignment_operator supports_parens_around_table_factor
        supports_pipe_operator supports_projection_trailing_commas supports_select_wildcard_except
        supports_select_wildcard_exclude supports_select_wildcard_replace supports_struct_literal
        supports_values_as_table_factor supports_window_clause_named_window_reference
        supports_window_function_null_treatment_arg
    }

    // What is refused with advice.
    yes! {
        supports_connect_by supports_group_by_with_modifier supports_limit_by supports_prewhere supports_select_format
        supports_select_wildcard_ilike supports_select_wildcard_rename supports_settings
    }
}
