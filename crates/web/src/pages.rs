//! Makes the pages on a thread of their own, so that no search delays a producer that asks for a schema.

use std::{io, sync::Arc};

use http::{Request, Response, Status};
use tokio::{
    sync::{Semaphore, mpsc, oneshot},
    task::{LocalSet, spawn_local},
};

use crate::{Options, console, listener::Visitor, state::State};

/// How many pages are made at once. Others wait.
const PAGES_MAX: usize = 64;

/// A request, whether it may see records, and who waits for it.
type Asked = (Request, bool, oneshot::Sender<Response>);

pub(crate) struct Pages {
    asked: mpsc::UnboundedSender<Asked>,
    places: Semaphore,
}

impl Pages {
    pub(crate) fn start(options: &Options) -> io::Result<Self> {
        let ((asked, mut requests), state) =
            (mpsc::unbounded_channel::<Asked>(), Arc::new(State::new(options.clone())));
        let serve = move || async move {
            while let Some((request, shows_records, mut reply)) = requests.recv().await {
                let page = console::answer(Arc::clone(&state), request, shows_records);
                spawn_local(async move {
                    tokio::select! {
                        response = page => drop(reply.send(response)),
                        () = reply.closed() => {}
                    }
                });
            }
        };
        if options.anonymous.pages {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let thread = std::thread::Builder::new().name("console".to_owned());
            thread.spawn(move || LocalSet::new().block_on(&runtime, serve()))?;
        }
        Ok(Self { asked, places: Semaphore::new(PAGES_MAX) })
    }

    pub(crate) async fn answer(&self, options: &Options, visitor: &Visitor, request: Request) -> Response {
        if let Err(refusal) = request.only_reads() {
            return refusal;
        }
        let is_local = visitor.address.ip().to_canonical().is_loopback();
        let (_place, (reply, page)) = (self.places.acquire().await, oneshot::channel());
        _ = self.asked.send((request, options.anonymous.records || options.shows_records_locally && is_local, reply));
        page.await.unwrap_or_else(|_| Response::text(Status::InternalServerError, "The page has failed.\n"))
    }
}
