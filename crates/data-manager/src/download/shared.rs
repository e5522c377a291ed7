//! `SharedContext`: the services that all background tasks share, and the resolution of a file's URL to its mirrors.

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
use crate::text::shown;

/// The services that all background tasks share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) scheduler: RequestScheduler,
    pub(crate) bandwidth: Bandwidth,
    pub(crate) sources: Sources,
    pub(crate) mirrors: Vec<Mirror>,
    pub(crate) clock: Clock,
    pub(crate) catalogue: Arc<DataCatalogue>,
    /// Limits how many removals move or delete files at the same time.
    pub(crate) removals: Semaphore,
}

impl Shared {
    /// Returns the URLs of a file: its own, then those of its mirrors.
    pub(super) fn places(&self, file: &FileSpec) -> Vec<Url> {
        let own = &file.url;
        let mut places = vec![own.clone()];
        for mirror in &self.mirrors {
            if let Some(rest) = below(own.as_str(), &mirror.prefix) {
                places.extend(
                    mirror.others.iter().filter_map(|other| Url::parse(&format!("{other}{rest}")).ok()),
                );
            }
        }
        places
    }

    /// Returns an error if a file of the chunk has no source, neither for its own URL nor for a mirror.
    pub(crate) fn check_served(&self, chunk: &CheckedChunk) -> Result<()> {
        for file in &chunk.files {
            if let Err(error) = self.sources.get(&file.url)
                && !self.places(file).iter().any(|url| self.sources.serves(url))
            {
                let id = hex_id(&chunk.id);
                let name = shown(&file.name);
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
    pub(super) fn sought(&self, places: Vec<Url>) -> Vec<Url> {
        let (sought, shunned): (Vec<Url>, Vec<Url>) =
            places.into_iter().partition(|url| !self.scheduler.is_shunned(&source_of(url)));
        if sought.is_empty() { shunned } else { sought }
    }

    /// Returns how long a chunk must wait because all sources of one of its files are in backoff. Returns `None` if it
    /// need not wait.
    pub(crate) fn rests_for(&self, chunk: &CheckedChunk) -> Option<Duration> {
        let rest_of = |file: &FileSpec| {
            let places = self.sought(self.places(file));
            let rests = places.into_iter().map(|url| self.scheduler.rests_for(&source_of(&url)));
            rests.min().flatten()
        };
        chunk.files.iter().filter_map(rest_of).max()
    }
}

/// Strips a prefix from a URL, if the prefix ends at a boundary between components. `https://data.example` is not a
/// prefix of `https://data.example.evil/`, which is another host.
fn below<'a>(url: &'a str, prefix: &str) -> Option<&'a str> {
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
        let below = |url, prefix| below(url, prefix).map(str::to_string);
        assert_eq!(below("https://data.example/a/b", "https://data.example"), Some("/a/b".to_string()));
        assert_eq!(below("https://data.example/a/b", "https://data.example/"), Some("a/b".to_string()));
        assert_eq!(below("https://data.example/a?v=1", "https://data.example/a"), Some("?v=1".to_string()));
        assert_eq!(below("https://data.example/a", "https://data.example/a"), Some(String::new()));
        for other in
            ["https://data.example.evil/a", "https://data.example:8080/a", "https://data.example@evil/a"]
        {
            assert_eq!(below(other, "https://data.example"), None, "{other}");
        }
        assert_eq!(below("https://data.example/ab", "https://data.example/a"), None);
    }
}
