//! Admits the requests of the console and the records API, keeps other websites out, and routes them.

use std::{
    cell::{Cell, OnceCell, RefCell},
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

use budget::{Account, Budget};
use client::Admin;
use http::{Request, Response, Status, Upload};
use metadata::config::server::Anonymous;
use tokio::{sync::oneshot, task::spawn_local, time::sleep};

use crate::{
    Options,
    auth::{AuthError, Authenticator, Identity, sessions::Header},
    console::{self, login, moves::Job},
    html::link,
    limit::{Limit, Permit},
    listener::Peer,
    memory, rest,
    state::State,
};

mod states;

use states::States;

// Each limit is for one user, and for all users together.

/// How many pages are made at once, and how many requests read or write records. Others wait.
const PAGES_MAX: (usize, usize) = (32, 64);
const RECORDS_MAX: (usize, usize) = (256, 512);

/// How many changes are planned or applied at once. Each has its own connections. Others are rejected.
const CHANGES_MAX: (usize, usize) = (16, 32);

/// How many searches run at once. Others are rejected.
const SEARCHES_MAX: (usize, usize) = (4, 64);

/// How many large bodies are in memory at once.
const LARGE_BODIES_MAX: (usize, usize) = (8, 16);

/// How often the console takes a snapshot for its charts, and for how long after the last page.
const WATCHED_EVERY: Duration = Duration::from_secs(60);
const WATCHED_FOR: Duration = Duration::from_secs(24 * 3600);

pub(crate) struct Asked {
    pub(crate) request: Request,
    pub(crate) peer: Peer,
    /// The beginning of its body, and the rest if there is more.
    pub(crate) body: Vec<u8>,
    pub(crate) rest: Option<Upload>,
    /// Notified once the request is authenticated and within its sender's limit.
    pub(crate) admitted: oneshot::Sender<()>,
}

/// What all users share.
pub(crate) struct Site {
    pub(crate) options: Arc<Options>,
    pub(crate) own: Arc<State>,
    pub(crate) auth: Arc<Authenticator>,
    states: States,
    /// The last balance or drain that this console has begun.
    pub(crate) moves: RefCell<Option<Rc<Job>>>,
    pub(crate) changes: Limit,
    pub(crate) searches: Limit,
    pages: Limit,
    /// For reading, which may wait long, and for writing.
    records: [Limit; 2],
    large_bodies: Limit,
    /// For work that belongs to no request.
    budget: Budget,
    /// When somebody last opened a page, while it takes snapshots by itself.
    watched: Cell<Option<Instant>>,
}

/// A request that may go on to the cluster.
pub(crate) struct Visit {
    pub(crate) site: Rc<Site>,
    pub(crate) state: Arc<State>,
    pub(crate) request: Request,
    pub(crate) peer: Peer,
    pub(crate) body: Vec<u8>,
    pub(crate) identity: Identity,
    pub(crate) arrived: Instant,
    /// What the console lets through.
    pub(crate) open: Anonymous,
    /// The connections of a submitted form, and its permit from [`Site::changes`].
    pub(crate) connection: OnceCell<(Admin, Permit)>,
    /// Set when a change begins, so that a disconnecting browser cannot leave it half applied.
    pub(crate) must_finish: Rc<Cell<bool>>,
}

impl Options {
    /// A sentence that says how to get more than anonymous requests do.
    pub(crate) fn how_to_open(&self, needed: Anonymous) -> String {
        let opens = format!("{} allows anonymous access.", (self.anonymous_setting)(needed));
        if self.authority.is_some() { format!("Log in as a cluster user. {opens}") } else { opens }
    }
}

impl Visit {
    /// Why it may change nothing, if that is so.
    pub(crate) fn why_no_changes(&self) -> Option<String> {
        let needed = Anonymous { changes: true, ..self.site.options.anonymous };
        match self.site.options.is_readonly {
            true => Some("This console is read-only because milena.web.readonly is true.".to_owned()),
            false => (!self.open.changes)
                .then(|| format!("Changes are disabled in this console. {}", self.site.options.how_to_open(needed))),
        }
    }

    /// The same for seeing users and their rights. Earlier releases did not show them with `pages`.
    pub(crate) fn why_no_users(&self) -> Option<String> {
        let how = || self.site.options.how_to_open(Anonymous { records: true, ..self.site.options.anonymous });
        (!self.open.records && !self.open.changes)
            .then(|| format!("Users and ACLs are not available in this console. {}", how()))
    }

    /// The same for reading records.
    pub(crate) fn why_no_records(&self) -> Option<String> {
        let how = || self.site.options.how_to_open(Anonymous { records: true, ..self.site.options.anonymous });
        (!self.open.records).then(|| format!("Records are not available in this console. {}", how()))
    }
}

impl Site {
    pub(crate) fn new(options: Options, auth: Arc<Authenticator>, budget: Budget) -> Self {
        let options = Arc::new(options);
        let own = Arc::new(State::new(Arc::clone(&options)));
        let limit = |(per_user, pool)| Limit::new(per_user, pool);
        Self {
            auth,
            states: States::default(),
            moves: RefCell::default(),
            changes: limit(CHANGES_MAX),
            searches: limit(SEARCHES_MAX),
            pages: limit(PAGES_MAX),
            records: [RECORDS_MAX; 2].map(limit),
            large_bodies: limit(LARGE_BODIES_MAX),
            watched: Cell::default(),
            budget,
            options,
            own,
        }
    }

    pub(crate) async fn answer(self: Rc<Self>, asked: Asked, must_finish: Rc<Cell<bool>>) -> Response {
        let is_of_records = asked.request.path.starts_with("/topics/");
        let refuse = |status, text: &str| match is_of_records {
            true => rest::refusal(status, text),
            false => Response::text(status, format!("{text}\n")),
        };
        let mut headers = Vec::new();
        let response = self.admit(asked, must_finish, &mut headers).await;
        let mut response = response.unwrap_or_else(|(status, text)| refuse(status, &text));
        if response.status == Status::Unauthorized && !response.kind.starts_with("text/html") {
            headers.insert(0, ("www-authenticate", registry::client::REALM.to_owned()));
        }
        response.headers.extend(headers);
        response
    }

    /// Adds the headers that the response needs to `headers`.
    async fn admit(
        self: Rc<Self>,
        Asked { request, peer, mut body, rest, admitted }: Asked,
        must_finish: Rc<Cell<bool>>,
        headers: &mut Vec<Header>,
    ) -> Result<Response, Refusal> {
        let is_of_records = request.path.starts_with("/topics/");
        let (arrived, is_change) = (Instant::now(), request.only_reads().is_err());
        if is_change && request.method() != "POST" {
            return Err((Status::MethodNotAllowed, "Only GET and POST are supported.".to_owned()));
        }
        // Browsers name the origin of each POST. Programs need not, unless they use what a browser would add by itself.
        let needs_origin = is_change && (!is_of_records || self.auth.sessions.is_in(&request));
        if !peer.is_same_origin(&request).unwrap_or(!needs_origin) {
            let text = "Other websites cannot use this console: the Origin header must match Host.";
            return Err((Status::Forbidden, text.to_owned()));
        }
        if let Some(file) = console::file(&request.path) {
            return Ok(file);
        }
        if self.options.authority.is_some() && login::is_route(&request.path) {
            return Ok(login::answer(&self, &request, &peer, &body).await);
        }
        let identified = self.auth.identify(&request, &peer).await;
        let (_permit, identity) = match identified.and_then(|it| Ok((self.auth.admit(&it)?, it))) {
            Ok(accepted) => accepted,
            Err(error) => {
                headers.extend(error.header());
                return self.reject(&request, Some(error));
            }
        };
        _ = admitted.send(());
        headers.extend(identity.cookies.clone());
        let (state, open) = match (&identity.user, self.options.anonymous) {
            (Some(user), _) => (self.states.get(&self.own, user, identity.address), Anonymous::ALL),
            (None, open) if !open.pages => return self.reject(&request, None),
            (None, open) => {
                let records = open.records || self.options.shows_records_locally && peer.is_local;
                (Arc::clone(&self.own), Anonymous { records, ..open })
            }
        };
        let (site, owner, connection) = (Rc::clone(&self), identity.owner(), OnceCell::new());
        let mut visit =
            Visit { site, state, request, peer, body: Vec::new(), identity, arrived, open, connection, must_finish };
        if !visit.state.has_user() && !self.options.is_own_name(&visit.request.host) {
            let text = "Open the console at this machine's IP address or at localhost.\nTo allow another hostname, use \
                        `milena console --allow-host NAME`, or milena.web.hosts on a node.";
            return Err((Status::Forbidden, text.to_owned()));
        }
        let _place = match rest {
            Some(_)
                if !visit.open.schema_changes
                    && let Some(why) = visit.why_no_changes() =>
            {
                return Err((Status::Forbidden, why));
            }
            Some(rest) => memory::read_body(rest, &mut body, &self.large_bodies, &owner).await?,
            None => None,
        };
        visit.body = body;
        if is_of_records {
            let _place = self.records[usize::from(is_change)].acquire(&owner).await;
            return Ok(rest::answer(visit).await);
        }
        let _place = self.pages.acquire(&owner).await;
        self.watch();
        if is_change {
            memory::hold_form(&visit.body).map_err(memory::rejection)?;
        }
        let response = console::answer(&visit).await;
        self.states.trim();
        // Pages turn the errors of lower layers into text, so only the account knows that memory was the cause.
        let account = Account::current();
        let Some((status, why)) = account.failure().map(memory::rejection) else { return Ok(response) };
        match response.status {
            // These keep their content: the JSON of an error, or a form with its input.
            Status::NotFound | Status::ServiceUnavailable if response.kind == "application/json" => {
                Ok(Response { status, ..response })
            }
            Status::UnprocessableContent => Ok(Response { status, ..response }),
            Status::NotFound | Status::ServiceUnavailable => Err((status, why)),
            _ if account.is_aborted() => Err((status, why)),
            _ => Ok(response),
        }
    }

    /// The response to a request that is not authenticated. Browsers go to the login page.
    fn reject(&self, request: &Request, error: Option<AuthError>) -> Result<Response, Refusal> {
        let is_of_records = request.path.starts_with("/topics/");
        let is_browser = request.accept.contains("text/html") && !is_of_records;
        let refusal = match error {
            Some(AuthError::Cluster(error)) if is_browser => {
                return Ok(console::failed(&console::Around::of_stranger(self), "", error.into()));
            }
            Some(error) => (error.status(), error.to_string()),
            None => {
                let (mut needed, is_change) = (self.options.anonymous, request.only_reads().is_err());
                needed.pages = true;
                needed.changes |= is_change;
                needed.records |= is_of_records && !is_change;
                (Status::Unauthorized, self.options.how_to_open(needed))
            }
        };
        if !is_browser {
            return Err(refusal);
        }
        let query = request.query.iter().map(|(name, value)| (&**name, &**value)).collect::<Vec<_>>();
        let next = link(&request.path, &query);
        if refusal.0 != Status::Unauthorized {
            return Ok(login::retry_page(self, refusal, &next));
        }
        let mut response = login::redirect_to_login(&next, self.auth.sessions.is_in(request));
        response.headers.extend(self.auth.sessions.removal(request));
        Ok(response)
    }

    /// Takes snapshots while people use the console, so that charts have points from between their visits.
    fn watch(self: &Rc<Self>) {
        if self.options.own.is_none() || self.watched.replace(Some(Instant::now())).is_some() {
            return;
        }
        let site = Rc::clone(self);
        spawn_local(async move {
            while site.watched.get().is_some_and(|at| at.elapsed() < WATCHED_FOR) {
                sleep(WATCHED_EVERY).await;
                // A failure is a gap in the charts.
                _ = site.budget.account().attach(site.own.snapshot()).await;
            }
            site.watched.set(None);
        });
    }
}

/// A status, and a sentence that says why.
pub(crate) type Refusal = (Status, String);
