//! The HTTP listener, `milena.http.listener`: metrics for Prometheus, and a health check.
//!
//! | path | response |
//! |---|---|
//! | `/metrics` | all metrics, in the text format of OpenMetrics or Prometheus, as the client prefers |
//! | `/metrics?names=confluent` | the same, with the names on Confluent's dashboards |
//! | `/health` | 200 and `ok` while the broker works; otherwise 503 and the reason |
//! | `/health?in-sync` | the same, and 503 until its replicas are in sync: see [`health::out_of_sync`] |
//!
//! It uses TLS if `listener.name.http.ssl.keystore.location` names a certificate.
//!
//! Metrics that Kafka has as well are named as its JMX exporter names them, so that existing dashboards work. Milena's
//! own follow Prometheus' rules. Most values are read from the node's state at each scrape, not counted along the way.

use std::{fmt, net::SocketAddr, sync::Arc};

use ::http::{Request, Response, Status};
use broker::{
    authenticator::Counts,
    replicas::{log_dirs::DataDir, partition::Partition},
};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
    registry::Registry,
};
use tokio::sync::Semaphore;

use crate::net::{Shared, certificates, listener, seats::Seats};

mod coordinators;
mod formats;
mod health;
mod load;
mod names;
mod pages;
mod process;
mod rates;
mod tiers;
mod traffic;

use formats::Format;

/// The most concurrent requests for metrics. Each looks at every partition, and has to wait where a write waits for the
/// disk.
pub(crate) const SCRAPES_MAX: usize = 8;

/// Serves HTTP on a socket until the future is dropped.
///
/// # Errors
/// The socket failed.
pub async fn serve(socket: tokio::net::TcpListener, shared: Arc<Shared>) -> std::io::Result<()> {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(NodeCollector(
        Arc::clone(&shared),
        coordinators::Ages::default(),
        rates::Rates::default(),
    )));
    let scrapes = Semaphore::new(SCRAPES_MAX);
    let certificates = Arc::clone(&shared.certificates);
    let (seats, clock) = (Seats::new(shared.connection_limits.of_http), shared.clock);
    let pages = Arc::new(move |request: &Request| page(request, &registry, &scrapes, &shared));
    pages::serve(socket, seats, clock, pages, move || certificates.of(certificates::HTTP)).await
}

fn page(request: &Request, registry: &Registry, scrapes: &Semaphore, shared: &Shared) -> Response {
    match request.path.as_str() {
        "/metrics" => match scrapes.try_acquire() {
            Ok(_permit) => tokio::task::block_in_place(|| metrics(registry, request)),
            Err(_) => Response::text(Status::ServiceUnavailable, "earlier requests still wait for a disk\n"),
        },
        "/health" => health(request, shared),
        _ => Response::text(
            Status::NotFound,
            "there are /metrics and /health
",
        ),
    }
}

/// Binds the HTTP listener. Call it within a tokio runtime.
///
/// # Errors
/// The address is unknown or taken.
pub fn bind(host: &str, port: u16) -> std::io::Result<(tokio::net::TcpListener, SocketAddr)> {
    let socket = listener::listening(host, port)?;
    let address = socket.local_addr()?;
    Ok((socket, address))
}

fn metrics(registry: &Registry, request: &Request) -> Response {
    let is_confluent = request.get("names") == "confluent";
    // OpenMetrics demands other names for counters.
    let format = if is_confluent { Format::Text } else { Format::wanted(&request.accept) };
    let named = |page: String| if is_confluent { names::confluent(&page) } else { page };
    let mut text = String::new();
    match prometheus_client::encoding::text::encode(&mut text, registry) {
        Ok(()) => Response::new(Status::Ok, format.kind(), named(format.page(text))),
        Err(error) => Response::text(Status::InternalServerError, error.to_string()),
    }
}

fn health(request: &Request, shared: &Shared) -> Response {
    let node = &shared.node;
    let more = || node.why_not_counted().map_or_else(String::new, |why| format!(": {why}"));
    let joining = || (!node.is_up()).then(|| format!("this node is joining the cluster{}", more()));
    let behind = || {
        let known = node.why_not_counted().or_else(|| health::out_of_sync(&node.image(), node.broker_id));
        known.or_else(|| node.why_out_of_touch(shared.clock.now().mono))
    };
    let out_of_sync = || request.has("in-sync").then(behind).flatten();
    match node.trouble().or_else(|| shared.certificates.closed_listeners()).or_else(joining).or_else(out_of_sync) {
        Some(reason) => Response::text(Status::ServiceUnavailable, format!("{reason}\n")),
        // A restart would not bring the store back, so the node counts as well.
        None => Response::text(Status::Ok, format!("ok\n{}", tiers::warning(node, shared.clock.now().mono))),
    }
}

/// Reads a number from a log directory, which is `None` if the directory is offline.
type OfDir<'a> = dyn Fn(&str, Option<&Arc<DataDir>>) -> Option<i64> + 'a;

/// Reads the node's metrics at each scrape.
#[derive(Debug)]
struct NodeCollector(Arc<Shared>, coordinators::Ages, rates::Rates);

impl Collector for NodeCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let node = &self.0.node;
        let counters = &node.metrics;
        let mut counter = |name: &str, help: &str, value: u64| {
            let metric = ConstCounter::new(value);
            metric.encode(encoder.encode_descriptor(name, help, None, MetricType::Counter)?)
        };
        let unreadable = counters.requests_refused.get();
        counter("milena_network_requests_unreadable", "Requests that could not be read", unreadable)?;
        let misjudged = counters.false_deaths.get();
        counter("milena_controller_false_deaths", "Brokers that were thought dead and were not", misjudged)?;

        let fetchers = &node.replicas.fetchers;
        let replicated = fetchers.bytes.get();
        counter("kafka_server_brokertopicmetrics_replicationbytesin", "Bytes fetched from leaders", replicated)?;
        let replicated = counters.replicated_out.get();
        counter("kafka_server_brokertopicmetrics_replicationbytesout", "Bytes sent to followers", replicated)?;
        let (shrinks, expands) = node.broker.isr.changes();
        counter("kafka_server_replicamanager_isrshrinks", "Times that replicas fell out of sync", shrinks)?;
        counter("kafka_server_replicamanager_isrexpands", "Times that replicas were in sync again", expands)?;
        let revoked = fetchers.revoked.get();
        counter("milena_replica_revoked_offsets", "Committed offsets that a later leader does not have", revoked)?;

        counter(
            "milena_scrubber_bytes",
            "Bytes of logs whose checksums were looked at",
            node.replicas.scrubber.bytes.get(),
        )?;
        counter("milena_scrubber_passes", "Times that all logs were looked at", node.replicas.scrubber.passes.get())?;

        traffic::encode(node, &mut encoder)?;
        process::encode(&mut encoder)?;
        load::encode(&self.0, &self.2, &mut encoder)?;
        let mut requests = encoder.encode_descriptor(
            "kafka_network_requestmetrics_requests",
            "Requests by API",
            None,
            MetricType::Counter,
        )?;
        // Fetch counts twice, as in Apache Kafka.
        let fetches =
            [("FetchConsumer", counters.consumer_fetches.get()), ("FetchFollower", counters.follower_fetches.get())];
        for (api, count) in counters.requests.iter().chain(fetches) {
            ConstCounter::new(count).encode(requests.encode_family(&[("request", api)])?)?;
        }

        let logins = node.logins.counts();
        let mut per_listener = |name: &str, help: &str, value: fn(&Counts) -> u64| {
            let name = format!("kafka_server_socketservermetrics_{name}");
            let mut family = encoder.encode_descriptor(&name, help, None, MetricType::Counter)?;
            for (listener, counts) in &logins {
                ConstCounter::new(value(counts)).encode(family.encode_family(&[("listener", &**listener)])?)?;
            }
            Ok::<(), fmt::Error>(())
        };
        per_listener("successful_authentication", "Clients that logged in", |counts| counts.succeeded)?;
        per_listener("failed_authentication", "Clients that could not log in", |counts| counts.failed)?;
        per_listener("successful_reauthentication", "Logins that were renewed", |counts| counts.renewed)?;
        per_listener("expired_connections_killed", "Connections whose login had ended", |counts| counts.ended)?;

        let name = "kafka_server_socket_server_metrics_connection_count";
        let mut family = encoder.encode_descriptor(name, "Connections by listener", None, MetricType::Gauge)?;
        for (listener, connections) in self.0.of_listeners.lock().iter() {
            ConstGauge::new(connections.open as i64).encode(family.encode_family(&[("listener", &**listener)])?)?;
        }

        let left = self.0.certificates.left_ms(self.0.clock.now().wall);
        if !left.is_empty() {
            let help = "Seconds until the certificate of a listener expires";
            let mut family =
                encoder.encode_descriptor("milena_certificate_seconds_left", help, None, MetricType::Gauge)?;
            for (listener, left) in left {
                ConstGauge::new(left / 1000).encode(family.encode_family(&[("listener", listener)])?)?;
            }
        }

        let (open, partitions) = (node.replicas.topics.partitions(), node.replicas.topics.responsive());
        let partitions = partitions.collect::<Vec<_>>();
        let connections = self.0.connections.load(std::sync::atomic::Ordering::Relaxed);
        let mut gauge = |name: &str, help: &str, value: i64| {
            let metric = ConstGauge::new(value);
            metric.encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)
        };
        gauge("kafka_server_replicamanager_partitioncount", "Partitions of this broker", open.len() as i64)?;
        let help = "Partitions that have waited for their disk for over a second; their other metrics are missing";
        gauge("milena_log_stalled_partitions", help, open.len().saturating_sub(partitions.len()) as i64)?;
        let is_led = |partition: &&Arc<Partition>| partition.with_assigned(|term| term.is_leader);
        let led = open.iter().filter(is_led).count();
        gauge("kafka_server_replicamanager_leadercount", "Partitions it leads", led as i64)?;
        let all = node.replicas.topics.all_partitions();
        let offline = all.iter().filter(|partition| partition.is_offline() || partition.needs_space()).count();
        gauge("kafka_server_replicamanager_offlinereplicacount", "Partitions whose log is offline", offline as i64)?;
        let behind = partitions.iter().filter_map(|partition| Some((partition, partition.lag()?))).collect::<Vec<_>>();
        let most = behind.iter().map(|(_, lag)| *lag).max().unwrap_or(0);
        gauge("kafka_server_fetchsessioncache_numincrementalfetchsessions", "Fetch sessions", {
            node.sessions.lock().len() as i64
        })?;
        gauge("kafka_server_socketservermetrics_connection_count", "Connections", connections as i64)?;
        gauge("milena_network_request_buffer_bytes", "Memory that requests arrive in", self.0.buffers.used() as i64)?;
        let controller = node.quorum.status();
        gauge("kafka_controller_kafkacontroller_activecontrollercount", "1 where the controller is active", {
            i64::from(controller.is_active)
        })?;
        health::encode(node, &mut gauge)?;
        let applied = node.published.latest().0.appended_at;
        let behind_ms = if controller.is_active { 0 } else { (self.0.clock.now().wall.0 - applied.0).max(0) };
        let help = "Age of the last metadata that this node has read; 0 on the active controller";
        gauge("kafka_controller_kafkacontroller_lastappliedrecordlagms", help, behind_ms)?;
        let leader = node.quorum.leader().map_or(-1, |id| id.0.into());
        gauge("kafka_server_raftmetrics_current_leader", "Active controller; -1 if it is not known", leader)?;
        let voted = controller.voted.map_or(-1, |id| id.0.into());
        gauge("kafka_server_raftmetrics_current_vote", "Controller it voted for in this epoch; -1 for none", voted)?;
        gauge("kafka_server_raftmetrics_current_epoch", "Epoch of the metadata quorum", controller.epoch.0.into())?;
        gauge("kafka_server_raftmetrics_high_watermark", "Committed metadata", controller.high_watermark.0)?;
        gauge("kafka_server_raftmetrics_log_end_offset", "Written metadata", controller.log_end.0)?;

        gauge(
            "milena_scrubber_pass_percent",
            "How much of the pass under way is done",
            node.replicas.scrubber.percent(),
        )?;

        let dirs = node.replicas.dirs.described().collect::<Vec<_>>();
        let offline = dirs.iter().filter(|(_, dir)| dir.is_none()).count();
        gauge("kafka_log_logmanager_offlinelogdirectorycount", "Log directories that failed", offline as i64)?;

        let cleaner = node.replicas.cleaner.status(&node.replicas, self.0.clock.now());
        gauge(
            "kafka_log_logcleaner_max_buffer_utilization_percent",
            "Memory for keys in use in the last cleanings",
            cleaner.max_buffer_utilization_percent,
        )?;
        gauge("kafka_log_logcleaner_cleaner_recopy_percent", "Part of what was read that the last cleanings kept", {
            cleaner.recopy_percent
        })?;
        gauge("kafka_log_logcleaner_max_clean_time_secs", "Length of the longest of the last cleanings", {
            cleaner.max_clean_time_secs
        })?;
        gauge("kafka_log_logcleaner_max_compaction_delay_secs", "How overdue what the last cleanings met was", {
            cleaner.max_compaction_delay_secs
        })?;
        gauge("kafka_log_logcleaner_deadthreadcount", "Cleaner threads that died", cleaner.dead_threads as i64)?;
        gauge("kafka_log_logcleanermanager_max_dirty_percent", "Dirty part of the dirtiest compacted log", {
            cleaner.max_dirty_percent
        })?;
        gauge("kafka_log_logcleanermanager_time_since_last_run_ms", "Since the cleaner last looked for work", {
            cleaner.since_last_run_ms
        })?;
        gauge(
            "milena_log_clock_ahead_ms",
            "Jump of the clock that retention does not believe",
            node.replicas.clock_ahead_ms(),
        )?;
        let mut per_dir = |name: &str, help: &str, value: &OfDir<'_>| {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (dir, value) in dirs.iter().filter_map(|&(name, dir)| Some((name, value(name, dir)?))) {
                ConstGauge::new(value).encode(family.encode_family(&[("logDirectory", coordinators::label(dir))])?)?;
            }
            Ok::<(), fmt::Error>(())
        };
        per_dir("kafka_log_logmanager_logdirectoryoffline", "1 where a log directory failed", &|_, dir| {
            Some(i64::from(dir.is_none()))
        })?;
        per_dir("milena_disk_free_bytes", "Room on the disk, as last seen", &|_, dir| {
            Some(i64::try_from(dir?.space.status().free).unwrap_or(i64::MAX))
        })?;
        let help = "0 enough room, 1 alert, 2 producers slowed down, 3 producers refused";
        per_dir("milena_disk_level", help, &|_, dir| Some(dir?.space.status().level as i64))?;
        per_dir(
            "kafka_log_logcleanermanager_uncleanable_partitions_count",
            "Compacted logs that cannot be cleaned",
            &|name, _| Some(cleaner.uncleanable.iter().filter(|failure| failure.dir == name).count() as i64),
        )?;
        per_dir("kafka_log_logcleanermanager_uncleanable_bytes", "What should be cleaned of them", &|name, _| {
            Some(cleaner.uncleanable_bytes.get(name).map_or(0, |bytes| *bytes as i64))
        })?;
        let name = "milena_log_cleaner_failure";
        let help = "Compacted logs that cannot be cleaned, and the last cleaning that failed, with the reason";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        let mut told = cleaner.uncleanable;
        told.extend(cleaner.failure.filter(|last| !told.contains(last)));
        for failure in &told {
            let index = failure.partition.to_string();
            let labels =
                [("topic", failure.topic.as_str()), ("partition", index.as_str()), ("reason", failure.reason.as_str())];
            ConstGauge::new(1_i64).encode(family.encode_family(&labels)?)?;
        }

        let mut of_quorum = |name: &str, help: &str, labels: (&str, &str), value: i64| {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(value).encode(family.encode_family(&[labels])?)
        };
        let help = "1, with what this node does in the metadata quorum";
        of_quorum("kafka_server_raftmetrics_current_state", help, ("current_state", controller.state), 1)?;
        let help = "Most records that a replica lacks which follows";
        of_quorum("kafka_server_replicafetchermanager_maxlag", help, ("clientId", "Replica"), most)?;

        encode_damage(&mut encoder, &partitions)?;
        health::encode_partitions(node, &mut encoder)?;
        tiers::encode(node, &partitions, &mut encoder)?;
        coordinators::encode(node, &self.1, &mut encoder, self.0.clock.now())?;

        let mut per_log = |name: &str, help: &str, value: &dyn Fn(&Partition) -> i64| {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for partition in &partitions {
                let index = partition.index().to_string();
                let labels = [("topic", partition.topic()), ("partition", index.as_str())];
                ConstGauge::new(value(partition)).encode(family.encode_family(&labels)?)?;
            }
            Ok::<(), fmt::Error>(())
        };
        per_log("kafka_log_log_size", "Bytes of a log", &|partition| partition.size() as i64)?;
        per_log("kafka_log_log_logstartoffset", "First offset of a log", &|partition| partition.log_start().0)?;
        per_log("kafka_log_log_logendoffset", "Next offset of a log", &|partition| partition.log_end().0)?;

        let name = "kafka_server_fetcherlagmetrics_consumerlag";
        let mut family = encoder.encode_descriptor(name, "Records that a follower lacks", None, MetricType::Gauge)?;
        for (partition, lag) in behind {
            let index = partition.index().to_string();
            let labels = [("topic", partition.topic()), ("partition", index.as_str())];
            ConstGauge::new(lag).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

/// Reports the damaged offsets in each file.
fn encode_damage(encoder: &mut DescriptorEncoder<'_>, partitions: &[Arc<Partition>]) -> Result<(), fmt::Error> {
    let help = "Offsets that are damaged and cannot be read, and the file they are in";
    let mut family = encoder.encode_descriptor("milena_log_damaged_offsets", help, None, MetricType::Gauge)?;
    for damage in partitions.iter().flat_map(|partition| partition.damage()) {
        let (file, index) =
            (coordinators::label(&damage.path.display().to_string()), damage.partition.partition.to_string());
        let (first, last) = (damage.offsets.start.to_string(), damage.offsets.end.plus(-1).to_string());
        let labels = [
            ("topic", damage.partition.topic.as_str()),
            ("partition", index.as_str()),
            ("file", file.as_str()),
            ("first", first.as_str()),
            ("last", last.as_str()),
        ];
        let count = damage.offsets.end.0 - damage.offsets.start.0;
        ConstGauge::new(count).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}
