//! Authorization: `Permissions` says which scopes a token or an access key has, and on which streams.

use std::sync::{Arc, LazyLock};

use schemas::Registry;
use streams::{Streams, ensure_stream_name};

const NAME_BYTES_MAX: usize = 64;

/// The pattern that matches all streams, and also the server's other resources.
const ALL: &str = "*";

/// The permission that a request requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Append records.
    Append,
    /// Read records, files and reports, and move the client's own consumers and leases. Includes `Monitor`.
    Read,
    /// All other operations. Includes the other scopes.
    Administer,
    /// Read metrics and health.
    Monitor,
}

/// What a client is authorized to do. The default value permits nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Permissions {
    /// The client's name in log messages and metrics.
    pub(crate) name: Option<String>,
    /// The granted scopes, each with a stream name pattern in which `*` matches any string.
    grants: Vec<(Scope, String)>,
    /// Whether they come from a file of tokens or keys.
    is_authenticated: bool,
}

impl Scope {
    pub(crate) const ALL: [Scope; 4] = [Scope::Append, Scope::Read, Scope::Administer, Scope::Monitor];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Scope::Append => "append",
            Scope::Read => "read",
            Scope::Administer => "administer",
            Scope::Monitor => "monitor",
        }
    }

    fn from_name(word: &str) -> Option<Scope> {
        Scope::ALL.into_iter().find(|scope| scope.name() == word)
    }

    fn includes(self, other: Scope) -> bool {
        self == other || self == Scope::Administer || (self, other) == (Scope::Read, Scope::Monitor)
    }
}

impl Permissions {
    /// Returns unrestricted permissions, which every client has if authentication is off.
    pub(crate) fn all() -> Arc<Permissions> {
        static EVERYTHING: LazyLock<Arc<Permissions>> =
            LazyLock::new(|| Arc::new(Permissions::default().or_all()));
        Arc::clone(&EVERYTHING)
    }

    fn or_all(mut self) -> Permissions {
        if self.grants.is_empty() {
            self.grants.push((Scope::Administer, ALL.to_owned()));
        }
        self
    }

    /// Parses a grant list such as `name=shop append=orders*,carts read`. A list without a scope permits everything.
    /// The error never quotes the input, because it may contain a secret by mistake.
    pub(crate) fn parse(words: &str) -> Result<Permissions, &'static str> {
        let mut permissions = Permissions { is_authenticated: true, ..Permissions::default() };
        for word in words.split_whitespace().map(|word| word.trim_matches(',')) {
            match word.split_once('=') {
                Some(("name", _)) if permissions.name.is_some() => return Err("has two names"),
                Some(("name", name)) if name.len() <= NAME_BYTES_MAX && ensure_stream_name(name).is_ok() => {
                    permissions.name = Some(name.to_owned());
                }
                Some(("name", _)) => {
                    return Err("has an invalid name (expected 1 to 64 characters from A-Z a-z 0-9 . _ -)");
                }
                Some(("monitor", _)) => {
                    return Err("limits monitor to streams, but that scope applies to the whole server");
                }
                Some((scope, patterns)) => permissions.grant(scope, patterns)?,
                None => word
                    .split(',')
                    .filter(|scope| !scope.is_empty())
                    .try_for_each(|scope| permissions.grant(scope, ALL))?,
            }
        }
        Ok(permissions.or_all())
    }

    fn grant(&mut self, scope: &str, patterns: &str) -> Result<(), &'static str> {
        let scope = Scope::from_name(scope)
            .ok_or("has a word other than name=, append, read, administer or monitor")?;
        for (index, pattern) in patterns.split(',').enumerate() {
            if index > 0 && Scope::from_name(pattern).is_some() {
                return Err("has a scope in a list of streams: separate scopes with a space, not a comma");
            }
            if ensure_stream_name(&pattern.replace('*', "x")).is_err() {
                return Err("has a stream pattern with characters other than A-Z a-z 0-9 . _ - and *");
            }
            self.grants.push((scope, pattern.to_owned()));
        }
        Ok(())
    }

    /// Returns the name of the client's token, which may be empty. `None` if it has needed no token.
    pub(crate) fn token_name(&self) -> Option<&str> {
        self.is_authenticated.then(|| self.name.as_deref().unwrap_or_default())
    }

    /// Returns the stream patterns on which `scope` is granted.
    pub(crate) fn patterns(&self, scope: Scope) -> impl Iterator<Item = &str> {
        self.grants
            .iter()
            .filter(move |(granted, _)| granted.includes(scope))
            .map(|(_, pattern)| pattern.as_str())
    }

    /// Returns whether `scope` is granted on everything (the pattern `*`).
    pub(crate) fn allows_all(&self, scope: Scope) -> bool {
        self.patterns(scope).any(|pattern| pattern == ALL)
    }

    pub(crate) fn allows(&self, scope: Scope, stream: &str) -> bool {
        self.patterns(scope).any(|pattern| matches(pattern, stream))
    }

    pub(crate) fn allows_any(&self, scope: Scope) -> bool {
        self.patterns(scope).next().is_some()
    }

    /// Returns whether `scope` is granted on all streams on which `other` has it.
    pub(crate) fn includes(&self, other: &Permissions, scope: Scope) -> bool {
        // Only a `*` of one of these patterns can match a `*` of the other's.
        self.allows_all(scope)
            || other.patterns(scope).all(|pattern| pattern != ALL && self.allows(scope, pattern))
    }

    /// Returns whether the client may read `table`, or see the namespace if `table` is `None`. A client that is limited
    /// to stream patterns sees only the matching tables of this node's namespace.
    pub(crate) fn can_read_table(&self, streams: &Streams, namespace: &str, table: Option<&str>) -> bool {
        let is_readable =
            |table| streams.name_of_table(table).is_some_and(|stream| self.allows(Scope::Read, &stream));
        self.allows_all(Scope::Read)
            || (streams.node_config().is_some_and(|node| node.namespace == namespace)
                && table.is_none_or(is_readable))
    }

    /// Returns whether a Kafka consumer group has committed offsets, but none on a stream that this client may read.
    /// Blocks the thread.
    ///
    /// Such a group belongs to other clients, and this client could lock them out by joining it. It must not commit
    /// offsets for the group either, because one offset on a stream that it may read would allow it to join.
    pub(crate) fn is_foreign_group(&self, streams: &Streams, consumer: &str) -> bool {
        if self.allows_all(Scope::Read) || !streams::is_group_consumer(consumer) {
            return false;
        }
        let has_position = |stream: &streams::NamedStream| {
            stream.reader().is_ok_and(|log| matches!(log.consumer_status(consumer), Ok(Some(_))))
        };
        let (readable, unreadable): (Vec<_>, Vec<_>) =
            streams.named().into_iter().partition(|stream| self.allows(Scope::Read, stream.name()));
        !readable.iter().any(has_position) && unreadable.iter().any(has_position)
    }

    /// Returns whether `scope` is granted on a subject of the Schema Registry: on the stream in its name, or else on that name.
    pub(crate) fn allows_subject(&self, scope: Scope, subject: &str) -> bool {
        let stream = subject.strip_suffix("-value").or(subject.strip_suffix("-key"));
        self.allows(scope, stream.unwrap_or(subject))
    }

    /// Producers need the schemas of their streams as much as consumers do.
    pub(crate) fn can_see_subject(&self, subject: &str) -> bool {
        self.allows_subject(Scope::Append, subject) || self.allows_subject(Scope::Read, subject)
    }

    /// Returns whether a schema belongs to a subject that the client may see, or such a schema refers to it.
    pub(crate) fn can_see_schema(&self, registry: Registry<'_>, id: u32) -> bool {
        self.allows_all(Scope::Append)
            || self.allows_all(Scope::Read)
            || registry.reachable_ids(|subject| self.can_see_subject(subject)).contains(&id)
    }

    /// Returns whether the client may see that the stream exists.
    pub(crate) fn can_see(&self, stream: &str) -> bool {
        self.allows(Scope::Append, stream) || self.allows(Scope::Read, stream)
    }
}

/// Returns whether a secret from a keys or tokens file contains a grant such as `read=`. That means that its line lacks
/// a space or the secret itself. A line without grants permits everything, so accepting it would grant more than
/// intended.
pub(crate) fn contains_grant(secret: &str) -> bool {
    // Ignore trailing `=`, because a padded Base64 secret may end in a grant keyword such as `read=` by chance.
    let secret = secret.trim_end_matches('=');
    ["name=", "read=", "append=", "administer="].iter().any(|word| secret.contains(word))
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = name.strip_circumfix(start, end);
    between
        .and_then(|text| middle.split('*').try_fold(text, |text, part| Some(text.split_once(part)?.1)))
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text_and_nothing_else_does() {
        for (pattern, name) in
            [("*", "a"), ("a", "a"), ("a*", "a"), ("a*", "a.b"), ("*-eu", "x-eu"), ("a*b*c", "abbc")]
        {
            assert!(matches(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in
            [("a", "ab"), ("a*", "ba"), ("a*", "A"), ("a.*", "a_b"), ("a*a", "a"), ("a*b*c", "ac")]
        {
            assert!(!matches(pattern, name), "{pattern} {name}");
        }
    }

    #[test]
    fn permissions_include_those_with_narrower_patterns() {
        let widening = ["append", "read=ab", "read=a*b", "read=a*", "read=a*,b", "read=**", "administer"]
            .map(|words| Permissions::parse(words).unwrap());
        for (index, permissions) in widening.iter().enumerate() {
            for (other_index, other) in widening.iter().enumerate() {
                assert_eq!(
                    permissions.includes(other, Scope::Read),
                    index >= other_index,
                    "{index} {other_index}"
                );
            }
        }
    }

    #[test]
    fn a_scope_with_patterns_is_only_for_those_streams() {
        let permissions =
            Permissions::parse("name=shop append=orders*,carts, administer=tmp monitor").unwrap();
        let on = |stream| Scope::ALL.map(|scope| permissions.allows(scope, stream));
        assert_eq!(
            (on("orders2"), on("carts"), on("tmp")),
            ([true, false, false, true], on("orders"), [true; 4])
        );
        assert_eq!(Scope::ALL.map(|scope| permissions.allows_all(scope)), [false, false, false, true]);
        assert!(!permissions.can_see("people") && permissions.name.as_deref() == Some("shop"));
        assert!(!Permissions::parse("read=a").unwrap().allows_all(Scope::Monitor));
        for wrong in [
            "read=",
            "read=a,,b",
            "raed=a",
            "append=a,read",
            "append=a, b",
            "name=",
            "name=a name=b",
            "monitor=a",
            "read=a?",
        ] {
            assert!(Permissions::parse(wrong).is_err(), "{wrong}");
        }
    }
}
