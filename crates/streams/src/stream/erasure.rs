//! Erasures: take the values of some records out of a stream's table, its store, its log and the daemon's copies.
//!
//! An erasure is written down before it begins, and each of its steps can be repeated. So it continues after a restart.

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
use crate::stream::requests::{Hindrances, Request};
use crate::stream::{Own, Stream};

/// How many records may wait for their rows to be taken out of one table.
pub const ERASED_MAX: usize = 1_000_000;

/// How many records the unfinished erasures of one stream may name. Their ids must fit into one file of 64 MiB.
pub const PENDING_ERASED_MAX: usize = 5_000_000;

/// How often an erasure looks whether the consumers have moved, or tries again after a failure.
const RETRY_EVERY: Duration = Duration::from_secs(5);

/// How far the erasures of a stream have got. Each count is of records that were named.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Erasing {
    /// Their rows may still be in the table.
    pub in_table: u64,
    /// Their values may still be in replaced files of the store, or in copies of these.
    pub in_files: u64,
    /// How long these files stay.
    pub files_stay_for: Option<Duration>,
    /// They may still be in a file of the log.
    pub in_log: u64,
    /// Who keeps them there.
    pub log_waits_for: Option<String>,
    /// Whether the log keeps them for as long as its cleanup policy says so.
    pub is_log_kept: bool,
    /// Why the last step has failed. It is tried again.
    pub failure: Option<String>,
    /// When the daemon opened the stream, in Unix milliseconds. An erasure from before that may have been lost with its machine.
    pub opened_ms: u64,
}

impl Stream {
    /// Writes an erasure down. The stream's task carries it out.
    pub(crate) fn begin_erasure(&self, mut records: Vec<u64>, as_of: Option<Place>) -> Result<(), Error> {
        let Own { named, output } = self.own()?;
        records.sort_unstable();
        records.dedup();
        if records.is_empty() {
            return Ok(());
        }
        let (_aligned, log) = (self.aligned()?, self.log().writer()?);
        let rows = log.next_id().get() - 1;
        self.expect_still(&log, as_of)?;
        // A number that no record has yet would erase a later one.
        if let Some(wrong) = records.iter().find(|record| !(1..=rows).contains(record)) {
            let what = format!("the stream {} has no record {wrong}: its last one is {rows}", self.name());
            return Err(Error::Invalid(what));
        }
        // A truncate would give the numbers to other records.
        log.next_id().previous().map_or(Ok(()), |end| log.finalize(end))?;
        let mut request = Request::of(records);
        request.place_in(log.reader());
        named.erasures.change(|all| {
            if all.iter().chain([&request]).map(|request| request.records.len()).sum::<usize>() > ERASED_MAX {
                return Err(Error::Later(format!(
                    "{} wait to be erased already",
                    counted(ERASED_MAX, "record")
                )));
            }
            if all.iter().chain([&request]).flat_map(Request::named).count() > PENDING_ERASED_MAX {
                return Err(Error::TooLarge(format!(
                    "the unfinished erasures of a stream may have {PENDING_ERASED_MAX} records: wait until `loghold stream show` lists none"
                )));
            }
            all.push(request);
            Ok(())
        })?;
        locked(&named.erasures.hindrances).failure = None;
        output.wake_keeper();
        Ok(())
    }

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

    /// Returns the place of its last record, with the number that the table gives it.
    ///
    /// # Errors
    /// [`Error::OtherLog`] if the record at an earlier such place is gone. Those of the log, and of the store unless that has confirmed the numbers before.
    pub fn last_place(&self, as_of: Option<Place>) -> Result<Option<Place>, Error> {
        let (_aligned, log) = (self.aligned()?, self.log().writer()?);
        self.expect_still(&log, as_of)?;
        Ok(log.next_id().previous().map(|last| log.reader().place(last)))
    }

    /// Returns how many other records the log would lose with these, because it loses whole files. `None` if it keeps all.
    ///
    /// # Errors
    /// Those of the log.
    pub fn others_leaving_with(&self, records: &[u64]) -> Result<Option<u64>, Error> {
        let (log, mut records) = (self.log().writer()?, records.to_vec());
        records.retain(|record| (log.first_id().get()..log.next_id().get()).contains(record));
        records.sort_unstable();
        records.dedup();
        let end = records
            .last()
            .and_then(|last| TransId::new(*last))
            .map_or(Ok(log.first_id()), |last| log.file_end_of(last))?;
        Ok((!self.is_compacted())
            .then(|| end.get().saturating_sub(log.first_id().get() + records.len() as u64)))
    }

    /// Returns how far its erasures have got.
    ///
    /// # Errors
    /// Those of the disk.
    pub async fn erasing(&self) -> Result<Erasing, Error> {
        let stream = self.clone();
        blocking(move || stream.unless_removed(Stream::erasing_now)).await
    }

    pub(crate) fn erasing_now(&self) -> Result<Erasing, Error> {
        let named = &self.own()?.named;
        let Hindrances { failure, in_log, files_go_at } = locked(&named.erasures.hindrances).clone();
        let (requests, now) = (named.erasures.all()?, self.log().clock.monotonic());
        let count = |is_there: fn(&Request) -> bool| {
            requests.iter().filter(|one| is_there(one)).map(|one| one.count).sum()
        };
        let (in_table, in_files) = (count(Request::is_in_table), count(Request::is_in_files));
        let left = files_go_at
            .filter(|_| in_table == 0)
            .map_or(named.in_force().upkeep.grace, |at| at.saturating_sub(now));
        let log_waits_for = in_log.filter(|_| count(Request::is_in_log) > 0);
        let (files_stay_for, in_log) = ((in_files > 0).then_some(left), count(Request::is_in_log));
        let (is_log_kept, opened_ms) = (self.is_compacted(), named.opened_ms);
        Ok(Erasing {
            in_table,
            in_files,
            files_stay_for,
            in_log,
            log_waits_for,
            is_log_kept,
            failure,
            opened_ms,
        })
    }

    /// Takes the next steps of its erasures, and returns when to come again. The keeper's own turns end the grace.
    pub(super) fn go_on_erasing(&self, own: &Own) -> Turn {
        let erasures = &own.named.erasures;
        let done = unless_crashed(|| {
            if erasures.all()?.is_empty() {
                let mut hindrances = locked(&erasures.hindrances);
                (hindrances.in_log, hindrances.files_go_at) = (None, None);
                return Ok(());
            }
            let _aligned = self.aligned()?;
            own.note_erased()?;
            // The log does not wait for the table, and neither waits for the copies.
            let steps = [
                unless_crashed(|| self.erase_from_log(own)),
                unless_crashed(|| own.erase_from_table()),
                unless_crashed(|| own.check_table().map(|()| erasures.note_table_checked())),
                unless_crashed(|| own.erase_from_files()),
            ];
            steps.into_iter().collect::<Result<(), Error>>()
        });
        let mut hindrances = locked(&erasures.hindrances);
        hindrances.failure = done.err().map(|error| error.to_string());
        let is_hindered = hindrances.failure.is_some() || hindrances.in_log.is_some();
        let left = hindrances.files_go_at.map(|at| at.saturating_sub(own.now()));
        is_hindered
            .then_some(RETRY_EVERY)
            .or(left.map(|left| left.max(RETRY_EVERY)))
            .map_or(Turn::Soon, Turn::After)
    }

    /// Takes the erased rows out again that a mended table has got from the log.
    pub(super) fn check_mended_table(&self, own: &Own) -> Result<(), Error> {
        let _aligned = self.aligned()?;
        own.check_table().map(|()| own.named.erasures.note_table_checked())
    }

    /// A consumer never gets an erased record, so it cannot commit one. Without this it would keep the last records of a
    /// quiet stream in the log. Kafka's clients would reset their offsets, so their groups stay where they are.
    fn move_consumers_over_erased(&self, log: &Log, end: TransId) -> Result<(), Error> {
        for name in log.who_blocks(end)?.into_iter().map(|blocker| blocker.consumer) {
            if !is_of_group(&name) && !self.is_own_consumer(&name) {
                let erased = self.erased_records()?;
                self.log().opened()?.readings.skip_while(log.reader(), &name, |id| erased.contains(id))?;
            }
        }
        Ok(())
    }

    /// Trims the log beyond the file with the last erased record, as soon as all consumers have seen that file.
    fn erase_from_log(&self, Own { named, output }: &Own) -> Result<(), Error> {
        let Some(last) = named.erasures.all()?.iter().filter_map(|request| request.last_in_log).max() else {
            return Ok(());
        };
        let log = self.writer_to_trim()?;
        // Such a log loses no record for an erasure, so that ends only when the log's own bounds have passed the file.
        if self.is_compacted()
            && log.file_end_of(TransId::new(last).unwrap_or(TransId::FIRST))? > log.first_id()
        {
            locked(&named.erasures.hindrances).in_log = Some("its cleanup-policy".to_owned());
            return Ok(());
        }
        let end = TransId::new(last)
            .min(log.next_id().previous())
            .map_or(Ok(TransId::FIRST), |last| log.end_file_of(last))?;
        // Readers, and so the sealer, may get the last records of that file only when the bucket has them.
        if end > log.next_id() {
            named.site.pass_journal(&named.table)?;
        }
        if log.who_blocks(end)?.iter().any(|blocker| chunk_store::is_sealer(log.reader(), &blocker.consumer))
        {
            output.seal_now()?;
            // The table needs the records until it knows their chunks.
            output.refresh()?;
        }
        self.move_consumers_over_erased(&log, end)?;
        let mut blockers: Vec<String> =
            log.who_blocks(end)?.into_iter().map(|blocker| blocker.consumer).collect();
        let is_read = end > log.first_id()
            && self.is_read_before(end, named.erasures.all()?.iter().any(|request| request.is_read));
        named.erasures.change(|all| {
            for request in all {
                request.is_read = is_read && request.is_in_log();
            }
            Ok(())
        })?;
        blockers.extend(is_read.then(|| "a Kafka client that is reading".to_owned()));
        locked(&named.erasures.hindrances).in_log = (!blockers.is_empty()).then(|| blockers.join(", "));
        if !blockers.is_empty() {
            return Ok(());
        }
        trim(&log, &Trim { before: Some(end.get()), ..Trim::default() })?;
        log.remove_freed_files()?;
        named.site.purge_journal(&named.table, end.get())?;
        named.erasures.change(|all| {
            for request in all {
                request.last_in_log.take_if(|own| *own <= last);
            }
            Ok(())
        })
    }
}

impl Own {
    /// Tells the card how far the erasures reach, so that a directory from before them cleans its log when it is restored.
    fn note_erased(&self) -> Result<(), Error> {
        let all = self.named.erasures.all()?;
        let last = all.iter().filter_map(|request| request.records.last()).max().copied().unwrap_or(0);
        self.named.decide(|card, _| card.erased_upto = card.erased_upto.max(last))
    }

    fn erase_from_table(&self) -> Result<(), Error> {
        let (requests, output) = (self.named.erasures.all()?, &self.output);
        let mut records: Vec<u64> = requests.iter().flat_map(|request| &request.records).copied().collect();
        records.sort_unstable();
        let Some(&last) = records.last() else { return Ok(()) };
        // A successor has to know of an erasure that has begun, or its log would keep the values.
        self.named.site.pass_journal(&self.named.table)?;
        // One may have been written down a moment ago.
        self.note_erased()?;
        output.seal_now()?;
        let erased = output.erase(&records).map_err(|error| match error {
            sealer::Error::Plan { key, .. } if key == "records" => Error::Later(format!(
                "record {last} cannot be sealed yet: does a relay of the log stand still?"
            )),
            error => error.into(),
        })?;
        let epoch = erased.ok_or(Error::Interrupted)?.epoch;
        // The keeper's next turn says when the grace ends.
        output.wake_keeper();
        self.named.erasures.change(|all| {
            for request in all.iter_mut().filter(|request| {
                request.is_in_table() && requests.iter().any(|known| known.records == request.records)
            }) {
                request.taken_out = take(&mut request.records);
                (request.epoch, request.is_checked, request.unseen_since) = (Some(epoch), true, self.now());
            }
            Ok(())
        })
    }

    /// Erases the rows again that have come back into the table while their erasure was not finished.
    fn check_table(&self) -> Result<(), Error> {
        let (requests, output) = (self.named.erasures.all()?, &self.output);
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
        self.named.erasures.change(|all| {
            for request in all.iter_mut().filter(|request| {
                request.is_unchecked() && requests.iter().any(|known| known.taken_out == request.taken_out)
            }) {
                request.is_checked = true;
                if erased.rows > 0 || request.epoch > Some(erased.epoch) {
                    (request.epoch, request.unseen_since) = (Some(erased.epoch), self.now());
                }
            }
            Ok(())
        })
    }

    fn erase_from_files(&self) -> Result<(), Error> {
        let (Own { named, output }, requests) = (self, self.named.erasures.all()?);
        let epochs = || requests.iter().filter_map(|request| request.epoch);
        let left = epochs().filter_map(|epoch| output.files_stay_for(epoch)).max();
        locked(&named.erasures.hindrances).files_go_at = left.map(|left| self.now().saturating_add(left));
        let Some(swept) = epochs().filter(|epoch| output.files_stay_for(*epoch).is_none()).max() else {
            return Ok(());
        };
        let done = requests.iter().filter(|request| request.epoch.is_some_and(|epoch| epoch <= swept));
        let unseen_since = done.map(|request| request.unseen_since).max().unwrap_or_default();
        named.site.copies.forget(&named.card().folder(), self.now().saturating_sub(unseen_since))?;
        named.erasures.change(|all| {
            for request in all {
                request.epoch.take_if(|epoch| *epoch <= swept);
            }
            Ok(())
        })
    }

    fn now(&self) -> Duration {
        self.named.site.clock.monotonic()
    }
}
