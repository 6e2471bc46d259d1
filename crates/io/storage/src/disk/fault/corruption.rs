//! Corrupts the files of a [`FaultDisk`], and shows their contents to a test.
//!
//! The process that uses the disk does none of this. So it needs no descriptor or space, no planned fault applies, it
//! does not count among the [changes](FaultDisk::changes), and it survives a power cut.

use std::{
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{Dir, DirChange, FaultDisk, File, FileChange, Inode, State};

/// A file as it was at one moment.
#[derive(Clone, Debug)]
pub struct FileView {
    /// Its name in the directory.
    pub name: Arc<str>,
    /// Stays the same as long as the file is not replaced.
    pub inode: u64,
    /// Its bytes. Two views share the allocation only if the file has not changed in between.
    pub content: Arc<Vec<u8>>,
    /// The bytes that cannot be read; usually none.
    pub bad_sectors: Range<usize>,
}

impl FaultDisk {
    /// The files in a directory, sorted by name; `None` if the directory is missing.
    #[must_use]
    pub fn view(&self, dir: &Path) -> Option<Vec<FileView>> {
        let state = self.0.lock();
        let Inode::Dir(dir) = state.inodes.get(&state.find(dir)?)? else { return None };
        let view = |(name, inode): (&Arc<str>, &u64)| match state.inodes.get(inode)? {
            Inode::File(file) => Some(FileView {
                name: name.clone(),
                inode: *inode,
                content: file.share(),
                bad_sectors: file.bad_sectors.clone(),
            }),
            Inode::Dir(_) => None,
        };
        Some(dir.names().iter().filter_map(view).collect())
    }

    /// The names of the files and directories in a directory; none if it is missing.
    #[must_use]
    pub fn names(&self, dir: &Path) -> Vec<Arc<str>> {
        let state = self.0.lock();
        match state.find(dir).and_then(|inode| state.inodes.get(&inode)) {
            Some(Inode::Dir(dir)) => dir.names().keys().cloned().collect(),
            _ => Vec::new(),
        }
    }

    /// What a file contains after a power cut that loses all unsynced changes.
    #[must_use]
    pub fn synced_content(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.0.lock();
        let Inode::Dir(dir) = state.inodes.get(&state.find(path.parent()?)?)? else { return None };
        match state.inodes.get(dir.synced_names().get(path.file_name()?.to_str()?)?)? {
            Inode::File(file) => Some(file.synced_content().to_vec()),
            Inode::Dir(_) => None,
        }
    }

    /// The paths that were written, created, renamed or removed since the last call. The first call returns `None`,
    /// and so does the first one after a death.
    #[must_use]
    pub fn take_changed_paths(&self) -> Option<Vec<PathBuf>> {
        self.0.lock().changed_paths.replace(Vec::new())
    }

    /// Replaces bytes of a file.
    ///
    /// # Panics
    /// If the file does not exist.
    pub fn overwrite(&self, path: &Path, position: usize, bytes: &[u8]) {
        self.0.lock().corrupt(path, FileChange::Write { position, bytes: bytes.into() });
    }

    /// Cuts off the end of a file.
    ///
    /// # Panics
    /// If the file does not exist.
    pub fn cut_off(&self, path: &Path, size: usize) {
        self.0.lock().corrupt(path, FileChange::Truncate { size });
    }

    /// Lets every read of these bytes fail with EIO, until they are overwritten or truncated.
    ///
    /// # Panics
    /// If the file does not exist.
    pub fn add_bad_sectors(&self, path: &Path, bytes: Range<usize>) {
        let state = &mut *self.0.lock();
        let bad = &mut state.existing_file(path).bad_sectors;
        *bad = if bad.start == bad.end { bytes } else { bad.start.min(bytes.start)..bad.end.max(bytes.end) };
    }

    /// Deletes a file, or a directory with its files. Open handles keep working.
    ///
    /// # Panics
    /// If the parent directory does not exist.
    pub fn delete(&self, path: &Path) {
        let state = &mut *self.0.lock();
        state.note_change(path);
        let (dir, name) = state.parent("remove", path).expect("a parent directory");
        dir.change(DirChange::Remove { name });
        dir.sync();
    }

    /// Copies files into a directory, and replaces those of the same name. Creates the directory if it is missing.
    ///
    /// # Panics
    /// If the parent directory does not exist.
    pub fn copy_into(&self, dir: &Path, files: &[FileView]) {
        let state = &mut *self.0.lock();
        state.note_change(dir);
        if state.find(dir).is_none() {
            state.add("create", dir, Inode::Dir(Dir::default())).expect("a parent directory");
            state.parent("sync", dir).expect("a parent directory").0.sync();
        }
        for view in files {
            let mut file = File::default();
            file.change(FileChange::Write { position: 0, bytes: view.content.as_slice().into() });
            file.sync();
            state.add("create", &dir.join(&*view.name), Inode::File(file)).expect("a directory");
        }
        state.dir(dir).expect("a directory").sync();
    }
}

impl State {
    pub(super) fn note_change(&mut self, path: &Path) {
        if let Some(paths) = &mut self.changed_paths {
            paths.push(path.to_owned());
        }
    }

    fn existing_file(&mut self, path: &Path) -> &mut File {
        self.note_change(path);
        match self.find(path).and_then(|inode| self.inodes.get_mut(&inode)) {
            Some(Inode::File(file)) => file,
            _ => panic!("{} is not a file", path.display()),
        }
    }

    fn corrupt(&mut self, path: &Path, change: FileChange) {
        let file = self.existing_file(path);
        file.change(change);
        file.sync();
    }
}
