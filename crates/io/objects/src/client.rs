//! The requests to a store, and how long to wait for them.
//!
//! The library repeats a request that the store has refused for now, such as with 503 SlowDown. This module repeats one
//! that gets no answer. It cannot tell a lost answer from a slow store, so it waits longer each time.
//!
//! The library's own timeouts are off. Its `timeout` limits a whole request, and so does its `read_timeout` for an
//! upload: `reqwest` starts that clock before it sends the body.

use std::{future::poll_fn, ops::Range, time::Duration};

use object_store::{
    GetOptions, GetResult, MultipartId, ObjectMeta, ObjectStore, ObjectStoreExt as _, PutMode, PutPayload,
    list::{PaginatedListOptions, PaginatedListStore},
    multipart::{MultipartStore, PartId},
    path::Path as Key,
};
use parking_lot::Mutex;
use storage::disk::Entry;
use tokio::time::Instant;

use crate::{cache::CHUNK, failure::Failure, uplink::Uplink};

type Result<T> = std::result::Result<T, Failure>;

/// The longest wait for one answer, as a multiple of [`Timeouts::silence`]. With the default, that is enough to upload
/// a part at 10 KB/s.
const TIMEOUT_FACTOR_MAX: u32 = 90;

/// The first wait for the end of an upload in parts, as such a multiple.
const COMPLETE_FACTOR: u32 = 30;

/// How long to wait for a store.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// A request is repeated if the store sends nothing for this long. The next try waits three times as long.
    pub silence: Duration,
    /// How often to send a request that gets no answer.
    pub tries: u32,
    /// The first pause after the store has refused a request for now.
    pub pause: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self { silence: Duration::from_secs(10), tries: 3, pause: Duration::from_millis(100) }
    }
}

/// What the library can do with each of the three stores.
pub(crate) trait Store: ObjectStore + MultipartStore + PaginatedListStore {}

impl<T: ObjectStore + MultipartStore + PaginatedListStore> Store for T {}

/// See the [module](self).
pub(crate) struct Client {
    store: Box<dyn Store>,
    pub(crate) timeouts: Timeouts,
    uplink: Mutex<Uplink>,
}

/// Waits for an answer, but not longer than `timeout`.
async fn within<T>(timeout: Duration, answer: impl Future<Output = object_store::Result<T>>) -> Result<T> {
    tokio::time::timeout(timeout, answer).await.map_err(|_| Failure::Silence(timeout))?.map_err(Failure::Library)
}

/// Receives the bytes of an answer. That may take any time, as long as they keep coming.
async fn receive(timeout: Duration, answer: GetResult) -> Result<Vec<u8>> {
    let len = answer.range.end - answer.range.start;
    let (mut bytes, mut pieces) = (Vec::with_capacity(len.min(CHUNK) as usize), answer.into_stream());
    while bytes.len() as u64 <= len
        && let Some(piece) = within(timeout, poll_fn(|cx| pieces.as_mut().poll_next(cx).map(Option::transpose))).await?
    {
        bytes.extend_from_slice(&piece);
    }
    if bytes.len() as u64 == len { Ok(bytes) } else { Err(Failure::Length) }
}

impl Client {
    pub(crate) fn new(store: Box<dyn Store>, timeouts: Timeouts) -> Self {
        Self { store, timeouts, uplink: Mutex::new(Uplink::new(timeouts.silence)) }
    }

    /// Repeats a request while it gets no answer. `request` receives the time limit.
    async fn repeat<T, F: Future<Output = Result<T>>>(
        &self,
        mut timeout: Duration,
        request: impl Fn(Duration) -> F,
    ) -> Result<T> {
        let mut tries = 1;
        loop {
            timeout = timeout.min(self.timeouts.silence * TIMEOUT_FACTOR_MAX);
            match request(timeout).await {
                Err(Failure::Silence(_)) if tries < self.timeouts.tries => {
                    tracing::debug!(?timeout, "the object store did not respond to a request; retrying");
                    (tries, timeout) = (tries + 1, timeout * 3);
                }
                outcome => return outcome,
            }
        }
    }

    /// Sends a short request with a short answer.
    async fn ask<T, F: Future<Output = object_store::Result<T>>>(&self, request: impl Fn() -> F) -> Result<T> {
        self.repeat(self.timeouts.silence, |timeout| within(timeout, request())).await
    }

    /// Sends a request that uploads `len` bytes.
    async fn send<T, F: Future<Output = object_store::Result<T>>>(
        &self,
        len: usize,
        request: impl Fn() -> F,
    ) -> Result<T> {
        let (timeout, request) = (self.uplink.lock().timeout(len), &request);
        self.repeat(timeout, |timeout| async move {
            let began = Instant::now();
            let outcome = within(timeout, request()).await;
            match &outcome {
                Ok(_) => self.uplink.lock().has_sent(len, began.elapsed()),
                Err(Failure::Silence(_)) => self.uplink.lock().has_waited(len, timeout),
                Err(_) => {}
            }
            outcome
        })
        .await
    }

    /// The size of an object.
    pub(crate) async fn size(&self, key: &Key) -> Result<u64> {
        match self.ask(|| self.store.head(key)).await {
            // The answer to HEAD has no body, so an expired token, a wrong clock and a missing right all look alike.
            Err(failure) if matches!(failure.status(), Some(400 | 401 | 403)) => {
                let get = || self.store.get_opts(key, GetOptions::new().with_range(Some(0..1)));
                self.ask(get).await.map(|answer| answer.meta.size)
            }
            found => found.map(|object| object.size),
        }
    }

    /// The size of an object, and its bytes if they are at most a [`CHUNK`].
    pub(crate) async fn read_if_small(&self, key: &Key) -> Result<(u64, Option<Vec<u8>>)> {
        self.repeat(self.timeouts.silence, |timeout| async move {
            let answer = within(timeout, self.store.get(key)).await?;
            let size = answer.meta.size;
            Ok((size, if size <= CHUNK { Some(receive(timeout, answer).await?) } else { None }))
        })
        .await
    }

    /// Exactly these bytes of an object.
    pub(crate) async fn read(&self, key: &Key, bytes: &Range<u64>) -> Result<Vec<u8>> {
        self.repeat(self.timeouts.silence, |timeout| async move {
            let options = GetOptions::new().with_range(Some(bytes.clone()));
            let answer = within(timeout, self.store.get_opts(key, options)).await?;
            if answer.range == *bytes { receive(timeout, answer).await } else { Err(Failure::Length) }
        })
        .await
    }

    pub(crate) async fn read_all(&self, key: &Key) -> Result<Vec<u8>> {
        let read = |timeout| async move { receive(timeout, within(timeout, self.store.get(key)).await?).await };
        self.repeat(self.timeouts.silence, read).await
    }

    /// The names below `dir`, up to their next slash.
    pub(crate) async fn list(&self, dir: &Key) -> Result<Vec<Entry>> {
        let (objects, dirs) = self.list_from((!dir.as_ref().is_empty()).then(|| format!("{dir}/")).as_deref()).await?;
        let entry = |key: &Key, is_dir| Some(Entry { name: key.filename()?.to_owned(), is_dir });
        let mut entries = dirs.iter().filter_map(|dir| entry(dir, true)).collect::<Vec<_>>();
        entries.extend(objects.iter().filter_map(|object| entry(&object.location, false)));
        entries.sort_unstable();
        // Azure may name a directory on several pages.
        entries.dedup();
        Ok(entries)
    }

    /// The objects and the directories whose keys begin with a text, up to their next slash.
    pub(crate) async fn list_from(&self, prefix: Option<&str>) -> Result<(Vec<ObjectMeta>, Vec<Key>)> {
        let mut options = PaginatedListOptions { delimiter: Some("/".into()), ..PaginatedListOptions::default() };
        let (mut objects, mut dirs) = (Vec::new(), Vec::new());
        loop {
            let page = self.ask(|| self.store.list_paginated(prefix, options.clone())).await?;
            objects.extend(page.result.objects);
            dirs.extend(page.result.common_prefixes);
            options.page_token = page.page_token.filter(|token| !token.is_empty());
            if options.page_token.is_none() {
                return Ok((objects, dirs));
            }
        }
    }

    pub(crate) async fn delete(&self, key: &Key) -> Result<()> {
        self.ask(|| self.store.delete(key)).await
    }

    /// Uploads a whole object.
    pub(crate) async fn put(&self, key: &Key, bytes: &PutPayload) -> Result<()> {
        self.send(bytes.content_length(), || self.store.put(key, bytes.clone())).await.map(drop)
    }

    /// The same, unless there is one.
    pub(crate) async fn create(&self, key: &Key, bytes: &PutPayload) -> Result<()> {
        let create = || self.store.put_opts(key, bytes.clone(), PutMode::Create.into());
        self.send(bytes.content_length(), create).await.map(drop)
    }

    /// Begins an upload in parts, and returns its id.
    pub(crate) async fn begin(&self, key: &Key) -> Result<MultipartId> {
        self.ask(|| self.store.create_multipart(key)).await
    }

    /// Uploads a part. The first one has the index 0.
    pub(crate) async fn put_part(
        &self,
        key: &Key,
        id: &MultipartId,
        index: usize,
        bytes: &PutPayload,
    ) -> Result<PartId> {
        // Without this part, all before it are wasted. The library would give up too soon for that, and it
        // repeats a request with the same token, even if that has expired.
        let mut tries = if index == 0 { 1 } else { self.timeouts.tries };
        loop {
            match self.send(bytes.content_length(), || self.store.put_part(key, id, index, bytes.clone())).await {
                Err(Failure::Library(_)) if tries > 1 => tries -= 1,
                outcome => return outcome,
            }
            tokio::time::sleep(self.timeouts.pause * 10).await;
        }
    }

    /// Turns the parts into an object of `size` bytes. No earlier object may have had this name.
    pub(crate) async fn complete(&self, key: &Key, id: &MultipartId, parts: &[PartId], size: u64) -> Result<()> {
        // S3 may work on this for minutes, and refuses a second request meanwhile.
        let complete = |timeout| within(timeout, self.store.complete_multipart(key, id, parts.to_vec()));
        let Err(failure) = self.repeat(self.timeouts.silence * COMPLETE_FACTOR, complete).await else { return Ok(()) };
        // It may have worked all the same. If the answer was lost, the store does not know the upload the second time.
        // And the library takes an answer for an error if the name in it contains `SlowDown` or `InternalError`.
        if self.size(key).await.is_ok_and(|found| found == size) { Ok(()) } else { Err(failure) }
    }

    /// Deletes the parts of an upload.
    pub(crate) async fn abort(&self, key: &Key, id: &MultipartId) -> Result<()> {
        self.ask(|| self.store.abort_multipart(key, id)).await
    }
}
