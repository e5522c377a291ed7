//! Erasures: take the values of some records out of a stream's table, its store, its log and the daemon's copies.
//!
//! An erasure is written down before it begins, and each of its steps can be repeated. So it continues after a restart.

use std::mem::take;
use std::sync::Mutex;
use std::time::Duration;

use host::locked;
use quantity::counted;
use rtrans::TransId;
use sealer::Keeper;
use serde::{Deserialize, Serialize};

use crate::change::Change;
use crate::crash::unless_crashed;
use crate::error::Error;
use crate::log::trim::Trim;
use crate::named::dir::StreamsDir;
use crate::named::member::NamedStream;
use crate::output::Turn;

/// How many records may wait for their rows to be taken out of one table.
pub const ERASED_MAX: usize = 1_000_000;

/// How often an erasure looks whether the consumers have moved, or tries again after a failure.
const RETRY_EVERY: Duration = Duration::from_secs(5);

/// Removes the daemon's copies of the table's files, but not those that a query has got within this time.
type ForgetCopies<'a> = dyn Fn(Duration) -> Result<(), Error> + 'a;

/// One erasure, as the stream's directory has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Request {
    /// How many records were named.
    count: u64,
    /// The records in order, for as long as their rows may be in the table.
    records: Vec<u64>,
    /// The records that have left the table, if they have the same numbers in the log. A store that was restored or
    /// has lost manifests may get them from the log again.
    #[serde(default)]
    taken_out: Vec<u64>,
    /// Whether this process has seen the table without them.
    #[serde(skip)]
    is_checked: bool,
    /// The epoch that began after the rows had left the table, until its dead files and their copies are gone.
    epoch: Option<u64>,
    /// No later record of the log is among them. `None` when they have left the log.
    last_in_log: Option<u64>,
    /// Since when no snapshot has the rows, by the clock that never jumps.
    #[serde(skip)]
    unseen_since: Duration,
}

/// The erasures of one stream that are not finished.
#[derive(Debug, Default)]
pub(crate) struct Erasures {
    /// `None` until they were read. Locked while they are written.
    requests: Mutex<Option<Vec<Request>>>,
    hindrances: Mutex<Hindrances>,
}

/// The findings of the last step.
#[derive(Clone, Debug, Default)]
struct Hindrances {
    failure: Option<String>,
    in_log: Option<String>,
    /// When the last of the dead files go, by the clock that never jumps.
    files_go_at: Option<Duration>,
}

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
    /// Why the last step has failed. It is tried again.
    pub failure: Option<String>,
}

impl NamedStream {
    /// Writes an erasure down. The stream's task carries it out.
    pub(crate) fn begin_erasure(&self, mut records: Vec<u64>, dir: &StreamsDir) -> Result<(), Error> {
        records.sort_unstable();
        records.dedup();
        let Some(&last) = records.last() else { return Ok(()) };
        let rows = self.output.snapshot()?.last_record();
        // A number that no record has yet would erase a later one.
        if let Some(wrong) = records.iter().find(|record| !(1..=rows).contains(record)) {
            let what = format!("the stream {} has no record {wrong}: its last one is {rows}", self.name());
            return Err(Error::Invalid(what));
        }
        let log = self.stream().log().writer()?;
        let end = log.next_id().previous();
        // A truncate would give the numbers to other records.
        end.map_or(Ok(()), |end| log.finalize(end))?;
        // A log that continues a table has other ids, and a restored one has some records under both.
        let end = end.map_or(0, TransId::get);
        let last_in_log = last.max((last + end).saturating_sub(rows)).min(end);
        self.change_requests(dir, |requests| {
            if requests.iter().map(|request| request.records.len()).sum::<usize>() + records.len()
                > ERASED_MAX
            {
                return Err(Error::Later(format!(
                    "{} wait to be erased already",
                    counted(ERASED_MAX, "record")
                )));
            }
            requests.push(Request {
                count: records.len() as u64,
                records,
                taken_out: Vec::new(),
                is_checked: false,
                epoch: None,
                last_in_log: Some(last_in_log),
                unseen_since: Duration::ZERO,
            });
            Ok(())
        })?;
        locked(&self.erasures.hindrances).failure = None;
        self.output.wake_keeper();
        Ok(())
    }

    /// Returns how far its erasures have got.
    pub(crate) fn erasing(&self, dir: &StreamsDir) -> Result<Erasing, Error> {
        let Hindrances { failure, in_log, files_go_at } = locked(&self.erasures.hindrances).clone();
        let (requests, now) = (self.requests(dir)?, self.stream().log().clock.monotonic());
        let count = |is_there: fn(&Request) -> bool| {
            requests.iter().filter(|one| is_there(one)).map(|one| one.count).sum()
        };
        let (in_table, in_files) = (count(Request::is_in_table), count(Request::is_in_files));
        let left =
            files_go_at.filter(|_| in_table == 0).map_or(self.upkeep().grace, |at| at.saturating_sub(now));
        let log_waits_for = in_log.filter(|_| count(Request::is_in_log) > 0);
        let (files_stay_for, in_log) = ((in_files > 0).then_some(left), count(Request::is_in_log));
        Ok(Erasing { in_table, in_files, files_stay_for, in_log, log_waits_for, failure })
    }

    /// Returns why its erasures do not get on. It waits for nothing.
    pub(crate) fn erasure_failure(&self) -> Option<String> {
        locked(&self.erasures.hindrances).failure.clone()
    }

    /// Takes the next steps of its erasures, and returns when to come again. The keeper's own turns end the grace.
    pub(crate) fn go_on_erasing(&self, dir: &StreamsDir, forget_copies: &ForgetCopies<'_>) -> Turn {
        // The log does not wait for the table, and neither waits for the copies.
        let steps = [
            unless_crashed(|| self.erase_from_log(dir)),
            unless_crashed(|| self.erase_from_table(dir)),
            unless_crashed(|| self.check_table(dir)),
            unless_crashed(|| self.erase_from_files(dir, forget_copies)),
        ];
        let failure = steps.into_iter().find_map(Result::err).map(|error| error.to_string());
        let mut hindrances = locked(&self.erasures.hindrances);
        let is_hindered = failure.is_some() || hindrances.in_log.is_some();
        hindrances.failure = failure;
        let left = hindrances.files_go_at.map(|at| at.saturating_sub(self.stream().log().clock.monotonic()));
        is_hindered
            .then_some(RETRY_EVERY)
            .or(left.map(|left| left.max(RETRY_EVERY)))
            .map_or(Turn::Soon, Turn::After)
    }

    fn erase_from_table(&self, dir: &StreamsDir) -> Result<(), Error> {
        let requests = self.requests(dir)?;
        let mut records: Vec<u64> = requests.iter().flat_map(|request| &request.records).copied().collect();
        records.sort_unstable();
        let Some(&last) = records.last() else { return Ok(()) };
        self.output.seal_now()?;
        let erased =
            self.output.change_store(|keeper| keeper.erase(&records)).map_err(|error| match error {
                sealer::Error::Plan { key, .. } if key == "records" => Error::Later(format!(
                    "record {last} cannot be sealed yet: does a relay of the log stand still?"
                )),
                error => error.into(),
            })?;
        let epoch = erased.ok_or(Error::Interrupted)?.epoch;
        // The keeper's next turn says when the grace ends.
        self.output.wake_keeper();
        let has_same_numbers = self.sealed_under_same_numbers()?.is_some();
        self.change_requests(dir, |all| {
            // Only this task removes requests, so the first ones are still the same.
            for request in all.iter_mut().take(requests.len()).filter(|request| request.is_in_table()) {
                request.taken_out = take(&mut request.records);
                request.taken_out.retain(|_| has_same_numbers);
                (request.epoch, request.is_checked) = (Some(epoch), true);
                request.unseen_since = self.stream().log().clock.monotonic();
            }
            Ok(())
        })
    }

    /// Erases the rows again that have come back into the table while their erasure was not finished.
    fn check_table(&self, dir: &StreamsDir) -> Result<(), Error> {
        let requests = self.requests(dir)?;
        let unchecked = requests.iter().filter(|request| request.is_unchecked());
        let mut records: Vec<u64> = unchecked.flat_map(|request| &request.taken_out).copied().collect();
        if records.is_empty() {
            return Ok(());
        }
        self.output.seal_now()?;
        // Under other numbers, the erasure would hit other rows.
        let sealed = self.sealed_under_same_numbers()?.unwrap_or(0);
        records.retain(|record| *record <= sealed);
        records.sort_unstable();
        let erased = self.output.change_store(|keeper| keeper.erase(&records))?.ok_or(Error::Interrupted)?;
        self.output.wake_keeper();
        self.change_requests(dir, |all| {
            for request in all.iter_mut().take(requests.len()).filter(|request| request.is_unchecked()) {
                request.is_checked = true;
                if erased.rows > 0 || request.epoch > Some(erased.epoch) {
                    request.epoch = Some(erased.epoch);
                    request.unseen_since = self.stream().log().clock.monotonic();
                }
            }
            Ok(())
        })
    }

    /// Lets its erasures check the table again, because records were sealed a second time.
    pub(crate) fn doubt_erasures(&self) {
        locked(&self.erasures.requests).iter_mut().flatten().for_each(|request| request.is_checked = false);
        self.output.wake_keeper();
    }

    /// Returns the last sealed record, if it has the same number in the table and in the log.
    fn sealed_under_same_numbers(&self) -> Result<Option<u64>, Error> {
        self.output.without_sealer(|| {
            let sealer = self.stream().reader()?.consumer_status(&self.output.plan()?.consumer)?;
            let in_log = sealer.and_then(|sealer| sealer.position).map(TransId::get);
            Ok(self.output.change_store(Keeper::last_sealed)?.filter(|in_table| Some(*in_table) == in_log))
        })
    }

    /// Trims the log beyond the file with the last erased record, as soon as all consumers have seen that file.
    fn erase_from_log(&self, dir: &StreamsDir) -> Result<(), Error> {
        let Some(last) = self.requests(dir)?.iter().filter_map(|request| request.last_in_log).max() else {
            return Ok(());
        };
        let log = self.stream().log().writer()?;
        let end = TransId::new(last).map_or(Ok(TransId::FIRST), |last| log.end_file_of(last))?;
        if log.who_blocks(end)?.iter().any(|blocker| chunk_store::is_sealer(log.reader(), &blocker.consumer))
        {
            self.output.seal_now()?;
            // The table needs the records until it knows their chunks.
            self.output.refresh()?;
        }
        let blockers: Vec<String> =
            log.who_blocks(end)?.into_iter().map(|blocker| blocker.consumer).collect();
        locked(&self.erasures.hindrances).in_log = (!blockers.is_empty()).then(|| blockers.join(", "));
        if !blockers.is_empty() {
            return Ok(());
        }
        self.stream().change_and_wait(Change::Trim(Trim { before: Some(end.get()), ..Trim::default() }))?;
        log.remove_freed_files()?;
        self.change_requests(dir, |all| {
            for request in all {
                request.last_in_log.take_if(|own| *own <= last);
            }
            Ok(())
        })
    }

    fn erase_from_files(&self, dir: &StreamsDir, forget_copies: &ForgetCopies<'_>) -> Result<(), Error> {
        let epochs: Vec<u64> = self.requests(dir)?.iter().filter_map(|request| request.epoch).collect();
        let left = epochs.iter().filter_map(|epoch| self.output.files_stay_for(*epoch)).max();
        locked(&self.erasures.hindrances).files_go_at =
            left.map(|left| self.stream().log().clock.monotonic().saturating_add(left));
        let Some(swept) =
            epochs.into_iter().filter(|epoch| self.output.files_stay_for(*epoch).is_none()).max()
        else {
            return Ok(());
        };
        let done = self
            .requests(dir)?
            .into_iter()
            .filter(|request| request.epoch.is_some_and(|epoch| epoch <= swept));
        let unseen_since = done.map(|request| request.unseen_since).max().unwrap_or_default();
        forget_copies(self.stream().log().clock.monotonic().saturating_sub(unseen_since))?;
        self.change_requests(dir, |all| {
            for request in all {
                request.epoch.take_if(|epoch| *epoch <= swept);
            }
            Ok(())
        })
    }

    fn requests(&self, dir: &StreamsDir) -> Result<Vec<Request>, Error> {
        let mut known = locked(&self.erasures.requests);
        let requests = known.take().map_or_else(|| dir.erasures(&self.table), Ok)?;
        Ok(known.insert(requests).clone())
    }

    /// Changes the requests durably, and forgets those that are finished.
    fn change_requests(
        &self,
        dir: &StreamsDir,
        change: impl FnOnce(&mut Vec<Request>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut known = locked(&self.erasures.requests);
        let mut requests = known.take().map_or_else(|| dir.erasures(&self.table), Ok)?;
        change(&mut requests)?;
        requests.retain(|request| request.is_in_files() || request.is_in_log() || request.is_unchecked());
        dir.save_erasures(&self.table, &requests)?;
        *known = Some(requests);
        Ok(())
    }
}

impl Request {
    fn is_in_table(&self) -> bool {
        !self.records.is_empty()
    }

    fn is_unchecked(&self) -> bool {
        !self.is_checked && !self.taken_out.is_empty()
    }

    fn is_in_files(&self) -> bool {
        self.is_in_table() || self.epoch.is_some()
    }

    fn is_in_log(&self) -> bool {
        self.last_in_log.is_some()
    }
}
