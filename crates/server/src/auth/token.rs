//! Token authentication for all ports but the S3 port: the `--http-token` file, and each token's permissions.

use std::borrow::Cow;
use std::sync::Arc;

use arc_swap::ArcSwap;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use http_server::header;
use hyper::header::{AUTHORIZATION, HeaderMap};
use sha2::{Digest, Sha256};

use crate::auth::permissions::{Permissions, contains_grant};

/// The minimum length of a token. A shorter one could be guessed.
const TOKEN_BYTES_MIN: usize = 16;

/// The SHA-256 digests of the valid tokens, with their permissions. Clones share their state, so a reload updates all
/// of them.
#[derive(Clone, Debug)]
pub(crate) struct Tokens(Arc<ArcSwap<Vec<TokenEntry>>>);

#[derive(Debug)]
struct TokenEntry {
    digest: [u8; 32],
    permissions: Arc<Permissions>,
}

impl Tokens {
    /// Parses a file with one token per line, optionally followed by its [permissions](Permissions::parse). The error never
    /// quotes the line, which may be a secret.
    pub(crate) fn parse(text: &str) -> Result<Tokens, String> {
        let is_comment = |line: &str| line.starts_with('#') && text.trim().contains(char::is_whitespace);
        let lines =
            (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !is_comment(line));

        let mut tokens: Vec<TokenEntry> = Vec::new();
        for (number, line) in lines {
            let (token, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
            if token.len() < TOKEN_BYTES_MIN || !token.chars().all(|letter| letter.is_ascii_graphic()) {
                return Err(format!(
                    "has no token in line {number}: a token needs at least {TOKEN_BYTES_MIN} letters and \
                     digits"
                ));
            }
            if contains_grant(token) {
                return Err(format!(
                    "has permissions in line {number} that do not follow a token and a space"
                ));
            }

            let permissions =
                Permissions::parse(rest).map_err(|reason| format!("{reason}, in line {number}"))?;
            let digest: [u8; 32] = Sha256::digest(token).into();
            if tokens.iter().any(|entry| entry.digest == digest) {
                return Err(format!("has the token of line {number} twice"));
            }
            tokens.push(TokenEntry { digest, permissions: Arc::new(permissions) });
        }

        if tokens.is_empty() {
            return Err(format!("has no token: a token needs at least {TOKEN_BYTES_MIN} letters and digits"));
        }
        Ok(Tokens(Arc::new(ArcSwap::from_pointee(tokens))))
    }

    /// Replaces the tokens in all clones.
    pub(crate) fn replace(&self, other: &Tokens) {
        self.0.store(other.0.load_full());
    }

    /// Returns a closure that repeats a request's authorization check, since a reload may revoke its token during a
    /// long response. Returns `None` if the check already fails.
    pub(crate) fn authorization_check<F: Fn(&Permissions) -> bool + Send>(
        &self,
        headers: &HeaderMap,
        allows: F,
    ) -> Option<impl Fn() -> bool + Send + use<F>> {
        let tokens = self.clone();
        let headers = headers.clone();
        let is_allowed =
            move || tokens.authenticate(&headers).is_some_and(|permissions| allows(&permissions));
        is_allowed().then_some(is_allowed)
    }

    /// Authenticates a request, and returns its token's permissions.
    pub(crate) fn authenticate(&self, headers: &HeaderMap) -> Option<Arc<Permissions>> {
        self.permissions_of(&self.token_in(headers)?)
    }

    /// Returns the token that a request offers. Besides a bearer token, accepts what log shippers send: Basic
    /// authentication with the token as the password (or as the user, if there is no password), and an Elasticsearch API key.
    pub(crate) fn token_in<'h>(&self, headers: &'h HeaderMap) -> Option<Cow<'h, str>> {
        let (scheme, credentials) = header(headers, AUTHORIZATION)?.split_once(' ')?;
        let credentials = credentials.trim();
        let is_api_key = scheme.eq_ignore_ascii_case("apikey");
        if scheme.eq_ignore_ascii_case("bearer") || (is_api_key && self.permissions_of(credentials).is_some())
        {
            return Some(credentials.into());
        }
        if !(is_api_key || scheme.eq_ignore_ascii_case("basic")) {
            return None;
        }
        let pair = String::from_utf8(BASE64.decode(credentials).ok()?).ok()?;
        let (user, password) = pair.split_once(':')?;
        Some(if password.is_empty() { user } else { password }.to_owned().into())
    }

    /// Returns a token's permissions, or `None` if it is unknown. Compares digests, so that timing reveals nothing
    /// about the valid tokens.
    pub(crate) fn permissions_of(&self, token: &str) -> Option<Arc<Permissions>> {
        let digest = Sha256::digest(token);
        self.0
            .load()
            .iter()
            .find(|entry| entry.digest[..] == digest[..])
            .map(|entry| Arc::clone(&entry.permissions))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::permissions::Scope;

    #[test]
    fn a_token_has_the_scopes_on_its_line_or_all() {
        let text = "# who sends\r\naaaaaaaaaaaaaaaa append\r\n\nbbbbbbbbbbbbbbbb read, append\ncccccccccccccccc\ndddddddddddddddd administer";
        let tokens = Tokens::parse(text).unwrap();
        let allowed = |header: &str| {
            let scopes =
                tokens.authenticate(&[(AUTHORIZATION, header.parse().unwrap())].into_iter().collect())?;
            Some([Scope::Append, Scope::Read, Scope::Administer].map(|scope| scopes.allows_all(scope)))
        };
        assert_eq!(allowed("Bearer aaaaaaaaaaaaaaaa"), Some([true, false, false]));
        assert_eq!(
            allowed(&format!("Basic {}", BASE64.encode("me:bbbbbbbbbbbbbbbb"))),
            Some([true, true, false])
        );
        assert_eq!(allowed(&format!("Basic {}", BASE64.encode("cccccccccccccccc:"))), Some([true; 3]));
        assert_eq!(allowed(&format!("Basic {}", BASE64.encode("cccccccccccccccc:wrong"))), None);
        assert_eq!(allowed("Bearer cccccccccccccccc"), Some([true; 3]));
        assert_eq!(allowed("Bearer dddddddddddddddd"), Some([true; 3]));
        assert_eq!(allowed("Bearer append"), None);
        assert!(Tokens::parse("#aaaaaaaaaaaaaaaa\n").is_ok(), "a single word is a token");
        assert!(Tokens::parse("aaaaaaaaaaaaaaaaread=").is_ok(), "this is Base64");
        for wrong in ["append=orders*,refunds", " name=sales-department read=a", "aaaaaaaaaaaaaaaa,read=a"] {
            assert!(Tokens::parse(wrong).is_err(), "{wrong}");
        }
        for wrong in ["", "short", "aaaaaaaaaaaaaaaa write", "aaaaaaaaaaaaaaaa\naaaaaaaaaaaaaaaa read"] {
            assert!(Tokens::parse(wrong).is_err(), "{wrong}");
        }
    }
}
