//! Installs the serializers at their pinned versions, and lints and compiles the programs around them.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use testkit::{cache, process};

use super::{LIMIT, sources};
use crate::dependencies::{REGISTRY_GO, REGISTRY_JAVA, REGISTRY_NODE, REGISTRY_PYTHON};

fn run(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    process::run(command, "", LIMIT)?.success().context(name)
}

/// A Python with the serializers.
pub(super) fn python() -> Result<PathBuf> {
    let python = REGISTRY_PYTHON.install()?;
    let tool = |name: &str| {
        let mut command = Command::new(python.with_file_name(name));
        command.current_dir(sources("python"));
        command
    };
    run(tool("ruff").args(["check", "--no-cache", "--line-length=120", "."]))?;
    // Protobuf's library has no types. Without a cache, mypy reads all of confluent-kafka in each run.
    let mut mypy = tool("mypy");
    mypy.args(["--strict", "--disable-error-code=import-untyped", "--cache-dir"]);
    run(mypy.arg(cache::root()?.join("registry-python/mypy")).arg("."))?;
    Ok(python)
}

/// The script for Node.
pub(super) fn node(home: &Path) -> Result<PathBuf> {
    let modules = REGISTRY_NODE.install()?;
    // The compiler looks for packages only beside the source.
    let project = home.join("node");
    fs::create_dir_all(&project)?;
    symlink(&modules, project.join("node_modules"))?;
    fs::copy(sources("node/serializers.ts"), project.join("serializers.ts"))?;
    let compile = "--strict --skipLibCheck --module node16 --target es2022 --types node";
    for (tool, options) in [("biome", "lint --error-on-warnings"), ("tsc", compile)] {
        let mut command = Command::new(modules.join(".bin").join(tool));
        run(command.args(options.split(' ')).arg("serializers.ts").current_dir(&project))?;
    }
    Ok(project.join("serializers.js"))
}

/// The binary. `go.mod` has the versions.
pub(super) fn go() -> Result<PathBuf> {
    let (source, binary) = (sources("go"), REGISTRY_GO.install()?);
    let differences = run(Command::new("gofmt").arg("-d").arg(&source))?;
    ensure!(differences.is_empty(), "gofmt: {differences}");
    run(Command::new("go").args(["vet", "."]).current_dir(&source))?;
    Ok(binary)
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
