//! Runs Testcontainers' Kafka modules. Each program in `suites/containers` starts the image, sends a record through it
//! with its language's client, and prints the container's log.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};
use conformance::dependencies::{
    OPENSSL, TESTCONTAINERS_GO, TESTCONTAINERS_JAVA, TESTCONTAINERS_NODE, TESTCONTAINERS_PYTHON,
};

use super::Host;
use crate::{
    podman::{IMAGE, output},
    root,
};

/// Some modules take the tag for Confluent Platform's version, and choose KRaft by it.
const COMPATIBLE_IMAGE: &str = "milena:8.0.0";

fn source(file: &str) -> PathBuf {
    root().join("crates/testing/conformance/suites/containers").join(file)
}

/// Runs `program` with each image and variant as its last arguments.
fn run(host: &Host, variants: &[(&str, &str)], program: impl Fn() -> Command) -> Result<()> {
    host.podman.shell(&format!("docker tag {IMAGE} {COMPATIBLE_IMAGE}"))?;
    for (image, variant) in variants {
        let mut program = program();
        // Ryuk and the startup checks would pull images. The rest keeps a module from looking for an outer container.
        program.envs([("TESTCONTAINERS_RYUK_DISABLED", "true"), ("TESTCONTAINERS_CHECKS_DISABLE", "true")]);
        program
            .envs([("TESTCONTAINERS_CONNECTION_MODE", "docker_host"), ("TESTCONTAINERS_HOST_OVERRIDE", "127.0.0.1")]);
        let log = output(program.args([image, variant])).context(variant.to_string())?;
        // The modules' start scripts continue after a command fails.
        let has_failure = ["error", "not found", "No such file", "Permission denied"].iter().any(|it| log.contains(it));
        ensure!(log.contains("ready for clients") && !has_failure, "{variant}: the container logged:\n{log}");
    }
    Ok(())
}

pub(super) fn java(host: &Host) -> Result<()> {
    const QUICK_START: [&str; 2] = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];
    let jars = fs::read_to_string(TESTCONTAINERS_JAVA.install()?)?;
    let class_path = format!("{}:{jars}", host.project.display());
    let mut javac = Command::new("javac");
    javac.args(QUICK_START.map(|option| format!("-J{option}"))).args(["-Xlint:all,-path,-classfile", "-Werror"]);
    output(javac.args(["-cp", &class_path, "-d"]).arg(&host.project).arg(source("Modules.java")))?;
    run(host, &[(IMAGE, "apache"), (IMAGE, "confluent"), (IMAGE, "deprecated")], || {
        let mut java = host.podman.command("java");
        java.args(QUICK_START).args(["-cp", &class_path, "Modules"]);
        java
    })
}

pub(super) fn python(host: &Host) -> Result<()> {
    let python = TESTCONTAINERS_PYTHON.install()?;
    run(host, &[(IMAGE, "default"), (COMPATIBLE_IMAGE, "kraft")], || script(host, &python, "module.py"))
}

pub(super) fn go(host: &Host) -> Result<()> {
    let program = TESTCONTAINERS_GO.install()?;
    run(host, &[(IMAGE, "default")], || host.podman.command(&program))
}

pub(super) fn node(host: &Host) -> Result<()> {
    let modules = TESTCONTAINERS_NODE.install()?;
    OPENSSL.install()?;
    host.podman.shell(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=broker \
           -addext subjectAltName=IP:127.0.0.1 -keyout broker.key -out broker.pem
         openssl pkcs12 -export -in broker.pem -inkey broker.key -passout pass:keystore -out broker.p12",
    )?;
    run(host, &[(COMPATIBLE_IMAGE, "default"), (COMPATIBLE_IMAGE, "scram")], || {
        let mut node = script(host, Path::new("node"), "module.cjs");
        node.arg(&modules);
        node
    })
}

fn script(host: &Host, interpreter: &Path, file: &str) -> Command {
    let mut command = host.podman.command(interpreter);
    command.arg(source(file));
    command
}
