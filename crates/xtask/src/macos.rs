//! `cargo xtask check-macos`: runs Clippy for Apple Silicon on any host. Nothing is linked or run.

use std::{env, iter, path::Path, process::Command};

use anyhow::{Context as _, Result, ensure};
use conformance::dependencies::{Dependency, Source};
use serde_json::Value;

use crate::{cargo, package::output_of, run, target_directory};

const TARGET: &str = "aarch64-apple-darwin";

/// The packages that have a `platform` module. The CI job for macOS runs their tests.
const PACKAGES: [&str; 3] = ["--package=milena", "--package=milena-server", "--package=milena-storage"];

/// For machines whose own toolchain lacks the target.
const TOOLCHAIN: Dependency =
    Dependency::new("rustc", Source::Conda("rust=1.96.0 rust-std-aarch64-apple-darwin=1.96.0"));

pub(crate) fn check() -> Result<()> {
    let mut clippy = cargo_with_target()?;
    clippy.args(["clippy", "--locked", "--bins", "--tests", "--target", TARGET]).args(PACKAGES);
    // Another toolchain must not replace what the other commands have built.
    clippy.arg("--target-dir").arg(target_directory()?.join("macos"));
    for library in native_libraries()? {
        // Cargo skips a build script that has an override. These would compile C code, which needs Apple's SDK.
        clippy.arg(format!("--config=target.{TARGET}.{library}.rustc-link-lib=[]"));
    }
    run(clippy.args(["--", "--deny=warnings"]))
}

/// Cargo from a toolchain that has the target's standard library.
fn cargo_with_target() -> Result<Command> {
    if has_target(Path::new("rustc")) {
        return Ok(cargo());
    }
    let rustc = TOOLCHAIN.install()?;
    ensure!(has_target(&rustc), "no toolchain has the target; run `rustup target add {TARGET}`, or install micromamba");
    let (bin, path) = (rustc.parent().context("rustc has no directory")?, env::var_os("PATH").unwrap_or_default());
    let mut cargo = Command::new(bin.join("cargo"));
    cargo.current_dir(crate::root()).env_remove("CARGO");
    cargo.env("PATH", env::join_paths(iter::once(bin.to_owned()).chain(env::split_paths(&path)))?);
    Ok(cargo)
}

fn has_target(rustc: &Path) -> bool {
    let libraries = output_of(Command::new(rustc).args(["--print=target-libdir", "--target", TARGET]));
    libraries.is_ok_and(|dir| Path::new(dir.trim()).exists())
}

/// The `links` names of the dependencies that compile C code. That of ring changes with its version.
fn native_libraries() -> Result<Vec<String>> {
    let text = output_of(cargo().args(["metadata", "--locked", "--format-version=1", "--filter-platform", TARGET]))?;
    let metadata: Value = serde_json::from_str(&text)?;
    let packages = metadata["packages"].as_array().context("cargo metadata lists no packages")?;
    let native = packages.iter().filter(|package| package["name"] == "ring" || package["name"] == "zstd-sys");
    Ok(native.filter_map(|package| Some(package["links"].as_str()?.to_owned())).collect())
}
