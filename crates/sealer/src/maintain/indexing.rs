//! Finds the chunks that lack an n-gram filter, the index by which text searches skip rows. Earlier versions wrote no
//! filters, and the keeper adds one by rewriting the chunk.

use chunk_store::{Error, Manifest, ManifestChain};

use crate::files::ngrams::{has_filter, is_worth_a_filter};
use crate::files::parquet_file::footer;
use crate::files::stored_shape::{generation, tables_of};
use crate::maintain::rewrite::rows_in;

/// Returns the first live chunk after the record `after` that has no filter, and would get one if it were rewritten.
pub(super) fn next_without_filter(chain: &ManifestChain, after: u64) -> Result<Option<Manifest>, Error> {
    for chunk in chain.live() {
        // Only a table with an inferred schema gets filters, and only its chunks have a generation.
        if chunk.last_transid <= after
            || generation(chunk).is_none()
            || !is_worth_a_filter(rows_in([chunk]), chunk.bytes())
        {
            continue;
        }
        for file in tables_of(chunk) {
            if !has_filter(&footer(chain.store(), chunk, file)?) {
                return Ok(Some(chunk.clone()));
            }
        }
    }
    Ok(None)
}
