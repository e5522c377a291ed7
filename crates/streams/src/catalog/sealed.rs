//! `SealedDataset`: a dataset whose log is not in this process. Each load refreshes it from its store, and falls back
//! to cached metadata while the store is unreachable.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Clock, locked};
use sealer::{Dataset, SealedTables, Store};
use tokio::sync::Mutex as AsyncMutex;

use crate::error::Error;
use crate::file_check::FileCheck;
use crate::task::blocking;

/// How long loading a table waits for the store before it falls back to the cached table metadata.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);

/// The interval between background checks of the manifest chain and some data files, for a healthy dataset in a bucket.
const BUCKET_CHECK_INTERVAL: Duration = Duration::from_mins(1);
/// The interval between background checks of the manifest chain and some data files, for a dataset that is in a local
/// directory or is failing.
const FAST_CHECK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct SealedDataset {
    store: Store,
    is_directory: bool,
    /// The state of the background check that the chunks' data files exist. Locked while a check runs.
    files: Arc<AsyncMutex<FileCheck>>,
    /// Locked during a refresh from the store. The lock is async, so waiters do not occupy threads.
    tables: Arc<AsyncMutex<SealedTables>>,
    state: Arc<Mutex<RefreshState>>,
    clock: Clock,
}

#[derive(Debug, Default)]
struct RefreshState {
    /// The dataset as last read from the store successfully, and the time of that read.
    cached: Option<(Dataset, Duration)>,
    /// The error of the last attempt to reload the tables from the store, if it failed.
    failure: Option<sealer::Error>,
    is_slow: bool,
    /// When the last background check of the manifest chain and the data files started.
    checked_at: Duration,
    /// The data files that the last background check found missing from the store.
    missing_files: Vec<String>,
}

impl SealedDataset {
    pub(super) fn new(store: &Store, is_directory: bool, clock: &Clock) -> SealedDataset {
        SealedDataset {
            tables: Arc::new(AsyncMutex::new(SealedTables::of(store))),
            store: store.clone(),
            is_directory,
            files: Arc::default(),
            state: Arc::new(Mutex::new(RefreshState {
                checked_at: clock.monotonic(),
                ..RefreshState::default()
            })),
            clock: clock.clone(),
        }
    }

    /// Returns the current tables. While the store is unreachable, returns the cached tables if they are no older than
    /// `stale_max`.
    pub(super) async fn load(&self, stale_max: Duration) -> Result<Dataset, Error> {
        let (cached, is_unreachable) = {
            let last = locked(&self.state);
            let cached =
                last.cached.clone().filter(|(_, at)| self.clock.monotonic().saturating_sub(*at) <= stale_max);
            (cached, last.is_slow || last.failure.as_ref().is_some_and(sealer::Error::is_transient))
        };
        let Some((cached, _)) = cached else { return self.refresh().await };
        if is_unreachable {
            self.refresh_in_background();
            return Ok(cached);
        }
        match tokio::time::timeout(REFRESH_TIMEOUT, self.refresh()).await {
            Ok(Err(Error::Tables(error))) if error.is_transient() => Ok(cached),
            Ok(result) => result,
            Err(_) => {
                locked(&self.state).is_slow = true;
                Ok(cached)
            }
        }
    }

    async fn refresh(&self) -> Result<Dataset, Error> {
        let mut tables = Arc::clone(&self.tables).lock_owned().await;
        let last = Arc::clone(&self.state);
        let clock = self.clock.clone();
        blocking(move || Ok(refresh_tables(&mut tables, &last, &clock)?)).await
    }

    /// Starts reloading the tables from the store on a background thread, unless a reload is already running.
    fn refresh_in_background(&self) {
        if let Ok(mut tables) = Arc::clone(&self.tables).try_lock_owned() {
            let last = Arc::clone(&self.state);
            let clock = self.clock.clone();
            chunk_store::spawn_store_work(move || refresh_tables(&mut tables, &last, &clock).map(drop));
        }
    }

    /// Checks the manifest chain and a sample of the data files on background threads, if a check is due.
    pub(super) fn check_in_background(&self) {
        let now = self.clock.monotonic();
        let is_failing = self.failure().is_some();
        let cached = {
            let mut last = locked(&self.state);
            let check_often = self.is_directory || is_failing || !last.missing_files.is_empty();
            let interval = if check_often { FAST_CHECK_INTERVAL } else { BUCKET_CHECK_INTERVAL };
            if now.saturating_sub(last.checked_at) < interval {
                return;
            }
            last.checked_at = now;
            last.cached.clone()
        };
        self.refresh_in_background();
        let Some((dataset, _)) = cached else { return };
        let Ok(mut files) = Arc::clone(&self.files).try_lock_owned() else { return };
        let store = self.store.clone();
        let is_directory = self.is_directory;
        let last = Arc::clone(&self.state);
        chunk_store::spawn_store_work(move || {
            // Ignore a failure to check the data files, because an unreachable store has its own health condition.
            if let Ok(missing) = files.check(&store, is_directory, dataset.shared_chunks()) {
                locked(&last).missing_files = missing;
            }
        });
    }

    /// Returns the data files that the last background check found missing from the store.
    pub(super) fn missing_files(&self) -> Vec<String> {
        locked(&self.state).missing_files.clone()
    }

    /// Returns the error of the last attempt to reload the tables from the store. A transient error is reported only if
    /// there are no cached tables to serve.
    pub(super) fn failure(&self) -> Option<sealer::Error> {
        let last = locked(&self.state);
        last.failure.clone().filter(|error| !error.is_transient() || last.cached.is_none())
    }
}

fn refresh_tables(
    tables: &mut SealedTables,
    last: &Mutex<RefreshState>,
    clock: &Clock,
) -> Result<Dataset, sealer::Error> {
    let result = tables.look();
    let mut last = locked(last);
    last.failure = result.as_ref().err().cloned();
    last.is_slow = false;
    if let Ok(dataset) = &result {
        last.cached = Some((dataset.clone(), clock.monotonic()));
    }
    result
}
