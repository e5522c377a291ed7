//! Schema inference and evolution. The first non-empty value of a JSON key creates its column. Everything here is pure,
//! and `docs/formats/shape.md` specifies the result.
//!
//! - A *shape* ([`Shape`]) is a table's inferred schema. The *rule* is the version of the inference algorithm.
//! - A *cell* is the value of one column in one row.
//! - A *misfit* is a value that does not match its column's type. The row keeps it as JSON in `_rest`.
//! - If a cell holds only a converted form of its value, the row keeps the original as JSON in `_exact`.
//! - `_raw` keeps the bytes of a record that cannot be rebuilt from the other columns.
//! - A *pin* ([`Pin`]) overrides a column's type, parses its strings, or drops it. A *guess* is a pin that a producer
//!   has declared. Unlike a user's pin, it only sets the initial type.
//! - A *twin* is a hidden double column that shadows an integer column, so that widening it rewrites no file.
//!
//! The schema is a fold over the records in log order. Inference never looks ahead, so neither the schema nor a row
//! depends on chunk boundaries.

mod arrays;
mod cell;
mod choice;
mod decimal_mark;
mod declared;
mod document;
mod drop_effect;
mod drops;
mod dry_run;
mod envelopes;
mod format_detection;
mod guesses;
mod headers;
mod inferred_doubles;
mod kind;
mod lines;
mod names;
mod needed_pins;
mod number;
mod pin_validation;
mod pinning;
mod pins;
mod promotions;
mod readers;
mod rebuild;
mod record_limits;
mod report;
mod rows;
mod schema;
#[cfg(test)]
mod tests;
mod time;
mod time_pattern;
mod tree;
mod unused_pins;
mod whole_record;

pub(crate) use arrays::{conform, converted};
pub use declared::Declared;
pub use drop_effect::DropEffect;
pub use drops::{Drops, Purge};
pub use dry_run::DryRun;
pub use kind::Kind;
pub use pins::Pin;
pub(crate) use rebuild::Rebuilder;
pub use report::ShapedColumn;
pub(crate) use rows::RowBuilder;
pub(crate) use schema::{KEY, RECORD, TOMBSTONE, id_of};
pub use tree::{PastDrop, Shape};
pub use whole_record::{RecordCells, WholeRecord};
