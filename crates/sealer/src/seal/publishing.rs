//! `Draft`: the last step of sealing, compaction, pins and repairs. It uploads the files of a new chunk, and
//! publishes its manifest with a conditional put. If several writers race for the manifest's sequence number, one of
//! them wins.

use chunk_store::{Error, Manifest, ManifestChain, Store, Summary};

use crate::files::ranges::ranges_of;
use crate::files::spilled_prefix::SpilledPrefix;
use crate::files::stored_shape::StoredShape;
use crate::plan::Plan;
use crate::seal::chunk_builder::reserve_directory;
use crate::seal::encoding::ChunkFiles;

/// The most attempts at publishing a manifest while other writers keep publishing theirs first.
pub(crate) const RACES_MAX: usize = 64;

/// A chunk that is encoded, but not published yet.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(crate) manifest: Manifest,
    files: ChunkFiles,
    /// The start of the last file, if that was spilled to disk. `files` has the rest.
    prefix: SpilledPrefix,
    /// The chunk's statistics. In a store with epochs, [`Draft::publish`] adds each column's minimum and maximum.
    summary: Option<Summary>,
    upload: Option<Upload>,
    /// If set, [`Draft::replace`] gives up once the store is in another epoch.
    pub(crate) only_in_epoch: Option<u64>,
}

/// Where the files of a draft were uploaded.
#[derive(Debug, PartialEq)]
struct Upload {
    epoch: u64,
    directory: String,
}

impl Draft {
    pub(crate) fn new(manifest: Manifest, files: ChunkFiles, summary: Option<Summary>) -> Draft {
        Draft {
            manifest,
            files,
            prefix: SpilledPrefix::default(),
            summary,
            upload: None,
            only_in_epoch: None,
        }
    }

    pub(crate) fn with_prefix(self, prefix: SpilledPrefix) -> Draft {
        Draft { prefix, ..self }
    }

    /// Returns the inferred schema, as a reader would decode it from the chunk's files.
    pub(crate) fn stored_shape(&self) -> Result<Option<StoredShape>, Error> {
        StoredShape::read_with(&self.manifest, |name| {
            let file = self.files.iter().find(|(file, _)| file == name);
            file.map(|(_, bytes)| bytes.clone()).ok_or_else(|| Error::damaged(name, "it was not created"))
        })
    }

    /// Links the manifest to the end of the chain, uploads the files, and reads them back. Files that are already
    /// uploaded in this epoch are not uploaded again. Returns false if a new epoch interfered, so that the caller has
    /// to retry.
    pub(crate) fn write_files(&mut self, plan: &Plan, chain: &mut ManifestChain) -> Result<bool, Error> {
        let epoch = chain.epoch();
        let store = chain.store().clone();
        let manifest = &mut self.manifest;
        chain.link(manifest);
        if self.upload == Some(Upload { epoch, directory: manifest.path.clone() }) {
            return Ok(true);
        }

        reserve_directory(&store, plan, manifest)?;
        match put_files(&store, manifest, &self.files, &self.prefix)
            .and_then(|()| store.verify_written(manifest))
        {
            Ok(()) => self.upload = Some(Upload { epoch, directory: manifest.path.clone() }),
            // Garbage collection may have deleted the directory as an orphan of the previous epoch.
            Err(error) if !error.is_transient() && chain.refresh().is_ok() && chain.epoch() > epoch => {
                return Ok(false);
            }
            Err(error) => return Err(error),
        }
        Ok(true)
    }

    /// Writes the manifest, which is the commit point. Returns false if another writer has taken its sequence number.
    pub(crate) fn publish(&mut self, chain: &mut ManifestChain) -> Result<bool, Error> {
        if chain.epoch() > 0
            && let Some(summary) = &mut self.summary
        {
            summary.ranges = ranges_of(&self.files)?;
        }
        chain.publish_with(&self.manifest, self.summary.as_ref())
    }

    /// Publishes the draft as the replacement of these consecutive chunks. Returns `None` if another writer has
    /// replaced or dropped one of them first, or if the store has left [`Draft::only_in_epoch`].
    pub(crate) fn replace(
        mut self,
        plan: &Plan,
        chain: &mut ManifestChain,
        chunks: &[Manifest],
    ) -> Result<Option<Manifest>, Error> {
        self.manifest.replaces = chunks.iter().map(|chunk| chunk.chunk.clone()).collect();
        for _ in 0..RACES_MAX {
            if !is_still_live(chain, chunks)?
                || self.only_in_epoch.is_some_and(|epoch| epoch != chain.epoch())
            {
                return Ok(None);
            }
            if self.write_files(plan, chain)? && self.publish(chain)? {
                return Ok(Some(self.manifest));
            }
        }
        let blocks = format!("{}..={}", self.manifest.first_block, self.manifest.last_block);
        let what =
            format!("compacting blocks {blocks} failed after {RACES_MAX} conflicts with other writers");
        Err(Error::Store { what, is_transient: true })
    }
}

/// Uploads the files of a chunk. The last file starts with the spilled prefix.
pub(crate) fn put_files(
    store: &Store,
    chunk: &Manifest,
    files: &ChunkFiles,
    prefix: &SpilledPrefix,
) -> Result<(), Error> {
    // Only an upload to a bucket needs a memory reservation. It is held until this function returns.
    let _memory = (!store.url().starts_with("file:")).then(|| prefix.reserve_for_upload());
    for (index, (file, bytes)) in files.iter().enumerate() {
        let name = chunk.object_name(file);
        if prefix.len() > 0 && index + 1 == files.len() {
            store.place().put_pieces(&name, &mut prefix.pieces().chain([Ok(bytes.clone())]))?;
        } else {
            store.place().put(&name, bytes.clone())?;
        }
    }
    Ok(())
}

/// Reads the chain to its end, and returns true if these chunks are still part of the dataset.
pub(crate) fn is_still_live(chain: &mut ManifestChain, chunks: &[Manifest]) -> Result<bool, Error> {
    chain.refresh()?;
    Ok(chunks.iter().all(|chunk| chain.is_live(chunk)))
}
