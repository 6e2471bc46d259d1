//! The logs of the nodes alone tell who has changed what, and what has happened to a cluster.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use client::{Admin, Cluster, ClusterOptions, cluster::Node as At};
use protocol::{Encode, api::Request};
use serde_json::Value;

use super::{MILENA, send_signal, with_file};

#[path = "logs/apis.rs"]
mod apis;
#[path = "logs/changes.rs"]
mod changes;
#[path = "logs/incident.rs"]
mod incident;
#[path = "logs/signals.rs"]
mod signals;

const AUDIT: &str = "milena_broker::audit";
const STATE: &str = "milena_broker::state";

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Writes the file of a node into `home`, and formats its directories.
fn format(home: &Path, properties: &str, voters: &[&str]) {
    fs::create_dir_all(home).unwrap();
    let file = home.join("server.properties");
    fs::write(&file, properties).unwrap();
    let (said, is_done) = with_file(&[&["format", "--cluster-id", "4L6g3nShT-eMCtK--X86sw"], voters].concat(), &file);
    assert!(is_done, "{said}");
}

/// Starts the node in `home` at its default log level.
fn start(home: &Path) -> Child {
    let log = File::options().create(true).append(true).open(home.join("log")).unwrap();
    let mut command = Command::new(MILENA);
    command.args(["server", "--log-format", "json", "--config"]).arg(home.join("server.properties"));
    command.env_remove("MILENA_LOG").stdin(Stdio::null()).stderr(log).spawn().unwrap()
}

/// A process that ends with the test.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn signal(process: &Child, name: &str) {
    send_signal(name, process.id());
}

/// The logs of the nodes in these directories.
struct Logs(Vec<PathBuf>);

impl Logs {
    fn text(&self) -> String {
        self.0.iter().map(|home| fs::read_to_string(home.join("log")).unwrap_or_default() + "\n").collect()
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
        let began = Instant::now();
        loop {
            let found = self.all(fields);
            if found.len() >= count {
                return found;
            }
            assert!(began.elapsed() < Duration::from_secs(60), "no line has {fields}:\n{}", self.text());
            std::thread::sleep(Duration::from_millis(50));
        }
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
