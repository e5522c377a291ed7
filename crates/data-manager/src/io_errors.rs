//! Classifies I/O errors. The data manager reacts differently to an error that proves a chunk corrupt, one that only
//! makes its files unavailable, and one that says nothing about the chunk.

use std::io;

/// Returns whether an error proves that a chunk is corrupt: its contents or lengths differ from what was published.
pub(crate) fn proves_corruption(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

/// Returns whether an error is caused by the path: a file there is missing, corrupt or unreachable. Other errors come
/// from the process or the machine, and say nothing about the chunk.
pub(crate) fn is_path_error(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, InvalidInput, IsADirectory, NotADirectory, NotFound, UnexpectedEof};
    // `host::Disk` returns `InvalidInput` for a path through a symbolic link. Chunks are never behind one.
    matches!(
        error.kind(),
        InvalidData | InvalidInput | IsADirectory | NotADirectory | NotFound | UnexpectedEof
    ) || host::is_unreachable(error)
}

/// Returns whether a disk has no space left for a write.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Returns the error for data that is not what was published or written.
pub(crate) fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

/// Returns whether an error means that a path does not exist. A path through a symbolic link is invalid, and counts as
/// absent too.
pub(crate) fn is_absent(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidInput, NotADirectory, NotFound};
    matches!(error.kind(), NotFound | NotADirectory | InvalidInput)
}
