//! `Rules`: what holds for all named streams, unless one has a setting of its own.

use std::fmt;
use std::time::Duration;

use sealer::Expiry;

use crate::log::keep::Keep;
use crate::site::name::{expect_stream_name, table_of};

/// The rules for all named streams. They can change while the streams run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rules {
    /// How long a record waits at most until it is sealed.
    pub seal_after: Duration,
    /// The bounds for the sealed records that the logs keep.
    pub keep: Vec<Keep>,
    /// How long dead files stay for the queries that are running.
    pub grace: Duration,
    /// When rows expire.
    pub expire: Vec<Expire>,
    /// A group of readers is removed when it has been idle for this long.
    pub group_expiry: Duration,
    /// How many streams there can be.
    pub streams_max: usize,
    /// Appends and pins leave at least so many bytes of a disk free.
    pub keep_free: u64,
}

/// A bound for the rows of all streams, or of one. A stream with bounds of its own has no others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expire {
    /// The table of the stream.
    table: Option<String>,
    /// `None` keeps all rows.
    bound: Option<Expiry>,
}

impl Expire {
    /// Reads `30d`, `1TiB` or `never`, each also after `NAME=`.
    ///
    /// # Errors
    /// Says how to write it.
    pub fn parse(text: &str) -> Result<Expire, String> {
        let (name, bound) =
            text.split_once('=').map_or((None, text), |(name, bound)| (Some(name.trim()), bound));
        name.map_or(Ok(()), expect_stream_name).map_err(|error| error.to_string())?;
        Ok(Expire { table: name.map(table_of), bound: Expiry::parse(bound)? })
    }

    /// Returns the table that it is for, or `None` if it is for all.
    pub fn table(&self) -> Option<&str> {
        self.table.as_deref()
    }
}

impl fmt::Display for Expire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.table.iter().try_for_each(|table| write!(f, "{table}="))?;
        match &self.bound {
            Some(bound) => bound.fmt(f),
            None => f.write_str("never"),
        }
    }
}

impl Rules {
    /// Checks that no stream is told both to keep all rows and to let some expire.
    ///
    /// # Errors
    /// Names the contradiction.
    pub fn check(&self) -> Result<(), String> {
        let has_bound = |never: &&Expire| {
            self.expire.iter().any(|other| other.table == never.table && other.bound.is_some())
        };
        let found = self.expire.iter().filter(|rule| rule.bound.is_none()).find(has_bound);
        found.map_or(Ok(()), |rule| {
            Err(format!(
                "--expire has both `never` and a bound for {}",
                rule.table().unwrap_or("all streams")
            ))
        })
    }

    /// Returns the bounds for one table, or for all with `None`. `None` if no rule is for it.
    pub(crate) fn bounds_of(&self, table: Option<&str>) -> Option<Vec<Expiry>> {
        let mut own = self.expire.iter().filter(|rule| rule.table() == table).peekable();
        own.peek().is_some().then(|| own.filter_map(|rule| rule.bound).collect())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn rules(expire: &[&str]) -> Rules {
        Rules {
            seal_after: Duration::ZERO,
            keep: Vec::new(),
            grace: Duration::ZERO,
            group_expiry: Duration::MAX,
            expire: expire.iter().map(|text| Expire::parse(text).unwrap()).collect(),
            streams_max: 1000,
            keep_free: 0,
        }
    }

    #[test]
    fn a_stream_with_bounds_of_its_own_has_no_others() {
        let all = rules(&["1d", "1KiB", "Web-Logs=2KiB", "orders=never"]);
        assert_eq!(
            all.bounds_of(None).unwrap(),
            [Expiry::Age(Duration::from_hours(24)), Expiry::Bytes(1024)]
        );
        assert_eq!(all.bounds_of(Some("web_logs")).unwrap(), [Expiry::Bytes(2048)]);
        assert_eq!((all.bounds_of(Some("orders")), all.bounds_of(Some("clicks"))), (Some(Vec::new()), None));
        assert!(all.check().is_ok());
        assert!(rules(&["a=never", "a=1d"]).check().is_err() && Expire::parse("=1d").is_err());
    }
}
