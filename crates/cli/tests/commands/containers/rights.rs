//! Files that the user of a node may not use. Only root can give them to others, so these tests need root.

use std::{
    fs::{self, File, Permissions},
    io::{Seek as _, SeekFrom},
    os::unix::{
        fs::{PermissionsExt as _, chown},
        process::CommandExt as _,
    },
    process::Command,
};

use testkit::ports::free_port;

use super::{Container, MILENA, STORES, apache};

const TLS: &str = "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT
    KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT
    KAFKA_SSL_KEYSTORE_TYPE=PEM
    KAFKA_SSL_TRUSTSTORE_TYPE=PEM
    KAFKA_SSL_KEYSTORE_LOCATION=keys
    KAFKA_SSL_TRUSTSTORE_LOCATION=trust";

const JAAS: &str = "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
    KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT
    KAFKA_SASL_ENABLED_MECHANISMS=PLAIN
    KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN
    KAFKA_OPTS=-Djava.security.auth.login.config=secret";

const REFERENCE: &str = "KAFKA_CONFIG_PROVIDERS=file
    KAFKA_CONFIG_PROVIDERS_FILE_CLASS=org.apache.kafka.common.config.provider.FileConfigProvider
    KAFKA_NUM_PARTITIONS=${file:secret:partitions}";

/// A container in whose empty volume any user may write. `None` without the right to change owners.
fn container(more: &str) -> Option<Container> {
    let kafka = Container::new(&format!("{}\n{more}", apache(1, free_port(), &[free_port()])));
    kafka.mount(&["data"]);
    for (name, mode) in [("", 0o755), ("mounts", 0o644), ("data", 0o777), ("data/lost+found", 0o700)] {
        fs::set_permissions(kafka.path(name), Permissions::from_mode(mode)).unwrap();
    }
    chown(kafka.path("mounts"), Some(9092), None).is_ok().then_some(kafka)
}

/// Writes a file that only its owner may read.
fn private(kafka: &Container, name: &str, content: &[u8], owner: u32) {
    fs::write(kafka.path(name), content).unwrap();
    fs::set_permissions(kafka.path(name), Permissions::from_mode(0o600)).unwrap();
    chown(kafka.path(name), Some(owner), Some(owner)).unwrap();
}

fn with_stores(keys: u32, trust: u32) -> Option<Container> {
    let kafka = container(TLS)?;
    private(&kafka, "keys", &fs::read(format!("{STORES}/one.pem")).unwrap(), keys);
    private(&kafka, "trust", &fs::read(format!("{STORES}/trust.pem")).unwrap(), trust);
    Some(kafka)
}

fn output(kafka: &Container, command: &mut Command, is_image: bool) -> String {
    let mut program = File::open(MILENA).unwrap();
    program.seek(SeekFrom::End(0)).unwrap();
    command.env_clear().current_dir(kafka.path("")).stdin(program);
    if is_image {
        command.envs(kafka.command(&["milena"]).get_envs().map(|(name, value)| (name, value.unwrap())));
    }
    let output = command.output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// The output of `milena server`. Its input is at its end, so a node that starts also stops.
fn server(kafka: &Container, user: u32, line: &str) -> String {
    // That user may not reach the program by its path.
    let mut command = Command::new("/proc/self/fd/0");
    command.arg0("milena").args(["server", "--until-input-ends"]).args(line.split(' ')).uid(user).gid(user);
    output(kafka, &mut command, line.contains("--from-env"))
}

/// Asserts that the check and the start both fail with these words, and returns the output of the start.
fn refusal(kafka: &Container, user: u32, line: &str, expected: &str) -> String {
    let said = server(kafka, user, &format!("{line} --check"));
    assert!(said.contains(expected) && said.contains("the node cannot start with"), "{said}");
    let said = server(kafka, user, line);
    assert!(said.contains(expected) && said.contains("error: "), "{said}");
    said
}

fn follow(kafka: &Container, said: &str) {
    let line = said.rsplit_once("run `").unwrap().1.split_once('`').unwrap().0;
    assert!(Command::new("sh").args(["-c", line]).current_dir(kafka.path("")).status().unwrap().success(), "{line}");
}

fn assert_starts(kafka: &Container, user: u32, line: &str) {
    let said = server(kafka, user, line);
    assert!(!said.contains("error: ") && !said.contains("denied"), "{said}");
}

#[test]
fn each_file_of_the_old_images_user_gets_the_line_for_that_user() {
    let Some(kafka) = with_stores(1001, 1001) else { return };
    refusal(&kafka, 9092, "--from-env", "keys and trust belong to user 1001; add user: \"1001:1001\"");
    assert_starts(&kafka, 1001, "--from-env");
    for more in [JAAS, REFERENCE, "KAFKA_NUM_PARTITIONS_FILE=secret"] {
        let kafka = container(more).unwrap();
        private(&kafka, "secret", b"", 1000);
        refusal(&kafka, 9092, "--from-env", "secret belongs to user 1000; add user: \"1000:1000\"");
    }
}

#[test]
fn a_volume_of_bitnamis_image_gets_the_line_for_its_user() {
    let Some(kafka) = container("KAFKA_NUM_PARTITIONS=1") else { return };
    assert_starts(&kafka, 0, "--from-env");
    let script = "chown -R 1001:0 data/* data/.[a-z]* && chmod 775 data";
    assert!(Command::new("sh").args(["-c", script]).current_dir(kafka.path("")).status().unwrap().success());
    refusal(&kafka, 9092, "--from-env", "add user: \"1001:0\"");
}

#[test]
fn a_directory_that_cannot_be_created_outside_all_volumes_gets_a_volume() {
    let Some(mut kafka) = container("KAFKA_LOG_DIRS=opt/data") else { return };
    refusal(&kafka, 9092, "--from-env", "Permission denied");
    kafka.set(&format!("KAFKA_LOG_DIRS={}", kafka.path("opt/data").display()));
    refusal(&kafka, 9092, "--from-env", "opt/data is not on a volume: specify a directory on a volume");
}

#[test]
fn files_of_several_owners_get_one_command_that_helps() {
    let Some(kafka) = with_stores(1000, 1001) else { return };
    let said = refusal(&kafka, 9092, "--from-env", "run `chown 9092 keys trust`");
    follow(&kafka, &said);
    assert_starts(&kafka, 9092, "--from-env");

    // Now the data is of one user, and the stores are of another.
    ["keys", "trust"].iter().for_each(|name| chown(kafka.path(name), Some(1000), None).unwrap());
    assert!(!refusal(&kafka, 9092, "--from-env", "run `chown 9092 keys trust`").contains("user:"));
    let said = refusal(&kafka, 1000, "--from-env", &format!("run `chown -R 1000 {}`", kafka.path("data").display()));
    assert!(!said.contains("user:"), "{said}");
    follow(&kafka, &said);
    assert_starts(&kafka, 1000, "--from-env");
}

#[test]
fn files_that_root_has_left_in_the_data_get_the_command_also_outside_the_image() {
    let Some(kafka) = container("KAFKA_NUM_PARTITIONS=1") else { return };
    let key = |name: &str| name["KAFKA_".len()..].to_lowercase().replace('_', ".");
    let lines: Vec<_> = kafka.variables.iter().map(|(name, value)| format!("{}={value}", key(name))).collect();
    private(&kafka, "node", lines.join("\n").as_bytes(), 9092);
    assert_starts(&kafka, 9092, "--from-env");
    let segment = kafka.path("data/__cluster_metadata-0/00000000000000000000.log");
    for line in ["--from-env", "--config node"] {
        // It does not matter that root owns `lost+found`.
        chown(kafka.path("data/lost+found"), Some(0), None).unwrap();
        assert!(!server(&kafka, 9092, &format!("{line} --check")).contains("denied"));
        chown(&segment, Some(0), Some(0)).unwrap();
        let expected = format!("0.log belongs to root; run `chown -R 9092 {}`", kafka.path("data").display());
        follow(&kafka, &refusal(&kafka, 9092, line, &expected));
        assert_starts(&kafka, 9092, line);
    }
}

#[test]
fn a_partition_of_another_owner_is_a_warning_because_the_node_starts() {
    let Some(kafka) = container("KAFKA_NUM_PARTITIONS=1") else { return };
    assert_starts(&kafka, 9092, "--from-env");
    fs::create_dir(kafka.path("data/orders-0")).unwrap();
    let said = server(&kafka, 9092, "--from-env --check");
    assert!(said.contains("a partition may go offline") && said.contains("valid, with "), "{said}");
    assert!(!server(&kafka, 9092, "--from-env").contains("error: "));
    follow(&kafka, &said);
    assert!(!server(&kafka, 9092, "--from-env --check").contains("denied"));
}

#[test]
fn a_read_only_volume_is_named_with_and_without_data() {
    let Some(kafka) = container("KAFKA_NUM_PARTITIONS=1") else { return };
    let read_only = |words: &[&str]| {
        let script = "mount --bind data data && mount -o remount,bind,ro data && exec \"$@\"";
        let mut command = Command::new("sh");
        command.args(["-c", "exec unshare --mount \"$@\"", "sh", "sh", "-c", script, "sh"]).args(words);
        output(&kafka, &mut command, true)
    };
    if read_only(&["echo", "mounted"]) != "mounted\n" {
        return;
    }
    let expected = format!("mount the volume at {} without :ro", kafka.path("data").display());
    for _ in ["empty", "with data"] {
        for last in ["--check", "--until-input-ends"] {
            let said = read_only(&[MILENA, "server", "--from-env", last]);
            assert!(said.contains(&expected) && !said.contains("valid, with "), "{said}");
        }
        assert_starts(&kafka, 0, "--from-env");
    }
}
