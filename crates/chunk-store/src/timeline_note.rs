//! `TimelineNote`: an object in `timelines/` that says which log may continue after a chunk, and at which record.
//!
//! A timeline is the records that one writer appends between two rollbacks. It identifies a log. The manifest's
//! digest of the last record cannot do that, because two logs may end with equal records.
//!
//! The sealer writes a note before each manifest, and [`Origin`](crate::Origin) compares it with a log. A note's name
//! is the digest of the chunk's last record, followed by the timeline.

use bytes::Bytes;
use rtrans::{Place, TransId};
use serde::{Deserialize, Serialize};
use versioned::Format;

use crate::checksum;
use crate::error::Error;
use crate::history::History;
use crate::manifest::Manifest;
use crate::store::Store;

/// The directory of the notes.
pub(crate) const TIMELINES: &str = "timelines";

const FORMAT: Format = Format::new("timeline note", 1);

/// Ample for the longest history.
const BYTES_MAX: u64 = 1 << 20;

/// The content of a note. The fields are sorted by their JSON keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TimelineNote {
    /// The id of the chunk; empty if an earlier version wrote the note.
    pub(crate) chunk: String,
    /// Whether the previous chunk had a note. That note is only deleted after this chunk's manifest was written.
    #[serde(rename = "follows_note")]
    pub(crate) previous_has_note: bool,
    /// Which records of which timelines are sealed.
    pub(crate) history: History,
    /// Whether the log was declared to continue the store, as by `loghold store continue`. Otherwise the chunk was
    /// sealed from it.
    pub(crate) is_continuation: bool,
    /// The log id of the first record after the chunk.
    pub(crate) next: u64,
    /// The number of the chunk's manifest.
    pub(crate) sequence: u64,
    /// The timeline that identifies the log: on it, the log had all records before `next`. Every log has timeline 0,
    /// so that one identifies nothing.
    pub(crate) timeline: u64,
    /// In a continuation with timeline 0: the id and the digest of a record that identifies the log instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) witness: Option<(u64, String)>,
}

impl TimelineNote {
    /// Reads a note of this chunk. If its content is empty or corrupt, the note is derived from its name. Returns
    /// `None` if the note is missing, or if neither its content nor its name is usable.
    pub(crate) fn read(store: &Store, name: &str, chunk: &Manifest) -> Result<Option<TimelineNote>, Error> {
        let Some(bytes) = read_bytes(store, name)? else { return Ok(None) };
        Ok(TimelineNote::decode(name, &bytes)?.or_else(|| TimelineNote::of_name(name, chunk)))
    }

    /// Reads the note of an unknown chunk. Returns `None` if it is missing, corrupt, or an empty note of an earlier
    /// version.
    pub(crate) fn read_any(store: &Store, name: &str) -> Result<Option<TimelineNote>, Error> {
        let Some(bytes) = read_bytes(store, name)? else { return Ok(None) };
        TimelineNote::decode(name, &bytes)
    }

    /// Returns [`Error::Damaged`] if a note of this chunk fails its checksum. Readers ignore the content of such a
    /// note.
    pub(crate) fn ensure_intact(store: &Store, chunk: &Manifest) -> Result<(), Error> {
        for name in
            store.place().list(TIMELINES, "")?.iter().filter(|name| name.starts_with(&chunk.last_record))
        {
            if read_bytes(store, name)?.is_some_and(|bytes| checksum::strip(&bytes).is_err()) {
                let what = "it does not match its checksum; no rows are lost, and the next chunk gets a new timeline \
                    file";
                return Err(Error::damaged(format!("{TIMELINES}/{name}"), what));
            }
        }
        Ok(())
    }

    fn decode(name: &str, bytes: &[u8]) -> Result<Option<TimelineNote>, Error> {
        Error::skip_corrupt(format!("{TIMELINES}/{name}"), checksum::decode(FORMAT, bytes))
    }

    /// Derives a note from its name, which ends with the timeline. Earlier versions wrote only such names, with empty
    /// objects.
    fn of_name(name: &str, chunk: &Manifest) -> Option<TimelineNote> {
        let timeline = name.strip_prefix(&chunk.last_record)?.strip_prefix('-')?.parse().ok()?;
        let last = TransId::new(chunk.last_transid)?;
        Some(TimelineNote {
            chunk: String::new(),
            previous_has_note: false,
            history: History::of_last(Place::new(last, timeline)),
            is_continuation: false,
            next: last.next().get(),
            sequence: chunk.sequence,
            timeline,
            witness: None,
        })
    }

    /// Writes the note, and returns its name.
    pub(crate) fn write(&self, store: &Store, chunk: &Manifest) -> Result<String, Error> {
        let name = format!("{}-{}", chunk.last_record, self.timeline);
        // Earlier versions skip a name that does not end with the timeline.
        let name = if self.is_continuation { format!("{name}-continues-{}", self.next) } else { name };
        let mut bytes = serde_json::to_vec(self).expect("numbers and texts become JSON");
        bytes.push(b'\n');
        store.place().put(&format!("{TIMELINES}/{name}"), checksum::add(&bytes).into())?;
        Ok(name)
    }

    /// Returns the record of the log that follows the chunk.
    pub(crate) fn next(&self) -> TransId {
        TransId::new(self.next).unwrap_or(TransId::FIRST)
    }
}

fn read_bytes(store: &Store, name: &str) -> Result<Option<Bytes>, Error> {
    store.place().get(&format!("{TIMELINES}/{name}"), BYTES_MAX)
}
