//! A bucket for async callers, who also need to create an object only if there is none. Tables live in it.

use std::{fmt, io, ops::Range, path::Path};

use object_store::{PutPayload, path::Path as Key};

use crate::{
    client::Client,
    failure::Failure,
    store::{self, Settings, StoreUrlError},
    upload::PART,
};

/// The objects of one bucket, by their keys. An error has only the reason, and no secret.
pub struct Bucket {
    client: Client,
    /// `s3://bucket`
    url: String,
}

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub key: String,
    pub size: u64,
    /// In milliseconds, by the clock of the store.
    pub modified: i64,
    pub e_tag: Option<String>,
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

fn parse(key: &str) -> io::Result<Key> {
    Key::parse(key).map_err(|_| io::ErrorKind::InvalidFilename.into())
}

impl Bucket {
    /// The bucket of a URL such as `s3://bucket/prefix`. This does not connect to it yet.
    ///
    /// # Errors
    /// See [`StoreUrlError`].
    pub fn new(url: &str, settings: &Settings) -> Result<Self, StoreUrlError> {
        let (scheme, bucket) = store::parse(url)?;
        let client = Client::new(store::connect(url, settings)?, settings.timeouts);
        Ok(Self { client, url: format!("{scheme}://{bucket}") })
    }

    fn failed(&self, operation: &'static str) -> impl Fn(Failure) -> io::Error {
        move |failure| failure.explained(operation, Path::new(&self.url))
    }

    /// An object, or a part of it.
    ///
    /// # Errors
    /// `NotFound`, or the store fails.
    pub async fn read(&self, key: &str, bytes: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        let read = match bytes {
            Some(bytes) => self.client.read(&parse(key)?, &bytes).await,
            None => self.client.read_all(&parse(key)?).await,
        };
        read.map_err(self.failed("read"))
    }

    /// # Errors
    /// The store fails. The object may still have changed.
    pub async fn replace(&self, key: &str, bytes: Vec<u8>) -> io::Result<()> {
        self.client.put(&parse(key)?, &bytes.into()).await.map_err(self.failed("write"))
    }

    /// Returns `false` if the object exists, or is being written. That may be by this call, whose answer was lost.
    ///
    /// # Errors
    /// The store fails. The object may still have been created.
    pub async fn create(&self, key: &str, bytes: Vec<u8>) -> io::Result<bool> {
        match self.client.create(&parse(key)?, &bytes.into()).await {
            Err(Failure::Library(
                object_store::Error::AlreadyExists { .. } | object_store::Error::Precondition { .. },
            )) => Ok(false),
            created => created.map(|()| true).map_err(self.failed("write")),
        }
    }

    /// Writes an object with a new name, of any size.
    ///
    /// # Errors
    /// The source or the store fails.
    pub async fn upload(&self, key: &str, mut source: impl io::Read) -> io::Result<()> {
        let mut next = || {
            let mut part = Vec::new();
            io::Read::read_to_end(&mut io::Read::take(&mut source, PART as u64), &mut part).map(|_| part)
        };
        let mut part = next()?;
        if part.len() < PART {
            return self.replace(key, part).await;
        }
        let (key, failed) = (parse(key)?, self.failed("write"));
        let id = self.client.begin(&key).await.map_err(&failed)?;
        let send = async {
            let (mut parts, mut size) = (Vec::new(), 0);
            while !part.is_empty() {
                size += part.len() as u64;
                parts.push(
                    self.client.put_part(&key, &id, parts.len(), &PutPayload::from(part)).await.map_err(&failed)?,
                );
                part = next()?;
            }
            self.client.complete(&key, &id, &parts, size).await.map_err(&failed)
        };
        let sent = send.await;
        if sent.is_err() {
            _ = self.client.abort(&key, &id).await;
        }
        sent
    }

    /// The objects whose keys begin with a prefix and have no slash behind it.
    ///
    /// # Errors
    /// The store fails.
    pub async fn objects(&self, prefix: &str) -> io::Result<Vec<Listed>> {
        let listed = self.client.list_from(Some(prefix)).await.map_err(self.failed("list"))?;
        let objects = listed.0.into_iter().map(|object| Listed {
            key: object.location.into(),
            size: object.size,
            modified: object.last_modified.timestamp_millis(),
            e_tag: object.e_tag,
        });
        Ok(objects.collect())
    }

    /// The names of the folders in one.
    ///
    /// # Errors
    /// The store fails.
    pub async fn folders(&self, key: &str) -> io::Result<Vec<String>> {
        let entries = self.client.list(&parse(key)?).await.map_err(self.failed("list"))?;
        Ok(entries.into_iter().filter(|entry| entry.is_dir).map(|entry| entry.name).collect())
    }

    /// # Errors
    /// The store fails. Some stores say `NotFound`.
    pub async fn delete(&self, key: &str) -> io::Result<()> {
        self.client.delete(&parse(key)?).await.map_err(self.failed("remove"))
    }
}
