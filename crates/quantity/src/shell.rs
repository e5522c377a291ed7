//! Quotes words for a command that the user may paste into a shell.

use std::ffi::OsStr;
use std::fmt::Write;
use std::os::unix::ffi::OsStrExt;

/// Returns a word that a shell reads as exactly these bytes. It has no control characters.
pub fn shell_word(word: &(impl AsRef<OsStr> + ?Sized)) -> String {
    let word = word.as_ref();
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"_-./:=@,+".contains(byte);
    match word.to_str() {
        Some(text) if !text.is_empty() && !text.starts_with('=') && word.as_bytes().iter().all(is_plain) => {
            text.to_owned()
        }
        Some(text) if !text.contains(char::is_control) => format!("'{}'", text.replace('\'', r"'\''")),
        _ => {
            let mut quoted = "$'".to_owned();
            for byte in word.as_bytes() {
                if is_plain(byte) {
                    quoted.push(char::from(*byte));
                } else {
                    let _infallible = write!(quoted, "\\{byte:03o}");
                }
            }
            quoted + "'"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_quoted_only_as_far_as_it_needs() {
        let cases: [(&[u8], &str); 6] = [
            (b"logs/2026-01.jsonl", "logs/2026-01.jsonl"),
            (b"", "''"),
            (b"~/a *.json", "'~/a *.json'"),
            (b"it's $HOME", r"'it'\''s $HOME'"),
            (b"a\n1", r"$'a\0121'"),
            (b"caf\xe9", r"$'caf\351'"),
        ];
        for (word, quoted) in cases {
            assert_eq!(shell_word(OsStr::from_bytes(word)), quoted);
        }
    }
}
