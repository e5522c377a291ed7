//! A table that shapes itself: the first real value of a key makes its column, and what no cell can show stays in
//! the row as JSON. `docs/formats/shape.md` has the rule. Everything here is pure.
//!
//! The shape is a fold over the records in their order. It never looks ahead, so neither the shape nor a row
//! depends on where chunks end.

mod arrays;
mod bounds;
mod cell;
mod choice;
mod decimal_mark;
mod declared;
mod document;
mod doubles;
mod drop_effect;
mod drops;
mod dry_run;
mod formats;
mod guesses;
mod headers;
mod inference;
mod kind;
mod lines;
mod names;
mod number;
mod obstacles;
mod pinning;
mod pins;
mod promotions;
mod rebuild;
mod report;
mod rows;
mod schema;
mod sent;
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
pub use drops::Drops;
pub use dry_run::DryRun;
pub use kind::Kind;
pub use pins::Pin;
pub(crate) use rebuild::Rebuilder;
pub use report::ShapedColumn;
pub(crate) use rows::Rows;
pub(crate) use schema::{KEY, RECORD, TOMBSTONE, id_of};
pub use tree::{PastDrop, Shape};
pub use whole_record::{RecordCells, WholeRecord};
