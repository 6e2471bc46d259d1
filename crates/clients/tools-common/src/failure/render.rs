//! The text of hints. Commands are between backticks.

use client::{
    ClusterOptions,
    connection::ConnectOptions,
    escape::{self, for_shell, operands},
};
use metadata::{balance::drain, controller::create_topics::PARTITIONS_MAX, topic_name::CONSUMER_OFFSETS};
use protocol::ErrorCode;
use security::{Principal, credentials::Source};

use super::{
    Caller, Origin,
    hint::{ConnectionHint, Hint},
};
use crate::{
    config_units,
    error::{Guard, RequiredAcl, Resource},
    human,
};

pub(super) fn hint(hint: &Hint<'_>, caller: Caller<'_>) -> Option<String> {
    let text: &str = match hint {
        Hint::GrantAcls { acls, is_by_regex } => match caller.options {
            // An administrator runs these commands, so they do not begin with the program of the caller.
            Some(options) => return Some(grant_acls(acls, *is_by_regex, options)),
            None => "This user is not authorized. See `milena acl add --help` for how to grant permissions.",
        },
        Hint::Connection(hint) => &connection(hint, caller.origin),
        Hint::Guard(guard) => &guard.hint()?,
        Hint::PlanAgain => "Try again to see the current plan.",
        Hint::Code(code) => error_code(*code)?,
        Hint::ListBrokers => "`milena cluster describe` shows all brokers.",
        Hint::FindOfflineBrokers => "`milena cluster describe` shows which brokers are down, and what to do.",
        Hint::FindSlowNodes => {
            "`milena cluster describe` shows which nodes are not responding. Use --timeout to wait longer."
        }
        Hint::FindSlowNodesOrQuotas => {
            "`milena cluster describe` shows which nodes are not responding and which clients are throttled. Use \
             --timeout to wait longer."
        }
        Hint::InternalTopicMissing { topic, brokers_up } => &internal_topic_missing(topic, *brokers_up),
        Hint::CreateTopic { topic, was_auto_create_tried } => &format!(
            "`milena topic list` shows all topics; `milena topic create {}` creates this one{}.",
            operands(&[topic]),
            if *was_auto_create_tried { ", or reports the quota or missing permission that prevents it" } else { "" }
        ),
        Hint::UseIfExists => "`milena topic list` shows all topics. Use --if-exists to ignore this.",
        Hint::UseIfNotExists { topic } => {
            &format!("`milena topic describe {}` shows it. Use --if-not-exists to ignore this.", operands(&[topic]))
        }
        Hint::LowerReplicationFactor { brokers_up } => {
            &format!("Only {}. Use --replication-factor {brokers_up}, or start more brokers.", are_up(*brokers_up))
        }
        Hint::LastPartition { topic, last } => {
            &format!("The last partition is {last}; `milena topic describe {}` lists them all.", operands(&[topic]))
        }
        Hint::AvoidNameCollision => "Topic names that differ only in '.' and '_' collide. Choose a different name.",
        Hint::AddFewerPartitions => &format!(
            "One command adds at most {} partitions. `milena topic alter NAME --partitions N` adds more later.",
            human::count(PARTITIONS_MAX as i64)
        ),
        Hint::MeantConfig(meant) => &format!("Did you mean {meant}?"),
        Hint::ConfigUnits { config } => &config_units::hint(config)?,
        Hint::RaiseMessageLimit { topic, limit } => {
            &format!("`milena topic alter --set max.message.bytes={limit} {}` allows this size.", operands(&[topic]))
        }
        Hint::AddKeys => "Each record requires a key. With --key-separator : each line is read as KEY:VALUE.",
        Hint::InternalTopicIsReadOnly => "Only brokers write to internal topics.",
        Hint::ChooseValidOffset => {
            "Use --offset beginning for the first record, or --offset end --follow for new ones."
        }
        Hint::SkipCorruptBatch => {
            "The replica on that broker may be corrupt. Milena repairs a replica once it detects the corruption, and \
             `milena cluster describe` shows the progress. Use a later --offset to skip this batch."
        }
        Hint::ChooseAnotherGroup => "`milena group list` shows the type of each group. Choose another group name.",
        Hint::StopMembers { group } => {
            &format!("Stop the members of the group first; `milena group describe {}` shows them.", operands(&[group]))
        }
    };
    Some(escape::with_program(text, caller.program))
}

fn connection(hint: &ConnectionHint, origin: &Origin) -> String {
    use ConnectionHint as H;
    let (servers, file, another) = (origin.servers(), origin.file(), origin.for_another("address"));
    let text: &str = match hint {
        H::InvalidAddress => &format!("Specify {servers} as host:port, for example localhost:9092."),
        H::UnknownHost => &format!("Check the hostname in {servers}."),
        H::NotRunning => &format!("Is the broker running? {another}"),
        H::NotABroker => &format!("Is this a broker port? {another}"),
        H::BootstrapClosed => {
            &format!("Is this a broker port? If so, check the broker log for a connection limit. {another}")
        }
        H::BootstrapTimedOut => {
            &format!("The broker may be unresponsive, or a firewall may be blocking the connection. {another}")
        }
        H::ControllerPort => &format!("This is a controller port; {servers} requires a broker port."),
        H::ControllerPortOrOldBroker => {
            &format!("This may be a controller port, or the broker may be too old. {servers} requires a broker port.")
        }
        H::BrokerClosed => {
            "If this broker is up (see `milena cluster describe`), check its log for a connection limit or quota."
        }
        H::BrokerUnreachable => {
            "The cluster responded, but this broker did not. It may be down (see `milena cluster describe`), or its \
             advertised.listeners may be unreachable from here."
        }
        H::WrongCluster => {
            "The other cluster was not changed. Behind a port mapping or a tunnel, a broker must advertise the address \
             that its clients connect to."
        }
        H::BrokerStopped => "The broker may have stopped. If not, check its log.",
        H::DuplicateAddress => {
            "Requests for these brokers all reach the same one. Set advertised.listeners on each broker to an address \
             that clients and other brokers can reach."
        }
        H::EnableTls => {
            &format!("Set security.protocol=SSL in {file}, or SASL_SSL if the listener also requires authentication.")
        }
        H::DisableTls => &format!(
            "If the listener does not use TLS, set security.protocol=PLAINTEXT in {file}, or SASL_PLAINTEXT to \
             authenticate."
        ),
        H::SetTrustStore => {
            &format!("Set ssl.truststore.location in {file}. For a PEM certificate, also set ssl.truststore.type=PEM.")
        }
        H::HostNameMismatch => {
            "Connect with a hostname that is in the broker's certificate, or reissue the certificate with this \
             hostname."
        }
        H::CheckCertificates => "Check the client and broker certificates. The broker log may have details.",
        H::EnableSasl => {
            let how = match &origin.login {
                Some(file) => format!("configure {file} with"),
                None => "use a --command-config file with".to_owned(),
            };
            &format!(
                "If the listener requires authentication, {how} security.protocol=SASL_SSL or SASL_PLAINTEXT, \
                 sasl.mechanism and sasl.jaas.config. Otherwise, check the broker log."
            )
        }
        H::DisableSasl => &format!("Set security.protocol=PLAINTEXT in {file}, or SSL if it is currently SASL_SSL."),
        H::SetMechanism(mechanism) => &format!("Set sasl.mechanism={mechanism} in {file}."),
        H::NoSupportedMechanism => {
            &format!("Milena supports none of these mechanisms. {}", origin.for_another("listener"))
        }
        H::TokenRejected => "Check the broker log for the reason.",
        H::CheckIdentityProvider => {
            &format!("If the KDC or the identity provider is up, check its address in krb5.conf or in {file}.")
        }
        H::CheckCredentials => &format!("Check the credentials in {file}."),
        H::CheckPassword => &format!("Check the username, password and sasl.mechanism in {file}."),
        H::ClosedDuringSasl => {
            "The broker may be starting up, or temporarily unable to validate tokens or tickets. Try again, or check \
             its log."
        }
        H::UntrustedServer => "Check that this address belongs to the intended broker.",
    };
    text.to_owned()
}

pub(super) fn grant_acls(acls: &[RequiredAcl], is_by_regex: bool, options: &ClusterOptions) -> String {
    let known = principal(&options.connect);
    let principal = known.as_deref().unwrap_or("User:NAME");
    let program = format!("milena -b {} --command-config ADMIN_FILE", for_shell(&options.bootstrap.join(",")));
    let mut lines = vec!["An administrator with credentials in ADMIN_FILE can grant access:".to_owned()];
    lines.extend(acls.iter().map(|acl| format!("  `{program} acl add {}`", acl_arguments(principal, acl))));
    if is_by_regex {
        lines.push(
            "ACLs do not support regular expressions. Use --prefix to match all names with a common prefix.".to_owned(),
        );
    }
    lines.extend(known.err().map(str::to_owned));
    lines.push("If the user already has these permissions, look for a deny ACL, even on a single resource:".to_owned());
    lines.push(format!("  `{program} acl list`"));
    lines.join("\n")
}

/// The principal that brokers use for these connections. The error says how they derive it.
fn principal(options: &ConnectOptions) -> Result<String, &'static str> {
    if let Some(principal) = options.on_behalf_of() {
        return Ok(principal.to_string());
    }
    let Some(login) = &options.login else {
        return Err("NAME comes from the client certificate. Without a certificate, it is ANONYMOUS.");
    };
    match login.source {
        Source::Password(_) => Ok(Principal::user(&login.user).to_string()),
        Source::DelegationToken(_) => Err("NAME is unknown here. It is the owner of the delegation token."),
        Source::Provider(_) => Err(
            "NAME is unknown here. Brokers take it from the token's sub claim by default, and log it with each denial.",
        ),
        Source::Kerberos(_) => {
            Err("NAME is unknown here. Brokers derive it with sasl.kerberos.principal.to.local.rules, and log it with \
             each denial.")
        }
    }
}

fn acl_arguments(principal: &str, acl: &RequiredAcl) -> String {
    let (role, topic, option, value) = match acl {
        RequiredAcl::Operation(operation, resource) => {
            return match resource {
                Resource::Cluster => operands(&[principal, operation.word(), "cluster"]),
                Resource::Topic(name) => operands(&[principal, operation.word(), "topic", name]),
                Resource::Group(id) => operands(&[principal, operation.word(), "group", id]),
                Resource::TransactionalId(id) => operands(&[principal, operation.word(), "transactional-id", id]),
            };
        }
        RequiredAcl::Producer { topic, transactional_id } => {
            ("produce", topic.as_str(), "--transactional-id", transactional_id)
        }
        RequiredAcl::Consumer { topic, group } => ("consume", topic.as_deref().unwrap_or("TOPIC"), "--group", group),
    };
    let operands = operands(&[principal, role, topic]);
    match value {
        None => operands,
        // No option can follow `--`.
        Some(value) if value.starts_with('-') || topic.starts_with('-') => {
            format!("{option}={} {operands}", for_shell(value))
        }
        Some(value) => format!("{operands} {option} {}", for_shell(value)),
    }
}

fn error_code(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => "`milena topic list` shows all topics.",
        ErrorCode::TOPIC_ALREADY_EXISTS => "Use --if-not-exists to ignore this.",
        ErrorCode::INVALID_REPLICATION_FACTOR | ErrorCode::INVALID_REPLICA_ASSIGNMENT => {
            "`milena cluster describe` shows the brokers."
        }
        ErrorCode::GROUP_ID_NOT_FOUND => "`milena group list` shows all groups.",
        ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => "`milena transaction list` shows all transactional IDs.",
        ErrorCode::INVALID_TOPIC_EXCEPTION => {
            "Topic names have 1 to 249 characters from a-z A-Z 0-9 . _ - and cannot be '.' or '..'."
        }
        ErrorCode::KAFKA_STORAGE_ERROR => {
            "`milena cluster describe` shows which disk, log or remote storage is failing, and what to do."
        }
        ErrorCode::MESSAGE_TOO_LARGE => "The topic's max.message.bytes limits the size of a batch.",
        ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC => "A group member is subscribed to the topic; stop that member first.",
        ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED => {
            "Set the same delegation.token.secret.key in every node's configuration file and restart the nodes."
        }
        ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED => {
            "Authenticate with SASL or a client certificate, and not with a delegation token."
        }
        ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH => "Only a token's owner and renewers can renew or expire it.",
        ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED => {
            "An administrator can grant the permission with `milena acl add User:YOU create-tokens user User:OWNER`."
        }
        ErrorCode::SECURITY_DISABLED => {
            "All operations are allowed. To enable ACLs, add \
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer to every node's \
             configuration file, list the nodes and administrators in super.users, and restart the nodes."
        }
        _ => return None,
    })
}

/// Brokers create the topic of a coordinator when it is first needed, but only with all its replicas.
fn internal_topic_missing(topic: &str, brokers: usize) -> String {
    let (config, more) = match topic {
        CONSUMER_OFFSETS => ("offsets.topic.replication.factor", ""),
        _ if brokers == 1 => ("transaction.state.log.replication.factor", " and transaction.state.log.min.isr=1"),
        _ => ("transaction.state.log.replication.factor", ""),
    };
    if brokers >= 3 {
        let up = are_up(brokers);
        return format!("The cluster has not created {topic} yet. If this persists, {config} may be too high: {up}.");
    }
    format!(
        "The cluster has not created {topic}. It requires {config} brokers (3 by default), and {}.\nStart more \
         brokers, or set {config}={brokers}{more} in every node's configuration file and restart the nodes.",
        are_up(brokers)
    )
}

fn are_up(brokers: usize) -> String {
    format!("{} {} up", human::counted(brokers as i64, "broker"), if brokers == 1 { "is" } else { "are" })
}

impl Guard for drain::Refusal {
    fn hint(&self) -> Option<String> {
        Some(drain_refused(self))
    }
}

fn drain_refused(refusal: &drain::Refusal) -> String {
    match refusal {
        drain::Refusal::TooFewBrokers { left: 0, .. } => "Start another broker first.".to_owned(),
        drain::Refusal::TooFewBrokers { left, .. } => format!(
            "Start another broker first, or lower the replication factor: `milena topic list --internal` shows the \
             topics, and `milena topic replicas TOPIC --replication-factor {left}` changes one."
        ),
        drain::Refusal::NoRoom { .. } => {
            "Start another broker first, or delete old records with `milena topic trim TOPIC --before TIME`.".to_owned()
        }
        // Another replica may have most of the records.
        drain::Refusal::Offline { only_on: None, .. } => "Run `milena cluster describe` for next steps.".to_owned(),
        drain::Refusal::Offline { partition, .. } => format!(
            "Start that broker. If its disk is lost, format a new one with the same node.id and start the broker: the \
             partition then keeps only its records in remote storage, if any. `milena topic delete {}` deletes the \
             whole topic, including its remote segments.",
            operands(&[&partition.topic])
        ),
        drain::Refusal::AlsoCordoned { broker, .. } => {
            format!("Drain both brokers with one command, or run `milena cluster drain {broker} --undo` first.")
        }
    }
}
