//! `Keep`: the rules for how much a log keeps while it is written. Records that a consumer has not seen are
//! always kept.

use std::fmt;
use std::time::Duration;

use quantity::{parse_age, parse_bytes};
use rtrans::{Consumers, Error, Log, Retention, TransId};

/// One rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keep {
    /// As it was typed.
    text: String,
    /// `None` keeps everything.
    policy: Option<Retention>,
}

impl Keep {
    /// How often the rules are applied.
    pub const EVERY: Duration = Duration::from_secs(10);

    /// Reads an age, a size, `unseen` or `all`.
    ///
    /// # Errors
    /// Says how to write it.
    pub fn parse(text: &str) -> Result<Keep, String> {
        let text = text.trim();
        let all = Retention::default();
        let policy = match text {
            "all" => None,
            "unseen" => Some(Retention { records_max: Some(0), ..all }),
            _ if text.ends_with('m') => {
                return Err("m can mean minutes or megabytes: write 10min, or 10MiB".to_owned());
            }
            _ if text.ends_with(|last: char| last.is_ascii_digit()) => {
                return Err("it has no unit: write 7d for days, or 10GiB".to_owned());
            }
            _ => match (parse_age(text), parse_bytes(text)) {
                (Ok(age), _) => Some(Retention { age_max: Some(age), ..all }),
                (_, Ok(bytes)) => Some(Retention { bytes_max: Some(bytes), ..all }),
                _ => {
                    return Err("it is no age such as 7d, no size such as 10GiB, and not `unseen`".to_owned());
                }
            },
        };
        Ok(Keep { text: text.to_owned(), policy })
    }

    /// Returns whether this rule keeps every record.
    pub fn is_all(&self) -> bool {
        self.policy.is_none()
    }

    /// Returns the age and the size beyond which these rules remove records. `unseen` counts as an age of zero.
    pub fn bounds(all: &[Keep]) -> (Option<Duration>, Option<u64>) {
        let policies = || all.iter().filter_map(|keep| keep.policy);
        let age = |policy: Retention| policy.age_max.or(policy.records_max.map(|_| Duration::ZERO));
        (policies().filter_map(age).min(), policies().filter_map(|policy| policy.bytes_max).min())
    }

    /// Removes the records that exceed any of the rules.
    ///
    /// # Errors
    /// Those of [`Log::retain`].
    pub fn apply(all: &[Keep], log: &Log) -> Result<(), Error> {
        let mut first = None;
        for policy in all.iter().filter_map(|keep| keep.policy) {
            // Without consumers, no record counts as seen.
            if policy.records_max.is_none() || !log.consumers()?.is_empty() {
                first = first.max(log.first_kept(&policy)?);
            }
        }
        first.map_or(Ok(()), |first| log.trim_before(first).map(drop))
    }

    /// Returns the first record that the ages and sizes among the rules would keep if there were no consumers.
    pub(crate) fn first_wanted(all: &[Keep], log: &Log) -> Result<Option<TransId>, Error> {
        let bounds = all.iter().filter_map(|keep| keep.policy).filter(|policy| policy.records_max.is_none());
        let mut firsts =
            bounds.map(|policy| log.first_kept(&Retention { consumers: Consumers::Ignore, ..policy }));
        firsts.try_fold(None, |first, own| Ok(first.max(own?)))
    }
}

impl fmt::Display for Keep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_is_an_age_or_a_size_and_nothing_that_could_be_both() {
        let all = Retention::default();
        let bound = |text| Keep::parse(text).map(|keep| keep.policy);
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
