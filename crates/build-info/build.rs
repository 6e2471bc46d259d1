//! Finds the commit that is being built.
//!
//! It reads Git's files directly, because `git` may be missing (`cargo install --git` does not need it) or may reject a
//! checkout owned by another user, as is common in containers.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

fn main() {
    let package = env::current_dir().expect("Cargo runs build scripts in the package directory");
    let archived = read(Path::new("archive-commit")).filter(|text| is_hash(text));
    let commit = archived.or_else(|| checked_out(&package)).filter(|text| is_hash(text));
    println!("cargo::rustc-env=MILENA_COMMIT={}", commit.as_deref().map_or("unknown", |hash| &hash[..8]));
}

fn is_hash(text: &str) -> bool {
    text.len() >= 40 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn checked_out(package: &Path) -> Option<String> {
    // A repository anywhere but at the workspace root belongs to a project that vendors Milena.
    let root = package.ancestors().nth(2).filter(|_| package.ends_with("crates/build-info"))?;
    // In a worktree or submodule, `.git` is a file that points to the real directory.
    let git_dir = match read(&root.join(".git")) {
        Some(link) => root.join(link.strip_prefix("gitdir: ")?),
        None => root.join(".git"),
    };
    let head = read(&git_dir.join("HEAD"))?;
    let Some(branch) = head.strip_prefix("ref: ") else { return Some(head) };
    let common_dir = git_dir.join(read(&git_dir.join("commondir")).unwrap_or_default());

    if common_dir.join("reftable").is_dir() {
        // This format is binary, so leave it to Git.
        watch(&git_dir.join("reftable"));
        watch(&common_dir.join("reftable"));
        let output = Command::new("git").arg("--git-dir").arg(&git_dir).args(["rev-parse", "HEAD"]).output().ok()?;
        return Some(String::from_utf8_lossy(&output.stdout).trim().to_owned());
    }
    read(&common_dir.join(branch)).or_else(|| {
        // The next commit on a packed branch creates a loose ref and leaves `packed-refs` unchanged.
        watch(&common_dir.join("refs/heads"));
        let packed = read(&common_dir.join("packed-refs"))?;
        packed.lines().find_map(|line| line.strip_suffix(branch)?.strip_suffix(' ')).map(str::to_owned)
    })
}

/// Reads a file, and has Cargo rerun this script when the file changes or disappears.
fn read(path: &Path) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    watch(path);
    Some(text.trim().to_owned())
}

fn watch(path: &Path) {
    // Cargo treats a missing path as changed in every build.
    if path.exists() {
        println!("cargo::rerun-if-changed={}", path.display());
    }
}
