//! Lets unquoted names match in any case.
//!
//! DataFusion either compares names exactly or converts them to lowercase, which would hide a field such as `userId`.
//! So it compares exactly, and this gives all unquoted spellings of a name the same one. Topic names keep their case,
//! and so do the keys of maps.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    ops::ControlFlow,
};

use datafusion::{
    arrow::datatypes::{DataType, Field, SchemaRef},
    sql::sqlparser::ast::{
        self, AccessExpr, ExcludeSelectItem, Expr, Ident, JoinConstraint, NamedWindowExpr, ObjectName, ObjectNamePart,
        SelectItem, SelectItemQualifiedWildcardKind, TableAlias, TableFactor, VisitorMut, WildcardAdditionalOptions,
        WindowType,
    },
};
use options::Dialect;

use crate::sql::walk::{self, WalkMut as _};

/// Marks the parts of `a.b[1].c` as respelled. They are visited again as expressions, but are not all columns.
const TEMPORARY_QUOTE: char = '\0';

/// Converts a name to lowercase unless it is quoted, as PostgreSQL does.
pub(super) fn fold(name: &mut Ident) {
    if name.quote_style.is_none() {
        name.value.make_ascii_lowercase();
    }
}

/// The spellings of some names, by their lowercase form.
#[derive(Debug, Default)]
struct Spellings {
    /// Names that cannot change: those of topics and fields, and quoted aliases.
    fixed: HashMap<String, BTreeSet<String>>,
    /// The first spelling of each unquoted alias.
    aliases: HashMap<String, String>,
    /// In PostgreSQL's dialect, the quoted aliases with uppercase letters. Only a quoted name can refer to them.
    exact: HashSet<String>,
    dialect: Dialect,
}

impl Spellings {
    fn new(dialect: Dialect) -> Self {
        Self { dialect, ..Self::default() }
    }

    /// Adds a name that the statement defines, in the spelling that it has there.
    fn add_definition(&mut self, name: &Ident) {
        let has_uppercase = name.value.bytes().any(|byte| byte.is_ascii_uppercase());
        if self.dialect == Dialect::Postgres && name.quote_style.is_some() && has_uppercase {
            self.exact.insert(name.value.clone());
        } else {
            self.add_fixed(&name.value);
        }
    }

    fn add_fixed(&mut self, name: &str) {
        self.fixed.entry(name.to_ascii_lowercase()).or_default().insert(name.to_owned());
    }

    fn add_alias(&mut self, alias: &Ident) {
        match alias.quote_style {
            Some(_) => self.add_definition(alias),
            None => _ = self.aliases.entry(alias.value.to_ascii_lowercase()).or_insert_with(|| alias.value.clone()),
        }
    }

    /// Returns whether the name is known. An exact match wins, then the lowercase one. Other ambiguous names remain.
    fn respell(&self, name: &mut Ident) -> bool {
        let lowercase = name.value.to_ascii_lowercase();
        let spelling = match self.fixed.get(&lowercase) {
            Some(fixed) if fixed.len() == 1 => fixed.first(),
            Some(fixed) => fixed.get(&name.value).or_else(|| fixed.get(&lowercase)).or(Some(&name.value)),
            None => self.aliases.get(&lowercase),
        };
        let Some(spelling) = spelling.cloned() else {
            return name.quote_style.is_some() && self.exact.contains(&name.value);
        };
        if name.quote_style.is_none() {
            name.value = spelling;
        }
        true
    }
}

fn identifiers_of(name: &mut ObjectName) -> Vec<&mut Ident> {
    let parts = name.0.iter_mut();
    parts.filter_map(|part| if let ObjectNamePart::Identifier(part) = part { Some(part) } else { None }).collect()
}

fn alias_of(factor: &mut TableFactor) -> Option<&mut TableAlias> {
    match factor {
        TableFactor::Table { alias, .. }
        | TableFactor::Derived { alias, .. }
        | TableFactor::Function { alias, .. }
        | TableFactor::UNNEST { alias, .. }
        | TableFactor::NestedJoin { alias, .. } => alias.as_mut(),
        _ => None,
    }
}

/// Spells each reference to a common table expression like its definition. All other relations are then topics.
pub(in crate::sql) fn match_relations(statement: &mut ast::Statement, dialect: Dialect) {
    _ = statement.walk_mut(&mut CommonTables(dialect));
}

struct CommonTables(Dialect);

impl VisitorMut for CommonTables {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        fn respell_references(query: &mut ast::Query, visible: &Spellings) {
            _ = walk::relations_mut(query, |relation| {
                if let [name] = &mut identifiers_of(relation)[..] {
                    visible.respell(name);
                }
                ControlFlow::<()>::Continue(())
            });
        }
        let Some(mut with) = query.with.take() else { return ControlFlow::Continue(()) };
        let mut visible = Spellings::new(self.0);
        for table in &mut with.cte_tables {
            if with.recursive {
                visible.add_definition(&table.alias.name);
            }
            respell_references(&mut table.query, &visible);
            visible.add_definition(&table.alias.name);
        }
        respell_references(query, &visible);
        query.with = Some(with);
        ControlFlow::Continue(())
    }
}

/// Respells columns, struct fields, table aliases and windows. `topics` has the columns of the statement's topics.
pub(in crate::sql) fn match_columns(statement: &mut ast::Statement, topics: &[(String, SchemaRef)], dialect: Dialect) {
    let mut names = Names { relations: Spellings::new(dialect), columns: Spellings::new(dialect), ..Names::default() };
    for (topic, schema) in topics {
        for field in schema.fields() {
            names.columns.add_fixed(field.name());
            names.topic_columns.entry(topic.clone()).or_default().add_fixed(field.name());
            names.add_nested_fields(field, field.data_type());
        }
    }
    _ = statement.walk_mut(&mut Definitions(&mut names));
    if dialect == Dialect::Postgres {
        let aliases = names.columns.aliases.values_mut().chain(names.relations.aliases.values_mut());
        aliases.for_each(|alias| alias.make_ascii_lowercase());
    }
    _ = statement.walk_mut(&mut names);
}

#[derive(Debug, Default)]
struct Names {
    relations: Spellings,
    columns: Spellings,
    /// The fields of structs.
    fields: Spellings,
    /// The columns and fields that are maps.
    maps: HashSet<String>,
    /// These decide where two topics spell a column differently.
    topic_columns: HashMap<String, Spellings>,
    /// The table that each lowercase qualifier stands for, or `None` if it is a subquery or has several meanings.
    qualifiers: HashMap<String, Option<String>>,
}

/// Collects the names that a statement defines.
struct Definitions<'a>(&'a mut Names);

impl VisitorMut for Definitions<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        for table in query.with.iter().flat_map(|with| &with.cte_tables) {
            table.alias.columns.iter().for_each(|column| self.0.columns.add_alias(&column.name));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<()> {
        for item in &select.projection {
            if let SelectItem::ExprWithAlias { alias, .. } = item {
                self.0.columns.add_alias(alias);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        let table = match factor {
            TableFactor::Table { name, .. } => identifiers_of(name).pop().map(|name| name.value.clone()),
            _ => None,
        };
        let qualifier = match (alias_of(factor), &table) {
            (Some(alias), _) => {
                alias.columns.iter().for_each(|column| self.0.columns.add_alias(&column.name));
                self.0.relations.add_alias(&alias.name);
                &alias.name.value
            }
            (None, Some(table)) => {
                self.0.relations.add_fixed(table);
                table
            }
            (None, None) => return ControlFlow::Continue(()),
        };
        let meaning = self.0.qualifiers.entry(qualifier.to_ascii_lowercase()).or_insert_with(|| table.clone());
        if *meaning != table {
            *meaning = None;
        }
        ControlFlow::Continue(())
    }
}

impl Names {
    fn add_nested_fields(&mut self, parent: &Field, data_type: &DataType) {
        match data_type {
            DataType::Struct(fields) => {
                for field in fields {
                    self.fields.add_fixed(field.name());
                    self.add_nested_fields(field, field.data_type());
                }
            }
            DataType::List(item) => self.add_nested_fields(parent, item.data_type()),
            DataType::Map(..) => _ = self.maps.insert(parent.name().clone()),
            _ => {}
        }
    }

    /// A subquery names a column after the field that it selects. The names that functions give are lowercase.
    fn column(&self, name: &mut Ident) {
        if !self.columns.respell(name) && !self.fields.respell(name) {
            fold(name);
        }
    }

    /// Respells `[[database.]schema.][table.]column[.field…]`.
    fn path(&self, mut parts: Vec<&mut Ident>) {
        let candidates = parts.len().saturating_sub(1).min(3);
        let is_schema = |part: &Ident| {
            ["milena", "public", "latest", "raw"].iter().any(|schema| part.value.eq_ignore_ascii_case(schema))
        };
        let mut topic = None;
        let mut column_index = 0;
        for (index, part) in parts.iter_mut().enumerate().take(candidates) {
            if self.relations.respell(part) {
                let table = self.qualifiers.get(&part.value.to_ascii_lowercase()).and_then(Option::as_ref);
                topic = table.and_then(|table| self.topic_columns.get(table));
                column_index = index + 1;
                break;
            }
            if !is_schema(part) {
                break;
            }
        }
        let [column, fields @ ..] = &mut parts[column_index..] else { return };
        if !topic.is_some_and(|topic| topic.respell(column)) {
            self.column(column);
        }
        let mut is_map = self.maps.contains(&column.value);
        for field in fields {
            if !is_map {
                self.fields.respell(field);
                is_map = self.maps.contains(&field.value);
            }
        }
    }

    fn wildcard(&self, options: &mut WildcardAdditionalOptions) {
        let excluded = match &mut options.opt_exclude {
            Some(ExcludeSelectItem::Single(name)) => std::slice::from_mut(name),
            Some(ExcludeSelectItem::Multiple(names)) => &mut names[..],
            None => &mut [],
        };
        excluded.iter_mut().flat_map(identifiers_of).for_each(|name| self.column(name));
        if let Some(except) = &mut options.opt_except {
            self.column(&mut except.first_element);
            except.additional_elements.iter_mut().for_each(|name| self.column(name));
        }
        for replacement in options.opt_replace.iter_mut().flat_map(|replace| &mut replace.items) {
            self.column(&mut replacement.column_name);
        }
    }

    fn join_keys(&self, from: &mut ast::TableWithJoins) {
        use ast::JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
        for join in &mut from.joins {
            if let Join(on) | Inner(on) | Left(on) | LeftOuter(on) | Right(on) | RightOuter(on) | FullOuter(on) =
                &mut join.join_operator
                && let JoinConstraint::Using(keys) = on
            {
                keys.iter_mut().flat_map(identifiers_of).for_each(|key| self.column(key));
            }
        }
    }
}

fn path_of(expr: &mut Expr) -> Vec<&mut Ident> {
    match expr {
        Expr::Identifier(name) => vec![name],
        Expr::CompoundIdentifier(parts) => parts.iter_mut().collect(),
        _ => Vec::new(),
    }
}

impl VisitorMut for Names {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        for table in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            table.alias.columns.iter_mut().for_each(|column| self.column(&mut column.name));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<()> {
        for item in &mut select.projection {
            match item {
                SelectItem::ExprWithAlias { alias, .. } => self.column(alias),
                SelectItem::Wildcard(options) => self.wildcard(options),
                SelectItem::QualifiedWildcard(kind, options) => {
                    if let SelectItemQualifiedWildcardKind::ObjectName(name) = kind
                        && let Some(table) = identifiers_of(name).pop()
                    {
                        self.relations.respell(table);
                    }
                    self.wildcard(options);
                }
                _ => {}
            }
        }
        select.from.iter_mut().for_each(|from| self.join_keys(from));
        for ast::NamedWindowDefinition(name, definition) in &mut select.named_window {
            fold(name);
            match definition {
                NamedWindowExpr::NamedWindow(base) => fold(base),
                NamedWindowExpr::WindowSpec(window) => window.window_name.iter_mut().for_each(fold),
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let Some(alias) = alias_of(factor) {
            self.relations.respell(&mut alias.name);
            alias.columns.iter_mut().for_each(|column| self.column(&mut column.name));
        }
        if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
            self.join_keys(table_with_joins);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::CompoundFieldAccess { root, access_chain } => {
                let mut parts = path_of(root);
                let has_column = !parts.is_empty();
                for step in access_chain {
                    if let AccessExpr::Dot(field) = step {
                        parts.extend(path_of(field));
                    }
                }
                if has_column {
                    self.path(parts.iter_mut().map(|part| &mut **part).collect());
                } else {
                    parts.iter_mut().for_each(|field| _ = self.fields.respell(field));
                }
                parts.into_iter().for_each(|part| _ = part.quote_style.get_or_insert(TEMPORARY_QUOTE));
            }
            Expr::Function(ast::Function { over: Some(WindowType::NamedWindow(name)), .. }) => fold(name),
            Expr::Function(ast::Function { over: Some(WindowType::WindowSpec(window)), .. }) => {
                window.window_name.iter_mut().for_each(fold);
            }
            _ => {
                let mut parts = path_of(expr);
                self.path(parts.iter_mut().map(|part| &mut **part).collect());
                parts.into_iter().for_each(|part| _ = part.quote_style.take_if(|quote| *quote == TEMPORARY_QUOTE));
            }
        }
        ControlFlow::Continue(())
    }
}
