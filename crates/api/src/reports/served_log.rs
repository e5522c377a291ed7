//! Lets a command find the server that writes a single log, through a Unix socket derived from the log's directory.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::SocketAddr;
use std::path::Path;

/// The HTTP header with the `directory_id` of a single log. A mismatch shows that another log has replaced the one that
/// the client expects.
pub const LOG_ID_HEADER: &str = "x-loghold-log";

/// Returns the id of a directory: its device and inode numbers, which survive a rename.
pub fn directory_id(dir: &Path) -> io::Result<String> {
    let stat = dir.metadata()?;
    Ok(format!("{:x}-{:x}", stat.dev(), stat.ino()))
}

/// Returns the socket address of the server that serves the log in `dir`. The socket is outside that directory,
/// where it would be copied together with the log.
pub fn socket_address(dir: &Path) -> io::Result<SocketAddr> {
    host::process_calls().named_socket(&format!("loghold-log-{}", directory_id(dir)?))
}

/// The maximum size of a record, for appends and reads. It is the limit of `rtrans`, the write-ahead log crate.
pub const RECORD_BYTES_MAX: u32 = 1 << 30;
