//! Shared by all proofs: settings from the environment, and small logs. The same seed gives the same run.

use host::sim::repetitions;
use rtrans::{Options, Parameters, Threads, TransId};

/// A number from the environment, such as `LOGHOLD_SEED`, `LOGHOLD_SEEDS` or `LOGHOLD_STEPS`, or the default.
pub(crate) fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

/// The seeds to try: the one in `LOGHOLD_SEED`, or else 1 to `LOGHOLD_SEEDS`, or else 1 to `count`.
pub(crate) fn seeds(count: u64) -> Vec<u64> {
    match setting("LOGHOLD_SEED", 0) {
        0 => (1..=setting("LOGHOLD_SEEDS", count)).collect(),
        seed => vec![seed],
    }
}

/// The numbers of the disk calls to interrupt: all of them, or in the gates one in thirteen. Tests with another
/// `turn` get other calls there.
pub(crate) fn calls_to_try(calls: u64, turn: usize) -> impl Iterator<Item = u64> {
    let stride = repetitions(13, 1);
    (1..=calls).skip(turn % stride).step_by(stride)
}

pub(crate) fn id(number: u64) -> TransId {
    TransId::new(number).expect("ids in tests begin at 1")
}

/// Options for tiny files: a few records fill one, and a directory has two. Only the caller's thread is used.
pub(crate) fn small(need_compress: u16) -> Options {
    of(Parameters {
        max_size_data_file: 4096,
        index_file_num_per_dir: 2,
        need_compress,
        ..Parameters::format_2()
    })
}

/// The same for format 1: an index file has two entries, and a directory two index files.
pub(crate) fn small_1(need_compress: u16) -> Options {
    of(Parameters {
        index_num_per_file: 2,
        index_file_num_per_dir: 2,
        max_size_data_file: 4096,
        need_compress,
        ..Parameters::format_1()
    })
}

fn of(parameters: Parameters) -> Options {
    Options {
        parameters: Some(parameters),
        threads: Threads::None,
        batch_bytes_max: 4096,
        in_flight_bytes_max: 16 << 10,
        ..Options::default()
    }
}
