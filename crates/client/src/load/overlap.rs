//! Decides by its records whether a file that is no known one may repeat rows of the stream: it may be an edited file, a
//! second export or a copy.

use std::path::Path;

use intake::Format;

use crate::load::earlier::{EarlierFile, EarlierFiles, Sighting};
use crate::load::hashing::Fingerprint;
use crate::load::known::{EntryId, KnownFiles};
use crate::load::matching::Matching;
use crate::load::rotation::{
    is_other_partition, is_rotated_name, may_be_rotated, partition, paths_before_rotation, plain_name,
};
use crate::load::step::{Alignment, Doubt, Original};
use crate::load::survey::Survey;

/// Beyond this many bytes of a header, equal first bytes of two files say little about their rows.
const HEADER_BYTES_MAX: u64 = 512;

/// With fewer records, their digests are too short to tell the beginnings of thousands of files apart.
const START_RECORDS_MIN: u64 = 16;

/// One equal row with fewer cells may be chance.
const DISTINCT_CELLS_MIN: usize = 3;

/// Compares one parsed file with the earlier ones.
pub(super) struct Overlap<'a> {
    pub(super) known: &'a KnownFiles,
    pub(super) matching: &'a Matching<'a>,
    pub(super) earlier: &'a EarlierFiles,
    pub(super) file: &'a Fingerprint,
    pub(super) survey: &'a Survey,
}

/// Why a file is not simply sent.
#[derive(Debug)]
pub(super) struct Suspicion {
    pub(super) doubt: Doubt,
    pub(super) original: Option<Original>,
    /// The entry of the original. It has none if this load sends it.
    pub(super) entry: Option<EntryId>,
}

impl Overlap<'_> {
    /// `matched` is the doubt that the file's bytes have raised. Skipping is safe only up to the last record that the stream
    /// has, so the earlier file that reaches furthest counts.
    pub(super) fn suspicion(&self, matched: Option<(Doubt, Option<EntryId>)>) -> Option<Suspicion> {
        let sighted = self.earlier.sighted(&self.survey.sightings);
        let shared = sighted
            .filter(|(other, sighting)| self.shares_records(other, sighting))
            .max_by_key(|(_, sighting)| (sighting.last_position, sighting.ends_in_place));
        let reaches_beyond = |id: EntryId| {
            shared.is_some_and(|(_, sighting)| sighting.last_position > self.known.get(id).version.records)
        };
        match (matched, shared) {
            (Some((doubt, id)), _) if !id.is_some_and(reaches_beyond) => Some(self.about_entry(doubt, id)),
            (_, Some((other, sighting))) => Some(self.about(other, sighting.alignment())),
            _ => match self.edited_at_path() {
                Some(id) => Some(self.about_entry(Doubt::SharedRecords, Some(id))),
                None => self.longer_original().map(|other| self.about(other, Alignment::Shifted)),
            },
        }
    }

    /// Returns the other file whose rows the known file `id` has got since its last load, as from a partial export.
    pub(super) fn suspicion_of_growth(&self, id: EntryId) -> Option<Suspicion> {
        // Files that grow side by side may well have some equal records, so this needs more evidence than a new file.
        let has_its_rows = |other: &EarlierFile, sighting: &Sighting| {
            let is_distinct = !other.state.rows.inner.0.is_empty();
            let has_values = sighting.has_inner_row && sighting.has_last_row;
            is_distinct
                && (has_values || sighting.has_all || sighting.samples.len() == other.state.samples.len())
        };
        let is_predecessor = |other: &EarlierFile| {
            let own = &self.file.path;
            other
                .path
                .as_ref()
                .is_some_and(|path| path == own || is_rotated_name(plain_name(own), plain_name(path)))
        };
        let sighted = self.earlier.sighted(&self.survey.sightings);
        let (other, sighting) = sighted
            .filter(|(other, _)| other.entry != Some(id) && !is_predecessor(other) && !self.is_log())
            .filter(|(other, sighting)| has_its_rows(other, sighting) && self.shares_records(other, sighting))
            .max_by_key(|(_, sighting)| sighting.last_position)?;
        if sighting.has_all {
            return Some(self.about(other, Alignment::Same));
        }
        let records = self.known.get(id).progress.records;
        let original = Original { path: other.path.clone(), records, alignment: Alignment::Same };
        Some(Suspicion { doubt: Doubt::SharedGrowth, original: Some(original), entry: Some(id) })
    }

    fn is_log(&self) -> bool {
        self.survey.split.format == Some(Format::Lines)
    }

    pub(super) fn about_entry(&self, doubt: Doubt, id: Option<EntryId>) -> Suspicion {
        let Some(entry) = id.map(|id| self.known.get(id)) else {
            return Suspicion { doubt, original: None, entry: None };
        };
        let prefix = self.file.prefix_for(&entry.version.content);
        let mut sighted = self.earlier.sighted(&self.survey.sightings);
        let sighted = sighted.find(|(other, _)| other.entry == id).map(|(_, sighting)| sighting.alignment());
        let is_cut = prefix.is_some_and(|prefix| prefix.splits_line)
            && sighted != Some(Alignment::Same)
            && entry.progress.records == entry.version.records;
        let doubt =
            if is_cut && doubt == Doubt::SameStart { Doubt::CutRecord(entry.last_record) } else { doubt };
        let alignment = match (&entry.state, sighted) {
            _ if doubt == Doubt::ReadDifferently => Alignment::Unknown,
            _ if prefix.is_some_and(|prefix| !prefix.splits_line) => Alignment::Same,
            _ if matches!(doubt, Doubt::CutRecord(_)) => Alignment::EndsInPlace,
            (_, Some(found @ (Alignment::Same | Alignment::EndsInPlace))) => found,
            (Some(state), _) if !state.rows.last.0.is_empty() && !self.survey.hasher.may_begin(state) => {
                Alignment::Shifted
            }
            _ => Alignment::Unknown,
        };
        let original =
            Original { path: entry.path().map(str::to_owned), records: entry.progress.records, alignment };
        Suspicion { doubt, original: Some(original), entry: id }
    }

    fn about(&self, other: &EarlierFile, alignment: Alignment) -> Suspicion {
        if other.entry.is_some() {
            return self.about_entry(Doubt::SharedRecords, other.entry);
        }
        let doubt = match &other.path {
            Some(path) if other.state.version.content == self.file.content => Doubt::Copy(path.clone()),
            _ => Doubt::SharedRecords,
        };
        let original = Original { path: other.path.clone(), records: other.state.version.records, alignment };
        Suspicion { doubt, original: Some(original), entry: None }
    }

    fn shares_records(&self, other: &EarlierFile, sighting: &Sighting) -> bool {
        if self.is_in_other_partition(other) {
            return false;
        }
        let count = sighting.samples.len();
        let has_half = count > 0 && 2 * count >= other.state.samples.len();
        if !self.is_log() {
            return sighting.has_all || count >= 2 || has_half || self.has_same_values(other, sighting);
        }

        // Different logs have some equal lines, such as their banners, unless each line has its time.
        let has_each = count >= 2 && count == other.state.samples.len();
        let is_copy = |has_lines: bool| has_lines && !self.matching.is_banner(&other.state.version);
        match other.entry.filter(|id| self.is_related(*id)) {
            // If the known file is elsewhere now, a rotation is more likely than an edit.
            Some(id) if self.matching.is_claimed(id) => is_copy(sighting.has_all),
            Some(_) => count >= 2 || has_half,
            None => is_copy(sighting.has_all || has_each),
        }
    }

    fn has_same_values(&self, other: &EarlierFile, sighting: &Sighting) -> bool {
        let rows = &other.state.rows;
        let cells = rows.last.0.len();
        let has_both = sighting.has_inner_row && sighting.has_last_row;
        let has_other_layout = rows.layout != self.survey.hasher.layout;
        // The hash of a single cell is too short for thousands of files.
        (has_both && (cells > 1 || has_other_layout))
            || (sighting.has_inner_row && has_other_layout && rows.inner.0.len() >= DISTINCT_CELLS_MIN)
            || (sighting.ends_in_place && cells >= DISTINCT_CELLS_MIN && !rows.inner.0.is_empty())
    }

    /// Returns whether the name or the inode of the file suggests that it is another version of a known one.
    fn is_related(&self, id: EntryId) -> bool {
        let Overlap { known, file, .. } = self;
        let may_be_moved = |old: &str| plain_name(old) == plain_name(&file.path) && !Path::new(old).exists();
        let has_inode = known.with_inode(file.inode).contains(&id);
        known.get(id).path().map_or(has_inode, |old| {
            partition(old) == partition(&file.path)
                && (has_inode
                    || may_be_rotated(old, &file.path)
                    || may_be_rotated(&file.path, old)
                    || may_be_moved(old))
        })
    }

    fn is_in_other_partition(&self, other: &EarlierFile) -> bool {
        other.path.as_ref().is_some_and(|path| is_other_partition(path, &self.file.path))
    }

    /// Returns the known file at the same path that begins alike.
    fn edited_at_path(&self) -> Option<EntryId> {
        let Overlap { known, file, survey, .. } = self;
        let begins_alike = |id: &EntryId| {
            let entry = known.get(*id);
            let head = entry.version.content.head;
            let has_same_bytes =
                head != 0 && head == file.content.head && survey.header_bytes <= HEADER_BYTES_MAX;
            let may_be_start = entry.state.as_ref().is_some_and(|state| survey.hasher.may_begin(state));
            entry.progress.records > 0 && !self.matching.is_claimed(*id) && (has_same_bytes || may_be_start)
        };
        known.at_path(&file.path).iter().copied().filter(|id| !file.path.is_empty() && begins_alike(id)).max()
    }

    /// Returns an earlier file of which this one is the beginning.
    fn longer_original(&self) -> Option<&EarlierFile> {
        let Overlap { file, survey, .. } = self;
        // A new log may be the first lines of each run, which the rotated one has too.
        let is_log = self.is_log();
        let is_rotated = |id: EntryId| is_log && self.matching.is_claimed(id) && self.is_related(id);
        self.earlier.beginning_with(&survey.hasher).find(|other| {
            let has_same_head =
                file.content.head != 0 && file.content.head == other.state.version.content.head;
            (has_same_head || (survey.records >= START_RECORDS_MIN && !is_log))
                && !self.is_in_other_partition(other)
                && !other.entry.is_some_and(is_rotated)
        })
    }

    /// Returns the known file of which this one may be a copy that was made before it got its last records.
    pub(super) fn truncated_original(&self) -> Option<EntryId> {
        let is_longer = |id: &EntryId| {
            let entry = self.known.get(*id);
            !self.matching.is_claimed(*id)
                && entry.progress.records >= self.survey.records
                && entry.state.as_ref().is_some_and(|state| self.survey.hasher.may_begin(state))
        };
        let originals = paths_before_rotation(&self.file.path);
        originals.iter().flat_map(|path| self.known.at_path(path)).copied().filter(is_longer).max()
    }
}
