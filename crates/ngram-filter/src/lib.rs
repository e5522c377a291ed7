//! An n-gram Bloom filter over all strings of a file, by which substring searches skip rows. This crate does no I/O.
//!
//! The rows are divided into *segments*, and each segment has a bitmap of the n-grams in its strings. A segment whose
//! bitmap lacks an n-gram of the searched text has no match. There are false positives, but no false negatives.
//! `docs/formats/ngrams.md` describes the stored form.
//!
//! | module | job |
//! |---|---|
//! | `case` | case folding, which makes one filter serve `LIKE` and `ILIKE` |
//! | `grams` | which n-grams a text has, and their bits |
//! | `escapes` | the text that a JSON function would extract from a string |
//! | `layout` | where the bits are stored |
//! | `builder` | makes the filter of a file |
//! | `search` | turns conditions on strings into n-grams |
//! | `probe` | finds the rows that may match, with few small reads |
//! | `word` | a search for a whole word, which finds nothing that the filter rules out |

mod builder;
mod case;
mod escapes;
mod grams;
mod layout;
mod probe;
mod search;
mod word;

pub use builder::Builder;
pub use case::Case;
pub use layout::{FOOTER_KEY, Layout};
pub use probe::{DamagedError, Probe};
pub use search::{Search, like_literals};
pub use word::Word;
