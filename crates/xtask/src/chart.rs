//! The acceptance test of the Helm chart. The suite's `chart` check only renders it.
//!
//! Helm talks to a real API server and controller manager, which run inside [Podman](crate::podman)'s namespaces. A
//! [stand-in](kubelet) for the scheduler, the kubelet and the cluster's DNS runs each pod as a Podman container.

mod api;
mod kubelet;
mod namespace;
mod plain;
mod secured;

use std::{fs, path::PathBuf, time::Instant};

use anyhow::Result;
use clap::{Args, ValueEnum};

use self::{api::Api, namespace::Namespace};
use crate::{package, podman::Podman};

/// The chart's directory in the repository.
pub(crate) const CHART: &str = "packaging/helm/milena";

/// The manifest that is generated from the chart.
pub(crate) const MANIFEST: &str = "packaging/kubernetes.yaml";

/// The manifest from before the chart.
pub(crate) const RELEASED_MANIFEST: &str = "crates/xtask/src/chart/released.yaml";

/// The ID in both manifests.
pub(crate) const CLUSTER_ID: &str = "9aerWvCqSjqqCtYrf1NJWA";

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The scenarios to run [default: all]
    scenarios: Vec<Scenario>,
    /// The binary to put into the image [default: a new release build]
    #[arg(long, value_name = "BIN")]
    milena: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Scenario {
    /// The default values: probes, a rolling restart, a lost volume, evictions, the preStop hook and scaling
    Defaults,
    /// The production example: clients, upgrades, rejected upgrades and a reinstallation
    Secured,
    /// Dedicated controllers
    Dedicated,
    /// A single node with a node port and an open console, which grows and then loses its controller's volume
    Single,
    /// `kubectl apply` of the current manifest over the released one, and then a takeover by Helm
    Apply,
    /// Helm takes over an installation of the released manifest, and then enables TLS
    Takeover,
}

impl Scenario {
    fn run(self, namespace: &Namespace<'_>) -> Result<()> {
        match self {
            Self::Defaults => plain::defaults(namespace),
            Self::Secured => secured::production(namespace),
            Self::Dedicated => secured::dedicated_controllers(namespace),
            Self::Single => plain::single_node(namespace),
            Self::Apply => plain::apply(namespace),
            Self::Takeover => plain::takeover(namespace),
        }
    }
}

/// Returns whether all scenarios passed.
pub(crate) fn run(options: Options) -> Result<bool> {
    let milena = fs::canonicalize(options.milena.map_or_else(crate::build_milena, Ok)?)?;
    let scenarios = if options.scenarios.is_empty() { Scenario::value_variants() } else { &options.scenarios };
    // A socket's path must be short.
    let mut scratch = tempfile::Builder::new().prefix("milena-chart-").tempdir_in("/tmp")?;
    scratch.disable_cleanup(true);
    let directory = scratch.path().join("podman");
    println!("logs are in {} until the test has passed", directory.display());

    let podman = Podman::start(&directory)?;
    let api = Api::start(&podman, &directory)?;
    kubelet::create_network(&podman)?;
    podman.shell(&format!("docker load --input {:?}", package::make_image(&milena, &directory.join("image"))?))?;

    let mut has_passed = true;
    for scenario in scenarios {
        let (name, begin) = (format!("{scenario:?}").to_lowercase(), Instant::now());
        println!("{name}");
        match Namespace::with(&podman, &api, &directory, &name, &milena, |namespace| scenario.run(namespace)) {
            Ok(()) => println!("{name} passed in {} s", begin.elapsed().as_secs()),
            Err(error) => {
                println!("{name} FAILED: {error:#}");
                has_passed = false;
            }
        }
    }
    scratch.disable_cleanup(!has_passed);
    Ok(has_passed)
}
