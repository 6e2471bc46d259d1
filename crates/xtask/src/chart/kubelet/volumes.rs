//! Turns a pod's volumes into directories.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, chown},
    path::Path,
    process::Command,
};

use anyhow::{Context as _, Result, bail};
use serde_json::Value;
use testkit::process;

use super::{Kubelet, container::field};
use crate::{
    chart::api::{is_terminating, items, text, uid},
    podman::TIMEOUT,
};

/// The host's IDs for a container's root and for its ID 1, as `sandbox.sh` maps them.
const ROOT: u32 = 65534;
const FIRST_ID: u32 = 200_000;

/// Whether all of the pod's claims exist. One that is being deleted will be replaced.
pub(super) fn has_claims(kubelet: &Kubelet<'_>, pod: &Value) -> bool {
    let mut claims = items(&pod["spec"]["volumes"]).iter().filter_map(|volume| claim(kubelet, volume));
    claims.all(|claim| claim.is_ok_and(|claim| !is_terminating(&claim)))
}

fn claim(kubelet: &Kubelet<'_>, volume: &Value) -> Option<Result<Value>> {
    let name = volume["persistentVolumeClaim"]["claimName"].as_str()?;
    Some(kubelet.api.get(&kubelet.path(&format!("persistentvolumeclaims/{name}"))))
}

/// Prepares the volume with this name, and returns its path for Podman.
pub(super) fn prepare(kubelet: &Kubelet<'_>, pod: &Value, name: &str) -> Result<String> {
    let volume = items(&pod["spec"]["volumes"]).iter().find(|volume| volume["name"] == name).context("no volume")?;
    let claim = claim(kubelet, volume).transpose()?;
    let id = claim.as_ref().map_or_else(|| format!("{}-{name}", uid(pod)), |claim| uid(claim).to_owned());
    let path = format!("{}/volumes/{id}", kubelet.namespace);
    let directory = kubelet.directory.join(&path);
    fs::create_dir_all(&directory)?;

    if claim.is_some() {
        // A new disk with ext4 belongs to root, and only `fsGroup` makes it writable.
        fs::create_dir_all(directory.join("lost+found"))?;
        let group = pod["spec"]["securityContext"]["fsGroup"].as_u64().context("no fsGroup")?;
        chown(&directory, Some(ROOT), Some(FIRST_ID + u32::try_from(group)? - 1))?;
        fs::set_permissions(&directory, Permissions::from_mode(0o2775))?;
    } else if volume["emptyDir"].is_object() {
        fs::set_permissions(&directory, Permissions::from_mode(0o777))?;
    } else if let Some(secret) = volume["secret"]["secretName"].as_str() {
        for (key, data) in secret_data(kubelet, secret)?.as_object().context("the Secret is empty")? {
            write_decoded(&directory.join(key), data)?;
        }
    } else if volume["projected"].is_object() {
        for source in items(&volume["projected"]["sources"]) {
            let data = secret_data(kubelet, text(&source["secret"]["name"]))?;
            for item in items(&source["secret"]["items"]) {
                write_decoded(&directory.join(text(&item["path"])), &data[text(&item["key"])])?;
            }
        }
    } else if volume["downwardAPI"].is_object() {
        for item in items(&volume["downwardAPI"]["items"]) {
            fs::write(directory.join(text(&item["path"])), field(pod, &item["fieldRef"])?)?;
        }
    } else {
        bail!("this test cannot mount {volume}");
    }
    Ok(format!("/mnt/{path}"))
}

fn secret_data(kubelet: &Kubelet<'_>, name: &str) -> Result<Value> {
    Ok(kubelet.api.get(&kubelet.path(&format!("secrets/{name}")))?["data"].take())
}

fn write_decoded(file: &Path, base64: &Value) -> Result<()> {
    let base64 = base64.as_str().with_context(|| format!("a Secret has no key for {}", file.display()))?;
    Ok(fs::write(file, process::run(Command::new("base64").arg("--decode"), base64, TIMEOUT)?.success()?)?)
}
