//! Refuses the requests of a `loghold` command that is too old to be safe.

use http_server::header;
use hyper::header::{HeaderMap, USER_AGENT};

use crate::http::response::Problem;

/// The oldest command that may use this server. An earlier one can double rows, because it resumes a load without
/// knowing that a file has grown or that a recovery has lost the progress.
const VERSION_MIN: [u32; 3] = [0, 1, 7];

pub(crate) fn ensure_supported(headers: &HeaderMap) -> Result<(), Problem> {
    let Some(version) = header(headers, USER_AGENT).and_then(|agent| agent.strip_prefix("loghold/")) else {
        return Ok(());
    };
    let numbers: Result<Vec<u32>, _> = version.split('.').map(str::parse).collect();
    if !numbers.is_ok_and(|numbers| numbers[..] < VERSION_MIN[..]) {
        return Ok(());
    }

    let [major, minor, patch] = VERSION_MIN;
    let detail =
        format!("loghold {version} is too old for this server, which needs {major}.{minor}.{patch} or later");
    Err(Problem::new("old_client", detail).hint("update loghold on the machine that runs this command"))
}
