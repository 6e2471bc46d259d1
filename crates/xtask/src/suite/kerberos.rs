//! Builds `milena-kerberos`, which needs packages of the system.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use super::packages::succeeds;
use crate::{cargo, lint_if_wanted, target_directory};

/// Debian's names.
pub(super) const PACKAGES: [&str; 3] = ["libkrb5-dev", "libclang-dev", "pkg-config"];

pub(super) fn can_be_built() -> bool {
    let is_debian = succeeds("dpkg", &["--version"]);
    succeeds("krb5-config", &["--version"])
        && (!is_debian || PACKAGES.iter().all(|name| succeeds("dpkg", &["-s", name])))
}

/// The program, built if necessary. `None` if the packages are missing, and this user cannot install them.
pub(super) fn program() -> Result<Option<PathBuf>> {
    let install = [&["-q", "-y", "--no-install-recommends", "install"][..], &PACKAGES].concat();
    if !(can_be_built() || succeeds("apt-get", &["-q", "update"]) && succeeds("apt-get", &install)) {
        return Ok(None);
    }
    let built = lint_if_wanted(cargo().args(["build", "-q", "--package=milena-kerberos"])).status();
    ensure!(built.context("starting cargo")?.success(), "milena-kerberos does not compile");
    Ok(Some(target_directory()?.join("debug/milena-kerberos")))
}
