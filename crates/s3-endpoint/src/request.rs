//! Parses HTTP requests into S3 operations.

use buckets::ListQuery as PageQuery;
use http_server::{is_loopback_host, without_port};
use hyper::{Method, Uri};
use percent_encoding::percent_decode_str;

use crate::response::S3Error;

/// The maximum number of entries per page, as in S3.
const KEYS_MAX: usize = 1000;

/// Separates the parts of a continuation token.
const TOKEN_SEPARATOR: char = 'z';

/// An S3 operation on a bucket.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// `HeadBucket`: whether the bucket exists.
    Head,
    /// `GetBucketLocation`: the bucket's region.
    Location,
    /// `GetBucketVersioning`: whether old object versions are kept.
    Versioning,
    List(ListRequest),
    Object(ObjectRequest),
}

/// A `GetObject` or `HeadObject` request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ObjectRequest {
    pub(crate) key: String,
    pub(crate) is_head: bool,
    /// Whether the request has `partNumber=1`, which means the whole object.
    pub(crate) is_first_part: bool,
    pub(crate) version: Option<String>,
    /// The response headers set by `response-*` query parameters.
    pub(crate) header_overrides: Vec<(&'static str, String)>,
}

/// A `ListObjects` or `ListObjectsV2` request for one page.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct ListRequest {
    pub(crate) prefix: String,
    /// Keys that contain the delimiter after the prefix are grouped into a common prefix. Empty for no grouping.
    pub(crate) delimiter: String,
    pub(crate) keys_max: usize,
    /// The listing starts after this key.
    pub(crate) after: String,
    /// The continuation token, as sent by the client.
    pub(crate) token: Option<String>,
    pub(crate) encodes_keys: bool,
    /// Whether the client used `ListObjects` version 1, as rclone does.
    pub(crate) is_v1: bool,
}

impl ListRequest {
    /// Converts this S3 list request into the query for one page of the underlying store's listing.
    pub(crate) fn query(&self) -> PageQuery {
        let (after, token) = self.position().unwrap_or_else(|| (self.after.clone(), None));
        PageQuery {
            prefix: self.prefix.clone(),
            delimiter: self.delimiter.clone(),
            start_after: after,
            token,
            max_keys: self.keys_max,
            resumes_by_key: self.is_v1,
        }
    }

    /// Decodes the continuation token into the previous page's last key and the store's own token. Tokens from earlier
    /// releases contain only the key.
    pub(crate) fn position(&self) -> Option<(String, Option<String>)> {
        let decode = |digits: &str| String::from_utf8(hex::decode(digits).ok()?).ok();
        let token = self.token.as_deref().filter(|token| !token.is_empty())?;
        match token.split(TOKEN_SEPARATOR).collect::<Vec<_>>().as_slice() {
            [key, token, digest] if !token.is_empty() && hex::decode(digest).is_ok() => {
                Some((decode(key)?, Some(decode(token)?)))
            }
            [key] => Some((decode(key)?, None)),
            _ => None,
        }
    }

    /// Returns the digest of the keys and `ETag`s on all earlier pages of this listing, which the continuation token
    /// carries and the listing cache uses in its key. Empty if the token has none.
    pub(crate) fn previous_digest(&self) -> &str {
        self.token
            .as_deref()
            .and_then(|token| token.rsplit_once(TOKEN_SEPARATOR))
            .map_or("", |(_, digest)| digest)
    }
}

/// Parses a request into a bucket name and an operation, or `None` for `ListBuckets`. `is_signed` says that the request
/// passed authentication, and `is_bucket` whether a bucket exists.
pub(crate) fn parse(
    method: &Method,
    uri: &Uri,
    host: Option<&str>,
    is_signed: bool,
    is_bucket: impl Fn(&str) -> bool,
) -> Result<Option<(String, Operation)>, S3Error> {
    let is_head = *method == Method::HEAD;
    if !is_head && *method != Method::GET {
        return Err(S3Error::READ_ONLY);
    }

    let host_bucket = match bucket_of_host(uri.host().or(host), &is_bucket) {
        // A signed request cannot come from DNS rebinding, so any host name is accepted.
        Err(error) if is_signed && error == S3Error::FORBIDDEN_HOST => None,
        host_bucket => host_bucket?,
    };
    let path = percent_decode(uri.path())?;
    let path = path.strip_prefix('/').unwrap_or(&path);
    let (bucket, key) = match (&host_bucket, path.split_once('/')) {
        (Some(bucket), _) => (bucket.as_str(), path),
        (None, Some((bucket, key))) => (bucket, key),
        (None, None) => (path, ""),
    };

    if bucket.is_empty() {
        return Ok(None);
    }
    if !is_bucket(bucket) {
        return Err(S3Error::NOT_SERVED);
    }

    let query = QueryParams::parse(uri)?;
    let operation = match key {
        "" if is_head => Operation::Head,
        "" if query.get("location").is_some() => Operation::Location,
        "" if query.get("versioning").is_some() => Operation::Versioning,
        "" => Operation::List(query.list()?),
        key => Operation::Object(ObjectRequest { is_head, ..query.object(key, is_signed)? }),
    };
    Ok(Some((bucket.to_owned(), operation)))
}

/// Returns the `prefix` parameter of a `ListBuckets` request.
pub(crate) fn bucket_prefix(uri: &Uri) -> Result<String, S3Error> {
    Ok(QueryParams::parse(uri)?.get("prefix").unwrap_or_default().to_owned())
}

/// Returns the bucket of a virtual-hosted-style request, such as `data.localhost`. Rejects hosts other than this
/// machine, because through DNS rebinding a web page could read with the server's credentials.
fn bucket_of_host(host: Option<&str>, is_bucket: &impl Fn(&str) -> bool) -> Result<Option<String>, S3Error> {
    let host = host.ok_or(S3Error::NO_HOST)?.to_ascii_lowercase();
    if is_loopback_host(&host) {
        return Ok(None);
    }
    match without_port(&host).strip_suffix(".localhost") {
        Some(bucket) if is_bucket(bucket) => Ok(Some(bucket.to_owned())),
        Some(_) => Err(S3Error::NOT_SERVED),
        None => Err(S3Error::FORBIDDEN_HOST),
    }
}

fn percent_decode(text: &str) -> Result<String, S3Error> {
    let text = percent_decode_str(text).decode_utf8().map_err(|_| S3Error::INVALID_UTF8)?;
    Ok(text.into_owned())
}

/// Returns the percent-decoded parameters of a query string. A `+` is kept, as signatures require.
pub(crate) fn query_pairs(query: &str) -> Result<Vec<(String, String)>, S3Error> {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.map(|(name, value)| Ok((percent_decode(name)?, percent_decode(value)?))).collect()
}

pub(crate) fn value_of<'a>(query: &'a [(String, String)], name: &str) -> Option<&'a str> {
    query.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
}

struct QueryParams(Vec<(String, String)>);

impl QueryParams {
    /// Parses the query string. Fails if a parameter has two different values, because that is ambiguous.
    fn parse(uri: &Uri) -> Result<QueryParams, S3Error> {
        // Form encoding writes a space as `+`, and a plus sign as `%2B`.
        let pairs = query_pairs(&uri.query().unwrap_or_default().replace('+', " "))?;
        let mut sorted: Vec<_> = pairs.iter().collect();
        sorted.sort_unstable();
        if sorted.windows(2).any(|two| matches!(two, [one, other] if one.0 == other.0 && one.1 != other.1)) {
            return Err(S3Error::BAD_ARGUMENT);
        }
        Ok(QueryParams(pairs))
    }

    /// Returns a parameter's value unless it is empty. Clients send empty values for options that they do not use.
    fn non_empty(&self, name: &str) -> Option<&str> {
        self.get(name).filter(|value| !value.is_empty())
    }

    fn get(&self, name: &str) -> Option<&str> {
        value_of(&self.0, name)
    }

    /// Parses the parameters of an object request.
    ///
    /// Unknown subresources are rejected: a client that requests an object's ACL must not get its content.
    fn object(&self, key: &str, is_signed: bool) -> Result<ObjectRequest, S3Error> {
        const SIGNATURE: [&str; 3] = ["awsaccesskeyid", "signature", "expires"];
        let is_known = |(name, _): &(String, String)| {
            let name = name.to_ascii_lowercase();
            let is_harmless = name == "x-id" || name.starts_with("x-amz-") || name.starts_with("response-");
            is_harmless || SIGNATURE.contains(&name.as_str()) || name == "versionid" || name == "partnumber"
        };
        if !self.0.iter().all(is_known) {
            return Err(S3Error::NOT_IMPLEMENTED);
        }

        let part = self.0.iter().find(|(name, _)| name.eq_ignore_ascii_case("partnumber"));
        if part.is_some_and(|(_, part)| part != "1") {
            return Err(S3Error::NO_PART);
        }

        let headers = [
            ("response-content-disposition", "content-disposition"),
            ("response-content-type", "content-type"),
            ("response-content-language", "content-language"),
            ("response-content-encoding", "content-encoding"),
            ("response-cache-control", "cache-control"),
            ("response-expires", "expires"),
        ];
        // Without authentication, `response-*` parameters can override only `Content-Disposition`. Otherwise anyone
        // could craft a URL that renders an object as HTML, and that web page could read all buckets.
        let headers = headers.into_iter().take(if is_signed { usize::MAX } else { 1 });
        let overrides =
            headers.filter_map(|(parameter, header)| Some((header, self.get(parameter)?.to_owned())));

        let version = self.0.iter().find(|(name, _)| name.eq_ignore_ascii_case("versionid"));
        if version.is_some_and(|(_, version)| version.is_empty()) {
            return Err(S3Error::BAD_ARGUMENT);
        }
        let version = version.map(|(_, version)| version.clone());
        Ok(ObjectRequest {
            key: key.to_owned(),
            is_head: false,
            is_first_part: part.is_some(),
            version,
            header_overrides: overrides.collect(),
        })
    }

    fn list(&self) -> Result<ListRequest, S3Error> {
        const KNOWN: [&str; 11] = [
            "list-type",
            "prefix",
            "delimiter",
            "max-keys",
            "continuation-token",
            "start-after",
            "marker",
            "encoding-type",
            "fetch-owner",
            "optional-object-attributes",
            "x-id",
        ];
        let is_known = |name: &str| KNOWN.contains(&name) || name.to_ascii_lowercase().starts_with("x-amz-");
        if !self.0.iter().all(|(name, _)| is_known(name)) {
            return Err(S3Error::NOT_IMPLEMENTED);
        }

        let keys_max = match self.non_empty("max-keys") {
            Some(text) => text.parse().map_err(|_| S3Error::BAD_ARGUMENT)?,
            None => KEYS_MAX,
        };
        let is_v1 = match self.non_empty("list-type") {
            None | Some("1") => true,
            Some("2") => false,
            Some(_) => return Err(S3Error::BAD_ARGUMENT),
        };

        // Versions 1 and 2 of `ListObjects` have different pagination parameters. Those of the other version are
        // rejected, because ignoring them would return the first page forever.
        let (start_parameter, forbidden): (_, &[_]) = if is_v1 {
            ("marker", &["start-after", "continuation-token"])
        } else {
            ("start-after", &["marker"])
        };
        let encoding = self.non_empty("encoding-type");
        if forbidden.iter().any(|name| self.non_empty(name).is_some())
            || encoding.is_some_and(|name| name != "url")
        {
            return Err(S3Error::BAD_ARGUMENT);
        }

        let token = if is_v1 { None } else { self.get("continuation-token") };
        let list = ListRequest {
            prefix: self.get("prefix").unwrap_or_default().to_owned(),
            delimiter: self.get("delimiter").unwrap_or_default().to_owned(),
            keys_max: keys_max.min(KEYS_MAX),
            after: self.get(start_parameter).unwrap_or_default().to_owned(),
            token: token.map(str::to_owned),
            encodes_keys: encoding.is_some(),
            is_v1,
        };
        let is_valid = list.position().is_some() || self.non_empty("continuation-token").is_none();
        if is_valid { Ok(list) } else { Err(S3Error::BAD_ARGUMENT) }
    }
}

/// Builds the continuation token of a listing from the page's last key, the underlying store's own token, and a digest
/// of the keys and `ETag`s listed so far. The token is alphanumeric, because some engines URL-encode it twice.
pub(crate) fn continuation_token(key: &str, store_token: &str, digest: &str) -> String {
    format!("{}{TOKEN_SEPARATOR}{}{TOKEN_SEPARATOR}{digest}", hex::encode(key), hex::encode(store_token))
}

/// Parses a `Range` header: `bytes=a-b`, `a-` or `-n`. Anything else, such as multiple ranges, is ignored, as the
/// protocol requires.
pub(crate) fn parse_range(header: Option<&str>) -> Option<object_store::GetRange> {
    use object_store::GetRange;
    let (first, last) = header?.trim().strip_prefix("bytes=")?.split_once('-')?;
    let number = |text: &str| text.trim().parse::<u64>().ok();
    match (first.trim(), last.trim()) {
        ("", last) => Some(GetRange::Suffix(number(last)?)),
        (first, "") => Some(GetRange::Offset(number(first)?)),
        (first, last) => {
            let first = number(first)?;
            let last = number(last)?;
            (first <= last).then(|| GetRange::Bounded(first..last.saturating_add(1)))
        }
    }
}

#[cfg(test)]
mod tests {
    use object_store::GetRange;

    use super::*;

    type Read = Result<Option<(String, Operation)>, S3Error>;

    fn call(method: &Method, target: &str, host: &str) -> Read {
        parse(method, &target.parse().unwrap(), Some(host), false, |name| name == "data")
    }

    fn get(target: &str) -> Read {
        call(&Method::GET, target, "127.0.0.1:9000")
    }

    fn of_data(call: Operation) -> (String, Operation) {
        ("data".into(), call)
    }

    fn object(key: &str) -> (String, Operation) {
        of_data(Operation::Object(ObjectRequest { key: key.into(), ..ObjectRequest::default() }))
    }

    #[test]
    fn a_bucket_is_named_by_the_path_or_by_the_host() {
        assert_eq!(get("/"), Ok(None));
        assert_eq!(get("/data/a/y%3D1/b.parquet?x-id=GetObject"), Ok(Some(object("a/y=1/b.parquet"))));
        assert_eq!(get("/data/a%20+%C3%BC"), Ok(Some(object("a +ü"))));
        assert_eq!(call(&Method::GET, "/a/b", "data.localhost:9000"), Ok(Some(object("a/b"))));
        assert_eq!(call(&Method::HEAD, "/data", "LocalHost"), Ok(Some(of_data(Operation::Head))));
        assert_eq!(get("/data/?location"), Ok(Some(of_data(Operation::Location))));
        assert_eq!(get("/other/a"), Err(S3Error::NOT_SERVED));
    }

    #[test]
    fn what_only_reads_here_is_answered_and_nothing_else() {
        assert_eq!(call(&Method::PUT, "/data/a", "localhost"), Err(S3Error::READ_ONLY));
        assert_eq!(get("/data/a?acl"), Err(S3Error::NOT_IMPLEMENTED));
        assert_eq!(get("/data?policy"), Err(S3Error::NOT_IMPLEMENTED));
        assert_eq!(get("/data/%ff"), Err(S3Error::INVALID_UTF8));
        for host in
            ["evil.example", "evil.example:9000", "192.0.2.1", "data.localhost.evil.example", "[::2]:1"]
        {
            assert_eq!(call(&Method::GET, "/data/a", host), Err(S3Error::FORBIDDEN_HOST), "{host}");
        }
        let from =
            |host, is_signed| parse(&Method::GET, &"/data/a".parse().unwrap(), host, is_signed, |_| true);
        assert_eq!(from(None, false), Err(S3Error::NO_HOST));
        assert_eq!(from(Some("store.example"), true), Ok(Some(object("a"))));
    }

    #[test]
    fn a_page_goes_on_behind_the_one_before() {
        let list = |query: &str| match get(&format!("/data?{query}")) {
            Ok(Some((_, Operation::List(list)))) => Ok(list),
            Err(error) => Err(error),
            other => panic!("{other:?}"),
        };
        let token = continuation_token("a/é", "1+/=", "07");
        let page =
            list(&format!("list-type=2&prefix=a%2F&continuation-token={token}&start-after=x")).unwrap();
        let PageQuery { prefix, start_after: after, token, max_keys: lines_max, .. } = page.query();
        assert_eq!(
            (prefix.as_str(), after.as_str(), token.as_deref(), lines_max),
            ("a/", "a/é", Some("1+/="), 1000)
        );
        let released = list("list-type=2&continuation-token=61").unwrap().query();
        assert_eq!((released.start_after.as_str(), released.token), ("a", None));
        let first = list("marker=b&delimiter=%2F&max-keys=5000&encoding-type=url").unwrap();
        assert!(first.is_v1 && first.delimiter == "/" && first.encodes_keys);
        assert_eq!((first.after.as_str(), first.keys_max), ("b", 1000));
        assert_eq!(list("list-type=2&continuation-token=zz"), Err(S3Error::BAD_ARGUMENT));
    }

    #[test]
    fn ranges_are_read_as_the_protocol_says() {
        for (header, read) in [
            ("bytes=0-9", Some(GetRange::Bounded(0..10))),
            ("bytes=5-", Some(GetRange::Offset(5))),
            ("bytes=-7", Some(GetRange::Suffix(7))),
            ("bytes=9-5", None),
            ("bytes=0-1,5-6", None),
            ("items=0-1", None),
            ("bytes=0-18446744073709551615", Some(GetRange::Bounded(0..u64::MAX))),
        ] {
            assert_eq!(parse_range(Some(header)), read, "{header}");
        }
    }
}
