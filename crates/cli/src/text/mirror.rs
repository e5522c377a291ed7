//! Parses a mirror option, `PREFIX=OTHER`, in which both sides are URL prefixes.

use data_manager::options::Mirror;

/// Parses `PREFIX=OTHER`. URLs may contain `=` themselves, so the split is at the first `=` where both sides are URLs.
pub(crate) fn parse_mirror(text: &str) -> Result<Mirror, String> {
    text.match_indices('=')
        .map(|(at, _)| text.split_at(at))
        .map(|(prefix, other)| (prefix.trim(), other.trim_start_matches('=').trim()))
        .find(|(prefix, other)| is_url(prefix) && is_url(other))
        .map(|(prefix, other)| Mirror {
            prefix: lowercase_origin(prefix),
            others: vec![lowercase_origin(other)],
        })
        .ok_or_else(|| {
            "write it as PREFIX=OTHER, such as https://data.example/=https://mirror.example/data/".to_string()
        })
}

/// Lowercases the scheme and the host of a URL, so that it can be compared as a string.
fn lowercase_origin(text: &str) -> String {
    let host = text.find("://").map_or(0, |at| at + 3);
    let end = text.get(host..).and_then(|rest| rest.find('/')).map_or(text.len(), |len| host + len);
    let (front, path) = text.split_at(end);
    // A URL with a user name is left unchanged, because user names are case-sensitive.
    if front.contains('@') { text.to_string() } else { front.to_ascii_lowercase() + path }
}

fn is_url(text: &str) -> bool {
    text.contains("://") && url::Url::parse(text).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_is_divided_where_both_sides_are_urls() {
        let mirrors: Vec<_> = [
            "https://data.example/=https://one.example/",
            "s3://bucket/?v=1=https://two.example/x?a=b",
            " HTTPS://Data.example/ = https://three.example/A ",
        ]
        .iter()
        .map(|text| parse_mirror(text).unwrap())
        .collect();
        let others: Vec<_> = mirrors.iter().flat_map(|mirror| &mirror.others).collect();
        assert_eq!(others, ["https://one.example/", "https://two.example/x?a=b", "https://three.example/A"]);
        assert_eq!(
            (&mirrors[0].prefix, mirrors[1].prefix.as_str()),
            (&mirrors[2].prefix, "s3://bucket/?v=1")
        );
    }

    #[test]
    fn what_is_not_two_urls_is_rejected() {
        for text in ["", "=", "https://data.example/", "https://data.example/=", "=https://a.example/", "a=b"]
        {
            assert!(parse_mirror(text).is_err(), "{text:?} was taken");
        }
    }
}
