//! Answers a consumer's request for records. A log shows only durable records, so no consumer gets one that a crash could take.

use std::sync::Arc;
use std::time::Duration;

use budget::Share;
use futures_util::FutureExt;
use futures_util::future::select_all;
use kafka_wire::{Code, Fetched, Fetching, Outcome, Topics, Wanted};
use streams::{Mark, Stream, Topic};
use tokio::sync::watch::Receiver;
use tokio::time::{Instant, sleep_until};

use crate::server::kafka::broker::{Caller, refusal};
use crate::server::kafka::scan::{Filling, Part, scan};

/// The most bytes of one response, unless its first record has more.
const RESPONSE_BYTES_MAX: usize = 2 << 20;

/// The longest wait for records.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// A consumer that wants more bytes than there are gets them read again at most this often.
const READ_AGAIN_AFTER: Duration = Duration::from_millis(20);

type Answers = Vec<(i32, Outcome<Fetched>)>;

/// One topic of a request.
struct Asked {
    stream: Outcome<Stream>,
    partitions: Vec<(i32, Wanted)>,
}

/// What a waiting request knows of one topic, so that a change of another one does not make it look again.
struct Watched {
    changes: Option<Receiver<()>>,
    /// Its answers, if they have no records.
    known: Option<Answers>,
}

fn bytes(count: i32) -> usize {
    count.try_into().unwrap_or(0)
}

/// Returns records as soon as there are enough, or when the wait is over. `share` gets the memory that they take.
pub(super) async fn fetch(
    caller: &Caller,
    fetching: Fetching,
    share: &mut Share,
) -> Topics<Outcome<Fetched>> {
    let Fetching { wait_ms, bytes_min, bytes_max, topics } = fetching;
    let until = Instant::now() + Duration::from_millis(wait_ms.try_into().unwrap_or(0)).min(WAIT_MAX);
    let (asked, names): (Vec<_>, Vec<_>) = topics
        .into_iter()
        .map(|(name, partitions)| (Asked { stream: caller.stream_to_read(&name), partitions }, name))
        .unzip();
    let (asked, room) = (Arc::new(asked), &caller.broker.daemon.budget.answers);
    let mut watched: Vec<_> = asked.iter().map(Watched::new).collect();
    let read = loop {
        watched.iter_mut().zip(asked.iter()).for_each(|(watched, one)| watched.look(one, caller));
        let filling = Filling::new(room, std::mem::take(share), bytes(bytes_max).min(RESPONSE_BYTES_MAX));
        let (found, filling) = read_all(caller, (&asked, &watched), filling).await;
        let known = watched.iter().filter_map(|one| one.known.as_ref());
        let has_failed = known.chain(&found).flatten().any(|(_, part)| part.is_err());
        let written = filling.written;
        if let Some(lacking) = filling.lacks.filter(|_| written == 0) {
            drop(filling);
            // A consumer that gets no records asks again.
            match room.grow(share, lacking).await {
                Ok(()) => continue,
                Err(_) => break found,
            }
        }
        if written >= bytes(bytes_min) || filling.is_cut || has_failed || Instant::now() >= until {
            *share = filling.share;
            break found;
        }
        drop((found, filling));
        if written > 0 {
            sleep_until(until.min(Instant::now() + READ_AGAIN_AFTER)).await;
        }
        tokio::select! {
            () = any_change(&mut watched) => {}
            () = sleep_until(until) => {}
        }
    };
    let mut read = read.into_iter();
    let found = watched.into_iter().map(|one| one.known.or_else(|| read.next()).unwrap_or_default());
    names.into_iter().zip(found).collect()
}

async fn any_change(watched: &mut [Watched]) {
    let changes = watched.iter_mut().enumerate().filter_map(|(place, one)| {
        let changed = one.changes.as_mut()?.changed();
        Some(Box::pin(changed.map(move |changed| changed.map(|()| place))))
    });
    let place = match Vec::from_iter(changes) {
        none if none.is_empty() => None,
        changes => select_all(changes).await.0.ok(),
    };
    match place.and_then(|place| watched.get_mut(place)) {
        // The wait has marked this change as seen.
        Some(changed) => changed.known = None,
        // A stream that was removed has no more changes.
        None => std::future::pending().await,
    }
}

/// Reads the topics whose answers are not known, in their order. Only they need a thread.
async fn read_all(
    caller: &Caller,
    (asked, watched): (&Arc<Vec<Asked>>, &[Watched]),
    mut filling: Filling,
) -> (Vec<Answers>, Filling) {
    let places: Vec<_> =
        watched.iter().enumerate().filter(|(_, one)| one.known.is_none()).map(|(place, _)| place).collect();
    if places.is_empty() {
        return (Vec::new(), filling);
    }
    let asked = Arc::clone(asked);
    let read = move |caller: &Caller| {
        let found = places.iter().filter_map(|place| Some(asked.get(*place)?.read(caller, &mut filling)));
        (found.collect(), filling)
    };
    caller.in_thread(read).await
}

impl Watched {
    fn new(asked: &Asked) -> Watched {
        Watched { changes: asked.stream.as_ref().ok().map(Stream::changes), known: None }
    }

    /// A change is marked as seen before the topic is looked at, so that a later one ends the next wait.
    fn look(&mut self, asked: &Asked, caller: &Caller) {
        if let Some(changes) = self.changes.as_mut().filter(|own| own.has_changed().unwrap_or(true)) {
            changes.mark_unchanged();
            self.known = None;
        }
        if self.known.is_none() {
            self.known = asked.at_once(caller);
        }
    }
}

impl Asked {
    fn at_once(&self, caller: &Caller) -> Option<Answers> {
        let stream = match &self.stream {
            Ok(stream) => stream,
            Err(refused) => {
                return Some(
                    self.partitions.iter().map(|(number, _)| (*number, Err(refused.clone()))).collect(),
                );
            }
        };
        let topic = stream.topic_at_once()?;
        let parts = self.parts(caller, stream, &topic);
        parts.iter().flatten().all(|part| !part.is_open).then(|| self.answers(caller, &topic, parts))
    }

    /// It blocks the thread.
    fn read(&self, caller: &Caller, filling: &mut Filling) -> Answers {
        let found = self
            .stream
            .clone()
            .and_then(|stream| Ok((stream.topic().map_err(|error| caller.told(refusal(error)))?, stream)));
        let (topic, stream) = match found {
            Ok(found) => found,
            Err(refused) => {
                return self.partitions.iter().map(|(number, _)| (*number, Err(refused.clone()))).collect();
            }
        };
        let mut parts = self.parts(caller, &stream, &topic);
        let mut open: Vec<_> = parts.iter_mut().flatten().filter(|part| part.is_open).collect();
        scan(&topic, &mut open, filling);
        if let Some(furthest) = open.iter().map(|part| part.from.id()).max() {
            stream.note_got(&topic, furthest);
        }
        if topic.partitions > 1 {
            open.dedup_by_key(|part| part.from.id());
            stream.remember(&topic, open.iter().map(|part| Mark::clone(&part.from)).collect());
        }
        self.answers(caller, &topic, parts)
    }

    fn parts(&self, caller: &Caller, stream: &Stream, topic: &Topic) -> Vec<Outcome<Part>> {
        let part = |(number, wanted): &(i32, Wanted)| {
            let partition = caller.partition_among(stream, topic.partitions, *number)?;
            // The client then asks where its epoch has ended, and so learns of records that it has read and that are gone.
            if wanted.epoch.is_some_and(|epoch| epoch < topic.first_epoch) {
                return Err(Code::FencedLeaderEpoch.because("the topic has a later epoch"));
            }
            let offsets = topic.offsets(partition);
            let offset = u64::try_from(wanted.offset)
                .ok()
                .filter(|offset| (offsets.start..=offsets.end).contains(offset));
            let offset =
                offset.ok_or_else(|| Code::OffsetOutOfRange.because("the partition has no such offset"))?;
            let part = Part::new(topic, partition, offset, bytes(wanted.bytes_max));
            stream.note_reading(&caller.alive, partition, part.from.id());
            Ok(part)
        };
        self.partitions.iter().map(part).collect()
    }

    fn answers(&self, caller: &Caller, topic: &Topic, parts: Vec<Outcome<Part>>) -> Answers {
        let answer = |part: Part| {
            part.failure.map_or(Ok(()), |refused| Err(caller.told(refused)))?;
            let offsets = topic.offsets(part.partition);
            Ok(Fetched {
                start: offsets.start.cast_signed(),
                end: offsets.end.cast_signed(),
                records: part.writer.finish(),
            })
        };
        self.partitions
            .iter()
            .zip(parts)
            .map(|((number, _), part)| (*number, part.and_then(answer)))
            .collect()
    }
}
