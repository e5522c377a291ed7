//! `NamedState`: the metadata of a named stream, and the plan derived from it.
//!
//! The metadata is stored twice, in the data directory and in the store. The table is not read until the two copies
//! have been merged, and not written until the store has the current metadata.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use host::locked;
use sealer::{
    Columns, Cut, Expiry, Filter, Finality, Late, Layout, Numbering, PinGuard, Plan, Retain, Store, Table,
    Upkeep, last_bounds,
};

use crate::error::Error;
use crate::output::{Event, PlanSource, StoreSpace};
use crate::site::OpenSite;
use crate::site::card::Card;
use crate::site::cards::Stored;
use crate::site::name::{RECORDS, SEALER, table_of};
use crate::site::settings::{InForce, remember_if_looser, remember_option};
use crate::stream::dead_files::DeadFiles;
use crate::stream::deaths::Deaths;
use crate::stream::numbers::Numbers;
use crate::stream::pinning::Pinning;
use crate::stream::requests::Erasures;

/// Records are sealed once they reach this size, regardless of their age.
pub(crate) const CHUNK_BYTES: u64 = 64 << 20;

/// The maximum number of records in a chunk. Small records cost memory and CPU time beyond their size.
const CHUNK_RECORDS: u64 = 1_000_000;

/// How often a metadata write is attempted when delayed requests of another server take its version number.
const RACES_MAX: usize = 4;

/// The stream metadata, with the settings derived from it.
#[derive(Debug)]
struct CurrentMetadata {
    metadata: Arc<Card>,
    settings: Arc<InForce>,
}

/// The state of a named stream. Methods may block on the disk and the store, unless documented otherwise.
#[derive(Debug)]
pub(crate) struct Named {
    pub(crate) name: String,
    pub(crate) table: String,
    pub(crate) site: Arc<OpenSite>,
    pub(super) opened_ms: u64,
    /// Never locked during I/O.
    now: Mutex<CurrentMetadata>,
    revision: AtomicU64,
    /// Held while the metadata is changed and saved.
    deciding: Mutex<()>,
    /// The store's copy of the metadata, or `None` while it is unknown. Locked during requests to the store.
    stored: Mutex<Option<Stored>>,
    /// Set once the local metadata has been merged with the store's. `false` means that the store records a later
    /// removal of this stream.
    is_current: OnceLock<bool>,
    pub(super) erasures: Erasures,
    pub(super) dead_files: DeadFiles,
    pub(super) numbers: Numbers,
    pub(super) pinning: Arc<Pinning>,
    pub(crate) deaths: Arc<Deaths>,
}

impl Named {
    /// Opens a named stream. Reads only its local directory, and writes the metadata only to record a new command-line
    /// option.
    pub(crate) fn new(metadata: Card, node: &Arc<OpenSite>) -> Named {
        let table = table_of(&metadata.name);
        let settings = InForce::of(&metadata, &node.rules());
        let is_legacy = metadata.id.is_none();
        let named = Named {
            name: metadata.name.clone(),
            erasures: Erasures::new(&node.dir, &table),
            dead_files: DeadFiles::default(),
            pinning: Arc::new(Pinning::new(node)),
            deaths: Arc::new(Deaths::read(&node.dir, &table, &metadata.name)),
            site: Arc::clone(node),
            opened_ms: node.now_ms(),
            now: Mutex::new(CurrentMetadata { metadata: Arc::new(metadata), settings: Arc::new(settings) }),
            table,
            revision: AtomicU64::new(0),
            deciding: Mutex::default(),
            stored: Mutex::default(),
            is_current: OnceLock::new(),
            numbers: Numbers::new(is_legacy),
        };
        named.take_rules();
        if let Some(reason) = named.deaths.pause() {
            tracing::warn!("{reason}");
        }
        named
    }

    /// Returns the current stream metadata. Does not block.
    pub(crate) fn card(&self) -> Arc<Card> {
        Arc::clone(&locked(&self.now).metadata)
    }

    /// Returns the effective settings. Does not block.
    pub(crate) fn in_force(&self) -> Arc<InForce> {
        Arc::clone(&locked(&self.now).settings)
    }

    /// Returns the store of the stream's table. The location is provisional until the metadata has been merged with the
    /// store's.
    pub(crate) fn table_store(&self) -> Store {
        self.site.cards.store_in(&self.card().folder())
    }

    /// Recomputes the effective settings from the current stream defaults.
    pub(crate) fn take_rules(&self) {
        let _guard = locked(&self.deciding);
        self.learn(Card::clone(&self.card()));
    }

    /// Updates the metadata, and saves it durably in the data directory. `change` also receives the time in Unix
    /// milliseconds. The store receives the update before the next write to the table.
    pub(crate) fn decide(&self, change: impl FnOnce(&mut Card, u64)) -> Result<(), Error> {
        let _guard = locked(&self.deciding);
        let before = self.card();
        let mut metadata = Card::clone(&before);
        change(&mut metadata, self.site.now_ms());
        remember_option(&mut metadata, &self.site.rules(), self.site.now_ms());
        if metadata != *before {
            self.site.dir.save_card(&self.table, &metadata)?;
            self.put(metadata);
        }
        Ok(())
    }

    /// Adopts metadata that contains no new user change. A failed save, for example on a full disk, is harmless,
    /// because the next start derives the same metadata.
    fn learn(&self, mut metadata: Card) {
        remember_option(&mut metadata, &self.site.rules(), self.site.now_ms());
        let before = self.card();
        if metadata != *before
            && !metadata.follows_from(&before)
            && let Err(error) = self.site.dir.save_card(&self.table, &metadata)
        {
            tracing::debug!(stream = self.name, %error, "its card was not saved");
        }
        self.put(metadata);
    }

    fn put(&self, metadata: Card) {
        let settings = InForce::of(&metadata, &self.site.rules());
        *locked(&self.now) = CurrentMetadata { metadata: Arc::new(metadata), settings: Arc::new(settings) };
        self.revision.fetch_add(1, Ordering::Release);
    }

    /// Returns whether the metadata has been merged with the store's. Does not block.
    pub(crate) fn is_current(&self) -> bool {
        self.is_current.get() == Some(&true)
    }

    /// Fails if the store is known to record a later removal of this stream. Does not block.
    pub(crate) fn expect_not_superseded(&self) -> Result<(), Error> {
        if self.is_current.get() != Some(&false) {
            return Ok(());
        }
        Err(Error::Superseded(format!(
            "the stream {} was removed, and its directory is from before that",
            self.name
        )))
    }

    /// Merges the local metadata with the store's, unless that was done before. Fails if the stream was superseded.
    pub(crate) fn compare(&self) -> Result<(), Error> {
        if self.is_current.get().is_none() {
            self.read_into(&mut locked(&self.stored))?;
        }
        self.expect_not_superseded()
    }

    /// Returns the store's copy of the metadata. If `cached` is empty, reads that copy and merges it into the local
    /// metadata.
    fn read_into(&self, cached: &mut Option<Stored>) -> Result<Stored, Error> {
        if let Some(cached) = cached {
            return Ok(cached.clone());
        }
        let stored = self.site.cards.read(&self.table)?;
        let needs_inference = stored.card.is_none() && self.card().is_younger_than_stream();
        let (inferred, last_retention) = if needs_inference { self.read_traces()? } else { (None, None) };
        let _guard = locked(&self.deciding);
        let local = self.card();
        let merged = local.meet(stored.card.as_ref().or(inferred.as_ref()));
        let is_current = merged.is_some();
        if let Some(mut merged) = merged {
            if let Some(last_retention) = last_retention {
                remember_if_looser(&mut merged, last_retention, &self.site.rules(), self.site.now_ms());
            }
            // The data directory predates an erasure, so its log may contain the erased values again.
            if merged.erased_upto > local.erased_upto {
                self.erasures.doubt_log_upto(merged.erased_upto)?;
            }
            self.learn(merged);
        }
        self.is_current.get_or_init(|| is_current);
        if !is_current {
            return Err(Error::Superseded(format!(
                "the store has a later stream in the place of {}",
                self.name
            )));
        }
        Ok(cached.insert(stored).clone())
    }

    /// Infers what it can from a store without metadata. Returns the metadata for a later table folder if the table is
    /// there, and the retention limits that were last applied to the table.
    fn read_traces(&self) -> Result<(Option<Card>, Option<Vec<Expiry>>), Error> {
        let metadata_store = &self.site.cards;
        let local = self.card();
        let has_chunks = |store: &Store| Ok::<_, Error>(!store.place().folders("chunks")?.is_empty());
        let is_lost = local.id.is_none() && !has_chunks(&self.table_store())?;
        let inferred = if is_lost { metadata_store.card_of_later_folder(&self.table)? } else { None };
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
    pub(crate) fn publish(&self) -> Result<(), Error> {
        let mut cached = locked(&self.stored);
        for _ in 0..RACES_MAX {
            let stored = self.read_into(&mut cached)?;
            let metadata = self.card();
            if stored.card.as_ref() == Some(&*metadata) && !stored.is_damaged {
                return Ok(());
            }
            // The cache is cleared first, because a write that returns an error may still have been applied.
            *cached = None;
            *cached = self.site.cards.write(&metadata, &stored)?;
        }
        Err(Error::Later(format!("another daemon writes the card of {} too", self.name)))
    }

    /// Drops the cached copy, so that the next write to the table checks whether the store still has the metadata.
    pub(super) fn doubt_store(&self) {
        *locked(&self.stored) = None;
    }

    pub(crate) fn stop_pins(&self, reason: &str) {
        self.pinning.stop(reason);
    }

    fn expect_may_write(&self) -> Result<(), Error> {
        self.site.tenure.expect_own()?;
        self.compare()?;
        self.publish()?;
        if self.erasures.of_joining_log()?.is_some() {
            return Err(Error::Later(format!("the log of {} has not joined its table yet", self.name)));
        }
        Ok(())
    }
}

impl PlanSource for Named {
    fn plan(&self) -> Result<Plan, sealer::Error> {
        let file = format!("{RECORDS}.parquet");
        let columns = Columns::auto(&self.card().pins());
        Ok(Plan {
            dataset: self.name.clone(),
            store: self.table_store().url().to_owned(),
            cut: Cut {
                records: Some(CHUNK_RECORDS),
                bytes: CHUNK_BYTES,
                age: Some(self.in_force().seal_after),
            },
            first_block: 0,
            numbering: Numbering::OnePerBlock,
            finality: Finality::Lag(0),
            late: Late::Stop,
            parent: None,
            layout: Layout::Loghold,
            retain: Retain::All,
            consumer: SEALER.to_owned(),
            tables: vec![Table { type_no: None, filter: Filter::default(), file, columns }],
        })
    }

    fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    fn expect_current(&self) -> Result<(), sealer::Error> {
        self.compare().map_err(Error::of_store)
    }

    fn expect_may_show(&self) -> Result<(), sealer::Error> {
        self.erasures.expect_table_checked().map_err(Error::of_store)
    }

    fn store_space(&self) -> Option<StoreSpace> {
        self.site.store_space()
    }

    fn close_files(&self) {
        self.site.copies.close_files();
    }

    fn pin_guard(&self) -> Option<Arc<dyn PinGuard>> {
        Some(Arc::<Pinning>::clone(&self.pinning))
    }

    fn upkeep(&self) -> Result<Option<Upkeep>, sealer::Error> {
        Ok(Some(self.in_force().upkeep.clone()))
    }

    fn store(&self, _: &Plan) -> Result<Store, sealer::Error> {
        Ok(self.table_store())
    }

    /// Conditional writes were already verified when the namespace was claimed.
    fn is_store_trusted(&self) -> bool {
        true
    }

    fn expect_may_seal(&self) -> Result<(), sealer::Error> {
        self.expect_may_write().map_err(Error::of_store)
    }

    fn report(&self, event: Event<'_>) {
        let stream = self.name.as_str();
        let is_closing = matches!(
            event,
            Event::Failed(sealer::Error::Log(rtrans::Error::Closed), _)
                | Event::UpkeepFailed(sealer::Error::Log(rtrans::Error::Closed))
        );
        match event {
            // Nothing is logged during shutdown, or for a paused table, whose health condition says more.
            _ if is_closing || self.deaths.pause().is_some() => {}
            Event::Sealed(chunk, _) => {
                tracing::debug!(stream, last = chunk.last_transid, "records were sealed");
            }
            Event::Retrying(error) | Event::Failed(error, _) => {
                tracing::warn!(stream, %error, "sealing has failed, and is tried again");
            }
            Event::UpkeepFailed(error) => {
                tracing::warn!(stream, %error, "upkeep has failed, and is tried again");
            }
            Event::Began(_) | Event::Overtaken | Event::Unplaced(_) | Event::Untaken(_) => {}
        }
    }
}
