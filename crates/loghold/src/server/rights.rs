//! `Rights`: what a token or a key may do, and to which streams.

use std::sync::{Arc, LazyLock};

use streams::{Streams, expect_stream_name};

const NAME_BYTES_MAX: usize = 64;

/// The pattern for everything: all streams, and whatever else the daemon has.
const ALL: &str = "*";

/// What a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// To add records.
    Append,
    /// To read records, files and reports, and to move one's own consumers and leases. It includes `Monitor`.
    Read,
    /// Everything else. It includes the others.
    Administer,
    /// To read the metrics and the health.
    Monitor,
}

/// What a client may do. The default is nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Rights {
    /// What messages and metrics call the client.
    pub(super) name: Option<String>,
    /// Scopes, each with a pattern of streams in which `*` stands for any text.
    grants: Vec<(Scope, String)>,
}

impl Scope {
    pub(super) const ALL: [Scope; 4] = [Scope::Append, Scope::Read, Scope::Administer, Scope::Monitor];

    pub(super) fn name(self) -> &'static str {
        match self {
            Scope::Append => "append",
            Scope::Read => "read",
            Scope::Administer => "administer",
            Scope::Monitor => "monitor",
        }
    }

    fn of(word: &str) -> Option<Scope> {
        Scope::ALL.into_iter().find(|scope| scope.name() == word)
    }

    fn includes(self, other: Scope) -> bool {
        self == other || self == Scope::Administer || (self, other) == (Scope::Read, Scope::Monitor)
    }
}

impl Rights {
    /// Returns the rights of every client of a daemon without tokens.
    pub(super) fn all() -> Arc<Rights> {
        static EVERYTHING: LazyLock<Arc<Rights>> = LazyLock::new(|| Arc::new(Rights::default().or_all()));
        Arc::clone(&EVERYTHING)
    }

    fn or_all(mut self) -> Rights {
        if self.grants.is_empty() {
            self.grants.push((Scope::Administer, ALL.to_owned()));
        }
        self
    }

    /// Reads words such as `name=shop append=orders*,carts read`. Without a scope, they allow everything. The error repeats
    /// none of them, because a secret may have slipped in.
    pub(super) fn parse(words: &str) -> Result<Rights, &'static str> {
        let mut rights = Rights::default();
        for word in words.split_whitespace().map(|word| word.trim_matches(',')) {
            match word.split_once('=') {
                Some(("name", _)) if rights.name.is_some() => return Err("has two names"),
                Some(("name", name)) if name.len() <= NAME_BYTES_MAX && expect_stream_name(name).is_ok() => {
                    rights.name = Some(name.to_owned());
                }
                Some(("name", _)) => return Err("has a name that is not 1 to 64 of A-Z a-z 0-9 . _ -"),
                Some(("monitor", _)) => {
                    return Err("gives streams to monitor, which is for the whole daemon");
                }
                Some((scope, patterns)) => rights.grant(scope, patterns)?,
                None => word
                    .split(',')
                    .filter(|scope| !scope.is_empty())
                    .try_for_each(|scope| rights.grant(scope, ALL))?,
            }
        }
        Ok(rights.or_all())
    }

    fn grant(&mut self, scope: &str, patterns: &str) -> Result<(), &'static str> {
        let scope = Scope::of(scope)
            .ok_or("has a word that is none of name=, append, read, administer and monitor")?;
        for (place, pattern) in patterns.split(',').enumerate() {
            if place > 0 && Scope::of(pattern).is_some() {
                return Err("has a scope among its streams: put a blank before it, and not a comma");
            }
            if expect_stream_name(&pattern.replace('*', "x")).is_err() {
                return Err("has a pattern of streams that is not made of A-Z a-z 0-9 . _ - and *");
            }
            self.grants.push((scope, pattern.to_owned()));
        }
        Ok(())
    }

    /// Returns the patterns of the streams for which it has a scope.
    pub(super) fn patterns(&self, scope: Scope) -> impl Iterator<Item = &str> {
        self.grants.iter().filter(move |(own, _)| own.includes(scope)).map(|(_, pattern)| pattern.as_str())
    }

    /// Returns whether it has a scope for everything.
    pub(super) fn has(&self, scope: Scope) -> bool {
        self.patterns(scope).any(|pattern| pattern == ALL)
    }

    pub(super) fn has_for(&self, scope: Scope, stream: &str) -> bool {
        self.patterns(scope).any(|pattern| matches(pattern, stream))
    }

    pub(super) fn has_for_some(&self, scope: Scope) -> bool {
        self.patterns(scope).next().is_some()
    }

    /// Returns whether it may read a table, or know of a namespace. With patterns, it has only the tables of its streams.
    pub(super) fn reads_table(&self, streams: &Streams, namespace: &str, table: Option<&str>) -> bool {
        let is_own =
            |table| streams.name_of_table(table).is_some_and(|stream| self.has_for(Scope::Read, &stream));
        self.has(Scope::Read)
            || (streams.site().is_some_and(|site| site.namespace == namespace) && table.is_none_or(is_own))
    }

    /// Returns whether the consumer of a Kafka group has positions, but none in a stream that this token may read.
    ///
    /// Such a group belongs to others. A member would lock their clients out, and one commit would allow joining. It
    /// blocks the thread.
    pub(super) fn is_group_of_others(&self, streams: &Streams, consumer: &str) -> bool {
        if self.has(Scope::Read) || !streams::is_of_group(consumer) {
            return false;
        }
        let has_position = |stream: &streams::Stream| {
            stream.reader().is_ok_and(|log| matches!(log.consumer_status(consumer), Ok(Some(_))))
        };
        let (own, others): (Vec<_>, Vec<_>) =
            streams.named().into_iter().partition(|stream| self.has_for(Scope::Read, stream.name()));
        !own.iter().any(has_position) && others.iter().any(has_position)
    }

    /// Returns whether it may know of a stream.
    pub(super) fn sees(&self, stream: &str) -> bool {
        self.has_for(Scope::Append, stream) || self.has_for(Scope::Read, stream)
    }
}

/// Returns whether a secret has words of rights in it. Then a blank or the secret itself is missing on its line, and what
/// was meant as a limit would open everything.
pub(super) fn has_rights_in(secret: &str) -> bool {
    // Base64 may end with one of these words by chance.
    let secret = secret.trim_end_matches('=');
    ["name=", "read=", "append=", "administer="].iter().any(|word| secret.contains(word))
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = name.strip_prefix(start).and_then(|name| name.strip_suffix(end));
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
    fn a_scope_with_patterns_is_only_for_those_streams() {
        let rights = Rights::parse("name=shop append=orders*,carts, administer=tmp monitor").unwrap();
        let on = |stream| Scope::ALL.map(|scope| rights.has_for(scope, stream));
        assert_eq!(
            (on("orders2"), on("carts"), on("tmp")),
            ([true, false, false, true], on("orders"), [true; 4])
        );
        assert_eq!(Scope::ALL.map(|scope| rights.has(scope)), [false, false, false, true]);
        assert!(!rights.sees("people") && rights.name.as_deref() == Some("shop"));
        assert!(!Rights::parse("read=a").unwrap().has(Scope::Monitor));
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
            assert!(Rights::parse(wrong).is_err(), "{wrong}");
        }
    }
}
