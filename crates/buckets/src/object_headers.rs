//! The HTTP headers that are stored with an object.

use std::sync::Arc;

use object_store::{Attribute, Attributes, GetResult};
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

const S3_METADATA_PREFIX: &str = "x-amz-meta-";

/// The prefixes of user metadata headers in S3, Google Cloud Storage and Azure.
const METADATA_PREFIXES: [&str; 3] = [S3_METADATA_PREFIX, "x-goog-meta-", "x-ms-meta-"];

/// The headers for which `object_store` has an attribute.
const ATTRIBUTES: [(&str, Attribute); 6] = [
    ("cache-control", Attribute::CacheControl),
    ("content-disposition", Attribute::ContentDisposition),
    ("content-encoding", Attribute::ContentEncoding),
    ("content-language", Attribute::ContentLanguage),
    ("content-type", Attribute::ContentType),
    ("x-amz-storage-class", Attribute::StorageClass),
];

/// Headers that describe the object rather than a single response, but for which `object_store` has no attribute.
const OTHER_OBJECT_HEADERS: [&str; 7] = [
    "expires",
    "x-amz-expiration",
    "x-amz-missing-meta",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-tagging-count",
    "x-amz-website-redirect-location",
];

/// An object's stored headers, with S3's header names and unmodified values. Cloning is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ObjectHeaders(Arc<[(HeaderName, HeaderValue)]>);

impl ObjectHeaders {
    /// Copies the object's headers from a response. Those with non-ASCII values, which `object_store` would reject, are
    /// removed from `headers`.
    pub(crate) fn extract(headers: &mut HeaderMap) -> ObjectHeaders {
        let mut stored = Vec::new();
        let mut non_ascii = Vec::new();
        for (name, value) in &*headers {
            let Some(s3_name) = s3_header_name(name) else { continue };
            // Copy the header value's bytes, because a cloned `HeaderValue` would share the connection's buffer and
            // keep it alive.
            if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
                stored.push((s3_name, value));
            }
            if value.to_str().is_err() {
                non_ascii.push(name.clone());
            }
        }
        for name in non_ascii {
            headers.remove(name);
        }
        ObjectHeaders(stored.into())
    }

    /// Returns the object's headers from a GET response of any kind of store.
    pub fn from_response(response: &GetResult) -> ObjectHeaders {
        response.extensions.get::<ObjectHeaders>().cloned().unwrap_or_else(|| {
            let headers = response.attributes.iter().filter_map(|(attribute, value)| {
                let name = match attribute {
                    Attribute::Metadata(name) => format!("{S3_METADATA_PREFIX}{name}"),
                    _ => ATTRIBUTES.iter().find(|(_, known)| known == attribute)?.0.to_owned(),
                };
                Some((name, value.as_bytes().to_vec()))
            });
            headers.collect()
        })
    }

    /// Returns the headers that `object_store` has attributes for, if they are UTF-8.
    pub fn attributes(&self) -> Attributes {
        let attributes = self.iter().filter_map(|(name, value)| {
            let attribute = match name.as_str().strip_prefix(S3_METADATA_PREFIX) {
                Some(name) => Attribute::Metadata(name.to_owned().into()),
                None => ATTRIBUTES.iter().find(|(known, _)| name == known)?.1.clone(),
            };
            Some((attribute, str::from_utf8(value.as_bytes()).ok()?.to_owned()))
        });
        attributes.collect()
    }

    /// Iterates over the headers.
    pub fn iter(&self) -> impl Iterator<Item = &(HeaderName, HeaderValue)> {
        self.0.iter()
    }
}

/// Collects pairs of name and value, and skips those that are not valid HTTP headers.
impl FromIterator<(String, Vec<u8>)> for ObjectHeaders {
    fn from_iter<I: IntoIterator<Item = (String, Vec<u8>)>>(pairs: I) -> ObjectHeaders {
        let header = |(name, value): (String, Vec<u8>)| name.try_into().ok().zip(value.try_into().ok());
        ObjectHeaders(pairs.into_iter().filter_map(header).collect())
    }
}

fn s3_header_name(name: &HeaderName) -> Option<HeaderName> {
    if let Some(suffix) = METADATA_PREFIXES.iter().find_map(|prefix| name.as_str().strip_prefix(prefix)) {
        return format!("{S3_METADATA_PREFIX}{suffix}").try_into().ok();
    }
    let is_stored =
        OTHER_OBJECT_HEADERS.contains(&name.as_str()) || ATTRIBUTES.iter().any(|(known, _)| name == known);
    is_stored.then(|| name.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_keep_their_bytes_and_the_library_gets_only_those_that_it_takes() {
        let sent: [(&str, &[u8]); 4] = [
            ("content-type", b"text/csv"),
            ("x-goog-meta-city", b"K\xf6ln"),
            ("content-disposition", "filename=\"Übersicht.csv\"".as_bytes()),
            ("x-amz-request-id", b"7"),
        ];
        let header = |(name, value)| (HeaderName::from_static(name), HeaderValue::from_bytes(value).unwrap());
        let mut headers: HeaderMap = sent.into_iter().map(header).collect();
        let stored = ObjectHeaders::extract(&mut headers);
        let expected = [sent[0], ("x-amz-meta-city", b"K\xf6ln"), sent[2]].map(header);
        assert!(stored.iter().eq(&expected), "{stored:?}");
        assert_eq!(headers, [sent[0], sent[3]].into_iter().map(header).collect());
        assert_eq!(stored.attributes().len(), 2, "one value is not UTF-8");
    }
}
