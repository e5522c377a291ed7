//! What the names of two files say about each other: the suffixes that compression and log rotation add, and their
//! `key=value` directories.

use intake::Compression;

/// The number of a rotated file, as in `app.log.12`, has at most so many digits. More are a date.
const ROTATION_DIGITS_MAX: usize = 3;

/// A date has at least so many digits. With fewer, `app-2.log` may be the log of another process than `app.log`.
const DATE_DIGITS_MIN: usize = 8;

pub(super) fn partition(path: &str) -> Vec<&str> {
    path.rsplit('/').skip(1).filter(|directory| directory.contains('=')).collect()
}

/// Returns whether two paths give a key different values, so that equal records of their files are different rows.
pub(super) fn is_other_partition(one: &str, other: &str) -> bool {
    let values = |path| partition(path).into_iter().filter_map(|directory| directory.split_once('='));
    values(one).any(|(key, value)| values(other).any(|own| own.0 == key && own.1 != value))
}

pub(super) fn without_compression(path: &str) -> &str {
    match path.rsplit_once('.') {
        Some((plain, extension))
            if Compression::EXTENSIONS.contains(&extension.to_ascii_lowercase().as_str()) =>
        {
            plain
        }
        _ => path,
    }
}

/// Returns the name of a file without its directory and its compression.
pub(super) fn plain_name(path: &str) -> &str {
    without_compression(path).rsplit('/').next().unwrap_or_default()
}

/// Returns the paths from which rotation may have made this one: `app.log` for `app.log.1.gz` and for `app-0301.log`.
pub(super) fn paths_before_rotation(path: &str) -> Vec<String> {
    let plain = without_compression(path);
    let name_at = plain.rfind('/').map_or(0, |slash| slash + 1);
    let extension_at = plain.rfind('.').filter(|dot| *dot > name_at).unwrap_or(plain.len());
    let mut paths = Vec::new();
    for (at, _) in plain.match_indices(['.', '-', '_']).filter(|(at, _)| *at > name_at) {
        paths.push(plain.split_at(at).0.to_owned());
        if at < extension_at && extension_at < plain.len() {
            paths.push([plain.split_at(at).0, plain.split_at(extension_at).1].concat());
        }
    }
    paths
}

/// Returns whether `name` is `original` with a number or a date after it, as in `app.log.1` and `app.log-20260301.gz`,
/// or with a date before its extension, as in `app-2026-03-01.log`.
pub(super) fn is_rotated_name(original: &str, name: &str) -> bool {
    let suffix = name.strip_prefix(original).unwrap_or_default();
    let infix = original.rsplit_once('.').and_then(|(stem, extension)| {
        without_compression(name).strip_prefix(stem)?.strip_suffix(extension)?.strip_suffix('.')
    });
    let is_number = |text: &str| matches!(text.as_bytes(), [b'.' | b'-' | b'_', b'0'..=b'9', ..]);
    let is_date = |text: &str| {
        text.bytes().filter(u8::is_ascii_digit).count() >= DATE_DIGITS_MIN
            && text.bytes().all(|byte| byte.is_ascii_digit() || b".-_T".contains(&byte))
    };
    is_number(suffix) || infix.is_some_and(|infix| is_number(infix) && is_date(infix))
}

/// Returns whether compression or rotation explains a new path. Rotation may also change the directory.
pub(super) fn may_be_rotated(old: &str, new: &str) -> bool {
    let is_number =
        |text: &str| text.len() <= ROTATION_DIGITS_MAX && text.bytes().all(|byte| byte.is_ascii_digit());
    let original = plain_name(old)
        .rsplit_once('.')
        .filter(|(_, last)| is_number(last))
        .map_or(plain_name(old), |(base, _)| base);
    without_compression(old) == without_compression(new)
        || paths_before_rotation(plain_name(new)).iter().any(|base| base == original)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suffix_is_a_rotation_and_another_date_is_not() {
        for new in ["/d/app.log.gz", "/d/app.log.1", "/old/app.log-20260301.zst", "/d/app.2026-03-01.log"] {
            assert!(may_be_rotated("/d/app.log", new), "{new}");
        }
        assert!(may_be_rotated("/d/app.log.1", "/d/app.log.2.gz"));
        for (old, new) in
            [("/d/s-0301.csv", "/d/s-0302.csv"), ("/1/s.csv", "/2/s.csv"), ("/d/s.0301", "/d/s.0302")]
        {
            assert!(!may_be_rotated(old, new), "{new}");
        }
    }
}
