//! `Version`: one state of an object between two overwrites, identified by its `ETag` and size. The cache keeps
//! several versions of an object, so that a running query can finish on the one with which it started.
//!
//! A version has the metadata that the store reported, and a `Content`, which holds the local file with its bytes.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use buckets::ObjectHeaders;
use host::locked;
use object_store::{GetResult, ObjectMeta};

use crate::copy::VersionCopy;
use crate::entry::Holder;
use crate::part_bounds::PartBounds;

/// The metadata of a version. The same bytes can be uploaded again with another modification time and other headers,
/// so several `Version`s may share one `Content`.
#[derive(Debug)]
pub(crate) struct Version {
    pub(crate) meta: ObjectMeta,
    pub(crate) headers: ObjectHeaders,
    pub(crate) content: Arc<Content>,
    /// A hash of the `ETag`, modification time and headers. It shows whether the cache's journal (its file of object
    /// metadata) already has this version.
    fingerprint: u64,
}

/// The local state of a version's bytes.
#[derive(Debug, Default)]
pub(crate) struct Content {
    open: Mutex<OpenFile>,
    /// The offsets from the Parquet footer. They are only loaded when the object has several versions.
    pub(crate) bounds: OnceLock<PartBounds>,
    /// Whether the file was overwritten in place, so that none of the bytes are left.
    is_overwritten: AtomicBool,
}

#[derive(Debug, Default)]
struct OpenFile {
    /// `None` while no file is open.
    copy: Option<VersionCopy>,
    /// When the bytes were last requested.
    last_used: Duration,
}

impl Version {
    pub(crate) fn new(meta: ObjectMeta, headers: ObjectHeaders) -> Version {
        let mut hasher = DefaultHasher::new();
        (&meta.e_tag, meta.last_modified.timestamp(), &headers).hash(&mut hasher);
        Version { meta, headers, content: Arc::default(), fingerprint: hasher.finish() }
    }

    /// Returns this metadata with the content of `other`, which must have the same bytes.
    pub(crate) fn with_content_of(self, other: &Version) -> Version {
        Version { content: Arc::clone(&other.content), ..self }
    }

    pub(crate) fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    pub(crate) fn of(response: &GetResult) -> Version {
        Version::new(response.meta.clone(), ObjectHeaders::from_response(response))
    }

    /// Returns true if this version's `ETag` is in the comma-separated list `tags`.
    pub(crate) fn matches_etag(&self, tags: &str) -> bool {
        self.meta.e_tag.as_deref().is_some_and(|etag| tags.split(',').any(|tag| etags_match(etag, tag)))
    }

    /// Returns the offsets of the version's column chunks, pages and so on. Returns `None` unless it is known to be
    /// Parquet, and after its local file was overwritten in place.
    pub(crate) fn parquet(&self) -> Option<&PartBounds> {
        let is_intact = !self.content.is_overwritten.load(Ordering::Relaxed);
        self.content.bounds.get().filter(|bounds| is_intact && bounds.is_parquet())
    }
}

impl Content {
    /// Returns the open file, unless it has been evicted.
    pub(crate) fn copy(&self) -> Option<VersionCopy> {
        locked(&self.open).copy.clone().filter(|copy| !copy.is_retired())
    }

    /// Keeps a file open. Returns true if none was open before.
    pub(crate) fn open(self: &Arc<Self>, copy: VersionCopy) -> bool {
        if let VersionCopy::Entry(entry) = &copy {
            entry.add_holder(self);
        }
        locked(&self.open).copy.replace(copy).is_none()
    }

    pub(crate) fn is_complete(&self) -> bool {
        locked(&self.open).copy.as_ref().is_some_and(VersionCopy::is_complete)
    }

    /// Checks whether the file was overwritten in place, and remembers it.
    pub(crate) fn check_overwritten(&self) {
        if matches!(self.copy(), Some(VersionCopy::File(file)) if file.is_changed()) {
            self.is_overwritten.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn last_used(&self) -> Duration {
        locked(&self.open).last_used
    }

    pub(crate) fn record_use(&self, now: Duration) {
        locked(&self.open).last_used = now;
    }
}

impl Holder for Content {
    fn close(&self) {
        locked(&self.open).copy = None;
    }
}

/// Returns true if two `ETag`s match, or `other` is `*`. Quotes are ignored, because Azure omits them in listings.
pub(crate) fn etags_match(one: &str, other: &str) -> bool {
    fn unquoted(tag: &str) -> &str {
        tag.trim().trim_start_matches("W/").trim_matches('"')
    }
    other.trim() == "*" || unquoted(one) == unquoted(other)
}

/// Returns true if two versions have the same bytes, judging by size and `ETag`.
pub(crate) fn has_same_bytes(one: &ObjectMeta, other: &ObjectMeta) -> bool {
    let tags = one.e_tag.as_deref().zip(other.e_tag.as_deref());
    one.size == other.size && tags.is_some_and(|(one, other)| etags_match(one, other))
}
