//! `SharedContext`: the services that all background tasks of one data manager share.
//!
//! It also lists the URLs from which a file can be downloaded. A *mirror* is a configured URL prefix that serves the
//! same files as another prefix. A source (scheme, host and port) is *in backoff* while its circuit breaker is open,
//! and
//! gets no requests then. It is *avoided* while it is in backoff or keeps timing out, so that mirrors are tried first.

use std::sync::Arc;
use std::time::Duration;

use host::Clock;
use tokio::sync::Semaphore;
use url::Url;

use crate::catalogue::DataCatalogue;
use crate::data_chunk::hex_id;
use crate::download::bandwidth::Bandwidth;
use crate::download::scheduler::{RequestScheduler, source_of};
use crate::error::{Error, ErrorKind, Result};
use crate::file_spec::{CheckedChunk, FileSpec, Paths};
use crate::options::Mirror;
use crate::sources::Sources;
use crate::text::quoted;

/// The services that all background tasks share.
#[derive(Debug)]
pub(crate) struct SharedContext {
    pub(crate) scheduler: RequestScheduler,
    pub(crate) bandwidth: Bandwidth,
    pub(crate) sources: Sources,
    pub(crate) mirrors: Vec<Mirror>,
    pub(crate) clock: Clock,
    pub(crate) catalogue: Arc<DataCatalogue>,
    /// Limits how many removals move or delete files at the same time.
    pub(crate) removals: Semaphore,
}

impl SharedContext {
    /// Returns the URLs of a file: its own, then those of its mirrors.
    pub(super) fn urls_of(&self, file: &FileSpec) -> Vec<Url> {
        let own_url = &file.url;
        let mut urls = vec![own_url.clone()];
        for mirror in &self.mirrors {
            if let Some(rest) = strip_url_prefix(own_url.as_str(), &mirror.prefix) {
                urls.extend(
                    mirror
                        .others
                        .iter()
                        .filter_map(|mirror_prefix| Url::parse(&format!("{mirror_prefix}{rest}")).ok()),
                );
            }
        }
        urls
    }

    /// Returns an error if no source supports the URL of one of the chunk's files, or any of that file's mirror URLs.
    pub(crate) fn ensure_served(&self, chunk: &CheckedChunk) -> Result<()> {
        for file in &chunk.files {
            if let Err(error) = self.sources.get(&file.url)
                && !self.urls_of(file).iter().any(|url| self.sources.serves(url))
            {
                let id = hex_id(&chunk.id);
                let name = quoted(&file.name);
                let message = format!("chunk {id}: file {name}: {error}");
                return Err(Error::new(ErrorKind::Invalid, message));
            }
        }
        Ok(())
    }

    /// Returns whether `Options::local_files` is set, and all files of the chunk are local.
    pub(crate) fn is_local(&self, chunk: &CheckedChunk) -> bool {
        self.sources.paths() == Paths::Literal && chunk.files.iter().all(|file| file.url.scheme() == "file")
    }

    /// Removes the URLs of sources that the scheduler avoids, unless none would be left.
    pub(super) fn without_avoided(&self, urls: Vec<Url>) -> Vec<Url> {
        let (preferred, avoided): (Vec<Url>, Vec<Url>) =
            urls.into_iter().partition(|url| !self.scheduler.is_avoided(&source_of(url)));
        if preferred.is_empty() { avoided } else { preferred }
    }

    /// Returns how long a chunk must wait because all sources of one of its files are in backoff. Returns `None` if it
    /// need not wait.
    pub(crate) fn remaining_backoff(&self, chunk: &CheckedChunk) -> Option<Duration> {
        let backoff_of = |file: &FileSpec| {
            let urls = self.without_avoided(self.urls_of(file));
            let backoffs = urls.into_iter().map(|url| self.scheduler.remaining_backoff(&source_of(&url)));
            // `None` (no backoff) is less than any `Some`, so one available source means that the file need not wait.
            backoffs.min().flatten()
        };
        chunk.files.iter().filter_map(backoff_of).max()
    }
}

/// Strips a prefix from a URL, if the prefix ends at a boundary between components. `https://data.example` is not a
/// prefix of `https://data.example.evil/`, which is another host.
fn strip_url_prefix<'a>(url: &'a str, prefix: &str) -> Option<&'a str> {
    let rest = url.strip_prefix(prefix)?;
    let is_boundary =
        prefix.ends_with(['/', '?', '&', '=']) || rest.is_empty() || rest.starts_with(['/', '?', '&']);
    is_boundary.then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_where_a_part_of_the_url_does() {
        let strip_url_prefix = |url, prefix| strip_url_prefix(url, prefix).map(str::to_string);
        assert_eq!(
            strip_url_prefix("https://data.example/a/b", "https://data.example"),
            Some("/a/b".to_string())
        );
        assert_eq!(
            strip_url_prefix("https://data.example/a/b", "https://data.example/"),
            Some("a/b".to_string())
        );
        assert_eq!(
            strip_url_prefix("https://data.example/a?v=1", "https://data.example/a"),
            Some("?v=1".to_string())
        );
        assert_eq!(strip_url_prefix("https://data.example/a", "https://data.example/a"), Some(String::new()));
        for other in
            ["https://data.example.evil/a", "https://data.example:8080/a", "https://data.example@evil/a"]
        {
            assert_eq!(strip_url_prefix(other, "https://data.example"), None, "{other}");
        }
        assert_eq!(strip_url_prefix("https://data.example/ab", "https://data.example/a"), None);
    }
}
