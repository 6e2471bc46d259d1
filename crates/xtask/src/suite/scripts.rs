//! Lints and type-checks every script in the repository, so that a new one needs no setup.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs::{self, File},
    io::Read,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, ensure};
use conformance::{
    checks::Context,
    dependencies::{PYTHON_CLIENTS, REGISTRY_GO, REGISTRY_NODE, REGISTRY_PYTHON, SHELLCHECK, go_command},
};
use testkit::cache;

use crate::{files_in, package::output_of, root, run};

const SUITES: &str = "crates/testing/conformance/suites";

/// Scripts that predate the checks. Each line has a path, and `lint` if only the type check is waived.
const EXEMPTIONS: &str = include_str!("scripts/exemptions.tsv");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Language {
    Go,
    JavaScript,
    Python,
    Shell,
}

impl Language {
    fn of(file: &Path) -> Result<Option<Self>> {
        Ok(match file.extension().and_then(OsStr::to_str) {
            Some("go") => Some(Self::Go),
            Some("cjs" | "cts" | "js" | "mjs" | "mts" | "ts") => Some(Self::JavaScript),
            Some("py") => Some(Self::Python),
            Some("bash" | "sh") => Some(Self::Shell),
            Some(_) => None,
            None => {
                let mut start = Vec::new();
                File::open(file)?.take(64).read_to_end(&mut start)?;
                let first_line = start.split(|byte| *byte == b'\n').next().unwrap_or_default();
                (first_line.starts_with(b"#!") && first_line.ends_with(b"sh")).then_some(Self::Shell)
            }
        })
    }
}

#[derive(Debug)]
struct Script {
    path: PathBuf,
    language: Language,
    is_typed: bool,
}

/// The scripts that are checked.
struct Scripts(Vec<Script>);

impl Scripts {
    fn find() -> Result<Self> {
        let exemptions = EXEMPTIONS.lines().map(|line| line.split_once('\t').unwrap_or((line, "")));
        let mut exemptions: BTreeMap<_, _> = exemptions.map(|(path, check)| (root().join(path), check)).collect();
        let mut scripts = Vec::new();
        for path in files_in(&root())? {
            if let (Some(language), exemption @ (None | Some("lint"))) =
                (Language::of(&path)?, exemptions.remove(&path))
            {
                scripts.push(Script { path, language, is_typed: exemption.is_none() });
            }
        }
        ensure!(exemptions.is_empty(), "exemptions.tsv lists missing files: {:?}", exemptions.keys());
        Ok(Self(scripts))
    }

    fn linted(&self, language: Language) -> Vec<&Path> {
        self.0.iter().filter(|script| script.language == language).map(|script| script.path.as_path()).collect()
    }

    fn typed(&self, language: Language) -> Vec<&Path> {
        let typed = self.0.iter().filter(|script| script.language == language && script.is_typed);
        typed.map(|script| script.path.as_path()).collect()
    }
}

/// Each directory is a program of its own, and module names repeat between them.
fn by_directory(files: Vec<&Path>) -> impl Iterator<Item = (&Path, Vec<&Path>)> {
    let mut directories = BTreeMap::<_, Vec<_>>::new();
    for file in files {
        directories.entry(file.parent().expect("a file is in a directory")).or_default().push(file);
    }
    directories.into_iter()
}

pub(super) fn check(cx: &mut Context) -> Result<()> {
    let scripts = Scripts::find()?;
    let results = [
        ("ruff", ruff(scripts.linted(Language::Python))),
        ("mypy", mypy(scripts.typed(Language::Python))),
        ("biome", biome(&scripts.linted(Language::JavaScript))),
        ("tsc", tsc(&scripts.typed(Language::JavaScript), &cx.home)),
        ("go", go(scripts.linted(Language::Go))),
        ("shellcheck", shellcheck(&scripts.linted(Language::Shell))),
    ];
    results.into_iter().for_each(|(tool, result)| cx.record(tool, result.map(|()| String::new())));
    Ok(())
}

fn ruff(files: Vec<&Path>) -> Result<()> {
    let ruff = PYTHON_CLIENTS.install()?.with_file_name("ruff");
    by_directory(files).try_for_each(|(directory, files)| {
        run(Command::new(&ruff).args(["check", "--no-cache", "--line-length=120"]).args(files).current_dir(directory))
    })
}

fn mypy(files: Vec<&Path>) -> Result<()> {
    let program = PYTHON_CLIENTS.install()?.with_file_name("mypy");
    // This environment has the most libraries with type annotations.
    let python = REGISTRY_PYTHON.install()?;
    by_directory(files).try_for_each(|(directory, files)| {
        let mut mypy = Command::new(&program);
        mypy.args(["--strict", "--implicit-reexport", "--follow-imports=silent", "--ignore-missing-imports"]);
        // Without a cache, it reads all of confluent-kafka in each run.
        mypy.arg("--cache-dir").arg(cache::root()?.join("python-clients/mypy")).arg("--python-executable").arg(&python);
        run(mypy.args(files).env("MYPYPATH", root().join(SUITES).join("python")).current_dir(directory))
    })
}

fn biome(files: &[&Path]) -> Result<()> {
    let mut biome = Command::new(REGISTRY_NODE.install()?.join(".bin/biome"));
    // CommonJS modules do need 'use strict'.
    biome.args(["lint", "--error-on-warnings", "--skip=suspicious/noRedundantUseStrict", "--skip=performance"]);
    run(biome.args(files).current_dir(root()))
}

/// JavaScript has its types in JSDoc comments.
fn tsc(files: &[&Path], home: &Path) -> Result<()> {
    let modules = REGISTRY_NODE.install()?;
    // The compiler only looks for packages in the directories above a source file.
    symlink(&modules, home.join("node_modules"))?;
    let mut tsc = Command::new(modules.join(".bin/tsc"));
    tsc.args(
        "--noEmit --strict --allowJs --checkJs --skipLibCheck --types node --module node16 --target es2022".split(' '),
    );
    for file in files {
        let copy = home.join(file.strip_prefix(root())?);
        fs::create_dir_all(copy.parent().expect("a file is in a directory"))?;
        fs::copy(file, &copy)?;
        tsc.arg(copy);
    }
    run(tsc.current_dir(home))
}

fn go(files: Vec<&Path>) -> Result<()> {
    REGISTRY_GO.install()?;
    by_directory(files).try_for_each(|(directory, files)| {
        let unformatted = output_of(Command::new("gofmt").arg("-l").args(files))?;
        ensure!(unformatted.is_empty(), "run gofmt on {unformatted}");
        run(go_command("vet")?.arg(".").current_dir(directory))
    })
}

fn shellcheck(files: &[&Path]) -> Result<()> {
    run(Command::new(SHELLCHECK.install()?).arg("--severity=warning").args(files))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_found_by_extension_or_first_line_unless_exempt() {
        let scripts = Scripts::find().unwrap();
        let has = |files: Vec<&Path>, name: &str| files.iter().any(|file| file.ends_with(name));
        assert!(has(scripts.linted(Language::Shell), "packaging/image/launch"));
        assert!(has(scripts.typed(Language::Python), "testkit/servers.py"));
        assert!(has(scripts.linted(Language::JavaScript), "forms.cjs"));
        assert!(!has(scripts.typed(Language::JavaScript), "forms.cjs"));
        assert!(!has(scripts.linted(Language::JavaScript), "kafkajs.cjs"));
    }
}
