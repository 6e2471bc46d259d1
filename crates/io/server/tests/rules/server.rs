//! A whole server with its sockets and threads, on a real disk, for what only those can show.
//!
//! Nothing here depends on how quick the machine is: what is waited for comes, or the connection is closed; the timeout
//! only ends a test that has failed.

use std::{
    io::{ErrorKind, Read, Write},
    net::{Shutdown, SocketAddr, TcpStream},
    time::Duration,
};

use metadata::config::ServerConfig;
use milena_server::runtime::Server;
use protocol::{
    Decode, Encode, ErrorCode,
    api::Request,
    messages::create_topics::{CreatableTopic, CreateTopicsRequest},
};
use storage::disk::OsDisk;
use tempfile::TempDir;

use crate::requests::{CLUSTER, Settings, config, decode_frame, format_dirs_of};

/// How long a test waits for what has to come.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A server in a directory that goes with it.
pub(crate) struct TestServer {
    server: Option<Server>,
    address: SocketAddr,
    dir: TempDir,
}

/// The settings of a server in `dir`: Kafka's defaults, any free port, and `settings` on top.
pub(crate) fn settings_in(dir: &TempDir, settings: &[(&'static str, &'static str)]) -> Settings {
    let path: &'static str = dir.path().display().to_string().leak();
    let listeners = ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0");
    [listeners, ("log.dirs", path)].into_iter().chain(settings.iter().copied()).collect()
}

impl TestServer {
    /// A server with these settings.
    pub(crate) fn with(settings: &[(&'static str, &'static str)]) -> Self {
        let mut server = Self::closed(settings);
        server.open();
        server
    }

    /// The same before clients can connect.
    pub(crate) fn closed(settings: &[(&'static str, &'static str)]) -> Self {
        Self::closed_in(CLUSTER, settings, |_| ())
    }

    /// The same in any cluster. `adjust` sets what only the command line derives from a file.
    pub(crate) fn closed_in(
        cluster_id: &'static str,
        settings: &[(&'static str, &'static str)],
        adjust: impl FnOnce(&mut ServerConfig),
    ) -> Self {
        let dir = TempDir::new().expect("a temporary directory");
        let mut config = config(&settings_in(&dir, settings));
        adjust(&mut config);
        format_dirs_of(cluster_id, &OsDisk, &config);
        let server = Server::start(config).expect("a server starts");
        let address = server.listeners()[0].address;
        Self { server: Some(server), address, dir }
    }

    /// Lets clients connect, once the node is up.
    pub(crate) fn open(&mut self) {
        let server = self.server.as_mut().expect("it runs");
        assert_eq!(server.open().expect("nobody else has the port"), None, "nothing is wrong");
    }

    /// A metric that counts something, with its labels if it has any. It takes `milena.http.listener`.
    pub(crate) fn metric(&self, name: &str) -> u64 {
        self.measured(name) as u64
    }

    /// A metric, with its labels if it has any.
    pub(crate) fn measured(&self, name: &str) -> f64 {
        let answer = self.metrics("");
        let value = answer.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.unwrap_or_else(|| panic!("no {name}")).parse().expect("a number")
    }

    /// The response to a scrape with these headers, each of which ends its line.
    pub(crate) fn metrics(&self, headers: &str) -> String {
        self.page("/metrics", headers)
    }

    /// The same for another path.
    pub(crate) fn page(&self, path: &str, headers: &str) -> String {
        let address = self.server().http().expect("the metrics are served");
        let mut stream = TcpStream::connect(address).expect("the metrics are served");
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).expect("a request");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        answer
    }

    /// The server itself.
    pub(crate) fn server(&self) -> &Server {
        self.server.as_ref().expect("it runs")
    }

    /// Its directory.
    pub(crate) fn dir(&self) -> &TempDir {
        &self.dir
    }

    /// Where it listens.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Connects.
    pub(crate) fn connect(&self) -> Client {
        self.connect_to(self.address)
    }

    /// Where its controller listens.
    pub(crate) fn controller(&self) -> SocketAddr {
        let bound = self.server().listeners().iter().find(|bound| bound.is_controller);
        bound.expect("it has a controller").address
    }

    /// Connects to another address that is the server's.
    pub(crate) fn connect_to(&self, address: SocketAddr) -> Client {
        Client::to(address)
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop().expect("a clean stop");
        }
    }
}

/// A connection that speaks frames.
pub(crate) struct Client {
    stream: TcpStream,
    correlation_id: i32,
}

impl Client {
    /// Connects with a server.
    pub(crate) fn to(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).expect("the server accepts");
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
        stream.set_write_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
        Self { stream, correlation_id: 0 }
    }

    /// Sends bytes; whether the other end still takes them does not matter here.
    pub(crate) fn send(&mut self, bytes: &[u8]) {
        if let Err(error) = self.stream.write_all(bytes) {
            let is_closed = matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset);
            assert!(is_closed, "sending: {error}");
        }
    }

    /// Sends a request. Returns its number.
    pub(crate) fn request<'a, R: Request<'a> + Encode>(&mut self, version: i16, request: &R) -> i32 {
        self.correlation_id += 1;
        let frame = protocol::api::request_frame(request, version, self.correlation_id, Some("tester".into()));
        self.send(&frame.expect("a request"));
        self.correlation_id
    }

    /// The next frame, with its size; `None` if the connection is closed.
    pub(crate) fn receive(&mut self) -> Option<Vec<u8>> {
        let mut size = [0; 4];
        self.fill(&mut size)?;
        let mut frame = vec![0; 4 + u32::from_be_bytes(size) as usize];
        frame[..4].copy_from_slice(&size);
        self.fill(&mut frame[4..])?;
        Some(frame)
    }

    fn fill(&mut self, buffer: &mut [u8]) -> Option<()> {
        match self.stream.read_exact(buffer) {
            Ok(()) => Some(()),
            Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => None,
            Err(error) => panic!("receiving: {error}"),
        }
    }

    /// The number of the request that the next frame answers.
    pub(crate) fn next_answered(&mut self) -> i32 {
        let frame = self.receive().expect("an answer");
        i32::from_be_bytes(frame[4..8].try_into().expect("four bytes"))
    }

    /// Sends a request and gives the answer.
    pub(crate) fn ask<R>(&mut self, version: i16, request: &R) -> R::Response
    where
        R: Request<'static> + Encode,
        R::Response: Decode<'static>,
    {
        self.try_ask(version, request).expect("an answer")
    }

    /// Sends a request and gives the answer, or nothing if the connection is closed.
    pub(crate) fn try_ask<R>(&mut self, version: i16, request: &R) -> Option<R::Response>
    where
        R: Request<'static> + Encode,
        R::Response: Decode<'static>,
    {
        self.request(version, request);
        Some(decode_frame::<R>(version, self.receive()?))
    }

    /// Sends no more.
    pub(crate) fn half_close(&self) {
        self.stream.shutdown(Shutdown::Write).expect("a socket can be half closed");
    }

    /// Asserts that the other end closes the connection and sends nothing more.
    pub(crate) fn assert_closed(&mut self, why: &str) {
        let got = self.receive();
        assert!(got.is_none(), "{why}: got {got:?}");
    }

    /// Asserts that the other end is still there.
    pub(crate) fn assert_open(&mut self) {
        use protocol::messages::api_versions::ApiVersionsRequest;
        self.ask(0, &ApiVersionsRequest::default());
    }
}

/// Makes the topic `t` of one partition.
pub(crate) fn make_topic(client: &mut Client) {
    let topic =
        CreatableTopic { name: "t".into(), num_partitions: 1, replication_factor: 1, ..CreatableTopic::default() };
    let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    assert_eq!(client.ask(7, &request).topics[0].error_code, ErrorCode::NONE);
}
