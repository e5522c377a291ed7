//! `Setting`: a per-stream setting. `EffectiveSettings`: a stream's settings combined with the server's defaults. Pure.

use std::time::Duration;

use quantity::{parse_bytes, parse_duration, show_duration};
use rtrans::TransId;
use sealer::{Expiry, Upkeep};

use crate::log::index_entry::PARTITIONS_MAX;
use crate::log::retention::LogRetention;
use crate::metadata::StreamMetadata;
use crate::metadata::defaults::StreamDefaults;
use crate::metadata::name::table_of;

pub(crate) const EXPIRE: &str = "expire";
pub(crate) const KEEP: &str = "keep";
const SEAL_AFTER: &str = "seal-after";
pub(crate) const PARTITIONS: &str = "partitions";
pub(crate) const CLEANUP_POLICY: &str = "cleanup-policy";
const BATCH_BYTES: &str = "batch-bytes";
const UNKNOWN_SCHEMAS: &str = "unknown-schemas";
pub(crate) const LOG_COMPACTION: &str = "log-compaction";
/// Its value while a damaged base may be rebuilt although rows are missing. It then returns to `on`.
pub(crate) const REBUILD: &str = "rebuild";
const COMPACTION_LAG: &str = "compaction-lag";
const TOMBSTONE_RETENTION: &str = "tombstone-retention";

/// The default of Kafka's `delete.retention.ms`.
const TOMBSTONE_RETENTION_DEFAULT: Duration = Duration::from_hours(24);

/// An internal setting: the record at which log compaction has begun. While it is set, the stream has a base.
pub(crate) const BASE_FROM: &str = "base-from";

/// A recovery sets it to [`LOST`], and an operator resets it.
pub(crate) const LOAD_PROGRESS: &str = "load-progress";
pub(crate) const LOST: &str = "lost";

/// An internal setting that remembers the retention limit which `--expire NAME=…` once gave this stream. Users cannot
/// set it.
const EXPIRE_BY_OPTION: &str = "expire-by-option";

/// The value that resets a setting to the server's default.
const DEFAULT: &str = "default";

/// A stream setting with a validated value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    pub(crate) name: &'static str,
    /// The value as the user wrote it. `None` resets the setting to the server's default.
    text: Option<String>,
}

/// The settings that currently apply to one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EffectiveSettings {
    /// The table's retention, and the grace period for its dead files.
    pub maintenance: Upkeep,
    /// Log retention: the limits for the sealed records that stay in the log.
    pub log_retention: Vec<LogRetention>,
    /// The seal interval: the longest time that a record stays unsealed.
    pub seal_after: Duration,
    /// Whether the stream's own settings keep all records in the log. Low disk space then does not trim it.
    pub keeps_all_records: bool,
    /// The number of partitions that Kafka clients see.
    pub partitions: u32,
    /// Kafka's `cleanup.policy`.
    pub cleanup: CleanupPolicy,
    /// Whether superseded records are removed. A topic of an earlier version keeps them, whatever its policy.
    pub is_log_compacted: bool,
    /// Kafka's `min.compaction.lag.ms`: the age up to which a record is not compacted.
    pub compaction_lag: Duration,
    /// Kafka's `delete.retention.ms`: how long a tombstone stays after its first compaction.
    pub tombstone_retention: Duration,
    /// The record at which log compaction has begun, if the stream has a base.
    pub(crate) base_from: Option<TransId>,
    /// The pins that say which values are removed from new records. Empty unless a column is purged.
    pub(crate) purging_pins: Vec<sealer::Pin>,
    /// The size limit for a Kafka record batch, if the stream has one.
    pub batch_bytes_max: Option<u64>,
    /// What happens to a Kafka record whose schema id is unknown. By default it is refused if the topic has decoded others.
    pub unknown_schemas: Option<UnknownSchemas>,
    /// The settings formatted for display. Kafka-only settings are included only if the stream has set them.
    pub views: Vec<SettingView>,
    /// If retention is suspended because a per-stream `--expire` option has gone missing, the limit which that option
    /// had set.
    pub missing_limit: Option<String>,
}

/// Kafka's `cleanup.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CleanupPolicy {
    /// Old records may be deleted from the log.
    Delete,
    /// Kafka's `compact`. The last record of each key stays.
    Compact,
    /// Kafka's `compact,delete`. The same, within the limits of the `keep` setting (log retention).
    CompactAndDelete,
}

impl CleanupPolicy {
    fn parse(text: &str) -> Result<CleanupPolicy, String> {
        match text.split(',').map(str::trim).collect::<Vec<_>>()[..] {
            ["delete"] => Ok(CleanupPolicy::Delete),
            ["compact"] => Ok(CleanupPolicy::Compact),
            ["compact", "delete"] | ["delete", "compact"] => Ok(CleanupPolicy::CompactAndDelete),
            _ => Err("expected delete, compact, or compact,delete".to_owned()),
        }
    }

    /// Returns the cleanup policy as users write it.
    pub fn name(self) -> &'static str {
        match self {
            CleanupPolicy::Delete => "delete",
            CleanupPolicy::Compact => "compact",
            CleanupPolicy::CompactAndDelete => "compact,delete",
        }
    }
}

/// What happens to a Kafka record whose schema id is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnknownSchemas {
    /// The producer gets a retryable error.
    Refuse,
    /// The record is stored undecoded, and raises no condition.
    Accept,
}

impl UnknownSchemas {
    fn parse(text: &str) -> Result<UnknownSchemas, String> {
        match text {
            "refuse" => Ok(UnknownSchemas::Refuse),
            "accept" => Ok(UnknownSchemas::Accept),
            _ => Err("expected refuse or accept".to_owned()),
        }
    }
}

/// A setting formatted for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingView {
    /// The name of the setting.
    pub name: &'static str,
    /// The effective value.
    pub value: String,
    /// Where the effective value comes from.
    pub source: SettingSource,
    /// The value that is stored in the stream's metadata, even if a server option overrides it.
    pub stored: Option<String>,
}

/// Where the value of a setting comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingSource {
    /// The server's default.
    Default,
    /// The stream's own setting.
    Stream,
    /// A command-line option of the server that applies to this stream by name, such as `--expire NAME=…`.
    Option,
    /// Retention is suspended until an operator sets it explicitly.
    Suspended,
}

impl Setting {
    /// The names of all settings.
    pub const NAMES: [&str; 11] = [
        EXPIRE,
        KEEP,
        SEAL_AFTER,
        PARTITIONS,
        CLEANUP_POLICY,
        LOG_COMPACTION,
        COMPACTION_LAG,
        TOMBSTONE_RETENTION,
        BATCH_BYTES,
        UNKNOWN_SCHEMAS,
        LOAD_PROGRESS,
    ];

    /// Parses a setting. Several limits are separated by commas, and `default` resets the setting.
    ///
    /// # Errors
    /// A message that describes the valid names or values.
    pub fn parse(name: &str, text: &str) -> Result<Setting, String> {
        let requested = name.trim().replace('_', "-");
        let text = text.trim();
        let Some(name) = Setting::NAMES.into_iter().find(|name| *name == requested) else {
            return Err(format!(
                "unknown stream setting {requested:?}; the settings are {}",
                Setting::NAMES.join(", ")
            ));
        };
        if text == DEFAULT {
            return Ok(Setting { name, text: None });
        }
        validate_setting(name, text).map_err(|reason| format!("{name} cannot be {text:?}: {reason}"))?;
        Ok(Setting { name, text: Some(text.to_owned()) })
    }

    /// Returns the name of the setting.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the value in the form that [`Setting::parse`] accepts.
    pub fn value(&self) -> &str {
        self.text.as_deref().unwrap_or(DEFAULT)
    }

    pub(crate) fn apply(&self, metadata: &mut StreamMetadata, now_ms: u64) {
        let was_compacted = cleanup_policy(metadata) != CleanupPolicy::Delete;
        metadata.set(self.name, self.text.clone(), now_ms);
        // Earlier versions promised to keep the whole log, so only a topic that gets the policy now is compacted unasked.
        let is_compacted = cleanup_policy(metadata) != CleanupPolicy::Delete;
        if is_compacted && !was_compacted && metadata.setting(LOG_COMPACTION).is_none() {
            metadata.set(LOG_COMPACTION, Some("on".to_owned()), now_ms);
        }
        // The operator has now set `expire` explicitly. Forget the limit of any earlier `--expire NAME=…` option, so
        // that the absence of that option no longer suspends retention.
        if self.name == EXPIRE && metadata.setting(EXPIRE_BY_OPTION).is_some() {
            metadata.set(EXPIRE_BY_OPTION, None, now_ms);
        }
    }
}

/// Validates the value of a setting, whether it comes from a user or from stored metadata.
pub(crate) fn validate_setting(name: &str, text: &str) -> Result<(), String> {
    match name {
        EXPIRE | EXPIRE_BY_OPTION => parse_retention(text).map(drop),
        KEEP => parse_log_retention(text).map(drop),
        SEAL_AFTER | COMPACTION_LAG | TOMBSTONE_RETENTION => parse_duration(text).map(drop),
        LOG_COMPACTION if matches!(text, "on" | "off" | REBUILD) => Ok(()),
        LOG_COMPACTION => Err("expected on or off".to_owned()),
        BASE_FROM => parse_id(text).map(drop),
        PARTITIONS => parse_partitions(text).map(drop),
        CLEANUP_POLICY => CleanupPolicy::parse(text).map(drop),
        BATCH_BYTES => parse_bytes(text).map(drop),
        UNKNOWN_SCHEMAS => UnknownSchemas::parse(text).map(drop),
        LOAD_PROGRESS if text == LOST => Ok(()),
        LOAD_PROGRESS => Err(format!("expected {LOST} or {DEFAULT}")),
        _ => Err("this version of Loghold does not support it".to_owned()),
    }
}

/// Parses the partition count of a topic.
///
/// # Errors
/// A message that gives the valid range.
pub fn parse_partitions(text: &str) -> Result<u32, String> {
    text.parse()
        .ok()
        .filter(|count| (1..=PARTITIONS_MAX).contains(count))
        .ok_or_else(|| format!("a topic must have 1 to {PARTITIONS_MAX} partitions"))
}

/// Records the retention limit that `--expire NAME=…` gives this stream, so that a later run notices if that option is
/// missing.
pub(crate) fn record_expire_option(metadata: &mut StreamMetadata, defaults: &StreamDefaults, now_ms: u64) {
    if let Some(limits) = defaults.retention_limits(Some(&table_of(&metadata.name))) {
        remember_limits(metadata, &limits, now_ms);
    }
}

/// Remembers `previous_limits`, the table's last retention, if the stream now falls back to a server default that would
/// delete more rows. That suspends retention until an operator sets it.
pub(crate) fn record_previous_retention(
    metadata: &mut StreamMetadata,
    previous_limits: Vec<Expiry>,
    defaults: &StreamDefaults,
    now_ms: u64,
) {
    let mut previous = Upkeep::default();
    previous.expire = previous_limits;
    let current = EffectiveSettings::resolve(metadata, defaults);
    let uses_default =
        current.views.iter().any(|view| view.name == EXPIRE && view.source == SettingSource::Default);
    if uses_default && current.maintenance.is_stricter_than(&previous) {
        remember_limits(metadata, &previous.expire, now_ms);
    }
}

fn remember_limits(metadata: &mut StreamMetadata, limits: &[Expiry], now_ms: u64) {
    let format_exactly = |limit: &Expiry| match limit {
        Expiry::Age(age) if age.subsec_nanos() > 0 => format!("{}ms", age.as_millis().max(1)),
        Expiry::Age(age) if age.as_secs() % 86_400 == 0 => format!("{}d", age.as_secs() / 86_400),
        Expiry::Age(age) => format!("{}s", age.as_secs()),
        Expiry::Bytes(bytes) => format!("{bytes}B"),
        _ => "never".to_owned(),
    };
    let text = join_or(limits.iter().map(format_exactly), "never");
    if metadata.setting(EXPIRE_BY_OPTION) != Some(&text) {
        metadata.set(EXPIRE_BY_OPTION, Some(text), now_ms);
    }
}

impl EffectiveSettings {
    pub(crate) fn resolve(metadata: &StreamMetadata, defaults: &StreamDefaults) -> EffectiveSettings {
        let (maintenance, retention_source) = table_retention(metadata, defaults);
        let cleanup = cleanup_policy(metadata);
        let base_from = parse_stored(metadata, BASE_FROM, parse_id);
        let is_turned_on =
            base_from.is_some() || matches!(metadata.setting(LOG_COMPACTION), Some("on" | REBUILD));
        let own_log_retention = if cleanup == CleanupPolicy::Compact {
            parse_log_retention("all").ok()
        } else {
            parse_stored(metadata, KEEP, parse_log_retention)
        };
        let keeps_all =
            own_log_retention.as_ref().is_some_and(|limits| limits.iter().any(LogRetention::keeps_all));
        let log_retention = own_log_retention.unwrap_or_else(|| defaults.log_retention.clone());
        let seal_after = parse_stored(metadata, SEAL_AFTER, parse_duration).unwrap_or(defaults.seal_after);

        let retention_text = join_or(maintenance.expire.iter().map(ToString::to_string), "never");
        let mut expire_view = view_of(metadata, EXPIRE, retention_text.clone());
        expire_view.source = retention_source;
        if retention_source != SettingSource::Stream {
            expire_view.value = retention_text;
        }
        let mut keep_view =
            view_of(metadata, KEEP, join_or(log_retention.iter().map(ToString::to_string), "all"));
        if cleanup == CleanupPolicy::Compact {
            "all".clone_into(&mut keep_view.value);
            keep_view.source = SettingSource::Stream;
        }
        let seal_after_text = show_duration(seal_after).replace(" 00s", "").replace(" 00m", "");
        let mut views = vec![expire_view, keep_view, view_of(metadata, SEAL_AFTER, seal_after_text)];
        for name in [
            PARTITIONS,
            CLEANUP_POLICY,
            LOG_COMPACTION,
            COMPACTION_LAG,
            TOMBSTONE_RETENTION,
            BATCH_BYTES,
            UNKNOWN_SCHEMAS,
        ] {
            if metadata.setting(name).is_some() {
                views.push(view_of(metadata, name, String::new()));
            }
        }

        let missing_limit = if retention_source == SettingSource::Suspended {
            metadata.setting(EXPIRE_BY_OPTION)
        } else {
            None
        };
        EffectiveSettings {
            maintenance,
            log_retention,
            seal_after,
            keeps_all_records: keeps_all,
            partitions: parse_stored(metadata, PARTITIONS, parse_partitions).unwrap_or(1),
            cleanup,
            is_log_compacted: is_turned_on && cleanup != CleanupPolicy::Delete,
            compaction_lag: parse_stored(metadata, COMPACTION_LAG, parse_duration).unwrap_or_default(),
            tombstone_retention: parse_stored(metadata, TOMBSTONE_RETENTION, parse_duration)
                .unwrap_or(TOMBSTONE_RETENTION_DEFAULT),
            base_from,
            purging_pins: metadata.purging_pins(),
            batch_bytes_max: parse_stored(metadata, BATCH_BYTES, parse_bytes),
            unknown_schemas: parse_stored(metadata, UNKNOWN_SCHEMAS, UnknownSchemas::parse),
            views,
            missing_limit: missing_limit.map(str::to_owned),
        }
    }

    /// Returns the settings that would apply if no server option named this stream.
    pub(crate) fn without_options(metadata: &StreamMetadata, defaults: &StreamDefaults) -> EffectiveSettings {
        let mut defaults = defaults.clone();
        defaults.retention.retain(|rule| rule.table().is_none());
        EffectiveSettings::resolve(metadata, &defaults)
    }
}

/// Resolves a table's retention. `--expire NAME=…` comes first, then the stream's own setting, and then the server's
/// default. If an earlier run had `--expire NAME=…` for this stream and the default would delete more rows, retention
/// is suspended.
fn table_retention(metadata: &StreamMetadata, defaults: &StreamDefaults) -> (Upkeep, SettingSource) {
    let with_limits = |limits| {
        let mut maintenance = Upkeep::default();
        maintenance.grace = defaults.grace;
        maintenance.publishes_iceberg = defaults.publishes_iceberg;
        maintenance.expire = limits;
        maintenance
    };
    if let Some(limits) = defaults.retention_limits(Some(&table_of(&metadata.name))) {
        return (with_limits(limits), SettingSource::Option);
    }
    if let Some(limits) = parse_stored(metadata, EXPIRE, parse_retention) {
        return (with_limits(limits), SettingSource::Stream);
    }
    // The table of a compacted topic is the copy of its state that survives the loss of the log.
    if cleanup_policy(metadata) == CleanupPolicy::Compact {
        return (with_limits(Vec::new()), SettingSource::Default);
    }
    let general = with_limits(defaults.retention_limits(None).unwrap_or_default());
    if let Some(remembered) = parse_stored(metadata, EXPIRE_BY_OPTION, parse_retention)
        && general.is_stricter_than(&with_limits(remembered))
    {
        return (with_limits(Vec::new()), SettingSource::Suspended);
    }
    (general, SettingSource::Default)
}

fn cleanup_policy(metadata: &StreamMetadata) -> CleanupPolicy {
    parse_stored(metadata, CLEANUP_POLICY, CleanupPolicy::parse).unwrap_or(CleanupPolicy::Delete)
}

fn parse_id(text: &str) -> Result<TransId, String> {
    text.parse().ok().and_then(TransId::new).ok_or_else(|| "expected a record id".to_owned())
}

fn parse_stored<T>(
    metadata: &StreamMetadata,
    name: &str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Option<T> {
    parse(metadata.setting(name)?).ok()
}

/// Formats a setting: the stream's own value if it has one, and otherwise `default_value`.
fn view_of(metadata: &StreamMetadata, name: &'static str, default_value: String) -> SettingView {
    match metadata.setting(name) {
        Some(text) => SettingView {
            name,
            value: text.to_owned(),
            source: SettingSource::Stream,
            stored: Some(text.to_owned()),
        },
        None => SettingView { name, value: default_value, source: SettingSource::Default, stored: None },
    }
}

/// Suspends a table's retention until an operator sets it explicitly. For a stream whose own limit may have been lost
/// with damaged metadata.
pub(crate) fn suspend_retention(metadata: &mut StreamMetadata, now_ms: u64) {
    metadata.set(EXPIRE_BY_OPTION, Some("never".to_owned()), now_ms);
}

fn parse_retention(text: &str) -> Result<Vec<Expiry>, String> {
    let limits = text.split(',').map(Expiry::parse).collect::<Result<Vec<_>, _>>()?;
    if limits.len() > 1 && limits.contains(&None) {
        return Err("`never` cannot be combined with a limit".to_owned());
    }
    Ok(limits.into_iter().flatten().collect())
}

fn parse_log_retention(text: &str) -> Result<Vec<LogRetention>, String> {
    let limits = text.split(',').map(LogRetention::parse).collect::<Result<Vec<_>, _>>()?;
    if limits.len() > 1 && limits.iter().any(LogRetention::keeps_all) {
        return Err("`all` cannot be combined with a limit".to_owned());
    }
    Ok(limits)
}

fn join_or(items: impl Iterator<Item = String>, if_empty: &str) -> String {
    let joined = items.collect::<Vec<_>>().join(",");
    if joined.is_empty() { if_empty.to_owned() } else { joined }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::defaults::tests::test_defaults;

    /// Simulates a start with these `--expire` options. Returns the source of the stream's retention, and its number of
    /// limits.
    fn run(metadata: &mut StreamMetadata, expire: &[&str]) -> (SettingSource, usize) {
        record_expire_option(metadata, &test_defaults(expire), 1);
        let effective = EffectiveSettings::resolve(
            &StreamMetadata::decode(&metadata.encode()).unwrap(),
            &test_defaults(expire),
        );
        (effective.views[0].source, effective.maintenance.expire.len())
    }

    #[test]
    fn a_missing_limit_is_not_replaced_by_a_stricter_one_until_an_operator_decides() {
        let metadata = &mut StreamMetadata::new("orders", 1);
        assert_eq!(run(metadata, &["30d"]), (SettingSource::Default, 1));
        assert_eq!(run(metadata, &["30d", "orders=90d", "orders=1GiB"]), (SettingSource::Option, 2));
        assert_eq!(run(metadata, &["30d", "order=90d"]), (SettingSource::Suspended, 0));
        assert_eq!(run(metadata, &["100d"]), (SettingSource::Default, 1));
        assert_eq!(
            run(metadata, &["100d", "1MiB"]),
            (SettingSource::Suspended, 0),
            "a run between does not make it forget"
        );
        Setting::parse("expire", "default").unwrap().apply(metadata, 1);
        assert_eq!(run(metadata, &["30d"]), (SettingSource::Default, 1));
    }

    #[test]
    fn a_stored_limit_overrides_the_default_but_not_an_option_that_names_the_stream() {
        let metadata = &mut StreamMetadata::new("orders", 1);
        Setting::parse("expire", "never").unwrap().apply(metadata, 1);
        assert_eq!(run(metadata, &["1s"]), (SettingSource::Stream, 0));
        assert_eq!(run(metadata, &["orders=1500ms"]), (SettingSource::Option, 1));
        assert_eq!(run(metadata, &["1s"]), (SettingSource::Stream, 0));
    }

    #[test]
    fn an_ambiguous_value_is_rejected() {
        for (name, text) in
            [("expire", "30"), ("expire", "never,1d"), ("expire", ""), ("keep", "all,1d"), ("expiry", "1d")]
        {
            assert!(Setting::parse(name, text).is_err(), "{name}={text}");
        }
        assert_eq!(Setting::parse("seal_after", " 10s").unwrap().value(), "10s");
    }
}
