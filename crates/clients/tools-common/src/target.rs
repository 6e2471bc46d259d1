//! Which cluster a command means, and who it is there.
//!
//! Three places can say it: the options, the environment, and the current profile. The first that names a cluster
//! decides. A login comes from that place or an earlier one, so it never goes to a cluster that it was not meant for.
//! A file without servers only replaces the login, and never changes the cluster.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use client::{ClusterOptions, escape};

use crate::{
    command_config,
    error::Usage,
    failure::Origin,
    profile::{self, NONE, ProfileError, Profiles},
};

pub const BOOTSTRAP_SERVER: &str = "MILENA_BOOTSTRAP_SERVER";
pub const COMMAND_CONFIG: &str = "MILENA_COMMAND_CONFIG";
pub const PROFILE: &str = "MILENA_PROFILE";

const DEFAULT_SERVER: &str = "localhost:9092";

/// What the options or the environment say.
#[derive(Clone, Debug, Default)]
pub struct Naming {
    pub servers: Option<String>,
    pub file: Option<PathBuf>,
    pub profile: Option<String>,
}

impl Naming {
    /// What the environment says. An empty variable says nothing.
    #[must_use]
    pub fn of_environment() -> Self {
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        let text = |name| variable(name).map(|value| value.to_string_lossy().trim().to_owned());
        Self {
            servers: text(BOOTSTRAP_SERVER),
            file: variable(COMMAND_CONFIG).map(PathBuf::from),
            profile: text(PROFILE),
        }
    }

    /// The name of its profile, unless that is [`NONE`].
    fn real_profile(&self) -> Option<&str> {
        self.profile.as_deref().filter(|name| *name != NONE)
    }
}

/// Why no cluster is known.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    #[error("{0}")]
    Usage(#[source] Usage),
    #[error(transparent)]
    Profile(#[from] ProfileError),
    /// What is wrong with a file; it has no secret.
    #[error("{0}")]
    File(String),
}

/// The cluster of a command.
#[derive(Debug)]
pub struct Target {
    pub options: ClusterOptions,
    /// The options that lead to the same cluster as the same user, whatever is current then.
    named: Naming,
    /// The variable that has named the cluster.
    variable: Option<&'static str>,
    /// Where the user can change the servers and the login.
    pub origin: Origin,
}

/// What a place calls its servers, its file and its profile.
type Names = [&'static str; 3];

const OPTIONS: Names = ["--bootstrap-server", "--command-config", "--profile"];
const VARIABLES: Names = [BOOTSTRAP_SERVER, COMMAND_CONFIG, PROFILE];

impl Target {
    /// Finds the cluster. `options` has the settings that a file may change.
    ///
    /// # Errors
    /// A file or a profile cannot be used, or one place names two clusters.
    pub fn find(
        flags: &Naming,
        variables: &Naming,
        profiles: &Profiles,
        options: ClusterOptions,
        warn: &mut dyn FnMut(String),
    ) -> Result<Self, TargetError> {
        let options = ClusterOptions { bootstrap: Vec::new(), ..options };
        let mut target = Self { options, named: Naming::default(), variable: None, origin: Origin::default() };
        if target.follow(flags, OPTIONS, profiles, warn)? {
            if flags.file.is_none() && flags.profile.is_none() {
                target.add_login_of(variables, warn)?;
            }
        } else if flags.profile.is_some() {
            // `--profile none` leaves only the default.
        } else if target.follow(variables, VARIABLES, profiles, warn)? {
            target.variable = Some(if variables.servers.is_some() { BOOTSTRAP_SERVER } else { COMMAND_CONFIG });
        } else if variables.profile.is_none() {
            let current = Naming { profile: profiles.current()?, ..Naming::default() };
            target.follow(&current, [""; 3], profiles, warn)?;
        }
        if target.options.bootstrap.is_empty() {
            target.options.bootstrap = vec![DEFAULT_SERVER.to_owned()];
        }
        if flags.profile.as_deref() == Some(NONE) {
            target.named.profile = Some(NONE.to_owned());
        }
        Ok(target)
    }

    /// Takes what one place says. Returns whether it names a cluster.
    fn follow(
        &mut self,
        place: &Naming,
        names @ [servers_name, file_name, profile_name]: Names,
        profiles: &Profiles,
        warn: &mut dyn FnMut(String),
    ) -> Result<bool, TargetError> {
        let usage = |problem| TargetError::Usage(Usage(problem));
        let servers = place.servers.as_deref().map(ClusterOptions::bootstrap).transpose();
        let servers = servers.map_err(|error| usage(format!("{servers_name}: {error}")))?.map(|found| found.bootstrap);
        if let Some(file) = &place.file {
            self.follow_file(file, names, servers.is_none(), warn)?;
        }
        if let Some(name) = place.real_profile() {
            // A file that the user has named replaces the login of the profile.
            let mut own = if self.named.file.is_some() { profile::without_servers() } else { self.options.clone() };
            let file = profiles.file(name)?;
            profile::apply(&file, &mut own, warn).map_err(TargetError::File)?;
            let is_other = |server: &&String| !own.bootstrap.contains(server);
            // A file may list more brokers of the same cluster than the profile does.
            let of_file = &self.options.bootstrap;
            let clash = match &servers {
                Some(servers) => servers.iter().find(is_other).map(|other| (servers_name.to_owned(), other)),
                None if of_file.iter().any(|server| own.bootstrap.contains(server)) => None,
                None => of_file.first().map(|other| (format!("the {file_name} file"), other)),
            };
            if let Some((what, other)) = clash {
                return Err(usage(format!(
                    "{what} specifies {other}, but {profile_name} selects '{name}', which is for {}; omit one of them",
                    own.bootstrap.join(",")
                )));
            }
            let place = format!("{} (profile '{name}')", file.display());
            self.origin.servers = Some(format!("bootstrap.servers in {place}"));
            match self.named.file {
                Some(_) => self.options.bootstrap = own.bootstrap,
                None => (self.options, self.origin.login) = (own, Some(place)),
            }
            self.named.servers = None;
            self.named.profile = Some(name.to_owned());
        }
        if let Some(servers) = servers {
            self.named.servers = Some(servers.join(","));
            self.options.bootstrap = servers;
            self.origin.servers = (names != OPTIONS).then(|| servers_name.to_owned());
        }
        Ok(!self.options.bootstrap.is_empty())
    }

    /// Takes the login of a file unless an earlier place has one, and its servers if they count.
    fn follow_file(
        &mut self,
        file: &Path,
        names: Names,
        names_servers: bool,
        warn: &mut dyn FnMut(String),
    ) -> Result<(), TargetError> {
        let place = format!("{} ({})", file.display(), names[1]);
        if self.named.file.is_none() {
            command_config::apply(file, &mut self.options, names_servers, warn).map_err(TargetError::File)?;
            self.named.file = Some(file.to_owned());
            self.origin.login = (names != OPTIONS).then(|| place.clone());
        } else if names_servers {
            let servers = command_config::servers(file);
            self.options.bootstrap =
                servers.map_err(|problem| TargetError::File(format!("{}: {problem}", names[1])))?;
            // A suggested command names the other file, which has no servers.
            self.named.servers = Some(self.options.bootstrap.join(",")).filter(|servers| !servers.is_empty());
        }
        if !self.options.bootstrap.is_empty() {
            self.origin.servers = Some(format!("bootstrap.servers in {place}"));
        }
        Ok(())
    }

    /// Takes the file of the environment for servers that an option has named, unless it is meant for others.
    fn add_login_of(&mut self, variables: &Naming, warn: &mut dyn FnMut(String)) -> Result<(), TargetError> {
        let (Some(file), None) = (&variables.file, variables.real_profile()) else { return Ok(()) };
        let is_meant = |theirs: &[String]| self.options.bootstrap.iter().all(|server| theirs.contains(server));
        if let Some(servers) = &variables.servers
            && !ClusterOptions::bootstrap(servers).is_ok_and(|theirs| is_meant(&theirs.bootstrap))
        {
            return Ok(());
        }
        let (mut options, mut warnings) =
            (ClusterOptions { bootstrap: Vec::new(), ..self.options.clone() }, Vec::new());
        command_config::apply(file, &mut options, variables.servers.is_none(), &mut |warning| warnings.push(warning))
            .map_err(|problem| TargetError::File(format!("{COMMAND_CONFIG}: {problem}")))?;
        if options.bootstrap.is_empty() || is_meant(&options.bootstrap) {
            self.options = ClusterOptions { bootstrap: self.options.bootstrap.clone(), ..options };
            self.named.file = Some(file.clone());
            self.origin.login = Some(format!("{} ({COMMAND_CONFIG})", file.display()));
            warnings.into_iter().for_each(warn);
        }
        Ok(())
    }

    /// Whether the user may not know which cluster is meant, because a profile or a variable says it.
    #[must_use]
    pub fn is_implied(&self) -> bool {
        self.named.real_profile().is_some() || self.variable.is_some()
    }

    /// How a suggested command begins: `milena`, and the options that lead to the same cluster as the same user.
    #[must_use]
    pub fn program(&self) -> String {
        program(&self.named)
    }
}

/// Such as `profile 'prod' (kafka:9092)`.
impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let servers = self.options.bootstrap.join(",");
        match (self.named.real_profile(), self.variable) {
            (Some(name), _) => write!(f, "profile '{name}' ({servers})"),
            (None, Some(variable)) => write!(f, "{servers} (from {variable})"),
            (None, None) => f.write_str(&servers),
        }
    }
}

/// `milena`, with the options that say the same as `named`.
#[must_use]
pub fn program(named: &Naming) -> String {
    let file = named.file.as_deref().map(Path::to_string_lossy);
    let options = [
        ("--profile", named.profile.as_deref()),
        ("-b", named.servers.as_deref()),
        ("--command-config", file.as_deref()),
    ];
    let mut program = "milena".to_owned();
    for (name, value) in options {
        if let Some(value) = value {
            let between = if value.starts_with('-') { '=' } else { ' ' };
            program.push_str(&format!(" {name}{between}{}", escape::for_shell(value)));
        }
    }
    program
}
