//! One page of a list, as a store sends it. Its keys are any text, where `object_store` only has plain paths.

use std::borrow::Cow;

use chrono::{DateTime, Utc};
use object_store::ObjectMeta;
use object_store::path::Path;

/// The elements of a page, each with the one that contains its key, and whether it is an object. The first two
/// are of S3 and Google, the others of Azure.
const ELEMENTS: [(&str, &str, bool); 4] = [
    ("Contents", "Key", true),
    ("CommonPrefixes", "Prefix", false),
    ("Blob", "Name", true),
    ("BlobPrefix", "Name", false),
];

/// A request for a page.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Query {
    /// How all keys begin. It may end within a name.
    pub prefix: String,
    /// Keys that have this text after the prefix are shown as one line. It may be empty.
    pub delimiter: String,
    /// The list begins after this key.
    pub after: String,
    /// The token of the previous page.
    pub token: Option<String>,
    /// The highest number of lines.
    pub lines_max: usize,
    /// Whether the next page will be asked for by the last key of this one, and not by a token.
    pub needs_order: bool,
}

impl Query {
    /// Returns the beginning that a key shares with its group, if it belongs to one.
    pub(crate) fn group_of<'a>(&self, key: &'a str) -> Option<&'a str> {
        let rest = key.strip_prefix(&self.prefix).filter(|_| !self.delimiter.is_empty())?;
        key.get(..self.prefix.len() + rest.find(&self.delimiter)? + self.delimiter.len())
    }

    /// Returns the line that stands for an object in this list: its own, that of its group, or none.
    pub fn line_for(&self, line: Line) -> Option<Line> {
        if !line.key.starts_with(&self.prefix) || line.key <= self.after {
            return None;
        }
        match self.group_of(&line.key) {
            Some(group) => (group != self.after).then(|| Line { key: group.to_owned(), object: None }),
            None => Some(line),
        }
    }
}

/// A page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Objects, and groups of them.
    pub lines: Vec<Line>,
    /// The token for the next page, if there is one.
    pub token: Option<String>,
    /// The highest key of the page. It may be that of a line that was left out.
    pub last: Option<String>,
}

/// One line of a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The key of an object, or how the keys of a group begin.
    pub key: String,
    /// `None` for a group.
    pub object: Option<Listed>,
}

/// What a list says about an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its length in bytes.
    pub size: u64,
    /// When it was written.
    pub modified: DateTime<Utc>,
    /// The tag of its version.
    pub etag: Option<String>,
    /// Its storage class, if the store has those of S3.
    pub class: Option<String>,
}

impl Line {
    /// Returns true if the key is a plain path, perhaps with a slash at its end.
    pub fn is_plain(&self) -> bool {
        plain_path(self.key.strip_suffix('/').unwrap_or(&self.key)).is_some()
    }

    /// Returns true for an object that marks a folder, such as `a/`.
    pub fn is_marker(&self) -> bool {
        self.object.is_some() && self.key.ends_with('/')
    }
}

impl From<ObjectMeta> for Line {
    fn from(meta: ObjectMeta) -> Line {
        let object = Listed { size: meta.size, modified: meta.last_modified, etag: meta.e_tag, class: None };
        Line { key: meta.location.into(), object: Some(object) }
    }
}

impl Listed {
    /// Returns the same in the form of `object_store`.
    pub fn at(&self, location: Path) -> ObjectMeta {
        let (last_modified, e_tag) = (self.modified, self.etag.clone());
        ObjectMeta { location, last_modified, size: self.size, e_tag, version: None }
    }
}

/// Returns the path that is spelled exactly as a key, if there is one.
pub fn plain_path(key: &str) -> Option<Path> {
    Path::parse(key).ok().filter(|path| !key.is_empty() && path.as_ref() == key)
}

/// Returns the lines of a page of XML, and the page without those for which `stays` is false. An element that
/// cannot be read stays in the page, so that its reader reports the fault.
pub fn split_page(text: &str, stays: impl Fn(&Line) -> bool) -> (String, Vec<Line>) {
    let (mut rest, mut lines) = (String::new(), Vec::new());
    let (mut copied, mut at) = (0, 0);
    while let Some(begin) = text.get(at..).and_then(|after| after.find('<')).map(|place| at + place) {
        at = begin + 1;
        let after = text.get(at..).unwrap_or_default();
        let is_it = |name: &str| after.strip_prefix(name).is_some_and(|after| after.starts_with('>'));
        let Some((name, key, is_object)) = ELEMENTS.into_iter().find(|(name, ..)| is_it(name)) else {
            continue;
        };
        let end_mark = format!("</{name}>");
        let Some((inner, _)) = after.split_once(&end_mark) else { break };
        at += inner.len() + end_mark.len();
        // Azure lists real folders among the objects, and it encodes names that XML cannot contain.
        let is_no_object = inner.contains("<ResourceType>directory<") || inner.contains("<Name Encoded=");
        let line = line(inner, key, is_object).filter(|_| !is_no_object);
        if line.as_ref().map_or(is_no_object, |line| !stays(line)) {
            rest.push_str(text.get(copied..begin).unwrap_or_default());
            copied = at;
        }
        lines.extend(line);
    }
    rest.push_str(text.get(copied..).unwrap_or_default());
    (rest, lines)
}

fn line(inner: &str, key: &str, is_object: bool) -> Option<Line> {
    let key = text_of(inner, key)?.into_owned();
    if !is_object {
        return Some(Line { key, object: None });
    }
    let either = |one, other| text_of(inner, one).or_else(|| text_of(inner, other));
    let modified = either("LastModified", "Last-Modified")?;
    let modified =
        DateTime::parse_from_rfc3339(modified.trim()).or_else(|_| DateTime::parse_from_rfc2822(&modified));
    let object = Listed {
        size: either("Size", "Content-Length")?.trim().parse().ok()?,
        modified: modified.ok()?.to_utc(),
        etag: either("ETag", "Etag").filter(|etag| !etag.is_empty()).map(Cow::into_owned),
        class: text_of(inner, "StorageClass").map(Cow::into_owned),
    };
    Some(Line { key, object: Some(object) })
}

/// Returns the text of the first element with this name.
fn text_of<'a>(inner: &'a str, name: &str) -> Option<Cow<'a, str>> {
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
            let (left, lines) = split_page(&page(&keys), Line::is_plain);
            assert_eq!((left, lines.len()), (page(&plain), 6), "{odd}");
            assert_eq!(lines[1].key, " a b&c ");
            assert!(lines[5].is_marker() && !lines[4].is_marker());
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
        let (file, folder) = (blob("a", ""), blob("b", "<ResourceType>directory</ResourceType>"));
        let page = format!("<Blobs>{file}{folder}<BlobPrefix><Name>b/</Name></BlobPrefix></Blobs>");
        let modified = DateTime::from_timestamp(1_767_323_045, 0).unwrap();
        let object = Some(Listed { size: 7, modified, etag: Some("0x8D".into()), class: None });
        let lines = vec![Line { key: "a".into(), object }, Line { key: "b/".into(), object: None }];
        assert_eq!(split_page(&page, |_| false), ("<Blobs></Blobs>".into(), lines));
    }

    #[test]
    fn an_element_that_cannot_be_read_stays_for_the_library() {
        let page = "<Contents><Key>a</Key><Size>many</Size></Contents>";
        assert_eq!(split_page(page, |_| false), (page.into(), vec![]));
    }
}
