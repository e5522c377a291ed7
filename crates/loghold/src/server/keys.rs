//! The keys of engines: their file, and which tables each may read.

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

/// A longer file cannot be a file of keys or tokens.
pub(super) const FILE_BYTES_MAX: usize = 1 << 20;

/// One line of the file.
#[derive(Debug, PartialEq, Eq)]
struct Line {
    key: String,
    secret: String,
    rights: Rights,
}

/// The keys, each with its rights. All clones change together.
#[derive(Clone, Debug)]
pub(super) struct EngineKeys {
    pub(super) secrets: Keys,
    rights: Arc<ArcSwap<HashMap<String, Arc<Rights>>>>,
}

impl EngineKeys {
    pub(super) fn read(file: &Path) -> Outcome<EngineKeys> {
        let all = read(file)?;
        let rights = all.iter().map(|one| (one.key.clone(), Arc::new(one.rights.clone()))).collect();
        let secrets = Keys::new(all.into_iter().map(|one| (one.key, one.secret)));
        Ok(EngineKeys { secrets, rights: Arc::new(ArcSwap::from_pointee(rights)) })
    }

    pub(super) fn replace(&self, newer: &EngineKeys) {
        self.rights.store(newer.rights.load_full());
        self.secrets.replace(&newer.secrets);
    }

    /// A key that a reload has just removed may do nothing.
    pub(super) fn rights_of(&self, key: &str) -> Arc<Rights> {
        self.rights.load().get(key).cloned().unwrap_or_default()
    }

    /// Returns the gate that lets a key with patterns read only below the folders of its streams.
    pub(super) fn gate(&self, streams: &Streams) -> Gate {
        let (keys, streams) = (self.clone(), streams.clone());
        Arc::new(move |key, bucket, path| {
            let rights = keys.rights_of(key);
            let is_own = |path| {
                let stream =
                    streams.site().and_then(|site| streams.name_of_folder(folder_of(path, &site.namespace)?));
                stream.is_some_and(|stream| rights.has_for(Scope::Read, &stream))
            };
            rights.has(Scope::Read) || (bucket == BUCKET && path.is_none_or(is_own))
        })
    }
}

/// Returns the folder of a namespace that a path cannot leave.
fn folder_of<'p>(path: &'p str, namespace: &str) -> Option<&'p str> {
    let (folder, rest) = path.strip_prefix(namespace)?.strip_prefix('/')?.split_once('/')?;
    (!rest.contains(['%', '\\']) && rest.split('/').all(|part| part != "..")).then_some(folder)
}

/// Returns the keys of a file that may read everything, each with its secret, in their order.
pub(super) fn read_unlimited(file: &Path) -> Outcome<Vec<(String, String)>> {
    let all = read(file)?.into_iter().filter(|one| one.rights.has(Scope::Read));
    Ok(all.map(|one| (one.key, one.secret)).collect())
}

fn read(file: &Path) -> Outcome<Vec<Line>> {
    let text = String::from_utf8(read_secrets(file, FILE_BYTES_MAX)?).unwrap_or_default();
    parse(&text).map_err(|what| Failure::usage(format!("{} {what}", shown(file))))
}

/// Skips blank lines and comments. A secret may have blanks, so it only ends at a word that gives a name or streams.
fn parse(text: &str) -> Result<Vec<Line>, String> {
    let lines =
        (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let mut all: Vec<Line> = Vec::new();
    for (number, line) in lines {
        let no_pair = || format!("has no ACCESS_KEY:SECRET in line {number}");
        let (key, rest) =
            line.split_once(':').map(|(key, rest)| (key.trim(), rest.trim())).ok_or_else(no_pair)?;
        let begins_rights = |at: &usize| {
            let word = rest.split_at(*at).1.trim_start();
            ["name=", "read=", "append=", "administer="].iter().any(|start| word.starts_with(start))
        };
        let end = rest.match_indices([' ', '\t']).map(|(at, _)| at).find(begins_rights).unwrap_or(rest.len());
        let (secret, words) = rest.split_at(end);
        if key.is_empty() || secret.is_empty() {
            return Err(no_pair());
        }
        if !words.is_empty() && secret.contains(" #") {
            return Err(format!(
                "has a # before the rights in line {number}, and a comment needs a line of its own"
            ));
        }
        let is_like_rights = |word: &str| word.ends_with('*') || word.trim_end_matches('=').contains('=');
        if has_rights_in(secret) || secret.split_whitespace().skip(1).any(is_like_rights) {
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
        let rights = Rights::parse(words).map_err(|what| format!("{what}, in line {number}"))?;
        if all.iter().any(|known| known.key == key && known.rights != rights) {
            return Err(format!("has the key of line {number} twice, with different rights"));
        }
        all.push(Line { key: key.to_owned(), secret: secret.to_owned(), rights });
    }
    if all.is_empty() { Err("has no line with ACCESS_KEY:SECRET".to_owned()) } else { Ok(all) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_pairs_on_lines_and_nothing_else() {
        let read =
            parse("# readers\r\n\r\none:a/b+c=\r\n two : d:e f \nthree:g  name=ann read=a*\n").unwrap();
        let found: Vec<_> =
            read.iter().map(|one| (&*one.key, &*one.secret, one.rights.has(Scope::Read))).collect();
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
