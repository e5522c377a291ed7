//! The files of held chunks, by the URLs that they were fetched from.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use data_manager::Hold;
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

/// The fields of `_chunk.json` that are used here.
#[derive(Debug, Deserialize)]
struct Manifest {
    files: Vec<ManifestFile>,
    published_unix: u64,
}

#[derive(Debug, Deserialize)]
struct ManifestFile {
    name: String,
    size: u64,
    url: Option<String>,
}

/// A longer file is not a manifest.
const MANIFEST_BYTES_MAX: u64 = 1 << 20;

/// All files of held chunks.
#[derive(Debug, Clone)]
pub(crate) struct HeldFiles {
    hold: Hold,
    by_address: Arc<RwLock<HashMap<String, HeldFile>>>,
}

#[derive(Debug, Clone)]
struct HeldFile {
    chunk: ChunkId,
    name: String,
    size: u64,
    published: SystemTime,
}

impl HeldFiles {
    /// Reads the manifest of each chunk, and of new chunks as they arrive, in a thread of its own. Files
    /// whose manifest was not read yet come from the bucket.
    pub(crate) fn follow(hold: &Hold) -> std::io::Result<HeldFiles> {
        let files = HeldFiles { hold: hold.clone(), by_address: Arc::default() };
        let followed = files.clone();
        let thread = std::thread::Builder::new().name("held-files".to_owned());
        thread.spawn(move || {
            // Subscribed before the first look, so that no chunk is missed in between.
            let mut events = followed.hold.watch();
            followed.read_all();
            while let Some(event) = events.wait() {
                match event {
                    Event::Ready(id) => followed.read(id),
                    Event::Lagged(_) => followed.read_all(),
                    _ => {}
                }
            }
        })?;
        Ok(files)
    }

    fn read_all(&self) {
        let statuses = self.hold.statuses().into_iter();
        statuses.filter(|status| status.state == ChunkState::Ready).for_each(|status| self.read(status.id));
    }

    fn read(&self, id: ChunkId) {
        // Chunks in the layout of another program have no manifest. Their files are read from the bucket.
        let Some(chunk) = self.hold.get_chunk(id) else { return };
        let Some(manifest) = read_manifest(chunk.path()) else { return };
        let published = UNIX_EPOCH + Duration::from_secs(manifest.published_unix);
        let mut by_address = self.by_address.write().unwrap_or_else(PoisonError::into_inner);
        for file in manifest.files {
            if let Some(address) = file.url.as_deref().and_then(|url| address(&Url::parse(url).ok()?)) {
                by_address
                    .insert(address, HeldFile { chunk: id, name: file.name, size: file.size, published });
            }
        }
    }

    /// Returns the files that came from one bucket.
    pub(crate) fn below(&self, bucket: &Url) -> HeldObjects {
        let prefix = address(bucket).unwrap_or_default();
        HeldObjects { files: self.clone(), prefix: format!("{}/", prefix.trim_end_matches('/')) }
    }
}

/// The objects of a bucket that are files of held chunks.
#[derive(Debug)]
pub(crate) struct HeldObjects {
    files: HeldFiles,
    prefix: String,
}

impl HeldObjects {
    /// Returns the file of an object, if all of it is here.
    fn open(&self, location: &ObjectPath) -> Option<(HeldFile, LocalCopy)> {
        let address = format!("{}{location}", self.prefix);
        let by_address = self.files.by_address.read().unwrap_or_else(PoisonError::into_inner);
        let held = by_address.get(&address).cloned()?;
        drop(by_address);
        let chunk = self.files.hold.get_chunk(held.chunk)?;
        let file = Disk::open(chunk.path()).and_then(|disk| disk.open_file(Path::new(&held.name))).ok()?;
        let is_whole = file.len().ok()? == held.size;
        is_whole.then(|| (held, LocalCopy::new(file, chunk)))
    }
}

impl Copies for HeldObjects {
    fn find(&self, meta: &ObjectMeta) -> Option<LocalCopy> {
        let (held, copy) = self.open(&meta.location)?;
        // If the object changed after the file was fetched, the file is not a copy of it.
        let is_same = SystemTime::from(meta.last_modified) <= held.published && meta.size == held.size;
        is_same.then_some(copy)
    }

    /// Other workers ask only for files of sealed chunks, which never change.
    fn meta(&self, location: &ObjectPath) -> Option<ObjectMeta> {
        let (HeldFile { size, published, .. }, _) = self.open(location)?;
        let (location, last_modified) = (location.clone(), published.into());
        Some(ObjectMeta { location, last_modified, size, e_tag: Some("held".to_owned()), version: None })
    }
}

fn read_manifest(chunk: &Path) -> Option<Manifest> {
    let file = Disk::open(chunk).and_then(|disk| disk.open_file(Path::new("_chunk.json"))).ok()?;
    serde_json::from_slice(&file.read_all(MANIFEST_BYTES_MAX).ok()?).ok()
}

/// Returns scheme, bucket and key in one spelling, however the URL is escaped.
fn address(url: &Url) -> Option<String> {
    let path = percent_decode_str(url.path()).decode_utf8().ok()?;
    Some(format!("{}://{}{path}", url.scheme(), url.host_str().unwrap_or_default()))
}
