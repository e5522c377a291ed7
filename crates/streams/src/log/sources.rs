//! Deduplication by source: an append says which records of which files it has, and the log stores that in the same
//! write. A load can therefore continue after any interruption, long after its idempotency keys were evicted.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use rtrans::{AppendKey, Batch, Log, SourceKey, Sources, TypeNo};
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::error::{Error, WrongLog};
use crate::log::append::{Append, Appended};
use crate::log::append_meter::AppendMeter;
use crate::task::blocking;

/// How many resumed sources are tracked. An entry matters only while a request of an interrupted load is in flight.
const RESUMED_MAX: usize = 1024;

/// Consecutive records of an append that come from one source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourcePart {
    /// The source.
    pub key: SourceKey,
    /// How many records of the source precede these.
    pub start: u64,
    /// How many records they are.
    pub count: u64,
    /// What happens to those that the stream already has.
    pub mode: LoadMode,
    /// An earlier version of the source, and how many of its first records this source has too.
    pub earlier: Option<(SourceKey, u64)>,
}

/// What an append does with the records of a source that the stream already has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadMode {
    /// They are skipped.
    Resume,
    /// The stream had none when this load began. They are appended again, unless the load has been resumed since: then
    /// this is a late request of a client that was killed.
    First,
    /// They are appended again.
    Again,
}

/// Orders the appends of one log that have sources, so that each sees the progress of all earlier ones.
#[derive(Clone, Debug, Default)]
pub(crate) struct SourceAppender {
    /// The sources that were resumed last. Locked from the check of an append until it is written.
    resumed: Arc<Mutex<VecDeque<SourceKey>>>,
}

/// What to do with the records of one [`SourcePart`].
#[derive(Debug, PartialEq, Eq)]
struct PartPlan {
    /// How many of its first records are left out.
    skipped: u64,
    /// The numbers of its last records, which advance the source.
    advanced: Range<u64>,
}

impl SourceAppender {
    /// Keeps appends with sources waiting, so that a rollback cannot come between their check and their write.
    pub(crate) async fn pause(&self) -> OwnedMutexGuard<VecDeque<SourceKey>> {
        Arc::clone(&self.resumed).lock_owned().await
    }

    /// Appends those records that the modes of their parts do not skip, together with the progress of their sources.
    pub(crate) async fn append(
        &self,
        log: &Log,
        append: &Append,
        key: AppendKey,
        mut meter: AppendMeter,
    ) -> Result<Appended, Error> {
        let mut resumed = self.resumed.lock().await;
        let reader = log.reader().clone();
        let sources = blocking(move || Ok::<_, Error>(reader.sources()?)).await?;
        let plans = append.sources.iter().map(|part| part.plan(&sources, resumed.contains(&part.key)));
        let plans = plans.collect::<Result<Vec<_>, _>>()?;
        // The write would have to copy all sources while this snapshot shares them.
        drop(sources);

        let mut records = append.records()?.into_iter();
        let mut batch = Batch::new().level(append.level).key(key);
        let mut kept = 0;
        for (part, plan) in append.sources.iter().zip(plans) {
            let mut first_advanced = kept;
            for (index, record) in (0..part.count).zip(&mut records) {
                if index < plan.skipped {
                    meter.bytes = meter.bytes.saturating_sub(record.len());
                    continue;
                }
                batch = batch.push(TypeNo(append.type_no), record);
                kept += 1;
                if part.start + index < plan.advanced.start {
                    first_advanced = kept;
                }
            }
            batch = batch.source(part.key, plan.advanced, first_advanced..kept);
            if part.mode == LoadMode::Resume && !resumed.contains(&part.key) {
                let is_full = resumed.len() == RESUMED_MAX;
                resumed.pop_front_if(|_| is_full);
                resumed.push_back(part.key);
            }
        }
        let ticket = log.enqueue(&batch).await?;
        meter.track(ticket).await
    }
}

impl SourcePart {
    fn plan(&self, sources: &Sources, was_resumed: bool) -> Result<PartPlan, Error> {
        let end = self.start + self.count;
        let own = sources.progress(&self.key);
        if own.is_doubtful {
            return match self.mode {
                LoadMode::Resume => Err(WrongLog::SourceGap.into()),
                _ if self.start == 0 => Ok(PartPlan { skipped: 0, advanced: 0..end }),
                _ => Ok(PartPlan { skipped: 0, advanced: end..end }),
            };
        }
        let inherited = self.earlier.map_or(0, |(key, shared)| {
            let earlier = sources.progress(&key);
            if earlier.is_doubtful { 0 } else { earlier.records.min(shared) }
        });
        let known = own.records.max(inherited);
        if known < self.start {
            return Err(WrongLog::SourceGap.into());
        }
        let first_new = known.min(end);
        let skips_known = self.mode == LoadMode::Resume || (self.mode == LoadMode::First && was_resumed);
        Ok(PartPlan {
            skipped: if skips_known { first_new - self.start } else { 0 },
            advanced: first_new..end,
        })
    }
}

/// Checks that the parts of an append cover exactly its records, and that each source has only one.
pub(crate) fn validate_parts(append: &Append) -> Result<(), Error> {
    let parts = &append.sources;
    if parts.is_empty() {
        return Ok(());
    }
    let invalid = |reason: &str| Err(Error::Invalid(format!("an append with sources {reason}")));
    if append.key.is_none() || append.expected_last.is_some() || append.sequence.is_some() {
        return invalid("needs an idempotency key, and allows no other precondition");
    }
    let total = parts.iter().try_fold(0, |total: u64, part| {
        part.start.checked_add(part.count)?;
        total.checked_add(part.count)
    });
    if total != Some(append.record_count()? as u64) {
        return invalid("must count each of its records once");
    }
    let mut keys: Vec<SourceKey> = parts.iter().map(|part| part.key).collect();
    keys.sort_unstable();
    keys.dedup();
    if keys.len() < parts.len() {
        return invalid("may name each source only once");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use host::Clock;
    use host::sim::SimDisk;

    use super::*;
    use crate::log::append::BodyFormat;

    const FILE: SourceKey = SourceKey([1; 40]);

    struct Fixture {
        log: Log,
        appender: SourceAppender,
    }

    impl Fixture {
        fn new() -> Fixture {
            let log = Log::open_on(&SimDisk::new(1).disk(), &Clock::system(), rtrans::Options::default());
            Fixture { log: log.unwrap(), appender: SourceAppender::default() }
        }

        /// Sends records that are their own numbers, and returns how many were appended.
        async fn send(&self, part: SourcePart) -> Result<u64, Error> {
            let lines: Vec<_> =
                (part.start..part.start + part.count).map(|number| number.to_string()).collect();
            let append =
                Append { format: BodyFormat::Lines, sources: vec![part], ..Append::new(lines.join("\n")) };
            let meter = AppendMeter {
                ingest_rate: Arc::new((std::sync::Mutex::default(), Clock::system())),
                bytes: 0,
            };
            let key = AppendKey { key: [0; 16], digest: 0 };
            Ok(self.appender.append(&self.log, &append, key, meter).await?.records)
        }

        fn records(&self) -> String {
            self.log.scan(..).map(|record| String::from_utf8(record.unwrap().bytes).unwrap()).collect()
        }
    }

    fn part(mode: LoadMode, numbers: Range<u64>) -> SourcePart {
        SourcePart {
            key: FILE,
            start: numbers.start,
            count: numbers.end - numbers.start,
            mode,
            earlier: None,
        }
    }

    #[tokio::test]
    async fn a_late_request_of_a_killed_client_adds_no_duplicate_after_a_resume() {
        let fixture = Fixture::new();
        assert_eq!(fixture.send(part(LoadMode::First, 0..2)).await.unwrap(), 2);
        assert_eq!(fixture.send(part(LoadMode::Resume, 1..4)).await.unwrap(), 2);
        assert_eq!(fixture.send(part(LoadMode::First, 2..5)).await.unwrap(), 1);
        assert_eq!(fixture.send(part(LoadMode::Resume, 4..5)).await.unwrap(), 0);
        assert_eq!(fixture.records(), "01234");
    }

    #[tokio::test]
    async fn loads_without_resume_append_everything_and_advance_the_source_once() {
        let fixture = Fixture::new();
        for sent in [part(LoadMode::First, 0..2), part(LoadMode::First, 0..3), part(LoadMode::Again, 0..1)] {
            fixture.send(sent).await.unwrap();
        }
        assert_eq!(fixture.records(), "010120");
        assert_eq!(fixture.log.reader().sources().unwrap().progress(&FILE).records, 3);
        fixture.log.truncate_after(rtrans::TransId::new(4)).unwrap();
        assert_eq!(fixture.log.reader().sources().unwrap().progress(&FILE).records, 2);
    }

    #[tokio::test]
    async fn records_after_a_gap_are_rejected_unless_an_earlier_version_fills_it() {
        let fixture = Fixture::new();
        fixture.send(part(LoadMode::First, 0..3)).await.unwrap();
        for mode in [LoadMode::Resume, LoadMode::First, LoadMode::Again] {
            assert_matches!(fixture.send(part(mode, 4..5)).await, Err(Error::WrongLog(WrongLog::SourceGap)));
        }
        let grown = |shared| SourcePart {
            key: SourceKey([2; 40]),
            earlier: Some((FILE, shared)),
            ..part(LoadMode::Resume, 2..5)
        };
        assert!(fixture.send(grown(1)).await.is_err());
        assert_eq!(fixture.send(grown(9)).await.unwrap(), 2);
        assert_eq!(fixture.records(), "01234");
    }
}
