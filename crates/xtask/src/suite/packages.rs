//! Installs each package, starts a node from it, and sends a record through that node.

use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use conformance::{checks::Context, report::Skip};
use testkit::process::succeeds;

use crate::package::{self, Packages, output_of};

const WAIT_TIMEOUT: Duration = Duration::from_secs(180);

/// Installs the Debian package `$2` as any machine does, on top of this one's files, while all that is written stays in
/// memory below the empty folder `$1`. Then the service's command runs as the service's user, on the listeners `$3`.
const INSTALL: &str = r#"
set -e
mount -t tmpfs tmpfs "$1"
mkdir "$1/upper" "$1/work" "$1/root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" "$1/root"
mount --bind /dev "$1/root/dev"
cp "$2" "$1/root/milena.deb"
chroot "$1/root" dpkg -i /milena.deb >&2
chroot "$1/root" milena-lake --version >&2
if command -v systemd-analyze >/dev/null; then
    chroot "$1/root" systemd-analyze verify --man=no milena.service milena-tables.service >&2
fi
exec chroot "$1/root" setpriv --reuid milena --regid milena --init-groups \
    /usr/bin/milena server --config /etc/milena/server.properties --override "listeners=$3"
"#;

/// A way to install a package and to start a node from it on a port, in an empty folder.
type Start = fn(&Packages, &Path, u16) -> Result<Command>;

/// Packs the programs, and tries what came of it.
pub(super) fn run(cx: &mut Context) -> Result<()> {
    let binary = &cx.milena.clone();
    let folder = binary.with_file_name("package");
    let packages = package::make(binary, &[cx.lake.clone(), cx.kerberos.clone()], &folder)?;
    let may_mount = succeeds("unshare", &["-m", "mount", "-t", "tmpfs", "tmpfs", "/tmp"]);
    let has_dpkg = succeeds("dpkg", &["--version"]);
    let is_root = succeeds("chroot", &["/", "true"]);
    let ways: [(&str, Start, bool); 4] = [
        ("the tar archive", tar, true),
        ("the Debian package, unpacked", unpacked, has_dpkg),
        ("the Debian package, installed", installed, has_dpkg && may_mount),
        ("the container image", image, is_root),
    ];
    for (name, start, is_possible) in ways {
        if !is_possible {
            cx.record(name, Err(Skip::Unsupported("root, permission to mount, or dpkg".to_owned()).into()));
            continue;
        }
        attempt(name, &folder, cx, |scratch| {
            let port = testkit::ports::reserve(2)?;
            works(&mut start(&packages, scratch, port)?, port, binary, || query(scratch, port))
        })?;
    }
    Ok(())
}

/// Runs a check in an empty folder below `folder`, and counts it.
fn attempt(name: &str, folder: &Path, cx: &mut Context, check: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let scratch = folder.join("tried");
    if scratch.exists() {
        fs::remove_dir_all(&scratch)?;
    }
    fs::create_dir_all(&scratch)?;
    cx.record(name, check(&scratch).map(|()| String::new()));
    Ok(fs::remove_dir_all(&scratch)?)
}

/// Asks for that record in SQL, with the programs that a package has left in `scratch`.
fn query(scratch: &Path, port: u16) -> Result<()> {
    let mut milena =
        match ["bin/milena", "usr/bin/milena", "root/usr/bin/milena"].map(|path| scratch.join(path).exists()) {
            [true, ..] => Command::new(scratch.join("bin/milena")),
            [_, true, _] => Command::new(scratch.join("usr/bin/milena")),
            [.., true] => {
                // A container engine would give it this file.
                fs::create_dir_all(scratch.join("root/etc"))?;
                fs::write(scratch.join("root/etc/hosts"), "127.0.0.1 localhost\n")?;
                let mut chroot = Command::new("chroot");
                chroot.arg(scratch.join("root")).arg("/usr/bin/milena").env("PATH", "/usr/bin:/usr/sbin");
                chroot
            }
            // Only the namespace of the installation has its files.
            _ => return Ok(()),
        };
    let read = output_of(milena.args(["sql", "SELECT value FROM orders LIMIT 1", "-b", &format!("127.0.0.1:{port}")]))?;
    ensure!(read == "value\nhello\n", "the answer is {read:?}");
    Ok(())
}

/// Runs a node, sends a record through it, and stops it.
fn works(node: &mut Command, port: u16, client: &Path, then: impl Fn() -> Result<()>) -> Result<()> {
    let begin = Instant::now();
    let mut child = node.stdout(Stdio::null()).spawn().with_context(|| format!("starting {node:?}"))?;
    let said = loop {
        let said = round_trip(client, port);
        if said.is_ok() || begin.elapsed() > WAIT_TIMEOUT || child.try_wait()?.is_some() {
            break said.and_then(|()| then());
        }
        std::thread::sleep(Duration::from_millis(100));
    };
    output_of(Command::new("kill").arg(child.id().to_string())).ok();
    let status = child.wait()?;
    said?;
    ensure!(status.success(), "the node ended with {status}");
    Ok(())
}

fn round_trip(client: &Path, port: u16) -> Result<()> {
    let at = ["--bootstrap-server".to_owned(), format!("127.0.0.1:{port}")];
    let mut produce = Command::new(client);
    // In a transaction, because that takes more of the configuration than a record alone.
    let produce = produce.args(["produce", "orders", "--transactional-id", "import"]);
    let mut produce = produce.args(&at).stdin(Stdio::piped()).stdout(Stdio::null());
    produce = produce.stderr(Stdio::null());
    let mut child = produce.spawn()?;
    // Without a node it ends before it reads.
    let _ = child.stdin.take().context("no standard input")?.write_all(b"hello\n");
    ensure!(child.wait()?.success(), "nothing can be written");
    let read = output_of(Command::new(client).args(["consume", "orders", "-n", "1"]).args(&at))?;
    ensure!(read == "hello\n", "what was read is {read:?}");
    Ok(())
}

fn has_notices(prefix: &Path) -> Result<()> {
    let notices = fs::read_to_string(prefix.join("share/doc/milena/THIRD-PARTY-NOTICES")).context("the notices")?;
    // One library from each program.
    for library in ["rustls", "datafusion", "libgssapi"] {
        ensure!(notices.contains(library), "the license notices lack {library}");
    }
    Ok(())
}

fn dev(milena: &Path, data: &Path, port: u16) -> Command {
    let mut node = Command::new(milena);
    node.args(["dev", "--port", &port.to_string(), "--data-dir"]).arg(data);
    node
}

fn tar(packages: &Packages, scratch: &Path, port: u16) -> Result<Command> {
    output_of(Command::new("tar").arg("-xzf").arg(&packages.tar).arg("--strip-components=1").current_dir(scratch))?;
    has_notices(scratch)?;
    ensure!(scratch.join("share/doc/milena/docs/decisions/disk.md").exists(), "the manual is missing");
    ensure!(scratch.join("share/doc/milena/examples/common.py").exists(), "the examples are missing");
    ensure!(scratch.join("share/doc/milena/packaging/prometheus/alerts.yml").exists(), "the alert rules are missing");
    let completion = ". share/bash-completion/completions/milena && complete -p milena";
    output_of(Command::new("bash").args(["-c", completion]).current_dir(scratch))?;
    Ok(dev(&scratch.join("bin/milena"), &scratch.join("data"), port))
}

fn unpacked(packages: &Packages, scratch: &Path, port: u16) -> Result<Command> {
    output_of(Command::new("dpkg").arg("-x").arg(&packages.deb).arg(scratch))?;
    has_notices(&scratch.join("usr"))?;
    Ok(dev(&scratch.join("usr/bin/milena"), &scratch.join("data"), port))
}

fn installed(packages: &Packages, scratch: &Path, port: u16) -> Result<Command> {
    let listeners = format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{}", port + 1);
    let mut node = Command::new("unshare");
    node.args(["-m", "sh", "-c", INSTALL, "sh"]).arg(scratch).arg(&packages.deb).arg(listeners);
    Ok(node)
}

fn image(packages: &Packages, scratch: &Path, port: u16) -> Result<Command> {
    let root = unpack_image(&packages.oci, scratch)?;
    has_notices(&root.join("usr"))?;
    let notices = fs::read_to_string(root.join("usr/share/doc/milena/SYSTEM-NOTICES"))?;
    ensure!(!Path::new("/etc/debian_version").exists() || notices.contains("\nbash ("), "the notices lack Bash");
    let mut node = Command::new("chroot");
    node.arg("--userspec=9092:9092").arg(root).args(["/usr/bin/milena", "dev", "--data-dir", "/var/lib/milena"]);
    node.args(["--host", "0.0.0.0", "--port", &port.to_string(), "--advertised", &format!("localhost:{port}")]);
    Ok(node)
}

/// Returns the image's root directory.
fn unpack_image(oci: &Path, scratch: &Path) -> Result<PathBuf> {
    let (archive, root) = (scratch.join("image"), scratch.join("root"));
    fs::create_dir(&archive)?;
    fs::create_dir(&root)?;
    output_of(Command::new("tar").arg("-xf").arg(oci).current_dir(&archive))?;
    // The blob that the first entry of `list` in a JSON file refers to.
    let follow = |file: PathBuf, list: &str| -> Result<PathBuf> {
        let json: serde_json::Value = serde_json::from_slice(&fs::read(file)?)?;
        Ok(archive.join("blobs").join(json[list][0]["digest"].as_str().context("no digest")?.replace(':', "/")))
    };
    let layer = follow(follow(archive.join("index.json"), "manifests")?, "layers")?;
    output_of(Command::new("tar").arg("-xpzf").arg(layer).current_dir(&root))?;
    Ok(root)
}
