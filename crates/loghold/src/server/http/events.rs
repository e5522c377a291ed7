//! `/v1/events`: changes in the hold (the chunk cache), as server-sent events.
//!
//! Events are numbered, and the latest are kept in a replay buffer, so that a client can resume with `Last-Event-ID`. A
//! new client, or one whose position has left the buffer, first gets a state snapshot. A client that reads too slowly
//! gets `resync`, and should then request the state.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use data_manager::Hold;
use data_manager::data_chunk::{ChunkId, hex_id};
use data_manager::event::Event;
use quantity::milliseconds;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::reports::path::PathReport;

/// Keep-alive interval. An idle event stream gets an SSE comment, so that both ends notice a lost connection.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Size of the replay buffer for clients that reconnect or read slowly.
const KEPT_MAX: usize = 4096;

/// Broadcasts events to all `/v1/events` clients.
#[derive(Debug)]
pub(super) struct Events {
    /// The server's start time in Unix milliseconds. Part of each event id, because event numbers restart with the
    /// process.
    pub(super) run: u64,
    past: watch::Sender<Past>,
    /// The latest `overview` event. Refreshed every second while there are subscribers.
    pub(super) overview: watch::Sender<Bytes>,
}

#[derive(Debug, Default)]
struct Past {
    /// The number of the newest event.
    last: u64,
    kept: VecDeque<Bytes>,
}

/// The id of a server-sent event: `<run>.<number>`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Place {
    run: u64,
    number: u64,
}

impl Place {
    pub(super) fn parse(text: &str) -> Option<Place> {
        let (run, number) = text.trim().split_once('.')?;
        Some(Place { run: run.parse().ok()?, number: number.parse().ok()? })
    }
}

impl Events {
    /// `run` must differ between server starts.
    pub(super) fn new(run: u64) -> Arc<Events> {
        Arc::new(Events { run, past: watch::Sender::default(), overview: watch::Sender::default() })
    }

    /// Returns a task that publishes the events of a hold. If a reload has replaced an earlier hold, clients first get
    /// `resync`.
    pub(super) fn follow(self: &Arc<Events>, hold: &Hold) -> impl Future<Output = ()> + use<> {
        let mut watch = hold.watch();
        let events = Arc::clone(self);
        if self.past.receiver_count() > 0 || self.past.borrow().last > 0 {
            self.tell("resync", &json!({ "missed": 0 }));
        }
        async move {
            while let Some(event) = watch.next().await {
                let (name, data) = described(&event);
                events.tell(name, &data);
            }
        }
    }

    fn tell(&self, name: &str, data: &impl Serialize) {
        self.past.send_modify(|buffer| {
            buffer.last += 1;
            if buffer.kept.len() == KEPT_MAX {
                buffer.kept.pop_front();
            }
            buffer.kept.push_back(written(&format!("id: {}.{}\n", self.run, buffer.last), name, data));
        });
    }

    /// Returns whether any client subscribes to overviews.
    pub(super) fn is_watched(&self) -> bool {
        self.overview.receiver_count() > 0
    }

    pub(super) fn show(&self, overview: &impl Serialize) {
        self.overview.send_replace(written("", "overview", overview));
    }

    /// Subscribes to the events that follow `after`. If some of them have left the replay buffer, the subscription
    /// starts with a snapshot, which `snapshot` encodes given its `id:` line.
    pub(super) fn reader(&self, after: Option<Place>, snapshot: impl FnOnce(&str) -> Bytes) -> Reader {
        let buffer = self.past.subscribe();
        let newest = buffer.borrow().last;
        let can_resume =
            |after: &Place| after.run == self.run && buffer.borrow().behind(after.number).is_some();
        if let Some(after) = after.filter(can_resume) {
            return Reader { state: None, last: after.number, past: buffer };
        }
        // Events that occur while the snapshot is built are sent after it, so none is lost.
        let snapshot = snapshot(&format!("id: {}.{newest}\n", self.run));
        Reader { state: Some(snapshot), last: newest, past: buffer }
    }
}

impl Past {
    /// Returns the events after `number`, or `None` if some of them are no longer buffered.
    fn behind(&self, number: u64) -> Option<impl Iterator<Item = &Bytes>> {
        let missed = usize::try_from(self.last.checked_sub(number)?).ok()?;
        let start = self.kept.len().checked_sub(missed)?;
        Some(self.kept.range(start..))
    }
}

/// One client's position in the event stream.
pub(super) struct Reader {
    /// The state snapshot to send before any event.
    state: Option<Bytes>,
    /// The number of the last event that was sent.
    last: u64,
    past: watch::Receiver<Past>,
}

impl Reader {
    pub(super) async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(text) = self.state.take().or_else(|| self.next_event()) {
                return Some(text);
            }
            tokio::select! {
                changed = self.past.changed() => changed.ok()?,
                () = tokio::time::sleep(SILENCE_MAX) => return Some(Bytes::from_static(b":\n\n")),
            }
        }
    }

    /// Returns the next buffered event without waiting, or `resync` if the client has fallen out of the buffer.
    fn next_event(&mut self) -> Option<Bytes> {
        let buffer = self.past.borrow_and_update();
        let Some(mut pending) = buffer.behind(self.last) else {
            let missed = buffer.last - self.last;
            self.last = buffer.last;
            return Some(written("", "resync", &json!({ "missed": missed })));
        };
        let text = pending.next()?.clone();
        self.last += 1;
        Some(text)
    }
}

/// Encodes a server-sent event. Compact JSON has no line breaks, which would end the event early.
pub(super) fn written(id_line: &str, name: &str, data: &impl Serialize) -> Bytes {
    let data = serde_json::to_string(data).unwrap_or_default();
    format!("{id_line}event: {name}\ndata: {data}\n\n").into()
}

fn described(event: &Event) -> (&'static str, Value) {
    let chunk = |id: &ChunkId| json!({ "id": hex_id(id) });
    match event {
        Event::Queued(id) => ("queued", chunk(id)),
        Event::Started(id) => ("started", chunk(id)),
        Event::Ready(id) => ("ready", chunk(id)),
        Event::Failed { id, reason, next_try } => {
            let next_try = next_try.map(milliseconds);
            ("failed", json!({ "id": hex_id(id), "reason": reason, "next_try_ms": next_try }))
        }
        Event::Hidden(id) => ("hidden", chunk(id)),
        Event::Removed(id) => ("removed", chunk(id)),
        Event::Quarantined { id, reason } => ("quarantined", json!({ "id": hex_id(id), "reason": reason })),
        Event::LeaseEnded(name) => ("lease_ended", json!({ "name": name })),
        Event::Applied(assignment) => ("applied", json!({ "assignment": assignment })),
        Event::Paused { data_dir, reason, until_restart } => {
            let path = json!(PathReport::new(data_dir));
            ("paused", json!({ "data_dir": path, "reason": reason, "until_restart": until_restart }))
        }
        Event::Resumed(data_dir) => ("resumed", json!({ "data_dir": PathReport::new(data_dir) })),
        Event::Lagged(missed) => ("resync", json!({ "missed": missed })),
        _ => ("other", Value::Null),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_one_line_of_json_whatever_it_tells() {
        let event = Event::Failed { id: [1; 32], reason: "a\n\nevent: ready".to_owned(), next_try: None };
        let (name, data) = described(&event);
        let text = String::from_utf8(written("id: 7\n", name, &data).to_vec()).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(&lines[..2], ["id: 7", "event: failed"]);
        assert!(lines[2].starts_with("data: {") && lines[3..] == [""], "{text}");
    }

    #[test]
    fn who_comes_back_gets_what_he_has_missed_if_all_of_it_is_known() {
        let kept = (8..=10).map(|number| Bytes::from(vec![number])).collect();
        let past = Past { last: 10, kept };
        let behind = |number| past.behind(number).map(|events| events.map(|text| text[0]).collect());
        assert_eq!(behind(10), Some(vec![]));
        assert_eq!(behind(8), Some(vec![9, 10]));
        assert_eq!(behind(7), Some(vec![8, 9, 10]));
        assert_eq!(behind(6), None);
        assert_eq!(behind(11), None, "it is of another run");
        assert_eq!(Place::parse(" 5.7"), Some(Place { run: 5, number: 7 }));
        assert_eq!(Place::parse("x"), None);
    }
}
