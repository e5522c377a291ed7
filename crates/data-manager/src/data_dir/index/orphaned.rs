//! Recovers deletions when the snapshot of a data directory's index is lost. A scan of the directories rebuilds the
//! rest, but would bring back deleted chunks whose files still exist. Only the index's journals know of those.
//!
//! Each snapshot has a journal with the same *generation* number. A new journal starts with a *preamble*, which lists
//! the chunks that are hidden from readers at that time.

use std::collections::HashSet;

use crate::data_chunk::ChunkId;
use crate::data_dir::index::journal::{JournalEntry, decode_journal, preamble_len};
use crate::on_disk::record::{HideReason, Record};

/// Returns the chunks that were to be removed, given the journals with their generations.
///
/// The journal with the highest generation is normally current. But after a crash before its snapshot was written, it
/// has only its preamble. The previous journal then stayed in use, and has the newer records.
pub(crate) fn deletions(mut journals: Vec<(u64, Vec<u8>)>) -> HashSet<ChunkId> {
    journals.sort_unstable_by_key(|(generation, _)| *generation);
    let Some((generation, newest_journal)) = journals.pop() else { return HashSet::new() };
    let (entries, _) = decode_journal(&newest_journal, generation);
    let mut deleted = HashSet::new();
    replay_deletions(&entries, &mut deleted);
    // The highest journal has nothing but its preamble.
    if preamble_len(&entries) == entries.len()
        && let Some((generation, previous_journal)) = journals.pop()
    {
        replay_deletions(&decode_journal(&previous_journal, generation).0, &mut deleted);
    }
    deleted
}

/// Replays journal records into the set of deleted chunks.
fn replay_deletions(entries: &[JournalEntry], deleted: &mut HashSet<ChunkId>) {
    for entry in entries {
        match entry {
            JournalEntry::Hiding(HideReason::Unwanted, id) => deleted.insert(*id),
            // Only deletions need the journal, because the directories show every other state. A directory that exists
            // after a `Gone` record was put there later, and is wanted.
            JournalEntry::Publishing(Record { id, .. })
            | JournalEntry::Hiding(_, id)
            | JournalEntry::Gone(id) => deleted.remove(id),
        };
    }
}

#[cfg(test)]
#[path = "../../../tests/unit/orphaned_journals.rs"]
mod tests;
