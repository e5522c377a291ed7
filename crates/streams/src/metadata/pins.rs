//! The pins of a stream's metadata: what people have decided about its columns, and what producers have declared.
//!
//! The two are stored apart, so neither overwrites the other. A person's pin or drop hides a declared type (a *guess*), which
//! applies again once the pin is removed. In a stream with schemas, declared types merge by widening and are never withdrawn.

use sealer::{Pin, Shape};

use crate::metadata::{StreamMetadata, TIMESTAMP_MIN_MS, Timestamped, take_newer};

impl StreamMetadata {
    /// Returns the pins that the table should have, oldest first. The sealer may not have applied all of them yet.
    pub(crate) fn pins(&self) -> Vec<Pin> {
        let drops: Vec<&Pin> = self.decided().filter(|pin| pin.is_dropped()).collect();
        let mut pins = self.pins.clone();
        for (path, entry) in &self.declared {
            let Some(guess) = &entry.value else { continue };
            if self.decision_at(path).is_none_or(Pin::is_auto) && !drops.iter().any(|drop| drop.drops(guess))
            {
                pins.insert(path.clone(), entry.clone());
            }
        }

        let mut pins: Vec<Timestamped<Pin>> = pins.into_values().collect();
        pins.sort_by_key(|entry| entry.at_ms);
        pins.into_iter().filter_map(|entry| entry.value).collect()
    }

    /// Returns the pins that people have set, including `auto`.
    pub(crate) fn decided(&self) -> impl Iterator<Item = &Pin> {
        self.pins.values().filter_map(|entry| entry.value.as_ref())
    }

    pub(crate) fn decision_at(&self, path: &str) -> Option<&Pin> {
        self.pins.get(path)?.value.as_ref()
    }

    /// Returns the declared types, also those that a person's pin hides.
    pub(crate) fn guesses(&self) -> impl Iterator<Item = &Pin> {
        self.declared.values().filter_map(|entry| entry.value.as_ref())
    }

    pub(crate) fn guess_at(&self, path: &str) -> Option<&Pin> {
        self.declared.get(path)?.value.as_ref()
    }

    /// Returns when the column at `path` was pinned as `auto`, if that is its pin.
    pub(crate) fn auto_since_ms(&self, path: &str) -> Option<u64> {
        self.pins.get(path).filter(|pin| pin.value.as_ref().is_some_and(Pin::is_auto)).map(|pin| pin.at_ms)
    }

    pub(crate) fn has_only_plain_pins(&self) -> bool {
        self.pins
            .values()
            .chain(self.declared.values())
            .filter_map(|entry| entry.value.as_ref())
            .all(Pin::is_plain)
    }

    /// Stores a person's pin, or a guess.
    pub(crate) fn pin(&mut self, pin: Pin, now_ms: u64) {
        let at_ms = self.next_timestamp(now_ms);
        if !pin.is_guess()
            && !pin.is_dropped()
            && let Some(purged) = self.purged.get_mut(&pin.path())
        {
            *purged = Timestamped { at_ms, value: None };
        }
        let entries = if pin.is_guess() { &mut self.declared } else { &mut self.pins };
        entries.insert(pin.path(), Timestamped { at_ms, value: Some(pin) });
    }

    /// Keeps the values of a dropped column out of the log, until its drop ends.
    pub(crate) fn purge(&mut self, path: String, now_ms: u64) {
        let at_ms = self.next_timestamp(now_ms);
        self.purged.insert(path, Timestamped { at_ms, value: Some(true) });
    }

    /// Returns the drops of the purged columns with the pins that parse strings, or nothing if no column is purged.
    pub(crate) fn purging_pins(&self) -> Vec<Pin> {
        let is_purged =
            |pin: &Pin| pin.is_dropped() && self.purged.get(&pin.path()).is_some_and(|it| it.value.is_some());
        if !self.decided().any(is_purged) {
            return Vec::new();
        }
        self.decided().filter(|pin| is_purged(pin) || !pin.is_dropped()).cloned().collect()
    }

    /// Stores the type that a schema gives a column, together with those that it has got before.
    pub(crate) fn declare(&mut self, guess: &Pin, now_ms: u64) {
        let known = self.guess_at(&guess.path());
        let widened = known.map_or_else(|| guess.clone(), |known| known.widened_by(guess));
        if known != Some(&widened) {
            self.pin(widened, now_ms);
        }
    }

    /// Removes a type that a loaded file has declared.
    pub(crate) fn remove_guess(&mut self, path: &str, now_ms: u64) {
        let at_ms = self.next_timestamp(now_ms);
        if let Some(entry) = self.declared.get_mut(path) {
            *entry = Timestamped { at_ms, value: None };
        }
    }

    /// Takes the pins of another copy. Its schemas must have been merged before.
    pub(super) fn merge_pins(&mut self, other: &StreamMetadata) {
        take_newer(&mut self.pins, &other.pins);
        if self.schemas.is_empty() {
            return take_newer(&mut self.declared, &other.declared);
        }

        for (path, theirs) in &other.declared {
            let ours = self.declared.entry(path.clone()).or_insert_with(|| theirs.clone());
            let (earlier, later) =
                if ours.at_ms <= theirs.at_ms { (&*ours, theirs) } else { (theirs, &*ours) };
            let value = match (&earlier.value, &later.value) {
                (Some(earlier), Some(later)) => Some(earlier.widened_by(later)),
                (_, later) => later.clone(),
            };
            *ours = Timestamped { at_ms: later.at_ms, value };
        }
    }

    /// Migrates version 4, which had guesses among the pins. Each has replaced all earlier pins of its path.
    pub(super) fn move_guesses_out_of_pins(&mut self) {
        for (path, entry) in &mut self.pins {
            if let Some(guess) = entry.value.take_if(|pin| pin.is_guess()) {
                self.declared.insert(path.clone(), Timestamped { at_ms: entry.at_ms, value: Some(guess) });
            }
        }
    }

    /// Withdraws the requested pins that `schema` has not applied, so that the table keeps its current types. The types of
    /// a producer's schema stay.
    pub(crate) fn withdraw_pins(&mut self, schema: &Shape, now_ms: u64) {
        self.withdraw(schema, now_ms, |_, _| true);
        if !self.schemas.is_empty() {
            return;
        }

        let at_ms = self.next_timestamp(now_ms);
        for guess in self.pins().into_iter().filter(|pin| pin.is_guess() && !schema.has_pin(pin)) {
            let applied = schema.pin_at(&guess.path()).filter(|applied| applied.is_guess());
            self.declared.insert(guess.path(), Timestamped { at_ms, value: applied.cloned() });
        }
    }

    /// Withdraws the pins of format version 1 that conflict with a pin in the table's `schema`. They have no timestamp, so
    /// the table wins: the data directory may be a restored backup, and the table is never older than that.
    pub(crate) fn withdraw_undated_pins(&mut self, schema: &Shape, now_ms: u64) {
        self.withdraw(schema, now_ms, |at_ms, applied| at_ms < TIMESTAMP_MIN_MS && applied.is_some());
    }

    pub(crate) fn has_undated_pins(&self) -> bool {
        self.pins.values().any(|entry| entry.at_ms < TIMESTAMP_MIN_MS)
    }

    fn withdraw(&mut self, schema: &Shape, now_ms: u64, should_withdraw: fn(u64, Option<&Pin>) -> bool) {
        let at_ms = self.next_timestamp(now_ms);
        for (path, entry) in &mut self.pins {
            let Some(pin) = &entry.value else { continue };
            let applied = schema.pin_at(path);
            let has_guess = self.declared.get(path).is_some_and(|guess| guess.value.is_some());
            let is_applied =
                schema.has_pin(pin) || (pin.is_auto() && has_guess && applied.is_some_and(Pin::is_guess));
            if is_applied || !should_withdraw(entry.at_ms, applied) {
                continue;
            }

            *entry = Timestamped { at_ms, value: applied.filter(|applied| !applied.is_guess()).cloned() };
            if !has_guess && applied.is_some_and(Pin::is_guess) {
                self.declared.insert(path.clone(), Timestamped { at_ms, value: applied.cloned() });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1 << 40;

    fn guess(kind: &str) -> Pin {
        Pin::guess("card.fee", Some(kind), None).unwrap()
    }

    fn with_schema() -> StreamMetadata {
        let mut metadata = StreamMetadata::new("t", NOW).merge(None).unwrap();
        metadata.add_schema("first");
        metadata
    }

    #[test]
    fn a_drop_hides_even_a_later_declaration_until_it_ends() {
        let mut successor = with_schema();
        let mut cut_off = successor.clone();
        let dropped = Pin::dropped("card").unwrap();
        successor.pin(dropped.clone(), NOW);
        cut_off.declare(&guess("long"), NOW + 9);

        let mut merged = cut_off.merge(Some(&successor)).unwrap();
        assert_eq!(merged.pins(), std::slice::from_ref(&dropped));
        merged.pin(dropped.removal(), NOW);
        assert_eq!(merged.pins(), [guess("long"), dropped.removal()]);
    }

    #[test]
    fn the_types_of_two_owners_merge_by_widening() {
        let mut one = with_schema();
        let mut other = one.clone();
        one.declare(&guess("decimal(10,2)"), NOW);
        other.declare(&guess("decimal(6,4)"), NOW + 9);
        let merged = one.merge(Some(&other)).unwrap();
        assert_eq!(merged.pins()[0].to_string(), "card.fee as decimal(12,4)");
        assert_eq!(other.merge(Some(&one)).as_ref(), Some(&merged));
        assert_eq!(one.merge(Some(&merged)).as_ref(), Some(&merged));
    }

    #[test]
    fn a_guess_of_version_4_still_supersedes_the_pin_of_an_older_backup() {
        let mut backup = with_schema();
        backup.pin(Pin::dropped("card.fee").unwrap(), NOW);
        let mut stored = backup.clone();
        stored.pins.insert("card.fee".to_owned(), Timestamped { at_ms: NOW + 9, value: Some(guess("long")) });
        let stored = StreamMetadata::decode(&stored.encode()).unwrap();
        assert_eq!(backup.merge(Some(&stored)).unwrap().pins(), [guess("long")]);
    }
}
