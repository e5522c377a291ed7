//! Authentication and authorization on the S3 port: the `--keys` file, and the tables that each access key may read.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;
use s3_endpoint::{Gate, Keys};
use streams::Streams;

use crate::process::exit::{Failure, Outcome};
use crate::process::input::{read_secrets, shown};
use crate::server::named::BUCKET;
use crate::server::rights::{Rights, Scope, has_rights_in};

/// The size limit for a file of keys or tokens.
pub(super) const FILE_BYTES_MAX: usize = 1 << 20;

/// One line of the `--keys` file.
#[derive(Debug, PartialEq, Eq)]
struct Line {
    key: String,
    secret: String,
    rights: Rights,
}

/// The access keys, with their secrets and permissions. Clones share their state, so a reload updates all of them.
#[derive(Clone, Debug)]
pub(super) struct EngineKeys {
    pub(super) secrets: Keys,
    rights: Arc<ArcSwap<HashMap<String, Arc<Rights>>>>,
}

impl EngineKeys {
    pub(super) fn read(file: &Path) -> Outcome<EngineKeys> {
        let entries = read(file)?;
        let permissions =
            entries.iter().map(|entry| (entry.key.clone(), Arc::new(entry.rights.clone()))).collect();
        let secrets = Keys::new(entries.into_iter().map(|entry| (entry.key, entry.secret)));
        Ok(EngineKeys { secrets, rights: Arc::new(ArcSwap::from_pointee(permissions)) })
    }

    pub(super) fn replace(&self, newer: &EngineKeys) {
        self.rights.store(newer.rights.load_full());
        self.secrets.replace(&newer.secrets);
    }

    /// Returns the permissions of an access key. A key that a reload has just removed has none.
    pub(super) fn rights_of(&self, key: &str) -> Arc<Rights> {
        self.rights.load().get(key).cloned().unwrap_or_default()
    }

    /// Returns the authorization check for S3 requests. A key that is limited to stream patterns may only read the
    /// folders of the matching streams.
    pub(super) fn gate(&self, streams: &Streams) -> Gate {
        let keys = self.clone();
        let streams = streams.clone();
        Arc::new(move |key, bucket, path| {
            let permissions = keys.rights_of(key);
            let is_permitted = |path| {
                let stream =
                    streams.site().and_then(|node| streams.name_of_folder(folder_of(path, &node.namespace)?));
                stream.is_some_and(|stream| permissions.has_for(Scope::Read, &stream))
            };
            permissions.has(Scope::Read) || (bucket == BUCKET && path.is_none_or(is_permitted))
        })
    }
}

/// Returns the folder of `namespace` that contains `path`. Returns `None` if the path could escape that folder (path
/// traversal).
fn folder_of<'p>(path: &'p str, namespace: &str) -> Option<&'p str> {
    let (folder, rest) = path.strip_prefix(namespace)?.strip_prefix('/')?.split_once('/')?;
    (!rest.contains(['%', '\\']) && rest.split('/').all(|part| part != "..")).then_some(folder)
}

/// Returns the (access key, secret) pairs that may read everything, in file order.
pub(super) fn read_unlimited(file: &Path) -> Outcome<Vec<(String, String)>> {
    let entries = read(file)?.into_iter().filter(|entry| entry.rights.has(Scope::Read));
    Ok(entries.map(|entry| (entry.key, entry.secret)).collect())
}

fn read(file: &Path) -> Outcome<Vec<Line>> {
    let text = String::from_utf8(read_secrets(file, FILE_BYTES_MAX)?).unwrap_or_default();
    parse(&text).map_err(|reason| Failure::usage(format!("{} {reason}", shown(file))))
}

/// Parses the `--keys` file, skipping blank lines and comments. A secret may contain spaces, so it ends only at a word
/// such as `name=` or `read=`.
fn parse(text: &str) -> Result<Vec<Line>, String> {
    let lines =
        (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let mut entries: Vec<Line> = Vec::new();
    for (number, line) in lines {
        let missing_pair = || format!("has no ACCESS_KEY:SECRET in line {number}");
        let (key, rest) =
            line.split_once(':').map(|(key, rest)| (key.trim(), rest.trim())).ok_or_else(missing_pair)?;
        let starts_permissions = |index: &usize| {
            let word = rest.split_at(*index).1.trim_start();
            ["name=", "read=", "append=", "administer="].iter().any(|start| word.starts_with(start))
        };
        let end = rest
            .match_indices([' ', '\t'])
            .map(|(index, _)| index)
            .find(starts_permissions)
            .unwrap_or(rest.len());
        let (secret, words) = rest.split_at(end);
        if key.is_empty() || secret.is_empty() {
            return Err(missing_pair());
        }
        if !words.is_empty() && secret.contains(" #") {
            return Err(format!(
                "has a # before the rights in line {number}, and a comment needs a line of its own"
            ));
        }
        let looks_like_permissions =
            |word: &str| word.ends_with('*') || word.trim_end_matches('=').contains('=');
        if has_rights_in(secret) || secret.split_whitespace().skip(1).any(looks_like_permissions) {
            return Err(format!("has rights in line {number} that are not a blank and then name= or read="));
        }
        if words
            .split_whitespace()
            .any(|word| !word.starts_with("name=") && word.split('=').next() != Some("read"))
        {
            return Err(format!(
                "has a word in line {number} that is neither name= nor read=, and a key only reads"
            ));
        }
        let permissions = Rights::parse(words).map_err(|reason| format!("{reason}, in line {number}"))?;
        if entries.iter().any(|entry| entry.key == key && entry.rights != permissions) {
            return Err(format!("has the key of line {number} twice, with different rights"));
        }
        entries.push(Line { key: key.to_owned(), secret: secret.to_owned(), rights: permissions });
    }
    if entries.is_empty() { Err("has no line with ACCESS_KEY:SECRET".to_owned()) } else { Ok(entries) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_pairs_on_lines_and_nothing_else() {
        let entries =
            parse("# readers\r\n\r\none:a/b+c=\r\n two : d:e f \nthree:g  name=ann read=a*\n").unwrap();
        let found: Vec<_> = entries
            .iter()
            .map(|entry| (&*entry.key, &*entry.secret, entry.rights.has(Scope::Read)))
            .collect();
        assert_eq!(found, [("one", "a/b+c=", true), ("two", "d:e f", true), ("three", "g", false)]);
        for text in
            ["", "# none\n", "one", "one:\n", ":secret", "one:a\ntwo", "a:b append=c", "a:b name=c raed=d"]
        {
            assert!(parse(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_mistyped_limit_never_gives_a_key_without_one() {
        for text in [
            "k:s reed=a",
            "k:s Read=a",
            "k:s read a*",
            "k:s a*",
            "k:s,read=a",
            "k:s read=a\nk:s",
            "k:s # read=a",
        ] {
            assert!(parse(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_path_is_in_a_folder_only_if_it_cannot_leave_it() {
        assert_eq!(folder_of("default/a/chunks/1", "default"), Some("a"));
        for path in ["default/a", "default/", "default2/a/b", "default/a/../b/c", "default/a/%2e%2e/b", ""] {
            assert_eq!(folder_of(path, "default"), None, "{path}");
        }
    }
}
