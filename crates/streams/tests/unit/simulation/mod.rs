//! Deterministic simulation of named streams. A seed chooses the changes, the steps of the background tasks, the faults
//! and the power cuts. Machines take the namespace from each other, sometimes with old copies of a directory.

mod bucket;
mod failover;
mod log_compaction;
mod machine;
mod model;
mod operator;
mod power_cuts;
mod recovery;
mod requests;
mod run;
mod server;
mod warnings;

use host::sim::repetitions;
use operator::{Harm, Operator, Survivor};

fn seeds(count: u64) -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let first = number("LOGHOLD_PROVE_SEED").unwrap_or(0);
    match number("LOGHOLD_SEED") {
        Some(seed) => seed..seed + 1,
        None => first..first + number("LOGHOLD_SEEDS").unwrap_or(count),
    }
}

#[test]
#[ignore = "long sweep"]
fn whichever_machine_dies_or_stalls_and_whatever_the_bucket_does_each_acknowledged_change_counts_once() {
    for seed in seeds(repetitions(10, 500)) {
        println!("LOGHOLD_SEED={seed}");
        failover::Run::new(seed).run(60);
    }
}

#[test]
fn an_owner_that_is_fenced_during_a_checkpoint_removes_nothing_that_its_successor_needs() {
    let appends = failover::Run::new(1).appends_before_checkpoint();
    let requests = (0..100).take_while(|after| failover::Run::new(1).stall_after(appends, *after)).count();
    assert!(requests > 20, "the checkpoint has removed nothing");
}

#[test]
fn an_entry_without_a_response_is_shown_to_no_reader_and_hides_no_later_change() {
    for dies_at_once in [false, true] {
        for fault in [bucket::Fault::Dropped, bucket::Fault::ResponseLost, bucket::Fault::Delayed] {
            failover::Run::new(1).fail_entry(fault, dies_at_once);
        }
    }
}

#[test]
fn a_stream_whose_removal_is_cut_short_is_whole_or_gone() {
    assert!((0..100).take_while(|after| failover::Run::new(*after).die_in_removal(*after)).count() > 2);
}

#[test]
fn an_owner_writes_its_journal_anew_if_somebody_has_removed_it() {
    failover::Run::new(1).lose_journal();
}

#[test]
fn whatever_people_and_machines_do_each_row_is_there_once_under_its_id_and_no_erased_or_removed_one_is() {
    for seed in seeds(repetitions(12, 150)) {
        println!("LOGHOLD_SEED={seed}");
        run::Run::new(seed).run(150);
    }
}

#[test]
fn whatever_an_operator_copies_restores_or_loses_the_advice_helps_and_each_loss_is_named() {
    for seed in seeds(repetitions(4, 200)) {
        println!("LOGHOLD_SEED={seed}");
        Operator::new(seed).run(40);
    }
}

#[test]
fn sealed_records_come_back_from_a_directory_whose_table_a_restore_has_removed() {
    Operator::new(1).restore_store_without_stream();
}

#[test]
fn a_restored_journal_and_a_later_directory_each_keep_what_the_other_lacks() {
    Operator::new(1).restore_store_under_stand_in();
}

#[test]
fn a_set_aside_stream_that_the_journal_lacks_names_the_records_that_were_only_in_the_bucket() {
    Operator::new(1).restore_store_without_stream_of_stand_in();
}

/// Harms each object of a small store in turn. Returns how many rows that has cost in all.
fn sweep(harm: Harm, survivor: Survivor) -> usize {
    let count = Operator::with_small_store().objects().len();
    let harm_object = |index| {
        // Some names are random, so each run has to list its own objects.
        let mut operator = Operator::with_small_store();
        let name = operator.objects().into_keys().nth(index).unwrap();
        operator.harm(&name, harm, survivor)
    };
    (0..count).map(harm_object).sum()
}

#[test]
fn a_server_starts_without_any_one_object_and_names_what_is_lost() {
    // Only the two unsealed rows have a single copy.
    assert_eq!(sweep(Harm::Lose, Survivor::Empty), 2);
}

#[test]
#[ignore = "long sweep"]
fn a_server_starts_with_any_one_damaged_object_and_names_what_is_lost() {
    assert!(sweep(Harm::Damage, Survivor::Empty) <= 2);
}

#[test]
#[ignore = "long sweep"]
fn no_row_is_lost_with_any_one_object_while_the_owner_has_its_disk() {
    assert_eq!(sweep(Harm::Lose, Survivor::Running), 0);
    assert_eq!(sweep(Harm::Lose, Survivor::Restarted), 0);
    assert_eq!(sweep(Harm::Damage, Survivor::Restarted), 0);
}
