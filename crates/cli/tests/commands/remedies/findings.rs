//! What only a node itself can find out: new connections that fail, and directories that were deleted.

use std::fs;

use testkit::ports::free_port;

use super::site::{BROKER, COMBINED, CONTROLLER, Site, run, shell, succeeds};

/// The lines for a broker that replicates over a listener of its own, at which users log in.
fn with_logins(site: &Site, id: i32, port: u16, user: &str, password: &str) -> String {
    let controller = if id == 1 { format!(",CONTROLLER://{}", site.controller_address(id)) } else { String::new() };
    format!(
        "listeners=PLAINTEXT://{},NODES://127.0.0.1:{port}{controller}\ninter.broker.listener.name=NODES\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,NODES:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
         listener.name.nodes.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
         username=\"{user}\" password=\"{password}\" user_node=\"sesame\" user_guest=\"sesame\";\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS;User:node\nreplica.lag.time.max.ms=2000",
        site.address(id)
    )
}

#[test]
fn a_follower_that_cannot_log_in_says_so_once_and_is_never_called_well() {
    let (mut site, port) = (Site::new(&[1]), free_port());
    site.add(1, COMBINED, &with_logins(&site, 1, free_port(), "node", "sesame"));
    site.add(2, BROKER, &with_logins(&site, 2, port, "node", "barley"));
    site.wait_for_brokers(2);
    site.create("orders", "--replica-assignment 1:2");
    let problem = site.problem("connections_fail", "Broker 2 cannot authenticate to broker 1");
    assert!(problem.text.contains("listener NODES") && problem.text.contains("sasl.jaas.config"), "{}", problem.text);
    assert!(!problem.page.contains("barley") && !problem.page.contains("sesame"), "{}", problem.page);
    site.problem("replicas_missing", "Broker 2 cannot connect or authenticate to the leader");
    site.until(|| site.ok("topic describe orders").find("broker 2 cannot connect or authenticate to the leader"));
    site.produce("orders", "a\nb\n");
    site.until(|| {
        let json = site.ok("topic describe orders -o json").split_whitespace().collect::<String>();
        (json.contains(r#""reason":"cut_off""#) && json.contains(r#""lag_records":2"#)).then_some(())
    });
    assert_eq!(site.log(2).matches("this node cannot authenticate").count(), 1, "{}", site.log(2));
    // It takes a restart to correct the password.
    let said = site.ok("cluster can-stop 2 --wait");
    assert!(said.contains("node 2 cannot authenticate to node 1"), "{said}");

    // This user logs in, and may not fetch. No node reports that.
    site.ok("topic delete orders --yes");
    site.create("empty", "--replica-assignment 1:2");
    site.configure(2, BROKER, &with_logins(&site, 2, port, "guest", "sesame"));
    site.restart(2);
    let page = site.until(|| Some(site.ok("cluster describe")).filter(|page| page.contains("has caught up but")));
    // The disk of this machine may be a problem, which is shown instead.
    assert!(
        !page.contains("● healthy") && (page.contains("? not healthy yet") || page.contains("▲ at risk")),
        "{page}"
    );
    site.until(|| {
        let output = site.run("cluster wait --timeout 1 --ignore disk_full", "");
        assert!(!output.status.success());
        String::from_utf8([output.stdout, output.stderr].concat())
            .unwrap()
            .find("have caught up but are not in the ISR")
    });

    site.configure(2, BROKER, &with_logins(&site, 2, port, "node", "sesame"));
    site.restart(2);
    site.recovers_from("connections_fail");
}

#[test]
fn a_broker_whose_directory_was_deleted_holds_no_replicas_until_it_has_a_new_one() {
    let mut site = Site::of(&[1], &[]);
    let data = site.path(2, "data");
    site.add(2, BROKER, &format!("metadata.log.dir={}\nlog.flush.offset.checkpoint.interval.ms=100", data.display()));
    site.wait_for_brokers(2);
    site.create("orders", "--replica-assignment 1:2 --config flush.messages=1");
    site.produce("orders", "a\n");
    // A sync that is still due would fail without the partition's directory, and stop the node.
    site.until(|| fs::read_to_string(data.join("recovery-point-offset-checkpoint")).ok()?.find("orders 0 1"));
    site.ok("cluster can-stop 1 --wait");
    succeeds(&format!("rm -rf {}/*", site.path(2, "data").display()), "");
    let output = site.run("cluster can-stop 1", "");
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && said.contains("node 2"), "{said}");

    let problem = site.problem("disk_failed", "has no meta.properties");
    assert!(problem.follow("can-stop").contains("Node 2 can stop."));
    site.stop(2);
    assert!(!site.path(2, "data/meta.properties").exists());
    fs::rename(site.path(2, "data"), site.path(2, "aside")).unwrap();
    fs::create_dir(site.path(2, "data")).unwrap();
    let said = String::from_utf8(run(&site.server_command(2), "").stderr).unwrap();
    let cluster = site.until(|| Some(site.describe()?["cluster_id"].as_str()?.to_owned()));
    succeeds(
        &said
            .split('`')
            .find(|part| part.starts_with("milena format"))
            .expect(&said)
            .replace(" ID ", &format!(" {cluster} ")),
        "",
    );
    site.start(2);
    site.recovers_from("disk_failed");
    site.ok("cluster can-stop 1 --wait");
}

#[test]
fn the_only_controller_keeps_its_metadata_when_its_partitions_were_deleted() {
    let mut site = Site::new(&[1]);
    let data = site.path(1, "data");
    site.add(1, COMBINED, &format!("metadata.log.dir={}", data.display()));
    site.add(2, BROKER, "");
    site.wait_for_brokers(2);
    site.create("orders", "--replica-assignment 1:2");
    site.produce("orders", "a\n");
    site.ok("cluster can-stop 1 --wait");
    succeeds(&format!("cd {}; rm orders-0/*.log meta.properties milena.manifest", data.display()), "");
    let problem = site.problem("disk_failed", "leave the log in place");
    assert!(
        problem.text.contains("If that log is missing, stopping the node loses all of the cluster's topics"),
        "{}",
        problem.text
    );
    problem.follow("can-stop");
    site.stop(1);
    let others = "find . -mindepth 1 -maxdepth 1 ! -name __cluster_metadata-0";
    succeeds(&format!("cd {}; mkdir ../aside; {others} -exec mv {{}} ../aside ';'", data.display()), "");
    let log = site.log(1);
    let logged = |key| log.split_whitespace().find(|word| word.starts_with(key)).expect(&log).replace('"', "");
    let ids = ["cluster.id=", "directory.id="].map(logged).join("\n");
    fs::write(data.join("meta.properties"), format!("version=1\nnode.id=1\n{ids}\n")).unwrap();
    site.start(1);
    site.recovers_from("disk_failed");
    assert_eq!(site.ok("consume orders"), "a\n");
}

/// A topic with three batches. `options` begin with its replicas.
fn with_records(options: &str) -> Site {
    let site = Site::of(&[1], &[2]);
    site.create("orders", &format!("--replica-assignment {options}"));
    ["a\n", "b\n", "c\n"].iter().for_each(|line| site.produce("orders", line));
    site
}

#[test]
fn damage_that_stops_a_new_follower_is_found_at_once() {
    let site = with_records("2 -c internal.segment.bytes=1");
    let segment = fs::OpenOptions::new().write(true).open(site.path(2, OLDEST)).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&segment, b"?", segment.metadata().unwrap().len() - 2).unwrap();
    let mut moving =
        shell(&format!("exec {}", site.line("topic replicas orders -p 0 --brokers 2,1 --yes"))).spawn().unwrap();
    site.problem("records_damaged", "orders-0");
    _ = moving.kill();
    moving.wait().unwrap();
}

#[test]
fn a_node_that_cannot_use_its_metadata_log_says_so_before_it_needs_it() {
    let site = with_records("1:2 -c min.insync.replicas=1");
    let obstacle = site.path(2, "data/__cluster_metadata-0/00000000000000900000.log");
    fs::create_dir_all(&obstacle).unwrap();
    site.until(|| site.describe().filter(|found| found.to_string().contains(obstacle.to_str().unwrap())));
    site.problem("disk_failed", "No restart is required");
    assert!(!site.run("cluster can-stop 1", "").status.success());
    let own = site.run("cluster can-stop 2", "");
    let said = String::from_utf8(own.stderr).unwrap();
    assert!(own.status.code() == Some(1) && said.contains(obstacle.to_str().unwrap()), "{said}");
    fs::rename(&obstacle, obstacle.with_extension("log.bak")).unwrap();
    site.recovers_from("disk_failed");
    site.ok("cluster can-stop 1 --wait");
}

#[test]
fn a_node_that_cannot_open_a_segment_does_not_count_until_it_can() {
    let site = with_records("1:2 -c internal.segment.bytes=1 -c min.insync.replicas=1");
    site.ok("cluster can-stop 1 --wait");
    // Permissions would not stop root.
    let (segment, aside) = (site.path(2, OLDEST), site.path(2, "aside"));
    fs::rename(&segment, &aside).unwrap();
    fs::create_dir(&segment).unwrap();
    let problem = site.problem("records_damaged", "Broker 2 cannot open files");
    let (words, log) = (problem.text.split('"').nth(1).unwrap(), site.log(2));
    assert!(log.lines().any(|line| line.contains(words) && line.contains(segment.to_str().unwrap())), "{log}");
    for id in [1, 2] {
        let refused = site.run(&format!("cluster can-stop {id}"), "");
        let said = String::from_utf8(refused.stderr).unwrap();
        assert!(!refused.status.success() && said.contains("files for orders-0 cannot be opened"), "{id}: {said}");
    }
    fs::remove_dir(&segment).unwrap();
    fs::rename(&aside, &segment).unwrap();
    site.recovers_from("records_damaged");
    site.ok("cluster can-stop 1 --wait");
}

#[test]
fn a_trim_names_the_broker_that_would_bring_the_records_back() {
    let mut site = with_records("1:2");
    assert!(!site.ok("topic trim orders --all --dry-run").contains("not in sync"));
    site.stop(2);
    site.until(|| site.ok("topic trim orders --all --dry-run").find("Broker 2 is not in sync"));
}

const OLDEST: &str = "data/orders-0/00000000000000000000.log";

#[test]
fn an_unclean_election_keeps_the_copies_if_the_outdated_broker_begins_empty() {
    let (mut site, store) = (Site::new(&[1]), tempfile::tempdir().unwrap());
    let tiers = format!(
        "milena.remote.storage={}\nremote.log.manager.task.interval.ms=200\n\
         rlmm.config.remote.log.metadata.topic.replication.factor=1\n\
         rlmm.config.remote.log.metadata.topic.num.partitions=1",
        store.path().display()
    );
    site.add(1, COMBINED, &tiers);
    site.wait_for_brokers(1);
    // The topic with the metadata of the copies stays on the first broker.
    site.create("first", "-c remote.storage.enable=true");
    site.until(|| site.ok("topic list --internal").find("__remote_log_metadata"));
    [2, 3].into_iter().for_each(|id| site.add(id, BROKER, &tiers));
    site.wait_for_brokers(3);
    site.create("orders", "--replica-assignment 2:3 -c remote.storage.enable=true -c internal.segment.bytes=1");
    site.produce("orders", "a\n");
    site.stop(3);
    ["b\n", "c\n", "d\n"].iter().for_each(|line| site.produce("orders", line));
    site.until(|| site.ok("topic describe orders -o json").replace(' ', "").find("\"next_copy_offset\":3"));
    assert!(site.ok("topic trim orders --before-offset 1 --dry-run").contains("after a restore"));
    site.stop(2);
    let plan = |site: &Site| String::from_utf8(site.run("topic elect orders --unclean --dry-run", "").stdout).unwrap();
    site.start(3);
    site.until(|| plan(&site).find("also loses later remote segments"));
    site.stop(3);
    fs::rename(site.path(3, "data"), site.path(3, "aside")).unwrap();
    site.format(3, "--ignore-formatted");
    site.start(3);
    site.until(|| {
        plan(&site).lines().find(|line| line.starts_with("orders") && line.contains("remote log end")).map(drop)
    });
    site.ok("topic elect orders --unclean --yes");
    assert_eq!(site.ok("consume orders"), "a\nb\nc\n");
    assert!(site.log(3).contains("any later records are lost"), "{}", site.log(3));
}

#[test]
fn a_deleted_directory_of_a_node_that_is_only_a_controller_is_found_without_tls() {
    let mut site = Site::new(&[1, 2, 3]);
    [(1, COMBINED), (2, COMBINED), (3, CONTROLLER)].into_iter().for_each(|(id, roles)| site.add(id, roles, ""));
    site.wait_for_brokers(2);
    site.ok("cluster can-stop 1 --wait");
    let [home, aside] = ["metadata", "aside"].map(|name| site.path(3, name));
    fs::rename(&home, &aside).unwrap();
    site.problem("disk_failed", "put them back");
    let said = String::from_utf8(site.run("cluster can-stop 1", "").stderr).unwrap();
    assert!(said.contains("it depends on node 3"), "{said}");
    fs::rename(&aside, &home).unwrap();
    site.recovers_from("disk_failed");
    assert!(site.log(3).matches("cannot determine free disk space").count() <= 1, "{}", site.log(3));
}

#[test]
fn a_node_writes_its_meta_properties_again_unless_logs_are_gone_too() {
    let mut site = Site::of(&[1], &[]);
    site.create("orders", "");
    site.produce("orders", "a\n");
    let files = ["data", "metadata"].map(|dir| site.path(1, dir).join("meta.properties"));
    let read = || files.each_ref().map(|file| fs::read_to_string(file).ok());
    // This waits until the node has looked at its directories.
    site.ok("cluster can-stop 1 --wait");
    let before = read();
    succeeds(&format!("cd {}; rm */meta.properties data/.lock", site.path(1, "").display()), "");
    site.until(|| (read() == before).then_some(()));
    site.recovers_from("disk_failed");
    let [manifest, aside] = ["data/milena.manifest", "aside"].map(|name| site.path(1, name));
    fs::rename(&manifest, &aside).unwrap();
    site.problem("disk_failed", "has no meta.properties");
    fs::rename(&aside, &manifest).unwrap();
    site.recovers_from("disk_failed");
    site.restart(1);
    site.recovers_from("disk_failed");
    assert_eq!(site.ok("consume orders --offset -1").trim(), "a");

    site.ok("cluster can-stop 1 --wait");
    succeeds(&format!("cd {}; rm orders-0/*.log meta.properties", site.path(1, "data").display()), "");
    site.problem("disk_failed", "move any remaining files aside");
    for _ in 0..2 {
        assert!(site.ok("cluster can-stop 1 --wait").contains("may lose its records"));
    }
    assert!(!files[0].exists());
}

#[test]
fn a_refused_login_counts_as_a_nodes_own_only_if_a_third_node_accepts_it() {
    let mut site = Site::new(&[1]);
    for (id, roles) in [(1, COMBINED), (2, BROKER), (3, BROKER)] {
        site.add(id, roles, &with_logins(&site, id, free_port(), "node", "sesame"));
    }
    site.wait_for_brokers(3);
    site.create("orders", "--replica-assignment 1:2");
    site.produce("orders", "a\n");
    let set = |site: &Site, id: i32, options: &str| {
        let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
        let config = "listener.name.nodes.plain.sasl.jaas.config";
        site.ok(&format!("config alter broker {id} --set '{config}={module} {options};'"));
    };
    let refuses = |site: &Site| {
        let output = site.run("cluster can-stop 1", "");
        let said = String::from_utf8(output.stderr).unwrap();
        output.status.code() == Some(1) && said.contains("node 2 cannot authenticate to node 1")
    };
    let right = r#"username="node" password="sesame" user_node="sesame" user_guest="sesame""#;

    set(&site, 2, r#"username="guest" password="barley" user_node="sesame" user_guest="barley""#);
    site.problem("connections_fail", "Broker 2 cannot authenticate to brokers 1 and 3");
    site.until(|| refuses(&site).then_some(()));
    set(&site, 2, right);
    site.recovers_from("connections_fail");

    set(&site, 1, r#"username="guest" password="sesame" user_guest="sesame""#);
    site.problem("connections_fail", "Broker 2 cannot authenticate to broker 1");
    assert!(site.ok("cluster can-stop 1 --wait").contains("because node 2 cannot authenticate to node 1"));
    // Of two nodes, either may be wrong.
    site.stop(3);
    site.until(|| refuses(&site).then_some(()));
}

#[test]
fn a_new_controller_with_a_wrong_password_names_that_as_what_it_waits_for() {
    let mut site = Site::new(&[1, 2]);
    for id in [1, 2] {
        let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
        let lines = format!(
            "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
             sasl.mechanism.controller.protocol=PLAIN\n\
             listener.name.controller.plain.sasl.jaas.config={module} username=c password=p{id} user_c=p{id};"
        );
        site.add(id, CONTROLLER, &lines);
    }
    let tells =
        |line: &str| line.contains("still waiting") && line.contains("authentication with the other node failed");
    site.until(|| site.log(2).lines().any(tells).then_some(()));
}
