//! Explains failures that come from the limit on the size of files, `ulimit -f`.

use quantity::show_bytes;
use rustix::io::Errno;

use crate::process::exit::Failure;

/// Returns the failure with the limit as its hint, if it is about a file that is too large. Such an error may
/// come through any crate, and often as text, so the system's words for it are looked for.
pub(crate) fn explained(failure: Failure) -> Failure {
    let words = Errno::FBIG.to_string();
    let is_too_large = failure.hint.iter().chain([&failure.message]).any(|text| text.contains(&words));
    match host::file_bytes_max().filter(|_| is_too_large) {
        Some(bytes) => failure.hint(format!(
            "this process may not write files of more than {}: raise the limit with `ulimit -f`, or with \
             LimitFSIZE in a unit of systemd",
            show_bytes(bytes)
        )),
        None => failure,
    }
}
