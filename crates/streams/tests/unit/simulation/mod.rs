//! Deterministic simulation of named streams. A seed chooses the changes, the steps of the background tasks, the faults
//! and the power cuts. Machines take the namespace from each other, sometimes with old copies of a directory.

mod bucket;
mod failover;
mod machine;
mod model;
mod power_cuts;
mod run;

use host::sim::repetitions;

fn seeds(count: u64) -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    match number("LOGHOLD_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("LOGHOLD_SEEDS").unwrap_or(count),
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
