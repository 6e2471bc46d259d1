//! `cargo xtask package` builds the programs with the `dist` profile, and packages them as a tar archive, a Debian
//! package and a container image. It needs no packaging tools, only `strip`, `gzip`, `sha256sum` and `ldd`.

mod deb;
mod notices;
mod oci;
mod tar;

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, bail, ensure};

use crate::{cargo, kerberos, root, target_directory};
use tar::Entry;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Where the packages go; `package` in cargo's target directory unless given.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

/// The Cargo packages that ship, with their features. `milena` comes first.
const PROGRAMS: [(&str, &str); 3] = [("milena", "full"), ("milena-lake", ""), ("milena-kerberos", "")];

/// Builds and packages all programs.
pub(crate) fn run(options: &Options) -> Result<()> {
    // Report what is missing before the long builds start.
    if let Some(hint) = kerberos::install_hint() {
        bail!(hint);
    }
    let licenses = notices::for_programs()?;
    let programs = PROGRAMS.iter().map(|(name, _)| build(name)).collect::<Result<Vec<_>>>()?;
    let out = options.out.clone().unwrap_or(target_directory()?.join("package"));
    for package in assemble(&programs[0], &programs[1..], &licenses, &out, Compression::Default)?.all() {
        println!("{} ({:.1} MB)", package.display(), fs::metadata(package)?.len() as f64 / 1e6);
    }
    Ok(())
}

/// Builds one program. In a single build, the lake's dependencies would enable extra features in the broker's.
pub(crate) fn build(program: &str) -> Result<PathBuf> {
    let (name, features) = PROGRAMS.iter().find(|(name, _)| *name == program).context("unknown program")?;
    let arguments = ["build", "--locked", "--profile", "dist", "--package", name, "--features", features];
    let mut cargo = cargo();
    if program == "milena-lake" {
        // Fat LTO uses one thread, which is too slow for a program of this size.
        cargo.env("CARGO_PROFILE_DIST_LTO", "thin");
    }
    crate::run(cargo.args(arguments)).with_context(|| format!("building {name}"))?;
    Ok(target_directory()?.join("dist").join(name))
}

/// The packages of a binary.
#[derive(Debug)]
pub(crate) struct Packages {
    pub(crate) tar: PathBuf,
    pub(crate) deb: PathBuf,
    pub(crate) oci: PathBuf,
}

impl Packages {
    fn all(&self) -> [&Path; 3] {
        [&self.tar, &self.deb, &self.oci]
    }
}

/// The binary, and what is known of it.
struct Product {
    /// `milena` comes first.
    programs: Vec<(PathBuf, Vec<u8>)>,
    version: String,
    /// The least version of glibc it runs with.
    glibc: String,
    /// When it was made, in seconds since 1970.
    seconds: u64,
}

impl Product {
    fn path(&self) -> &Path {
        &self.programs[0].0
    }

    fn name(&self) -> String {
        format!("milena-{}-{}", self.version, std::env::consts::ARCH)
    }

    fn programs(&self) -> Vec<Entry> {
        let entry = |(path, bytes): &(PathBuf, Vec<u8>)| {
            Entry::file(format!("usr/bin/{}", path.file_stem().unwrap_or_default().display()), 0o755, bytes.clone())
        };
        self.programs.iter().map(entry).collect()
    }

    fn read(path: &Path, others: &[PathBuf], scratch: &Path) -> Result<Self> {
        let read = |path: &Path| Ok((path.into(), stripped(path, scratch)?));
        let programs = [path].into_iter().chain(others.iter().map(PathBuf::as_path)).map(read);
        let programs = programs.collect::<Result<Vec<(PathBuf, _)>>>()?;
        let said = output_of(Command::new(path).arg("--version"))?;
        let version = said.split_whitespace().nth(1).context("milena --version names no version")?.to_owned();
        let seconds = fs::metadata(path)?.modified()?.duration_since(UNIX_EPOCH)?.as_secs();
        let glibc = programs.iter().filter_map(|(_, bytes)| glibc(bytes)).max();
        let glibc = format!("2.{}", glibc.context("the binary names no version of glibc")?);
        Ok(Self { programs, version, glibc, seconds })
    }
}

/// A program without its symbols. The original keeps them for profiling and debugging.
fn stripped(program: &Path, scratch: &Path) -> Result<Vec<u8>> {
    let copy = scratch.join("stripped.tmp");
    output_of(Command::new("strip").arg("-o").arg(&copy).arg(program))?;
    let bytes = fs::read(&copy)?;
    fs::remove_file(&copy)?;
    Ok(bytes)
}

/// The newest minor version of glibc whose symbols a binary names, as in `GLIBC_2.34`.
fn glibc(binary: &[u8]) -> Option<u32> {
    // The linker puts the names of dynamic symbols first.
    let binary = &binary[..binary.len().min(1 << 20)];
    const PREFIX: &[u8] = b"GLIBC_2.";
    let minor = |at: usize| {
        let digits: String =
            binary[at..].iter().map(|byte| char::from(*byte)).take_while(char::is_ascii_digit).collect();
        digits.parse::<u32>().ok()
    };
    let named = binary.windows(PREFIX.len()).enumerate().filter(|(_, window)| *window == PREFIX);
    named.filter_map(|(at, _)| minor(at + PREFIX.len())).max()
}

/// Packages `milena` and the other programs into the directory `out`, with fast compression for tests.
pub(crate) fn make(binary: &Path, others: &[PathBuf], out: &Path) -> Result<Packages> {
    assemble(binary, others, &notices::for_programs()?, out, Compression::Fast)
}

/// Packages only `milena`, and only as an image, into the directory `out`. Returns the path of the archive.
pub(crate) fn make_image(binary: &Path, out: &Path) -> Result<PathBuf> {
    ensure!(binary.ends_with("milena"), "the image needs a binary named milena, not {}", binary.display());
    fs::create_dir_all(out)?;
    let product = Product::read(binary, &[], out)?;
    let archive = out.join(format!("{}.oci.tar", product.name()));
    fs::write(&archive, oci::image(&product, &[], Compression::Fast)?)?;
    Ok(archive)
}

fn assemble(
    binary: &Path,
    others: &[PathBuf],
    licenses: &[Entry],
    out: &Path,
    compression: Compression,
) -> Result<Packages> {
    fs::create_dir_all(out)?;
    let product = Product::read(binary, others, out)?;
    let mut files = files(&product, out)?;
    files.extend_from_slice(licenses);
    let name = product.name();
    let packages = Packages {
        tar: out.join(format!("{name}.tar.gz")),
        deb: out.join(format!("milena_{}_{}.deb", product.version, deb::architecture())),
        oci: out.join(format!("{name}.oci.tar")),
    };
    // In the archive all lies in one folder, as it would in /usr/local.
    let of_archive: Vec<Entry> = files
        .iter()
        .map(|file| Entry { path: format!("{name}/{}", file.path.trim_start_matches("usr/")), ..file.clone() })
        .collect();
    fs::write(&packages.tar, gzip(&tar::archive(&of_archive, product.seconds)?, compression)?)?;
    fs::write(&packages.deb, deb::package(&product, &files, &root().join("packaging"), compression)?)?;
    fs::write(&packages.oci, oci::image(&product, licenses, compression)?)?;
    let names = packages.all().into_iter().filter_map(Path::file_name);
    fs::write(out.join("SHA256SUMS"), output_of(Command::new("sha256sum").args(names).current_dir(out))?)?;
    Ok(packages)
}

/// Adds a directory of the manual, which the packaged README and changelog link to.
fn add_manual(directory: &Path, files: &mut Vec<Entry>) -> Result<()> {
    let paths = fs::read_dir(root().join(directory))?.map(|entry| Ok(directory.join(entry?.file_name())));
    for path in paths.collect::<Result<BTreeSet<_>>>()? {
        let source = root().join(&path);
        if !source.is_dir() {
            files.push(Entry::file(format!("usr/share/doc/milena/{}", path.display()), 0o644, fs::read(source)?));
        } else if !path.ends_with("__pycache__") {
            add_manual(&path, files)?;
        }
    }
    Ok(())
}

/// All that is installed, by its path without the first slash.
fn files(product: &Product, scratch: &Path) -> Result<Vec<Entry>> {
    let mut files = product.programs();
    for (from, to) in [
        ("packaging/server.properties", "etc/milena/server.properties"),
        ("packaging/milena.service", "usr/lib/systemd/system/milena.service"),
        ("packaging/milena-tables.service", "usr/lib/systemd/system/milena-tables.service"),
        ("packaging/tables.env", "etc/milena/tables.env"),
        // The manual links to the rules by their relative path.
        ("packaging/prometheus/alerts.yml", "usr/share/doc/milena/packaging/prometheus/alerts.yml"),
        ("LICENSE", "usr/share/doc/milena/copyright"),
        ("README.md", "usr/share/doc/milena/README.md"),
        ("CHANGELOG.md", "usr/share/doc/milena/CHANGELOG.md"),
    ] {
        let bytes = fs::read(root().join(from)).with_context(|| format!("reading {from}"))?;
        // That one may get credentials, and systemd reads it as root.
        files.push(Entry::file(to, if to.ends_with(".env") { 0o600 } else { 0o644 }, bytes));
    }
    add_manual(Path::new("docs"), &mut files)?;
    add_manual(Path::new("examples"), &mut files)?;
    let help = scratch.join("help");
    if help.exists() {
        fs::remove_dir_all(&help)?;
    }
    output_of(Command::new(product.path()).arg("help-files").arg(&help))?;
    let mut made: Vec<PathBuf> = fs::read_dir(&help)?.map(|file| Ok(file?.path())).collect::<Result<_>>()?;
    made.sort();
    for path in made {
        let name = path.file_name().and_then(|name| name.to_str()).context("an odd name")?;
        let folder = match path.extension().and_then(|extension| extension.to_str()) {
            Some("1") => "usr/share/man/man1",
            Some("fish") => "usr/share/fish/vendor_completions.d",
            Some("bash") => "usr/share/bash-completion/completions",
            _ => "usr/share/zsh/vendor-completions",
        };
        files.push(Entry::file(format!("{folder}/{}", name.trim_end_matches(".bash")), 0o644, fs::read(&path)?));
    }
    fs::remove_dir_all(&help)?;
    Ok(files)
}

#[derive(Clone, Copy)]
enum Compression {
    Fast,
    Default,
}

fn gzip(bytes: &[u8], compression: Compression) -> Result<Vec<u8>> {
    let level = match compression {
        Compression::Fast => "-1",
        Compression::Default => "-6",
    };
    filter(Command::new("gzip").args(["-n", level]), bytes)
}

/// Runs a command with `input` and returns its output.
fn filter(command: &mut Command, input: &[u8]) -> Result<Vec<u8>> {
    let about = format!("{command:?}");
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().with_context(|| format!("starting {about}"))?;
    let mut stdin = child.stdin.take().context("no standard input")?;
    let output = std::thread::scope(|scope| {
        let writer = scope.spawn(move || stdin.write_all(input));
        let output = child.wait_with_output();
        writer.join().expect("writing does not panic")?;
        output
    })?;
    ensure!(output.status.success(), "{about}: {}", output.status);
    Ok(output.stdout)
}

/// What a command prints; it must succeed.
pub(crate) fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("starting {command:?}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {}: {}", output.status, said.trim());
    Ok(String::from_utf8(output.stdout)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has_bug_switches(selection: &[&str]) -> bool {
        let tree = ["tree", "--locked", "--edges=normal,build", "--prefix=none", "--format={lib} {f}"];
        let tree = output_of(cargo().args(tree).args(selection)).unwrap();
        let mut features = tree.lines().filter_map(|line| line.strip_prefix("milena_bug_switches "));
        features.any(|features| features.split([',', ' ']).any(|feature| feature == "bugs"))
    }

    /// The programs that the suite runs do have them, so no other check would notice.
    #[test]
    fn packaged_programs_have_no_bug_switches() {
        assert!(has_bug_switches(&["--package=milena-sim"]));
        for (name, features) in PROGRAMS {
            assert!(!has_bug_switches(&["--package", name, "--features", features]), "{name}");
        }
    }
}
