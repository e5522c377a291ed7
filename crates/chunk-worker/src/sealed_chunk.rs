//! Translates between a store and the data manager. A store lists each sealed chunk in a manifest. The data manager
//! has its own binary ids, and downloads a chunk from a *descriptor* (`DataChunk`): its ids, blocks and file URLs.

use chunk_store::Manifest;
use data_manager::data_chunk::{ChunkId, DataChunk, DatasetId, dataset_id, parse_hex_id};

use crate::error::Error;

/// Returns the descriptor for downloading a manifest's chunk from the store with the URL `store`.
pub(crate) fn descriptor(store: &str, manifest: &Manifest) -> Result<DataChunk, Error> {
    let url = |name: &str, bytes: u64, sha256: &str| {
        format!("{store}/{}#sha256={sha256}&size={bytes}", manifest.object_name(name))
    };
    let files = manifest.files.iter();
    let files = files.map(|(name, file)| (name.clone(), url(name, file.bytes, &file.sha256))).collect();
    let id = id_of(&manifest.chunk)
        .ok_or_else(|| Error::Dataset(format!("the store's chunk {:?} is not a valid id", manifest.chunk)))?;
    let block_range = manifest.first_block..manifest.last_block.saturating_add(1);
    Ok(DataChunk { id, dataset_id: dataset(&manifest.dataset)?, block_range, files })
}

/// Returns the dataset id for the dataset name in a manifest, which is a hexadecimal id or a plain name. Unlike in a
/// name that a user types, surrounding whitespace counts.
pub(crate) fn dataset(name: &str) -> Result<DatasetId, Error> {
    match parse_hex_id(name) {
        Some(id) => Ok(id),
        None if name.starts_with("0x") => {
            Err(Error::Dataset(format!("the store's dataset {name:?} is not a valid id")))
        }
        None => Ok(dataset_id(name)),
    }
}

/// Parses a chunk id as manifests store it: hexadecimal, without `0x`.
pub(crate) fn id_of(hex: &str) -> Option<ChunkId> {
    parse_hex_id(&format!("0x{hex}"))
}

/// Returns the ids of the chunks that a manifest's chunk replaces.
pub(crate) fn replaced_by(manifest: &Manifest) -> impl Iterator<Item = ChunkId> {
    manifest.replaces.iter().filter_map(|hex| id_of(hex))
}
