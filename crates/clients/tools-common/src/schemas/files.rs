//! A schema file, and those beside it that it needs.
//!
//! | format | it needs | the file | its subject |
//! |---|---|---|---|
//! | Protobuf | an import | that path, below an include directory, or the directory of the file or one above it | the path |
//! | JSON Schema | the document of a `$ref` | that path, from the file that has the `$ref` | the path, from the first file |
//! | Avro | a type | the `.avsc` in an include directory or beside the file that defines it | the full name |
//!
//! What is in no file is looked for in the registry, under that subject.

use std::{
    fs::{self, File},
    io::Read as _,
    path::{Component, Path, PathBuf},
    str::FromStr,
};

use protocol::sorted::{SortedMap, SortedSet};
use schema::{Format, json::Node};

use super::SchemaError;

/// As many as the registry takes.
const FILES_MAX: usize = 1000;

/// `NAME=SUBJECT`, or `NAME=SUBJECT:VERSION`.
#[derive(Clone, Debug)]
pub struct Reference {
    pub(super) name: String,
    pub(super) subject: String,
    pub(super) version: Option<i32>,
}

impl FromStr for Reference {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, rest) = text.split_once('=').ok_or("expected NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
        let numbered =
            rest.rsplit_once(':').and_then(|(subject, version)| Some((subject, Some(version.parse().ok()?))));
        let (subject, version) = numbered.unwrap_or((rest.strip_suffix(":latest").unwrap_or(rest), None));
        Ok(Self { name: name.to_owned(), subject: subject.to_owned(), version })
    }
}

#[derive(Debug)]
pub(super) struct Source {
    pub(super) path: PathBuf,
    /// Empty for the first file.
    pub(super) subject: String,
    pub(super) text: String,
    /// One without a version is a source before this one, or else the latest in the registry.
    pub(super) references: Vec<Reference>,
}

#[derive(Debug)]
pub struct Files {
    pub(super) format: Format,
    /// Each behind those that it needs, so the first file comes last.
    pub(super) sources: Vec<Source>,
}

/// Reads UTF-8, or the UTF-16 that Windows writes.
///
/// # Errors
/// It cannot be read, is larger than `bytes_max`, or is no text.
pub fn read_text(path: &Path, bytes_max: usize) -> Result<String, SchemaError> {
    let (mut bytes, refused) = (Vec::new(), |why: String| SchemaError::Input(format!("{}: {why}", path.display())));
    let opened = File::open(if path == Path::new("-") { Path::new("/dev/stdin") } else { path });
    opened
        .and_then(|file| file.take(bytes_max as u64 + 1).read_to_end(&mut bytes))
        .map_err(|it| refused(it.to_string()))?;
    if bytes.len() > bytes_max {
        return Err(refused(format!("the file exceeds {} MiB", bytes_max >> 20)));
    }
    protocol::text::decode(&bytes).ok_or_else(|| refused("it is neither UTF-8 nor UTF-16; save it as UTF-8".to_owned()))
}

/// Without `.`, and without `..` behind a name.
fn tidy(path: &Path) -> PathBuf {
    let mut tidy = PathBuf::new();
    for part in path.components().filter(|part| *part != Component::CurDir) {
        if part != Component::ParentDir || tidy.file_name().is_none() || !tidy.pop() {
            tidy.push(part);
        }
    }
    tidy
}

/// The files in some directories by the Avro type that each defines at its top.
fn avro_types(dirs: &[PathBuf]) -> SortedMap<String, PathBuf> {
    let files = dirs.iter().rev().flat_map(fs::read_dir).flatten().flatten().map(|file| file.path());
    let files = files.filter(|path| path.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("avsc")));
    let defined = |path: PathBuf| {
        let top = Node::parse_with_comments(&read_text(&path, registry::REQUEST_BYTES_MAX).ok()?).ok()?;
        let name = top.get("name")?.text()?;
        let namespace = top.get("namespace").and_then(Node::text).filter(|it| !it.is_empty() && !name.contains('.'));
        Some((namespace.map_or_else(|| name.to_owned(), |namespace| format!("{namespace}.{name}")), path))
    };
    files.collect::<SortedSet<_>>().into_iter().filter_map(defined).collect()
}

impl Files {
    /// # Arguments
    /// - `format`: if the ending of the file does not give it.
    /// - `given`: references that the user has named. No file is read for them.
    ///
    /// # Errors
    /// A file cannot be read, has the wrong syntax, or needs itself.
    pub fn read(
        path: &Path,
        format: Option<Format>,
        includes: &[PathBuf],
        given: &[Reference],
    ) -> Result<Self, SchemaError> {
        let ending = path.extension().unwrap_or_default().to_ascii_lowercase();
        let known = [("avsc", Format::Avro), ("json", Format::Json), ("proto", Format::Protobuf)];
        let format = format.or_else(|| Some(known.into_iter().find(|(known, _)| ending == *known)?.1));
        let unknown = || format!("{} does not end with .avsc, .json or .proto; add --format", path.display());
        let format = format.ok_or_else(|| SchemaError::Input(unknown()))?;
        let home = std::path::absolute(path).ok().and_then(|path| Some(tidy(path.parent()?))).unwrap_or_default();
        let above = home.ancestors().take(if format == Format::Protobuf { usize::MAX } else { 1 });
        let dirs = includes.iter().cloned().chain(above.map(Path::to_owned)).collect::<Vec<_>>();
        let own =
            dirs.iter().map(PathBuf::as_path).chain([Path::new(".")]).flat_map(fs::canonicalize).collect::<Vec<_>>();
        let is_near =
            |found: &Path| fs::canonicalize(found).is_ok_and(|real| own.iter().any(|dir| real.starts_with(dir)));
        let mut types = None;
        let mut find = |subject: &str| match format {
            Format::Avro => types.get_or_insert_with(|| avro_types(&dirs)).get(subject).cloned(),
            _ => dirs.iter().map(|dir| dir.join(subject)).find(|path| path.is_file()),
        };
        let source = |path: PathBuf, subject: String| {
            let text = read_text(&path, registry::REQUEST_BYTES_MAX)?;
            let names =
                format.imports(&text).map_err(|why| SchemaError::Input(format!("{}: {why}", path.display())))?;
            let reference = |name: String| {
                let subject = match Path::new(&subject).parent().unwrap_or(Path::new("")) {
                    dir if format == Format::Json && !name.contains(':') => {
                        tidy(&dir.join(&name)).display().to_string()
                    }
                    _ => name.clone(),
                };
                given.iter().find(|one| one.name == name).cloned().unwrap_or(Reference { name, subject, version: None })
            };
            let references = names.into_iter().map(reference).collect();
            Ok::<_, SchemaError>(Source { path, subject, text, references })
        };
        // Each with how many of its references are done.
        let mut stack = vec![(source(path.to_owned(), String::new())?, 0)];
        let (mut sources, mut seen) = (Vec::new(), SortedSet::new());
        while let Some((last, done)) = stack.pop() {
            let Some(Reference { name, subject, .. }) = last.references.get(done).cloned() else {
                sources.push(last);
                continue;
            };
            stack.push((last, done + 1));
            if let Some((waiting, _)) = stack.iter().find(|(one, _)| one.subject == subject) {
                let why = match stack.last().is_some_and(|(last, _)| last.subject == subject) {
                    true => "refers to itself by name; omit the name, as in \"$ref\": \"#/definitions/A\"",
                    false => "has a circular dependency, which references cannot express; merge the files into one",
                };
                return Err(SchemaError::Input(format!("{} {why}", waiting.path.display())));
            }
            if given.iter().all(|one| one.name != name) && seen.insert(subject.clone()) {
                let found = find(&subject);
                // Every user of the registry could read it.
                if let Some(far) = found.as_ref().filter(|found| !is_near(found)) {
                    let why = "resolves to a path outside the current directory; if it is safe to publish, specify \
                         its directory with --include";
                    return Err(SchemaError::Input(format!("{} {why}", far.display())));
                }
                stack.extend(found.map(|path| source(path, subject)).transpose()?.map(|found| (found, 0)));
            }
            if seen.len() > FILES_MAX {
                return Err(SchemaError::Input(format!("{} depends on more than {FILES_MAX} files", path.display())));
            }
        }
        let is_used = |one: &&Reference| sources.iter().flat_map(|it| &it.references).any(|it| it.name == one.name);
        match given.iter().find(|one| !is_used(one)) {
            Some(unused) => Err(SchemaError::Input(format!("no file uses the reference {}", unused.name))),
            None => Ok(Self { format, sources }),
        }
    }
}
