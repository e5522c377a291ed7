//! Parses the directory listings of web servers, so that the HTTP source can list all files below a URL. The source
//! fetches the pages, and `Tree` collects their entries and says which pages to fetch next.
//!
//! A page is HTML as nginx, Apache and others write it, JSON from nginx, or XML from a public bucket. Links that lead
//! out of a directory are not followed.

use std::collections::HashSet;

use serde::Deserialize;
use url::Url;

use crate::data_source::{Listed, SourceError};
use crate::sources::failure::SourceResult;

/// The maximum number of files and directories in a listing, so that a malicious server cannot exhaust the memory.
pub(super) const ENTRIES_MAX: usize = 1_000_000;
/// The maximum depth of directories below the listed one.
pub(super) const DEPTH_MAX: usize = 8;

/// The state of a recursive listing: the files found so far, and the pages still to fetch.
#[derive(Debug)]
pub(super) struct Tree {
    root: Url,
    files: Vec<Listed>,
    unread_pages: Vec<Url>,
    /// The paths of all files and directories that were found, so that repeated links add nothing.
    seen_paths: HashSet<String>,
}

/// A link on a directory's page.
#[derive(Debug, PartialEq, Eq)]
struct Entry {
    /// As written in the URL, percent-encoded. Directories end in `/`.
    href: String,
    size: Option<u64>,
}

impl Tree {
    pub(super) fn new(root: Url) -> SourceResult<Tree> {
        if !root.path().ends_with('/') || root.query().is_some() {
            return Err(SourceError::refused("only a URL that ends in / and has no query can be listed"));
        }
        Ok(Tree { unread_pages: vec![root.clone()], root, files: Vec::new(), seen_paths: HashSet::new() })
    }

    /// Returns the URLs of the pages to fetch next: subdirectories, or the next page of a bucket.
    pub(super) fn take_unread(&mut self) -> Vec<Url> {
        std::mem::take(&mut self.unread_pages)
    }

    /// Adds the entries on the page of a directory.
    pub(super) fn add_page(&mut self, directory: &Url, page: &[u8]) -> SourceResult<()> {
        if is_bucket_page(page) {
            return self.add_bucket_page(page);
        }

        let is_json = page.trim_ascii_start().starts_with(b"[");
        for entry in if is_json { read_json(page)? } else { read_html(page) } {
            let Some(url) = child_url(directory, &entry.href) else { continue };
            let Some(path) = url.path().strip_prefix(self.root.path()).and_then(decoded) else { continue };
            if !self.seen_paths.insert(path.clone()) {
                continue;
            }
            if self.seen_paths.len() > ENTRIES_MAX {
                return Err(too_many());
            }

            match path.strip_suffix('/') {
                None => self.files.push(Listed { url, path, size: entry.size }),
                Some(dir_path) if dir_path.split('/').count() > DEPTH_MAX => {
                    return Err(listing_error(&format!("directories more than {DEPTH_MAX} deep ({path:?})")));
                }
                Some(_) => self.unread_pages.push(url),
            }
        }
        Ok(())
    }

    /// Adds the objects of a bucket. Their names are paths below the bucket's URL. More pages may follow.
    fn add_bucket_page(&mut self, page: &[u8]) -> SourceResult<()> {
        let bucket: Bucket = quick_xml::de::from_reader(page)
            .map_err(|error| SourceError::permanent(format!("reading the listing: {error}")))?;

        let last_key = bucket.contents.last().map(|object| object.key.clone());
        let mut has_new_entries = false;
        for Object { key, size } in bucket.contents {
            let mut url = self.root.clone();
            url.set_path(&format!("{}{}", self.root.path(), encoded(&key)));
            let path = url.path().strip_prefix(self.root.path()).and_then(decoded);
            // Skips a key that was seen before, or that does not survive the round trip through a URL, such as
            // `a/../b`.
            if path.as_ref() != Some(&key) || !self.seen_paths.insert(key.clone()) {
                continue;
            }

            has_new_entries = true;
            if self.seen_paths.len() > ENTRIES_MAX {
                return Err(too_many());
            }
            // A key that ends in `/` is an empty object that stands for a directory.
            if !key.ends_with('/') {
                self.files.push(Listed { url, path: key, size });
            }
        }

        match bucket.next_marker.or(last_key).filter(|_| bucket.is_truncated) {
            // A page without new entries ends the listing with an error, because the server may repeat it forever.
            Some(marker) if has_new_entries => {
                let mut next_page = self.root.clone();
                next_page.query_pairs_mut().append_pair("marker", &marker);
                self.unread_pages.push(next_page);
                Ok(())
            }
            None if !bucket.is_truncated => Ok(()),
            _ => Err(listing_error("more pages, which the server does not return")),
        }
    }

    pub(super) fn into_files(self) -> Vec<Listed> {
        self.files
    }
}

/// The response of S3 and similar stores to a GET of a public bucket.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Bucket {
    #[serde(default)]
    contents: Vec<Object>,
    #[serde(default)]
    is_truncated: bool,
    next_marker: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Object {
    key: String,
    size: Option<u64>,
}

fn is_bucket_page(page: &[u8]) -> bool {
    const BEGINNING_BYTES: usize = 1 << 10;
    let beginning = page.get(..BEGINNING_BYTES).unwrap_or(page);
    beginning.windows(17).any(|part| part == b"<ListBucketResult")
}

/// Returns the error for a listing with more than `ENTRIES_MAX` entries.
pub(super) fn too_many() -> SourceError {
    listing_error(&format!("more than {ENTRIES_MAX} entries"))
}

fn listing_error(what: &str) -> SourceError {
    SourceError::permanent(format!("the listing has {what}"))
}

/// Returns the URL of a direct child. Returns `None` for parents, links that sort the page, other hosts, and
/// all other links.
fn child_url(directory: &Url, href: &str) -> Option<Url> {
    let url = directory.join(href).ok()?;
    if url.origin() != directory.origin() || url.query().is_some() || url.fragment().is_some() {
        return None;
    }
    let name = url.path().strip_prefix(directory.path())?;
    let bare_name = name.strip_suffix('/').unwrap_or(name);
    if bare_name.is_empty() || bare_name.contains('/') {
        return None;
    }
    // The link may lack the user name and password that are needed for this directory.
    let mut child = directory.clone();
    child.set_path(url.path());
    Some(child)
}

/// Percent-decodes a path. Returns `None` if it is malformed, encodes a slash, backslash or NUL, or has a `.` or `..`
/// component.
fn decoded(path: &str) -> Option<String> {
    let mut parts = path.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, plain) = part.split_at_checked(2)?;
        let byte = u8::from_str_radix(digits, 16).ok()?;
        if matches!(byte, b'/' | b'\\' | 0) {
            return None;
        }
        bytes.push(byte);
        bytes.extend_from_slice(plain.as_bytes());
    }
    let text = String::from_utf8(bytes).ok()?;
    let is_plain = text.split('/').all(|part| part != "." && part != "..");
    is_plain.then_some(text)
}

/// Parses a page of nginx with `autoindex_format json`.
fn read_json(page: &[u8]) -> SourceResult<Vec<Entry>> {
    #[derive(Deserialize)]
    struct Row {
        name: String,
        #[serde(rename = "type")]
        kind: String,
        size: Option<u64>,
    }
    let rows: Vec<Row> = serde_json::from_slice(page)
        .map_err(|error| SourceError::permanent(format!("reading the listing: {error}")))?;
    let entries = rows.into_iter().filter(|row| !row.name.contains('/')).filter_map(|row| {
        // `./` keeps a name with a colon from being read as a scheme.
        let href = format!("./{}", encoded(&row.name));
        match row.kind.as_str() {
            "file" => Some(Entry { href, size: row.size }),
            "directory" => Some(Entry { href: href + "/", size: None }),
            _ => None,
        }
    });
    Ok(entries.collect())
}

/// Encodes the characters that would end or change a path. The URL parser encodes the others.
pub(super) fn encoded(name: &str) -> String {
    name.replace('%', "%25").replace('?', "%3F").replace('#', "%23").replace('\\', "%5C")
}

/// Returns the links on an HTML page, with the size that nginx and others write at the end of the line.
fn read_html(page: &[u8]) -> Vec<Entry> {
    let text = String::from_utf8_lossy(page);
    let mut entries = Vec::new();
    for link in text.split("<a ").skip(1).chain(text.split("<A ").skip(1)).take(ENTRIES_MAX + 1) {
        let Some(href) = attribute(link, "href=") else { continue };
        let after_link = link.split_once("</a>").map_or("", |(_, after_link)| after_link);
        let line = after_link.lines().next().unwrap_or_default();
        let mut words = line.split_ascii_whitespace().rev();
        let last_number = words.next().and_then(|word| word.parse().ok());
        // The last number is the size only if it follows a timestamp. Otherwise it may be the end of a description.
        let is_timestamp_part = |word: &str| {
            word.starts_with(|first: char| first.is_ascii_digit())
                && word.ends_with(|last: char| last.is_ascii_digit())
        };
        let size = last_number.filter(|_| words.all(is_timestamp_part));
        entries.push(Entry { href: unescaped(href), size });
    }
    entries
}

/// Returns the value of an HTML attribute, with or without quotes. `name` includes the `=`.
fn attribute<'a>(tag: &'a str, name: &str) -> Option<&'a str> {
    let tag = tag.split_once('>').map_or(tag, |(inside, _)| inside);
    let (_, value) = tag.split_once(name).or_else(|| tag.split_once(name.to_ascii_uppercase().as_str()))?;
    match value.chars().next().filter(|&first| first == '"' || first == '\'') {
        Some(quote) => value.strip_prefix(quote)?.split_once(quote).map(|(inside, _)| inside),
        None => value.split_ascii_whitespace().next(),
    }
}

fn unescaped(href: &str) -> String {
    href.replace("&#39;", "'")
        .replace("&quot;", "\"")
        .replace("&lt;", "<")
        .replace("&gt;", ">")
        .replace("&amp;", "&")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_source::SourceErrorKind;

    const NGINX: &str = "<html>\r\n<head><title>Index of /x/</title></head>\r\n<body>\r\n<h1>Index of /x/</h1><hr><pre>\
        <a href=\"../\">../</a>\r\n<a href=\"0-99/\">0-99/</a>   20-Nov-2026 10:00       -\r\n\
        <a href=\"a%20b.parquet\">a b.parquet</a>    20-Nov-2026 10:00    1048576\r\n\
        <a href=\"long_name\">long..&gt;</a> 20-Nov-2026 10:00  12M\r\n</pre><hr></body>\r\n</html>\r\n";

    fn listed(page: &str) -> (Vec<(String, Option<u64>)>, Vec<String>) {
        let root = Url::parse("https://user:word@data.example/x/").expect("a URL");
        let mut tree = Tree::new(root.clone()).expect("a directory");
        tree.take_unread();
        tree.add_page(&root, page.as_bytes()).expect("a page");
        let unread = tree.take_unread().into_iter().map(String::from).collect();
        (tree.into_files().into_iter().map(|file| (file.path, file.size)).collect(), unread)
    }

    #[test]
    fn an_nginx_page_is_read_with_its_exact_sizes() {
        let (files, unread) = listed(NGINX);
        assert_eq!(files, [("a b.parquet".to_owned(), Some(1_048_576)), ("long_name".to_owned(), None)]);
        assert_eq!(unread, ["https://user:word@data.example/x/0-99/"]);
    }

    #[test]
    fn a_number_in_a_description_is_no_size_and_quotes_may_be_missing() {
        let (files, _) = listed(
            "<a href=\"a.parquet\">a.parquet</a> 2026-11-20 10:00  1.0M  Blocks of 2026\n\
             <a href=b.parquet>b.parquet</a> 20-Nov-2026 10:00 7\n\
             <a href=c.parquet class=file>c.parquet</a> 9 20 Nov 2026\n\
             <a href=d.parquet>d.parquet</a> 2026-11-20 10:00 977K 2023\n",
        );
        let found: Vec<_> = files.iter().map(|(path, size)| (path.as_str(), *size)).collect();
        assert_eq!(
            found,
            [("a.parquet", None), ("b.parquet", Some(7)), ("c.parquet", None), ("d.parquet", None)]
        );
    }

    #[test]
    fn nginx_json_is_read() {
        let (files, unread) = listed(
            r#"[{"name":"0-99","type":"directory","mtime":"x"},{"name":"a%b?.parquet","type":"file","size":7},{"name":"../up","type":"file"}]"#,
        );
        assert_eq!(files, [("a%b?.parquet".to_owned(), Some(7))]);
        assert_eq!(unread, ["https://user:word@data.example/x/0-99/"]);
    }

    #[test]
    fn links_that_leave_the_directory_are_not_followed() {
        let links = [
            "..",
            "/",
            "/x",
            "/x/",
            "./",
            "?C=N;O=D",
            "https://evil.example/x/a",
            "//evil.example/x/a",
            "a/b",
            "../y/a",
            "a%2Fb",
            "%2e%2e/",
            "%2e%2e%2f",
            "a%00",
            "a%5Cb",
            "a#b",
            "http://data.example/x/a",
            "javascript:alert(1)",
            "a%zz",
        ];
        for link in links {
            let (files, unread) = listed(&format!("<a href=\"{link}\">x</a>"));
            assert!(files.is_empty() && unread.is_empty(), "{link}: {files:?} {unread:?}");
        }
    }

    #[test]
    fn a_page_that_names_itself_twice_or_too_deep_ends() {
        let (files, unread) = listed("<a href='a'>a</a><a href=\"a\">a</a><a href='./b/'>b</a>");
        assert_eq!((files.len(), unread.len()), (1, 1));
        let root = Url::parse("https://data.example/").expect("a URL");
        let mut tree = Tree::new(root).expect("a directory");
        let result = (0..20).try_for_each(|_| {
            let next = tree.take_unread().pop().expect("one directory");
            tree.add_page(&next, b"<a href=\"d/\">d</a>")
        });
        assert_eq!(result.expect_err("too deep").kind, SourceErrorKind::Permanent);
    }
}
