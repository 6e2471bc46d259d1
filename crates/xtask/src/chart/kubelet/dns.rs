//! Stands in for the cluster's DNS, with one hosts file for all containers and clients.

use std::{fmt::Write as _, fs::OpenOptions, io::Write as _, path::Path};

use anyhow::{Result, ensure};
use serde_json::Value;

use super::address;
use crate::chart::api::{is_ready, name, text};

/// The file is mounted, so it cannot be replaced. It has a fixed size, because readers must never see it truncated.
const SIZE: usize = 4096;

/// The cluster's domain, which the chart must not assume.
const DOMAIN: &str = "cluster.test";

/// A pod's `resolv.conf`, in which the last search domain is the host's. Only the chart's scripts use it.
pub(super) fn resolver_config(namespace: &str) -> String {
    format!("search {namespace}.svc.{DOMAIN} svc.{DOMAIN} {DOMAIN} svc.host.test\noptions ndots:5\n")
}

/// Writes the names of the Services and their pods. There is no proxy, so a Service resolves to its pods' addresses.
pub(super) fn publish(directory: &Path, namespace: &str, services: &[Value], pods: &[Value]) -> Result<()> {
    let mut hosts = "127.0.0.1 localhost\n".to_owned();
    for service in services {
        let (spec, service) = (&service["spec"], name(service));
        let selector = || spec["selector"].as_object().into_iter().flatten();
        let is_selected = |pod: &Value| selector().all(|(label, value)| pod["metadata"]["labels"][label] == *value);
        let is_published = |pod: &Value| spec["publishNotReadyAddresses"] == true || is_ready(pod);
        for pod in pods.iter().filter(|pod| !address(pod).is_empty() && is_selected(pod) && is_published(pod)) {
            let mut names = vec![format!("{service}.{namespace}.svc")];
            if spec["clusterIP"] == "None" && pod["spec"]["subdomain"] == service {
                // The short name stands for a pod's search domains. A hosts file must list an absolute name as such.
                let short = format!("{}.{service}", text(&pod["spec"]["hostname"]));
                names.extend([
                    format!("{short}.{namespace}.svc"),
                    short,
                    format!("{service}.{namespace}.svc.{DOMAIN}."),
                ]);
            } else if spec["type"] == "LoadBalancer" {
                // The record that a user creates for the example's load balancer.
                let index = service.trim_start_matches("milena-").trim_end_matches("-external");
                names.push(format!("kafka-{index}.example.com"));
            }
            names.iter().try_for_each(|name| writeln!(hosts, "{} {name}", address(pod)))?;
        }
    }
    ensure!(hosts.len() <= SIZE, "the hosts file is too small");
    let mut file = OpenOptions::new().write(true).open(directory.join("hosts"))?;
    Ok(file.write_all(format!("{hosts:\n<SIZE$}").as_bytes())?)
}
