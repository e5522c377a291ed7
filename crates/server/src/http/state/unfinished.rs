//! `UnfinishedRequests`: remembers requests that failed after some of their appends may have been stored.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use host::locked;
use tokio::time::Instant;

const REQUESTS_MAX: usize = 4096;

/// After this time, an equal request no longer counts as a retry.
const RETRY_WINDOW: Duration = Duration::from_hours(1);

/// The SHA-256 digest of a request's target and body.
pub(crate) type RequestDigest = [u8; 32];

/// The idempotency keys that the server chose for failed requests, oldest first.
#[derive(Debug, Default)]
pub(crate) struct UnfinishedRequests(Mutex<VecDeque<Unfinished>>);

#[derive(Debug)]
struct Unfinished {
    digest: RequestDigest,
    key: String,
    failed_at: Instant,
}

impl UnfinishedRequests {
    pub(crate) fn insert(&self, digest: RequestDigest, key: String) {
        let mut requests = locked(&self.0);
        if requests.len() == REQUESTS_MAX {
            requests.pop_front();
        }
        requests.push_back(Unfinished { digest, key, failed_at: Instant::now() });
    }

    /// Removes and returns the key of a failed request with this digest. Only one request can get it, so equal requests
    /// that both succeed are both stored.
    pub(crate) fn take(&self, digest: &RequestDigest) -> Option<String> {
        let mut requests = locked(&self.0);
        while requests.front().is_some_and(|request| request.failed_at.elapsed() > RETRY_WINDOW) {
            requests.pop_front();
        }
        let index = requests.iter().position(|request| request.digest == *digest)?;
        requests.remove(index).map(|request| request.key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_key_is_given_out_once_and_only_for_a_while() {
        let requests = UnfinishedRequests::default();
        requests.insert([1; 32], "a".to_owned());
        requests.insert([2; 32], "b".to_owned());
        assert_eq!([requests.take(&[2; 32]), requests.take(&[2; 32])], [Some("b".to_owned()), None]);
        tokio::time::sleep(2 * RETRY_WINDOW).await;
        assert_eq!(requests.take(&[1; 32]), None);
    }
}
