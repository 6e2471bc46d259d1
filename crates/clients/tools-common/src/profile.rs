//! Profiles: clusters and their logins under a name, in the user's directory for configuration.
//!
//! A profile is a file for `--command-config` that has `bootstrap.servers`, so Kafka's tools can read it, too. The file
//! `current` beside them names the one that commands use unless something else names a cluster.

use std::{
    fmt::Write as _,
    fs::{self, DirBuilder, OpenOptions},
    io::{self, ErrorKind, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{self, Path, PathBuf},
};

use client::ClusterOptions;
use metadata::config::{
    properties::{Properties, Property},
    providers::{self, PROVIDERS, Reference},
};
use serde_json::{Value, json};

use crate::{List, ToJson, command_config, small_file};

/// The name that stands for no profile.
pub const NONE: &str = "none";

const SERVERS: &str = "bootstrap.servers";
const EXTENSION: &str = ".properties";

/// Why a profile cannot be read or changed.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    /// The name would not be the name of a file, or is [`NONE`].
    #[error(
        "a profile name must be 1 to 100 characters from a-z A-Z 0-9 . _ -, must begin with a letter or digit, and \
         cannot be '{NONE}'"
    )]
    Name,
    #[error("cannot locate the profile directory: set HOME or XDG_CONFIG_HOME")]
    NoDirectory,
    #[error("profile '{0}' does not exist; `milena profile list` shows all profiles")]
    Absent(String),
    #[error("profile '{0}' already exists; use --replace to overwrite it")]
    Exists(String),
    #[error("a profile requires --bootstrap-server, or a file that sets bootstrap.servers")]
    NoServers,
    /// What is wrong with a file; it has no secret.
    #[error("{0}")]
    Content(String),
    #[error("{}: {error}", .0.display(), error = .1)]
    Io(PathBuf, io::Error),
}

/// A profile, without its secrets.
#[derive(Clone, Debug)]
pub struct Profile {
    pub name: String,
    pub file: PathBuf,
    pub is_current: bool,
    /// How it connects, or why it cannot.
    pub access: Result<Access, String>,
}

#[derive(Clone, Debug)]
pub struct Access {
    pub servers: Vec<String>,
    pub uses_tls: bool,
    /// The user and the mechanism of SASL.
    pub login: Option<(String, &'static str)>,
}

impl ToJson for Profile {
    fn to_json(&self) -> Value {
        let access = self.access.as_ref().ok();
        let login = access.and_then(|access| access.login.as_ref());
        json!({
            "name": self.name,
            "current": self.is_current,
            "file": self.file.to_string_lossy(),
            "bootstrap_servers": access.map(|access| &access.servers),
            "tls": access.map(|access| access.uses_tls),
            "user": login.map(|(user, _)| user),
            "mechanism": login.map(|(_, mechanism)| mechanism),
            "error": self.access.as_ref().err(),
        })
    }
}

/// The profiles of a user.
#[derive(Clone, Debug)]
pub struct Profiles {
    directory: Option<PathBuf>,
}

impl Profiles {
    /// Those in `$XDG_CONFIG_HOME/milena/profiles`, or else in `~/.config/milena/profiles`.
    #[must_use]
    pub fn of_user() -> Self {
        // The specification of XDG says to ignore a relative path.
        let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let base = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
        Self { directory: base.map(|base| base.join("milena/profiles")) }
    }

    /// Those in another directory.
    #[must_use]
    pub fn in_directory(directory: PathBuf) -> Self {
        Self { directory: Some(directory) }
    }

    fn directory(&self) -> Result<&Path, ProfileError> {
        self.directory.as_deref().ok_or(ProfileError::NoDirectory)
    }

    fn path(&self, name: &str) -> Result<PathBuf, ProfileError> {
        if is_name(name) { Ok(self.directory()?.join(format!("{name}{EXTENSION}"))) } else { Err(ProfileError::Name) }
    }

    /// The file of a profile.
    ///
    /// # Errors
    /// It does not exist.
    pub fn file(&self, name: &str) -> Result<PathBuf, ProfileError> {
        let path = self.path(name)?;
        match path.try_exists() {
            Ok(true) => Ok(path),
            Ok(false) => Err(ProfileError::Absent(name.to_owned())),
            Err(error) => Err(ProfileError::Io(path, error)),
        }
    }

    /// The name of the current profile.
    ///
    /// # Errors
    /// There is a file that says it, but it cannot be read. To go on would lead to another cluster.
    pub fn current(&self) -> Result<Option<String>, ProfileError> {
        // A service may have a home that it cannot enter, and then has no profiles.
        let Some(path) = self.directory.as_ref().map(|path| path.join("current")).filter(|path| path.exists()) else {
            return Ok(None);
        };
        let bytes = small_file::read(&path).map_err(ProfileError::Content)?;
        match protocol::text::decode_lossy(&bytes).trim() {
            "" | NONE => Ok(None),
            name if is_name(name) => Ok(Some(name.to_owned())),
            _ => Err(ProfileError::Content(format!(
                "{} does not contain a valid profile name; run `milena profile use NAME` to rewrite it",
                path.display()
            ))),
        }
    }

    /// Makes a profile the current one, or none with [`NONE`].
    ///
    /// # Errors
    /// It does not exist, or the choice cannot be written.
    pub fn choose(&self, name: &str) -> Result<(), ProfileError> {
        if name != NONE {
            self.file(name)?;
        }
        self.write(&self.directory()?.join("current"), &format!("{name}\n"))
    }

    /// Saves servers and a copy of a file for `--command-config`. References to secrets stay references.
    ///
    /// # Errors
    /// It exists and is not to be replaced, or commands could not use it.
    pub fn create(
        &self,
        name: &str,
        servers: Option<&[String]>,
        file: Option<&Path>,
        replaces: bool,
        warn: &mut dyn FnMut(String),
    ) -> Result<(), ProfileError> {
        let path = self.path(name)?;
        if !replaces && path.exists() {
            return Err(ProfileError::Exists(name.to_owned()));
        }
        let mut options = without_servers();
        options.bootstrap = servers.unwrap_or_default().to_vec();
        let mut properties = Properties::default();
        if let Some(file) = file {
            // A pipe can be read only once, so the copy is made first, and the copy is checked.
            let bytes = small_file::read(file).map_err(ProfileError::Content)?;
            let unreadable = |error| ProfileError::Content(format!("{}: {error}", file.display()));
            properties = Properties::read(&bytes).map_err(unreadable)?;
            let copy = path.with_extension(format!("{}.copy", std::process::id()));
            self.write_new(&copy, &bytes)?;
            let original = |text: String| text.replace(&*copy.to_string_lossy(), &file.to_string_lossy());
            let checked =
                command_config::apply(&copy, &mut options, servers.is_none(), &mut |text| warn(original(text)));
            fs::remove_file(&copy).map_err(|error| ProfileError::Io(copy.clone(), error))?;
            checked.map_err(|problem| ProfileError::Content(original(problem)))?;
        }
        if options.bootstrap.is_empty() {
            return Err(ProfileError::NoServers);
        }
        let mut text = String::new();
        for Property { key, value, .. } in properties.iter().filter(|property| property.key != SERVERS) {
            let value = with_anchored_references(&anchored(key, value), &properties)?;
            _ = writeln!(text, "{}={}", escaped(key, " =:#!"), escaped(&value, ""));
        }
        _ = writeln!(text, "{SERVERS}={}", escaped(&options.bootstrap.join(","), ""));
        self.write(&path, &text)
    }

    /// Deletes a profile. Returns whether it was the current one.
    ///
    /// # Errors
    /// It does not exist, or cannot be deleted.
    pub fn delete(&self, name: &str) -> Result<bool, ProfileError> {
        let (path, is_current) = (self.file(name)?, self.is_current(name));
        fs::remove_file(&path).map_err(|error| ProfileError::Io(path, error))?;
        if is_current {
            self.choose(NONE)?;
        }
        Ok(is_current)
    }

    fn is_current(&self, name: &str) -> bool {
        self.current().is_ok_and(|current| current.as_deref() == Some(name))
    }

    /// # Errors
    /// It does not exist.
    pub fn describe(&self, name: &str) -> Result<Profile, ProfileError> {
        let (file, mut options) = (self.file(name)?, without_servers());
        let access = apply(&file, &mut options, &mut drop).map(|()| Access {
            uses_tls: options.connect.tls.is_some(),
            login: options.connect.login.map(|login| (login.user.clone(), login.mechanism.name())),
            servers: options.bootstrap,
        });
        Ok(Profile { name: name.to_owned(), file, is_current: self.is_current(name), access })
    }

    /// All profiles, by name.
    ///
    /// # Errors
    /// Their directory cannot be read.
    pub fn list(&self) -> Result<List<Profile>, ProfileError> {
        let directory = self.directory()?;
        let entries = match fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            entries => entries.map_err(|error| ProfileError::Io(directory.to_owned(), error))?,
        };
        let name = |entry: &fs::DirEntry| Some(entry.file_name().to_str()?.strip_suffix(EXTENSION)?.to_owned());
        let mut names: Vec<String> = entries.iter().filter_map(name).filter(|name| is_name(name)).collect();
        names.sort();
        Ok(List::new("profiles", names.iter().map(|name| self.describe(name)).collect::<Result<_, _>>()?))
    }

    /// Replaces a file at once, so that a command never reads half of it.
    fn write(&self, path: &Path, text: &str) -> Result<(), ProfileError> {
        let new = path.with_extension(format!("{}.new", std::process::id()));
        self.write_new(&new, text.as_bytes())?;
        fs::rename(&new, path).map_err(|error| ProfileError::Io(path.to_owned(), error))
    }

    /// Writes a file that only this user may read.
    fn write_new(&self, path: &Path, bytes: &[u8]) -> Result<(), ProfileError> {
        let directory = self.directory()?;
        let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
        created.map_err(|error| ProfileError::Io(directory.to_owned(), error))?;
        let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path);
        file.and_then(|mut file| file.write_all(bytes)).map_err(|error| {
            _ = fs::remove_file(path);
            ProfileError::Io(path.to_owned(), error)
        })
    }
}

/// Applies the file of a profile to options that have no servers.
pub(crate) fn apply(file: &Path, options: &mut ClusterOptions, warn: &mut dyn FnMut(String)) -> Result<(), String> {
    command_config::apply(file, options, true, warn)?;
    if options.bootstrap.is_empty() { Err(format!("{} has no {SERVERS}", file.display())) } else { Ok(()) }
}

pub(crate) fn without_servers() -> ClusterOptions {
    ClusterOptions { bootstrap: Vec::new(), ..ClusterOptions::bootstrap("localhost").expect("it is an address") }
}

fn is_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.len() <= 100
        && name.chars().all(is_allowed)
        && name != NONE
}

/// The value with an absolute path, if it names a file: a profile is used from any directory.
fn anchored(key: &str, value: &str) -> String {
    if key.starts_with(PROVIDERS) && key.ends_with(".param.allowed.paths") {
        let paths = value.split(',').map(str::trim).filter(|path| !path.is_empty());
        return paths.map(absolute).collect::<Vec<_>>().join(",");
    }
    let is_path = key.ends_with(".location") && Path::new(value.trim()).exists();
    if is_path { absolute(value.trim()) } else { value.to_owned() }
}

/// The same for the paths in references, such as `${file:secrets.properties:password}`.
fn with_anchored_references(value: &str, properties: &Properties) -> Result<String, ProfileError> {
    providers::replace(value, |reference| {
        let Reference { provider, path, .. } = reference;
        // Without such a provider, the text may be a password.
        let is_known = properties.get(PROVIDERS).is_some_and(|all| all.split(',').any(|one| one.trim() == provider));
        let class = properties.get(&format!("{PROVIDERS}.{provider}.class")).unwrap_or_default().trim();
        if !is_known || class.ends_with("EnvVarConfigProvider") || Path::new(path).is_absolute() {
            return Ok(None);
        }
        let path = absolute(if path.is_empty() { "." } else { path });
        if path.contains([':', '}']) {
            let problem =
                format!("a reference cannot point to {path}, because the path contains : or }}; move it elsewhere");
            return Err(ProfileError::Content(problem));
        }
        Ok(Some(Reference { path: &path, ..reference }.to_string()))
    })
}

fn absolute(path: &str) -> String {
    path::absolute(path).map_or_else(|_| path.to_owned(), |path| path.to_string_lossy().into_owned())
}

/// A key or a value of a properties file, in ASCII. The characters in `special` get a backslash.
fn escaped(text: &str, special: &str) -> String {
    let mut escaped = String::new();
    for (i, unit) in text.encode_utf16().enumerate() {
        _ = match u8::try_from(unit).map(char::from) {
            Ok(c) if c == '\\' || special.contains(c) || c == ' ' && i == 0 => write!(escaped, "\\{c}"),
            Ok(c @ ' '..='~') => escaped.write_char(c),
            Ok('\n') => escaped.write_str("\\n"),
            _ => write!(escaped, "\\u{unit:04x}"),
        };
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_a_value_is_the_same_value() {
        let (key, value) = ("#a b=c", " C:\\dir\r\n\tgeheim=ü😀 \\");
        let copy = Properties::parse(&format!("{}={}\n", escaped(key, " =:#!"), escaped(value, ""))).unwrap();
        assert_eq!(copy.get(key), Some(value));
    }
}
