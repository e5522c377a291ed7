//! Validates directory paths from the command line, the environment and the config file.

use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};

/// Returns a clap parser for directory paths that rejects the common mistakes found by [`path_mistake`].
pub(crate) fn dir_parser() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| match path_mistake(&path) {
        Some(problem) => Err(problem),
        None => Ok(path),
    })
}

/// Describes an obvious mistake in a path: an unexpanded `~`, literal quotes, a trailing line break, or a URL. A `./`
/// prefix allows a name that really begins with `~` or a quote.
pub(crate) fn path_mistake(path: &Path) -> Option<String> {
    let text = path.to_str()?;
    let quoted = |quote: char| text.len() > 1 && text.starts_with(quote) && text.ends_with(quote);
    let problem = if text == "~" || text.starts_with("~/") {
        "`~` was not expanded by a shell: use the full path"
    } else if quoted('"') || quoted('\'') {
        "the path contains literal quotes: remove them"
    } else if text.ends_with(['\r', '\n']) {
        "the path ends with a line break: save the environment file with LF line endings"
    } else if text.contains("://") {
        "expected a local directory, not a URL"
    } else {
        return None;
    };
    Some(problem.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_shell_would_have_changed_is_refused_and_the_rest_is_taken() {
        for text in ["~", "~/hold", "\"/data/hold\"", "'hold'", "hold\r", "file:///data/hold"] {
            assert!(path_mistake(Path::new(text)).is_some(), "{text:?}");
        }
        for text in ["/data/hold", "./~/hold", "~hold", "it's", "a b", "'", "c:d"] {
            assert_eq!(path_mistake(Path::new(text)), None, "{text:?}");
        }
    }
}
