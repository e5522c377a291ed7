//! `/v1/log`: the log of `--log`, for programs that do not use the library. It can be read at once. It is
//! opened for writing when this process first has to change it, and from then on no other process can write
//! it.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use host::{Clock, Disk, locked};
use rtrans::{
    Batch, ConsumerStatus, Create, Error, Level, Likeness, Log, Metrics, Moment, Options, Place, Reader,
    TransId, TypeNo, WhenFull,
};
use schemars::JsonSchema;
use serde::Serialize;

use crate::args::log::{TrimArguments, TruncateArguments};
use crate::chunk_report::milliseconds;
use crate::commands::log::RECORD_BYTES_MAX;
use crate::commands::log::served::directory;
use crate::commands::log::trim::{NotTrimmed, Trimmed, UNSEEN_HINT, trim};
use crate::commands::log::truncate::{SEALED_HINT, truncate};
use crate::commands::sealing::seal::SharedLog;
use crate::commands::serve::api::log_keys::{Keys, append_key};
use crate::commands::serve::api::reply::Problem;
use crate::commands::serve::readers::Readers;
use crate::exit::Outcome;
use crate::health::trouble::Trouble;
use crate::keep::{KEEP_EVERY, Keep};
use crate::path_report::PathReport;
use crate::protocol::Appended;

/// The most consumers that the metrics list.
const LAGS_MAX: usize = 100;

/// For consumers that have not read from this server: a rollback within this time makes a plain id ambiguous.
const ROLLBACK_COUNTS: Duration = Duration::from_hours(1);

#[derive(Debug)]
pub(crate) struct OfferedLog {
    dir: PathBuf,
    /// The log that is in the directory now.
    opened: ArcSwap<Opened>,
    /// Held while the log or its writer is opened again.
    turn: Mutex<()>,
    /// Whether another log took the place of the first one.
    is_replaced: AtomicBool,
    keys: Mutex<Keys>,
    consumers: Mutex<HashMap<String, Known>>,
    /// The retention rules, and why the last trim failed, if it did.
    keep: Mutex<(Vec<Keep>, Option<String>)>,
    readers: Readers,
}

/// One log, for as long as it stays in the directory.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) reader: Reader,
    writer: Option<Log>,
    /// Whether the last append failed because the disk was full.
    is_full: AtomicBool,
}

/// The state of the log when a consumer last began to read here. It is locked while the consumer's position
/// is changed, because several commits may arrive at the same time.
type Known = Arc<Mutex<Option<Moment>>>;

/// How a program refers to a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordRef {
    /// By its id. 0 stands for no record.
    Id(u64),
    /// By its place, which is unique even if the id was given several times.
    Place(Place),
}

/// The state of the log. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct LogReport {
    #[serde(flatten)]
    path: PathReport,
    first: Option<u64>,
    last: Option<u64>,
    /// The id of the next record. A log has one even if all its records were trimmed.
    next: u64,
    consumers: Vec<ConsumerReport>,
    /// The rules of `--keep` that are in effect.
    keep: Vec<String>,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
pub(super) struct ConsumerReport {
    pub(super) name: String,
    /// The last record that the consumer no longer needs.
    position: Option<u64>,
    /// The number of records that wait for the consumer.
    pub(super) lag: u64,
    /// How long the first of them has waited.
    pub(super) lag_ms: Option<u64>,
}

/// How records are to be appended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AppendRequest {
    pub(super) type_no: u32,
    pub(super) level: Level,
    /// The records are appended only if this is the last one.
    pub(super) behind: Option<RecordRef>,
    pub(super) form: Form,
    /// The idempotency key. The same append has the same key when it is sent again.
    pub(super) key: Option<String>,
    pub(super) body: Bytes,
}

/// How the body of a request is divided into records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Form {
    /// The body is one record.
    #[default]
    Whole,
    /// Each line is a record.
    Lines,
    /// Each record follows its length: 4 bytes, little-endian.
    Frames,
}

impl OfferedLog {
    /// Opens the log for reading, and starts to apply the retention rules. Needs a tokio runtime around it.
    pub(in crate::commands::serve) fn offer(
        dir: &Path,
        keep: &[Keep],
        readers: Readers,
    ) -> Outcome<Arc<OfferedLog>> {
        let log = Arc::new(OfferedLog {
            dir: dir.to_owned(),
            opened: ArcSwap::new(Opened::new(Reader::open(dir)?, None)),
            turn: Mutex::default(),
            is_replaced: AtomicBool::new(false),
            keys: Mutex::default(),
            consumers: Mutex::default(),
            keep: Mutex::new((keep.to_vec(), None)),
            readers,
        });
        tokio::spawn(Arc::clone(&log).keep_small());
        Ok(log)
    }

    /// Returns the log that is in the directory now. Somebody may have put a backup there, or the mount may
    /// be gone.
    pub(super) fn opened(&self) -> Result<Arc<Opened>, Error> {
        let opened = self.opened.load_full();
        match opened.reader.expect_in_place().and_then(|()| opened.reader.refresh()) {
            Err(Error::Replaced { .. }) => {}
            refreshed => return refreshed.map(|()| opened),
        }
        let _turn = locked(&self.turn);
        if Arc::ptr_eq(&self.opened.load(), &opened) {
            let reader = Reader::open(&self.dir)?;
            tracing::warn!(log = %self.dir.display(), "another log is in its place, and is offered from now on");
            self.is_replaced.store(true, Ordering::Relaxed);
            self.opened.store(Opened::new(reader, None));
            // These belong to the previous log.
            *locked(&self.keys) = Keys::default();
            locked(&self.consumers).clear();
        }
        Ok(self.opened.load_full())
    }

    /// Like [`OfferedLog::opened`], and opens the log for writing if necessary.
    fn written(&self) -> Result<Arc<Opened>, Error> {
        let opened = self.opened()?;
        if opened.is_written() {
            return Ok(opened);
        }
        // The previous writer must be gone before the log can be locked again.
        drop(opened);
        let _turn = locked(&self.turn);
        if !self.opened.load().is_written() {
            if self.opened.load().writer.is_some() {
                self.opened.store(Opened::new(Reader::open(&self.dir)?, None));
            }
            let options = Options {
                create: Create::Never,
                when_full: WhenFull::Refuse,
                record_bytes_max: RECORD_BYTES_MAX,
                ..Options::default()
            };
            let log = Log::open(&self.dir, options)?;
            *locked(&self.keys) = Keys::of_log(log.keyed_appends()?);
            self.opened.store(Opened::new(log.reader().clone(), Some(log)));
        }
        Ok(self.opened.load_full())
    }

    /// Returns what is wrong with the log now.
    pub(super) fn troubles(&self) -> Vec<Trouble> {
        let dir = self.dir.display();
        let (failure, is_full) = match self.opened() {
            Ok(opened) => {
                (opened.writer.as_ref().and_then(Log::failure), opened.is_full.load(Ordering::Relaxed))
            }
            Err(error @ Error::Poisoned(_)) => (Some(error), false),
            Err(error) => {
                let what = format!("the log {dir} cannot be read: {error}");
                let advice = "mount its disk, or put the log back; it is offered again then";
                return vec![Trouble::new("log_away", what, advice)];
            }
        };
        let mut troubles = Vec::new();
        if let Some(error) = failure {
            let what = format!("the log {dir} takes no records: {error}");
            troubles.push(Trouble::new("log_failed", what, "start the program again, and look at the disk"));
        } else if is_full {
            let what = format!("there is no room for records on the disk of the log {dir}");
            let advice = "make room, or trim the log; appends are taken again then";
            troubles.push(Trouble::new("log_full", what, advice));
        }
        if let Some(why) = &locked(&self.keep).1 {
            let what = format!("what the log {dir} is not to keep does not go: {why}");
            let advice = "end the other process that writes it, or repair the cause";
            troubles.push(Trouble::new("log_not_trimmed", what, advice));
        }
        troubles
    }

    /// Replaces the retention rules until the program ends.
    pub(super) fn set_keep(&self, keep: Vec<Keep>) -> Result<LogReport, Problem> {
        Keep::apply(&keep, &self.writer_to_trim()?)?;
        *locked(&self.keep) = (keep, None);
        self.report()
    }

    /// Applies the retention rules at intervals, for ever.
    async fn keep_small(self: Arc<Self>) {
        loop {
            let log = Arc::clone(&self);
            let trim = move || {
                let keep = locked(&log.keep).0.clone();
                let trimmed = if keep.is_empty() {
                    Ok(())
                } else {
                    log.writer_to_trim().and_then(|log| Ok(Keep::apply(&keep, &log)?))
                };
                locked(&log.keep).1 = trimmed.err().map(|failure| failure.message);
            };
            // The status reports a failure, and the next trim tries again.
            let _failed = tokio::task::spawn_blocking(trim).await;
            tokio::time::sleep(KEEP_EVERY).await;
        }
    }

    /// Returns the free bytes on the log's disk.
    pub(super) fn free_bytes(&self) -> Option<u64> {
        Some(Disk::open_existing(&self.dir).ok()?.space().ok()?.free)
    }

    /// Returns the writer's metrics, if this process writes the log.
    pub(super) fn metrics(&self) -> Option<Metrics> {
        self.opened.load().writer.as_ref().map(Log::metrics)
    }

    pub(super) fn report(&self) -> Result<LogReport, Problem> {
        let reader = &self.opened()?.reader;
        Ok(self.report_of(reader, reader.consumers()?))
    }

    /// Returns the consumers with the most waiting records.
    pub(super) fn lags(&self) -> Option<Vec<ConsumerReport>> {
        let reader = &self.opened().ok()?.reader;
        let mut consumers = reader.consumers().ok()?;
        consumers.sort_unstable_by_key(|status| Reverse(status.lag));
        consumers.truncate(LAGS_MAX);
        Some(self.report_of(reader, consumers).consumers)
    }

    fn report_of(&self, reader: &Reader, consumers: impl IntoIterator<Item = ConsumerStatus>) -> LogReport {
        let now = Clock::system().wall();
        let report = |status: ConsumerStatus| {
            let next = TransId::after(status.position).max(reader.first_id());
            let next = (status.lag > 0).then(|| reader.read(next).ok()?).flatten();
            let waits = next.and_then(|next| now.duration_since(next.appended_at?).ok());
            let position = status.position.map(TransId::get);
            ConsumerReport { name: status.name, position, lag: status.lag, lag_ms: waits.map(milliseconds) }
        };
        // This refreshes the reader, so it comes before the first record.
        let next = reader.next_id();
        let first = reader.first().filter(|first| *first < next);
        LogReport {
            path: PathReport::new(&self.dir),
            first: first.map(TransId::get),
            last: first.and(next.previous()).map(TransId::get),
            next: next.get(),
            consumers: consumers.into_iter().map(report).collect(),
            keep: locked(&self.keep).0.iter().map(Keep::to_string).collect(),
        }
    }

    /// Appends the records in the body. A body that is sent several times with one key is appended once.
    pub(super) async fn append(self: Arc<Self>, appending: AppendRequest) -> Result<Appended, Problem> {
        let opened = self.to_append().await?;
        let appended = self.append_to(&opened, &appending).await;
        if appended.is_ok() || opened.is_written() {
            return appended;
        }
        // The writer found out that it no longer owns the log, and has acknowledged nothing. So the append
        // can be repeated with a new writer.
        drop(opened);
        let opened = self.to_append().await?;
        self.append_to(&opened, &appending).await
    }

    /// Returns the log for an append. Does not check the directory, because the writer notices by itself if
    /// the log is replaced.
    async fn to_append(self: &Arc<Self>) -> Result<Arc<Opened>, Error> {
        let opened = self.opened.load_full();
        if opened.is_written() {
            return Ok(opened);
        }
        drop(opened);
        let log = Arc::clone(self);
        // Opening the log may read much of it.
        tokio::task::spawn_blocking(move || log.written()).await.unwrap_or(Err(Error::Closed))
    }

    async fn append_to(&self, opened: &Arc<Opened>, appending: &AppendRequest) -> Result<Appended, Problem> {
        let Some(key) = &appending.key else { return opened.append(appending).await };
        let outcome = locked(&self.keys).attempt(append_key(key, appending))?;
        let (writing, appending, level) = (Arc::clone(opened), appending.clone(), appending.level);
        // The append continues if the client disconnects, because the client may send it again and wait for
        // its outcome.
        let written =
            tokio::spawn(
                async move { outcome.get_or_try_init(|| writing.append(&appending)).await.cloned() },
            );
        let appended = written.await.unwrap_or_else(|_| Err(Error::Closed.into()))?;
        if level != Level::Disk || appended.durability == level.name() {
            return Ok(appended);
        }
        // The first request with this key asked for less.
        let log = opened.writer.clone().ok_or(Error::Closed)?;
        tokio::task::spawn_blocking(move || log.sync()).await.unwrap_or(Err(Error::Closed))?;
        Ok(Appended { durability: level.name().into(), ..appended })
    }

    /// Sets the position of a consumer, forward or back. If the record was rolled back since it was read, the
    /// position becomes the last record that was kept.
    pub(super) fn commit(&self, name: &str, record: RecordRef) -> Result<LogReport, Problem> {
        let opened = self.opened()?;
        let reader = &opened.reader;
        let known = self.known(name);
        let read = locked(&known);
        let (position, _) = record.find(reader)?;
        if let (RecordRef::Id(_), Some(id)) = (record, position) {
            if read.is_none() && self.is_replaced.load(Ordering::Relaxed) {
                return Err(Problem::of_old_id("another log is in the place of the one that this id is of"));
            }
            let since = read.unwrap_or_else(|| Moment::at(Clock::system().wall() - ROLLBACK_COUNTS));
            reader.expect_kept(id, since).map_err(|error| Problem::of_old_id(&error.to_string()))?;
        }
        reader.consumer(name)?.reset(position)?;
        Ok(self.report_of(reader, reader.consumer_status(name)?))
    }

    pub(super) fn known(&self, name: &str) -> Known {
        Arc::clone(locked(&self.consumers).entry(name.to_owned()).or_default())
    }

    pub(super) fn remove_consumer(&self, name: &str) -> Result<LogReport, Problem> {
        if !self.opened()?.reader.remove_consumer(name)? {
            return Err(Problem::new("not_found", format!("there is no consumer {name}")));
        }
        locked(&self.consumers).remove(name);
        self.report()
    }

    pub(super) fn truncate(&self, arguments: TruncateArguments) -> Result<Trimmed, Problem> {
        let log = self.writer()?;
        let trimmed = truncate(&log, arguments).map_err(|error| refusal(error, "sealed", SEALED_HINT))?;
        // Appends that were rolled back may be sent again with their keys.
        *locked(&self.keys) = Keys::of_log(log.keyed_appends()?);
        Ok(trimmed)
    }

    /// Fails if this is not the directory that the shell means.
    pub(super) fn expect_directory(&self, meant: &str) -> Result<(), Problem> {
        let is_it = directory(&self.dir).is_ok_and(|own| own == meant);
        let what = || Problem::new("conflict", "another log is in the place of this one: open it again");
        is_it.then_some(()).ok_or_else(what)
    }

    pub(crate) fn is_in(&self, dir: &Path) -> bool {
        directory(dir).is_ok_and(|dir| self.expect_directory(&dir).is_ok())
    }

    /// Returns the writer of the log. This process has only one, for programs, shells and sealers.
    pub(crate) fn writer(&self) -> Result<Log, Error> {
        self.written()?.writer.clone().ok_or(Error::Closed)
    }

    /// Returns the writer, after each part of this program that will read the log has become a consumer.
    fn writer_to_trim(&self) -> Outcome<Log> {
        let writer = self.writer()?;
        self.readers.register(|dir| self.is_in(dir))?;
        Ok(writer)
    }

    pub(super) fn trim(&self, arguments: &TrimArguments) -> Result<Trimmed, Problem> {
        trim(&self.writer_to_trim()?, arguments).map_err(|error| refusal(error, "not_seen", UNSEEN_HINT))
    }
}

impl SharedLog for OfferedLog {
    fn writer_in(&self, dir: &Path) -> Option<Result<Log, Error>> {
        self.is_in(dir).then(|| self.writer())
    }
}

/// Returns why nothing was removed. The code and the hint are for a refusal that force would overcome.
fn refusal(error: NotTrimmed, code: &'static str, hint: &str) -> Problem {
    match error {
        NotTrimmed::Refused(what) => Problem::new(code, what).hint(hint),
        NotTrimmed::Failed(failure) => failure.into(),
    }
}

impl RecordRef {
    /// Returns the record's id. If the record was rolled back, returns the last record that was kept, and the
    /// rollback.
    pub(super) fn find(self, reader: &Reader) -> Result<(Option<TransId>, Option<Error>), Problem> {
        let place = match self {
            RecordRef::Id(id) => return Ok((TransId::new(id), None)),
            RecordRef::Place(place) => place,
        };
        match reader.look(place)? {
            Likeness::Same => Ok((Some(place.id), None)),
            Likeness::Until(after) => Ok((after, Some(Error::RolledBack { after }))),
            Likeness::Other => {
                let detail = format!(
                    "{place} is a record of another log, or of a copy that was appended to by itself"
                );
                Err(Problem::new("conflict", detail))
            }
        }
    }
}

impl Opened {
    fn new(reader: Reader, writer: Option<Log>) -> Arc<Opened> {
        Arc::new(Opened { reader, writer, is_full: AtomicBool::new(false) })
    }

    /// Returns whether this process can append. If another process took over the log, or the log was
    /// replaced, it has to be opened again.
    fn is_written(&self) -> bool {
        let is_out = |log: &Log| matches!(log.failure(), Some(Error::Locked { .. } | Error::Replaced { .. }));
        self.writer.as_ref().is_some_and(|log| !is_out(log))
    }

    async fn append(&self, appending: &AppendRequest) -> Result<Appended, Problem> {
        let log = self.writer.as_ref().ok_or(Error::Closed)?;
        let (type_no, body) = (TypeNo(appending.type_no), &appending.body[..]);
        let mut batch = match appending.form {
            Form::Whole => Batch::new().push(type_no, body),
            Form::Lines => lines(body).fold(Batch::new(), |batch, line| batch.push(type_no, line)),
            Form::Frames => {
                let frames = frames(body).ok_or_else(|| Problem::invalid("the body ends within a record"))?;
                frames.into_iter().fold(Batch::new(), |batch, frame| batch.push(type_no, frame))
            }
        };
        if let Some(behind) = appending.behind {
            let (last, rollback) = behind.find(&self.reader)?;
            rollback.map_or(Ok(()), Err)?;
            // 0 stands for a log that never had a record. The log itself also accepts it after a trim of all.
            if let Some(found) = self.reader.first_id().previous().filter(|_| last.is_none()) {
                return Err(
                    Error::Conflict { expected: None, found: self.reader.last().or(Some(found)) }.into()
                );
            }
            batch = batch.expect_last(last);
        }
        if let Some(key) = &appending.key {
            batch = batch.key(append_key(key, appending));
        }
        let appended = async { log.enqueue(&batch.level(appending.level)).await?.await }.await;
        self.is_full.store(matches!(appended, Err(Error::DiskFull(_))), Ordering::Relaxed);
        let appended = appended?;
        let first = appended.first.map(TransId::get);
        Ok(Appended { first, records: appended.count, durability: appended.reached.name().into() })
    }
}

/// Returns the lines of a body. The last line needs no line break.
fn lines(body: &[u8]) -> impl Iterator<Item = &[u8]> {
    body.split_inclusive(|byte| *byte == b'\n').map(|line| {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        // Windows ends lines with a carriage return, which is white space in JSON.
        line.strip_suffix(b"\r").unwrap_or(line)
    })
}

/// Returns the records of a body in which each record follows its length. Returns `None` if the body ends
/// within a record.
fn frames(mut body: &[u8]) -> Option<Vec<&[u8]>> {
    let mut frames = Vec::new();
    while !body.is_empty() {
        let (len, rest) = body.split_first_chunk()?;
        let (frame, rest) = rest.split_at_checked(usize::try_from(u32::from_le_bytes(*len)).ok()?)?;
        frames.push(frame);
        body = rest;
    }
    Some(frames)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_stands_behind_its_length() {
        assert_eq!(frames(b"\x02\0\0\0ab\0\0\0\0"), Some(vec![&b"ab"[..], b""]));
        assert_eq!(frames(b"\x02\0\0\0a"), None);
        assert_eq!(frames(b"\x02\0"), None);
    }

    #[test]
    fn a_record_stands_on_each_line() {
        let found = |body: &'static [u8]| lines(body).collect::<Vec<_>>();
        assert_eq!(found(b"a\nb\r\n\nc"), [&b"a"[..], b"b", b"", b"c"]);
        assert_eq!(found(b"").len(), 0);
    }
}
