//! `Labeller`: gives new files their keys, and collects the labels that a load stores before its first record.

use std::collections::BTreeSet;

use api::reports::sources::{Label, LabelRequest, encode_key};
use host::{Clock, unix_ms};
use rtrans::{SourceKey, Sources};
use streams::FileLabel;

use crate::load::cells::RowSamples;
use crate::load::identity::{Directory, FileState, Version};
use crate::load::known::{Entry, KnownFiles};
use crate::load::matching::Matching;

pub(super) struct Labeller<'a> {
    known: &'a KnownFiles,
    /// The keys of known files and of new ones.
    keys: BTreeSet<SourceKey>,
    requests: Vec<LabelRequest>,
    now_ms: u64,
}

/// A file that gets a key.
pub(super) struct NewFile<'a> {
    pub(super) path: &'a str,
    pub(super) state: &'a FileState,
    /// How many of its first records the stream has, and from which file.
    pub(super) inherited: u64,
    pub(super) inherited_from: Option<&'a Entry>,
    /// Whether the label is rejected if another load has labelled a file at this path meanwhile.
    pub(super) is_exclusive: bool,
}

impl<'a> Labeller<'a> {
    pub(super) fn new(known: &'a KnownFiles) -> Labeller<'a> {
        let keys = known.oldest_first().map(|(_, entry)| entry.key).collect();
        Labeller { known, keys, requests: Vec::new(), now_ms: unix_ms(Clock::system().wall()) }
    }

    /// Returns the key, and whether another file has begun with the same content.
    pub(super) fn add(&mut self, file: &NewFile<'_>) -> (SourceKey, bool) {
        let mut copies = (0..=u16::MAX).map(|copy| (copy, Version { copy, ..file.state.version }.encode()));
        let (copy, key) =
            copies.find(|(_, key)| self.keys.insert(*key)).expect("a stream has fewer files than keys");
        let is_exclusive = file.is_exclusive && !file.path.is_empty();
        self.requests.push(LabelRequest {
            key: encode_key(&key),
            label: self.label(file.path, file.state.clone()),
            expected: None,
            expected_at_path: is_exclusive.then(|| self.known.at_path(file.path).len()),
            inherited: file.inherited,
            inherited_from: file.inherited_from.map(|entry| encode_key(&entry.key)),
        });
        (key, copy > 0)
    }

    /// Gives a known file the label of its present version, unless it has that.
    pub(super) fn update(&mut self, entry: &Entry, path: &str, mut state: FileState) {
        state.labelled_ms = entry.state.as_ref().map_or(0, |stored| stored.labelled_ms);
        // Encoding drops what does not fit.
        let stored = FileState::decode(&fitted(path, state.clone()).encode());
        if entry.path().unwrap_or_default() != path || entry.state != stored {
            self.requests.push(self.replacement(entry, path, state));
        }
    }

    /// Notes that a file is gone, so that no later load looks for it or reports it.
    pub(super) fn close(&mut self, entry: &Entry) {
        if let Some((path, state)) = entry.path().zip(entry.state.clone()) {
            self.update(entry, path, FileState { directory: Some(Directory::CLOSED), ..state });
        }
    }

    pub(super) fn count(&self) -> usize {
        self.requests.len()
    }

    /// Forgets the labels after the first `count`, whose file is refused or untracked after all.
    pub(super) fn take_back(&mut self, count: usize) {
        self.requests.truncate(count);
    }

    /// Returns the labels to store. They include unchanged ones of files that the new files would otherwise evict, although
    /// they are still there.
    pub(super) fn finish(self, matching: &Matching<'_>) -> Vec<LabelRequest> {
        let new_files = self.keys.len() - self.known.oldest_first().len();
        let mut excess = if new_files == 0 { 0 } else { self.keys.len().saturating_sub(Sources::REMEMBERED) };
        let changed: BTreeSet<&String> = self.requests.iter().map(|request| &request.key).collect();
        let mut renewed = Vec::new();
        for (id, entry) in self.known.oldest_first() {
            if excess == 0 {
                break;
            }
            if !matching.is_claimed(id) {
                excess -= 1;
            } else if let Some(state) =
                entry.state.clone().filter(|_| !changed.contains(&encode_key(&entry.key)))
            {
                renewed.push(self.replacement(entry, entry.path().unwrap_or_default(), state));
            }
        }
        // Known files come first, because a new label may evict them.
        let (new, known): (Vec<_>, Vec<_>) =
            self.requests.into_iter().partition(|request| request.expected.is_none());
        [renewed, known, new].concat()
    }

    fn replacement(&self, entry: &Entry, path: &str, state: FileState) -> LabelRequest {
        LabelRequest {
            key: encode_key(&entry.key),
            label: self.label(path, state),
            expected: entry.label.clone(),
            ..LabelRequest::default()
        }
    }

    fn label(&self, path: &str, state: FileState) -> Label {
        Label::new(path.to_owned(), &FileState { labelled_ms: self.now_ms, ..fitted(path, state) }.encode())
    }
}

/// A very long path leaves no room for the sampled rows.
fn fitted(path: &str, state: FileState) -> FileState {
    let fits = path.len() + state.encode().len() <= FileLabel::BYTES_MAX;
    if fits { state } else { FileState { rows: RowSamples::default(), ..state } }
}
