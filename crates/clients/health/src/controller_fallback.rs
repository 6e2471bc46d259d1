//! A broker that is cut off from the controllers looks like a cluster without any, and its metadata are old.

use std::future::pending;

use client::{Admin, Cluster, cluster::ClusterOptions};
use tokio::time::{sleep, timeout};

use super::{join_all, response_timeout};
use crate::active_controller::active;

/// How many brokers are tried.
const TRIED_MAX: usize = 4;

/// Runs a request to the controller. If it is slow, this also tries other brokers, and returns a client of one that
/// reaches an active controller.
pub(crate) async fn beside<T>(admin: &Admin, cluster_id: &str, request: impl Future<Output = T>) -> (T, Option<Admin>) {
    let mut found = None;
    let search = async {
        sleep(response_timeout(admin) / 3).await;
        let tried = admin.cluster().advertised().addresses.into_iter().take(TRIED_MAX);
        let tried = tried.map(|address| timeout(response_timeout(admin) / 2, through(admin, cluster_id, address)));
        found = join_all(tried).await.into_iter().flatten().flatten().next();
        pending().await
    };
    let answer = tokio::select! {
        answer = request => answer,
        never = search => never,
    };
    (answer, found)
}

async fn through(admin: &Admin, cluster_id: &str, address: String) -> Option<Admin> {
    let usual = admin.cluster().options().clone();
    let options = ClusterOptions { bootstrap: vec![address], has_one_broker: false, first_is: None, ..usual };
    let other = Admin::new(Cluster::connect(options).await.ok()?);
    // From here, an advertised address may lead to another cluster.
    other.describe_cluster().await.ok().filter(|cluster| cluster.id == cluster_id)?;
    active(&other.describe_quorum().await.ok()??)?;
    Some(other)
}
