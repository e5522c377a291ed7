//! `Token`: the secret that clients of the API have to send.

use std::sync::Arc;

use arc_swap::ArcSwap;
use http_server::header;
use hyper::header::{AUTHORIZATION, HeaderMap};
use sha2::{Digest, Sha256};

/// The digest of the token that clients have to send.
///
/// All clones change together.
#[derive(Clone, Debug)]
pub(crate) struct Token(Arc<ArcSwap<[u8; 32]>>);

impl Token {
    pub(crate) fn new(text: &str) -> Token {
        Token(Arc::new(ArcSwap::from_pointee(Sha256::digest(text).into())))
    }

    /// Replaces the token in all clones.
    pub(crate) fn replace(&self, other: &Token) {
        self.0.store(other.0.load_full());
    }

    /// Compares digests, so that the response time reveals nothing about the token.
    pub(super) fn is_in(&self, headers: &HeaderMap) -> bool {
        let given = header(headers, AUTHORIZATION).and_then(|value| value.split_once(' '));
        given.is_some_and(|(scheme, token)| {
            scheme.eq_ignore_ascii_case("bearer") && Sha256::digest(token.trim())[..] == self.0.load()[..]
        })
    }
}
