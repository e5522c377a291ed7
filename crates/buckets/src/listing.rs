//! One page of a bucket listing, as the store sent it. Keys are arbitrary strings here, whereas `object_store` accepts
//! only normalized paths.

use std::borrow::Cow;

use chrono::{DateTime, Utc};
use object_store::ObjectMeta;
use object_store::path::Path;

/// The XML elements of a listing: element name, name of the child that holds the key, and whether it is an object. S3
/// and Google use the first two, Azure the others.
const ELEMENTS: [(&str, &str, bool); 4] = [
    ("Contents", "Key", true),
    ("CommonPrefixes", "Prefix", false),
    ("Blob", "Name", true),
    ("BlobPrefix", "Name", false),
];

/// The parameters of a request for one page of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ListQuery {
    /// The prefix of all listed keys. It may end in the middle of a path segment.
    pub prefix: String,
    /// Keys that contain this string after the prefix are rolled up into a common prefix. Empty for no roll-up.
    pub delimiter: String,
    /// The listing starts after this key.
    pub start_after: String,
    /// The continuation token from the previous page.
    pub token: Option<String>,
    /// The maximum number of entries.
    pub max_keys: usize,
    /// Whether the next page will be requested by this page's last key instead of by a continuation token.
    pub resumes_by_key: bool,
}

impl ListQuery {
    /// Returns the common prefix that a key is rolled up into, if any.
    pub(crate) fn common_prefix_of<'a>(&self, key: &'a str) -> Option<&'a str> {
        if self.delimiter.is_empty() {
            return None;
        }
        let rest = key.strip_prefix(&self.prefix)?;
        key.get(..self.prefix.len() + rest.find(&self.delimiter)? + self.delimiter.len())
    }

    /// Returns the entry that represents an object in this listing: the object itself, its common prefix, or `None` if
    /// the query excludes it.
    pub fn entry_for(&self, entry: ListEntry) -> Option<ListEntry> {
        if !entry.key.starts_with(&self.prefix) || entry.key <= self.start_after {
            return None;
        }
        match self.common_prefix_of(&entry.key) {
            Some(common_prefix) => (common_prefix != self.start_after)
                .then(|| ListEntry { key: common_prefix.to_owned(), object: None }),
            None => Some(entry),
        }
    }
}

/// One page of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListPage {
    /// Objects and common prefixes.
    pub entries: Vec<ListEntry>,
    /// The continuation token, if there is another page.
    pub token: Option<String>,
    /// The highest key of the page, including entries that were filtered out.
    pub last_key: Option<String>,
}

/// One entry of a listing: an object or a common prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListEntry {
    /// The object's key, or the common prefix.
    pub key: String,
    /// The object's metadata. `None` if the listing entry is a common prefix.
    pub object: Option<ListedObject>,
}

/// An object's metadata in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    /// The size in bytes.
    pub size: u64,
    /// The time of the last modification.
    pub modified: DateTime<Utc>,
    /// The `ETag`.
    pub etag: Option<String>,
    /// The S3 storage class, if the store reports one.
    pub storage_class: Option<String>,
}

impl ListEntry {
    /// Returns whether the key, ignoring a trailing slash, is a valid `object_store` path.
    pub fn is_valid_path(&self) -> bool {
        key_to_path(self.key.strip_suffix('/').unwrap_or(&self.key)).is_some()
    }

    /// Returns whether the entry is a directory marker object, such as `a/`.
    pub fn is_directory_marker(&self) -> bool {
        self.object.is_some() && self.key.ends_with('/')
    }
}

impl From<ObjectMeta> for ListEntry {
    fn from(meta: ObjectMeta) -> ListEntry {
        let object = ListedObject {
            size: meta.size,
            modified: meta.last_modified,
            etag: meta.e_tag,
            storage_class: None,
        };
        ListEntry { key: meta.location.into(), object: Some(object) }
    }
}

impl ListedObject {
    /// Converts the metadata to `object_store`'s type.
    pub fn to_object_meta(&self, location: Path) -> ObjectMeta {
        ObjectMeta {
            location,
            last_modified: self.modified,
            size: self.size,
            e_tag: self.etag.clone(),
            version: None,
        }
    }
}

/// Converts a key to an `object_store` path. Returns `None` if the key is invalid as a path or would be changed by
/// normalization.
pub fn key_to_path(key: &str) -> Option<Path> {
    Path::parse(key).ok().filter(|path| !key.is_empty() && path.as_ref() == key)
}

/// Parses an XML listing. Returns the XML without the entries for which `keep` returns false, and all parsed entries.
/// Elements that cannot be parsed stay in the XML, so that `object_store` reports the error when it parses them.
pub fn filter_listing(text: &str, keep: impl Fn(&ListEntry) -> bool) -> (String, Vec<ListEntry>) {
    let mut rest = String::new();
    let mut entries = Vec::new();
    let mut copied = 0;
    let mut at = 0;
    while let Some(begin) = text.get(at..).and_then(|after| after.find('<')).map(|index| at + index) {
        at = begin + 1;
        let after = text.get(at..).unwrap_or_default();
        let is_element = |name: &str| after.strip_prefix(name).is_some_and(|after| after.starts_with('>'));
        let Some((name, key, is_object)) = ELEMENTS.into_iter().find(|(name, ..)| is_element(name)) else {
            continue;
        };
        let end_tag = format!("</{name}>");
        let Some((inner, _)) = after.split_once(&end_tag) else { break };
        at += inner.len() + end_tag.len();
        // Azure lists real directories among the objects, and encodes names that XML cannot represent. Both are
        // dropped.
        let is_unsupported = inner.contains("<ResourceType>directory<") || inner.contains("<Name Encoded=");
        let entry = if is_unsupported { None } else { parse_entry(inner, key, is_object) };
        if is_unsupported || entry.as_ref().is_some_and(|entry| !keep(entry)) {
            rest.push_str(text.get(copied..begin).unwrap_or_default());
            copied = at;
        }
        if let Some(entry) = entry {
            entries.push(entry);
        }
    }
    rest.push_str(text.get(copied..).unwrap_or_default());
    (rest, entries)
}

fn parse_entry(inner: &str, key: &str, is_object: bool) -> Option<ListEntry> {
    let key = element_text(inner, key)?.into_owned();
    if !is_object {
        return Some(ListEntry { key, object: None });
    }
    let either =
        |s3_name, azure_name| element_text(inner, s3_name).or_else(|| element_text(inner, azure_name));
    let modified = either("LastModified", "Last-Modified")?;
    let modified =
        DateTime::parse_from_rfc3339(modified.trim()).or_else(|_| DateTime::parse_from_rfc2822(&modified));
    let object = ListedObject {
        size: either("Size", "Content-Length")?.trim().parse().ok()?,
        modified: modified.ok()?.to_utc(),
        etag: either("ETag", "Etag").filter(|etag| !etag.is_empty()).map(Cow::into_owned),
        storage_class: element_text(inner, "StorageClass").map(Cow::into_owned),
    };
    Some(ListEntry { key, object: Some(object) })
}

/// Returns the text of the first element with this name.
fn element_text<'a>(inner: &'a str, name: &str) -> Option<Cow<'a, str>> {
    let mut tags = inner.split('<');
    quick_xml::escape::unescape(tags.find_map(|tag| tag.strip_prefix(name)?.strip_prefix('>'))?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(keys: &[&str]) -> String {
        let rest =
            "<LastModified>2026-01-02T03:04:05.678Z</LastModified><ETag>&quot;1&quot;</ETag><Size>1</Size>";
        let contents = keys.iter().map(|key| format!("<Contents><Key>{key}</Key>{rest}</Contents>"));
        format!("<ListBucketResult><Name>b</Name>{}</ListBucketResult>", contents.collect::<String>())
    }

    #[test]
    fn odd_keys_hide_no_others() {
        let plain = ["a/b.parquet", " a b&amp;c ", "%2F", "é", "marker/"];
        for odd in ["a//b", "/a", "./a", "a/../b", "a&#x9;b", "a&#10;b", "/", "a//"] {
            let mut keys = plain.to_vec();
            keys.insert(2, odd);
            let (left, entries) = filter_listing(&page(&keys), ListEntry::is_valid_path);
            assert_eq!((left, entries.len()), (page(&plain), 6), "{odd}");
            assert_eq!(entries[1].key, " a b&c ");
            assert!(entries[5].is_directory_marker() && !entries[4].is_directory_marker());
        }
    }

    #[test]
    fn pages_of_azure_have_the_same_lines() {
        let blob = |name: &str, more: &str| {
            format!(
                "<Blob><Name>{name}</Name><Properties><Last-Modified>Fri, 02 Jan 2026 03:04:05 GMT</Last-Modified>\
                 <Etag>0x8D</Etag><Content-Length>7</Content-Length>{more}</Properties></Blob>"
            )
        };
        let file = blob("a", "");
        let folder = blob("b", "<ResourceType>directory</ResourceType>");
        let page = format!("<Blobs>{file}{folder}<BlobPrefix><Name>b/</Name></BlobPrefix></Blobs>");
        let modified = DateTime::from_timestamp(1_767_323_045, 0).unwrap();
        let object = Some(ListedObject { size: 7, modified, etag: Some("0x8D".into()), storage_class: None });
        let entries =
            vec![ListEntry { key: "a".into(), object }, ListEntry { key: "b/".into(), object: None }];
        assert_eq!(filter_listing(&page, |_| false), ("<Blobs></Blobs>".into(), entries));
    }

    #[test]
    fn an_element_that_cannot_be_read_stays_for_the_library() {
        let page = "<Contents><Key>a</Key><Size>many</Size></Contents>";
        assert_eq!(filter_listing(page, |_| false), (page.into(), vec![]));
    }
}
