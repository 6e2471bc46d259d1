//! The numbers that the kernel uses for files and directories.
//!
//! The disk works with paths and open files; FUSE works with numbers that we assigned once. The kernel can read and
//! write a deleted file by its number, so each number keeps its file open. We forget no number before the next mount: a
//! node creates only a few thousand files in that time.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use storage::disk::DiskFile;

/// What a number refers to.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) number: u64,
    /// Its latest path.
    pub(crate) path: PathBuf,
    /// `None` for a directory.
    pub(crate) file: Option<Arc<dyn DiskFile>>,
}

/// All numbers, and the number of each name.
#[derive(Debug)]
pub(crate) struct Names {
    /// The node of number `n` is at index `n - 1`; the root is 1.
    nodes: Vec<Node>,
    numbers: BTreeMap<PathBuf, u64>,
}

impl Names {
    pub(crate) fn new() -> Self {
        let mut names = Self { nodes: Vec::new(), numbers: BTreeMap::new() };
        names.add(PathBuf::from("/"), None);
        names
    }

    pub(crate) fn get(&self, number: u64) -> Option<&Node> {
        self.nodes.get(usize::try_from(number).ok()?.checked_sub(1)?)
    }

    pub(crate) fn find(&self, path: &Path) -> Option<&Node> {
        self.get(*self.numbers.get(path)?)
    }

    pub(crate) fn add(&mut self, path: PathBuf, file: Option<Arc<dyn DiskFile>>) -> &Node {
        let number = self.nodes.len() as u64 + 1;
        self.numbers.insert(path.clone(), number);
        self.nodes.push(Node { number, path, file });
        &self.nodes[self.nodes.len() - 1]
    }

    pub(crate) fn remove(&mut self, path: &Path) {
        self.numbers.remove(path);
    }

    /// Also renames everything below `from`.
    pub(crate) fn rename(&mut self, from: &Path, to: &Path) {
        self.remove(to);
        let moved: Vec<(PathBuf, u64)> = self.numbers.extract_if(.., |path, _| path.starts_with(from)).collect();
        for (path, number) in moved {
            let rest = path.strip_prefix(from).expect("it starts with it");
            // Joining an empty path would add a slash.
            let path = if rest.as_os_str().is_empty() { to.to_owned() } else { to.join(rest) };
            self.nodes[number as usize - 1].path.clone_from(&path);
            self.numbers.insert(path, number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_takes_along_what_is_in_it_and_nothing_else() {
        let mut names = Names::new();
        let numbers = ["/a", "/a/x", "/a-1", "/b"].map(|path| names.add(path.into(), None).number);
        names.rename(Path::new("/a"), Path::new("/b"));
        let number = |path: &str| names.find(Path::new(path)).map(|node| node.number);
        assert_eq!(["/b", "/b/x", "/a-1"].map(number), [numbers[0], numbers[1], numbers[2]].map(Some));
        assert_eq!(["/a", "/a/x"].map(number), [None, None]);
        let path = |number| names.get(number).unwrap().path.to_str().unwrap();
        assert_eq!((path(numbers[0]), path(numbers[1])), ("/b", "/b/x"));
    }
}
