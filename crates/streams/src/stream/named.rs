//! `NamedState`: the metadata of a named stream, and the sealing plan derived from it.
//!
//! The metadata is stored twice, in the data directory and in the store. The table is not read until the two copies
//! have been merged, and not written until the store has the current metadata.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use host::locked;
use sealer::{
    Columns, Cut, Expiry, Filter, Finality, Late, Layout, Numbering, Pin, PinGuard, Plan, Retain, Store,
    Table, last_bounds,
};

use crate::error::{Error, Superseded};
use crate::id_set::IdSet;
use crate::metadata::StreamMetadata;
use crate::metadata::deletions::{Deletions, EndedDrop};
use crate::metadata::name::{RECORDS, SEALER, table_of};
use crate::metadata::settings::{EffectiveSettings, record_expire_option, record_previous_retention};
use crate::metadata::store::StoredMetadata;
use crate::node::Node;
use crate::output::{OutputEvent, PlanSource, StoreSpace};
use crate::stream::crash_loop::CrashLoopGuard;
use crate::stream::deletion::dead_files::DeadFiles;
use crate::stream::deletion::requests::{ErasureRequest, Erasures};
use crate::stream::pinning::PinControl;
use crate::stream::recovery::alignment::IdAlignment;
use crate::stream::schema_health::{Postponed, SchemaHealth};
use crate::stream::table_only::TableOnlyRuns;
use crate::stream::topics::compaction::Compaction;
use crate::stream::topics::offsets::CommitLocks;
use crate::stream::topics::readers::ActiveReaders;
use crate::stream::topics::topic::PartitionState;

/// Unsealed records are sealed once their total size reaches this limit, regardless of their age.
pub(crate) const CHUNK_BYTES: u64 = 64 << 20;

/// The maximum number of records in a chunk. Small records cost memory and CPU time beyond their size.
const CHUNK_RECORDS: u64 = 1_000_000;

/// The maximum number of attempts to write the metadata to the store. An attempt fails if a delayed write of another
/// server has taken the next version number.
const PUBLISH_ATTEMPTS_MAX: usize = 4;

/// The stream metadata, with the settings derived from it.
#[derive(Debug)]
struct CurrentMetadata {
    metadata: Arc<StreamMetadata>,
    settings: Arc<EffectiveSettings>,
    /// The store's deletions, as far as they are known, while they are not merged into `metadata`. Until the log is
    /// known to continue the table, the same id may stand for different records in the two copies.
    unmerged: Option<Deletions>,
}

/// The state of a named stream. Methods may block on the disk and the store, unless documented otherwise.
#[derive(Debug)]
pub(crate) struct NamedState {
    pub(crate) name: String,
    pub(crate) table: String,
    pub(crate) node: Arc<Node>,
    pub(super) opened_ms: u64,
    /// The stream's metadata and effective settings. Never locked during I/O, so that reading them does not block.
    current: Mutex<CurrentMetadata>,
    revision: AtomicU64,
    /// Serializes updates of the stream metadata: held while it is changed and saved.
    update_lock: Mutex<()>,
    /// The store's copy of the metadata, or `None` while it is unknown. Locked during requests to the store.
    stored: Mutex<Option<StoredMetadata>>,
    /// Set once the local metadata has been merged with the store's. `false` means that the store records a later
    /// removal of this stream.
    is_current: OnceLock<bool>,
    pub(super) erasures: Erasures,
    pub(super) table_only: Mutex<TableOnlyRuns>,
    pub(super) dead_files: DeadFiles,
    pub(super) alignment: IdAlignment,
    pub(super) pin_control: Arc<PinControl>,
    pub(super) schema_health: SchemaHealth,
    pub(crate) crash_guard: Arc<CrashLoopGuard>,
    pub(super) partitions: PartitionState,
    pub(crate) compaction: Compaction,
    pub(super) readers: Mutex<ActiveReaders>,
    pub(super) commit_locks: CommitLocks,
    /// Shared by the appends that have read the settings, and are not enqueued yet.
    pub(super) appending: tokio::sync::RwLock<()>,
}

impl NamedState {
    /// Opens a named stream. Reads only its local directory, and writes the metadata only to record a new retention
    /// limit from the command line.
    pub(crate) fn new(metadata: StreamMetadata, node: &Arc<Node>) -> NamedState {
        let table = table_of(&metadata.name);
        let settings = EffectiveSettings::resolve(&metadata, &node.defaults());
        let is_legacy = metadata.id.is_none() || node.dir.has_unfinished_replacement(&table);

        let named = NamedState {
            partitions: PartitionState::default(),
            compaction: Compaction::default(),
            readers: Mutex::default(),
            commit_locks: CommitLocks::default(),
            appending: tokio::sync::RwLock::default(),
            name: metadata.name.clone(),
            erasures: Erasures::new(&node.dir, &table),
            table_only: Mutex::default(),
            dead_files: DeadFiles::default(),
            pin_control: Arc::new(PinControl::new(node)),
            schema_health: SchemaHealth::default(),
            crash_guard: Arc::new(CrashLoopGuard::load(&node.dir, &table, &metadata.name)),
            node: Arc::clone(node),
            opened_ms: node.now_ms(),
            current: Mutex::new(CurrentMetadata {
                metadata: Arc::new(metadata),
                settings: Arc::new(settings),
                unmerged: Some(Deletions::default()),
            }),
            table,
            revision: AtomicU64::new(0),
            update_lock: Mutex::default(),
            stored: Mutex::default(),
            is_current: OnceLock::new(),
            alignment: IdAlignment::new(is_legacy),
        };

        named.apply_defaults();
        if let Some(reason) = named.crash_guard.pause_reason() {
            tracing::warn!("{reason}");
        }
        named
    }

    /// Returns the current stream metadata. Does not block.
    pub(crate) fn metadata(&self) -> Arc<StreamMetadata> {
        Arc::clone(&locked(&self.current).metadata)
    }

    /// Returns the pins of `metadata` that the sealer applies now. Does not block.
    pub(super) fn planned_pins(&self, metadata: &StreamMetadata) -> Vec<Pin> {
        let mut pins = metadata.pins();
        if let Some(postponed) = self.schema_health.postponed() {
            pins.retain(|pin| !postponed.pins.contains(pin));
        }
        pins
    }

    /// Takes declared types out of the sealer's plan, or puts them back.
    pub(super) fn set_postponed(&self, postponed: Option<Postponed>) {
        self.schema_health.set_postponed(postponed);
        self.revision.fetch_add(1, Ordering::Release);
    }

    /// Returns the effective settings. Does not block.
    pub(crate) fn settings(&self) -> Arc<EffectiveSettings> {
        Arc::clone(&locked(&self.current).settings)
    }

    /// Returns the store of the stream's table. Its folder is provisional until the local stream metadata has been
    /// merged with the copy in the store.
    pub(crate) fn table_store(&self) -> Store {
        self.node.metadata_store.store_in(&self.metadata().folder())
    }

    /// Recomputes the effective settings from the current stream defaults.
    pub(crate) fn apply_defaults(&self) {
        let _guard = locked(&self.update_lock);
        self.adopt_metadata(StreamMetadata::clone(&self.metadata()));
    }

    /// Updates the metadata, and saves it durably in the data directory. `change` also receives the time in Unix
    /// milliseconds. The store receives the update before the next write to the table.
    pub(crate) fn update_metadata(&self, change: impl FnOnce(&mut StreamMetadata, u64)) -> Result<(), Error> {
        let _guard = locked(&self.update_lock);
        let before = self.metadata();
        let mut metadata = StreamMetadata::clone(&before);
        change(&mut metadata, self.node.now_ms());
        record_expire_option(&mut metadata, &self.node.defaults(), self.node.now_ms());
        if metadata != *before {
            self.node.dir.save_metadata(&self.table, &metadata)?;
            self.set_metadata(metadata);
        }
        Ok(())
    }

    /// Installs metadata that was derived from stored copies and options, and contains no new user change. A failure to
    /// save it, for example on a full disk, is ignored, because the next start derives the same metadata.
    fn adopt_metadata(&self, mut metadata: StreamMetadata) {
        record_expire_option(&mut metadata, &self.node.defaults(), self.node.now_ms());
        let before = self.metadata();
        if metadata != *before
            && !metadata.is_implied_by(&before)
            && let Err(error) = self.node.dir.save_metadata(&self.table, &metadata)
        {
            tracing::debug!(stream = self.name, %error, "the stream metadata was not saved");
        }
        self.set_metadata(metadata);
    }

    fn set_metadata(&self, metadata: StreamMetadata) {
        let settings = EffectiveSettings::resolve(&metadata, &self.node.defaults());
        let mut current = locked(&self.current);
        current.metadata = Arc::new(metadata);
        current.settings = Arc::new(settings);
        self.revision.fetch_add(1, Ordering::Release);
        self.erasures.invalidate_unreadable();
    }

    /// Returns the deletions that the directory or the store knows. Does not block.
    pub(super) fn deletions(&self) -> Deletions {
        // Read first, because they enter the metadata before they leave here.
        let stored = self.unmerged_deletions().unwrap_or_default();
        self.metadata().deletions.union(&stored)
    }

    pub(super) fn unmerged_deletions(&self) -> Option<Deletions> {
        locked(&self.current).unmerged.clone()
    }

    /// Adds a drop that the store knows, although its metadata does not.
    pub(super) fn add_stored_drop(&self, drop: EndedDrop) -> Result<(), Error> {
        if let Some(unmerged) = &mut locked(&self.current).unmerged {
            unmerged.drops.push(drop);
            return Ok(());
        }
        self.update_metadata(|metadata, _| metadata.deletions.drops.push(drop))
    }

    /// Adds the store's deletions to the local ones, now and at each later merge.
    pub(super) fn adopt_stored_deletions(&self) -> Result<(), Error> {
        self.update_metadata(|metadata, _| metadata.deletions = self.deletions())?;
        locked(&self.current).unmerged = None;
        Ok(())
    }

    /// Returns whether the local stream metadata has been merged with the copy in the store. Does not block.
    pub(crate) fn is_current(&self) -> bool {
        self.is_current.get() == Some(&true)
    }

    /// Fails if the store is known to record that this stream was removed, which makes its local directory outdated.
    /// Does not block.
    pub(crate) fn ensure_not_superseded(&self) -> Result<(), Error> {
        if self.is_current.get() != Some(&false) {
            return Ok(());
        }
        Err(Superseded::Request(self.name.clone()).into())
    }

    /// Merges the local metadata with the store's, unless that was done before. Fails if the store records a later
    /// removal of this stream.
    pub(crate) fn merge_with_store(&self) -> Result<(), Error> {
        if self.is_current.get().is_none() {
            self.load_stored(&mut locked(&self.stored))?;
        }
        self.ensure_not_superseded()
    }

    /// Returns the store's copy of the metadata. If `cached` is empty, reads that copy and merges it into the local
    /// metadata.
    fn load_stored(&self, cached: &mut Option<StoredMetadata>) -> Result<StoredMetadata, Error> {
        if let Some(cached) = cached {
            return Ok(cached.clone());
        }

        let stored = self.node.metadata_store.read(&self.table)?;
        let needs_inference = stored.metadata.is_none() && self.metadata().is_reconstructed();
        let (inferred, last_retention) =
            if needs_inference { self.infer_from_store()? } else { (None, None) };

        let _guard = locked(&self.update_lock);
        let local = self.metadata();
        let merged = local.merge(stored.metadata.as_ref().or(inferred.as_ref()));
        let is_current = merged.is_some();
        if let Some(mut merged) = merged {
            if let Some(last_retention) = last_retention {
                record_previous_retention(
                    &mut merged,
                    last_retention,
                    &self.node.defaults(),
                    self.node.now_ms(),
                );
            }
            let deletions = stored.metadata.as_ref().filter(|stored| stored.id == merged.id);
            let deletions = deletions.map_or_default(|stored| stored.deletions.clone());
            // The directory is older than an erasure by an earlier version, so its log may have the erased values.
            if merged.erased_upto > local.erased_upto.max(deletions.listed_upto) {
                self.erasures.add(ErasureRequest::purge(merged.erased_upto, 0))?;
            }
            match &mut locked(&self.current).unmerged {
                Some(unmerged) => *unmerged = deletions,
                None => merged.deletions = merged.deletions.union(&deletions),
            }
            self.adopt_metadata(merged);
        }

        self.is_current.get_or_init(|| is_current);
        if !is_current {
            return Err(Superseded::Merge(self.name.clone()).into());
        }
        Ok(cached.insert(stored).clone())
    }

    /// Examines the table's files when the store has no metadata for the stream. Returns reconstructed metadata if the
    /// stream was recreated and has its table in another folder, and the retention limits that were last applied to the
    /// table.
    fn infer_from_store(&self) -> Result<(Option<StreamMetadata>, Option<Vec<Expiry>>), Error> {
        let metadata_store = &self.node.metadata_store;
        let local = self.metadata();
        let has_chunks = |store: &Store| Ok::<_, Error>(!store.place().folders("chunks")?.is_empty());
        let is_lost = local.id.is_none() && !has_chunks(&self.table_store())?;
        let inferred = if is_lost { metadata_store.reconstruct_recreated(&self.table)? } else { None };
        let store = metadata_store.store_in(&inferred.as_ref().unwrap_or(&local).folder());
        if !has_chunks(&store)? {
            return Ok((inferred, None));
        }
        let last_retention = match last_bounds(&store) {
            Err(sealer::Error::Damaged { .. }) => Vec::new(),
            result => result?,
        };
        Ok((inferred, Some(last_retention)))
    }

    /// Writes the metadata to the store, unless the store already has it. The caller must have checked that this server
    /// owns the namespace.
    pub(crate) fn publish_metadata(&self) -> Result<(), Error> {
        let mut cached = locked(&self.stored);
        for _ in 0..PUBLISH_ATTEMPTS_MAX {
            let stored = self.load_stored(&mut cached)?;
            let unmerged = self.unmerged_deletions();
            let mut metadata = StreamMetadata::clone(&self.metadata());
            metadata.deletions = unmerged.unwrap_or(metadata.deletions);
            if stored.metadata.as_ref() == Some(&metadata) && !stored.is_damaged {
                return Ok(());
            }
            // Clear the cached copy of the store's metadata before writing, because a write that returns an error may
            // still have been applied.
            *cached = None;
            *cached = self.node.metadata_store.write(&metadata, &stored)?;
        }
        Err(Error::unavailable(format!(
            "another server is also writing the stream metadata of {}",
            self.name
        )))
    }

    /// Drops the cached copy of the store's metadata, so that the next write to the table checks whether the store
    /// still has it.
    pub(super) fn invalidate_stored(&self) {
        *locked(&self.stored) = None;
    }

    pub(crate) fn abort_pins(&self, reason: &str) {
        self.pin_control.abort(reason);
    }

    fn ensure_may_write(&self) -> Result<(), Error> {
        self.node.ownership.ensure_owner()?;
        self.merge_with_store()?;
        self.publish_metadata()?;
        if self.node.dir.has_unfinished_replacement(&self.table) {
            return Err(Error::unavailable(format!(
                "the log of {} has not been reconciled with its table yet",
                self.name
            )));
        }
        Ok(())
    }
}

impl PlanSource for NamedState {
    fn plan(&self) -> Result<Plan, sealer::Error> {
        let file = format!("{RECORDS}.parquet");
        let columns = Columns::Auto {
            pins: self.planned_pins(&self.metadata()),
            past_drops: self.deletions().past_drops(),
        };
        Ok(Plan {
            dataset: self.name.clone(),
            store: self.table_store().url().to_owned(),
            cut: Cut {
                records: Some(CHUNK_RECORDS),
                bytes: CHUNK_BYTES,
                age: Some(self.settings().seal_after),
            },
            first_block: 0,
            numbering: Numbering::OnePerBlock,
            finality: Finality::Lag(0),
            late: Late::Stop,
            parent: None,
            layout: Layout::Loghold,
            upkeep: Some(self.settings().maintenance.clone()),
            retain: Retain::All,
            consumer: SEALER.to_owned(),
            tables: vec![Table { type_no: None, filter: Filter::default(), file, columns }],
        })
    }

    fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    fn ensure_current(&self) -> Result<(), sealer::Error> {
        self.merge_with_store().map_err(Error::into_sealer_error)
    }

    fn ensure_readable(&self) -> Result<(), sealer::Error> {
        self.alignment.ensure_no_failure(&self.name).map_err(Error::into_sealer_error)?;
        self.erasures.ensure_no_row_reappeared().map_err(Error::into_sealer_error)
    }

    fn erased_records(&self) -> Result<IdSet, sealer::Error> {
        // An id enters the metadata after its request is made. In the other order, an erasure that begins between the
        // two reads would look finished.
        let erased = self.deletions().erased;
        let requested = self.erasures.requested().map_err(Error::into_sealer_error)?;
        Ok(erased.without(&requested))
    }

    fn replicate(&self) -> Result<(), sealer::Error> {
        self.node.flush_journal(&self.table).map_err(Error::into_sealer_error)
    }

    fn store_space(&self) -> Option<StoreSpace> {
        self.node.store_space()
    }

    fn close_files(&self) {
        self.node.cache.close_files();
    }

    fn promotes_columns(&self) -> bool {
        true
    }

    fn pin_guard(&self) -> Option<Arc<dyn PinGuard>> {
        Some(Arc::<PinControl>::clone(&self.pin_control))
    }

    fn store(&self, _: &Plan) -> Result<Store, sealer::Error> {
        Ok(self.table_store().with_read_back(self.node.cache.read_back(&self.metadata().folder())))
    }

    /// The sealer need not test the store's conditional writes: they were verified when the namespace was claimed.
    fn is_store_trusted(&self) -> bool {
        true
    }

    fn owns_store(&self) -> bool {
        true
    }

    fn ensure_writable(&self) -> Result<(), sealer::Error> {
        self.ensure_may_write().map_err(Error::into_sealer_error)
    }

    fn report(&self, event: OutputEvent<'_>) {
        let stream = self.name.as_str();
        let is_closing = matches!(
            event,
            OutputEvent::Failed(sealer::Error::Log(rtrans::Error::Closed), _)
                | OutputEvent::MaintenanceFailed(sealer::Error::Log(rtrans::Error::Closed))
        );
        match event {
            // Do not log the sealer's events during shutdown, or while the table is paused after repeated crashes: the
            // pause has its own, more detailed health condition.
            _ if is_closing || self.crash_guard.pause_reason().is_some() => {}
            OutputEvent::Sealed(chunk, _) => {
                tracing::debug!(stream, last = chunk.last_transid, "records were sealed");
            }
            OutputEvent::Retrying(error) | OutputEvent::Failed(error, _) => {
                tracing::warn!(stream, %error, "sealing failed, and will be retried");
            }
            OutputEvent::MaintenanceFailed(error) => {
                tracing::warn!(stream, %error, "maintenance failed, and will be retried");
            }
            OutputEvent::Started(_)
            | OutputEvent::LostRace
            | OutputEvent::Unplaced(_)
            | OutputEvent::UnmappedValues(_) => {}
        }
    }
}
