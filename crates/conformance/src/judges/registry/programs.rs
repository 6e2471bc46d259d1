//! Installs the serializers at their pinned versions, and lints and compiles the programs around them.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};

use super::{LIMIT, sources};
use crate::{cache, clients, kafka::DEPENDENCY_PLUGIN, process};

/// What pip installs. `grpcio-tools` brings `protoc`.
const PYTHON: &str = "confluent-kafka[avro,json,protobuf]==2.16.1 fastavro==1.14.0 jsonschema==4.26.0 protobuf==7.37.1 \
                      grpcio-tools==1.86.1 ruff==0.17.8 mypy==2.5.0";

/// What npm installs.
const NODE: &str = "@confluentinc/schemaregistry@1.10.1 @bufbuild/protobuf@2.17.0 typescript@7.0.2 \
                    @types/node@20.19.43 @biomejs/biome@2.6.9";

/// What Maven downloads. The first has Confluent's client 7.5.3, which needs the second.
const JARS: [&str; 2] = ["org.apache.flink:flink-sql-avro-confluent-registry:2.3.0", "org.slf4j:slf4j-api:1.7.36"];

fn run(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    process::run(command, "", LIMIT)?.success().context(name)
}

/// A Python with the serializers; `None` if there is no Python.
pub(super) fn python() -> Result<Option<PathBuf>> {
    let Some(python) = clients::python_with("registry-python", PYTHON)? else { return Ok(None) };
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
    Ok(Some(python))
}

/// The script for Node; `None` if there is no Node.
pub(super) fn node(home: &Path) -> Result<Option<PathBuf>> {
    let Some(modules) = clients::npm("registry-node", NODE)? else { return Ok(None) };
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
    Ok(Some(project.join("serializers.js")))
}

/// The binary. `go.mod` has the versions.
pub(super) fn go(home: &Path) -> Result<PathBuf> {
    let (source, binary) = (sources("go"), home.join("go-serializers"));
    let differences = run(Command::new("gofmt").arg("-d").arg(&source))?;
    ensure!(differences.is_empty(), "gofmt: {differences}");
    run(Command::new("go").args(["vet", "."]).current_dir(&source))?;
    run(Command::new("go").args(["build", "-buildvcs=false", "-o"]).arg(&binary).arg(".").current_dir(&source))?;
    Ok(binary)
}

/// The class path.
pub(super) fn java(home: &Path) -> Result<String> {
    let jars = cache::folder("registry-java", &JARS.join(" "), |folder| {
        for jar in JARS {
            let mut maven = Command::new("mvn");
            maven.args(["-q", "-B", &format!("{DEPENDENCY_PLUGIN}:copy"), &format!("-Dartifact={jar}")]);
            run(maven.arg(format!("-DoutputDirectory={}", folder.display())).current_dir(folder))?;
        }
        Ok(())
    })?;
    let classes = home.join("classes");
    let class_path = format!("{}:{}/*", classes.display(), jars.display());
    let mut javac = Command::new("javac");
    // `classfile` would complain about annotations that the jar uses and lacks.
    javac.args(["-J-XX:TieredStopAtLevel=1", "-encoding", "UTF-8", "-Xlint:all,-path,-classfile", "-Werror"]);
    run(javac.args(["-cp", &class_path, "-d"]).arg(&classes).arg(sources("java/Serializers.java")))?;
    Ok(class_path)
}
