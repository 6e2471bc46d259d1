//! Logins by SASL: the users, and the lines that name them in the configurations of nodes and clients.

use std::fmt::Write as _;

/// How somebody logs in.
#[derive(Clone, Copy, Debug)]
pub struct Login {
    /// The SASL mechanism: PLAIN or SCRAM-SHA-512.
    pub mechanism: &'static str,
    /// The user's name.
    pub user: &'static str,
    /// The user's password.
    pub password: &'static str,
}

/// The login of nodes to each other.
pub const NODE: Login = Login { mechanism: "PLAIN", user: "node", password: "node-secret" };
/// The login of clients, and of the programs that watch a cluster.
pub const CLIENT: Login = Login { mechanism: "PLAIN", user: "client", password: "client-secret" };
/// The login of the programs that watch a cluster where clients may not do everything.
pub const ADMIN: Login = Login { mechanism: "PLAIN", user: "admin", password: "admin-secret" };

const MODULES: &str = "org.apache.kafka.common.security";

impl Login {
    /// The lines of a client's configuration, with Kafka's name for how it connects.
    #[must_use]
    pub fn properties(&self, protocol: &str) -> String {
        let Login { mechanism, user, password } = self;
        let module = if *mechanism == "PLAIN" { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
        format!(
            "security.protocol={protocol}\n\
             sasl.mechanism={mechanism}\n\
             sasl.jaas.config={MODULES}.{module} required username=\"{user}\" password=\"{password}\";\n"
        )
    }
}

/// The lines of a `server.properties` for listeners with these names and protocols. With `SASL_…`, everybody has to log
/// in, other nodes too.
#[must_use]
pub fn of_listeners(listeners: &[(&str, &str)]) -> String {
    let protocols = listeners.iter().map(|(name, protocol)| format!("{name}:{protocol}")).collect::<Vec<_>>();
    let mut text = format!(
        "listener.security.protocol.map={}\n\
         sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512\n\
         sasl.mechanism.inter.broker.protocol=PLAIN\n\
         sasl.mechanism.controller.protocol=PLAIN\n",
        protocols.join(",")
    );
    for (name, _) in listeners.iter().filter(|(_, protocol)| protocol.starts_with("SASL")) {
        let prefix = format!("listener.name.{}", name.to_lowercase());
        let users = [NODE, CLIENT].map(|login| format!("user_{}=\"{}\"", login.user, login.password)).join(" ");
        let _ = write!(
            text,
            "{prefix}.scram-sha-512.sasl.jaas.config={MODULES}.scram.ScramLoginModule required;\n\
             {prefix}.plain.sasl.jaas.config={MODULES}.plain.PlainLoginModule required \
             username=\"{}\" password=\"{}\" {users};\n",
            NODE.user, NODE.password
        );
    }
    text
}

/// A JAAS file with the logins of nodes and administrators. Clients log in by SCRAM.
#[must_use]
pub fn jaas_file() -> String {
    let users = [NODE, ADMIN].map(|login| format!("user_{}=\"{}\"", login.user, login.password)).join(" ");
    format!(
        "KafkaServer {{\n  \
           {MODULES}.plain.PlainLoginModule required\n    username=\"{}\" password=\"{}\" {users};\n  \
           {MODULES}.scram.ScramLoginModule required;\n\
         }};\n",
        NODE.user, NODE.password
    )
}
