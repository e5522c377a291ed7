//! `ChainState`: the state machine of a manifest chain. It applies entries in order, validates each against the earlier
//! ones, and tracks which chunks are live. Pure.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use crate::entry::{Entry, Mark};
use crate::epoch::{Epoch, VERSION};
use crate::manifest::{Manifest, manifest_name, split_epoch};
use crate::summary::Summary;

#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    /// The manifests of the loaded epoch and all later ones, ordered by sequence number.
    pub(crate) manifests: Vec<Manifest>,
    /// The summaries, by chunk directory.
    pub(crate) summaries: HashMap<String, Arc<Summary>>,
    /// The sequence number of the last entry.
    pub(crate) length: u64,
    /// The digest of the last entry.
    pub(crate) digest: Option<String>,
    /// The indices in `manifests` of the sealed chunks. The others are compactions.
    pub(crate) sealed: Vec<usize>,
    /// The indices of the chunks that make up the dataset, in the order of their blocks and records.
    pub(crate) live: Vec<usize>,
    /// `None` before the first epoch.
    pub(crate) start: Option<Start>,
}

/// The state right after the last epoch marker. `head` and `live` are indices in `manifests`.
#[derive(Clone, Debug)]
pub(crate) struct Start {
    pub(crate) epoch: u64,
    pub(crate) mark: u64,
    pub(crate) first_mark: u64,
    pub(crate) digest: String,
    head: usize,
    live: Vec<usize>,
}

impl Ledger {
    /// Returns the state at the start of an epoch.
    pub(crate) fn at(Epoch { chunks, digest, first_mark, head, mark, number, .. }: Epoch) -> Ledger {
        let order: Vec<u64> = chunks.iter().map(|(chunk, _)| chunk.sequence).collect();
        let head_sequence = head.sequence;
        let mut manifests = vec![head];
        let mut summaries = HashMap::new();
        for (chunk, summary) in chunks {
            summaries.extend(summary.map(|summary| (chunk.path.clone(), Arc::new(summary))));
            manifests.push(chunk);
        }
        manifests.sort_by_key(|chunk| chunk.sequence);
        manifests.dedup_by_key(|chunk| chunk.sequence);

        let place = |sequence: u64| manifests.partition_point(|chunk| chunk.sequence < sequence);
        let head = place(head_sequence);
        let live: Vec<usize> = order.into_iter().map(place).collect();
        let start =
            Start { epoch: number, mark, first_mark, digest: digest.clone(), head, live: live.clone() };
        Ledger {
            manifests,
            summaries,
            length: mark,
            digest: Some(digest),
            sealed: vec![head],
            live,
            start: Some(start),
        }
    }

    /// Returns the snapshot of the state at the start of the current epoch.
    pub(crate) fn epoch_start(&self) -> Option<Epoch> {
        let Start { epoch, mark, first_mark, digest, head, live } = self.start.clone()?;
        let chunks = live.into_iter().filter_map(|place| self.manifests.get(place));
        let chunks = chunks
            .map(|chunk| (chunk.clone(), self.summaries.get(&chunk.path).map(|own| Summary::clone(own))));
        let chunks = chunks.collect();
        let head = self.manifests.get(head)?.clone();
        Some(Epoch { chunks, digest, first_mark, head, mark, number: epoch, version: VERSION, written_ms: 0 })
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.start.as_ref().map_or(0, |start| start.epoch)
    }

    pub(crate) fn head(&self) -> Option<&Manifest> {
        // A compaction contains old records only, so it is never the head, even if its manifest is the last.
        self.manifests.get(*self.sealed.last()?)
    }

    pub(crate) fn numbered(&self, sequence: u64) -> Option<&Manifest> {
        self.manifests.get(self.manifests.binary_search_by_key(&sequence, |chunk| chunk.sequence).ok()?)
    }

    /// Appends an entry with this digest, or returns which rule it breaks.
    pub(crate) fn take(&mut self, entry: Entry, digest: String) -> Result<(), String> {
        let replaced = self.check(&entry)?;
        match entry {
            Entry::Chunk(manifest, summary) => {
                let place = self.manifests.len();
                self.sealed.extend(manifest.replaces.is_empty().then_some(place));
                self.live.splice(replaced, [place]);
                self.summaries.extend(summary.map(|summary| (manifest.path.clone(), Arc::new(summary))));
                self.manifests.push(*manifest);
            }
            Entry::Mark(mark) => {
                let Mark { epoch, sequence, .. } = mark;
                self.live = self.live_after(&mark)?;
                let first_mark = self.start.as_ref().map_or(sequence, |start| start.first_mark);
                let head = self.sealed.last().copied().unwrap_or(0);
                let live = self.live.clone();
                self.start =
                    Some(Start { epoch, mark: sequence, first_mark, digest: digest.clone(), head, live });
            }
        }

        self.length += 1;
        self.digest = Some(digest);
        Ok(())
    }

    /// Returns the range of `live` that an entry replaces, or which rule it breaks.
    pub(crate) fn check(&self, entry: &Entry) -> Result<Range<usize>, String> {
        let (sequence, previous, dataset) = entry.link();
        let next = self.length + 1;
        if sequence != next {
            return Err(format!("its sequence number is {sequence}, but {next} was expected"));
        }
        if previous != self.digest.as_deref() {
            return Err(format!(
                "it does not follow {}: one of the two was replaced",
                manifest_name(self.length)
            ));
        }
        if let Some(last) = self.manifests.last().filter(|last| last.dataset != dataset) {
            return Err(format!(
                "it belongs to the dataset {dataset:?}, but the other manifests to {:?}",
                last.dataset
            ));
        }

        match entry {
            Entry::Chunk(_, Some(_)) if self.start.is_none() => {
                Err("it has a summary before the first epoch".to_owned())
            }
            Entry::Chunk(manifest, _) => self.check_chunk(manifest),
            Entry::Mark(mark) => self.check_mark(mark).map(|()| 0..0),
        }
    }

    fn check_chunk(&self, manifest: &Manifest) -> Result<Range<usize>, String> {
        if let Some(last) = self.manifests.last().filter(|last| last.version != manifest.version) {
            return Err(format!("it has version {}, but the others have {}", manifest.version, last.version));
        }
        if split_epoch(&manifest.path).map_or(0, |(_, epoch)| epoch) != self.epoch() {
            return Err(format!("its directory does not belong to epoch {}", self.epoch()));
        }
        if !manifest.replaces.is_empty() {
            return self
                .compacted(manifest)
                .ok_or_else(|| "its contents differ from those of the chunks that it replaces".to_owned());
        }

        let is_after = |head: &Manifest| {
            manifest.first_transid == head.last_transid.saturating_add(1)
                && manifest.first_block > head.last_block
        };
        match self.head() {
            Some(head) if !is_after(head) => {
                Err(format!("it does not start after record {}", head.last_transid))
            }
            _ => Ok(self.live.len()..self.live.len()),
        }
    }

    fn check_mark(&self, mark: &Mark) -> Result<(), String> {
        if mark.epoch != self.epoch() + 1 {
            Err(format!("it starts epoch {}, but {} was expected", mark.epoch, self.epoch() + 1))
        } else if self.head().is_none_or(|head| split_epoch(&head.path).is_none()) {
            Err("an epoch needs a sealed chunk in Loghold's layout".to_owned())
        } else {
            self.live_after(mark).map(drop)
        }
    }

    /// Returns the live chunks after a marker, or which rule it breaks.
    fn live_after(&self, mark: &Mark) -> Result<Vec<usize>, String> {
        if mark.undoes {
            let undone = mark.drops.iter().try_fold(self.live.clone(), |live, id| self.undo(live, id));
            return undone
                .ok_or_else(|| "it reverts a chunk that replaced no chunk in this epoch".to_owned());
        }
        let mut drops: HashSet<&String> = mark.drops.iter().collect();
        let stays =
            |place: &usize| self.manifests.get(*place).is_some_and(|chunk| !drops.remove(&chunk.chunk));
        let live = self.live.iter().copied().filter(stays).collect();
        drops.is_empty().then_some(live).ok_or_else(|| "it drops a chunk that is not live".to_owned())
    }

    /// Reverts a live chunk: the chunks that it has replaced take its place. They must have been live in this epoch,
    /// because
    /// the files of all others may have been deleted.
    fn undo(&self, mut live: Vec<usize>, id: &str) -> Option<Vec<usize>> {
        let at = live
            .iter()
            .rposition(|place| self.manifests.get(*place).is_some_and(|chunk| chunk.chunk == id))?;
        let (earlier, later) = self.manifests.split_at_checked(*live.get(at)?)?;
        let began = self.start.as_ref().map_or(0, |start| start.mark);
        let chunk = later.first().filter(|chunk| chunk.sequence > began && !chunk.replaces.is_empty())?;
        let places = chunk.replaces.iter().map(|old| earlier.iter().rposition(|chunk| chunk.chunk == *old));
        let mut places: Vec<usize> = places.collect::<Option<_>>()?;
        places.sort_by_key(|place| earlier.get(*place).map(|chunk| chunk.first_transid));
        live.splice(at..=at, places);
        Some(live)
    }

    /// Returns true if a manifest links to the end of the chain, but compacts a chunk that was already replaced.
    pub(crate) fn has_lost_race(&self, manifest: &Manifest) -> bool {
        let replaced: BTreeSet<&String> = self.manifests.iter().flat_map(|known| &known.replaces).collect();
        manifest.previous == self.digest && manifest.replaces.iter().any(|id| replaced.contains(id))
    }

    /// Returns the range of `live` that a compaction replaces. `None` unless it covers exactly the records
    /// of these chunks.
    pub(crate) fn compacted(&self, manifest: &Manifest) -> Option<Range<usize>> {
        let chunk = |place: &usize| self.manifests.get(*place);
        let is_before =
            |place: &usize| chunk(place).is_some_and(|chunk| chunk.first_block < manifest.first_block);
        let begin = self.live.partition_point(is_before);
        let places = begin..begin.checked_add(manifest.replaces.len())?;
        let replaced: Vec<&Manifest> = self.live.get(places.clone())?.iter().filter_map(chunk).collect();
        let named: BTreeSet<&String> = manifest.replaces.iter().collect();
        let first = replaced.first()?;
        let last = replaced.last()?;
        let is_whole = replaced.iter().all(|chunk| named.contains(&chunk.chunk))
            && (first.first_block, first.first_transid) == (manifest.first_block, manifest.first_transid)
            && (last.last_block, last.last_transid) == (manifest.last_block, manifest.last_transid);
        is_whole.then_some(places)
    }
}
