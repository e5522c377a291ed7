//! Authentication: the endpoint's access keys, and the verification of AWS signatures.
//!
//! Signature Version 4 is accepted in a header and in a presigned URL. Version 2 is accepted in a presigned URL,
//! because boto3 and the AWS CLI still use it for endpoints outside AWS.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use chrono::{DateTime, NaiveDateTime, TimeDelta, Utc};
use http_server::header;
use hyper::Request;
use hyper::header::{AUTHORIZATION, HOST, HeaderMap};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use ring::hmac;

use crate::request::{query_pairs, value_of};
use crate::response::S3Error;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The allowed clock skew between client and server.
const SKEW_MAX: TimeDelta = TimeDelta::minutes(15);
/// The maximum lifetime of a presigned URL, in seconds.
const EXPIRY_S_MAX: i64 = 7 * 24 * 3600;

/// The placeholder for the payload digest if the body is not signed.
const UNSIGNED: &str = "UNSIGNED-PAYLOAD";

/// The fixed message whose HMAC under a key's secret forms that key's bearer token.
const TOKEN_MESSAGE: &[u8] = b"loghold catalog";

/// The characters to percent-encode in signatures and listing keys: all but the unreserved ones.
const ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
pub(crate) const PATH_ENCODE_SET: &AsciiSet = &ENCODE_SET.remove(b'/');

/// Access keys with their secrets. Clones share their state.
#[derive(Clone)]
pub struct Keys(Arc<ArcSwap<HashMap<String, String>>>);

impl Keys {
    /// Creates keys from pairs of an access key and its secret.
    pub fn new(pairs: impl IntoIterator<Item = (String, String)>) -> Keys {
        Keys(Arc::new(ArcSwap::from_pointee(pairs.into_iter().collect())))
    }

    /// Replaces the keys, in all clones.
    pub fn replace(&self, other: &Keys) {
        self.0.store(other.0.load_full());
    }

    /// Issues a bearer token for an access key, which clients that do not speak S3, such as those of an Iceberg REST
    /// catalog, can send instead of signatures. Returns `None` if the key is unknown or the secret is wrong.
    pub fn issue_token(&self, key: &str, secret: &str) -> Option<String> {
        let secrets = self.0.load();
        let expected_secret = secrets.get(key)?;
        let signing = hmac::Key::new(hmac::HMAC_SHA256, expected_secret.as_bytes());
        // Check the client's secret by comparing HMACs in constant time, so that the timing reveals nothing about the
        // real secret.
        let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), TOKEN_MESSAGE);
        hmac::verify(&signing, TOKEN_MESSAGE, mac.as_ref()).ok()?;
        Some(format!("{key}:{}", hex::encode(mac)))
    }

    /// Verifies a bearer token, and returns its access key and secret. Returns `None` if the token is invalid.
    pub fn verify_token(&self, token: &str) -> Option<(String, String)> {
        let (key, mac) = token.rsplit_once(':')?;
        let secrets = self.0.load();
        let (key, secret) = secrets.get_key_value(key)?;
        let signing = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        hmac::verify(&signing, TOKEN_MESSAGE, &hex::decode(mac).ok()?).ok()?;
        Some((key.clone(), secret.clone()))
    }

    /// Verifies a request's signature and timestamp, and returns the access key that signed it. The client may have
    /// signed for the address of a reverse proxy.
    pub(crate) fn authenticate<B>(
        &self,
        request: &Request<B>,
        proxy: Option<&Proxy>,
        now: DateTime<Utc>,
    ) -> Result<String, S3Error> {
        match self.verify_signature(request, None, now) {
            Err(error) if error == S3Error::SIGNATURE_MISMATCH && proxy.is_some() => {
                self.verify_signature(request, proxy, now)
            }
            checked => checked,
        }
    }

    fn verify_signature<B>(
        &self,
        request: &Request<B>,
        proxy: Option<&Proxy>,
        now: DateTime<Utc>,
    ) -> Result<String, S3Error> {
        let query = query_pairs(request.uri().query().unwrap_or_default())?;
        let signature = match request.headers().get(AUTHORIZATION).map(|header| header.to_str()) {
            Some(Ok(header)) => Signature::from_header(header, request.headers()),
            Some(Err(_)) => None,
            None if value_of(&query, "X-Amz-Signature").is_some() => Signature::from_query(&query),
            None if value_of(&query, "Signature").is_some() => {
                return self.verify_v2(request, &query, proxy, now);
            }
            None => return Err(S3Error::NO_SIGNATURE),
        };
        let signature = signature.ok_or(S3Error::MALFORMED_SIGNATURE)?;
        let age = now - signature.time;
        let is_current = match signature.lifetime {
            None => age.abs() <= SKEW_MAX,
            Some(lifetime) => -SKEW_MAX <= age && age <= lifetime,
        };
        if !is_current {
            return Err(S3Error::EXPIRED_SIGNATURE);
        }
        let secrets = self.0.load();
        let secret = secrets.get(signature.key).ok_or(S3Error::UNKNOWN_ACCESS_KEY)?;
        let string_to_sign =
            signature.string_to_sign(request, &query, proxy).ok_or(S3Error::MALFORMED_SIGNATURE)?;
        let mac = hex::decode(signature.mac).map_err(|_| S3Error::MALFORMED_SIGNATURE)?;
        let signing = hmac::Key::new(hmac::HMAC_SHA256, &signature.signing_key(secret));
        hmac::verify(&signing, string_to_sign.as_bytes(), &mac).map_err(|_| S3Error::SIGNATURE_MISMATCH)?;
        Ok(signature.key.to_owned())
    }

    /// Verifies a presigned URL with Signature Version 2, and returns its access key.
    fn verify_v2<B>(
        &self,
        request: &Request<B>,
        query: &[(String, String)],
        proxy: Option<&Proxy>,
        now: DateTime<Utc>,
    ) -> Result<String, S3Error> {
        let value = |name: &str| value_of(query, name).ok_or(S3Error::MALFORMED_SIGNATURE);
        let expires = value("Expires")?;
        let expires_at: i64 = expires.parse().map_err(|_| S3Error::MALFORMED_SIGNATURE)?;
        if !(now.timestamp()..=now.timestamp().saturating_add(EXPIRY_S_MAX)).contains(&expires_at) {
            return Err(S3Error::EXPIRED_SIGNATURE);
        }
        let secrets = self.0.load();
        let secret = secrets.get(value("AWSAccessKeyId")?).ok_or(S3Error::UNKNOWN_ACCESS_KEY)?;
        let mac = BASE64.decode(value("Signature")?).map_err(|_| S3Error::MALFORMED_SIGNATURE)?;
        let mut subresources: Vec<String> = query
            .iter()
            .filter(|(name, _)| name.starts_with("response-") || name == "partNumber" || name == "versionId")
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        subresources.sort_unstable();
        let subresources =
            if subresources.is_empty() { String::new() } else { format!("?{}", subresources.join("&")) };
        let signing = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
        let path = Proxy::signed_path(proxy, request);
        // In a virtual-hosted-style request, the bucket is the first label of the host name, and the client signs it as
        // part of the path. Accept a signature for either style.
        let host = header(request.headers(), HOST).unwrap_or_default();
        let resources = [path.clone(), format!("/{}{path}", host.split('.').next().unwrap_or_default())];
        let is_signed = resources.iter().any(|resource| {
            let text = format!("{}\n\n\n{expires}\n{resource}{subresources}", request.method());
            hmac::verify(&signing, text.as_bytes(), &mac).is_ok()
        });
        if is_signed { value("AWSAccessKeyId").map(str::to_owned) } else { Err(S3Error::SIGNATURE_MISMATCH) }
    }
}

/// The public address of a reverse proxy in front of the endpoint.
#[derive(Clone, Debug)]
pub struct Proxy {
    /// The host name, with the port unless it is the default.
    pub host: String,
    /// The path prefix that the proxy strips, without a trailing slash.
    pub prefix: String,
}

impl Proxy {
    fn signed_path<B>(proxy: Option<&Proxy>, request: &Request<B>) -> String {
        [proxy.map_or("", |proxy| &proxy.prefix), request.uri().path()].concat()
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").field("count", &self.0.load().len()).finish_non_exhaustive()
    }
}

/// The parsed fields of a Signature Version 4.
struct Signature<'a> {
    key: &'a str,
    /// The credential scope: date, region, service and `aws4_request`.
    scope: &'a str,
    /// The names of the signed headers, separated by `;`.
    headers: &'a str,
    mac: &'a str,
    time_text: &'a str,
    time: DateTime<Utc>,
    /// The lifetime of a presigned URL. `None` for a signature in a header.
    lifetime: Option<TimeDelta>,
    payload_digest: &'a str,
}

impl<'a> Signature<'a> {
    fn from_header(authorization: &'a str, headers: &'a HeaderMap) -> Option<Signature<'a>> {
        let fields = authorization.strip_prefix(ALGORITHM)?;
        let field = |name: &str| {
            fields.split(',').find_map(|field| field.trim().strip_prefix(name)?.strip_prefix('='))
        };
        let body = header(headers, "x-amz-content-sha256").unwrap_or(UNSIGNED);
        Signature::from_fields(field, header(headers, "x-amz-date")?, None, body)
    }

    fn from_query(query: &'a [(String, String)]) -> Option<Signature<'a>> {
        let field = |name: &str| value_of(query, &format!("X-Amz-{name}"));
        if field("Algorithm") != Some(ALGORITHM) {
            return None;
        }
        let seconds: i64 = field("Expires")?.parse().ok()?;
        let lifetime = Some(TimeDelta::seconds(seconds.clamp(0, EXPIRY_S_MAX)));
        Signature::from_fields(field, field("Date")?, lifetime, UNSIGNED)
    }

    fn from_fields(
        field: impl Fn(&str) -> Option<&'a str>,
        time_text: &'a str,
        lifetime: Option<TimeDelta>,
        payload_digest: &'a str,
    ) -> Option<Signature<'a>> {
        let (key, scope) = field("Credential")?.split_once('/')?;
        Some(Signature {
            key,
            scope,
            headers: field("SignedHeaders")?,
            mac: field("Signature")?,
            time_text,
            time: parse_timestamp(time_text)?,
            lifetime,
            payload_digest,
        })
    }

    /// Returns the string to sign, which contains the digest of the canonical request.
    fn string_to_sign<B>(
        &self,
        request: &Request<B>,
        query: &[(String, String)],
        proxy: Option<&Proxy>,
    ) -> Option<String> {
        // The `Host` header can select the bucket, so the signature must cover it.
        if !self.headers.split(';').any(|name| name == "host") {
            return None;
        }

        let encoded = |text: &str, plain| utf8_percent_encode(text, plain).to_string();
        let path = Proxy::signed_path(proxy, request);
        let path = percent_decode_str(&path).decode_utf8().ok()?;
        let mut query: Vec<(String, String)> = query
            .iter()
            .filter(|(name, _)| name != "X-Amz-Signature")
            .map(|(name, value)| (encoded(name, ENCODE_SET), encoded(value, ENCODE_SET)))
            .collect();
        query.sort_unstable();
        let query: Vec<String> = query.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let headers = self.headers.split(';').map(|name| {
            if name == "host"
                && let Some(proxy) = proxy
            {
                return Some(format!("host:{}\n", proxy.host));
            }
            let values = request.headers().get_all(name).iter().map(|value| value.to_str().ok());
            let values = values.collect::<Option<Vec<&str>>>()?.join(",");
            Some(format!("{name}:{}\n", values.split_whitespace().collect::<Vec<_>>().join(" ")))
        });

        let canonical_request = [
            request.method().as_str(),
            &encoded(&path, PATH_ENCODE_SET),
            &query.join("&"),
            &headers.collect::<Option<String>>()?,
            self.headers,
            self.payload_digest,
        ]
        .join("\n");
        let digest = ring::digest::digest(&ring::digest::SHA256, canonical_request.as_bytes());
        Some(format!("{ALGORITHM}\n{}\n{}\n{}", self.time_text, self.scope, hex::encode(digest)))
    }

    fn signing_key(&self, secret: &str) -> Vec<u8> {
        let first = format!("AWS4{secret}").into_bytes();
        self.scope.split('/').fold(first, |key, part| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        })
    }
}

fn parse_timestamp(text: &str) -> Option<DateTime<Utc>> {
    NaiveDateTime::parse_from_str(text, "%Y%m%dT%H%M%SZ").ok().map(|time| time.and_utc())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The `GET Object` example from the AWS documentation of signatures in a header.
    const AUTHORIZATION: &str = "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
        SignedHeaders=host;range;x-amz-content-sha256;x-amz-date,\
        Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41";
    const EMPTY: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

    fn keys(secret: &str) -> Keys {
        Keys::new([("AKIAIOSFODNN7EXAMPLE".to_owned(), secret.to_owned())])
    }

    impl Keys {
        fn check(&self, request: &Request<()>, now: DateTime<Utc>) -> Result<(), S3Error> {
            self.authenticate(request, None, now).map(|key| assert_eq!(key, "AKIAIOSFODNN7EXAMPLE"))
        }
    }

    fn at(text: &str) -> DateTime<Utc> {
        parse_timestamp(text).unwrap()
    }

    fn request(path: &str) -> Request<()> {
        Request::get(path)
            .header("Host", "examplebucket.s3.amazonaws.com")
            .header("Range", "bytes=0-9")
            .header("x-amz-content-sha256", EMPTY)
            .header("x-amz-date", "20130524T000000Z")
            .header("Authorization", AUTHORIZATION)
            .body(())
            .unwrap()
    }

    #[test]
    fn a_request_is_read_by_who_has_the_secret_and_for_a_while() {
        let keys = keys("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY");
        let now = at("20130524T001000Z");
        assert_eq!(keys.check(&request("/test.txt"), now), Ok(()));
        assert_eq!(keys.check(&request("/other.txt"), now), Err(S3Error::SIGNATURE_MISMATCH));
        assert_eq!(
            keys.check(&request("/test.txt"), at("20130524T001501Z")),
            Err(S3Error::EXPIRED_SIGNATURE)
        );
        assert_eq!(self::keys("else").check(&request("/test.txt"), now), Err(S3Error::SIGNATURE_MISMATCH));
        assert_eq!(Keys::new([]).check(&request("/test.txt"), now), Err(S3Error::UNKNOWN_ACCESS_KEY));
        let unsigned = Request::get("/test.txt").header("Host", "localhost").body(()).unwrap();
        assert_eq!(keys.check(&unsigned, now), Err(S3Error::NO_SIGNATURE));
    }

    #[test]
    fn a_token_stands_for_a_key_and_its_secret() {
        let keys = keys("secret");
        let token = keys.issue_token("AKIAIOSFODNN7EXAMPLE", "secret").unwrap();
        assert_eq!(keys.verify_token(&token), Some(("AKIAIOSFODNN7EXAMPLE".to_owned(), "secret".to_owned())));
        assert_eq!(keys.issue_token("AKIAIOSFODNN7EXAMPLE", "other"), None);
        assert_eq!(self::keys("other").verify_token(&token), None);
        assert_eq!(keys.verify_token("AKIAIOSFODNN7EXAMPLE:00"), None);
    }

    #[test]
    fn an_address_may_be_signed_by_the_old_version() {
        // The example from the AWS documentation of Signature Version 2 in query strings.
        let address = "/photos/puppy.jpg?AWSAccessKeyId=AKIAIOSFODNN7EXAMPLE&Signature=NpgCjnDzrM%2BWFzoENXmpNDUsSn8%3D&Expires=1175139620";
        let keys = keys("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY");
        let at = |seconds| DateTime::from_timestamp(seconds, 0).unwrap();
        let request = |address: &str| {
            Request::get(address).header("Host", "johnsmith.s3.amazonaws.com").body(()).unwrap()
        };
        assert_eq!(keys.check(&request(address), at(1_175_139_620)), Ok(()));
        assert_eq!(keys.check(&request(address), at(1_175_139_621)), Err(S3Error::EXPIRED_SIGNATURE));
        let other = address.replace("puppy", "kitten");
        assert_eq!(keys.check(&request(&other), at(1_175_139_000)), Err(S3Error::SIGNATURE_MISMATCH));
    }

    #[test]
    fn a_signed_address_is_good_until_it_expires() {
        // The example from the AWS documentation of presigned URLs.
        let address = "/test.txt?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AKIAIOSFODNN7EXAMPLE%2F20130524%2Fus-east-1%2Fs3%2Faws4_request\
            &X-Amz-Date=20130524T000000Z&X-Amz-Expires=86400&X-Amz-SignedHeaders=host\
            &X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404";
        let keys = keys("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY");
        let request =
            Request::get(address).header("Host", "examplebucket.s3.amazonaws.com").body(()).unwrap();
        assert_eq!(keys.check(&request, at("20130524T235900Z")), Ok(()));
        assert_eq!(keys.check(&request, at("20130525T000001Z")), Err(S3Error::EXPIRED_SIGNATURE));
    }
}
