//! The files of the other simulated crates that may use locks, threads, clocks and the file system.

use super::allow_list::Allowed;
use super::allow_list::Kind::{Clocks, Locks, Spawns};

pub(super) const ALLOWED_IN_STORAGE: &[Allowed] = &[
    Allowed {
        file: "crates/chunk-store/src/shared_runtime.rs",
        kinds: &[Spawns],
        reason: "the shared runtime of all stores; a call from within a task must not block it, and gets a thread",
    },
    Allowed {
        file: "crates/chunk-store/src/remote_place.rs",
        kinds: &[Clocks, Spawns],
        reason: "the pause of a throttled request, and how long a download may stall, and reads of several objects at once",
    },
    Allowed {
        file: "crates/chunk-store/src/store.rs",
        kinds: &[Spawns],
        reason: "the concurrent writers that test a store for conditional writes; they end with the call",
    },
    Allowed {
        file: "crates/chunk-store/src/timeouts.rs",
        kinds: &[Clocks],
        reason: "how long a request may go without progress",
    },
    Allowed {
        file: "crates/fleet/src/fleet_store.rs",
        kinds: &[Spawns],
        reason: "parallel blocking requests to the store",
    },
    Allowed {
        file: "crates/object-cache/src/cache.rs",
        kinds: &[Spawns],
        reason: "the thread that counts the objects of earlier runs, and the compaction of the journal",
    },
    Allowed {
        file: "crates/object-cache/src/fetches.rs",
        kinds: &[Clocks],
        reason: "how long readers wait for a range that another reader fetches",
    },
    Allowed {
        file: "crates/object-cache/src/range_reader.rs",
        kinds: &[Spawns],
        reason: "reads and writes of the disk, beside the tasks that wait for them",
    },
    Allowed {
        file: "crates/object-cache/src/source.rs",
        kinds: &[Clocks],
        reason: "how long bytes are waited for during an outage",
    },
    Allowed {
        file: "crates/object-cache/src/store.rs",
        kinds: &[Spawns, Clocks],
        reason: "blocking disk access, and the delayed release of old versions",
    },
    Allowed {
        file: "crates/object-cache/src/store/revalidation.rs",
        kinds: &[Clocks, Spawns],
        reason: "the download of a new version, and the timeout of readers that wait for it",
    },
    Allowed {
        file: "crates/object-cache/src/store/selection.rs",
        kinds: &[Clocks, Spawns],
        reason: "the wait until a new version may be shown, and reads of footers",
    },
    Allowed {
        file: "crates/sealer/src/read/live_store.rs",
        kinds: &[Spawns],
        reason: "taking a snapshot blocks",
    },
    Allowed {
        file: "crates/sealer/src/read/objects.rs",
        kinds: &[Spawns],
        reason: "reading a file of a snapshot blocks",
    },
    Allowed {
        file: "crates/sealer/src/seal/next_chunk.rs",
        kinds: &[Spawns],
        reason: "the thread that makes the next chunk while one is published; it only reads the log",
    },
    Allowed {
        file: "crates/sealer/src/seal/encoding.rs",
        kinds: &[Spawns],
        reason: "the thread that encodes while tables are filled, ended with the chunk",
    },
    Allowed {
        file: "crates/chunk-worker/src/follower.rs",
        kinds: &[Clocks, Spawns],
        reason: "the polling interval of a store, whose requests block",
    },
    Allowed {
        file: "crates/chunk-worker/src/download_waiter.rs",
        kinds: &[Clocks],
        reason: "the interval of progress reports",
    },
    Allowed {
        file: "crates/query-wire/src/settings/definition.rs",
        kinds: &[Locks],
        reason: "the declarations, which are parsed once",
    },
    Allowed {
        file: "crates/streams/src/catalog/mod.rs",
        kinds: &[Clocks, Spawns],
        reason: "the search for a dataset, and its timeout",
    },
    Allowed {
        file: "crates/streams/src/catalog/namespace.rs",
        kinds: &[Spawns],
        reason: "a task that reads footers",
    },
    Allowed {
        file: "crates/streams/src/catalog/sealed.rs",
        kinds: &[Clocks, Spawns],
        reason: "the refresh of a chain, and its timeout",
    },
    Allowed {
        file: "crates/streams/src/catalog/shared_store.rs",
        kinds: &[Clocks],
        reason: "how long a request waits for newer listings",
    },
    Allowed {
        file: "crates/streams/src/write/append.rs",
        kinds: &[Clocks],
        reason: "how long a producer is slowed",
    },
    Allowed {
        file: "crates/streams/src/log/journal_link.rs",
        kinds: &[Clocks],
        reason: "how long an append waits for the journal",
    },
    Allowed {
        file: "crates/streams/src/log/stream_log.rs",
        kinds: &[Spawns],
        reason: "an append completes even if its caller is cancelled",
    },
    Allowed {
        file: "crates/streams/src/output/mod.rs",
        kinds: &[Clocks],
        reason: "the timeout of queries that wait for a store",
    },
    Allowed {
        file: "crates/streams/src/output/maintenance.rs",
        kinds: &[Clocks],
        reason: "the pause until the next step of the keeper",
    },
    Allowed {
        file: "crates/intake/src/lines.rs",
        kinds: &[Locks],
        reason: "a regular expression that is compiled once",
    },
    Allowed {
        file: "crates/text-fields/src/time_extent.rs",
        kinds: &[Locks],
        reason: "regular expressions that are compiled once",
    },
    Allowed {
        file: "crates/streams/src/registry/mod.rs",
        kinds: &[Spawns],
        reason: "suspending an idle log blocks",
    },
    Allowed {
        file: "crates/streams/src/registry/journal.rs",
        kinds: &[Clocks],
        reason: "how long the store may take to contradict a successor",
    },
    Allowed {
        file: "crates/streams/src/registry/startup.rs",
        kinds: &[Spawns],
        reason: "a question to a store that may hang",
    },
    Allowed {
        file: "crates/streams/src/registry/monitors.rs",
        kinds: &[Clocks, Spawns],
        reason: "how often the disk, the claim and old snapshots are looked at",
    },
    Allowed {
        file: "crates/streams/src/journal/mod.rs",
        kinds: &[Clocks, Spawns],
        reason: "the thread of the rounds, and the deadline of those who wait",
    },
    Allowed {
        file: "crates/streams/src/journal/rounds.rs",
        kinds: &[Spawns],
        reason: "the thread of an audit or a checkpoint",
    },
    Allowed {
        file: "crates/streams/src/journal/entry_writer.rs",
        kinds: &[Spawns],
        reason: "the thread that writes heartbeats during slow requests",
    },
    Allowed {
        file: "crates/streams/src/stream/background.rs",
        kinds: &[Clocks, Spawns],
        reason: "the pace of the steps of a stream, each of which may block",
    },
    Allowed {
        file: "crates/streams/src/task.rs",
        kinds: &[Spawns],
        reason: "a task that ends with its owner",
    },
    Allowed {
        file: "crates/streams/src/threads.rs",
        kinds: &[Spawns],
        reason: "requests to a store that are under way side by side",
    },
];
