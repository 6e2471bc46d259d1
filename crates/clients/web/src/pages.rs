//! Makes the pages on a thread of their own, so that no search delays a producer that asks for a schema.

use std::{cell::Cell, io, rc::Rc, sync::Arc};

use budget::{Account, Budget};
use http::{Request, Response, Status, Upload, UploadError};
use tokio::{
    sync::{mpsc, oneshot},
    task::{LocalSet, spawn_local},
    time::timeout,
};

use crate::{
    Options,
    auth::Authenticator,
    listener::Visitor,
    memory::SMALL_BYTES,
    site::{Asked, Site},
};

pub(crate) struct Pages(mpsc::UnboundedSender<(Asked, Account, oneshot::Sender<Response>)>);

impl Pages {
    pub(crate) fn start(options: &Options, auth: Arc<Authenticator>, budget: Budget) -> io::Result<Self> {
        let ((asked, mut requests), own) =
            (mpsc::unbounded_channel::<(_, Account, oneshot::Sender<_>)>(), options.clone());
        let serve = move || async move {
            let site = Rc::new(Site::new(own, auth, budget));
            while let Some((asked, account, mut reply)) = requests.recv().await {
                let must_finish = Rc::new(Cell::new(false));
                let mut page = Box::pin(account.attach(Rc::clone(&site).answer(asked, Rc::clone(&must_finish))));
                spawn_local(async move {
                    tokio::select! {
                        response = &mut page => drop(reply.send(response)),
                        () = reply.closed() => if must_finish.get() {
                            page.await;
                        },
                    }
                });
            }
        };
        if options.has_pages() {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let thread = std::thread::Builder::new().name("console".to_owned()).stack_size(8 << 20);
            thread.spawn(move || LocalSet::new().block_on(&runtime, serve()))?;
        }
        Ok(Self(asked))
    }

    pub(crate) async fn answer(&self, visitor: &Visitor, request: Request, mut upload: Upload) -> Response {
        let mut body = Vec::new();
        // The rest is read once the request is authenticated.
        let rest = match timeout(http::CLIENT_TIMEOUT, upload.read(&mut body, SMALL_BYTES)).await {
            Ok(Ok(())) => None,
            Ok(Err(UploadError::TooLarge)) => Some(upload),
            _ => return Response::text(Status::BadRequest, "The request body was not received.\n"),
        };
        let (peer, (reply, page), (admitted, admission)) =
            (visitor.peer(&request), oneshot::channel(), oneshot::channel());
        _ = self.0.send((Asked { request, peer, body, rest, admitted }, Account::current(), reply));
        // Until then a new connection can replace this one, so that failing logins cannot occupy the listener.
        if admission.await.is_ok() {
            visitor.work();
        }
        page.await.unwrap_or_else(|_| {
            Response::text(Status::InternalServerError, "An internal error occurred while rendering the page.\n")
        })
    }
}
