//! Runs a query again on each range of new records. That gives the rows of the whole query only if each record makes
//! its own rows, so it refuses aggregates, sorts and windows.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use client::consumer::ConsumeError;
use datafusion::{
    common::{JoinType, tree_node::TreeNodeRecursion},
    datasource::source_as_provider,
    logical_expr::{FetchType, LogicalPlan, SkipType},
    sql::sqlparser::ast,
};
use protocol::types::{Offset, TopicPartition, Uuid};

use super::{
    Answer, Progress, SqlError, User, View, plan,
    run::{Log, Round, held_back, logs},
    topics::Table,
};

/// How often it looks for new records.
const PAUSE: Duration = Duration::from_millis(200);

/// In so many pauses without a record, it looks for a transaction that holds them back.
const QUIET_PAUSES: u32 = 50;

pub(crate) struct Follower {
    user: Arc<User>,
    query: ast::Statement,
    topic: (String, Uuid),
    positions: BTreeMap<i32, Offset>,
    /// The `LIMIT` of the query, which counts the rows of all rounds.
    pub(crate) limit: Option<usize>,
}

impl Follower {
    pub(crate) async fn new(user: &Arc<User>, query: &ast::Statement, from_beginning: bool) -> Result<Self, SqlError> {
        let state = &user.engine.state;
        let (topic, limit) = match unless_empty(user, query, || plan(user, state, query)).await? {
            Planned::Ready(plan) => (followed(&plan)?, limit(&plan)?.0),
            Planned::AwaitsColumns(topic) => (topic, None),
        };
        let mut follower =
            Self { user: Arc::clone(user), query: query.clone(), topic, positions: BTreeMap::new(), limit };
        let place = |log: Log| (log.partition, if from_beginning { log.offsets.start } else { log.offsets.end });
        follower.positions = follower.logs().await?.into_iter().map(place).collect();
        Ok(follower)
    }

    async fn logs(&self) -> Result<Vec<Log>, SqlError> {
        let (name, id) = &self.topic;
        let topic = self.user.topic(name).await?.ok_or_else(|| SqlError::NoTopic { name: name.clone(), like: None })?;
        if topic.id != *id {
            return Err(SqlError::Read(ConsumeError::Recreated { topic: topic.name }));
        }
        let (lease, mut partitions) =
            (self.user.lease().await?, topic.partitions.iter().map(|it| it.index).collect::<Vec<_>>());
        partitions.sort_unstable();
        let found = logs(&lease.cluster, name, &partitions).await?;
        lease.end();
        Ok(found)
    }

    /// Waits for new records, and starts the query on them.
    pub(crate) async fn next(&mut self, warn: &mut dyn FnMut(String)) -> Result<Answer, SqlError> {
        let mut has_warned = false;
        for pauses in (1..=QUIET_PAUSES).cycle() {
            let mut retry = client::cluster::Retry::within(self.user.options.retry_for);
            let logs = loop {
                match self.logs().await {
                    // The only broker may be restarting.
                    Err(SqlError::Read(error)) if error.is_unreachable() && retry.again().await => {}
                    logs => break logs?,
                }
            };
            let mut new = Vec::new();
            for Log { partition, offsets } in &logs {
                // A new partition is read from its beginning.
                let position = self.positions.get(partition).copied().unwrap_or(offsets.start);
                new.extend(
                    (position != offsets.end).then_some(Log { partition: *partition, offsets: position..offsets.end }),
                );
            }
            if let Some(Log { partition, offsets }) = new.iter().find(|log| log.offsets.is_empty()) {
                // A new leader's end may lag for a moment.
                if pauses == QUIET_PAUSES {
                    let partition = TopicPartition::new(&self.topic.0, *partition);
                    return Err(SqlError::Read(ConsumeError::Truncated { partition, offset: offsets.end }));
                }
            } else if !new.is_empty() {
                if let Some(answer) = self.start(new).await? {
                    return Ok(answer);
                }
            } else if pauses == QUIET_PAUSES && !has_warned {
                let warning = held_back(&self.user.lease().await?.cluster, &self.topic.0, &logs).await?;
                has_warned = warning.map(&mut *warn).is_some();
            }
            tokio::time::sleep(PAUSE).await;
        }
        unreachable!("the pauses have no end")
    }

    /// `None` while the topic has no columns yet.
    async fn start(&mut self, logs: Vec<Log>) -> Result<Option<Answer>, SqlError> {
        let (round, found) = (Round { topic: self.topic.clone(), logs }, std::sync::OnceLock::new());
        let adapt = |plan: LogicalPlan| {
            followed(&plan)?;
            let (limit, plan) = limit(&plan)?;
            _ = found.set(limit);
            Ok(plan.clone())
        };
        let (user, progress) = (&self.user, Arc::new(Progress::default()));
        let start = || Answer::of_query(user, &user.engine.state, &self.query, (&progress, Some(&round)), &adapt);
        let Planned::Ready(answer) = unless_empty(user, &self.query, start).await? else { return Ok(None) };
        self.limit = found.into_inner().flatten();
        self.positions.extend(round.logs.iter().map(|log| (log.partition, log.offsets.end)));
        Ok(Some(answer))
    }
}

enum Planned<T> {
    Ready(T),
    /// This topic is empty, and its first record will bring the columns.
    AwaitsColumns((String, Uuid)),
}

/// Plans a query with `attempt`. An unknown column is only an error once the topic has records.
async fn unless_empty<T, F: Future<Output = Result<T, SqlError>>>(
    user: &Arc<User>,
    query: &ast::Statement,
    attempt: impl Fn() -> F,
) -> Result<Planned<T>, SqlError> {
    match attempt().await {
        Err(SqlError::NoColumn { .. }) => {}
        result => return result.map(Planned::Ready),
    }
    match only_empty_topic(user, query).await? {
        Some(topic) => Ok(Planned::AwaitsColumns(topic)),
        // The first record may have arrived since the attempt.
        None => attempt().await.map(Planned::Ready),
    }
}

/// The topic that a query would follow, if it has no columns yet.
async fn only_empty_topic(user: &Arc<User>, query: &ast::Statement) -> Result<Option<(String, Uuid)>, SqlError> {
    let statement = datafusion::sql::parser::Statement::Statement(Box::new(query.clone()));
    for reference in user.engine.state.resolve_table_references(&statement)? {
        if reference.schema().is_none_or(|schema| View::of(schema) == Some(View::Public))
            && let Some(topic) = user.topic(reference.table()).await?
            && user.sampled(&topic, None, &Progress::default()).await?.is_empty
        {
            return Ok(Some((topic.name, topic.id)));
        }
    }
    Ok(None)
}

fn refused(what: &str) -> SqlError {
    SqlError::Refused(format!("--follow cannot run {what}: the query must process each record independently"))
}

/// The outermost `LIMIT`, and the plan below it.
fn limit(plan: &LogicalPlan) -> Result<(Option<usize>, &LogicalPlan), SqlError> {
    let LogicalPlan::Limit(limit) = plan else { return Ok((None, plan)) };
    match (limit.get_skip_type()?, limit.get_fetch_type()?) {
        (SkipType::Literal(0), FetchType::Literal(rows)) => Ok((rows, &limit.input)),
        _ => Err(refused("OFFSET")),
    }
}

/// The topics of all scans that read records as they come.
fn streams(plan: &LogicalPlan) -> Result<Vec<(String, Uuid)>, SqlError> {
    let mut found = Vec::new();
    plan.apply_with_subqueries(|plan| {
        if let LogicalPlan::TableScan(scan) = plan
            && let Ok(provider) = source_as_provider(&scan.source)
            && let Some(table) = provider.downcast_ref::<Table>().filter(|table| !table.view.mode().is_keyed())
        {
            found.push((table.source.topic.name.clone(), table.source.topic.id));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

fn followed(plan: &LogicalPlan) -> Result<(String, Uuid), SqlError> {
    let Ok([topic]) = <[_; 1]>::try_from(streams(plan)?) else {
        return Err(SqlError::Refused(
            "--follow requires a query that reads one topic once, optionally joined with latest.TOPIC or \
             debezium.TOPIC"
                .to_owned(),
        ));
    };
    let mut plan = limit(plan)?.1;
    loop {
        let inputs = plan.inputs().into_iter().map(|input| Ok((input, !streams(input)?.is_empty())));
        let inputs = inputs.collect::<Result<Vec<_>, SqlError>>()?;
        let side = inputs.iter().position(|(_, has_stream)| *has_stream);
        plan = match (plan, side) {
            (LogicalPlan::TableScan(_), _) => return Ok(topic),
            (_, None) => return Err(refused("a subquery on the topic")),
            (
                LogicalPlan::Projection(_)
                | LogicalPlan::Filter(_)
                | LogicalPlan::SubqueryAlias(_)
                | LogicalPlan::Unnest(_),
                Some(side),
            ) => inputs[side].0,
            (LogicalPlan::Join(join), Some(side)) => match (join.join_type, side) {
                (JoinType::Inner, _)
                | (JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti, 0)
                | (JoinType::Right | JoinType::RightSemi | JoinType::RightAnti, 1) => inputs[side].0,
                _ => return Err(refused("an outer join that keeps the rows of the other table")),
            },
            (LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_), _) => return Err(refused("aggregates or DISTINCT")),
            (LogicalPlan::Sort(_), _) => return Err(refused("ORDER BY")),
            (LogicalPlan::Window(_), _) => return Err(refused("windows")),
            (LogicalPlan::Limit(_), _) => return Err(refused("an inner LIMIT")),
            _ => return Err(refused("this statement")),
        };
    }
}
