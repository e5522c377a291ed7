//! `Directory`: the files of a directory as the objects of a bucket. They are read in place, and symbolic links
//! are followed.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path as FilePath, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use buckets::{Away, Listed, plain_path};
use chunk_store::chunk_folder;
use futures_util::{StreamExt, stream};
use host::{Disk, File};
use object_cache::{Copies, LocalCopy};
use object_store::path::Path;
use object_store::{Error, GetOptions, GetResult, GetResultPayload, ObjectMeta, Result};
use tokio::task::spawn_blocking;

use crate::server::peers::layered_store::{AnyStore, Layer};

/// No name of a file is longer.
const NAME_BYTES_MAX: usize = 255;

/// Cloning is cheap.
#[derive(Clone, Debug)]
pub(super) struct Directory {
    pub(super) root: Arc<FilePath>,
}

/// Returns true if a key can be the path of a file below a directory.
pub(super) fn is_below(key: &str) -> bool {
    key.split('/')
        .all(|name| !matches!(name, "" | "." | "..") && !name.contains('\0') && name.len() <= NAME_BYTES_MAX)
}

/// Returns the path by which the cache knows a file. A path cannot have control characters. A key with one is
/// written in hexadecimal digits, after a name that is too long for any file.
pub(super) fn location_of(key: &str) -> Option<Path> {
    let odd = || plain_path(&format!("{}/{}", "_".repeat(NAME_BYTES_MAX + 1), hex::encode(key)));
    is_below(key).then(|| plain_path(key).or_else(odd))?
}

fn key_of(location: &Path) -> Option<String> {
    let key = match location.as_ref().split_once('/') {
        Some((first, digits)) if first.len() > NAME_BYTES_MAX => {
            String::from_utf8(hex::decode(digits).ok()?).ok()?
        }
        _ => location.to_string(),
    };
    is_below(&key).then_some(key)
}

/// Describes a file. Its tag is the one that `LocalFileSystem` gives it, so that both agree.
pub(super) fn described(file: &Metadata) -> Listed {
    let modified = file.modified().unwrap_or(UNIX_EPOCH);
    let micros = modified.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
    let etag = Some(format!("\"{:x}-{micros:x}-{:x}\"", file.ino(), file.len()));
    Listed { size: file.len(), modified: modified.into(), etag, class: None }
}

/// Returns true if an error means that a path leads to nothing.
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

    /// Fails if the directory itself is missing, so that nobody takes that for a bucket without data.
    pub(super) fn expect_there(&self) -> Result<()> {
        let away = || Away(format!("the directory {} is missing", self.root.display()));
        if self.root.is_dir() {
            Ok(())
        } else {
            Err(Error::Generic { store: "directory", source: away().into() })
        }
    }

    /// Opens the file of an object, and describes it.
    fn file(&self, location: &Path) -> io::Result<(File, ObjectMeta)> {
        let path: PathBuf =
            self.root.join(key_of(location).ok_or(io::ErrorKind::NotFound)?).canonicalize()?;
        loop {
            let found = path.metadata()?;
            let place = path.parent().zip(path.file_name()).filter(|_| found.is_file());
            let (folder, name) = place.ok_or(io::ErrorKind::NotFound)?;
            let file = Disk::open_existing(folder)?.open_file(name.as_ref())?;
            // Otherwise another file has just taken its name.
            if path.metadata()?.ino() == found.ino() {
                return Ok((file, described(&found).at(location.clone())));
            }
        }
    }
}

impl Copies for Directory {
    /// An open file keeps its contents when another one replaces it, but not when it is overwritten in place.
    /// That never happens to the files of a chunk.
    fn find(&self, meta: &ObjectMeta) -> Option<LocalCopy> {
        let (file, found) = self.file(&meta.location).ok().filter(|(_, found)| found.e_tag == meta.e_tag)?;
        let is_of_a_chunk = chunk_folder(meta.location.as_ref()).is_some();
        Some(if is_of_a_chunk { LocalCopy::new(file, ()) } else { LocalCopy::changeable(file, &found) })
    }
}

impl Layer for Directory {
    /// Only describes the file. The cache takes its bytes from [`Copies::find`], unless it has changed since.
    async fn get(&self, _: &AnyStore, location: &Path, options: GetOptions) -> Result<GetResult> {
        let (directory, wanted) = (self.clone(), location.clone());
        let describe = move || {
            let failed =
                |error| directory.expect_there().err().unwrap_or_else(|| store_error(wanted.as_ref(), error));
            directory.file(&wanted).map(|(_, meta)| meta).map_err(failed)
        };
        let meta = spawn_blocking(describe).await??;
        let range = options.range.and_then(|range| range.as_range(meta.size).ok()).unwrap_or(0..meta.size);
        let changed =
            Error::Precondition { path: location.to_string(), source: "the file has changed".into() };
        let payload = GetResultPayload::Stream(stream::iter([Err(changed)]).boxed());
        let (attributes, extensions) = Default::default();
        Ok(GetResult { payload, meta, range, attributes, extensions })
    }
}
