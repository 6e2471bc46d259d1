//! What each variable is: a config, a variable of an image, or none of the node's business.

use std::collections::BTreeSet;

use metadata::config::{properties::Properties, table};

use super::{Draft, Given, MOUNTED_FILES, Machine, Variables, is_explained};

/// Why such a variable stops the start.
pub(super) const GRAVE: &str = "and it may affect access control or data retention";

/// The variable that shows the image: in the spelling of Apache's and Confluent's, and in that of Bitnami's.
const SHOWS_IMAGE: [&str; 2] = ["KAFKA_CONTROLLER_LISTENER_NAMES", "KAFKA_CFG_CONTROLLER_LISTENER_NAMES"];

/// Refuses a variable of one image in a file for another.
pub(super) fn left_over(draft: &mut Draft<'_>, variable: &str) {
    refuse(draft, variable, format!("the old image ignores it, {GRAVE}; remove it"));
}

/// Refuses a variable that the old image ignores. If that image is unknown, the variable may be needed.
pub(super) fn refuse(draft: &mut Draft<'_>, variable: &str, text: String) {
    match &mut draft.in_doubt {
        Some(in_doubt) => _ = in_doubt.insert(variable.to_owned()),
        None => draft.out.errors.push(format!("{variable}: {text}")),
    }
}

/// Whether the variables leave open which image has read them.
pub(super) fn have_both_spellings(variables: &Variables) -> bool {
    SHOWS_IMAGE.iter().all(|name| variables.contains_key(*name))
}

/// Asks for the old image, if the effect of a variable depends on it. Other errors may follow from the wrong guess.
pub(super) fn name_doubts(draft: &mut Draft<'_>) {
    let Some(in_doubt) = draft.in_doubt.take().filter(|names| !names.is_empty()) else { return };
    let [plain, of_bitnami] = SHOWS_IMAGE;
    let error = format!(
        "{plain} and {of_bitnami} are both set, so the old image is unknown, and only some images read {}; keep one \
         spelling: the first if this file ran with Apache's or Confluent's image, the second if it ran with Bitnami's",
        Vec::from_iter(in_doubt).join(", ")
    );
    draft.out.errors.insert(0, error);
}

/// The variables of Bitnami's image that later steps take, apart from `KAFKA_TLS_<LISTENER>_CLIENT_AUTH`.
const OF_BITNAMI: [&str; 12] = [
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_CLIENT_USERS",
    "KAFKA_CONTROLLER_PASSWORD",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_INITIAL_CONTROLLERS",
    "KAFKA_INTER_BROKER_PASSWORD",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_MOUNTED_CONF_DIR",
    "KAFKA_SKIP_KRAFT_STORAGE_INIT",
    "KAFKA_TLS_TRUSTSTORE_FILE",
    "KAFKA_TLS_TYPE",
];

/// The other variables that later steps take.
const OF_OTHERS: [&str; 10] = [
    "ALLOW_PLAINTEXT_LISTENER",
    "CLUSTER_ID",
    "KAFKA_CLUSTER_ID",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_OPTS",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS",
    "KAFKA_SSL_KEYSTORE_FILENAME",
    "KAFKA_SSL_KEY_CREDENTIALS",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS",
    "KAFKA_SSL_TRUSTSTORE_FILENAME",
];

/// The configs that the table lacks: it has only those of the node itself.
pub(super) const OF_AUTHORIZER: [&str; 2] = ["allow.everyone.if.no.acl.found", "super.users"];

/// The variables beside `KAFKA_OPTS` with options of the JVM that Bitnami's image also reads with `_FILE`.
const JVM_FILES_OF_BITNAMI: [&str; 2] = ["JAVA_TOOL_OPTIONS", "KAFKA_HEAP_OPTS"];

/// Old names in Bitnami's image, and today's.
const ALIASES: [(&str, &str); 7] = [
    ("KAFKA_BROKER_PASSWORD", "KAFKA_CLIENT_PASSWORDS"),
    ("KAFKA_BROKER_USER", "KAFKA_CLIENT_USERS"),
    ("KAFKA_CFG_TLS_CLIENT_AUTH", "KAFKA_TLS_CLIENT_AUTH"),
    ("KAFKA_CFG_TLS_TYPE", "KAFKA_TLS_TYPE"),
    ("KAFKA_LOGS_DIRS", "KAFKA_CFG_LOG_DIRS"),
    ("KAFKA_MAX_MESSAGE_BYTES", "KAFKA_CFG_MESSAGE_MAX_BYTES"),
    ("KAFKA_SEGMENT_BYTES", "KAFKA_CFG_LOG_SEGMENT_BYTES"),
];

/// How the variables begin that have nothing to configure here, and why.
const NEEDLESS: [(&[&str], &str); 7] = [
    (&["KAFKA_DEBUG", "KAFKA_GC_LOG_OPTS", "KAFKA_HEAP_OPT", "KAFKA_JVM_"], "not needed; Milena has no JVM"),
    (&["JMX_PORT", "KAFKA_JMX_"], "Milena has no JMX; KAFKA_MILENA_HTTP_LISTENER=:9404 serves metrics for Prometheus"),
    (&["BITNAMI_DEBUG", "KAFKA_LOG4J_", "KAFKA_TOOLS_LOG4J_"], "Milena has no log4j; MILENA_LOG sets the log level"),
    (&["KAFKA_ENABLE_KRAFT", "KAFKA_KRAFT_MODE"], "not needed; Milena always uses KRaft"),
    (&["KAFKA_DATA_DIRS", "KAFKA_HOME", "KAFKA_VERSION"], "no effect; only other images' scripts read it"),
    (
        &["KAFKA_CLIENT_LISTENER", "KAFKA_CLIENT_SASL_MECHANISM"],
        "no effect; this image does not generate client configs",
    ),
    (&["CONFLUENT_", "KAFKA_CONFLUENT_SUPPORT_"], "no effect; Milena includes no Confluent Platform components"),
];

/// Whether this variable shows that a container was configured for one of the images.
pub(in super::super) fn counts(name: &str, value: &str) -> bool {
    let is_of_kafka = name.starts_with("KAFKA_") && name != "KAFKA_OPTS" && !name.starts_with("KAFKA_PORT");
    let stem = name.strip_suffix("_FILE").unwrap_or(name);
    let is_other = ["CLUSTER_ID", "ALLOW_PLAINTEXT_LISTENER"].contains(&stem) && !value.is_empty();
    is_of_kafka && !is_of_a_service(name, value) || is_other
}

/// Whether this variable names a file with options of the JVM. `KAFKA_OPTS_FILE` is like those for configs.
pub(in super::super) fn is_file_of_jvm(name: &str) -> bool {
    let others = ["JDK_JAVA_OPTIONS", "_JAVA_OPTIONS", "EXTRA_ARGS"];
    name.strip_suffix("_FILE").is_some_and(|stem| JVM_FILES_OF_BITNAMI.contains(&stem) || others.contains(&stem))
}

/// Reads such a file if the old image does. Its options may name a JAAS file, or limit TLS.
fn read_file_of_jvm(draft: &mut Draft<'_>, variable: &str, path: &str) {
    let stem = variable.trim_end_matches("_FILE");
    if !(draft.is_bitnami && JVM_FILES_OF_BITNAMI.contains(&stem)) {
        draft.out.warnings.push(format!("{variable}: no effect, as in the old image; put its options into {stem}"));
    } else if let Some(text) = draft.text_in(variable, path, "") {
        draft.out.notes.push(format!("{variable}: Milena has no JVM, so only authentication and TLS options apply"));
        draft.out.names.spell(stem, variable);
        draft.out.jvm_files.insert(stem.to_owned(), text);
    }
}

/// Whether Kubernetes has set this variable, as it does for each service in the namespace.
fn is_of_a_service(name: &str, value: &str) -> bool {
    let is_url = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    let is_port = |words: &[&str]| words[0] == "PORT" && ["TCP", "UDP", "SCTP"].contains(&words[2]);
    let words: Vec<&str> = name.split('_').collect();
    name.starts_with("KAFKA_SERVICE_")
        || name.ends_with("_SERVICE_HOST")
        || name.ends_with("_PORT") && is_url
        || words.windows(2).any(|pair| pair == ["SERVICE", "PORT"])
        || words.windows(3).any(is_port)
}

/// Files mix the spellings. Only the listeners of controllers must be in the one that their image reads.
pub(super) fn are_for_bitnami(variables: &Variables, machine: &dyn Machine) -> bool {
    let is_sign = |name: &str| {
        let name = name.strip_suffix("_FILE").unwrap_or(name);
        name.starts_with("KAFKA_CFG_") || OF_BITNAMI.contains(&name) || name == "ALLOW_PLAINTEXT_LISTENER"
    };
    let has_sign = variables.keys().any(|name| is_sign(name)) || MOUNTED_FILES[1..].iter().any(|it| machine.has(it));
    let [has_plain, has_cfg] = SHOWS_IMAGE.map(|name| variables.contains_key(name));
    // Only Apache's image reads that file.
    has_cfg || has_sign && !has_plain && !machine.has(MOUNTED_FILES[0])
}

pub(super) fn is_yes(value: &str) -> bool {
    ["yes", "true", "1"].iter().any(|yes| value.trim().eq_ignore_ascii_case(yes))
}

/// The config that a variable spells: `_` is a dot, `__` an underscore, and `___` a dash.
fn config_of(variable: &str) -> Option<String> {
    let rest = variable.strip_prefix("KAFKA_CFG_").or_else(|| variable.strip_prefix("KAFKA_"))?;
    Some(rest.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_"))
}

/// The images write a value into a `server.properties`, so its backslashes are escapes. They would lose all lines but
/// the first, unless these end with a backslash. Here the lines stay.
pub(super) fn unescaped(value: &str) -> Result<String, &'static str> {
    let mut text = "key=".to_owned();
    for line in value.trim_end().lines() {
        let continues = line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1;
        text.push_str(&line.replace('\r', "\\r"));
        text.push_str(if continues { "\n" } else { "\\n" });
    }
    let malformed = "\\u must be followed by four hexadecimal digits; a literal backslash is \\\\";
    let parsed = Properties::parse(text.strip_suffix("\\n").unwrap_or(&text)).map_err(|_| malformed)?;
    Ok(parsed.get("key").unwrap_or_default().to_owned())
}

fn is_own(name: &str) -> bool {
    let is_client_auth = name.starts_with("KAFKA_TLS_") && name.ends_with("_CLIENT_AUTH");
    OF_BITNAMI.contains(&name) || OF_OTHERS.contains(&name) || is_client_auth
}

fn is_config(name: &str) -> bool {
    config_of(name).is_some_and(|key| table::find_broker(&key).is_some() || OF_AUTHORIZER.contains(&&*key))
}

/// Whether a variable of this name has a meaning.
pub(super) fn is_known(name: &str) -> bool {
    is_own(name) || is_config(name)
}

/// Whether a variable may control access.
pub(in super::super) fn guards(name: &str) -> bool {
    const WORDS: &str =
        "ACL AUTHORIZER IP LISTENER LISTENERS PASSWORD PASSWORDS PRINCIPAL SASL SECURITY SSL TLS USER USERS";
    let name = name.strip_suffix("_FILE").filter(|stem| is_known(stem)).unwrap_or(name);
    is_known(name) && name.split('_').any(|word| WORDS.split(' ').any(|known| known == word))
}

/// Whether a variable that sets this config may let others in, or delete or hide data. If the old image ignores it, it
/// may be a leftover that must not take effect now.
pub(super) fn is_grave(variable: &str, key: &str) -> bool {
    const OF_DATA: [&str; 6] = [
        "log.cleanup.policy",
        "log.local.retention.",
        "log.retention.",
        "metadata.log.dir",
        "offsets.retention.minutes",
        "unclean.leader.election.enable",
    ];
    let is_of_data = matches!(key, "log.dir" | "log.dirs") || OF_DATA.iter().any(|start| key.starts_with(start));
    !key.starts_with("milena.") && (guards(variable) || is_of_data)
}

/// Why a config must not differ from that in a file for Bitnami's image, if it does.
pub(super) fn contradicts(file: &Properties, variable: &str, key: &str, value: &str) -> Option<&'static str> {
    const OF_CLUSTER: &str = "and it may change the node's identity or role in the cluster";
    let is_id = matches!(key, "node.id" | "broker.id");
    let line = if is_id { file.get("node.id").or(file.get("broker.id")) } else { file.get(key) };
    if is_id || key == "process.roles" || key.starts_with("controller.quorum.") {
        // The order of roles and voters means nothing.
        let items = |list: &str| list.split(',').map(|item| item.trim().to_owned()).collect::<BTreeSet<_>>();
        return (items(line.unwrap_or_default()) != items(value)).then_some(OF_CLUSTER);
    }
    (is_grave(variable, key) && line.map(str::trim) != Some(value.trim())).then_some(GRAVE)
}

/// Whether Apache's and Confluent's images ignore this variable, and that matters.
fn needs_bitnami(variable: &str, variables: &Variables) -> bool {
    let is_of_bitnami = |name: &str| is_own(name) && !OF_OTHERS.contains(&name);
    let is_own = is_of_bitnami(variable) || variable.strip_suffix("_FILE").is_some_and(is_of_bitnami);
    is_own && guards(variable) || spelling(variable, false).is_some_and(|meant| !variables.contains_key(&meant))
}

/// The spelling that the old image reads, if it ignores this one and that matters.
fn spelling(variable: &str, is_bitnami: bool) -> Option<String> {
    /// The grave configs that Bitnami's image reads in both spellings: `kafka_create_alias_environment_variables`.
    const ALIASED: [&str; 8] = [
        "ADVERTISED_LISTENERS",
        "INTER_BROKER_LISTENER_NAME",
        "LISTENERS",
        "LISTENER_SECURITY_PROTOCOL_MAP",
        "LOG_DIRS",
        "LOG_RETENTION_BYTES",
        "LOG_RETENTION_HOURS",
        "SSL_ENDPOINT_IDENTIFICATION_ALGORITHM",
    ];
    config_of(variable).filter(|key| is_config(variable) && is_grave(variable, key))?;
    match (variable.strip_prefix("KAFKA_CFG_"), variable.strip_prefix("KAFKA_")?) {
        (Some(rest), _) if !is_bitnami => Some(format!("KAFKA_{rest}")),
        (None, rest) if is_bitnami && !ALIASED.contains(&rest) => Some(format!("KAFKA_CFG_{rest}")),
        _ => None,
    }
}

/// Sets the configs, keeps the variables of the images for later steps, and says something about all others.
pub(super) fn sort(draft: &mut Draft<'_>, variables: &Variables) {
    let mut needless = NEEDLESS.map(|_| Vec::new());
    let mut rest = Vec::new();
    for (variable, value) in variables.iter().filter(|(name, value)| !is_of_a_service(name, value)) {
        let begins = |starts: &[&str]| starts.iter().any(|start| variable.starts_with(start));
        if is_file_of_jvm(variable) {
            if !value.is_empty() {
                read_file_of_jvm(draft, variable, value);
            }
        } else if let Some(kind) = NEEDLESS.iter().position(|(starts, _)| begins(starts)) {
            // The node follows the options for logins and stores in any variable of the JVM.
            if !["-Djava.security.", "-Djavax.net."].iter().any(|option| value.contains(option)) {
                needless[kind].push(variable.as_str());
            }
        } else if variable.starts_with("KAFKA_REST_") {
            rest.push(variable.as_str());
        } else if variable.ends_with("_COMMAND") && begins(&["KAFKA_", "BROKER_ID_"]) && !value.is_empty() {
            let plain = variable.trim_start_matches("KAFKA_").trim_end_matches("_COMMAND");
            draft.out.errors.push(format!("{variable}: this image does not run it; add KAFKA_{plain} instead"));
        } else if variable.starts_with("KAFKA_") || is_own(variable.strip_suffix("_FILE").unwrap_or(variable)) {
            sort_one(draft, variable, value);
            if let Some(meant) = spelling(variable, draft.is_bitnami).filter(|meant| !variables.contains_key(meant)) {
                refuse(draft, variable, format!("the old image ignores it, {GRAVE}; remove it, or use {meant}"));
            }
            // Without roles in their spelling, the other images cannot have run this file.
            if let Some(in_doubt) = draft.in_doubt.as_mut().filter(|_| variables.contains_key("KAFKA_PROCESS_ROLES")) {
                in_doubt.extend(needs_bitnami(variable, variables).then(|| variable.clone()));
            }
        }
    }
    for (names, (_, why)) in needless.iter().zip(NEEDLESS).filter(|(names, _)| !names.is_empty()) {
        draft.out.notes.push(format!("{}: {why}", names.join(", ")));
    }
    if !rest.is_empty() {
        draft.out.warnings.push(format!("{}: no effect; Milena has no REST proxy", rest.join(", ")));
    }
}

fn sort_one(draft: &mut Draft<'_>, variable: &str, value: &str) {
    let alias = ALIASES.iter().find(|(old, _)| draft.is_bitnami && *old == variable);
    let mut name = alias.map_or(variable, |(_, new)| new);
    let mut value = value.to_owned();
    if let Some(stem) = name.strip_suffix("_FILE").filter(|stem| !is_known(name) && is_known(stem)) {
        let Some(text) = (!value.is_empty()).then(|| draft.text_in(variable, &value, "")).flatten() else { return };
        // The job that writes the file may have failed.
        if text.trim().is_empty() && guards(variable) && !stem.ends_with("_PASSWORD") {
            return draft.out.errors.push(format!("{variable} points to an empty file"));
        }
        (name, value) = (stem, text);
    }
    let is_from_a_file = variable.ends_with("_FILE") && name != variable;
    if is_own(name) {
        draft.out.names.spell(name, variable);
        // To the images' scripts, an empty variable is unset. A name with `_FILE` comes later, and wins.
        if !value.trim().is_empty() {
            let given = Given { variable: variable.to_owned(), value: value.clone() };
            match draft.own.insert(name.to_owned(), given) {
                // An old name and its successor.
                Some(earlier) if !is_from_a_file && guards(name) && earlier.value != value => {
                    draft.out.errors.push(format!("{} and {variable} differ; remove one of them", earlier.variable));
                }
                Some(earlier) => draft.out.warnings.push(format!("{}: overridden by {variable}", earlier.variable)),
                None => {}
            }
        }
        return;
    }
    let key = config_of(name).unwrap_or_default();
    let value = match if is_from_a_file { Ok(value) } else { unescaped(&value) } {
        Ok(value) => value,
        Err(reason) => return draft.out.errors.push(format!("{variable}: {reason}")),
    };
    match draft.out.configs.get(&key) {
        Some(other) if *other == value => {}
        Some(_) => {
            let earlier = draft.name(&key);
            // Apache's and Confluent's images do not read Bitnami's spelling.
            let (used, other) = match [earlier.as_str(), variable].map(|name| name.starts_with("KAFKA_CFG_")) {
                [true, false] if !draft.is_bitnami && !guards(variable) => (variable, earlier.as_str()),
                [false, true] if !draft.is_bitnami && !guards(variable) => (earlier.as_str(), variable),
                _ => return draft.out.errors.push(format!("{earlier} and {variable} differ; remove one of them")),
            };
            draft.out.warnings.push(format!("{other}: overridden by {used}"));
            if used == variable {
                draft.set(&key, &value, variable);
            }
        }
        None if is_explained(&key, &value) => draft.set(&key, &value, variable),
        None => draft.out.warnings.push(format!("{variable}: unknown to Apache Kafka and Milena, ignored")),
    }
}

/// Names the variables that no step has taken. They have no effect in their own image either.
pub(super) fn name_unused(draft: &mut Draft<'_>) {
    let is_of_tls = |name: &str| ["KAFKA_SSL_", "KAFKA_TLS_", "KAFKA_CERT"].iter().any(|start| name.starts_with(start));
    for (of_tls, why) in [(true, "no listener uses it for TLS"), (false, "no listener uses it for authentication")] {
        let unused = draft.own.iter().filter(|(name, _)| is_of_tls(name) == of_tls);
        let unused: Vec<&str> = unused.map(|(_, given)| given.variable.as_str()).collect();
        if !unused.is_empty() {
            draft.out.warnings.push(format!("{}: no effect, because {why}", unused.join(", ")));
        }
    }
}
