//! Translates between Kafka topic configs and stream settings. Does no I/O.

use std::time::Duration;

use kafka_wire::{Code, Config, Operation, Outcome, Refusal};
use quantity::milliseconds;
use sealer::Expiry;
use streams::{Cleanup, InForce, Keep, Setting, Source};

use crate::server::kafka::produce::BATCH_BYTES_MAX;

const POLICY: &str = "cleanup.policy";
const AGE: &str = "retention.ms";
const SIZE: &str = "retention.bytes";
const BATCH: &str = "max.message.bytes";
const IN_STEP: &str = "min.insync.replicas";
const TIME_TYPE: &str = "message.timestamp.type";

/// Configs that are accepted and ignored. They only tune a broker's storage or set minimum delays, so a stream
/// satisfies any value.
const HARMLESS_WORDS: [&str; 4] =
    ["compression.type", "message.downconversion.enable", "message.format.version", "preallocate"];
const HARMLESS_NUMBERS: [&str; 11] = [
    "delete.retention.ms",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "index.interval.bytes",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "segment.bytes",
    "segment.index.bytes",
    "segment.jitter.ms",
    "segment.ms",
];

/// Retention above 100 years or 1 PiB counts as unlimited, because clients send the maximum integer for "no limit".
const AGE_MS_MAX: u64 = 100 * 365 * 86_400_000;
const SIZE_MAX: u64 = 1 << 50;

pub(super) const NO_REPLICAS: &str =
    "a daemon has one disk, so more than one replica needs --ack bucket, or else --kafka-accept-replicas";

/// The requested value of a config that sets a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bound {
    Default,
    None,
    At(u64),
}

/// Collects the config changes of one request for a topic, and converts them to stream settings.
#[derive(Debug)]
pub(super) struct Wishes<'w> {
    now: &'w InForce,
    general: &'w [Keep],
    pub(super) partitions: u32,
    accepts_replicas: bool,
    /// The requested values. `None` means that the request does not change the config.
    policy: Option<String>,
    age_ms: Option<Bound>,
    size: Option<Bound>,
    batch: Option<Bound>,
}

fn is_own(settings: &InForce, name: &str) -> bool {
    settings.shown.iter().any(|setting| setting.name == name && setting.source == Source::Stream)
}

/// Returns the table's retention period, which also limits the log. Compacted topics are exempt, because applications
/// keep their state in them.
fn expiry_ms(settings: &InForce, cleanup: Cleanup) -> Option<u64> {
    if cleanup != Cleanup::Delete {
        return None;
    }
    let rules = settings.upkeep.expire.iter();
    rules.filter_map(|rule| if let Expiry::Age(age) = rule { Some(milliseconds(*age)) } else { None }).min()
}

/// Returns the table's retention size, which also limits the log unless the topic is compacted.
fn table_retention_bytes(settings: &InForce) -> Option<u64> {
    if settings.cleanup != Cleanup::Delete {
        return None;
    }
    let rules = settings.upkeep.expire.iter();
    rules.filter_map(|rule| if let Expiry::Bytes(bytes) = rule { Some(*bytes) } else { None }).min()
}

/// Returns the effective configs of a topic.
pub(super) fn of_topic(settings: &InForce) -> Vec<Config> {
    let (log_age, log_size) = Keep::bounds(&settings.keep);
    let has_retention_override = is_own(settings, "keep");
    let age = [log_age.map(milliseconds), expiry_ms(settings, settings.cleanup)].into_iter().flatten().min();
    let size = [log_size, table_retention_bytes(settings)].into_iter().flatten().min();
    let format_limit = |limit: Option<u64>| limit.map_or_else(|| "-1".to_owned(), |limit| limit.to_string());
    let configs = [
        (POLICY, settings.cleanup.name().to_owned(), is_own(settings, "cleanup-policy")),
        (AGE, format_limit(age), has_retention_override),
        (
            SIZE,
            format_limit(size.map(|size| size / u64::from(settings.partitions))),
            has_retention_override && size.is_some(),
        ),
        (
            BATCH,
            settings.batch_bytes_max.unwrap_or(u64::MAX).min(BATCH_BYTES_MAX as u64).to_string(),
            settings.batch_bytes_max.is_some(),
        ),
        (TIME_TYPE, "CreateTime".to_owned(), false),
        (IN_STEP, "1".to_owned(), false),
    ];
    configs.map(|(name, value, is_own)| Config { name, value, is_own }).into()
}

/// Returns the broker's configs. `partitions` is the default partition count for new topics.
pub(super) fn of_broker(partitions: u32) -> Vec<Config> {
    let configs = [
        ("num.partitions", partitions.to_string()),
        ("default.replication.factor", "1".to_owned()),
        ("auto.create.topics.enable", "true".to_owned()),
        ("message.max.bytes", BATCH_BYTES_MAX.to_string()),
    ];
    configs.map(|(name, value)| Config { name, value, is_own: false }).into()
}

fn invalid(message: impl Into<String>) -> Refusal {
    Code::InvalidConfig.because(message.into())
}

impl<'w> Wishes<'w> {
    /// `default_retention` is the log retention of streams without their own.
    pub(super) fn new(
        current: &'w InForce,
        default_retention: &'w [Keep],
        accepts_replicas: bool,
    ) -> Wishes<'w> {
        Wishes {
            now: current,
            general: default_retention,
            partitions: current.partitions,
            accepts_replicas,
            policy: None,
            age_ms: None,
            size: None,
            batch: None,
        }
    }

    /// Resets all configs to their defaults, as a non-incremental `AlterConfigs` does before it applies its values.
    pub(super) fn begin_anew(&mut self) {
        self.policy = Some("default".to_owned());
        self.age_ms = Some(Bound::Default);
        self.size = Some(Bound::Default);
        self.batch = Some(Bound::Default);
    }

    /// Applies one config change. Unsupported configs are rejected rather than ignored, because the client may rely on
    /// them.
    pub(super) fn take(&mut self, name: &str, operation: Operation, value: Option<&str>) -> Outcome<()> {
        let value = if operation == Operation::Delete { None } else { value.map(str::trim) };
        let invalid_value =
            || invalid(format!("the setting {name:?} cannot be {:?}", value.unwrap_or_default()));
        let parse_limit = |max: u64| match value.map(str::parse::<i64>) {
            None => Ok(Some(Bound::Default)),
            Some(Ok(number @ -1..)) => match u64::try_from(number) {
                Ok(limit) if limit <= max => Ok(Some(Bound::At(limit))),
                _ => Ok(Some(Bound::None)),
            },
            Some(_) => Err(invalid_value()),
        };
        match (name, value) {
            (POLICY, Some(value)) if operation != Operation::Set => {
                let current = self.policy.as_deref().unwrap_or(self.now.cleanup.name());
                let contains = |text: &str, word: &str| text.split(',').any(|item| item.trim() == word);
                let is_included = |word: &&str| {
                    if contains(value, word) {
                        operation == Operation::Append
                    } else {
                        contains(current, word)
                    }
                };
                self.policy =
                    Some(["compact", "delete"].into_iter().filter(is_included).collect::<Vec<_>>().join(","));
            }
            _ if matches!(operation, Operation::Append | Operation::Subtract) => {
                return Err(invalid(format!("the setting {name:?} is no list")));
            }
            (POLICY, _) => self.policy = Some(value.unwrap_or("default").to_owned()),
            (AGE, _) => self.age_ms = parse_limit(AGE_MS_MAX)?,
            (SIZE, _) => self.size = parse_limit(SIZE_MAX)?,
            (BATCH, _) if parse_limit(BATCH_BYTES_MAX as u64)? == Some(Bound::None) => {
                return Err(invalid(format!("{BATCH} is at most {BATCH_BYTES_MAX}")));
            }
            (BATCH, _) => self.batch = parse_limit(u64::MAX)?,
            (IN_STEP, Some(count)) if count.parse().is_ok_and(|count: u16| count > 1) => {
                if !self.accepts_replicas {
                    return Err(invalid(NO_REPLICAS));
                }
            }
            (IN_STEP, None | Some("1"))
            | (TIME_TYPE, None | Some("CreateTime"))
            | ("unclean.leader.election.enable", None | Some("false" | "true")) => {}
            _ if HARMLESS_WORDS.contains(&name) => {}
            _ if HARMLESS_NUMBERS.contains(&name)
                && value.is_none_or(|text| text.trim().parse().is_ok_and(|number: f64| number >= 0.0)) => {}
            _ => return Err(invalid_value()),
        }
        Ok(())
    }

    /// Returns the stream settings to store for the collected changes.
    pub(super) fn settings(&self) -> Outcome<Vec<Setting>> {
        let format_size = |limit: Bound| {
            if let Bound::At(bytes) = limit { format!("{bytes}B") } else { "default".to_owned() }
        };
        let partitions = (self.partitions != self.now.partitions).then(|| self.partitions.to_string());
        let values = [
            ("partitions", partitions),
            ("cleanup-policy", self.policy.clone()),
            ("batch-bytes", self.batch.map(format_size)),
            ("keep", self.keep()?),
        ];
        values
            .into_iter()
            .filter_map(|(name, text)| Some(Setting::parse(name, &text?).map_err(invalid)))
            .collect()
    }

    /// Returns the new value of the stream's `keep` setting (its log retention), or `None` if it does not change.
    fn keep(&self) -> Outcome<Option<String>> {
        let is_delete_policy = match &self.policy {
            Some(policy) => !policy.contains("compact"),
            None => self.now.cleanup == Cleanup::Delete,
        };
        let expiry = if is_delete_policy { expiry_ms(self.now, Cleanup::Delete) } else { None };
        match (self.age_ms, expiry) {
            (Some(Bound::At(age)), Some(expiry)) if age <= expiry => {}
            (Some(Bound::At(_) | Bound::None), Some(expiry)) => {
                return Err(invalid(format!(
                    "{AGE} is at most {expiry} here, because rows expire then, and their records with them"
                )));
            }
            _ => {}
        }
        let stored = self
            .now
            .shown
            .iter()
            .find(|setting| setting.name == "keep")
            .and_then(|setting| setting.stored.as_deref());
        let stored =
            stored.map(|text| Keep::bounds(&text.split(',').flat_map(Keep::parse).collect::<Vec<_>>()));
        // `retention.bytes` is per partition, so the stream's limit scales with the partition count.
        let stored_size = stored.and_then(|(_, size)| size);
        let scaled_size = match stored_size {
            Some(size) if self.partitions != self.now.partitions => {
                Some((size / u64::from(self.now.partitions)).saturating_mul(self.partitions.into()))
            }
            _ => None,
        };
        if self.age_ms.is_none() && self.size.is_none() && scaled_size.is_none() {
            return Ok(None);
        }
        let stored_age = stored.map(|(age, _)| age.map_or(Bound::None, |age| Bound::At(milliseconds(age))));
        let age = self.age_ms.or(stored_age);
        let size = match self.size {
            Some(Bound::At(bytes)) => Bound::At(bytes * u64::from(self.partitions)),
            Some(requested) => requested,
            None => scaled_size.or(stored_size).map_or(Bound::Default, Bound::At),
        };
        let age = match (age.unwrap_or(Bound::Default), size) {
            (Bound::Default, Bound::Default) => return Ok(Some("default".to_owned())),
            (Bound::Default, _) => Keep::bounds(self.general).0,
            (Bound::None, _) => None,
            (Bound::At(age), _) => Some(Duration::from_millis(age)),
        };
        let mut limits = Vec::new();
        if let Some(age) = age {
            limits.push(exact(age));
        }
        // As in Kafka, a topic that sets only `retention.ms` has no size limit.
        if let Bound::At(bytes) = size {
            limits.push(format!("{}B", bytes.max(1)));
        }
        Ok(Some(if limits.is_empty() { "all".to_owned() } else { limits.join(",") }))
    }
}

/// Formats a retention period for the `keep` setting, in the largest unit that represents it exactly.
fn exact(age: Duration) -> String {
    let ms = milliseconds(age);
    let unit = [(86_400_000, "d"), (3_600_000, "h"), (1000, "s")]
        .into_iter()
        .find(|(unit, _)| ms.is_multiple_of(*unit));
    let (unit, name) = unit.unwrap_or((1, "ms"));
    if ms == 0 { "unseen".to_owned() } else { format!("{}{name}", ms / unit) }
}
