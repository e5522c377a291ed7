//! Decides which known file each file of a command is. Equal content alone proves nothing: today's export may begin like
//! yesterday's. So a known file stands for at most one file, and facts come before names.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cli::process::input::open;

use crate::load::identity::{Content, Inode, Prefix, starts_with};
use crate::load::known::{EntryId, KnownFiles};
use crate::load::rotation::{may_be_rotated, paths_before_rotation, plain_name, without_compression};
use crate::load::survey::Survey;

/// Beyond this many bytes of a header, equal first bytes of two files say little about their rows.
const HEADER_BYTES_MAX: u64 = 512;

/// A hashed file.
#[derive(Clone, Debug)]
pub(super) struct Fingerprint {
    /// Its path as a label has it. Empty for stdin.
    pub(super) path: String,
    pub(super) inode: Inode,
    pub(super) content: Content,
    /// The contents of known files with which it begins, or which it has.
    pub(super) prefixes: Vec<Prefix>,
}

/// The files of a command, by their `key=value` directories and their names.
type FilesByName<'a> = BTreeMap<(Vec<&'a str>, String), Vec<&'a Fingerprint>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Match {
    New,
    Known(EntryId),
    /// The command also has this file, uncompressed or under another name.
    Duplicate,
    /// It may be the known file, or another one.
    Doubtful(Doubt, Option<EntryId>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    /// It has the content of the file at this path, which still has it.
    Copy(String),
    /// It begins with the content of another file, and nothing says that this one was renamed.
    SameStart,
    /// Its path has had other content in between.
    EarlierVersion,
    OtherPartition,
    Edited,
    /// Other options have split its content into other records.
    ReadDifferently,
    MayHaveLostRecords,
    /// The table may have more of its records than the log knows of.
    ProgressLost,
}

#[derive(Debug)]
pub(super) struct Matching<'a> {
    known: &'a KnownFiles,
    files: &'a [Option<Fingerprint>],
    matches: Vec<Option<Match>>,
    /// The known files that a file of the command stands for.
    claimed: BTreeSet<EntryId>,
    /// The earlier versions of claimed files, for which version 0.1.5 has kept entries of their own.
    superseded: BTreeSet<EntryId>,
}

impl Fingerprint {
    pub(super) fn prefix_for(&self, content: &Content) -> Option<&Prefix> {
        self.prefixes.iter().find(|prefix| prefix.content == *content)
    }
}

impl<'a> Matching<'a> {
    /// `files` has `None` for an input that is not hashed. Only with `skips_duplicates` is a file read once if the command
    /// has it twice.
    pub(super) fn new(
        known: &'a KnownFiles,
        files: &'a [Option<Fingerprint>],
        skips_duplicates: bool,
    ) -> Matching<'a> {
        let (claimed, superseded) = Default::default();
        let mut matching = Matching { known, files, matches: vec![None; files.len()], claimed, superseded };
        let by_path: BTreeMap<&str, &Fingerprint> =
            files.iter().flatten().map(|file| (file.path.as_str(), file)).collect();
        if skips_duplicates {
            let mut seen = BTreeSet::new();
            matching.pass(|_, file| is_duplicate(file, &by_path, &mut seen).then_some(Match::Duplicate));
        }
        matching.pass(|matching, file| matching.own_entry(file, known.with_inode(file.inode)));
        matching.pass(|matching, file| matching.own_entry(file, known.at_path(&file.path)));
        matching.pass(|matching, file| matching.moved_entry(file, |prefix| prefix.content == file.content));
        matching.mark_superseded();
        matching.pass(|matching, file| matching.moved_entry(file, |_| true));
        let mut by_name = FilesByName::new();
        for file in files.iter().flatten() {
            by_name.entry((partition(&file.path), plain_name(&file.path).to_owned())).or_default().push(file);
        }
        matching.pass(|matching, file| matching.doubt(file, &by_name));
        matching
    }

    pub(super) fn of(&self, index: usize) -> Match {
        self.matches.get(index).cloned().flatten().unwrap_or(Match::New)
    }

    pub(super) fn is_claimed(&self, id: EntryId) -> bool {
        self.claimed.contains(&id)
    }

    /// Tries a rule on each file that has no match yet.
    fn pass(&mut self, mut rule: impl FnMut(&mut Self, &'a Fingerprint) -> Option<Match>) {
        for (index, file) in self.files.iter().enumerate() {
            if let (Some(file), Some(None)) = (file, self.matches.get(index)) {
                let found = rule(self, file);
                if let Some(place) = self.matches.get_mut(index) {
                    *place = found;
                }
            }
        }
    }

    /// Returns the unclaimed known files with which a file begins.
    fn candidates(&self, file: &'a Fingerprint, is_wanted: impl Fn(&Prefix) -> bool) -> Vec<EntryId> {
        let prefixes = file.prefixes.iter().filter(|prefix| is_wanted(prefix));
        let ids = prefixes.flat_map(|prefix| self.known.with_content(&prefix.content));
        ids.copied().filter(|id| !self.is_claimed(*id)).collect()
    }

    /// Returns the entry from which the most records are known.
    fn furthest(&self, ids: impl IntoIterator<Item = EntryId>) -> Option<EntryId> {
        ids.into_iter().max_by_key(|id| {
            let entry = self.known.get(*id);
            (entry.progress.records, entry.version.content.bytes, *id)
        })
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
        // Several hosts may have a file at one path, so a later entry with another inode replaces nothing.
        let replaces_it = |later: &EntryId| {
            *later > id
                && self.known.get(*later).progress.records > 0
                && !begins_with(later)
                && (self.known.get(*later).inode() == entry.inode() || entry.inode() != Some(file.inode))
        };
        if entry.path() == Some(&file.path) && self.known.at_path(&file.path).iter().any(replaces_it) {
            return Some(Match::Doubtful(Doubt::EarlierVersion, Some(id)));
        }
        self.claimed.extend(own);
        Some(Match::Known(id))
    }

    /// Matches a file with one that was renamed, compressed or copied and truncated, or whose path is unknown.
    fn moved_entry(&mut self, file: &'a Fingerprint, is_wanted: impl Fn(&Prefix) -> bool) -> Option<Match> {
        let mut candidates = self.candidates(file, is_wanted);
        candidates.retain(|id| self.objection(file, *id).is_none());
        let id = self.furthest(candidates)?;
        self.claimed.insert(id);
        Some(Match::Known(id))
    }

    /// Finds the entries without a path that are shorter versions of the files matched so far.
    fn mark_superseded(&mut self) {
        for (file, found) in self.files.iter().zip(&self.matches) {
            if let (Some(file), Some(Match::Known(id))) = (file, found) {
                let bytes = self.known.get(*id).version.content.bytes;
                let shorter = self.candidates(file, |prefix| prefix.content.bytes < bytes);
                self.superseded.extend(shorter.into_iter().filter(|id| self.known.get(*id).path().is_none()));
            }
        }
    }

    /// Says why a file may not be the known one with which it begins.
    fn objection(&self, file: &Fingerprint, id: EntryId) -> Option<Doubt> {
        let entry = self.known.get(id);
        let Some(old) = entry.path().filter(|_| !file.path.is_empty()) else {
            // A file that version 0.1.5 has loaded may equal the beginning of another one.
            let is_taken = self.superseded.contains(&id) && entry.version.content != file.content;
            return is_taken.then_some(Doubt::SameStart);
        };
        if without_compression(old) == without_compression(&file.path) {
            None
        } else if partition(old) != partition(&file.path) {
            Some(Doubt::OtherPartition)
        } else if has_content(old, &entry.version.content) {
            Some(Doubt::Copy(old.to_owned()))
        } else {
            // Today's export may equal yesterday's, so a renamed file needs its name or its inode too.
            let is_moved = entry.version.content == file.content
                && (plain_name(old) == plain_name(&file.path) || entry.inode() == Some(file.inode));
            (!is_moved && !may_be_rotated(old, &file.path)).then_some(Doubt::SameStart)
        }
    }

    /// Returns why a file without a known one may not be new.
    fn doubt(&self, file: &'a Fingerprint, by_name: &FilesByName<'a>) -> Option<Match> {
        let has_records = |id: &EntryId| self.known.get(*id).progress.records > 0;
        if let Some(id) = self.furthest(self.candidates(file, |_| true).into_iter().filter(has_records)) {
            return self.objection(file, id).map(|doubt| Match::Doubtful(doubt, Some(id)));
        }
        if let Some(id) = self.known.in_partitions(file.content).find(|id| !self.is_claimed(*id)) {
            return Some(Match::Doubtful(Doubt::OtherPartition, Some(id)));
        }
        // A rotation by copying and truncating may be under way.
        let names = paths_before_rotation(plain_name(&file.path)).into_iter();
        let originals = names.filter_map(|name| by_name.get(&(partition(&file.path), name)));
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

    /// Returns the known file of which a new one may be a copy that was made before it got its last records.
    pub(super) fn truncated_original(&self, file: &Fingerprint, survey: &Survey) -> Option<EntryId> {
        let originals = paths_before_rotation(&file.path);
        let is_longer = |id: &EntryId| {
            let entry = self.known.get(*id);
            !self.is_claimed(*id)
                && entry.progress.records >= survey.records
                && entry.state.as_ref().is_some_and(|state| survey.hasher.may_begin(state))
        };
        originals.iter().flat_map(|path| self.known.at_path(path)).copied().filter(is_longer).max()
    }

    /// Returns the known file of which a new one is an edited or unfinished version.
    pub(super) fn edited(&self, file: &Fingerprint, survey: &Survey) -> Option<EntryId> {
        let mut counts: BTreeMap<EntryId, usize> = BTreeMap::new();
        for id in survey.known_samples.iter().flat_map(|sample| self.known.with_sample(*sample)) {
            *counts.entry(*id).or_default() += 1;
        }

        let shares_records = |(id, count): &(EntryId, usize)| {
            let entry = self.known.get(*id);
            let has_same_records =
                entry.state.as_ref().is_some_and(|state| state.records_digest == survey.hasher.digest);
            let may_be_moved = |old: &str| {
                (has_same_records || plain_name(old) == plain_name(&file.path))
                    && !self.is_claimed(*id)
                    && !Path::new(old).exists()
            };
            let is_related = entry.path().map_or(self.known.with_inode(file.inode).contains(id), |old| {
                partition(old) == partition(&file.path)
                    && (may_be_rotated(old, &file.path)
                        || may_be_rotated(&file.path, old)
                        || may_be_moved(old)
                        || self.known.with_inode(file.inode).contains(id))
            });
            let has_half = entry.state.as_ref().is_some_and(|state| 2 * count >= state.samples.len());
            // If the known file is elsewhere now, a rotation is more likely.
            is_related && if self.is_claimed(*id) { *count >= 2 && has_half } else { *count >= 2 || has_half }
        };

        let has_same_head = |id: &EntryId| {
            let entry = self.known.get(*id);
            let head = entry.version.content.head;
            let has_same_bytes =
                head != 0 && head == file.content.head && survey.header_bytes <= HEADER_BYTES_MAX;
            !self.is_claimed(*id)
                && (has_same_bytes
                    || entry.state.as_ref().is_some_and(|state| survey.hasher.may_begin(state)))
        };

        let at_path = self
            .known
            .at_path(&file.path)
            .iter()
            .copied()
            .filter(|id| !file.path.is_empty() && has_same_head(id));
        let similar = counts.into_iter().filter(shares_records).map(|(id, _)| id).chain(at_path);
        similar.filter(|id| self.known.get(*id).progress.records > 0).max()
    }
}

/// Returns whether an earlier file of the command is the same one, or the command has it uncompressed, as after `gzip -k`.
fn is_duplicate<'a>(
    file: &'a Fingerprint,
    by_path: &BTreeMap<&str, &Fingerprint>,
    seen: &mut BTreeSet<(Option<Inode>, Vec<&'a str>)>,
) -> bool {
    let plain = without_compression(&file.path);
    let identity = if file.inode.is_unique() {
        (Some(file.inode), partition(&file.path))
    } else {
        (None, vec![file.path.as_str()])
    };
    !seen.insert(identity)
        || (plain != file.path && by_path.contains_key(plain) && has_content(plain, &file.content))
}

/// Returns whether the file at a path begins with `content` now.
fn has_content(path: &str, content: &Content) -> bool {
    let path = Path::new(path);
    // Opening a named pipe would block.
    path.is_file() && open(path).is_ok_and(|file| starts_with(file, content))
}

fn partition(path: &str) -> Vec<&str> {
    path.rsplit('/').skip(1).filter(|directory| directory.contains('=')).collect()
}
