//! Keeps real Iceberg tables in a store, for engines that read it without a server.
//!
//! Each change of the manifest chain becomes a snapshot. The metadata only describes the chain: if it is deleted, no row is
//! lost. Publishing is on for as long as `iceberg/<table>/metadata/` has a version hint. `docs/formats/iceberg.md` has the layout.
//!
//! The keeper publishes before and after it starts an epoch, and deletes the snapshots before an epoch's marker just before
//! the files of that epoch. So no snapshot refers to a deleted file, and a removed value leaves both at the same time.

mod folder;
mod history;
mod snapshots;
mod table;

use std::time::Duration;

use bytes::Bytes;
use chunk_store::{Error, ManifestChain, Store};
use host::{Clock, unix_ms};
use serde::Serialize;

use crate::files::stored_shape::{generation, is_pin_under_way, tables_of};
use crate::iceberg::dataset::SealedTables;
use crate::plan::upkeep::Upkeep;
use folder::{Folder, version_name};
use table::PublishedTable;

/// The shortest time between two versions, unless an epoch or a removal needs one. Each costs four writes.
const INTERVAL: Duration = Duration::from_secs(50);

/// How often a version is attempted, while other processes write one first.
const ATTEMPTS_MAX: usize = 3;

/// A table whose Iceberg metadata was written. `loghold store iceberg` prints these fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct IcebergFiles {
    /// The name of the table.
    pub table: String,
    /// The number of rows.
    pub rows: u64,
    /// The number of files with rows.
    pub files: u64,
    /// The URL of its directory, which engines need.
    pub url: String,
    /// The URL of its current metadata file.
    pub metadata: String,
}

/// Publishes the tables of one store, and caches their latest versions.
#[derive(Debug, Default)]
pub(crate) struct Publisher {
    /// Whether it turns publishing on.
    is_forced: bool,
    sealed: Option<SealedTables>,
    tables: Vec<PublishedTable>,
    /// The locations of other programs' tables, which stay as they are.
    foreign: Vec<String>,
    /// Whether its last attempt has failed.
    is_failing: bool,
    /// The chain's next sequence number at the last call, and the time of that call on the monotonic clock.
    checked: Option<(u64, Duration)>,
}

/// Writes the current Iceberg metadata of all sealed tables into the store, for engines that read it directly. From then on,
/// the store's [`Keeper`](crate::Keeper) keeps it current. Blocks the thread.
///
/// # Errors
/// [`Error::Store`]; [`Error::Damaged`] for a file that differs from what was sealed.
pub fn write_iceberg(store: &Store) -> Result<Vec<IcebergFiles>, Error> {
    let mut sealed = SealedTables::of(store);
    sealed.look()?;
    let chain = sealed.chain.clone();
    let mut publisher = Publisher { is_forced: true, sealed: Some(sealed), ..Publisher::default() };
    publisher.publish(&chain, &Clock::system())?;
    if let Some(location) = publisher.foreign.pop() {
        let what = format!("{location} is an Iceberg table that Loghold did not write: move it");
        return Err(Error::Store { what, is_transient: false });
    }

    let describe = |table: &PublishedTable| IcebergFiles {
        table: table.name.clone(),
        rows: table.metadata.totals().rows,
        files: table.metadata.totals().files,
        url: table.home.location(),
        metadata: table.home.url_of(&version_name(table.number)),
    };
    Ok(publisher.tables.iter().map(describe).collect())
}

/// Returns whether [`write_iceberg`] has turned a table of the store on. Blocks the thread.
///
/// # Errors
/// [`Error::Store`].
pub fn has_iceberg(store: &Store, table: &str) -> Result<bool, Error> {
    Ok(Folder::of_table(store, table).hint()?.is_some())
}

/// Returns the URL and the content of the latest metadata file of a store whose one table has an inferred schema. `None`
/// unless [`write_iceberg`] has turned that table on. Blocks the thread.
///
/// # Errors
/// [`Error::Store`].
pub fn latest_iceberg_metadata(store: &Store, table: &str) -> Result<Option<(String, Bytes)>, Error> {
    if !has_iceberg(store, table)? {
        return Ok(None);
    }
    let root = Folder::at_root(store);
    let home = if root.is_foreign()? { Folder::of_table(store, table) } else { root };
    Ok(home.latest()?.map(|(number, bytes)| (home.url_of(&version_name(number)), bytes)))
}

/// Returns whether another program keeps an Iceberg table in the store's own folder `metadata`. Blocks the thread.
///
/// # Errors
/// [`Error::Store`].
pub fn has_foreign_iceberg(store: &Store) -> Result<bool, Error> {
    Folder::at_root(store).is_foreign()
}

fn folders_of(chain: &ManifestChain) -> impl Iterator<Item = Folder> {
    let names =
        chain.last_live().into_iter().flat_map(tables_of).filter_map(|file| file.strip_suffix(".parquet"));
    names.filter(|name| !name.starts_with('_')).map(|name| Folder::of_table(chain.store(), name))
}

fn is_turned_on(chain: &ManifestChain) -> Result<bool, Error> {
    for folder in folders_of(chain) {
        if folder.hint()?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Publisher {
    pub(crate) fn configure(&mut self, upkeep: &Upkeep) {
        self.is_forced = upkeep.publishes_iceberg;
        self.checked = None;
    }

    /// Returns when [`Publisher::publish`] is due, on the monotonic clock.
    pub(crate) fn due_at(&self, chain: &ManifestChain) -> Option<Duration> {
        match self.checked {
            _ if chain.head().is_none() => None,
            Some((sequence, _)) if sequence == chain.next_sequence() => None,
            Some((_, checked_at)) => Some(checked_at + INTERVAL),
            None => Some(Duration::ZERO),
        }
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.is_failing
    }

    /// Does the work that is due, if that is only to see that the tables are still turned off.
    pub(crate) fn skip_if_off(&mut self, chain: &ManifestChain, clock: &Clock) {
        let is_due = self.due_at(chain).is_some_and(|due_at| due_at <= clock.monotonic());
        let was_off = self.sealed.is_none() && !self.is_forced;
        if is_due && was_off && matches!(is_turned_on(chain), Ok(false)) {
            self.checked = Some((chain.next_sequence(), clock.monotonic()));
        }
    }

    /// Brings the tables up to date, if they are turned on. Returns whether it has written a version.
    pub(crate) fn publish(&mut self, chain: &ManifestChain, clock: &Clock) -> Result<bool, Error> {
        let mut attempts = 1;
        loop {
            let result = self.try_publish(chain, clock);
            self.is_failing = result.is_err();
            self.checked = result.is_ok().then(|| (chain.next_sequence(), clock.monotonic()));
            if result.is_ok() {
                return result;
            }
            // A write that has failed may still have been applied. The table was opened only if the store responds.
            let was_open = !std::mem::take(&mut self.tables).is_empty();
            if !was_open || attempts == ATTEMPTS_MAX {
                return result;
            }
            attempts += 1;
        }
    }

    /// Deletes the snapshots before the manifest `mark`, which begins an epoch whose obsolete files are to be deleted.
    pub(crate) fn expire(&mut self, chain: &ManifestChain, mark: u64, clock: &Clock) -> Result<(), Error> {
        // The store decides what is deleted, and not the cache.
        self.tables.clear();
        // Without its hint, a table would keep the bounds of removed rows for ever.
        for folder in folders_of(chain).filter(|_| !self.is_forced) {
            folder.restore_hint()?;
        }
        self.publish(chain, clock)?;
        self.is_failing = true;
        let mut tables = std::mem::take(&mut self.tables);
        for table in &mut tables {
            table.expire(chain.store(), mark, unix_ms(clock.wall()))?;
        }
        self.tables = tables;
        self.is_failing = false;
        Ok(())
    }

    fn try_publish(&mut self, chain: &ManifestChain, clock: &Clock) -> Result<bool, Error> {
        let store = chain.store();
        let Some(last) = chain.last_live() else { return Ok(false) };
        let is_on = is_turned_on(chain)?;
        if !is_on {
            self.tables.clear();
        }
        if !is_on && !self.is_forced {
            self.sealed = None;
            return Ok(false);
        }

        let sealed = self.sealed.get_or_insert_with(|| SealedTables::of(store));
        sealed.chain.clone_from(chain);
        let mut dataset = sealed.dataset()?;
        self.foreign.clear();
        let known = self.tables.len();
        for name in dataset
            .tables()
            .filter(|name| self.tables.iter().all(|table| table.name != *name))
            .collect::<Vec<_>>()
        {
            match PublishedTable::open(store, name, generation(last).is_some())? {
                Ok(table) => self.tables.push(table),
                Err(location) => self.foreign.push(location),
            }
        }
        // Another process may have read the chain further.
        if self.tables.iter().any(|table| table.sequence() >= Some(dataset.sequence)) {
            sealed.refresh()?;
            dataset = sealed.dataset()?;
        }

        let mut has_written = false;
        for (index, table) in self.tables.iter_mut().enumerate() {
            // Readers see the original chunks until a pin has rewritten all of them.
            if table.sequence() < Some(chain.mark()) || !is_pin_under_way(&sealed.chain) {
                has_written |= table.update(&sealed.chain, &dataset, unix_ms(clock.wall()))?;
            }
            if index >= known {
                table.write_hints()?;
            }
        }
        Ok(has_written)
    }
}
