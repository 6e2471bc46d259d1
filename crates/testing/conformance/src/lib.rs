//! Tests a node with other people's software: Kafka clients, Apache Kafka's own programs, and Apache Kafka itself.
//!
//! To show that Kafka clients work with Milena, each client, at a pinned version and in its own language, tries the
//! same list of [features](features::FEATURES) against a node. It knows only the node's address.
//! [`checks::client_matrix`] installs the clients, starts the node, and restarts it halfway. The node is a
//! [`testkit::node::Node`]: either Milena or Apache Kafka, because a failure says something about Milena only if Apache
//! Kafka passes.
//!
//! Each client prints one line per feature, `feature TAB ok|fail|n/a TAB detail` (`suites/clients/README.md`).
//!
//! All downloads go to one [cache](testkit::cache) outside the repository.

pub mod checks;
pub mod clients;
pub mod clusters;
pub mod dependencies;
pub mod features;
pub mod kafka_tests;
pub mod recorder;
pub mod report;

use std::path::{Path, PathBuf};

/// A path in `suites`, which has the programs and data of the checks.
fn suite(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("suites").join(path)
}
