//! Converts the manifest of a sealed chunk into the data manager's descriptor and ids.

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

/// Returns the dataset id for the dataset name in a manifest. Unlike a name that a user types, it is not trimmed.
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
