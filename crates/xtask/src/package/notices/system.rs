//! Collects the copyright files of the system programs, libraries and CA certificates in the image.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{Notices, read};
use crate::package::output_of;

/// Debian's copyright files refer to the texts in this directory instead of repeating them.
const COMMON_LICENSES: &str = "/usr/share/common-licenses/";

/// The notices for these files and for the CA certificates.
pub(super) fn describe(files: &[&Path]) -> Result<String> {
    if !Path::new("/etc/debian_version").exists() {
        // Such an image is still useful locally, and the other packages are not affected.
        let warning =
            "The image lacks the licenses of its system software. Build it on Debian or Ubuntu to distribute it.";
        eprintln!("warning: {warning}");
        return Ok(format!("{warning}\n"));
    }
    let mut packages = owners(files)?;
    // The bundle is generated during installation, so no package owns it.
    packages.insert("ca-certificates".to_owned());
    let mut query = Command::new("dpkg-query");
    query.args(["--show", "--showformat=${Package} ${source:Package}=${source:Version}\n"]).args(packages);
    let mut notices = Notices::default();
    for (package, source) in output_of(&mut query)?.lines().filter_map(|line| line.split_once(' ')) {
        let copyright = read(&Path::new("/usr/share/doc").join(package).join("copyright"))?;
        for rest in copyright.split(COMMON_LICENSES).skip(1) {
            let name = rest.split(|c: char| !c.is_alphanumeric() && !"-.".contains(c)).next().unwrap_or(rest);
            let path = Path::new(COMMON_LICENSES).join(name.trim_end_matches('.'));
            if path.is_file() {
                notices.add(path.display().to_string(), read(&path)?);
            }
        }
        notices.add(format!("{package} (source package {source})"), copyright);
    }
    let release = read(Path::new("/etc/os-release"))?;
    let system = release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME=")).context("unknown distribution")?;
    Ok(format!(
        "This image includes unmodified programs, shared libraries and CA certificates from {system}.\n\
         On that distribution, `apt-get source NAME=VERSION` downloads their source code.\n{notices}"
    ))
}

/// The packages that installed these files.
fn owners(files: &[&Path]) -> Result<BTreeSet<String>> {
    let files = files.iter().map(fs::canonicalize).collect::<Result<Vec<_>, _>>()?;
    // With a merged /usr, dpkg knows a file by only one of its two paths, so the query always fails in part.
    let aliases = |file: &PathBuf| [file.clone(), Path::new("/").join(file.strip_prefix("/usr").unwrap_or(file))];
    let output = Command::new("dpkg-query").arg("--search").args(files.iter().flat_map(aliases)).output();
    let matches = String::from_utf8(output.context("starting dpkg-query")?.stdout)?;
    let owner = |file: &PathBuf| {
        let mut lines = matches.lines().filter_map(|line| line.split_once(": "));
        // Lines that report a diversion have several words in place of the package.
        let line = lines.find(|(package, path)| !package.contains(' ') && aliases(file).contains(&path.into()));
        let (package, _) =
            line.with_context(|| format!("no package owns {}, so its license is unknown", file.display()))?;
        Ok(package.to_owned())
    };
    files.iter().map(owner).collect()
}
