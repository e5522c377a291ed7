//! `LogRetention`: retention rules for a log that is being written. Retention never removes records that a consumer has
//! not read.

use std::fmt;
use std::time::Duration;

use quantity::{parse_age, parse_bytes};
use rtrans::{Consumers, Error, Log, Retention, TransId};

/// One log retention rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRetention {
    /// The rule as the user wrote it.
    text: String,
    /// The limits that this rule sets. `None` keeps all records.
    policy: Option<Retention>,
}

impl LogRetention {
    /// How often retention runs.
    pub const INTERVAL: Duration = Duration::from_secs(10);

    /// Parses an age, a size, `unseen` or `all`.
    ///
    /// # Errors
    /// Returns a message that explains the syntax.
    pub fn parse(text: &str) -> Result<LogRetention, String> {
        let text = text.trim();
        let keep_all = Retention::default();
        let policy = match text {
            "all" => None,
            "unseen" => Some(Retention { records_max: Some(0), ..keep_all }),
            _ if text.ends_with('m') => {
                return Err("m can mean minutes or megabytes: write 10min, or 10MiB".to_owned());
            }
            _ if text.ends_with(|last: char| last.is_ascii_digit()) => {
                return Err("it has no unit: write 7d for days, or 10GiB".to_owned());
            }
            _ => match (parse_age(text), parse_bytes(text)) {
                (Ok(age), _) => Some(Retention { age_max: Some(age), ..keep_all }),
                (_, Ok(bytes)) => Some(Retention { bytes_max: Some(bytes), ..keep_all }),
                _ => {
                    return Err("expected an age such as 7d, a size such as 10GiB, or `unseen`".to_owned());
                }
            },
        };
        Ok(LogRetention { text: text.to_owned(), policy })
    }

    /// Returns whether this rule keeps every record.
    pub fn keeps_all(&self) -> bool {
        self.policy.is_none()
    }

    /// Returns the strictest age limit and size limit among `rules`. The rule `unseen` (keep only unread records)
    /// counts as an age of zero.
    pub fn limits(rules: &[LogRetention]) -> (Option<Duration>, Option<u64>) {
        let policies = || rules.iter().filter_map(|rule| rule.policy);
        let age = |policy: Retention| policy.age_max.or(policy.records_max.map(|_| Duration::ZERO));
        (policies().filter_map(age).min(), policies().filter_map(|policy| policy.bytes_max).min())
    }

    /// Applies retention: trims the records that exceed any of `rules`.
    ///
    /// # Errors
    /// Those of [`Log::retain`].
    pub fn apply(rules: &[LogRetention], log: &Log) -> Result<(), Error> {
        for policy in rules.iter().filter_map(|rule| rule.policy) {
            // The rule `unseen` (keep only unread records) trims nothing from a log without consumers, because no
            // record counts as read there.
            if policy.records_max.is_none() || !log.consumers()?.is_empty() {
                log.retain(&policy)?;
            }
        }
        Ok(())
    }

    /// Returns the first record that the age and size limits among `rules` would keep if there were no consumers.
    pub(crate) fn first_within_limits(rules: &[LogRetention], log: &Log) -> Result<Option<TransId>, Error> {
        let mut first = None;
        for policy in
            rules.iter().filter_map(|rule| rule.policy).filter(|policy| policy.records_max.is_none())
        {
            first = first.max(log.first_kept(&Retention { consumers: Consumers::Ignore, ..policy })?);
        }
        Ok(first)
    }
}

impl fmt::Display for LogRetention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_an_age_or_a_size_and_never_ambiguous() {
        let all = Retention::default();
        let bound = |text| LogRetention::parse(text).map(|keep| keep.policy);
        let age_max = Some(Duration::from_hours(168));
        assert_eq!(bound("7d"), Ok(Some(Retention { age_max, ..all })));
        assert_eq!(bound("10GiB"), Ok(Some(Retention { bytes_max: Some(10 << 30), ..all })));
        assert_eq!(bound("10M"), Ok(Some(Retention { bytes_max: Some(10 << 20), ..all })));
        assert_eq!(bound("unseen"), Ok(Some(Retention { records_max: Some(0), ..all })));
        assert_eq!(bound("all"), Ok(None));
        for text in ["10m", "1h30m", "7", "", "d", "seven days", "-7d"] {
            assert!(bound(text).is_err(), "{text}");
        }
    }
}
