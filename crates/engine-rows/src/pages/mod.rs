//! Reads the columns of a Parquet row group as vectors. The `parquet` crate finds, verifies and decompresses the pages.
//!
//! | module | job |
//! |---|---|
//! | `hybrid`, `decoder` | decode a page into ids or values |
//! | `cache` | keeps decoded pages |
//! | `rows` | a selection of rows |
//! | `column` | reads the selected rows of a column chunk |
//! | `group` | filters a row group, and reads the rows that pass |

mod cache;
mod column;
mod decoder;
mod deltas;
mod group;
mod hybrid;
mod rows;

pub use crate::pages::cache::{ChunkKey, PageCache};
pub use crate::pages::column::{ColumnReader, ColumnSource};
pub use crate::pages::decoder::{PageDecoder, stored_type};
pub use crate::pages::group::GroupReader;
pub use crate::pages::rows::Selection;
