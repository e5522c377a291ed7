//! Finds the deletions in journals whose snapshot is lost. Pure.

use std::collections::HashSet;

use crate::data_chunk::ChunkId;
use crate::data_dir::index::journal::{JournalEntry, begun_len, decode_journal};
use crate::on_disk::record::{Hidden, Record};

/// Returns the chunks that were to be removed, given the journals with their generations.
///
/// The journal with the highest generation counts. But a crash may have come before its snapshot was written.
/// Then it has only the records that every journal begins with, and the previous journal stayed in use, so
/// the records in that one are newer.
pub(crate) fn deletions(mut journals: Vec<(u64, Vec<u8>)>) -> HashSet<ChunkId> {
    journals.sort_unstable_by_key(|(generation, _)| *generation);
    let Some((generation, highest)) = journals.pop() else { return HashSet::new() };
    let (entries, _) = decode_journal(&highest, generation);
    let mut deleted = HashSet::new();
    follow_deletions(&entries, &mut deleted);
    // The highest journal has only the records that every journal begins with.
    if begun_len(&entries) == entries.len()
        && let Some((generation, before)) = journals.pop()
    {
        follow_deletions(&decode_journal(&before, generation).0, &mut deleted);
    }
    deleted
}

/// Updates the chunks that are to be removed by the records that follow.
fn follow_deletions(entries: &[JournalEntry], deleted: &mut HashSet<ChunkId>) {
    for entry in entries {
        match entry {
            JournalEntry::Hiding(Hidden::Unwanted, id) => deleted.insert(*id),
            // The state of chunks that are not to be removed can be seen in the directories. If there is a
            // directory again after the end of a chunk, it was put there later and is wanted.
            JournalEntry::Publishing(Record { id, .. })
            | JournalEntry::Hiding(_, id)
            | JournalEntry::Gone(id) => deleted.remove(id),
        };
    }
}

#[cfg(test)]
#[path = "../../../tests/unit/orphaned_journals.rs"]
mod tests;
