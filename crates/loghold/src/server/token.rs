//! `Tokens`: the secrets that clients of the API have to send, and what each allows.

use std::sync::Arc;

use arc_swap::ArcSwap;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use http_server::header;
use hyper::header::{AUTHORIZATION, HeaderMap};
use sha2::{Digest, Sha256};

/// A shorter token could be guessed.
const TOKEN_BYTES_MIN: usize = 16;

/// What a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// To add records.
    Append,
    /// To read records, files and reports, and to move one's own consumers and leases.
    Read,
    /// Everything else. It includes the other two.
    Administer,
}

/// The scopes of a client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Scopes([bool; 3]);

/// The digests of the tokens, each with its scopes. All clones change together.
#[derive(Clone, Debug)]
pub(super) struct Tokens(Arc<ArcSwap<Vec<Known>>>);

type Known = ([u8; 32], Scopes);

impl Scope {
    const ALL: [Scope; 3] = [Scope::Append, Scope::Read, Scope::Administer];

    pub(super) fn name(self) -> &'static str {
        match self {
            Scope::Append => "append",
            Scope::Read => "read",
            Scope::Administer => "administer",
        }
    }
}

impl Scopes {
    pub(super) const ALL: Scopes = Scopes([true; 3]);

    pub(super) fn has(self, scope: Scope) -> bool {
        Scope::ALL
            .into_iter()
            .zip(self.0)
            .any(|(own, is_given)| is_given && (own == scope || own == Scope::Administer))
    }
}

impl Tokens {
    /// Reads a file with a token on each line. Scopes may follow it, and without any it has all. The error does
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
            let words: Vec<&str> = rest.split([' ', '\t', ',']).filter(|word| !word.is_empty()).collect();
            if !words.iter().all(|word| Scope::ALL.iter().any(|scope| scope.name() == *word)) {
                return Err(format!(
                    "has a word in line {number} that is none of append, read and administer"
                ));
            }
            let digest: [u8; 32] = Sha256::digest(token).into();
            if tokens.iter().any(|(known, _)| *known == digest) {
                return Err(format!("has the token of line {number} twice"));
            }
            tokens.push((
                digest,
                Scopes(Scope::ALL.map(|scope| words.is_empty() || words.contains(&scope.name()))),
            ));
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

    /// Returns a check of whether the token in a request still has a scope. `None` if it does not have it now.
    pub(super) fn watch(
        &self,
        headers: &HeaderMap,
        scope: Scope,
    ) -> Option<impl Fn() -> bool + Send + use<>> {
        let (tokens, headers) = (self.clone(), headers.clone());
        let is_allowed = move || tokens.scopes(&headers).is_some_and(|scopes| scopes.has(scope));
        is_allowed().then_some(is_allowed)
    }

    /// Returns the scopes of the token in a request. Log shippers send it as the password of any user, or as
    /// a user without a password.
    pub(super) fn scopes(&self, headers: &HeaderMap) -> Option<Scopes> {
        let (scheme, given) = header(headers, AUTHORIZATION)?.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("basic") {
            let pair = String::from_utf8(BASE64.decode(given.trim()).ok()?).ok()?;
            let (user, password) = pair.split_once(':')?;
            return self.scopes_of(if password.is_empty() { user } else { password });
        }
        self.scopes_of(given.trim()).filter(|_| scheme.eq_ignore_ascii_case("bearer"))
    }

    /// Returns the scopes of a token. Digests are compared, so that the response time reveals nothing about a token.
    pub(super) fn scopes_of(&self, token: &str) -> Option<Scopes> {
        let digest = Sha256::digest(token);
        self.0.load().iter().find(|(known, _)| known[..] == digest[..]).map(|(_, scopes)| *scopes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_has_the_scopes_on_its_line_or_all() {
        let text = "# who sends\r\naaaaaaaaaaaaaaaa append\r\n\nbbbbbbbbbbbbbbbb read, append\ncccccccccccccccc\ndddddddddddddddd administer";
        let tokens = Tokens::parse(text).unwrap();
        let allowed = |given: &str| {
            let scopes = tokens.scopes(&[(AUTHORIZATION, given.parse().unwrap())].into_iter().collect())?;
            Some(Scope::ALL.map(|scope| scopes.has(scope)))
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
        for wrong in ["", "short", "aaaaaaaaaaaaaaaa write", "aaaaaaaaaaaaaaaa\naaaaaaaaaaaaaaaa read"] {
            assert!(Tokens::parse(wrong).is_err(), "{wrong}");
        }
    }
}
