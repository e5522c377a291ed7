//! Answers a consumer's request for records. A log shows only durable records, so no consumer gets one that a crash could take.

use std::sync::Arc;
use std::time::Duration;

use budget::Share;
use kafka_wire::{Code, Fetched, FetchedTopic, Fetching, Outcome, Question, Wanted};
use streams::{Mark, Stream, Topic};
use tokio::time::{Instant, sleep_until};

use crate::server::kafka::broker::{Caller, refusal};
use crate::server::kafka::scan::{Filling, Part, scan};
use crate::server::kafka::watch::Watch;

/// The most bytes of one response, unless its first record has more.
const RESPONSE_BYTES_MAX: usize = 2 << 20;

/// The longest wait for records.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// A consumer that wants more bytes than there are gets them read again at most this often.
const READ_AGAIN_AFTER: Duration = Duration::from_millis(20);

/// One topic of a request.
struct Asked {
    stream: Outcome<Stream>,
    partitions: Vec<(i32, Wanted)>,
}

/// What it gets for the partitions of one topic, and for all topics.
type Answers = Vec<(i32, Outcome<Fetched>)>;
type Found = Vec<Arc<FetchedTopic>>;

fn bytes(count: i32) -> usize {
    count.try_into().unwrap_or(0)
}

/// Returns records as soon as there are enough, or when the wait is over. `share` gets the memory that they take.
pub(super) async fn fetch(
    (caller, watch): (&Caller, &mut Watch),
    fetching: Fetching,
    share: &mut Share,
) -> Found {
    let Fetching { wait_ms, bytes_min, bytes_max, topics } = fetching;
    let until = Instant::now() + Duration::from_millis(wait_ms.try_into().unwrap_or(0)).min(WAIT_MAX);
    let room = &caller.broker.daemon.budget.answers;
    watch.tidy(&caller.sender.rights);
    let found = loop {
        let filling = Filling::new(room, std::mem::take(share), bytes(bytes_max).min(RESPONSE_BYTES_MAX));
        let (found, filling) = read_all((caller, watch), &topics, filling).await;
        let (written, has_failed) =
            (filling.written, found.iter().flat_map(|topic| &topic.1).any(|(_, part)| part.is_err()));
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
            () = watch.any_change() => {}
            () = sleep_until(until) => {}
        }
    };
    watch.tidy(&caller.sender.rights);
    found
}

/// Only topics with new records need a thread.
async fn read_all(
    (caller, watch): (&Caller, &mut Watch),
    topics: &[Question],
    mut filling: Filling,
) -> (Found, Filling) {
    let mut unread = Vec::new();
    let at_once = |(place, question): (usize, &Question)| {
        watch.quiet(question).unwrap_or_else(|| {
            let name = question.topic();
            let stream = caller.stream_to_read(name).inspect(|stream| watch.begin(name, stream));
            let asked = Asked { stream, partitions: question.partitions() };
            let Some(answers) = asked.at_once(caller) else {
                unread.push((place, name.to_owned(), asked));
                return Arc::default();
            };
            let answers = Arc::new((name.to_owned(), answers));
            watch.keep(question, &answers);
            answers
        })
    };
    let mut found: Found = topics.iter().enumerate().map(at_once).collect();
    if unread.is_empty() {
        return (found, filling);
    }
    let read = move |caller: &Caller| {
        for (place, name, asked) in unread {
            if let Some(own) = found.get_mut(place) {
                *own = Arc::new((name, asked.read(caller, &mut filling)));
            }
        }
        (found, filling)
    };
    caller.in_thread(read).await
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
        let found = self.stream.clone().and_then(|stream| {
            let failed = |error| caller.told(refusal(error));
            Ok((stream.topic().map_err(failed)?, stream.erased_records().map_err(failed)?, stream))
        });
        let (topic, erased, stream) = match found {
            Ok(found) => found,
            Err(refused) => {
                return self.partitions.iter().map(|(number, _)| (*number, Err(refused.clone()))).collect();
            }
        };
        let mut parts = self.parts(caller, &stream, &topic);
        let mut open: Vec<_> = parts.iter_mut().flatten().filter(|part| part.is_open).collect();
        scan(&topic, &erased, &mut open, filling);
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
