//! A store in a bucket: S3 and compatible services, Google Cloud Storage, Azure Blob Storage.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use buckets::{Access, Away, Reason, Settings, Trust};
use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode, PutPayload, RetryConfig};
use url::Url;

use crate::background::Background;
use crate::error::Error;
use crate::place::{Created, Dated, Place};
use crate::store::Reach;

/// How often and how long a request is repeated before it fails. The sealer then waits and tries again.
const TRIES_MAX: usize = 4;
const TRYING_MAX: Duration = Duration::from_mins(1);
/// How long a response may take, plus the time for its bytes at the lowest speed. After that the request
/// fails as transient.
const ANSWER_MAX: Duration = Duration::from_mins(2);
const BYTES_PER_SECOND_MIN: u64 = 64 << 10;
/// More names than this in one directory are not ours.
const NAMES_MAX: usize = 10_000_000;

/// A bucket, and a prefix in it.
pub(crate) struct RemotePlace {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
    /// Runs the requests, while the calling thread waits.
    runtime: Background,
}

impl fmt::Debug for RemotePlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemotePlace").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl RemotePlace {
    pub(crate) fn open(url: &Url, reach: &Reach) -> Result<RemotePlace, Error> {
        let wrong = |what: &str| Error::plan("store", format!("{url}: {what}"));
        if !buckets::SCHEMES.contains(&url.scheme()) {
            return Err(wrong("its scheme is none of file, s3, gs, az"));
        }
        let bucket = url.host_str().unwrap_or_default();
        let is_plain = url.username().is_empty() && url.password().is_none() && url.port().is_none();
        if bucket.is_empty() || !is_plain || url.query().is_some() || url.fragment().is_some() {
            return Err(wrong(
                "not of the form SCHEME://BUCKET/PREFIX (the environment sets endpoint and account)",
            ));
        }
        let access = Access {
            silence_max: None,
            endpoint: reach.endpoint.clone(),
            retry: RetryConfig {
                max_retries: TRIES_MAX,
                retry_timeout: TRYING_MAX,
                ..RetryConfig::default()
            },
            connector: Trust::read(&reach.ca_files).map_err(|reason| wrong(&reason))?,
        };
        let store = Settings::from_environment().open(url.scheme(), bucket, access);
        RemotePlace::of(store.map_err(|error| wrong(&error.to_string()))?, url)
    }

    /// Returns the place below the path of a URL, with a client that is already open.
    pub(crate) fn of(store: Arc<dyn ObjectStore>, url: &Url) -> Result<RemotePlace, Error> {
        let prefix = Path::from_url_path(url.path())
            .map_err(|_| Error::plan("store", format!("{url}: the prefix is no plain path")))?;
        let failed =
            |error| Error::Store { what: format!("starting a runtime: {error}"), is_transient: false };
        Ok(RemotePlace { store, prefix, runtime: Background::shared().map_err(failed)? })
    }

    fn list_after(&self, directory: &str, after: &str) -> Result<Vec<Dated>, Error> {
        let directory = self.path(directory);
        let list = async {
            let mut names = Vec::new();
            let mut found = if after.is_empty() {
                self.store.list(Some(&directory))
            } else {
                self.store.list_with_offset(Some(&directory), &directory.clone().join(after))
            };
            while let Some(object) = bounded(0, found.try_next()).await? {
                let parts = object.location.prefix_match(&directory);
                let mut parts = parts.into_iter().flatten();
                if let (Some(name), None) = (parts.next(), parts.next()) {
                    names.push((name.as_ref().to_owned(), Some(object.last_modified.into())));
                }
                if names.len() >= NAMES_MAX {
                    break;
                }
            }
            Ok(names)
        };
        let mut names =
            self.runtime.block_on(list).map_err(|error| failed("list", directory.as_ref(), &error))?;
        // Some servers do not sort, and some ignore the offset.
        names.retain(|(name, _)| name.as_str() > after);
        names.sort_unstable();
        Ok(names)
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }
}

impl Place for RemotePlace {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        let path = self.path(name);
        let len = bytes.len() as u64;
        let put = bounded(len, self.store.put(&path, PutPayload::from(bytes)));
        self.runtime.block_on(put).map(drop).map_err(|error| failed("write", name, &error))
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error> {
        let path = self.path(name);
        let len = bytes.len() as u64;
        let put = bounded(len, self.store.put_opts(&path, PutPayload::from(bytes), PutMode::Create.into()));
        match self.runtime.block_on(put) {
            Ok(_) => Ok(Created::Now),
            Err(object_store::Error::AlreadyExists { .. } | object_store::Error::Precondition { .. }) => {
                Ok(Created::Before)
            }
            // Some stores accept one write per second to a name. If the object exists after such a 429,
            // another writer won.
            Err(error)
                if Reason::of(&error).status() == Some(429)
                    && self.runtime.block_on(bounded(0, self.store.head(&path))).is_ok() =>
            {
                Ok(Created::Before)
            }
            Err(error) => Err(failed("create", name, &error)),
        }
    }

    fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>, Error> {
        let path = self.path(name);
        let read = async {
            let found = bounded(0, self.store.get(&path)).await?;
            let len = found.meta.size;
            if len > bytes_max {
                return Ok(Err(len));
            }
            bounded(len, found.bytes()).await.map(Ok)
        };
        match self.runtime.block_on(read) {
            Ok(Ok(bytes)) => Ok(Some(bytes)),
            Ok(Err(len)) => Err(Error::damaged(name, format!("{len} bytes are more than {bytes_max}"))),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(failed("read", name, &error)),
        }
    }

    fn get_part(&self, name: &str, part: Range<u64>) -> Result<Option<Bytes>, Error> {
        let path = self.path(name);
        let len = part.end.saturating_sub(part.start);
        match self.runtime.block_on(bounded(len, self.store.get_range(&path, part))) {
            Ok(bytes) if bytes.len() as u64 == len => Ok(Some(bytes)),
            Ok(_) => Err(Error::damaged(name, "it is shorter than it was")),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(failed("read", name, &error)),
        }
    }

    fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, Error> {
        Ok(self.list_after(directory, after)?.into_iter().map(|(name, _)| name).collect())
    }

    fn list_dated(&self, directory: &str) -> Result<Vec<Dated>, Error> {
        self.list_after(directory, "")
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        let path = self.path(name);
        match self.runtime.block_on(bounded(0, self.store.delete(&path))) {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(failed("remove", name, &error)),
        }
    }

    fn folders(&self, directory: &str) -> Result<Vec<String>, Error> {
        let path = self.path(directory);
        let listed = self.runtime.block_on(bounded(0, self.store.list_with_delimiter(Some(&path))));
        let folders = listed.map_err(|error| failed("list", directory, &error))?.common_prefixes;
        let mut names: Vec<String> = folders.iter().filter_map(Path::filename).map(str::to_owned).collect();
        names.sort_unstable();
        Ok(names)
    }

    fn remove_folder(&self, directory: &str) -> Result<(), Error> {
        let names = self.store.list(Some(&self.path(directory))).map_ok(|object| object.location);
        let mut removed = self.store.delete_stream(Box::pin(names));
        loop {
            match self.runtime.block_on(bounded(0, removed.try_next())) {
                Ok(None) => return Ok(()),
                Ok(Some(_)) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(failed("remove", directory, &error)),
            }
        }
    }
}

/// Waits for the response to a request that transfers this many bytes, for a limited time.
async fn bounded<T>(
    bytes: u64,
    answer: impl Future<Output = object_store::Result<T>>,
) -> object_store::Result<T> {
    let time = ANSWER_MAX.saturating_add(Duration::from_secs(bytes / BYTES_PER_SECOND_MIN));
    tokio::time::timeout(time, answer).await.unwrap_or_else(|_| {
        let source = Box::new(Away("nothing came in time".to_owned()));
        Err(object_store::Error::Generic { store: "bucket", source })
    })
}

fn failed(what: &str, name: &str, error: &object_store::Error) -> Error {
    let reason = Reason::of(error);
    Error::Store { what: format!("{what} {name}: {reason}"), is_transient: reason.is_transient() }
}
