//! Removes credentials from texts that are shown.

/// Returns a word of a command line. URLs in it lose their credentials and queries.
pub(crate) fn without_secrets(word: &str) -> String {
    let mut parts = word.split("://");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| {
        let part = part.split('?').next().unwrap_or_default();
        let (authority, path) = part.split_at(part.find('/').unwrap_or(part.len()));
        let host = authority.rsplit('@').next().unwrap_or_default();
        format!("{text}://{host}{path}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_opens_an_address_is_left_out() {
        for (word, shown) in [
            ("--data-dir", "--data-dir"),
            ("data=s3://me:secret@bucket/a", "data=s3://bucket/a"),
            ("--mirror=https://a/=https://b/?sig=secret", "--mirror=https://a/=https://b/"),
            ("https://host/a?X-Amz-Signature=secret", "https://host/a"),
            ("--mirror=https://a/=https://me:secret@b/", "--mirror=https://a/=https://b/"),
            ("a?b", "a?b"),
        ] {
            let found = without_secrets(word);
            assert!(found == shown && !found.contains("secret"), "{found}");
        }
    }
}
