//! The write path: the single entry point for every change to a stream, whichever protocol it arrived by.
//!
//! Each change takes these steps:
//!
//! 1. Admission, before anything is written: fencing, backpressure from the journal, validation, and disk space. Under
//!    backpressure, a [`Backoff`] can repeat this step.
//! 2. The stream is created, if the change needs that.
//! 3. The change runs. It needs a [`WritePermit`], which only this module can construct.
//! 4. The journal is notified. With `--ack bucket`, the response waits for the commit in the bucket.

mod append;
pub(crate) mod consumers;
pub(crate) mod declare;
pub(crate) mod definitions;
pub(crate) mod log;
pub(crate) mod sources;
pub(crate) mod streams;
pub(crate) mod tables;

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::error::{Completion, Error};
use crate::metadata::dir::ChangeScope;
use crate::metadata::name::table_of;
use crate::metadata::settings::Setting;
use crate::registry::Streams;
use crate::stream::{NamedStream, Stream};
use crate::task::blocking;

/// A write operation on a stream, such as an append, a commit or a removal.
pub trait Change: Send + Sized + 'static {
    /// The result of a successful change.
    type Response: Send + 'static;

    /// Returns the preconditions of this change.
    fn preconditions(&self) -> Preconditions {
        Preconditions::default()
    }

    /// Validates the change without blocking. The stream is `None` if it has yet to be created, or if the change
    /// targets all streams.
    ///
    /// # Errors
    /// The reason why the change is rejected.
    fn validate(&self, _: Option<&Stream>) -> Result<(), Error> {
        Ok(())
    }

    /// Returns the initial settings for a stream that this change creates.
    fn initial_settings(&self) -> &[Setting] {
        &[]
    }

    /// Returns the id of the last appended record, if the change only appends. With `--ack bucket`, the response then
    /// waits only until that record is replicated.
    fn last_record(_: &Self::Response) -> Option<u64> {
        None
    }

    /// Starts the change. Where order matters, a change that starts later is applied later.
    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send;
}

/// Decides how long a change waits for admission under backpressure.
pub trait Backoff: Sync {
    /// Waits until the next attempt. Returns `false` if the change should fail instead.
    fn pause(&self) -> BoxFuture<'_, bool>;
}

/// The target of a change.
#[derive(Clone, Copy, Debug)]
pub enum Target<'a> {
    /// The stream with this name.
    Name(&'a str),
    /// A stream that the caller has already looked up.
    Stream(&'a Stream),
    /// All named streams.
    All,
}

/// What the write path has to check or prepare before a change starts.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the preconditions are independent of each other")]
pub struct Preconditions {
    /// The stream is created if it does not exist.
    creates_stream: bool,
    /// For an append, the disk space to reserve. `None` for all other changes.
    append_bytes: Option<usize>,
    /// The change writes to the store, so the store is first checked for a newer ownership claim (fencing). Other
    /// changes rely on the last check's result.
    writes_to_store: bool,
    /// The change removes its stream. That is allowed even if the disk is full, or the store already records a later
    /// removal of the stream.
    removes_stream: bool,
    /// Retries of the change are deduplicated by an idempotency key or a producer's sequence number.
    is_deduplicated: bool,
    /// The change rolls back records that readers may have seen.
    rolls_back: bool,
}

/// Proof that one change has passed the admission checks of the write path.
#[derive(Debug)]
pub struct WritePermit {
    streams: Streams,
    stream: Option<Stream>,
}

impl Streams {
    /// Applies a change, and returns when it can be acknowledged.
    ///
    /// # Errors
    /// [`Error::NotOwner`] if this server is fenced; [`Error::Unavailable`] under backpressure, such as on a nearly
    /// full disk; [`Error::NoStream`], [`Error::NameTaken`], [`Error::TooManyStreams`], and the change's own errors.
    pub async fn change<C: Change>(&self, target: Target<'_>, change: C) -> Result<C::Response, Error> {
        self.begin(target, change).await?.await
    }

    /// Like [`Streams::change`], but drops `guard` as soon as the change is on the local disk. The caller's memory or
    /// thread is then free while the response waits for the bucket.
    ///
    /// # Errors
    /// Same as [`Streams::change`].
    pub async fn change_with_guard<C: Change>(
        &self,
        target: Target<'_>,
        change: C,
        guard: impl Send,
    ) -> Result<C::Response, Error> {
        self.begin_with_guard(target, change, guard, None).await?.await
    }

    /// Like [`Streams::change_with_guard`], but waits out backpressure for as long as `backoff` allows. Only admission
    /// is repeated, so the change has no effect while it waits, and is never applied twice.
    ///
    /// # Errors
    /// Same as [`Streams::change`].
    pub async fn change_with_backoff<C: Change>(
        &self,
        target: Target<'_>,
        change: C,
        guard: impl Send,
        backoff: &dyn Backoff,
    ) -> Result<C::Response, Error> {
        self.begin_with_guard(target, change, guard, Some(backoff)).await?.await
    }

    /// Like [`Streams::change`], but returns as soon as the order of the change is fixed. A caller can thus pipeline
    /// appends, which stay in order and share a group commit. The returned future has the result, and must be awaited.
    ///
    /// # Errors
    /// Same as [`Streams::change`].
    pub async fn begin<C: Change>(
        &self,
        target: Target<'_>,
        change: C,
    ) -> Result<impl Future<Output = Result<C::Response, Error>> + use<C>, Error> {
        self.begin_with_guard(target, change, (), None).await
    }

    async fn begin_with_guard<C: Change, G: Send>(
        &self,
        target: Target<'_>,
        change: C,
        guard: G,
        backoff: Option<&dyn Backoff>,
    ) -> Result<impl Future<Output = Result<C::Response, Error>> + use<C, G>, Error> {
        let preconditions = change.preconditions();
        let admitted = loop {
            let admitted = self.admit(target, preconditions, |stream| change.validate(stream));
            match backoff {
                Some(backoff) if matches!(admitted, Err(Error::Unavailable(_))) && backoff.pause().await => {}
                _ => break admitted,
            }
        };

        let stream = match (admitted, target) {
            (Ok(None), Target::Name(name)) => {
                let settings = change.initial_settings().to_vec();
                Some(Box::pin(self.create_for_change(name, preconditions, settings)).await?)
            }
            (Ok(stream), _) => {
                self.check_fencing(stream.as_ref(), preconditions).await?;
                stream
            }
            // A client that retries a stream's removal treats "not found" as success. So wait until the earlier removal
            // is replicated, or a failover could bring the stream back.
            (Err(not_found @ Error::NoStream(_)), Target::Name(name)) if preconditions.removes_stream => {
                Box::pin(self.wait_for_replication(ChangeScope::Table(&table_of(name)), || false)).await?;
                return Err(not_found);
            }
            (Err(error), _) => return Err(error),
        };

        // A log persists a limited number of idempotency keys. Limiting the keyed appends that await replication
        // ensures that a new owner can deduplicate all of their retries after a failover.
        let keyed_permit = match &stream {
            Some(stream) if preconditions.is_deduplicated => stream.log().acquire_keyed_permit().await?,
            _ => None,
        };

        let streams = self.clone();
        let completion = change.begin(WritePermit { streams: self.clone(), stream: stream.clone() }).await?;
        Ok(async move {
            let result = completion.await;
            drop(guard);
            // Marks the stream as active after the change, which may have reopened the log's files. Otherwise they
            // would not count towards the limit on streams with open files.
            if let Some(stream) = &stream {
                streams.record_change(stream, preconditions.append_bytes.unwrap_or(0));
            }

            if let Some(scope) = streams.notify_journal(stream.as_ref(), preconditions)
                && reveals_state(&result)
            {
                let last_record = result.as_ref().ok().and_then(C::last_record);
                let is_replicated = || match (&stream, last_record) {
                    (Some(stream), Some(id)) => stream.log().is_replicated(id),
                    _ => false,
                };
                Box::pin(streams.wait_for_replication(scope, is_replicated)).await?;
            }
            drop(keyed_permit);
            result
        })
    }

    /// Notifies the journal of a change. If the response has to wait for the bucket, returns what must be replicated
    /// first: one stream's files, or those that all streams share.
    fn notify_journal<'s>(
        &self,
        stream: Option<&'s Stream>,
        preconditions: Preconditions,
    ) -> Option<ChangeScope<'s>> {
        let node = self.node().ok()?;
        let journal = node.journal.as_ref()?;
        let scope = match stream {
            // A single log has no table, and is not replicated.
            Some(stream) => ChangeScope::Table(stream.table()?),
            None => ChangeScope::Root,
        };
        // Replication finds appended records by itself. Any other change may have written metadata files, which it only
        // rereads if they are marked dirty.
        if preconditions.append_bytes.is_none() {
            node.dir.mark_dirty(scope);
        }
        journal.record_change(preconditions.append_bytes.unwrap_or(0));
        journal.acks_from_bucket().then_some(scope)
    }

    /// With `--ack bucket`, waits until the changes made so far are committed in the bucket.
    async fn wait_for_replication(
        &self,
        scope: ChangeScope<'_>,
        is_replicated: impl Fn() -> bool,
    ) -> Result<(), Error> {
        if let Some(journal) = self.journal()
            && journal.acks_from_bucket()
        {
            journal.wait_for_commit(scope, is_replicated).await?;
        }
        Ok(())
    }

    /// Runs the admission checks that do not block, and reserves disk space. Returns the target stream if it exists.
    fn admit(
        &self,
        target: Target<'_>,
        preconditions: Preconditions,
        validate: impl Fn(Option<&Stream>) -> Result<(), Error>,
    ) -> Result<Option<Stream>, Error> {
        // A single log does not belong to the server's namespace, so fencing, journal backpressure and the disk space
        // check do not apply.
        if let Target::Stream(stream) = target
            && stream.is_single_log()
        {
            validate(Some(stream))?;
            return Ok(Some(stream.clone()));
        }

        let node = self.node()?;
        node.ownership.ensure_not_fenced()?;
        if let Some(journal) = &node.journal {
            journal.ensure_accepting_writes()?;
            if preconditions.rolls_back && journal.acks_from_bucket() {
                return Err(Error::Invalid(
                    "with --ack bucket, records cannot be truncated: erase their rows instead".to_owned(),
                ));
            }
        }

        let stream = match target {
            Target::Name(name) => match self.get(name) {
                Ok(stream) => Some(stream),
                Err(Error::NoStream(_)) if preconditions.creates_stream => None,
                Err(error) => return Err(error),
            },
            Target::Stream(stream) => Some(stream.to_named()?),
            Target::All => None,
        };
        if let Some(stream) = &stream {
            if !preconditions.removes_stream {
                stream.state.ensure_not_superseded()?;
            }
            // Reject the change while the log's record ids may still be renumbered to match those in its table. Changes
            // that write to the store are exempt, because they use no record ids.
            if !preconditions.writes_to_store {
                stream.ensure_ids_final()?;
            }
        }

        let stream = stream.map(Stream::from);
        validate(stream.as_ref())?;
        if let Some(bytes) = preconditions.append_bytes {
            node.reserve_disk_space(bytes)?;
        }
        Ok(stream)
    }

    async fn create_for_change(
        &self,
        name: &str,
        preconditions: Preconditions,
        settings: Vec<Setting>,
    ) -> Result<Stream, Error> {
        self.check_fencing(None, preconditions).await?;
        Ok(self.get_or_create(name, settings).await?.into())
    }

    /// Runs a fencing check against the store, if the preconditions require one.
    async fn check_fencing(
        &self,
        stream: Option<&Stream>,
        preconditions: Preconditions,
    ) -> Result<(), Error> {
        if !preconditions.writes_to_store || stream.is_some_and(Stream::is_single_log) {
            return Ok(());
        }
        let node = Arc::clone(self.node()?);
        let check = move || {
            if preconditions.removes_stream {
                node.ownership.ensure_no_other_owner()
            } else {
                node.ownership.ensure_owner()
            }
        };
        Box::pin(blocking(check)).await
    }
}

/// Returns whether a result tells the client something about the stream's state, as a success and some rejections do.
/// With `--ack bucket`, such a result must wait for replication, so that a failover cannot contradict it.
fn reveals_state<T>(result: &Result<T, Error>) -> bool {
    matches!(
        result,
        Ok(_) | Err(Error::NoConsumer(_) | Error::KeyReused | Error::Log(rtrans::Error::Conflict { .. }))
    )
}

impl WritePermit {
    fn stream(&self) -> Result<&Stream, Error> {
        self.stream
            .as_ref()
            .ok_or_else(|| Error::Invalid("this change applies to a single stream".to_owned()))
    }

    /// Runs a change on a blocking thread. Fails if the stream has been removed meanwhile.
    fn run_blocking<T: Send + 'static>(
        self,
        work: impl FnOnce(&Stream) -> Result<T, Error> + Send + 'static,
    ) -> std::future::Ready<Result<Completion<T>, Error>> {
        let completion = blocking(move || self.stream()?.unless_removed(work)).boxed();
        std::future::ready(Ok(completion))
    }

    /// Like [`WritePermit::run_blocking`], for a change that only a named stream supports.
    fn run_on_named<T: Send + 'static>(
        self,
        work: impl FnOnce(&NamedStream) -> Result<T, Error> + Send + 'static,
    ) -> std::future::Ready<Result<Completion<T>, Error>> {
        self.run_blocking(|stream| work(&stream.to_named()?))
    }
}
