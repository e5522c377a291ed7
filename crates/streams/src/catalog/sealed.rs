//! `Sealed`: a dataset whose log is not here. It is read from its store for each load, and from memory while the
//! store does not answer.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Clock, locked};
use sealer::{Dataset, SealedTables, Store};
use tokio::sync::Mutex as Turn;

use crate::error::{Error, blocking};
use crate::file_check::FileCheck;

/// How long a load waits for a store whose tables are known.
const ANSWER_MAX: Duration = Duration::from_secs(3);

/// How often the chain and some files are checked without a query: in a bucket that was well, and otherwise.
const CHECK_BUCKET_EVERY: Duration = Duration::from_mins(1);
const CHECK_EVERY: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Sealed {
    store: Store,
    is_directory: bool,
    /// Locked for a whole check.
    files: Arc<Turn<FileCheck>>,
    /// Locked while the store is asked. Those that wait for it take no thread.
    tables: Arc<Turn<SealedTables>>,
    last: Arc<Mutex<Last>>,
    clock: Clock,
}

#[derive(Debug, Default)]
struct Last {
    /// The tables at the last answer of the store, and when that was.
    known: Option<(Dataset, Duration)>,
    /// Why the last look failed.
    failure: Option<sealer::Error>,
    is_slow: bool,
    /// When the last check began, and the files that it did not find.
    checked_at: Duration,
    missing: Vec<String>,
}

impl Sealed {
    pub(super) fn new(store: &Store, is_directory: bool, clock: &Clock) -> Sealed {
        Sealed {
            tables: Arc::new(Turn::new(SealedTables::of(store))),
            store: store.clone(),
            is_directory,
            files: Arc::default(),
            last: Arc::new(Mutex::new(Last { checked_at: clock.monotonic(), ..Last::default() })),
            clock: clock.clone(),
        }
    }

    /// Returns the tables. While the store does not answer, those of its last answer count for `stale_max`.
    pub(super) async fn look(&self, stale_max: Duration) -> Result<Dataset, Error> {
        let (known, is_away) = {
            let last = locked(&self.last);
            let known =
                last.known.clone().filter(|(_, at)| self.clock.monotonic().saturating_sub(*at) <= stale_max);
            (known, last.is_slow || last.failure.as_ref().is_some_and(sealer::Error::is_transient))
        };
        let Some((known, _)) = known else { return self.ask().await };
        if is_away {
            self.ask_aside();
            return Ok(known);
        }
        match tokio::time::timeout(ANSWER_MAX, self.ask()).await {
            Ok(Err(Error::Tables(error))) if error.is_transient() => Ok(known),
            Ok(answered) => answered,
            Err(_) => {
                locked(&self.last).is_slow = true;
                Ok(known)
            }
        }
    }

    async fn ask(&self) -> Result<Dataset, Error> {
        let mut tables = Arc::clone(&self.tables).lock_owned().await;
        let (last, clock) = (Arc::clone(&self.last), self.clock.clone());
        blocking(move || Ok(look(&mut tables, &last, &clock)?)).await
    }

    /// Asks the store in a thread that nobody waits for, unless it is being asked.
    fn ask_aside(&self) {
        if let Ok(mut tables) = Arc::clone(&self.tables).try_lock_owned() {
            let (last, clock) = (Arc::clone(&self.last), self.clock.clone());
            chunk_store::spawn_store_work(move || look(&mut tables, &last, &clock).map(drop));
        }
    }

    /// Checks the chain and some of its files in threads that nobody waits for, if that is due.
    pub(super) fn check_aside(&self) {
        let (now, is_failing) = (self.clock.monotonic(), self.failure().is_some());
        let known = {
            let mut last = locked(&self.last);
            let is_cheap = self.is_directory || is_failing || !last.missing.is_empty();
            if now.saturating_sub(last.checked_at) < if is_cheap { CHECK_EVERY } else { CHECK_BUCKET_EVERY } {
                return;
            }
            last.checked_at = now;
            last.known.clone()
        };
        self.ask_aside();
        let (Some((dataset, _)), Ok(mut files)) = (known, Arc::clone(&self.files).try_lock_owned()) else {
            return;
        };
        let (store, is_directory, last) = (self.store.clone(), self.is_directory, Arc::clone(&self.last));
        chunk_store::spawn_store_work(move || {
            // A store that does not answer has a condition of its own.
            if let Ok(missing) = files.check(&store, is_directory, dataset.chunks()) {
                locked(&last).missing = missing;
            }
        });
    }

    /// Returns the files that the last check did not find.
    pub(super) fn missing(&self) -> Vec<String> {
        locked(&self.last).missing.clone()
    }

    /// Returns why the tables could not be loaded the last time. An outage only counts if nothing is known.
    pub(super) fn failure(&self) -> Option<sealer::Error> {
        let last = locked(&self.last);
        last.failure.clone().filter(|error| !error.is_transient() || last.known.is_none())
    }
}

fn look(tables: &mut SealedTables, last: &Mutex<Last>, clock: &Clock) -> Result<Dataset, sealer::Error> {
    let looked = tables.look();
    let mut last = locked(last);
    (last.failure, last.is_slow) = (looked.as_ref().err().cloned(), false);
    if let Ok(dataset) = &looked {
        last.known = Some((dataset.clone(), clock.monotonic()));
    }
    looked
}
