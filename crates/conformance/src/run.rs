//! One run: installs the clients, starts the node, runs the clients, restarts the node halfway, and then runs the other
//! checks.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Instant;

use anyhow::{Result, bail, ensure};

use crate::certificates::Certificates;
use crate::clients::{self, CLIENTS, Client, Installed, Outcome, Phase, Program, Scene};
use crate::judges::disks::{Disks, Verdict};
use crate::judges::{
    application_tests, configs, connect, console, coordinators, directories, dump_log, identity, kill_9, logins, moves,
    objects, quotas, recorded, registry, sql, streams, tables, tiers, wire,
};
use crate::kafka::{self, Kafka};
use crate::kafka_tests;
use crate::node::{Node, Product};
use crate::process;
use crate::recorder::Recorder;
use crate::table::Table;

/// How many clients run at the same time. They wait more than they compute, and they must not interfere with each
/// other.
const AT_ONCE: usize = 3;

const DUMP_LOG: &str = "dump-log";
const KILL_9: &str = "kill-9";
const LOGINS: &str = "logins";
const DIRECTORIES: &str = "directories";
const MOVES: &str = "moves";
const TIERS: &str = "tiers";
const POWER_CUT: &str = "power-cut";
const FAILING_DISK: &str = "failing-disk";
const WIRE: &str = "wire";
const COORDINATORS: &str = "coordinators";
const CONFIGS: &str = "configs";
const CONSOLE: &str = "console";
const APPLICATION_TESTS: &str = "application-tests";
const QUOTAS: &str = "quotas";
const IDENTITY: &str = "identity";
const REGISTRY: &str = "registry";
const SQL: &str = "sql";
const TABLES: &str = "tables";
const ENGINES: &str = "engines";
const KAFKA_TESTS: &str = "kafka-tests";
const STREAMS: &str = "streams";
const CONNECT: &str = "connect";
const OBJECTS: &str = "objects";
/// They only run if somebody names them, because they take too long for every run.
const ON_REQUEST: [&str; 8] = [STREAMS, CONNECT, OBJECTS, ENGINES, MOVES, TIERS, QUOTAS, KAFKA_TESTS];
const JUDGES: [&str; 15] = [
    DUMP_LOG,
    KILL_9,
    LOGINS,
    DIRECTORIES,
    POWER_CUT,
    FAILING_DISK,
    WIRE,
    COORDINATORS,
    CONFIGS,
    CONSOLE,
    APPLICATION_TESTS,
    IDENTITY,
    REGISTRY,
    SQL,
    TABLES,
];

/// Run other people's clients and the other checks against a node
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Binary of Milena to start
    #[arg(long, required_unless_present = "against_kafka")]
    milena: Option<PathBuf>,
    /// Start Apache Kafka instead, and update its column of the table
    #[arg(long)]
    against_kafka: bool,
    /// Run only these clients and checks
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// How often the check `kill-9` kills the node; 0 leaves it out
    #[arg(long, default_value_t = 5)]
    kill_cycles: u32,
    /// How often the check `power-cut` cuts the power, on each file system; 0 leaves it out
    #[arg(long, default_value_t = 24)]
    power_cuts: u32,
    /// The program `fault-disk`; without it, the checks of disks do not run
    #[arg(long)]
    fault_disk: Option<PathBuf>,
    /// The program `milena-lake`; without it, the checks `sql`, `tables` and `engines` do not run
    #[arg(long)]
    lake: Option<PathBuf>,
    /// The program `milena-kerberos`; without it, the check `identity` does not run
    #[arg(long)]
    kerberos: Option<PathBuf>,
    /// Where the tests of the coordinator left the logs they wrote; without it only those of nodes are loaded.
    #[arg(long)]
    coordinator_logs: Option<PathBuf>,
    #[command(flatten)]
    wire: wire::Values,
    /// Run the tests that this seed draws in the check `kafka-tests`, instead of the fixed sample
    #[arg(long)]
    kafka_tests_seed: Option<u64>,
    /// File for the results
    #[arg(long)]
    results: PathBuf,
    /// File with Apache Kafka's column of the table
    #[arg(long)]
    kafka_column: PathBuf,
    /// File with the recorded requests and responses; updated together with Apache Kafka's column
    #[arg(long)]
    recorded: PathBuf,
}

impl Options {
    /// Runs everything; returns whether every feature and check passed.
    ///
    /// # Errors
    /// Fails if the run cannot finish. A failed feature is not an error.
    pub fn run(&self) -> Result<bool> {
        for name in &self.only {
            let known = CLIENTS.iter().map(|client| client.name).chain(JUDGES).chain(ON_REQUEST);
            ensure!(
                known.clone().any(|known| known == name),
                "unknown name {name}; use {}",
                known.collect::<Vec<_>>().join(", ")
            );
        }
        let folder = tempfile::Builder::new().prefix("milena-conformance-").tempdir()?;
        let mut table = Table::default();
        let done = self.ask(folder.path(), &mut table);
        if done.is_err() || !table.all_hold() {
            println!("the node's directory and log are in {}", folder.keep().display());
        }
        done?;
        ensure!(
            !table.is_empty(),
            "nothing ran: {DUMP_LOG} reads the files of clients or of {KILL_9}, so add one of them"
        );
        table.save(&self.results)?;
        println!("\n{}", table.render());
        if self.against_kafka {
            table.save_column(&self.kafka_column)?;
            println!("Updated Apache Kafka's column in {}", self.kafka_column.display());
        } else {
            for part in table.against_column(&self.kafka_column)? {
                println!("{part}");
            }
        }
        Ok(table.all_hold())
    }

    fn wants(&self, name: &str) -> bool {
        // Apache Kafka's column has a row for the moves.
        let is_usual = !ON_REQUEST.contains(&name) || self.against_kafka && name == MOVES;
        self.only.is_empty() && is_usual || self.only.iter().any(|only| only == name)
    }

    fn product(&self) -> Result<Product> {
        match (&self.milena, self.against_kafka) {
            (Some(binary), false) => Ok(Product::Milena(binary.clone())),
            _ => match clients::java()? {
                Ok(kafka) => Ok(Product::Kafka(kafka)),
                Err(missing) => bail!("Apache Kafka needs {missing}, which is not installed"),
            },
        }
    }

    fn ask(&self, folder: &Path, table: &mut Table) -> Result<()> {
        let product = self.product()?;
        let mut ready: Vec<(&Client, Program)> = Vec::new();
        for client in CLIENTS.iter().filter(|client| self.wants(client.name)) {
            match client.install(folder)? {
                Installed::Ready(program) => ready.push((client, program)),
                Installed::Without(missing) => table.leave_out(client.name, &missing),
            }
        }
        if let Some(milena) = self.milena.as_ref().filter(|_| self.wants(CONSOLE)) {
            let begin = Instant::now();
            match console::judge(milena, folder) {
                Ok(Ok(verdicts)) => verdicts.into_iter().for_each(|(question, verdict)| {
                    judged(CONSOLE, question, begin, verdict.map_err(anyhow::Error::msg), table);
                }),
                Ok(Err(missing)) => table.leave_out(CONSOLE, &missing),
                Err(error) => judged(CONSOLE, "in a browser", begin, Err(error), table),
            }
        }
        if let Some(milena) = self.milena.as_ref().filter(|_| self.wants(APPLICATION_TESTS)) {
            let begin = Instant::now();
            for (language, verdict) in application_tests::judge(milena, &folder.join(APPLICATION_TESTS)) {
                match verdict {
                    Ok(Err(missing)) => table.leave_out(APPLICATION_TESTS, missing),
                    ran => judged(APPLICATION_TESTS, language, begin, ran.map(|_| "passes".to_owned()), table),
                }
            }
        }
        if let Some(milena) = self.milena.as_ref().filter(|_| self.wants(QUOTAS)) {
            let begin = Instant::now();
            match (clients::java()?, clients::python()?) {
                (Ok(kafka), Some(python)) => {
                    for (client, verdict) in quotas::judge(&kafka, &python, milena, &folder.join(QUOTAS))? {
                        judged(QUOTAS, client, begin, verdict, table);
                    }
                }
                (Err(missing), _) => table.leave_out(QUOTAS, missing),
                (_, None) => table.leave_out(QUOTAS, clients::NO_PYTHON),
            }
        }
        if let Some(milena) = self.milena.as_ref().filter(|_| self.wants(REGISTRY)) {
            let begin = Instant::now();
            match registry::judge(milena, &folder.join(REGISTRY)) {
                Ok(Ok(verdicts)) => verdicts.into_iter().for_each(|(question, verdict)| {
                    judged(REGISTRY, question, begin, verdict.map_err(anyhow::Error::msg), table);
                }),
                Ok(Err(missing)) => table.leave_out(REGISTRY, missing),
                Err(error) => judged(REGISTRY, "its programs", begin, Err(error), table),
            }
        }
        let of_two_programs = [
            (IDENTITY, &self.kerberos, identity::judge as fn(&Path, &Path, &Path) -> _),
            (SQL, &self.lake, sql::judge),
            (TABLES, &self.lake, tables::judge),
            (ENGINES, &self.lake, tables::judge_engines),
        ];
        for (name, second, judge) in of_two_programs {
            let Some((milena, second)) = self.milena.as_ref().zip(second.as_ref()).filter(|_| self.wants(name)) else {
                continue;
            };
            let begin = Instant::now();
            match judge(milena, second, &folder.join(name)) {
                Ok(Ok(verdicts)) => verdicts.into_iter().for_each(|(question, verdict)| {
                    judged(name, question, begin, verdict.map_err(anyhow::Error::msg), table);
                }),
                Ok(Err(missing)) => table.leave_out(name, &missing),
                Err(error) => judged(name, "its programs", begin, Err(error), table),
            }
        }
        let mut judges = Vec::new();
        if self.wants(DUMP_LOG) {
            judges.push(DUMP_LOG);
        }
        if self.wants(KILL_9) && self.kill_cycles > 0 {
            judges.push(KILL_9);
        }
        if self.wants(LOGINS) {
            match Certificates::missing() {
                Some(missing) => table.leave_out(LOGINS, missing),
                None => judges.push(LOGINS),
            }
        }
        if self.wants(MOVES) {
            judges.push(MOVES);
        }
        if self.wants(DIRECTORIES) && !self.against_kafka {
            judges.push(DIRECTORIES);
        }
        if self.wants(TIERS) && !self.against_kafka {
            judges.push(TIERS);
        }
        // These checks need only the binary, not a node.
        judges.extend(
            [WIRE, CONFIGS, KAFKA_TESTS].into_iter().filter(|judge| self.wants(judge) && self.milena.is_some()),
        );
        if self.wants(COORDINATORS) && !self.against_kafka {
            judges.push(COORDINATORS);
        }
        let is_named = |judge: &&str| self.only.iter().any(|only| only == judge);
        judges.extend([STREAMS, CONNECT].into_iter().filter(is_named));
        if let Some(milena) = self.milena.as_ref().filter(|_| is_named(&OBJECTS)) {
            for (name, start) in objects::STORES {
                let ask = || objects::judge(milena, start, &folder.join(name.replace(' ', "-")));
                judged_if_possible(OBJECTS, &format!("kept in {name}"), ask, table);
            }
        }
        let kafka = match clients::java()? {
            _ if judges.is_empty() => None,
            Ok(kafka) => Some(kafka),
            Err(missing) => {
                judges.iter().for_each(|judge| table.leave_out(judge, missing));
                None
            }
        };
        if let (Some(kafka), Some(milena)) = (kafka.as_ref().filter(|_| judges.contains(&WIRE)), &self.milena) {
            self.wire(kafka, milena, folder, table)?;
        }
        if let (Some(kafka), Some(milena)) = (kafka.as_ref().filter(|_| judges.contains(&CONFIGS)), &self.milena) {
            let begin = Instant::now();
            for (question, verdict) in configs::judge(kafka, milena, folder)? {
                judged(CONFIGS, question, begin, verdict.map_err(anyhow::Error::msg), table);
            }
        }
        if let (true, Some(milena)) = (kafka.is_some() && judges.contains(&KAFKA_TESTS), &self.milena) {
            let begin = Instant::now();
            let verdict = kafka_tests::judge(milena, self.kafka_tests_seed, &folder.join(KAFKA_TESTS));
            judged(KAFKA_TESTS, "a sample", begin, verdict, table);
        }
        if kafka.is_some() && judges.contains(&STREAMS) {
            let begin = Instant::now();
            judged(STREAMS, "counted right", begin, streams::judge(product.clone(), &folder.join(STREAMS)), table);
            // Apache Kafka has no remote store of its own.
            if self.milena.is_some() {
                let begin = Instant::now();
                let verdict = streams::judge_replay(product.clone(), &folder.join("replay"));
                judged(STREAMS, "read again from a remote store", begin, verdict, table);
            }
        }
        if kafka.is_some() && judges.contains(&CONNECT) {
            let begin = Instant::now();
            judged(CONNECT, "copied once", begin, connect::judge(product.clone(), &folder.join(CONNECT)), table);
        }
        if let Some(kafka) = kafka.as_ref().filter(|_| judges.contains(&LOGINS)) {
            let begin = Instant::now();
            for (client, verdict) in logins::judge(kafka, product.clone(), folder)? {
                judged(LOGINS, client, begin, verdict, table);
            }
        }
        if !ready.is_empty() {
            let recorder = Recorder::start()?;
            let mut node = Node::behind(product.clone(), &folder.join("node"), recorder.address())?;
            recorder.lead_to(node.address());
            println!("ready after {:.2} s", node.start()?.as_secs_f64());
            walk(&ready, &recorder.address(), Phase::Before, table);
            println!("stopped after {:.2} s", node.stop()?.as_secs_f64());
            println!("ready again after {:.2} s", node.start()?.as_secs_f64());
            walk(&ready, &recorder.address(), Phase::After, table);
            println!("stopped after {:.2} s", node.stop()?.as_secs_f64());
            let begin = Instant::now();
            match product.binary() {
                Some(milena) => {
                    judged(WIRE, "what clients sent", begin, recorded::judge(milena, &recorder.kept()), table);
                }
                None => recorded::save(&self.recorded, &recorder.kept())?,
            }
            if let Some(kafka) = kafka.as_ref().filter(|_| judges.contains(&DUMP_LOG)) {
                dump(kafka, product.binary(), &node.data(), "after the clients", table);
            }
        }
        // These start and stop nodes, and wait for them: two at a time fill the machine.
        let (kafka_or_none, mut other_table) = (kafka.as_ref(), Table::default());
        let (exchanged, others) = thread::scope(|scope| {
            let exchange = scope.spawn(|| match kafka_or_none.filter(|_| judges.contains(&DIRECTORIES)) {
                Some(kafka) => self.exchange(kafka, &product, folder, &mut other_table),
                None => Ok(()),
            });
            let others = self.move_kill_and_fail(kafka_or_none, &judges, &product, folder, table);
            (exchange.join(), others)
        });
        exchanged.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        others?;
        table.append(other_table);
        if let Some(kafka) = kafka.as_ref().filter(|_| judges.contains(&COORDINATORS)) {
            let of_tests = self.coordinator_logs.as_deref().map(|logs| ("of the coordinator's tests", logs));
            // Only clients are sure to have used groups.
            let of_nodes = folder.join("node").exists().then_some(("of nodes", folder));
            for (question, logs) in of_tests.into_iter().chain(of_nodes) {
                let begin = Instant::now();
                judged(
                    COORDINATORS,
                    &format!("{question}, loaded by Kafka"),
                    begin,
                    coordinators::judge(kafka, logs, folder),
                    table,
                );
            }
        }
        Ok(())
    }

    /// Hands data directories to Apache Kafka, and takes them back.
    fn exchange(&self, kafka: &Kafka, product: &Product, folder: &Path, table: &mut Table) -> Result<()> {
        // Its own classes: others compile theirs at the same time.
        let class_path = clients::compile_java(kafka, &folder.join(DIRECTORIES))?;
        for release in [kafka::VERSION, kafka::BEFORE_4] {
            let begin = Instant::now();
            let home = folder.join(format!("{DIRECTORIES}-{release}"));
            let verdict = Kafka::fetch_release(release)
                .and_then(|other| directories::judge(&class_path, other, kafka, product.clone(), &home));
            judged(DIRECTORIES, &format!("of {release}, both ways"), begin, verdict, table);
        }
        Ok(())
    }

    fn move_kill_and_fail(
        &self,
        kafka: Option<&Kafka>,
        judges: &[&str],
        product: &Product,
        folder: &Path,
        table: &mut Table,
    ) -> Result<()> {
        if let Some(kafka) = kafka.filter(|_| judges.contains(&MOVES)) {
            let begin = Instant::now();
            let verdict = clients::compile_java(kafka, folder)
                .and_then(|class_path| moves::judge(kafka, &class_path, product.clone(), &folder.join(MOVES)));
            judged(MOVES, "kept, once, in order", begin, verdict, table);
        }
        if let Some(kafka) = kafka.filter(|_| judges.contains(&TIERS)) {
            let begin = Instant::now();
            let verdict = clients::compile_java(kafka, folder)
                .and_then(|class_path| tiers::judge(&class_path, product.clone(), &folder.join(TIERS)));
            judged(TIERS, "in a folder, both ways", begin, verdict, table);
        }
        if let Some(kafka) = kafka.filter(|_| judges.contains(&KILL_9)) {
            self.kill(kafka, product.clone(), folder, table)?;
        }
        if let (Some(milena), Some(fault_disk)) = (&self.milena, &self.fault_disk) {
            let kafka = kafka.filter(|_| judges.contains(&DUMP_LOG));
            self.disks(kafka, milena, fault_disk, folder, table)?;
        }
        Ok(())
    }

    fn disks(
        &self,
        kafka: Option<&Kafka>,
        milena: &Path,
        fault_disk: &Path,
        folder: &Path,
        table: &mut Table,
    ) -> Result<()> {
        let (cuts, fails) = (self.wants(POWER_CUT) && self.power_cuts > 0, self.wants(FAILING_DISK));
        if !cuts && !fails {
            return Ok(());
        }
        let Some(python) = clients::python()? else {
            let judges = [(POWER_CUT, cuts), (FAILING_DISK, fails)].into_iter().filter(|(_, wanted)| *wanted);
            judges.for_each(|(judge, _)| table.leave_out(judge, clients::NO_PYTHON));
            return Ok(());
        };
        let disks = Disks { python, milena, fault_disk };
        for (file_system, package) in [("ext4", "e2fsprogs"), ("xfs", "xfsprogs"), ("fuse", "")].iter().filter(|_| cuts)
        {
            if !package.is_empty()
                && !process::there_is(&format!("mkfs.{file_system}"), &["-V"])
                && let Some(missing) = clients::install_package(package)?
            {
                table.leave_out(POWER_CUT, &missing);
                continue;
            }
            let left = folder.join(format!("{POWER_CUT}-{file_system}"));
            let ask = || disks.cut_power(file_system, self.power_cuts, &left);
            judged_if_possible(POWER_CUT, &format!("kept on {file_system}"), ask, table);
            if let Some(kafka) = kafka.filter(|_| left.exists()) {
                dump(kafka, Some(milena), &left, &format!("after power cuts on {file_system}"), table);
            }
        }
        for how in ["full", "failed", "half-failed"].iter().filter(|_| fails) {
            judged_if_possible(FAILING_DISK, how, || disks.fail(how), table);
        }
        Ok(())
    }

    fn wire(&self, kafka: &Kafka, milena: &Path, folder: &Path, table: &mut Table) -> Result<()> {
        let begin = Instant::now();
        let verdicts = wire::judge(kafka, milena, &self.wire, folder)?;
        if verdicts.iter().any(|(_, verdict)| verdict.is_err()) {
            println!("to try the same values again: {}", self.wire.again());
        }
        for (question, verdict) in verdicts {
            judged(WIRE, question, begin, verdict.map_err(anyhow::Error::msg), table);
        }
        Ok(())
    }

    fn kill(&self, kafka: &Kafka, product: Product, folder: &Path, table: &mut Table) -> Result<()> {
        let class_path = clients::compile_java(kafka, folder)?;
        let mut node = Node::new(product, &folder.join(KILL_9))?;
        node.start()?;
        let begin = Instant::now();
        let verdict = kill_9::judge(&class_path, &mut node, self.kill_cycles);
        judged(KILL_9, "kept, once, in order", begin, verdict, table);
        node.stop()?;
        if self.wants(DUMP_LOG) {
            dump(kafka, self.milena.as_deref(), &node.data(), "after the kills", table);
        }
        Ok(())
    }
}

fn dump(kafka: &Kafka, milena: Option<&Path>, data: &Path, question: &str, table: &mut Table) {
    let begin = Instant::now();
    let verdict = dump_log::judge(kafka, milena, data).map(|files| format!("{files} files read"));
    judged(DUMP_LOG, question, begin, verdict, table);
}

fn judged(judge: &str, question: &str, begin: Instant, verdict: Result<String>, table: &mut Table) {
    let seconds = begin.elapsed().as_secs_f64();
    let outcome = match verdict {
        Ok(detail) => {
            println!("{judge}, {question}: {detail} ({seconds:.0} s)");
            Outcome::Ok
        }
        Err(error) => {
            println!("{judge}, {question}: FAIL {error:#} ({seconds:.0} s)");
            Outcome::Fail(format!("{error:#}"))
        }
    };
    table.add(judge, question, outcome);
}

/// Like [`judged`], but a check that is impossible on this machine is not a failure: no installation could change that.
fn judged_if_possible(judge: &str, question: &str, ask: impl FnOnce() -> Verdict, table: &mut Table) {
    let begin = Instant::now();
    let verdict = match ask() {
        Ok(Err(missing)) => {
            println!("{judge}, {question}: impossible on this machine: {missing}");
            table.add(judge, question, Outcome::Impossible(missing));
            return;
        }
        Ok(Ok(detail)) => Ok(detail),
        Err(error) => Err(error),
    };
    judged(judge, question, begin, verdict, table);
}

/// Runs one phase of all clients, several at a time.
fn walk(clients: &[(&Client, Program)], address: &str, phase: Phase, table: &mut Table) {
    let queue: Mutex<VecDeque<&(&Client, Program)>> = Mutex::new(clients.iter().collect());
    let table = Mutex::new(table);
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
    thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                while let Some((client, program)) = next() {
                    walk_one(client, program, address, phase, &table);
                }
            });
        }
    });
}

fn walk_one(client: &Client, program: &Program, address: &str, phase: Phase, table: &Mutex<&mut Table>) {
    let scene = Scene { bootstrap: address.to_owned(), prefix: format!("{}-", client.name), login: None, tls: None };
    let begin = Instant::now();
    let mut held = 0;
    client.walk(program, &scene, phase, &mut |feature, outcome| {
        match &outcome {
            Outcome::Fail(why) => println!("{:<16} {feature}: FAIL {why}", client.name),
            Outcome::Ok => held += 1,
            Outcome::NotOffered(_) | Outcome::Impossible(_) => {}
        }
        table.lock().unwrap_or_else(PoisonError::into_inner).add(client.name, feature, outcome);
    });
    let when = if phase == Phase::Before { "" } else { " after the restart" };
    println!("{:<16} {held} features hold{when} ({:.0} s)", client.name, begin.elapsed().as_secs_f64());
}
