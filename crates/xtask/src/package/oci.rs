//! A container image as an OCI archive, which `podman load`, `docker load` and `skopeo` take. No daemon makes it: it is
//! three JSON files and a layer, each named by its checksum.
//!
//! The layer has only our programs, the libraries they are linked with, certificates and licenses. What looks
//! like a shell or a tool of Apache Kafka is a link to the binary, which then does the health check of a compose file,
//! or says what to write instead.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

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

/// The programs that compose files call in a broker's container.
const PROGRAMS: [&str; 10] = ["bash", "cub", "curl", "env", "nc", "netstat", "sh", "timeout", "ub", "wget"];

/// The same for Kafka's tools, which the images have with `.sh` and without.
const TOOLS: [&str; 10] = [
    "acls",
    "broker-api-versions",
    "cluster",
    "configs",
    "console-consumer",
    "console-producer",
    "consumer-groups",
    "metadata-quorum",
    "storage",
    "topics",
];

/// The scripts that start a node in those images.
const SCRIPTS: [&str; 4] = [
    "etc/confluent/docker/run",
    "etc/kafka/docker/run",
    "opt/bitnami/scripts/kafka/entrypoint.sh",
    "opt/bitnami/scripts/kafka/run.sh",
];

/// Durations are in nanoseconds. Failures in the first five minutes do not count: the node may wait for others.
const HEALTHCHECK: &str = r#"{"Test":["CMD","/usr/bin/milena","health"],"Interval":5000000000,"Timeout":10000000000,"StartPeriod":300000000000,"Retries":3}"#;

/// What OCI calls this machine's architecture.
fn architecture() -> &'static str {
    super::deb::architecture()
}

/// The image of this binary.
pub(super) fn image(product: &Product, licenses: &[Entry], compression: Compression) -> Result<Vec<u8>> {
    let layer = tar::archive(&root(product, licenses)?, product.seconds);
    let packed = gzip(&layer, compression)?;
    let config = format!(
        r#"{{"architecture":"{}","os":"linux","config":{{"User":"{USER}:{USER}","ExposedPorts":{{"8081/tcp":{{}},"9092/tcp":{{}}}},"Volumes":{{"/{DATA}":{{}}}},"WorkingDir":"/{DATA}","Env":["PATH=/usr/bin"],"Entrypoint":["/usr/bin/milena"],"Cmd":["entrypoint"],"Healthcheck":{HEALTHCHECK},"StopSignal":"SIGTERM"}},"rootfs":{{"type":"layers","diff_ids":["sha256:{}"]}}}}"#,
        architecture(),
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
    Ok(tar::archive(&blobs, product.seconds))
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
        Entry::link("opt/kafka/bin", "../../usr/bin"),
        Entry::link("opt/bitnami/kafka/bin", "../../../usr/bin"),
    ];
    root.extend(product.programs());
    root.extend(VOLUMES.map(|path| Entry { owner: USER, ..Entry::directory(path, 0o777) }));
    let tools = TOOLS.iter().flat_map(|tool| [format!("kafka-{tool}"), format!("kafka-{tool}.sh")]);
    let programs = PROGRAMS.into_iter().map(str::to_owned).chain(tools);
    root.extend(programs.map(|name| Entry::link(format!("usr/bin/{name}"), "milena")));
    root.extend(SCRIPTS.map(|path| Entry::link(path, "/usr/bin/milena")));
    // `libc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x…)`; the loader comes without a name in front.
    let linked = product.programs.iter().map(|(path, _)| output_of(Command::new("ldd").arg(path)));
    let linked = linked.collect::<Result<String>>()?;
    let libraries: BTreeSet<&str> = linked.split_whitespace().filter(|word| word.starts_with('/')).collect();
    root.extend_from_slice(licenses);
    root.push(notices::for_image(&libraries.iter().map(Path::new).collect::<Vec<_>>())?);
    for path in libraries {
        let library = fs::read(path).with_context(|| format!("reading {path}"))?;
        root.push(Entry::file(path.trim_start_matches('/'), 0o755, library));
    }
    Ok(root)
}

fn sha256(bytes: &[u8]) -> Result<String> {
    let said = super::filter(&mut Command::new("sha256sum"), bytes)?;
    let digest = String::from_utf8(said)?.split(' ').next().unwrap_or_default().to_owned();
    ensure!(digest.len() == 64, "sha256sum said {digest:?}");
    Ok(digest)
}
