//! `Objects`: the files that snapshots refer to, but that exist only in this process: the Parquet files of unsealed
//! records, and Iceberg metadata. They are kept for as long as a query may read them.
//!
//! Their bytes are in the *scratch space* ([`Scratch`]), which uses memory up to a limit, and then a disk if it has
//! one.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use chunk_store::Error;
use chunk_store::object_store::path::Path;
use chunk_store::object_store::{self, GetOptions, GetResult, GetResultPayload, ObjectMeta};
use futures_util::{StreamExt, stream};
use host::{Clock, locked};
use tokio::task::spawn_blocking;

use crate::files::scratch::{Blob, Scratch};
use crate::iceberg::dataset::Dataset;
use crate::iceberg::table::{IcebergTable, shared_name};

/// A file on disk is streamed in pieces of this size, because its reader may be slow.
const PIECE_BYTES: usize = 64 << 10;

/// See [`Objects::keeping_for`].
const FREE_SPACE_DIVISOR: u64 = 10;

/// The files of unsealed records and the Iceberg metadata of tables, by their URLs. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Objects {
    scratch: Scratch,
    clock: Clock,
    /// How long the files that this handle adds are kept, if that is longer than [`Objects::KEPT_FOR`].
    kept_for: Duration,
    entries: Arc<Mutex<HashMap<String, Entry>>>,
}

/// One file. Its URL depends only on its content, so adding the same URL again only renews `referenced_at`.
#[derive(Clone, Debug)]
struct Entry {
    blob: Blob,
    created_at: SystemTime,
    /// When a snapshot last referred to the file, on the monotonic clock.
    referenced_at: Duration,
    /// Until this time, a snapshot that is kept for longer than usual needs it.
    needed_until: Duration,
}

impl Objects {
    /// How long all files of a snapshot can be read after it was loaded.
    pub const KEPT_FOR: Duration = Duration::from_mins(10);

    /// Replaces [`Objects::KEPT_FOR`] when the memory is full and there is no disk.
    const KEPT_AT_LEAST: Duration = Duration::from_secs(10);

    /// Returns an empty set of files.
    pub fn new(scratch: &Scratch, clock: &Clock) -> Objects {
        Objects {
            scratch: scratch.clone(),
            clock: clock.clone(),
            kept_for: Duration::ZERO,
            entries: Arc::default(),
        }
    }

    /// Returns a handle to the same files, which keeps those that it adds for `time`. That holds while all files take
    /// less than a tenth of their disk's free space.
    #[must_use]
    pub fn keeping_for(&self, time: Duration) -> Objects {
        Objects { kept_for: time, ..self.clone() }
    }

    /// Returns the scratch space that holds the files.
    pub fn scratch(&self) -> &Scratch {
        &self.scratch
    }

    /// Keeps the files of a dataset's unsealed records below the URL `location`. Returns their URLs.
    pub fn keep_head(&self, location: &str, dataset: &Dataset) -> Vec<String> {
        let files = dataset.head.iter().flat_map(|part| {
            part.files
                .iter()
                .map(|(name, blob)| (format!("{location}/{}", part.manifest.object_name(name)), blob))
        });
        let keep = |(url, blob): (String, &Blob)| {
            self.keep(url.clone(), blob.clone());
            url
        };
        files.map(keep).collect()
    }

    /// Keeps the Iceberg metadata of a table below the URL `location`. May wait for the disk.
    ///
    /// # Errors
    /// [`Error::Store`] when the disk fails or is full.
    pub fn keep_table(&self, location: &str, table: &IcebergTable) -> Result<(), Error> {
        for (name, bytes) in &table.objects {
            let url = format!("{location}/{}", shared_name(name));
            let blob = match self.find(&url) {
                Some(existing) => existing.blob,
                None => self.scratch.keep(bytes).map_err(|error| scratch_error(&error))?,
            };
            self.keep(url, blob);
        }
        Ok(())
    }

    fn keep(&self, url: String, blob: Blob) {
        let created_at = self.clock.wall();
        let referenced_at = self.clock.monotonic();
        let needed_until = referenced_at.saturating_add(self.kept_for);
        let new_entry = Entry { blob, created_at, referenced_at, needed_until };
        let mut entries = locked(&self.entries);
        let entry = entries.entry(url).or_insert_with(|| new_entry.clone());
        entry.referenced_at = referenced_at;
        entry.needed_until = entry.needed_until.max(needed_until);
    }

    fn find(&self, url: &str) -> Option<Entry> {
        // An Iceberg manifest has another name in each snapshot, but is kept once, under its shared name.
        locked(&self.entries).get(&*shared_name(url)).cloned()
    }

    /// Removes the files that no snapshot has referred to for [`Objects::KEPT_FOR`]. May wait for the disk.
    pub fn sweep(&self) {
        let age_max = if self.scratch.is_overfull() { Objects::KEPT_AT_LEAST } else { Objects::KEPT_FOR };
        let now = self.clock.monotonic();
        let has_space = !self.scratch.is_overfull()
            && self.scratch.disk_bytes() <= self.scratch.free_bytes() / FREE_SPACE_DIVISOR;
        let is_expired = |_: &String, entry: &mut Entry| {
            now.saturating_sub(entry.referenced_at) > age_max && !(has_space && now <= entry.needed_until)
        };
        // Drop the files after the lock is released, because that may wait for the disk.
        let expired: Vec<_> = locked(&self.entries).extract_if(is_expired).collect();
        drop(expired);
    }

    /// Removes the files in a folder of a bucket that no snapshot has referred to for `age_max`. May wait for the disk.
    pub fn sweep_folder(&self, folder: &str, age_max: Duration) {
        let now = self.clock.monotonic();
        let is_in_folder = |url: &str| {
            // The key is what follows `scheme://bucket/`.
            url.splitn(4, '/')
                .nth(3)
                .and_then(|key| key.strip_prefix(folder))
                .is_some_and(|rest| rest.starts_with('/'))
        };
        let is_expired = |url: &String, entry: &mut Entry| {
            is_in_folder(url) && now.saturating_sub(entry.referenced_at) >= age_max
        };
        let expired: Vec<_> = locked(&self.entries).extract_if(is_expired).collect();
        drop(expired);
    }

    /// Returns the metadata of the file at `url`, under the object name `location`.
    pub(crate) fn meta(&self, url: &str, location: &Path) -> Option<ObjectMeta> {
        self.find(url).map(|entry| entry.meta(location))
    }

    /// Serves a GET request for the object `location`, if there is a file at `url`.
    #[expect(
        clippy::unused_async,
        clippy::unused_async_trait_impl,
        reason = "it is released as an async method"
    )]
    pub async fn get(
        &self,
        url: &str,
        location: &Path,
        options: &GetOptions,
    ) -> Option<object_store::Result<GetResult>> {
        Some(self.find(url)?.get(location, options))
    }
}

impl Entry {
    fn meta(&self, location: &Path) -> ObjectMeta {
        let digest = blake3::hash(location.as_ref().as_bytes()).to_hex();
        ObjectMeta {
            location: location.clone(),
            last_modified: self.created_at.into(),
            size: self.blob.len(),
            e_tag: digest.get(..32).map(|tag| format!("\"{tag}\"")),
            version: None,
        }
    }

    fn get(self, location: &Path, options: &GetOptions) -> object_store::Result<GetResult> {
        let store_error = |source| object_store::Error::Generic { store: "scratch", source };
        let meta = self.meta(location);
        options.check_preconditions(&meta)?;
        let range = match &options.range {
            Some(range) => range.as_range(meta.size).map_err(|error| store_error(error.into()))?,
            None => 0..meta.size,
        };

        let blob = self.blob;
        let body_range = if options.head { 0..0 } else { range.clone() };
        let payload = GetResultPayload::Stream(if blob.is_on_disk() {
            let read_piece = move |start: u64| {
                let blob = blob.clone();
                let piece = start..body_range.end.min(start + PIECE_BYTES as u64);
                async move {
                    spawn_blocking(move || blob.read(piece)).await?.map_err(|error| store_error(error.into()))
                }
            };
            stream::iter(body_range.clone().step_by(PIECE_BYTES)).then(read_piece).boxed()
        } else {
            stream::iter([blob.read(body_range).map_err(|error| store_error(error.into()))]).boxed()
        });
        let attributes = object_store::Attributes::default();
        let extensions = object_store::Extensions::default();
        Ok(GetResult { payload, meta, range, attributes, extensions })
    }
}

/// Converts an I/O error of the scratch space into a transient error.
pub(crate) fn scratch_error(error: &io::Error) -> Error {
    Error::Store { what: format!("storing the files of a snapshot: {error}"), is_transient: true }
}
