//! The three `*socket.*.buffer.bytes`.
//!
//! A fixed size ends the kernel's own tuning, which reaches 4 MiB and more. So only larger sizes count, and only if the
//! kernel grants them: it cuts others to a limit that is far smaller by default.

use std::{io, os::fd::AsFd, sync::Once};

use metadata::config::{BrokerLayers, ServerConfig};
use socket2::SockRef;

use crate::platform;

const TUNED_MAX: usize = 4 << 20;

/// A config, the kernel's limit for it, and whether the log has said that this is too low.
pub(super) struct BufferSize(&'static str, &'static str, Once);

pub(super) static SEND: BufferSize = BufferSize("socket.send.buffer.bytes", "wmem_max", Once::new());
pub(super) static RECEIVE: BufferSize = BufferSize("socket.receive.buffer.bytes", "rmem_max", Once::new());
pub(super) static REPLICA: BufferSize = BufferSize("replica.socket.receive.buffer.bytes", "rmem_max", Once::new());

impl BufferSize {
    pub(super) fn apply(&self, config: &ServerConfig, socket: &impl AsFd) -> io::Result<()> {
        let Self(name, limit, warning) = self;
        let Ok(bytes @ TUNED_MAX..) = usize::try_from(BrokerLayers::of_file(&config.file).int(name)) else {
            return Ok(());
        };
        let most = platform::read_proc(&format!("sys/net/core/{limit}"));
        match most.and_then(|text| text.trim().parse::<usize>().ok()) {
            _ if bytes == TUNED_MAX => Ok(()),
            Some(most) if most < bytes => {
                warning.call_once(|| tracing::warn!("{name} has no effect, because net.core.{limit} is only {most}"));
                Ok(())
            }
            _ if std::ptr::eq(self, &SEND) => SockRef::from(socket).set_send_buffer_size(bytes),
            _ => SockRef::from(socket).set_recv_buffer_size(bytes),
        }
    }
}
