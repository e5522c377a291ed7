//! Translates between Kafka topic configs and stream settings. Does no I/O.

use std::time::Duration;

use kafka_wire::{ConfigEntry, ConfigOperation, ErrorCode, KafkaError, KafkaResult};
use quantity::milliseconds;
use sealer::Expiry;
use streams::{CleanupPolicy, EffectiveSettings, LogRetention, Setting, SettingSource};

use crate::kafka::produce::BATCH_BYTES_MAX;

const CLEANUP_POLICY: &str = "cleanup.policy";
const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
const DELETE_RETENTION_MS: &str = "delete.retention.ms";
const MIN_COMPACTION_LAG_MS: &str = "min.compaction.lag.ms";
const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";

/// Configs that are accepted and ignored. They only tune a broker's storage or set minimum delays, so a stream
/// satisfies any value.
const IGNORED_STRING_CONFIGS: [&str; 9] = [
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "follower.replication.throttled.replicas",
    "leader.replication.throttled.replicas",
    "message.downconversion.enable",
    "message.format.version",
    "preallocate",
];
const IGNORED_NUMERIC_CONFIGS: [&str; 9] = [
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "index.interval.bytes",
    "min.cleanable.dirty.ratio",
    "segment.bytes",
    "segment.index.bytes",
    "segment.jitter.ms",
    "segment.ms",
];

/// Configs that are accepted only with the value at which they have no effect. `MirrorMaker` copies them.
const NEUTRAL_CONFIGS: [(&str, &str); 9] = [
    ("local.retention.bytes", "-2"),
    ("local.retention.ms", "-2"),
    ("max.compaction.lag.ms", UNLIMITED),
    ("message.timestamp.after.max.ms", UNLIMITED),
    ("message.timestamp.before.max.ms", UNLIMITED),
    ("message.timestamp.difference.max.ms", UNLIMITED),
    ("remote.log.copy.disable", "false"),
    ("remote.log.delete.on.disable", "false"),
    ("remote.storage.enable", "false"),
];
const UNLIMITED: &str = "9223372036854775807";

/// Retention above 100 years or 1 PiB counts as unlimited, because clients send the maximum integer for "no limit".
const RETENTION_MS_MAX: u64 = 100 * 365 * 86_400_000;
const RETENTION_BYTES_MAX: u64 = 1 << 50;

pub(super) const REPLICATION_UNSUPPORTED: &str =
    "a server has one disk, so more than one replica needs --ack bucket or --kafka-accept-replicas";

/// The value that a client requests for a topic config that sets a limit, such as `retention.ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Limit {
    Default,
    Unlimited,
    Value(u64),
}

/// Collects the config changes of one request for a topic, and converts them to stream settings.
#[derive(Debug)]
pub(super) struct ConfigUpdate<'w> {
    current: &'w EffectiveSettings,
    default_retention: &'w [LogRetention],
    pub(super) partitions: u32,
    accepts_replicas: bool,
    /// This and the next fields are the topic configs that the client requested. `None` means unchanged.
    cleanup_policy: Option<String>,
    retention_ms: Option<Limit>,
    retention_bytes: Option<Limit>,
    max_message_bytes: Option<Limit>,
    delete_retention_ms: Option<Limit>,
    min_compaction_lag_ms: Option<Limit>,
}

fn is_overridden(settings: &EffectiveSettings, name: &str) -> bool {
    settings.views.iter().any(|setting| setting.name == name && setting.source == SettingSource::Stream)
}

/// Returns the age at which the stream's table expires rows, which also limits the retention of its log. `None` for
/// compacted topics, because applications keep their state in them.
fn table_retention_ms(settings: &EffectiveSettings, cleanup: CleanupPolicy) -> Option<u64> {
    if cleanup != CleanupPolicy::Delete {
        return None;
    }
    let rules = settings.maintenance.expire.iter();
    rules.filter_map(|rule| if let Expiry::Age(age) = rule { Some(milliseconds(*age)) } else { None }).min()
}

/// Returns the size above which the stream's table expires rows, which also limits the retention of its log. `None` for
/// compacted topics.
fn table_retention_bytes(settings: &EffectiveSettings) -> Option<u64> {
    if settings.cleanup != CleanupPolicy::Delete {
        return None;
    }
    let rules = settings.maintenance.expire.iter();
    rules.filter_map(|rule| if let Expiry::Bytes(bytes) = rule { Some(*bytes) } else { None }).min()
}

/// Returns the effective configs of a topic.
pub(super) fn topic_configs(settings: &EffectiveSettings) -> Vec<ConfigEntry> {
    let (log_age, log_size) = LogRetention::limits(&settings.log_retention);
    let has_retention_override = is_overridden(settings, "keep");
    let age = [log_age.map(milliseconds), table_retention_ms(settings, settings.cleanup)]
        .into_iter()
        .flatten()
        .min();
    let size = [log_size, table_retention_bytes(settings)].into_iter().flatten().min();
    let format_limit = |limit: Option<u64>| limit.map_or_else(|| "-1".to_owned(), |limit| limit.to_string());
    let configs = [
        (CLEANUP_POLICY, settings.cleanup.name().to_owned(), is_overridden(settings, "cleanup-policy")),
        (RETENTION_MS, format_limit(age), has_retention_override),
        (
            RETENTION_BYTES,
            format_limit(size.map(|size| size / u64::from(settings.partitions))),
            has_retention_override && size.is_some(),
        ),
        (
            MAX_MESSAGE_BYTES,
            settings.batch_bytes_max.unwrap_or(u64::MAX).min(BATCH_BYTES_MAX as u64).to_string(),
            settings.batch_bytes_max.is_some(),
        ),
        (
            DELETE_RETENTION_MS,
            milliseconds(settings.tombstone_retention).to_string(),
            is_overridden(settings, "tombstone-retention"),
        ),
        (
            MIN_COMPACTION_LAG_MS,
            milliseconds(settings.compaction_lag).to_string(),
            is_overridden(settings, "compaction-lag"),
        ),
        (TIMESTAMP_TYPE, "CreateTime".to_owned(), false),
        (MIN_INSYNC_REPLICAS, "1".to_owned(), false),
    ];
    configs.map(|(name, value, is_own)| ConfigEntry { name, value, is_override: is_own }).into()
}

/// Returns the broker's configs. `partitions` is the default partition count for new topics.
pub(super) fn broker_configs(partitions: u32) -> Vec<ConfigEntry> {
    let configs = [
        ("num.partitions", partitions.to_string()),
        ("default.replication.factor", "1".to_owned()),
        ("auto.create.topics.enable", "true".to_owned()),
        ("message.max.bytes", BATCH_BYTES_MAX.to_string()),
    ];
    configs.map(|(name, value)| ConfigEntry { name, value, is_override: false }).into()
}

fn invalid_config(message: impl Into<String>) -> KafkaError {
    ErrorCode::InvalidConfig.with_message(message.into())
}

impl<'w> ConfigUpdate<'w> {
    /// `default_retention` is the log retention of streams that have no `keep` setting of their own.
    pub(super) fn new(
        current: &'w EffectiveSettings,
        default_retention: &'w [LogRetention],
        accepts_replicas: bool,
    ) -> ConfigUpdate<'w> {
        ConfigUpdate {
            current,
            default_retention,
            partitions: current.partitions,
            accepts_replicas,
            cleanup_policy: None,
            retention_ms: None,
            retention_bytes: None,
            max_message_bytes: None,
            delete_retention_ms: None,
            min_compaction_lag_ms: None,
        }
    }

    /// Resets all configs to their defaults, as a non-incremental `AlterConfigs` does before it applies its values.
    pub(super) fn reset_to_defaults(&mut self) {
        self.cleanup_policy = Some("default".to_owned());
        self.retention_ms = Some(Limit::Default);
        self.retention_bytes = Some(Limit::Default);
        self.max_message_bytes = Some(Limit::Default);
        self.delete_retention_ms = Some(Limit::Default);
        self.min_compaction_lag_ms = Some(Limit::Default);
    }

    /// Applies one config change. Unsupported configs are rejected rather than ignored, because the client may rely on
    /// them.
    pub(super) fn apply(
        &mut self,
        name: &str,
        operation: ConfigOperation,
        value: Option<&str>,
    ) -> KafkaResult<()> {
        let value = if operation == ConfigOperation::Delete { None } else { value.map(str::trim) };
        let invalid_value =
            || invalid_config(format!("the setting {name:?} cannot be {:?}", value.unwrap_or_default()));
        let parse_limit = |max: u64| match value.map(str::parse::<i64>) {
            None => Ok(Some(Limit::Default)),
            Some(Ok(number @ -1..)) => match u64::try_from(number) {
                Ok(limit) if limit <= max => Ok(Some(Limit::Value(limit))),
                _ => Ok(Some(Limit::Unlimited)),
            },
            Some(_) => Err(invalid_value()),
        };

        match (name, value) {
            (CLEANUP_POLICY, Some(value)) if operation != ConfigOperation::Set => {
                let current = self.cleanup_policy.as_deref().unwrap_or(self.current.cleanup.name());
                let contains = |text: &str, word: &str| text.split(',').any(|item| item.trim() == word);
                let is_included = |word: &&str| {
                    if contains(value, word) {
                        operation == ConfigOperation::Append
                    } else {
                        contains(current, word)
                    }
                };
                self.cleanup_policy =
                    Some(["compact", "delete"].into_iter().filter(is_included).collect::<Vec<_>>().join(","));
            }
            _ if matches!(operation, ConfigOperation::Append | ConfigOperation::Subtract) => {
                return Err(invalid_config(format!("the setting {name:?} is not a list")));
            }
            (CLEANUP_POLICY, _) => self.cleanup_policy = Some(value.unwrap_or("default").to_owned()),
            (RETENTION_MS, _) => self.retention_ms = parse_limit(RETENTION_MS_MAX)?,
            (RETENTION_BYTES, _) => self.retention_bytes = parse_limit(RETENTION_BYTES_MAX)?,
            (DELETE_RETENTION_MS, _) => self.delete_retention_ms = parse_limit(RETENTION_MS_MAX)?,
            (MIN_COMPACTION_LAG_MS, _) => self.min_compaction_lag_ms = parse_limit(RETENTION_MS_MAX)?,
            (MAX_MESSAGE_BYTES, _) if parse_limit(BATCH_BYTES_MAX as u64)? == Some(Limit::Unlimited) => {
                return Err(invalid_config(format!("{MAX_MESSAGE_BYTES} must be at most {BATCH_BYTES_MAX}")));
            }
            (MAX_MESSAGE_BYTES, _) => self.max_message_bytes = parse_limit(u64::MAX)?,
            (MIN_INSYNC_REPLICAS, Some(count)) if count.parse().is_ok_and(|count: u16| count > 1) => {
                if !self.accepts_replicas {
                    return Err(invalid_config(REPLICATION_UNSUPPORTED));
                }
            }
            (MIN_INSYNC_REPLICAS, None | Some("1"))
            | (TIMESTAMP_TYPE, None | Some("CreateTime"))
            | ("unclean.leader.election.enable", None | Some("false" | "true")) => {}
            _ if NEUTRAL_CONFIGS
                .iter()
                .any(|(known, neutral)| *known == name && value.is_none_or(|value| value == *neutral)) => {}
            _ if IGNORED_STRING_CONFIGS.contains(&name) => {}
            _ if IGNORED_NUMERIC_CONFIGS.contains(&name)
                && value.is_none_or(|text| text.trim().parse().is_ok_and(|number: f64| number >= 0.0)) => {}
            _ => return Err(invalid_value()),
        }
        Ok(())
    }

    /// Converts the requested changes of topic configs into the stream settings to store.
    pub(super) fn to_settings(&self) -> KafkaResult<Vec<Setting>> {
        let format_size = |limit: Limit| {
            if let Limit::Value(bytes) = limit { format!("{bytes}B") } else { "default".to_owned() }
        };
        let format_age = |limit: Limit| match limit {
            Limit::Default => "default".to_owned(),
            Limit::Unlimited => format_duration(RETENTION_MS_MAX),
            Limit::Value(ms) => format_duration(ms),
        };
        let partitions = (self.partitions != self.current.partitions).then(|| self.partitions.to_string());
        let values = [
            ("partitions", partitions),
            ("cleanup-policy", self.cleanup_policy.clone()),
            ("batch-bytes", self.max_message_bytes.map(format_size)),
            ("tombstone-retention", self.delete_retention_ms.map(format_age)),
            ("compaction-lag", self.min_compaction_lag_ms.map(format_age)),
            ("keep", self.log_retention()?),
        ];
        values
            .into_iter()
            .filter_map(|(name, text)| Some(Setting::parse(name, &text?).map_err(invalid_config)))
            .collect()
    }

    /// Returns the new value of the stream's `keep` setting (its log retention), or `None` if it does not change.
    fn log_retention(&self) -> KafkaResult<Option<String>> {
        let is_delete_policy = match &self.cleanup_policy {
            Some(policy) => !policy.contains("compact"),
            None => self.current.cleanup == CleanupPolicy::Delete,
        };
        let expiry =
            if is_delete_policy { table_retention_ms(self.current, CleanupPolicy::Delete) } else { None };
        match (self.retention_ms, expiry) {
            (Some(Limit::Value(age)), Some(expiry)) if age <= expiry => {}
            (Some(Limit::Value(_) | Limit::Unlimited), Some(expiry)) => {
                return Err(invalid_config(format!(
                    "{RETENTION_MS} must be at most {expiry}, the table retention, because records are \
                     deleted with their rows"
                )));
            }
            _ => {}
        }

        let stored = self
            .current
            .views
            .iter()
            .find(|setting| setting.name == "keep")
            .and_then(|setting| setting.stored.as_deref());
        let stored = stored.map(|text| {
            LogRetention::limits(&text.split(',').flat_map(LogRetention::parse).collect::<Vec<_>>())
        });
        // `retention.bytes` is per partition, so the stream's limit scales with the partition count.
        let stored_size = stored.and_then(|(_, size)| size);
        let scaled_size = match stored_size {
            Some(size) if self.partitions != self.current.partitions => {
                Some((size / u64::from(self.current.partitions)).saturating_mul(self.partitions.into()))
            }
            _ => None,
        };
        if self.retention_ms.is_none() && self.retention_bytes.is_none() && scaled_size.is_none() {
            return Ok(None);
        }

        let stored_age =
            stored.map(|(age, _)| age.map_or(Limit::Unlimited, |age| Limit::Value(milliseconds(age))));
        let age = self.retention_ms.or(stored_age);
        let size = match self.retention_bytes {
            Some(Limit::Value(bytes)) => Limit::Value(bytes * u64::from(self.partitions)),
            Some(requested) => requested,
            None => scaled_size.or(stored_size).map_or(Limit::Default, Limit::Value),
        };
        let age = match (age.unwrap_or(Limit::Default), size) {
            (Limit::Default, Limit::Default) => return Ok(Some("default".to_owned())),
            (Limit::Default, _) => LogRetention::limits(self.default_retention).0,
            (Limit::Unlimited, _) => None,
            (Limit::Value(age), _) => Some(Duration::from_millis(age)),
        };

        let mut limits = Vec::new();
        if let Some(age) = age {
            limits.push(if age.is_zero() { "unseen".to_owned() } else { format_duration(milliseconds(age)) });
        }
        // As in Kafka, a topic that sets only `retention.ms` has no size limit.
        if let Limit::Value(bytes) = size {
            limits.push(format!("{}B", bytes.max(1)));
        }
        Ok(Some(if limits.is_empty() { "all".to_owned() } else { limits.join(",") }))
    }
}

/// Formats milliseconds for a setting, in the largest unit that represents them exactly.
fn format_duration(ms: u64) -> String {
    let unit = [(86_400_000, "d"), (3_600_000, "h"), (1000, "s")]
        .into_iter()
        .find(|(unit, _)| ms.is_multiple_of(*unit));
    let (unit, name) = unit.unwrap_or((1, "ms"));
    format!("{}{name}", ms / unit)
}
