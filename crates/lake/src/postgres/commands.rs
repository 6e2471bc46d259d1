//! What each kind of statement does. Transactions change nothing: each query sees what is committed when it starts.

use std::{ops::ControlFlow, sync::Arc};

use datafusion::{
    arrow::datatypes::{DataType, SchemaRef},
    sql::sqlparser::ast::{
        self, CloseCursor, ContextModifier, DeclareType, Expr, FetchDirection, Ident, Reset, Set,
        TransactionIsolationLevel, TransactionMode, Value,
    },
};

use super::{
    catalog,
    error::{NOT_SUPPORTED, PgError, error},
    session::{Rows, Session, no_cursor},
    settings::VERSION,
    types::PgType,
};
use crate::sql::{
    self, Answer, DATABASE,
    statement::{self, Statement, only_reads},
};

pub(super) enum Outcome {
    Empty,
    /// With the tag of its completion.
    Done(&'static str),
    Rows(Box<Rows>, &'static str),
    /// So many rows of a cursor.
    Fetch(String, usize),
}

/// As in Postgres, a name without quotes is in lower case.
fn name_of(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_lowercase() }
}

fn unsupported(what: &str) -> PgError {
    error(NOT_SUPPORTED, format!("{what} is not supported"))
}

impl Session {
    pub(super) async fn parse(&mut self, text: &str) -> Result<Vec<Statement>, PgError> {
        let statements = statement::parse_with_advice(&self.user, text).await?;
        Ok(self.server.catalog.adapt(text, statements))
    }

    pub(super) async fn start(&mut self, statement: Statement) -> Result<Outcome, PgError> {
        match statement {
            Statement::Copy { .. } => {
                Err(error(NOT_SUPPORTED, "this server does not write files; run COPY with `milena sql`"))
            }
            Statement::Other(other) => self.command(*other).await,
            statement => Ok(Outcome::Rows(Rows::new(self.answer(statement).await?), "SELECT")),
        }
    }

    async fn answer(&mut self, mut statement: Statement) -> Result<Answer, PgError> {
        let (user, server) = (Arc::clone(&self.user), Arc::clone(&self.server));
        if let Statement::Query(query) = &mut statement {
            self.fill_in(query)?;
            if server.catalog.is_about(query) {
                let (catalog, settings) = (self.catalog.clone(), self.settings.clone());
                let (answer, warning) =
                    self.guarded(catalog.answer(&server.catalog, (&user, &settings), query)).await?;
                warning.iter().for_each(|warning| self.output.warn(warning));
                return Ok(answer);
            }
        }
        self.guarded(Answer::start(&user, &user.engine.state, &statement, &Arc::default())).await
    }

    async fn plan(&mut self, query: &ast::Statement) -> Result<datafusion::logical_expr::LogicalPlan, PgError> {
        let (user, server, mut query) = (Arc::clone(&self.user), Arc::clone(&self.server), query.clone());
        self.fill_in(&mut query)?;
        if server.catalog.is_about(&query) {
            return Ok(catalog::plan_alone(&server.catalog, &self.settings, &query).await?);
        }
        self.guarded(sql::plan(&user, &user.engine.state, &query)).await
    }

    /// The columns of a statement's answer. Nothing is done that the client could notice.
    pub(super) async fn columns(&mut self, statement: Statement) -> Result<Option<SchemaRef>, PgError> {
        match &statement {
            Statement::Query(query) => {
                let schema = Arc::clone(self.plan(query).await?.schema().inner());
                return Ok(Some(if self.server.catalog.is_about(query) {
                    schema
                } else {
                    sql::named(&schema, query, self.server.engine.dialect)
                }));
            }
            Statement::Other(other)
                if !matches!(**other, ast::Statement::ShowVariable { .. } | ast::Statement::Fetch { .. }) =>
            {
                return Ok(None);
            }
            _ => {}
        }
        let outcome = self.start(statement).await?;
        self.schema_of(&outcome)
    }

    /// Finds types for the parameters whose oid is 0, by what they are compared with.
    pub(super) async fn infer_parameters(&mut self, statement: &Statement, oids: &mut [i32]) -> Result<(), PgError> {
        let (Statement::Query(query), true) = (statement, oids.contains(&0)) else { return Ok(()) };
        let mut types = match self.plan(query).await {
            Ok(plan) => plan.get_parameter_types().unwrap_or_default(),
            // The statement may still work with its values.
            Err(PgError::Sent { code, .. }) if code.starts_with("42") || code == NOT_SUPPORTED => Default::default(),
            Err(error) => return Err(error),
        };
        // The engine does not look at casts, or at `ANY` and `ALL`.
        _ = ast::visit_expressions(&**query, |expr| {
            if let Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } = expr {
                let known = types.entry(right.to_string()).or_default();
                known.get_or_insert_with(|| DataType::new_list(DataType::Utf8, true));
            }
            if let Expr::Cast { expr, data_type, .. } = expr {
                let to = match data_type {
                    ast::DataType::Int(_) | ast::DataType::Integer(_) | ast::DataType::Int4(_) => Some(DataType::Int32),
                    ast::DataType::BigInt(_) | ast::DataType::Int8(_) => Some(DataType::Int64),
                    ast::DataType::Float8 | ast::DataType::DoublePrecision => Some(DataType::Float64),
                    _ => None,
                };
                if let (Expr::Value(value), Some(to)) = (&**expr, to)
                    && let Value::Placeholder(name) = &value.value
                {
                    types.insert(name.clone(), Some(to));
                }
            }
            ControlFlow::<()>::Continue(())
        });
        for (index, oid) in oids.iter_mut().enumerate().filter(|(_, oid)| **oid == 0) {
            *oid = match types.remove(&format!("${}", index + 1)).flatten() {
                Some(DataType::List(item)) => {
                    let of = PgType::of(item.data_type());
                    PgType::ALL.iter().find(|(own, ..)| *own == of).map_or(0, |(.., array)| *array)
                }
                Some(DataType::Null) | None => 0,
                Some(other) => PgType::of(&other) as i32,
            };
        }
        Ok(())
    }

    /// Replaces the functions that describe the connection by their values.
    fn fill_in(&self, query: &mut ast::Statement) -> Result<(), PgError> {
        // Many records have a field `user`.
        let has_tables = ast::visit_relations(&*query, |_| ControlFlow::Break(())).is_break();
        let reads_topics = has_tables && !self.server.catalog.is_about(query);
        let value = |expr: &Expr| -> Result<Option<String>, PgError> {
            let (name, arguments) = match expr {
                Expr::Function(function) => (function.name.to_string().to_lowercase(), function.args.to_string()),
                _ => return Ok(None),
            };
            Ok(Some(match (name.trim_start_matches("pg_catalog."), arguments.as_str()) {
                ("version", "()") => format!("PostgreSQL {VERSION} (Milena {})", env!("CARGO_PKG_VERSION")),
                ("current_database" | "current_catalog", "" | "()") => DATABASE.to_owned(),
                ("current_schema", "" | "()") => "public".to_owned(),
                ("current_user" | "session_user", "" | "()") => self.settings.user().to_owned(),
                ("user", "") if !reads_topics => self.settings.user().to_owned(),
                ("current_setting", name) if name.starts_with("('") => {
                    self.settings.get(name[2..].split('\'').next().unwrap_or_default())?.1.to_owned()
                }
                _ => return Ok(None),
            }))
        };
        let text = |text| Expr::value(Value::SingleQuotedString(text));
        // The column keeps the name of the function.
        if let ast::Statement::Query(query) = query
            && let ast::SetExpr::Select(select) = &mut *query.body
        {
            for item in &mut select.projection {
                if let ast::SelectItem::UnnamedExpr(expr @ Expr::Function(function)) = &*item
                    && let (Some(value), Some(name)) = (value(expr)?, function.name.0.last())
                {
                    let alias = Ident::with_quote('"', name.to_string().to_lowercase());
                    *item = ast::SelectItem::ExprWithAlias { expr: text(value), alias };
                }
            }
        }
        let filled = ast::visit_expressions_mut(query, |expr| match value(expr) {
            Ok(value) => {
                value.into_iter().for_each(|value| *expr = text(value));
                ControlFlow::Continue(())
            }
            Err(error) => ControlFlow::Break(error),
        });
        filled.break_value().map_or(Ok(()), Err)
    }

    async fn command(&mut self, statement: ast::Statement) -> Result<Outcome, PgError> {
        use ast::Statement as S;
        Ok(Outcome::Done(match statement {
            S::StartTransaction { modes, statements, .. } if statements.is_empty() => {
                check_modes(&modes)?;
                self.is_in_transaction = true;
                "BEGIN"
            }
            S::Commit { chain, .. } | S::Rollback { chain, savepoint: None } => {
                self.end_transaction();
                self.portals.clear();
                self.is_in_transaction = chain;
                if matches!(statement, S::Commit { .. }) { "COMMIT" } else { "ROLLBACK" }
            }
            S::Rollback { .. } => "ROLLBACK",
            S::Savepoint { .. } => "SAVEPOINT",
            S::ReleaseSavepoint { .. } => "RELEASE",
            S::Set(set) => self.set(set).map(|()| "SET")?,
            S::Reset(reset) => {
                match reset.reset {
                    Reset::ALL => self.settings.reset_all(),
                    Reset::ConfigurationParameter(name) if name.to_string().eq_ignore_ascii_case("all") => {
                        self.settings.reset_all()
                    }
                    Reset::ConfigurationParameter(name) => self.settings.set(&name.to_string(), None)?,
                }
                "RESET"
            }
            S::ShowVariable { variable } => {
                let name = variable.iter().map(name_of).collect::<Vec<_>>().join(" ");
                let answer = if name == "all" {
                    let (names, values) =
                        self.settings.all().map(|(name, value)| (name.to_owned(), value.to_owned())).unzip();
                    Answer::of_texts([("name", names), ("setting", values)])
                } else {
                    let (name, value) = self.settings.get(&name)?;
                    Answer::of_texts([(name, vec![value.to_owned()])])
                };
                return Ok(Outcome::Rows(Rows::new(answer?), "SHOW"));
            }
            S::Declare { mut stmts } if stmts.len() == 1 => {
                self.declare(stmts.remove(0)).await.map(|()| "DECLARE CURSOR")?
            }
            S::Fetch { name, direction, into: None, .. } => {
                let rows = match direction {
                    FetchDirection::Next | FetchDirection::Forward { limit: None } => Some(1),
                    FetchDirection::All | FetchDirection::ForwardAll => Some(usize::MAX),
                    FetchDirection::Count { limit } | FetchDirection::Forward { limit: Some(limit) } => {
                        limit.to_string().parse().ok()
                    }
                    _ => None,
                };
                return Ok(Outcome::Fetch(
                    name_of(&name),
                    rows.ok_or_else(|| unsupported("moving a cursor backward"))?,
                ));
            }
            S::Close { cursor } => {
                match cursor {
                    CloseCursor::All => self.cursors.clear(),
                    CloseCursor::Specific { name } => {
                        _ = self.cursors.remove(&name_of(&name)).ok_or_else(|| no_cursor(&name.value))?
                    }
                }
                "CLOSE CURSOR"
            }
            S::Deallocate { name, .. } => {
                self.prepared.retain(|own, _| *own != name_of(&name) && name_of(&name) != "all");
                "DEALLOCATE"
            }
            S::Discard { object_type } => {
                if object_type == ast::DiscardObject::ALL {
                    self.settings.reset_all();
                    self.prepared.clear();
                    self.cursors.clear();
                }
                "DISCARD ALL"
            }
            S::Prepare { .. } | S::Execute { .. } => return Err(unsupported("PREPARE as a statement")),
            _ => return Err(only_reads().into()),
        }))
    }

    fn set(&mut self, set: Set) -> Result<(), PgError> {
        let text = |expr: &Expr| match expr {
            Expr::Value(value) => value.clone().into_string().unwrap_or_else(|| value.to_string()),
            Expr::Identifier(name) => name.value.clone(),
            other => other.to_string(),
        };
        let (name, value, is_local) = match set {
            Set::SingleAssignment { scope, variable, values, .. } => {
                let value = values.iter().map(text).collect::<Vec<_>>().join(", ");
                (variable.to_string().replace('"', ""), value, scope == Some(ContextModifier::Local))
            }
            Set::SetTimeZone { local, value } => ("timezone".to_owned(), text(&value), local),
            Set::SetNames { charset_name, .. } => ("client_encoding".to_owned(), charset_name.value, false),
            Set::SetTransaction { modes, snapshot: None, .. } => return check_modes(&modes),
            _ => return Err(unsupported("this kind of SET")),
        };
        let value = Some(value.as_str()).filter(|value| !value.eq_ignore_ascii_case("default"));
        match &mut self.outer_settings {
            Some(outer) if !is_local => outer.set(&name, value)?,
            outer @ None if is_local => *outer = Some(self.settings.clone()),
            _ => {}
        }
        self.settings.set(&name, value)?;
        if name.eq_ignore_ascii_case("application_name") {
            self.output.parameter_status("application_name", self.settings.get(&name)?.1);
        }
        Ok(())
    }

    async fn declare(&mut self, declare: ast::Declare) -> Result<(), PgError> {
        let ast::Declare {
            names,
            declare_type: Some(DeclareType::Cursor),
            binary,
            scroll,
            hold,
            for_query: Some(query),
            ..
        } = declare
        else {
            return Err(only_reads().into());
        };
        if binary == Some(true) || scroll == Some(true) {
            return Err(unsupported("a BINARY or SCROLL cursor"));
        }
        let name = names.first().map(name_of).unwrap_or_default();
        if self.cursors.contains_key(&name) {
            return Err(error("42P03", format!("cursor \"{name}\" already exists")));
        }
        if !self.is_in_transaction && hold != Some(true) {
            return Err(error("25P01", "DECLARE CURSOR can only be used in transaction blocks"));
        }
        self.check_open_queries()?;
        let answer = self.answer(Statement::Query(Box::new(ast::Statement::Query(query)))).await?;
        self.cursors.insert(name, (Rows::new(answer), hold == Some(true)));
        Ok(())
    }
}

/// Two queries of a transaction see different ends.
fn check_modes(modes: &[TransactionMode]) -> Result<(), PgError> {
    use TransactionIsolationLevel::{ReadCommitted, ReadUncommitted};
    match modes.iter().any(|mode| matches!(mode, TransactionMode::IsolationLevel(level) if ![ReadCommitted, ReadUncommitted].contains(level))) {
        true => Err(unsupported("an isolation level above READ COMMITTED")),
        false => Ok(()),
    }
}
