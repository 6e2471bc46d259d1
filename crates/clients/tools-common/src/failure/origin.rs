//! Where the servers and the login of a command come from, so that a hint names what the user has to change.

/// By default, they come from `--bootstrap-server` and `--command-config`, or these would set them.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// A variable, or a config in a file.
    pub servers: Option<String>,
    /// A file, and what has named it.
    pub login: Option<String>,
}

impl Origin {
    pub(super) fn servers(&self) -> &str {
        self.servers.as_deref().unwrap_or("--bootstrap-server")
    }

    pub(super) fn file(&self) -> &str {
        self.login.as_deref().unwrap_or("the --command-config file")
    }

    /// How to choose another address or listener.
    pub(super) fn for_another(&self, what: &str) -> String {
        match &self.servers {
            Some(servers) => format!("To use a different {what}, change {servers}."),
            None => format!("Use --bootstrap-server to specify a different {what}."),
        }
    }
}
