//! What TLS costs besides encryption: full handshakes, and the memory of connections that wait.

use std::path::Path;

use anyhow::{Context, Result};
use protocol::messages::api_versions::ApiVersionsRequest;
use testkit::certificates::{Certificates, Keys};

use crate::{
    rows::turns,
    system::{Launch, System},
    table::{self, Better, Column, Measured, Spread},
    usage::{cpu_seconds, resident_mib},
    wire::Connection,
};

/// Connections in a pass. Their CPU time has to be well above the step of the clock, which is 10 ms.
const CONNECTIONS: usize = 300;
/// Passes to warm up a JVM, and for the brokers to get the memory that they keep.
const WARM_PASSES: usize = 3;
/// Connections that wait. With more, this process would have too many files open on many machines.
const WAITING: usize = 800;

/// Opens connections to each broker, first with RSA and then with P-256; prints the results.
pub(crate) fn run(launches: &mut [Launch], rounds: usize, home: &Path) -> Result<()> {
    let of_other_rows = launches.first().and_then(|launch| launch.certificates.clone());
    for (name, keys) in [("RSA 2,048", Keys::Rsa), ("P-256", Keys::P256)] {
        let certificates = Certificates::make_with(&home.join(format!("{keys:?}")), keys)?;
        let mut systems = Vec::new();
        for launch in launches.iter_mut() {
            launch.certificates = Some(certificates.clone());
            systems.push(System::start(launch)?);
        }
        let mut measured: Vec<Measured> = systems.iter().map(|system| (system.name.clone(), Vec::new())).collect();
        for system in &systems {
            for _ in 0..WARM_PASSES {
                handshakes(system).with_context(|| system.name.clone())?;
            }
        }
        for round in 0..rounds {
            for at in turns(round, systems.len()) {
                let cost = handshakes(&systems[at]).with_context(|| systems[at].name.clone())?;
                eprintln!("{name} {}/{rounds} {}: {cost:.2} ms", round + 1, systems[at].name);
                measured[at].1.push(vec![cost]);
            }
        }
        let column = Column { head: "broker CPU ms", digits: 2, better: Better::Less };
        table::compare(&format!("A full handshake with {name}, and one request"), &[column], &measured)?;
        if keys == Keys::Rsa {
            wait(&systems, rounds)?;
        }
    }
    launches.iter_mut().for_each(|launch| launch.certificates.clone_from(&of_other_rows));
    Ok(())
}

/// The CPU time of the broker for a connection, in milliseconds.
fn handshakes(system: &System) -> Result<f64> {
    let pid = system.pid.to_string();
    let before = cpu_seconds(&pid)?;
    for _ in 0..CONNECTIONS {
        open(system)?;
    }
    Ok((cpu_seconds(&pid)? - before) * 1000.0 / CONNECTIONS as f64)
}

fn open(system: &System) -> Result<Connection> {
    let mut connection = Connection::open(&system.target)?;
    connection.call(&ApiVersionsRequest::default())?;
    Ok(connection)
}

/// Measures how much memory connections take that have had one request and wait for the next.
fn wait(systems: &[System], rounds: usize) -> Result<()> {
    let mut lines = Vec::new();
    for system in systems {
        let mut sizes = Vec::new();
        for _ in 0..rounds {
            let before = resident_mib(system.pid)?;
            let waiting = (0..WAITING).map(|_| open(system)).collect::<Result<Vec<_>>>()?;
            sizes.push((resident_mib(system.pid)? - before) * 1024.0 / WAITING as f64);
            drop(waiting);
        }
        // Later rounds use memory that the first one has left.
        lines.push(vec![system.name.clone(), format!("{:.1}", sizes[0]), format!("{:.1}", Spread::of(sizes))]);
    }
    let head = ["", "first time, KiB each", "all rounds, KiB each"];
    table::print(&format!("Memory that {WAITING} idle connections with TLS add to a broker"), &head, &lines);
    Ok(())
}
