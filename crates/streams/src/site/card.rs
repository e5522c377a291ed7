//! `Card`: who a stream is, and what people have decided about it. Its directory has one, and so has the store.
//!
//! The two may disagree after a restored backup or a take-over. Each decision has a time that is later than that of all
//! decisions which its daemon knew, so the later one wins even if a clock is wrong. `docs/formats/streams.md` has the format.

use std::collections::BTreeMap;

use chunk_store::checksum;
use sealer::{Pin, Shape};
use serde::{Deserialize, Serialize};

use crate::site::name::{expect_stream_name, later_folder, random_id, table_of};
use crate::site::settings;

const VERSION: u32 = 2;

/// How many earlier streams of its name a card remembers. Beyond that, the times at which they were made decide.
const EARLIER_MAX: usize = 256;

/// No decision has an earlier time, except for the pins of version 1, which have their places in its list.
const DATED_FROM_MS: u64 = 1 << 32;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Card {
    version: u32,
    pub(crate) name: String,
    /// `None` for a card of version 1, until it has met the store.
    pub(crate) id: Option<String>,
    /// The folder of its table in the namespace. `None` until it has met the store.
    folder: Option<String>,
    made_ms: u64,
    /// The ids of the removed streams that had its table's name, the oldest first.
    earlier: Vec<String>,
    pub(crate) is_removed: bool,
    /// By their paths.
    pins: BTreeMap<String, Decided<Pin>>,
    settings: BTreeMap<String, Decided<String>>,
    /// No later record was ever erased.
    pub(crate) erased_upto: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Decided<T> {
    at_ms: u64,
    /// `None` if it was taken back.
    value: Option<T>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FirstVersion {
    name: String,
    pins: Vec<Pin>,
}

/// Why a card cannot be read.
#[derive(Debug)]
pub(crate) enum Flaw {
    Damaged(String),
    /// A later program wrote it, so it must not be replaced.
    Later(u32),
}

impl Card {
    /// Returns the card of a new stream.
    pub(crate) fn new(name: &str, now_ms: u64) -> Card {
        Card { id: Some(random_id()), made_ms: now_ms, ..Card::of_first(name) }
    }

    /// Returns the card of a stream that an earlier program has made.
    pub(crate) fn of_first(name: &str) -> Card {
        let (id, folder, made_ms, earlier, is_removed, pins, settings, erased_upto) = Default::default();
        Card {
            version: VERSION,
            name: name.to_owned(),
            id,
            folder,
            made_ms,
            earlier,
            is_removed,
            pins,
            settings,
            erased_upto,
        }
    }

    /// Returns what the name of a table's folder says about its stream. `None` if no stream can have that folder.
    pub(crate) fn of_folder(name: &str, folder: &str) -> Option<Card> {
        let id = folder.split_once('-').map(|(_, id)| id.to_owned());
        let card = Card { folder: id.as_ref().map(|_| folder.to_owned()), id, ..Card::of_first(name) };
        card.check().ok().map(|()| card)
    }

    /// Returns whether it was not there when its stream was made, so that it may lack decisions.
    pub(crate) fn is_younger_than_stream(&self) -> bool {
        self.made_ms == 0
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Card, Flaw> {
        #[derive(Deserialize)]
        struct Version {
            version: Option<u32>,
        }
        let bytes = checksum::strip("", bytes)
            .map_err(|_| Flaw::Damaged("it does not match its checksum".to_owned()))?;
        let damaged = |error: serde_json::Error| Flaw::Damaged(error.to_string());
        let card: Card = match serde_json::from_slice(&bytes).map_err(damaged)? {
            Version { version: Some(VERSION) } => serde_json::from_slice(&bytes).map_err(damaged)?,
            Version { version: Some(later) } => return Err(Flaw::Later(later)),
            Version { version: None } => {
                let FirstVersion { name, pins } = serde_json::from_slice(&bytes).map_err(damaged)?;
                let pins =
                    (0..).zip(pins).map(|(at_ms, pin)| (pin.path(), Decided { at_ms, value: Some(pin) }));
                Card { pins: pins.collect(), ..Card::of_first(&name) }
            }
        };
        card.check().map(|()| card).map_err(Flaw::Damaged)
    }

    /// A folder is removed with all that is in it, so a card must not name that of another table.
    fn check(&self) -> Result<(), String> {
        expect_stream_name(&self.name).map_err(|error| error.to_string())?;
        let (table, id) = (table_of(&self.name), self.id.as_deref().unwrap_or_default());
        if !id.bytes().all(|byte| byte.is_ascii_hexdigit())
            || ![later_folder(&table, id), table].contains(&self.folder())
        {
            return Err("its folder is not one of its table".to_owned());
        }
        let mut values =
            self.settings.iter().filter_map(|(name, decided)| Some((name, decided.value.as_ref()?)));
        values.try_for_each(|(name, text)| {
            settings::check(name, text).map_err(|why| format!("its setting {name}: {why}"))
        })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        checksum::add(&serde_json::to_vec(self).expect("numbers, texts and lists become JSON"))
    }

    /// Returns the folder of its table. Before it has met the store, that is a guess.
    pub(crate) fn folder(&self) -> String {
        self.folder.clone().unwrap_or_else(|| table_of(&self.name))
    }

    /// Returns whether it says nothing that the same card would not learn again from the store, or without one.
    pub(crate) fn follows_from(&self, other: &Card) -> bool {
        *self == Card { folder: Some(other.folder()), ..other.clone() }
    }

    /// Returns what holds if this is a directory's card, and the store has another one or none. `None` if a later decision
    /// has removed this stream.
    pub(crate) fn meet(&self, stored: Option<&Card>) -> Option<Card> {
        let id = self.id.clone().unwrap_or_else(random_id);
        let own = || Card { id: Some(id.clone()), folder: Some(self.folder()), ..self.clone() };
        let Some(stored) = stored else { return Some(own()) };
        // A stream without an id is the first that the store knows of its name.
        if stored.id == self.id || (self.id.is_none() && stored.earlier.is_empty()) {
            return (!stored.is_removed).then(|| stored.with_decisions_of(self));
        }
        let is_forgotten = stored.earlier.len() >= EARLIER_MAX && self.made_ms < stored.made_ms;
        if self.id.is_none() || stored.earlier.contains(&id) || is_forgotten {
            return None;
        }
        if stored.id.as_ref().is_some_and(|stored| self.earlier.contains(stored)) {
            // It is the store that was restored.
            return Some(own());
        }
        if !stored.is_removed {
            // Its directory did not know that the name had a stream. Whoever has sent to the name meant that one.
            return Some(stored.with_decisions_of(self));
        }
        let mut earlier: Vec<String> = stored.earlier.iter().chain(&stored.id).cloned().collect();
        earlier.drain(..earlier.len().saturating_sub(EARLIER_MAX));
        let (folder, made_ms) =
            (Some(later_folder(&table_of(&self.name), &id)), self.made_ms.max(stored.made_ms + 1));
        Some(Card { folder, made_ms, earlier, ..own() })
    }

    fn with_decisions_of(&self, other: &Card) -> Card {
        fn merge<T: Clone>(all: &mut BTreeMap<String, Decided<T>>, more: &BTreeMap<String, Decided<T>>) {
            for (key, decided) in more {
                if all.get(key).is_none_or(|known| known.at_ms < decided.at_ms) {
                    all.insert(key.clone(), decided.clone());
                }
            }
        }
        let mut both = Card { erased_upto: self.erased_upto.max(other.erased_upto), ..self.clone() };
        merge(&mut both.pins, &other.pins);
        merge(&mut both.settings, &other.settings);
        both
    }

    /// Returns what the store keeps of it after its removal. The keys in a pin may be personal.
    pub(crate) fn removed(self) -> Card {
        Card { is_removed: true, pins: BTreeMap::new(), settings: BTreeMap::new(), erased_upto: 0, ..self }
    }

    pub(crate) fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name)?.value.as_deref()
    }

    pub(crate) fn set(&mut self, name: &str, value: Option<String>, now_ms: u64) {
        let at_ms = self.next_time(now_ms);
        self.settings.insert(name.to_owned(), Decided { at_ms, value });
    }

    /// Returns the pins that were asked for, in that order. The table has them as soon as its sealer has applied them.
    pub(crate) fn pins(&self) -> Vec<Pin> {
        let mut all: Vec<&Decided<Pin>> = self.pins.values().collect();
        all.sort_by_key(|decided| decided.at_ms);
        all.into_iter().filter_map(|decided| decided.value.clone()).collect()
    }

    pub(crate) fn pin(&mut self, pin: Pin, now_ms: u64) {
        let at_ms = self.next_time(now_ms);
        self.pins.insert(pin.path(), Decided { at_ms, value: Some(pin) });
    }

    /// Takes back the pins that a table does not have, so that it keeps its own.
    pub(crate) fn withdraw_pins(&mut self, shape: &Shape, now_ms: u64) {
        self.withdraw(shape, now_ms, |_, _| true);
    }

    /// Takes back the pins of version 1 for which a table has another. Their time is not known, and a table is never older
    /// than the backup of a directory.
    pub(crate) fn withdraw_undated_pins(&mut self, shape: &Shape, now_ms: u64) {
        self.withdraw(shape, now_ms, |at_ms, of_table| at_ms < DATED_FROM_MS && of_table.is_some());
    }

    pub(crate) fn has_undated_pins(&self) -> bool {
        self.pins.values().any(|decided| decided.at_ms < DATED_FROM_MS)
    }

    fn withdraw(&mut self, shape: &Shape, now_ms: u64, goes: fn(u64, Option<&Pin>) -> bool) {
        let at_ms = self.next_time(now_ms);
        for (path, decided) in &mut self.pins {
            let of_table = shape.pin_at(path);
            if decided.value.as_ref().is_some_and(|pin| Some(pin) != of_table)
                && goes(decided.at_ms, of_table)
            {
                *decided = Decided { at_ms, value: of_table.cloned() };
            }
        }
    }

    fn next_time(&self, now_ms: u64) -> u64 {
        let times = self
            .pins
            .values()
            .map(|pin| pin.at_ms)
            .chain(self.settings.values().map(|setting| setting.at_ms));
        times.map(|time| time.saturating_add(1)).fold(now_ms.max(DATED_FROM_MS), u64::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1 << 40;

    fn stored(name: &str) -> Card {
        Card::new(name, NOW).meet(None).unwrap()
    }

    #[test]
    fn the_later_decision_wins_even_if_its_clock_was_behind() {
        let (mut backup, pin) = (stored("o"), |kind| Pin::new("zip", kind).unwrap());
        backup.pin(pin("long"), NOW);
        let mut later = backup.clone();
        later.pin(pin("text"), 5);
        backup.set("keep", Some("1d".to_owned()), NOW);
        let both = backup.meet(Some(&later)).unwrap();
        assert_eq!((both.pins(), both.setting("keep")), (vec![pin("text")], Some("1d")));
        assert_eq!(later.meet(Some(&backup)), Some(both));
    }

    #[test]
    fn a_stream_that_is_made_again_has_another_folder_and_outlives_every_earlier_card() {
        let mut all = vec![Card::of_first("o"), stored("o")];
        for _ in 0..EARLIER_MAX + 3 {
            let gone = all.last().unwrap().clone().removed();
            assert!(all.iter().all(|card| card.meet(Some(&gone)).is_none()));
            let next = Card::new("O", gone.made_ms + 1).meet(Some(&gone)).unwrap();
            assert!(
                all.iter().all(|card| card.meet(Some(&next)).is_none() && card.folder() != next.folder())
            );
            assert_eq!(next.meet(Some(&gone)).as_ref(), Some(&next), "the store is behind");
            all.push(Card::decode(&next.encode()).unwrap());
        }
    }

    #[test]
    fn a_card_without_a_history_joins_the_stream_that_the_store_has() {
        let known = stored("o");
        for card in [Card::of_first("o"), Card::new("o", NOW + 1)] {
            assert_eq!(card.meet(Some(&known)).as_ref(), Some(&known));
        }
    }

    #[test]
    fn no_card_names_the_folder_of_another_table() {
        for folder in ["other", "", "o/..", "o-1"] {
            assert!(
                Card::decode(&Card { folder: Some(folder.to_owned()), ..stored("o") }.encode()).is_err(),
                "{folder}"
            );
        }
        assert!(matches!(Card::decode(br#"{"version":3}"#), Err(Flaw::Later(3))));
    }
}
