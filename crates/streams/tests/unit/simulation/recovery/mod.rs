//! Simulation of recoveries that join two histories of one stream: machines are lost with unreplicated records, their
//! directories return, and backups without tables are restored. A model checks log and table after every step.
//!
//! To narrow a failure down, skip operations by name: `LOGHOLD_WITHOUT=Erase,Restore`.

mod clients;
mod compaction;
mod definitions;
mod model;
mod readers;
mod run;
mod schemas;
mod starts;
mod view;

use host::sim::repetitions;

use super::seeds;
use crate::Ack;

const NAME: &str = "orders";

/// What stays the same during a run.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct Setup {
    /// `None` for a store without a journal.
    ack: Option<Ack>,
    partitions: u32,
    is_compacted: bool,
    /// Whether a compacted topic has a base. Otherwise it keeps its whole log, as those of earlier versions do.
    has_base: bool,
    /// Whether a plain consumer holds the log.
    has_consumer: bool,
    /// Whether Kafka clients use schemas, and delete records.
    has_schemas: bool,
}

impl Setup {
    fn of(seed: u64, ack: Option<Ack>) -> Setup {
        let partitions = if seed.is_multiple_of(2) { 1 } else { 3 };
        let is_compacted = seed % 3 == 2;
        let has_base = is_compacted && !seed.is_multiple_of(5);
        let has_consumer = !has_base || seed % 7 < 2;
        Setup { ack, partitions, is_compacted, has_base, has_consumer, has_schemas: seed % 4 < 2 }
    }

    fn has_journal(self) -> bool {
        self.ack.is_some()
    }
}

#[test]
fn with_a_lagging_journal_no_recovery_loses_doubles_or_revives_a_record() {
    simulate(Some(Ack::Disk));
}

#[test]
fn without_a_journal_no_recovery_loses_doubles_or_revives_a_record() {
    simulate(None);
}

#[test]
fn a_backup_that_is_restored_twice_keeps_the_keys_of_its_records() {
    simulate_seed(215, None);
}

#[test]
fn recovered_records_have_their_declared_types_before_the_sealer_runs() {
    simulate_seed(1_612_449_052, None);
    // These records keep their ids.
    simulate_seed(468_948_412, None);
    // These types need a rewrite.
    simulate_seed(1_612_449_292, Some(Ack::Disk));
    // Both: the other owner has removed a pin that hid the types.
    simulate_seed(2_122_258_505, None);
}

#[test]
fn a_rebuilt_chunk_keeps_the_declared_types_that_only_lost_chunks_had() {
    simulate_seed(468_948_352, None);
}

#[test]
fn a_request_is_not_recovered_after_its_retry_that_lacks_an_erased_record() {
    simulate_seed(1_612_449_177, Some(Ack::Disk));
}

#[test]
fn the_retry_of_a_superseded_request_is_left_out_with_a_warning() {
    simulate_seed(1_748_222_693, Some(Ack::Disk));
}

#[test]
fn a_record_is_recovered_after_an_older_value_whose_later_retry_has_not_returned() {
    simulate_seed(1_049_939_843, Some(Ack::Disk));
}

#[test]
fn an_erased_record_of_a_forgotten_partition_takes_no_offset_in_a_refilled_log() {
    simulate_seed(88_300_041, None);
}

#[test]
fn the_base_of_an_erasure_outlives_a_lost_log_and_an_older_directory() {
    for seed in [1024, 1084] {
        simulate_seed(seed, None);
    }
}

#[test]
fn a_snapshot_from_before_the_first_entry_of_an_owner_does_not_pass_for_current() {
    run::Run::new(1, Setup::of(4, Some(Ack::Disk))).restore_snapshot_from_before_first_entry();
}

fn simulate(ack: Option<Ack>) {
    for seed in seeds(repetitions(12, 300)) {
        simulate_seed(seed, ack);
    }
}

fn simulate_seed(seed: u64, ack: Option<Ack>) {
    println!("LOGHOLD_SEED={seed}");
    run::Run::new(seed, Setup::of(seed, ack)).run(60);
}
