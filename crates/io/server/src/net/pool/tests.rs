use std::{
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream},
    os::fd::AsFd as _,
    sync::mpsc,
};

use parking_lot::RwLock;
use tokio::{runtime::Runtime, sync::oneshot};

use super::*;
use crate::platform::Interest;

/// Only a test that fails waits this long.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

fn pool(size: usize) -> (Arc<Pool>, Runtime) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_time().build().unwrap();
    (Pool::start("test", size, Clock::start(), runtime.handle().clone()).unwrap(), runtime)
}

/// A client whose bytes come back, each after `before` was called.
fn echo(pool: &Arc<Pool>, before: impl Fn() + Send + 'static) -> (TcpStream, Task<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    client.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let stream = listener.accept().unwrap().0;
    stream.set_nonblocking(true).unwrap();
    let socket = Socket::new(stream, pool).unwrap();
    let serve = poll_fn(move |cx| {
        let mut byte = [0];
        while socket.may_read() {
            match socket.read(&mut byte).unwrap() {
                Some(0) => return Poll::Ready(()),
                Some(_) => {
                    before();
                    rustix::io::write(&socket, &byte).unwrap();
                }
                None => {}
            }
        }
        socket.wake_when_readable(cx).unwrap();
        Poll::Pending
    });
    (client, pool.spawn(serve))
}

fn is_answered(client: &mut TcpStream) -> bool {
    client.read_exact(&mut [0]).is_ok()
}

#[test]
fn however_many_tasks_block_the_others_are_served() {
    let (pool, _runtime) = pool(2);
    let (disk, (tell, blocked)) = (Arc::new(RwLock::new(())), mpsc::channel());
    let frozen = disk.write();
    let (mut other, _task) = echo(&pool, || ());
    let mut waiting = Vec::new();
    for _ in 0..50 {
        let (disk, tell) = (Arc::clone(&disk), tell.clone());
        let (mut client, task) =
            echo(&pool, move || tell.send(()).map(|()| blocking::during(|| drop(disk.read()))).unwrap());
        client.write_all(b"x").unwrap();
        blocked.recv_timeout(WAIT_TIMEOUT).expect("a thread takes it");
        waiting.push((client, task));
        other.write_all(b"x").unwrap();
        assert!(is_answered(&mut other), "beside {} that wait", waiting.len());
    }
    drop(frozen);
    assert!(waiting.iter_mut().all(|(client, _)| is_answered(client)));
    pool.stop(WAIT_TIMEOUT);
    assert_eq!(pool.state.lock().threads, 0);
}

#[test]
fn waiting_for_a_lock_adds_threads_only_after_a_standstill() {
    let (pool, _runtime) = pool(2);
    let lock = Arc::new(RwLock::new(()));
    let held = lock.write();
    let contend = |_| {
        let lock = Arc::clone(&lock);
        let (mut client, task) = echo(&pool, move || drop(lock.read()));
        client.write_all(b"x").unwrap();
        (client, task)
    };
    let mut waiting = (0..4).map(contend).collect::<Vec<_>>();
    loop {
        let state = pool.state.lock();
        if state.watch.last_standstill.is_some() {
            break;
        }
        assert_eq!(state.threads, 2, "after {} checks", state.watch.standstill);
        drop(state);
        server_common::Notify::default().pause(Duration::from_millis(1));
    }
    let (mut other, _task) = echo(&pool, || ());
    other.write_all(b"x").unwrap();
    assert!(is_answered(&mut other), "a wait that nobody announced must not stop the pool");
    drop(held);
    assert!(waiting.iter_mut().all(|(client, _)| is_answered(client)));
    pool.stop(WAIT_TIMEOUT);
}

#[test]
fn a_task_runs_although_the_one_that_woke_it_blocks() {
    let (pool, _runtime) = pool(2);
    let ((wake, woken), (release, released), (tell, told)) = (oneshot::channel(), mpsc::channel(), mpsc::channel());
    let (is_waiting, waits) = mpsc::channel();
    let _second = pool.spawn(async move {
        is_waiting.send(()).unwrap();
        woken.await.map(|()| release.send(())).unwrap().unwrap();
    });
    waits.recv().unwrap();
    while pool.state.lock().idle < 2 {
        thread::yield_now();
    }
    let _first = pool.spawn(async move {
        wake.send(()).unwrap();
        tell.send(released.recv_timeout(WAIT_TIMEOUT)).unwrap();
    });
    assert_eq!(told.recv().unwrap(), Ok(()));
    pool.stop(WAIT_TIMEOUT);
}

#[test]
fn tasks_that_never_wait_keep_no_socket_waiting() {
    let (pool, _runtime) = pool(1);
    let busy = [(); 3].map(|()| {
        let own = Arc::clone(&pool);
        pool.spawn(async move {
            loop {
                own.next_turn().await;
            }
        })
    });
    let (mut client, _task) = echo(&pool, || ());
    for _ in 0..10 {
        client.write_all(b"x").unwrap();
        assert!(is_answered(&mut client));
    }
    drop(busy);
    pool.stop(WAIT_TIMEOUT);
}

#[test]
fn a_task_that_is_dropped_closes_its_socket_and_a_panic_ends_only_its_task() {
    let (pool, runtime) = pool(1);
    let (mut failing, task) = echo(&pool, || panic!("on purpose"));
    failing.write_all(b"x").unwrap();
    assert!(runtime.block_on(runtime.spawn(task)).unwrap_err().is_panic());
    let (mut client, task) = echo(&pool, || ());
    client.write_all(b"x").unwrap();
    assert!(is_answered(&mut client));
    drop(task);
    assert_eq!(client.read(&mut [0]).unwrap(), 0);
    pool.stop(WAIT_TIMEOUT);
}

/// Both ends of a connection, and a poller for the server's end, which has unread bytes.
fn watched() -> (TcpStream, TcpStream, Poller) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (server, poller) = (listener.accept().unwrap().0, Poller::new().unwrap());
    client.write_all(b"x").unwrap();
    server.peek(&mut [0]).unwrap();
    poller.add(server.as_fd()).unwrap();
    (client, server, poller)
}

fn events(poller: &Poller, wait: Wait) -> Vec<Event> {
    let mut found = Vec::new();
    poller.wait(&mut Events::new(), wait, |event| found.push(event));
    found
}

#[test]
fn a_socket_that_is_already_readable_is_reported_once_per_request() {
    let (_client, server, poller) = watched();
    for _ in 0..2 {
        poller.arm(server.as_fd(), Interest::Read).unwrap();
        assert!(matches!(events(&poller, Wait::Never)[..], [Event::Socket { is_readable: true, .. }]));
        assert_eq!(events(&poller, Wait::Never), []);
    }
}

#[test]
fn a_close_is_noticed_behind_unread_bytes() {
    let (client, server, poller) = watched();
    poller.arm(server.as_fd(), Interest::Close).unwrap();
    assert_eq!(events(&poller, Wait::Never), [], "the task would spin");
    assert!(!poller.is_closed(server.as_fd()).unwrap());
    drop(client);
    assert!(matches!(events(&poller, Wait::ForOne)[..], [Event::Socket { .. }]));
    assert!(poller.is_closed(server.as_fd()).unwrap());
}
