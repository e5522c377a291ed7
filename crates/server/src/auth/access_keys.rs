//! Authentication and authorization on the S3 port: the `--keys` file, and the tables that each access key may read.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;
use cli::process::exit::{CommandError, CommandResult};
use cli::process::input::{display_name, read_secrets};
use s3_endpoint::{Authorizer, Keys};
use streams::Streams;

use crate::auth::permissions::{Permissions, Scope, contains_grant};
use crate::config::location::STREAMS_BUCKET;

/// The size limit for a file of keys or tokens.
pub(crate) const FILE_BYTES_MAX: usize = 1 << 20;

/// One line of the `--keys` file.
#[derive(Debug, PartialEq, Eq)]
struct KeyEntry {
    key: String,
    secret: String,
    permissions: Permissions,
}

/// The access keys, with their secrets and permissions. Clones share their state, so a reload updates all of them.
#[derive(Clone, Debug)]
pub(crate) struct AccessKeys {
    pub(crate) secrets: Keys,
    permissions: Arc<ArcSwap<HashMap<String, Arc<Permissions>>>>,
}

impl AccessKeys {
    pub(crate) fn read(file: &Path) -> CommandResult<AccessKeys> {
        read(file).map(AccessKeys::of)
    }

    /// Returns keys that admit nobody.
    pub(crate) fn none() -> AccessKeys {
        AccessKeys::of(Vec::new())
    }

    fn of(entries: Vec<KeyEntry>) -> AccessKeys {
        let permissions =
            entries.iter().map(|entry| (entry.key.clone(), Arc::new(entry.permissions.clone()))).collect();
        let secrets = Keys::new(entries.into_iter().map(|entry| (entry.key, entry.secret)));
        AccessKeys { secrets, permissions: Arc::new(ArcSwap::from_pointee(permissions)) }
    }

    pub(crate) fn replace(&self, newer: &AccessKeys) {
        self.permissions.store(newer.permissions.load_full());
        self.secrets.replace(&newer.secrets);
    }

    /// Returns the permissions of an access key. A key that a reload has just removed has none.
    pub(crate) fn permissions_of(&self, key: &str) -> Arc<Permissions> {
        self.permissions.load().get(key).cloned().unwrap_or_default()
    }

    /// Returns the authorization check for S3 requests. A key that is limited to stream patterns may only read the
    /// folders of the matching streams.
    pub(crate) fn authorizer(&self, streams: &Streams) -> Authorizer {
        let keys = self.clone();
        let streams = streams.clone();
        Arc::new(move |key, bucket, path| {
            let permissions = keys.permissions_of(key);
            let is_permitted = |path| {
                let stream = streams
                    .node_config()
                    .and_then(|node| streams.name_of_folder(stream_folder(path, &node.namespace)?));
                stream.is_some_and(|stream| permissions.allows(Scope::Read, &stream))
            };
            permissions.allows_all(Scope::Read) || (bucket == STREAMS_BUCKET && path.is_none_or(is_permitted))
        })
    }
}

/// Returns the folder of `namespace` that contains `path`. Returns `None` if the path could escape that folder (path
/// traversal).
fn stream_folder<'p>(path: &'p str, namespace: &str) -> Option<&'p str> {
    let (folder, rest) = path.strip_prefix(namespace)?.strip_prefix('/')?.split_once('/')?;
    (!rest.contains(['%', '\\']) && rest.split('/').all(|part| part != "..")).then_some(folder)
}

/// Returns the (access key, secret) pairs that may read everything, in file order.
pub(crate) fn read_unrestricted_keys(file: &Path) -> CommandResult<Vec<(String, String)>> {
    let entries = read(file)?.into_iter().filter(|entry| entry.permissions.allows_all(Scope::Read));
    Ok(entries.map(|entry| (entry.key, entry.secret)).collect())
}

fn read(file: &Path) -> CommandResult<Vec<KeyEntry>> {
    let text = String::from_utf8(read_secrets(file, FILE_BYTES_MAX)?).unwrap_or_default();
    parse(&text).map_err(|reason| CommandError::usage(format!("{} {reason}", display_name(file))))
}

/// Parses the `--keys` file, skipping blank lines and comments. A secret may contain spaces, so it ends only at a word
/// such as `name=` or `read=`.
fn parse(text: &str) -> Result<Vec<KeyEntry>, String> {
    let lines =
        (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let mut entries: Vec<KeyEntry> = Vec::new();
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
                "has a # before the permissions in line {number}; a comment needs its own line"
            ));
        }
        let looks_like_permissions =
            |word: &str| word.ends_with('*') || word.trim_end_matches('=').contains('=');
        if contains_grant(secret) || secret.split_whitespace().skip(1).any(looks_like_permissions) {
            return Err(format!(
                "has invalid permissions in line {number}: expected a space, then name= or read="
            ));
        }
        if words
            .split_whitespace()
            .any(|word| !word.starts_with("name=") && word.split('=').next() != Some("read"))
        {
            return Err(format!(
                "has a word other than name= or read= in line {number}; access keys are read-only"
            ));
        }

        let permissions =
            Permissions::parse(words).map_err(|reason| format!("{reason}, in line {number}"))?;
        if entries.iter().any(|entry| entry.key == key && entry.permissions != permissions) {
            return Err(format!("has the key of line {number} twice, with different permissions"));
        }
        entries.push(KeyEntry { key: key.to_owned(), secret: secret.to_owned(), permissions });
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
            .map(|entry| (&*entry.key, &*entry.secret, entry.permissions.allows_all(Scope::Read)))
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
        assert_eq!(stream_folder("default/a/chunks/1", "default"), Some("a"));
        for path in ["default/a", "default/", "default2/a/b", "default/a/../b/c", "default/a/%2e%2e/b", ""] {
            assert_eq!(stream_folder(path, "default"), None, "{path}");
        }
    }
}
