//! Writes tar archives (POSIX ustar) whose files belong to whom we say, whoever runs this.

use anyhow::{Context as _, Result};
use tar::{Builder, EntryType, Header};

/// What a path is.
#[derive(Clone, Debug)]
pub(super) enum Kind {
    Directory,
    File(Vec<u8>),
    /// A symbolic link to this path.
    Link(&'static str),
}

/// A path in an archive. Ids are those of root, unless it says otherwise.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// Without a leading slash.
    pub(super) path: String,
    pub(super) mode: u32,
    /// Of the user and its group.
    pub(super) owner: u32,
    pub(super) kind: Kind,
}

impl Entry {
    pub(super) fn file(path: impl Into<String>, mode: u32, bytes: impl Into<Vec<u8>>) -> Self {
        Self { path: path.into(), mode, owner: 0, kind: Kind::File(bytes.into()) }
    }

    pub(super) fn directory(path: impl Into<String>, mode: u32) -> Self {
        Self { path: path.into(), mode, owner: 0, kind: Kind::Directory }
    }

    pub(super) fn link(path: impl Into<String>, target: &'static str) -> Self {
        Self { path: path.into(), mode: 0o777, owner: 0, kind: Kind::Link(target) }
    }
}

/// An archive of these entries, and of the directories they lie in, all changed at `seconds` since 1970.
pub(super) fn archive(entries: &[Entry], seconds: u64) -> Result<Vec<u8>> {
    let mut builder = Builder::new(Vec::new());
    let mut there: Vec<&str> = Vec::new();
    for entry in entries {
        for (at, _) in entry.path.match_indices('/') {
            let parent = &entry.path[..at];
            if !there.contains(&parent) {
                append(&mut builder, &Entry::directory(parent, 0o755), seconds)?;
                there.push(parent);
            }
        }
        append(&mut builder, entry, seconds)?;
        there.push(&entry.path);
    }
    Ok(builder.into_inner()?)
}

fn append(builder: &mut Builder<Vec<u8>>, entry: &Entry, seconds: u64) -> Result<()> {
    let mut header = Header::new_ustar();
    let (content, kind, path) = match &entry.kind {
        Kind::File(content) => (&content[..], EntryType::Regular, entry.path.clone()),
        Kind::Directory => (&[][..], EntryType::Directory, format!("{}/", entry.path)),
        Kind::Link(target) => {
            header.set_link_name(target)?;
            (&[][..], EntryType::Symlink, entry.path.clone())
        }
    };
    header.set_entry_type(kind);
    header.set_mode(entry.mode);
    header.set_uid(entry.owner.into());
    header.set_gid(entry.owner.into());
    header.set_size(content.len() as u64);
    header.set_mtime(seconds);
    builder.append_data(&mut header, &path, content).with_context(|| format!("archiving {path}"))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn the_system_tar_lists_the_given_owners_modes_and_time() {
        let owned = Entry { owner: 1000, ..Entry::directory("var/data", 0o700) };
        let entries = [Entry::file("bin/a", 0o755, "text"), Entry::link("bin/b", "/bin/a"), owned];
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, archive(&entries, 86_400).unwrap()).unwrap();
        let listed = Command::new("tar").args(["--utc", "--numeric-owner", "-tvf"]).arg(file.path()).output().unwrap();
        let listed = String::from_utf8(listed.stdout).unwrap();
        assert_eq!(
            listed.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect::<Vec<_>>(),
            [
                "drwxr-xr-x 0/0 0 1970-01-02 00:00 bin/",
                "-rwxr-xr-x 0/0 4 1970-01-02 00:00 bin/a",
                "lrwxrwxrwx 0/0 0 1970-01-02 00:00 bin/b -> /bin/a",
                "drwxr-xr-x 0/0 0 1970-01-02 00:00 var/",
                "drwx------ 1000/1000 0 1970-01-02 00:00 var/data/",
            ]
        );
    }
}
