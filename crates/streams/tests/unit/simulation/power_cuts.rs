//! Cuts the power at every disk call while an old copy of a directory joins its history with that of the table.

use std::ops::RangeInclusive;

use host::sim::{SimDisk, repetitions};

use super::machine::{Machine, World, record};
use crate::{Append, Erase, IfClaimed, RemoveGroup, Target};

const NAME: &str = "orders";

fn keyed(uid: u64) -> Append {
    Append { key: Some(uid.to_string()), ..Append::new(record(uid)) }
}

fn append(world: &World, machine: &Machine, uids: RangeInclusive<u64>) -> Vec<u64> {
    uids.map(|uid| world.change(machine, NAME, keyed(uid)).unwrap().first.unwrap().get()).collect()
}

/// Builds diverged histories. The first machine has records 4 to 6 unsealed, and has accepted the erasure of 5. The
/// second machine takes over, and gives these ids to other records.
fn two_histories() -> (World, SimDisk) {
    let world = World::new();
    let first = world.start(&SimDisk::new(1), IfClaimed::Fail).unwrap();
    append(&world, &first, 1..=3);
    world.settle(&first);
    append(&world, &first, 4..=6);
    world.commit(&first, NAME, "mailer", 4).unwrap();
    world.change(&first, NAME, Erase(vec![5], None)).unwrap();
    first.disk.crash();
    let second = world.start(&SimDisk::new(2), IfClaimed::TakeOver).unwrap();
    assert_eq!(append(&world, &second, 11..=14), [4, 5, 6, 7]);
    world.settle(&second);
    (world, first.disk)
}

#[test]
fn a_directory_that_comes_back_keeps_its_records_keys_positions_and_erasures_wherever_the_power_is_cut() {
    for call in (1..).step_by(repetitions(13, 1)) {
        println!("the power is cut at call {call}");
        let (world, disk) = two_histories();
        let cut = disk.calls() + call;
        disk.crash_at(cut);
        drop(world.start(&disk, IfClaimed::TakeOver));
        let was_cut = disk.calls() >= cut;
        disk.crash();
        let restarted = world.start(&disk, IfClaimed::TakeOver).unwrap();
        assert_eq!(restarted.position_of("mailer", NAME), Some(3), "it has not read the other records");
        assert_eq!(append(&world, &restarted, 6..=7), [9, 10], "a repeat gets the new number of its record");
        world.block_on(restarted.streams.change(Target::All, RemoveGroup("mailer".to_owned()))).unwrap();
        world.settle(&restarted);
        let rows: Vec<_> = world.rows(&restarted.streams.find(NAME).unwrap()).into_iter().collect();
        assert_eq!(
            rows,
            [(1, 1), (2, 2), (3, 3), (4, 8), (6, 9), (7, 10), (11, 4), (12, 5), (13, 6), (14, 7)]
        );
        assert_eq!(restarted.streams.health(), []);
        assert!(
            disk.files().unwrap().iter().all(|(_, bytes)| !String::from_utf8_lossy(bytes).contains("<5>"))
        );
        if !was_cut {
            return;
        }
    }
}
