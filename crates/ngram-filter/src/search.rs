//! `Search`: the n-grams that a row must have to match a condition.

use std::mem;

use crate::case::{Case, fold};
use crate::grams::{Gram, for_each_gram};

/// A search with more alternatives would read much of each filter, and rule out little.
const ALTERNATIVES_MAX: usize = 32;

/// A necessary condition for a match. The constructors keep it simplified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Search {
    /// Any row may match.
    Unknown,
    /// A matching row has all of these n-grams. They are sorted by hash, so the first ones are a sample of the text.
    Grams(Vec<Gram>),
    /// A matching row satisfies all of these.
    All(Vec<Search>),
    /// A matching row satisfies one of these.
    Any(Vec<Search>),
}

impl Search {
    /// Returns the search for rows whose strings contain each of `texts`.
    pub fn containing<'t>(texts: impl IntoIterator<Item = &'t str>, case: Case) -> Search {
        let mut grams = Vec::new();
        for text in texts {
            for part in text.split(|character| !case.is_folded_alike(character)) {
                for_each_gram(fold(part).as_bytes(), |gram| grams.push(gram));
            }
        }
        grams.retain(|gram| gram.bits != 0);
        grams.sort_unstable();
        grams.dedup();
        if grams.is_empty() { Search::Unknown } else { Search::Grams(grams) }
    }

    /// Returns the search for rows that match all of `searches`.
    pub fn all(searches: impl IntoIterator<Item = Search>) -> Search {
        let mut known = Vec::new();
        for search in searches {
            if search != Search::Unknown && known.len() < ALTERNATIVES_MAX && !known.contains(&search) {
                known.push(search);
            }
        }
        if known.len() > 1 { Search::All(known) } else { known.pop().unwrap_or(Search::Unknown) }
    }

    /// Returns the search for rows that match any of `searches`.
    pub fn any(searches: impl IntoIterator<Item = Search>) -> Search {
        let mut alternatives = Vec::new();
        for search in searches {
            let inner = match search {
                Search::Unknown => return Search::Unknown,
                Search::Any(inner) => inner,
                other => vec![other],
            };
            for alternative in inner {
                if !alternatives.contains(&alternative) {
                    alternatives.push(alternative);
                }
            }
            if alternatives.len() > ALTERNATIVES_MAX {
                return Search::Unknown;
            }
        }
        if alternatives.len() == 1 { alternatives.swap_remove(0) } else { Search::Any(alternatives) }
    }
}

/// Returns texts that each match of a `LIKE` pattern contains. The pattern's escape character is the backslash.
pub fn like_literals(pattern: &str) -> Vec<String> {
    let mut literals = Vec::new();
    let mut literal = String::new();
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        match character {
            '%' | '_' => literals.push(mem::take(&mut literal)),
            '\\' => literal.extend(characters.next()),
            _ => literal.push(character),
        }
    }
    literals.push(literal);
    literals
}
