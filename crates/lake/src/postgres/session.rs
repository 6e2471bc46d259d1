//! A connection after its login: the messages of simple and of extended queries.
//!
//! A prepared statement keeps its tree and no plan. So each run sees the topic, its columns and the user's rights as
//! they are then.

use std::{collections::BTreeMap, sync::Arc};

use datafusion::arrow::{array::RecordBatch, datatypes::SchemaRef};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    sync::{Notify, mpsc, watch},
    time::Instant,
};

use super::{
    Server,
    catalog::Catalog,
    commands::Outcome,
    error::{
        CANCELED, LIMIT_EXCEEDED, NO_CURSOR, NO_STATEMENT, NOT_SUPPORTED, PROTOCOL_VIOLATION, PgError, SYNTAX_ERROR,
        error,
    },
    messages::{Fields, MESSAGE_BYTES_MAX, Output, read_body},
    parameters,
    settings::Settings,
    syntax::{self, Command},
    transaction::{Rereads, Transaction},
    types::{self, Formats, PgType},
};
use crate::{
    output::values::Cells,
    sql::{Answer, User, Warning, isolated},
};

/// The text of all prepared statements of a connection. Each counts with at least a KiB.
const PREPARED_BYTES_MAX: usize = 4 << 20;

/// Portals and cursors hold the memory of their queries.
const PORTALS_MAX: usize = 16;

/// Clients count columns in 16 bits.
const COLUMNS_MAX: usize = i16::MAX as usize;

pub(super) struct Prepared {
    /// A tree takes many times the memory, so it is parsed again for each use.
    text: String,
    /// The oid of each parameter; 0 while it is not known.
    parameters: Vec<i32>,
    /// The types that the client expects, after it has asked for them.
    described: Option<Vec<PgType>>,
}

/// An answer, and the rest of the batch that is being sent.
pub(super) struct Rows {
    answer: Answer,
    /// The types in which the values are sent.
    types: Vec<PgType>,
    rest: Option<RecordBatch>,
    warned: Vec<Warning>,
    rereads: Rereads,
}

impl Rows {
    pub(super) fn new(answer: Answer, rereads: Rereads) -> Box<Self> {
        let types = PgType::all(&answer.schema());
        Box::new(Self { answer, types, rest: None, warned: Vec::new(), rereads })
    }

    /// A column that was described as a decimal has doubles if the query was retried with double literals. PostgreSQL's
    /// `numeric` can represent every double, so the client still gets the type that it expects.
    fn keep_numeric_types(&mut self, described: &[PgType]) {
        for (own, described) in self.types.iter_mut().zip(described) {
            if (*own, *described) == (PgType::Float8, PgType::Numeric) {
                *own = PgType::Numeric;
            }
        }
    }

    pub(super) fn schema(&self) -> Result<SchemaRef, PgError> {
        let schema = self.answer.schema();
        if schema.fields().len() > COLUMNS_MAX {
            return Err(error(LIMIT_EXCEEDED, format!("a result can have at most {COLUMNS_MAX} columns")));
        }
        Ok(schema)
    }

    async fn next(&mut self, user: &User) -> Result<Option<RecordBatch>, PgError> {
        let batch = self.answer.next().await?;
        self.rereads.verify(user).await?;
        Ok(batch)
    }
}

pub(super) enum Portal {
    Bound { statement: Option<Command>, formats: Formats, prepared: String },
    Begun { outcome: Outcome, formats: Formats },
}

/// What ends a statement early.
pub(super) struct Stops {
    cancel: Arc<Notify>,
    /// It ends with the input.
    is_open: watch::Receiver<()>,
}

pub(super) struct Session {
    pub(super) server: Arc<Server>,
    pub(super) user: Arc<User>,
    pub(super) settings: Settings,
    pub(super) catalog: Catalog,
    pub(super) output: Output,
    pub(super) prepared: BTreeMap<String, Prepared>,
    pub(super) portals: BTreeMap<String, Portal>,
    /// By name, with whether they outlive their transaction.
    pub(super) cursors: BTreeMap<String, (Box<Rows>, bool)>,
    pub(super) transaction: Transaction,
    stops: Stops,
    /// The requests to cancel since the message came, and when its time is up.
    cancelled: std::pin::Pin<Box<tokio::sync::futures::OwnedNotified>>,
    deadline: Option<Instant>,
}

type Message = (u8, Result<Vec<u8>, PgError>);

impl Session {
    pub(super) async fn run(
        server: Arc<Server>,
        user: Arc<User>,
        settings: Settings,
        mut input: impl AsyncRead + Unpin + Send,
        mut output: Output,
    ) {
        let (mut key, cancel) = ([0; 8], Arc::new(Notify::new()));
        if getrandom::fill(&mut key).is_err() {
            return;
        }
        // Some clients want the process id to be positive.
        key[0] &= 0x7f;
        server.cancels.lock().insert(key, Arc::clone(&cancel));
        output.put(b'R', |out| out.extend([0; 4]));
        settings.reported().for_each(|(name, value)| output.parameter_status(name, value));
        output.put(b'K', |out| out.extend(key));
        let ((sender, messages), (open, is_open)) = (mpsc::channel(1), watch::channel(()));
        // It reads ahead, so that a query ends when its client has gone.
        let read = async move {
            while let Ok(kind) = input.read_u8().await {
                let body = read_body(&mut input, MESSAGE_BYTES_MAX).await;
                if matches!(body, Err(PgError::Closed)) || sender.send((kind, body)).await.is_err() {
                    break;
                }
            }
            drop((sender, open));
            std::future::pending().await
        };
        let (prepared, portals, cursors, catalog) = Default::default();
        let mut session = Self {
            server: Arc::clone(&server),
            user,
            settings,
            catalog,
            output,
            prepared,
            portals,
            cursors,
            transaction: Transaction::default(),
            cancelled: Box::pin(Arc::clone(&cancel).notified_owned()),
            stops: Stops { cancel, is_open },
            deadline: None,
        };
        tokio::select! { _ = session.serve(messages) => {}, () = read => {} }
        server.cancels.lock().remove(&key);
    }

    async fn serve(&mut self, mut messages: mpsc::Receiver<Message>) -> Result<(), PgError> {
        self.ready().await?;
        // After an error, the messages up to the next Sync do not count.
        let mut is_skipping = false;
        while let Some((kind, body)) = messages.recv().await.filter(|(kind, _)| *kind != b'X') {
            self.cancelled = Box::pin(Arc::clone(&self.stops.cancel).notified_owned());
            self.deadline = self.settings.statement_timeout().map(|timeout| Instant::now() + timeout);
            let result = match body {
                _ if is_skipping || kind == b'S' => Ok(()),
                Ok(body) => isolated(self.handle(kind, Fields(&body))).await,
                Err(error) => Err(error),
            };
            match result {
                Ok(()) => {}
                Err(PgError::Sent { code, message, hint }) => {
                    self.output.report("ERROR", code, &message, hint.as_deref());
                    is_skipping = kind != b'Q';
                    self.output.flush().await?;
                }
                Err(closed) => return Err(closed),
            }
            if kind == b'S' || kind == b'Q' && !is_skipping {
                is_skipping = false;
                self.ready().await?;
            } else if self.output.is_full() {
                self.output.flush().await?;
            }
        }
        Ok(())
    }

    async fn ready(&mut self) -> Result<(), PgError> {
        if !self.transaction.is_explicit {
            self.portals.clear();
            self.end_transaction();
        }
        let status = if self.transaction.is_explicit { b'T' } else { b'I' };
        self.output.put(b'Z', |out| out.push(status));
        Ok(self.output.flush().await?)
    }

    /// Does work of a query when its turn has come, unless it is cancelled, its time is up, or the client goes.
    pub(super) async fn guarded<T, E: Into<PgError>>(
        &mut self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, PgError> {
        let work = async {
            let _turn = self.server.queries.acquire().await;
            work.await.map_err(Into::into)
        };
        let deadline = async {
            if let Some(at) = self.deadline { tokio::time::sleep_until(at).await } else { std::future::pending().await }
        };
        tokio::select! {
            biased;
            () = &mut self.cancelled => Err(error(CANCELED, "canceling statement due to user request")),
            () = deadline => Err(error(CANCELED, "canceling statement due to statement timeout")),
            _ = self.stops.is_open.changed() => Err(PgError::Closed),
            result = work => result,
        }
    }

    async fn handle(&mut self, kind: u8, mut fields: Fields<'_>) -> Result<(), PgError> {
        match kind {
            b'Q' => self.query(fields.text()?).await,
            b'P' => self.prepare(fields).await,
            b'B' => self.bind(fields).await,
            b'D' => match (fields.array()?, fields.text()?) {
                ([b'S'], name) => self.describe_statement(name).await,
                (_, name) => self.describe_portal(name).await,
            },
            b'E' => self.execute(fields.text()?, usize::try_from(fields.i32()?).ok().filter(|rows| *rows > 0)).await,
            b'C' => {
                match (fields.array()?, fields.text()?) {
                    ([b'S'], name) => _ = self.prepared.remove(name),
                    (_, name) => _ = (self.portals.remove(name), self.cursors.remove(name)),
                }
                self.output.signal(b'3');
                Ok(())
            }
            b'H' => Ok(self.output.flush().await?),
            _ => Err(error(PROTOCOL_VIOLATION, format!("message type '{}' is not supported", kind.escape_ascii()))),
        }
    }

    async fn query(&mut self, text: &str) -> Result<(), PgError> {
        let statements = syntax::parse(&self.user, text).await?;
        if statements.is_empty() {
            self.output.signal(b'I');
        }
        for statement in statements {
            self.deadline = self.settings.statement_timeout().map(|timeout| Instant::now() + timeout);
            let mut outcome = self.start(statement).await?;
            if let Some(schema) = self.schema_of(&outcome)? {
                types::put_description(&schema, &Formats::default(), &mut self.output);
            }
            self.send(&mut outcome, &Formats::default(), None).await?;
        }
        Ok(())
    }

    async fn parse_one(&mut self, text: &str) -> Result<Option<Command>, PgError> {
        let mut statements = syntax::parse(&self.user, text).await?;
        match statements.len() {
            0 | 1 => Ok(statements.pop()),
            _ => Err(error(SYNTAX_ERROR, "cannot insert multiple commands into a prepared statement")),
        }
    }

    async fn prepare(&mut self, mut fields: Fields<'_>) -> Result<(), PgError> {
        let (name, text, mut oids) = (fields.text()?, fields.text()?, fields.list(Fields::i32)?);
        if !name.is_empty() && self.prepared.contains_key(name) {
            return Err(error("42P05", format!("prepared statement \"{name}\" already exists")));
        }
        self.prepared.remove(name);
        let count =
            self.parse_one(text).await?.as_mut().and_then(Command::tree).map_or(0, |tree| parameters::count(tree));
        oids.resize(count.max(oids.len()), 0);
        let size = |name: &str, text: &str, oids: &[i32]| (name.len() + text.len() + size_of_val(oids)).max(1024);
        let others =
            self.prepared.iter().map(|(name, other)| size(name, &other.text, &other.parameters)).sum::<usize>();
        if others + size(name, text, &oids) > PREPARED_BYTES_MAX {
            return Err(error(LIMIT_EXCEEDED, "this connection has too many prepared statements; close some"));
        }
        self.prepared.insert(name.to_owned(), Prepared { text: text.to_owned(), parameters: oids, described: None });
        self.output.signal(b'1');
        Ok(())
    }

    async fn statement(&mut self, name: &str) -> Result<(Option<Command>, Vec<i32>), PgError> {
        let missing = || error(NO_STATEMENT, format!("prepared statement \"{name}\" does not exist"));
        let Prepared { text, parameters, .. } = self.prepared.get(name).ok_or_else(missing)?;
        let (text, oids) = (text.clone(), parameters.clone());
        Ok((self.parse_one(&text).await?, oids))
    }

    async fn bind(&mut self, mut fields: Fields<'_>) -> Result<(), PgError> {
        let (name, prepared, binary) = (fields.text()?, fields.text()?, Formats(fields.list(Fields::u16)?));
        let (values, formats) = (fields.list(Fields::value)?, Formats(fields.list(Fields::u16)?));
        let (mut statement, mut oids) = self.statement(prepared).await?;
        if values.len() != oids.len() {
            return Err(error(
                PROTOCOL_VIOLATION,
                format!("the statement takes {} parameters, not {}", oids.len(), values.len()),
            ));
        }
        if let Some(tree) = statement.as_mut().and_then(Command::tree) {
            if self.user.engine.dialect == options::Dialect::Milena {
                super::inference::keep_offsets(tree, &mut oids, |index| binary.is_binary(index));
            }
            self.infer_parameters(tree, &mut oids).await?;
        }
        let literal = |(index, (oid, value)): (usize, (i32, Option<&[u8]>))| {
            parameters::literal(oid, value, binary.is_binary(index))
        };
        let values = oids.into_iter().zip(values).enumerate().map(literal).collect::<Result<Vec<_>, _>>()?;
        statement.as_mut().and_then(Command::tree).map(|tree| parameters::substitute(tree, &values)).transpose()?;
        self.portals.remove(name);
        self.check_open_queries()?;
        self.portals.insert(name.to_owned(), Portal::Bound { statement, formats, prepared: prepared.to_owned() });
        self.output.signal(b'2');
        Ok(())
    }

    pub(super) fn check_open_queries(&self) -> Result<(), PgError> {
        if self.portals.len() + self.cursors.len() < PORTALS_MAX {
            return Ok(());
        }
        Err(error(LIMIT_EXCEEDED, format!("a connection can have at most {PORTALS_MAX} open cursors; close some")))
    }

    async fn describe_statement(&mut self, name: &str) -> Result<(), PgError> {
        let (mut statement, mut oids) = self.statement(name).await?;
        if let Some(tree) = statement.as_mut().and_then(Command::tree) {
            self.infer_parameters(tree, &mut oids).await?;
        }
        oids.iter_mut().filter(|oid| **oid == 0).for_each(|oid| *oid = PgType::Text as i32);
        let nulls = oids.iter().map(|oid| parameters::literal(*oid, None, false)).collect::<Result<Vec<_>, _>>()?;
        statement.as_mut().and_then(Command::tree).map(|tree| parameters::substitute(tree, &nulls)).transpose()?;
        let schema = match statement {
            Some(statement) => self.columns(statement).await?,
            None => None,
        };
        self.output.put(b't', |out| {
            out.extend((oids.len() as u16).to_be_bytes());
            out.extend(oids.iter().flat_map(|oid| oid.to_be_bytes()));
        });
        self.describe(schema.as_ref(), &Formats::default());
        if let Some(prepared) = self.prepared.get_mut(name) {
            (prepared.parameters, prepared.described) = (oids, schema.map(|schema| PgType::all(&schema)));
        }
        Ok(())
    }

    fn describe(&mut self, schema: Option<&SchemaRef>, formats: &Formats) {
        match schema {
            Some(schema) => types::put_description(schema, formats, &mut self.output),
            None => self.output.signal(b'n'),
        }
    }

    /// Takes a portal out, and starts its statement. Only then are the types of its columns certain.
    async fn begin_portal(&mut self, name: &str, is_described: bool) -> Result<(Outcome, Formats), PgError> {
        let (statement, formats, prepared) = match self.portals.remove(name) {
            Some(Portal::Bound { statement, formats, prepared }) => (statement, formats, prepared),
            Some(Portal::Begun { outcome, formats }) => return Ok((outcome, formats)),
            None if self.cursors.contains_key(name) => {
                return Ok((Outcome::Fetch(name.to_owned(), usize::MAX), Formats::default()));
            }
            None => return Err(error(NO_CURSOR, format!("portal \"{name}\" does not exist"))),
        };
        let mut outcome = match statement {
            Some(statement) => self.start(statement).await?,
            None => Outcome::Empty,
        };
        let mut types = self.schema_of(&outcome)?.map(|schema| PgType::all(&schema));
        if let Some(Prepared { described, .. }) = self.prepared.get_mut(&prepared) {
            if !is_described && let (Some(described), Outcome::Rows(rows, _)) = (&*described, &mut outcome) {
                rows.keep_numeric_types(described);
                types = Some(rows.types.clone());
            }
            // Drivers know these words, and prepare the statement again. Some keep the types of its first run.
            if described.is_some() && *described != types && !(is_described && prepared.is_empty()) {
                return Err(error(NOT_SUPPORTED, "cached plan must not change result type"));
            }
            *described = types;
        }
        Ok((outcome, formats))
    }

    async fn describe_portal(&mut self, name: &str) -> Result<(), PgError> {
        let (outcome, formats) = self.begin_portal(name, true).await?;
        self.describe(self.schema_of(&outcome)?.as_ref(), &formats);
        self.portals.insert(name.to_owned(), Portal::Begun { outcome, formats });
        Ok(())
    }

    async fn execute(&mut self, name: &str, rows_max: Option<usize>) -> Result<(), PgError> {
        let (mut outcome, formats) = self.begin_portal(name, false).await?;
        if !self.send(&mut outcome, &formats, rows_max).await? {
            self.portals.insert(name.to_owned(), Portal::Begun { outcome, formats });
        }
        Ok(())
    }

    pub(super) fn schema_of(&self, outcome: &Outcome) -> Result<Option<SchemaRef>, PgError> {
        match outcome {
            Outcome::Rows(rows, _) => rows.schema().map(Some),
            Outcome::Fetch(name, _) => self.cursors.get(name).ok_or_else(|| no_cursor(name))?.0.schema().map(Some),
            Outcome::Done(_) | Outcome::Empty | Outcome::Copy(..) => Ok(None),
        }
    }

    /// Returns whether it is complete. Otherwise, the client has to ask for the next rows.
    async fn send(
        &mut self,
        outcome: &mut Outcome,
        formats: &Formats,
        rows_max: Option<usize>,
    ) -> Result<bool, PgError> {
        let tag = match outcome {
            Outcome::Empty => {
                self.output.signal(b'I');
                return Ok(true);
            }
            Outcome::Done(tag) => (*tag).to_owned(),
            Outcome::Rows(rows, tag) => match self.send_rows(rows, formats, rows_max.unwrap_or(usize::MAX)).await? {
                sent if Some(sent) == rows_max => {
                    self.output.signal(b's');
                    return Ok(false);
                }
                sent if *tag == "SELECT" => format!("SELECT {sent}"),
                _ => (*tag).to_owned(),
            },
            Outcome::Copy(rows, encoder) => {
                encoder.begin(&mut self.output);
                let sent =
                    self.put_rows(rows, usize::MAX, |cells, row, output| encoder.put_row(cells, row, output)).await?;
                encoder.end(&mut self.output);
                format!("COPY {sent}")
            }
            Outcome::Fetch(name, left) => {
                let (mut rows, is_held) = self.cursors.remove(name).ok_or_else(|| no_cursor(name))?;
                let sent = self.send_rows(&mut rows, formats, rows_max.unwrap_or(usize::MAX).min(*left)).await?;
                self.cursors.insert(name.clone(), (rows, is_held));
                *left -= sent;
                if Some(sent) == rows_max {
                    self.output.signal(b's');
                    return Ok(false);
                }
                format!("FETCH {sent}")
            }
        };
        self.output.complete(&tag);
        Ok(true)
    }

    async fn send_rows(&mut self, rows: &mut Rows, formats: &Formats, rows_max: usize) -> Result<usize, PgError> {
        let (types, mut text) = (rows.types.clone(), String::new());
        let put_row = |columns: &[Cells], row, output: &mut Output| {
            output.put(b'D', |out| types::put_values(columns, row, &types, formats, &mut text, out));
        };
        self.put_rows(rows, rows_max, put_row).await
    }

    async fn put_rows(
        &mut self,
        rows: &mut Rows,
        rows_max: usize,
        mut put_row: impl FnMut(&[Cells], usize, &mut Output),
    ) -> Result<usize, PgError> {
        let (user, mut sent) = (Arc::clone(&self.user), 0);
        while sent < rows_max {
            let batch = match rows.rest.take() {
                Some(rest) => rest,
                None if let Some(batch) = self.guarded(rows.next(&user)).await? => batch,
                None => break,
            };
            let len = batch.num_rows().min(rows_max - sent);
            rows.rest = (len < batch.num_rows()).then(|| batch.slice(len, batch.num_rows() - len));
            let columns = Cells::of_batch(&batch.slice(0, len))?;
            for row in 0..len {
                put_row(&columns, row, &mut self.output);
                if self.output.is_full() {
                    self.output.flush().await?;
                }
            }
            sent += len;
        }
        // A client that wants only the first rows may never get to the end. Counts are repeated only there.
        let holds_counts = sent == rows_max && rows.warned.iter().any(|warning| warning.is_count);
        let warnings = rows.answer.warnings();
        let warnings = if rows.answer.is_checked() { warnings.await? } else { self.guarded(warnings).await? };
        for warning in warnings {
            if !(rows.warned.contains(&warning) || warning.is_count && holds_counts) {
                self.output.warn(&warning.text);
                rows.warned.push(warning);
            }
        }
        Ok(sent)
    }
}

pub(super) fn no_cursor(name: &str) -> PgError {
    error(NO_CURSOR, format!("cursor \"{name}\" does not exist"))
}
