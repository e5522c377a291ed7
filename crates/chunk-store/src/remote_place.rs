//! A store in a bucket: S3 and compatible services, Google Cloud Storage, Azure Blob Storage.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, thread};

use buckets::{BucketConnector, BucketOptions, ClassifiedError, Settings, UnreachableError};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use host::OwnNames;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode, PutPayload, RetryConfig};
use url::Url;

use crate::answer::Answer;
use crate::background::Background;
use crate::error::Error;
use crate::insistence::Insistence;
use crate::place::{Created, Dated, Place};
use crate::store::Reach;

/// How often and how long a request is repeated before it fails. The sealer then waits and tries again.
const TRIES_MAX: usize = 4;
const TRYING_MAX: Duration = Duration::from_mins(1);
/// How long a response may take, plus the time for its bytes at the lowest speed. After that the request
/// fails as transient.
const ANSWER_MAX: Duration = Duration::from_mins(2);
const BYTES_PER_SECOND_MIN: u64 = 64 << 10;
/// How often a request is sent whose connection ends. A server may have closed every idle connection, and each
/// try uses up one of them.
const SENDS_MAX: u32 = 20;
/// How often a conditional write is sent that meets another one. The pause doubles each time.
const CONFLICTS_MAX: u32 = 5;
const CONFLICT_PAUSE: Duration = Duration::from_millis(25);
/// How often a folder is emptied before its objects count as unremovable.
const SWEEPS_MAX: usize = 3;
/// A shorter object is read at once.
const WHOLE_BYTES_MAX: u64 = 4 << 20;
/// More names than this in one directory are not ours.
const NAMES_MAX: usize = 10_000_000;

/// A bucket, and a prefix in it.
pub(crate) struct RemotePlace {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
    answer_max: Duration,
    insistence: Insistence,
    /// Runs the requests, while the calling thread waits.
    runtime: Background,
}

impl fmt::Debug for RemotePlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemotePlace").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl RemotePlace {
    pub(crate) fn open(url: &Url, reach: &Reach, insistence: Insistence) -> Result<RemotePlace, Error> {
        let mut shown = url.clone();
        let _has_none = shown.set_password(None);
        let wrong = |what: &str| Error::plan("store", format!("{shown}: {what}"));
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
        let access = BucketOptions {
            read_timeout: None,
            endpoint: reach.endpoint.clone(),
            retry: RetryConfig {
                max_retries: TRIES_MAX,
                retry_timeout: TRYING_MAX,
                ..RetryConfig::default()
            },
            connector: BucketConnector::from_pem_files(&reach.ca_files).map_err(|reason| wrong(&reason))?,
        };
        let store = Settings::from_environment().open(url.scheme(), bucket, access);
        let place = RemotePlace::of(store.map_err(|error| wrong(&error.to_string()))?, url)?;
        Ok(RemotePlace { answer_max: reach.answer_max.unwrap_or(ANSWER_MAX), insistence, ..place })
    }

    /// Returns the place below the path of a URL, with a client that is already open.
    pub(crate) fn of(store: Arc<dyn ObjectStore>, url: &Url) -> Result<RemotePlace, Error> {
        let prefix = Path::from_url_path(url.path())
            .map_err(|_| Error::plan("store", format!("{url}: the prefix is no plain path")))?;
        let failed =
            |error| Error::Store { what: format!("starting a runtime: {error}"), is_transient: false };
        Ok(RemotePlace {
            store,
            prefix,
            answer_max: ANSWER_MAX,
            insistence: Insistence::default(),
            runtime: Background::shared().map_err(failed)?,
        })
    }

    fn list_after(&self, directory: &str, after: &str) -> Result<Vec<Dated>, Error> {
        let directory = self.path(directory);
        let list = async || {
            let mut names = Vec::new();
            let mut found = if after.is_empty() {
                self.store.list(Some(&directory))
            } else {
                self.store.list_with_offset(Some(&directory), &directory.clone().join(after))
            };
            while let Some(object) = self.bounded(0, found.try_next()).await? {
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
        let mut names = self.ask(list).map_err(|error| failed("list", directory.as_ref(), &error))?;
        // Some servers do not sort, and some ignore the offset.
        names.retain(|(name, _)| name.as_str() > after);
        names.sort_unstable();
        Ok(names)
    }

    /// Sends a request that does no harm if it arrives twice, and sends it again if its connection ends, or while a job insists.
    fn ask<T: Send, F: Future<Output = object_store::Result<T>> + Send>(
        &self,
        request: impl Fn() -> F,
    ) -> object_store::Result<T> {
        let (mut sends, mut waits) = (1, self.insistence.of_request());
        loop {
            match self.runtime.block_on(request()) {
                Err(error) if Answer::of(&error) == Answer::Cut && sends < SENDS_MAX => sends += 1,
                Err(error) if is_outage(&error) && waits() => {}
                answer => return answer,
            }
        }
    }

    /// Returns `Ok` if the store itself says that the object is not there.
    fn expect_absent(&self, (what, name): (&str, &str), error: &object_store::Error) -> Result<(), Error> {
        let is_absent = match Answer::of(error) {
            Answer::Absent => true,
            // Some servers send no code. No proxy makes up a list, so that is the store's word too.
            Answer::BareNotFound => self.is_listed(name).is_ok_and(|is_listed| !is_listed),
            _ => false,
        };
        is_absent.then_some(()).ok_or_else(|| failed(what, name, error))
    }

    fn is_listed(&self, name: &str) -> object_store::Result<bool> {
        let (path, (directory, file)) = (self.path(name), name.rsplit_once('/').unwrap_or(("", name)));
        let before = file.get(..file.floor_char_boundary(file.len().saturating_sub(1))).unwrap_or_default();
        let directory = self.path(directory);
        self.ask(async || {
            let mut found = self.store.list_with_offset(Some(&directory), &directory.clone().join(before));
            while let Some(object) = self.bounded(0, found.try_next()).await? {
                if object.location >= path {
                    return Ok(object.location == path);
                }
            }
            Ok(false)
        })
    }

    /// Returns who has written an object, if it is there. `None` if it is not.
    fn writer_of(&self, name: &str, own: &Bytes) -> Result<Option<Created>, Error> {
        match self.get(name, own.len() as u64) {
            Ok(stored) => {
                Ok(stored.map(|stored| if stored == *own { Created::Now } else { Created::Before }))
            }
            Err(Error::Damaged { .. }) => Ok(Some(Created::Before)),
            Err(error) => Err(error),
        }
    }

    /// Removes the objects that one listing of a folder shows, and returns whether it has shown any.
    fn sweep(&self, directory: &str, own: OwnNames) -> Result<bool, Error> {
        let path = self.path(directory);
        let list = async || {
            let (mut names, mut found) = (Vec::new(), self.store.list(Some(&path)));
            while let Some(object) =
                self.bounded(0, found.try_next()).await?.filter(|_| names.len() < NAMES_MAX)
            {
                let relative = object.location.as_ref().strip_prefix(path.as_ref()).unwrap_or_default();
                if own.has_file(relative.trim_start_matches('/')) {
                    names.push(object.location);
                }
            }
            Ok(names)
        };
        let names = self.ask(list).map_err(|error| failed("remove", directory, &error))?;
        let remove = async || {
            let mut removed = self.store.delete_stream(Box::pin(stream::iter(names.clone()).map(Ok)));
            loop {
                match self.bounded(0, removed.try_next()).await {
                    Ok(None) => return Ok(()),
                    // The next listing shows whether it is gone.
                    Ok(Some(_)) | Err(object_store::Error::NotFound { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
        };
        self.ask(remove).map_err(|error| failed("remove", directory, &error))?;
        Ok(!names.is_empty())
    }

    /// Waits for the response to a request that transfers this many bytes, for a limited time.
    async fn bounded<T>(
        &self,
        bytes: u64,
        answer: impl Future<Output = object_store::Result<T>>,
    ) -> object_store::Result<T> {
        let time = self.answer_max.saturating_add(Duration::from_secs(bytes / BYTES_PER_SECOND_MIN));
        tokio::time::timeout(time, answer).await.unwrap_or_else(|_| {
            let source = Box::new(UnreachableError("nothing came in time".to_owned()));
            Err(object_store::Error::Generic { store: "bucket", source })
        })
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }
}

impl Place for RemotePlace {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        let path = self.path(name);
        let put = || self.bounded(bytes.len() as u64, self.store.put(&path, PutPayload::from(bytes.clone())));
        self.ask(put).map(drop).map_err(|error| failed("write", name, &error))
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error> {
        let (path, mut cuts, mut conflicts) = (self.path(name), 0, 0);
        let mut waits = self.insistence.of_request();
        loop {
            let put = self.store.put_opts(&path, PutPayload::from(bytes.clone()), PutMode::Create.into());
            let Err(error) = self.runtime.block_on(self.bounded(bytes.len() as u64, put)) else {
                return Ok(Created::Now);
            };
            match Answer::of(&error) {
                Answer::Exists if cuts == 0 => return Ok(Created::Before),
                Answer::Exists | Answer::Cut => cuts += 1,
                Answer::Contended => {
                    thread::park_timeout(CONFLICT_PAUSE * (1 << conflicts));
                    conflicts += 1;
                }
                // The store may have taken it all the same.
                _ if is_outage(&error) && waits() => cuts = cuts.max(1),
                _ => return Err(failed("create", name, &error)),
            }
            // Only a request without an answer can have been the one that won.
            if let Some(writer) = self.writer_of(name, &bytes)? {
                return Ok(if cuts > 0 { writer } else { Created::Before });
            }
            if cuts == SENDS_MAX || conflicts == CONFLICTS_MAX {
                return Err(failed("create", name, &error));
            }
        }
    }

    fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>, Error> {
        let path = self.path(name);
        let read = async || {
            let found = self.bounded(0, self.store.get(&path)).await?;
            let len = found.meta.size;
            if len > bytes_max {
                return Ok(Err(len));
            }
            self.bounded(len, found.bytes()).await.map(Ok)
        };
        match self.ask(read) {
            Ok(Ok(bytes)) => Ok(Some(bytes)),
            Ok(Err(len)) => Err(Error::damaged(name, format!("{len} bytes are more than {bytes_max}"))),
            Err(error) => self.expect_absent(("read", name), &error).map(|()| None),
        }
    }

    /// An answer that breaks off is not asked for again, because its pieces were handed over.
    fn get_pieces(&self, name: &str, bytes_max: u64, take: &mut dyn FnMut(&[u8])) -> Result<bool, Error> {
        if bytes_max <= WHOLE_BYTES_MAX {
            return Ok(self.get(name, bytes_max)?.inspect(|whole| take(whole)).is_some());
        }
        let path = self.path(name);
        let found = match self.ask(|| self.bounded(0, self.store.get(&path))) {
            Ok(found) if found.meta.size > bytes_max => {
                return Err(Error::damaged(
                    name,
                    format!("{} bytes are more than {bytes_max}", found.meta.size),
                ));
            }
            Ok(found) => found,
            Err(error) => return self.expect_absent(("read", name), &error).map(|()| false),
        };
        let mut pieces = found.into_stream();
        let cut = |error| Error::Store {
            what: format!("read {name}: {}", ClassifiedError::classify(&error)),
            is_transient: true,
        };
        while let Some(piece) = self.runtime.block_on(self.bounded(0, pieces.try_next())).map_err(cut)? {
            take(&piece);
        }
        Ok(true)
    }

    fn get_part(&self, name: &str, part: Range<u64>) -> Result<Option<Bytes>, Error> {
        let path = self.path(name);
        let len = part.end.saturating_sub(part.start);
        match self.ask(|| self.bounded(len, self.store.get_range(&path, part.clone()))) {
            Ok(bytes) if bytes.len() as u64 == len => Ok(Some(bytes)),
            Ok(_) => Err(Error::damaged(name, "it is shorter than it was")),
            Err(error) => self.expect_absent(("read", name), &error).map(|()| None),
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
        self.ask(|| self.bounded(0, self.store.delete(&path)))
            .or_else(|error| self.expect_absent(("remove", name), &error))
    }

    fn folders(&self, directory: &str) -> Result<Vec<String>, Error> {
        let path = self.path(directory);
        let listed = self.ask(|| self.bounded(0, self.store.list_with_delimiter(Some(&path))));
        let folders = listed.map_err(|error| failed("list", directory, &error))?.common_prefixes;
        let mut names: Vec<String> = folders.iter().filter_map(Path::filename).map(str::to_owned).collect();
        names.sort_unstable();
        Ok(names)
    }

    /// It ends when a listing shows that the folder is empty.
    fn remove_folder(&self, directory: &str) -> Result<(), Error> {
        self.remove_own(directory, OwnNames(&["**"]))
    }

    fn remove_own(&self, directory: &str, names: OwnNames) -> Result<(), Error> {
        for _ in 0..=SWEEPS_MAX {
            if !self.sweep(directory, names)? {
                return Ok(());
            }
        }
        let what = format!("remove {directory}: the store still lists objects that it was told to remove");
        Err(Error::Store { what, is_transient: true })
    }
}

/// Returns whether the store has given no answer of its own to a request, and may give one later.
fn is_outage(error: &object_store::Error) -> bool {
    !matches!(Answer::of(error), Answer::Absent | Answer::BareNotFound | Answer::Exists)
        && ClassifiedError::classify(error).is_transient()
}

fn failed(what: &str, name: &str, error: &object_store::Error) -> Error {
    let reason = ClassifiedError::classify(error);
    let (reason, is_transient) = match Answer::of(error) {
        Answer::BareNotFound => {
            ("something has answered 404, and it is not the store: check the endpoint, and any proxy before it".to_owned(), true)
        }
        answer => (reason.to_string(), reason.is_transient() || answer == Answer::Contended),
    };
    Error::Store { what: format!("{what} {name}: {reason}"), is_transient }
}
