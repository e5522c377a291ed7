//! `/v1/events`: changes in the data manager, as server-sent events.
//!
//! Events are numbered, and the latest are kept in a replay buffer, so that a client can resume with `Last-Event-ID`. A
//! new client, or one whose position has left the buffer, first gets a state snapshot. A client that reads too slowly
//! gets `resync`, and should then request the state.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use api::reports::path::PathReport;
use bytes::Bytes;
use data_manager::DataManagerImpl;
use data_manager::data_chunk::{ChunkId, hex_id};
use data_manager::event::Event;
use quantity::milliseconds;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::sync::watch;

/// Keep-alive interval. An idle event stream gets an SSE comment, so that both ends notice a lost connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// Size of the replay buffer for clients that reconnect or read slowly.
const REPLAY_EVENTS_MAX: usize = 4096;

/// Broadcasts events to all `/v1/events` clients.
#[derive(Debug)]
pub(crate) struct EventBus {
    /// The server's start time in Unix milliseconds. Part of each event id, because event numbers restart with the
    /// process.
    pub(crate) started_ms: u64,
    buffer: watch::Sender<ReplayBuffer>,
    /// The latest `overview` event, which summarizes the server's state. Refreshed every second while there are
    /// subscribers.
    pub(crate) overview: watch::Sender<Bytes>,
}

#[derive(Debug, Default)]
struct ReplayBuffer {
    /// The number of the newest event.
    last: u64,
    events: VecDeque<Bytes>,
}

/// The id of a server-sent event: `<run>.<number>`. `run` is the server's start time, and `number` counts the events
/// since then.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EventId {
    run: u64,
    number: u64,
}

impl EventId {
    pub(crate) fn parse(text: &str) -> Option<EventId> {
        let (run, number) = text.trim().split_once('.')?;
        Some(EventId { run: run.parse().ok()?, number: number.parse().ok()? })
    }
}

impl EventBus {
    /// `run` becomes the prefix of every event id. It must differ between server starts, because event numbers restart
    /// with the process.
    pub(crate) fn new(run: u64) -> Arc<EventBus> {
        Arc::new(EventBus {
            started_ms: run,
            buffer: watch::Sender::default(),
            overview: watch::Sender::default(),
        })
    }

    /// Returns a task that publishes the events of a data manager. If a reload has replaced an earlier `DataManagerImpl`, clients
    /// first get a `resync` event, which tells them to request the state again.
    pub(crate) fn publish_manager_events(
        self: &Arc<EventBus>,
        manager: &DataManagerImpl,
    ) -> impl Future<Output = ()> + use<> {
        let mut watch = manager.watch();
        let events = Arc::clone(self);
        if self.buffer.receiver_count() > 0 || self.buffer.borrow().last > 0 {
            self.publish("resync", &json!({ "missed": 0 }));
        }
        async move {
            while let Some(event) = watch.next().await {
                let (name, data) = event_to_json(&event);
                events.publish(name, &data);
            }
        }
    }

    fn publish(&self, name: &str, data: &impl Serialize) {
        self.buffer.send_modify(|buffer| {
            buffer.last += 1;
            if buffer.events.len() == REPLAY_EVENTS_MAX {
                buffer.events.pop_front();
            }
            buffer.events.push_back(encode_event(
                &format!("id: {}.{}\n", self.started_ms, buffer.last),
                name,
                data,
            ));
        });
    }

    /// Returns whether any client subscribes to the periodic `overview` events, which summarize the server's state.
    pub(crate) fn has_overview_subscribers(&self) -> bool {
        self.overview.receiver_count() > 0
    }

    pub(crate) fn publish_overview(&self, overview: &impl Serialize) {
        self.overview.send_replace(encode_event("", "overview", overview));
    }

    /// Subscribes to the events that follow `after`. If some of them have left the replay buffer, the subscription
    /// starts with a snapshot, which `snapshot` encodes given its `id:` line.
    pub(crate) fn subscribe(
        &self,
        after: Option<EventId>,
        snapshot: impl FnOnce(&str) -> Bytes,
    ) -> Subscription {
        let buffer = self.buffer.subscribe();
        let newest = buffer.borrow().last;
        let can_resume = |after: &EventId| {
            after.run == self.started_ms && buffer.borrow().events_after(after.number).is_some()
        };
        if let Some(after) = after.filter(can_resume) {
            return Subscription { snapshot: None, last: after.number, buffer };
        }
        // Events that occur while a new subscriber's state snapshot is built are sent after that snapshot, so none is
        // lost.
        let snapshot = snapshot(&format!("id: {}.{newest}\n", self.started_ms));
        Subscription { snapshot: Some(snapshot), last: newest, buffer }
    }
}

impl ReplayBuffer {
    /// Returns the events after `number`, or `None` if some of them are no longer buffered.
    fn events_after(&self, number: u64) -> Option<impl Iterator<Item = &Bytes>> {
        let missed = usize::try_from(self.last.checked_sub(number)?).ok()?;
        let start = self.events.len().checked_sub(missed)?;
        Some(self.events.range(start..))
    }
}

/// One client's position in the event stream.
pub(crate) struct Subscription {
    /// The state snapshot to send before any event.
    snapshot: Option<Bytes>,
    /// The number of the last event that was sent.
    last: u64,
    buffer: watch::Receiver<ReplayBuffer>,
}

impl Subscription {
    pub(crate) async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(text) = self.snapshot.take().or_else(|| self.next_event()) {
                return Some(text);
            }
            tokio::select! {
                changed = self.buffer.changed() => changed.ok()?,
                () = tokio::time::sleep(KEEP_ALIVE_INTERVAL) => return Some(Bytes::from_static(b":\n\n")),
            }
        }
    }

    /// Returns the next buffered event without waiting, or `resync` if the client has fallen out of the buffer.
    fn next_event(&mut self) -> Option<Bytes> {
        let buffer = self.buffer.borrow_and_update();
        let Some(mut pending) = buffer.events_after(self.last) else {
            let missed = buffer.last - self.last;
            self.last = buffer.last;
            return Some(encode_event("", "resync", &json!({ "missed": missed })));
        };
        let text = pending.next()?.clone();
        self.last += 1;
        Some(text)
    }
}

/// Encodes a server-sent event. Compact JSON has no line breaks, which would end the event early.
pub(crate) fn encode_event(id_line: &str, name: &str, data: &impl Serialize) -> Bytes {
    let data = serde_json::to_string(data).unwrap_or_default();
    format!("{id_line}event: {name}\ndata: {data}\n\n").into()
}

fn event_to_json(event: &Event) -> (&'static str, Value) {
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
        let (name, data) = event_to_json(&event);
        let text = String::from_utf8(encode_event("id: 7\n", name, &data).to_vec()).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(&lines[..2], ["id: 7", "event: failed"]);
        assert!(lines[2].starts_with("data: {") && lines[3..] == [""], "{text}");
    }

    #[test]
    fn who_comes_back_gets_what_he_has_missed_if_all_of_it_is_known() {
        let kept = (8..=10).map(|number| Bytes::from(vec![number])).collect();
        let past = ReplayBuffer { last: 10, events: kept };
        let behind = |number| past.events_after(number).map(|events| events.map(|text| text[0]).collect());
        assert_eq!(behind(10), Some(vec![]));
        assert_eq!(behind(8), Some(vec![9, 10]));
        assert_eq!(behind(7), Some(vec![8, 9, 10]));
        assert_eq!(behind(6), None);
        assert_eq!(behind(11), None, "it is of another run");
        assert_eq!(EventId::parse(" 5.7"), Some(EventId { run: 5, number: 7 }));
        assert_eq!(EventId::parse("x"), None);
    }
}
