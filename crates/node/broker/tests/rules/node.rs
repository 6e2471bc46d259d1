//! A whole broker on a simulated disk, handled by one thread and without waiting for anything.
//!
//! Its clock stands still while there is work. An answer that has to wait is polled; when nothing is left to do the
//! clock goes on to the next thing that is due, so that a fetch of thirty seconds costs none, and how long it took can
//! be asserted exactly.

use std::{
    cell::{Cell, RefCell},
    marker::PhantomData,
    net::SocketAddr,
    path::PathBuf,
    sync::Arc,
    task::{Poll, Waker},
    time::Duration,
};

use broker::{
    dispatch::{dispatch, record_handler_time},
    node::{Node, OpenError},
    work::{LIST, Step, Worker},
};
use protocol::{
    Decode, Encode, ErrorCode,
    api::{self, Request},
    messages::{
        create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
        fetch::PartitionData,
        list_offsets::ListOffsetsPartitionResponse,
        produce::PartitionProduceResponse,
    },
    sorted::SortedMap,
    types::{Monotonic, Now, Timestamp, Uuid},
    visits,
};
use server_common::{DelayedResponse, Peer, Principal, ResponseAction, ResponseFrame};
use storage::{Disk, disk::FaultDisk};

use crate::{
    batches::{parse, values},
    effort::Cost,
    requests::{
        DIR, START, Settings, bytes, config, decode_frame, fetch_partition, fetch_request, format_dirs,
        list_offsets_request, only_fetched, only_produced, produce_request,
    },
};

/// Work that a test does itself where it wants any: it opens logs and reads them, as requests do.
const LEFT_TO_TESTS: [&str; 2] = ["opener", "scrubber"];

/// A node, its disk and its clock.
pub(crate) struct TestNode {
    pub(crate) node: Node,
    pub(crate) disk: FaultDisk,
    now: Cell<Now>,
    workers: RefCell<Vec<(&'static str, Box<dyn Worker>)>>,
    /// When the first of them wants to be called again.
    due: Cell<Option<Monotonic>>,
    /// So many steps more are done of moves between log directories.
    pub(crate) moves: Cell<usize>,
    /// What the node asks of itself as one broker of another is left to the test.
    pub(crate) keeps_own_requests: Cell<bool>,
    /// The workers of this name are left to the test.
    pub(crate) left_out: Cell<&'static str>,
    /// How many entries each kind of worker has visited.
    pub(crate) visited: RefCell<SortedMap<&'static str, usize>>,
    settings: Settings,
    pub(crate) peer: Peer,
    correlation_id: Cell<i32>,
}

/// What came of a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Got {
    /// A frame, with its size.
    Frame(Vec<u8>),
    /// Nothing, as asked.
    Nothing,
    /// The connection is closed.
    Closed,
}

/// A request that was sent.
pub(crate) enum Exchange {
    Done(Got),
    Waiting(Box<dyn DelayedResponse>),
}

/// A request that was sent and whose answer is not taken yet.
pub(crate) struct Asked<R> {
    version: i16,
    exchange: Exchange,
    request: PhantomData<R>,
}

impl<R> Asked<R> {
    /// Whether there is no answer yet.
    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.exchange, Exchange::Waiting(_))
    }

    /// Whether the next Produce of the connection has to wait for it.
    pub(crate) fn holds_up(&self) -> bool {
        matches!(&self.exchange, Exchange::Waiting(pending) if !pending.allows_pipelining())
    }
}

impl TestNode {
    /// A new node with Kafka's defaults.
    pub(crate) fn new() -> Self {
        Self::with(&[])
    }

    /// A new node with these settings.
    pub(crate) fn with(settings: &[(&'static str, &'static str)]) -> Self {
        let settings = settings.iter().copied().collect::<Settings>();
        let disk = FaultDisk::new(1);
        format_dirs(&disk, &config(&settings));
        Self::open(disk, settings, START).expect("a new node opens")
    }

    /// A node that opens what is on `disk`.
    pub(crate) fn open(disk: FaultDisk, settings: Settings, now: Now) -> Result<Self, OpenError> {
        let used = Arc::new(disk.clone());
        Self::open_on(used, disk, settings, now)
    }

    /// The same, where the node uses what is on `disk` through another one.
    pub(crate) fn open_on(
        used: Arc<dyn Disk>,
        disk: FaultDisk,
        settings: Settings,
        now: Now,
    ) -> Result<Self, OpenError> {
        // Each life has a seed of its own, or it would draw the incarnation id of the one before.
        let seed = disk.changes();
        let node = Node::open(config(&settings), used, seed, now)?;
        let peer = Peer::new(SocketAddr::from(([127, 0, 0, 1], 50_000)), "PLAINTEXT".into(), false);
        let here = LIST.iter().filter(|work| !LEFT_TO_TESTS.contains(&work.name));
        let workers = here.flat_map(|work| (0..work.workers(&node)).map(move |index| (work.name, (work.new)(index))));
        let opened = Self {
            workers: RefCell::new(workers.collect()),
            due: Cell::new(None),
            node,
            disk,
            now: Cell::new(now),
            moves: Cell::new(usize::MAX),
            keeps_own_requests: Cell::new(false),
            left_out: Cell::new(""),
            visited: RefCell::default(),
            settings,
            peer,
            correlation_id: Cell::new(0),
        };
        opened.work();
        Ok(opened)
    }

    /// Stops cleanly and starts again.
    pub(crate) fn restart(self) -> Self {
        self.node.close(self.now.get()).expect("a clean stop");
        self.start_again(FaultDisk::kill)
    }

    /// Is killed and starts again.
    pub(crate) fn kill(self) -> Self {
        self.start_again(FaultDisk::kill)
    }

    /// Loses power and starts again.
    pub(crate) fn lose_power(self) -> Self {
        self.start_again(FaultDisk::crash)
    }

    /// Loses power, and everything with it that was not synced, and starts again.
    pub(crate) fn lose_all_but_synced(self) -> Self {
        self.start_again(|disk| disk.crash_by(&mut |_| 0))
    }

    fn start_again(self, end: impl FnOnce(&FaultDisk)) -> Self {
        let Self { node, disk, now, settings, .. } = self;
        drop(node);
        end(&disk);
        Self::open(disk, settings, now.get()).expect("a node starts again")
    }

    /// Dies, and leaves what is needed to start again.
    pub(crate) fn die(self) -> (FaultDisk, Settings, Now) {
        let Self { node, disk, now, settings, .. } = self;
        drop(node);
        disk.kill();
        (disk, settings, now.get())
    }

    /// Lets `self` be asked on the controller's listener.
    pub(crate) fn on_controller(mut self) -> Self {
        self.peer.listener = "CONTROLLER".into();
        self.peer.is_controller_listener = true;
        self
    }

    /// Lets `self` be asked on another of the brokers' listeners.
    pub(crate) fn on_listener(mut self, name: &str) -> Self {
        self.peer.listener = name.into();
        self
    }

    /// Lets `self` be asked by this user from now on.
    pub(crate) fn log_in(&mut self, user: &str) {
        self.peer = self.new_peer().with_principal(Principal::user(user));
    }

    /// Later requests arrive on a connection that has presented the node's key.
    pub(crate) fn connect_as_node(&mut self) {
        let mut request = crate::requests::software("milena", "1");
        request.node_claim = self.node.identity().to_claim();
        let frame = self.frame(4, &request);
        self.reconnect();
        _ = broker::dispatch::handle_request(
            &self.node,
            &mut self.peer,
            None,
            &frame[api::FRAME_SIZE_LEN..],
            self.now.get(),
        );
    }

    /// Lets `self` be asked on a new connection.
    pub(crate) fn reconnect(&mut self) {
        self.peer = self.new_peer().with_principal((*self.peer.principal).clone());
    }

    /// Lets `self` be asked on another connection, and hands out the one before.
    pub(crate) fn swap_peer(&mut self, other: &mut Peer) {
        std::mem::swap(&mut self.peer, other);
    }

    pub(crate) fn new_peer(&self) -> Peer {
        Peer::new(self.peer.address, Arc::clone(&self.peer.listener), self.peer.is_controller_listener)
    }

    /// Handles a frame, with its size. Also returns until when that mutes the connection.
    pub(crate) fn receive(&mut self, frame: &[u8]) -> (ResponseAction, Monotonic) {
        (dispatch(&self.node, &self.peer, &frame[api::FRAME_SIZE_LEN..], self.now.get()), self.peer.take_muted_until())
    }

    /// Says how long the last request has taken in its handler.
    pub(crate) fn count_time(&mut self, ms: u64) {
        record_handler_time(&self.node, &mut self.peer, || Duration::from_millis(ms), self.now.get());
    }

    /// What time it is.
    pub(crate) fn now(&self) -> Now {
        self.now.get()
    }

    /// Milliseconds since the start.
    pub(crate) fn elapsed_ms(&self) -> u64 {
        self.now.get().mono.0 / 1_000_000
    }

    /// Lets time pass, and does what is due.
    pub(crate) fn pass_ms(&self, ms: u64) {
        let now = self.now.get();
        self.now.set(Now { mono: now.mono.plus_ms(ms), wall: Timestamp(now.wall.0 + ms as i64) });
        self.work();
    }

    /// Sets the wall clock, and that only, ahead or back.
    pub(crate) fn jump_ms(&self, ms: i64) {
        let now = self.now.get();
        self.now.set(Now { wall: Timestamp(now.wall.0 + ms), ..now });
    }

    /// Does what the node's threads would do: always the first thing in the list that there is to do.
    pub(crate) fn work(&self) {
        let now = self.now.get();
        let mut workers = self.workers.borrow_mut();
        'again: loop {
            self.due.set(None);
            let is_left_out = |name| match name {
                "mover" => self.moves.get() == 0,
                "errands" => self.keeps_own_requests.get(),
                _ => name == self.left_out.get(),
            };
            for (name, worker) in workers.iter_mut().filter(|(name, _)| !is_left_out(name)) {
                let mut step = Step::Idle;
                let visited = visits::count(|| step = worker.step(&self.node, now, &mut |_, _, _| true));
                if visited > 0 {
                    *self.visited.borrow_mut().entry(*name).or_default() += visited;
                }
                match step {
                    Step::Again => {
                        self.moves.set(self.moves.get() - usize::from(*name == "mover"));
                        continue 'again;
                    }
                    Step::SleepUntil(until) => self.due.set(self.due.get().into_iter().chain([until]).min()),
                    Step::Idle | Step::Done => {}
                }
            }
            return;
        }
    }

    /// Sweeps all partitions for work that the periodic tasks would never find.
    pub(crate) fn assert_no_missed_work(&self) {
        let missed = self.node.replicas.missed_work(self.now.get());
        assert!(missed.is_empty(), "{missed:?}");
    }

    /// Lets each of the node's threads do one step, if there is anything to do.
    pub(crate) fn work_once(&self) {
        for (_, worker) in self.workers.borrow_mut().iter_mut() {
            worker.step(&self.node, self.now.get(), &mut |_, _, _| true);
        }
    }

    /// Sends a frame, with its size.
    pub(crate) fn send_frame(&self, frame: &[u8]) -> Exchange {
        let answer = dispatch(&self.node, &self.peer, &frame[api::FRAME_SIZE_LEN..], self.now.get());
        match answer {
            ResponseAction::Send(response) => Exchange::Done(framed(response)),
            ResponseAction::Delay(pending) | ResponseAction::SendAndClose(pending, _) => {
                self.poll(Exchange::Waiting(pending))
            }
            ResponseAction::NoResponse => Exchange::Done(Got::Nothing),
            ResponseAction::Close(reason) => {
                eprintln!("closed: {reason}");
                Exchange::Done(Got::Closed)
            }
        }
    }

    /// What a request costs the thread that serves it, without what the node's threads do about it.
    pub(crate) fn measure(&self, frame: &[u8]) -> Cost {
        let clock = || {
            let ran = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
            Duration::new(ran.tv_sec as u64, ran.tv_nsec as u32)
        };
        let mut answer = None;
        let before = clock();
        let info = allocation_counter::measure(|| {
            answer = Some(dispatch(&self.node, &self.peer, &frame[api::FRAME_SIZE_LEN..], self.now.get()));
        });
        let mut cost = Cost { ran: clock() - before, allocated: info.bytes_total, held: info.bytes_max };
        match answer {
            Some(ResponseAction::Delay(mut pending)) => {
                self.work();
                let before = clock();
                let info = allocation_counter::measure(|| {
                    let _ = pending.poll(self.now.get(), Waker::noop());
                });
                cost.ran += clock() - before;
                cost.allocated += info.bytes_total;
                cost.held += info.bytes_max;
            }
            Some(ResponseAction::Close(reason)) => panic!("closed: {reason}"),
            _ => {}
        }
        cost
    }

    /// Does what there is to do now, and looks whether the answer is there.
    fn poll(&self, exchange: Exchange) -> Exchange {
        self.work();
        let Exchange::Waiting(mut pending) = exchange else { return exchange };
        match pending.poll(self.now.get(), Waker::noop()) {
            Poll::Ready(Ok(response)) => Exchange::Done(framed(response)),
            Poll::Ready(Err(reason)) => {
                eprintln!("closed: {reason}");
                Exchange::Done(Got::Closed)
            }
            Poll::Pending => Exchange::Waiting(pending),
        }
    }

    /// Lets time pass until the answer is there.
    pub(crate) fn finish(&self, mut exchange: Exchange) -> Got {
        for _ in 0..10_000 {
            exchange = self.poll(exchange);
            match exchange {
                Exchange::Done(got) => return got,
                Exchange::Waiting(ref pending) => {
                    let now = self.now.get();
                    let due = [pending.deadline(), self.due.get()].into_iter().flatten().min();
                    let ms = due.map_or(1, |due| due.since(now.mono).as_millis().max(1) as u64);
                    self.pass_ms(ms);
                }
            }
        }
        panic!("there is no answer after {:?}", self.now.get().mono);
    }

    /// Sends bytes as they are and lets time pass until the answer is there.
    pub(crate) fn exchange_frame(&self, frame: &[u8]) -> Got {
        self.finish(self.send_frame(frame))
    }

    /// The frame of a request.
    pub(crate) fn frame<'a, R: Request<'a> + Encode>(&self, version: i16, request: &R) -> Vec<u8> {
        self.frame_as("tester", version, request)
    }

    fn frame_as<'a, R: Request<'a> + Encode>(&self, client: &str, version: i16, request: &R) -> Vec<u8> {
        self.correlation_id.set(self.correlation_id.get() + 1);
        api::request_frame(request, version, self.correlation_id.get(), Some(client.into())).expect("a request")
    }

    /// Sends a request.
    pub(crate) fn start<R>(&self, version: i16, request: &R) -> Asked<R>
    where
        R: Request<'static> + Encode,
    {
        Asked { version, exchange: self.send_frame(&self.frame(version, request)), request: PhantomData }
    }

    /// Sends a request and does nothing else: what it wants synced is not.
    pub(crate) fn begin<R>(&self, version: i16, request: &R) -> Asked<R>
    where
        R: Request<'static> + Encode,
    {
        let frame = self.frame(version, request);
        let answer = dispatch(&self.node, &self.peer, &frame[api::FRAME_SIZE_LEN..], self.now.get());
        let exchange = match answer {
            ResponseAction::Send(response) => Exchange::Done(framed(response)),
            ResponseAction::Delay(pending) => Exchange::Waiting(pending),
            ResponseAction::NoResponse | ResponseAction::SendAndClose(..) | ResponseAction::Close(_) => {
                panic!("{} v{version} is not answered", R::NAME)
            }
        };
        Asked { version, exchange, request: PhantomData }
    }

    /// The answer that is there already.
    pub(crate) fn answer_now<R>(&self, asked: Asked<R>) -> R::Response
    where
        R: Request<'static>,
        R::Response: Decode<'static>,
    {
        let Exchange::Done(got) = asked.exchange else { panic!("there is no answer yet") };
        decode::<R>(asked.version, got)
    }

    /// Looks whether the answer to a request is there, without letting time pass.
    pub(crate) fn look<R>(&self, asked: Asked<R>) -> Asked<R> {
        Asked { exchange: self.poll(asked.exchange), ..asked }
    }

    /// The answer to a request.
    pub(crate) fn answer<R>(&self, asked: Asked<R>) -> R::Response
    where
        R: Request<'static>,
        R::Response: Decode<'static>,
    {
        decode::<R>(asked.version, self.finish(asked.exchange))
    }

    /// Sends a request and gives the answer.
    pub(crate) fn ask<R>(&self, version: i16, request: &R) -> R::Response
    where
        R: Request<'static> + Encode,
        R::Response: Decode<'static>,
    {
        self.answer(self.start(version, request))
    }

    /// Sends a request as the client of that name.
    pub(crate) fn ask_as<R>(&self, client: &str, version: i16, request: &R) -> R::Response
    where
        R: Request<'static> + Encode,
        R::Response: Decode<'static>,
    {
        decode::<R>(version, self.exchange_frame(&self.frame_as(client, version, request)))
    }

    /// Makes a topic.
    pub(crate) fn topic(&self, name: &'static str, partitions: i32, configs: &[(&'static str, &'static str)]) -> Uuid {
        let configs = configs
            .iter()
            .map(|(name, value)| CreatableTopicConfig { name: (*name).into(), value: Some((*value).into()) });
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: partitions,
            replication_factor: 1,
            configs: configs.collect(),
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
        let result = self.ask(7, &request).topics.remove(0);
        assert_eq!(result.error_code, ErrorCode::NONE, "{:?}", result.error_message);
        result.topic_id
    }

    /// Produces with acks=-1 at a version.
    pub(crate) fn produce_at(
        &self,
        version: i16,
        topic: &'static str,
        partition: i32,
        records: Vec<u8>,
    ) -> PartitionProduceResponse<'static> {
        let response = self.ask(version, &produce_request(-1, &[(topic, partition, records)]));
        only_produced(response)
    }

    /// Produces into partition 0 with acks=-1.
    pub(crate) fn produce(&self, topic: &'static str, records: Vec<u8>) -> PartitionProduceResponse<'static> {
        self.produce_at(11, topic, 0, records)
    }

    /// Produces into partition 0, which works. Returns the base offset.
    pub(crate) fn produced(&self, topic: &'static str, records: Vec<u8>) -> i64 {
        let response = self.produce(topic, records);
        assert_eq!(response.error_code, ErrorCode::NONE, "{:?}", response.error_message);
        response.base_offset.0
    }

    /// Fetches from a partition without waiting, as much as there is.
    pub(crate) fn fetch_from(&self, topic: &'static str, partition: i32, offset: i64) -> PartitionData<'static> {
        let request = fetch_request(&[(topic, &[fetch_partition(partition, offset)])]);
        only_fetched(self.ask(12, &request))
    }

    /// Fetches from partition 0 without waiting, as much as there is.
    pub(crate) fn fetch(&self, topic: &'static str, offset: i64) -> PartitionData<'static> {
        self.fetch_from(topic, 0, offset)
    }

    /// The bytes of partition 0 from an offset on.
    pub(crate) fn records(&self, topic: &'static str, offset: i64) -> Vec<u8> {
        let data = self.fetch(topic, offset);
        assert_eq!(data.error_code, ErrorCode::NONE);
        bytes(&data)
    }

    /// The values of all records in partition 0 from an offset on.
    pub(crate) fn all_values(&self, topic: &'static str, mut offset: i64) -> Vec<String> {
        let mut all = Vec::new();
        loop {
            let records = self.records(topic, offset);
            let Some(last) = parse(&records).last().map(|batch| batch.next_offset().0) else { return all };
            all.extend(values(&records));
            offset = last;
        }
    }

    /// The offset of a timestamp in partition 0.
    pub(crate) fn list_offset(
        &self,
        version: i16,
        topic: &'static str,
        timestamp: i64,
    ) -> ListOffsetsPartitionResponse {
        let request = list_offsets_request(0, &[(topic, &[(0, timestamp)])]);
        self.ask(version, &request).topics.remove(0).partitions.remove(0)
    }

    /// The names of the files of partition 0.
    pub(crate) fn files(&self, topic: &str) -> Vec<String> {
        let listed = storage::Disk::list(&self.disk, &self.path(&format!("{topic}-0"))).expect("it has a directory");
        listed.into_iter().map(|entry| entry.name).collect()
    }

    /// The base offsets of the segments of partition 0.
    pub(crate) fn segments(&self, topic: &str) -> Vec<i64> {
        let files = self.files(topic);
        files.iter().filter_map(|name| name.strip_suffix(".log")?.parse().ok()).collect()
    }

    /// The path of a file in the node's directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        PathBuf::from(DIR).join(name)
    }
}

fn framed(response: ResponseFrame) -> Got {
    Got::Frame(response.into_bytes().expect("the disk reads"))
}

/// The answer in a frame. It lives as long as the test.
fn decode<R>(version: i16, got: Got) -> R::Response
where
    R: Request<'static>,
    R::Response: Decode<'static>,
{
    let Got::Frame(frame) = got else { panic!("{} v{version} got {got:?}", R::NAME) };
    decode_frame::<R>(version, frame)
}
