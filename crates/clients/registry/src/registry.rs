//! A registry in this process. Its store has a thread of its own, and callers may be on any.

use std::{
    fmt, io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use budget::Account;
use client::{Admin, Cluster, ClusterOptions};
use protocol::records::schema_ids::{SchemaId, SubjectNameStrategy};
use serde_json::json;
use tokio::{
    sync::{Mutex, Semaphore, mpsc, oneshot},
    task::{LocalSet, spawn_blocking},
    time::{Instant, timeout},
};

use crate::{
    ApiError, Call, Caller, Code, TOPIC,
    api::{Kind, Request},
    memory::unless_busy,
    state::State,
    store::{self, Job, Kafka, Reader, Shared, Waiter, Writer},
};

/// How long a read waits for the topic before it is answered from memory, and before anything is in memory.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
const LOAD_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a change may take. That is enough for a new leader, after the old one has frozen.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(25);

/// How many requests are parsed and compared at once.
const WORKERS: usize = 2;

/// Says how to connect. It is asked again after a failure, because logins and certificates change.
pub type Connect = dyn Fn() -> Result<ClusterOptions, String> + Send + Sync;

#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Whether to read the topic at once, so that its ids answer even if the first request comes in an outage.
    pub is_eager: bool,
    /// For a command: how long anything may take. Nothing is then answered from memory in place of the topic.
    pub timeout: Option<Duration>,
}

/// Why a registry only reads. Both are sentences without a full stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    pub why: String,
    pub helps: String,
}

/// Clones share it. Its thread begins with the first request, and ends with the last clone.
#[derive(Clone)]
pub struct Registry(Arc<Inner>);

struct Inner {
    connect: Arc<Connect>,
    options: Options,
    shared: Arc<Shared>,
    channels: OnceLock<Channels>,
    workers: Arc<Semaphore>,
    cluster_id: tokio::sync::OnceCell<String>,
}

type Channels = (mpsc::UnboundedSender<Waiter>, mpsc::UnboundedSender<Job>);

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registry").field("options", &self.0.options).finish_non_exhaustive()
    }
}

fn stopped() -> ApiError {
    Code::STORE.because("The registry failed; see the log for details.")
}

impl Registry {
    pub fn new(connect: impl Fn() -> Result<ClusterOptions, String> + Send + Sync + 'static, options: Options) -> Self {
        let (shared, channels, cluster_id) = Default::default();
        let workers = Arc::new(Semaphore::new(WORKERS));
        let registry =
            Self(Arc::new(Inner { connect: Arc::new(connect), options, shared, channels, workers, cluster_id }));
        if options.is_eager {
            registry.channels();
        }
        registry
    }

    fn channels(&self) -> &Channels {
        let Inner { connect, options, shared, channels, .. } = &*self.0;
        channels.get_or_init(|| {
            let ((waiters, waiting), (jobs, queued)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
            let (connect, shared, is_eager) = (Arc::clone(connect), Arc::clone(shared), options.is_eager);
            let body = async move || {
                // Each has its own connections: a broker answers in order, and a write may wait for long.
                let reader = Mutex::new(Reader::new(Kafka::new(Arc::clone(&connect)), Arc::clone(&shared)));
                let writer = Writer::new(Kafka::new(connect), &reader, shared, fastrand::u64(..));
                tokio::select! { () = store::follow(&reader, waiting, is_eager) => {}, () = writer.run(queued) => {} }
            };
            let started = tokio::runtime::Builder::new_current_thread().enable_all().build().and_then(|runtime| {
                let thread = std::thread::Builder::new().name("registry".to_owned());
                thread.spawn(move || LocalSet::new().block_on(&runtime, body()))
            });
            _ = started.inspect_err(|error: &io::Error| tracing::error!(%error, "cannot start the schema registry"));
            (waiters, jobs)
        })
    }

    fn state(&self) -> Arc<State> {
        self.0.shared.state.load_full()
    }

    /// Calls `done` with whether it has read all that any registry had answered before this call. It may do so late.
    pub fn refresh(&self, within: Duration, done: impl FnOnce(Result<(), ApiError>) + Send + 'static) {
        if let Err(unsent) = self.channels().0.send(Waiter { deadline: Instant::now() + within, done: Box::new(done) })
        {
            (unsent.0.done)(Err(stopped()));
        }
    }

    async fn read_to_end(&self) -> Result<(), ApiError> {
        let usual = if self.0.shared.status().is_loaded { READ_TIMEOUT } else { LOAD_TIMEOUT };
        let (within, (done, read)) = (self.0.options.timeout.unwrap_or(usual), oneshot::channel());
        self.refresh(within, move |result| _ = done.send(result));
        timeout(within, read).await.map(|result| result.unwrap_or_else(|_| Err(stopped()))).unwrap_or_else(|_| {
            let why = self.0.shared.status().unread.clone();
            Err(Code::STORE.because(why.unwrap_or_else(|| format!("Timed out reading {TOPIC}."))))
        })
    }

    /// The state with all that any registry has answered.
    pub(crate) async fn current(&self) -> Result<State, ApiError> {
        self.read_to_end().await.map(|()| State::clone(&self.state()))
    }

    /// Whether the keys or values of a topic may have an id, as far as it has read.
    #[must_use]
    pub fn admits(&self, topic: &str, is_key: bool, strategy: SubjectNameStrategy, id: SchemaId) -> bool {
        self.0.shared.state.load().admits(topic, is_key, strategy, id)
    }

    /// Why it only reads, if that is known.
    pub async fn trouble(&self, admin: &Admin) -> Option<Trouble> {
        if self.0.channels.get().is_some() {
            _ = self.read_to_end().await;
        }
        let loss = self.0.shared.status().loss;
        if let Some(what) = loss {
            return Some(Trouble {
                why: format!("The topic {TOPIC} {what}. New schemas would reuse the IDs of lost schemas"),
                helps: "Do not restart this node yet: its memory holds the only complete copy of the schemas. Stop \
                     registering schemas on other nodes, save the schemas with `milena schema export --registry URL > \
                     schemas.json`, where URL is this page's URL without the path, and restore them with `milena \
                     schema import schemas.json`. Then restart the nodes that report this problem"
                    .to_owned(),
            });
        }
        let configs = admin.describe_topic_configs(&[TOPIC], ["cleanup.policy"]).await.ok()?;
        store::policy_trouble(&configs.get(TOPIC)?[0])
    }

    /// Runs what may take long beside the thread that answers ids.
    async fn work<T: Send + 'static>(&self, work: impl FnOnce(&State) -> T + Send + 'static) -> Result<T, ApiError> {
        let place = Arc::clone(&self.0.workers).acquire_owned().await;
        let (state, account) = (self.state(), Account::current());
        spawn_blocking(move || (unless_busy(&account, || work(&state)), place).0).await.map_err(|_| stopped())?
    }

    /// Answers a request with JSON.
    ///
    /// # Errors
    /// Those of the API.
    pub async fn call(&self, call: Call, caller: &Caller) -> Result<String, ApiError> {
        let request = Arc::new(Request::of(call)?);
        let read = async || {
            let request = Arc::clone(&request);
            self.work(move |state| request.read(state)).await?
        };
        let known = match request.kind() {
            Kind::Constant => return request.read(&State::default()),
            Kind::ClusterId => return self.cluster_id().await,
            Kind::Change => return self.change(request, caller).await,
            Kind::Id | Kind::PrintedId if !request.is_settled(&self.0.shared.state.load()) => None,
            Kind::Id => Some(request.read(&self.0.shared.state.load())),
            Kind::PrintedId => Some(read().await),
            Kind::Read => None,
        };
        if let Some(known) = known.filter(|known| !known.as_ref().is_err_and(ApiError::is_absent)) {
            return known;
        }
        if request.reads_from("memory") && self.0.shared.status().is_loaded {
            return read().await;
        }
        match self.read_to_end().await {
            Ok(()) => read().await,
            Err(why) if self.0.options.timeout.is_some() || !self.0.shared.status().is_loaded => Err(why),
            Err(why) if request.reads_from("topic") => {
                let loss = self.0.shared.status().loss;
                Err(loss.map_or(why, |what| Code::TOPIC_LOST.because(format!("The topic {TOPIC} {what}."))))
            }
            // What is not in memory may be in the topic.
            Err(why) => read().await.map_err(|error| match error.code {
                // An export has to work then, and no topic is left that could have more.
                Code::NO_CONFIG | Code::NO_MODE if self.0.shared.status().loss.is_some() => error,
                _ if error.is_absent() => why,
                _ => error,
            }),
        }
    }

    async fn change(&self, request: Arc<Request>, caller: &Caller) -> Result<String, ApiError> {
        let asked = Arc::clone(&request);
        let change = Arc::new(self.work(move |_| asked.change()).await??);
        let decide = async || {
            let (change, caller) = (Arc::clone(&change), caller.clone());
            self.work(move |state| state.handle(&change, &caller)).await?
        };
        let needs_write = |decision: &Result<crate::state::Decision, _>| {
            decision.as_ref().is_ok_and(|decision| !decision.records.is_empty())
        };
        // Serializers register their schemas at each start. That needs no claim, and works while nothing can be
        // written.
        let is_loaded = self.0.shared.status().is_loaded;
        if !is_loaded || !needs_write(&decide().await) {
            let read = self.read_to_end().await;
            let may_guess = self.0.options.timeout.is_none() && self.0.shared.status().is_loaded;
            match (decide().await, read) {
                (decision, Ok(())) if !needs_write(&decision) => return Ok(request.changed(decision?.answer)),
                (Ok(it), Err(_)) if it.records.is_empty() && may_guess && request.is_registration() => {
                    return Ok(request.changed(it.answer));
                }
                (Err(error), Err(_)) if error.code == Code::FORBIDDEN => return Err(error),
                (_, Err(why)) if self.0.options.timeout.is_some() => return Err(why),
                _ => {}
            }
        }
        let (reply, answer) = oneshot::channel();
        _ = self.channels().1.send(Job { change, caller: caller.clone(), reply, account: Account::current() });
        match timeout(self.0.options.timeout.unwrap_or(CHANGE_TIMEOUT), answer).await {
            Ok(answer) => Ok(request.changed(answer.map_err(|_| stopped())??)),
            Err(_) => {
                let why = self.0.shared.status().unwritten.clone().map(|why| format!(": {why}")).unwrap_or_default();
                Err(Code::TIMEOUT.because(format!("Timed out writing to {TOPIC}{why}.")).unconfirmed())
            }
        }
    }

    async fn cluster_id(&self) -> Result<String, ApiError> {
        let ask = async || {
            let cluster = Cluster::connect((self.0.connect)()?).await.map_err(|error| error.to_string())?;
            Ok::<_, String>(cluster.metadata(Some(&[]), false).await.map_err(|error| error.to_string())?.cluster_id)
        };
        let id = timeout(LOAD_TIMEOUT, self.0.cluster_id.get_or_try_init(ask)).await;
        let id = id.unwrap_or_else(|_| Err("timed out".to_owned()));
        let id = id.map_err(|why| Code::STORE.because(format!("Cannot fetch cluster metadata: {why}.")))?;
        let clusters = json!({ "kafka-cluster": id, "schema-registry-cluster": crate::GROUP });
        Ok(json!({ "scope": { "path": [], "clusters": clusters } }).to_string())
    }
}
