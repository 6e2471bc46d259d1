//! Apache Kafka's published test jars, and our own classes that stand ahead of them on the class path.
//!
//! Two classes of the tests start brokers inside the tests' JVM. Ours have the same names, and start a program instead;
//! everything else is Kafka's bytecode. `suites/kafka-tests/README.md` explains it.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result};
use testkit::{
    cache,
    kafka::{LOG4J, PREVIOUS, VERSION},
    maven, process,
};

const INSTALLATION: Duration = Duration::from_secs(900);

/// Modules of Kafka; we need the jar of each and the jar of its tests.
const TESTED: &[&str] = &[
    "kafka-clients",
    "kafka_2.13",
    "kafka-server-common",
    "kafka-server",
    "kafka-tools",
    "kafka-storage",
    "kafka-storage-api",
    "kafka-group-coordinator",
    "kafka-metadata",
    "kafka-raft",
    "kafka-share-coordinator",
    "kafka-transaction-coordinator",
    "kafka-coordinator-common",
];
/// The modules of [`TESTED`] that have no third jar with the classes that tests share.
const WITHOUT_FIXTURES: &[&str] = &["kafka_2.13", "kafka-tools", "kafka-transaction-coordinator"];
/// Modules of which we need only the jar itself.
const HELPERS: &[&str] = &["kafka-test-common-runtime", "kafka-test-common-internal-api", "kafka-streams"];
/// Modules and classifiers that we could only obtain for the [`PREVIOUS`] release. They run on the current libraries.
const FROM_PREVIOUS: &[(&str, &str)] = &[("kafka-test-common-util", ""), ("kafka-clients-integration-tests", "test")];
const WITHOUT_DEPENDENCIES: &str =
    "<exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>";
/// What the tests use besides; Kafka's poms do not name the dependencies of tests.
const LIBRARIES: &[(&str, &str, &str)] = &[
    ("org.junit.jupiter", "junit-jupiter", "5.14.4"),
    ("org.junit.platform", "junit-platform-console", "1.14.4"),
    ("org.junit.platform", "junit-platform-suite-engine", "1.14.4"),
    ("junit", "junit", "4.13.2"),
    ("org.mockito", "mockito-core", "5.20.0"),
    ("org.mockito", "mockito-junit-jupiter", "5.20.0"),
    ("org.hamcrest", "hamcrest", "3.0"),
    ("org.bouncycastle", "bcpkix-jdk18on", "1.83"),
    ("com.github.ben-manes.caffeine", "caffeine", "3.2.0"),
    ("org.apache.httpcomponents", "httpclient", "4.5.14"),
    ("com.yammer.metrics", "metrics-core", "2.2.0"),
    ("org.apache.logging.log4j", "log4j-slf4j-impl", LOG4J),
    ("org.apache.logging.log4j", "log4j-core", LOG4J),
    ("org.apache.logging.log4j", "log4j-1.2-api", LOG4J),
];

/// A test that needs a broker.
#[derive(Clone, Debug)]
pub(super) struct Test {
    pub(super) class: String,
    pub(super) method: String,
    /// How many brokers it starts.
    pub(super) brokers: u32,
    /// How JUnit names it.
    pub(super) selector: String,
}

/// The class path, and every test on it.
#[derive(Debug)]
pub(super) struct Jars {
    class_path: String,
    pub(super) tests: Vec<Test>,
}

impl Jars {
    /// Downloads the jars, compiles our classes and lists the tests, unless the cache has all that.
    pub(super) fn fetch() -> Result<Jars> {
        let home = super::home();
        let mut sources = Vec::new();
        files(&home.join("java"), &mut sources)?;
        let mut resources = Vec::new();
        files(&home.join("resources"), &mut resources)?;
        let pom = pom();
        let mut recipe = pom.clone();
        for file in sources.iter().chain(&resources) {
            recipe.push_str(&fs::read_to_string(file)?);
        }
        let folder = cache::folder(&format!("kafka-tests-{VERSION}"), &recipe, |folder| {
            fs::write(folder.join("pom.xml"), &pom)?;
            let options = ["-Dmdep.outputFile=classpath.txt", "-Dmdep.includeScope=test"];
            maven::run(folder, "build-classpath", &options)?;
            let classes = folder.join("classes");
            for file in &resources {
                let copy = classes.join(file.strip_prefix(home.join("resources"))?);
                fs::create_dir_all(copy.parent().context("a file is in a folder")?)?;
                fs::copy(file, copy)?;
            }
            let mut javac = Command::new("javac");
            javac.arg("-nowarn").arg("-d").arg(&classes).arg("-cp").arg(class_path(folder)?).args(&sources);
            process::run(&mut javac, "", INSTALLATION)?.success()?;
            let tests = process::run(java(&class_path(folder)?).arg("judge.Lister"), "", INSTALLATION)?.success()?;
            fs::write(folder.join("tests.tsv"), tests)?;
            Ok(())
        })?;
        let mut tests = Vec::new();
        for line in fs::read_to_string(folder.join("tests.tsv"))?.lines() {
            let fields: Vec<&str> = line.split('\t').collect();
            let [class, method, brokers, selector] = fields[..] else { anyhow::bail!("invalid test: {line}") };
            tests.push(Test {
                class: class.to_owned(),
                method: method.to_owned(),
                brokers: brokers.parse()?,
                selector: selector.to_owned(),
            });
        }
        Ok(Jars { class_path: class_path(&folder)?, tests })
    }

    /// A Java command with everything on its class path.
    pub(super) fn java(&self) -> Command {
        java(&self.class_path)
    }
}

fn java(class_path: &str) -> Command {
    let mut java = Command::new("java");
    java.args(["-Xss4m", "-Xmx2g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto"])
        .args(["--add-opens=java.base/java.lang=ALL-UNNAMED", "--add-opens=java.base/java.util=ALL-UNNAMED"])
        .arg("--add-exports=java.security.jgss/sun.security.krb5=ALL-UNNAMED")
        .args(["-Dlog4j2.configurationFile=log4j2.yaml", "-Duser.timezone=UTC", "-cp", class_path]);
    java
}

fn class_path(folder: &Path) -> Result<String> {
    let jars = fs::read_to_string(folder.join("classpath.txt"))?;
    Ok(format!("{}:{}", folder.join("classes").display(), jars.trim()))
}

fn files(folder: &Path, found: &mut Vec<PathBuf>) -> Result<()> {
    let mut entries: Vec<PathBuf> =
        fs::read_dir(folder)?.map(|entry| entry.map(|entry| entry.path())).collect::<Result<_, _>>()?;
    entries.sort();
    for entry in entries {
        if entry.is_dir() {
            files(&entry, found)?;
        } else {
            found.push(entry);
        }
    }
    Ok(())
}

fn pom() -> String {
    let mut dependencies = String::new();
    let mut add = |group: &str, artifact: &str, version: &str, more: &str| {
        dependencies.push_str(&format!(
            "    <dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>\
             <version>{version}</version>{more}</dependency>\n"
        ));
    };
    let kafka = "org.apache.kafka";
    for module in HELPERS {
        add(kafka, module, VERSION, "");
    }
    for module in TESTED {
        add(kafka, module, VERSION, "<classifier>test</classifier>");
        if !WITHOUT_FIXTURES.contains(module) {
            add(kafka, module, VERSION, "<classifier>test-fixtures</classifier>");
        }
    }
    add(kafka, "kafka-streams", VERSION, "<classifier>test-fixtures</classifier>");
    for (module, classifier) in FROM_PREVIOUS {
        add(kafka, module, PREVIOUS, &format!("<classifier>{classifier}</classifier>{WITHOUT_DEPENDENCIES}"));
    }
    for module in TESTED {
        add(kafka, module, VERSION, "");
    }
    for (group, artifact, version) in LIBRARIES {
        add(group, artifact, version, "");
    }
    format!(
        "<project xmlns=\"http://maven.apache.org/POM/4.0.0\">\n  <modelVersion>4.0.0</modelVersion>\n  \
         <groupId>milena</groupId><artifactId>kafka-tests</artifactId><version>1</version>\n  \
         <packaging>pom</packaging>\n  <dependencies>\n{dependencies}  </dependencies>\n</project>\n"
    )
}
