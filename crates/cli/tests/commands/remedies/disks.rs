//! Disks that fail or are full, and logs that cannot be opened.

use std::{fs, io::Write as _, os::unix::fs::MetadataExt as _, path::PathBuf};

use testkit::cluster::Roles;

use super::site::{BROKER, COMBINED, CONTROLLER, Problem, Site, large_lines, run, succeeds};

/// Puts a file in the place of the log directory of broker 2, which notices that when it creates the log of `topic`.
fn break_disk(site: &Site, topic: &str, replicas: &str) {
    fs::rename(site.path(2, "data"), site.path(2, "broken")).unwrap();
    fs::write(site.path(2, "data"), "").unwrap();
    site.run(&format!("topic create {topic} --replica-assignment {replicas}"), "");
    site.until(|| {
        (0..2).for_each(|at| _ = site.run(&format!("produce {topic} -p {at} --acks 1 --timeout 1"), "a\n"));
        site.log(2).contains("a log directory failed").then_some(())
    });
}

/// Node 1, and broker 2 with a second log directory that gets no partitions while the first works.
fn with_two_disks(more: &str) -> Site {
    let mut site = Site::new(&[1]);
    site.add(1, COMBINED, more);
    let [data, spare] = ["data", "spare"].map(|name| site.path(2, name).display().to_string());
    site.add(2, BROKER, &format!("log.dirs={data},{spare}\ncordoned.log.dirs={spare}\n{more}"));
    site.wait_for_brokers(2);
    site
}

fn replace_disk(site: &mut Site, problem: &Problem) {
    assert!(problem.text.contains("Stop broker 2, replace the disk, and start it again"), "{}", problem.text);
    site.stop(2);
    fs::remove_file(site.path(2, "data")).unwrap();
    fs::remove_dir_all(site.path(2, "broken")).unwrap();
    fs::remove_file(site.path(2, "node.log")).unwrap();
    fs::create_dir(site.path(2, "data")).unwrap();
    let said = String::from_utf8(run(&site.server_command(2), "").stderr).unwrap();
    succeeds(said.lines().last().unwrap(), "");
    site.start(2);
}

fn repair_disk(site: &mut Site) {
    fs::remove_file(site.path(2, "data")).unwrap();
    fs::rename(site.path(2, "broken"), site.path(2, "data")).unwrap();
    site.restart(2);
}

#[test]
fn a_failed_disk_is_replaced_unless_it_has_the_only_replica() {
    let mut site = with_two_disks("");
    break_disk(&site, "orders", "1:2,1:2");
    let problem = site.problem("replicas_missing", "A disk on broker 2 failed");
    replace_disk(&mut site, &problem);
    site.recovers_from("replicas_missing");

    site.ok("topic delete orders");
    break_disk(&site, "gone", "1:2,1:2");
    site.ok("topic delete gone");
    let problem = site.problem("disk_failed", "Broker 2 has an offline log directory");
    replace_disk(&mut site, &problem);
    site.recovers_from("disk_failed");

    site.create("single", "--replica-assignment 2");
    site.produce("single", "a\n");
    break_disk(&site, "other", "1:2,1:2");
    let problem = site.problem("partitions_offline", "Repair the disk and restart broker 2");
    assert!(!problem.page.contains("replace"), "{}", problem.page);
    repair_disk(&mut site);
    site.recovers_from("partitions_offline");
    assert_eq!(site.ok("consume single"), "a\n");
}

#[test]
fn a_disk_that_the_user_may_not_see_is_not_called_failed() {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let mut site = with_two_disks(&format!("{authorizer}\nallow.everyone.if.no.acl.found=true"));
    break_disk(&site, "orders", "1:2,1:2");
    site.ok("acl add User:ANONYMOUS all cluster");
    // The command may fail to read back what it has added.
    site.run("acl add User:ANONYMOUS describe cluster --deny", "");
    let problem = site.problem("replicas_missing", "A disk on broker 2 is full or has failed");
    assert!(problem.text.contains("Look for errors and warnings in the server log"), "{}", problem.text);
    let (log, data) = (site.log(2), site.path(2, "data"));
    assert!(log.lines().any(|line| line.contains("ERROR") && line.contains(data.to_str().unwrap())), "{log}");
    repair_disk(&mut site);
    site.until(|| (site.describe()?["under_replicated_partitions"] == 0).then_some(()));
}

#[test]
fn a_directory_with_a_closed_log_is_neither_drained_nor_measured() {
    let mut site = Site::of(&[1], &[]);
    let [data, spare] = ["data", "spare"].map(|name| site.path(2, name).display().to_string());
    site.add(2, BROKER, &format!("log.dirs={data},{spare}"));
    site.wait_for_brokers(2);
    site.ok(&format!("cluster drain 2 --dir {spare}"));
    ["closed", "open"].into_iter().for_each(|name| site.create(name, "--replica-assignment 2"));
    ["closed", "open"].into_iter().for_each(|name| site.produce(name, "a\n"));
    site.ok(&format!("cluster drain 2 --dir {spare} --undo"));
    site.stop(2);
    let obstacle = site.path(2, "data/closed-0/00000000000000000005.log");
    fs::create_dir(&obstacle).unwrap();
    site.start(2);
    site.until(|| site.ok("topic describe closed").contains("cannot open").then_some(()));
    let described = site.until(|| site.describe());
    assert!(described["brokers"][1]["log_dirs"][0].get("used_bytes").unwrap().is_null(), "{described}");
    // The first run moves the open log.
    for more in ["", "", "--dry-run"] {
        let output = site.run(&format!("cluster drain 2 --dir {data} {more}"), "");
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && said.contains("cannot open closed-0"), "{said}");
    }
    fs::remove_dir(obstacle).unwrap();
    site.restart(2);
    site.until(|| site.run(&format!("cluster drain 2 --dir {data}"), "").status.success().then_some(()));
    assert!(site.path(2, "spare/closed-0").exists());
}

#[test]
fn a_directory_that_was_taken_out_of_the_list_is_put_back() {
    let mut site = Site::new(&[1]);
    let [data, other] = ["data", "other"].map(|name| site.path(1, name).display().to_string());
    let both = format!("log.dirs={data},{other}");
    site.add(1, COMBINED, &both);
    site.wait_for_brokers(1);
    site.create("orders", "--replica-assignment 1,1");
    (0..2).for_each(|at| site.produce(&format!("orders -p {at}"), "a\n"));
    site.configure(1, COMBINED, &format!("log.dirs={data}"));
    site.restart(1);
    site.problem("partitions_offline", "If a directory was removed from log.dirs");
    site.configure(1, COMBINED, &both);
    site.restart(1);
    site.recovers_from("partitions_offline");
    assert_eq!(site.ok("consume orders"), "a\na\n");
    assert!(site.log(1).contains("were not in use at the last shutdown"), "{}", site.log(1));
}

/// Broker 2 was the last leader of `orders`, and has started again after `spoil` changed its partition directory.
fn with_spoiled_leader(min_isr: i32, spoil: impl FnOnce(&std::path::Path)) -> Site {
    let mut site = Site::of(&[1], &[2, 3]);
    site.create("orders", &format!("--replica-assignment 2:3 -c min.insync.replicas={min_isr}"));
    ["a\n", "b\n"].into_iter().for_each(|line| site.produce("orders", line));
    [3, 2].into_iter().for_each(|id| site.stop(id));
    spoil(&site.path(2, "data/orders-0"));
    site.start(2);
    site
}

#[test]
fn a_leader_whose_partition_directory_is_gone_makes_way_for_another_replica() {
    let mut site = with_spoiled_leader(2, |dir| fs::remove_dir_all(dir).unwrap());
    site.problem("partitions_offline", "Start broker 3");
    site.start(3);
    site.recovers_from("partitions_offline");
    assert_eq!(site.ok("consume orders"), "a\nb\n");
}

#[test]
fn an_unclean_election_lets_a_replica_lead_without_the_end_of_its_log() {
    let mut site = with_spoiled_leader(1, |dir| {
        let file = fs::File::options().write(true).open(dir.join("00000000000000000000.log")).unwrap();
        file.set_len(file.metadata().unwrap().len() - 1).unwrap();
    });
    site.problem("partitions_offline", "topic elect --unclean orders").follow_and_agree("topic elect");
    site.start(3);
    site.recovers_from("replicas_missing");
    assert_eq!(site.ok("consume orders"), "a\n");
}

#[test]
fn a_leader_that_cannot_open_its_log_has_to_be_stopped() {
    let mut site = with_spoiled_leader(1, |dir| fs::create_dir(dir.join("00000000000000000005.log")).unwrap());
    site.problem("partitions_offline", "Broker 2 cannot open the log");
    site.start(3);
    site.wait_for_brokers(3);
    site.problem("partitions_offline", "If that is not possible, stop broker 2");
    let refused = site.run("topic elect orders --unclean --yes", "");
    let said = String::from_utf8(refused.stderr).unwrap();
    assert!(!refused.status.success() && said.contains("broker 2, cannot open the log"), "{said}");
    // The stop would then give up the records of a log that may only lack a right.
    site.ok("topic alter orders --set unclean.leader.election.enable=true");
    site.until(|| String::from_utf8(site.run("cluster can-stop 2", "").stderr).unwrap().find("enable=false"));
    site.ok("topic alter orders --set unclean.leader.election.enable=false");
    assert!(site.ok("cluster can-stop 2 --wait").contains("acks=1"));
    site.stop(2);
    site.problem("partitions_offline", "topic elect --unclean").follow_and_agree("topic elect");
    fs::remove_dir_all(site.path(2, "data/orders-0")).unwrap();
    site.start(2);
    site.recovers_from("replicas_missing");
    assert_eq!(site.ok("consume orders"), "a\nb\n");
}

#[test]
fn the_server_log_says_why_a_log_cannot_be_opened() {
    let mut site = Site::of(&[1], &[2]);
    site.create("orders", "--replica-assignment 1:2");
    site.produce("orders", "a\n");
    site.stop(2);
    let obstacle = site.path(2, "data/orders-0/00000000000000000005.log");
    fs::create_dir(&obstacle).unwrap();
    site.start(2);
    let problem = site.problem("replicas_missing", "Broker 2 cannot open the log");
    let words = problem.text.split('"').nth(1).unwrap();
    let log = site.log(2);
    assert!(log.lines().any(|line| line.contains(words) && line.contains(obstacle.to_str().unwrap())), "{log}");
    fs::remove_dir(obstacle).unwrap();
    site.restart(2);
    site.recovers_from("replicas_missing");
}

/// Starts a node with a disk of this size. Only its own process has that mount, so none is left behind.
fn add_with_disk(site: &mut Site, id: i32, roles: Roles, size: &str, more: &str) {
    site.configure(id, roles, more);
    let (data, format, server) = (site.path(id, "data"), site.format_command(id), site.server_command(id));
    fs::create_dir(&data).unwrap();
    let steps = format!("mount -t tmpfs -o size={size} tmpfs {}; {format}; exec {server}", data.display());
    site.start_by(id, &format!("unshare -Urm sh -ec '{steps}'"));
}

/// Node 1 with a disk that has room, however full that of this machine is.
fn with_large_disk() -> Site {
    let mut site = Site::new(&[1]);
    add_with_disk(&mut site, 1, COMBINED, "8g", "");
    site
}

/// The same, and broker 2 with a log directory of 16 MiB.
fn with_small_disk() -> Site {
    let mut site = with_large_disk();
    add_with_disk(&mut site, 2, BROKER, "16m", "log.segment.bytes=1048576");
    site.wait_for_brokers(2);
    site
}

/// Writes a file to that disk until it is full, or the file has this many MiB.
fn fill(site: &Site, mebibytes: usize) -> PathBuf {
    let path = PathBuf::from(format!("/proc/{}/root{}", site.pid(2), site.path(2, "data/filler").display()));
    let _ = fs::File::create(&path).unwrap().write_all(&vec![0; mebibytes << 20]);
    path
}

/// Writes to a topic until the disk of broker 2 is full, and the problem has these words.
fn overflow(site: &Site, topic: &str, words: &str) -> Problem {
    let padding = format!("/proc/{}/root{}", site.pid(2), site.path(2, "data/padding").display());
    site.until(|| {
        site.run(&format!("produce {topic} --key-separator : --timeout 2"), &large_lines(40));
        // Large batches can be rejected while slightly too much is left to call the disk full.
        _ = fs::File::options().create(true).append(true).open(&padding).and_then(|mut it| it.write_all(&[0; 8192]));
        site.find("disk_full", words).filter(|problem| problem.text.contains("A disk on broker 2 is full"))
    })
}

fn has_room_again(site: &Site) {
    site.until(|| {
        let is_of_it = |one: &serde_json::Value| one["brokers"].as_array().unwrap().contains(&2.into());
        (!site.describe()?["problems"].as_array()?.iter().any(is_of_it)).then_some(())
    });
    site.recovers_from("replicas_missing");
}

#[test]
#[ignore = "needs the right to mount"]
fn with_mounts_a_full_disk_is_one_problem_and_stops_only_what_has_no_other_replica() {
    let site = with_small_disk();
    site.create("orders", "--replica-assignment 2:1");
    let filler = fill(&site, 14);
    let problem = site.problem("disk_full", "A disk on broker 2 has less than 15% free");
    assert!(problem.text.contains("Delete other files"), "{}", problem.text);
    fs::remove_file(filler).unwrap();
    has_room_again(&site);

    let filler = fill(&site, 16);
    site.produce("orders", &large_lines(10));
    let problem = site.problem("disk_full", "1 partition of orders is under-replicated");
    assert!(problem.text.starts_with("▲ at risk") && problem.text.contains("Delete other files"), "{}", problem.text);
    assert!(!problem.page.contains("are rejected") && problem.page.matches("▲").count() == 1, "{}", problem.page);
    fs::remove_file(filler).unwrap();
    has_room_again(&site);

    let problem = overflow(&site, "orders", "retention.ms");
    succeeds(&problem.command("topic alter").replace("=MS", "=1"), "");
    has_room_again(&site);

    site.create("state", "--replica-assignment 2 -c cleanup.policy=compact -c min.compaction.lag.ms=3600000");
    let problem = overflow(&site, "state", "Writes are rejected in 1 partition of state");
    assert!(problem.text.starts_with("■ stopped") && problem.text.ends_with(" Add disk space."), "{}", problem.text);
    let (pid, data) = (site.pid(2), site.path(2, "data"));
    succeeds(
        &format!("nsenter -t {pid} -U -m --preserve-credentials mount -o remount,size=64m {}", data.display()),
        "",
    );
    has_room_again(&site);
    site.produce("state --key-separator :", "k:v\n");
}

#[test]
#[ignore = "needs the right to mount"]
fn with_mounts_two_full_disks_stop_a_topic_to_which_nobody_has_written_since() {
    let mut site = with_small_disk();
    add_with_disk(&mut site, 3, BROKER, "16m", "");
    site.wait_for_brokers(3);
    site.create("idle", "--replica-assignment 2:3:1 -c min.insync.replicas=2");
    site.produce("idle", "a\n");
    let other = PathBuf::from(format!("/proc/{}/root{}", site.pid(3), site.path(3, "data/filler").display()));
    let _ = fs::File::create(&other).unwrap().write_all(&vec![0; 16 << 20]);
    let filler = fill(&site, 16);
    let problem = site.problem("disk_full", "Disks on brokers 2 and 3 are full");
    assert!(problem.text.starts_with("■ stopped") && problem.json["topics"][0] == "idle", "{}", problem.text);
    assert!(!problem.page.contains("another broker fails"), "{}", problem.page);
    for path in [filler, other] {
        fs::remove_file(path).unwrap();
    }
    has_room_again(&site);
    site.produce("idle", "b\n");
}

#[test]
#[ignore = "needs the right to mount"]
fn with_mounts_a_trim_lets_producers_write_again() {
    let site = with_small_disk();
    site.create("orders", "--replica-assignment 2");
    let problem = overflow(&site, "orders", "Writes are rejected in 1 partition of orders");
    site.until(|| site.ok("topic list").contains("1 on a full disk, may reject writes").then_some(()));
    let said = site.ok("topic describe orders");
    assert!(said.contains("partition 0 may reject writes: a disk on broker 2 is full"), "{said}");
    assert!(problem.text.contains("Only whole segments are deleted"), "{}", problem.text);
    assert!(site.ok("topic trim orders --before-offset 1 --dry-run").contains("may not free disk space"));
    let now = client::instant::show(client::instant::now());
    succeeds(&format!("{} --yes", problem.command("topic trim").replace("TIME", &now)), "");
    has_room_again(&site);
    site.produce("orders", "a\n");
}

#[test]
#[ignore = "needs the right to mount"]
fn with_mounts_a_full_disk_is_drained_into_another_once_that_has_room() {
    let mut site = with_large_disk();
    let [data, spare] = ["data", "spare"].map(|name| site.path(2, name).display().to_string());
    site.configure(
        2,
        BROKER,
        &format!("log.segment.bytes=1048576\nlog.dirs={data},{spare}\nmilena.disk.reserve.bytes=1048576"),
    );
    let mounts = format!("mount -t tmpfs -o size=16m tmpfs {data}; mount -t tmpfs -o size=8m tmpfs {spare}");
    let steps = format!("mkdir {data} {spare}; {mounts}; {}; exec {}", site.format_command(2), site.server_command(2));
    site.start_by(2, &format!("unshare -Urm sh -ec '{steps}'"));
    site.wait_for_brokers(2);
    site.ok(&format!("cluster drain 2 --dir {spare}"));
    site.create("orders", "--replica-assignment 2");
    site.produce("orders", "a\n");
    site.ok(&format!("cluster drain 2 --dir {spare} --undo"));
    let problem = overflow(&site, "orders", "topic trim");
    assert!(!problem.text.contains("cluster drain"), "{}", problem.text);
    let refused = String::from_utf8(site.run(&format!("cluster drain 2 --dir {data}"), "").stderr).unwrap();
    assert!(refused.contains("available, but") && refused.contains("add disk space"), "{refused}");

    let enter = format!("nsenter -t {} -U -m --preserve-credentials", site.pid(2));
    succeeds(&format!("{enter} mount -o remount,size=128m {spare}"), "");
    site.problem("disk_full", "Move its partitions to another disk").follow("cluster drain");
    site.until(|| site.run("produce orders --timeout 2", "b\n").status.success().then_some(()));
}

#[test]
#[ignore = "needs the right to mount"]
fn with_mounts_a_tiered_topic_frees_a_full_disk_and_keeps_its_records() {
    frees_a_full_disk_with_tiers("");
}

#[test]
#[ignore = "needs the right to mount"]
fn with_mounts_a_tiered_topic_whose_copies_are_disabled_is_not_trimmed_either() {
    frees_a_full_disk_with_tiers("-c remote.log.copy.disable=true");
}

fn frees_a_full_disk_with_tiers(options: &str) {
    let (mut site, store) = (Site::new(&[1]), tempfile::tempdir().unwrap());
    let tiers = format!("milena.remote.storage={}\nlog.segment.bytes=1048576", store.path().display());
    add_with_disk(&mut site, 1, COMBINED, "8g", &tiers);
    add_with_disk(&mut site, 2, BROKER, "16m", &tiers);
    site.wait_for_brokers(2);
    site.create("orders", &format!("--replica-assignment 2 -c remote.storage.enable=true {options}"));
    site.produce("orders", "first\n");
    let problem = overflow(&site, "orders", "only in remote storage");
    assert!(!problem.text.contains("topic trim"), "{}", problem.text);
    succeeds(&problem.command("topic alter").replace("=MS", "=1"), "");
    has_room_again(&site);
    assert!(site.ok("consume orders").starts_with("first\n"));
}

#[test]
#[ignore = "needs the right to mount"]
fn with_mounts_a_balance_says_what_it_leaves_out_and_what_empties_a_full_broker() {
    let mut site = with_small_disk();
    site.create("orders", "--replica-assignment 1:2");
    overflow(&site, "orders", "under-replicated");
    assert!(!site.ok("cluster balance").contains("drain"), "no other broker could take the replica");
    add_with_disk(&mut site, 3, BROKER, "8g", "");
    site.wait_for_brokers(3);
    let said = site.ok("cluster balance");
    assert!(said.contains("skips 1 partition") && !said.contains("no move would help"), "{said}");
    let command = said.split('`').find(|words| words.contains("drain")).expect(&said);
    succeeds(&format!("{command} --yes"), "");
    site.recovers_from("replicas_missing");
}

#[test]
#[ignore = "needs the right to mount"]
fn with_mounts_a_log_without_space_for_its_compaction_is_a_problem() {
    let mut site = with_large_disk();
    add_with_disk(&mut site, 2, BROKER, "16m", "log.cleaner.backoff.ms=100");
    site.wait_for_brokers(2);
    site.create("state", "--replica-assignment 2 -c cleanup.policy=compact -c min.cleanable.dirty.ratio=0");
    let lines = (0..90).map(|key| format!("{key}:{}\n", "x".repeat(100_000))).collect::<String>();
    site.produce("state --key-separator :", &format!("{lines}0:new\n"));
    site.ok("topic alter state --set internal.segment.bytes=1");
    let problem = site.until(|| {
        site.produce("state --key-separator :", "last:v\n");
        site.find("compaction_fails", "Broker 2 cannot compact 1 partition of state")
    });
    assert!(problem.text.contains("Add disk space"), "{}", problem.text);
    let (pid, data) = (site.pid(2), site.path(2, "data").display().to_string());
    succeeds(&format!("nsenter -t {pid} -U -m --preserve-credentials mount -o remount,size=64m {data}"), "");
    site.recovers_from("compaction_fails");
    assert_eq!(site.ok("consume state --key 0"), "new\n");
}

#[test]
#[ignore = "needs the right to mount"]
fn with_mounts_a_disk_without_inodes_is_full_and_its_node_starts_again() {
    let mut site = with_large_disk();
    site.configure(2, BROKER, "");
    let (data, format, server) = (site.path(2, "data"), site.format_command(2), site.server_command(2));
    fs::create_dir(&data).unwrap();
    // The shell keeps the mount while the node restarts.
    let mount = format!("mount -t tmpfs -o size=64m,nr_inodes=150 tmpfs {}", data.display());
    let pid = site.path(2, "pid").display().to_string();
    let steps = format!("{mount}; {format}; {server} & echo $! > {pid}; wait; exec {server}");
    site.start_by(2, &format!("unshare -Urm sh -ec '{steps}'"));
    site.wait_for_brokers(2);
    site.create("orders", &format!("--replica-assignment {}", ["2"; 60].join(",")));
    let write = |at: &usize| site.run(&format!("produce orders -p {at} --timeout 2"), "a\n").status.success();
    site.produce("orders -p 0", "a\n");
    let written = 1 + (1..60).take_while(write).count();
    let problem = site.problem("disk_full", "A disk on broker 2 is full");
    succeeds(&format!("kill $(cat {pid})"), "");
    assert!(problem.text.contains("inodes"), "{}", problem.text);
    site.until(|| (site.log(1).matches("registered a broker broker=2").count() == 2).then_some(()));
    site.until(|| (site.run("consume orders", "").stdout.len() >= 2 * written).then_some(()));
}

#[test]
#[ignore = "needs the right to mount"]
fn with_mounts_a_log_that_has_no_room_to_open_is_offline_until_files_are_deleted() {
    let mut site = with_large_disk();
    site.configure(2, BROKER, "milena.disk.reserve.bytes=0");
    let (data, format, server) = (site.path(2, "data"), site.format_command(2), site.server_command(2));
    fs::create_dir(&data).unwrap();
    let (data, pid) = (data.display(), site.path(2, "pid").display().to_string());
    let first = format!("mount -t tmpfs -o size=16m tmpfs {data}; {format}; {server} & echo $! > {pid}; wait");
    let steps = format!("{first}; cat /dev/zero > {data}/filler || exec {server}");
    site.start_by(2, &format!("unshare -Urm sh -ec '{steps}'"));
    site.wait_for_brokers(2);
    site.create("single", "--replica-assignment 2");
    site.produce("single", "a\n");
    // A clean stop would leave a file whose space the start can use.
    succeeds(&format!("kill -9 $(cat {pid})"), "");
    site.until(|| (site.log(1).matches("registered a broker broker=2").count() == 2).then_some(()));
    let problem = site.problem("disk_full", "needs free space to open some logs");
    assert!(problem.page.contains("stopped") && problem.text.contains("single"), "{}", problem.page);
    assert!(site.ok("topic describe single").contains("a disk on broker 2 is full"));
    // No plan may take it for empty.
    for (line, words) in [
        ("topic replicas single --partition 0 --brokers 1 --yes", "cannot open the log of single-0"),
        ("cluster drain 2 --dry-run", "the log of single-0 cannot be opened"),
    ] {
        let said = String::from_utf8(site.run(line, "").stderr).unwrap();
        assert!(said.contains(words), "{line}: {said}");
    }
    fs::remove_file(format!("/proc/{}/root{data}/filler", site.pid(2))).unwrap();
    has_room_again(&site);
    assert_eq!(site.ok("consume single"), "a\n");
}

#[test]
#[ignore = "needs the right to mount"]
fn with_mounts_a_controller_that_cannot_create_a_file_still_votes() {
    let mut site = Site::new(&[1, 2]);
    site.add(1, COMBINED, "");
    site.configure(2, CONTROLLER, "milena.disk.reserve.bytes=0");
    let home = site.path(2, "metadata").display().to_string();
    let mount = format!("mkdir {home}; mount -t tmpfs -o size=16m,nr_inodes=100 tmpfs {home}");
    let steps = format!("{mount}; {}; exec {}", site.format_command(2), site.server_command(2));
    site.start_by(2, &format!("unshare -Urm sh -ec '{steps}'"));
    site.wait_for_brokers(1);
    site.until(|| [1, 2].iter().all(|id| site.log(*id).contains("can now vote")).then_some(()));
    let root = PathBuf::from(format!("/proc/{}/root{home}", site.pid(2)));
    // An open file keeps its inode, as if other programs took whatever the node frees.
    let log = root.join("__cluster_metadata-0");
    let files = [&root, &log].into_iter().flat_map(|dir| fs::read_dir(dir).unwrap());
    let _kept = files.map(|entry| fs::File::open(entry.unwrap().path())).collect::<Vec<_>>();
    let state = || (fs::metadata(log.join("quorum-state")).unwrap().ino(), fs::read(log.join("quorum-state")).unwrap());
    for round in 0..3 {
        (0..100).for_each(|at| _ = fs::write(root.join(format!("file{round}.{at}")), ""));
        let before = state();
        site.kill(1);
        // A leader gives up without the other voter. A follower hears of a new epoch when that one is back.
        site.until(|| (!String::from_utf8_lossy(&state().1).contains(r#""leaderId":2"#)).then_some(()));
        site.start(1);
        site.until(|| {
            assert!(!site.log(2).contains("the metadata log failed"), "{}", site.log(2));
            site.run(&format!("topic create t{round} --if-not-exists --timeout 2"), "").status.success().then_some(())
        });
        let after = state();
        assert!(after.1 != before.1 && (round == 0 || after.0 == before.0), "it has overwritten the file");
    }
}

/// The error of `cluster can-stop`, which has to refuse.
fn cannot_stop(site: &Site, id: i32) -> String {
    let output = site.run(&format!("cluster can-stop {id}"), "");
    assert_eq!(output.status.code(), Some(1), "{}", String::from_utf8_lossy(&output.stdout));
    String::from_utf8(output.stderr).unwrap()
}

#[test]
#[ignore = "needs the right to mount"]
fn with_mounts_the_replica_on_a_full_disk_is_the_one_that_goes() {
    let site = with_small_disk();
    site.create("orders", "--replica-assignment 2:1");
    site.produce("orders", "a\n");
    fill(&site, 16);
    site.problem("disk_full", "A disk on broker 2 is full");
    let plan = site.ok("topic replicas orders --partition 0 --brokers 2 --dry-run --output json");
    assert!(plan.contains("the replica on broker 2 is kept, but its disk is full"), "{plan}");
    site.ok("topic replicas orders --replication-factor 1 --yes");
    let topics: serde_json::Value = serde_json::from_str(&site.ok("topic describe orders --output json")).unwrap();
    assert_eq!(topics["topics"][0]["partitions"][0]["replicas"], serde_json::json!([1]));
    site.produce("orders", "b\n");
}

#[test]
#[ignore = "needs the right to mount"]
fn with_mounts_an_idle_replica_on_a_full_disk_does_not_let_another_stop() {
    let site = with_small_disk();
    site.create("orders", "--replica-assignment 1:2");
    site.ok("cluster can-stop 1 --wait");
    let filler = fill(&site, 16);
    let said =
        site.until(|| String::from_utf8(site.run("cluster can-stop 1", "").stderr).ok().filter(|s| !s.is_empty()));
    assert!(said.contains("orders-0. A disk on node 2 is full"), "{said}");
    fs::remove_file(filler).unwrap();
    site.ok("cluster can-stop 1 --wait");
}

#[test]
#[ignore = "needs the right to mount"]
fn with_mounts_a_voter_on_a_full_disk_does_not_count_and_is_named() {
    // The leader either stays and commits nothing more, or is the node that dies.
    [1, 3].into_iter().for_each(lose_majority_to_a_full_disk);
}

fn lose_majority_to_a_full_disk(leader: i32) {
    let mut site = Site::new(&[1, 2, 3]);
    // Only the chosen node asks for votes soon.
    let patience = |id| format!("controller.quorum.election.timeout.ms={}", if id == leader { 300 } else { 3000 });
    [1, 3].into_iter().for_each(|id| add_with_disk(&mut site, id, COMBINED, "8g", &patience(id)));
    let more = format!("metadata.log.dir={}\nmilena.disk.reserve.bytes=0", site.path(2, "data").display());
    add_with_disk(&mut site, 2, COMBINED, "16m", &format!("{more}\n{}", patience(2)));
    site.wait_for_brokers(3);
    let said = site.ok("cluster can-stop 3 --wait");
    assert!(said.contains("Could not verify that node 1 has free disk space"), "it has a metadata.log.dir: {said}");

    let filler = fill(&site, 16);
    site.problem("disk_full", "A disk on broker 2 is full");
    let said = cannot_stop(&site, 3);
    assert!(said.contains("lose their majority, because a disk on node 2 is full"), "{said}");
    site.until(|| site.run("feature upgrade kraft.version=1 --yes", "").status.success().then_some(()));
    site.until(|| {
        let output = site.run("controller remove 3 --yes", "");
        assert!(!output.status.success());
        String::from_utf8(output.stderr).unwrap().find("a disk on node 2 is full")
    });

    // These records use up what the metadata log has allocated in advance.
    let value = "0:1,".repeat(8000) + "0:1";
    site.until(|| {
        let config = format!("-c leader.replication.throttled.replicas={value}");
        site.run(&format!("topic create big --replica-assignment 1 {config}"), "");
        site.run("topic delete big", "");
        let voters = site.describe()?["quorum"]["voters"].clone();
        let end = |id| voters.as_array()?.iter().find(|one| one["id"] == id)?["log_end_offset"].as_i64();
        (end(2)? + 5 < end(1)?).then_some(())
    });
    site.kill(3);
    let problem = site.problem("no_controller", "was elected, but too few voters are replicating from it");
    assert!(problem.text.contains("A disk on broker 2 is full"), "{}", problem.text);
    assert!(problem.text.contains("Free up disk space on broker 2, or start broker 3"), "{}", problem.text);
    assert!(!problem.page.contains("new disk") && !problem.page.contains("controller  node"), "{}", problem.page);
    site.until(|| String::from_utf8(site.run("controller list", "").stdout).unwrap().find("no active controller"));
    fs::remove_file(filler).unwrap();
    site.until(|| site.describe()?["controller"].as_i64());
    site.create("orders", "--replica-assignment 1");
}

#[test]
fn a_leader_that_cannot_continue_behind_its_copies_is_offline_until_it_has_the_store() {
    let (mut site, store) = (Site::new(&[1]), tempfile::tempdir().unwrap());
    let tiers = |store: &std::path::Path| {
        format!(
            "milena.remote.storage={}\nremote.log.manager.task.interval.ms=200\n\
             rlmm.config.remote.log.metadata.topic.replication.factor=1\n\
             rlmm.config.remote.log.metadata.topic.num.partitions=1",
            store.display()
        )
    };
    site.add(1, COMBINED, &tiers(store.path()));
    site.wait_for_brokers(1);
    // The topic with the metadata of the copies stays on the first broker.
    site.create("first", "-c remote.storage.enable=true");
    site.until(|| site.ok("topic list --internal").find("__remote_log_metadata"));
    site.add(2, BROKER, &tiers(store.path()));
    site.wait_for_brokers(2);
    site.create("orders", "--replica-assignment 2 -c remote.storage.enable=true -c internal.segment.bytes=1");
    ["a\n", "b\n", "c\n"].iter().for_each(|line| site.produce("orders", line));
    site.until(|| site.ok("topic describe orders -o json").replace(' ', "").find("\"next_copy_offset\":2"));
    site.stop(2);
    ["data", "metadata"].iter().for_each(|name| fs::remove_dir_all(site.path(2, name)).unwrap());
    let unmounted = tempfile::tempdir().unwrap();
    site.configure(2, BROKER, &tiers(unmounted.path()));
    site.format(2, "");
    site.start(2);
    let problem = site.problem("partitions_offline", "Broker 2 cannot open the log");
    let words = problem.text.split('"').nth(1).unwrap();
    site.until(|| {
        site.log(2).lines().find(|line| line.contains(words) && line.contains("its remote segments")).map(drop)
    });
    let listed = site.ok("topic list");
    assert!(listed.lines().any(|line| line.starts_with("orders") && !line.contains("healthy")), "{listed}");
    site.configure(2, BROKER, &tiers(store.path()));
    site.restart(2);
    site.recovers_from("partitions_offline");
    assert_eq!(site.ok("consume orders"), "a\nb\n");
}

#[test]
fn copies_that_the_cluster_has_forgotten_are_a_problem_until_they_are_moved_away() {
    let (mut site, store) = (Site::new(&[1]), tempfile::tempdir().unwrap());
    let tiers = format!("milena.remote.storage={}\nremote.log.manager.task.interval.ms=200", store.path().display());
    site.add(1, COMBINED, &tiers);
    site.wait_for_brokers(1);
    site.create("orders", "-c remote.storage.enable=true -c internal.segment.bytes=1 -c local.retention.bytes=0");
    ["a\n", "b\n", "c\n"].iter().for_each(|line| site.produce("orders", line));
    site.until(|| site.ok("topic describe orders -o json").replace(' ', "").find("\"local_start_offset\":2"));
    site.stop(1);
    fs::remove_dir_all(site.path(1, "data")).unwrap();
    site.format(1, "--ignore-formatted");
    site.start(1);
    let problem =
        site.problem("remote_storage_fails", "contains 2 segments of orders-0 that the cluster does not track");
    let check = run(&problem.command("storage check").replace("STORE", store.path().to_str().unwrap()), "");
    let found: serde_json::Value = serde_json::from_slice(&check.stdout).unwrap();
    let other = tempfile::tempdir().unwrap();
    for copy in found["unlisted"].as_array().unwrap() {
        let stem = PathBuf::from(copy["file"].as_str().unwrap()).with_extension("");
        let dir = other.path().join(stem.parent().unwrap().strip_prefix(store.path()).unwrap());
        succeeds(&format!("mkdir -p {0}; mv {1}.* {0}", dir.display(), stem.display()), "");
    }
    fs::copy(store.path().join("milena.cluster"), other.path().join("milena.cluster")).unwrap();
    site.recovers_from("remote_storage_fails");
    let options = ["--restore".as_ref(), "--remote".as_ref(), other.path().as_os_str()];
    let restored = crate::Node::start_with(tempfile::tempdir().unwrap(), &options);
    assert_eq!(restored.ok(&["consume", "orders", "--from-beginning"]), "a\nb\n");
}
