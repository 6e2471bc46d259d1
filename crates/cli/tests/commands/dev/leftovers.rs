//! `milena dev --ephemeral` leaves no process and no file, and deletes nothing else.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, chown, symlink},
    path::{Path, PathBuf},
};

use serde_json::Value;
use testkit::wait::eventually;

use super::{Dev, ask, kill};

fn entries(folder: &Path) -> Vec<PathBuf> {
    let mut all: Vec<_> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    all.sort();
    all
}

/// Whether a process runs. One that has ended may still wait for a parent.
fn runs(pid: &Value) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

fn pids(dev: &Dev) -> Vec<Value> {
    dev.ready["nodes"].as_array().unwrap().iter().map(|node| node["pid"].clone()).collect()
}

/// The directory of a node that was killed.
fn abandoned(home: &Path, options: &str) -> PathBuf {
    let mut dev = Dev::start(home, options);
    dev.process.kill().unwrap();
    dev.process.wait().unwrap();
    eventually(|| (!pids(&dev).iter().any(runs)).then_some(()));
    // The last threads of a process may end a moment later.
    fs::File::open(dev.text("/data_dir")).unwrap().lock().unwrap();
    dev.text("/data_dir").into()
}

#[test]
fn every_signal_that_can_be_handled_deletes_the_data() {
    let home = tempfile::tempdir().unwrap();
    for (signal, code, nodes) in
        [("INT", 0, 1), ("QUIT", 131, 1), ("ABRT", 134, 1), ("ALRM", 142, 1), ("40", 168, 1), ("USR1", 138, 3)]
    {
        let mut dev = Dev::start(home.path(), &format!("--ephemeral --nodes {nodes}"));
        // `wait` would close it, which is another reason to stop.
        let _input = dev.process.stdin.take();
        kill(signal, &dev.ready["pid"]);
        assert_eq!(dev.process.wait().unwrap().code(), Some(code), "{signal}");
        assert!(entries(home.path()).is_empty() && !pids(&dev).iter().any(runs), "{signal}");
    }
}

#[test]
fn a_signal_during_the_start_deletes_the_data() {
    let home = tempfile::tempdir().unwrap();
    for options in ["--ephemeral --secure", "--ephemeral --nodes 3"] {
        let mut dev = Dev::spawn(home.path(), options);
        while entries(home.path()).is_empty() && dev.process.try_wait().unwrap().is_none() {
            std::thread::yield_now();
        }
        let _input = dev.process.stdin.take();
        kill("TERM", &dev.process.id().into());
        assert_eq!(dev.process.wait().unwrap().code(), Some(0), "{options}");
        assert!(entries(home.path()).is_empty(), "{options}");
    }
}

#[test]
fn starts_at_the_same_time_delete_what_killed_nodes_have_left_and_spare_each_other() {
    let home = tempfile::tempdir().unwrap();
    let alive = Dev::start(home.path(), "--ephemeral");
    let reserve = fs::metadata(Path::new(alive.text("/data_dir")).join("milena.reserve"));
    assert!(reserve.map_or(0, |file| file.blocks() * 512) <= 2 << 20);
    assert!(abandoned(home.path(), "--ephemeral --nodes 3").exists());
    let starting = [1, 3, 1, 3, 1, 1].map(|nodes| Dev::spawn(home.path(), &format!("--ephemeral --nodes {nodes}")));
    let mut all: Vec<Dev> = starting.into_iter().map(Dev::until_ready).chain([alive]).collect();
    let mut in_use: Vec<PathBuf> = all.iter().map(|dev| dev.text("/data_dir").into()).collect();
    in_use.sort();
    assert_eq!(entries(home.path()), in_use);
    for dev in &mut all {
        ask(["-b", dev.text("/bootstrap_servers")], "topic create orders");
        let (code, said) = dev.end();
        assert!(code == Some(0) && !said.contains("cannot delete"), "{said}");
    }
    assert!(entries(home.path()).is_empty());
}

#[test]
fn a_start_deletes_nothing_else() {
    let (home, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let named = |letter: &str| home.path().join(format!("milena-ephemeral-{}", letter.repeat(22)));
    let precious = outside.path().join("precious");
    fs::write(&precious, "").unwrap();
    // A node that was started by hand on what a killed one has left.
    let reused = abandoned(home.path(), "--ephemeral");
    let _by_hand = Dev::start(home.path(), &format!("--data-dir {}", reused.display()));
    symlink(outside.path(), named("a")).unwrap();
    fs::write(named("b"), "").unwrap();
    for name in [format!("milena-{}", "c".repeat(22)), "milena-ephemeral-notes".to_owned()] {
        fs::create_dir(home.path().join(name)).unwrap();
    }
    fs::create_dir(named("d")).unwrap();
    // Only root can give a directory away, and only root could delete that of another user.
    if fs::metadata(named("d")).unwrap().uid() != 0 || chown(named("d"), Some(65534), None).is_err() {
        fs::remove_dir(named("d")).unwrap();
    }
    let kept = entries(home.path());
    fs::create_dir(named("e")).unwrap();
    symlink(outside.path(), named("e").join("link")).unwrap();
    Dev::start(home.path(), "--ephemeral").end();
    assert_eq!(entries(home.path()), kept);
    assert!(precious.exists() && reused.join("meta.properties").exists());
}

#[test]
fn a_test_can_kill_one_of_three_nodes() {
    let home = tempfile::tempdir().unwrap();
    let mut dev = Dev::start(home.path(), "--ephemeral --nodes 3");
    let pids = pids(&dev);
    kill("KILL", &pids[2]);
    // The parent has noticed it once the process is gone.
    eventually(|| (!Path::new(&format!("/proc/{}", pids[2])).exists()).then_some(()));
    assert!(runs(&pids[0]) && runs(&pids[1]) && Path::new(dev.text("/nodes/2/config_file")).is_file());
    let (code, said) = dev.end();
    assert!(code == Some(0) && said.contains("Node 3 exited"), "{said}");
    assert!(entries(home.path()).is_empty() && !pids.iter().any(runs));
}
