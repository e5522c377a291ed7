//! `LocalCopies`: lets readers of a store use the chunks that a data manager already has on local disk.

use std::path::Path;

use bytes::Bytes;
use chunk_store::{Copies, Manifest};
use data_manager::DataManagerImpl;
use host::Disk;

use crate::sealed_chunk::id_of;

/// Makes a [`chunk_store::Store`] read chunk files from a data manager that has them. See
/// [`Store::with_copies`](chunk_store::Store::with_copies).
#[derive(Clone, Debug)]
pub struct LocalCopies(pub DataManagerImpl);

impl Copies for LocalCopies {
    fn find(&self, chunk: &Manifest, file: &str, bytes_max: u64) -> Option<Bytes> {
        let pin = self.0.get_chunk(id_of(&chunk.chunk)?)?;
        let file = Disk::open_existing(pin.path()).and_then(|disk| disk.open_file(Path::new(file))).ok()?;
        Some(file.read_all(bytes_max).ok()?.into())
    }
}
