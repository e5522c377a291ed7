//! Drives named streams on simulated disks: a seed chooses the changes, the steps of the tasks, the faults and the power cuts.
//! Machines take the namespace from each other, also with old copies of a directory.

mod cuts;
mod machine;
mod model;
mod run;

use host::sim::repetitions;

#[test]
fn whatever_people_and_machines_do_each_row_is_there_once_under_its_number_and_no_erased_or_removed_one_is() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let all = 0..number("LOGHOLD_SEEDS").unwrap_or(repetitions(12, 150));
    for seed in number("LOGHOLD_SEED").map_or(all, |seed| seed..seed + 1) {
        println!("LOGHOLD_SEED={seed}");
        run::Run::new(seed).take(150);
    }
}
