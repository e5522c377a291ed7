//! Abbreviated chunk ids: as with Git commits, any unique prefix identifies a chunk.

use std::collections::BTreeSet;
use std::fmt;

use data_manager::data_chunk::{ChunkId, hex_id, parse_hex_id};
use serde::{Deserialize, Serialize};

use crate::process::exit::{CommandError, CommandResult, Exit};

/// The first hex digits of a chunk id, at least four, in lower case and without `0x`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdPrefix(String);

impl fmt::Display for IdPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0x{}", self.0)
    }
}

impl IdPrefix {
    /// Parses 4 to 64 hex digits in either case, with or without `0x`.
    pub fn parse(text: &str) -> Result<IdPrefix, String> {
        let digits = text.strip_prefix("0x").unwrap_or(text);
        if !(4..=64).contains(&digits.len()) || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(
                "a chunk id is 0x and 64 hex digits; a prefix of at least 4 digits is enough".to_string()
            );
        }
        Ok(IdPrefix(digits.to_ascii_lowercase()))
    }

    /// Returns the only id in `ids` that starts with this prefix. Fails if there is none, or more than one.
    pub fn resolve(&self, ids: &BTreeSet<ChunkId>) -> CommandResult<ChunkId> {
        // The matching ids lie between the prefix padded with `0` and the prefix padded with `f`.
        let lowest = parse_hex_id(&format!("{:0<64}", self.0)).unwrap_or_default();
        let highest = parse_hex_id(&format!("{:f<64}", self.0)).unwrap_or_default();
        let mut found = ids.range(lowest..=highest);
        match (found.next(), found.next()) {
            (Some(&id), None) => Ok(id),
            (Some(first), Some(second)) => {
                let failure =
                    CommandError::usage(format!("the prefix {self} matches more than one chunk id"));
                Err(failure.hint(format!("give more digits: {} or {}", hex_id(first), hex_id(second))))
            }
            _ => Err(CommandError::new(Exit::NotFound, format!("there is no local chunk {self}"))
                .hint("`loghold chunk ls` lists the local chunks")),
        }
    }
}

/// Abbreviates an id for display, in a form that [`IdPrefix`] can parse.
pub fn short_id(id: &[u8; 32]) -> String {
    hex_id(id).chars().take(14).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_names_a_chunk_only_when_it_names_one() {
        let mut near = [0xabu8; 32];
        near[5] = 1;
        let ids = BTreeSet::from([[0xcd; 32], [0xab; 32], near]);
        let resolve = |text: &str| IdPrefix::parse(text).unwrap().resolve(&ids);
        assert_eq!(resolve("0xcdcd"), Ok([0xcd; 32]));
        assert_eq!(resolve(&short_id(&near)), Ok(near));
        assert_eq!(resolve("ABABABABABab"), Ok([0xab; 32]));
        assert_eq!(resolve("cdcdc"), Ok([0xcd; 32]), "half a byte counts");
        assert_eq!(resolve("0xabab").unwrap_err().exit, Exit::Usage);
        assert_eq!(resolve("0xeeee").unwrap_err().exit, Exit::NotFound);
    }

    #[test]
    fn what_is_not_the_beginning_of_an_id_is_rejected() {
        for text in ["", "0x", "abc", "0xabcg", "é123", &"a".repeat(65)] {
            assert!(IdPrefix::parse(text).is_err(), "{text:?} was taken");
        }
    }
}
