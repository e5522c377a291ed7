//! Parses requests.

use buckets::Query as PageQuery;
use http_server::{is_this_machine, without_port};
use hyper::{Method, Uri};
use percent_encoding::percent_decode_str;

use crate::answer::Refusal;

/// The highest number of lines in a page. S3 returns no more either.
const KEYS_MAX: usize = 1000;

/// Separates the parts of a token.
const IN_TOKEN: char = 'z';

/// What is asked about a bucket.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Call {
    /// Whether it is there.
    Head,
    /// Its region.
    Location,
    /// Whether old versions are kept.
    Versioning,
    List(List),
    Object(ObjectCall),
}

/// A request for an object, or a part of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ObjectCall {
    pub(crate) key: String,
    pub(crate) is_head: bool,
    /// Whether all of it was requested as its first part.
    pub(crate) is_first_part: bool,
    pub(crate) version: Option<String>,
    /// Headers that a signed URL adds to the response.
    pub(crate) shown: Vec<(&'static str, String)>,
}

/// A request for a page of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct List {
    pub(crate) prefix: String,
    /// Keys that have this text after the prefix are shown as one line. It may be empty.
    pub(crate) delimiter: String,
    pub(crate) keys_max: usize,
    /// The list begins after this key.
    pub(crate) after: String,
    /// The token of the page before, as the client has sent it.
    pub(crate) token: Option<String>,
    pub(crate) encodes_keys: bool,
    /// Whether the first version of the call was used, as by rclone.
    pub(crate) is_first_version: bool,
}

impl List {
    /// Returns the request to the store.
    pub(crate) fn query(&self) -> PageQuery {
        let (after, token) = self.place().unwrap_or_else(|| (self.after.clone(), None));
        let (prefix, delimiter) = (self.prefix.clone(), self.delimiter.clone());
        PageQuery {
            prefix,
            delimiter,
            after,
            token,
            lines_max: self.keys_max,
            needs_order: self.is_first_version,
        }
    }

    /// Returns what its token has: the last key of the page before, and the store's token. The tokens of released
    /// programs have only the key.
    pub(crate) fn place(&self) -> Option<(String, Option<String>)> {
        let text = |digits: &str| String::from_utf8(hex::decode(digits).ok()?).ok();
        let token = self.token.as_deref().filter(|token| !token.is_empty())?;
        match token.split(IN_TOKEN).collect::<Vec<_>>().as_slice() {
            [key, token, before] if !token.is_empty() && hex::decode(before).is_ok() => {
                Some((text(key)?, Some(text(token)?)))
            }
            [key] => Some((text(key)?, None)),
            _ => None,
        }
    }

    /// Returns the digest of the lines of all pages before this one. It is empty if the token has none.
    pub(crate) fn before(&self) -> &str {
        self.token.as_deref().and_then(|token| token.rsplit_once(IN_TOKEN)).map_or("", |(_, digest)| digest)
    }
}

/// Parses a request to a host, which may be signed. Returns the name of a bucket and what is asked about it,
/// or `None` if all buckets are asked for. `is_bucket` returns whether there is a bucket with a name.
pub(crate) fn read(
    method: &Method,
    uri: &Uri,
    (host, is_signed): (Option<&str>, bool),
    is_bucket: impl Fn(&str) -> bool,
) -> Result<Option<(String, Call)>, Refusal> {
    let is_head = *method == Method::HEAD;
    if !is_head && *method != Method::GET {
        return Err(Refusal::READ_ONLY);
    }
    let named = match bucket_of_host(uri.host().or(host), &is_bucket) {
        // A client that signs its request means this endpoint, whatever host name it uses for it.
        Err(refusal) if is_signed && refusal == Refusal::OTHER_HOST => None,
        named => named?,
    };
    let path = decoded(uri.path())?;
    let path = path.strip_prefix('/').unwrap_or(&path);
    let (bucket, key) = match (&named, path.split_once('/')) {
        (Some(bucket), _) => (bucket.as_str(), path),
        (None, Some((bucket, key))) => (bucket, key),
        (None, None) => (path, ""),
    };
    if bucket.is_empty() {
        return Ok(None);
    }
    if !is_bucket(bucket) {
        return Err(Refusal::NOT_SERVED);
    }
    let query = Query::of(uri)?;
    let call = match key {
        "" if is_head => Call::Head,
        "" if query.get("location").is_some() => Call::Location,
        "" if query.get("versioning").is_some() => Call::Versioning,
        "" => Call::List(query.list()?),
        key => Call::Object(ObjectCall { is_head, ..query.object(key, is_signed)? }),
    };
    Ok(Some((bucket.to_owned(), call)))
}

/// Returns how the names begin that a request for the list of buckets asks for.
pub(crate) fn bucket_prefix(uri: &Uri) -> Result<String, Refusal> {
    Ok(Query::of(uri)?.get("prefix").unwrap_or_default().to_owned())
}

/// Returns the bucket that a host names, as in `data.localhost`. Hosts other than this machine are refused: a
/// web page can make its own host name lead here, and would read with the credentials of the user who runs
/// this.
fn bucket_of_host(host: Option<&str>, is_bucket: &impl Fn(&str) -> bool) -> Result<Option<String>, Refusal> {
    let host = host.ok_or(Refusal::NO_HOST)?.to_ascii_lowercase();
    if is_this_machine(&host) {
        return Ok(None);
    }
    match without_port(&host).strip_suffix(".localhost") {
        Some(bucket) if is_bucket(bucket) => Ok(Some(bucket.to_owned())),
        Some(_) => Err(Refusal::NOT_SERVED),
        None => Err(Refusal::OTHER_HOST),
    }
}

fn decoded(text: &str) -> Result<String, Refusal> {
    let text = percent_decode_str(text).decode_utf8().map_err(|_| Refusal::BAD_TEXT)?;
    Ok(text.into_owned())
}

/// Returns the names and values of a query, decoded. A plus stays a plus, as in signatures.
pub(crate) fn pairs(query: &str) -> Result<Vec<(String, String)>, Refusal> {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.map(|(name, value)| Ok((decoded(name)?, decoded(value)?))).collect()
}

pub(crate) fn value_of<'a>(query: &'a [(String, String)], name: &str) -> Option<&'a str> {
    query.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

struct Query(Vec<(String, String)>);

impl Query {
    /// Fails if a name has two different values, because only one of them could count.
    fn of(uri: &Uri) -> Result<Query, Refusal> {
        // Forms write a blank as `+`, and a plus as `%2B`.
        let pairs = pairs(&uri.query().unwrap_or_default().replace('+', " "))?;
        let mut sorted: Vec<_> = pairs.iter().collect();
        sorted.sort_unstable();
        if sorted.windows(2).any(|two| matches!(two, [one, other] if one.0 == other.0 && one.1 != other.1)) {
            return Err(Refusal::BAD_ARGUMENT);
        }
        Ok(Query(pairs))
    }

    /// Returns a value that is not empty. Clients send empty ones for options that they do not use.
    fn given(&self, name: &str) -> Option<&str> {
        self.get(name).filter(|value| !value.is_empty())
    }

    fn get(&self, name: &str) -> Option<&str> {
        value_of(&self.0, name)
    }

    /// Returns the request for an object.
    ///
    /// Other data about an object is refused: a client that asks for its permissions must not get its bytes.
    fn object(&self, key: &str, is_signed: bool) -> Result<ObjectCall, Refusal> {
        const SIGNATURE: [&str; 3] = ["awsaccesskeyid", "signature", "expires"];
        let is_known = |(name, _): &(String, String)| {
            let name = name.to_ascii_lowercase();
            let is_harmless = name == "x-id" || name.starts_with("x-amz-") || name.starts_with("response-");
            is_harmless || SIGNATURE.contains(&name.as_str()) || name == "versionid" || name == "partnumber"
        };
        if !self.0.iter().all(is_known) {
            return Err(Refusal::NOT_IMPLEMENTED);
        }
        let part = self.0.iter().find(|(name, _)| name.eq_ignore_ascii_case("partnumber"));
        if part.is_some_and(|(_, part)| part != "1") {
            return Err(Refusal::NO_PART);
        }
        let headers = [
            ("response-content-disposition", "content-disposition"),
            ("response-content-type", "content-type"),
            ("response-content-language", "content-language"),
            ("response-content-encoding", "content-encoding"),
            ("response-cache-control", "cache-control"),
            ("response-expires", "expires"),
        ];
        // Without keys anybody can make such a URL. A page that it shows as HTML could read all buckets here.
        let headers = headers.into_iter().take(if is_signed { usize::MAX } else { 1 });
        let shown = headers.filter_map(|(asked, header)| Some((header, self.get(asked)?.to_owned())));
        let (key, shown) = (key.to_owned(), shown.collect());
        let version = self.0.iter().find(|(name, _)| name.eq_ignore_ascii_case("versionid"));
        if version.is_some_and(|(_, version)| version.is_empty()) {
            return Err(Refusal::BAD_ARGUMENT);
        }
        let version = version.map(|(_, version)| version.clone());
        Ok(ObjectCall { key, is_head: false, is_first_part: part.is_some(), version, shown })
    }

    fn list(&self) -> Result<List, Refusal> {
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
            return Err(Refusal::NOT_IMPLEMENTED);
        }
        let keys_max = match self.given("max-keys") {
            Some(text) => text.parse().map_err(|_| Refusal::BAD_ARGUMENT)?,
            None => KEYS_MAX,
        };
        let is_first_version = match self.given("list-type") {
            None | Some("1") => true,
            Some("2") => false,
            Some(_) => return Err(Refusal::BAD_ARGUMENT),
        };
        // Each version has its own ways to say where a page begins. With one of the other version, the client
        // would get the first page again and again.
        let (own, others): (_, &[_]) = if is_first_version {
            ("marker", &["start-after", "continuation-token"])
        } else {
            ("start-after", &["marker"])
        };
        let encoding = self.given("encoding-type");
        if others.iter().any(|name| self.given(name).is_some()) || encoding.is_some_and(|name| name != "url")
        {
            return Err(Refusal::BAD_ARGUMENT);
        }
        let token = self.get("continuation-token").filter(|_| !is_first_version);
        let list = List {
            prefix: self.get("prefix").unwrap_or_default().to_owned(),
            delimiter: self.get("delimiter").unwrap_or_default().to_owned(),
            keys_max: keys_max.min(KEYS_MAX),
            after: self.get(own).unwrap_or_default().to_owned(),
            token: token.map(str::to_owned),
            encodes_keys: encoding.is_some(),
            is_first_version,
        };
        let is_valid = list.place().is_some() || self.given("continuation-token").is_none();
        if is_valid { Ok(list) } else { Err(Refusal::BAD_ARGUMENT) }
    }
}

/// Returns the token for the page after a key, with the store's own and the digest of all lines so far. It consists of letters and digits, because
/// some engines encode it twice.
pub(crate) fn token_of(key: &str, of_store: &str, digest: &str) -> String {
    format!("{}{IN_TOKEN}{}{IN_TOKEN}{digest}", hex::encode(key), hex::encode(of_store))
}

/// Parses the range in a header: `bytes=a-b`, `a-` or `-n`. Anything else, such as several ranges, is
/// ignored, as the protocol demands.
pub(crate) fn range(header: Option<&str>) -> Option<object_store::GetRange> {
    use object_store::GetRange;
    let (first, last) = header?.trim().strip_prefix("bytes=")?.split_once('-')?;
    let number = |text: &str| text.trim().parse::<u64>().ok();
    match (first.trim(), last.trim()) {
        ("", last) => Some(GetRange::Suffix(number(last)?)),
        (first, "") => Some(GetRange::Offset(number(first)?)),
        (first, last) => {
            let (first, last) = (number(first)?, number(last)?);
            (first <= last).then(|| GetRange::Bounded(first..last.saturating_add(1)))
        }
    }
}

#[cfg(test)]
mod tests {
    use object_store::GetRange;

    use super::*;

    type Read = Result<Option<(String, Call)>, Refusal>;

    fn call(method: &Method, target: &str, host: &str) -> Read {
        read(method, &target.parse().unwrap(), (Some(host), false), |name| name == "data")
    }

    fn get(target: &str) -> Read {
        call(&Method::GET, target, "127.0.0.1:9000")
    }

    fn of_data(call: Call) -> (String, Call) {
        ("data".into(), call)
    }

    fn object(key: &str) -> (String, Call) {
        of_data(Call::Object(ObjectCall { key: key.into(), ..ObjectCall::default() }))
    }

    #[test]
    fn a_bucket_is_named_by_the_path_or_by_the_host() {
        assert_eq!(get("/"), Ok(None));
        assert_eq!(get("/data/a/y%3D1/b.parquet?x-id=GetObject"), Ok(Some(object("a/y=1/b.parquet"))));
        assert_eq!(get("/data/a%20+%C3%BC"), Ok(Some(object("a +ü"))));
        assert_eq!(call(&Method::GET, "/a/b", "data.localhost:9000"), Ok(Some(object("a/b"))));
        assert_eq!(call(&Method::HEAD, "/data", "LocalHost"), Ok(Some(of_data(Call::Head))));
        assert_eq!(get("/data/?location"), Ok(Some(of_data(Call::Location))));
        assert_eq!(get("/other/a"), Err(Refusal::NOT_SERVED));
    }

    #[test]
    fn what_only_reads_here_is_answered_and_nothing_else() {
        assert_eq!(call(&Method::PUT, "/data/a", "localhost"), Err(Refusal::READ_ONLY));
        assert_eq!(get("/data/a?acl"), Err(Refusal::NOT_IMPLEMENTED));
        assert_eq!(get("/data?policy"), Err(Refusal::NOT_IMPLEMENTED));
        assert_eq!(get("/data/%ff"), Err(Refusal::BAD_TEXT));
        for host in
            ["evil.example", "evil.example:9000", "192.0.2.1", "data.localhost.evil.example", "[::2]:1"]
        {
            assert_eq!(call(&Method::GET, "/data/a", host), Err(Refusal::OTHER_HOST), "{host}");
        }
        let from = |host| read(&Method::GET, &"/data/a".parse().unwrap(), host, |_| true);
        assert_eq!(from((None, false)), Err(Refusal::NO_HOST));
        assert_eq!(from((Some("store.example"), true)), Ok(Some(object("a"))));
    }

    #[test]
    fn a_page_goes_on_behind_the_one_before() {
        let list = |query: &str| match get(&format!("/data?{query}")) {
            Ok(Some((_, Call::List(list)))) => Ok(list),
            Err(refusal) => Err(refusal),
            other => panic!("{other:?}"),
        };
        let token = token_of("a/é", "1+/=", "07");
        let page =
            list(&format!("list-type=2&prefix=a%2F&continuation-token={token}&start-after=x")).unwrap();
        let PageQuery { prefix, after, token, lines_max, .. } = page.query();
        assert_eq!(
            (prefix.as_str(), after.as_str(), token.as_deref(), lines_max),
            ("a/", "a/é", Some("1+/="), 1000)
        );
        let released = list("list-type=2&continuation-token=61").unwrap().query();
        assert_eq!((released.after.as_str(), released.token), ("a", None));
        let first = list("marker=b&delimiter=%2F&max-keys=5000&encoding-type=url").unwrap();
        assert!(first.is_first_version && first.delimiter == "/" && first.encodes_keys);
        assert_eq!((first.after.as_str(), first.keys_max), ("b", 1000));
        assert_eq!(list("list-type=2&continuation-token=zz"), Err(Refusal::BAD_ARGUMENT));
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
            assert_eq!(range(Some(header)), read, "{header}");
        }
    }
}
