//! The files of `host`, `rtrans` and `data-manager` that may use locks, threads, clocks and the file system.

use super::allow_list::Allowed;
use super::allow_list::Kind::{Clocks, Files, Locks, Spawns, Unsafe};
use super::sleeps::SleepingTest;

pub(super) const ALLOWED: &[Allowed] = &[
    Allowed {
        file: "crates/data-manager/src/catalogue.rs",
        kinds: &[Locks],
        reason: "the one lock around the state",
    },
    Allowed {
        file: "crates/data-manager/src/catalogue/chunk_ref.rs",
        kinds: &[Locks],
        reason: "when a pin was taken, noted without a lock",
    },
    Allowed {
        file: "crates/data-manager/src/catalogue/leases.rs",
        kinds: &[Locks],
        reason: "how a change of a lease ended, set once and read by whoever waits for it",
    },
    Allowed {
        file: "crates/data-manager/src/catalogue/progress.rs",
        kinds: &[Locks],
        reason: "the counters of one download, for display",
    },
    Allowed {
        file: "crates/data-manager/src/catalogue/snapshot.rs",
        kinds: &[Locks],
        reason: "the cell through which a snapshot is published",
    },
    Allowed {
        file: "crates/data-manager/src/catalogue/wakeup.rs",
        kinds: &[Locks],
        reason: "dropped pins wake the loop without a lock",
    },
    Allowed {
        file: "crates/data-manager/src/data_dir.rs",
        kinds: &[Locks],
        reason: "numbers for names set aside, given out without a lock; damage that nobody was told of",
    },
    Allowed {
        file: "crates/data-manager/src/data_dir/dataset_names.rs",
        kinds: &[Locks],
        reason: "the names of datasets, which whoever says one adds to",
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
        file: "crates/data-manager/src/download/bandwidth.rs",
        kinds: &[Locks, Clocks],
        reason: "one bucket for all downloads; the wait for its next bytes is the limit itself",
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
        file: "crates/data-manager/src/download/staging.rs",
        kinds: &[Locks],
        reason: "the open files of one download",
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
        file: "crates/data-manager/src/sources/http.rs",
        kinds: &[Locks, Clocks],
        reason: "the request headers, which are replaced at run time; the bound on one page of a listing",
    },
    Allowed {
        file: "crates/data-manager/src/sources/object.rs",
        kinds: &[Locks, Clocks],
        reason: "one store per bucket, made once; the bound on the body of an error",
    },
    Allowed {
        file: "crates/data-manager/src/sync.rs",
        kinds: &[Locks],
        reason: "the types of the registry's locks and cells, which the tests of interleavings swap for a scheduler's",
    },
    Allowed {
        file: "crates/data-manager/src/tasks.rs",
        kinds: &[Locks, Spawns, Clocks],
        reason: "the pool itself: its tasks, the time of the next try, and a limit that changes while they run",
    },
    Allowed {
        file: "crates/data-manager/src/tasks/shutdown_latch.rs",
        kinds: &[Locks],
        reason: "the end of the work, for which any number of clones wait",
    },
    Allowed {
        file: "crates/data-manager/src/verify.rs",
        kinds: &[Locks],
        reason: "the running verifications, whose waits end when the data manager is closed",
    },
    Allowed {
        file: "crates/host/src/allocator.rs",
        kinds: &[Unsafe],
        reason: "the one call that changes the settings of the allocator",
    },
    Allowed {
        file: "crates/host/src/clock.rs",
        kinds: &[Clocks],
        reason: "the one place that reads the time",
    },
    Allowed {
        file: "crates/host/src/limits.rs",
        kinds: &[Spawns],
        reason: "threads that are started to see whether they may be had, and end at once",
    },
    Allowed {
        file: "crates/host/src/mapped.rs",
        kinds: &[Unsafe],
        reason: "the mapping of a file, which is unsafe in every crate: reads by system calls cost six times as much",
    },
    Allowed {
        file: "crates/host/src/memory.rs",
        kinds: &[Files, Unsafe],
        reason: "the limits of the cgroup, which the system shows as files, and `sysconf`",
    },
    Allowed {
        file: "crates/host/src/platform/linux/files.rs",
        kinds: &[Unsafe],
        reason: "`sync_file_range`, which no crate here offers",
    },
    Allowed { file: "crates/host/src/platform/process.rs", kinds: &[Files], reason: "reads of /proc" },
    Allowed {
        file: "crates/host/src/private.rs",
        kinds: &[Files],
        reason: "the mode of a directory, which no simulation has",
    },
    Allowed {
        file: "crates/host/src/real/attendance.rs",
        kinds: &[Unsafe],
        reason: "the lock of an open file that others can ask for without taking it, which no crate here offers",
    },
    Allowed { file: "crates/host/src/real/file.rs", kinds: &[Files], reason: "the real disk" },
    Allowed { file: "crates/host/src/real/mod.rs", kinds: &[Files], reason: "the real disk" },
    Allowed {
        file: "crates/host/src/scheduling/linux.rs",
        kinds: &[Unsafe],
        reason: "the one call by which a thread is given a short slice or a class; no crate has a safe one",
    },
    Allowed {
        file: "crates/host/src/sendfile.rs",
        kinds: &[Unsafe],
        reason: "the mapped files, by their addresses: a socket gets nothing else from the HTTP library",
    },
    Allowed {
        file: "crates/host/src/size_limit.rs",
        kinds: &[Unsafe],
        reason: "a handler for SIGXFSZ that does nothing",
    },
    Allowed {
        file: "crates/host/src/unnamed.rs",
        kinds: &[Files],
        reason: "temporary files, which no simulation has",
    },
    Allowed {
        file: "crates/rtrans/src/blocking_task.rs",
        kinds: &[Locks],
        reason: "the result of a task, passed from its thread to a future",
    },
    Allowed {
        file: "crates/rtrans/src/format1/files.rs",
        kinds: &[Locks],
        reason: "the cell through which open files are shared by the readers",
    },
    Allowed {
        file: "crates/rtrans/src/format1/handles.rs",
        kinds: &[Spawns],
        reason: "the thread that syncs full files of format 1, joined before the writer may call anything durable",
    },
    Allowed {
        file: "crates/rtrans/src/format1/segments.rs",
        kinds: &[Locks],
        reason: "where the log begins and ends, published by the writer without a lock; one refresh at a time beside it",
    },
    Allowed {
        file: "crates/rtrans/src/format2/pool.rs",
        kinds: &[Locks],
        reason: "the prepared file, which the background thread passes to the writer",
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
        file: "crates/rtrans/src/format2/batch_scanner.rs",
        kinds: &[Spawns],
        reason: "the threads that verify parts of a large file at a start, which ends when they have",
    },
    Allowed {
        file: "crates/rtrans/src/group_commit.rs",
        kinds: &[Locks],
        reason: "the one lock of the group commit, and the conditions that callers wait for",
    },
    Allowed {
        file: "crates/rtrans/src/group_commit/",
        kinds: &[Locks, Spawns],
        reason: "the group commit's parts under its lock, who is woken by a round, and the thread for tickets",
    },
    Allowed {
        file: "crates/rtrans/src/log.rs",
        kinds: &[Locks],
        reason: "a second caller that closes the log waits for the first",
    },
    Allowed {
        file: "crates/rtrans/src/maintenance/check.rs",
        kinds: &[Locks],
        reason: "the flag that ends a scrub, and the wait that keeps its rate",
    },
    Allowed {
        file: "crates/rtrans/src/metrics.rs",
        kinds: &[Locks],
        reason: "counters that anybody may read",
    },
    Allowed {
        file: "crates/rtrans/src/name_locks.rs",
        kinds: &[Locks],
        reason: "the locks of consumers, which closing the log takes away from them",
    },
    Allowed {
        file: "crates/rtrans/src/read/follow.rs",
        kinds: &[Locks],
        reason: "one flag that ends a follower, set once",
    },
    Allowed {
        file: "crates/rtrans/src/read/read_only.rs",
        kinds: &[Locks],
        reason: "how far a log of another process was read, so that two readers do not do it twice",
    },
    Allowed {
        file: "crates/rtrans/src/read/reader.rs",
        kinds: &[Locks],
        reason: "the positions that this process has synced, shared by the clones of a reader",
    },
    Allowed {
        file: "crates/rtrans/src/sync.rs",
        kinds: &[Locks],
        reason: "the types of the group commit's locks, which the tests of interleavings swap for a scheduler's",
    },
    Allowed {
        file: "crates/rtrans/src/tail_file.rs",
        kinds: &[Locks],
        reason: "the open file, and whether it is up to date, passed from each leader of a commit to the next",
    },
    Allowed {
        file: "crates/rtrans/src/timelines.rs",
        kinds: &[Locks],
        reason: "the number of the present timeline, which followers look at before each record",
    },
    Allowed {
        file: "crates/rtrans/src/worker.rs",
        kinds: &[Locks, Spawns],
        reason: "a queue of tasks, and its thread, which ends when it is empty",
    },
];

pub(super) const SLEEPING_TESTS: &[SleepingTest] = &[
    SleepingTest {
        file: "crates/data-manager/tests/it/hold/fixture/scripted.rs",
        reason: "a source for tests on a paused clock: its sleeps pass in virtual time and make every run the same",
    },
    SleepingTest {
        file: "crates/loghold/tests/server/harness/mod.rs",
        reason: "the pause between two polls of a server, which sends no event for its background work",
    },
];
