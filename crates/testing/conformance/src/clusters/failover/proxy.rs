//! A TCP proxy that can stop forwarding. To its users, that looks like a firewall that drops packets.

use std::{
    io::{self, Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, PoisonError, RwLock, RwLockWriteGuard},
    thread,
};

/// Forwarding holds the lock for reading.
type Gate = RwLock<()>;

pub(super) struct Proxy {
    pub(super) address: SocketAddr,
    pub(super) target: String,
    gate: Arc<Gate>,
}

impl Proxy {
    pub(super) fn start(target: String) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let proxy = Self { address: listener.local_addr()?, target: target.clone(), gate: Arc::default() };
        let gate = Arc::downgrade(&proxy.gate);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Some(gate) = gate.upgrade() else { return };
                // If the node is not up yet, the client's connection closes.
                _ = TcpStream::connect(&target).and_then(|server| join(client, server, &gate));
            }
        });
        Ok(proxy)
    }

    /// Holds back all traffic until the result is dropped.
    pub(super) fn block(&self) -> RwLockWriteGuard<'_, ()> {
        self.gate.write().unwrap_or_else(PoisonError::into_inner)
    }
}

fn join(client: TcpStream, server: TcpStream, gate: &Arc<Gate>) -> io::Result<()> {
    for (mut from, mut to) in [(client.try_clone()?, server.try_clone()?), (server, client)] {
        to.set_nodelay(true)?;
        let gate = Arc::clone(gate);
        thread::spawn(move || {
            let mut buffer = vec![0; 1 << 16];
            loop {
                let length = from.read(&mut buffer).unwrap_or(0);
                drop(gate.read());
                if length == 0 || to.write_all(&buffer[..length]).is_err() {
                    return to.shutdown(Shutdown::Both);
                }
            }
        });
    }
    Ok(())
}
