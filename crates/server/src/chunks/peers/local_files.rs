//! An index of the files in the data manager by source URL, so that S3 reads are served from local disk.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use data_manager::DataManagerImpl;
use data_manager::data_chunk::ChunkId;
use data_manager::event::Event;
use data_manager::status::ChunkState;
use host::Disk;
use object_cache::{Copies, LocalCopy};
use object_store::ObjectMeta;
use object_store::path::Path as ObjectPath;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use url::Url;

/// The fields of `_chunk.json`, the manifest in a downloaded chunk's directory, that are needed to index the chunk's
/// files by source URL.
#[derive(Debug, Deserialize)]
struct ChunkManifest {
    files: Vec<ManifestFile>,
    published_unix: u64,
}

#[derive(Debug, Deserialize)]
struct ManifestFile {
    name: String,
    size: u64,
    url: Option<String>,
}

/// The size limit for `_chunk.json`.
const MANIFEST_BYTES_MAX: u64 = 1 << 20;

/// The files of all chunks in the hold, indexed by source URL.
#[derive(Debug, Clone)]
pub(crate) struct LocalChunkFiles {
    manager: DataManagerImpl,
    by_url: Arc<RwLock<HashMap<String, LocalChunkFile>>>,
}

#[derive(Debug, Clone)]
struct LocalChunkFile {
    chunk: ChunkId,
    name: String,
    size: u64,
    published: SystemTime,
}

impl LocalChunkFiles {
    /// Starts a thread that indexes the existing chunks, and new chunks as they arrive. Until a file is indexed, it is
    /// read from the bucket.
    pub(crate) fn start(manager: &DataManagerImpl) -> std::io::Result<LocalChunkFiles> {
        let files = LocalChunkFiles { manager: manager.clone(), by_url: Arc::default() };
        let followed = files.clone();
        let thread = std::thread::Builder::new().name("held-files".to_owned());
        thread.spawn(move || {
            // Subscribe to the hold's events before scanning its existing chunks, so that no chunk is missed in
            // between.
            let mut events = followed.manager.watch();
            followed.index_all();
            while let Some(event) = events.wait() {
                match event {
                    Event::Ready(id) => followed.index_chunk(id),
                    Event::Lagged(_) => followed.index_all(),
                    _ => {}
                }
            }
        })?;
        Ok(files)
    }

    fn index_all(&self) {
        let statuses = self.manager.statuses().into_iter();
        statuses
            .filter(|status| status.state == ChunkState::Ready)
            .for_each(|status| self.index_chunk(status.id));
    }

    fn index_chunk(&self, id: ChunkId) {
        // Chunks stored in another program's directory layout have no `_chunk.json`. They are not indexed, so their
        // files are read from the bucket.
        let Some(chunk) = self.manager.get_chunk(id) else { return };
        let Some(manifest) = read_manifest(chunk.path()) else { return };
        let published = UNIX_EPOCH + Duration::from_secs(manifest.published_unix);
        let mut by_url = self.by_url.write().unwrap_or_else(PoisonError::into_inner);
        for file in manifest.files {
            if let Some(address) = file.url.as_deref().and_then(|url| normalize_url(&Url::parse(url).ok()?)) {
                by_url.insert(
                    address,
                    LocalChunkFile { chunk: id, name: file.name, size: file.size, published },
                );
            }
        }
    }

    /// Returns a handle for reading the local copies of the objects of `bucket`.
    pub(crate) fn for_bucket(&self, bucket: &Url) -> LocalObjects {
        let prefix = normalize_url(bucket).unwrap_or_default();
        LocalObjects { files: self.clone(), prefix: format!("{}/", prefix.trim_end_matches('/')) }
    }
}

/// The objects of one bucket that have a local copy in the hold.
#[derive(Debug)]
pub(crate) struct LocalObjects {
    files: LocalChunkFiles,
    prefix: String,
}

impl LocalObjects {
    /// Opens the local copy of an object, if the copy is complete.
    fn open(&self, location: &ObjectPath) -> Option<(LocalChunkFile, LocalCopy)> {
        let address = format!("{}{location}", self.prefix);
        let by_url = self.files.by_url.read().unwrap_or_else(PoisonError::into_inner);
        let held = by_url.get(&address).cloned()?;
        drop(by_url);
        let chunk = self.files.manager.get_chunk(held.chunk)?;
        let file = Disk::open(chunk.path()).and_then(|disk| disk.open_file(Path::new(&held.name))).ok()?;
        let is_complete = file.len().ok()? == held.size;
        is_complete.then(|| (held, LocalCopy::new(file, chunk)))
    }
}

impl Copies for LocalObjects {
    fn find(&self, meta: &ObjectMeta) -> Option<LocalCopy> {
        let (held, copy) = self.open(&meta.location)?;
        // The local copy is stale if the object changed after the download.
        let is_same = SystemTime::from(meta.last_modified) <= held.published && meta.size == held.size;
        is_same.then_some(copy)
    }

    /// Returns an object's metadata without querying the bucket. This is safe because peers only request files of
    /// sealed chunks, which are immutable.
    fn meta(&self, location: &ObjectPath) -> Option<ObjectMeta> {
        let (LocalChunkFile { size, published, .. }, _) = self.open(location)?;
        Some(ObjectMeta {
            location: location.clone(),
            last_modified: published.into(),
            size,
            e_tag: Some("held".to_owned()),
            version: None,
        })
    }
}

fn read_manifest(chunk: &Path) -> Option<ChunkManifest> {
    let file = Disk::open(chunk).and_then(|disk| disk.open_file(Path::new("_chunk.json"))).ok()?;
    serde_json::from_slice(&file.read_all(MANIFEST_BYTES_MAX).ok()?).ok()
}

/// Normalizes a URL to its scheme, bucket and percent-decoded key.
fn normalize_url(url: &Url) -> Option<String> {
    let path = percent_decode_str(url.path()).decode_utf8().ok()?;
    Some(format!("{}://{}{path}", url.scheme(), url.host_str().unwrap_or_default()))
}
