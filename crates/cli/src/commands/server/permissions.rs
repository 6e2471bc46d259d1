//! What to do if the user of a node may not use its files: choose another user, or change their owner or mode.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, Metadata},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use client::escape::for_shell;
use rustix::{fs::Access, io::Errno};

use super::machine;

/// What a node does with a file or directory.
pub(super) struct Use {
    pub(super) path: PathBuf,
    pub(super) access: Access,
    /// The log directory that has this path, or that the node would create in it.
    pub(super) tree: Option<PathBuf>,
}

impl Use {
    pub(super) fn of_dir(dir: &Path) -> Self {
        Self { path: dir.to_owned(), access: Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK, tree: None }
    }

    /// What lies behind a closed directory does not count: that directory does.
    pub(super) fn is_denied(&self) -> bool {
        rustix::fs::access(&self.path, self.access) == Err(Errno::ACCESS) && self.path.exists()
    }

    /// Whether the mode of the file allows it to this user and group.
    fn is_allowed(&self, file: &Metadata, (user, group): (u32, u32)) -> bool {
        let shift = match (file.uid() == user, file.gid() == group) {
            (true, _) => 6,
            (false, true) => 3,
            (false, false) => 0,
        };
        let bits = [(Access::READ_OK, 4), (Access::WRITE_OK, 2), (Access::EXEC_OK, 1)];
        bits.iter().all(|(access, bit)| !self.access.contains(*access) || (file.mode() >> shift) & bit != 0)
    }

    /// The command that allows it to the user `me`, and the path for that command.
    fn command(&self, file: &Metadata, me: u32) -> (String, &Path) {
        let command = match (&self.tree, file.uid() == me) {
            (Some(new), _) if !new.exists() => format!("install -d -o {me}"),
            (Some(_), true) => "chmod -R u+rwX".to_owned(),
            (Some(_), false) => format!("chown -R {me}"),
            (None, true) if self.access == Access::READ_OK => "chmod u+r".to_owned(),
            (None, true) => "chmod u+rwx".to_owned(),
            // Such a directory may be the home of its owner.
            (None, false) if self.access == Access::EXEC_OK => "chmod a+x".to_owned(),
            (None, false) => format!("chown {me}"),
        };
        (command, self.tree.as_deref().unwrap_or(&self.path))
    }
}

/// The owners of all that is denied, and one step that allows it. `None` if nothing is denied.
pub(super) fn advice(uses: &[Use]) -> Option<String> {
    let me = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
    let seen: Vec<(&Use, Metadata)> = uses.iter().filter_map(|it| Some((it, fs::metadata(&it.path).ok()?))).collect();
    let denied: Vec<_> = seen.iter().filter(|(it, _)| it.is_denied()).collect();
    let (first, _) = denied.first()?;
    let intro = format!("This node runs as {}", user(me.0));
    if denied.iter().all(|(it, file)| it.is_allowed(file, me)) {
        let path = first.path.display();
        let label = if crate::image::is_this() { ". For SELinux, add :z to the volume" } else { "" };
        return Some(format!("{intro}, and the file mode of {path} allows access, so check ACLs and SELinux{label}"));
    }
    let (mut owners, mut commands) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, BTreeSet<_>>::new());
    let mut named = BTreeSet::new();
    for (it, file) in &denied {
        let (command, path) = it.command(file, me.0);
        // One file stands for the others of its owner in a log directory.
        if named.insert((file.uid(), path)) {
            owners.entry(file.uid()).or_default().push(it.path.display().to_string());
        }
        // `chown -R` does not follow a link, but enters the directory with this name.
        let end = if it.tree.is_some() && path.is_symlink() { "/" } else { "" };
        commands.entry(command).or_default().insert(for_shell(&format!("{}{end}", path.display())));
    }
    let fact = |(owner, paths): (&u32, &Vec<String>)| match (*owner == me.0, &paths[..]) {
        (true, _) => format!("the file mode of {} denies that user access", listed(paths)),
        (false, [path]) => format!("{path} belongs to {}", user(*owner)),
        (false, _) => format!("{} belong to {}", listed(paths), user(*owner)),
    };
    let facts = owners.iter().map(fact).collect::<Vec<_>>().join(", and ");
    let line = |(command, paths): (String, BTreeSet<String>)| format!("{command} {}", Vec::from_iter(paths).join(" "));
    let line = commands.into_iter().map(line).collect::<Vec<_>>().join(" && ");
    // Another user is a remedy only if it may use everything. Otherwise its start would send the reader back.
    // In Bitnami's volumes, root owns the top directory, and the user that owns the rest is in its group.
    let others: BTreeSet<_> = denied.iter().map(|(_, file)| (file.uid(), file.gid())).collect();
    let mut others = others.into_iter().filter(|(owner, _)| ![0, me.0].contains(owner));
    let other = others.find(|other| seen.iter().all(|(it, file)| it.is_allowed(file, *other)));
    let mut new_dirs = denied.iter().filter_map(|(it, _)| it.tree.as_deref()).filter(|dir| !dir.exists());
    let step = match (crate::image::is_this(), other) {
        // No path of the host leads into the image.
        (true, _) if let Some(dir) = new_dirs.find(|dir| machine::is_on_root(dir)) => {
            format!("{} is not on a volume: specify a directory on a volume that the user can write to", dir.display())
        }
        (true, Some((owner, group))) => format!(
            "add user: \"{owner}:{group}\" to the service, or in Kubernetes runAsUser: {owner} and runAsGroup: {group}"
        ),
        (true, None) => format!("run `{line}` as root, with the host's paths, or in Kubernetes set fsGroup"),
        (false, Some((owner, group))) => {
            format!("start it as user {owner} with group {group}, or run `{line}` as root")
        }
        (false, None) => format!("run `{line}` as root"),
    };
    Some(format!("{intro}, but {facts}; {step}"))
}

fn user(id: u32) -> String {
    if id == 0 { "root".to_owned() } else { format!("user {id}") }
}

fn listed(paths: &[String]) -> String {
    match paths {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => paths.concat(),
    }
}
