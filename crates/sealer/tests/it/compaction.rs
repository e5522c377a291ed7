//! Tests merging many small chunks into one, while a sealer continues and while the store fails. The records
//! stay readable.

use rtrans::TypeNo;
use sealer::{Compacted, ManifestChain};

use crate::world::{World, Wrong, compact, plan, plan_with, records};

const ALL: u64 = 1 << 30;

fn filled(world: &World, plan: &sealer::Plan, chunks: u8) -> rtrans::Log {
    let log = world.log();
    for number in 0..chunks * 2 {
        log.append(TypeNo(1), &[number]).unwrap();
    }
    world.sealer(plan, &log).seal_all().unwrap();
    log
}

#[test]
fn small_chunks_become_one_and_the_line_stays_the_same() {
    let world = World::new(1);
    let plan = plan("[cut]\nrecords = 2");
    let log = filled(&world, &plan, 5);
    let before = world.read(&plan, None, 0..100);
    let names = world.memory.names();
    let written = compact(&plan, &world.memory.store(), ALL).unwrap();
    assert_eq!(written.len(), 1);
    assert_eq!((written[0].replaces.len(), written[0].first_block, written[0].last_block), (5, 0, 9));
    assert_eq!(world.read(&plan, None, 0..100), before);
    assert!(names.iter().all(|name| world.memory.names().contains(name)), "old chunks stay");
    let mut chain = ManifestChain::of(&world.memory.store());
    assert_eq!(chain.next_after(5).unwrap(), written);
    assert_eq!(chain.live().len(), 1);
    assert_eq!(compact(&plan, &world.memory.store(), ALL).unwrap(), []);
    for _ in 0..2 {
        log.append(TypeNo(1), b"more").unwrap();
    }
    assert_eq!(world.sealer(&plan, &log).seal_all().unwrap()[0].sequence, 7);
    assert_eq!(records(&world.read(&plan, None, 0..100)).len(), 12);
}

#[test]
fn a_compaction_that_fails_at_any_call_changes_nothing_that_is_read() {
    let plan = plan("[cut]\nrecords = 2");
    for wrong in [Wrong::Refused, Wrong::AnswerLost, Wrong::Off] {
        for calls in 0.. {
            let world = World::new(1);
            drop(filled(&world, &plan, 3));
            let before = world.read(&plan, None, 0..100);
            let from = world.memory.calls();
            world.memory.go_wrong(calls, wrong);
            let compacted = compact(&plan, &world.memory.store(), ALL);
            let is_behind = world.memory.calls() <= from + calls;
            world.memory.heal();
            assert_eq!(world.read(&plan, None, 0..100), before, "{wrong:?} at {calls}");
            if is_behind && compacted.is_ok() {
                break;
            }
        }
    }
}

#[test]
fn chunks_that_expire_during_a_compaction_are_skipped_and_later_ones_are_merged() {
    let world = World::new(1);
    let plan = plan("[cut]\nrecords = 2");
    drop(filled(&world, &plan, 8));
    let store = world.memory.store();
    let mut chain = ManifestChain::of(&store);
    let chunks = chain.next_after(0).unwrap();
    let pairs = chunks[0].bytes() * 5 / 2;
    let mut reports = Vec::new();
    let mut report = |compacted| {
        if reports.is_empty() {
            chain.refresh().unwrap();
            let drops = chunks[2..5].iter().map(|chunk| chunk.chunk.clone()).collect();
            assert!(chain.begin_epoch(drops, &host::Clock::system()).unwrap());
        }
        reports.push(match compacted {
            Compacted::Merged(chunk) => Ok(chunk.first_block..=chunk.last_block),
            skipped => Err(skipped),
        });
    };
    sealer::compact(&plan, &store, pairs, &mut report).unwrap();
    let skipped = |blocks| Err(Compacted::Overtaken(blocks));
    assert_eq!(reports, [Ok(0..=3), skipped(4..=7), skipped(8..=11), Ok(12..=15)]);
}

#[test]
fn a_table_without_rows_keeps_its_file_in_the_merged_chunk() {
    let table = |name, number| format!("[[table]]\nfile = '{name}'\ntype = {number}\ncolumns = 'raw'\n");
    let tables = table("full.parquet", 1) + &table("empty.parquet", 2);
    let world = World::new(1);
    let plan = plan_with("[cut]\nrecords = 2", &tables);
    drop(filled(&world, &plan, 3));
    let written = compact(&plan, &world.memory.store(), ALL).unwrap();
    let rows = |name: &str| written[0].files.get(name).map(|file| file.rows);
    assert_eq!((rows("full.parquet"), rows("empty.parquet")), (Some(6), Some(0)));
}
