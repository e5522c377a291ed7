//! `Shipper`: takes the rounds of a journal, from the comparison with the directory at the start to the farewell.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;

use crate::error::Error;
use crate::log::copied::Version;
use crate::site::claim::Ack;
use crate::site::dir::STREAMS;
use crate::site::journal::capture::{Capture, Look};
use crate::site::journal::image::Image;
use crate::site::journal::marks::Skipped;
use crate::site::journal::object::{Draft, List, Name};
use crate::site::journal::pen::Pen;
use crate::site::journal::shelf::Found;
use crate::site::journal::standing::Standing;
use crate::site::journal::upload::{Uploaded, upload};
use crate::site::journal::{Shared, restore};

/// A checkpoint is due after so many entries, or so many bytes that it has to copy.
const ENTRIES_MAX: u64 = 1200;
const SHARED_BYTES_MAX: u64 = 256 << 20;

/// The first one comes after so many entries, so that a daemon which often starts anew makes some too. So does one after a failure.
const ENTRIES_MIN: u64 = 20;

/// The small files of a stream whose log changes are read again after this time, because other programs may write some.
const FILES_EVERY: Duration = Duration::from_secs(5);

/// How often the bucket is asked whether it still has the last list.
const LIST_EVERY: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(super) struct Shipper {
    shared: Arc<Shared>,
    /// `None` until the namespace is claimed.
    pen: Option<Arc<Mutex<Pen>>>,
    /// Whether the directory is known to continue the image.
    is_joined: bool,
    /// The number of the last list of this claim. Without one, its entries do not count.
    listed: Option<u64>,
    list_seen_at: Duration,
    /// The entry after which the next checkpoint is due, and the bytes that it has to copy.
    due_at: u64,
    shared_bytes: u64,
    /// How far each log is in the image, and when the small files of its stream were read.
    known: BTreeMap<String, (Version, Duration)>,
    /// The tables that the next round has to look at, whatever their logs say. The empty name stands for the top of the directory.
    touched: BTreeSet<String>,
    uploaded: Uploaded,
}

/// A capture, the tables that it has skipped, and those whose small files it has read.
type Captured = (Capture, BTreeMap<String, Error>, BTreeSet<String>);

/// What may happen to a directory that is not what the journal says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IfBehind {
    Restore,
    /// Its streams are open already.
    GiveUp,
}

impl Shipper {
    pub(super) fn new(shared: &Arc<Shared>) -> Shipper {
        let (pen, is_joined, listed, shared_bytes, known, touched, uploaded) = Default::default();
        Shipper {
            shared: Arc::clone(shared),
            pen,
            is_joined,
            listed,
            list_seen_at: shared.clock.monotonic(),
            due_at: ENTRIES_MIN,
            shared_bytes,
            known,
            touched,
            uploaded,
        }
    }

    fn pen(&mut self) -> Result<Arc<Mutex<Pen>>, Error> {
        if let Some(pen) = &self.pen {
            return Ok(Arc::clone(pen));
        }
        let pen = Pen::new(&self.shared, self.shared.tenure.number()?);
        Ok(Arc::clone(self.pen.insert(Arc::new(Mutex::new(pen)))))
    }

    pub(super) fn pulse(&self) {
        self.pen.iter().for_each(|pen| locked(pen).pulse());
    }

    /// Reads the journal, and sees to it that the directory continues it. `before` is its standing when it was opened.
    pub(super) fn join(&mut self, before: Standing, if_behind: IfBehind) -> Result<(), Error> {
        if self.is_joined {
            return Ok(());
        }
        let (pen, shared) = (self.pen()?, &*Arc::clone(&self.shared));
        let (pulse, claim) = (|| locked(&pen).pulse(), locked(&pen).claim);
        let read = shared.shelf.read(claim, &pulse).and_then(|found| {
            // Starts in between have failed, perhaps at damage that only this directory can mend.
            let doubted = found.as_ref().filter(|found| before.end >= found.end && claim > found.end.0 + 1);
            doubted.map_or(Ok(()), |found| shared.shelf.verify(found, &pulse)).map(|()| found)
        });
        let read = read.or_else(|error| shared.expect_own().and(Err(error)));
        let found = match read {
            Err(Error::Tables(error @ sealer::Error::Damaged { .. }))
                if self.has_had_last_list(before, claim)? =>
            {
                tracing::warn!(%error, "the journal is damaged, so the directory is copied to the bucket anew");
                None
            }
            read => read?,
        };
        if let Some(found) = &found {
            self.continue_from(found, (before, if_behind), &pulse)?;
        }
        let image = found.unwrap_or_default().image;
        let of_image =
            image.0.keys().map(|folder| folder.split_once('/').map_or("", |(_, table)| table).to_owned());
        self.touched.extend(of_image.chain(shared.dir.removals()?).chain([String::new()]));
        *locked(&shared.image) = image;
        let mut pen = locked(&pen);
        let is_covered = before.is_covered && shared.settings.ack == Ack::Bucket;
        // The next start must not restore the directory again, because it may have acknowledged records by then.
        Standing { end: (claim, pen.last + 1), is_covered }.save(shared.dir.disk())?;
        (pen.is_covered, self.is_joined) = (Some(is_covered), true);
        Ok(())
    }

    fn has_had_last_list(&self, before: Standing, own: u64) -> Result<bool, Error> {
        let listing = self.shared.shelf.list()?;
        let claim = self.shared.shelf.last_listed(&listing, own)?.unwrap_or(0);
        Ok(claim < own && before.end >= (claim, listing.last_of(claim)))
    }

    fn continue_from(
        &self,
        found: &Found,
        (before, if_behind): (Standing, IfBehind),
        pulse: &(dyn Fn() + Sync),
    ) -> Result<(), Error> {
        let Shared { dir, shelf, tenure, .. } = &*self.shared;
        let lacking = if before.end >= found.end {
            Some(restore::lacking(dir, &found.image, before.is_covered && if_behind == IfBehind::Restore)?)
        } else {
            None
        };
        match (lacking, if_behind) {
            (Some(lacking), _) if lacking.is_empty() => Ok(()),
            (_, IfBehind::GiveUp) => Err(tenure.give_up(format!(
                "the journal in {} has records that {} lacks: a restart brings both together",
                shelf.store.url(),
                dir.root().display()
            ))),
            (Some(lacking), IfBehind::Restore) => {
                tracing::warn!(
                    tables = lacking.join(" "),
                    "their logs are lost, damaged or old, and are taken from the journal"
                );
                let folders: Vec<String> = lacking.iter().map(|table| format!("{STREAMS}/{table}")).collect();
                restore::restore(
                    dir,
                    shelf,
                    (found, &folders.iter().map(String::as_str).collect::<Vec<_>>()),
                    pulse,
                )
            }
            (None, IfBehind::Restore) => {
                dir.removals()?.iter().try_for_each(|table| dir.end_removal(table))?;
                if before.is_covered {
                    restore::empty(dir)?;
                }
                restore::restore_all(dir, shelf, found, pulse)
            }
        }
    }

    /// Takes a round. Returns whether it has asked the bucket, and the list of a checkpoint that is due.
    pub(super) fn take_round(&mut self) -> (bool, Option<(List, u64, Skipped)>) {
        let (round, marks) = (self.shared.marks.begin(), &Arc::clone(&self.shared).marks);
        let Some(outcome) = self.ship().transpose() else {
            marks.end_idle();
            return (false, None);
        };
        marks.end(round, outcome.clone());
        let list = outcome.ok().and_then(|skipped| Some((self.list_if_due(round)?, round, skipped)));
        (true, list)
    }

    /// `None` if there was nothing to put.
    fn ship(&mut self) -> Result<Option<Skipped>, Error> {
        let shared = &*Arc::clone(&self.shared);
        shared.marks.expect_going_on().and_then(|()| shared.tenure.expect_not_lost())?;
        self.join(shared.before, IfBehind::GiveUp)?;
        let pen = self.pen()?;
        self.begin_anew_if_removed(&pen)?;
        // The entry of a round that has failed may be in the bucket now, and has to be checked even if nothing is new.
        let is_asked =
            shared.marks.read(|state| state.is_wanted() || state.failure.is_some()) || self.listed.is_none();
        locked(&pen).settle()?;
        let (mut capture, skipped, read) = self.capture(&pen)?;
        let has_entry = is_asked || !capture.edits.is_empty() || locked(&pen).is_due();
        if has_entry {
            self.shared_bytes += upload(shared, &pen, &mut capture, &self.uploaded)?;
            if self.listed.is_none() {
                let list = self.list();
                shared.shelf.put(Name::List(list.claim, list.number), &Draft::new(0).finish(&list))?;
                (self.listed, locked(&pen).is_listed) = (Some(list.number), true);
            }
            // This is the commit point: a successor claims first, and reads the journal afterwards.
            shared.expect_own()?;
            locked(&pen).is_covered = Some(shared.settings.ack == Ack::Bucket);
        }
        let now = shared.clock.monotonic();
        for cut in capture.cuts {
            cut.log.show_before(cut.next, cut.version);
            let read_at = self
                .known
                .get(&cut.table)
                .filter(|_| !read.contains(&cut.table))
                .map_or(now, |known| known.1);
            self.known.insert(cut.table, (cut.version, read_at));
        }
        self.touched.retain(|table| skipped.contains_key(table));
        Ok(has_entry.then(|| Arc::new(skipped)))
    }

    /// If somebody has removed the journal, its later entries count for nothing. The next round then copies the whole directory.
    fn begin_anew_if_removed(&mut self, pen: &Mutex<Pen>) -> Result<(), Error> {
        let (shared, now) = (&*self.shared, self.shared.clock.monotonic());
        let is_put = shared.marks.read(|state| !state.is_sweeping && state.sweep_failure.is_none());
        let Some(number) =
            self.listed.filter(|_| is_put && now.saturating_sub(self.list_seen_at) >= LIST_EVERY)
        else {
            return Ok(());
        };
        let mut pen = locked(pen);
        if !shared.shelf.has(Name::List(pen.claim, number))? {
            shared.expect_own().and_then(|()| pen.settle())?;
            tracing::warn!("somebody has removed the journal, so the directory is copied to the bucket anew");
            *locked(&shared.image) = Image::default();
            self.touched.extend(shared.dir.removals()?.into_iter().chain([String::new()]));
            (self.listed, pen.is_listed, self.known, self.uploaded) = Default::default();
        }
        self.list_seen_at = now;
        Ok(())
    }

    fn capture(&mut self, pen: &Mutex<Pen>) -> Result<Captured, Error> {
        let (shared, now) = (&*self.shared, self.shared.clock.monotonic());
        self.touched.extend(shared.dir.take_touched());
        let (logs, (mut capture, mut skipped, mut read)) = (shared.open_logs(), Captured::default());
        self.known.retain(|table, _| logs.contains_key(table));
        shared.expect_disk_well(shared.dir.expect_in_place())?;
        for (table, log) in &logs {
            let look = match self
                .known
                .get(table)
                .filter(|(known, _)| Some(known.generation) == log.version().map(|own| own.generation))
            {
                None => Look::First,
                Some(_) if self.touched.contains(table) => Look::Files,
                Some((known, _)) if Some(*known) == log.version() => continue,
                Some((_, read_at)) if now.saturating_sub(*read_at) >= FILES_EVERY => Look::Files,
                Some(_) => Look::Log,
            };
            locked(pen).pulse();
            match capture.add(shared, (table, log), look) {
                Ok(()) => read.extend((look > Look::Log).then(|| table.clone())),
                Err(error @ Error::Log(rtrans::Error::Poisoned(_))) if shared.settings.ack == Ack::Bucket => {
                    shared.expect_disk_well(Err(error))?;
                }
                Err(error) => drop(skipped.insert(table.clone(), error)),
            }
        }
        for table in self.touched.iter().filter(|table| !logs.contains_key(*table)) {
            if table.is_empty() {
                capture.add_root(shared)?;
            } else if !capture.add_closed(shared, table)? {
                skipped.insert(table.clone(), Error::NoStream("it is not open".to_owned()));
            }
        }
        self.touched.extend(skipped.keys().cloned());
        Ok((capture, skipped, read))
    }

    fn list(&self) -> List {
        let (claim, number) =
            self.pen.as_ref().map(|pen| locked(pen)).map_or((0, 0), |pen| (pen.claim, pen.last));
        List { claim, number, image: locked(&self.shared.image).clone() }
    }

    fn list_if_due(&mut self, round: u64) -> Option<List> {
        let last = locked(self.pen.as_ref()?).last;
        let is_due = self.shared.marks.read(|state| {
            let is_wanted = (state.swept.0 + 1..=round).contains(&state.sweep_wanted);
            let may_repeat =
                state.sweep_failure.is_some() && self.listed.is_some_and(|at| last >= at + ENTRIES_MIN);
            !state.is_sweeping
                && (is_wanted || may_repeat || last >= self.due_at || self.shared_bytes >= SHARED_BYTES_MAX)
        });
        // Two lists must not have one name.
        if !is_due || self.listed == Some(last) {
            return None;
        }
        (self.listed, self.due_at, self.shared_bytes) = (Some(last), last + ENTRIES_MAX, 0);
        self.shared.marks.change(|state| state.is_sweeping = true);
        Some(self.list())
    }

    /// Takes a last round, and says in the bucket that a successor need not wait. No change may be acknowledged from the disk
    /// after this has begun.
    pub(super) fn say_farewell(&mut self) -> Result<(), Error> {
        let shared = &*Arc::clone(&self.shared);
        self.touched.extend(shared.open_logs().into_keys());
        shared.marks.want();
        let (round, outcome) = (shared.marks.begin(), self.ship().map(Option::unwrap_or_default));
        shared.marks.end(round, outcome.clone());
        let skipped = outcome?.values().find(|why| !matches!(why, Error::NoStream(_))).cloned();
        skipped.filter(|_| shared.settings.ack == Ack::Disk).map_or(Ok(()), Err)?;
        // From here on no checkpoint changes the image.
        shared.marks.change(|state| state.over = Some(Error::Later("the daemon is stopping".to_owned())));
        let list = self.list();
        Standing { end: (list.claim, list.number), is_covered: true }.save(shared.dir.disk())?;
        shared.shelf.put(Name::Farewell(list.claim), &Draft::new(0).finish(&list))
    }
}
