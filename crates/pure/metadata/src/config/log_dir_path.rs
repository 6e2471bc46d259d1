//! The same log directory can be written in many ways: `data/b`, `./data/b/`, `/srv/data/b`.

use std::path::{Component, Path, PathBuf};

/// The form in which the paths of log directories are compared. It does not follow links.
///
/// # Arguments
/// - `working_dir`: where relative paths begin; empty if that is not known.
#[must_use]
pub fn normalized_dir(path: &str, working_dir: &Path) -> PathBuf {
    let mut normalized = PathBuf::new();
    for component in working_dir.join(path.trim()).components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if normalized.file_name().is_some() => _ = normalized.pop(),
            component => normalized.push(component),
        }
    }
    normalized
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_ways_to_write_a_directory_have_one_form() {
        for path in ["data/b", "./data/b/", "/srv//data/./b", "../srv/data/a/../b"] {
            assert_eq!(normalized_dir(path, Path::new("/srv")), Path::new("/srv/data/b"), "{path}");
        }
        assert_eq!(normalized_dir("./../../b/", Path::new("")), Path::new("../../b"));
    }
}
