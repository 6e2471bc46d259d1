//! Matches log directory paths, which the user, `log.dirs` and DescribeLogDirs may each spell differently.

use std::path::{Component, Path, PathBuf};

/// Normalizes lexically: the path is on another machine, so symlinks cannot be resolved.
fn normalized(path: &str) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in Path::new(path.trim()).components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => _ = normal.pop(),
            part => normal.push(part),
        }
    }
    normal
}

/// Finds `path` in `all`. The broker's working directory is unknown, so a relative path matches by unique suffix.
pub(super) fn find<'a>(path: &str, all: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let (path, all) = (normalized(path), all.into_iter().map(|name| (normalized(name), name)).collect::<Vec<_>>());
    if let Some((_, name)) = all.iter().find(|(other, _)| *other == path) {
        return Some(name);
    }
    let ends = |long: &Path, short: &Path| long.is_absolute() && short.file_name().is_some() && long.ends_with(short);
    let mut alike = all.iter().filter(|(other, _)| ends(other, &path) || ends(&path, other));
    alike.next().filter(|_| alike.next().is_none()).map(|(_, name)| *name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_found_in_any_spelling_that_means_only_it() {
        let all = ["/data/a/kafka", "/data/b/kafka/", "logs"];
        for (path, found) in [
            ("/data//b/./kafka", Some(all[1])),
            ("/data/b/../a/kafka/", Some(all[0])),
            ("./a/kafka", Some(all[0])),
            ("/srv/logs", Some(all[2])),
            ("kafka", None),
            ("/a/kafka", None),
            (".", None),
        ] {
            assert_eq!(find(path, all), found, "{path}");
        }
    }
}
