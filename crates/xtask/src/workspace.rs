//! The packages of the workspace, as `cargo metadata` describes them.

use std::{
    path::{Path, PathBuf},
    sync::OnceLock,
};

use anyhow::Result;
use serde::Deserialize;

use crate::{cargo, package::output_of};

#[derive(Debug, Deserialize)]
pub(crate) struct Workspace {
    pub packages: Vec<Package>,
    pub target_directory: PathBuf,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Package {
    pub name: String,
    pub manifest_path: PathBuf,
    pub dependencies: Vec<Dependency>,
    pub targets: Vec<Target>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Dependency {
    pub name: String,
    kind: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Target {
    pub name: String,
    kind: Vec<String>,
    /// Whether `cargo test` builds and runs it.
    pub test: bool,
}

impl Workspace {
    pub(crate) fn get() -> Result<&'static Self> {
        static WORKSPACE: OnceLock<Workspace> = OnceLock::new();
        if let Some(workspace) = WORKSPACE.get() {
            return Ok(workspace);
        }
        let text = output_of(cargo().args(["metadata", "--no-deps", "--format-version", "1"]))?;
        let workspace = serde_json::from_str(&text)?;
        Ok(WORKSPACE.get_or_init(|| workspace))
    }
}

impl Package {
    pub(crate) fn directory(&self) -> &Path {
        self.manifest_path.parent().expect("a manifest is in a directory")
    }
}

impl Dependency {
    pub(crate) fn is_dev(&self) -> bool {
        self.kind.as_deref() == Some("dev")
    }
}

impl Target {
    /// Whether it is in the package's `tests` directory.
    pub(crate) fn is_integration_test(&self) -> bool {
        self.kind == ["test"]
    }

    /// The option that makes cargo select it, along with the same target of every other selected package.
    pub(crate) fn option(&self) -> String {
        match self.kind[0].as_str() {
            kind @ ("bin" | "test") => format!("--{kind}={}", self.name),
            _ => "--lib".to_owned(),
        }
    }
}
