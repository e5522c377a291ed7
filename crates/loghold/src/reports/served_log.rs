//! How a command finds the daemon that writes a log.

use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::SocketAddr;
use std::path::Path;

/// The header that identifies the log's directory, because another log may have taken its place.
pub(crate) const LOG: &str = "x-loghold-log";

/// Returns an identifier of a directory, which does not change when the directory is moved.
pub(crate) fn directory(dir: &Path) -> io::Result<String> {
    let stat = dir.metadata()?;
    Ok(format!("{:x}-{:x}", stat.dev(), stat.ino()))
}

/// Returns the address where the daemon that offers a log listens. The socket has an abstract name, because a
/// socket file would be copied together with the log.
pub(crate) fn address_of(dir: &Path) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("loghold-log-{}", directory(dir)?))
}

/// The largest record that can be appended and read. The library does not allow more.
pub(crate) const RECORD_BYTES_MAX: u32 = 1 << 30;
