//! How users name a dataset, as in a descriptor or on the command line. The data manager itself knows datasets by
//! 32-byte ids. Users give either a name, whose SHA-256 is the id, or the id in hex.

use std::fmt;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use crate::data_chunk::{DatasetId, dataset_id, hex_id, parse_hex_id};

/// The longest name, in bytes.
const NAME_BYTES_MAX: usize = 256;

/// A dataset id, with the name or id string that the user gave.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize)]
#[serde(transparent)]
pub struct Dataset {
    /// The id that the data manager uses.
    #[serde(skip)]
    pub id: DatasetId,
    /// The name, or the id as text if the user gave an id.
    text: String,
}

impl Dataset {
    /// Parses a name or an id.
    ///
    /// # Errors
    /// Returns a description of valid names or ids.
    pub fn parse(text: &str) -> Result<Dataset, String> {
        // Text copied from a web page or a table is often surrounded by whitespace, some of it invisible.
        let is_blank = |letter: char| {
            letter.is_whitespace() || "\u{feff}\u{200b}\u{200c}\u{200d}\u{2060}".contains(letter)
        };
        let text = text.trim_matches(is_blank);

        let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"));
        if let Some(id) = parse_hex_id(digits.unwrap_or(text)) {
            return Ok(Dataset { id, text: hex_id(&id) });
        }
        // Text that starts with `0x`, or is about 64 hex digits, is a mistyped id and not a name.
        let resembles_id =
            |text: &str| (56..=72).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        if let Some(digits) = digits.or(Some(text).filter(|text| resembles_id(text))) {
            let shown_digits = digits.chars().take(64).collect::<String>();
            return Err(format!(
                "0x{} is not a dataset id: 0x and 64 hex digits are needed, {} characters follow the 0x",
                shown_digits.escape_debug(),
                digits.chars().count()
            ));
        }

        if text.is_empty() || text.len() > NAME_BYTES_MAX || text.chars().any(char::is_control) {
            return Err(format!("a dataset name has 1 to {NAME_BYTES_MAX} bytes and no control characters"));
        }
        Ok(Dataset { id: dataset_id(text), text: text.to_string() })
    }

    /// Returns the name, or the id as a string.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns a name that is one typo away from this one, if its dataset is in `known`.
    ///
    /// `known` contains only ids, so this tries all similar names and compares their hashes.
    pub fn near_name(&self, known: &[DatasetId]) -> Option<String> {
        const NAME_CHARS_MAX: usize = 64;
        let letters: Vec<char> = self.text.chars().collect();
        if letters.len() > NAME_CHARS_MAX || known.is_empty() {
            return None;
        }
        neighbours(&letters).find(|name| known.contains(&dataset_id(name)))
    }
}

impl fmt::Display for Dataset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for Dataset {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Dataset, D::Error> {
        Dataset::parse(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

/// Returns all names that are one typo away: a different case, `-` and `_` confused, or one letter removed, swapped,
/// added or replaced.
fn neighbours(letters: &[char]) -> impl Iterator<Item = String> + '_ {
    const ALPHABET: &str = "abcdefghijklmnopqrstuvwxyz0123456789-_./:";
    let name: String = letters.iter().collect();
    let cases = [name.to_lowercase(), name.to_uppercase(), name.replace('_', "-"), name.replace('-', "_")];
    // Replaces `removed_count` letters at position `position` with `inserted`.
    let edited = move |position: usize, removed_count: usize, inserted: &[char]| -> String {
        letters
            .iter()
            .take(position)
            .chain(inserted)
            .chain(letters.iter().skip(position + removed_count))
            .collect()
    };

    let edits = (0..=letters.len()).flat_map(move |position| {
        let swapped: Vec<char> = letters.iter().skip(position).take(2).rev().copied().collect();
        let added_or_replaced = ALPHABET
            .chars()
            .flat_map(move |letter| [0, 1].map(|removed_count| edited(position, removed_count, &[letter])));
        [edited(position, 1, &[]), edited(position, 2, &swapped)].into_iter().chain(added_or_replaced)
    });
    cases.into_iter().chain(edits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_means_its_sha_256_and_an_id_means_itself() {
        let named = Dataset::parse("abc").unwrap();
        let hex = "0xba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(hex_id(&named.id), hex);
        assert_eq!(Dataset::parse(hex).unwrap().id, named.id);
        for spelled in
            [hex.to_uppercase(), format!("\u{feff} {hex}\n"), hex[2..].to_string(), "\u{a0}abc ".to_string()]
        {
            assert_eq!(Dataset::parse(&spelled).unwrap().id, named.id, "{spelled:?}");
        }
    }

    #[test]
    fn a_cut_id_is_not_taken_for_a_name() {
        assert!(Dataset::parse("0xba7816bf").unwrap_err().contains("8 characters"));
        assert!(Dataset::parse(&"a".repeat(63)).unwrap_err().contains("63 characters"));
        assert!(Dataset::parse(" ").is_err());
        assert!(Dataset::parse("a\u{1b}[31m").is_err());
        assert!(Dataset::parse(&"n".repeat(257)).is_err());
    }

    #[test]
    fn one_slip_away_from_a_known_dataset_is_suggested() {
        let known = [Dataset::parse("s3://ethereum-mainnet-1").unwrap().id];
        for slip in [
            "s3://ethereum-mainnet1",
            "s3://ethereum-mainnet-11",
            "s3://etehreum-mainnet-1",
            "s3://ethereum-mainnet-2",
            "S3://ethereum-mainnet-1",
            "3://ethereum-mainnet-1",
            "s3://ethereum_mainnet-1",
        ] {
            let near = Dataset::parse(slip).unwrap().near_name(&known);
            assert_eq!(near.as_deref(), Some("s3://ethereum-mainnet-1"), "{slip}");
        }
        assert_eq!(Dataset::parse("solana").unwrap().near_name(&known), None);
    }
}
