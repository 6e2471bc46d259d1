//! Several nodes: their data directories, and `milena dev --nodes`.

use std::{
    ffi::OsStr,
    fs,
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Command, Stdio},
};

use testkit::{
    node::CLUSTER_ID,
    process::Process,
    wait::{assert_eventually, eventually},
};

use super::{MILENA, SERVER_PROPERTIES, send_signal, spawn};

mod released;

/// Formats the directory `data` beside a `server.properties`. Returns the exit code and the output.
fn format(file: &Path, options: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(MILENA);
    command.args(["format", "--cluster-id", CLUSTER_ID, "--config"]).arg(file).args(options);
    let output = command.output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn a_directory_is_formatted_for_the_voters_that_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let (file, data) = (folder.path().join("server.properties"), folder.path().join("data"));
    let voters = folder.path().join("data/__cluster_metadata-0/00000000000000000000-0000000000.checkpoint");
    fs::write(&file, format!("{SERVER_PROPERTIES}log.dirs={}\n", data.display())).unwrap();
    let initial = "1@localhost:9093:3Db5QLSqSZieL3rJBUUegA,2@localhost:9094:L3zMBUQ2TF6kX9kpEUhAhQ";

    let (code, said) = format(&file, &[]);
    assert!(code == Some(2) && said.contains("no voters specified"), "{said}");
    let (code, said) = format(&file, &["--initial-controllers", "1@localhost:9093"]);
    assert!(code == Some(2) && said.contains("use id@host:port:directory"), "{said}");

    assert_eq!(format(&file, &["--initial-controllers", initial]).0, Some(0));
    let meta = fs::read_to_string(data.join("meta.properties")).unwrap();
    assert!(meta.contains("directory.id=3Db5QLSqSZieL3rJBUUegA"), "the others know it by this: {meta}");
    assert!(fs::read(&voters).unwrap().windows(9).any(|bytes| bytes == b"localhost"));

    fs::remove_dir_all(&data).unwrap();
    assert_eq!(format(&file, &["--no-initial-controllers"]).0, Some(0));
    assert!(data.join("meta.properties").exists() && !voters.exists(), "it hears of the voters from the quorum");
}

#[test]
fn restoring_a_cluster_needs_the_ids_of_its_brokers() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("server.properties");
    let voters = "controller.quorum.voters=1@127.0.0.1:9093,2@127.0.0.1:9094\n";
    let home = folder.path().display();
    let text = format!("{SERVER_PROPERTIES}{voters}log.dirs={home}/data\nmilena.remote.storage={home}/archive\n");
    fs::write(&file, text).unwrap();
    for (options, reason) in [
        (&["--restore"][..], "such as --broker-list 1,2,3"),
        (&["--restore", "--broker-list", "2,3"], "does not include this node (1)"),
        (&["--restore", "--broker-list", "1,2,1"], "duplicate broker ID"),
    ] {
        let (code, said) = format(&file, options);
        assert!(code == Some(2) && said.contains(reason), "{options:?}: {said}");
    }
}

#[test]
fn a_node_of_several_that_is_not_formatted_hears_of_the_common_cluster_id() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("server.properties");
    let voters = "controller.quorum.voters=1@127.0.0.1:9093,2@127.0.0.1:9094\n";
    for (more, expected) in [("", "format --standalone --cluster-id $("), (voters, "ID is the same for all nodes")] {
        fs::write(&file, format!("{SERVER_PROPERTIES}{more}log.dirs={}/data\n", folder.path().display())).unwrap();
        let output = Command::new(MILENA).args(["server", "--config"]).arg(&file).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains(expected), "{said}");
    }
}

#[test]
fn a_directory_that_is_empty_beside_others_may_have_lost_its_disk() {
    let folder = tempfile::tempdir().unwrap();
    let (file, [first, second]) =
        (folder.path().join("server.properties"), ["a", "b"].map(|dir| folder.path().join(dir)));
    fs::write(&file, format!("{SERVER_PROPERTIES}log.dirs={},{}\n", first.display(), second.display())).unwrap();
    assert_eq!(format(&file, &["--standalone"]).0, Some(0));
    fs::remove_dir_all(&second).unwrap();
    let output = Command::new(MILENA).args(["server", "--config"]).arg(&file).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("Is its disk mounted?"), "{said}");

    // The command in the last line does what it promises.
    let line = said.lines().last().unwrap().replacen("milena", MILENA, 1);
    assert!(Command::new("sh").args(["-ec", &line]).status().unwrap().success(), "{line}");
    assert!(second.join("meta.properties").exists());
}

/// `milena dev --nodes 3`, and the process ids of its nodes. It is killed with the test, and then its nodes stop too.
pub(super) struct Dev(Process, pub(super) Vec<String>);

impl Dev {
    /// Three nodes, and the commands that they print.
    pub(super) fn start(data: &Path) -> (Self, String) {
        Self::start_with(data, &[])
    }

    pub(super) fn start_with(data: &Path, options: &[&OsStr]) -> (Self, String) {
        let mut command = Command::new(MILENA);
        command.args(["dev", "--nodes", "3", "--port", "0", "--data-dir"]).arg(data).args(options);
        command.stdout(Stdio::piped());
        let mut dev = Self(spawn(&mut command), Vec::new());
        let page = BufReader::new(dev.0.stdout.take().unwrap()).lines().map(Result::unwrap);
        let lines = page.take_while(|line| !line.starts_with("Ctrl-C")).collect::<Vec<_>>();
        let lesson = lines.iter().skip_while(|line| !line.starts_with("Try")).skip(1);
        let lesson = lesson.filter(|line| !line.is_empty()).map(|line| format!("{line}\n")).collect::<String>();
        assert!(lesson.contains("kill -9"), "{lines:?}");
        let pid = |line: &String| Some(line.split_once(" pid ")?.1.split(' ').next()?.to_owned());
        dev.1 = lines.iter().filter_map(pid).collect();
        (dev, lesson)
    }

    /// Stops a node as an operator does, and waits until it has ended.
    pub(super) fn stop(&self, id: usize) {
        let pid = &self.1[id - 1];
        send_signal("-TERM", pid);
        assert_eventually("the node exits", || !Path::new("/proc").join(pid).exists());
    }
}

#[test]
fn groups_are_listed_right_after_the_only_broker_that_knows_some_of_them_has_died() {
    let data = tempfile::tempdir().unwrap();
    let (_dev, lesson) = Dev::start(data.path());
    let kill = lesson.lines().find(|line| line.contains("kill -9")).unwrap();
    let (_, at) = lesson.lines().last().unwrap().split_once("--bootstrap-server").unwrap();
    let create = format!("{MILENA} topic create __consumer_offsets --replica-assignment 1,2,3 -b {at}");
    let lines = format!("{create}\n{MILENA} group list -b {at}\n{kill}\n{MILENA} group list -b {at}");
    let output = Command::new("sh").args(["-ec", &lines]).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && said.contains("some groups may be missing"), "{said}");
}

#[test]
fn what_a_partition_without_a_leader_holds_does_not_count_as_nothing() {
    let data = tempfile::tempdir().unwrap();
    let (dev, lesson) = Dev::start(data.path());
    let (_, at) = lesson.lines().last().unwrap().split_once("--bootstrap-server").unwrap();
    let run = |input: &str, command: &str| {
        let line = format!("printf '{input}' | {MILENA} {command} -b {at}");
        let output = Command::new("sh").args(["-ec", &line]).output().unwrap();
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    for (topic, broker) in [("kept", 1), ("lost", 3)] {
        run("", &format!("topic create {topic} --replica-assignment {broker}"));
        run("a\nb\n", &format!("produce {topic}"));
    }
    run("", "group reset-offsets one --topic lost --to-earliest --execute");
    run("", "group reset-offsets both --topic kept,lost --to-earliest --execute");
    dev.stop(3);
    let topics = run("", "topic describe");
    assert!(topics.contains("contains    2 records, "), "{topics}");
    assert!(topics.contains("contains    an unknown number of records, of unknown size\n"), "{topics}");
    let groups = run("", "group describe one both");
    assert!(groups.contains("lag      unknown\n") && groups.contains("lag      at least 2 records"), "{groups}");
}

#[test]
fn a_cluster_without_a_controller_is_described_by_the_broker_that_is_left() {
    let data = tempfile::tempdir().unwrap();
    let (dev, lesson) = Dev::start(data.path());
    let [_, second, third] = &dev.1[..] else { panic!("{lesson}") };
    send_signal("-9", format!("{second} {third}"));
    let describe = lesson.lines().last().unwrap();
    // The first node may be the active controller, and takes a while to notice that it has no followers.
    let said = eventually(|| {
        let output = Command::new("sh").args(["-ec", describe]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Some(String::from_utf8(output.stdout).unwrap()).filter(|said| said.contains("unreachable: a majority"))
    });
    assert_eq!(said.matches("  unreachable  ").count(), 2, "{said}");
}

#[test]
fn the_lines_that_dev_prints_for_several_nodes_show_that_they_survive_the_death_of_one() {
    let data = tempfile::tempdir().unwrap();
    let (mut dev, lesson) = Dev::start(data.path());
    let output = Command::new("sh").args(["-ec", &lesson]).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{}\n{lesson}{said}", String::from_utf8_lossy(&output.stderr));
    assert!(said.lines().any(|line| line == "2000"), "every record is there: {said}");
    assert!(said.contains("at min.insync.replicas"), "{said}");
    let describe = lesson.lines().last().unwrap();
    for command in ["group list", "transaction list"] {
        let command = describe.replace("cluster describe", command);
        let output = Command::new("sh").args(["-ec", &command]).output().unwrap();
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    }

    // SIGINT, as Ctrl-C sends it: the other nodes stop too.
    send_signal("-INT", dev.0.id());
    assert!(dev.0.wait().unwrap().success());
    let marks = (1..=3).map(|id| data.path().join(format!("node-{id}/data/.kafka_cleanshutdown")).exists());
    assert_eq!(marks.collect::<Vec<_>>(), [true, true, false], "the third was killed");
}
