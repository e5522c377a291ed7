//! Redacts credentials in messages, logs and reports.

use std::borrow::Cow;

/// Strips the user info and the query string from each URL in a command-line argument.
pub fn redact_urls(word: &str) -> String {
    let word = redact_passwords(word);
    let mut parts = word.split("://");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| {
        let part = part.split('?').next().unwrap_or_default();
        let (authority, path) = part.split_at(part.find('/').unwrap_or(part.len()));
        let host = authority.rsplit('@').next().unwrap_or_default();
        format!("{text}://{host}{path}")
    })
}

/// Replaces the password of each URL in a message with `***`.
pub fn redact_passwords(message: &str) -> Cow<'_, str> {
    if !message.contains('@') {
        return message.into();
    }
    let mut parts = message.split("://");
    let first = parts.next().unwrap_or_default().to_owned();
    let text = parts.fold(first, |text, part| {
        let word = part.split(char::is_whitespace).next().unwrap_or_default();
        // An unescaped password may contain a slash, so `a:b/c@d` counts as a host and a path only if `b` is a port
        // number.
        let is_port = |text: &str| text.split_once('/').is_some_and(|(port, _)| port.parse::<u16>().is_ok());
        match word.rsplit_once('@').and_then(|(user, _)| Some((user.len(), user.split_once(':')?))) {
            // Loghold's own error hints use the literal `user:password` as a placeholder, so it is not redacted.
            Some((_, ("user", "password"))) => format!("{text}://{part}"),
            Some((len, (user, password))) if !user.contains(['/', '[']) && !is_port(password) => {
                format!("{text}://{user}:***{}", part.split_at(len).1)
            }
            _ => format!("{text}://{part}"),
        }
    });
    let ends_word = |letter: char| letter.is_whitespace() || ['"', '\'', '`'].contains(&letter);
    text.split_inclusive(ends_word).map(redact_malformed_url).collect::<String>().into()
}

/// Redacts the password in a malformed URL such as `ann:secret@host` or `http:/ann:secret@host`.
fn redact_malformed_url(word: &str) -> Cow<'_, str> {
    if !word.contains("://")
        && let Some((before, host)) = word.rsplit_once('@')
    {
        let start = before.find(":/").map_or(0, |at| at + 2);
        let (scheme, user_info) = before.split_at(start);
        if let Some((user, _)) = user_info.split_once(':')
            && !user.is_empty()
            && !user.contains(['/', '['])
        {
            return format!("{scheme}{user}:***@{host}").into();
        }
    }
    word.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_keeps_all_but_its_passwords() {
        let message = "'s3://ann:a/b@c@host/p' and http://host:80/a@b: ask ann@example.com";
        assert_eq!(redact_passwords(message), message.replace("a/b@c", "***"));
        let mistyped = r#"'ann:secret@host:1' s3:/ann:secret@b {"to":"ann@example.com"}"#;
        assert_eq!(redact_passwords(mistyped), mistyped.replace("secret", "***"));
    }

    #[test]
    fn what_opens_an_address_is_left_out() {
        for (word, shown) in [
            ("--data-dir", "--data-dir"),
            ("data=s3://me:secret@bucket/a", "data=s3://bucket/a"),
            ("--mirror=https://a/=https://b/?sig=secret", "--mirror=https://a/=https://b/"),
            ("https://host/a?X-Amz-Signature=secret", "https://host/a"),
            ("--mirror=https://a/=https://me:secret@b/", "--mirror=https://a/=https://b/"),
            ("s3://me:se/cret+secret@bucket/a", "s3://bucket/a"),
            ("a?b", "a?b"),
        ] {
            let found = redact_urls(word);
            assert!(found == shown && !found.contains("secret"), "{found}");
        }
    }
}
