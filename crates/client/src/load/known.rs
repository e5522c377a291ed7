//! `KnownFiles`: the files that a stream remembers.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use api::reports::sources::{Label, SourcesReport, decode_key};
use rtrans::{SourceKey, SourceProgress, Sources};

use crate::load::identity::{Content, FileState, Inode, Split, Version};

/// One file. It keeps its key while it grows, and its label follows it.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) key: SourceKey,
    pub(super) progress: SourceProgress,
    /// The id of its last record in the stream, if that is known.
    pub(super) last_record: Option<u64>,
    /// The last version that a load has seen. Without a label, that is the first.
    pub(super) version: Version,
    pub(super) label: Option<Label>,
    pub(super) state: Option<FileState>,
}

/// The position of an entry. A higher one was loaded or labelled later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EntryId(usize);

#[derive(Debug, Default)]
pub(super) struct KnownFiles {
    entries: Vec<Entry>,
    by_content: BTreeMap<Content, Vec<EntryId>>,
    by_path: HashMap<String, Vec<EntryId>>,
    by_inode: BTreeMap<Inode, Vec<EntryId>>,
    lengths_by_head: BTreeMap<u32, BTreeSet<u64>>,
    pub(super) is_incomplete: bool,
    pub(super) is_progress_lost: bool,
    pub(super) consumers: Vec<String>,
}

impl Entry {
    /// Returns `None` for a file that version 0.1.5 has loaded, or that was redirected to stdin.
    pub(super) fn path(&self) -> Option<&str> {
        self.label.as_ref().map(|label| label.path.as_str()).filter(|path| !path.is_empty())
    }

    /// Returns whether its last version has records that the stream lacks. `splits` is [`Split::all`].
    pub(super) fn is_unfinished(&self, splits: &BTreeMap<u16, Split>) -> bool {
        let waits = splits.get(&self.version.split).is_some_and(|split| split.has_open_record);
        waits || self.progress.records < self.version.records
    }

    pub(super) fn inode(&self) -> Option<Inode> {
        self.state.as_ref().map(|state| state.inode)
    }
}

impl From<SourcesReport> for KnownFiles {
    fn from(report: SourcesReport) -> KnownFiles {
        let SourcesReport { sources, is_incomplete, is_progress_lost, consumers, .. } = report;
        let mut known = KnownFiles { is_incomplete, is_progress_lost, consumers, ..KnownFiles::default() };
        for source in sources {
            let Some(key) = decode_key(&source.key) else { continue };
            let state = source
                .label
                .as_ref()
                .and_then(Label::decode)
                .and_then(|label| FileState::decode(&label.state));
            let Some(version) = state.as_ref().map(|state| state.version).or(Version::decode(&key)) else {
                continue;
            };
            let progress = SourceProgress { records: source.records, is_doubtful: source.is_doubtful };
            known.add(Entry {
                key,
                progress,
                last_record: source.last_record,
                version,
                label: source.label,
                state,
            });
        }
        known
    }
}

impl KnownFiles {
    fn add(&mut self, entry: Entry) {
        let id = EntryId(self.entries.len());
        let content = entry.version.content;
        self.by_content.entry(content).or_default().push(id);
        self.lengths_by_head.entry(content.head).or_default().insert(content.bytes);
        if let Some(label) = &entry.label {
            self.by_path.entry(label.path.clone()).or_default().push(id);
        }
        if let Some(state) = &entry.state {
            self.by_inode.entry(state.inode).or_default().push(id);
        }
        self.entries.push(entry);
    }

    pub(super) fn get(&self, id: EntryId) -> &Entry {
        self.entries.get(id.0).expect("an id is a position in the list")
    }

    /// Returns the entries in the order in which the stream would forget them.
    pub(super) fn oldest_first(&self) -> impl ExactSizeIterator<Item = (EntryId, &Entry)> {
        self.entries.iter().enumerate().map(|(position, entry)| (EntryId(position), entry))
    }

    /// Returns the time before which a file may have been loaded although the stream does not remember it.
    pub(super) fn forgotten_before(&self) -> Option<Duration> {
        let oldest = self.entries.first().filter(|_| self.entries.len() >= Sources::REMEMBERED)?;
        oldest
            .state
            .as_ref()
            .map(|state| Duration::from_millis(state.labelled_ms))
            .filter(|time| !time.is_zero())
    }

    pub(super) fn with_content(&self, content: &Content) -> &[EntryId] {
        self.by_content.get(content).map_or(&[], Vec::as_slice)
    }

    pub(super) fn at_path(&self, path: &str) -> &[EntryId] {
        self.by_path.get(path).map_or(&[], Vec::as_slice)
    }

    pub(super) fn with_inode(&self, inode: Inode) -> &[EntryId] {
        self.by_inode.get(&inode).filter(|_| inode.is_unique()).map_or(&[], Vec::as_slice)
    }

    /// Returns the Parquet files with these bytes that version 0.1.5 has loaded from `key=value` directories.
    pub(super) fn in_partitions(&self, content: Content) -> impl Iterator<Item = EntryId> {
        let similar = self.by_content.range(content.in_any_partition());
        let others = similar.filter(move |(other, _)| other.bytes == content.bytes && **other != content);
        others.flat_map(|(_, ids)| ids).copied()
    }

    /// Returns the lengths of the known files that a file with this head may begin with, in order.
    pub(super) fn lengths(&self, head: u32) -> impl Iterator<Item = u64> {
        let heads = [Some(0), Some(head).filter(|head| *head != 0)];
        heads.into_iter().filter_map(|head| self.lengths_by_head.get(&head?)).flatten().copied()
    }
}
