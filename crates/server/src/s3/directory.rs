//! `Directory`: the files of a directory as the objects of a bucket. They are read in place, and symbolic links
//! are followed.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path as FilePath, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use buckets::{ListedObject, UnreachableError, key_to_path};
use chunk_store::chunk_folder;
use futures_util::{StreamExt, stream};
use host::{Disk, File};
use object_cache::{Copies, LocalCopy};
use object_store::path::Path;
use object_store::{
    Attributes, Error, Extensions, GetOptions, GetResult, GetResultPayload, ObjectMeta, Result,
};
use tokio::task::spawn_blocking;

use crate::chunks::peers::layered_store::{AnyStore, Layer};

/// The maximum length of a file name.
const NAME_BYTES_MAX: usize = 255;

/// A local directory that is served as a bucket. Cloning is cheap.
#[derive(Clone, Debug)]
pub(super) struct Directory {
    pub(super) root: Arc<FilePath>,
}

/// Returns whether an object key is a valid relative path that stays inside the directory.
pub(super) fn is_safe_key(key: &str) -> bool {
    key.split('/')
        .all(|name| !matches!(name, "" | "." | "..") && !name.contains('\0') && name.len() <= NAME_BYTES_MAX)
}

/// Returns the object store path for a key. Such paths cannot contain control characters, so a key that has one is
/// hex-encoded, under a folder name that is too long for any real file.
pub(super) fn key_to_file_path(key: &str) -> Option<Path> {
    if !is_safe_key(key) {
        return None;
    }
    key_to_path(key)
        .or_else(|| key_to_path(&format!("{}/{}", "_".repeat(NAME_BYTES_MAX + 1), hex::encode(key))))
}

fn path_to_key(location: &Path) -> Option<String> {
    let key = match location.as_ref().split_once('/') {
        Some((first, digits)) if first.len() > NAME_BYTES_MAX => {
            String::from_utf8(hex::decode(digits).ok()?).ok()?
        }
        _ => location.to_string(),
    };
    is_safe_key(&key).then_some(key)
}

/// Returns a file's listing entry. The `ETag` matches the one that `LocalFileSystem` computes.
pub(super) fn listing_metadata(file: &Metadata) -> ListedObject {
    let modified = file.modified().unwrap_or(UNIX_EPOCH);
    let micros = host::unix_time(modified).as_micros();
    let etag = Some(format!("\"{:x}-{micros:x}-{:x}\"", file.ino(), file.len()));
    ListedObject { size: file.len(), modified: modified.into(), etag, storage_class: None }
}

/// Returns whether an error means that the path does not exist.
pub(super) fn is_missing(error: &io::Error) -> bool {
    use rustix::io::Errno;
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
        || matches!(Errno::from_io_error(error), Some(Errno::LOOP | Errno::NAMETOOLONG))
}

pub(super) fn store_error(path: &str, error: io::Error) -> Error {
    match error.kind() {
        _ if is_missing(&error) => Error::NotFound { path: path.to_owned(), source: error.into() },
        io::ErrorKind::PermissionDenied => {
            Error::PermissionDenied { path: path.to_owned(), source: error.into() }
        }
        _ => Error::Generic { store: "directory", source: error.into() },
    }
}

impl Directory {
    pub(super) fn open(root: &FilePath) -> io::Result<Directory> {
        Disk::open_existing(root).map(|disk| Directory { root: disk.root().into() })
    }

    /// Fails if the directory itself is missing, so that clients do not mistake it for an empty bucket.
    pub(super) fn ensure_exists(&self) -> Result<()> {
        let missing = || UnreachableError(format!("the directory {} is missing", self.root.display()));
        if self.root.is_dir() {
            Ok(())
        } else {
            Err(Error::Generic { store: "directory", source: missing().into() })
        }
    }

    /// Opens an object's file, and returns it with its metadata.
    fn open_object(&self, location: &Path) -> io::Result<(File, ObjectMeta)> {
        let path: PathBuf =
            self.root.join(path_to_key(location).ok_or(io::ErrorKind::NotFound)?).canonicalize()?;
        loop {
            let metadata = path.metadata()?;
            if !metadata.is_file() {
                return Err(io::ErrorKind::NotFound.into());
            }
            let (folder, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::NotFound)?;
            let file = Disk::open_existing(folder)?.open_file(name.as_ref())?;
            // A different inode means that the file was replaced between reading its metadata and opening it, so retry.
            if path.metadata()?.ino() == metadata.ino() {
                return Ok((file, listing_metadata(&metadata).to_object_meta(location.clone())));
            }
        }
    }
}

impl Copies for Directory {
    /// Opens an object's file if its `ETag` still matches `meta`. A rename over the file does not affect the open
    /// handle, but an in-place write does. So only chunk files, which are never modified, count as immutable.
    fn find(&self, meta: &ObjectMeta) -> Option<LocalCopy> {
        let (file, found) =
            self.open_object(&meta.location).ok().filter(|(_, found)| found.e_tag == meta.e_tag)?;
        let is_chunk_file = chunk_folder(meta.location.as_ref()).is_some();
        Some(if is_chunk_file { LocalCopy::new(file, ()) } else { LocalCopy::changeable(file, &found) })
    }
}

impl Layer for Directory {
    /// Returns the file's metadata, with a body that fails when it is read. The bucket cache reads the bytes through
    /// [`Copies::find`] instead, and falls back to that body only if the file has changed since this call.
    async fn get(&self, _: &AnyStore, location: &Path, options: GetOptions) -> Result<GetResult> {
        let directory = self.clone();
        let path = location.clone();
        let describe = move || {
            let failed =
                |error| directory.ensure_exists().err().unwrap_or_else(|| store_error(path.as_ref(), error));
            directory.open_object(&path).map(|(_, meta)| meta).map_err(failed)
        };
        let meta = spawn_blocking(describe).await??;
        let range = options.range.and_then(|range| range.as_range(meta.size).ok()).unwrap_or(0..meta.size);
        let changed =
            Error::Precondition { path: location.to_string(), source: "the file has changed".into() };
        let payload = GetResultPayload::Stream(stream::iter([Err(changed)]).boxed());
        Ok(GetResult {
            payload,
            meta,
            range,
            attributes: Attributes::default(),
            extensions: Extensions::default(),
        })
    }
}
