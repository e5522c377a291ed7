//! Translates between the settings of a topic and those that its stream stores. Pure.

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

/// These only say how a broker stores records, or how long it has to leave them alone. Any value is true of a stream.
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

/// Clients write the largest number for no bound. What exceeds a hundred years, or a pebibyte, counts as that.
const AGE_MS_MAX: u64 = 100 * 365 * 86_400_000;
const SIZE_MAX: u64 = 1 << 50;

pub(super) const NO_REPLICAS: &str =
    "a daemon has one disk, so more than one replica needs --ack bucket, or else --kafka-accept-replicas";

/// A bound of a topic's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bound {
    Default,
    None,
    At(u64),
}

/// The settings of a topic while a request changes them.
#[derive(Debug)]
pub(super) struct Wishes<'w> {
    now: &'w InForce,
    general: &'w [Keep],
    pub(super) partitions: u32,
    accepts_replicas: bool,
    /// What the request has said of each.
    policy: Option<String>,
    age_ms: Option<Bound>,
    size: Option<Bound>,
    batch: Option<Bound>,
}

fn is_own(in_force: &InForce, name: &str) -> bool {
    in_force.shown.iter().any(|shown| shown.name == name && shown.source == Source::Stream)
}

/// Expiry takes records from the log too, unless applications keep their state there.
fn expiry_ms(in_force: &InForce, cleanup: Cleanup) -> Option<u64> {
    let ages = in_force
        .upkeep
        .expire
        .iter()
        .filter_map(|bound| if let Expiry::Age(age) = bound { Some(milliseconds(*age)) } else { None });
    ages.min().filter(|_| cleanup == Cleanup::Delete)
}

/// Returns the settings of a topic, as they count now.
pub(super) fn of_topic(in_force: &InForce) -> Vec<Config> {
    let ((age, size), has_keep) = (Keep::bounds(&in_force.keep), is_own(in_force, "keep"));
    let age = age.map(milliseconds).into_iter().chain(expiry_ms(in_force, in_force.cleanup)).min();
    let expiring = in_force
        .upkeep
        .expire
        .iter()
        .filter_map(|bound| if let Expiry::Bytes(bytes) = bound { Some(*bytes) } else { None });
    let size = size.into_iter().chain(expiring.filter(|_| in_force.cleanup == Cleanup::Delete)).min();
    let or_none = |bound: Option<u64>| bound.map_or_else(|| "-1".to_owned(), |bound| bound.to_string());
    let all = [
        (POLICY, in_force.cleanup.name().to_owned(), is_own(in_force, "cleanup-policy")),
        (AGE, or_none(age), has_keep),
        (SIZE, or_none(size.map(|size| size / u64::from(in_force.partitions))), has_keep && size.is_some()),
        (
            BATCH,
            in_force.batch_bytes_max.unwrap_or(u64::MAX).min(BATCH_BYTES_MAX as u64).to_string(),
            in_force.batch_bytes_max.is_some(),
        ),
        (TIME_TYPE, "CreateTime".to_owned(), false),
        (IN_STEP, "1".to_owned(), false),
    ];
    all.map(|(name, value, is_own)| Config { name, value, is_own }).into()
}

/// Returns the settings of the broker, whose new topics have so many partitions.
pub(super) fn of_broker(partitions: u32) -> Vec<Config> {
    let all = [
        ("num.partitions", partitions.to_string()),
        ("default.replication.factor", "1".to_owned()),
        ("auto.create.topics.enable", "true".to_owned()),
        ("message.max.bytes", BATCH_BYTES_MAX.to_string()),
    ];
    all.map(|(name, value)| Config { name, value, is_own: false }).into()
}

fn invalid(why: impl Into<String>) -> Refusal {
    Code::InvalidConfig.because(why.into())
}

impl<'w> Wishes<'w> {
    /// `general` has the rules of the streams that store none.
    pub(super) fn new(now: &'w InForce, general: &'w [Keep], accepts_replicas: bool) -> Wishes<'w> {
        Wishes {
            now,
            general,
            partitions: now.partitions,
            accepts_replicas,
            policy: None,
            age_ms: None,
            size: None,
            batch: None,
        }
    }

    /// Takes all settings back that are not named afterwards.
    pub(super) fn begin_anew(&mut self) {
        let default = Some(Bound::Default);
        (self.policy, self.age_ms, self.size, self.batch) =
            (Some("default".to_owned()), default, default, default);
    }

    /// Fails for a setting that would be ignored, because somebody may rely on it.
    pub(super) fn take(&mut self, name: &str, operation: Operation, value: Option<&str>) -> Outcome<()> {
        let value = value.map(str::trim).filter(|_| operation != Operation::Delete);
        let wrong = || invalid(format!("the setting {name:?} cannot be {:?}", value.unwrap_or_default()));
        let bound = |most: u64| match value.map(str::parse::<i64>) {
            None => Ok(Some(Bound::Default)),
            Some(Ok(number @ -1..)) => Ok(Some(
                u64::try_from(number).ok().filter(|number| *number <= most).map_or(Bound::None, Bound::At),
            )),
            Some(_) => Err(wrong()),
        };
        match (name, value) {
            (POLICY, Some(value)) if operation != Operation::Set => {
                let now = self.policy.as_deref().unwrap_or(self.now.cleanup.name());
                let is_named = |text: &str, word: &str| text.split(',').any(|own| own.trim() == word);
                let stays = |word: &&str| {
                    if is_named(value, word) { operation == Operation::Append } else { is_named(now, word) }
                };
                self.policy =
                    Some(["compact", "delete"].into_iter().filter(stays).collect::<Vec<_>>().join(","));
            }
            _ if matches!(operation, Operation::Append | Operation::Subtract) => {
                return Err(invalid(format!("the setting {name:?} is no list")));
            }
            (POLICY, _) => self.policy = Some(value.unwrap_or("default").to_owned()),
            (AGE, _) => self.age_ms = bound(AGE_MS_MAX)?,
            (SIZE, _) => self.size = bound(SIZE_MAX)?,
            (BATCH, _) if bound(BATCH_BYTES_MAX as u64)? == Some(Bound::None) => {
                return Err(invalid(format!("{BATCH} is at most {BATCH_BYTES_MAX}")));
            }
            (BATCH, _) => self.batch = bound(u64::MAX)?,
            (IN_STEP, Some(count)) if count.parse().is_ok_and(|count: u16| count > 1) => {
                return self.accepts_replicas.then_some(()).ok_or_else(|| invalid(NO_REPLICAS));
            }
            (IN_STEP, None | Some("1"))
            | (TIME_TYPE, None | Some("CreateTime"))
            | ("unclean.leader.election.enable", None | Some("false" | "true")) => {}
            _ if HARMLESS_WORDS.contains(&name) => {}
            _ if HARMLESS_NUMBERS.contains(&name)
                && value.is_none_or(|text| text.trim().parse().is_ok_and(|number: f64| number >= 0.0)) => {}
            _ => return Err(wrong()),
        }
        Ok(())
    }

    /// Returns what the stream has to store.
    pub(super) fn settings(&self) -> Outcome<Vec<Setting>> {
        let size = |bound: Bound| {
            if let Bound::At(bytes) = bound { format!("{bytes}B") } else { "default".to_owned() }
        };
        let partitions = Some(self.partitions)
            .filter(|count| *count != self.now.partitions)
            .map(|count| count.to_string());
        let all = [
            ("partitions", partitions),
            ("cleanup-policy", self.policy.clone()),
            ("batch-bytes", self.batch.map(size)),
            ("keep", self.keep()?),
        ];
        all.into_iter()
            .filter_map(|(name, text)| Some(Setting::parse(name, &text?).map_err(invalid)))
            .collect()
    }

    fn keep(&self) -> Outcome<Option<String>> {
        let is_deleting = self
            .policy
            .as_deref()
            .map_or(self.now.cleanup == Cleanup::Delete, |policy| !policy.contains("compact"));
        let expiry = expiry_ms(self.now, Cleanup::Delete).filter(|_| is_deleting);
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
            .find(|shown| shown.name == "keep")
            .and_then(|shown| shown.stored.as_deref());
        let stored =
            stored.map(|text| Keep::bounds(&text.split(',').flat_map(Keep::parse).collect::<Vec<_>>()));
        // The size is for each partition, so it grows with their number.
        let stored_size = stored.and_then(|(_, size)| size);
        let grown = stored_size
            .filter(|_| self.partitions != self.now.partitions)
            .map(|size| (size / u64::from(self.now.partitions)).saturating_mul(self.partitions.into()));
        if (self.age_ms, self.size, grown) == (None, None, None) {
            return Ok(None);
        }
        let age = self
            .age_ms
            .or(stored.map(|(age, _)| age.map_or(Bound::None, |age| Bound::At(milliseconds(age)))));
        let size = match self.size {
            Some(Bound::At(bytes)) => Bound::At(bytes * u64::from(self.partitions)),
            said => said.or(grown.or(stored_size).map(Bound::At)).unwrap_or(Bound::Default),
        };
        let age = match (age.unwrap_or(Bound::Default), size) {
            (Bound::Default, Bound::Default) => return Ok(Some("default".to_owned())),
            (Bound::Default, _) => Keep::bounds(self.general).0,
            (Bound::None, _) => None,
            (Bound::At(age), _) => Some(Duration::from_millis(age)),
        };
        // As in Kafka, an age of its own comes without a bound of size.
        let size = if let Bound::At(bytes) = size { Some(format!("{}B", bytes.max(1))) } else { None };
        let bounds: Vec<_> = age.map(exact).into_iter().chain(size).collect();
        Ok(Some(if bounds.is_empty() { "all".to_owned() } else { bounds.join(",") }))
    }
}

fn exact(age: Duration) -> String {
    let ms = milliseconds(age);
    let unit = [(86_400_000, "d"), (3_600_000, "h"), (1000, "s")]
        .into_iter()
        .find(|(unit, _)| ms.is_multiple_of(*unit));
    let (unit, name) = unit.unwrap_or((1, "ms"));
    if ms == 0 { "unseen".to_owned() } else { format!("{}{name}", ms / unit) }
}
