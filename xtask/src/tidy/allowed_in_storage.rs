//! The files of the other simulated crates that may use locks, threads, clocks and the file system.

use super::allow_list::Allowed;
use super::allow_list::Kind::{Clocks, Locks, Spawns};

pub(super) const ALLOWED_IN_STORAGE: &[Allowed] = &[
    Allowed {
        file: "crates/chunk-store/src/background.rs",
        kinds: &[Locks, Spawns],
        reason: "the one runtime of all stores; a call within a task may not wait itself, and gets a thread",
    },
    Allowed {
        file: "crates/chunk-store/src/disk_place.rs",
        kinds: &[Locks],
        reason: "the directory that is at a store's path now",
    },
    Allowed {
        file: "crates/chunk-store/src/insistence.rs",
        kinds: &[Locks],
        reason: "how many jobs want the requests of a store to wait through an outage, and which requests have succeeded",
    },
    Allowed {
        file: "crates/chunk-store/src/remote_place.rs",
        kinds: &[Clocks],
        reason: "the pause of a throttled request, and how long a download may stall",
    },
    Allowed {
        file: "crates/chunk-store/src/store.rs",
        kinds: &[Spawns, Locks],
        reason: "the race of writers by which a store is tried: threads that start at one moment, and end with the call",
    },
    Allowed {
        file: "crates/chunk-store/src/timeouts.rs",
        kinds: &[Clocks],
        reason: "how long a request may go without progress",
    },
    Allowed {
        file: "crates/fleet/src/board.rs",
        kinds: &[Locks, Spawns],
        reason: "counts quiet looks, so that few of them list names; shares that were read before; the store is asked \
                 for many objects at once, and its calls wait",
    },
    Allowed {
        file: "crates/fleet/src/holders.rs",
        kinds: &[Locks],
        reason: "who has which chunk: read for each request, and replaced with each plan",
    },
    Allowed { file: "crates/object-cache/src/buffers.rs", kinds: &[Locks], reason: "buffers that are free" },
    Allowed {
        file: "crates/object-cache/src/cache.rs",
        kinds: &[Locks, Spawns],
        reason: "which objects are here, a thread that counts those from before, and the shortening of the journal",
    },
    Allowed {
        file: "crates/object-cache/src/entry.rs",
        kinds: &[Locks],
        reason: "whether the object was removed to make room, which its readers look at",
    },
    Allowed {
        file: "crates/object-cache/src/fetches.rs",
        kinds: &[Locks, Clocks],
        reason: "ranges that are being fetched, and how long other readers wait for them",
    },
    Allowed {
        file: "crates/object-cache/src/journal.rs",
        kinds: &[Locks],
        reason: "where the next line of the journal goes",
    },
    Allowed {
        file: "crates/object-cache/src/reading.rs",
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
        kinds: &[Locks, Spawns, Clocks],
        reason: "the versions that readers get, looks at the disk beside the tasks that wait for them, and copies that are let go after a while",
    },
    Allowed {
        file: "crates/object-cache/src/store/asking.rs",
        kinds: &[Clocks, Spawns],
        reason: "the download of a new version, and how long a reader waits for that or for the answer to another request",
    },
    Allowed {
        file: "crates/object-cache/src/store/choosing.rs",
        kinds: &[Clocks, Spawns],
        reason: "the wait until a new version may be shown, and reads of footers",
    },
    Allowed {
        file: "crates/object-cache/src/turns.rs",
        kinds: &[Locks],
        reason: "requests that wait for the store's answer to another one",
    },
    Allowed {
        file: "crates/object-cache/src/verified.rs",
        kinds: &[Locks],
        reason: "which blocks were verified, for all readers of an entry",
    },
    Allowed {
        file: "crates/object-cache/src/version.rs",
        kinds: &[Locks],
        reason: "the open file of a version, which its readers share",
    },
    Allowed {
        file: "crates/sealer/src/files/pages.rs",
        kinds: &[Locks],
        reason: "one decompressor for all columns of a file; Parquet's readers have to be `Send`",
    },
    Allowed {
        file: "crates/sealer/src/files/scratch.rs",
        kinds: &[Locks],
        reason: "the budget of memory that all heads share",
    },
    Allowed {
        file: "crates/sealer/src/read/live_store.rs",
        kinds: &[Locks, Spawns],
        reason: "the last look at the tables, and taking one, which blocks",
    },
    Allowed {
        file: "crates/sealer/src/read/live_tables.rs",
        kinds: &[Locks],
        reason: "waiting queries share one pass over the new records",
    },
    Allowed {
        file: "crates/sealer/src/read/objects.rs",
        kinds: &[Locks, Spawns],
        reason: "when each file of a snapshot was named last, and reading one from the disk",
    },
    Allowed {
        file: "crates/sealer/src/sharing.rs",
        kinds: &[Locks],
        reason: "the newest chain of manifests, which the sealer, the keeper and the live tables share",
    },
    Allowed {
        file: "crates/sealer/src/seal/ahead.rs",
        kinds: &[Spawns],
        reason: "the thread that makes the next chunk while one is published; it only reads the log",
    },
    Allowed {
        file: "crates/sealer/src/seal/async_sealer.rs",
        kinds: &[Spawns],
        reason: "the sealer's steps block, and have a thread of the runtime's",
    },
    Allowed {
        file: "crates/sealer/src/seal/encoding.rs",
        kinds: &[Spawns],
        reason: "the thread that encodes while tables are filled, ended with the chunk",
    },
    Allowed {
        file: "crates/chunk-worker/src/follower.rs",
        kinds: &[Clocks, Spawns],
        reason: "how often a store is asked for new manifests; the asking blocks, and has a thread of the runtime's",
    },
    Allowed {
        file: "crates/chunk-worker/src/simulated_fleet.rs",
        kinds: &[Locks],
        reason: "the store in memory that simulated workers share, for tests and benchmarks",
    },
    Allowed {
        file: "crates/chunk-worker/src/waiting.rs",
        kinds: &[Clocks],
        reason: "how often progress is told",
    },
    Allowed {
        file: "crates/postgres-settings/src/definition.rs",
        kinds: &[Locks],
        reason: "the declarations, which are parsed once",
    },
    Allowed {
        file: "crates/streams/src/node/definitions.rs",
        kinds: &[Locks],
        reason: "the current schemas and views, and one update at a time",
    },
    Allowed {
        file: "crates/streams/src/catalog/bucket.rs",
        kinds: &[Locks],
        reason: "the datasets that were found in a bucket",
    },
    Allowed {
        file: "crates/streams/src/catalog/mod.rs",
        kinds: &[Locks, Clocks, Spawns],
        reason: "the names that requests share, and how long a search is waited for",
    },
    Allowed {
        file: "crates/streams/src/catalog/namespace.rs",
        kinds: &[Locks, Spawns],
        reason: "the last description of each table, and a task that reads footers",
    },
    Allowed {
        file: "crates/streams/src/catalog/sealed.rs",
        kinds: &[Locks, Clocks, Spawns],
        reason: "the last state of a chain, and how long its store is waited for",
    },
    Allowed {
        file: "crates/streams/src/catalog/shared_store.rs",
        kinds: &[Locks, Clocks],
        reason: "the last lists of a store, and how long a request waits for newer ones",
    },
    Allowed {
        file: "crates/streams/src/write/append.rs",
        kinds: &[Clocks],
        reason: "how long a producer is slowed",
    },
    Allowed {
        file: "crates/streams/src/log/consumers.rs",
        kinds: &[Locks],
        reason: "the consumers that requests have open",
    },
    Allowed {
        file: "crates/streams/src/log/journal_link.rs",
        kinds: &[Locks, Clocks],
        reason: "how far the journal has a log, and how long an append waits for its turn",
    },
    Allowed {
        file: "crates/streams/src/log/append_meter.rs",
        kinds: &[Locks],
        reason: "the flow that all appends of a stream add to",
    },
    Allowed {
        file: "crates/streams/src/log/idempotency.rs",
        kinds: &[Locks],
        reason: "how many logs share the room for keys",
    },
    Allowed {
        file: "crates/streams/src/log/producers.rs",
        kinds: &[Locks],
        reason: "the batches of a producer enter the log in the order in which they were checked",
    },
    Allowed {
        file: "crates/streams/src/stream/deletion/unreadable.rs",
        kinds: &[Locks],
        reason: "the offsets of erased records are found once",
    },
    Allowed {
        file: "crates/streams/src/log/sources.rs",
        kinds: &[Locks],
        reason: "each append with sources is checked against the progress of all earlier ones",
    },
    Allowed {
        file: "crates/streams/src/log/stream_log.rs",
        kinds: &[Locks, Spawns],
        reason: "the writer that all requests share; an append ends even if its caller goes away",
    },
    Allowed {
        file: "crates/streams/src/log/health_check.rs",
        kinds: &[Locks],
        reason: "the positions of consumers at the last look",
    },
    Allowed {
        file: "crates/streams/src/output/mod.rs",
        kinds: &[Locks, Clocks],
        reason: "the state of a sealer and of its tables, which a reload replaces; queries that wait for a store",
    },
    Allowed {
        file: "crates/streams/src/output/maintenance.rs",
        kinds: &[Clocks],
        reason: "the pause until the next step of the keeper",
    },
    Allowed {
        file: "crates/streams/src/registry/groups.rs",
        kinds: &[Locks],
        reason: "the idle times of the groups",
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
    Allowed { file: "crates/streams/src/workers.rs", kinds: &[Locks], reason: "the cores are counted once" },
    Allowed {
        file: "crates/object-cache/src/immutable.rs",
        kinds: &[Locks],
        reason: "counts the bytes that concurrent requests download",
    },
    Allowed {
        file: "crates/streams/src/registry/lifecycle.rs",
        kinds: &[Locks],
        reason: "one check for spare descriptors at a time, because the check itself opens them",
    },
    Allowed {
        file: "crates/streams/src/registry/mod.rs",
        kinds: &[Locks, Spawns],
        reason: "the streams by name, and logs that go to rest",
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
        file: "crates/streams/src/metadata/ownership.rs",
        kinds: &[Locks],
        reason: "one claim is written, whichever thread needs it first",
    },
    Allowed {
        file: "crates/streams/src/node/table_cache.rs",
        kinds: &[Locks],
        reason: "the cache, which is opened after the streams",
    },
    Allowed {
        file: "crates/streams/src/metadata/dir.rs",
        kinds: &[Locks],
        reason: "the tables whose small files have changed since the last round of the journal",
    },
    Allowed {
        file: "crates/streams/src/journal/remote_files.rs",
        kinds: &[Locks],
        reason: "the image that the rounds change, and one fetch at a time",
    },
    Allowed {
        file: "crates/streams/src/journal/progress.rs",
        kinds: &[Locks],
        reason: "how far the rounds have got, and who waits for them",
    },
    Allowed {
        file: "crates/streams/src/journal/mod.rs",
        kinds: &[Locks, Clocks, Spawns],
        reason: "the thread of the rounds, and the deadline of those who wait",
    },
    Allowed {
        file: "crates/streams/src/journal/rounds.rs",
        kinds: &[Locks, Spawns],
        reason: "the replicator, and the thread of an audit or a checkpoint",
    },
    Allowed {
        file: "crates/streams/src/journal/entry_writer.rs",
        kinds: &[Locks, Spawns],
        reason: "the thread that writes heartbeats during slow requests",
    },
    Allowed {
        file: "crates/streams/src/journal/store.rs",
        kinds: &[Locks],
        reason: "the number of requests in flight, which the heartbeat thread reads",
    },
    Allowed {
        file: "crates/streams/src/journal/context.rs",
        kinds: &[Locks],
        reason: "what the rounds and a checkpoint beside them both use",
    },
    Allowed {
        file: "crates/streams/src/journal/replicator.rs",
        kinds: &[Locks],
        reason: "the pen, with which each thread of a long transfer shows a sign of life",
    },
    Allowed {
        file: "crates/streams/src/journal/upload.rs",
        kinds: &[Locks],
        reason: "the parts that several threads have put",
    },
    Allowed {
        file: "crates/streams/src/node/mod.rs",
        kinds: &[Locks],
        reason: "the rules, which a reload replaces",
    },
    Allowed {
        file: "crates/streams/src/node/disk_space.rs",
        kinds: &[Locks],
        reason: "the free bytes, which every append takes from",
    },
    Allowed {
        file: "crates/streams/src/stream/deletion/dead_files.rs",
        kinds: &[Locks],
        reason: "the last measurement, which the status reads",
    },
    Allowed {
        file: "crates/streams/src/stream/crash_loop.rs",
        kinds: &[Locks],
        reason: "the jobs of one table, which run on several threads",
    },
    Allowed {
        file: "crates/streams/src/stream/mod.rs",
        kinds: &[Locks],
        reason: "the outputs and the rules of one stream, and the end of its steps",
    },
    Allowed {
        file: "crates/streams/src/stream/named.rs",
        kinds: &[Locks],
        reason: "the card, which requests change and tasks read",
    },
    Allowed {
        file: "crates/streams/src/stream/recovery/alignment.rs",
        kinds: &[Locks],
        reason: "erasures and a new log keep each other away",
    },
    Allowed {
        file: "crates/streams/src/stream/topics/offsets.rs",
        kinds: &[Locks],
        reason: "the commits of one group take turns",
    },
    Allowed {
        file: "crates/streams/src/stream/pinning.rs",
        kinds: &[Locks],
        reason: "a request stops the pin of another thread",
    },
    Allowed {
        file: "crates/streams/src/stream/deletion/requests.rs",
        kinds: &[Locks],
        reason: "the erasures that requests add and a task carries out",
    },
    Allowed {
        file: "crates/streams/src/stream/background.rs",
        kinds: &[Clocks, Spawns],
        reason: "the pace of the steps of a stream, each of which may block",
    },
    Allowed {
        file: "crates/streams/src/stream/topics/topic.rs",
        kinds: &[Locks],
        reason: "the marks and the next offsets of a topic, which its readers and producers share",
    },
    Allowed {
        file: "crates/streams/src/task.rs",
        kinds: &[Spawns],
        reason: "a task that ends with its owner",
    },
    Allowed {
        file: "crates/streams/src/threads.rs",
        kinds: &[Locks, Spawns],
        reason: "requests to a store that are under way side by side",
    },
];
