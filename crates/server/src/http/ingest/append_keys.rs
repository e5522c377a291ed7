//! `AppendKeys`: the idempotency keys for the appends of an OTLP or bulk request.
//!
//! A request that needs several appends can fail between them, and its client then sends all of it again. Few clients
//! send an `Idempotency-Key`, so the server chooses a random one, and remembers it unless the request succeeds. The
//! retry is recognised by its digest and gets the same key, so the appends that were stored are deduplicated. The digest
//! cannot be the key itself, because a client may mean to send the same records twice.

use bytes::Bytes;
use hyper::header::HeaderMap;
use sha2::{Digest, Sha256};
use streams::{Append, BodyFormat, blocking};

use crate::http::response::Problem;
use crate::http::routing::body::SMALL_BYTES_MAX;
use crate::http::routing::headers::{IDEMPOTENCY_KEY, single_header};
use crate::http::state::unfinished::{RequestDigest, UnfinishedRequests};

#[derive(Debug)]
pub(crate) struct AppendKeys<'a> {
    key: Option<String>,
    digest: Option<RequestDigest>,
    /// Where to remember a key that the server chose, if this is dropped before [`AppendKeys::finish`]. That includes a
    /// request whose client timed out.
    unfinished: Option<&'a UnfinishedRequests>,
}

impl<'a> AppendKeys<'a> {
    pub(crate) fn from_headers(headers: &HeaderMap) -> Result<AppendKeys<'a>, Problem> {
        let key = single_header(headers, IDEMPOTENCY_KEY)?.map(str::to_owned);
        Ok(AppendKeys { key, digest: None, unfinished: None })
    }

    pub(crate) fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// Deduplicates the appends of a retry with the same target and body, even if the client sent no key.
    pub(crate) async fn recognise_retries(
        &mut self,
        unfinished: &'a UnfinishedRequests,
        target: &str,
        body: Bytes,
    ) -> Result<(), Problem> {
        let hasher = Sha256::new().chain_update(target).chain_update([0]);
        let is_small = body.len() <= SMALL_BYTES_MAX;
        let hash = move || Ok::<RequestDigest, Problem>(hasher.chain_update(&body).finalize().into());
        let digest = if is_small { hash()? } else { blocking(hash).await? };
        self.digest = Some(digest);
        if self.key.is_none() {
            self.key = Some(unfinished.take(&digest).unwrap_or_else(random_key));
            self.unfinished = Some(unfinished);
        }
        Ok(())
    }

    /// Builds the append for one stream's records in a piece of the request.
    pub(crate) fn append(&self, piece: usize, lines: Vec<u8>) -> Append {
        // No header contains a line feed, so the keys of later pieces cannot be those of other requests.
        let key =
            self.key.as_ref().map(|key| if piece == 0 { key.clone() } else { format!("{key}\n{piece}") });
        Append { format: BodyFormat::Lines, key, request_digest: self.digest, ..Append::new(lines) }
    }

    /// Records that the client gets the request's outcome, so an equal request is no retry.
    pub(crate) fn finish(mut self) {
        self.unfinished = None;
    }
}

impl Drop for AppendKeys<'_> {
    fn drop(&mut self) {
        if let (Some(unfinished), Some(digest), Some(key)) = (self.unfinished, self.digest, self.key.take()) {
            unfinished.insert(digest, key);
        }
    }
}

fn random_key() -> String {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("Linux provides random bytes");
    hex::encode(bytes)
}
