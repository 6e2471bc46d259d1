//! Accepts browsers and serializers.
//!
//! The node's HTTP listener closes connections to let a health check in at once. Here a newcomer replaces only one that
//! is idle, because a page may follow new records for hours.

use std::{
    cell::{Cell, OnceCell, RefCell},
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use budget::{Budget, Exceeded};
use http::{Request, Response, Status, Upload};
use protocol::sorted::SortedMap;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    task::{AbortHandle, spawn_local},
    time::{Instant, sleep, timeout, timeout_at},
};

use crate::{Authority, Node, Options, api::Api, auth::Authenticator, memory, pages::Pages, rest};

/// For so long, a connection without a request may be a client that is about to send it.
const SILENT_MAX: Duration = Duration::from_secs(1);

/// After so long, a connection with TLS ends with its next response, and its client is judged anew.
const TLS_AGE_MAX: Duration = Duration::from_secs(60);

/// What browsers may do with a page: use our own style and script, and nothing else.
const PROTECTION: [(&str, &str); 4] = [
    ("cache-control", "no-store"),
    (
        "content-security-policy",
        "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src data:; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
];

struct Listener {
    options: Options,
    api: Api,
    pages: Pages,
    budget: Budget,
    /// The idle connections, the one that has been so for longest first, and from when on each may be replaced.
    idle: RefCell<SortedMap<u64, (Instant, AbortHandle)>>,
    last_number: Cell<u64>,
}

/// A connection.
pub(crate) struct Visitor {
    listener: Rc<Listener>,
    address: SocketAddr,
    has_tls: bool,
    certificate_subject: OnceCell<Arc<str>>,
    since: Instant,
    task: OnceCell<AbortHandle>,
    /// Its place among the idle ones.
    number: Cell<u64>,
}

impl Visitor {
    fn rest(&self) {
        self.work();
        self.listener.last_number.update(|number| number + 1);
        self.number.set(self.listener.last_number.get());
        let entry = self.task.get().map(|task| (self.number.get(), (Instant::now() + SILENT_MAX, task.clone())));
        self.listener.idle.borrow_mut().extend(entry);
    }

    /// From now on it keeps its place. One that sends its body slowly does not.
    pub(crate) fn work(&self) {
        self.listener.idle.borrow_mut().remove(&self.number.get());
    }

    async fn serve(&self, stream: TcpStream) {
        let answer = |request, upload| self.answer(request, upload);
        _ = stream.set_nodelay(true);
        // It does not matter if a client leaves early.
        match self.listener.options.tls.as_ref().map(|configs| configs()) {
            None => _ = http::converse(stream, answer).await,
            Some(None) => {}
            Some(Some(configs)) => {
                if let Ok(Ok(stream)) = timeout(http::CLIENT_TIMEOUT, tls::accept(stream, configs)).await {
                    if self.listener.options.authenticates_certificates
                        && let Some([certificate, ..]) = stream.get_ref().1.peer_certificates()
                    {
                        _ = self.certificate_subject.set(tls::subject(certificate).unwrap_or_default().into());
                    }
                    _ = http::converse(stream, answer).await;
                }
            }
        }
    }

    async fn answer(&self, request: Request, upload: Upload) -> Response {
        let Listener { options, api, pages, budget, .. } = &*self.listener;
        let is_page = options.has_pages() && is_for_console(options, &request);
        // The answer to a change must arrive, or the client would repeat it.
        let (must_arrive, account) = (request.only_reads().is_err(), budget.account());
        let response = match is_page {
            false => account.clone().attach(api.answer(options, self, request, upload)).await,
            true => account.clone().attach(pages.answer(self, request, upload)).await,
        };
        account.release_held();
        let mut response = account.enter(|| memory::count(response, must_arrive)).unwrap_or_else(|error| {
            let (status, why) = memory::rejection(error);
            rest::refusal(status, &why)
        });
        if response.status == Status::ServiceUnavailable && account.failure() == Some(Exceeded::Busy) {
            response.headers.push(("retry-after", "1".to_owned()));
        }
        response.keeps_connection &= !self.has_tls || self.since.elapsed() < TLS_AGE_MAX;
        let protection = PROTECTION.into_iter().filter(|(name, _)| is_page || name.starts_with("x-"));
        response.headers.extend(protection.map(|(name, value)| (name, value.to_owned())));
        if response.keeps_connection {
            self.rest();
        }
        response
    }
}

/// `/` is the registry's, except for browsers, and for programs that ask for the console's JSON.
fn is_for_console(options: &Options, request: &Request) -> bool {
    if request.path != "/" {
        return !registry::is_route(&request.path);
    }
    let wants_json = request.accept.contains("application/json") && !request.accept.contains("schemaregistry");
    request.accept.contains("text/html") || wants_json && options.anonymous.pages && options.is_own_name(&request.host)
}

/// Serves connections until the future is dropped. It needs a `LocalSet` around it.
///
/// # Errors
/// The thread for the pages cannot start. A connection that fails only ends itself.
pub(crate) async fn serve(socket: TcpListener, options: Options) -> io::Result<()> {
    let (places, budget) = (Arc::new(Semaphore::new(options.connections_max)), Budget::new(memory::LIMITS));
    let auth = Arc::new(Authenticator::new(&options));
    let pages = Pages::start(&options, Arc::clone(&auth), budget.clone())?;
    let (api, (idle, last_number)) = (Api::new(auth), Default::default());
    let listener = Rc::new(Listener { options, api, pages, budget, idle, last_number });
    loop {
        let Ok((stream, address)) = socket.accept().await else {
            // The client is gone already, or there are too many open files for now.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let place = loop {
            let oldest = listener.idle.borrow().first_key_value().map(|(number, (until, _))| (*number, *until));
            let until = oldest.map_or_else(|| Instant::now() + SILENT_MAX, |(_, until)| until);
            if let Ok(place) = timeout_at(until, Arc::clone(&places).acquire_owned()).await {
                break place;
            }
            let replaced = oldest.and_then(|(oldest, _)| listener.idle.borrow_mut().remove(&oldest));
            if let Some((_, task)) = replaced {
                task.abort();
                break Arc::clone(&places).acquire_owned().await;
            }
        };
        let visitor = Rc::new(Visitor {
            listener: Rc::clone(&listener),
            address,
            has_tls: listener.options.tls.is_some(),
            certificate_subject: OnceCell::new(),
            since: Instant::now(),
            task: OnceCell::new(),
            number: Cell::default(),
        });
        let own = Rc::clone(&visitor);
        let task = spawn_local(async move {
            own.serve(stream).await;
            own.work();
            drop(place);
        });
        _ = visitor.task.set(task.abort_handle());
        visitor.rest();
    }
}

impl Visitor {
    /// Where a request comes from, and how it travels.
    pub(crate) fn peer(&self, request: &Request) -> Peer {
        let is_proxy = |address: IpAddr| self.listener.options.proxies.iter().any(|proxy| proxy.contains(address));
        let direct = self.address.ip().to_canonical();
        // Each trusted proxy vouches for the address before it. The client can have written any of the others.
        let (mut client, mut forwarded) = (direct, request.forwarded_for());
        while let Some(previous) = forwarded.next().filter(|_| is_proxy(client)) {
            // A client whose address is hidden must not get the permissions of the proxy's address.
            let Some(previous) = previous else {
                client = Ipv4Addr::UNSPECIFIED.into();
                break;
            };
            client = previous.to_canonical();
        }
        let is_forwarded = request.header("x-forwarded-proto").is_some_and(|it| it.eq_ignore_ascii_case("https"));
        Peer {
            client,
            port: if client == direct { self.address.port() } else { 0 },
            is_local: direct.is_loopback(),
            has_tls: self.has_tls || is_forwarded && (is_proxy(direct) || direct.is_loopback()),
            // A proxy's certificate says nothing about the users behind it.
            certificate_subject: self.certificate_subject.get().filter(|_| !is_proxy(direct)).cloned(),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Peer {
    /// Behind the proxies in `milena.web.proxies`, the address that they report.
    pub(crate) client: IpAddr,
    port: u16,
    pub(crate) is_local: bool,
    /// Also if a proxy has it.
    pub(crate) has_tls: bool,
    /// Set only if the certificate authenticates the request.
    pub(crate) certificate_subject: Option<Arc<str>>,
}

impl Peer {
    pub(crate) fn address(&self) -> SocketAddr {
        SocketAddr::new(self.client, self.port)
    }

    pub(crate) fn may_send_secrets(&self) -> bool {
        self.has_tls || self.is_local
    }

    /// Whether a page of this listener has sent the request. `None` without an `Origin` header, which browsers add to
    /// every request that can change something.
    pub(crate) fn is_same_origin(&self, request: &Request) -> Option<bool> {
        let origin = request.header("origin")?;
        let host = origin.strip_prefix("https://").or(origin.strip_prefix("http://").filter(|_| !self.has_tls));
        Some(host.is_some() && host == request.header("host"))
    }
}

impl Options {
    /// Whether anyone can open the console.
    #[must_use]
    pub fn has_pages(&self) -> bool {
        self.anonymous.pages || self.authority.is_some()
    }

    pub(crate) fn node(&self) -> Option<&Arc<dyn Node>> {
        if let Some(Authority::Node(node)) = &self.authority { Some(node) } else { None }
    }

    /// Whether the console may be opened under a name. Another website may have given its own name our address, to use
    /// this listener through a visitor's browser.
    pub(crate) fn is_own_name(&self, host: &str) -> bool {
        http::is_local_name(host) || self.hosts.iter().any(|own| own.eq_ignore_ascii_case(host))
    }
}
