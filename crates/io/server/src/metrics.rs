//! The HTTP listener, `milena.http.listener`: metrics for Prometheus, and a health check.
//!
//! | path | response |
//! |---|---|
//! | `/metrics` | all metrics, in the text format of OpenMetrics or Prometheus, as the client prefers |
//! | `/metrics?names=confluent` | the same, with the names on Confluent's dashboards |
//! | `/metrics/clients` | the metrics that clients have pushed |
//! | `/health` | 200 and `ok` while the broker works; otherwise 503 and the reason |
//! | `/health?live` | 200 also while the node waits for its cluster |
//! | `/health?in-sync` | as `/health`, and 503 until its replicas are in sync |
//!
//! It uses TLS if `listener.name.http.ssl.keystore.location` names a certificate.
//!
//! Metrics that Kafka has as well are named as its JMX exporter names them, so that existing dashboards work. Milena's
//! own follow Prometheus' rules. Most values are read from the node's state at each scrape, not counted along the way.
//! Each subject has a file, and [`Pages::metrics`] lists them.
//!
//! `milena.metrics.per.partition=false` omits the series that every partition has.
//!
//! Declare a family even if it has no series, because `docs/reference/metrics.md` is generated from a scrape.

use std::sync::Arc;

use http::{
    Request, Response, Status,
    metrics::{Format, Writer},
};
use tokio::{net::TcpListener, sync::Semaphore, task::block_in_place};

use crate::net::Shared;

mod cleaner;
mod clients;
mod coordinators;
pub(crate) mod health;
mod impairments;
mod lag;
mod listener;
mod load;
mod logs;
mod mirror_syncs;
mod mirrors;
mod names;
mod network;
mod partitions;
mod process;
mod quorum;
mod quotas;
mod rates;
mod replicas;
mod tiers;
mod times;
mod traffic;

/// The most concurrent requests for metrics. Each looks at every partition, and has to wait where a write waits for the
/// disk.
pub(crate) const SCRAPES_MAX: usize = 8;

/// The same for the metrics of clients, whose page can have 64 MiB.
const CLIENT_SCRAPES_MAX: usize = 2;

/// Serves HTTP on a socket until the future is dropped.
pub(crate) async fn serve(socket: TcpListener, shared: Arc<Shared>) {
    let pages = Pages {
        shared,
        scrapes: Semaphore::new(SCRAPES_MAX),
        of_clients: Semaphore::new(CLIENT_SCRAPES_MAX),
        ages: <_>::default(),
        rates: <_>::default(),
    };
    listener::serve(socket, Arc::new(pages)).await;
}

/// The node, and what one scrape leaves for the next.
struct Pages {
    shared: Arc<Shared>,
    scrapes: Semaphore,
    of_clients: Semaphore,
    ages: lag::Ages,
    rates: rates::Rates,
}

impl Pages {
    fn answer(&self, request: &Request) -> Response {
        match request.path.as_str() {
            "/metrics" => match self.scrapes.try_acquire() {
                Ok(_permit) => block_in_place(|| self.metrics(request)),
                Err(_) => Response::text(Status::ServiceUnavailable, "earlier requests are still waiting for a disk\n"),
            },
            "/metrics/clients" => match self.of_clients.try_acquire() {
                Ok(_permit) => {
                    let (kind, text) = block_in_place(|| clients::page(&self.shared.node, self.shared.clock.mono()));
                    Response::new(Status::Ok, kind, text)
                }
                Err(_) => Response::text(Status::ServiceUnavailable, "earlier requests are still being processed\n"),
            },
            "/health" => health::answer(request, &self.shared),
            _ => Response::text(
                Status::NotFound,
                "not found; the available paths are /metrics, /metrics/clients and /health\n",
            ),
        }
    }

    fn metrics(&self, request: &Request) -> Response {
        let mut out = match request.get("names") {
            "confluent" => Writer::spelled(names::CONFLUENT),
            _ => Writer::new(Format::wanted(&request.accept)),
        };
        let (shared, node, clock) = (&*self.shared, &*self.shared.node, self.shared.clock);
        traffic::write(node, &mut out);
        process::write(&mut out);
        load::write(shared, &self.rates, &mut out);
        network::write(shared, &mut out);
        times::write(shared, clock.mono(), &mut out);
        quotas::write(node, clock.mono(), &mut out);
        quorum::write(node, clock.now(), &mut out);
        impairments::write(node, &mut out);
        let per_partition = node.metadata_cache.config_layers(&node.image()).boolean("milena.metrics.per.partition");
        partitions::write(node, per_partition, &mut out);
        cleaner::write(node, clock.now(), &mut out);
        // A partition that is stuck in a write would keep the whole scrape waiting.
        let responsive = node.replicas.topics.responsive().collect::<Vec<_>>();
        replicas::write(node, &responsive, per_partition, &mut out);
        logs::write(node, &responsive, per_partition, &mut out);
        tiers::write(node, &responsive, &mut out);
        mirrors::write(node, clock.mono(), &mut out);
        mirror_syncs::write(node, clock.mono(), &mut out);
        coordinators::write(node, &responsive, clock.now(), &mut out);
        lag::write(node, if per_partition { &responsive } else { &[] }, &self.ages, clock.now(), &mut out);
        let (kind, text) = out.finish();
        Response::new(Status::Ok, kind, text)
    }
}
