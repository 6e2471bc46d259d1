//! Downloads jars with Maven.

use std::{env, path::Path, process::Command, time::Duration};

use anyhow::{Context, Result};

use crate::{cache, process};

const DEPENDENCY_PLUGIN: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1";
const TIMEOUT: Duration = Duration::from_secs(1200);

/// Runs a goal of Maven's dependency plugin in `folder`.
///
/// # Errors
/// Maven is missing, or cannot download.
pub fn run(folder: &Path, goal: &str, options: &[&str]) -> Result<()> {
    // Maven does not lock its local repository against other processes.
    let _lock = cache::lock("maven")?;
    let mut maven = Command::new("mvn");
    maven.env("MAVEN_OPTS", format!("-XX:TieredStopAtLevel=1 {}", env::var("MAVEN_OPTS").unwrap_or_default()));
    maven.args(["-q", "-B", &format!("{DEPENDENCY_PLUGIN}:{goal}")]).args(options).current_dir(folder);
    process::run(&mut maven, "", TIMEOUT)?.success().context("mvn").map(drop)
}
