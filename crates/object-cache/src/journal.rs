//! `Journal`: the versions that were read recently, so that their readers can continue after a restart.

use std::collections::HashSet;
use std::io;
use std::path::Path;
use std::sync::Mutex;

use chrono::DateTime;
use host::{Disk, File, locked};
use object_store::ObjectMeta;
use object_store::path::Path as ObjectPath;
use serde::{Deserialize, Serialize};

use crate::versions::VERSION_TIME_MAX;

const NAME: &str = "versions";

/// Precedes the name of the store if the object does not exist.
const ABSENT: &str = "absent ";

/// At this length the journal is emptied. Readers whose versions were lost with it have to begin again after
/// a restart.
const BYTES_MAX: u64 = 64 << 20;

/// A version that a reader has begun with, as a line of JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Noted {
    pub(crate) store: String,
    key: String,
    etag: String,
    size: u64,
    modified_unix_ms: i64,
    pub(crate) read_unix: u64,
}

impl Noted {
    pub(crate) fn new(store: &str, meta: &ObjectMeta, now_s: u64) -> Option<Noted> {
        Some(Noted {
            store: store.to_owned(),
            key: meta.location.to_string(),
            etag: meta.e_tag.clone()?,
            size: meta.size,
            modified_unix_ms: meta.last_modified.timestamp_millis(),
            read_unix: now_s,
        })
    }

    /// Returns an entry for an object that does not exist. Earlier versions of this program do not know such
    /// entries, and ignore them because they seem to belong to another store.
    pub(crate) fn absence(store: &str, location: &ObjectPath, now_s: u64) -> Noted {
        let (store, key) = (format!("{ABSENT}{store}"), location.to_string());
        Noted { store, key, etag: String::new(), size: 0, modified_unix_ms: 0, read_unix: now_s }
    }

    /// Returns the object if the entry belongs to this store. If the object existed, its metadata is
    /// included.
    pub(crate) fn of(&self, store: &str) -> Option<(ObjectPath, Option<ObjectMeta>)> {
        let location = ObjectPath::parse(&self.key).ok()?;
        if self.store.strip_prefix(ABSENT) == Some(store) {
            return Some((location, None));
        }
        let meta = ObjectMeta {
            location: location.clone(),
            last_modified: DateTime::from_timestamp_millis(self.modified_unix_ms)?,
            size: self.size,
            e_tag: Some(self.etag.clone()),
            version: None,
        };
        (self.store == store).then_some((location, Some(meta)))
    }
}

/// The file. If a part of it is lost, some readers get an error, or have to begin again.
#[derive(Debug)]
pub(crate) struct Journal {
    file: File,
    end: Mutex<u64>,
}

impl Journal {
    /// Creates a new journal with those entries of the previous one that are still useful, and returns them.
    pub(crate) fn open(disk: &Disk, now_s: u64) -> io::Result<(Journal, Vec<Noted>)> {
        let noted: Vec<Noted> = read(disk).unwrap_or_default();
        let is_of_use = |noted: &Noted| now_s.abs_diff(noted.read_unix) < VERSION_TIME_MAX.as_secs();
        // Only the last line of each version counts.
        let mut known = HashSet::new();
        let is_last =
            |noted: &Noted| known.insert((noted.store.clone(), noted.key.clone(), noted.etag.clone()));
        let mut noted: Vec<Noted> = noted.into_iter().rev().filter(is_of_use).filter(is_last).collect();
        noted.reverse();
        host::if_there(disk.remove_file(Path::new(NAME)))?;
        let journal = Journal { file: disk.create_file(Path::new(NAME))?, end: Mutex::new(0) };
        for noted in &noted {
            journal.note(noted);
        }
        Ok((journal, noted))
    }

    pub(crate) fn note(&self, noted: &Noted) {
        let Ok(mut line) = serde_json::to_vec(noted) else { return };
        line.push(b'\n');
        let mut end = locked(&self.end);
        // Nearly all entries are out of date.
        if *end >= BYTES_MAX && self.file.set_len(0).is_ok() {
            *end = 0;
        }
        if self.file.write_all_at(&line, *end).is_ok() {
            *end += line.len() as u64;
        }
    }
}

fn read(disk: &Disk) -> Option<Vec<Noted>> {
    let text = disk.open_file(Path::new(NAME)).and_then(|file| file.read_all(2 * BYTES_MAX)).ok()?;
    // A power cut may have left an incomplete line, which is skipped.
    Some(text.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect())
}

#[cfg(test)]
mod tests {
    use host::sim::SimDisk;

    use super::*;

    #[test]
    fn what_was_read_of_late_is_known_after_a_restart() {
        let disk = SimDisk::new(1).disk();
        let meta = ObjectMeta {
            location: "a/b".into(),
            last_modified: DateTime::from_timestamp_millis(1_700_000_000_123).unwrap(),
            size: 9,
            e_tag: Some("\"1\"".into()),
            version: None,
        };
        let (journal, before) = Journal::open(&disk, 1_000).unwrap();
        assert_eq!(before, []);
        journal.note(&Noted::new("old", &meta, 1_000).unwrap());
        journal.note(&Noted::new("new", &meta, 1_500).unwrap());
        journal.note(&Noted::new("new", &meta, 1_600).unwrap());
        journal.note(&Noted::absence("new", &"gone".into(), 1_600));
        let (_, noted) = Journal::open(&disk, 1_001 + VERSION_TIME_MAX.as_secs()).unwrap();
        let of = |store| noted.iter().filter_map(|noted| noted.of(store)).collect::<Vec<_>>();
        assert_eq!(of("new"), [(meta.location.clone(), Some(meta)), ("gone".into(), None)]);
        assert_eq!(of("old"), []);
    }
}
