//! Tests one blockchain in the logs of two machines, which are sealed into the same store.

use std::assert_matches;
use std::ops::Range;

use rtrans::{Log, TransId, TypeNo};
use sealer::{Error, Halt, Line, Plan, Step};

use crate::world::{World, Wrong, plan, plan_with};

fn chain_plan() -> Plan {
    plan(
        "numbering = { field = 'n' }\nparent = { hash = 'h', parent = 'p' }\nfinality = { lag = 1 }\n[cut]\nrecords = 2",
    )
}

/// Appends blocks in the spelling of this machine.
fn append(log: &Log, machine: &str, blocks: Range<u64>) {
    for n in blocks {
        let before = n.wrapping_sub(1);
        let text = format!(r#"{{"n":{n},"h":"{n:x}","p":"{before:x}","by":"{machine}"}}"#);
        log.append(TypeNo(1), text.as_bytes()).unwrap();
    }
}

/// Returns two machines with one store. The second one's log begins with blocks that no other machine has.
fn machines() -> [World; 2] {
    let one = World::new(1);
    let other = World { memory: one.memory.clone(), ..World::new(2) };
    let log = other.log();
    for n in [0, 1, 1] {
        log.append(TypeNo(1), format!(r#"{{"n":{n},"h":"stale","p":"stale"}}"#).as_bytes()).unwrap();
    }
    [one, other]
}

fn blocks(lines: &[Line]) -> Vec<(u64, u64)> {
    lines.iter().map(|line| (line.id().unwrap().get(), line.block().unwrap())).collect()
}

#[test]
fn machines_with_numbers_of_their_own_seal_one_chain_in_turns() {
    let plan = chain_plan();
    let machines = machines();
    let logs = [machines[0].log(), machines[1].log()];
    append(&logs[0], "one", 0..4);
    machines[0].sealer(&plan, &logs[0]).seal_all().unwrap();
    append(&logs[1], "two", 2..4);
    let mut sealers = [0, 1].map(|at| machines[at].sealer(&plan, &logs[at]));
    let mut sealed = [0, 0];
    for n in 4..40 {
        append(&logs[0], "one", n..n + 1);
        append(&logs[1], "two", n..n + 1);
        let turn = usize::from(n / 4 % 2 == 1);
        sealed[turn] += sealers[turn].seal_all().unwrap().len();
    }
    assert!(sealed.iter().all(|count| *count > 3), "{sealed:?}");
    let all: Vec<_> = (1..=40).zip(0..40).collect();
    let chunks = blocks(&machines[0].read(&plan, None, 0..100));
    assert_eq!(chunks, all[..chunks.len()], "each block once, and the numbers of records go on");
    for log in &logs {
        assert_eq!(blocks(&machines[0].read(&plan, Some(log.reader()), 0..100)), all);
        assert!(log.consumers().unwrap()[0].position.unwrap().get() > 30);
    }
}

#[test]
fn a_slower_log_waits_for_the_block_that_comes_next() {
    let plan = chain_plan();
    let machines = machines();
    let logs = [machines[0].log(), machines[1].log()];
    append(&logs[0], "one", 0..10);
    machines[0].sealer(&plan, &logs[0]).seal_all().unwrap();
    let mut slower = machines[1].sealer(&plan, &logs[1]);
    append(&logs[1], "two", 2..8);
    assert_eq!(slower.step().unwrap(), Step::Waiting { records: 0 });
    append(&logs[1], "two", 8..12);
    let Step::Sealed(chunk) = slower.step().unwrap() else { panic!("it reaches behind what is sealed") };
    assert_eq!((chunk.first_block, chunk.first_transid), (8, 9));
}

#[test]
fn a_log_that_has_not_seen_a_reorganisation_goes_on_once_it_was_rolled_back() {
    let plan = chain_plan();
    let machines = machines();
    let logs = [machines[0].log(), machines[1].log()];
    append(&logs[0], "one", 0..10);
    machines[0].sealer(&plan, &logs[0]).seal_all().unwrap();
    append(&logs[1], "two", 2..6);
    for n in 6..12 {
        let fork = format!(r#"{{"n":{n},"h":"fork {n}","p":"fork {}"}}"#, n - 1);
        logs[1].append(TypeNo(1), fork.as_bytes()).unwrap();
    }
    let mut behind = machines[1].sealer(&plan, &logs[1]);
    let stopped = behind.step();
    assert_matches!(stopped, Err(Error::Halted(Halt::ParentDiffers { block: 8, .. })), "{stopped:?}");
    let mut steps = Vec::new();
    let tell = |_: &_, step: &Result<Step, Error>| {
        if steps.is_empty() {
            // The machine's own node has found the right blocks.
            logs[1].truncate_after(TransId::new(7)).unwrap();
            append(&logs[1], "two", 6..12);
        }
        steps.push(step.is_ok());
        Ok::<(), Error>(())
    };
    let mut asked = 0;
    let is_over = || {
        asked += 1;
        (asked == 2).then_some(())
    };
    behind.keep_sealing(tell, is_over).unwrap();
    assert_eq!(steps, [false, true]);
    let all: Vec<_> = (1..=12).zip(0..12).collect();
    assert_eq!(blocks(&machines[1].read(&plan, Some(logs[1].reader()), 0..100)), all);
}

#[test]
fn a_log_that_was_trimmed_goes_on_where_it_is_linked_and_is_told_where_it_is_not() {
    let plan = chain_plan();
    let machines = machines();
    let logs = [machines[0].log(), machines[1].log()];
    append(&logs[0], "one", 0..10);
    machines[0].sealer(&plan, &logs[0]).seal_all().unwrap();
    // The ids of the second log are one higher. Its sealed records are all trimmed.
    append(&logs[1], "two", 2..12);
    let record_of = |block: u64| TransId::new(block + 2).unwrap();
    logs[1].trim_before(record_of(8)).unwrap();
    assert_matches!(machines[1].sealer(&plan, &logs[1]).step().unwrap(), Step::Sealed(_));
    append(&logs[1], "two", 12..20);
    logs[1].trim_before(record_of(14)).unwrap();
    let lost = machines[1].sealer(&plan, &logs[1]).step();
    assert_matches!(lost, Err(Error::Halted(Halt::TrimmedUnsealed { .. })), "{lost:?}");
}

#[test]
fn without_links_between_blocks_another_log_is_refused() {
    let machines = machines();
    let plan = plan("numbering = { field = 'n' }\nfinality = { lag = 1 }\n[cut]\nrecords = 2");
    let logs = [machines[0].log(), machines[1].log()];
    append(&logs[0], "one", 0..10);
    machines[0].sealer(&plan, &logs[0]).seal_all().unwrap();
    append(&logs[1], "two", 2..12);
    let refused = machines[1].sealer(&plan, &logs[1]).step();
    assert_matches!(refused, Err(Error::Halted(Halt::LogDiffers { .. })), "{refused:?}");
}

#[test]
fn two_machines_never_write_into_one_directory_of_sqds_layout() {
    let tables = "[[table]]\nfile = 'blocks.parquet'\ncolumns = 'raw'\n";
    let links = "layout = 'sqd'\nnumbering = { field = 'n' }\nparent = { hash = 'h', parent = 'p' }";
    let plan = plan_with(&format!("{links}\nfinality = {{ lag = 1 }}\n[cut]\nrecords = 2"), tables);
    let one = World::new(1);
    let other = World { memory: one.memory.clone(), ..World::new(2) };
    let logs = [one.log(), other.log()];
    for (log, machine) in logs.iter().zip(["one", "other"]) {
        for n in 0..4_u64 {
            let before = n.wrapping_sub(1);
            let text = format!(r#"{{"n":{n},"h":"0x1234567{n}","p":"0x1234567{before}","by":"{machine}"}}"#);
            log.append(TypeNo(1), text.as_bytes()).unwrap();
        }
    }
    let files = || one.memory.names().into_iter().find(|name| name.ends_with("/blocks.parquet"));
    // The first machine dies between writing its files and its manifest.
    for calls in 0.. {
        one.memory.go_wrong(calls, Wrong::Off);
        assert!(one.sealer(&plan, &logs[0]).seal_all().is_err());
        one.memory.heal();
        if files().is_some() {
            break;
        }
    }
    let name = files().unwrap();
    let written = one.memory.object(&name);
    assert!(name.ends_with("-12345671/blocks.parquet"), "{name}");
    let sealed = other.sealer(&plan, &logs[1]).seal_all().unwrap();
    assert!(sealed[0].path.ends_with(&format!("-{}", &sealed[0].chunk[..8])), "{}", sealed[0].path);
    assert!(one.memory.object(&name) == written);
    assert_eq!(blocks(&other.read(&plan, None, 0..9)), [(1, 0), (2, 1)]);
}
