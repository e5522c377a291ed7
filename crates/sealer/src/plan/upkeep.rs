//! `Upkeep`: the settings of table maintenance, which is compaction, retention and the deletion of unused files. The
//! keeper applies them. *Upkeep* is the plan file's word for maintenance, and an `Expiry` is a retention limit.

use std::fmt;
use std::time::Duration;

use quantity::{parse_age, parse_bytes, show_bytes, show_duration};

/// The maintenance settings of a store, from `[upkeep]` in a [plan](crate::Plan::upkeep).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias("maintenance"))]
pub struct Upkeep {
    /// The grace period: how long replaced files are kept for running queries. The default is one hour.
    pub grace: Duration,
    /// The retention limits. Rows beyond any of them expire. By default there are none.
    pub expire: Vec<Expiry>,
    /// Whether the keeper turns the store's [Iceberg tables](crate::write_iceberg) on. It keeps them current in any case.
    pub publishes_iceberg: bool,
}

/// A retention limit of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expiry {
    /// The time since a record was appended.
    Age(Duration),
    /// The total size of the table's current files.
    Bytes(u64),
}

impl Default for Upkeep {
    fn default() -> Upkeep {
        Upkeep { grace: Duration::from_hours(1), expire: Vec::new(), publishes_iceberg: false }
    }
}

impl Upkeep {
    /// Returns the age at which rows expire.
    pub fn age_max(&self) -> Option<Duration> {
        self.expire
            .iter()
            .filter_map(|limit| if let Expiry::Age(age) = limit { Some(*age) } else { None })
            .min()
    }

    /// Returns whether these retention limits can remove a row that `other` keeps.
    pub fn is_stricter_than(&self, other: &Upkeep) -> bool {
        self.age_max().unwrap_or(Duration::MAX) < other.age_max().unwrap_or(Duration::MAX)
            || self.bytes_max().unwrap_or(u64::MAX) < other.bytes_max().unwrap_or(u64::MAX)
    }

    /// Returns the table size above which rows expire.
    pub(crate) fn bytes_max(&self) -> Option<u64> {
        self.expire
            .iter()
            .filter_map(|limit| if let Expiry::Bytes(bytes) = limit { Some(*bytes) } else { None })
            .min()
    }
}

impl Expiry {
    /// Parses an age such as `30d`, or a size such as `1TiB`. Returns `None` for `never`.
    ///
    /// # Errors
    /// The text is invalid or ambiguous. The message explains the syntax.
    pub fn parse(text: &str) -> Result<Option<Expiry>, String> {
        let text = text.trim();
        let reject = |reason: &str| Err(reason.to_owned());
        match (parse_age(text), parse_bytes(text)) {
            _ if text == "never" => Ok(None),
            // A misread unit would delete rows permanently.
            _ if text.ends_with(['m', 'M']) => {
                reject("m can mean months, minutes or megabytes: write 90d, 10min or 10MiB")
            }
            _ if text.ends_with(|last: char| last.is_ascii_digit()) => {
                reject("it has no unit: write 30d, or 1TiB")
            }
            (Ok(Duration::ZERO), _) | (_, Ok(0)) => reject("that would keep nothing; `never` keeps all rows"),
            (Ok(age), _) => Ok(Some(Expiry::Age(age))),
            (_, Ok(bytes)) => Ok(Some(Expiry::Bytes(bytes))),
            _ => reject("expected an age such as 30d, a size such as 1TiB, or `never`"),
        }
    }
}

impl fmt::Display for Expiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Expiry::Age(age) => f.write_str(&show_duration(*age)),
            Expiry::Bytes(bytes) => f.write_str(&show_bytes(*bytes)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_that_could_mean_two_things_or_would_keep_nothing_is_refused() {
        assert_eq!(Expiry::parse("30d"), Ok(Some(Expiry::Age(Duration::from_hours(720)))));
        assert_eq!(Expiry::parse("1TiB"), Ok(Some(Expiry::Bytes(1 << 40))));
        assert_eq!(Expiry::parse("never"), Ok(None));
        for text in ["6m", "6M", "30", "0", "0d", "0GiB", "-1d", "", "forever"] {
            assert!(Expiry::parse(text).is_err(), "{text}");
        }
    }
}
