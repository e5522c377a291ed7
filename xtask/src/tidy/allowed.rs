//! The list of the files that may use locks, threads, clocks and the file system, with the reasons.

use super::allow_list::Allowed;
use super::allow_list::Kind::{Clocks, Files, Locks, Spawns, Unsafe};
use super::sleeps::SleepingTest;

pub(super) const ALLOWED: &[Allowed] = &[
    Allowed {
        file: "bench/",
        kinds: &[Locks, Spawns, Clocks, Files],
        reason: "a measuring tool in a workspace of its own: it times, starts rivals and reads what they wrote, \
                 and no part of the product depends on it",
    },
    Allowed {
        file: "crates/chunk-store/src/background.rs",
        kinds: &[Locks, Spawns],
        reason: "the one runtime of all stores; a call within a task may not wait itself, and gets a thread",
    },
    Allowed {
        file: "crates/loghold/src/commands/log/tail.rs",
        kinds: &[Spawns],
        reason: "the shell command that `tail --exec` runs, waited for before the next",
    },
    Allowed {
        file: "crates/data-manager/src/download/bandwidth.rs",
        kinds: &[Locks, Clocks],
        reason: "one bucket for all downloads; the wait for its next bytes is the limit itself",
    },
    Allowed {
        file: "crates/data-manager/src/catalogue/chunk_ref.rs",
        kinds: &[Locks],
        reason: "when a pin was taken, noted without a lock",
    },
    Allowed {
        file: "crates/data-manager/src/catalogue.rs",
        kinds: &[Locks],
        reason: "the one lock around the state",
    },
    Allowed {
        file: "crates/data-manager/src/catalogue/wakeup.rs",
        kinds: &[Locks],
        reason: "dropped pins wake the loop without a lock",
    },
    Allowed {
        file: "crates/data-manager/src/catalogue/progress.rs",
        kinds: &[Locks],
        reason: "the counters of one download, for display",
    },
    Allowed {
        file: "crates/data-manager/src/catalogue/leases.rs",
        kinds: &[Locks],
        reason: "how a change of a lease ended, set once and read by whoever waits for it",
    },
    Allowed {
        file: "crates/data-manager/src/data_manager.rs",
        kinds: &[Spawns],
        reason: "the look after a start is handed to the Tasks Manager",
    },
    Allowed {
        file: "crates/data-manager/src/download.rs",
        kinds: &[Spawns],
        reason: "the runs of one download, ended with it",
    },
    Allowed {
        file: "crates/data-manager/src/download/fetch.rs",
        kinds: &[Clocks],
        reason: "deadlines of progress, and the pause before a hedge",
    },
    Allowed {
        file: "crates/data-manager/src/download/job.rs",
        kinds: &[Locks],
        reason: "lost places and open requests of one download, and the plans of its files",
    },
    Allowed {
        file: "crates/data-manager/src/download/scheduler.rs",
        kinds: &[Locks],
        reason: "who waits for a request, in order",
    },
    Allowed {
        file: "crates/data-manager/src/data_dir.rs",
        kinds: &[Locks],
        reason: "numbers for names set aside, given out without a lock; damage that nobody was told of",
    },
    Allowed {
        file: "crates/data-manager/src/catalogue/snapshot.rs",
        kinds: &[Locks],
        reason: "the cell through which a snapshot is published",
    },
    Allowed {
        file: "crates/data-manager/src/sources/client.rs",
        kinds: &[Locks],
        reason: "a client is built once, at its first use",
    },
    Allowed {
        file: "crates/data-manager/src/sources/file.rs",
        kinds: &[Files, Spawns],
        reason: "a data source of local files; they lie outside of any data directory, and reading them blocks",
    },
    Allowed {
        file: "crates/data-manager/src/sync.rs",
        kinds: &[Locks],
        reason: "the types of the registry's locks and cells, which the tests of interleavings swap for a scheduler's",
    },
    Allowed {
        file: "crates/rtrans/src/sync.rs",
        kinds: &[Locks],
        reason: "the types of the group commit's locks, which the tests of interleavings swap for a scheduler's",
    },
    Allowed {
        file: "crates/data-manager/src/sources/http.rs",
        kinds: &[Clocks],
        reason: "the bound on one page of a listing",
    },
    Allowed {
        file: "crates/data-manager/src/sources/object.rs",
        kinds: &[Locks, Clocks],
        reason: "one store per bucket, made once; the bound on the body of an error",
    },
    Allowed {
        file: "crates/data-manager/src/download/staging.rs",
        kinds: &[Locks],
        reason: "the open files of one download",
    },
    Allowed {
        file: "crates/data-manager/src/tasks/ending.rs",
        kinds: &[Locks],
        reason: "the end of the work, for which any number of clones wait",
    },
    Allowed {
        file: "crates/data-manager/src/verify.rs",
        kinds: &[Locks],
        reason: "the running verifications, whose waits end when the hold is closed",
    },
    Allowed {
        file: "crates/budget/src/room.rs",
        kinds: &[Locks, Clocks],
        reason: "the count of those who wait for memory, and how long a request may wait",
    },
    Allowed {
        file: "crates/host/src/memory.rs",
        kinds: &[Files],
        reason: "the limits of the cgroup, which the system shows as files",
    },
    Allowed {
        file: "crates/host/src/private.rs",
        kinds: &[Files],
        reason: "the mode of a directory, which no simulation has",
    },
    Allowed {
        file: "crates/http-server/src/places.rs",
        kinds: &[Locks, Clocks, Spawns],
        reason: "a task for each connection, and since when it has been silent",
    },
    Allowed {
        file: "crates/sealer/src/files/pages.rs",
        kinds: &[Locks],
        reason: "one decompressor for all columns of a file; Parquet's readers have to be `Send`",
    },
    Allowed {
        file: "crates/streams/src/stream/deaths.rs",
        kinds: &[Locks],
        reason: "the jobs of one table, which run on several threads",
    },
    Allowed {
        file: "crates/http-server/src/http2.rs",
        kinds: &[Clocks],
        reason: "a connection without requests is closed",
    },
    Allowed {
        file: "crates/http-server/src/idle.rs",
        kinds: &[Clocks, Locks],
        reason: "the deadline of a connection, which is on the runtime's clock, and which hyper sets through a clone",
    },
    Allowed {
        file: "crates/http-server/src/wakes.rs",
        kinds: &[Locks],
        reason: "whether a future was woken, which any thread may do",
    },
    Allowed {
        file: "crates/http-server/src/socket.rs",
        kinds: &[Clocks],
        reason: "how long a connection has had no room for bytes",
    },
    Allowed {
        file: "crates/host/src/allocator.rs",
        kinds: &[Unsafe],
        reason: "the one call that changes the settings of the allocator",
    },
    Allowed {
        file: "crates/host/src/size_limit.rs",
        kinds: &[Unsafe],
        reason: "a handler for SIGXFSZ that does nothing",
    },
    Allowed {
        file: "crates/data-manager/src/tasks.rs",
        kinds: &[Locks, Spawns, Clocks],
        reason: "the pool itself: its tasks, the time of the next try, and a limit that changes while they run",
    },
    Allowed {
        file: "crates/host/src/clock.rs",
        kinds: &[Clocks],
        reason: "the one place that reads the time",
    },
    Allowed {
        file: "crates/host/src/real/file.rs",
        kinds: &[Locks],
        reason: "the second descriptor of a file, opened once by whoever first needs it",
    },
    Allowed {
        file: "crates/host/src/real/file.rs",
        kinds: &[Files, Unsafe],
        reason: "the real disk; the one call that has a device begin with what is synced later, which no crate here offers",
    },
    Allowed {
        file: "crates/host/src/mapped.rs",
        kinds: &[Unsafe],
        reason: "the mapping of a file, which is unsafe in every crate: reads by system calls cost six times as much",
    },
    Allowed {
        file: "crates/host/src/real/attendance.rs",
        kinds: &[Unsafe],
        reason: "the lock of an open file that others can ask for without taking it, which no crate here offers",
    },
    Allowed {
        file: "crates/host/src/sendfile.rs",
        kinds: &[Locks, Unsafe],
        reason: "the mapped files, by their addresses: a socket gets nothing else from the HTTP library",
    },
    Allowed {
        file: "crates/object-cache/src/verified.rs",
        kinds: &[Locks],
        reason: "which blocks were verified, for all readers of an entry",
    },
    Allowed {
        file: "crates/host/src/scheduling.rs",
        kinds: &[Unsafe],
        reason: "the one call by which a thread is given a short slice or a class; no crate has a safe one",
    },
    Allowed {
        file: "crates/host/src/limits.rs",
        kinds: &[Locks, Spawns],
        reason: "threads that are started to see whether they may be had, and end at once",
    },
    Allowed {
        file: "crates/host/src/real/mod.rs",
        kinds: &[Files, Locks],
        reason: "the real disk, which learns once whether access times can stay as they are",
    },
    Allowed {
        file: "crates/host/src/mutex.rs",
        kinds: &[Locks],
        reason: "the helper by which other files lock a mutex",
    },
    Allowed {
        file: "crates/host/src/real/beneath.rs",
        kinds: &[Locks],
        reason: "the handle of the root, which a resting disk gives up",
    },
    Allowed {
        file: "crates/host/src/real/lock.rs",
        kinds: &[Locks],
        reason: "a lock file that was deleted is replaced below one that is held",
    },
    Allowed {
        file: "crates/host/src/sim/clock.rs",
        kinds: &[Locks],
        reason: "the simulated clock, shared by its clones",
    },
    Allowed {
        file: "crates/host/src/sim/mod.rs",
        kinds: &[Locks],
        reason: "the simulated disk, shared by its clones",
    },
    Allowed {
        file: "crates/service/src/simulated_fleet.rs",
        kinds: &[Locks],
        reason: "the store in memory that simulated workers share, for tests and benchmarks",
    },
    Allowed {
        file: "crates/sealer/src/seal/async_sealer.rs",
        kinds: &[Spawns],
        reason: "the sealer's steps block, and have a thread of the runtime's",
    },
    Allowed {
        file: "crates/service/src/follower.rs",
        kinds: &[Clocks, Spawns],
        reason: "how often a store is asked for new manifests; the asking blocks, and has a thread of the runtime's",
    },
    Allowed {
        file: "crates/fleet/src/holders.rs",
        kinds: &[Locks],
        reason: "who has which chunk: read for each request, and replaced with each plan",
    },
    Allowed {
        file: "crates/fleet/src/board.rs",
        kinds: &[Locks, Spawns],
        reason: "counts quiet looks, so that few of them list names; shares that were read before; the store is asked \
                 for many objects at once, and its calls wait",
    },
    Allowed {
        file: "crates/loghold/src/commands/fleet/operators.rs",
        kinds: &[Clocks],
        reason: "how often it is looked whether a drained worker may be switched off",
    },
    Allowed {
        file: "crates/loghold/src/health/outlook.rs",
        kinds: &[Locks],
        reason: "what the worker knows of its fleet, for all who ask its process",
    },
    Allowed {
        file: "crates/loghold/src/relay/",
        kinds: &[Spawns, Clocks],
        reason: "a log that another process writes is followed in a thread; servers that fail are asked again after a pause",
    },
    Allowed {
        file: "crates/loghold/src/operations/join.rs",
        kinds: &[Clocks],
        reason: "the store does not report a new plan, so it is asked at intervals",
    },
    Allowed {
        file: "crates/buckets/src/outage.rs",
        kinds: &[Locks, Clocks],
        reason: "whether a store answers, which many requests find out together",
    },
    Allowed {
        file: "crates/s3-endpoint/src/pages.rs",
        kinds: &[Locks, Spawns, Clocks],
        reason: "lists as they were answered last, used by all answers",
    },
    Allowed {
        file: "crates/loghold/src/commands/fleet/planning.rs",
        kinds: &[Clocks],
        reason: "the store does not report a new sign of life, so it is asked at intervals",
    },
    Allowed {
        file: "crates/loghold/src/operations/verify.rs",
        kinds: &[Clocks],
        reason: "how often progress is drawn",
    },
    Allowed {
        file: "crates/loghold/src/commands/with.rs",
        kinds: &[Clocks],
        reason: "waits for a directory that another process owns, and renews a lease while a command runs",
    },
    Allowed {
        file: "crates/loghold/src/commands/with/child.rs",
        kinds: &[Spawns],
        reason: "runs the command that the user names",
    },
    Allowed {
        file: "crates/loghold/src/commands/log/append_served.rs",
        kinds: &[Locks],
        reason: "stdin is read while what came before is appended",
    },
    Allowed {
        file: "crates/loghold/src/commands/log/served.rs",
        kinds: &[Clocks],
        reason: "waits for a daemon that starts again",
    },
    Allowed {
        file: "crates/loghold/src/process/runtime.rs",
        kinds: &[Spawns],
        reason: "starts the threads of commands: those that wait for ^C, read stdin or trim a log in the meantime",
    },
    Allowed {
        file: "crates/loghold/src/process/stop.rs",
        kinds: &[Locks, Spawns],
        reason: "the cell that says that a signal came, and a task that ends once the runtime has looked for one",
    },
    Allowed {
        file: "crates/loghold/src/operations/fetched.rs",
        kinds: &[Clocks],
        reason: "the time after which the user wants to wait no longer",
    },
    Allowed { file: "crates/service/src/waiting.rs", kinds: &[Clocks], reason: "how often progress is told" },
    Allowed {
        file: "crates/loghold/src/process/input.rs",
        kinds: &[Files],
        reason: "files that the user names on the command line",
    },
    Allowed {
        file: "crates/loghold/src/commands/chunk/remote.rs",
        kinds: &[Clocks],
        reason: "waits as long as a source asks before the next try of a listing",
    },
    Allowed {
        file: "tools/test-locks/src/",
        kinds: &[Locks, Spawns, Clocks],
        reason: "the locks and threads of unit tests, which a scheduler can take over",
    },
    Allowed {
        file: "tools/origin/src/connection.rs",
        kinds: &[Clocks],
        reason: "a server: connections end by their time",
    },
    Allowed {
        file: "tools/origin/src/link.rs",
        kinds: &[Locks],
        reason: "the modelled link, shared by its connections",
    },
    Allowed {
        file: "tools/origin/src/origin.rs",
        kinds: &[Spawns, Clocks],
        reason: "a server: a task per connection, and a pause when the machine refuses more",
    },
    Allowed { file: "tools/origin/src/player.rs", kinds: &[Clocks], reason: "stalls on request" },
    Allowed {
        file: "tools/origin/src/state.rs",
        kinds: &[Locks, Clocks],
        reason: "what connections share, and the moment of the start",
    },
    Allowed {
        file: "crates/rtrans/src/read/reader.rs",
        kinds: &[Locks],
        reason: "the positions that this process has synced, shared by the clones of a reader",
    },
    Allowed {
        file: "crates/rtrans/src/read/read_only.rs",
        kinds: &[Locks],
        reason: "how far a log of another process was read, so that two readers do not do it twice",
    },
    Allowed {
        file: "crates/rtrans/src/group_commit.rs",
        kinds: &[Locks],
        reason: "the one lock of the group commit, and the conditions that callers wait for",
    },
    Allowed {
        file: "crates/rtrans/src/read/follow.rs",
        kinds: &[Locks],
        reason: "one flag that ends a follower, set once",
    },
    Allowed {
        file: "crates/rtrans/src/group_commit/",
        kinds: &[Locks, Spawns],
        reason: "the group commit's parts under its lock, who is woken by a round, and the thread for tickets",
    },
    Allowed {
        file: "crates/rtrans/src/format1/handles.rs",
        kinds: &[Spawns],
        reason: "the thread that syncs full files of format 1, joined before the writer may call anything durable",
    },
    Allowed {
        file: "crates/rtrans/src/format1/files.rs",
        kinds: &[Locks],
        reason: "the cell through which open files are shared by the readers",
    },
    Allowed {
        file: "crates/rtrans/src/format1/segments.rs",
        kinds: &[Locks],
        reason: "where the log begins and ends, published by the writer without a lock; one refresh at a time beside it",
    },
    Allowed {
        file: "crates/rtrans/src/format2/walk.rs",
        kinds: &[Spawns],
        reason: "the threads that verify parts of a large file at a start, which ends when they have",
    },
    Allowed {
        file: "crates/rtrans/src/format2/pool.rs",
        kinds: &[Locks],
        reason: "the prepared file, handed from the thread of the chores to the writer",
    },
    Allowed {
        file: "crates/rtrans/src/format2/segment.rs",
        kinds: &[Locks],
        reason: "the table of a file, which grows while others read it, and the batch unpacked last",
    },
    Allowed {
        file: "crates/rtrans/src/format2/segments.rs",
        kinds: &[Locks],
        reason: "where the log begins and ends, and the line of files, published without making a reader wait",
    },
    Allowed {
        file: "crates/rtrans/src/log.rs",
        kinds: &[Locks],
        reason: "a second caller that closes the log waits for the first",
    },
    Allowed {
        file: "crates/rtrans/src/worker.rs",
        kinds: &[Locks, Spawns],
        reason: "a queue of tasks, and its thread, which ends when it is empty",
    },
    Allowed {
        file: "crates/rtrans/src/errand.rs",
        kinds: &[Locks],
        reason: "the result of a task, passed from its thread to a future",
    },
    Allowed {
        file: "crates/rtrans/src/name_locks.rs",
        kinds: &[Locks],
        reason: "the locks of consumers, which closing the log takes away from them",
    },
    Allowed {
        file: "crates/rtrans/src/tail_page.rs",
        kinds: &[Locks],
        reason: "the open file, and whether it is up to date, passed from each leader of a commit to the next",
    },
    Allowed {
        file: "crates/rtrans/src/metrics.rs",
        kinds: &[Locks],
        reason: "counters that anybody may read",
    },
    Allowed {
        file: "crates/sealer/src/seal/ahead.rs",
        kinds: &[Spawns],
        reason: "the thread that makes the next chunk while one is published; it only reads the log",
    },
    Allowed {
        file: "crates/sealer/src/seal/encoding.rs",
        kinds: &[Spawns],
        reason: "the thread that encodes while tables are filled, ended with the chunk",
    },
    Allowed {
        file: "crates/buckets/src/profile.rs",
        kinds: &[Files],
        reason: "the files of `aws configure`, outside of any data directory",
    },
    Allowed {
        file: "crates/chunk-store/src/insistence.rs",
        kinds: &[Locks],
        reason: "how many jobs want the requests of a store to wait through an outage",
    },
    Allowed {
        file: "crates/chunk-store/src/remote_place.rs",
        kinds: &[Clocks],
        reason: "how long a store may be silent",
    },
    Allowed {
        file: "crates/chunk-store/src/store.rs",
        kinds: &[Spawns, Locks],
        reason: "the race of writers by which a store is tried: threads that start at one moment, and end with the call",
    },
    Allowed {
        file: "crates/rtrans/src/timelines.rs",
        kinds: &[Locks],
        reason: "the number of the present timeline, which followers look at before each record",
    },
    Allowed {
        file: "crates/rtrans/src/maintenance/check.rs",
        kinds: &[Locks],
        reason: "the flag that ends a scrub, and the wait that keeps its rate",
    },
    Allowed {
        file: "crates/connections/src/lib.rs",
        kinds: &[Files],
        reason: "an operator's certificates, anywhere on the system",
    },
    Allowed {
        file: "crates/object-cache/src/cache.rs",
        kinds: &[Locks, Spawns],
        reason: "which objects are here, a thread that counts those from before, and the shortening of the journal",
    },
    Allowed {
        file: "crates/buckets/src/verbatim.rs",
        kinds: &[Locks],
        reason: "whether a bucket's odd keys were reported, which all requests share",
    },
    Allowed {
        file: "crates/object-cache/src/version.rs",
        kinds: &[Locks],
        reason: "the open file of a version, which its readers share",
    },
    Allowed {
        file: "crates/s3-endpoint/src/endpoint.rs",
        kinds: &[Locks],
        reason: "the number of the next request",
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
        file: "crates/object-cache/src/reading.rs",
        kinds: &[Spawns],
        reason: "reads and writes of the disk, beside the tasks that wait for them",
    },
    Allowed {
        file: "crates/object-cache/src/store/asking.rs",
        kinds: &[Clocks, Spawns],
        reason: "the download of a new version, and how long a reader waits for that or for the answer to another request",
    },
    Allowed {
        file: "crates/object-cache/src/turns.rs",
        kinds: &[Locks],
        reason: "requests that wait for the store's answer to another one",
    },
    Allowed {
        file: "crates/object-cache/src/store.rs",
        kinds: &[Locks, Spawns, Clocks],
        reason: "the versions that readers get, looks at the disk beside the tasks that wait for them, and copies that are let go after a while",
    },
    Allowed {
        file: "crates/http-server/src/server.rs",
        kinds: &[Spawns, Clocks, Locks],
        reason: "a task for each connection, a pause when the process has no handle for one, and a certificate that can be replaced",
    },
    Allowed { file: "crates/object-cache/src/buffers.rs", kinds: &[Locks], reason: "buffers that are free" },
    Allowed {
        file: "crates/object-cache/src/source.rs",
        kinds: &[Clocks],
        reason: "how long bytes are waited for during an outage",
    },
    Allowed {
        file: "crates/object-cache/src/store/choosing.rs",
        kinds: &[Clocks, Spawns],
        reason: "the wait until a new version may be shown, and reads of footers",
    },
    Allowed {
        file: "crates/s3-endpoint/src/bucket.rs",
        kinds: &[Clocks, Spawns],
        reason: "a list that readers use is read again until they stop",
    },
    Allowed {
        file: "crates/s3-endpoint/src/lister.rs",
        kinds: &[Locks],
        reason: "the lines that wait for the next page of their list",
    },
    Allowed {
        file: "crates/s3-endpoint/src/page_files.rs",
        kinds: &[Locks],
        reason: "which pages are on the disk",
    },
    Allowed {
        file: "crates/http-server/src/stall.rs",
        kinds: &[Clocks],
        reason: "how long a client may take no bytes",
    },
    Allowed {
        file: "crates/s3-endpoint/src/keys.rs",
        kinds: &[Locks],
        reason: "keys that can be replaced while requests are checked",
    },
    Allowed {
        file: "crates/chunk-store/src/disk_place.rs",
        kinds: &[Locks],
        reason: "the directory that is at a store's path now",
    },
    Allowed {
        file: "crates/data-manager/src/data_dir/dataset_names.rs",
        kinds: &[Locks],
        reason: "the names of datasets, which whoever says one adds to",
    },
    Allowed {
        file: "crates/s3-endpoint/src/listing.rs",
        kinds: &[Clocks],
        reason: "how long a store is asked again whose answers break off",
    },
    Allowed {
        file: "crates/http-server/src/times.rs",
        kinds: &[Locks],
        reason: "counters that anybody may read",
    },
    Allowed {
        file: "crates/loghold/src/terminal/output.rs",
        kinds: &[Locks],
        reason: "whether stderr is for programs, settled once for the whole process",
    },
    Allowed {
        file: "crates/s3-endpoint/src/answer.rs",
        kinds: &[Locks],
        reason: "counters that all connections share",
    },
    Allowed {
        file: "crates/object-cache/src/journal.rs",
        kinds: &[Locks],
        reason: "where the next line of the journal goes",
    },
    Allowed {
        file: "crates/loghold/src/commands/status/top.rs",
        kinds: &[Clocks],
        reason: "how often the state is shown",
    },
    Allowed {
        file: "crates/loghold/src/operations/owner.rs",
        kinds: &[Files, Spawns],
        reason: "a directory's handle, to name a socket in it; what speaks HTTP",
    },
    Allowed {
        file: "crates/loghold/src/terminal/asker.rs",
        kinds: &[Locks],
        reason: "the lines of an answer, which several parts say",
    },
    Allowed {
        file: "crates/loghold/src/operations/wishes.rs",
        kinds: &[Locks],
        reason: "one file that several commands write anew",
    },
    Allowed {
        file: "xtask/src/engines.rs",
        kinds: &[Spawns],
        reason: "some releases are installed at a time, and waited for",
    },
    Allowed {
        file: "crates/demo/src/site.rs",
        kinds: &[Clocks, Locks, Spawns],
        reason: "a web server whose answers fail once, and stand still",
    },
    Allowed { file: "xtask/src/files.rs", kinds: &[Files], reason: "reads the tree that tidy judges" },
    Allowed {
        file: "xtask/src/test.rs",
        kinds: &[Spawns],
        reason: "packages are installed while clippy runs, and tests that wait run beside the others",
    },
    Allowed { file: "xtask/src/steps.rs", kinds: &[Clocks], reason: "reports how long each step took" },
    Allowed {
        file: "xtask/src/tools.rs",
        kinds: &[Spawns],
        reason: "runs the test runner and keeps its summary",
    },
];

pub(super) const SLEEPING_TESTS: &[SleepingTest] = &[SleepingTest {
    file: "crates/data-manager/tests/it/hold/fixture/scripted.rs",
    reason: "a source for tests on a paused clock: its sleeps pass in virtual time and make every run the same",
}];
