//! The files and variables of a secured Apache Kafka: Milena follows them or names them, and repeats no secret.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    net::TcpListener,
    process::{Command, Stdio},
};

use serde_json::Value;
use tempfile::TempDir;
use testkit::process::Process;

use super::{MILENA, SERVER_PROPERTIES, spawn};

mod of_others;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../io/tls/tests/stores");
const JAAS: &str = "-Djava.security.auth.login.config";

const LOGINS: &str = "\
listeners=IN://127.0.0.1:0,CONTROLLER://127.0.0.1:0
listener.security.protocol.map=IN:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
inter.broker.listener.name=IN
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512
";

/// The lines for a listener that needs certificates, and has no trust store.
fn tls() -> String {
    format!(
        "listeners=IN://127.0.0.1:0,CONTROLLER://127.0.0.1:0\ninter.broker.listener.name=IN\n\
         listener.security.protocol.map=IN:SSL,CONTROLLER:PLAINTEXT\nssl.client.auth=required\n\
         ssl.keystore.type=PEM\nssl.keystore.location={STORES}/one.pem\n"
    )
}

fn trust() -> String {
    format!("ssl.truststore.type=PEM\nssl.truststore.location={STORES}/trust.pem\n")
}

type Variables<'a> = &'a [(&'a str, &'a str)];

/// A folder in which commands run. Its `data` is formatted, with the user `node` for SCRAM.
struct Home {
    node: Option<Process>,
    dir: TempDir,
}

impl Home {
    fn new() -> Self {
        let home = Self { dir: tempfile::tempdir().unwrap(), node: None };
        home.configure("");
        let format = "format -c server.properties --standalone --cluster-id 4L6g3nShT-eMCtK--X86sw -S";
        let (said, is_done) = home.run(&format!("{format} SCRAM-SHA-512=[name=node,password=n1]"), &[]);
        assert!(is_done, "{said}");
        home
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).unwrap();
    }

    /// Writes `server.properties`. The lines of `more` begin at line 7.
    fn configure(&self, more: &str) {
        self.write(
            "server.properties",
            &format!("{SERVER_PROPERTIES}log.dirs={}/data\n{more}", self.dir.path().display()),
        );
    }

    fn command(&self, line: &str, variables: Variables<'_>) -> Command {
        let mut command = Command::new(MILENA);
        command.args(line.split(' ')).current_dir(&self.dir).env_clear().envs(variables.iter().copied());
        command
    }

    /// All that a command prints, and whether it succeeds.
    fn run(&self, line: &str, variables: Variables<'_>) -> (String, bool) {
        let output = self.command(line, variables).output().unwrap();
        (String::from_utf8([output.stdout, output.stderr].concat()).unwrap(), output.status.success())
    }

    fn check(&self, more: &str, variables: Variables<'_>) -> String {
        self.configure(more);
        self.run("server -c server.properties --check", variables).0
    }

    /// Starts the node, and returns the address of its listener `IN`.
    fn start(&mut self, more: &str, variables: Variables<'_>) -> String {
        self.configure(more);
        let mut command = self.command("server -c server.properties --log-format json", variables);
        let node = self.node.insert(spawn(command.stderr(Stdio::piped())));
        let (mut lines, mut said) = (BufReader::new(node.stderr.take().unwrap()).lines(), String::new());
        while let Some(line) = lines.next() {
            let line = line.unwrap();
            let event: Value = serde_json::from_str(&line).unwrap_or_default();
            if event["message"] == "listening" && event["listener"] == "IN" {
                std::thread::spawn(move || lines.count());
                return event["address"].as_str().unwrap().to_owned();
            }
            said.extend([&line, "\n"]);
        }
        panic!("the node has not started:\n{said}");
    }

    /// What a tool with this file says.
    fn list(&self, address: &str, file: &str, variables: Variables<'_>) -> (String, bool) {
        self.write("client.properties", file);
        self.run(&format!("topic list -b {address} --command-config client.properties"), variables)
    }

    fn logs_in(&self, address: &str, mechanism: &str, module: &str, user: &str, password: &str) -> bool {
        let file = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n\
             sasl.jaas.config={module} username=\"{user}\" password=\"{password}\";"
        );
        let (said, is_in) = self.list(address, &file, &[]);
        assert!(is_in || said.contains("Invalid username or password"), "{said}");
        is_in
    }
}

#[test]
fn a_system_property_in_a_jaas_file_is_the_password_and_the_last_file_counts() {
    let mut home = Home::new();
    let file = |users: &str| format!("KafkaServer {{\n{SCRAM} username=node password=n1;\n{PLAIN} {users};\n}};");
    home.write("old.conf", &file("user_gone=\"g1\""));
    home.write("new.conf", &file("user_ops=\"${ops.password}\""));
    let options = format!("{JAAS}=old.conf {JAAS}=new.conf");
    let said = home.check(LOGINS, &[("KAFKA_OPTS", &options)]);
    assert!(said.contains("new.conf: line 3: the value of user_ops: ${ops.password} refers to"), "{said}");
    let address = home.start(LOGINS, &[("KAFKA_OPTS", &options), ("JAVA_TOOL_OPTIONS", "-Dops.password='real one'")]);
    let tried = [("ops", "real one"), ("ops", "${ops.password}"), ("gone", "g1")];
    assert_eq!(
        tried.map(|(user, password)| home.logs_in(&address, "PLAIN", PLAIN, user, password)),
        [true, false, false]
    );
}

#[test]
fn the_modules_of_a_jaas_file_count_as_in_apache_kafka() {
    let mut home = Home::new();
    let file = format!(
        "KafkaServer {{ {PLAIN} username=node password=n1 user_a=a1; {PLAIN} user_a=a2 \"user_b@example.org\"=b1; }};\n\
         KafkaClient {{ {PLAIN} username=a password=a1; }};"
    );
    home.write("jaas.conf", &file);
    let options = [("KAFKA_OPTS", &*format!("{JAAS}=jaas.conf"))];
    let address = home.start(LOGINS, &options);
    let tried = [("a", "a1"), ("a", "a2"), ("b@example.org", "b1")];
    assert_eq!(
        tried.map(|(user, password)| home.logs_in(&address, "PLAIN", PLAIN, user, password)),
        [true, false, true]
    );
    assert!(home.logs_in(&address, "PLAIN", SCRAM, "a", "a1"), "a tool's module need not be that of its mechanism");
    let (said, is_in) = home.list(&address, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN", &options);
    assert!(is_in, "{said}");
}

#[test]
fn a_listener_without_a_module_for_plain_has_no_users_of_plain() {
    let mut home = Home::new();
    home.write("jaas.conf", &format!("KafkaServer {{ {SCRAM} username=node password=n1 user_a=a1; }};"));
    let options = [("KAFKA_OPTS", &*format!("{JAAS}=jaas.conf"))];
    assert!(home.check(LOGINS, &options).contains("no client can authenticate to listener IN with PLAIN"));
    let address = home.start(LOGINS, &options);
    assert!(home.logs_in(&address, "SCRAM-SHA-512", SCRAM, "node", "n1"));
    assert!(!home.logs_in(&address, "PLAIN", PLAIN, "a", "a1"));
}

#[test]
fn a_login_module_of_somebody_else_or_one_that_is_forbidden_stops_the_start() {
    let home = Home::new();
    let modules = format!("{SCRAM} username=node password=n1; {PLAIN} user_a=a1;");
    home.write("own.conf", &format!("KafkaServer {{ {modules} }};"));
    home.write("other.conf", &format!("KafkaServer {{ {modules} com.example.PlainLoginModule required; }};"));
    for (options, named) in [
        (format!("{JAAS}=other.conf"), "cannot load com.example.PlainLoginModule"),
        (
            format!("{JAAS}=own.conf -Dorg.apache.kafka.allowed.login.modules=a.B"),
            "allowed.login.modules in KAFKA_OPTS",
        ),
    ] {
        let said = home.check(LOGINS, &[("KAFKA_OPTS", &options)]);
        assert!(said.contains(named) && said.contains("the node cannot start with"), "{said}");
    }
}

#[test]
fn an_option_of_java_that_keeps_somebody_out_stops_the_start_by_name() {
    let (home, file) = (Home::new(), tls() + &trust());
    home.write("strict", "jdk.tls.disabledAlgorithms=TLSv1.2");
    home.write("cache", "networkaddress.cache.ttl=30");
    for (variable, option, named) in [
        ("KAFKA_OPTS", "-Dcom.sun.net.ssl.checkRevocation=true", "milena.ssl.crl.location"),
        ("JAVA_TOOL_OPTIONS", "-Djdk.tls.server.protocols=TLSv1.3", "set ssl.enabled.protocols"),
        ("JDK_JAVA_OPTIONS", "@more", "references an options file"),
        ("_JAVA_OPTIONS", "-Djava.security.properties=strict", "-Djava.security.properties"),
        ("EXTRA_ARGS", "-name kafkaServer -Djdk.tls.namedGroups=secp384r1", "-Djdk.tls.namedGroups"),
        ("KAFKA_HEAP_OPTS", "-Djavax.net.ssl.trustStoreType=PKCS11", "-Djavax.net.ssl.trustStoreType"),
    ] {
        let said = home.check(&file, &[(variable, option)]);
        assert!(
            said.contains(variable) && said.contains(named) && said.contains("the node cannot start with"),
            "{option}: {said}"
        );
    }
    let glued = [("KAFKA_OPTS", "-Djavax.net.ssl.trustStore=a.p12-Djavax.net.ssl.trustStorePassword=hunter2")];
    let said = home.check(&tls(), &glued);
    assert!(said.contains("put a space between them") && !said.contains("hunter2"), "{said}");
    let said = home.check(&file, &[("KAFKA_OPTS", "-Djavax.net.ssl.trustStorePassword:hunter2")]);
    assert!(said.contains("trustStorePassword") && !said.contains("hunter2"), "{said}");
    let said = home.check(LOGINS, &[("KAFKA_OPTS", &format!("{JAAS}=jaas,-Dpw=hunter2"))]);
    assert!(said.contains("put a space between them") && !said.contains("hunter2"), "{said}");
    let revocation = [("KAFKA_OPTS", "-Dcom.sun.net.ssl.checkRevocation=true")];
    let said = home.check(&format!("{file}milena.ssl.crl.location=missing.crl"), &revocation);
    assert!(said.contains("missing.crl") && !said.contains("checkRevocation"), "{said}");
    let said = home.check(&file, &[("KAFKA_OPTS", "-Xmx1G -Djava.security.properties=cache")]);
    assert!(said.contains("no errors or warnings"), "{said}");
}

#[test]
fn the_trust_store_of_java_counts_where_the_configs_name_none() {
    let mut home = Home::new();
    let option =
        format!("-Djavax.net.ssl.trustStore={STORES}/trust.jks -Djavax.net.ssl.trustStorePassword=store-secret");
    // The system trusts a CA that is not in that store.
    let variables = [("KAFKA_OPTS", &*option), ("SSL_CERT_FILE", &format!("{STORES}/rsa-ca.pem"))];
    let address = home.start(&tls(), &variables);
    let client = |name| format!("security.protocol=SSL\nssl.keystore.type=PEM\nssl.keystore.location={STORES}/{name}");
    let (said, is_in) = home.list(&address, &client("one.pem"), &variables);
    assert!(is_in, "{said}");
    let (said, is_in) = home.list(&address, &client("rsa.pem"), &variables);
    assert!(!is_in, "{said}");
}

#[test]
fn a_check_names_files_that_do_not_fit_the_configs() {
    let home = Home::new();
    let advertised = |host| format!("{}{}advertised.listeners=IN://{host}:9092", tls(), trust());
    let controller = "listener.security.protocol.map=IN:SSL,CONTROLLER:SSL\nsuper.users=User:admin\n\
                      authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let encrypted = format!(
        "listener.security.protocol.map=IN:SASL_SSL,CONTROLLER:PLAINTEXT\nsasl.enabled.mechanisms=SCRAM-SHA-512\n\
         listener.name.in.scram-sha-512.sasl.jaas.config={SCRAM} username=\"node\" password=\"n\";"
    );
    let voters = "controller.quorum.bootstrap.servers=127.0.0.1:1,127.0.0.2:1";
    for (more, warning) in [
        (format!("{authorizer}\n{voters}"), "set super.users=User:ANONYMOUS"),
        (format!("{}{}{LOGINS}{encrypted}", tls(), trust()), "set listener.name.in.ssl.client.auth=required"),
        (advertised("two.example"), "the certificate of listener IN is not valid for two.example"),
        (advertised("a.kafka.example"), "no errors or warnings"),
        (format!("{}{}{controller}", tls(), trust()), "set super.users=User:admin;User:CN=one.example,O=Milena"),
        ("milena.remote.storage=archive".to_owned(), "directory archive does not exist"),
    ] {
        let said = home.check(&more, &[]);
        assert!(said.contains(warning) && !said.contains("the node cannot start with"), "{more}: {said}");
    }
}

#[test]
fn a_misspelt_line_that_would_leave_a_door_open_stops_the_start() {
    let home = Home::new();
    for key in [
        "listeners.name.in.ssl.client.auth",
        "listener.in.ssl.client.auth",
        "ssl.crl.location",
        "listener.name.IN.milena.ssl.crl.location",
    ] {
        let said = home.check(&format!("{}{}{key}=required", tls(), trust()), &[]);
        assert!(said.contains(key) && said.contains("the node cannot start with"), "{key}: {said}");
    }
}

#[test]
fn a_slip_in_super_users_or_a_reference_prints_no_password() {
    let home = Home::new();
    let provider = "config.providers=f\n\
                    config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider";
    let line = format!("{PLAIN} password=\"${{f:none:a\" user_admin=\"hunter2\" user_app=\"${{f:none:b}}\";");
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let secrets = home.dir.path().join("secrets");
    fs::write(&secrets, "key=Ahunter2,Bhunter2;Chunter2").unwrap();
    let secret = format!("${{f:{}:key}}", secrets.display());
    for (more, words) in [
        (format!("{provider}\n{}ssl.truststore.location={secret}", tls()), "cannot read ${…}"),
        (format!("{provider}\n{}ssl.protocol={secret}", tls()), "ssl.protocol=${…}"),
        (format!("{provider}\n{authorizer}\nsuper.users=User:a;{secret}"), "set super.users=User:a;User:${f:"),
        (format!("{provider}\n{}ssl.principal.mapping.rules={secret}", tls()), "is not a valid rule"),
        (format!("{provider}\n{LOGINS}sasl.enabled.mechanisms={secret}"), "does not support ${f:"),
        ("super.users=User:a;\\\nssl.keystore.password=hunter2".to_owned(), "is not shown"),
        (format!("{provider}\nlistener.name.plaintext.plain.sasl.jaas.config={line}"), "missing its closing }"),
        (format!("{provider}\nssl.key.password=${{f:none:hunter2"), "missing its closing }"),
    ] {
        let said = home.check(&more, &[]);
        assert!(said.contains(words) && !said.contains("hunter2"), "{more}: {said}");
    }
    for name in ["security.protocol", "ssl.truststore.location", "ssl.client.auth", "ssl.enabled.protocols"] {
        let (said, _) = home.list("127.0.0.1:1", &format!("{provider}\nsecurity.protocol=SSL\n{name}={secret}"), &[]);
        assert!(said.contains(":key}") && !said.to_lowercase().contains("hunter2"), "{name}: {said}");
    }
}

#[test]
fn a_pem_in_the_wrong_place_is_not_repeated() {
    let mut home = Home::new();
    let pem = fs::read_to_string(format!("{STORES}/one.pem")).unwrap();
    let hides = |said: &str, hint: &str| {
        let mut lines = pem.lines().filter(|line| line.len() > 20 && !line.starts_with('-'));
        assert!(!lines.any(|line| said.contains(&line[..20])) && said.contains(hint), "{hint}: {said}");
    };
    let pasted = format!("ssl.keystore.key={pem}");
    let hint = format!("lines 8 to {}: continues the PEM value on line 7", 6 + pem.lines().count());
    hides(&home.check(&pasted, &[]), &hint);
    hides(&home.run("format -c server.properties --standalone --cluster-id 4L6g3nShT-eMCtK--X86sw", &[]).0, &hint);
    let joined = pem.replace('\n', "\\\n");
    hides(
        &home.check(&format!("{}ssl.keystore.location={joined}", tls()), &[]),
        "ssl.keystore.location: the value appears",
    );

    let address = home.start(
        &format!("{pasted}\n{}{}", tls(), trust()).replace("ssl.keystore.key", "delegation.token.secret.key"),
        &[],
    );
    let client = format!("security.protocol=SSL\n{}ssl.keystore.type=PEM\nssl.keystore.location=", trust());
    hides(&home.list(&address, &format!("{client}{joined}"), &[]).0, "ssl.keystore.location: the value appears");
    hides(&home.list(&address, &format!("{pem}{client}{STORES}/one.pem"), &[]).0, "this is PEM");
    let describe = format!("config describe broker 1 --all -b {address} --command-config client.properties");
    hides(&home.run(&describe, &[]).0, "delegation.token.secret.key");
}

#[test]
fn a_slip_does_not_put_a_password_into_a_message() {
    let home = Home::new();
    let login = format!("{LOGINS}listener.name.in.plain.sasl.jaas.config={PLAIN}");
    home.write("secrets", "key=horse");
    home.write("jaas.conf", &format!("KafkaServer {{\n{PLAIN}\nuser_a=correct horse;\n}};"));
    let provider =
        "config.providers=f\nconfig.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider";
    let format = "format -c server.properties --standalone --cluster-id 4L6g3nShT-eMCtK--X86sw --add-scram";
    // No command gets as far as to connect.
    let nobody = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = nobody.local_addr().unwrap().to_string();
    let run = |line: &str| home.run(line, &[]).0;
    let tool = |line: &str| run(&format!("{line} -b {address}"));
    let client = |file: &str| home.list(&address, file, &[]).0;
    let all = [
        (run(&format!("{format} SCRAM-SHA-512=[name=a,password=correct,horse=x]")), "double-quote"),
        (run(&format!("{format} SCRAM-SHA-512=[name=a,password=correct,iterations=horse]")), "not a number"),
        (run(&format!("{format} horse=")), "the mechanism must be"),
        (run(&format!("{format} SCRAM-SHA-512=[name=a,password=correct horse]")), "unexpected argument"),
        (run("server -c server.properties --override ssl.key.password=correct horse"), "unexpected argument"),
        (run("server -c server.properties --override ssl.key.password:horse"), "expected NAME=VALUE"),
        (run("server -c server.properties --check --override ssl.key.password:horse=x"), "the command line"),
        (
            run("server -c server.properties --check --override node.id=1,ssl.key.password=horse"),
            "node.id: the value appears",
        ),
        (tool("config alter --set ssl.key.password=correct horse broker 1"), "invalid value"),
        (tool("config alter broker 1 --set ssl.protocol=TLS,ssl.key.password=horse"), "the value appears"),
        (tool("user add app horse"), "unexpected argument"),
        (tool("topic list --timeout ssl.key.password=horse"), "--timeout"),
        (client("security.protocol=SSL ssl.key.password=horse"), "security.protocol: the value appears"),
        (client("ssl.key.password=\nhorse\nsecurity.protocol=x"), "line 2: unknown config, ignored"),
        (home.check("ssl.key.password=\nhorse", &[]), "line 8: unknown config, ignored"),
        (home.check("ssl.key.password=\ncorrect.horse", &[]), "line 8: unknown config, ignored"),
        (home.check("num.partitions=1\\\nssl.key.password=horse", &[]), "line 7: num.partitions: the value appears"),
        (home.check(&format!("{provider}\nnum.partitions=${{f:secrets:key}}"), &[]), "Invalid value ${f:secrets:key}"),
        (home.check(&format!("{login} user_a=correct horse;"), &[]), "is the value of user_a in double quotes?"),
        (home.check(LOGINS, &[("KAFKA_OPTS", &format!("{JAAS}=jaas.conf"))]), "jaas.conf: line 3"),
        (home.check(LOGINS, &[("KAFKA_OPTS", &format!("{JAAS}=secrets"))]), "secrets: line 1"),
    ];
    let wrong = all.iter().filter(|(said, hint)| said.to_lowercase().contains("horse") || !said.contains(hint));
    assert_eq!(wrong.collect::<Vec<_>>(), [&all[0]; 0]);
    assert!(run("server --override a=b --chek").contains("'--chek'"), "a mistyped option is no secret");
}
