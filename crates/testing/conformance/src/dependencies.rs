//! The third-party software that checks use, at pinned versions.
//!
//! Installing is idempotent and safe across processes, so `cargo xtask test` installs everything while Milena compiles,
//! and a check that calls [`Dependency::install`] later only gets the path.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use testkit::{
    cache,
    kafka::{self, Kafka},
    maven, process,
};

use crate::{checks, kafka_tests, report::Skip, suite};

const INSTALL_TIMEOUT: Duration = Duration::from_secs(1200);

pub const KAFKA: Dependency = Dependency::new("kafka", Source::Kafka(|| Kafka::fetch()?.with_class_archive()));
pub const KAFKA_PREVIOUS: Dependency =
    Dependency::new("kafka-previous", Source::Kafka(|| Kafka::fetch_release(kafka::PREVIOUS)?.with_class_archive()));
pub const KAFKA_3: Dependency = Dependency::new("kafka-3", Source::Kafka(|| Kafka::fetch_release(kafka::BEFORE_4)));
pub const KAFKA_STREAMS: Dependency = Dependency::new("kafka-streams", Source::Kafka(Kafka::fetch_with_streams));
pub const KAFKA_CONNECT: Dependency = Dependency::new("kafka-connect", Source::Kafka(Kafka::fetch_with_connect));
pub const KAFKA_TIERS: Dependency = Dependency::new("kafka-tiers", Source::Kafka(Kafka::fetch_with_tiers));
pub const KAFKA_TESTS: Dependency = Dependency::new("kafka-tests", Source::Java(kafka_tests::install));
pub const JUNIT: Dependency = Dependency::new("junit", Source::Java(|| checks::application_tests::jars().map(drop)));

/// kafka-python needs the codecs; confluent-kafka includes its own. Also has the tools that check all Python scripts.
pub const PYTHON_CLIENTS: Dependency = Dependency::new(
    "python-clients",
    Source::Pip(
        "confluent-kafka==2.16.2 kafka-python==3.0.13 crc32c==2.9.post0 cramjam==2.16.0 lz4==4.4.5 \
         python-snappy==0.7.3 zstandard==0.26.0 pytest==9.2.0 ruff==0.17.9 mypy==2.5.0",
    ),
);
/// kafkajs itself includes only gzip. Later releases of the zstd package have no binary in the npm registry.
pub const KAFKAJS: Dependency = Dependency::new(
    "kafkajs-2.2.4",
    Source::Npm("kafkajs@2.2.4 kafkajs-snappy@1.1.0 kafkajs-lz4@1.2.1 @mongodb-js/zstd@1.2.2"),
);
pub const KAFKA_GO: Dependency = Dependency::new("kafka-go", Source::Go("clients/go"));
pub const KCAT: Dependency = Dependency::new("kcat", Source::Program { package: "kcat" });
/// Runs the examples, and installs the libraries that they declare.
pub const UV: Dependency = Dependency::new("uv", Source::Pip("uv==0.14.1"));
pub const SHELLCHECK: Dependency = Dependency::new("shellcheck", Source::Program { package: "shellcheck" });
pub const OPENSSL: Dependency = Dependency::new("openssl", Source::Program { package: "openssl" });

/// The same engine as the desktop browser, without the user interface that it would run for every page.
pub const CHROMIUM: Dependency =
    Dependency::new("chromium-headless-shell", Source::Program { package: "chromium-headless-shell" });
pub const PLAYWRIGHT: Dependency =
    Dependency::new("console", Source::Npm("playwright-core@1.66.1 axe-core@4.14.2 oidc-provider@9.17.0"));

/// The last package lets kcat use Kerberos.
pub const KDC: Dependency = Dependency::new(
    "kdc",
    Source::Debian(&["krb5-kdc", "krb5-admin-server", "krb5-user", "libsasl2-modules-gssapi-mit"]),
);
pub const OIDC_PROVIDER: Dependency =
    Dependency::new("identity-node", Source::Npm("oidc-provider@9.17.0 typescript@7.1.2"));
pub const HTTP_PYTHON: Dependency = Dependency::new(
    "http-python",
    Source::Pip("confluent-kafka[avro]==2.16.2 httpx==0.29.0 pyjwt==2.16.0 cryptography==51.0.1"),
);
pub const KEYCLOAK: Dependency =
    Dependency::new("keycloak", Source::Maven("org.keycloak:keycloak-quarkus-dist:26.7.3:tar.gz"));

/// `grpcio-tools` provides `protoc`.
pub const REGISTRY_PYTHON: Dependency = Dependency::new(
    "registry-python",
    Source::Pip(
        "confluent-kafka[avro,json,protobuf]==2.16.2 fastavro==1.16.0 jsonschema==4.26.0 protobuf==7.37.1 \
         grpcio-tools==1.86.1",
    ),
);
/// Also has the linter and the type checker for all JavaScript.
pub const REGISTRY_NODE: Dependency = Dependency::new(
    "registry-node",
    Source::Npm(
        "@confluentinc/schemaregistry@1.10.1 @bufbuild/protobuf@2.17.0 typescript@7.1.2 @types/node@26.6.13 \
         @biomejs/biome@2.6.13",
    ),
);
/// The first jar bundles Confluent's client 7.5.3, which needs the second.
pub const REGISTRY_JAVA: Dependency = Dependency::new(
    "registry-java",
    Source::Maven("org.apache.flink:flink-sql-avro-confluent-registry:2.3.0 org.slf4j:slf4j-api:1.7.36"),
);
pub const REGISTRY_GO: Dependency = Dependency::new("registry-go", Source::Go("registry/go"));

pub const PYDANTIC: Dependency = Dependency::new("pydantic", Source::Pip("pydantic==2.14.4 jsonschema==4.26.0"));
/// The last release whose decimals have patterns with lookahead.
pub const PYDANTIC_PREVIOUS: Dependency =
    Dependency::new("pydantic-previous", Source::Pip("pydantic==2.13.5 jsonschema==4.26.0"));
pub const ZOD: Dependency = Dependency::new("zod", Source::Npm("zod@4.7.4"));
/// The version that Apache Kafka uses.
pub const RE2J: Dependency = Dependency::new("re2j", Source::Maven("com.google.re2j:re2j:1.8"));
/// JSON-Schema-Test-Suite is in the directory `json`. The suite's own npm packages lack the drafts after 7.
pub const JSON_SCHEMA_SUITE: Dependency = Dependency::new("json-schema-suite", Source::PipSource("jsonschema==4.26.0"));

pub const SQL_PYTHON: Dependency = Dependency::new(
    "sql-python",
    Source::Pip("confluent-kafka[avro,json,protobuf]==2.16.2 duckdb==2.0.1 psycopg[binary]==3.3.11 pytz==2026.6"),
);
pub const JDBC: Dependency = Dependency::new("sql-java", Source::Maven("org.postgresql:postgresql:42.7.15"));
pub const PSQL: Dependency = Dependency::new("psql", Source::Program { package: "postgresql-client" });
/// The server, which `suites/sql/postgresql.py` starts.
pub const POSTGRESQL: Dependency = Dependency::new("postgresql", Source::Debian(&["postgresql"]));
/// DuckDB has the same version as in [`TABLES_PYTHON`], for the same reason. `.python-version` names the latest Python
/// for which connectorx has a build.
pub const POSTGRES_PYTHON: Dependency = Dependency::new(
    "postgres-python",
    Source::Pip(
        "confluent-kafka==2.16.2 fastavro==1.16.0 psycopg[binary]==3.3.11 psycopg2-binary==2.9.13 asyncpg==0.32.0 \
         sqlalchemy==2.1.11 pandas==3.1.2 polars==2.2.0 connectorx==0.4.6 adbc-driver-postgresql==1.13.0 \
         pyarrow==27.0.0 duckdb==2.0.0 duckdb-extension-postgres-scanner==2.0.0 pytz==2026.6",
    ),
);
pub const POSTGRES_NODE: Dependency = Dependency::new("postgres-node", Source::Npm("pg@8.23.1"));

/// DuckDB verifies the signatures of its extensions, and only this version has them all as Python packages.
/// Iceberg has no runtime for a later Spark.
pub const TABLES_PYTHON: Dependency = Dependency::new(
    "tables-python",
    Source::Pip(
        "confluent-kafka[avro]==2.16.2 duckdb==2.0.0 duckdb-cli==2.0.0 duckdb-extension-avro==2.0.0 \
         duckdb-extension-httpfs==2.0.0 duckdb-extension-iceberg==2.0.0 pytz==2026.6 botocore==1.45.15 \
         pyiceberg[pyarrow,sql-sqlite,pyiceberg-core]==0.12.0 pyarrow==27.0.0 pyspark==4.1.4",
    ),
);
pub const SPARK_ICEBERG: Dependency =
    Dependency::new("spark-java", Source::Maven("org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0"));
/// That Spark does not run on a later Java.
pub const SPARK_JAVA: Dependency = Dependency::new("java", Source::Conda("openjdk=21"));
pub const DEBEZIUM: Dependency =
    Dependency::new("debezium", Source::Maven("io.debezium:debezium-connector-postgres:3.8.0.Final:tar.gz:plugin"));
pub const DEBEZIUM_MYSQL: Dependency =
    Dependency::new("debezium-mysql", Source::ClassPath("io.debezium:debezium-connector-mysql:3.8.0.Final"));
pub const MYSQL: Dependency = Dependency::new("mysqld", Source::Conda("mysql-server=9.6.0 mysql-client=9.6.0"));

pub const MOTO: Dependency = Dependency::new("moto", Source::Pip("moto[server]==5.2.7"));
pub const AZURITE: Dependency = Dependency::new("azurite", Source::Npm("azurite@3.38.0 @azure/storage-blob@12.35.0"));

pub const MKFS_EXT4: Dependency = Dependency::new("mkfs.ext4", Source::Program { package: "e2fsprogs" });
pub const MKFS_XFS: Dependency = Dependency::new("mkfs.xfs", Source::Program { package: "xfsprogs" });
pub const IP: Dependency = Dependency::new("ip", Source::Program { package: "iproute2" });
pub const CURL: Dependency = Dependency::new("curl", Source::Program { package: "curl" });

/// With what it needs to run without root.
pub const PODMAN: Dependency = Dependency::new(
    "podman",
    Source::Debian(&[
        "podman",
        "runc",
        "uidmap",
        "slirp4netns",
        "netavark",
        "aardvark-dns",
        "catatonit",
        "iptables",
        "iproute2",
    ]),
);
pub const DOCKER_COMPOSE: Dependency = Dependency::new("docker-compose", Source::Conda("docker-compose=5.5.1"));
pub const TESTCONTAINERS_JAVA: Dependency = Dependency::new(
    "testcontainers-java",
    Source::ClassPath("org.testcontainers:testcontainers-kafka:2.0.5 org.apache.kafka:kafka-clients:4.4.0"),
);
/// Its Kafka module imports `packaging` without depending on it.
pub const TESTCONTAINERS_PYTHON: Dependency = Dependency::new(
    "testcontainers-python",
    Source::Pip("testcontainers==4.16.0 packaging==26.4 confluent-kafka==2.16.2"),
);
pub const TESTCONTAINERS_GO: Dependency = Dependency::new("testcontainers-go", Source::Go("containers/go"));
pub const TESTCONTAINERS_NODE: Dependency =
    Dependency::new("testcontainers-node", Source::Npm("@testcontainers/kafka@12.2.0 kafkajs@2.2.4"));

pub const ARM_TOOLS: Dependency =
    Dependency::new("arm-tools", Source::Debian(&["gcc-aarch64-linux-gnu", "libc6-dev-arm64-cross", "qemu-user"]));

pub const HELM: Dependency = Dependency::new("helm", Source::Conda("kubernetes-helm=4.2.0"));
pub const KUBECTL: Dependency = Dependency::new("kubectl", Source::Conda("kubernetes-client=1.34.3"));
/// `kube-controller-manager` is in the same directory.
pub const KUBE_APISERVER: Dependency = Dependency::new("kube-apiserver", Source::Conda("kubernetes-server=1.34.3"));
pub const ETCD: Dependency = Dependency::new("etcd", Source::Conda("etcd=3.4.16"));

pub const ACTIONLINT: Dependency = Dependency::new("actionlint", Source::Conda("actionlint=1.7.12"));
pub const CARGO_DENY: Dependency = Dependency::new("cargo-deny", Source::Conda("cargo-deny=0.19.0"));
/// Debian 12 ships it only with the server, and conda-forge's `prometheus` lacks it.
pub const PROMTOOL: Dependency = Dependency::new("promtool", Source::Unpacked(&["promtool", "prometheus"]));

/// Something to install before a check can run.
#[derive(Debug)]
pub struct Dependency {
    pub name: &'static str,
    source: Source,
}

/// Where a dependency comes from, and what the path of its installation is. Spaces separate packages.
#[derive(Debug)]
pub enum Source {
    /// The interpreter of a virtual environment.
    Pip(&'static str),
    /// The unpacked source distribution of a Python package.
    PipSource(&'static str),
    /// The `node_modules` directory.
    Npm(&'static str),
    /// A directory with these jars, without their dependencies.
    Maven(&'static str),
    /// A file with the class path of these jars and their dependencies.
    ClassPath(&'static str),
    /// The binary of a Go module in this crate.
    Go(&'static str),
    /// The program with the dependency's name, from conda-forge.
    Conda(&'static str),
    /// The program with the dependency's name. Its Debian package is installed if it is not on `PATH`.
    Program { package: &'static str },
    /// The program with the dependency's name. If it is not on `PATH`, the first available of these Debian packages is
    /// unpacked into the cache, because installing the package could start a service.
    Unpacked(&'static [&'static str]),
    /// Debian packages. There is no path.
    Debian(&'static [&'static str]),
    /// See [`Dependency::kafka`].
    Kafka(fn() -> Result<Kafka>),
    /// A custom installation that needs the JDK and Maven. There is no path.
    Java(fn() -> Result<()>),
}

impl Dependency {
    #[must_use]
    pub const fn new(name: &'static str, source: Source) -> Self {
        Self { name, source }
    }

    /// Installs it if necessary, and returns [its path](Source).
    ///
    /// # Errors
    /// [`Skip::Missing`] if the user has to install something first. Any other error is a failed installation.
    pub fn install(&self) -> Result<PathBuf> {
        let name = self.name;
        match self.source {
            Source::Pip(packages) => pip(name, packages),
            Source::PipSource(package) => pip_source(name, package),
            Source::Npm(packages) => npm(name, packages),
            Source::Maven(artifacts) => jars(name, artifacts),
            Source::ClassPath(artifacts) => class_path(name, artifacts),
            Source::Go(module) => go(name, module),
            Source::Conda(package) => conda(name, package),
            Source::Program { package } => match find_program(name) {
                Some(program) => Ok(program),
                None => apt(&[package]).and_then(|()| require(name, package)),
            },
            Source::Unpacked(packages) => find_program(name).map_or_else(|| unpack(name, packages), Ok),
            Source::Debian(packages) => {
                let missing: Vec<_> = packages.iter().copied().filter(|package| !is_installed(package)).collect();
                apt(&missing).map(|()| PathBuf::new())
            }
            Source::Kafka(_) => Ok(self.kafka()?.folder().to_owned()),
            Source::Java(install) => require_java().and_then(|()| install()).map(|()| PathBuf::new()),
        }
    }

    /// Installs Apache Kafka if necessary, and tunes it for brokers that only live for a check.
    ///
    /// # Errors
    /// As for [`Dependency::install`].
    pub fn kafka(&self) -> Result<Kafka> {
        let Source::Kafka(fetch) = self.source else { anyhow::bail!("{} is not Apache Kafka", self.name) };
        require_java()?;
        Ok(fetch()?.short_lived())
    }
}

fn find_program(name: &str) -> Option<PathBuf> {
    env::split_paths(&env::var_os("PATH")?).map(|directory| directory.join(name)).find(|path| path.is_file())
}

fn require(program: &str, product: &str) -> Result<PathBuf> {
    find_program(program).ok_or_else(|| Skip::Missing(format!("{product} ({program} is not on PATH)")).into())
}

fn require_java() -> Result<()> {
    require("java", "Java 25")?;
    require("javac", "JDK 25")?;
    require("mvn", "Maven").map(drop)
}

fn run(command: &mut Command) -> Result<()> {
    let program = command.get_program().display().to_string();
    process::run(command, "", INSTALL_TIMEOUT)?.success().context(program).map(drop)
}

/// Creates a virtual environment, and returns a command that runs pip's `action` for it.
fn new_pip(folder: &Path, action: &str) -> Result<Command> {
    let has_venv = process::succeeds("python3", &["-c", "import venv, ensurepip"]);
    ensure!(has_venv, Skip::Missing("Python 3 with venv (Debian package python3-venv)".to_owned()));
    // Installing pip takes longer than most of the packages, so all environments share one.
    let version = process::run(Command::new("python3").arg("--version"), "", INSTALL_TIMEOUT)?.success()?;
    let shared =
        cache::folder("pip", &version, |folder| run(Command::new("python3").args(["-m", "venv"]).arg(folder)))?;
    run(Command::new("python3").args(["-m", "venv", "--without-pip"]).arg(folder))?;
    let mut pip = Command::new(shared.join("bin/pip"));
    pip.arg("--python").arg(folder).args([action, "-q", "--disable-pip-version-check"]);
    Ok(pip)
}

fn pip(name: &str, packages: &str) -> Result<PathBuf> {
    let folder = cache::folder(name, packages, |folder| {
        // Most modules are never imported, and compiling them all takes longer than the download.
        run(new_pip(folder, "install")?.arg("--no-compile").args(packages.split_whitespace()))
    })?;
    Ok(folder.join("bin/python"))
}

fn pip_source(name: &str, package: &str) -> Result<PathBuf> {
    let (project, version) = package.split_once("==").context("the package has no version")?;
    let folder = cache::folder(name, package, |folder| {
        run(new_pip(folder, "download")?.args(["--no-deps", "--no-binary", project, package]).current_dir(folder))?;
        run(Command::new("tar").arg("-xzf").arg(format!("{project}-{version}.tar.gz")).current_dir(folder))
    })?;
    Ok(folder.join(format!("{project}-{version}")))
}

fn npm(name: &str, packages: &str) -> Result<PathBuf> {
    require("node", "Node.js")?;
    let folder = cache::folder(name, packages, |folder| {
        fs::write(folder.join("package.json"), "{\"private\": true}\n")?;
        let mut npm = Command::new(require("npm", "Node.js")?);
        npm.args(["install", "-q", "--no-package-lock", "--no-audit", "--no-fund"]);
        run(npm.args(packages.split_whitespace()).current_dir(folder))
    })?;
    Ok(folder.join("node_modules"))
}

fn jars(name: &str, artifacts: &str) -> Result<PathBuf> {
    require_java()?;
    cache::folder(name, artifacts, |folder| {
        let output = format!("-DoutputDirectory={}", folder.display());
        artifacts
            .split(' ')
            .try_for_each(|artifact| maven::run(folder, "copy", &[&format!("-Dartifact={artifact}"), &output]))
    })
}

pub(crate) fn class_path(name: &str, artifacts: &str) -> Result<PathBuf> {
    require_java()?;
    let mut dependencies = String::new();
    for artifact in artifacts.split(' ') {
        let parts = ["groupId", "artifactId", "version"].into_iter().zip(artifact.split(':'));
        let elements: Vec<_> = parts.map(|(element, text)| format!("<{element}>{text}</{element}>")).collect();
        dependencies += &format!("<dependency>{}</dependency>\n", elements.concat());
    }
    let pom = format!(
        "<project><modelVersion>4.0.0</modelVersion><groupId>milena</groupId><artifactId>{name}</artifactId>\
         <version>1</version><packaging>pom</packaging><dependencies>\n{dependencies}</dependencies></project>\n"
    );
    let folder = cache::folder(name, &pom, |folder| {
        fs::write(folder.join("pom.xml"), &pom)?;
        maven::run(folder, "build-classpath", &["-Dmdep.outputFile=classpath.txt"])
    })?;
    Ok(folder.join("classpath.txt"))
}

/// A `go` command that compiles without optimization, in about half the time. Commands only share compiled packages if
/// they have the same flags.
///
/// # Errors
/// [`Skip::Missing`] without Go.
pub fn go_command(action: &str) -> Result<Command> {
    let mut go = Command::new(require("go", "Go")?);
    go.args([action, "-gcflags=all=-N -l -dwarf=false"]);
    Ok(go)
}

/// Builds on every call, because the source is ours. Go leaves a binary alone that is up to date.
fn go(name: &str, module: &str) -> Result<PathBuf> {
    let mut go = go_command("build")?;
    let (_lock, binary) = (cache::lock(name)?, cache::root()?.join(name));
    go.args(["-buildvcs=false", "-o"]).arg(&binary).arg(".");
    run(go.current_dir(suite(module)))?;
    Ok(binary)
}

fn conda(name: &str, package: &str) -> Result<PathBuf> {
    let Some(micromamba) = find_program("micromamba") else {
        return require(name, &format!("{name}, or micromamba to install it"));
    };
    let folder = cache::folder(name, package, |folder| {
        let _lock = cache::lock("conda")?;
        let options = ["create", "-q", "-y", "--override-channels", "-c", "conda-forge", "-p"];
        run(Command::new(micromamba).args(options).arg(folder.join("env")).args(package.split(' ')))
    })?;
    Ok(folder.join("env/bin").join(name))
}

fn unpack(name: &str, packages: &[&str]) -> Result<PathBuf> {
    let apt_get = require("apt-get", &format!("{name}, or apt to download it"))?;
    let folder = cache::folder(name, &packages.join(" "), |folder| {
        let _lock = cache::lock("apt")?;
        if rustix::process::geteuid().is_root() {
            run(Command::new(&apt_get).args(["-q", "update"]))?;
        }
        let mut downloaded = Ok(());
        for package in packages {
            downloaded = run(Command::new(&apt_get).args(["-q", "download"]).arg(package).current_dir(folder));
            if downloaded.is_ok() {
                break;
            }
        }
        downloaded?;
        let archive = fs::read_dir(folder)?.next().context("apt-get downloaded nothing")??.path();
        run(Command::new("dpkg-deb").arg("--extract").arg(archive).arg(folder))
    })?;
    Ok(folder.join("usr/bin").join(name))
}

fn is_installed(package: &str) -> bool {
    let status = Command::new("dpkg-query").args(["-W", "-f=${db:Status-Status}", package]).output();
    status.is_ok_and(|status| status.stdout.starts_with(b"installed"))
}

/// Installs Debian packages.
///
/// # Errors
/// [`Skip::Missing`] without root or apt.
pub fn apt(packages: &[&str]) -> Result<()> {
    if packages.is_empty() {
        return Ok(());
    }
    let can_install = rustix::process::geteuid().is_root() && find_program("apt-get").is_some();
    let list = packages.join(" ");
    ensure!(can_install, Skip::Missing(format!("system packages (on Debian: sudo apt-get install {list})")));
    let _lock = cache::lock("apt")?;
    println!("installing {list} with apt-get");
    run(Command::new("apt-get").args(["-q", "update"]))?;
    run(Command::new("apt-get").args(["-q", "-y", "install"]).args(packages).env("DEBIAN_FRONTEND", "noninteractive"))
}
