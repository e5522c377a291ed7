//! The parts of `prove`. All of them run with `LOGHOLD_PROVE`, so `repetitions` returns its full count.

use crate::prerequisites::Gate;

const PACKAGES: &str = "packages";
const FRESH_CLONE: &str = "the README in a fresh clone";

/// The parts in which cargo downloads crates.
pub(super) const ONLINE: [&str; 2] = [PACKAGES, FRESH_CLONE];

/// Some tests, and the environment variables that make them run for longer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub(super) name: &'static str,
    /// About how long it takes on two slow cores, after the test suite has run.
    pub(super) minutes: u32,
    /// The programs that it needs besides those of the test suite.
    pub(super) needs: &'static [Gate],
    pub(super) tests: Tests,
    pub(super) variables: &'static [(&'static str, &'static str)],
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Tests {
    /// The Rust tests that this filter of nextest selects, in the build of the test suite.
    Rust(&'static str),
    /// The same among the integration tests of `data-manager`, which is optimised for them.
    Hold(&'static str),
    /// The external tests with the mark `prove(part=…)` and the name of this part.
    Marked,
    /// The same, one at a time, because they bound wall time.
    MarkedAlone,
    /// The files of external tests that call `repetitions`, without their marked tests.
    Repeating,
    /// External tests: files with spaces between them, or a file, `::` and a test in it.
    External(&'static str),
    /// External tests that mount file systems, which needs root.
    Mounting(&'static str),
    /// A file of external tests that also run the program of the last release.
    WithRelease(&'static str),
    /// A comparison of the released crates with those of the last release.
    Interface,
    /// The API documentation.
    Rustdoc,
    /// Builds for ARM Linux.
    Arm,
    /// Builds for Apple silicon.
    Apple,
}

/// What the test suite shortens or skips, once. Whole packages run again, so that no list of tests can lack one.
pub(super) const SHORT: &[Part] = &[
    Part {
        name: "repetitions in Rust",
        minutes: 24,
        needs: &[],
        tests: Tests::Rust(
            "not ((package(data-manager) | package(=loghold)) & kind(test)) | test(/^(cron|checksums)::/)",
        ),
        variables: &[],
    },
    Part {
        name: "proofs of the hold",
        minutes: 4,
        needs: &[],
        tests: Tests::Hold("test(/^model::/)"),
        variables: &[],
    },
    Part { name: "repetitions of faults", minutes: 10, needs: &[], tests: Tests::Repeating, variables: &[] },
    Part { name: "rustdoc", minutes: 5, needs: &[], tests: Tests::Rustdoc, variables: &[] },
    Part { name: "timers", minutes: 8, needs: &[], tests: Tests::Marked, variables: &[] },
    Part { name: "wall times", minutes: 2, needs: &[], tests: Tests::MarkedAlone, variables: &[] },
    Part { name: "large cases", minutes: 7, needs: &[], tests: Tests::Marked, variables: &[] },
    Part { name: "generated SQL", minutes: 8, needs: &[], tests: Tests::Marked, variables: &[] },
    Part { name: "needless failovers", minutes: 21, needs: &[], tests: Tests::Marked, variables: &[] },
    Part { name: "lost machines", minutes: 10, needs: &[], tests: Tests::Marked, variables: &[] },
    Part {
        name: "older engines",
        minutes: 2,
        needs: &[Gate::OlderEngines],
        tests: Tests::Marked,
        variables: &[],
    },
    Part { name: "PostgreSQL tools", minutes: 1, needs: &[], tests: Tests::Marked, variables: &[] },
    Part { name: "Superset", minutes: 2, needs: &[Gate::Superset], tests: Tests::Marked, variables: &[] },
    Part { name: "Sail", minutes: 2, needs: &[Gate::Sail], tests: Tests::Marked, variables: &[] },
    Part { name: "file systems", minutes: 2, needs: &[], tests: Tests::Marked, variables: &[] },
    Part { name: PACKAGES, minutes: 5, needs: &[], tests: Tests::Marked, variables: &[] },
];

/// The parts with far larger counts, or with large programs. Their times are estimated from their counts. `x 4` in a
/// comment means that the tests run 4 times as often as the count says, for example once for each format and file
/// system.
pub(super) const LONG: &[Part] = &[
    Part {
        name: "released interface",
        minutes: 20,
        needs: &[Gate::Interface],
        tests: Tests::Interface,
        variables: &[],
    },
    Part {
        name: "rolling update",
        minutes: 12,
        needs: &[],
        tests: Tests::WithRelease("recovery/test_rolling_update.py"),
        variables: &[],
    },
    Part {
        name: "ARM",
        minutes: 12,
        needs: &[Gate::Zig, Gate::Toolchain, Gate::Qemu],
        tests: Tests::Arm,
        variables: &[],
    },
    Part {
        name: "macOS",
        minutes: 10,
        needs: &[Gate::Zig, Gate::Toolchain],
        tests: Tests::Apple,
        variables: &[],
    },
    Part {
        name: "portable path",
        minutes: 8,
        needs: &[],
        tests: Tests::Rust("package(=loghold-host) | binary(=server) | binary(=cli)"),
        variables: &[("LOGHOLD_PORTABLE", "1")],
    },
    Part {
        name: "query shapes",
        minutes: 60,
        needs: &[],
        tests: Tests::External("sql/test_query_shapes.py"),
        variables: &[("LOGHOLD_SHAPES", "100000")],
    },
    Part {
        name: "crashes",
        minutes: 60,
        needs: &[],
        tests: Tests::Rust("package(rtrans) & test(proof::crashes::)"),
        variables: &[("LOGHOLD_SEEDS", "512"), ("LOGHOLD_OUTCOME_STRIDE", "1")],
    },
    Part {
        name: "faults in recoveries",
        minutes: 10,
        needs: &[],
        tests: Tests::Rust("package(rtrans) & test(/^proof::.*of_a_recovery/)"),
        variables: &[("LOGHOLD_CUT_STRIDE", "7")],
    },
    Part {
        name: "random calls",
        minutes: 7,
        needs: &[],
        tests: Tests::Rust("package(rtrans) & test(proof::model::)"),
        variables: &[("LOGHOLD_STEPS", "4000000")],
    },
    Part {
        name: "consumers of other processes",
        minutes: 10,
        needs: &[],
        tests: Tests::Rust("package(rtrans) & test(proof::processes::)"),
        variables: &[("LOGHOLD_STEPS", "4000000")],
    },
    Part {
        name: "from the log to the table",
        minutes: 45,
        needs: &[],
        tests: Tests::Rust("binary(joint)"),
        variables: &[("LOGHOLD_SEEDS", "1000")],
    },
    Part {
        name: "named streams",
        minutes: 15,
        needs: &[],
        tests: Tests::Rust("package(loghold-streams) & test(/^simulation::whatever/)"),
        variables: &[("LOGHOLD_SEEDS", "2000")],
    },
    Part {
        name: "recoveries",
        minutes: 10,
        needs: &[],
        tests: Tests::Rust("package(loghold-streams) & test(/^simulation::recovery::with/)"),
        variables: &[("LOGHOLD_SEEDS", "1000")],
    },
    Part {
        // x 2: in a directory, and in MinIO behind a proxy that spoils requests.
        name: "random operations",
        minutes: 12,
        needs: &[],
        tests: Tests::External("recovery/test_random_operations.py"),
        variables: &[("LOGHOLD_OPERATIONS", "250")],
    },
    Part {
        name: "a thousand streams",
        minutes: 2,
        needs: &[],
        tests: Tests::External(
            "iceberg/test_named_streams.py::test_many_small_streams_take_little_and_one_more_is_refused",
        ),
        variables: &[("LOGHOLD_STREAMS", "1000")],
    },
    Part {
        name: "every bit",
        minutes: 10,
        needs: &[],
        tests: Tests::Rust("package(rtrans) & test(proof::damage::)"),
        variables: &[("LOGHOLD_FLIP_STRIDE", "1")],
    },
    Part {
        name: "threads",
        minutes: 3,
        needs: &[],
        tests: Tests::Rust("package(rtrans) & test(proof::race::)"),
        variables: &[("LOGHOLD_SEEDS", "200")],
    },
    Part {
        name: "hostile files",
        minutes: 3,
        needs: &[],
        tests: Tests::Rust("binary(hostile)"),
        variables: &[("LOGHOLD_STEPS", "200000")],
    },
    Part {
        // x 4: 2,000 kills. After a fifth of them, the next start is killed too.
        name: "kills of appends",
        minutes: 5,
        needs: &[],
        tests: Tests::External(
            "test_log_kill.py::test_every_id_that_was_printed_survives_a_kill_and_there_is_no_hole",
        ),
        variables: &[("LOGHOLD_LOG_KILLS", "500")],
    },
    Part {
        // x 4, and three kinds of cut: 1,008.
        name: "power cuts",
        minutes: 12,
        needs: &[],
        tests: Tests::Mounting(
            "test_log_disk.py::test_every_id_that_was_printed_before_a_power_cut_is_there_after_it",
        ),
        variables: &[("LOGHOLD_LOG_CUTS", "84")],
    },
    Part {
        // x 4, and one more image for each of the 100 to 230 flushes: 2,000 images.
        name: "crash images",
        minutes: 10,
        needs: &[],
        tests: Tests::Mounting("test_crash_images.py"),
        variables: &[("LOGHOLD_LOG_IMAGES", "350")],
    },
    Part {
        // x 4 for logs, x 2 for downloads: 150 device failures.
        name: "failing devices",
        minutes: 4,
        needs: &[],
        tests: Tests::Mounting("test_failing_device.py"),
        variables: &[("LOGHOLD_FAILING_LOG_ROUNDS", "25"), ("LOGHOLD_FAILING_CHUNK_ROUNDS", "25")],
    },
    Part {
        // x 4: 100 rounds.
        name: "full disks",
        minutes: 2,
        needs: &[],
        tests: Tests::Mounting("test_log_full.py"),
        variables: &[("LOGHOLD_LOG_FULL_ROUNDS", "25")],
    },
    Part {
        // x 4 for each of four kills: 1,008.
        name: "kills of consumers",
        minutes: 2,
        needs: &[],
        tests: Tests::External("test_log_consumers.py"),
        variables: &[("LOGHOLD_LOG_KILLS", "63")],
    },
    Part {
        name: "races of owners",
        minutes: 1,
        needs: &[],
        tests: Tests::External("test_log_owner.py"),
        variables: &[("LOGHOLD_LOCK_ROUNDS", "200")],
    },
    Part {
        name: "kills of downloads",
        minutes: 4,
        needs: &[],
        tests: Tests::External("test_kill.py"),
        variables: &[("LOGHOLD_KILLS", "300")],
    },
    Part {
        // All system calls of `chunk get` and of `chunk rm`, about 1,040.
        name: "kills at calls of chunks",
        minutes: 8,
        needs: &[],
        tests: Tests::External("test_chunk_calls.py"),
        variables: &[("LOGHOLD_CHUNK_CALLS", "100000")],
    },
    Part {
        name: "mixes of faults",
        minutes: 20,
        needs: &[],
        tests: Tests::Hold("test(hold::faults_mix::)"),
        variables: &[("LOGHOLD_MIXES", "24"), ("LOGHOLD_MIX_CHUNKS", "1000")],
    },
    Part {
        name: "moves under queries",
        minutes: 20,
        needs: &[],
        tests: Tests::External("bucket_cache/test_serve_moves.py"),
        variables: &[("LOGHOLD_MOVES_SECONDS", "600")],
    },
    Part {
        name: "a copy of many keys and moving files",
        minutes: 12,
        needs: &[],
        tests: Tests::External("bucket_cache/test_copy_limits.py bucket_cache/test_copy_versions.py"),
        variables: &[("LOGHOLD_MANY_KEYS", "500000"), ("LOGHOLD_MOVES_SECONDS", "300")],
    },
    Part {
        // Ten workers, two with wrong clocks, and four of them are disturbed five times. Then an hour without a
        // store, on a clock that runs 30 times as fast. The second file has full disks and stopped planners.
        name: "machines of a fleet",
        minutes: 25,
        needs: &[],
        tests: Tests::External("fleet/test_machines.py fleet/test_fleet.py"),
        variables: &[
            ("LOGHOLD_MACHINES", "10"),
            ("LOGHOLD_CLOCKS_OFF_SECONDS", "420"),
            ("LOGHOLD_MACHINES_ROUNDS", "5"),
            ("LOGHOLD_STORE_AWAY_SECONDS", "120"),
        ],
    },
    Part {
        name: "power cuts of a cluster",
        minutes: 10,
        needs: &[],
        tests: Tests::External("single_log/test_relay.py"),
        variables: &[("LOGHOLD_RELAY_RECORDS", "100000")],
    },
    Part {
        name: "other stores",
        minutes: 8,
        needs: &[Gate::Stores],
        tests: Tests::External("test_seal_stores.py"),
        variables: &[("LOGHOLD_BUILT_STORES", "1")],
    },
    Part {
        name: "real blocks from other stores",
        minutes: 2,
        needs: &[Gate::Stores],
        tests: Tests::External("test_real_input.py"),
        variables: &[("LOGHOLD_BUILT_STORES", "1")],
    },
    Part {
        name: FRESH_CLONE,
        minutes: 20,
        needs: &[],
        tests: Tests::External("test_packages.py::test_the_readmes_commands_work_in_a_fresh_clone"),
        variables: &[("LOGHOLD_FRESH_CLONES", "1")],
    },
    Part {
        name: "tables in Trino",
        minutes: 15,
        needs: &[Gate::Trino],
        tests: Tests::External("iceberg/test_trino.py"),
        variables: &[("LOGHOLD_TRINO_ROUNDS", "30")],
    },
    Part {
        name: "clients of Kafka",
        minutes: 8,
        needs: &[Gate::Trino],
        tests: Tests::External("kafka_port/test_kafka_clients.py"),
        variables: &[("LOGHOLD_KAFKA_JAVA", "1"), ("LOGHOLD_KAFKA_KILLS", "20")],
    },
    Part {
        // x 8: 304 cuts.
        name: "power cuts of downloads",
        minutes: 5,
        needs: &[],
        tests: Tests::Mounting("test_power_cut.py"),
        variables: &[("LOGHOLD_CUTS", "38")],
    },
];
