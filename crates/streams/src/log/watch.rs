//! `Watch`: looks at a log again and again, and finds out from its progress what needs care.

use std::sync::Mutex;
use std::time::Duration;

use chunk_store::{is_relay, is_sealer};
use host::locked;
use quantity::counted;
use rtrans::{ConsumerStatus, Error, Log, TransId};

use crate::condition::{Concern, Condition};
use crate::log::group_name::is_of_group;
use crate::log::keep::Keep;
use crate::log::stream_log::{Opened, StreamLog};
use crate::progress::Progress;

/// How long a relay may stand still with records to send, and a consumer with records that the log is not to keep.
const PATIENCE: Duration = Duration::from_secs(10);

/// How long any other consumer may stand still with records to read.
const CONSUMER_PATIENCE: Duration = Duration::from_mins(5);

/// The most consumers that one condition names.
const NAMED_MAX: usize = 5;

/// Returns the conditions of a log, and notes the positions of its consumers. May wait for the disk.
pub(crate) fn look(log: &StreamLog, keep: &[Keep], progress: &Mutex<Progress>) -> Vec<Condition> {
    let (home, now) = (log.home.called(), log.clock.monotonic());
    let failed = |error| Concern::LogFailed.because(format!("{home} takes no records: {error}"));
    let looked = log.opened().and_then(|opened| Ok((opened.reader.consumers()?, opened)));
    let (consumers, opened) = match looked {
        Ok(looked) => looked,
        Err(error @ Error::Poisoned(_)) => return vec![failed(error)],
        Err(error) => {
            return vec![Concern::LogAway.because(format!("{home} cannot be read: {error}"))];
        }
    };
    let still: Vec<(ConsumerStatus, Duration)> = {
        let mut progress = locked(progress);
        progress.note(&consumers, now);
        consumers.iter().map(|consumer| (consumer.clone(), progress.still_for(consumer, now))).collect()
    };
    let mut conditions = stuck(log, &opened, keep, still);
    // A replica that is only read here is as it should be.
    let refusal =
        || opened.reader.expect_first().err().filter(|_| log.was_written()).or_else(|| refusal(log));
    match opened.writer.as_ref().and_then(Log::failure).or_else(refusal) {
        Some(Error::DiskFull(_)) => {
            let slowest =
                consumers.iter().filter(|consumer| consumer.lag > 0).max_by_key(|consumer| consumer.lag);
            let held = slowest
                .map(|one| format!(", and the consumer {} keeps {}", one.name, counted(one.lag, "record")));
            let what =
                format!("there is no room for records on the disk of {home}{}", held.unwrap_or_default());
            conditions.insert(0, Concern::LogFull.because(what));
        }
        Some(error) => conditions.insert(0, failed(error)),
        None => {}
    }
    conditions
}

/// Returns why the last append failed, unless the cause is seen to be gone.
fn refusal(log: &StreamLog) -> Option<Error> {
    let refusal = log.refusal.load_full()?;
    let is_over = match refusal.free_bytes_min {
        Some(needed) => log.home.free_bytes().is_some_and(|free| free >= needed),
        None => {
            !matches!(refusal.error, Error::DiskFull(_))
                && log.writer().is_ok_and(|writer| writer.failure().is_none())
        }
    };
    if is_over {
        log.refusal.store(None);
    }
    (!is_over).then(|| refusal.error.clone())
}

/// Returns the conditions for relays and consumers that stand still. A sealer may wait for a chunk to fill, so
/// its dataset knows better whether it is stuck.
fn stuck(
    log: &StreamLog,
    opened: &Opened,
    keep: &[Keep],
    mut still: Vec<(ConsumerStatus, Duration)>,
) -> Vec<Condition> {
    still.retain(|(consumer, time)| *time >= PATIENCE && !is_sealer(&opened.reader, &consumer.name));
    let (relays, mut others): (Vec<_>, Vec<_>) =
        still.into_iter().partition(|(one, _)| is_relay(&opened.reader, &one.name));
    let writer = opened.writer.as_ref().filter(|_| !others.is_empty());
    let wanted = writer
        .and_then(|writer| Keep::first_wanted(keep, writer).ok()?)
        .filter(|first| *first > opened.reader.first_id());
    let holds_back = |consumer: &ConsumerStatus| Some(TransId::after(consumer.position)) < wanted;
    // Many groups read only once, and they expire by themselves.
    others.retain(|(one, time)| (*time >= CONSUMER_PATIENCE && !is_of_group(&one.name)) || holds_back(one));
    let home = log.home.called();
    let relays = relays.iter().map(|(relay, _)| {
        let what = format!(
            "the relay {} of {home} confirms no records, so they are on this machine alone",
            relay.name
        );
        Concern::RelayStuck.because(what)
    });
    let others = others.iter().take(NAMED_MAX).map(|(consumer, _)| {
        let effect = if holds_back(consumer) { ", so the log keeps more than it should" } else { "" };
        let what = format!("the consumer {} of {home} has stopped reading{effect}", consumer.name);
        Condition { consumer: Some(consumer.name.clone()), ..Concern::ConsumerStuck.because(what) }
    });
    relays.chain(others).collect()
}
