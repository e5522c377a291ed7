//! `StreamDefaults`: the server-wide settings for named streams. A stream's own settings override them.

use std::fmt;
use std::time::Duration;

use sealer::Expiry;

use crate::log::retention::LogRetention;
use crate::metadata::name::{ensure_stream_name, table_of};

/// The server-wide settings for named streams. They can be reloaded at run time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamDefaults {
    /// The seal interval: the longest time that a record stays unsealed.
    pub seal_after: Duration,
    /// Log retention: the limits for the sealed records that stay in each log.
    pub log_retention: Vec<LogRetention>,
    /// The grace period for which dead files (those that a table no longer references) are kept, so that running
    /// queries can finish.
    pub grace: Duration,
    /// Table retention: when rows expire.
    pub retention: Vec<TableRetentionRule>,
    /// A consumer group is removed after being idle for this long.
    pub group_expiry: Duration,
    /// The limit on the number of streams.
    pub streams_max: usize,
    /// Appends and pins (type overrides) leave at least this many bytes of a disk free.
    pub keep_free: u64,
    /// Whether every table is also kept in the store as an Iceberg table.
    pub publishes_iceberg: bool,
}

/// One `--expire` rule: a retention limit for the rows of all streams, or of one stream. The rules for a stream replace
/// the general ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableRetentionRule {
    /// The table that the rule applies to. `None` for all streams.
    table: Option<String>,
    /// The retention limit of this `--expire` rule. `None` keeps all rows.
    limit: Option<Expiry>,
}

impl TableRetentionRule {
    /// Parses `30d`, `1TiB` or `never`, each with an optional prefix `NAME=`.
    ///
    /// # Errors
    /// A message that describes the syntax.
    pub fn parse(text: &str) -> Result<TableRetentionRule, String> {
        let Some((name, limit)) = text.split_once('=') else {
            return Ok(TableRetentionRule { table: None, limit: Expiry::parse(text)? });
        };
        let name = name.trim();
        ensure_stream_name(name).map_err(|error| error.to_string())?;
        Ok(TableRetentionRule { table: Some(table_of(name)), limit: Expiry::parse(limit)? })
    }

    /// Returns the table that the rule applies to, or `None` if it applies to all streams.
    pub fn table(&self) -> Option<&str> {
        self.table.as_deref()
    }
}

impl fmt::Display for TableRetentionRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(table) = &self.table {
            write!(f, "{table}=")?;
        }
        match &self.limit {
            Some(limit) => limit.fmt(f),
            None => f.write_str("never"),
        }
    }
}

impl StreamDefaults {
    /// Checks that the `--expire` rules give no stream both `never` and a retention limit.
    ///
    /// # Errors
    /// A message that names the conflict.
    pub fn validate(&self) -> Result<(), String> {
        for rule in self.retention.iter().filter(|rule| rule.limit.is_none()) {
            if self.retention.iter().any(|other| other.table == rule.table && other.limit.is_some()) {
                return Err(format!(
                    "--expire has both `never` and a limit for {}",
                    rule.table().unwrap_or("all streams")
                ));
            }
        }
        Ok(())
    }

    /// Returns the retention limits for one table, or the general limits if `table` is `None`. Returns `None` if no
    /// rule applies, and an empty list for `never`.
    pub(crate) fn retention_limits(&self, table: Option<&str>) -> Option<Vec<Expiry>> {
        let mut matching = self.retention.iter().filter(|rule| rule.table() == table).peekable();
        matching.peek()?;
        Some(matching.filter_map(|rule| rule.limit).collect())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn test_defaults(expire: &[&str]) -> StreamDefaults {
        StreamDefaults {
            seal_after: Duration::ZERO,
            log_retention: Vec::new(),
            grace: Duration::ZERO,
            group_expiry: Duration::MAX,
            retention: expire.iter().map(|text| TableRetentionRule::parse(text).unwrap()).collect(),
            streams_max: 1000,
            keep_free: 0,
            publishes_iceberg: false,
        }
    }

    #[test]
    fn a_stream_with_its_own_limits_has_no_others() {
        let defaults = test_defaults(&["1d", "1KiB", "Web-Logs=2KiB", "orders=never"]);
        assert_eq!(
            defaults.retention_limits(None).unwrap(),
            [Expiry::Age(Duration::from_hours(24)), Expiry::Bytes(1024)]
        );
        assert_eq!(defaults.retention_limits(Some("web_logs")).unwrap(), [Expiry::Bytes(2048)]);
        assert_eq!(
            (defaults.retention_limits(Some("orders")), defaults.retention_limits(Some("clicks"))),
            (Some(Vec::new()), None)
        );
        assert!(defaults.validate().is_ok());
        assert!(
            test_defaults(&["a=never", "a=1d"]).validate().is_err()
                && TableRetentionRule::parse("=1d").is_err()
        );
    }
}
