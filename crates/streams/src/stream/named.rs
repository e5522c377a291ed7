//! `Named`: who a stream is, and the plan that follows from its card. It keeps that card in the directory and in the store.
//!
//! Nothing reads the table before the card has met that of the store, and nothing writes it before the store has the card.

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

/// Records of so many bytes are sealed, however young they are.
pub(crate) const CHUNK_BYTES: u64 = 64 << 20;

/// Small records take memory and time besides their bytes.
const CHUNK_RECORDS: u64 = 1_000_000;

/// How often a card is written again because a late request of another daemon has taken its number.
const RACES_MAX: usize = 4;

/// Its methods may wait for the disk and the store, unless they say otherwise.
#[derive(Debug)]
pub(crate) struct Named {
    pub(crate) name: String,
    pub(crate) table: String,
    pub(crate) site: Arc<OpenSite>,
    pub(super) opened_ms: u64,
    /// The card, and what follows from it. Never locked for long.
    now: Mutex<(Arc<Card>, Arc<InForce>)>,
    revision: AtomicU64,
    /// Held while the card is changed and saved.
    deciding: Mutex<()>,
    /// What the store has. `None` while that is not known. Locked while the store is asked.
    stored: Mutex<Option<Stored>>,
    /// Set once the card has met that of the store. It is false if a later decision has removed this stream.
    is_current: OnceLock<bool>,
    pub(super) erasures: Erasures,
    pub(super) dead_files: DeadFiles,
    pub(super) numbers: Numbers,
    pub(super) pinning: Arc<Pinning>,
    pub(crate) deaths: Arc<Deaths>,
}

impl Named {
    /// Reads only its folder, and writes the card only if an option is new to it.
    pub(crate) fn new(card: Card, site: &Arc<OpenSite>) -> Named {
        let (table, in_force) = (table_of(&card.name), InForce::of(&card, &site.rules()));
        let (numbers, (revision, deciding, stored, is_current)) =
            (Numbers::new(card.id.is_none()), Default::default());
        let named = Named {
            name: card.name.clone(),
            erasures: Erasures::new(&site.dir, &table),
            dead_files: DeadFiles::default(),
            pinning: Arc::new(Pinning::new(site)),
            deaths: Arc::new(Deaths::read(&site.dir, &table, &card.name)),
            site: Arc::clone(site),
            opened_ms: site.now_ms(),
            now: Mutex::new((Arc::new(card), Arc::new(in_force))),
            table,
            revision,
            deciding,
            stored,
            is_current,
            numbers,
        };
        named.take_rules();
        named.deaths.pause().inspect(|why| tracing::warn!("{why}"));
        named
    }

    /// It waits for nothing.
    pub(crate) fn card(&self) -> Arc<Card> {
        Arc::clone(&locked(&self.now).0)
    }

    /// It waits for nothing.
    pub(crate) fn in_force(&self) -> Arc<InForce> {
        Arc::clone(&locked(&self.now).1)
    }

    /// Returns the store of its table. That is a guess until the card is current.
    pub(crate) fn table_store(&self) -> Store {
        self.site.cards.store_in(&self.card().folder())
    }

    /// Follows the rules for all streams as they are now.
    pub(crate) fn take_rules(&self) {
        let _deciding = locked(&self.deciding);
        self.learn(Card::clone(&self.card()));
    }

    /// Changes the card, durably in the directory. The store gets it before its table is written next.
    pub(crate) fn decide(&self, change: impl FnOnce(&mut Card, u64)) -> Result<(), Error> {
        let (_deciding, before) = (locked(&self.deciding), self.card());
        let mut card = Card::clone(&before);
        change(&mut card, self.site.now_ms());
        remember_option(&mut card, &self.site.rules(), self.site.now_ms());
        if card != *before {
            self.site.dir.save_card(&self.table, &card)?;
            self.put(card);
        }
        Ok(())
    }

    /// Takes a card that has no new decision of a person. The next start would learn the same, so a full disk does not matter.
    fn learn(&self, mut card: Card) {
        remember_option(&mut card, &self.site.rules(), self.site.now_ms());
        let before = self.card();
        if card != *before
            && !card.follows_from(&before)
            && let Err(error) = self.site.dir.save_card(&self.table, &card)
        {
            tracing::debug!(stream = self.name, %error, "its card was not saved");
        }
        self.put(card);
    }

    fn put(&self, card: Card) {
        let in_force = InForce::of(&card, &self.site.rules());
        *locked(&self.now) = (Arc::new(card), Arc::new(in_force));
        self.revision.fetch_add(1, Ordering::Release);
    }

    /// Returns whether the card has met that of the store. It waits for nothing.
    pub(crate) fn is_current(&self) -> bool {
        self.is_current.get() == Some(&true)
    }

    /// Fails if the store is known to have a later decision that has removed this stream. It waits for nothing.
    pub(crate) fn expect_not_superseded(&self) -> Result<(), Error> {
        if self.is_current.get() != Some(&false) {
            return Ok(());
        }
        Err(Error::Superseded(format!(
            "the stream {} was removed, and its directory is from before that",
            self.name
        )))
    }

    /// Compares the card with that of the store, once.
    pub(crate) fn compare(&self) -> Result<(), Error> {
        if self.is_current.get().is_none() {
            self.read_into(&mut locked(&self.stored))?;
        }
        self.expect_not_superseded()
    }

    fn read_into(&self, known: &mut Option<Stored>) -> Result<Stored, Error> {
        if let Some(known) = known {
            return Ok(known.clone());
        }
        let stored = self.site.cards.read(&self.table)?;
        let without_card = stored.card.is_none() && self.card().is_younger_than_stream();
        let (found, had) = if without_card { self.read_traces()? } else { (None, None) };
        let (_deciding, own) = (locked(&self.deciding), self.card());
        let met = own.meet(stored.card.as_ref().or(found.as_ref()));
        if let Some(mut met) = met.clone() {
            if let Some(had) = had {
                remember_if_looser(&mut met, had, &self.site.rules(), self.site.now_ms());
            }
            // The directory is from before an erasure, so its log may have the values again.
            if met.erased_upto > own.erased_upto {
                self.erasures.doubt_log_upto(met.erased_upto)?;
            }
            self.learn(met);
        }
        self.is_current.get_or_init(|| met.is_some());
        met.ok_or_else(|| {
            Error::Superseded(format!("the store has a later stream in the place of {}", self.name))
        })?;
        Ok(known.insert(stored).clone())
    }

    /// Returns what the store knows without a card: whether its table is in a later folder, and which bounds its rows had.
    fn read_traces(&self) -> Result<(Option<Card>, Option<Vec<Expiry>>), Error> {
        let (cards, own) = (&self.site.cards, self.card());
        let has_chunks = |store: &Store| Ok::<_, Error>(!store.place().folders("chunks")?.is_empty());
        let is_lost = own.id.is_none() && !has_chunks(&self.table_store())?;
        let found = if is_lost { cards.card_of_later_folder(&self.table)? } else { None };
        let store = cards.store_in(&found.as_ref().unwrap_or(&own).folder());
        let had = match has_chunks(&store)?.then(|| last_bounds(&store)).transpose() {
            Err(sealer::Error::Damaged { .. }) => Some(Vec::new()),
            read => read?,
        };
        Ok((found, had))
    }

    /// Gives the store the card, unless it has it. The caller has checked that the namespace is this daemon's.
    pub(crate) fn publish(&self) -> Result<(), Error> {
        let mut known = locked(&self.stored);
        for _ in 0..RACES_MAX {
            let (stored, card) = (self.read_into(&mut known)?, self.card());
            if stored.card.as_ref() == Some(&*card) && !stored.is_damaged {
                return Ok(());
            }
            // A write that fails may still have arrived.
            *known = None;
            *known = self.site.cards.write(&card, &stored)?;
        }
        Err(Error::Later(format!("another daemon writes the card of {} too", self.name)))
    }

    /// Lets the next write of the table check whether the store still has the card.
    pub(super) fn doubt_store(&self) {
        *locked(&self.stored) = None;
    }

    pub(crate) fn stop_pins(&self, why: &str) {
        self.pinning.stop(why);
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
        let (file, columns) = (format!("{RECORDS}.parquet"), Columns::auto(&self.card().pins()));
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

    /// The store was checked when the namespace was claimed.
    fn is_store_trusted(&self) -> bool {
        true
    }

    fn expect_may_seal(&self) -> Result<(), sealer::Error> {
        self.expect_may_write().map_err(Error::of_store)
    }

    fn report(&self, event: Event<'_>) {
        let stream = self.name.as_str();
        let is_closing = matches!(event, Event::Failed(error, _) | Event::UpkeepFailed(error) if matches!(error, sealer::Error::Log(rtrans::Error::Closed)));
        match event {
            // The daemon stops, or the stream's condition says more.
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
