//! Pins: choose the type of a column. One that writes all rows again checks its room first, and can be taken back.

use std::sync::{Arc, Mutex};

use host::locked;
use quantity::show_bytes;
use sealer::{Pin, PinGuard, SealedTables, Shape, abandon_pin};

use crate::error::Error;
use crate::site::OpenSite;
use crate::stream::{Own, Stream};

/// Stops the pins of one stream.
#[derive(Debug)]
pub(super) struct Pinning {
    site: Arc<OpenSite>,
    /// Why the pins that the table lacks have to be taken back, until that is done.
    stop: Mutex<Option<String>>,
    /// Why the last ones were taken back.
    taken_back: Mutex<String>,
}

impl Pinning {
    pub(super) fn new(site: &Arc<OpenSite>) -> Pinning {
        Pinning { site: Arc::clone(site), stop: Mutex::default(), taken_back: Mutex::default() }
    }

    pub(super) fn stop(&self, why: &str) {
        locked(&self.stop).get_or_insert_with(|| why.to_owned());
    }

    pub(super) fn is_stopped(&self) -> bool {
        locked(&self.stop).is_some()
    }
}

impl PinGuard for Pinning {
    fn expect_may_write(&self, bytes: u64) -> Result<(), sealer::Error> {
        if self.site.room_in_store().is_some_and(|room| room < bytes) {
            self.stop("the disk of the store has no room for a second copy of the rows");
        }
        let stopped =
            |why| sealer::Error::Store { what: format!("a pin was stopped: {why}"), is_transient: true };
        locked(&self.stop).clone().map_or(Ok(()), |why| Err(stopped(why)))
    }
}

impl Stream {
    /// Chooses the type of a column, and returns when the table has it. If the store is away or the daemon crashes, the sealer
    /// goes on with it.
    pub(crate) fn pin(&self, pin: Pin) -> Result<(), Error> {
        let Own { named, output } = self.own()?;
        self.prepare_sealing()?;
        let table = output.snapshot()?;
        let pin = table.shape().iter().fold(pin, |pin, shape| shape.with_keys(pin));
        if let Some(why) = table.shape().and_then(|shape| shape.obstacle_to(&pin)) {
            return Err(Error::Invalid(why));
        }
        if table.shape().is_some_and(|shape| shape.is_rewritten_by(&pin)) {
            let needed = table.sealed_bytes();
            let dead = named.dead_files.bytes().unwrap_or(0);
            if named.site.room_in_store().is_some_and(|room| room < needed && needed <= room + dead) {
                output.delete_dead_files()?;
            }
            if let Some(room) = named.site.room_in_store().filter(|room| *room < needed) {
                let [needed, room] = [needed, room].map(show_bytes);
                return Err(Error::NoRoom(format!(
                    "this pin writes the {needed} of {} again, and the disk of the store has {room} to spare",
                    named.name
                )));
            }
            // Engines have seen the columns of the unsealed records, so these keep their field ids.
            if !table.chunks().is_empty() && !self.waiting_pins()?.contains(&pin) {
                output.seal_now()?;
            }
        }
        named.decide(|card, now_ms| card.pin(pin.clone(), now_ms))?;
        output.wake();
        // A sealer with a new plan applies its pins first.
        let sealed = output.seal();
        self.take_back_failed_pins(sealed.as_ref().err());
        if !named.card().pins().iter().any(|kept| kept.path() == pin.path() && *kept == pin) {
            let why = locked(&named.pinning.taken_back).clone();
            return Err(Error::TakenBack(format!(
                "the pin was taken back, and the table is as before: {why}"
            )));
        }
        sealed.map_err(|error| match error {
            sealer::Error::Store { what, is_transient } => sealer::Error::Store {
                what: format!(
                    "{what}; the daemon has noted the pin, and goes on with it unless you cancel it"
                ),
                is_transient,
            },
            error => error,
        })?;
        output.refresh()?;
        output.wake_keeper();
        Ok(())
    }

    pub(crate) fn furnish(&self, pins: Vec<Pin>) -> Result<(), Error> {
        let Own { named, output } = self.own()?;
        if self.state(0)?.next.previous().is_none() {
            named.decide(|card, now_ms| {
                let known: Vec<String> = card.pins().iter().map(Pin::path).collect();
                for pin in pins.into_iter().filter(|pin| !known.contains(&pin.path())) {
                    card.pin(pin, now_ms);
                }
            })?;
            output.wake();
        }
        Ok(())
    }

    /// Stops the pins that the table does not have yet, removes their files, and returns them.
    pub(crate) fn cancel_pins(&self) -> Result<Vec<Pin>, Error> {
        let (named, before) = (&self.own()?.named, self.waiting_pins()?);
        if !before.is_empty() {
            named.pinning.stop("it was cancelled");
            self.take_back_pins()?;
        }
        // A pin may have been finished meanwhile.
        let kept = named.card().pins();
        Ok(before.into_iter().filter(|pin| !kept.contains(pin)).collect())
    }

    /// Takes the pins back if they were stopped, or have met a damaged file: no record is sealed while one waits. Returns
    /// whether it has done so.
    pub(super) fn take_back_failed_pins(&self, failure: Option<&sealer::Error>) -> bool {
        let Some(named) = self.named() else { return false };
        if let Some(damaged @ sealer::Error::Damaged { name, .. }) = failure
            && name.starts_with("chunks/")
            && self.waiting_pins().is_ok_and(|pins| !pins.is_empty())
        {
            named.pinning.stop(&format!("{damaged}, which `loghold stream accept-loss` mends"));
        }
        named.pinning.is_stopped() && self.take_back_pins().is_ok()
    }

    pub(super) fn take_back_pins(&self) -> Result<(), Error> {
        let Own { named, output } = self.own()?;
        output.without_sealer(|| {
            let Some(why) = locked(&named.pinning.stop).clone() else { return Ok(()) };
            named.site.tenure.expect_own()?;
            named.compare()?;
            // The files go first, because the card needs room too.
            abandon_pin(&named.table_store(), &named.site.clock)?;
            // A table that a loss has torn has no shape. Only the sealer can mend that, and it must not be stopped.
            let shape = self.sealed_shape().inspect_err(|_| *locked(&named.pinning.stop) = None)?;
            let before = named.card();
            named.decide(|card, now_ms| shape.iter().for_each(|shape| card.withdraw_pins(shape, now_ms)))?;
            if named.card() != before {
                tracing::warn!(stream = named.name, "a pin was taken back: {why}");
            }
            *locked(&named.pinning.taken_back) = why;
            *locked(&named.pinning.stop) = None;
            output.wake();
            Ok(())
        })
    }

    /// Lets the table keep its pins if an earlier program has written others into the directory, which may be a backup.
    pub(super) fn withdraw_undated_pins(&self) -> Result<(), Error> {
        let named = &self.own()?.named;
        let shape = if named.card().has_undated_pins() { self.sealed_shape()? } else { None };
        named.decide(|card, now_ms| shape.iter().for_each(|shape| card.withdraw_undated_pins(shape, now_ms)))
    }

    /// Returns the pins that were chosen, and that a table of this shape does not have yet. It waits for nothing.
    pub fn pins_missing_in(&self, shape: &Shape) -> Vec<Pin> {
        let pins = self.named().map(|named| named.card().pins()).unwrap_or_default();
        pins.into_iter().filter(|pin| !shape.has_pin(pin)).collect()
    }

    fn waiting_pins(&self) -> Result<Vec<Pin>, Error> {
        let named = &self.own()?.named;
        named.compare()?;
        let shape = if named.card().pins().is_empty() { None } else { self.sealed_shape()? };
        Ok(shape.map(|shape| self.pins_missing_in(&shape)).unwrap_or_default())
    }

    fn sealed_shape(&self) -> Result<Option<Shape>, Error> {
        Ok(SealedTables::of(&self.own()?.named.table_store()).look()?.shape().cloned())
    }
}
