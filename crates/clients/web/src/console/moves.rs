//! Runs a balance or drain as a background job, and shows the progress of reassignments.

use std::{cell::RefCell, pin::Pin, rc::Rc, time::Duration};

use client::{Admin, escape};
use tokio::{
    sync::watch,
    task::spawn_local,
    time::{Instant, timeout},
};
use tools::reassignment::{Event, Status, Summary, check_may_cancel};
use tools_common::{Plan, Progress, human};

use super::{
    forms::{self, FormError, Rejection},
    state_of,
};
use crate::{
    html,
    html::{Html, Lines},
    site::Visit,
};

/// A job that fails within this time, typically for a missing permission, is reported on the form instead.
const EARLY_FAILURE: Duration = Duration::from_secs(2);

/// How long the page shows a finished job.
const SHOWN_FOR: Duration = Duration::from_secs(600);

/// How many partitions the page lists.
const NAMED_MAX: usize = 10;

/// Older lines are dropped.
const LINES_MAX: usize = 200;

/// Collects what an operation reports, and lets a page cancel it.
pub(super) struct Transcript {
    program: String,
    lines: RefCell<Vec<String>>,
    status: RefCell<Option<Status>>,
    is_cancelled: watch::Sender<bool>,
}

impl Transcript {
    pub(super) fn new(visit: &Visit) -> Self {
        let (lines, status, is_cancelled) = Default::default();
        Self { program: visit.site.options.program.clone(), lines, status, is_cancelled }
    }

    pub(super) fn add(&self, value: &impl Summary) {
        let mut lines = self.lines.borrow_mut();
        lines.extend(value.summary().iter().map(|line| escape::with_program(&escape::controls(line), &self.program)));
        let excess = lines.len().saturating_sub(LINES_MAX);
        lines.drain(..excess);
    }

    pub(super) fn lines(&self) -> Vec<String> {
        self.lines.borrow().clone()
    }
}

impl Progress<Event> for Transcript {
    fn report(&self, event: Event) {
        match event {
            Event::Warning(warning) => self.add(&warning),
            Event::Status(status) => _ = self.status.replace(Some(status)),
        }
    }

    fn cancelled(&self) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        Box::pin(async { _ = self.is_cancelled.subscribe().wait_for(|is_cancelled| *is_cancelled).await })
    }
}

type Ending = Option<(Result<(), Rejection>, Instant)>;

pub(crate) struct Job {
    title: String,
    /// Only this user sees the job, since its messages name topics.
    owner: String,
    transcript: Transcript,
    ended: watch::Sender<Ending>,
}

impl Job {
    async fn join(&self) -> Result<(), Rejection> {
        let ended = self.ended.subscribe().wait_for(Option::is_some).await.ok().and_then(|ended| ended.clone());
        ended.map_or(Ok(()), |(result, _)| result)
    }
}

fn own_job(Visit { site, state, .. }: &Visit) -> Option<Rc<Job>> {
    site.moves.borrow().clone().filter(|job| job.owner == state.identity)
}

fn running_job(visit: &Visit) -> Option<Rc<Job>> {
    visit.site.moves.borrow().clone().filter(|job| job.ended.borrow().is_none())
}

/// Another request may have started the next job in the meantime.
fn forget(visit: &Visit, job: &Rc<Job>) {
    visit.site.moves.borrow_mut().take_if(|current| Rc::ptr_eq(current, job));
}

/// Applies the plan in the background. A console runs one job at a time.
pub(super) async fn start(
    visit: &Visit,
    title: &str,
    admin: Admin,
    plan: impl Plan<Event = Event, Outcome: Summary> + 'static,
    transcript: Transcript,
) -> Result<(), Rejection> {
    if running_job(visit).is_some() {
        return Err("this console is already running a reassignment; wait for it to finish, or stop it"
            .to_owned()
            .into());
    }
    let (title, state) = (title.to_owned(), visit.state.clone());
    let job = Rc::new(Job { title, owner: state.identity.clone(), transcript, ended: watch::Sender::default() });
    visit.site.moves.replace(Some(Rc::clone(&job)));
    let (running, watched) = (Rc::clone(&job), Rc::clone(&job));
    let task = spawn_local(budget::Account::current().attach(async move {
        match plan.apply(&admin, &running.transcript).await {
            Ok(outcome) => running.transcript.add(&outcome),
            Err(error) => return Err(FormError::from(error).explain(&state, Some(admin.cluster())).await),
        }
        Ok(())
    }));
    // A second task records the result, so that a panic cannot leave the job running forever.
    spawn_local(async move {
        let result = task.await.unwrap_or_else(|_| Err("the job failed with an internal error".to_owned().into()));
        watched.ended.send_replace(Some((result, Instant::now())));
    });
    timeout(EARLY_FAILURE, job.join()).await.unwrap_or(Ok(())).inspect_err(|_| forget(visit, &job))
}

/// Stops the job from starting further reassignments. Stopping another user's job needs the permission to cancel them.
pub(super) async fn stop(visit: &Visit) -> Result<(), FormError> {
    let Some(job) = running_job(visit) else { return Ok(()) };
    if job.owner != visit.state.identity {
        check_may_cancel(&visit.state.admin().await?).await?;
    }
    job.transcript.is_cancelled.send_replace(true);
    _ = job.join().await;
    forget(visit, &job);
    Ok(())
}

pub(super) async fn section(visit: &Visit) -> Html {
    let copied = async { visit.state.admin().await?.reassignments().await };
    // Health says why the controller is silent, or that the user may not ask it.
    let copied = timeout(Duration::from_secs(1), copied).await.ok().and_then(Result::ok).unwrap_or_default();
    let job = own_job(visit).filter(|job| job.ended.borrow().as_ref().is_none_or(|(_, at)| at.elapsed() < SHOWN_FOR));
    let (mut content, mut is_moving) = (Html::default(), !copied.is_empty());
    if let Some(job) = &job {
        let state = match (&*job.ended.borrow(), &*job.transcript.status.borrow()) {
            (Some((Ok(()), _)), _) => html!("<p>{}</p>", state_of("well", "● done")),
            (Some((Err(error), _)), _) => forms::refusal(error),
            (None, progress) => {
                is_moving = true;
                bar(&job.title, progress.as_ref())
            }
        };
        let lines = html!("<pre>{}</pre>", Lines(&job.transcript.lines().join("\n")));
        content = html!("<h2>{}</h2>{}{}", job.title, state, lines);
    }
    if !copied.is_empty() {
        let names = copied.keys().take(NAMED_MAX).map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let (count, more) = (human::counted(copied.len() as i64, "partition"), copied.len() > NAMED_MAX);
        content.extend(job.is_none().then(|| html!("<h2>Reassignments</h2>{}", bar("Reassignments", None))));
        content.push(html!("<p>Reassigning {} ({}{}).</p>", count, names, if more { ", …" } else { "" }));
    }
    if is_moving && !visit.site.options.is_readonly {
        content.push(html!("<form method=\"post\" action=\"/console/brokers/stop\"><button>Stop</button></form>"));
    }
    if content == Html::default() { content } else { html!("<section class=\"moves\">{}</section>", content) }
}

fn bar(title: &str, progress: Option<&Status>) -> Html {
    let percent = progress.and_then(|progress| progress.fraction_done).map(|share| (share * 100.0) as i64);
    html!(
        "<progress role=\"progressbar\" aria-label=\"{}\" max=\"100\"{}></progress><p>{}</p>",
        title,
        percent.map(|percent| html!(" value=\"{}\"", percent)).unwrap_or_default(),
        progress.map(ToString::to_string).unwrap_or_default()
    )
}
