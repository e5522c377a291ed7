//! Adds a hint to errors caused by the file size limit, `ulimit -f`.

use quantity::show_bytes;
use rustix::io::Errno;

use crate::process::exit::CommandError;

/// Sets a hint with the file size limit if the error is `EFBIG`. That error can come through any crate, often as a
/// string, so it is recognized by the system's message for it.
pub fn with_size_limit_hint(error: CommandError) -> CommandError {
    let efbig = Errno::FBIG.to_string();
    let is_too_large =
        error.message.contains(&efbig) || error.hint.as_ref().is_some_and(|hint| hint.contains(&efbig));
    match host::file_bytes_max() {
        Some(bytes) if is_too_large => error.hint(format!(
            "this process may not write files larger than {}: raise the limit with `ulimit -f`, or with \
             LimitFSIZE in the systemd unit",
            show_bytes(bytes)
        )),
        _ => error,
    }
}
