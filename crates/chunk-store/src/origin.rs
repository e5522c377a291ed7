//! `Origin`: decides whether a log belongs to a store, and where it continues after the sealed records. Sealers,
//! readers and followers all use it, so that none of them combines a log and a store whose histories have diverged.
//!
//! It compares the log's timelines with the *notes* of the *head*, the store's last sealed chunk. A note is an object
//! in `timelines/` that says which log may continue after a chunk, and at which record. The sealer writes one with
//! each chunk. A *continuation* is a note that is added later, to let another log continue the store. There, a log
//! without timelines is identified by a *witness*: the id and digest of one of its records.

use std::collections::BTreeMap;

use rtrans::{Likeness, Place, Reader, TransId};

use crate::chain::ManifestChain;
use crate::error::{Error, Halt};
use crate::history::{History, Timelines};
use crate::log_identity::{has_last_record, has_record, record_digest};
use crate::manifest::{Manifest, manifest_name};
use crate::store::Store;
use crate::timeline_note::{TIMELINES, TimelineNote};

/// How often the store is read, if a sealer keeps adding chunks in the meantime.
const ATTEMPTS_MAX: usize = 64;

/// How many notes of other chunks are checked for evidence of a missing manifest.
const OTHER_NOTES_MAX: usize = 64;

/// The timeline notes of the last sealed chunk. Chunks of the first releases have none.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// Whether the notes were read. It is false in the default value.
    is_read: bool,
    /// The id of the head when the notes were read.
    head: Option<String>,
    /// The notes with their names.
    notes: Vec<(String, TimelineNote)>,
    /// The sequence number of a manifest that was written, but no longer exists.
    missing: Option<u64>,
    /// The names of the notes that existed when the missing manifest was detected.
    evidence_notes: Vec<String>,
}

/// How a log relates to the sealed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Join {
    /// The log continues the store with this record. Its number in the store may differ from its id in the log.
    At(TransId),
    /// All records of the log are sealed, and the store has more. The log may be a replica that is still catching up.
    Behind,
}

impl Origin {
    /// Reads the notes of the chain's last chunk. This may read new manifests.
    ///
    /// # Errors
    /// Those of [`ManifestChain::refresh`].
    pub fn of(chain: &mut ManifestChain) -> Result<Origin, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let store = chain.store();
            let head = chain.head();
            let names = store.place().list(TIMELINES, "")?;
            let mut origin = Origin { is_read: true, head: id_of(head), ..Origin::default() };
            if let Some(head) = head {
                for name in names.iter().filter(|name| name.starts_with(&head.last_record)) {
                    if let Some(note) = TimelineNote::read(store, name, head)? {
                        origin.notes.push((name.clone(), note));
                    }
                }
            }

            // A sealer deletes a chunk's notes after it has published the next chunk, so they are only complete if the
            // head is unchanged.
            if !names.is_empty() {
                chain.refresh()?;
            }
            // If the head has no notes, later chunks may have been sealed, and their manifests lost.
            if id_of(chain.head()) == origin.head && origin.notes.is_empty() {
                origin.missing = missing_manifest(chain, &names)?;
                if origin.missing.is_some() {
                    origin.evidence_notes = names;
                }
            }
            if id_of(chain.head()) == origin.head {
                return Ok(origin);
            }
        }
        Err(too_many_races())
    }

    /// Returns whether these are the notes of the chain's last chunk, so that they need not be read again.
    pub fn is_of(&self, chain: &ManifestChain) -> bool {
        self.is_read && self.missing.is_none() && self.head == id_of(chain.head())
    }

    /// Checks that the store has not lost its newest manifests, as far as the notes show. Call it before writing a
    /// manifest, which would otherwise take the number of a lost one.
    ///
    /// # Errors
    /// [`Error::Damaged`].
    pub fn ensure_complete(&self) -> Result<(), Error> {
        let Some(sequence) = self.missing else { return Ok(()) };
        let what = "it is missing: a file in timelines/ shows that the store had more chunks";
        Err(Error::damaged(manifest_name(sequence), what))
    }

    /// Like [`Origin::ensure_complete`], for a reader that has only the store and no log. This may read new manifests.
    ///
    /// # Errors
    /// [`Error::Damaged`], or a transient [`Error::Store`].
    pub fn ensure_all_manifests(chain: &mut ManifestChain) -> Result<(), Error> {
        match Origin::of(chain) {
            // A reader's credentials may not permit reading the notes.
            Err(Error::Store { is_transient: false, .. }) => Ok(()),
            origin => origin?.ensure_complete(),
        }
    }

    /// Deletes the notes that are evidence of lost manifests, after an operator has accepted the loss.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn forget_missing(&self, store: &Store) -> Result<(), Error> {
        // The pattern matches the names of notes, so that foreign files stay.
        let mut notes = self.evidence_notes.iter().filter(|name| host::OwnNames(&["%-#*"]).has_file(name));
        notes.try_for_each(|name| store.place().remove(&format!("{TIMELINES}/{name}")))
    }

    /// Finds where a log continues after the chain. If the two do not match, the store is read again, because a sealer
    /// may have sealed and trimmed records meanwhile. An empty store starts with the first record that the log still
    /// has.
    ///
    /// # Errors
    /// [`Halt::LogDiffers`] when the log has records of another history; errors of the store and the log.
    pub fn join(&mut self, chain: &mut ManifestChain, log: &Reader) -> Result<Join, Error> {
        if !self.is_of(chain) {
            *self = Origin::of(chain)?;
        }

        for attempt in 0..ATTEMPTS_MAX {
            let next = log.next_id();
            let comparison = match chain.head() {
                Some(head) => self.compare(head, log),
                None => Ok(log.first_id()),
            };
            // A mismatch, or trimmed records that seem unsealed, may only mean that the chain or the notes are
            // outdated.
            let is_in_doubt = match comparison {
                Ok(join_id) => join_id < log.first_id() || (self.head.is_none() && join_id > TransId::FIRST),
                Err(Error::Halted(_)) => true,
                Err(error) => return Err(error),
            };

            let compared_head = self.head.clone();
            if is_in_doubt {
                chain.refresh()?;
            }
            if id_of(chain.head()) != compared_head
                || (is_in_doubt && compared_head.is_some() && attempt == 0)
            {
                *self = Origin::of(chain)?;
                continue;
            }

            let sealed_before = || self.history().sealed_before(Timelines { starts: &log.timelines(), next });
            return match comparison {
                Err(_) if sealed_before() == next => Ok(Join::Behind),
                comparison => comparison.map(Join::At),
            };
        }
        Err(too_many_races())
    }

    /// Returns the record of a log that follows the last chunk, without a request to the store. This works even
    /// if the chunk's records were trimmed.
    ///
    /// # Errors
    /// [`Halt::LogDiffers`] when the log does not continue this chunk; [`Error::Log`].
    pub fn compare(&self, head: &Manifest, log: &Reader) -> Result<TransId, Error> {
        let sealed = TransId::new(head.last_transid).unwrap_or(TransId::FIRST);
        // A sealer that lost a race leaves its note behind, and its chunk may end with an equal record. So the notes of
        // other chunks are only used if the head has none of its own.
        let is_sealing_note_of_head = |note: &TimelineNote| note.chunk == head.chunk && !note.is_continuation;
        let has_sealing_note = self.notes().any(is_sealing_note_of_head);
        let mut join_id = None;
        for note in self.notes().filter(|note| note.chunk == head.chunk || !has_sealing_note) {
            if join_id < Some(note.next()) && matches_log(note, head, log)? {
                join_id = Some(note.next());
            }
        }
        // No sealer has written a note, as in the first releases. Then only the last record identifies the log.
        if join_id.is_none() && self.notes().all(|note| note.is_continuation) {
            join_id = has_last_record(head, log, sealed)?.then(|| sealed.next());
        }
        join_id.ok_or_else(|| Halt::LogDiffers { sealed, last: log.last() }.into())
    }

    /// Writes the note that says which log the next chunk is sealed from, and returns that chunk's origin. `last` is
    /// the id and timeline of its last record in the log. Call it before the chunk's manifest is written.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn note(&self, store: &Store, chunk: &Manifest, log: &Reader, last: Place) -> Result<Origin, Error> {
        let mut origin = Origin { is_read: true, head: id_of(Some(chunk)), ..Origin::default() };
        let has_same_ids = last.id.get() == chunk.last_transid;
        // Timeline 0 exists in every log, so such a note would say nothing.
        if last.timeline() == 0 && has_same_ids {
            return Ok(origin);
        }

        let timelines = Timelines { starts: &log.timelines(), next: last.id.next() };
        let note = TimelineNote {
            chunk: chunk.chunk.clone(),
            previous_has_note: !self.notes.is_empty(),
            history: self.history().with(timelines, has_same_ids),
            is_continuation: false,
            next: last.id.next().get(),
            sequence: chunk.sequence,
            timeline: last.timeline(),
            witness: None,
        };

        match note.write(store, chunk) {
            Ok(name) => origin.notes.push((name, note)),
            // Credentials from the first releases, which wrote no notes, may not permit this write. The log is then
            // identified by its last record, which needs equal ids. Those releases wrote only manifests of version 1.
            Err(error) if has_same_ids && !error.is_transient() && chunk.version == 1 => {}
            Err(error) => return Err(error),
        }
        Ok(origin)
    }

    /// Returns the first record of a log that is not in the store. `None` if the notes cannot prove which one it
    /// is.
    pub fn first_unsealed(&self, log: &Reader) -> Option<TransId> {
        let next = log.next_id();
        self.history().first_unsealed(Timelines { starts: &log.timelines(), next })
    }

    /// Declares that a log continues the store with the record `next`, which gets the number after the last sealed one.
    /// Writing the note is the commit point. The note is only valid while `head` is the last chunk.
    ///
    /// # Errors
    /// [`Error::Plan`] for an empty log of format 1, which has nothing that identifies it; errors of the store and
    /// the log.
    pub fn continue_with(
        &self,
        store: &Store,
        head: &Manifest,
        log: &Reader,
        next: TransId,
    ) -> Result<(), Error> {
        let timeline = log.place(next).timeline();
        let witness = if timeline == 0 { witness(log, next)? } else { None };
        let note = self.continuation(head, Timelines { starts: &log.timelines(), next }, timeline);
        TimelineNote { witness, ..note }.write(store, head).map(drop)
    }

    /// Declares that a log which is behind the store will get the missing ids on a new `timeline`. They count as sealed
    /// from now on, and the log continues the store once it has all of them.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn continue_after_catch_up(
        &self,
        store: &Store,
        head: &Manifest,
        log: &Reader,
        timeline: u64,
    ) -> Result<(), Error> {
        let mut starts = log.timelines();
        starts.push(Place::new(log.next_id(), timeline));
        let next = TransId::after(TransId::new(head.last_transid));
        self.continuation(head, Timelines { starts: &starts, next }, timeline).write(store, head).map(drop)
    }

    fn continuation(&self, head: &Manifest, log: Timelines<'_>, timeline: u64) -> TimelineNote {
        TimelineNote {
            chunk: head.chunk.clone(),
            previous_has_note: false,
            history: self.history().with(log, false),
            is_continuation: true,
            next: log.next.get(),
            sequence: head.sequence,
            timeline,
            witness: None,
        }
    }

    /// Returns the last sealed record of each timeline that the notes know, by its id in the log.
    pub fn sealed_timelines(&self) -> BTreeMap<u64, u64> {
        self.history().into_sealed()
    }

    /// Deletes the notes. Call it after the next chunk was published.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn forget(&self, store: &Store) -> Result<(), Error> {
        self.notes.iter().try_for_each(|(name, _)| store.place().remove(&format!("{TIMELINES}/{name}")))
    }

    fn notes(&self) -> impl Iterator<Item = &TimelineNote> {
        self.notes.iter().map(|(_, note)| note)
    }

    /// Merges the histories of the notes. As in [`Origin::compare`], notes of other chunks only count if the sealer
    /// wrote none for the head.
    fn history(&self) -> History {
        let is_of_head = |note: &TimelineNote| Some(&note.chunk) == self.head.as_ref();
        let has_sealing_note = self.notes().any(|note| is_of_head(note) && !note.is_continuation);
        let notes = self.notes().filter(|note| is_of_head(note) || !has_sealing_note);
        notes.fold(History::default(), |merged, note| merged.merge(&note.history))
    }
}

/// Returns true if a log is the one that a note describes.
fn matches_log(note: &TimelineNote, head: &Manifest, log: &Reader) -> Result<bool, Error> {
    let last_sealed = note.next().previous();
    let likeness = log.look(Place::new(last_sealed.unwrap_or(TransId::FIRST), note.timeline))?;
    let has_timeline = match likeness {
        Likeness::Same => true,
        Likeness::Until(last_shared) => last_shared >= last_sealed,
        Likeness::Other => false,
    };

    match last_sealed {
        _ if !has_timeline => Ok(false),
        // A program that does not keep timelines may have written to the log, so the record is compared too.
        Some(last_sealed) if !note.is_continuation => has_last_record(head, log, last_sealed),
        // A copy of the log may have the same timeline, but more or fewer of the sealed records.
        _ => {
            if let Some((id, digest)) = &note.witness
                && !has_record(log, TransId::new(*id).unwrap_or(TransId::FIRST), digest)?
            {
                return Ok(false);
            }
            let next = log.next_id();
            let sealed_before = note.history.sealed_before(Timelines { starts: &log.timelines(), next });
            Ok((sealed_before..=next).contains(&note.next()))
        }
    }
}

/// Returns the id and digest of an intact record, which identifies a log without timelines.
fn witness(log: &Reader, next: TransId) -> Result<Option<(u64, String)>, Error> {
    let newest_first = log.last().map(|last| log.scan_rev(..=last.min(next)));
    let newest_intact =
        newest_first.into_iter().flatten().find(|read| !matches!(read, Err(rtrans::Error::Corrupt(_))));
    match newest_intact.transpose()? {
        Some(record) => Ok(Some((record.id.get(), record_digest(record.id, record.type_no, &record.bytes)))),
        // The log's first record will start a timeline, and the history excludes the logs that were sealed before.
        None if log.parameters().format_version > 1 => Ok(None),
        None => Err(Error::plan("log", "a format 1 log is identified by its records: append a record first")),
    }
}

/// Returns the chain's next sequence number, if one of the notes `names` proves that a manifest with this number was
/// written, and so is lost. Call it if the head has no note.
fn missing_manifest(chain: &mut ManifestChain, names: &[String]) -> Result<Option<u64>, Error> {
    let next_sequence = chain.next_sequence();
    for name in names.iter().take(OTHER_NOTES_MAX) {
        let proves_it_was_written = |note: TimelineNote| {
            note.sequence > next_sequence || (note.sequence == next_sequence && note.previous_has_note)
        };
        if TimelineNote::read_any(chain.store(), name)?.is_some_and(proves_it_was_written) {
            // The note may be newer than the chain.
            chain.refresh()?;
            return Ok((chain.next_sequence() == next_sequence).then_some(next_sequence));
        }
    }
    Ok(None)
}

fn id_of(chunk: Option<&Manifest>) -> Option<String> {
    chunk.map(|chunk| chunk.chunk.clone())
}

fn too_many_races() -> Error {
    let what = "comparing the log with the store: a sealer kept adding chunks".to_owned();
    Error::Store { what, is_transient: true }
}
