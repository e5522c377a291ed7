//! The JSON form of a path: a string if the path is UTF-8, and otherwise a `file://` URL with its exact bytes.

use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use url::Url;

/// The path of a file or a directory. Its fields are stable.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct PathReport {
    /// The path, or `null` if it is not UTF-8.
    path: Option<String>,
    /// Only if `path` is `null`: a file URL with the exact bytes, percent-encoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    path_url: Option<String>,
}

impl PathReport {
    pub fn new(path: &Path) -> PathReport {
        match path.to_str() {
            Some(text) => PathReport { path: Some(text.to_string()), path_url: None },
            None => PathReport { path: None, path_url: file_url(path) },
        }
    }

    /// Returns the path, byte for byte.
    pub fn to_path_buf(&self) -> PathBuf {
        let of_url = || Url::parse(self.path_url.as_ref()?).ok()?.to_file_path().ok();
        self.path.as_ref().map(PathBuf::from).or_else(of_url).unwrap_or_default()
    }

    /// Returns the path for display. A path that is not UTF-8 is shown as a percent-encoded URL.
    pub fn as_str(&self) -> &str {
        self.path.as_deref().or(self.path_url.as_deref()).unwrap_or_default()
    }
}

fn file_url(path: &Path) -> Option<String> {
    let path = std::path::absolute(path).ok()?;
    Url::from_file_path(path).ok().map(String::from)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    #[test]
    fn a_path_that_is_no_text_comes_back_byte_for_byte_from_its_url() {
        let path = Path::new(OsStr::from_bytes(b"/a \xff%\xc3\xa9/\xc3"));
        let report = PathReport::new(path);
        assert_eq!(report.path, None);
        assert_eq!(report.path_url.as_deref(), Some("file:///a%20%FF%25%C3%A9/%C3"));
        assert_eq!(report.to_path_buf(), path);
    }

    #[test]
    fn a_path_that_is_text_is_that_text_alone() {
        let report = PathReport::new(Path::new("/\u{e9} \u{fffd}"));
        assert_eq!(serde_json::to_string(&report).unwrap(), "{\"path\":\"/\u{e9} \u{fffd}\"}");
    }
}
