//! Compiles the programs around the serializers for Node and Java.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};
use testkit::process;

use super::{LIMIT, sources};
use crate::dependencies::{REGISTRY_JAVA, REGISTRY_NODE};

fn run(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    process::run(command, "", LIMIT)?.success().context(name)
}

/// The script for Node.
pub(super) fn node(home: &Path) -> Result<PathBuf> {
    let modules = REGISTRY_NODE.install()?;
    // The compiler looks for packages only beside the source.
    let project = home.join("node");
    fs::create_dir_all(&project)?;
    symlink(&modules, project.join("node_modules"))?;
    fs::copy(sources("node/serializers.ts"), project.join("serializers.ts"))?;
    let mut tsc = Command::new(modules.join(".bin/tsc"));
    run(tsc.args(["--noCheck", "--module", "node16", "--target", "es2022", "serializers.ts"]).current_dir(&project))?;
    Ok(project.join("serializers.js"))
}

/// The class path.
pub(super) fn java(home: &Path) -> Result<String> {
    let jars = REGISTRY_JAVA.install()?;
    let classes = home.join("classes");
    let class_path = format!("{}:{}/*", classes.display(), jars.display());
    let mut javac = Command::new("javac");
    // `classfile` would complain about annotations that the jar uses and lacks.
    javac.args(["-J-XX:TieredStopAtLevel=1", "-encoding", "UTF-8", "-Xlint:all,-path,-classfile", "-Werror"]);
    run(javac.args(["-cp", &class_path, "-d"]).arg(&classes).arg(sources("java/Serializers.java")))?;
    Ok(class_path)
}
