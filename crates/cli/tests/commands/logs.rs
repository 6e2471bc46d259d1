//! The logs of the nodes alone tell who has changed what, and what has happened to a cluster.

use std::{fs, path::PathBuf};

use client::{Admin, Cluster, ClusterOptions, cluster::Node as At};
use protocol::{Encode, api::Request};
use serde_json::Value;
use testkit::wait::eventually_or;

mod apis;
mod changes;
mod incident;
mod signals;

const AUDIT: &str = "milena_broker::audit";
const STATE: &str = "milena_broker::state";

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

const JSON_LOGS: [&str; 2] = ["--log-format", "json"];

/// The log files of some nodes.
struct Logs(Vec<PathBuf>);

impl Logs {
    fn text(&self) -> String {
        self.0.iter().map(|file| fs::read_to_string(file).unwrap_or_default() + "\n").collect()
    }

    fn lines(&self) -> Vec<Value> {
        self.text().lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
    }

    /// The lines that have all these fields.
    fn all(&self, fields: &Value) -> Vec<Value> {
        let mut lines = self.lines();
        lines.retain(|line| fields.as_object().unwrap().iter().all(|(name, value)| line[name] == *value));
        lines
    }

    /// Waits for `count` lines that have all these fields.
    #[track_caller]
    fn wait_for(&self, count: usize, fields: &Value) -> Vec<Value> {
        let explain = || format!("no line has {fields}:\n{}", self.text());
        eventually_or(explain, || Some(self.all(fields)).filter(|found| found.len() >= count))
    }

    /// Waits for a line that has all these fields.
    #[track_caller]
    fn any(&self, fields: Value) -> Value {
        self.wait_for(1, &fields).remove(0)
    }

    /// The same, if there must be no second one.
    #[track_caller]
    fn one(&self, fields: Value) -> Value {
        let mut found = self.wait_for(1, &fields);
        assert_eq!(found.len(), 1, "{found:#?}");
        found.remove(0)
    }
}

/// A client for requests that no command sends. It keeps its connections.
struct Client {
    runtime: tokio::runtime::Runtime,
    cluster: Cluster,
    admin: Admin,
}

impl Client {
    fn of(address: &str) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let mut options = ClusterOptions::bootstrap(address).unwrap();
        options.connect.client_id = "tool".to_owned();
        let cluster = runtime.block_on(Cluster::connect(options)).unwrap();
        Self { runtime, admin: Admin::new(cluster.clone()), cluster }
    }

    fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    /// Sends a request. The log shows what came of it.
    fn send<'r, R: Request<'r> + Encode>(&self, to: At<'_>, request: &R) {
        self.run(self.cluster.call(to, request)).unwrap();
    }
}
