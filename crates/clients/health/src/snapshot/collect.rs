//! Collects the snapshot of a whole cluster. What does not arrive in time is recorded as missing.

use client::{
    Admin, Connection,
    admin::{AdminError, LogDir, Refusal, TransactionListing},
    cluster::{Clash, ClusterError, Node, Topic, owned},
    instant::now,
};
use protocol::{
    ErrorCode,
    messages::list_transactions::ListTransactionsRequest,
    sorted::{SortedMap, SortedSet},
    status::{Sections, StatusReport},
    types::{BrokerId, Timestamp},
};
use tokio::time::{Instant, timeout_at};

use super::{ClusterSnapshot, quorum::query_controller};
use crate::{
    Brokers, Fact, LagQuery, Limits, Missing, MissingReason, OPEN_STATES, Offsets, Part, TopicSettings, acl_visibility,
    brokers::is_crowded,
    controller_fallback, explain, groups, handshakes, join_all,
    missing::keep,
    node_status::NodeStatuses,
    partitions::unhealthy,
    response_timeout,
    settings::Settings,
    timeouts::{self, follow_up_timeout},
};

/// The first version in which ListTransactions can filter by duration.
const DURATION_MIN: i16 = 1;

struct BrokerResponses {
    groups: Result<Vec<groups::Group>, AdminError>,
    transactions: Result<Vec<TransactionListing>, AdminError>,
    ends: Result<Vec<groups::End>, AdminError>,
    status: Result<StatusReport, AdminError>,
    dirs: Result<Vec<LogDir>, AdminError>,
}

/// What the coordinators have listed, and is yet to be examined.
#[derive(Default)]
struct Listings {
    groups: Vec<groups::Group>,
    transactions: Vec<TransactionListing>,
}

impl ClusterSnapshot {
    pub(crate) async fn take(admin: &Admin, overdue_ms: i64) -> Result<Self, AdminError> {
        let (mut snapshot, fallback) = Self::take_at(admin, overdue_ms).await?;
        if let Some(other) = fallback.filter(|_| !snapshot.has_controller()) {
            snapshot = Box::pin(Self::take_at(&other, overdue_ms)).await.map_or(snapshot, |(it, _)| it);
        }
        // A broker that seems to be down may only have an expired certificate, or a stalled disk.
        let nodes = &snapshot.cluster.nodes;
        let silent = nodes.iter().filter(|node| snapshot.uses_tls && !snapshot.brokers.is_available(node.id));
        let has_timed_out = |id| snapshot.missing.iter().any(|one| one.broker == Some(id) && !one.is_denied);
        let suspects = nodes.iter().filter(|node| node.fenced || has_timed_out(node.id));
        let (failed, stalled) = tokio::join!(
            handshakes::failures(admin, silent.collect(), handshakes::SILENT_TIMEOUT),
            handshakes::stalled(admin, suspects.collect()),
        );
        snapshot.failed_handshakes = failed;
        snapshot.brokers.statuses.0.extend(stalled.into_iter().map(|status| (status.node_id, status)));
        snapshot.attribute_to_stalled_disks();
        Ok(snapshot)
    }

    /// One broker's view. If its controller is slow, this also returns a client of a broker that reaches one.
    async fn take_at(admin: &Admin, overdue_ms: i64) -> Result<(Self, Option<Admin>), AdminError> {
        let (cluster, topics) = tokio::join!(admin.describe_cluster(), admin.topics(None));
        let connect = &admin.cluster().options().connect;
        let mut snapshot = Self { overdue_ms, uses_tls: connect.tls.is_some(), ..Self::new(cluster?, topics?, now()) };
        let for_replicas = timeouts::for_replicas(&snapshot.topics);
        let (first, waited) = (Instant::now() + response_timeout(admin) + for_replicas, connect.waits());

        let (up, topics) = (snapshot.cluster.nodes.iter().filter(|node| !node.fenced), &snapshot.topics);
        let clashes = Clash::among(up.clone().map(|node| (node.id, format!("{}:{}", node.host, node.port))));
        // Of brokers with the same address, the same one would always respond.
        let is_duplicate = |id: BrokerId| clashes.iter().any(|clash| clash.brokers[1..].contains(&id));
        let led = groups::by_leader(topics);
        let queries = up.map(|node| node.id).filter(|id| !is_duplicate(*id)).map(async |id| {
            let led = led.get(&id).map_or(&[][..], Vec::as_slice);
            (id, query_broker(admin, id, led, topics, overdue_ms, first).await)
        });
        let lacking = topics.iter().filter(|topic| topic.partitions.iter().any(|p| p.isr.len() < p.replicas.len()));
        let lacking = lacking.map(|topic| topic.name.as_str()).collect::<Vec<_>>();
        let ((quorum, fallback), responses, settings, transactional_ids) = tokio::join!(
            controller_fallback::beside(
                admin,
                &snapshot.cluster.id,
                query_controller(admin, first, first + follow_up_timeout(admin))
            ),
            join_all(queries),
            until(first, TopicSettings::of(admin, &lacking)),
            until(first, acl_visibility::of_transactions(admin, topics)),
        );

        // Otherwise brokers that only throttle this client would be reported as frozen.
        let is_throttled = |(at, sum): (&String, &_)| {
            *sum >= waited.get(at).copied().unwrap_or_default() + response_timeout(admin) / 2
        };
        if Instant::now() >= first && connect.waits().iter().any(is_throttled) {
            let message = "this client is throttled too heavily to determine which brokers are reachable; raise its \
                           request_percentage or the connection_creation_rate of its address: see `milena quota list`";
            return Err(Refusal { code: ErrorCode::THROTTLING_QUOTA_EXCEEDED, message: message.to_owned() }.into());
        }
        snapshot.add_quorum(quorum);
        let listings = snapshot.add_brokers(responses);
        let by = first.max(Instant::now())
            + follow_up_timeout(admin)
            + for_replicas
            + timeouts::for_groups(listings.groups.len());
        snapshot.drop_leader_without_majority();
        snapshot.topic_settings =
            keep(&mut snapshot.missing, None, Fact::MinInsyncReplicas, settings).unwrap_or_default();
        snapshot.inspect_disks(admin, by).await;
        snapshot.unhealthy = unhealthy(&snapshot.topics, &snapshot.topic_settings, &snapshot.brokers);

        let Self { cluster, topics, brokers, missing, .. } = &mut snapshot;
        let names = topics.iter().map(|topic| topic.name.as_str()).collect::<Vec<_>>();
        let (settings, visibility, of_crowded, of_all) = tokio::join!(
            broker_settings(admin, brokers, by),
            until(by, acl_visibility::of_topics(admin, &cluster.nodes, topics, brokers)),
            until(by, settings_of_crowded(admin, brokers)),
            // Only the checks of racks need these. They are separate, because one denied topic fails a whole request.
            until(by, TopicSettings::of(admin, &names)),
        );
        keep(missing, None, Fact::Topics, visibility);
        keep(missing, None, Fact::TransactionalIds, transactional_ids);
        let settings = keep(missing, None, Fact::BrokerConfigs, settings).unwrap_or_default();
        let of_crowded = keep(missing, None, Fact::TopicConfigs, of_crowded).unwrap_or_default();
        let is_redundant = brokers.racks.is_empty() || missing.iter().any(|one| one.what == Fact::TopicConfigs);
        let mut ignored = Vec::new();
        let of_all = keep(if is_redundant { &mut ignored } else { missing }, None, Fact::TopicConfigs, of_all);
        snapshot.settings = settings;
        snapshot.topic_settings.extend(of_crowded.into_iter().chain(of_all.unwrap_or_default()));

        snapshot.measure_lag(admin, listings, by).await;
        snapshot.note_unknown_groups();
        // It is unknown which of these brokers has responded.
        clashes.iter().flat_map(|clash| &clash.brokers).for_each(|id| _ = snapshot.brokers.dirs.remove(id));
        snapshot.clashes = clashes;
        Ok((snapshot, fallback))
    }

    fn add_brokers(&mut self, responses: Vec<(BrokerId, Result<BrokerResponses, String>)>) -> Listings {
        let (missing, mut listings, mut reports) = (&mut self.missing, Listings::default(), Vec::new());
        for (id, response) in responses {
            let broker = Some(id);
            match response {
                Ok(BrokerResponses { groups, transactions, ends, status, dirs }) => {
                    listings.groups.extend(keep(missing, broker, Fact::Groups, groups).unwrap_or_default());
                    let transactions = keep(missing, broker, Fact::Transactions, transactions);
                    listings.transactions.extend(transactions.unwrap_or_default());
                    self.ends.extend(keep(missing, broker, Fact::EndOffsets, ends).unwrap_or_default());
                    reports.extend(keep(missing, broker, Fact::NodeStatus, status));
                    self.brokers.dirs.extend(keep(missing, broker, Fact::LogDirs, dirs).map(|dirs| (id, dirs)));
                }
                Err(error) => {
                    self.brokers.unreachable.insert(id);
                    missing.push(Missing::new(broker, Fact::Everything, MissingReason::RequestFailed(error)));
                }
            }
        }
        self.brokers.statuses = NodeStatuses::merge(reports);
        missing.extend(unmeasured(&self.brokers));
        listings
    }

    /// Finds the reserves of nearly full disks, and the logs that are offline.
    async fn inspect_disks(&mut self, admin: &Admin, by: Instant) {
        let Self { brokers, missing, topics, .. } = self;
        let crowded = brokers.dirs.iter().filter(|(_, dirs)| dirs.iter().any(is_crowded)).map(|(id, _)| *id);
        let limits = join_all(crowded.map(async |id| (id, until(by, Limits::of(admin, id)).await))).await.into_iter();
        brokers.limits =
            limits.filter_map(|(id, of)| Some((id, keep(missing, Some(id), Fact::DiskReserve, of)?))).collect();
        for (id, error) in brokers.look_for_offline_logs(admin, topics, by).await {
            keep::<()>(missing, Some(id), Fact::OfflineLogs, Err(error));
        }
    }

    /// Finds how far replicas and groups are behind, and which transactions are overdue.
    async fn measure_lag(&mut self, admin: &Admin, Listings { groups, transactions }: Listings, by: Instant) {
        let queries = self.unhealthy.iter_mut().map(|one| LagQuery {
            partition: one.partition.clone(),
            leader: one.leader,
            in_sync: Vec::new(),
            health: &mut one.health,
        });
        let queries = queries.collect();
        let described = async {
            if transactions.is_empty() {
                return Ok(Vec::new());
            }
            until(by, admin.describe_transactions(&transactions)).await
        };
        let ((), groups, transactions) = tokio::join!(
            explain(admin, &mut self.brokers, queries, by),
            groups::measure(admin, groups, &self.ends, &self.topics, self.taken_at, self.overdue_ms, by),
            described,
        );
        self.groups = groups;
        self.transactions = keep(&mut self.missing, None, Fact::LongTransactions, transactions).unwrap_or_default();
        let due = Timestamp(self.taken_at.0.saturating_sub(self.overdue_ms).max(0));
        self.transactions.retain(|transaction| transaction.started.is_some_and(|began| began < due));
    }

    /// Adds to `missing` what is not known about groups.
    fn note_unknown_groups(&mut self) {
        let mut refused = SortedMap::<i16, Vec<&str>>::new();
        for group in &self.groups.all {
            if let Some(code) = group.refusal {
                refused.entry(code.0).or_default().push(&group.id);
            }
        }
        for (code, ids) in refused {
            let groups = Part::Groups(ids.into_iter().map(str::to_owned).collect());
            let code = ErrorCode(code);
            let refusal = Refusal { code, message: format!("{groups}: {}", code.message()) };
            keep::<()>(&mut self.missing, None, Fact::GroupOffsets, Err(refusal.into()));
        }
        // A partition without a leader is a problem by itself.
        let offline = self.offline();
        let unknown = self.groups.unknown.iter().filter(|partition| !offline.contains(partition)).count();
        if unknown > 0 {
            let error = MissingReason::OffsetsUnknown { partitions: unknown };
            self.missing.push(Missing::new(None, Fact::GroupLag, error));
        }
    }

    /// Asks where the partitions begin.
    pub async fn starts(&self, admin: &Admin) -> Offsets {
        let by = Instant::now() + response_timeout(admin) + timeouts::for_replicas(&self.topics);
        groups::starts(admin, &self.topics, &self.brokers, by).await
    }
}

/// The log directories whose disks a broker cannot measure. Old releases of Apache Kafka measure none.
pub(crate) fn unmeasured(brokers: &Brokers) -> Vec<Missing> {
    let is_supported = brokers.all_dirs().any(|(_, dir)| dir.total_bytes.is_some());
    let unknown =
        brokers.all_dirs().filter(|(_, dir)| is_supported && dir.error.is_none() && dir.total_bytes.is_none());
    let missing = |id, path| Missing::new(Some(id), Fact::FreeSpace, MissingReason::DirUnmeasured { path });
    unknown.map(|(id, dir)| missing(id, dir.path.clone())).collect()
}

/// The error of a request that took too long.
pub(crate) fn late() -> AdminError {
    let message = "the request timed out".to_owned();
    Refusal { code: ErrorCode::REQUEST_TIMED_OUT, message }.into()
}

/// The answer to a request, if it arrives until `by`.
pub(super) async fn until<T>(
    by: Instant,
    request: impl Future<Output = Result<T, AdminError>>,
) -> Result<T, AdminError> {
    timeout_at(by, request).await.unwrap_or_else(|_| Err(late()))
}

/// Asks one of the brokers that have answered.
async fn broker_settings(admin: &Admin, brokers: &Brokers, by: Instant) -> Result<Settings, AdminError> {
    match brokers.dirs.keys().next() {
        Some(id) => until(by, Settings::of(admin, *id)).await,
        // The snapshot says already that something is missing.
        None => Ok(Settings::default()),
    }
}

/// The settings of the topics on disks that are nearly full.
async fn settings_of_crowded(admin: &Admin, brokers: &Brokers) -> Result<SortedMap<String, TopicSettings>, AdminError> {
    let replicas = brokers.dirs.values().flatten().filter(|dir| is_crowded(dir)).flat_map(|dir| &dir.replicas);
    let topics = replicas.map(|replica| replica.partition.topic.as_str()).collect::<SortedSet<_>>();
    TopicSettings::of(admin, &topics.iter().copied().collect::<Vec<_>>()).await
}

/// Asks a broker everything that only it knows.
async fn query_broker(
    admin: &Admin,
    id: BrokerId,
    led: &[(usize, usize)],
    topics: &[Topic],
    overdue_ms: i64,
    by: Instant,
) -> Result<BrokerResponses, String> {
    let connection = match timeout_at(by, admin.cluster().connection(Node::Broker(id))).await {
        Ok(Ok(connection)) => connection,
        Ok(Err(error)) => return Err(error.to_string()),
        Err(_) => return Err(late().to_string()),
    };
    // The log directories come last, because that takes longest.
    let (groups, transactions, ends, status, dirs) = tokio::join!(
        groups::coordinated(&connection, topics, by),
        old_transactions(&connection, id, overdue_ms, by),
        groups::ends(&connection, led, topics, by),
        until(by, admin.node_status(id, Sections::HEALTH)),
        timeout_at(by, admin.describe_log_dirs(id)),
    );
    let (ends, dirs) = (ends.map_err(AdminError::from), dirs.unwrap_or_else(|_| Err(late())));
    match (&groups, &transactions, &dirs) {
        (Err(error), Err(_), Err(_)) if !matches!(error, AdminError::Refused(_)) => Err(error.to_string()),
        _ => Ok(BrokerResponses { groups, transactions, ends, status, dirs }),
    }
}

/// The transactions of a coordinator that have been open for long, and possibly younger ones.
async fn old_transactions(
    connection: &Connection,
    coordinator: BrokerId,
    overdue_ms: i64,
    by: Instant,
) -> Result<Vec<TransactionListing>, AdminError> {
    let version = connection.version::<ListTransactionsRequest<'_>>().map_err(ClusterError::from)?;
    let request = ListTransactionsRequest {
        state_filters: OPEN_STATES.map(Into::into).to_vec(),
        duration_filter: if version < DURATION_MIN { -1 } else { overdue_ms },
        ..ListTransactionsRequest::default()
    };
    let answer = groups::call(connection, &request, version, by).await?;
    let response = answer.read::<ListTransactionsRequest<'_>>().map_err(ClusterError::from)?;
    if response.error_code.is_error() {
        return Err(Refusal { code: response.error_code, message: String::new() }.into());
    }
    let listed = response.transaction_states.iter().map(|one| TransactionListing {
        id: owned(&one.transactional_id),
        producer_id: one.producer_id,
        state: owned(&one.transaction_state),
        coordinator,
    });
    Ok(listed.collect())
}
