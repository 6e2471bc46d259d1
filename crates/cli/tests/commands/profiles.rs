//! The cluster and its login are named once: by a profile, or by the environment.

use std::{fs, os::unix::fs::PermissionsExt as _, process::Command};

use tempfile::TempDir;
use testkit::ports::free_address;

use super::{MILENA, Node, habits::words};

mod combinations;

/// A user with a home of its own, and no variables but those of a test.
struct User(TempDir);

impl User {
    /// The exit code, and all output.
    fn run(&self, variables: &[(&str, &str)], line: &str) -> (i32, String) {
        let mut command = Command::new(MILENA);
        command.args(words(line)).current_dir(&self.0).env_clear().env("HOME", self.0.path());
        let output = command.envs(variables.iter().copied()).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }

    fn ok(&self, variables: &[(&str, &str)], line: &str) -> String {
        let (code, said) = self.run(variables, line);
        assert_eq!(code, 0, "{variables:?} {line}: {said}");
        said
    }
}

/// The secured node refuses a client without its login, and the open one a client that has it.
#[test]
fn the_first_place_that_names_a_cluster_decides_and_keeps_its_login() {
    let (secured, open) = (Node::start_with(tempfile::tempdir().unwrap(), &["--secure".as_ref()]), Node::start());
    let (prod, test) = (secured.address.as_str(), open.address.as_str());
    let admin = secured.data.path().join("admin.properties");
    let (text, admin) = (fs::read_to_string(&admin).unwrap(), admin.to_str().unwrap());
    let password = text.split('"').nth(3).unwrap();
    secured.ok(&["topic", "create", "in-prod", "--command-config", admin]);
    open.ok(&words("topic create in-test"));

    let user = User(tempfile::tempdir().unwrap());
    // The profile needs neither this file nor the directory in which it was created.
    let relative = text.replace(&format!("{}/", secured.data.path().display()), "");
    fs::write(user.0.path().join("my.properties"), format!("\u{feff}{}", relative.replace('\n', "\r\n"))).unwrap();
    fs::copy(secured.data.path().join("ca.pem"), user.0.path().join("ca.pem")).unwrap();
    let mut said = user.ok(&[], &format!("profile create prod -b {prod} --command-config my.properties --use"));
    fs::remove_file(user.0.path().join("my.properties")).unwrap();
    user.ok(&[], &format!("profile create test -b {test}"));
    let file = user.0.path().join(".config/milena/profiles/prod.properties");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    secured.ok(&["topic", "list", "--command-config", file.to_str().unwrap()]);
    for line in ["profile list", "profile show", "profile show prod -o json"] {
        let shown = user.ok(&[], line);
        assert!(shown.contains(prod) && shown.contains("admin"), "{shown}");
        said += &shown;
    }
    assert!(!said.contains(password), "{said}");

    let [server, config, profile] = ["MILENA_BOOTSTRAP_SERVER", "MILENA_COMMAND_CONFIG", "MILENA_PROFILE"];
    for (variables, options, topic) in [
        (&[][..], String::new(), "in-prod"),
        (&[(server, "")], String::new(), "in-prod"),
        (&[], format!("-b {test} "), "in-test"),
        (&[], "--profile test ".to_owned(), "in-test"),
        (&[(profile, "test")], String::new(), "in-test"),
        (&[(server, test)], String::new(), "in-test"),
        (&[(server, test)], "--profile prod ".to_owned(), "in-prod"),
        (&[(profile, "prod")], format!("-b {test} "), "in-test"),
        (&[(server, prod), (config, admin)], String::new(), "in-prod"),
        (&[(server, prod), (config, admin)], format!("-b {test} "), "in-test"),
        (&[(config, admin)], format!("-b {prod} "), "in-prod"),
        (&[(config, admin)], format!("--profile none -b {test} "), "in-test"),
    ] {
        assert!(user.ok(variables, &format!("{options}topic list")).contains(topic), "{variables:?} {options}");
    }
    let (code, said) = user.run(&[], &format!("topic list --profile prod -b {test}"));
    assert!(code == 2 && said.contains("omit one"), "{said}");

    let (_, said) = user.run(&[], "consume nothing");
    assert!(
        said.contains(&format!("profile 'prod' ({prod})")) && said.contains("milena --profile prod topic"),
        "{said}"
    );
    let (_, said) = user.run(&[(server, test)], "consume nothing");
    assert!(said.contains(server) && said.contains(&format!("milena -b {test} topic")), "{said}");

    assert_eq!(user.run(&[], &format!("profile create prod -b {test}")).0, 1);
    assert_eq!(user.run(&[], &format!("profile create ../up -b {test}")).0, 2);
    assert!(user.ok(&[], "profile delete prod").contains("No profile is selected"));
    assert!(user.run(&[], "topic list --profile prod").1.contains("profile 'prod' does not exist"));
}

#[test]
fn a_hint_names_the_file_or_variable_that_has_the_mistake() {
    let node = Node::start_with(tempfile::tempdir().unwrap(), &["--secure".as_ref()]);
    let user = User(tempfile::tempdir().unwrap());
    let write = |name: &str, text: &str| fs::write(user.0.path().join(name), text).unwrap();
    let right = fs::read_to_string(node.data.path().join("admin.properties")).unwrap();
    let password = right.split('"').nth(3).unwrap();
    let providers = "config.providers=file\nconfig.providers.file.param.allowed.paths=.\n\
                     config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n";
    write("my.properties", &format!("{providers}{}", right.replace(password, "${file:secret.txt:pw}")));
    write("secret.txt", &format!("pw={password}"));
    user.ok(&[], &format!("profile create prod -b {} --command-config my.properties", node.address));
    // The test runs in another directory than the one that has the secret.
    let file = user.0.path().join(".config/milena/profiles/prod.properties");
    node.ok(&["topic", "list", "--command-config", file.to_str().unwrap()]);

    write("secret.txt", "pw=wrong");
    let nowhere = free_address();
    user.ok(&[], &format!("profile create gone -b {nowhere}"));
    write("gone.properties", &format!("bootstrap.servers={nowhere}"));
    let [server, config, profile] = ["MILENA_BOOTSTRAP_SERVER", "MILENA_COMMAND_CONFIG", "MILENA_PROFILE"];
    for (variables, hint) in [
        (&[(profile, "prod")][..], "/prod.properties (profile 'prod')."),
        (&[(server, &node.address), (config, "my.properties")], "in my.properties (MILENA_COMMAND_CONFIG)."),
        (&[(profile, "gone")], "/gone.properties (profile 'gone')."),
        (&[(server, &nowhere)], "change MILENA_BOOTSTRAP_SERVER."),
        (&[(config, "gone.properties")], "change bootstrap.servers in gone.properties (MILENA_COMMAND_CONFIG)."),
    ] {
        let (_, said) = user.run(variables, "topic list");
        assert!(said.contains(hint) && !said.contains("--bootstrap") && !said.contains("--command"), "{said}");
    }
}
