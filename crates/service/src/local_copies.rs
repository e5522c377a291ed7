//! `LocalCopies`: gives readers of a store the chunks that a hold already has.

use std::path::Path;

use bytes::Bytes;
use chunk_store::{Copies, Manifest};
use data_manager::Hold;
use host::Disk;

use crate::sealed_chunk::id_of;

/// Makes a [`chunk_store::Store`] read files from a hold if they are there: see
/// [`Store::with_copies`](chunk_store::Store::with_copies).
#[derive(Clone, Debug)]
pub struct LocalCopies(pub Hold);

impl Copies for LocalCopies {
    fn find(&self, chunk: &Manifest, file: &str, bytes_max: u64) -> Option<Bytes> {
        let pin = self.0.get_chunk(id_of(&chunk.chunk)?)?;
        let file = Disk::open_existing(pin.path()).and_then(|disk| disk.open_file(Path::new(file))).ok()?;
        Some(file.read_all(bytes_max).ok()?.into())
    }
}
