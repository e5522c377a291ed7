//! Builds the command line that continues an interrupted `loghold append`.

use std::ffi::OsString;

use cli::args::stream::DEFAULT_SERVER;
use quantity::shell_word;
use url::Url;

/// A longer command, as from a pattern that matched thousands of files, would push the error off the screen.
const COMMAND_BYTES_MAX: usize = 4096;

/// Returns the hint for the command that `words` were. `reads_stdin` says that a file was redirected to it.
pub(crate) fn resume_hint(mut words: Vec<OsString>, server: &Url, reads_stdin: bool) -> String {
    let options_end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let has = |option: &str| {
        let is_option = |word: &OsString| word.to_string_lossy().split('=').next() == Some(option);
        words.iter().take(options_end).any(is_option)
    };
    let mut added: Vec<OsString> = Vec::new();
    // The address may come from a variable that was set for this one command.
    if !has("--server") && server.as_str().trim_end_matches('/') != DEFAULT_SERVER {
        added.extend(["--server".into(), server.as_str().into()]);
    }
    // The stream knows the files now, so that this would send them from their start.
    let again = words.iter().take(options_end).position(|word| word == "--again");
    words.splice(options_end..options_end, added);
    if let Some(position) = again {
        words.remove(position);
    }
    let command = words.iter().map(shell_word).collect::<Vec<_>>().join(" ");
    if command.len() > COMMAND_BYTES_MAX {
        format!("to continue, run the same command{}", if again.is_some() { " without --again" } else { "" })
    } else if reads_stdin {
        format!("to continue, run this with the same file as stdin: {command}")
    } else {
        format!("to continue, run: {command}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hint(words: &[&str], server: &str) -> String {
        resume_hint(words.iter().map(OsString::from).collect(), &server.parse().unwrap(), false)
    }

    #[test]
    fn only_options_are_added_and_removed() {
        assert_eq!(
            hint(&["loghold", "append", "--again", "s", "--", "--again", "a b"], DEFAULT_SERVER),
            "to continue, run: loghold append s -- --again 'a b'"
        );
        assert_eq!(
            hint(&["loghold", "append", "--resume", "s", "a"], "http://db:1"),
            "to continue, run: loghold append --resume s a --server http://db:1/"
        );
        assert_eq!(
            hint(&["loghold", "append", "s", "a", "--server=db:1"], "http://db:1"),
            "to continue, run: loghold append s a --server=db:1"
        );
    }
}
