//! Erasure (for example under the GDPR): deletes the values of specific records from a stream's table, store and log,
//! and from the server's caches.
//!
//! An erasure request is persisted before any work starts, and every step is idempotent, so an erasure resumes after a
//! restart.

use std::mem::take;
use std::time::Duration;

use host::locked;
use quantity::counted;
use rtrans::{Likeness, Log, Place, TransId};
use sealer::Keeper;

use crate::crash::unless_crashed;
use crate::error::{Error, blocking};
use crate::log::group_name::is_of_group;
use crate::log::trim::{Trim, trim};
use crate::output::Turn;
use crate::stream::requests::Request;
use crate::stream::{Own, Stream};

/// The maximum number of records that may await erasure from one table.
pub const ERASED_MAX: usize = 1_000_000;

/// The maximum number of records in all unfinished erasures of one stream. Their ids must fit into one file of 64 MiB.
pub const PENDING_ERASED_MAX: usize = 5_000_000;

/// How often a blocked or failed erasure is retried.
const RETRY_EVERY: Duration = Duration::from_secs(5);

/// The progress of a stream's erasures. Each count is a number of records in unfinished requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Erasing {
    /// Records whose rows may still be in the table.
    pub in_table: u64,
    /// Records whose values may still be in replaced files of the store, or in cached copies of those files.
    pub in_files: u64,
    /// The time until the replaced files are deleted.
    pub files_stay_for: Option<Duration>,
    /// Records that may still be in a data file of the log.
    pub in_log: u64,
    /// What prevents their removal from the log, such as the names of consumers.
    pub log_waits_for: Option<String>,
    /// Whether the cleanup policy keeps the records in the log until the log's own retention removes them.
    pub is_log_kept: bool,
    /// The error of the last step, which will be retried.
    pub failure: Option<String>,
    /// When the server opened the stream, in Unix milliseconds. An earlier erasure request may have been lost with its
    /// machine.
    pub opened_ms: u64,
}

impl Stream {
    /// Persists an erasure request. The stream's maintenance task carries it out.
    pub(crate) fn begin_erasure(&self, mut records: Vec<u64>, as_of: Option<Place>) -> Result<(), Error> {
        let Own { named, output } = self.own()?;
        records.sort_unstable();
        records.dedup();
        if records.is_empty() {
            return Ok(());
        }
        let _aligned = self.aligned()?;
        let log = self.log().writer()?;
        let last_id = log.next_id().get() - 1;
        self.expect_still(&log, as_of)?;
        // An id that is not assigned yet would erase a future record.
        if let Some(unknown) = records.iter().find(|record| !(1..=last_id).contains(record)) {
            let message =
                format!("the stream {} has no record {unknown}: its last one is {last_id}", self.name());
            return Err(Error::Invalid(message));
        }
        // Finalizing forbids a truncation, which would reassign these ids to other records.
        if let Some(last) = log.next_id().previous() {
            log.finalize(last)?;
        }
        let mut request = Request::of(records);
        request.place_in(log.reader());
        named.erasures.change(|pending| {
            if pending.iter().chain([&request]).map(|request| request.records.len()).sum::<usize>() > ERASED_MAX {
                return Err(Error::Later(format!(
                    "{} wait to be erased already",
                    counted(ERASED_MAX, "record")
                )));
            }
            if pending.iter().chain([&request]).flat_map(Request::named).count() > PENDING_ERASED_MAX {
                return Err(Error::TooLarge(format!(
                    "the unfinished erasures of a stream may have {PENDING_ERASED_MAX} records: wait until `loghold stream show` lists none"
                )));
            }
            pending.push(request);
            Ok(())
        })?;
        locked(&named.erasures.hindrances).failure = None;
        output.wake_keeper();
        Ok(())
    }

    /// Fails if the log no longer has the record at `as_of`, because the ids chosen at that point may now mean other
    /// records.
    fn expect_still(&self, log: &Log, as_of: Option<Place>) -> Result<(), Error> {
        if let Some(place) = as_of
            && (place.id >= log.next_id() || log.reader().look(place)? != Likeness::Same)
        {
            return Err(Error::OtherLog(format!(
                "the stream {} has lost records or was replaced since these numbers were chosen, so they may mean other rows now: choose them again",
                self.name()
            )));
        }
        Ok(())
    }

    /// Returns the place (id and timeline) of the stream's last record, after aligning the log's ids with the table's.
    ///
    /// # Errors
    /// [`Error::OtherLog`] if the record at `as_of`, an earlier result of this method, is gone. Those of the log, and
    /// those of the store unless the ids were aligned before.
    pub fn last_place(&self, as_of: Option<Place>) -> Result<Option<Place>, Error> {
        let _aligned = self.aligned()?;
        let log = self.log().writer()?;
        self.expect_still(&log, as_of)?;
        Ok(log.next_id().previous().map(|last| log.reader().place(last)))
    }

    /// Returns how many other records erasing `records` would remove from the log, which is trimmed by whole data
    /// files. Returns `None` for a compacted topic, whose log an erasure does not trim.
    ///
    /// # Errors
    /// Those of the log.
    pub fn others_leaving_with(&self, records: &[u64]) -> Result<Option<u64>, Error> {
        let log = self.log().writer()?;
        let mut records = records.to_vec();
        records.retain(|record| (log.first_id().get()..log.next_id().get()).contains(record));
        records.sort_unstable();
        records.dedup();
        let end = match records.last().copied().and_then(TransId::new) {
            Some(last) => log.file_end_of(last)?,
            None => log.first_id(),
        };
        if self.is_compacted() {
            return Ok(None);
        }
        Ok(Some(end.get().saturating_sub(log.first_id().get() + records.len() as u64)))
    }

    /// Returns the progress of the stream's erasures.
    ///
    /// # Errors
    /// Those of the disk.
    pub async fn erasing(&self) -> Result<Erasing, Error> {
        let stream = self.clone();
        blocking(move || stream.unless_removed(Stream::erasing_now)).await
    }

    pub(crate) fn erasing_now(&self) -> Result<Erasing, Error> {
        let named = &self.own()?.named;
        let obstacles = locked(&named.erasures.hindrances).clone();
        let requests = named.erasures.all()?;
        let now = self.log().clock.monotonic();
        let count = |is_pending: fn(&Request) -> bool| -> u64 {
            requests.iter().filter(|request| is_pending(request)).map(|request| request.count).sum()
        };
        let in_table = count(Request::is_in_table);
        let in_files = count(Request::is_in_files);
        let in_log = count(Request::is_in_log);
        let grace_left = match obstacles.files_go_at {
            Some(at) if in_table == 0 => at.saturating_sub(now),
            _ => named.in_force().upkeep.grace,
        };
        Ok(Erasing {
            in_table,
            in_files,
            files_stay_for: (in_files > 0).then_some(grace_left),
            in_log,
            log_waits_for: if in_log > 0 { obstacles.in_log } else { None },
            is_log_kept: self.is_compacted(),
            failure: obstacles.failure,
            opened_ms: named.opened_ms,
        })
    }

    /// Advances all pending erasures, and returns when to run again. Dead files are deleted by the regular maintenance
    /// steps, once their grace period ends.
    pub(super) fn go_on_erasing(&self, parts: &Own) -> Turn {
        let erasures = &parts.named.erasures;
        let result = unless_crashed(|| {
            if erasures.all()?.is_empty() {
                let mut obstacles = locked(&erasures.hindrances);
                obstacles.in_log = None;
                obstacles.files_go_at = None;
                return Ok(());
            }
            let _aligned = self.aligned()?;
            parts.note_erased()?;
            // Every step runs even if an earlier one fails, so that the log, the table and the caches do not block each
            // other.
            let steps = [
                unless_crashed(|| self.erase_from_log(parts)),
                unless_crashed(|| parts.erase_from_table()),
                unless_crashed(|| {
                    parts.check_table()?;
                    erasures.note_table_checked();
                    Ok(())
                }),
                unless_crashed(|| parts.erase_from_files()),
            ];
            steps.into_iter().collect::<Result<(), Error>>()
        });
        let mut obstacles = locked(&erasures.hindrances);
        obstacles.failure = result.err().map(|error| error.to_string());
        if obstacles.failure.is_some() || obstacles.in_log.is_some() {
            return Turn::After(RETRY_EVERY);
        }
        match obstacles.files_go_at {
            Some(at) => Turn::After(at.saturating_sub(parts.now()).max(RETRY_EVERY)),
            None => Turn::Soon,
        }
    }

    /// Erases again any erased rows that a table repair has restored from the log, and then allows queries again.
    pub(super) fn check_mended_table(&self, parts: &Own) -> Result<(), Error> {
        let _aligned = self.aligned()?;
        parts.check_table()?;
        parts.named.erasures.note_table_checked();
        Ok(())
    }

    /// Advances the consumers that block a trim before `end` past erased records. A consumer never receives an erased
    /// record, so it cannot commit one, and would keep the last records of an idle stream in the log forever. Kafka
    /// groups are not moved, because their clients would reset their offsets.
    fn move_consumers_over_erased(&self, log: &Log, end: TransId) -> Result<(), Error> {
        for name in log.who_blocks(end)?.into_iter().map(|blocker| blocker.consumer) {
            if !is_of_group(&name) && !self.is_own_consumer(&name) {
                let erased = self.erased_records()?;
                self.log().opened()?.readings.skip_while(log.reader(), &name, |id| erased.contains(id))?;
            }
        }
        Ok(())
    }

    /// Trims the log through the data file that contains the last erased record, once all consumers have read that
    /// file.
    fn erase_from_log(&self, Own { named, output }: &Own) -> Result<(), Error> {
        let Some(last) = named.erasures.all()?.iter().filter_map(|request| request.last_in_log).max() else {
            return Ok(());
        };
        let log = self.writer_to_trim()?;
        // An erasure never trims a compacted topic, so it finishes only when the log's own retention has removed the
        // file.
        if self.is_compacted()
            && log.file_end_of(TransId::new(last).unwrap_or(TransId::FIRST))? > log.first_id()
        {
            locked(&named.erasures.hindrances).in_log = Some("its cleanup-policy".to_owned());
            return Ok(());
        }
        let end = match TransId::new(last).min(log.next_id().previous()) {
            Some(last) => log.end_file_of(last)?,
            None => TransId::FIRST,
        };
        // With `--ack bucket`, the file's last records stay hidden from readers, including the sealer, until they are
        // replicated.
        if end > log.next_id() {
            named.site.pass_journal(&named.table)?;
        }
        if log.who_blocks(end)?.iter().any(|blocker| chunk_store::is_sealer(log.reader(), &blocker.consumer))
        {
            output.seal_now()?;
            // Queries read these records from the log until the table has seen their chunks.
            output.refresh()?;
        }
        self.move_consumers_over_erased(&log, end)?;
        let mut blockers: Vec<String> =
            log.who_blocks(end)?.into_iter().map(|blocker| blocker.consumer).collect();
        let is_read = end > log.first_id()
            && self.is_read_before(end, named.erasures.all()?.iter().any(|request| request.is_read));
        named.erasures.change(|pending| {
            for request in pending {
                request.is_read = is_read && request.is_in_log();
            }
            Ok(())
        })?;
        if is_read {
            blockers.push("a Kafka client that is reading".to_owned());
        }
        locked(&named.erasures.hindrances).in_log = (!blockers.is_empty()).then(|| blockers.join(", "));
        if !blockers.is_empty() {
            return Ok(());
        }
        trim(&log, &Trim { before: Some(end.get()), ..Trim::default() })?;
        log.remove_freed_files()?;
        named.site.purge_journal(&named.table, end.get())?;
        named.erasures.change(|pending| {
            for request in pending {
                request.last_in_log.take_if(|id| *id <= last);
            }
            Ok(())
        })
    }
}

impl Own {
    /// Records the highest erased id in the stream metadata, so that a directory restored from before the erasure
    /// purges its log.
    fn note_erased(&self) -> Result<(), Error> {
        let requests = self.named.erasures.all()?;
        let last = requests.iter().filter_map(|request| request.records.last()).max().copied().unwrap_or(0);
        self.named.decide(|metadata, _| metadata.erased_upto = metadata.erased_upto.max(last))
    }

    fn erase_from_table(&self) -> Result<(), Error> {
        let requests = self.named.erasures.all()?;
        let output = &self.output;
        let mut records: Vec<u64> = requests.iter().flat_map(|request| &request.records).copied().collect();
        records.sort_unstable();
        let Some(&last) = records.last() else { return Ok(()) };
        // The request must be replicated before the table changes. Otherwise the log of a new owner would keep the
        // values after a failover.
        self.named.site.pass_journal(&self.named.table)?;
        // A new request may have been persisted since the caller updated the metadata.
        self.note_erased()?;
        output.seal_now()?;
        let erased = output.erase(&records).map_err(|error| match error {
            sealer::Error::Plan { key, .. } if key == "records" => Error::Later(format!(
                "record {last} cannot be sealed yet: does a relay of the log stand still?"
            )),
            error => error.into(),
        })?;
        let epoch = erased.ok_or(Error::Interrupted)?.epoch;
        // The next maintenance step determines when the grace period ends.
        output.wake_keeper();
        self.named.erasures.change(|pending| {
            for request in pending.iter_mut().filter(|request| {
                request.is_in_table() && requests.iter().any(|handled| handled.records == request.records)
            }) {
                request.taken_out = take(&mut request.records);
                request.epoch = Some(epoch);
                request.is_checked = true;
                request.unseen_since = self.now();
            }
            Ok(())
        })
    }

    /// Erases again the rows that have reappeared in the table while their erasure was unfinished, for example after a
    /// restore.
    fn check_table(&self) -> Result<(), Error> {
        let requests = self.named.erasures.all()?;
        let output = &self.output;
        let unchecked = requests.iter().filter(|request| request.is_unchecked());
        let mut records: Vec<u64> = unchecked.flat_map(|request| &request.taken_out).copied().collect();
        if records.is_empty() {
            return Ok(());
        }
        output.seal_now()?;
        let sealed = output.change_store(Keeper::last_sealed)?.unwrap_or(0);
        records.retain(|record| *record <= sealed);
        records.sort_unstable();
        let erased = output.erase(&records)?.ok_or(Error::Interrupted)?;
        output.wake_keeper();
        self.named.erasures.change(|pending| {
            for request in pending.iter_mut().filter(|request| {
                request.is_unchecked()
                    && requests.iter().any(|handled| handled.taken_out == request.taken_out)
            }) {
                request.is_checked = true;
                if erased.rows > 0 || request.epoch > Some(erased.epoch) {
                    request.epoch = Some(erased.epoch);
                    request.unseen_since = self.now();
                }
            }
            Ok(())
        })
    }

    /// Finishes the file stage of the erasures whose replaced files the keeper has deleted, by evicting the cached
    /// copies.
    fn erase_from_files(&self) -> Result<(), Error> {
        let Own { named, output } = self;
        let requests = named.erasures.all()?;
        let epochs = || requests.iter().filter_map(|request| request.epoch);
        let left = epochs().filter_map(|epoch| output.files_stay_for(epoch)).max();
        locked(&named.erasures.hindrances).files_go_at = left.map(|left| self.now().saturating_add(left));
        let Some(swept) = epochs().filter(|epoch| output.files_stay_for(*epoch).is_none()).max() else {
            return Ok(());
        };
        let done = requests.iter().filter(|request| request.epoch.is_some_and(|epoch| epoch <= swept));
        let unseen_since = done.map(|request| request.unseen_since).max().unwrap_or_default();
        named.site.copies.forget(&named.card().folder(), self.now().saturating_sub(unseen_since))?;
        named.erasures.change(|pending| {
            for request in pending {
                request.epoch.take_if(|epoch| *epoch <= swept);
            }
            Ok(())
        })
    }

    fn now(&self) -> Duration {
        self.named.site.clock.monotonic()
    }
}
