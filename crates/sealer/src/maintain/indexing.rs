//! Finds the chunks that lack checksums, or an n-gram filter, the index by which text searches skip rows. Earlier versions
//! wrote neither, and the keeper adds them by rewriting the chunk.

use chunk_store::{Error, Manifest, ManifestChain};

use crate::files::checked_file::CheckedFile;
use crate::files::ngrams::{has_filter, is_worth_a_filter};

use crate::files::stored_shape::{generation, tables_of};
use crate::maintain::rewrite::rows_in;

/// Returns the first live chunk after the record `after` that a rewrite would give checksums or a filter.
pub(super) fn next_to_index(chain: &ManifestChain, after: u64) -> Result<Option<Manifest>, Error> {
    for chunk in chain.live() {
        // Only a table with an inferred schema gets filters, and only its chunks have a generation.
        if chunk.last_transid <= after || generation(chunk).is_none() {
            continue;
        }
        for file in tables_of(chunk) {
            let (stored, footer) = CheckedFile::open(chain.store(), chunk, file)?;
            let lacks_filter = is_worth_a_filter(rows_in([chunk]), chunk.bytes()) && !has_filter(&footer);
            if lacks_filter || !stored.has_checksums() {
                return Ok(Some(chunk.clone()));
            }
        }
    }
    Ok(None)
}
