//! `Probe`: finds the rows of a file that may match a search. The caller reads the bytes.
//!
//! It works in rounds, because the first few n-grams usually rule out a whole file.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::ops::Range;

use crate::grams::Gram;
use crate::layout::{Checksums, Layout, STRIPE_WORDS};
use crate::search::Search;

/// How many n-grams of each text are tested in one round.
const ROUND_GRAMS: usize = 20;

/// Each round costs a round trip if the file is not cached.
const ROUNDS_MAX: usize = 3;

/// A search in one file's filter.
#[derive(Debug)]
pub struct Probe<'a> {
    layout: &'a Layout,
    search: &'a Search,
    checksums: Checksums,
    /// For each tested n-gram, which segments may have it.
    tested: HashMap<Gram, Vec<bool>>,
    /// The n-grams of the current round.
    wanted: BTreeSet<Gram>,
    rounds: usize,
    /// How many segments could match before the current round.
    candidates: usize,
}

/// The bytes of a filter do not match their checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DamagedError;

impl<'a> Probe<'a> {
    /// Begins a search.
    pub fn new(layout: &'a Layout, search: &'a Search) -> Probe<'a> {
        Probe {
            layout,
            search,
            checksums: layout.checksums(),
            tested: HashMap::new(),
            wanted: BTreeSet::new(),
            rounds: 0,
            candidates: usize::MAX,
        }
    }

    /// Begins a round, and returns the ranges of the file that [`Probe::test`] needs. Returns `None` if another round
    /// would not pay.
    pub fn next_ranges(&mut self) -> Option<Vec<Range<u64>>> {
        let candidates = self.matches(self.search).iter().filter(|may_match| **may_match).count();
        if candidates == 0 || candidates == self.candidates || self.rounds == ROUNDS_MAX {
            return None;
        }
        self.candidates = candidates;
        self.rounds += 1;
        self.wanted = self.untested(self.search);
        let stripes = self.wanted.iter().filter_map(|gram| self.layout.stripe_of(*gram));
        let ranges: Vec<_> = stripes.map(|stripe| self.layout.stripe_range(stripe)).collect();
        (!ranges.is_empty()).then_some(ranges)
    }

    /// Takes the bytes of the ranges from [`Probe::next_ranges`], one after the other.
    ///
    /// # Errors
    /// If the filter is damaged. Any row may match then.
    pub fn test(&mut self, mut bytes: &[u8]) -> Result<(), DamagedError> {
        for gram in &self.wanted {
            let word = gram.word(self.layout.words);
            let words_bytes = self.layout.rows.len() * STRIPE_WORDS * size_of::<u64>();
            let (words, rest) = bytes.split_at_checked(words_bytes).ok_or(DamagedError)?;
            let checksum = self.checksums.of(word / STRIPE_WORDS, words);
            bytes = rest.strip_prefix(&checksum).ok_or(DamagedError)?;
            let of_segments = words.as_chunks().0.iter().skip(word % STRIPE_WORDS).step_by(STRIPE_WORDS);
            let has_gram = of_segments.map(|word| u64::from_le_bytes(*word) & gram.bits == gram.bits);
            self.tested.insert(*gram, has_gram.collect());
        }
        Ok(())
    }

    /// Returns the rows that may match, in order and counted from the start of the file.
    pub fn rows(&self) -> Vec<Range<u64>> {
        let mut ranges: Vec<Range<u64>> = Vec::new();
        let mut start = 0;
        for (rows, may_match) in self.layout.rows.iter().zip(self.matches(self.search)) {
            match ranges.last_mut() {
                Some(last) if may_match && last.end == start => last.end += rows,
                _ if may_match => ranges.push(start..start + rows),
                _ => {}
            }
            start += rows;
        }
        ranges
    }

    /// Returns which segments may match, by the n-grams that have been tested.
    fn matches(&self, search: &Search) -> Vec<bool> {
        let mut matches = vec![!matches!(search, Search::Any(_)); self.layout.rows.len()];
        match search {
            Search::Unknown => {}
            Search::Grams(grams) => {
                for has_gram in grams.iter().filter_map(|gram| self.tested.get(gram)) {
                    matches.iter_mut().zip(has_gram).for_each(|(all, one)| *all &= one);
                }
            }
            Search::All(searches) => {
                for search in searches {
                    matches.iter_mut().zip(self.matches(search)).for_each(|(all, one)| *all &= one);
                }
            }
            Search::Any(searches) => {
                for search in searches {
                    matches.iter_mut().zip(self.matches(search)).for_each(|(any, one)| *any |= one);
                }
            }
        }
        matches
    }

    /// Returns the next n-grams of those texts that some segment may still have.
    fn untested(&self, search: &Search) -> BTreeSet<Gram> {
        match search {
            Search::Grams(grams) if self.matches(search).contains(&true) => {
                let stored = grams.iter().filter(|gram| self.layout.stripe_of(**gram).is_some());
                let untested = stored.filter(|gram| !self.tested.contains_key(gram));
                untested.take(ROUND_GRAMS).copied().collect()
            }
            Search::All(searches) | Search::Any(searches) => {
                searches.iter().flat_map(|search| self.untested(search)).collect()
            }
            Search::Grams(_) | Search::Unknown => BTreeSet::new(),
        }
    }
}

impl fmt::Display for DamagedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the n-gram filter does not match its checksum")
    }
}

impl std::error::Error for DamagedError {}
