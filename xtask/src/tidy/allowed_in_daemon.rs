//! The files of streams, their commands and the daemon that may use locks, threads, clocks and the file system, with the
//! reasons.

use super::allow_list::Allowed;
use super::allow_list::Kind::{Clocks, Files, Locks, Spawns};

pub(super) const ALLOWED_IN_DAEMON: &[Allowed] = &[
    Allowed {
        file: "crates/budget/src/part.rs",
        kinds: &[Clocks, Locks],
        reason: "the order of those that wait for memory, and when one gives up",
    },
    Allowed { file: "crates/engine-rows/src/json.rs", kinds: &[Locks], reason: "options that are made once" },
    Allowed {
        file: "crates/engine/src/lib.rs",
        kinds: &[Spawns],
        reason: "plans are made on a stack of known size",
    },
    Allowed {
        file: "crates/engine/src/table/pieces.rs",
        kinds: &[Locks],
        reason: "all tasks share the bytes that were read last",
    },
    Allowed {
        file: "crates/engine/src/link.rs",
        kinds: &[Locks, Spawns],
        reason: "a thread reads the pipe, and the tasks of a query share the other one",
    },
    Allowed {
        file: "crates/engine/src/threads.rs",
        kinds: &[Locks],
        reason: "threads begin and end while the daemon changes their cores",
    },
    Allowed {
        file: "crates/loghold/src/commands/stream/batches.rs",
        kinds: &[Locks],
        reason: "input is read while what came before is sent",
    },
    Allowed {
        file: "crates/loghold/src/commands/stream/client.rs",
        kinds: &[Clocks],
        reason: "a daemon that is busy or away is asked again after a pause",
    },
    Allowed {
        file: "crates/loghold/src/commands/stream/inputs.rs",
        kinds: &[Files],
        reason: "files and pipes that the user names",
    },
    Allowed {
        file: "crates/loghold/src/commands/stream/pin.rs",
        kinds: &[Clocks],
        reason: "how often progress is drawn",
    },
    Allowed {
        file: "crates/loghold/src/commands/stream/tail.rs",
        kinds: &[Clocks],
        reason: "notices a silent connection, and connects again after a pause",
    },
    Allowed {
        file: "crates/loghold/src/health/mod.rs",
        kinds: &[Locks],
        reason: "the parts of a process that report what is wrong with them",
    },
    Allowed {
        file: "crates/loghold/src/server/away.rs",
        kinds: &[Clocks, Spawns],
        reason: "looks for disks that come and go; a mount may hang",
    },
    Allowed {
        file: "crates/loghold/src/server/daemon.rs",
        kinds: &[Locks, Clocks],
        reason: "the parts that a reload replaces, and how often their health is asked",
    },
    Allowed {
        file: "crates/loghold/src/server/http/api.rs",
        kinds: &[Locks],
        reason: "the history of figures that the page shows",
    },
    Allowed {
        file: "crates/loghold/src/server/http/body.rs",
        kinds: &[Clocks],
        reason: "how long a client may take to send a body, and may wait for memory",
    },
    Allowed {
        file: "crates/loghold/src/server/http/call.rs",
        kinds: &[Spawns],
        reason: "work that blocks, beside the tasks that wait for connections",
    },
    Allowed {
        file: "crates/loghold/src/server/http/events.rs",
        kinds: &[Clocks],
        reason: "a stream of events on which nothing happens says so from time to time",
    },
    Allowed {
        file: "crates/loghold/src/server/http/log.rs",
        kinds: &[Spawns],
        reason: "a thread for each stream of records, which waits for the log",
    },
    Allowed {
        file: "crates/loghold/src/server/http/mod.rs",
        kinds: &[Clocks, Spawns],
        reason: "how often the state is collected while a page is open",
    },
    Allowed {
        file: "crates/loghold/src/server/http/process.rs",
        kinds: &[Files],
        reason: "what the system says of this process stands in /proc",
    },
    Allowed {
        file: "crates/loghold/src/server/http/reply.rs",
        kinds: &[Clocks],
        reason: "the last words of an answer reach the socket before it is broken off",
    },
    Allowed {
        file: "crates/loghold/src/server/http/route.rs",
        kinds: &[Spawns],
        reason: "a destructive call ends and is noted, also if its client goes away",
    },
    Allowed {
        file: "crates/loghold/src/server/jobs.rs",
        kinds: &[Locks, Clocks],
        reason: "how each follower ended last, and the pause before it is run again",
    },
    Allowed {
        file: "crates/loghold/src/server/kafka/broker.rs",
        kinds: &[Locks, Spawns],
        reason: "the messages that all connections share; work that waits for the disk",
    },
    Allowed {
        file: "crates/loghold/src/server/kafka/connection.rs",
        kinds: &[Clocks],
        reason: "a client that is silent or slow is given up",
    },
    Allowed {
        file: "crates/loghold/src/server/kafka/fetch.rs",
        kinds: &[Clocks],
        reason: "a consumer waits for records as long as it has asked",
    },
    Allowed {
        file: "crates/loghold/src/server/kafka/watch.rs",
        kinds: &[Clocks],
        reason: "the answers of quiet topics get too old",
    },
    Allowed {
        file: "crates/loghold/src/server/kafka/groups.rs",
        kinds: &[Clocks],
        reason: "a member that waits for the others notices when they have gone silent",
    },
    Allowed {
        file: "crates/loghold/src/server/kafka/meetings.rs",
        kinds: &[Locks, Clocks, Spawns],
        reason: "the groups that all connections share, whose files follow them",
    },
    Allowed {
        file: "crates/loghold/src/server/kafka/mod.rs",
        kinds: &[Clocks, Spawns],
        reason: "a task for each connection, and a bound for their end",
    },
    Allowed {
        file: "crates/loghold/src/server/mod.rs",
        kinds: &[Locks, Clocks, Spawns],
        reason: "the supervisor, which works beside the signals, and the longest wait of a stop",
    },
    Allowed {
        file: "crates/loghold/src/server/operations.rs",
        kinds: &[Spawns],
        reason: "a thread for each operation that another process asks for",
    },
    Allowed {
        file: "crates/loghold/src/server/peers/held.rs",
        kinds: &[Locks, Spawns],
        reason: "where held files came from, read by a thread of its own",
    },
    Allowed {
        file: "crates/loghold/src/server/peers/neighbours.rs",
        kinds: &[Locks, Clocks, Spawns],
        reason: "who has what, replaced with each plan, which is looked for at intervals",
    },
    Allowed {
        file: "crates/loghold/src/server/peers/workers.rs",
        kinds: &[Locks, Clocks, Spawns],
        reason: "what downloads have asked for before, and how long the store alone is waited for",
    },
    Allowed {
        file: "crates/loghold/src/server/plans.rs",
        kinds: &[Locks],
        reason: "the daemon's output, which the sealers of all plans print to",
    },
    Allowed {
        file: "crates/loghold/src/server/query/child.rs",
        kinds: &[Locks, Spawns],
        reason: "the process of the engine, whose pipe takes one reply at a time",
    },
    Allowed {
        file: "crates/loghold/src/server/query/cores.rs",
        kinds: &[Clocks],
        reason: "a running query looks whether streams have changed lately",
    },
    Allowed {
        file: "crates/loghold/src/server/query/mod.rs",
        kinds: &[Clocks, Locks, Spawns],
        reason: "each query has a task and a deadline, and idle engines end",
    },
    Allowed {
        file: "crates/loghold/src/server/query/tables.rs",
        kinds: &[Locks, Spawns],
        reason: "what a query has opened; listing many files takes a thread",
    },
    Allowed {
        file: "crates/loghold/src/server/s3/bucket_state.rs",
        kinds: &[Locks, Clocks],
        reason: "how a bucket answered last, and how often it is asked",
    },
    Allowed {
        file: "crates/loghold/src/server/s3/directory.rs",
        kinds: &[Files, Spawns],
        reason: "the files of a user's directory, which lie outside of any data directory",
    },
    Allowed {
        file: "crates/loghold/src/server/s3/directory_walk.rs",
        kinds: &[Files, Spawns],
        reason: "the names in a user's directory, and one warning about them",
    },
    Allowed {
        file: "crates/loghold/src/server/s3/lists.rs",
        kinds: &[Locks],
        reason: "the room for remembered lists, which a reload changes",
    },
    Allowed {
        file: "crates/loghold/src/server/s3/iceberg_rest.rs",
        kinds: &[Clocks, Locks],
        reason: "counters of the catalog, and how long a client may take to send a form",
    },
    Allowed {
        file: "crates/loghold/src/server/supervisor.rs",
        kinds: &[Spawns],
        reason: "the task that takes operations from other processes",
    },
    Allowed {
        file: "crates/loghold/src/server/token.rs",
        kinds: &[Locks],
        reason: "tokens that can be replaced while requests are checked",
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
        file: "crates/loghold/src/commands/stream/erase.rs",
        kinds: &[Clocks],
        reason: "how often the daemon is asked how far an erasure has got",
    },
    Allowed {
        file: "crates/loghold/src/server/s3/dead_copies.rs",
        kinds: &[Clocks, Spawns],
        reason: "how often the cache is compared with a bucket, which reads its files",
    },
    Allowed {
        file: "crates/streams/src/log/producers.rs",
        kinds: &[Locks],
        reason: "the batches of a producer enter the log in the order in which they were checked",
    },
    Allowed {
        file: "crates/streams/src/output/upkeep.rs",
        kinds: &[Clocks],
        reason: "the pause until the next step of the keeper",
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
        file: "crates/streams/src/error.rs",
        kinds: &[Spawns],
        reason: "work that blocks runs beside the tasks",
    },
    Allowed {
        file: "crates/streams/src/log/consumers.rs",
        kinds: &[Locks],
        reason: "the consumers that requests have open",
    },
    Allowed {
        file: "crates/streams/src/log/stream_log.rs",
        kinds: &[Locks, Spawns],
        reason: "the writer that all requests share; an append ends even if its caller goes away",
    },
    Allowed {
        file: "crates/streams/src/log/watch.rs",
        kinds: &[Locks],
        reason: "the positions of consumers at the last look",
    },
    Allowed {
        file: "crates/streams/src/output/mod.rs",
        kinds: &[Locks, Clocks],
        reason: "the state of a sealer and of its tables, which a reload replaces; queries that wait for a store",
    },
    Allowed {
        file: "crates/streams/src/catalog/shared_store.rs",
        kinds: &[Locks, Clocks],
        reason: "the last lists of a store, and how long a request waits for newer ones",
    },
    Allowed {
        file: "crates/streams/src/door/append.rs",
        kinds: &[Clocks],
        reason: "how long a producer is slowed",
    },
    Allowed {
        file: "crates/streams/src/log/counting.rs",
        kinds: &[Locks],
        reason: "the flow that all appends of a stream add to",
    },
    Allowed {
        file: "crates/streams/src/log/idempotency.rs",
        kinds: &[Locks],
        reason: "how many logs share the room for keys",
    },
    Allowed {
        file: "crates/streams/src/log/renumbering.rs",
        kinds: &[Locks],
        reason: "the time of the record that is being copied",
    },
    Allowed {
        file: "crates/streams/src/registry/groups.rs",
        kinds: &[Locks],
        reason: "the idle times of the groups",
    },
    Allowed {
        file: "crates/streams/src/registry/mod.rs",
        kinds: &[Locks, Spawns],
        reason: "the streams by name, and logs that go to rest",
    },
    Allowed {
        file: "crates/streams/src/registry/start.rs",
        kinds: &[Spawns],
        reason: "a question to a store that may hang",
    },
    Allowed {
        file: "crates/streams/src/registry/watching.rs",
        kinds: &[Clocks, Spawns],
        reason: "how often the disk, the claim and old snapshots are looked at",
    },
    Allowed {
        file: "crates/streams/src/site/claim.rs",
        kinds: &[Locks],
        reason: "one claim is written, whichever thread needs it first",
    },
    Allowed {
        file: "crates/streams/src/site/copies.rs",
        kinds: &[Locks],
        reason: "the cache, which is opened after the streams",
    },
    Allowed {
        file: "crates/streams/src/site/mod.rs",
        kinds: &[Locks],
        reason: "the rules, which a reload replaces",
    },
    Allowed {
        file: "crates/streams/src/site/room.rs",
        kinds: &[Locks],
        reason: "the free bytes, which every append takes from",
    },
    Allowed {
        file: "crates/streams/src/stream/offsets.rs",
        kinds: &[Locks],
        reason: "the commits of one group take turns",
    },
    Allowed {
        file: "crates/streams/src/stream/topic.rs",
        kinds: &[Locks],
        reason: "the marks and the next offsets of a topic, which its readers and producers share",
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
        file: "crates/streams/src/stream/numbers.rs",
        kinds: &[Locks],
        reason: "erasures and a new log keep each other away",
    },
    Allowed {
        file: "crates/streams/src/stream/pinning.rs",
        kinds: &[Locks],
        reason: "a request stops the pin of another thread",
    },
    Allowed {
        file: "crates/streams/src/stream/requests.rs",
        kinds: &[Locks],
        reason: "the erasures that requests add and a task carries out",
    },
    Allowed {
        file: "crates/streams/src/stream/tending.rs",
        kinds: &[Clocks, Spawns],
        reason: "the pace of the steps of a stream, each of which may block",
    },
    Allowed {
        file: "crates/streams/src/task.rs",
        kinds: &[Spawns],
        reason: "a task that ends with its owner",
    },
    Allowed {
        file: "crates/loghold/src/server/http/overview.rs",
        kinds: &[Clocks],
        reason: "the pause between two overviews for a reader of some streams",
    },
    Allowed {
        file: "crates/loghold/src/server/keys.rs",
        kinds: &[Locks],
        reason: "the rights of keys, which a reload replaces",
    },
    Allowed {
        file: "crates/loghold/src/server/patience.rs",
        kinds: &[Clocks],
        reason: "the deadlines of an upload, which are on the runtime's clock",
    },
    Allowed {
        file: "crates/loghold/src/server/refusals.rs",
        kinds: &[Locks],
        reason: "the counts of refused appends, which all connections add to",
    },
    Allowed {
        file: "crates/loghold/src/server/rights.rs",
        kinds: &[Locks],
        reason: "the rights of a daemon without tokens, which are made once",
    },
    Allowed {
        file: "crates/loghold/src/server/forward.rs",
        kinds: &[Locks, Clocks, Spawns],
        reason: "the idle connections to another daemon and their age, the deadline of a new one, and the task of each",
    },
    Allowed {
        file: "crates/loghold/src/server/s3/others.rs",
        kinds: &[Locks, Clocks],
        reason: "the connections to the owners of other namespaces, and the deadline of their answers",
    },
    Allowed {
        file: "crates/loghold/src/server/standby/mod.rs",
        kinds: &[Spawns, Clocks],
        reason: "the listeners of a standby, whose connections outlive it; the pause before it tries a take-over again",
    },
    Allowed {
        file: "crates/loghold/src/server/standby/probing.rs",
        kinds: &[Clocks],
        reason: "the pace and the deadline of the probes of an owner",
    },
    Allowed {
        file: "crates/loghold/src/server/to_owner.rs",
        kinds: &[Clocks, Spawns],
        reason: "how long a client is held, and the task that passes its bytes on",
    },
    Allowed {
        file: "crates/loghold/src/server/standby/watching.rs",
        kinds: &[Locks, Clocks, Spawns],
        reason: "the pace of the looks at the bucket, each of which takes the standby into a thread",
    },
    Allowed {
        file: "crates/streams/src/log/copied.rs",
        kinds: &[Locks, Clocks],
        reason: "how far the journal has a log, and how long an append waits for its turn",
    },
    Allowed {
        file: "crates/streams/src/site/dir.rs",
        kinds: &[Locks],
        reason: "the tables whose small files have changed since the last round of the journal",
    },
    Allowed {
        file: "crates/streams/src/site/journal/absent.rs",
        kinds: &[Locks],
        reason: "the image that the rounds change, and one fetch at a time",
    },
    Allowed {
        file: "crates/streams/src/site/journal/marks.rs",
        kinds: &[Locks],
        reason: "how far the rounds have got, and who waits for them",
    },
    Allowed {
        file: "crates/streams/src/site/journal/mod.rs",
        kinds: &[Locks, Clocks, Spawns],
        reason: "the threads of the rounds and of a checkpoint, and the deadline of those who wait",
    },
    Allowed {
        file: "crates/streams/src/site/journal/shared.rs",
        kinds: &[Locks],
        reason: "what the rounds and a checkpoint beside them both use",
    },
    Allowed {
        file: "crates/streams/src/site/journal/shipper.rs",
        kinds: &[Locks],
        reason: "the pen, with which each thread of a long transfer shows a sign of life",
    },
    Allowed {
        file: "crates/streams/src/site/journal/upload.rs",
        kinds: &[Locks],
        reason: "the parts that several threads have put",
    },
    Allowed {
        file: "crates/streams/src/threads.rs",
        kinds: &[Locks, Spawns],
        reason: "requests to a store that are under way side by side",
    },
];
