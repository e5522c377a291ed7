//! `Cards`: the cards of a namespace in its store. Those of one table are numbered and written once, and the last one
//! counts. So a late request of an overtaken daemon replaces none.

use std::collections::{BTreeMap, BTreeSet};

use chunk_store::{Created, Store};

use crate::error::Error;
use crate::site::card::{Card, Flaw};
use crate::site::name::{stem_of, table_in, table_of};

/// The folder of the cards. No namespace has this name.
const CARDS: &str = "_streams";
const CARD_BYTES_MAX: u64 = 16 << 20;

/// Its methods wait for the store.
#[derive(Clone, Debug)]
pub(crate) struct Cards {
    pub(crate) store: Store,
    pub(crate) namespace: String,
}

/// What the store says about a table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stored {
    /// The number of the last card, or 0.
    number: u64,
    /// The last card that can be read.
    pub(crate) card: Option<Card>,
    /// Whether that is not the last one.
    pub(crate) is_damaged: bool,
}

/// Returns the folders of all tables below the store of a daemon, in all its namespaces. It waits for the store.
///
/// # Errors
/// Those of the store.
pub fn folders_of_tables(store: &Store) -> Result<Vec<String>, Error> {
    let mut all = Vec::new();
    for namespace in store.place().folders(CARDS)? {
        let cards = Cards { store: store.clone(), namespace };
        all.extend(cards.folders()?.into_values().map(|folder| format!("{}/{folder}", cards.namespace)));
    }
    Ok(all)
}

impl Cards {
    /// Returns the store in a folder of the namespace.
    pub(crate) fn store_in(&self, folder: &str) -> Store {
        self.store.below(&format!("{}/{folder}", self.namespace))
    }

    pub(crate) fn read(&self, table: &str) -> Result<Stored, Error> {
        let names = self.store.place().list(&self.folder_of(table), "")?;
        let mut stored = Stored::default();
        for number in names.iter().rev().filter_map(|name| name.strip_suffix(".json")?.parse::<u64>().ok()) {
            let name = self.name_of(table, number);
            stored.number = stored.number.max(number);
            let gone = || Error::Later(format!("{name} was replaced while it was read"));
            match Card::decode(&self.store.place().get(&name, CARD_BYTES_MAX)?.ok_or_else(gone)?) {
                Ok(card) if table_of(&card.name) == table => {
                    return Ok(Stored { card: Some(card), ..stored });
                }
                Ok(_) | Err(Flaw::Damaged(_)) => stored.is_damaged = true,
                Err(Flaw::Later(version)) => {
                    return Err(
                        sealer::Error::damaged(name, format!("version {version} is not known")).into()
                    );
                }
            }
        }
        Ok(stored)
    }

    /// Writes the card after one that was read. `None` if another was first.
    pub(crate) fn write(&self, card: &Card, after: &Stored) -> Result<Option<Stored>, Error> {
        let (table, number, place) = (table_of(&card.name), after.number + 1, self.store.place());
        let (name, bytes) = (self.name_of(&table, number), card.encode());
        // The first writer may be this one, if its answer was lost.
        if place.put_new(&name, bytes.clone().into())? == Created::Before
            && place.get(&name, CARD_BYTES_MAX)?.is_none_or(|first| first != bytes)
        {
            return Ok(None);
        }
        // The card before stays, in case this one is damaged. But nothing stays of a stream that was removed.
        for old in (1..number).rev().take(2).skip(usize::from(!card.is_removed)) {
            let _does_no_harm = place.remove(&self.name_of(&table, old));
        }
        Ok(Some(Stored { number, card: Some(card.clone()), is_damaged: false }))
    }

    /// Like [`Cards::read`], and a table whose cards are lost gets one without decisions. So does one of an earlier program.
    pub(crate) fn read_any(&self, table: &str) -> Result<Stored, Error> {
        let stored = self.read(table)?;
        if stored.card.is_some() {
            return Ok(stored);
        }
        let card = self
            .card_of_folder(table, table)?
            .map_or_else(|| self.card_of_later_folder(table), |card| Ok(Some(card)))?;
        Ok(Stored { card, ..stored })
    }

    /// Finds the folder of a stream that was made again, without its cards.
    pub(crate) fn card_of_later_folder(&self, table: &str) -> Result<Option<Card>, Error> {
        let folders = self.store.place().folders(&self.namespace)?;
        let mut later = folders.iter().filter(|folder| *folder != table && stem_of(folder) == stem_of(table));
        later.find_map(|folder| self.card_of_folder(table, folder).transpose()).transpose()
    }

    fn card_of_folder(&self, table: &str, folder: &str) -> Result<Option<Card>, Error> {
        let name = self.store_in(folder).dataset()?;
        Ok(name.filter(|name| table_of(name) == table).and_then(|name| Card::of_folder(&name, folder)))
    }

    /// Returns the names of all tables that have a card or a folder. Their streams may be removed.
    pub(crate) fn tables(&self) -> Result<BTreeSet<String>, Error> {
        let folders = self.store.place().folders(&self.namespace)?;
        Ok(folders
            .iter()
            .filter_map(|folder| table_in(folder))
            .map(str::to_owned)
            .chain(self.with_cards()?)
            .collect())
    }

    /// Returns the tables that have a folder, each with that folder. The cards are read only where the names leave a doubt.
    pub(crate) fn folders(&self) -> Result<BTreeMap<String, String>, Error> {
        let (all, mut found, mut doubted) =
            (self.store.place().folders(&self.namespace)?, BTreeMap::new(), BTreeSet::new());
        for folder in &all {
            if table_in(folder).is_none_or(|table| found.insert(table.to_owned(), folder.clone()).is_some()) {
                doubted.insert(stem_of(folder));
            }
        }
        let with_cards = if doubted.is_empty() { Vec::new() } else { self.with_cards()? };
        for table in with_cards.into_iter().filter(|table| doubted.contains(stem_of(table))) {
            let folder = self.read(&table)?.card.filter(|card| !card.is_removed).map(|card| card.folder());
            found.remove(&table);
            found.extend(folder.filter(|folder| all.contains(folder)).map(|folder| (table, folder)));
        }
        Ok(found)
    }

    fn with_cards(&self) -> Result<Vec<String>, Error> {
        Ok(self.store.place().folders(&format!("{CARDS}/{}", self.namespace))?)
    }

    fn folder_of(&self, table: &str) -> String {
        format!("{CARDS}/{}/{table}", self.namespace)
    }

    fn name_of(&self, table: &str, number: u64) -> String {
        format!("{}/{number:020}.json", self.folder_of(table))
    }
}
