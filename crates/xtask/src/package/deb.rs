//! A Debian package: an `ar` archive of a version, an archive that describes, and an archive of files.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::tar::{self, Entry, Kind};
use super::{Compression, Product, gzip};

/// Files that an upgrade leaves as the user changed them.
const CONFIGS: &str = "/etc/milena/server.properties\n/etc/milena/tables.env\n";

/// What Debian calls this machine's architecture.
pub(super) fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// The package of these files.
pub(super) fn package(product: &Product, files: &[Entry], scripts: &Path, compression: Compression) -> Result<Vec<u8>> {
    let size: usize = files.iter().map(|file| if let Kind::File(bytes) = &file.kind { bytes.len() } else { 0 }).sum();
    let mut control = String::new();
    writeln!(control, "Package: milena\nVersion: {}\nArchitecture: {}", product.version, architecture())?;
    writeln!(control, "Maintainer: The Milena project\nSection: net\nPriority: optional")?;
    writeln!(control, "Installed-Size: {}", size.div_ceil(1024))?;
    writeln!(control, "Depends: libc6 (>= {}), libgcc-s1, passwd, util-linux", product.glibc)?;
    // For object stores and identity providers, and for Kerberos.
    writeln!(control, "Recommends: ca-certificates, libgssapi-krb5-2")?;
    writeln!(control, "Description: Apache Kafka implementation in a single binary")?;
    writeln!(control, " Broker, controller and CLI, compatible with Kafka clients, tools and log directories.")?;
    let script = |name: &str| {
        let path = scripts.join(name);
        let bytes = fs::read(&path).with_context(|| format!("reading {}", path.display()))?;
        anyhow::Ok(Entry::file(name, 0o755, bytes))
    };
    let about = [
        Entry::file("control", 0o644, control),
        Entry::file("conffiles", 0o644, CONFIGS),
        script("postinst")?,
        script("prerm")?,
    ];
    let mut package = b"!<arch>\n".to_vec();
    for (name, bytes) in [
        ("debian-binary", b"2.0\n".to_vec()),
        ("control.tar.gz", gzip(&tar::archive(&about, product.seconds)?, compression)?),
        ("data.tar.gz", gzip(&tar::archive(files, product.seconds)?, compression)?),
    ] {
        package.extend(format!("{name:<16}{:<12}0     0     100644  {:<10}`\n", product.seconds, bytes.len()).bytes());
        package.extend(&bytes);
        if bytes.len() % 2 == 1 {
            package.push(b'\n');
        }
    }
    Ok(package)
}
