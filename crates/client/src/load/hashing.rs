//! Hashes a file, and finds the known files with which it begins. After that, it can hash only what the file has gained.

use std::fs::File;
use std::io::{self, Read};
use std::time::Duration;

use crate::load::blocks::{BLOCK_BYTES, SeenBytes};
use crate::load::identity::{Content, ContentHasher, HashState, Inode, Prefix};
use crate::load::known::KnownFiles;

/// All that tells which file a hashed one is.
#[derive(Clone, Debug)]
pub(super) struct Fingerprint {
    /// Its path as a label has it. Empty for stdin.
    pub(super) path: String,
    pub(super) inode: Inode,
    pub(super) changed_at: Duration,
    pub(super) content: Content,
    /// The contents of known files with which it begins, or which it has.
    pub(super) prefixes: Vec<Prefix>,
}

#[derive(Clone, Debug)]
pub(super) struct HashedFile {
    pub(super) seen: SeenBytes,
    pub(super) state: HashState,
    pub(super) content: Content,
    /// The contents of known files with which it began.
    prefixes: Vec<Prefix>,
}

impl Fingerprint {
    pub(super) fn prefix_for(&self, content: &Content) -> Option<&Prefix> {
        self.prefixes.iter().find(|prefix| prefix.content == *content)
    }
}

impl HashedFile {
    /// Hashes the bytes from `start` on.
    pub(super) fn read(file: File, start: u64, known: &KnownFiles) -> io::Result<HashedFile> {
        let mut seen = SeenBytes::default();
        let mut prefixes = Vec::new();
        let (state, content) =
            hash_rest(ContentHasher::new(seen.record(file, start))?, known, &mut prefixes)?;
        Ok(HashedFile { seen, state, content, prefixes })
    }

    /// Hashes only the new bytes. Returns `None` if the file is small, or has not just been renamed or grown at its end.
    pub(super) fn extended(&self, file: File, start: u64, known: &KnownFiles) -> Option<HashedFile> {
        if self.seen.len < BLOCK_BYTES {
            return None;
        }
        let mut seen = self.seen.clone();
        if self.state.is_compressed {
            let has_grown = seen.extend(file, start)?.read(&mut [0]).ok()? > 0;
            return (!has_grown).then(|| self.clone());
        }
        let mut prefixes = self.shorter_prefixes(known);
        let hasher = ContentHasher::resume(self.state.clone(), seen.extend(file, start)?);
        let (state, content) = hash_rest(hasher, known, &mut prefixes).ok()?;
        Some(HashedFile { seen, state, content, prefixes })
    }

    /// Returns the contents of known files with which it begins, or which it has.
    pub(super) fn prefixes(&self, known: &KnownFiles) -> Vec<Prefix> {
        let mut prefixes = self.shorter_prefixes(known);
        if self.is_known(known) {
            prefixes.push(Prefix { content: self.content, splits_line: false });
        }
        prefixes
    }

    /// Returns whether the stream knows exactly these bytes, so that no other prefix can be a better match.
    pub(super) fn is_known(&self, known: &KnownFiles) -> bool {
        !known.with_content(&self.content).is_empty()
    }

    fn shorter_prefixes(&self, known: &KnownFiles) -> Vec<Prefix> {
        let is_wanted = |prefix: &&Prefix| {
            prefix.content != self.content && !known.with_content(&prefix.content).is_empty()
        };
        self.prefixes.iter().filter(is_wanted).copied().collect()
    }
}

/// Hashes up to the end, and stops at each length at which a known file may have ended.
fn hash_rest(
    mut hasher: ContentHasher<'_>,
    known: &KnownFiles,
    prefixes: &mut Vec<Prefix>,
) -> io::Result<(HashState, Content)> {
    let hashed_bytes = hasher.state.bytes;
    for length in known.lengths(hasher.state.head).filter(|length| *length >= hashed_bytes) {
        let prefix = hasher.prefix(length)?;
        if prefix.content.bytes < length {
            break;
        }
        if !known.with_content(&prefix.content).is_empty() {
            prefixes.push(prefix);
        }
    }
    let content = hasher.prefix(u64::MAX)?.content;
    Ok((hasher.state, content))
}
