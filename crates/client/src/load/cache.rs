//! `FileCache`: what one load of `--follow` leaves for the next, so that its work depends on the new bytes and not on the
//! size of the files. The stream has all progress, so a restart loses nothing.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::mem::Discriminant;
use std::time::Duration;

use host::Clock;

use crate::load::file_id::FileId;
use crate::load::input::{Input, ReadState};
use crate::load::matching::Match;
use crate::load::open_files::RemovedFile;
use crate::load::step::Step;
use crate::load::text::TextColumn;

/// A file that cannot be loaded is read again after so many times the time that it took. So it hardly delays the others.
const BACKOFF_FACTOR: u32 = 20;

/// How many digests of recent records are kept: those of the time between the copying and the truncation of a file.
pub(super) const RECENT_DIGESTS_MAX: usize = 1 << 16;

/// The most keys that are remembered as compared with the table.
const COMPARED_KEYS_MAX: usize = 1 << 14;

/// With more records, a pin would take long to rewrite the table.
const NEW_TABLE_RECORDS_MAX: u64 = 100_000;

#[derive(Debug, Default)]
pub(crate) struct FileCache {
    files: HashMap<FileId, ReadState>,
    backoffs: HashMap<FileId, Backoff>,
    /// For each of the last new records, the digest of its file's records up to it.
    recent_digests: VecDeque<u64>,
    compared_keys: BTreeSet<String>,
    /// Whether the table had no values when this process began, and how many records the process has sent.
    has_created_table: bool,
    pub(crate) sent_records: u64,
    /// Whether a load of this process has seen the files. Those that vanish later were open, and are read to their end.
    pub(super) has_seen_files: bool,
    /// The files that have left their directories, for the next load.
    pub(crate) removed: Vec<RemovedFile>,
}

#[derive(Debug)]
struct Backoff {
    step: Step,
    /// How the file was matched. `None` if it could not be hashed.
    matched: Option<Discriminant<Match>>,
    until: Duration,
    /// A file that is smaller has other content.
    bytes: Option<u64>,
}

impl FileCache {
    pub(super) fn read_state(&self, input: &Input) -> Option<&ReadState> {
        self.files.get(&input.file_id()?)
    }

    /// Replaces the files by those of this load.
    pub(super) fn keep<'a>(&mut self, inputs: impl Iterator<Item = &'a Input>) {
        self.files = inputs.filter_map(|input| input.file_id().zip(input.read_state())).collect();
        let now = Clock::system().monotonic();
        self.backoffs.retain(|_, backoff| backoff.until > now);
    }

    /// Returns the step of a file that is not read again yet, if it is `matched` as it was.
    pub(super) fn delayed_step(&self, input: &Input, matched: Option<&Match>) -> Option<Step> {
        let backoff =
            self.backoff(input).filter(|backoff| backoff.matched == matched.map(std::mem::discriminant))?;
        Some(backoff.step.clone())
    }

    pub(super) fn is_delayed(&self, input: &Input) -> bool {
        self.backoff(input).is_some()
    }

    /// Delays the next attempt, if the file's `step` neither sends nor skips it.
    pub(super) fn back_off(&mut self, input: &Input, matched: Option<&Match>, step: &Step) {
        if let (Some(id), Step::Wait | Step::Doubtful(..) | Step::Invalid(_)) = (input.file_id(), step) {
            let until = Clock::system().monotonic() + BACKOFF_FACTOR * input.read_time;
            let matched = matched.map(std::mem::discriminant);
            self.backoffs.insert(id, Backoff { step: step.clone(), matched, until, bytes: input.bytes() });
        }
    }

    fn backoff(&self, input: &Input) -> Option<&Backoff> {
        let backoff = self.backoffs.get(&input.file_id()?)?;
        (backoff.until > Clock::system().monotonic() && input.bytes() >= backoff.bytes).then_some(backoff)
    }

    pub(super) fn add_recent(&mut self, digests: VecDeque<u64>) {
        self.recent_digests.extend(digests);
        self.recent_digests.retain_back(RECENT_DIGESTS_MAX);
    }

    /// Returns whether a file that was read lately began with exactly the records that have this digest.
    pub(super) fn is_recent(&self, digest: u64) -> bool {
        self.recent_digests.contains(&digest)
    }

    /// A table stays new for a while, because the first lines with a known format may follow a few others.
    pub(super) fn text_column(&mut self, found: TextColumn) -> TextColumn {
        self.has_created_table |= found == TextColumn::InNewTable;
        let is_new = self.has_created_table && self.sent_records <= NEW_TABLE_RECORDS_MAX;
        if is_new && found != TextColumn::Pinned { TextColumn::InNewTable } else { found }
    }

    /// Notes that these keys are compared with the table. Returns whether one of them was not before.
    pub(super) fn add_compared<'a>(&mut self, keys: impl Iterator<Item = &'a String>) -> bool {
        let mut has_new = false;
        for key in keys {
            if self.compared_keys.len() < COMPARED_KEYS_MAX && !self.compared_keys.contains(key) {
                has_new = self.compared_keys.insert(key.clone());
            }
        }
        has_new
    }
}
