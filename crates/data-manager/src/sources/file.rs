//! `FileSource`: copies and lists local files for `file://` URLs, as on a mounted share or in a copied archive. The
//! data manager uses it only with `Options::local_files`, or if a program registers it.
//!
//! It reads only regular files, and rejects URLs with the name of another host.

use std::fs::{File, Metadata};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream;
use url::Url;

use crate::data_source::{
    BoxFuture, DataSource, FetchRequest, FetchResponse, Listed, SourceError, SourceErrorKind, Validator,
};
use crate::sources::failure::{SourceResult, with_url};
use crate::sources::listing::{DEPTH_MAX, ENTRIES_MAX};

/// The maximum number of bytes that are read at once.
const PIECE_BYTES: u64 = 1 << 20;

/// Local files as a source.
#[derive(Debug, Clone, Copy, Default)]
pub struct FileSource;

impl DataSource for FileSource {
    fn fetch(&self, request: FetchRequest) -> BoxFuture<'_, SourceResult<FetchResponse>> {
        Box::pin(async move {
            let url = request.url.clone();
            blocking(move || open(&request)).await.map_err(|error| with_url(&url, error))
        })
    }

    fn list(&self, url: Url) -> BoxFuture<'_, SourceResult<Vec<Listed>>> {
        Box::pin(async move {
            let root = url.clone();
            blocking(move || list(&root)).await.map_err(|error| with_url(&url, error))
        })
    }
}

/// Runs disk work on the runtime's threads for blocking work. Such work cannot be cancelled.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> SourceResult<T> + Send + 'static,
) -> SourceResult<T> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|_| {
        Err(SourceError::transient("reading was cancelled: the runtime is shutting down"))
    })
}

/// Opens a file, and returns a response whose body reads the requested range piece by piece.
fn open(request: &FetchRequest) -> SourceResult<FetchResponse> {
    let path = path_of(&request.url)?;
    let file = open_regular(&path)?;
    let metadata = file.metadata().map_err(|error| to_source_error("reading its metadata", &error))?;

    let validator = version(&metadata);
    if request.validator.as_ref().is_some_and(|wanted| *wanted != validator) {
        return Err(SourceError::changed("the file has changed"));
    }

    let total = metadata.len();
    let range = request.range.clone().unwrap_or(0..total);
    if request.range.is_some() && (range.is_empty() || range.start >= total) {
        let what = format!("bytes {}..{} were requested, but the file has {total}", range.start, range.end);
        return Err(SourceError::changed(what));
    }
    let end = range.end.min(total);

    let file = Arc::new(file);
    let version = validator.clone();
    let url = request.url.clone();
    let body = stream::try_unfold(range.start, move |position| {
        let file = Arc::clone(&file);
        let version = version.clone();
        let url = url.clone();
        async move {
            if position == end {
                return Ok(None);
            }
            let piece = blocking(move || read_piece(&file, &version, position..end)).await;
            let piece = piece.map_err(|error| with_url(&url, error))?;
            let next_position = position + piece.len() as u64;
            Ok(Some((piece, next_position)))
        }
    });

    Ok(FetchResponse {
        offset: range.start,
        total: Some(total),
        length: Some(end - range.start),
        validator: Some(validator),
        body: Box::pin(body),
    })
}

/// Reads the next piece of the range `remaining`. With the last piece, it checks that the file is still the version
/// that was opened, so that a concurrent write causes an error instead of mixed contents.
fn read_piece(mut file: &File, opened_version: &Validator, remaining: Range<u64>) -> SourceResult<Bytes> {
    let piece_len = PIECE_BYTES.min(remaining.end - remaining.start);
    let mut piece = Vec::with_capacity(usize::try_from(piece_len).unwrap_or_default());
    file.seek(SeekFrom::Start(remaining.start))
        .and_then(|_| file.take(piece_len).read_to_end(&mut piece))
        .map_err(|error| to_source_error("reading", &error))?;

    let is_short = (piece.len() as u64) < piece_len;
    if is_short || remaining.start + piece_len == remaining.end {
        let metadata = file.metadata().map_err(|error| to_source_error("reading its metadata", &error))?;
        if is_short || version(&metadata) != *opened_version {
            return Err(SourceError::changed("the file changed while it was read"));
        }
    }
    Ok(piece.into())
}

#[expect(
    clippy::disallowed_methods,
    reason = "a source reads where its URLs say, outside every data directory"
)]
fn open_regular(path: &Path) -> SourceResult<File> {
    let not_regular_error = || SourceError::permanent("this is not a regular file");
    // The file is checked before it is opened, because opening a pipe or a device can block or have side
    // effects. It is checked again after that, because the name may refer to another file by then.
    let metadata = std::fs::metadata(path).map_err(|error| to_source_error("opening", &error))?;
    if metadata.is_dir() {
        return Err(SourceError::permanent(
            "this is a directory, not a regular file: list each of its files",
        ));
    }
    if !metadata.is_file() {
        return Err(not_regular_error());
    }
    let file = File::open(path).map_err(|error| to_source_error("opening", &error))?;
    let is_regular = file.metadata().is_ok_and(|metadata| metadata.is_file());
    if is_regular { Ok(file) } else { Err(not_regular_error()) }
}

fn path_of(url: &Url) -> SourceResult<PathBuf> {
    let refused = || SourceError::refused("the URL is not a valid local file URL");
    // URL validation treats an encoded slash as part of a name. In a path it would be a separator, so `..%2F` could
    // escape the directory.
    if url.path().to_ascii_lowercase().contains("%2f") {
        return Err(refused());
    }
    let path = url.to_file_path().map_err(|()| refused())?;
    // `to_file_path` mistakes a name that ends in a letter and a colon for a Windows drive, and appends a slash.
    // Collecting the components removes that slash.
    let path = if url.path().ends_with('/') { path } else { path.components().collect() };
    if path.as_os_str().as_encoded_bytes().contains(&0) { Err(refused()) } else { Ok(path) }
}

/// Returns the file's equivalent of an `ETag`, made of its length, mtime, ctime and inode. Only ctime reveals an
/// overwrite that preserves the length and mtime, as `cp -p` can.
fn version(metadata: &Metadata) -> Validator {
    let modified_ns = i128::from(metadata.mtime()) * 1_000_000_000 + i128::from(metadata.mtime_nsec());
    let changed_ns = i128::from(metadata.ctime()) * 1_000_000_000 + i128::from(metadata.ctime_nsec());
    Validator(format!("\"{:x}-{modified_ns:x}-{changed_ns:x}-{:x}\"", metadata.len(), metadata.ino()))
}

fn to_source_error(operation: &str, error: &io::Error) -> SourceError {
    let kind = match error.kind() {
        io::ErrorKind::NotFound
        | io::ErrorKind::PermissionDenied
        | io::ErrorKind::NotADirectory
        | io::ErrorKind::IsADirectory
        | io::ErrorKind::InvalidFilename
        | io::ErrorKind::InvalidInput => SourceErrorKind::Permanent,
        // For instance, a stale handle of a network file system, or too many open files.
        _ => SourceErrorKind::Transient,
    };
    SourceError::new(kind, format!("{operation}: {error}"))
}

/// Returns the regular files below a directory, at any depth up to `DEPTH_MAX`.
#[expect(
    clippy::disallowed_methods,
    reason = "a source reads where its URLs say, outside every data directory"
)]
fn list(root: &Url) -> SourceResult<Vec<Listed>> {
    if !root.path().ends_with('/') {
        return Err(SourceError::refused("only a URL that ends in / can be listed"));
    }

    let mut files = Vec::new();
    let mut entries_seen = 0;
    let mut unread_dirs = vec![(path_of(root)?, String::new(), 0)];
    while let Some((directory, prefix, depth)) = unread_dirs.pop() {
        for entry in std::fs::read_dir(&directory).map_err(|error| to_source_error("listing", &error))? {
            let entry = entry.map_err(|error| to_source_error("listing", &error))?;
            entries_seen += 1;
            if entries_seen > ENTRIES_MAX || depth > DEPTH_MAX {
                let what =
                    format!("more than {ENTRIES_MAX} entries, or directories more than {DEPTH_MAX} deep");
                return Err(SourceError::permanent(what));
            }

            let mut metadata = entry.metadata().map_err(|error| to_source_error("listing", &error))?;
            if metadata.is_symlink() {
                // A link to a file counts as a file, because Hugging Face's cache, for example, consists of such
                // links. A link to a directory is skipped, because it could form a cycle.
                metadata = entry.path().metadata().ok().filter(Metadata::is_file).unwrap_or(metadata);
            }

            // A name that is not UTF-8 does not stop the listing. The URL has its exact bytes.
            let name = entry.file_name();
            let name = name.to_string_lossy();
            if metadata.is_dir() {
                unread_dirs.push((entry.path(), format!("{prefix}{name}/"), depth + 1));
            } else if metadata.is_file() {
                let url = Url::from_file_path(entry.path())
                    .map_err(|()| SourceError::permanent("a path cannot be written as a URL"))?;
                files.push(Listed { url, path: format!("{prefix}{name}"), size: Some(metadata.len()) });
            }
        }
    }
    Ok(files)
}
