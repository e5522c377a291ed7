//! Gives the log of a stream the numbers of its table, so that a record has one number everywhere.
//!
//! They differ when a log continues a table that has records of another one. No stored row may change, so a new log takes the
//! place of the old one. It has a mark until the store knows it, and nothing is sealed or erased meanwhile.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use chunk_store::{ManifestChain, Origin, is_sealer};
use host::locked;
use rtrans::{Log, Reader, TransId};
use sealer::{Continuation, SealedTables, continue_store, first_in_step};

use crate::error::Error;
use crate::log::renumbering::{Renumbered, Shift};
use crate::site::name::SEALER;
use crate::site::settings::Cleanup;
use crate::stream::loss::damaged_in;
use crate::stream::requests::{Joint, Request};
use crate::stream::{Own, Stream, refill};

/// How often the sealer compares the numbers again, for as long as that fails.
const RETRY_EVERY: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Numbers {
    /// The generation of the log that was seen to have the numbers of the table. Work that relies on that holds this.
    aligned: RwLock<Option<u64>>,
    tried_at: Mutex<Option<Duration>>,
    /// Why the last new log could not be made.
    failure: Mutex<Option<String>>,
    /// Whether its numbers may be about to change: an earlier program has written the log and they were not compared yet, or a
    /// compacted log is being made again.
    is_unsettled: AtomicBool,
}

impl Numbers {
    pub(super) fn new(is_of_earlier_program: bool) -> Numbers {
        let (aligned, tried_at, failure) = Default::default();
        Numbers { aligned, tried_at, failure, is_unsettled: is_of_earlier_program.into() }
    }

    /// Waits for the work that relies on equal numbers, and keeps further work away. They are compared again afterwards.
    pub(super) fn doubt(&self) -> RwLockWriteGuard<'_, Option<u64>> {
        let mut aligned = self.aligned.write().unwrap_or_else(PoisonError::into_inner);
        (*aligned, *locked(&self.tried_at)) = (None, None);
        aligned
    }

    fn of(&self, generation: u64) -> Option<RwLockReadGuard<'_, Option<u64>>> {
        Some(self.aligned.read().unwrap_or_else(PoisonError::into_inner))
            .filter(|known| **known == Some(generation))
    }

    /// It waits for nothing.
    pub(super) fn failure(&self) -> Option<String> {
        locked(&self.failure).clone()
    }
}

impl Stream {
    /// Fails while its records may still get other numbers, so that no client learns the old ones. It waits for nothing.
    ///
    /// # Errors
    /// [`Error::Later`].
    pub fn expect_numbered(&self) -> Result<(), Error> {
        if self.named().is_some_and(|named| named.numbers.is_unsettled.load(Ordering::Relaxed)) {
            let why =
                "after an upgrade or a restore, its store has to say once which numbers its records have";
            return Err(Error::Later(format!("the stream {} waits for its store: {why}", self.name())));
        }
        Ok(())
    }

    /// Returns a guard while which the log has the numbers of the table.
    pub(super) fn aligned(&self) -> Result<impl Sized + '_, Error> {
        let own = self.own()?;
        loop {
            if let Some(guard) = own.named.numbers.of(self.log().opened()?.generation) {
                return Ok(guard);
            }
            let mut aligned = own.named.numbers.aligned.write().unwrap_or_else(PoisonError::into_inner);
            if *aligned != Some(self.log().opened()?.generation) {
                let generation = self.align(own, None);
                // If the table is damaged, waiting does not help.
                if generation
                    .as_ref()
                    .is_err_and(|error| own.named.is_current() && !error.clone().of_store().is_transient())
                {
                    own.named.numbers.is_unsettled.store(false, Ordering::Relaxed);
                }
                *aligned = Some(generation?);
            }
        }
    }

    /// Aligns the numbers for the sealer. It can do without, and says better what is wrong with a table.
    pub(crate) fn align_if_due(&self) -> Result<(), Error> {
        let (Own { named, output }, now) = (self.own()?, self.log().clock.monotonic());
        if output.sealer_failure().is_some() {
            drop(named.numbers.doubt());
        } else if self.log().last_opened().is_some_and(|opened| named.numbers.of(opened.generation).is_some())
        {
            return Ok(());
        }
        let is_joining = || named.erasures.of_joining_log().is_ok_and(|erasures| erasures.is_some());
        let is_recent =
            locked(&named.numbers.tried_at).is_some_and(|at| now.saturating_sub(at) < RETRY_EVERY);
        if is_recent && !is_joining() {
            return Ok(());
        }
        *locked(&named.numbers.tried_at) = Some(now);
        output.note_work();
        self.aligned().map(drop).or_else(|error| if is_joining() { Err(error) } else { Ok(()) })
    }

    /// Lets the log continue the table, whatever records of other logs that has.
    pub(crate) fn continue_table(&self) -> Result<(), Error> {
        let own @ Own { named, output } = self.own()?;
        let mut aligned = named.numbers.doubt();
        named.site.tenure.expect_own()?;
        named.compare()?;
        self.withdraw_undated_pins()?;
        own.join_table()?;
        let continued = output.without_sealer(|| {
            let (plan, store, log) = output.parts()?;
            continue_store(&plan, &log, &store, Continuation::default())
        });
        let joint = match continued {
            Ok(continued) => {
                continued.is_changed.then(|| Joint::new(continued.first_in_log, continued.first_in_store))
            }
            Err(unproved @ sealer::Error::Plan { .. }) => {
                self.replace_log(own, self.joint_after_damage(own)?.ok_or(unproved)?)?;
                None
            }
            Err(error) => return Err(error.into()),
        };
        *aligned = Some(self.align(own, joint)?);
        Ok(())
    }

    /// The timelines by which a store knows a log go with its only file. All records that it has got since are unsealed.
    fn joint_after_damage(&self, own: &Own) -> Result<Option<Joint>, Error> {
        let (log, sealed) =
            (self.reader()?, SealedTables::of(&own.named.table_store()).look()?.last_sealed());
        let position = log.consumer_status(SEALER)?.and_then(|sealer| sealer.position);
        Ok(match damaged_in(&log)?.as_slice() {
            [ids]
                if *ids.start() == log.first_id()
                    && position <= Some(*ids.end())
                    && log.gaps()?.is_empty() =>
            {
                Some(Joint::new(ids.end().next(), TransId::after(TransId::new(sealed))))
            }
            _ => None,
        })
    }

    /// Returns the generation of the log that has the numbers of the table. The caller keeps all others away.
    fn align(&self, own: &Own, known: Option<Joint>) -> Result<u64, Error> {
        let named = &own.named;
        own.join_table()?;
        let joint = known.map_or_else(|| self.find_joint(own), Ok)?;
        if joint.shift.is_none() {
            let log = self.reader()?;
            named
                .erasures
                .change(|all| all.iter_mut().try_for_each(|one| renumber(one, joint, [&log, &log])))?;
        } else {
            // The table gets all records first, so that the new log may do without some.
            let sealed = own.output.seal_now().map_err(Error::from);
            let replaced = sealed.and_then(|()| self.replace_log(own, joint)).and_then(|()| own.join_table());
            *locked(&named.numbers.failure) = replaced.as_ref().err().map(ToString::to_string);
            replaced?;
        }
        *locked(&named.numbers.failure) = None;
        named.numbers.is_unsettled.store(false, Ordering::Relaxed);
        // A crash may have left a log that was not finished.
        named.site.dir.remove_next_log(&named.table)?;
        Ok(self.log().opened()?.generation)
    }

    fn find_joint(&self, Own { named, output }: &Own) -> Result<Joint, Error> {
        output.refresh()?;
        let unjoined = || Error::Invalid(format!("the log of {} does not continue its table", named.name));
        let outlook = output.outlook().ok_or_else(unjoined)?;
        let (in_log, sealed) = (outlook.first_unsealed.ok_or_else(unjoined)?, outlook.dataset.last_sealed());
        // A table without a chunk takes the numbers of its log.
        let shift = Shift([in_log, TransId::new(sealed).map_or(in_log, TransId::next)]);
        let start = if shift.is_none() {
            in_log
        } else {
            first_in_step(&self.reader()?, &named.table_store(), shift.0)?
        };
        Ok(Joint { start, shift, sealed: shift.0[1].get() - 1, is_new: false })
    }

    fn replace_log(&self, own: &Own, joint: Joint) -> Result<(), Error> {
        let Own { named, output } = own;
        let (old, dir) = (self.log().writer()?, &named.site.dir);
        let after_gaps =
            old.reader().gaps()?.into_iter().map(|(_, last)| last.next()).fold(old.first_id(), TransId::max);
        let first = joint.start.max(after_gaps);
        let unread =
            old.consumers()?.iter().map(|one| TransId::after(one.position)).min().unwrap_or(first).max(first);
        let take_room = |bytes| named.site.take_room(bytes);
        let copy = |first: TransId| {
            let (home, clock) = (dir.next_home(&named.table)?, &named.site.clock);
            let refilled = own.refilled(joint.shift.apply(first.get()))?;
            let mut new = if refilled.is_empty() {
                Renumbered::begin(&home, clock, joint.shift, first)?
            } else {
                // An application that read the old log now would go on with a part of its state.
                named.numbers.is_unsettled.store(true, Ordering::Relaxed);
                let earlier = refill::records(&named.table_store(), refilled);
                Renumbered::after(earlier, &take_room, (&home, clock), joint.shift, first)?
            };
            new.catch_up(&old, &take_room).map(|()| new)
        };
        let mut new = copy(first).or_else(|error| if unread > first { copy(unread) } else { Err(error) })?;
        drop(old);
        output.without_sealer(|| {
            self.log().replace(|old| {
                // These few records were acknowledged meanwhile, so they need no permission.
                new.catch_up(&old, &|_| Ok(()))?;
                let mut erasures = named.erasures.all()?;
                erasures
                    .iter_mut()
                    .try_for_each(|one| renumber(one, joint, [old.reader(), new.log().reader()]))?;
                warn_of_skipped(&named.name, &old, &new)?;
                if self.is_compacted() && new.log().first_id() > old.first_id() {
                    let what = "its compacted topic lacks records that are only in the table: applications would restore less than their state";
                    tracing::warn!(stream = named.name, "{what}");
                }
                if new.is_refilled() {
                    let what = "its log is made again from its table: a Kafka group whose commits were lost begins where its auto.offset.reset says";
                    tracing::warn!(stream = named.name, "{what}");
                }
                new.finish(&old)?;
                old.close()?;
let joined = dir.begin_joining(&named.table, &erasures);
named.erasures.invalidate_erased_cache();
joined
            })
        })
    }
}

impl Own {
    /// Returns the numbers of the records that a new log gets from the table, if those of the old log follow from `end` on.
    fn refilled(&self, end: u64) -> Result<Range<u64>, Error> {
        let named = &self.named;
        let Some(before) = TransId::new(end).filter(|_| named.in_force().cleanup == Cleanup::Compact) else {
            return Ok(end..end);
        };
        // A record that is being erased must not come back.
        let erased = named.erasures.all()?.iter().flat_map(Request::named).filter(|id| *id < end).max();
        let first = refill::first_without_hole(&named.table_store(), before)?.get();
        Ok(first.max(erased.map_or(0, |id| id + 1))..end)
    }

    /// Tells the store of a new log, if there is one.
    fn join_table(&self) -> Result<(), Error> {
        let Own { named, output } = self;
        let Some(erasures) = named.erasures.of_joining_log()? else { return Ok(()) };
        named.site.tenure.expect_own()?;
        named.compare()?;
        output.without_sealer(|| {
            let (plan, store, log) = output.parts()?;
            let mut chain = ManifestChain::of(&store);
            chain.refresh()?;
            Origin::of(&mut chain)?.expect_whole()?;
            // The ids before its first record count as trimmed, and the store cannot know that it has these records.
            let sealed = log.consumer_status(SEALER)?.and_then(|sealer| sealer.position);
            let mut how = Continuation::default();
            (how.from, how.accepts_loss) = (Some(TransId::after(sealed).max(log.first_id())), true);
            continue_store(&plan, &log, &store, how)
        })?;
        named.erasures.change(|all| {
            *all = erasures;
            Ok(())
        })?;
        named.site.dir.end_joining(&named.table)?;
        output.wake();
        Ok(output.refresh()?)
    }
}

fn renumber(request: &mut Request, joint: Joint, [old, new]: [&Reader; 2]) -> Result<(), Error> {
    request.renumber(old, joint).map(|()| request.place_in(new))
}

fn warn_of_skipped(stream: &str, old: &Log, new: &Renumbered) -> Result<(), Error> {
    for consumer in old.consumers()?.iter().filter(|one| !is_sealer(old.reader(), &one.name)) {
        let next = TransId::after(consumer.position).max(old.first_id());
        let first = if new.is_refilled() { new.log().first_id() } else { new.first };
        if next < first && next <= new.first {
            let (consumer, records) = (&consumer.name, first.get() - next.get());
            tracing::warn!(
                stream,
                consumer,
                records,
                "records that it has not read are only in the table from now on"
            );
        }
    }
    Ok(())
}
