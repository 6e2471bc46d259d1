//! A container image as an OCI archive, which `podman load`, `docker load` and `skopeo` take. No daemon makes it: it is
//! three JSON files and a layer, each named by its checksum.
//!
//! The layer has our programs, this machine's Bash and a few utilities, their libraries, certificates and licenses.
//! The scripts in `packaging/image` take the place of other Kafka images' scripts. Apache Kafka's tools are links to
//! the binary, which runs their common commands, or explains what to use instead.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};

use super::tar::{self, Entry};
use super::{Compression, Product, gzip, notices, output_of};

/// Who runs in the image.
const USER: u32 = 9092;
const DATA: &str = "var/lib/milena";

/// Where the images of Apache Kafka keep their data, and where compose files mount volumes; parents come first. A new
/// named volume gets the mode of the directory that it covers, and the node may run as any user.
const VOLUMES: [&str; 9] = [
    DATA,
    "bitnami",
    "bitnami/kafka",
    "bitnami/kafka/data",
    "tmp/kafka-logs",
    "tmp/kraft-combined-logs",
    "var/lib/kafka",
    "var/lib/kafka/data",
    "var/log/kafka",
];

/// The programs that the image copies from this machine. Every Debian system has them.
const UTILITIES: &str = "bash cat chmod cp cut date echo env false grep head hostname id ls mkdir mv rm sed seq sleep \
                         sort tail tee test timeout touch tr true wc";

/// Other programs that health checks call. These links to the binary suggest a health check that works.
const MISSING_PROGRAMS: [&str; 5] = ["cub", "curl", "netstat", "ub", "wget"];

/// Kafka's tools, which the images have with `.sh` and without.
const TOOLS: [&str; 9] = [
    "acls",
    "broker-api-versions",
    "cluster",
    "configs",
    "console-consumer",
    "console-producer",
    "consumer-groups",
    "metadata-quorum",
    "topics",
];

/// The files in `packaging/image`, and their paths in the image.
const SCRIPTS: [(&str, &str); 15] = [
    ("hook", "etc/confluent/docker/bash-config"),
    ("hook", "etc/confluent/docker/configure"),
    ("hook", "etc/confluent/docker/ensure"),
    ("init", "opt/bitnami/scripts/kafka/entrypoint.sh"),
    ("init", "usr/libexec/milena/init"),
    ("kafka-storage", "usr/bin/kafka-storage"),
    ("kafka-storage", "usr/bin/kafka-storage.sh"),
    ("launch", "etc/confluent/docker/launch"),
    ("launch", "etc/kafka/docker/run"),
    ("launch", "opt/bitnami/scripts/kafka/run.sh"),
    ("nc", "usr/bin/nc"),
    ("run", "etc/confluent/docker/run"),
    ("shell", "usr/bin/bash"),
    ("shell", "usr/bin/sh"),
    ("zookeeper-server-start", "usr/bin/zookeeper-server-start"),
];

/// Testcontainers edits the scripts in this directory as the image's user.
const EDITABLE: &str = "etc/confluent/docker";

/// Durations are in nanoseconds. Failures in the first five minutes do not count: the node may wait for others.
const HEALTHCHECK: &str = r#"{"Test":["CMD","/usr/bin/milena","health"],"Interval":5000000000,"Timeout":10000000000,"StartPeriod":300000000000,"Retries":3}"#;

/// What OCI calls this machine's architecture.
fn architecture() -> &'static str {
    super::deb::architecture()
}

/// The image of this binary.
pub(super) fn image(product: &Product, licenses: &[Entry], compression: Compression) -> Result<Vec<u8>> {
    let layer = tar::archive(&root(product, licenses)?, product.seconds)?;
    let packed = gzip(&layer, compression)?;
    let config = format!(
        r#"{{"architecture":"{}","os":"linux","config":{{"User":"{USER}:{USER}","ExposedPorts":{{"8081/tcp":{{}},"9092/tcp":{{}}}},"Volumes":{{"/{DATA}":{{}}}},"WorkingDir":"/{DATA}","Env":["PATH=/usr/bin"],"Entrypoint":["/usr/bin/milena"],"Cmd":["entrypoint"],"Healthcheck":{HEALTHCHECK},"StopSignal":"SIGTERM","Labels":{}}},"rootfs":{{"type":"layers","diff_ids":["sha256:{}"]}}}}"#,
        architecture(),
        labels(product),
        sha256(&layer)?
    );
    let mut blobs = Vec::new();
    let mut blob = |media_type: &str, bytes: Vec<u8>| -> Result<String> {
        let (digest, size) = (sha256(&bytes)?, bytes.len());
        blobs.push(Entry::file(format!("blobs/sha256/{digest}"), 0o644, bytes));
        Ok(format!(r#""mediaType":"application/vnd.oci.image.{media_type}","digest":"sha256:{digest}","size":{size}"#))
    };
    let config = blob("config.v1+json", config.into_bytes())?;
    let layer = blob("layer.v1.tar+gzip", packed)?;
    let manifest = format!(
        r#"{{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","config":{{{config}}},"layers":[{{{layer}}}]}}"#
    );
    let manifest = blob("manifest.v1+json", manifest.into_bytes())?;
    let name = format!("milena:{}", product.version);
    let index = format!(
        r#"{{"schemaVersion":2,"manifests":[{{{manifest},"annotations":{{"org.opencontainers.image.ref.name":"{name}","io.containerd.image.name":"docker.io/library/{name}"}}}}]}}"#
    );
    blobs.push(Entry::file("index.json", 0o644, index));
    blobs.push(Entry::file("oci-layout", 0o644, r#"{"imageLayoutVersion":"1.0.0"}"#));
    tar::archive(&blobs, product.seconds)
}

/// A registry links the image to its repository by the source label, which only a workflow knows.
fn labels(product: &Product) -> serde_json::Value {
    let mut labels = serde_json::json!({
        "org.opencontainers.image.title": "Milena",
        "org.opencontainers.image.version": product.version,
    });
    if let (Ok(server), Ok(repository)) = (env::var("GITHUB_SERVER_URL"), env::var("GITHUB_REPOSITORY")) {
        labels["org.opencontainers.image.source"] = format!("{server}/{repository}").into();
    }
    labels
}

/// The certificates of this machine, for connections to object stores.
const CERTIFICATES: &str = "etc/ssl/certs/ca-certificates.crt";

fn root(product: &Product, licenses: &[Entry]) -> Result<Vec<Entry>> {
    let certificates = fs::read(Path::new("/").join(CERTIFICATES));
    let certificates = certificates.with_context(|| format!("/{CERTIFICATES} is missing; install ca-certificates"))?;
    let mut root = vec![
        Entry::file(CERTIFICATES, 0o644, certificates),
        Entry::file("etc/passwd", 0o644, format!("root:x:0:0::/:/\nmilena:x:{USER}:{USER}::/{DATA}:/\n")),
        Entry::file("etc/group", 0o644, format!("root:x:0:\nmilena:x:{USER}:\n")),
        Entry::file("etc/nsswitch.conf", 0o644, "hosts: files dns\n"),
        Entry::directory("tmp", 0o1777),
        // For the replay cache of Kerberos.
        Entry::link("var/tmp", "../tmp"),
        Entry::file("etc/milena/image", 0o644, "This file tells Milena that it runs in its container image.\n"),
        Entry::link("bin", "usr/bin"),
        // Testcontainers for Go copies its start script here.
        Entry::directory("usr/sbin", 0o755),
        Entry { owner: USER, ..Entry::directory(EDITABLE, 0o755) },
        Entry::link("opt/kafka/bin", "../../usr/bin"),
        Entry::link("opt/bitnami/kafka/bin", "../../../usr/bin"),
    ];
    root.extend(product.programs());
    root.extend(VOLUMES.map(|path| Entry { owner: USER, ..Entry::directory(path, 0o777) }));
    let tools = TOOLS.iter().flat_map(|tool| [format!("kafka-{tool}"), format!("kafka-{tool}.sh")]);
    let programs = MISSING_PROGRAMS.into_iter().map(str::to_owned).chain(tools);
    root.extend(programs.map(|name| Entry::link(format!("usr/bin/{name}"), "milena")));
    for (name, path) in SCRIPTS {
        let script = read(&crate::root().join("packaging/image").join(name))?;
        root.push(Entry {
            owner: if path.starts_with(EDITABLE) { USER } else { 0 },
            ..Entry::file(path, 0o755, script)
        });
    }
    let mut utilities = Vec::new();
    for name in UTILITIES.split(' ') {
        let path = ["/usr/bin", "/bin"].iter().map(|directory| Path::new(directory).join(name)).find(|it| it.exists());
        let path = path.with_context(|| format!("the image needs {name}, which is not installed"))?;
        // A script wraps Bash.
        let directory = if name == "bash" { "usr/libexec/milena" } else { "usr/bin" };
        root.push(Entry::file(format!("{directory}/{name}"), 0o755, read(&path)?));
        utilities.push(path);
    }
    // `libc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x…)`; the loader comes without a name in front.
    let executables = product.programs.iter().map(|(path, _)| path).chain(&utilities);
    let linked = executables.map(|path| list_libraries(path));
    let linked = linked.collect::<Result<String>>()?;
    let libraries: BTreeSet<&str> = linked.split_whitespace().filter(|word| word.starts_with('/')).collect();
    root.extend_from_slice(licenses);
    let copied = libraries.iter().map(Path::new).chain(utilities.iter().map(PathBuf::as_path));
    root.push(notices::for_image(&copied.collect::<Vec<_>>())?);
    for path in libraries {
        root.push(Entry::file(path.trim_start_matches('/'), 0o755, read(Path::new(path))?));
    }
    Ok(root)
}

/// Like `ldd`, but only from the default directories. The image has no `ld.so.cache`, so its loader searches no others.
fn list_libraries(program: &Path) -> Result<String> {
    let listing = output_of(Command::new("ldd").arg(program))?;
    let loader = listing.lines().filter_map(|line| line.split_whitespace().next()).find(|word| word.starts_with('/'));
    let loader = loader.with_context(|| format!("{} has no dynamic loader", program.display()))?;
    output_of(Command::new(loader).env_clear().args(["--inhibit-cache", "--list"]).arg(program))
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("reading {}", path.display()))
}

fn sha256(bytes: &[u8]) -> Result<String> {
    let said = super::filter(&mut Command::new("sha256sum"), bytes)?;
    let digest = String::from_utf8(said)?.split(' ').next().unwrap_or_default().to_owned();
    ensure!(digest.len() == 64, "sha256sum said {digest:?}");
    Ok(digest)
}
