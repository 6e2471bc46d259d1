//! All [clients](crate::clients) try their features on one node, which restarts halfway.

use std::{
    path::Path,
    sync::{Mutex, PoisonError},
    thread,
};

use anyhow::Result;
use testkit::node::Node;

use super::{Against, Context, recorded};
use crate::{
    clients::{CLIENTS, Client, Endpoint, Phase, Program},
    recorder::Recorder,
    report::{Outcome, Report},
};

/// Clients wait more than they compute.
const CONCURRENT_CLIENTS: usize = 3;

pub fn run(cx: &mut Context) -> Result<()> {
    let is_named = |name: &str| cx.options.only.iter().any(|only| only == name);
    let wants_all = is_named(&cx.name) || !CLIENTS.iter().any(|client| is_named(client.name));
    let mut ready = Vec::new();
    for client in CLIENTS.iter().filter(|client| wants_all || is_named(client.name)) {
        match client.install(&cx.home) {
            Ok(program) => ready.push((client, program)),
            Err(error) => cx.report.record(client.name, "installation", Err(error)),
        }
    }
    if ready.is_empty() {
        return Ok(());
    }
    let recorder = Recorder::start()?;
    let mut node = Node::behind(cx.product()?, &cx.home.join("node"), recorder.address())?;
    recorder.lead_to(node.address());
    for phase in [Phase::Before, Phase::After] {
        node.start()?;
        run_clients(&ready, &recorder.address(), phase, &mut cx.report);
        node.stop()?;
    }
    match cx.options.against {
        Against::Milena => {
            cx.report.record("wire", "what clients sent", recorded::verify(&cx.milena, &recorder.kept()))
        }
        Against::Kafka => {
            let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../pure/protocol/tests/recorded.tsv");
            recorded::save(&file, &recorder.kept())?;
        }
    }
    cx.dump_log(&node.data(), "after the clients");
    Ok(())
}

fn run_clients(clients: &[(&Client, Program)], address: &str, phase: Phase, report: &mut Report) {
    let (queue, report) = (Mutex::new(clients.iter()), Mutex::new(report));
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
    let work = || {
        while let Some((client, program)) = next() {
            let prefix = format!("{}-", client.name);
            let endpoint = Endpoint { bootstrap: address.to_owned(), prefix, login: None, tls: None };
            client.walk(program, &endpoint, phase, &mut |feature, outcome: Outcome| {
                println!("{}, {feature}: {outcome:?}", client.name);
                report.lock().unwrap_or_else(PoisonError::into_inner).add(client.name, feature, outcome);
            });
        }
    };
    thread::scope(|scope| (0..CONCURRENT_CLIENTS).for_each(|_| drop(scope.spawn(work))));
}
