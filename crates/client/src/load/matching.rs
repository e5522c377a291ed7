//! Decides by their bytes, paths and inodes which known file each file of a command is. Equal content alone proves nothing:
//! today's export may begin like yesterday's. So a known file stands for at most one file, and facts come before names.

use std::collections::{BTreeMap, BTreeSet};

use intake::Format;

use crate::load::hashing::Fingerprint;
use crate::load::identity::{FileState, Inode, Prefix, Split, Version, has_content};
use crate::load::known::{EntryId, KnownFiles};
use crate::load::options::LoadOptions;
use crate::load::rotation::{
    is_other_partition, may_be_rotated, partition, paths_before_rotation, plain_name, without_compression,
};
use crate::load::step::Doubt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Match {
    New,
    Known(EntryId),
    /// The command also has this file, uncompressed or under another name.
    Duplicate,
    /// It may be the known file, or another one.
    Doubtful(Doubt, Option<EntryId>),
}

#[derive(Debug)]
pub(super) struct Matching<'a> {
    known: &'a KnownFiles,
    files: &'a [Option<Fingerprint>],
    options: &'a LoadOptions,
    splits: BTreeMap<u16, Split>,
    /// The files of the command, by their `key=value` directories and their names.
    by_name: BTreeMap<(Vec<&'a str>, String), Vec<&'a Fingerprint>>,
    matches: Vec<Option<Match>>,
    /// The known files that a file of the command stands for.
    claimed: BTreeSet<EntryId>,
    /// The earlier versions of claimed files, for which version 0.1.5 has kept entries of their own.
    superseded: BTreeSet<EntryId>,
}

impl<'a> Matching<'a> {
    /// `files` has `None` for an input that is not hashed.
    pub(super) fn new(
        known: &'a KnownFiles,
        files: &'a [Option<Fingerprint>],
        options: &'a LoadOptions,
    ) -> Matching<'a> {
        let (by_name, claimed, superseded) = Default::default();
        let splits = Split::all(options.each.as_ref());
        let matches = vec![None; files.len()];
        let mut matching = Matching { known, files, options, splits, by_name, matches, claimed, superseded };
        for file in files.iter().flatten() {
            let name = (partition(&file.path), plain_name(&file.path).to_owned());
            matching.by_name.entry(name).or_default().push(file);
        }

        // Each rule sees all files before the next one does, so a stronger reason always claims a known file first.
        if options.skips_known() {
            matching.mark_duplicates();
        }
        matching.apply(Matching::with_same_inode);
        matching.apply(Matching::at_same_path);
        matching.apply(Matching::moved_unchanged);
        matching.mark_superseded();
        matching.apply(Matching::moved_and_grown);
        matching
            .apply(|matching, file| matching.with_known_start(file).or_else(|| matching.being_copied(file)));
        matching
    }

    pub(super) fn of(&self, index: usize) -> Match {
        self.matches.get(index).cloned().flatten().unwrap_or(Match::New)
    }

    pub(super) fn is_claimed(&self, id: EntryId) -> bool {
        self.claimed.contains(&id)
    }

    /// Returns whether a file is a log that is so short that each run of its program may begin with the same lines.
    pub(super) fn is_banner(&self, version: &Version) -> bool {
        let is_text =
            self.splits.get(&version.split).is_some_and(|split| split.format == Some(Format::Lines));
        self.options.resumes && is_text && version.content.head == 0
    }

    /// Tries a rule on each file that has no match yet.
    fn apply(&mut self, mut rule: impl FnMut(&mut Self, &'a Fingerprint) -> Option<Match>) {
        for (index, file) in self.files.iter().enumerate() {
            if let (Some(file), Some(None)) = (file, self.matches.get(index)) {
                let found = rule(self, file);
                if let Some(place) = self.matches.get_mut(index) {
                    *place = found;
                }
            }
        }
    }

    /// Marks a file if an earlier one of the command is the same, or if the command has it uncompressed, as after `gzip -k`.
    fn mark_duplicates(&mut self) {
        let paths: BTreeSet<&str> = self.files.iter().flatten().map(|file| file.path.as_str()).collect();
        let mut seen: BTreeSet<(Option<Inode>, Vec<&str>)> = BTreeSet::new();
        self.apply(|_, file| {
            let plain = without_compression(&file.path);
            let identity = if file.inode.is_unique() {
                (Some(file.inode), partition(&file.path))
            } else {
                (None, vec![file.path.as_str()])
            };
            let is_compressed_copy =
                || plain != file.path && paths.contains(plain) && has_content(plain, &file.content);
            (!seen.insert(identity) || is_compressed_copy()).then_some(Match::Duplicate)
        });
    }

    fn with_same_inode(&mut self, file: &'a Fingerprint) -> Option<Match> {
        self.own_entry(file, self.known.with_inode(file.inode))
    }

    fn at_same_path(&mut self, file: &'a Fingerprint) -> Option<Match> {
        self.own_entry(file, self.known.at_path(&file.path))
    }

    fn moved_unchanged(&mut self, file: &'a Fingerprint) -> Option<Match> {
        self.moved_entry(file, |prefix| prefix.content == file.content)
    }

    fn moved_and_grown(&mut self, file: &'a Fingerprint) -> Option<Match> {
        self.moved_entry(file, |_| true)
    }

    /// Finds the entries without a path that are shorter versions of the files matched so far.
    fn mark_superseded(&mut self) {
        for (file, found) in self.files.iter().zip(&self.matches) {
            if let (Some(file), Some(Match::Known(id))) = (file, found) {
                let bytes = self.known.get(*id).version.content.bytes;
                let shorter = self.unclaimed_starts(file, |prefix| prefix.content.bytes < bytes);
                self.superseded.extend(shorter.into_iter().filter(|id| self.known.get(*id).path().is_none()));
            }
        }
    }

    /// Doubts a file that begins with a known one, which it cannot be taken for.
    fn with_known_start(&self, file: &'a Fingerprint) -> Option<Match> {
        let (elsewhere, mut beside): (Vec<EntryId>, Vec<EntryId>) =
            self.starts(file, |_| true).filter(|id| self.known.get(*id).progress.records > 0).partition(
                |id| self.known.get(*id).path().is_some_and(|old| is_other_partition(old, &file.path)),
            );
        beside.retain(|id| !(self.is_claimed(*id) && self.is_banner(&self.known.get(*id).version)));
        if let Some(id) = self.furthest(beside) {
            return Some(Match::Doubtful(self.objection(file, id).unwrap_or(Doubt::SameStart), Some(id)));
        }

        // Its directory may have been renamed, unless the known file is still there.
        let is_gone = |id: &EntryId| {
            let entry = self.known.get(*id);
            !entry.path().is_some_and(|old| has_content(old, &entry.version.content))
        };
        let renamed = self.furthest(elsewhere.into_iter().filter(|id| !self.is_claimed(*id))).filter(is_gone);
        let id =
            renamed.or_else(|| self.known.in_partitions(file.content).find(|id| !self.is_claimed(*id)))?;
        Some(Match::Doubtful(Doubt::OtherPartition, Some(id)))
    }

    /// Doubts a file that a rotation by copying and truncating may be writing.
    fn being_copied(&self, file: &'a Fingerprint) -> Option<Match> {
        let names = paths_before_rotation(plain_name(&file.path)).into_iter();
        let originals = names.filter_map(|name| self.by_name.get(&(partition(&file.path), name)));
        let original = originals.flatten().find(|original| {
            let is_in_both = |id: &EntryId| {
                let content = &self.known.get(*id).version.content;
                file.prefix_for(content).is_some() && original.prefix_for(content).is_some()
            };
            self.known.at_path(&original.path).iter().any(is_in_both)
                || has_content(&original.path, &file.content)
        })?;
        Some(Match::Doubtful(Doubt::Copy(original.path.clone()), None))
    }

    /// Matches a file with one of `ids`, which have its inode or its path.
    fn own_entry(&mut self, file: &Fingerprint, ids: &[EntryId]) -> Option<Match> {
        let begins_with = |id: &EntryId| file.prefix_for(&self.known.get(*id).version.content).is_some();
        let is_for_file = |id: &EntryId| match self.known.get(*id) {
            entry if file.path.is_empty() => entry.inode() == Some(file.inode),
            entry => entry.path().is_none_or(|old| partition(old) == partition(&file.path)),
        };
        let own: Vec<EntryId> = ids
            .iter()
            .copied()
            .filter(|id| !self.is_claimed(*id) && begins_with(id) && is_for_file(id))
            .collect();
        let id = self.furthest(own.iter().copied())?;
        let entry = self.known.get(id);
        // Several hosts may have a file at one path, so a later entry with another inode replaces nothing. Closing an
        // entry puts it last, whatever its age.
        let replaces_it = |later_id: &EntryId| {
            let later = self.known.get(*later_id);
            *later_id > id
                && later.progress.records > 0
                && !later.state.as_ref().is_some_and(FileState::is_closed)
                && !begins_with(later_id)
                && (later.inode() == entry.inode() || entry.inode() != Some(file.inode))
        };
        if entry.path() == Some(&file.path) && self.known.at_path(&file.path).iter().any(replaces_it) {
            return Some(Match::Doubtful(Doubt::EarlierVersion, Some(id)));
        }
        self.claimed.extend(own);
        Some(Match::Known(id))
    }

    /// Matches a file with one that was renamed, compressed or copied and truncated, or whose path is unknown.
    fn moved_entry(&mut self, file: &'a Fingerprint, is_wanted: impl Fn(&Prefix) -> bool) -> Option<Match> {
        let mut candidates = self.unclaimed_starts(file, is_wanted);
        candidates.retain(|id| self.objection(file, *id).is_none());
        let id = self.furthest(candidates)?;
        self.claimed.insert(id);
        Some(Match::Known(id))
    }

    /// Says why a file may not be the known one with which it begins.
    fn objection(&self, file: &Fingerprint, id: EntryId) -> Option<Doubt> {
        let entry = self.known.get(id);
        let is_equal = entry.version.content == file.content;
        let Some(old) = entry.path().filter(|_| !file.path.is_empty()) else {
            // A file that version 0.1.5 has loaded may equal the beginning of another one.
            return (self.superseded.contains(&id) && !is_equal).then_some(Doubt::SameStart);
        };
        if without_compression(old) == without_compression(&file.path) {
            None
        } else if partition(old) != partition(&file.path) {
            Some(Doubt::OtherPartition)
        } else if has_content(old, &entry.version.content) {
            Some(if is_equal { Doubt::Copy(old.to_owned()) } else { Doubt::SameStart })
        } else {
            // Today's export may equal yesterday's, so a renamed file needs its name or its inode too.
            let is_moved =
                is_equal && (plain_name(old) == plain_name(&file.path) || entry.inode() == Some(file.inode));
            (!is_moved && !may_be_rotated(old, &file.path)).then_some(Doubt::SameStart)
        }
    }

    /// Returns the known files with which a file begins.
    fn starts(
        &self,
        file: &'a Fingerprint,
        is_wanted: impl Fn(&Prefix) -> bool,
    ) -> impl Iterator<Item = EntryId> {
        let prefixes = file.prefixes.iter().filter(move |prefix| is_wanted(prefix));
        prefixes.flat_map(|prefix| self.known.with_content(&prefix.content)).copied()
    }

    fn unclaimed_starts(&self, file: &'a Fingerprint, is_wanted: impl Fn(&Prefix) -> bool) -> Vec<EntryId> {
        self.starts(file, is_wanted).filter(|id| !self.is_claimed(*id)).collect()
    }

    /// Returns the entry from which the most records are known.
    fn furthest(&self, ids: impl IntoIterator<Item = EntryId>) -> Option<EntryId> {
        ids.into_iter().max_by_key(|id| {
            let entry = self.known.get(*id);
            (entry.progress.records, entry.version.content.bytes, *id)
        })
    }
}
