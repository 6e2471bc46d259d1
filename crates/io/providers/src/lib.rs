//! Kafka's three config providers, which read what [references](metadata::config::providers) name.
//!
//! ```properties
//! config.providers=file
//! config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
//! config.providers.file.param.allowed.paths=/etc/kafka
//! ssl.keystore.password=${file:/etc/kafka/secrets.properties:keystore}
//! ```
//!
//! Only a file says which providers there are, and what they may read. A user with AlterConfigs can send references,
//! and gets the errors. So no error has a value, or tells anything about a place that is not allowed.
//!
//! Source: Kafka `AbstractConfig.resolveConfigVariables`, `FileConfigProvider`, `DirectoryConfigProvider`,
//! `EnvVarConfigProvider`, `AllowedPaths`.

use std::{
    fmt,
    fs::File,
    io::{self, Read as _},
    path::{Component, Path, PathBuf},
};

use metadata::config::{
    Overrides,
    properties::Properties,
    providers::{EMPTY, FileReferences, PROVIDERS, Reference, is_emptied, is_of_security, replace, unclosed_provider},
    table,
};
use protocol::sorted::SortedMap;
use security::{pattern::Pattern, secret};

mod redaction;

pub use redaction::Redaction;

/// The largest file with values.
const BYTES_MAX: u64 = 1 << 20;

const KAFKA: &str = "org.apache.kafka.common.config.provider.";

/// Strimzi's providers. Their references also fit a directory on which Kubernetes has mounted the same resource.
const OF_KUBERNETES: [&str; 2] =
    ["io.strimzi.kafka.KubernetesConfigMapConfigProvider", "io.strimzi.kafka.KubernetesSecretConfigProvider"];

/// Why a value cannot be resolved. It never contains a value.
#[derive(Debug, thiserror::Error)]
pub enum ResolveError {
    /// A reference names a provider whose class is none of Kafka's.
    #[error(fmt = fmt_unsupported_class)]
    Class { provider: String, class: String },
    /// `allowlist.pattern` is no regular expression.
    #[error("{PROVIDERS}.{provider}.param.allowlist.pattern is invalid: {reason}")]
    Pattern { provider: String, reason: String },
    /// There is no such provider. The text may be a password that only looks like a reference, so it is left out.
    #[error(
        "the value contains a ${{PROVIDER:…}} reference to a provider that is not listed in {PROVIDERS} in the \
         node's config file"
    )]
    NoProvider,
    /// A reference has no value, and has run on into other text, which is left out.
    #[error("a reference could not be resolved and appears to be missing its closing }}")]
    Unclosed,
    /// The references name nothing, and an empty value would let more clients in.
    #[error("{EMPTY}")]
    Empty,
    /// A provider has no value for a reference.
    #[error("{reference}: {problem}")]
    Value { reference: String, problem: Problem },
    /// The config in which that happened.
    #[error("{config}: {error}")]
    In { config: String, error: Box<Self> },
}

/// Why a provider has no value.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// This parameter of the provider forbids it.
    #[error("{0} does not allow it")]
    NotAllowed(&'static str),
    #[error("cannot read the file: {0}")]
    Unreadable(io::ErrorKind),
    #[error("not a regular file")]
    NoFile,
    #[error("the key is not a valid file name")]
    NoFileName,
    #[error("the file is larger than 1 MiB")]
    TooLarge,
    #[error("the file is not a valid properties file")]
    NoProperties,
    #[error("the value is not valid UTF-8")]
    NoText,
    #[error("the file has no line {0}=…")]
    NoLine(String),
    #[error("environment variable {0} is not set")]
    NoVariable(String),
}

fn fmt_unsupported_class(provider: &str, class: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if OF_KUBERNETES.contains(&class) {
        return write!(
            f,
            "Milena does not support plugins, so {provider} cannot query Kubernetes for \
             ${{{provider}:NAMESPACE/NAME:KEY}}. Mount each Secret or ConfigMap as the directory NAMESPACE/NAME in \
             the working directory, and set {PROVIDERS}.{provider}.class={KAFKA}DirectoryConfigProvider; on a \
             node, you can set it with --override"
        );
    }
    write!(
        f,
        "{PROVIDERS}.{provider}.class is '{class}', but Milena does not support plugins; use FileConfigProvider, \
         DirectoryConfigProvider or EnvVarConfigProvider from org.apache.kafka.common.config.provider"
    )
}

impl From<io::Error> for Problem {
    fn from(error: io::Error) -> Self {
        Self::Unreadable(error.kind())
    }
}

/// Resolves the references in the file of a client, and removes the configs of the providers. A reference to a provider
/// that the file does not have stays as it is.
///
/// # Errors
/// A reference names a provider that is not one of Kafka's, or has no value.
pub fn resolve_for_client(properties: &mut Properties) -> Result<(), ResolveError> {
    resolve_file(properties, |_| false).map(drop)
}

/// The same for the file of a node, where the text of a reference must not become a password.
///
/// # Errors
/// Also if a password or a key has a reference to a provider that the file does not have.
pub fn resolve_for_node(properties: &mut Properties) -> Result<FileReferences, ResolveError> {
    resolve_file(properties, |name| {
        table::find_broker(name).is_some_and(|def| def.is_sensitive() && is_of_security(def))
    })
}

fn resolve_file(properties: &mut Properties, is_secret: fn(&str) -> bool) -> Result<FileReferences, ResolveError> {
    let own = properties.iter().filter(|property| property.key.starts_with(PROVIDERS));
    let configs = own.map(|property| (property.key.clone(), property.value.clone())).collect();
    let providers = Providers::new(&configs)?;
    let (mut written, mut failed) = (Overrides::new(), None);
    properties.edit(|property| {
        if property.key.starts_with(PROVIDERS) {
            // The lines that stay get a warning.
            return providers.0.is_empty() || providers.is_class_of_plugin(&property.key);
        }
        // Of several lines with a name, the last one counts.
        written.remove(&property.key);
        let resolved = match is_secret(&property.key) {
            true => providers.resolve(&property.value),
            false => replace(&property.value, |reference| providers.value(reference)),
        };
        let is_empty = |value: &str| table::find_broker(&property.key).is_some_and(|def| is_emptied(def, value));
        let resolved = resolved.and_then(|value| match value != property.value && is_empty(&value) {
            true => Err(ResolveError::Empty),
            false => Ok(value),
        });
        match resolved {
            Ok(value) if value == property.value => {}
            Ok(value) => {
                written.insert(property.key.clone(), std::mem::replace(&mut property.value, value));
                property.in_java = None;
            }
            Err(error) => {
                _ = failed.get_or_insert(ResolveError::In { config: property.key.clone(), error: error.into() })
            }
        }
        true
    });
    failed.map_or(Ok(FileReferences { providers: configs, written }), Err)
}

/// The providers of a file, by their names.
#[derive(Debug, Default)]
pub struct Providers(SortedMap<String, Provider>);

#[derive(Debug)]
enum Provider {
    /// A properties file, and a key in it.
    File(AllowedPaths),
    /// A directory, and a file in it whose text is the value.
    Directory(AllowedPaths),
    /// A variable of the environment whose name matches the pattern, if there is one.
    EnvVar(Option<Pattern>),
    /// A class that Milena cannot run. It does no harm until a reference names it.
    Plugin(String),
}

impl Providers {
    /// The providers that `configs` describe.
    ///
    /// # Errors
    /// The pattern of one of them is not valid.
    pub fn new(configs: &Overrides) -> Result<Self, ResolveError> {
        let names = configs.get(PROVIDERS).into_iter().flat_map(|names| list(names));
        let provider = |name: &str| {
            let option = |option: &str| configs.get(&format!("{PROVIDERS}.{name}.{option}")).map(|text| text.trim());
            let paths = option("param.allowed.paths").filter(|paths| !paths.is_empty());
            let allowed = AllowedPaths(paths.map(|paths| list(paths).map(PathBuf::from).collect()));
            let class = option("class").unwrap_or_default();
            match class.strip_prefix(KAFKA).unwrap_or(class) {
                "FileConfigProvider" => Ok(Provider::File(allowed)),
                "DirectoryConfigProvider" => Ok(Provider::Directory(allowed)),
                "EnvVarConfigProvider" => match option("param.allowlist.pattern").map(Pattern::new).transpose() {
                    Ok(pattern) => Ok(Provider::EnvVar(pattern)),
                    Err(reason) => Err(ResolveError::Pattern { provider: name.to_owned(), reason }),
                },
                _ => Ok(Provider::Plugin(if secret::may_be_in(class) { "[hidden]" } else { class }.to_owned())),
            }
        };
        names.map(|name| Ok((name.to_owned(), provider(name)?))).collect::<Result<_, _>>().map(Self)
    }

    fn is_class_of_plugin(&self, key: &str) -> bool {
        let name = key.strip_prefix(PROVIDERS).and_then(|rest| rest.strip_prefix('.')?.strip_suffix(".class"));
        matches!(name.and_then(|name| self.0.get(name)), Some(Provider::Plugin(_)))
    }

    /// The text with all its references replaced.
    ///
    /// # Errors
    /// One of them has no provider, or no value.
    pub fn resolve(&self, text: &str) -> Result<String, ResolveError> {
        if unclosed_provider(text).is_some_and(|name| self.0.contains_key(name)) {
            return Err(ResolveError::Unclosed);
        }
        replace(text, |reference| self.value(reference)?.ok_or(ResolveError::NoProvider).map(Some))
    }

    /// `None` if there is no such provider.
    fn value(&self, reference: Reference<'_>) -> Result<Option<String>, ResolveError> {
        let Reference { provider, path, key } = reference;
        let value = match self.0.get(provider) {
            None => return Ok(None),
            Some(Provider::Plugin(class)) => {
                return Err(ResolveError::Class { provider: provider.to_owned(), class: class.clone() });
            }
            Some(Provider::EnvVar(pattern)) => variable(pattern.as_ref(), key),
            Some(Provider::File(allowed)) => allowed.line(Path::new(path), key),
            Some(Provider::Directory(allowed)) => allowed.file(Path::new(path), key),
        };
        // It then runs on to the end of the next reference, across other passwords.
        let is_open = [path, key].iter().any(|part| part.contains(['"', '\'', '{', '\n']));
        value.map(Some).map_err(|problem| match is_open {
            true => ResolveError::Unclosed,
            false => ResolveError::Value { reference: reference.to_string(), problem },
        })
    }
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|element| !element.is_empty())
}

fn variable(allowed: Option<&Pattern>, name: &str) -> Result<String, Problem> {
    if allowed.is_some_and(|pattern| pattern.matches(name) != Ok(true)) {
        return Err(Problem::NotAllowed("allowlist.pattern"));
    }
    let value = std::env::var_os(name).ok_or_else(|| Problem::NoVariable(name.to_owned()))?;
    value.into_string().map_err(|_| Problem::NoText)
}

/// Only files below these may be read; `None` for all.
#[derive(Debug)]
struct AllowedPaths(Option<Vec<PathBuf>>);

impl AllowedPaths {
    /// The value of a key in a properties file.
    fn line(&self, path: &Path, key: &str) -> Result<String, Problem> {
        let file = Properties::read(&self.read(path)?).map_err(|_| Problem::NoProperties)?;
        file.get(key).map(str::to_owned).ok_or_else(|| Problem::NoLine(key.to_owned()))
    }

    /// The text of a file in a directory.
    fn file(&self, dir: &Path, name: &str) -> Result<String, Problem> {
        if name.contains('/') || name == ".." {
            return Err(Problem::NoFileName);
        }
        String::from_utf8(self.read(&dir.join(name))?).map_err(|_| Problem::NoText)
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>, Problem> {
        let path = self.admit(path)?;
        // To open a pipe would wait for its writer.
        if !path.metadata()?.is_file() {
            return Err(Problem::NoFile);
        }
        let mut bytes = Vec::new();
        File::open(path)?.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > BYTES_MAX { Err(Problem::TooLarge) } else { Ok(bytes) }
    }

    /// The path to read, if it is allowed.
    fn admit(&self, path: &Path) -> Result<PathBuf, Problem> {
        let Some(allowed) = &self.0 else { return Ok(path.to_owned()) };
        // Otherwise a way out and back in would show which directories there are outside.
        let path = without_parents(&std::path::absolute(path)?);
        // A link could lead elsewhere.
        let has = |real: &Path| allowed.iter().any(|dir| dir.canonicalize().is_ok_and(|dir| real.starts_with(dir)));
        match path.canonicalize() {
            Ok(real) if has(&real) => Ok(real),
            Err(error) if allowed.iter().any(|dir| path.starts_with(dir)) => Err(error.into()),
            _ => Err(Problem::NotAllowed("allowed.paths")),
        }
    }
}

/// An absolute path without `..`, as Java's `Path.normalize` makes it.
fn without_parents(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for component in path.components() {
        match component {
            Component::ParentDir => _ = normal.pop(),
            other => normal.push(other),
        }
    }
    normal
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The value of the last line in a node's file with all three providers.
    fn resolved(dir: &Path, lines: &str) -> Result<String, String> {
        std::fs::write(dir.join("secrets.properties"), "key=a\\u00fc=b\n").unwrap();
        let package = "org.apache.kafka.common.config.provider";
        let text = format!(
            "config.providers=file,dir,env\nconfig.providers.file.class={package}.FileConfigProvider\n\
             config.providers.dir.class={package}.DirectoryConfigProvider\n\
             config.providers.env.class={package}.EnvVarConfigProvider\n{}\n",
            lines.replace("DIR", &dir.display().to_string())
        );
        let mut properties = Properties::parse(&text).unwrap();
        resolve_for_node(&mut properties).map_err(|error| error.to_string())?;
        assert_eq!(properties.iter().count(), 1, "the configs of the providers are gone");
        Ok(properties.iter().last().unwrap().value.clone())
    }

    #[test]
    fn values_come_from_files_directories_and_the_environment() {
        let dir = tempfile::tempdir().unwrap();
        let resolved = |lines| resolved(dir.path(), lines);
        assert_eq!(resolved("a=x ${file:DIR/secrets.properties:key} ${other:a} ${").unwrap(), "x aü=b ${other:a} ${");
        assert_eq!(resolved("a=${dir:DIR:secrets.properties}").unwrap(), "key=a\\u00fc=b\n");
        assert_eq!(resolved("a=${env:CARGO_PKG_NAME}").unwrap(), env!("CARGO_PKG_NAME"));
        for (lines, reason) in [
            ("a=${file:DIR/secrets.properties:none}", "no line none="),
            ("a=${file:DIR/none:key}", "cannot read the file"),
            ("a=${file:DIR:key}", "not a regular file"),
            ("a=${dir:DIR:../x}", "not a valid file name"),
            ("a=${env:MILENA_NOT_SET}", "variable MILENA_NOT_SET is not set"),
            ("config.providers.env.class=com.example.Vault\na=${env:KEY}", "does not support plugins"),
            (
                "listener.name.a.plain.sasl.jaas.config=Module required user_a=\"${other:a}\";",
                "provider that is not listed",
            ),
        ] {
            let error = resolved(lines).unwrap_err();
            assert!(error.contains(reason), "{lines}: {error}");
        }
    }

    #[test]
    fn a_pattern_must_match_the_whole_name_of_a_variable() {
        let dir = tempfile::tempdir().unwrap();
        let with = |pattern: &str| {
            let allowed = format!("config.providers.env.param.allowlist.pattern={pattern}");
            resolved(dir.path(), &format!("{allowed}\na=${{env:CARGO_PKG_NAME}}"))
        };
        for pattern in [".*", "OTHER|CARGO_.*"] {
            assert_eq!(with(pattern).unwrap(), env!("CARGO_PKG_NAME"));
        }
        for pattern in ["", "CARGO", "CARGO|NAME"] {
            assert!(with(pattern).unwrap_err().ends_with("allowlist.pattern does not allow it"), "{pattern}");
        }
        assert!(with("A)|(.*").unwrap_err().contains("pattern is invalid"));
    }

    #[test]
    fn errors_tell_nothing_about_paths_that_are_not_allowed() {
        let dir = tempfile::tempdir().unwrap();
        let inside = dir.path().join("in");
        std::fs::create_dir(&inside).unwrap();
        std::fs::write(inside.join("own"), "key=fine").unwrap();
        std::os::unix::fs::symlink(dir.path().join("secrets.properties"), inside.join("link")).unwrap();
        let at = |path: &str| {
            let allowed = "config.providers.file.param.allowed.paths=DIR/other, DIR/in";
            resolved(dir.path(), &format!("{allowed}\na=${{file:DIR/{path}:key}}"))
        };
        for path in ["in/own", "none/../in/own"] {
            assert_eq!(at(path).unwrap(), "fine");
        }
        assert!(at("in/none").unwrap_err().contains("cannot read the file"));
        for path in ["secrets.properties", "none", "inner", "in/../secrets.properties", "in/../none", "in/link"] {
            assert!(at(path).unwrap_err().ends_with("allowed.paths does not allow it"), "{path}");
        }
    }
}
