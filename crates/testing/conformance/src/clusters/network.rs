//! A network namespace for each node, all on one bridge, so that a link can be cut in one direction without anybody
//! hearing of it, as when a cable or a switch fails.
//!
//! This program and the clients are beside the bridge. To leave the machine's own network alone, the program first
//! starts itself again in a namespace of its own ([`run_inside`]).

use std::{
    process::{Command, ExitStatus},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use testkit::process;

use crate::{dependencies::IP, report::Skip};

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs this program again with the same arguments and one more, in a network of its own.
pub(super) fn run_inside(marker: &str) -> Result<ExitStatus> {
    IP.install()?;
    let is_permitted = process::succeeds("unshare", &["--net", "true"]);
    ensure!(is_permitted, Skip::Unsupported("permission to create network namespaces".to_owned()));
    let program = std::env::current_exe()?;
    let mut unshare = Command::new("unshare");
    unshare.arg("--net").arg(program).args(std::env::args_os().skip(1)).arg(marker);
    unshare.status().context("starting unshare")
}

fn ip(words: &str) -> Result<()> {
    let output = process::run(Command::new("ip").args(words.split(' ')), "", WAIT_TIMEOUT)?;
    output.success().map(drop).with_context(|| format!("ip {words}"))
}

/// The bridge and the namespaces. They go when this is dropped.
#[derive(Debug)]
pub(super) struct Network(Vec<String>);

impl Network {
    /// Makes namespaces for so many nodes.
    pub(super) fn of(count: usize) -> Result<Network> {
        ip("link set lo up")?;
        ip("link add bridge type bridge")?;
        ip("addr add 10.77.0.254/24 dev bridge")?;
        ip("link set bridge up")?;
        let mut network = Network(Vec::new());
        for place in 0..count {
            let name = format!("milena-{}-{place}", std::process::id());
            ip(&format!("netns add {name}"))?;
            network.0.push(name.clone());
            ip(&format!("link add node{place} type veth peer name eth0 netns {name}"))?;
            ip(&format!("link set node{place} master bridge up"))?;
            ip(&format!("-n {name} addr add {}/24 dev eth0", host(place)))?;
            ip(&format!("-n {name} link set eth0 up"))?;
            ip(&format!("-n {name} link set lo up"))?;
        }
        Ok(network)
    }

    /// The words before a command that is to run at this node.
    pub(super) fn prefix(&self, place: usize) -> Vec<String> {
        ["ip", "netns", "exec", &self.0[place]].map(str::to_owned).to_vec()
    }

    /// Lets nothing get from one node to another, or everything again.
    pub(super) fn cut(&self, from: usize, to: usize, is_cut: bool) -> Result<()> {
        let verb = if is_cut { "add" } else { "del" };
        ip(&format!("-n {} route {verb} blackhole {}/32", self.0[from], host(to)))
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for name in &self.0 {
            let _ = ip(&format!("netns del {name}"));
        }
    }
}

/// The address of a node.
pub(super) fn host(place: usize) -> String {
    format!("10.77.0.{}", place + 1)
}
