//! The license notices for the third-party code in the packages.

mod crates;
mod system;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;
use std::{env, fmt, fs};

use anyhow::{Context, Result};

use super::output_of;
use super::tar::Entry;
use crate::root;

/// Milena's license, and the notices for everything that is compiled into the programs.
pub(super) fn for_programs() -> Result<Vec<Entry>> {
    let license = read(&root().join("LICENSE"))?;
    let mut notices = Notices::default();
    crates::collect(&mut notices)?;
    let standard_library =
        standard_library(&mut notices).context("the Rust toolchain has no license files; install it with rustup")?;
    let introduction = "milena, milena-lake and milena-kerberos include the third-party software listed below.\n\
                        Each license text follows the components that it applies to.\n\
                        RUST-NOTICES.html has the copyright notices of the Rust standard library and its dependencies.";
    Ok(vec![
        document("LICENSE", license),
        document("THIRD-PARTY-NOTICES", format!("{introduction}\n{notices}")),
        document("RUST-NOTICES.html", standard_library),
    ])
}

/// The notices for the programs, libraries and CA certificates that the image copies from this machine.
pub(super) fn for_image(files: &[&Path]) -> Result<Entry> {
    Ok(document("SYSTEM-NOTICES", system::describe(files)?))
}

/// Adds the standard library's licenses, and returns its copyright page, which only refers to them by name.
fn standard_library(notices: &mut Notices) -> Result<String> {
    let mut rustc = Command::new(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    let sysroot = output_of(rustc.args(["--print", "sysroot"]).current_dir(root()))?;
    let directory = Path::new(sysroot.trim()).join("share/doc/rust");
    for license in ["Apache-2.0", "BSD-2-Clause", "MIT", "Unicode-3.0"] {
        let text = read(&directory.join(format!("licenses/{license}.txt")))?;
        notices.add(format!("The Rust standard library: {license}"), text);
    }
    read(&directory.join("COPYRIGHT-library.html"))
}

fn document(name: &str, text: String) -> Entry {
    Entry::file(format!("usr/share/doc/milena/{name}"), 0o644, text)
}

fn read(path: &Path) -> Result<String> {
    let bytes = fs::read(path).with_context(|| format!("reading {}", path.display()))?;
    Ok(String::from_utf8_lossy(&bytes).replace('\r', ""))
}

/// License texts with the components that use them. Texts that differ only in whitespace are stored once.
#[derive(Default)]
struct Notices(BTreeMap<String, (BTreeSet<String>, String)>);

impl Notices {
    fn add(&mut self, component: String, text: String) {
        let key = text.split_ascii_whitespace().collect();
        let (components, _) = self.0.entry(key).or_insert((BTreeSet::new(), text));
        components.insert(component);
    }
}

impl fmt::Display for Notices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (components, text) in self.0.values().collect::<BTreeSet<_>>() {
            writeln!(f, "\n{}", "=".repeat(80))?;
            components.iter().try_for_each(|component| writeln!(f, "{component}"))?;
            writeln!(f, "{}\n\n{}", "-".repeat(80), text.trim_end())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_texts_are_merged_and_other_copyright_holders_are_kept() {
        let mut notices = Notices::default();
        for (component, text) in [("a", "Copyright Ann"), ("b", "Copyright Bob"), ("c", " Copyright\nAnn")] {
            notices.add(component.into(), text.into());
        }
        let text = notices.to_string();
        assert_eq!((text.matches("Ann").count(), text.matches("Bob").count()), (1, 1));
        assert!(text.contains("\na\nc\n"), "{text}");
    }
}
