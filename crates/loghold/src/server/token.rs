//! `Tokens`: the secrets that clients of the API have to send, and what each allows.

use std::sync::Arc;

use arc_swap::ArcSwap;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use http_server::header;
use hyper::header::{AUTHORIZATION, HeaderMap};
use sha2::{Digest, Sha256};

use crate::server::rights::{Rights, has_rights_in};

/// A shorter token could be guessed.
const TOKEN_BYTES_MIN: usize = 16;

/// The digests of the tokens, each with its rights. All clones change together.
#[derive(Clone, Debug)]
pub(super) struct Tokens(Arc<ArcSwap<Vec<Known>>>);

type Known = ([u8; 32], Arc<Rights>);

impl Tokens {
    /// Reads a file with a token on each line. Its [rights](Rights::parse) may follow it. The error does
    /// not repeat the line, which may be a secret.
    pub(super) fn parse(text: &str) -> Result<Tokens, String> {
        let is_comment = |line: &str| line.starts_with('#') && text.trim().contains(char::is_whitespace);
        let lines =
            (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !is_comment(line));
        let mut tokens = Vec::new();
        for (number, line) in lines {
            let (token, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
            if token.len() < TOKEN_BYTES_MIN || !token.chars().all(|letter| letter.is_ascii_graphic()) {
                return Err(format!(
                    "has no token in line {number}: {TOKEN_BYTES_MIN} letters and digits or more"
                ));
            }
            if has_rights_in(token) {
                return Err(format!("has rights in line {number} without a token and a blank before them"));
            }
            let rights = Rights::parse(rest).map_err(|what| format!("{what}, in line {number}"))?;
            let digest: [u8; 32] = Sha256::digest(token).into();
            if tokens.iter().any(|(known, _)| *known == digest) {
                return Err(format!("has the token of line {number} twice"));
            }
            tokens.push((digest, Arc::new(rights)));
        }
        if tokens.is_empty() {
            return Err(format!("has no token: {TOKEN_BYTES_MIN} letters and digits or more"));
        }
        Ok(Tokens(Arc::new(ArcSwap::from_pointee(tokens))))
    }

    /// Replaces the tokens in all clones.
    pub(super) fn replace(&self, other: &Tokens) {
        self.0.store(other.0.load_full());
    }

    /// Returns a check of whether the token in a request is still allowed something. `None` if it is not now.
    pub(super) fn watch<F: Fn(&Rights) -> bool + Send>(
        &self,
        headers: &HeaderMap,
        allows: F,
    ) -> Option<impl Fn() -> bool + Send + use<F>> {
        let (tokens, headers) = (self.clone(), headers.clone());
        let is_allowed = move || tokens.rights(&headers).is_some_and(|rights| allows(&rights));
        is_allowed().then_some(is_allowed)
    }

    /// Returns the rights of the token in a request. Log shippers send it as the password of any user, as
    /// a user without a password, or as the API key of Elasticsearch.
    pub(super) fn rights(&self, headers: &HeaderMap) -> Option<Arc<Rights>> {
        let (scheme, given) = header(headers, AUTHORIZATION)?.split_once(' ')?;
        let is_key = scheme.eq_ignore_ascii_case("apikey");
        if is_key && let Some(rights) = self.rights_of(given.trim()) {
            return Some(rights);
        }
        if is_key || scheme.eq_ignore_ascii_case("basic") {
            let pair = String::from_utf8(BASE64.decode(given.trim()).ok()?).ok()?;
            let (user, password) = pair.split_once(':')?;
            return self.rights_of(if password.is_empty() { user } else { password });
        }
        self.rights_of(given.trim()).filter(|_| scheme.eq_ignore_ascii_case("bearer"))
    }

    /// Returns the rights of a token. Digests are compared, so that the response time reveals nothing about a token.
    pub(super) fn rights_of(&self, token: &str) -> Option<Arc<Rights>> {
        let digest = Sha256::digest(token);
        self.0.load().iter().find(|(known, _)| known[..] == digest[..]).map(|(_, rights)| Arc::clone(rights))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::rights::Scope;

    #[test]
    fn a_token_has_the_scopes_on_its_line_or_all() {
        let text = "# who sends\r\naaaaaaaaaaaaaaaa append\r\n\nbbbbbbbbbbbbbbbb read, append\ncccccccccccccccc\ndddddddddddddddd administer";
        let tokens = Tokens::parse(text).unwrap();
        let allowed = |given: &str| {
            let scopes = tokens.rights(&[(AUTHORIZATION, given.parse().unwrap())].into_iter().collect())?;
            Some([Scope::Append, Scope::Read, Scope::Administer].map(|scope| scopes.has(scope)))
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
