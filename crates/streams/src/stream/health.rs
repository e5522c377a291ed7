//! Looks at the log of a stream, applies its rules, and says what needs care.

use std::time::Duration;

use host::locked;

use crate::condition::{Concern, Condition};
use crate::crash::crash_of;
use crate::error::Error;
use crate::log::keep::Keep;
use crate::log::trim::{Trim, trim};
use crate::log::watch;
use crate::stream::{Own, Stream};

/// If a look at the log takes longer than this, its disk hangs.
const LOOK_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Watched {
    conditions: Vec<Condition>,
    /// Set while a look at the log runs.
    since: Option<Duration>,
    /// Why the rules could not be applied the last time.
    pub(super) not_trimmed: Option<Error>,
    /// The size of its log. It is only looked at while the disk is short.
    log_bytes: u64,
}

impl Stream {
    /// Looks at the log and its consumers, and notes what needs care.
    pub fn look(&self) {
        locked(&self.0.watched).since = Some(self.0.log.clock.monotonic());
        let conditions = watch::look(&self.0.log, &self.keep(), &self.0.progress);
        self.0.log.fit_keys();
        let short = self.named().filter(|named| named.site.room.is_short());
        let log_bytes = short.map_or(0, |named| named.site.dir.log_bytes(&named.table));
        let mut watched = locked(&self.0.watched);
        (watched.conditions, watched.since, watched.log_bytes) = (conditions, None, log_bytes);
    }

    /// Returns how much its log and its table take on a disk that is short. A table in a bucket takes nothing. It waits for nothing.
    pub(crate) fn disk_bytes(&self) -> [u64; 2] {
        let local = self.0.own.as_ref().filter(|own| own.named.site.site.store.url().starts_with("file:"));
        [locked(&self.0.watched).log_bytes, local.map_or(0, |own| own.output.sealed_bytes())]
    }

    /// Like [`Stream::look`], and notes a crash as a condition.
    pub(crate) fn take_look(&self) {
        if let Some(crash) = crash_of(|| self.look()) {
            let what = format!("{} cannot be checked: {crash}", self.home().called());
            let mut watched = locked(&self.0.watched);
            (watched.conditions, watched.since) = (vec![Concern::LogFailed.because(what)], None);
        }
    }

    /// Applies the rules for what the log keeps. The stream's health reports a failure.
    pub(crate) fn retain(&self) {
        let (keep, mut kept) = (self.keep(), Ok(()));
        let apply = || kept = self.writer_to_trim().and_then(|writer| Ok(Keep::apply(&keep, &writer)?));
        let crash = if keep.is_empty() { None } else { crash_of(apply) };
        locked(&self.0.watched).not_trimmed = crash.or(kept.err());
    }

    /// Removes old records for a timer, as far as that is possible now. The stream's health reports a crash.
    pub(crate) fn take_trim(&self, arguments: &Trim) {
        if self.is_compacted() {
            return;
        }
        if let Some(crash) =
            crash_of(|| drop(self.writer_to_trim().and_then(|writer| trim(&writer, arguments))))
        {
            locked(&self.0.watched).not_trimmed = Some(crash);
        }
    }

    /// Returns what needs care, as far as the last looks have shown it. It waits for nothing, so it also answers
    /// while a disk or a store hangs.
    pub fn health(&self) -> Vec<Condition> {
        let (home, is_silent) = (self.home().called(), self.is_disk_silent());
        let watched = locked(&self.0.watched);
        let mut conditions = watched.conditions.clone();
        if is_silent {
            conditions = vec![
                Concern::LogAway
                    .because(format!("{home} takes no records, because its disk does not answer")),
            ];
        }
        let is_away = conditions.iter().any(|condition| condition.concern == Concern::LogAway);
        if let Some(why) = watched.not_trimmed.as_ref().filter(|_| !is_away) {
            conditions.push(
                Concern::LogNotTrimmed.because(format!("old records cannot be removed from {home}: {why}")),
            );
        }
        drop(watched);
        conditions.extend(self.outputs().iter().flat_map(|output| output.conditions()));
        match &self.0.own {
            Some(own) => own.with_own_conditions(conditions),
            None => conditions,
        }
    }

    /// Returns whether a look at the log has been waiting for the disk for a long time. It waits for nothing.
    pub(crate) fn is_disk_silent(&self) -> bool {
        let now = self.0.log.clock.monotonic();
        locked(&self.0.watched).since.is_some_and(|since| now.saturating_sub(since) > LOOK_MAX)
    }
}

impl Own {
    fn with_own_conditions(&self, mut of_parts: Vec<Condition>) -> Vec<Condition> {
        let (named, name) = (&self.named, &self.named.name);
        let of_stream = |condition, needs_take_over| Condition {
            stream: Some(name.clone()),
            needs_take_over,
            ..condition
        };
        if let Err(why) = named.expect_not_superseded() {
            return vec![of_stream(Concern::StreamUnreadable.because(why.to_string()), true)];
        }
        // Without the log, everything else fails too, and the advice for that would mislead. It does not count as a log that is
        // away, because that would take the whole daemon out of service.
        if let Some(away) = of_parts.iter().find(|condition| condition.concern == Concern::LogAway) {
            return vec![of_stream(Concern::TableFailing.because(away.what.clone()), true)];
        }
        if let Some(why) = named.deaths.pause() {
            use Concern::{RecordsUnsealed, SealerFailing, SealerStuck, TableFailing, UpkeepFailing};
            let follows = [RecordsUnsealed, SealerFailing, SealerStuck, TableFailing, UpkeepFailing];
            of_parts.retain(|condition| !follows.contains(&condition.concern));
            of_parts.push(Concern::TablePaused.because(why));
        }
        let failing = |what| Concern::UpkeepFailing.because(what);
        let erasure =
            named.erasures.failure().map(|why| failing(format!("records of {name} cannot be erased: {why}")));
        let numbers = named
            .numbers
            .failure()
            .map(|why| failing(format!("the log of {name} cannot get the numbers of its table: {why}")));
        let held = named.in_force().missed_bound.as_ref().map(|bound| {
            Concern::ExpiryHeld.because(format!(
                "no rows of {name} expire, because its own bound has gone missing, and the one for all streams is stricter than its last one ({bound})"
            ))
        });
        let has_other_history = self.output.has_other_history();
        let needs_take_over =
            |concern| has_other_history && matches!(concern, Concern::SealerFailing | Concern::TableFailing);
        let all = erasure.into_iter().chain(numbers).chain(of_parts).chain(held);
        all.map(|condition| of_stream(condition.clone(), needs_take_over(condition.concern))).collect()
    }
}
