//! `Erasures`: the erasures of one stream that are not finished, as its directory has them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use host::locked;
use rtrans::{Likeness, Place, Reader, TransId};
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::log::renumbering::Shift;
use crate::site::dir::StreamsDir;

/// One erasure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Request {
    /// How many records were named.
    pub(super) count: u64,
    /// The records in order, for as long as their rows may be in the table.
    pub(super) records: Vec<u64>,
    /// The records that have left the table. A store that was restored or has lost manifests may get them from the log again.
    #[serde(default)]
    pub(super) taken_out: Vec<u64>,
    /// The timeline of the last of these records in the log. It tells them from later records with the same numbers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) timeline: Option<u64>,
    /// Whether this process has seen the table without them.
    #[serde(skip)]
    pub(super) is_checked: bool,
    /// The epoch that began after the rows had left the table, until its dead files and their copies are gone.
    pub(super) epoch: Option<u64>,
    /// No later record of the log is among them. `None` when they have left the log.
    pub(super) last_in_log: Option<u64>,
    /// Whether a connection is reading those records, which has to find them after a restart too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_read: bool,
    /// Since when no snapshot has the rows, by the clock that never jumps.
    #[serde(skip)]
    pub(super) unseen_since: Duration,
}

#[derive(Debug)]
pub(super) struct Erasures {
    dir: Arc<StreamsDir>,
    table: String,
    /// `None` until they were read. Locked while they are written.
    requests: Mutex<Option<Vec<Request>>>,
    pub(super) hindrances: Mutex<Hindrances>,
    /// Whether the table may have rows again that had left it.
    may_be_back: AtomicBool,
    erased_cache: Mutex<ErasedCache>,
}

/// The ids that readers skip. Each change installs a new cell, so a reader that fills an old one caches nothing stale.
type ErasedCache = Arc<OnceLock<Arc<[u64]>>>;

/// The findings of the last step.
#[derive(Clone, Debug, Default)]
pub(super) struct Hindrances {
    pub(super) failure: Option<String>,
    pub(super) in_log: Option<String>,
    /// When the last of the dead files go, by the clock that never jumps.
    pub(super) files_go_at: Option<Duration>,
}

/// How the records of a log relate to the rows of a table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Joint {
    /// From this record on, the table has the records of the log under shifted numbers. It has earlier ones under their ids.
    pub(super) start: TransId,
    pub(super) shift: Shift,
    /// The last number that the table had given to a record when the log came to it.
    pub(super) sealed: u64,
    /// Whether the log has only now been allowed to continue the table.
    pub(super) is_new: bool,
}

impl Joint {
    /// Returns the joint of a log that continues a table from now on, with this record under that number.
    pub(super) fn new(in_log: TransId, in_table: TransId) -> Joint {
        Joint { start: in_log, shift: Shift([in_log, in_table]), sealed: in_table.get() - 1, is_new: true }
    }
}

impl Erasures {
    pub(super) fn new(dir: &Arc<StreamsDir>, table: &str) -> Erasures {
        Erasures {
            dir: Arc::clone(dir),
            table: table.to_owned(),
            requests: Mutex::default(),
            hindrances: Mutex::default(),
            may_be_back: AtomicBool::new(false),
            erased_cache: Mutex::default(),
        }
    }

    pub(super) fn all(&self) -> Result<Vec<Request>, Error> {
        let mut known = locked(&self.requests);
        let requests = known.take().map_or_else(|| self.dir.erasures(&self.table), Ok)?;
        Ok(known.insert(requests).clone())
    }

    /// Changes the requests durably, and forgets those that are finished.
    pub(super) fn change(
        &self,
        change: impl FnOnce(&mut Vec<Request>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut known = locked(&self.requests);
        let before = known.take().map_or_else(|| self.dir.erasures(&self.table), Ok)?;
        let mut requests = before.clone();
        change(&mut requests)?;
        requests.retain(|request| request.is_in_files() || request.is_in_log() || request.is_unchecked());
        if requests != before {
            self.invalidate_erased_cache();
            self.dir.save_erasures(&self.table, &requests)?;
        }
        *known = Some(requests);
        Ok(())
    }

    /// Adds an erasure of records of a log, which are in order.
    pub(super) fn add_of(&self, records: Vec<u64>, log: &Reader) -> Result<(), Error> {
        let mut request = Request::of(records);
        request.place_in(log);
        self.change(|all| {
            all.push(request);
            Ok(())
        })
    }

    /// Takes all records up to this one out of the log, because nobody knows which of them were erased.
    pub(super) fn doubt_log_upto(&self, last: u64) -> Result<(), Error> {
        self.change(|all| {
            all.push(Request { last_in_log: Some(last), ..Request::default() });
            Ok(())
        })
    }

    /// Lets the erasures check the table again, because records will be sealed a second time. Nobody sees it until then.
    pub(super) fn doubt_table(&self) -> Result<(), Error> {
        self.change(|all| {
            for request in all {
                request.is_checked = false;
                self.may_be_back.fetch_or(request.is_unchecked(), Ordering::SeqCst);
            }
            Ok(())
        })
    }

    pub(super) fn note_table_checked(&self) {
        self.may_be_back.store(false, Ordering::SeqCst);
    }

    /// It waits for nothing.
    pub(super) fn expect_table_checked(&self) -> Result<(), Error> {
        if self.may_be_back.load(Ordering::SeqCst) {
            return Err(Error::Later(
                "records were sealed again, and the erased ones are being taken out".to_owned(),
            ));
        }
        Ok(())
    }

    /// Returns the records that must get no row again: some by their numbers, in order, and all up to one.
    pub(super) fn never_again(&self) -> Result<(Vec<u64>, u64), Error> {
        Ok(ids_of(&self.all()?))
    }

    /// Like [`Erasures::never_again`], with the ids of the log that readers get now.
    pub(super) fn in_current_log(&self) -> Result<(Vec<u64>, u64), Error> {
        let requests = self.of_joining_log()?.map_or_else(|| self.all(), Ok)?;
        Ok(ids_of(&requests))
    }

    pub(super) fn erased_cache(&self) -> ErasedCache {
        Arc::clone(&locked(&self.erased_cache))
    }

    pub(super) fn invalidate_erased_cache(&self) {
        *locked(&self.erased_cache) = ErasedCache::default();
    }

    /// Returns the erasures that came with the stream's log, if the store may not know that log yet.
    pub(super) fn of_joining_log(&self) -> Result<Option<Vec<Request>>, Error> {
        self.dir.joining(&self.table)
    }

    /// Returns why they do not get on. It waits for nothing.
    pub(super) fn failure(&self) -> Option<String> {
        locked(&self.hindrances).failure.clone()
    }
}

fn ids_of(requests: &[Request]) -> (Vec<u64>, u64) {
    let mut named: Vec<u64> = requests.iter().flat_map(Request::named).collect();
    named.sort_unstable();
    let unnamed = requests.iter().filter(|request| request.named().next().is_none());
    (named, unnamed.filter_map(|request| request.last_in_log).max().unwrap_or(0))
}

impl Request {
    /// Returns the erasure of some records, which are in order.
    pub(super) fn of(records: Vec<u64>) -> Request {
        Request {
            count: records.len() as u64,
            last_in_log: records.last().copied(),
            records,
            ..Request::default()
        }
    }

    pub(super) fn named(&self) -> impl Iterator<Item = u64> {
        self.records.iter().chain(&self.taken_out).copied()
    }

    /// Notes which log its numbers are of.
    pub(super) fn place_in(&mut self, log: &Reader) {
        self.timeline = self.named().max().and_then(TransId::new).map(|last| log.place(last).timeline());
    }

    /// Gives it the numbers that its records have in the table. A record that neither the log nor the table has is left out,
    /// because its number goes to another one.
    pub(super) fn renumber(&mut self, old: &Reader, joint: Joint) -> Result<(), Error> {
        let (last, end) = (self.named().max().and_then(TransId::new), old.next_id().get() - 1);
        let (in_log, in_table) = match last.zip(self.timeline) {
            Some((last, timeline)) => match old.look(Place::new(last, timeline))? {
                Likeness::Same => (last.get().min(end), joint.sealed),
                Likeness::Until(shared) => (shared.map_or(0, TransId::get), joint.sealed),
                Likeness::Other => (0, joint.sealed),
            },
            None if joint.is_new => (end, joint.sealed),
            // An earlier program has written it, with the numbers of this table.
            None => (0, u64::MAX),
        };
        let is_shifted = |id| (joint.start.get()..=in_log).contains(&id);
        let number = |id: &u64| {
            if is_shifted(*id) { Some(joint.shift.apply(*id)) } else { (*id <= in_table).then_some(*id) }
        };
        for numbers in [&mut self.records, &mut self.taken_out] {
            *numbers = numbers.iter().filter_map(number).collect();
            numbers.sort_unstable();
        }
        let last_in_log = self.last_in_log.map(|last| last.min(end));
        self.last_in_log = last_in_log.filter(|last| joint.shift.is_none() || *last >= joint.start.get());
        self.last_in_log = self.last_in_log.map(|last| joint.shift.apply(last));
        Ok(())
    }

    pub(super) fn is_in_table(&self) -> bool {
        !self.records.is_empty()
    }

    pub(super) fn is_unchecked(&self) -> bool {
        !self.is_checked && !self.taken_out.is_empty()
    }

    pub(super) fn is_in_files(&self) -> bool {
        self.is_in_table() || self.epoch.is_some()
    }

    pub(super) fn is_in_log(&self) -> bool {
        self.last_in_log.is_some()
    }
}
