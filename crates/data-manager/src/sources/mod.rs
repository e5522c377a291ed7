//! The sources that chunks are downloaded from, by URL scheme.

mod address;
mod client;
mod failure;
mod file;
mod http;
mod listing;
#[cfg(feature = "object-store")]
mod object;
mod response;

use std::collections::BTreeMap;
use std::sync::Arc;

use host::Clock;
use url::Url;

use crate::data_source::{DataSource, SourceError, redacted};
use crate::error::Result;
use crate::file_spec::Paths;
use crate::headers::RequestHeaders;
use crate::options::Options;
use crate::suggestion::near_scheme;

pub use self::file::FileSource;
pub use self::http::HttpSource;
#[cfg(feature = "object-store")]
pub use self::object::ObjectSource;

/// The available sources, by URL scheme.
#[derive(Debug, Clone, Default)]
pub struct Sources {
    by_scheme: BTreeMap<String, Arc<dyn DataSource>>,
    /// The built-in HTTP source, which shares its headers with its clones in `by_scheme`.
    http: Option<HttpSource>,
    paths: Paths,
}

impl Sources {
    /// Returns the sources that any descriptor may use: `http`, `https` and, with the feature `object-store`,
    /// `s3`, `gs`, `az` and `abfs`.
    ///
    /// `file` is included only with [`Options::local_files`], because a descriptor from an untrusted author
    /// could copy any file that the process may read.
    ///
    /// # Errors
    /// Returns `Invalid` or `Io` if a certificate file or a proxy setting cannot be used.
    pub fn new(options: &Options) -> Result<Sources> {
        let http = HttpSource::new(options, Clock::system())?;
        let mut sources = Sources { http: Some(http.clone()), ..Sources::default() };
        let http: Arc<dyn DataSource> = Arc::new(http);
        sources.register("http", Arc::clone(&http));
        sources.register("https", http);
        if options.local_files {
            sources.register("file", Arc::new(FileSource));
            sources.paths = Paths::Literal;
        }
        #[cfg(feature = "object-store")]
        {
            let object: Arc<dyn DataSource> =
                Arc::new(ObjectSource::from_environment(options, Clock::system())?);
            for scheme in ObjectSource::SCHEMES {
                sources.register(scheme, Arc::clone(&object));
            }
        }
        Ok(sources)
    }

    /// Registers the source for a URL scheme, replacing any earlier one.
    pub fn register(&mut self, scheme: &str, source: Arc<dyn DataSource>) {
        // The URL parser writes schemes in lower case.
        self.by_scheme.insert(scheme.to_ascii_lowercase(), source);
    }

    /// Replaces the request headers of the HTTP source that [`Sources::new`] has created, from the next request on.
    pub fn set_headers(&self, headers: RequestHeaders) {
        if let Some(http) = &self.http {
            http.set_headers(headers);
        }
    }

    pub(crate) fn headers(&self) -> RequestHeaders {
        self.http.as_ref().map_or_default(HttpSource::headers)
    }

    /// Returns how the paths in descriptors are interpreted.
    pub(crate) fn paths(&self) -> Paths {
        self.paths
    }

    /// Returns whether there is a source for a URL.
    pub fn serves(&self, url: &Url) -> bool {
        self.by_scheme.contains_key(url.scheme())
    }

    /// Returns the source for a URL.
    ///
    /// # Errors
    /// Returns [`Refused`](crate::data_source::SourceErrorKind::Refused) if no source is registered for the
    /// scheme. The message lists the known schemes.
    pub fn get(&self, url: &Url) -> std::result::Result<Arc<dyn DataSource>, SourceError> {
        self.by_scheme.get(url.scheme()).map(Arc::clone).ok_or_else(|| {
            let why = if url.scheme() == "file" {
                "local files are not allowed, because an untrusted descriptor could copy any file; allow them with \
                 --allow-files (the loghold command) or DataManagerImpl::local (Rust)"
                    .to_string()
            } else {
                let known: Vec<&str> = self.by_scheme.keys().map(String::as_str).collect();
                let near = near_scheme(url.scheme(), &known);
                let near = near.map_or(String::new(), |near| format!(" (did you mean {near:?}?)"));
                format!(
                    "no source serves the scheme {:?}{near}; known are {}: correct the URL, or register a source for the \
                     scheme in Parts::sources",
                    url.scheme(),
                    known.join(", ")
                )
            };
            SourceError::refused(format!("{}: {why}", redacted(url)))
        })
    }
}
