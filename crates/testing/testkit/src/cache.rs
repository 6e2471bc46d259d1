//! The cache for other people's software: `$XDG_CACHE_HOME/milena`, or `~/.cache/milena`.
//!
//! Each program has a folder named after itself and its version. A complete folder has a stamp with the recipe that
//! made it, so we install again after a change of a pinned version or an interrupted installation.

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, bail};

/// The cache folder, which may not exist yet.
///
/// # Errors
/// Fails if the environment has neither `XDG_CACHE_HOME` nor `HOME`.
pub fn root() -> Result<PathBuf> {
    let set = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    match (set("XDG_CACHE_HOME"), set("HOME")) {
        (Some(cache), _) => Ok(cache.join("milena")),
        (None, Some(home)) => Ok(home.join(".cache/milena")),
        (None, None) => bail!("cannot choose a cache folder: neither XDG_CACHE_HOME nor HOME is set"),
    }
}

/// Waits until no other process or thread holds the lock `name`. Dropping the file releases it.
///
/// # Errors
/// The cache cannot be written.
pub fn lock(name: &str) -> Result<File> {
    let path = root()?.join(format!("{name}.lock"));
    let locked =
        fs::create_dir_all(root()?).and_then(|()| File::create(&path)).and_then(|file| file.lock().map(|()| file));
    locked.with_context(|| format!("locking {}", path.display()))
}

/// The folder `name` of the cache. Calls `install` unless an earlier run has made the folder with the same `recipe`.
///
/// # Errors
/// Fails if `install` or the file system fails. The next run installs again.
pub fn folder(name: &str, recipe: &str, install: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let _lock = lock(name)?;
    let folder = root()?.join(name);
    let stamp = folder.join(".installed");
    if fs::read_to_string(&stamp).is_ok_and(|made_by| made_by == recipe) {
        return Ok(folder);
    }
    if folder.exists() {
        fs::remove_dir_all(&folder).with_context(|| format!("removing {}", folder.display()))?;
    }
    fs::create_dir_all(&folder).with_context(|| format!("creating {}", folder.display()))?;
    eprintln!("installing {name} into {}", folder.display());
    let start = Instant::now();
    install(&folder).with_context(|| format!("installing {name}"))?;
    fs::write(&stamp, recipe)?;
    eprintln!("installed {name} in {:.0} s", start.elapsed().as_secs_f64());
    Ok(folder)
}
