//! `RemotePlace`: the storage backend ([`Place`]) for a bucket of S3 or a compatible service, Google Cloud Storage,
//! or Azure Blob Storage.
//!
//! It puts a blocking API on an `object_store` client, and adds retries and timeouts. Each request reports its
//! `Progress`. One that makes none is *hedged*: a duplicate is sent beside it. So a write may be applied although its
//! response is never seen, and a conditional put then reads the object to learn who won.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, thread};

use buckets::{BucketConnector, BucketOptions, ClassifiedError, Progress, Settings, probe};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use host::OwnNames;
use object_store::path::Path;
use object_store::{
    GetOptions, GetResult, GetResultPayload, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, PutOptions,
    RetryConfig,
};
use url::Url;

use crate::connection_settings::ConnectionSettings;
use crate::error::Error;
use crate::failure_kind::{FailureKind, is_outage};
use crate::operation::Operation;
use crate::outage_retry::OutageRetry;
use crate::place::{Created, Dated, Place};
use crate::shared_runtime::SharedRuntime;
use crate::throttling::Throttling;
use crate::timeouts::{DEFAULT_TIMEOUT, Outcome, Timeouts};

/// How often and how long the client library retries a request. After that, the sealer backs off and tries again.
const CLIENT_RETRIES_MAX: usize = 4;
const CLIENT_RETRY_TIMEOUT: Duration = Duration::from_mins(1);
/// How often a request is sent if its connection is lost. A server may have closed all idle connections, and each
/// attempt discards only one of them.
const SENDS_MAX: u32 = 20;
/// How often a conditional put is retried after a conflict with a concurrent one. The pause doubles each time.
const CONFLICTS_MAX: u32 = 5;
const CONFLICT_PAUSE: Duration = Duration::from_millis(25);
/// How often the deletion of a folder is repeated while a listing still shows objects in it.
const DELETE_PASSES_MAX: usize = 3;
/// An object up to this size is read in one piece. It is also the size of a range request that resumes a download.
const PIECE_BYTES_MAX: u64 = 4 << 20;
/// A listing stops at this many names. Loghold never writes so many into one directory.
const NAMES_MAX: usize = 10_000_000;

/// A bucket, and a prefix in it.
pub(crate) struct RemotePlace {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
    /// The scheme of the URL, if the client was opened from it. `None` if the caller supplied the client.
    scheme: Option<String>,
    timeouts: Timeouts,
    outage_retry: OutageRetry,
    /// Runs the requests, while the calling thread waits.
    runtime: SharedRuntime,
}

impl fmt::Debug for RemotePlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemotePlace").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl RemotePlace {
    pub(crate) fn open(
        url: &Url,
        settings: &Settings,
        connection: &ConnectionSettings,
        outage_retry: OutageRetry,
    ) -> Result<RemotePlace, Error> {
        let mut redacted = url.clone();
        let _has_none = redacted.set_password(None);
        let invalid = |what: &str| Error::plan("store", format!("{redacted}: {what}"));
        if !buckets::SCHEMES.contains(&url.scheme()) {
            return Err(invalid("the scheme must be one of file, s3, gs, az"));
        }
        let bucket = url.host_str().unwrap_or_default();
        let is_plain = url.username().is_empty() && url.password().is_none() && url.port().is_none();
        if bucket.is_empty() || !is_plain || url.query().is_some() || url.fragment().is_some() {
            return Err(invalid(
                "not of the form SCHEME://BUCKET/PREFIX (the environment sets endpoint and account)",
            ));
        }

        let options = BucketOptions {
            read_timeout: None,
            endpoint: connection.endpoint.clone(),
            retry: RetryConfig {
                max_retries: CLIENT_RETRIES_MAX,
                retry_timeout: CLIENT_RETRY_TIMEOUT,
                ..RetryConfig::default()
            },
            connector: BucketConnector::from_pem_files(&connection.ca_files)
                .map_err(|reason| invalid(&reason))?,
        };
        let store = settings.open(url.scheme(), bucket, options);
        let place = RemotePlace::of(store.map_err(|error| invalid(&error.to_string()))?, url)?;
        let timeouts = Timeouts::new(connection.answer_max.unwrap_or(DEFAULT_TIMEOUT));
        Ok(RemotePlace { scheme: Some(url.scheme().to_owned()), timeouts, outage_retry, ..place })
    }

    /// Returns the backend below the path of a URL, with an existing client.
    pub(crate) fn of(store: Arc<dyn ObjectStore>, url: &Url) -> Result<RemotePlace, Error> {
        let prefix = Path::from_url_path(url.path())
            .map_err(|_| Error::plan("store", format!("{url}: the prefix is not a plain path")))?;
        let store_error =
            |error| Error::Store { what: format!("starting a runtime: {error}"), is_transient: false };
        Ok(RemotePlace {
            store,
            prefix,
            scheme: None,
            timeouts: Timeouts::new(DEFAULT_TIMEOUT),
            outage_retry: OutageRetry::default(),
            runtime: SharedRuntime::shared().map_err(store_error)?,
        })
    }

    /// Lists the objects directly in a directory whose names sort after `after`, in order.
    fn list_after(&self, directory: &str, after: &str) -> Result<Vec<Dated>, Error> {
        let directory = self.path(directory);
        let list = async |progress: Progress| {
            let mut names = Vec::new();
            let mut listing = if after.is_empty() {
                self.store.list(Some(&directory))
            } else {
                self.store.list_with_offset(Some(&directory), &directory.clone().join(after))
            };
            while let Some(object) = listing.try_next().await? {
                progress.advance();
                let parts = object.location.prefix_match(&directory);
                let mut parts = parts.into_iter().flatten();
                // Objects in subdirectories have more than one path segment left.
                if let (Some(name), None) = (parts.next(), parts.next()) {
                    names.push((name.as_ref().to_owned(), Some(object.last_modified.into())));
                }
                if names.len() >= NAMES_MAX {
                    break;
                }
            }
            Ok(names)
        };

        let mut names = self
            .request(Operation::List, list)
            .map_err(|error| self.store_error(Operation::List, "list", directory.as_ref(), &error))?;
        // Some servers do not sort, and some ignore the offset.
        names.retain(|(name, _)| name.as_str() > after);
        names.sort_unstable();
        Ok(names)
    }

    fn request<T: Send, F: Future<Output = object_store::Result<T>> + Send>(
        &self,
        operation: Operation,
        request: impl Fn(Progress) -> F + Sync,
    ) -> object_store::Result<T> {
        self.request_with_timeouts(operation, self.timeouts, request)
    }

    /// Sends an idempotent request. Retries it after a lost connection or throttling, and through an outage while an
    /// [`Insisting`](crate::Insisting) guard exists.
    fn request_with_timeouts<T: Send, F: Future<Output = object_store::Result<T>> + Send>(
        &self,
        operation: Operation,
        timeouts: Timeouts,
        request: impl Fn(Progress) -> F + Sync,
    ) -> object_store::Result<T> {
        let mut sends = 1;
        let mut should_retry = self.retry_policy(operation);
        loop {
            match self.send(operation, timeouts, &request).result {
                Err(error) if FailureKind::of(&error) == FailureKind::ConnectionLost && sends < SENDS_MAX => {
                    sends += 1;
                }
                Err(error) if should_retry(&error) => {}
                result => return result,
            }
        }
    }

    /// Sends a request with hedging and timeouts, but without retries. Remembers that the credentials permit the
    /// operation, if the response shows it.
    fn send<T: Send, F: Future<Output = object_store::Result<T>> + Send>(
        &self,
        operation: Operation,
        timeouts: Timeouts,
        request: &(impl Fn(Progress) -> F + Sync),
    ) -> Outcome<T> {
        let outcome = self.runtime.block_on(timeouts.run(request, || probe(&*self.store)));
        if matches!(outcome.result, Ok(_) | Err(object_store::Error::NotFound { .. })) {
            self.outage_retry.permit(operation);
        }
        outcome
    }

    /// Returns the retry policy of one request. Call it after each failure: it sleeps and returns true if a retry is
    /// due.
    fn retry_policy(&self, operation: Operation) -> impl FnMut(&object_store::Error) -> bool {
        let mut throttling = Throttling::new(operation, self.timeouts.silence);
        let mut retries_outage = self.outage_retry.request_policy();
        move |error: &object_store::Error| {
            let Some(pause) = throttling.pause_after(&ClassifiedError::classify(error)) else {
                return is_outage(error) && retries_outage();
            };
            self.runtime.block_on(async { tokio::time::sleep(pause).await });
            true
        }
    }

    async fn upload(
        &self,
        path: &Path,
        bytes: &Bytes,
        mode: PutMode,
        progress: Progress,
    ) -> object_store::Result<()> {
        let mut options = PutOptions::from(mode);
        options.extensions.insert(progress);
        self.store.put_opts(path, bytes.clone().into(), options).await.map(drop)
    }

    /// Reads a range of an object. With an `ETag`, it fails if the object has been replaced.
    fn download(&self, path: &Path, range: &Range<u64>, e_tag: Option<&str>) -> object_store::Result<Bytes> {
        self.request(Operation::Read, async |progress: Progress| {
            let range = Some(range.clone().into());
            let if_match = e_tag.map(str::to_owned);
            let options = GetOptions { range, if_match, ..GetOptions::default() };
            read_body(self.store.get_opts(path, options).await?, progress).await
        })
    }

    /// Streams the body of a response to `take`. If the body stalls or breaks off, reads the rest with range requests.
    fn read_pieces(
        &self,
        path: &Path,
        response: GetResult,
        take: &mut dyn FnMut(&[u8]),
    ) -> object_store::Result<()> {
        let ObjectMeta { size, e_tag, .. } = response.meta.clone();
        let mut pieces = response.into_stream();
        let mut offset = 0;
        let delay = self.timeouts.hedge_delay;
        while let Ok(Ok(Some(piece))) =
            self.runtime.block_on(async { tokio::time::timeout(delay, pieces.try_next()).await })
        {
            take(&piece);
            offset += piece.len() as u64;
        }
        drop(pieces);

        while offset < size {
            let end = size.min(offset + PIECE_BYTES_MAX);
            let piece = self.download(path, &(offset..end), e_tag.as_deref())?;
            if piece.len() as u64 != end - offset {
                return Err(object_store::Error::Generic {
                    store: "bucket",
                    source: "a range is incomplete".into(),
                });
            }
            take(&piece);
            offset = end;
        }
        Ok(())
    }

    /// Returns `Ok` if the error proves that the object does not exist, and the error otherwise.
    fn ensure_absent(
        &self,
        operation: Operation,
        verb: &str,
        name: &str,
        error: &object_store::Error,
    ) -> Result<(), Error> {
        let is_absent = match FailureKind::of(error) {
            FailureKind::Absent => true,
            // Some servers send no error code. A proxy cannot fake a listing, so one can confirm the absence.
            FailureKind::BareNotFound => self.is_listed(name).is_ok_and(|is_listed| !is_listed),
            _ => false,
        };
        if is_absent { Ok(()) } else { Err(self.store_error(operation, verb, name, error)) }
    }

    /// Returns whether a listing shows the object.
    fn is_listed(&self, name: &str) -> object_store::Result<bool> {
        let path = self.path(name);
        let (directory, file) = name.rsplit_once('/').unwrap_or(("", name));
        // A listing starts after its offset, so the name without its last character is used.
        let listing_offset =
            file.get(..file.floor_char_boundary(file.len().saturating_sub(1))).unwrap_or_default();
        let directory = self.path(directory);
        self.request(Operation::List, async |progress: Progress| {
            let mut listing =
                self.store.list_with_offset(Some(&directory), &directory.clone().join(listing_offset));
            while let Some(object) = listing.try_next().await? {
                progress.advance();
                if object.location >= path {
                    return Ok(object.location == path);
                }
            }
            Ok(false)
        })
    }

    /// Compares the stored object with the bytes that were sent, to tell who won a conditional put. Returns `None` if
    /// the object does not exist.
    fn resolve_winner(&self, name: &str, sent: &Bytes) -> Result<Option<Created>, Error> {
        match self.get(name, sent.len() as u64) {
            Ok(stored) => {
                Ok(stored.map(|stored| if stored == *sent { Created::Now } else { Created::Before }))
            }
            Err(Error::Damaged { .. }) => Ok(Some(Created::Before)),
            Err(error) => Err(error),
        }
    }

    /// Deletes the matching objects that one listing of a folder shows, and returns whether there were any.
    fn delete_listed(&self, directory: &str, patterns: OwnNames) -> Result<bool, Error> {
        let path = self.path(directory);
        let list = async |progress: Progress| {
            let mut names = Vec::new();
            let mut listing = self.store.list(Some(&path));
            while let Some(object) = listing.try_next().await?.filter(|_| names.len() < NAMES_MAX) {
                progress.advance();
                let relative = object.location.as_ref().strip_prefix(path.as_ref()).unwrap_or_default();
                if patterns.has_file(relative.trim_start_matches('/')) {
                    names.push(object.location);
                }
            }
            Ok(names)
        };
        let names = self
            .request(Operation::List, list)
            .map_err(|error| self.store_error(Operation::List, "remove", directory, &error))?;

        let remove = async |progress: Progress| {
            let mut removed = self.store.delete_stream(Box::pin(stream::iter(names.clone()).map(Ok)));
            loop {
                match removed.try_next().await {
                    Ok(None) => return Ok(()),
                    // The next listing shows whether it is gone.
                    Ok(Some(_)) | Err(object_store::Error::NotFound { .. }) => progress.advance(),
                    Err(error) => return Err(error),
                }
            }
        };
        self.request_with_timeouts(Operation::Delete, self.timeouts.for_delete(), remove)
            .map_err(|error| self.store_error(Operation::Delete, "remove", directory, &error))?;
        Ok(!names.is_empty())
    }

    /// Converts a failed request into an error, with a hint for known misconfigurations. The message starts with `verb`
    /// and `name`.
    fn store_error(
        &self,
        operation: Operation,
        verb: &str,
        name: &str,
        error: &object_store::Error,
    ) -> Error {
        let kind = FailureKind::of(error);
        if kind == FailureKind::BareNotFound {
            let reason = "something has answered 404, and it is not the store: check the endpoint, and any proxy before it";
            return Error::Store { what: format!("{verb} {name}: {reason}"), is_transient: true };
        }

        let reason = ClassifiedError::classify(error);
        let scheme = self.scheme.as_deref();
        let hint = match scheme.and_then(|scheme| operation.permission(scheme)) {
            Some(permission) if reason.is_forbidden() => format!("; this needs the permission {permission}"),
            _ if (scheme, operation) == (Some("s3"), Operation::Delete) && lacks_bulk_delete(&reason) => {
                "; if the server has no bulk delete, set AWS_DISABLE_BULK_DELETE=true".to_owned()
            }
            _ => String::new(),
        };

        let is_denied = reason.is_forbidden() || reason.is_unauthenticated();
        let awaits_credentials = is_denied && scheme.is_some() && self.outage_retry.was_permitted(operation);
        Error::Store {
            what: format!("{verb} {name}: {reason}{hint}"),
            is_transient: reason.is_transient() || kind == FailureKind::Conflict || awaits_credentials,
        }
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }
}

impl Place for RemotePlace {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        let path = self.path(name);
        let put = |progress: Progress| self.upload(&path, &bytes, PutMode::Overwrite, progress);
        self.request_with_timeouts(Operation::Write, self.timeouts.for_upload(bytes.len()), put)
            .map_err(|error| self.store_error(Operation::Write, "write", name, &error))
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error> {
        let path = self.path(name);
        let timeouts = self.timeouts.for_upload(bytes.len());
        let put = |progress: Progress| self.upload(&path, &bytes, PutMode::Create, progress);
        let mut uncertain_sends = 0;
        let mut conflicts = 0;
        let mut should_retry = self.retry_policy(Operation::Write);
        // This call can only have created the object with a request whose response it did not see.
        let mut may_have_won = false;

        loop {
            let Outcome { result, was_hedged } = self.send(Operation::Write, timeouts, &put);
            let Err(error) = result else { return Ok(Created::Now) };
            may_have_won |= was_hedged;
            match FailureKind::of(&error) {
                FailureKind::Exists if !may_have_won => return Ok(Created::Before),
                FailureKind::Exists | FailureKind::ConnectionLost => {
                    uncertain_sends += 1;
                    may_have_won = true;
                }
                FailureKind::Conflict if conflicts < CONFLICTS_MAX => {
                    thread::park_timeout(CONFLICT_PAUSE * (1 << conflicts));
                    conflicts += 1;
                }
                // The store may have applied the write despite the error.
                _ if should_retry(&error) => {
                    may_have_won = true;
                    continue;
                }
                _ => return Err(self.store_error(Operation::Write, "create", name, &error)),
            }

            if let Some(created) = self.resolve_winner(name, &bytes)? {
                return Ok(if may_have_won { created } else { Created::Before });
            }
            if uncertain_sends == SENDS_MAX {
                return Err(self.store_error(Operation::Write, "create", name, &error));
            }
        }
    }

    fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>, Error> {
        let path = self.path(name);
        // The inner `Err` has the length of an object that is too large, and whose body is not read.
        let read = async |progress: Progress| {
            let response = self.store.get(&path).await?;
            let len = response.meta.size;
            if len > bytes_max {
                return Ok(Err(len));
            }
            read_body(response, progress).await.map(Ok)
        };
        match self.request(Operation::Read, read) {
            Ok(Ok(bytes)) => Ok(Some(bytes)),
            Ok(Err(len)) => Err(Error::damaged(name, format!("{len} bytes exceed the limit of {bytes_max}"))),
            Err(error) => self.ensure_absent(Operation::Read, "read", name, &error).map(|()| None),
        }
    }

    fn get_many(&self, names: &[String], bytes_max: u64) -> Vec<Result<Option<Bytes>, Error>> {
        let Some((first, others)) = names.split_first() else { return Vec::new() };
        thread::scope(|scope| {
            let spawn = |name: &'_ String| {
                let name = name.clone();
                thread::Builder::new().spawn_scoped(scope, move || self.get(&name, bytes_max)).ok()
            };
            let threads: Vec<_> = others.iter().map(spawn).collect();
            let mut results = vec![self.get(first, bytes_max)];
            for (name, thread) in others.iter().zip(threads) {
                let result = thread.and_then(|thread| thread.join().ok());
                results.push(result.unwrap_or_else(|| self.get(name, bytes_max)));
            }
            results
        })
    }

    fn get_pieces(&self, name: &str, bytes_max: u64, take: &mut dyn FnMut(&[u8])) -> Result<bool, Error> {
        if bytes_max <= PIECE_BYTES_MAX {
            return Ok(self.get(name, bytes_max)?.inspect(|whole| take(whole)).is_some());
        }
        let path = self.path(name);
        match self.request(Operation::Read, |_| self.store.get(&path)) {
            Ok(response) if response.meta.size > bytes_max => Err(Error::damaged(
                name,
                format!("{} bytes exceed the limit of {bytes_max}", response.meta.size),
            )),
            Ok(response) => {
                self.read_pieces(&path, response, take).map(|()| true).map_err(|error| Error::Store {
                    what: format!("read {name}: {}", ClassifiedError::classify(&error)),
                    is_transient: true,
                })
            }
            Err(error) => self.ensure_absent(Operation::Read, "read", name, &error).map(|()| false),
        }
    }

    fn get_part(&self, name: &str, part: Range<u64>) -> Result<Option<Bytes>, Error> {
        match self.download(&self.path(name), &part, None) {
            Ok(bytes) if bytes.len() as u64 == part.end.saturating_sub(part.start) => Ok(Some(bytes)),
            Ok(_) => Err(Error::damaged(name, "it is shorter than it was")),
            Err(error) => self.ensure_absent(Operation::Read, "read", name, &error).map(|()| None),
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
        self.request_with_timeouts(Operation::Delete, self.timeouts.for_delete(), |_| {
            self.store.delete(&path)
        })
        .or_else(|error| self.ensure_absent(Operation::Delete, "remove", name, &error))
    }

    fn folders(&self, directory: &str) -> Result<Vec<String>, Error> {
        let path = self.path(directory);
        let listed = self.request(Operation::List, |_| self.store.list_with_delimiter(Some(&path)));
        let folders = listed
            .map_err(|error| self.store_error(Operation::List, "list", directory, &error))?
            .common_prefixes;
        let mut names: Vec<String> = folders.iter().filter_map(Path::filename).map(str::to_owned).collect();
        names.sort_unstable();
        Ok(names)
    }

    /// Only succeeds when a listing shows that the folder is empty.
    fn remove_folder(&self, directory: &str) -> Result<(), Error> {
        self.remove_own(directory, OwnNames(&["**"]))
    }

    fn remove_own(&self, directory: &str, names: OwnNames) -> Result<(), Error> {
        for _ in 0..=DELETE_PASSES_MAX {
            if !self.delete_listed(directory, names)? {
                return Ok(());
            }
        }
        let what = format!("remove {directory}: the store still lists objects that were deleted");
        Err(Error::Store { what, is_transient: true })
    }
}

/// Collects the body of a response, and reports each piece as progress.
async fn read_body(response: GetResult, progress: Progress) -> object_store::Result<Bytes> {
    if !matches!(response.payload, GetResultPayload::Stream(_)) {
        return response.bytes().await;
    }
    progress.advance();
    let len = response.range.end.saturating_sub(response.range.start);
    let pieces = response.into_stream().inspect(move |_| progress.advance()).boxed();
    object_store::collect_bytes(pieces, Some(len)).await
}

/// Returns whether a failed S3 delete looks like the response of a server that does not know `DeleteObjects`.
fn lacks_bulk_delete(reason: &ClassifiedError) -> bool {
    matches!(reason.status(), Some(400 | 405 | 501)) && !reason.is_unauthenticated()
}

#[cfg(test)]
mod tests;
