//! The executables with Rust tests, and the check that runs each.

use anyhow::Result;

use crate::workspace::{Package, Target, Workspace};

#[derive(Clone, Copy, Debug)]
pub(super) struct TestTarget {
    pub package: &'static Package,
    pub target: &'static Target,
}

impl TestTarget {
    /// Those that `build-tests` can build. The other two programs have builds of their own.
    pub(super) fn all() -> Result<impl Iterator<Item = Self>> {
        let packages = Workspace::get()?.packages.iter();
        let packages = packages.filter(|package| !["milena-kerberos", "milena-lake"].contains(&package.name.as_str()));
        let targets = packages.flat_map(|package| package.targets.iter().map(move |target| Self { package, target }));
        Ok(targets.filter(|test| test.target.test))
    }

    /// Identifies it between processes.
    pub(super) fn id(self) -> String {
        format!("{} {}", self.package.name, self.target.option())
    }

    /// The checks that run some of its tests. Only `commands`, `full-disks`, `portable`, `server` and `unit` have
    /// normal priority, so other tests must not use timeouts.
    pub(super) fn checks(self) -> &'static [&'static str] {
        let integration_test = self.target.is_integration_test().then_some(self.target.name.as_str());
        match (self.package.name.trim_start_matches("milena-"), integration_test) {
            ("milena", Some(_)) => &["commands", "full-disks"],
            ("identity", Some("tokens")) => &["unit", "jwt-validation"],
            ("server", Some(_)) => &["server", "portable"],
            ("server", None) => &["unit", "portable"],
            ("storage", Some(_)) => &["storage"],
            ("differential", _) => &["differential"],
            ("tls", Some("chains")) => &["unit", "certificate-chains"],
            (
                "broker"
                | "coordinator-runtime"
                | "mirroring"
                | "quorum"
                | "replica-manager"
                | "server-common"
                | "tiered-storage",
                _,
            ) => &["broker"],
            ("sim", Some("seeds")) => &["simulator", "seeds"],
            ("sim", _) => &["simulator"],
            (
                "collections" | "coordinator" | "metadata" | "protocol" | "raft" | "registry" | "replication"
                | "schema" | "storage",
                _,
            ) => &["deterministic"],
            _ => &["unit"],
        }
    }
}
