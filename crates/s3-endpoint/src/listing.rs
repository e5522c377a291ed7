//! Renders listings as S3's XML.

use std::fmt::Write;
use std::time::Duration;

use buckets::{ClassifiedError, ListPage, UnreachableError, filter_listing};
use chrono::SecondsFormat;
use object_store::Error;
use percent_encoding::{percent_decode_str, utf8_percent_encode};
use quick_xml::escape::escape;
use tokio::time::Instant;

use crate::keys::PATH_ENCODE_SET;
use crate::lister::Lister;
use crate::objects::quoted;
use crate::page_files::checksum_of;
use crate::request::{ListRequest, continuation_token};

const XML_DECLARATION: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";
const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

/// If the store's response to a listing request is cut off, the request is retried until this long after its first
/// attempt began. An unresponsive store is thus not retried, because one attempt already takes longer.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);

/// The XML element that marks a page's keys as URL-encoded.
const ENCODED: &str = "<EncodingType>url</EncodingType>";

/// Fetches and renders the requested page. Retries a response that is cut off midway, because the store's client does
/// not, and query engines give up after three errors.
pub(crate) async fn fetch_page(name: &str, lister: &dyn Lister, list: &ListRequest) -> Result<String, Error> {
    if list.keys_max == 0 {
        return Ok(render_page(name, list, &ListPage::default()));
    }
    let started_at = Instant::now();
    let mut query = list.query();
    loop {
        match lister.page(&query).await {
            Err(error) if is_retryable(&error) && started_at.elapsed() < RETRY_TIMEOUT => {}
            // Skip empty pages, because some clients treat one as the end of the listing.
            Ok(page) if page.entries.is_empty() && page.token.is_some() && page.token != query.token => {
                query.token = page.token;
            }
            result => return result.map(|page| render_page(name, list, &page)),
        }
    }
}

/// Returns whether an immediate retry may succeed: the error is transient, and the store is not known to be down.
fn is_retryable(error: &Error) -> bool {
    ClassifiedError::classify(error).is_transient()
        && !std::error::Error::source(error).is_some_and(<dyn std::error::Error>::is::<UnreachableError>)
}

/// Escapes a string for XML. Control characters become numeric character references, as in S3.
fn escape_xml(text: &str) -> String {
    let text = escape(text);
    if !text.contains(|character: char| character.is_ascii_control()) {
        return text.into_owned();
    }
    text.chars()
        .map(|character| {
            if character.is_ascii_control() {
                format!("&#x{:x};", u32::from(character))
            } else {
                character.into()
            }
        })
        .collect()
}

fn render_page(name: &str, list: &ListRequest, page: &ListPage) -> String {
    let encode = |key: &str| {
        if list.encodes_keys {
            utf8_percent_encode(key, PATH_ENCODE_SET).to_string()
        } else {
            escape_xml(key)
        }
    };
    let mut text = format!("{XML_DECLARATION}<ListBucketResult xmlns=\"{NAMESPACE}\">");
    let mut put = |tag: &str, value: &str| {
        // Writing into a String cannot fail.
        let _written = write!(text, "<{tag}>{value}</{tag}>");
    };

    put("Name", &escape(name));
    // With `ListObjects` version 1, only some clients URL-decode the `Prefix` of a response. So leave it unencoded,
    // unless it has characters that decoding would change or that XML cannot hold.
    let is_special = |character: char| {
        matches!(character, '%' | '+')
            || (character.is_ascii_control() && !matches!(character, '\t' | '\n' | '\r'))
    };
    let is_plain = list.is_v1 && !list.prefix.contains(is_special);
    put("Prefix", &if is_plain { escape_xml(&list.prefix) } else { encode(&list.prefix) });

    // Echo the request's pagination parameters, because some clients compare them with what they sent.
    if let Some(token) = &list.token {
        put("ContinuationToken", token);
    }
    if !list.after.is_empty() || list.is_v1 {
        put(if list.is_v1 { "Marker" } else { "StartAfter" }, &encode(&list.after));
    }
    put("MaxKeys", &list.keys_max.to_string());
    put("IsTruncated", if page.token.is_some() { "true" } else { "false" });
    if !list.delimiter.is_empty() {
        put("Delimiter", &encode(&list.delimiter));
    }
    if list.encodes_keys {
        put("EncodingType", "url");
    }

    let last_key = page.last_key.as_deref().unwrap_or_default();
    match &page.token {
        Some(_) if list.is_v1 => put("NextMarker", &encode(last_key)),
        Some(token) => put(
            "NextContinuationToken",
            &continuation_token(last_key, token, &digest(list.previous_digest(), page)),
        ),
        None => {}
    }
    if !list.is_v1 {
        put("KeyCount", &page.entries.len().to_string());
    }

    for (key, object) in page.entries.iter().filter_map(|entry| Some((&entry.key, entry.object.as_ref()?))) {
        let modified = object.modified.to_rfc3339_opts(SecondsFormat::Millis, true);
        let inner = format!(
            "<Key>{}</Key><LastModified>{modified}</LastModified><ETag>{}</ETag><Size>{}</Size>\
             <StorageClass>{}</StorageClass>",
            encode(key),
            escape(object.etag.as_deref().map_or_default(quoted)),
            object.size,
            escape(object.storage_class.as_deref().unwrap_or("STANDARD")),
        );
        put("Contents", &inner);
    }
    for group in page.entries.iter().filter(|entry| entry.object.is_none()) {
        put("CommonPrefixes", &format!("<Prefix>{}</Prefix>", encode(&group.key)));
    }
    text + "</ListBucketResult>"
}

/// Returns a running digest of the keys and `ETag`s on this page and all previous pages.
fn digest(previous_digest: &str, page: &ListPage) -> String {
    let entries = page.entries.iter().flat_map(|entry| {
        [
            &entry.key,
            "\0",
            entry.object.as_ref().and_then(|object| object.etag.as_deref()).unwrap_or_default(),
            "\0",
        ]
    });
    checksum_of(&[previous_digest].into_iter().chain(entries).collect::<String>())
}

/// Rewrites a cached page to echo this request's continuation token, which may differ for the same position.
pub(crate) fn with_request_token(page: String, list: &ListRequest) -> String {
    let parts = page
        .split_once("<ContinuationToken>")
        .and_then(|(before, rest)| Some((before, rest.split_once('<')?.1)));
    match parts.zip(list.token.as_ref()) {
        Some(((before, after), token)) => format!("{before}<ContinuationToken>{token}<{after}"),
        None => page,
    }
}

/// Returns the key and `ETag` of each object on a rendered page.
pub(crate) fn versions(page: &str) -> Vec<(String, String)> {
    let is_encoded = page.contains(ENCODED);
    let versions = filter_listing(page, |_| true).1.into_iter().filter_map(|entry| {
        let key = if is_encoded {
            percent_decode_str(&entry.key).decode_utf8_lossy().into_owned()
        } else {
            entry.key
        };
        Some((key, entry.object?.etag?))
    });
    versions.collect()
}

/// Renders the `ListBuckets` response.
pub(crate) fn render_buckets<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names = names.map(|name| {
        format!(
            "<Bucket><Name>{}</Name><CreationDate>2020-01-01T00:00:00.000Z</CreationDate></Bucket>",
            escape(name)
        )
    });
    format!(
        "{XML_DECLARATION}<ListAllMyBucketsResult xmlns=\"{NAMESPACE}\"><Owner><ID>loghold</ID></Owner><Buckets>{}</Buckets></ListAllMyBucketsResult>",
        names.collect::<String>()
    )
}

/// Renders a response with one empty element, such as the location of the default region.
pub(crate) fn render_empty(tag: &str) -> String {
    format!("{XML_DECLARATION}<{tag} xmlns=\"{NAMESPACE}\"/>")
}

#[cfg(test)]
mod tests {
    use buckets::{ListEntry, ListedObject};

    use super::*;

    #[test]
    fn the_versions_on_a_page_are_those_that_were_written() {
        let object = |key: &str, etag: Option<&str>| {
            let modified = chrono::DateTime::UNIX_EPOCH;
            let etag = etag.map(str::to_owned);
            ListEntry {
                key: key.into(),
                object: Some(ListedObject { size: 1, modified, etag, storage_class: None }),
            }
        };
        let entries = vec![
            object("a&b/ü %\r.parquet", Some("1")),
            ListEntry { key: "c/".into(), object: None },
            object("d", None),
        ];
        let page = ListPage { entries, ..ListPage::default() };
        for encodes_keys in [false, true] {
            let page = render_page("data", &ListRequest { encodes_keys, ..ListRequest::default() }, &page);
            assert_eq!(versions(&page), [("a&b/ü %\r.parquet".to_owned(), "\"1\"".to_owned())], "{page}");
        }
    }
}
