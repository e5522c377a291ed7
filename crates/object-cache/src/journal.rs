//! `Journal`: the cache's append-only file with the metadata of the objects that were read. It is unrelated to the
//! replication journal.
//!
//! Each line records what a store reported about one object: a version, its absence, or a *denial* of access. After a
//! restart the cache restores its metadata from these lines, so readers can continue even while the store is
//! unreachable. The file is not synced: if lines are lost, some readers get an error.

use std::collections::HashSet;
use std::io;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use chrono::DateTime;
use host::{Disk, File, locked};
use object_store::ObjectMeta;
use object_store::path::Path as ObjectPath;
use serde::{Deserialize, Serialize};

use crate::eviction::PAGE_BYTES;
use crate::version::Version;

/// How long an object's earlier versions are remembered across a restart, if the journal has space. The latest
/// version of an object is remembered regardless of its age.
pub const VERSION_TIME_MAX: Duration = Duration::from_hours(24);

const NAME: &str = "versions";

/// Prefixes of the store name, for an object that does not exist or to which access is denied. Older releases ignore
/// such a line, because it seems to belong to another store.
const ABSENT: &str = "absent ";
const DENIED: &str = "refused ";

/// A longer file is not read.
const READ_BYTES_MAX: u64 = 128 << 20;

/// The state of an object, as the store reported it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ObjectState<'a> {
    Version(&'a Version),
    Absent,
    Denied,
}

/// One line of the journal, stored as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JournalLine {
    store: String,
    key: String,
    etag: String,
    size: u64,
    modified_unix_ms: i64,
    /// The Unix time of the store's response, in seconds.
    pub(crate) read_unix: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    /// The names and values of the object's headers. Values are decoded as Latin-1, so that any bytes survive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    headers: Vec<(String, String)>,
}

impl JournalLine {
    pub(crate) fn new(
        store: &str,
        location: &ObjectPath,
        state: ObjectState<'_>,
        read_unix: u64,
    ) -> JournalLine {
        let line_with_prefix = |prefix: &str| JournalLine {
            store: [prefix, store].concat(),
            key: location.to_string(),
            read_unix,
            ..JournalLine::default()
        };
        let Version { meta, headers, .. } = match state {
            ObjectState::Version(version) if version.meta.e_tag.is_some() => version,
            ObjectState::Absent => return line_with_prefix(ABSENT),
            // A version without an ETag cannot be cached, so it cancels the earlier lines like a denial does.
            ObjectState::Version(_) | ObjectState::Denied => return line_with_prefix(DENIED),
        };

        let decode_latin1 = |bytes: &[u8]| bytes.iter().copied().map(char::from).collect();
        JournalLine {
            etag: meta.e_tag.clone().unwrap_or_default(),
            size: meta.size,
            modified_unix_ms: meta.last_modified.timestamp_millis(),
            version: meta.version.clone(),
            headers: headers
                .iter()
                .map(|(name, value)| (name.to_string(), decode_latin1(value.as_bytes())))
                .collect(),
            ..line_with_prefix("")
        }
    }

    pub(crate) fn location(&self) -> Option<ObjectPath> {
        ObjectPath::parse(&self.key).ok()
    }

    pub(crate) fn is_denial(&self) -> bool {
        self.store.starts_with(DENIED)
    }

    /// Returns the version, if the object existed.
    pub(crate) fn version(self, location: ObjectPath) -> Option<Version> {
        let last_modified = DateTime::from_timestamp_millis(self.modified_unix_ms)?;
        let e_tag = Some(self.etag).filter(|etag| !etag.is_empty())?;
        let meta = ObjectMeta {
            location,
            last_modified,
            size: self.size,
            e_tag: Some(e_tag),
            version: self.version,
        };
        let encode_latin1 =
            |text: &str| text.chars().filter_map(|character| u8::try_from(character).ok()).collect();
        Some(Version::new(
            meta,
            self.headers.into_iter().map(|(name, value)| (name, encode_latin1(&value))).collect(),
        ))
    }

    /// Returns the name of the store, without a prefix.
    fn store_name(&self) -> &str {
        [ABSENT, DENIED].iter().find_map(|prefix| self.store.strip_prefix(prefix)).unwrap_or(&self.store)
    }
}

#[derive(Debug)]
pub(crate) struct Journal {
    file: File,
    append_state: Mutex<AppendState>,
}

#[derive(Debug)]
struct AppendState {
    /// The offset of the next line.
    next_offset: u64,
    /// The lines that are appended during a compaction. `None` if no compaction is due or running.
    buffered: Option<Vec<u8>>,
}

impl Journal {
    /// Opens or creates the journal, and compacts it.
    pub(crate) fn open(disk: &Disk, bytes_max: u64, now_s: u64) -> io::Result<Journal> {
        let path = Path::new(NAME);
        let file = disk.edit_file(path).or_else(|_| {
            host::if_exists(disk.remove_file(path))?;
            disk.create_file(path)
        })?;
        let journal =
            Journal { file, append_state: Mutex::new(AppendState { next_offset: 0, buffered: None }) };
        journal.compact(bytes_max, now_s);
        Ok(journal)
    }

    /// Returns the lines about a store, oldest first.
    pub(crate) fn read(&self, store: &str) -> Vec<JournalLine> {
        let text = self.file.read_all(READ_BYTES_MAX).unwrap_or_default();
        lines(&text).map(|(_, record)| record).filter(|record| record.store_name() == store).collect()
    }

    /// Appends a line. Returns true if the journal is full, in which case the caller must call [`Journal::compact`].
    ///
    /// If the line needs another disk page and `may_grow` returns false, it is dropped. A denial is written
    /// regardless, so that a restart does not restore an object to which access was revoked.
    pub(crate) fn append(
        &self,
        record: &JournalLine,
        bytes_max: u64,
        may_grow: impl FnOnce() -> bool,
    ) -> bool {
        let Ok(mut line) = serde_json::to_vec(record) else { return false };
        line.push(b'\n');

        let mut append_state = locked(&self.append_state);
        if let Some(buffered) = &mut append_state.buffered {
            buffered.append(&mut line);
            return false;
        }
        let line_end = append_state.next_offset + line.len() as u64;
        if line_end > bytes_max {
            append_state.buffered = Some(line);
            return true;
        }

        let has_space = line_end <= append_state.next_offset.next_multiple_of(PAGE_BYTES)
            || record.is_denial()
            || may_grow();
        if has_space && self.file.write_all_at(&line, append_state.next_offset).is_ok() {
            append_state.next_offset = line_end;
        }
        false
    }

    /// Rewrites the journal with the last line of each object and of each recent version. It keeps the newest of these
    /// that fit into three quarters of `bytes_max`. Blocks the thread.
    pub(crate) fn compact(&self, bytes_max: u64, now_s: u64) {
        let text = self.file.read_all(READ_BYTES_MAX).unwrap_or_default();
        let mut seen_objects = HashSet::new();
        let mut seen_versions = HashSet::new();
        let mut kept_lines = Vec::new();
        let mut space_left = bytes_max / 4 * 3;
        for (line, record) in lines(&text).rev() {
            let object = blake3::hash([record.store_name(), &record.key].join("\n").as_bytes());
            let is_recent = now_s.abs_diff(record.read_unix) < VERSION_TIME_MAX.as_secs();
            let is_last = seen_objects.insert(object);
            let is_denial = record.is_denial();
            if seen_versions.insert((object, record.etag, is_denial)) && (is_last || is_recent) {
                let Some(space_after_line) = space_left.checked_sub(line.len() as u64) else { break };
                space_left = space_after_line;
                kept_lines.push(line);
            }
        }
        kept_lines.reverse();
        let mut new_text = kept_lines.concat();

        let mut append_state = locked(&self.append_state);
        new_text.append(&mut append_state.buffered.take().unwrap_or_default());
        let written = self.file.set_len(0).and_then(|()| self.file.write_all_at(&new_text, 0));
        append_state.next_offset = written.map_or(0, |()| new_text.len() as u64);
    }
}

/// Returns each line, both raw and parsed. An incomplete line, as a power failure can leave it, is skipped.
fn lines(text: &[u8]) -> impl DoubleEndedIterator<Item = (&[u8], JournalLine)> {
    let complete_lines = text.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"));
    complete_lines.filter_map(|line| Some((line, serde_json::from_slice(line).ok()?)))
}

#[cfg(test)]
mod tests {
    use host::sim::SimDisk;

    use super::*;

    fn version(etag: &str) -> Version {
        let last_modified = DateTime::from_timestamp_millis(1_700_000_000_123).unwrap();
        let version = Some("v7".into());
        let meta =
            ObjectMeta { location: "a/b".into(), last_modified, size: 9, e_tag: Some(etag.into()), version };
        Version::new(meta, [("x-amz-meta-city".to_owned(), b"K\xf6ln".to_vec())].into_iter().collect())
    }

    #[test]
    fn what_the_store_said_last_is_known_after_a_restart() {
        let disk = SimDisk::new(1).disk();
        let [first, second] = ["1", "2"].map(version);
        let journal = Journal::open(&disk, 1 << 20, 1_000).unwrap();
        let line = |store, key: &str, state, at| JournalLine::new(store, &key.into(), state, at);
        let lines = [
            line("s", "a/b", ObjectState::Version(&first), 1_000),
            line("other", "a/b", ObjectState::Version(&first), 1_000),
            line("s", "a/b", ObjectState::Version(&second), 1_500),
            line("s", "a/b", ObjectState::Version(&second), 1_600),
            line("s", "gone", ObjectState::Absent, 1_600),
        ];
        assert!(!lines.iter().any(|line| journal.append(line, 1 << 20, || true)));
        let journal = Journal::open(&disk, 1 << 20, 1_001 + VERSION_TIME_MAX.as_secs()).unwrap();
        assert_eq!((journal.read("s"), journal.read("other")), (lines[3..].to_vec(), lines[1..2].to_vec()));
        let read = lines[3].clone().version("a/b".into()).unwrap();
        assert_eq!((read.meta, read.headers), (second.meta, second.headers));
        assert!(lines[4].clone().version("gone".into()).is_none());
    }

    #[test]
    fn a_full_journal_loses_only_its_oldest_lines() {
        let journal = Journal::open(&SimDisk::new(1).disk(), 10_000, 0).unwrap();
        for number in 0..1_000 {
            if journal.append(
                &JournalLine::new("s", &format!("{number}").into(), ObjectState::Absent, 0),
                10_000,
                || true,
            ) {
                journal.compact(10_000, 0);
            }
            let keys: Vec<usize> =
                journal.read("s").iter().map(|record| record.key.parse().unwrap()).collect();
            assert!(keys.len() > number.min(70) && keys.iter().copied().eq(number + 1 - keys.len()..=number));
            assert!(journal.file.len().unwrap() <= 10_000);
        }
    }

    #[test]
    fn a_line_of_a_released_program_is_read() {
        let line = br#"{"store":"s","key":"a","etag":"\"1\"","size":9,"modified_unix_ms":5,"read_unix":7}"#;
        let record: JournalLine = serde_json::from_slice(line).unwrap();
        assert_eq!(record.version("a".into()).unwrap().meta.size, 9);
    }
}
