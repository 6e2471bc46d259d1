//! The node's threads: one for each worker in the [list](broker::work::LIST). Their number depends on the
//! configuration.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    thread::{self, JoinHandle},
};

use protocol::types::Monotonic;

use super::Clock;
use broker::{
    node::Node,
    work::{LIST, Step, Throttler, Work},
};

/// A thread that runs one worker.
struct Thread {
    leaves: Arc<AtomicBool>,
    handle: JoinHandle<()>,
}

/// The threads for one kind of work.
struct ThreadGroup {
    work: &'static Work,
    threads: Vec<Thread>,
    /// Threads that were told to end because there were too many.
    leaving: Vec<Thread>,
}

impl ThreadGroup {
    /// Starts threads, or ends some. Those that end abandon their work, and the others take it over.
    fn adjust(&mut self, node: &Arc<Node>, clock: Clock) -> io::Result<()> {
        let wanted = self.work.workers(node);
        while self.threads.len() > wanted {
            let Some(thread) = self.threads.pop() else { break };
            thread.leaves.store(true, Ordering::Release);
            self.leaving.push(thread);
        }
        while self.threads.len() < wanted {
            let index = self.threads.len();
            let leaves = Arc::new(AtomicBool::new(false));
            let (node, work, is_leaving) = (Arc::clone(node), self.work, Arc::clone(&leaves));
            let body = move || run(&node, clock, work, index, &is_leaving);
            let name = if wanted == 1 { work.name.to_owned() } else { format!("{}-{index}", work.name) };
            let handle = thread::Builder::new().name(name).spawn(body)?;
            self.threads.push(Thread { leaves, handle });
        }
        Ok(())
    }

    /// Brings the number of threads in line with the configuration, and counts dead cleaners.
    fn look_at(&mut self, node: &Arc<Node>, clock: Clock) {
        if let Err(error) = self.adjust(node, clock) {
            tracing::error!(work = self.work.name, %error, "cannot start a thread");
        }
        if self.work.name == replica_manager::CLEANER_WORKER_NAME {
            node.replicas.cleaner.note_dead(self.threads.iter().filter(|thread| thread.handle.is_finished()).count());
        }
    }

    fn stop(&self, node: &Node) {
        self.threads.iter().for_each(|thread| thread.leaves.store(true, Ordering::Release));
        (0..self.threads.len()).for_each(|index| (self.work.notify)(node, index).close());
    }

    fn join(self) {
        for thread in self.threads.into_iter().chain(self.leaving) {
            if thread.handle.join().is_err() {
                tracing::error!(work = self.work.name, "a node thread panicked");
            }
        }
    }
}

/// Runs a worker until its work is over, or the thread should end.
fn run(node: &Node, clock: Clock, work: &Work, index: usize, leaves: &AtomicBool) {
    let _registered = crate::net::pool::register_thread();
    let (mut worker, notify) = ((work.new)(index), (work.notify)(node, index));
    let goes_on = || !leaves.load(Ordering::Acquire);
    let mut pay = |pace: &Throttler, bytes: u64, bytes_per_second: f64| {
        if let Some(until) = pace.record(bytes, bytes_per_second, clock.now().mono) {
            loop {
                let rest = until.since(clock.now().mono);
                if rest.is_zero() || !goes_on() {
                    break;
                }
                notify.pause(rest);
            }
        }
        goes_on()
    };
    while goes_on() {
        let running = work.begin_step(node);
        let step = worker.step(node, clock.now(), &mut pay);
        drop(running);
        match step {
            Step::Again => {}
            Step::SleepUntil(until) => notify.wait_until(Some(until), clock.now().mono),
            Step::Idle => notify.wait_until(None, Monotonic::default()),
            Step::Done => return,
        }
    }
    worker.leave(node, clock.now());
}

/// All threads of a node, and a `keeper` that adjusts their number.
pub(super) struct Threads {
    keeper: JoinHandle<()>,
    is_stopping: Arc<AtomicBool>,
    node: Arc<Node>,
}

impl Threads {
    /// Starts the threads.
    ///
    /// # Errors
    /// The system refused a thread. None is running then.
    pub(super) fn start(node: &Arc<Node>, clock: Clock) -> io::Result<Self> {
        let is_stopping = Arc::<AtomicBool>::default();
        let threads = (Arc::clone(node), Arc::clone(&is_stopping));
        let (tell, started) = mpsc::channel();
        let body = move || {
            let (node, is_stopping) = threads;
            let crew = |work| ThreadGroup { work, threads: Vec::new(), leaving: Vec::new() };
            let mut workers_changed = LIST.iter().map(crew).collect::<Vec<_>>();
            let all = workers_changed.iter_mut().try_for_each(|crew| crew.adjust(&node, clock));
            let mut goes_on = all.is_ok();
            tell.send(all).ok();
            while goes_on {
                // Waits for at most a second.
                node.workers_changed.wait_until(None, Monotonic::default());
                workers_changed.iter_mut().for_each(|crew| crew.look_at(&node, clock));
                goes_on = !is_stopping.load(Ordering::Acquire);
            }
            // Signal all of them first, then wait for each.
            workers_changed.iter().for_each(|crew| crew.stop(&node));
            workers_changed.into_iter().for_each(ThreadGroup::join);
        };
        let keeper = thread::Builder::new().name("keeper".to_owned()).spawn(body)?;
        started.recv().unwrap_or_else(|gone| Err(io::Error::other(gone)))?;
        Ok(Self { keeper, is_stopping, node: Arc::clone(node) })
    }

    /// Ends all threads, and waits for them.
    pub(super) fn stop(self) {
        self.is_stopping.store(true, Ordering::Release);
        self.node.workers_changed.close();
        if self.keeper.join().is_err() {
            tracing::error!("the supervisor thread panicked");
        }
    }
}
