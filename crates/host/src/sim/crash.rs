//! The power cut model: decides which unsynced changes survive. A real disk and file system could produce each of
//! these outcomes.

use std::collections::{BTreeMap, BTreeSet};

use super::content::{Change, Content, pieces};
use super::names::FileId;
use super::random::Random;
use super::state::{FileState, Pending, State};

/// The unit that a disk writes completely or not at all.
const SECTOR: usize = 512;
const SECTOR_BYTES: u64 = SECTOR as u64;

impl State {
    /// Cuts the power. The durable image, with those pending changes that the seed picks, becomes the live
    /// one.
    pub(super) fn crash(&mut self) {
        let pending = std::mem::take(&mut self.pending);
        let survives = if self.random.chance_in_four(2) {
            self.trace.line("crash: a prefix of the names survives");
            prefix(&pending, &mut self.random)
        } else {
            self.trace.line("crash: any of the names survive");
            any(&pending, &mut self.random)
        };
        let named = self.keep_names(&pending, &survives);
        self.files.retain(|id, _| named.contains(id));
        for file in self.files.values_mut() {
            let content = survivor(file, &mut self.random);
            *file = FileState::after_crash(content);
        }
        self.end_program();
    }

    /// Makes the surviving directory changes durable, and drops the others. Returns the files that are still linked.
    fn keep_names(&mut self, pending: &[Pending], survives: &[bool]) -> BTreeSet<FileId> {
        for (pending, _) in pending.iter().zip(survives).filter(|(_, survives)| **survives) {
            self.durable.apply(&pending.change);
        }
        let named = self.durable.prune();
        self.live = self.durable.clone();
        named
    }

    /// Kills only the process. Its unsynced writes stay pending.
    pub(super) fn kill(&mut self) {
        self.trace.line("kill");
        for file in self.files.values_mut() {
            file.handles = 0;
        }
        self.files.retain(|_, file| !file.is_gone);
        self.end_program();
    }

    fn end_program(&mut self) {
        self.locks.clear();
        self.liveness_locks.clear();
        self.faults.clear();
        self.generation += 1;
    }
}

/// Selects a prefix of the directory changes to survive, as in a journaling file system.
fn prefix(pending: &[Pending], random: &mut Random) -> Vec<bool> {
    let count = pending.len() as u64;
    // None and all are together as likely as everything in between, because they happen most often.
    let kept = match random.below(4) {
        0 => 0,
        1 => count,
        _ => random.below(count.saturating_add(1)),
    };
    choose(pending, |index| index < kept)
}

/// Selects a random subset of the directory changes to survive, each only with the changes that it depends on.
fn any(pending: &[Pending], random: &mut Random) -> Vec<bool> {
    let cases = random.below(5);
    choose(pending, |_| random.chance_in_four(cases))
}

fn choose(pending: &[Pending], mut is_chosen: impl FnMut(u64) -> bool) -> Vec<bool> {
    let mut dropped: Vec<&Pending> = Vec::new();
    let mut survives = Vec::with_capacity(pending.len());
    for (index, effect) in (0..).zip(pending) {
        let is_orphan = dropped.iter().any(|dropped| effect.change.depends_on(&dropped.change));
        let is_kept = is_chosen(index) && !effect.is_lost && !is_orphan;
        if !is_kept {
            dropped.push(effect);
        }
        survives.push(is_kept);
    }
    survives
}

/// Returns the bytes of one file after the crash.
fn survivor(file: &FileState, random: &mut Random) -> Content {
    let mut content = file.durable.clone();
    match random.below(4) {
        0 => {}
        1 => file.pending.iter().for_each(|change| content.apply(change)),
        2 => {
            let mut kept: Vec<&Change> = file.pending.iter().filter(|_| random.chance_in_four(2)).collect();
            let last = kept.pop();
            for change in kept {
                content.apply(change);
            }
            if let Some(change) = last {
                tear(change, &mut content, random);
            }
        }
        // The new length has reached the disk, but the bytes have not.
        _ if !file.pending.is_empty() => content.set_len(file.live.len()),
        _ => {}
    }
    content
}

/// Applies a torn write: only some of its sectors, because a disk may write them in any order.
fn tear(change: &Change, content: &mut Content, random: &mut Random) {
    let Change::Write { offset, bytes } = change else { return content.apply(change) };
    for (at, sector) in pieces(bytes, *offset, SECTOR_BYTES) {
        if random.chance_in_four(2) {
            content.write(sector, at);
        }
    }
}

/// A part of a file that reaches the disk independently of the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Sector(u64),
    /// The length comes last, because the writes of whole sectors may extend the file.
    Len,
}

impl Part {
    /// Returns the change that gives this part the state that it has in `content`.
    fn in_content(self, content: &Content) -> Change {
        let Part::Sector(number) = self else { return Change::SetLen(content.len()) };
        let mut bytes = vec![0; SECTOR];
        let offset = number.saturating_mul(SECTOR_BYTES);
        content.read(&mut bytes, offset);
        Change::Write { offset, bytes: bytes.into() }
    }
}

/// Returns the parts of a file that were changed since the last sync, each with all its states since then. The
/// durable one is the first.
fn changed_parts(file: &FileState) -> BTreeMap<Part, Vec<Change>> {
    let mut parts = BTreeMap::new();
    let mut now = file.durable.clone();
    for change in &file.pending {
        let before = now.len();
        now.apply(change);
        let (from, to) = match change {
            Change::Write { offset, bytes } => (*offset, offset.saturating_add(bytes.len() as u64)),
            Change::SetLen(len) => (*len.min(&before), before.max(*len)),
        };
        let sectors = from / SECTOR_BYTES..to.div_ceil(SECTOR_BYTES);
        for part in sectors.map(Part::Sector).chain([Part::Len]) {
            let states = parts.entry(part).or_insert_with(|| vec![part.in_content(&file.durable)]);
            let found = part.in_content(&now);
            if states.last() != Some(&found) {
                states.push(found);
            }
        }
    }
    parts
}

impl State {
    /// Returns how many outcomes a power cut may have now, including impossible ones; at most `u64::MAX`.
    pub(super) fn outcomes(&self) -> u64 {
        let states = self.files.values().flat_map(|file| changed_parts(file).into_values());
        let names = self.pending.iter().map(|_| 2);
        names.chain(states.map(|states| states.len() as u64)).fold(1, u64::saturating_mul)
    }

    /// Cuts the power with the outcome that `number` encodes. It is a mixed-radix number, with a digit for each
    /// directory change and each changed part of a file. Returns true if the outcome is possible: a directory change
    /// survives only with those that it depends on, and nothing survives of an unlinked file.
    pub(super) fn crash_as(&mut self, number: u64) -> bool {
        self.trace.line(format_args!("crash: outcome {number}"));
        let mut rest = number;
        let mut next_digit = |base: usize| {
            let digit = rest % base as u64;
            rest /= base as u64;
            usize::try_from(digit).unwrap_or_default()
        };
        let pending = std::mem::take(&mut self.pending);
        let wanted: Vec<bool> = pending.iter().map(|_| next_digit(2) == 1).collect();
        let mut each = wanted.iter();
        let survives = choose(&pending, |_| each.next() == Some(&true));
        let mut is_possible = survives == wanted;
        let named = self.keep_names(&pending, &survives);
        for (id, file) in std::mem::take(&mut self.files) {
            let mut content = file.durable.clone();
            for states in changed_parts(&file).values() {
                let chosen = next_digit(states.len());
                is_possible &= chosen == 0 || named.contains(&id);
                if let Some(state) = states.get(chosen) {
                    content.apply(state);
                }
            }
            if named.contains(&id) {
                self.files.insert(id, FileState::after_crash(content));
            }
        }
        self.end_program();
        is_possible
    }
}
