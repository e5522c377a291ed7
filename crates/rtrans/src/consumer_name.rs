//! `ConsumerName`: a consumer's name, validated so that it is safe as a file name.

use std::sync::Arc;

use crate::error::Error;

const NAME_BYTES_MAX: usize = 64;

/// A validated consumer name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ConsumerName(Arc<str>);

impl ConsumerName {
    pub(crate) fn new(name: &str) -> Result<ConsumerName, Error> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
        let is_well_formed = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed);
        if is_well_formed && name != "." && name != ".." {
            Ok(ConsumerName(name.into()))
        } else {
            Err(Error::BadName { name: name.to_owned() })
        }
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_names_of_1_to_64_bytes_are_taken() {
        for name in ["a", "sealer-1", "A.b_c", &"x".repeat(64)] {
            assert!(ConsumerName::new(name).is_ok(), "{name}");
        }
        for name in ["", ".", "..", "a/b", "a b", "ä", "a\0", &"x".repeat(65)] {
            assert!(ConsumerName::new(name).is_err(), "{name}");
        }
    }
}
