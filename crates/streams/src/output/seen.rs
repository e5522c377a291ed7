//! `Seen`: what the looks at a dataset and the steps of its sealer have shown, and the conditions that follow from
//! it. Pure.

use std::time::Duration;

use quantity::{counted, show_duration};
use rtrans::TransId;
use sealer::{Error, Halt, Misfits, Outlook, Shape, Step};

use crate::condition::{Concern, Condition};
use crate::file_check;
use crate::output::Sealing;

/// How long a chunk may be due, plus the time for its bytes at the lowest speed, and how long a store may be silent.
const PATIENCE: Duration = Duration::from_secs(8);
const BYTES_PER_SECOND_MIN: u64 = 4 << 20;

/// How long the keeper may fail for a reason that may pass. Nothing is lost meanwhile.
const UPKEEP_PATIENCE: Duration = Duration::from_mins(10);

/// How long rejected records are a condition after the last of them.
const REJECTED_FOR: Duration = Duration::from_mins(10);

/// All times are those of a clock that never jumps.
#[derive(Debug, Default)]
pub(super) struct Seen {
    /// Why the last look failed, and the last snapshot.
    pub(super) failure: Option<Error>,
    pub(super) load_failure: Option<Error>,
    /// Set while a look waits for the store.
    pub(super) asked_since: Option<Duration>,
    pub(super) refreshed_at: Option<Duration>,
    /// Whether a snapshot was taken since.
    pub(super) is_queried: bool,
    /// The version of the store at the last look.
    pub(super) version: Option<u64>,
    pub(super) missing: Vec<String>,
    pub(super) rejected: Option<u64>,
    pub(super) misfits: u64,
    pub(super) sealed_bytes: u64,
    /// When a record was last seen to be rejected, and why one of the last was.
    rejected_at: Option<Duration>,
    reason: Option<String>,
    halt: Option<Halt>,
    /// Since when a chunk has been due, and about how large it is.
    pub(super) work: Option<(Duration, u64)>,
    first_unsealed: Option<TransId>,
    sealed_at: Option<Duration>,
    /// Why the sealer's last step failed: for a reason that may pass, or for another one.
    pub(super) retrying: Option<Error>,
    pub(super) sealer_failure: Option<Error>,
    /// Why the keeper's last step failed, and since when its steps fail.
    pub(super) upkeep_failure: Option<(Error, Duration)>,
    pub(super) expires_late_by: Option<Duration>,
}

impl Seen {
    /// Takes the result of a look. For a dataset that is sealed elsewhere, `due` says whether a chunk is due, and
    /// about how large it is.
    pub(super) fn note(&mut self, outlook: Option<&Outlook>, due: Option<(bool, u64)>, now: Duration) {
        self.halt = outlook.and_then(|outlook| outlook.halt.clone());
        let first_unsealed = outlook.and_then(|outlook| outlook.first_unsealed);
        if let Some((is_due, bytes)) = due {
            let known = self.work.filter(|_| first_unsealed == self.first_unsealed);
            self.work = is_due.then(|| known.unwrap_or((now, bytes)));
            (self.retrying, self.sealer_failure) = (None, None);
        }
        self.first_unsealed = first_unsealed;
        let Some(outlook) = outlook else { return };
        self.misfits = outlook.dataset.shape().map_or(0, Shape::misfits);
        self.sealed_bytes = outlook.dataset.sealed_bytes();
        let rejected = outlook.dataset.rejected();
        // Records that were sealed before this process began are no news.
        if self.rejected.replace(rejected).map_or(outlook.misfits.is_some(), |before| rejected > before) {
            self.note_rejected(outlook.misfits.as_ref(), now);
        }
        self.rejected_at.take_if(|_| rejected == 0);
    }

    /// Takes the result of a step of the sealer, or that none was due.
    pub(super) fn note_step(&mut self, step: Option<&Step>, rejected: Option<&Misfits>, now: Duration) {
        (self.work, self.retrying, self.sealer_failure) = (None, None, None);
        if let Some(Step::Sealed(_)) = step {
            self.sealed_at = Some(now);
            if let Some(misfits) = rejected {
                self.reason = Some(reason(misfits));
            }
        }
    }

    fn note_rejected(&mut self, misfits: Option<&Misfits>, now: Duration) {
        self.rejected_at = Some(now);
        self.reason = misfits.map(reason).or(self.reason.take());
    }

    /// Returns whether the sealer in this process has just sealed a chunk.
    pub(super) fn is_sealing(&self, now: Duration) -> bool {
        self.sealed_at.is_some_and(|at| now.saturating_sub(at) < PATIENCE)
    }

    /// `needs_store` says whether the next snapshot has to ask the store.
    pub(super) fn conditions(
        &self,
        dataset: &str,
        sealing: Sealing,
        needs_store: bool,
        now: Duration,
    ) -> Vec<Condition> {
        let mut conditions = Vec::from_iter(self.of_sealer(dataset, sealing, now));
        let is_silent = self.asked_since.is_some_and(|since| now.saturating_sub(since) > PATIENCE);
        // An outage of the store does no harm as long as the log has all that the known chunks lack.
        let failure = self.failure.as_ref().filter(|error| needs_store || !error.is_transient());
        let failure = failure.or(self.load_failure.as_ref()).map(ToString::to_string);
        let failure =
            failure.or_else(|| (is_silent && needs_store).then(|| "the store does not answer".to_owned()));
        let is_told =
            |why: &String| self.sealer_failure.as_ref().is_some_and(|error| error.to_string() == *why);
        if let Some(why) = failure.filter(|why| !is_told(why) || self.refreshed_at.is_some()) {
            // Snapshots go on with the known chunks for as long as they need no others.
            let still_answers = matches!(self.failure, Some(Error::Damaged { .. }))
                && !needs_store
                && self.load_failure.is_none();
            let when = if still_answers { " after a restart" } else { "" };
            conditions.push(
                Concern::TableFailing
                    .because(format!("the rows of {dataset} cannot be queried{when}: {why}")),
            );
        }
        conditions.extend(file_check::condition(dataset, &self.missing));
        // The keeper fails with the tables, and their conditions say more.
        if conditions.is_empty() {
            conditions.extend(self.of_keeper(dataset, now));
        }
        if self.rejected_at.is_some_and(|at| now.saturating_sub(at) < REJECTED_FOR) {
            let records = counted(self.rejected.unwrap_or(0), "record");
            let why = self.reason.as_ref().map(|reason| format!(", such as {reason}")).unwrap_or_default();
            conditions.push(
                Concern::RecordsRejected.because(format!("{records} of {dataset} fitted no table{why}")),
            );
        }
        conditions
    }

    fn of_keeper(&self, dataset: &str, now: Duration) -> Option<Condition> {
        let lasts = |(error, since): &&(Error, Duration)| {
            !error.is_transient() || now.saturating_sub(*since) > UPKEEP_PATIENCE
        };
        if let Some((error, _)) = self.upkeep_failure.as_ref().filter(lasts) {
            // A merge checks all bytes of its files, and engines check none. So queries may get wrong values.
            if let Error::Damaged { name, .. } = error
                && name.starts_with("chunks/")
            {
                return file_check::condition(dataset, std::slice::from_ref(name));
            }
            return Some(
                Concern::UpkeepFailing
                    .because(format!("the files of {dataset} cannot be merged or removed: {error}")),
            );
        }
        self.expires_late_by.map(|late_by| {
            let late_by = show_duration(Duration::from_hours(late_by.as_secs() / 3600));
            Concern::ExpiryLate.because(format!("old rows of {dataset} expire {late_by} late, because this machine's clock has jumped ahead, or the daemon was off for long"))
        })
    }

    fn of_sealer(&self, dataset: &str, sealing: Sealing, now: Duration) -> Option<Condition> {
        if let Some(error) = &self.sealer_failure {
            return Some(Concern::SealerFailing.because(format!(
                "new records of {dataset} do not reach its store, because sealing has failed: {error}"
            )));
        }
        if let Some(halt) = &self.halt {
            return Some(
                Concern::SealingHalted.because(format!("{dataset} cannot be sealed beyond a record: {halt}")),
            );
        }
        let (since, bytes) = self.work?;
        let time = if self.retrying.is_some() {
            Duration::ZERO
        } else {
            Duration::from_secs(bytes / BYTES_PER_SECOND_MIN)
        };
        if now.saturating_sub(since) < PATIENCE + time {
            return None;
        }
        Some(if sealing == Sealing::Elsewhere {
            Concern::RecordsUnsealed.because(format!(
                "records of {dataset} pile up in the log, because no sealer writes them to its store"
            ))
        } else {
            let why = self
                .retrying
                .as_ref()
                .map_or_else(|| "it is slow, or does not answer".to_owned(), Error::to_string);
            Concern::SealerStuck.because(format!("new records of {dataset} do not reach its store: {why}"))
        })
    }
}

fn reason(misfits: &Misfits) -> String {
    format!("record {} ({})", misfits.first, misfits.reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_that_still_answers_is_not_said_to_fail_now() {
        let seen = Seen { failure: Some(Error::damaged("a manifest", "it is cut")), ..Seen::default() };
        let said = |needs_store| {
            seen.conditions("a", Sealing::Elsewhere, needs_store, Duration::ZERO).remove(0).what
        };
        assert!(said(false).starts_with("the rows of a cannot be queried after a restart: "));
        assert!(said(true).starts_with("the rows of a cannot be queried: "));
    }
}
