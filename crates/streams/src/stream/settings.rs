//! Changes the settings of a stream. One that would remove rows needs the consent of a person.

use quantity::counted;
use rtrans::TransId;
use sealer::{Expiry, Upkeep};

use crate::error::Error;
use crate::site::card::Card;
use crate::site::settings::{EXPIRE, InForce, KEEP, PARTITIONS, Setting};
use crate::stream::{Own, Stream};

/// What to do about settings that would remove rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// They are refused.
    Missing,
    /// They are taken.
    Given,
    /// No setting is taken, and the rows are only counted.
    DryRun,
}

impl Stream {
    /// Stores all of some settings or none. Returns how many rows they remove at the most.
    pub(crate) fn set(&self, settings: &[Setting], consent: Consent) -> Result<u64, Error> {
        let own @ Own { named, output } = self.own()?;
        named.compare()?;
        let mut card = Card::clone(&named.card());
        for setting in settings {
            setting.apply(&mut card, 0);
        }
        // An option that names the stream counts only for this run, and nobody is asked when the next one begins.
        let InForce { upkeep: after, partitions, .. } = InForce::without_options(&card, &named.site.rules());
        if partitions < self.partitions() {
            return Err(Error::Invalid(format!(
                "{} has {} partitions, and that number can only grow",
                named.name,
                self.partitions()
            )));
        }
        let has = |name| settings.iter().any(|setting| setting.name == name);
        let is_stricter = has(EXPIRE) && after.is_stricter_than(&named.in_force().upkeep);
        let rows = if is_stricter { self.rows_beyond(own, &after)? } else { 0 };
        match consent {
            Consent::DryRun => return Ok(rows),
            Consent::Missing if rows > 0 => {
                let rows = counted(rows, "row");
                return Err(Error::Unconfirmed(format!(
                    "that would remove up to {rows} of {} for good",
                    named.name
                )));
            }
            _ if partitions > 1 => self.store_first_marks(own)?,
            _ => {}
        }
        named.decide(|card, now_ms| {
            let before = InForce::of(card, &named.site.rules()).partitions;
            // Another request may have raised the number meanwhile.
            let taken = settings.iter().filter(|setting| setting.name != PARTITIONS || partitions >= before);
            taken.for_each(|setting| setting.apply(card, now_ms));
        })?;
        if has(KEEP) {
            host::locked(&self.0.parts).keep.clone_from(&named.in_force().keep);
        }
        output.wake();
        named.publish().map_err(|error| {
            Error::Later(format!("the settings count here, and the store gets them when it answers: {error}"))
        })?;
        Ok(rows)
    }

    fn rows_beyond(&self, Own { output, .. }: &Own, upkeep: &Upkeep) -> Result<u64, Error> {
        // The position is read first, so that records which are sealed meanwhile are not missed.
        let (log, now) = (self.reader()?, self.log().clock.wall());
        let sealer = log.consumer_status(&output.plan()?.consumer)?.and_then(|sealer| sealer.position);
        let (first, next) = (TransId::after(sealer).max(log.first_id()), log.next_id());
        let mut kept = first;
        for bound in &upkeep.expire {
            kept = kept.max(match bound {
                Expiry::Age(age) => match now.checked_sub(*age) {
                    Some(oldest) => log.seek_time(oldest)?.unwrap_or(next),
                    None => first,
                },
                _ => first,
            });
        }
        let in_chunks = output.change_store(|keeper| keeper.rows_beyond(upkeep))?.unwrap_or(0);
        Ok(in_chunks + (kept.get() - first.get()))
    }
}
