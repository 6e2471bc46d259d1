//! Lets one test build run both implementations: `portable` if `MILENA_TEST_PORTABLE` is set, and otherwise `linux`.

use std::{
    io::{self, IoSlice},
    os::fd::BorrowedFd,
    path::PathBuf,
    sync::LazyLock,
};

use rustix::{io::Result, process::Rlimit};
use storage::blocking::ThreadId;

use super::{Event, Interest, Wait, linux, portable};

static IS_PORTABLE: LazyLock<bool> = LazyLock::new(|| std::env::var_os("MILENA_TEST_PORTABLE").is_some());

macro_rules! functions {
    ($(fn $name:ident($($arg:ident: $type:ty),*) -> $output:ty;)*) => {$(
        pub(crate) fn $name($($arg: $type),*) -> $output {
            if *IS_PORTABLE { portable::$name($($arg),*) } else { linux::$name($($arg),*) }
        }
    )*};
}

macro_rules! methods {
    ($(fn $name:ident(&self $(, $arg:ident: $type:ty)*) -> $output:ty;)*) => {$(
        pub(crate) fn $name(&self $(, $arg: $type)*) -> $output {
            match self {
                Self::Linux(poller) => poller.$name($($arg),*),
                Self::Portable(poller) => poller.$name($($arg),*),
            }
        }
    )*};
}

functions! {
    fn send(socket: BorrowedFd<'_>, bytes: &[u8]) -> Result<usize>;
    fn send_vectored(socket: BorrowedFd<'_>, pieces: &[IoSlice<'_>], has_more: bool) -> Result<usize>;
    fn send_file(socket: BorrowedFd<'_>, file: BorrowedFd<'_>, position: u64, len: usize) -> Result<usize>;
    fn read_cached(file: BorrowedFd<'_>, into: &mut [u8], position: u64) -> Result<usize>;
    fn read_ahead(file: BorrowedFd<'_>, position: u64, len: u64) -> Result<()>;
    fn thread_id() -> ThreadId;
    fn current_cpu() -> Option<usize>;
    fn memory_bytes() -> Option<u64>;
    fn open_files_ceiling(limit: Rlimit) -> Option<u64>;
    fn proc_path(path: &str) -> Option<PathBuf>;
    fn may_catch_hangup() -> bool;
}

pub(crate) enum Poller {
    Linux(linux::Poller),
    Portable(portable::Poller),
}

pub(crate) struct Events(linux::Events, portable::Events);

impl Events {
    pub(crate) fn new() -> Self {
        Self(linux::Events::new(), portable::Events::new())
    }
}

impl Poller {
    pub(crate) fn new() -> io::Result<Self> {
        if *IS_PORTABLE { portable::Poller::new().map(Self::Portable) } else { linux::Poller::new().map(Self::Linux) }
    }

    methods! {
        fn add(&self, socket: BorrowedFd<'_>) -> io::Result<()>;
        fn arm(&self, socket: BorrowedFd<'_>, interest: Interest) -> io::Result<()>;
        fn is_closed(&self, socket: BorrowedFd<'_>) -> io::Result<bool>;
        fn ring(&self) -> ();
    }

    pub(crate) fn wait(&self, events: &mut Events, wait: Wait, handle: impl FnMut(Event)) {
        match self {
            Self::Linux(poller) => poller.wait(&mut events.0, wait, handle),
            Self::Portable(poller) => poller.wait(&mut events.1, wait, handle),
        }
    }
}
