//! `Site`: what an origin serves when it starts: its files, whether directories are listed, and the link to
//! its clients.

use std::collections::BTreeMap;

use crate::content::Content;
use crate::link::Link;

/// The files of an origin, and how it is reached.
#[derive(Clone, Debug, Default)]
pub struct Site {
    pub(crate) files: BTreeMap<String, Content>,
    pub(crate) is_listed: bool,
    pub(crate) link: Link,
}

impl Site {
    /// Returns a site without files, listings or a modelled link.
    pub fn new() -> Site {
        Site::default()
    }

    /// Adds a file. A leading `/` of the path is ignored, and paths are compared after percent-decoding.
    #[must_use]
    pub fn file(mut self, path: impl Into<String>, content: Content) -> Site {
        self.files.insert(path.into().trim_start_matches('/').to_owned(), content);
        self
    }

    /// Serves directory listings for paths that end in `/`, as nginx's autoindex does.
    #[must_use]
    pub fn listing(self) -> Site {
        Site { is_listed: true, ..self }
    }

    /// Slows the origin down to the speed of a modelled link.
    #[must_use]
    pub fn link(self, link: Link) -> Site {
        Site { link, ..self }
    }
}
