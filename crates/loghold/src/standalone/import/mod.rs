//! Converts third-party chunk lists into chunk descriptors, for `loghold chunk import`. Each format has its own module.
//! No I/O.

pub(crate) mod assignment;
pub(crate) mod detect;
mod flatbuffer;
pub(crate) mod manifest;
pub(crate) mod sqd;

use std::collections::BTreeMap;
use std::ops::Range;

use data_manager::data_chunk::ChunkId;
use data_manager::dataset::Dataset;
use data_manager::descriptor::Descriptor;
use sha2::{Digest, Sha256};

/// Builds a chunk descriptor whose id is derived from the dataset and `path`.
fn descriptor(
    dataset: &Dataset,
    path: &str,
    block_range: Range<u64>,
    files: BTreeMap<String, String>,
) -> Descriptor {
    let id = chunk_id(dataset.text(), path);
    Descriptor { id, dataset: dataset.clone(), block_range, files, priority: 0 }
}

/// Derives the id of an imported chunk: the SHA-256 of its dataset's name, a zero byte, and its path in the dataset. A
/// chunk therefore gets the same id whether it is imported from a listing of the dataset's files or from an SQD network
/// assignment (a list of chunks and their workers).
pub(crate) fn chunk_id(dataset: &str, path: &str) -> ChunkId {
    Sha256::new()
        .chain_update(dataset.as_bytes())
        .chain_update([0])
        .chain_update(path.as_bytes())
        .finalize()
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_ids_are_the_documented_digest() {
        let plain: [u8; 32] =
            Sha256::digest(b"s3://moonbeam\x000002720101/0004031655-0004045270-8304ceb8").into();
        assert_eq!(chunk_id("s3://moonbeam", "0002720101/0004031655-0004045270-8304ceb8"), plain);
        assert_ne!(chunk_id("a", "bc"), chunk_id("ab", "c"));
    }
}
