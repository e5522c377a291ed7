//! `ActiveReaders`: tracks the fetch positions of Kafka connections, which may have no committed offset or be ahead of
//! it.
//!
//! Compaction uses the positions to spare records that a connection is still reading. They also show where a
//! group reads a partition for which it has committed nothing.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, Weak};
use std::time::Duration;

use host::locked;
use rtrans::TransId;

use crate::stream::NamedStream;
use crate::stream::topics::topic::Topic;

/// A connection that has not fetched for this long no longer counts as reading. This is Kafka's default
/// `max.poll.interval.ms`.
const READER_IDLE_TIMEOUT: Duration = Duration::from_mins(5);

/// Identifies a Kafka client across its connections. A fetch names no group, and uses another connection than a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ClientKey(u64);

impl ClientKey {
    /// Returns the key of the clients with this client id on this host.
    pub fn new(client_id: &str, host: &str) -> ClientKey {
        ClientKey(BuildHasherDefault::<DefaultHasher>::default().hash_one((client_id, host)))
    }
}

/// The position of one connection in one partition.
#[derive(Debug)]
struct FetchPosition {
    /// A weak reference to a token that the Kafka connection owns. It dangles once the connection is closed.
    connection: Weak<()>,
    client: ClientKey,
    /// The lowest offset that the connection has asked for.
    lowest_offset: u64,
    next: TransId,
    fetched_at: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct ActiveReaders {
    /// The fetch positions, keyed by connection (the address of `FetchPosition::connection`) and partition.
    positions: HashMap<(usize, u32), FetchPosition>,
    /// The size of `positions` after closed and idle connections were last pruned. It is pruned again when it has
    /// doubled.
    len_after_prune: usize,
    /// The earliest leader epoch that no rollback has affected, and the id after the last record delivered to any
    /// client since that epoch began.
    delivered: Option<(i32, TransId)>,
}

impl ActiveReaders {
    fn prune(&mut self, now: Duration) {
        self.positions.retain(|_, position| {
            position.connection.strong_count() > 0
                && now.saturating_sub(position.fetched_at) < READER_IDLE_TIMEOUT
        });
        self.len_after_prune = self.positions.len();
    }
}

/// The tracking of what Kafka connections read. None of these methods blocks.
impl NamedStream {
    /// Records that a connection fetches `partition` at `offset`, and so needs the records starting at `from`. The position
    /// is tracked until `alive` is dropped.
    pub fn record_fetch_position(
        &self,
        alive: &Arc<()>,
        client: ClientKey,
        partition: u32,
        offset: u64,
        from: TransId,
    ) {
        let now = self.log().clock.monotonic();
        let mut readers = locked(&self.state.readers);
        let key = (Arc::as_ptr(alive).addr(), partition);
        let lowest_offset =
            readers.positions.get(&key).map_or(offset, |known| known.lowest_offset.min(offset));
        let connection = Arc::downgrade(alive);
        readers
            .positions
            .insert(key, FetchPosition { connection, client, lowest_offset, next: from, fetched_at: now });
        if readers.positions.len() > 2 * readers.len_after_prune {
            readers.prune(now);
        }
    }

    /// Returns the lowest offset that an open connection of one of `clients` has fetched, for each partition that they
    /// read.
    pub fn fetch_starts(&self, clients: &HashSet<ClientKey>) -> BTreeMap<u32, u64> {
        let mut readers = locked(&self.state.readers);
        readers.prune(self.log().clock.monotonic());
        let mut starts = BTreeMap::new();
        for ((_, partition), position) in &readers.positions {
            if clients.contains(&position.client) {
                let start = starts.entry(*partition).or_insert(u64::MAX);
                *start = position.lowest_offset.min(*start);
            }
        }
        starts
    }

    /// Records that the records of `topic` before `next` have been delivered to a client.
    pub fn record_delivered(&self, topic: &Topic, next: TransId) {
        let mut readers = locked(&self.state.readers);
        readers.delivered = readers.delivered.max(Some((topic.first_epoch, next)));
    }

    /// Returns whether the records before `next` have been delivered to some client since the log could last have been
    /// rolled back.
    pub(crate) fn was_delivered(&self, next: TransId) -> bool {
        locked(&self.state.readers).delivered >= Some((self.log().first_epoch(), next))
    }

    /// Returns the first record that a Kafka connection has yet to fetch.
    pub(crate) fn first_unfetched(&self) -> Option<TransId> {
        let mut readers = locked(&self.state.readers);
        readers.prune(self.log().clock.monotonic());
        readers.positions.values().map(|position| position.next).min()
    }
}
