//! Tests a table with an inferred schema across chunks, compactions, pins (type overrides) and store failures.

use std::assert_matches;

use host::sim::{Random, SimDisk, repetitions};
use rtrans::{Log, TransId, TypeNo};
use sealer::{
    Dataset, Depth, Error, IcebergManifests, Keeper, LiveTables, Manifest, Plan, Scratch, SealedTables,
    Sealer, Source, Store, Upkeep, accept_loss, audit,
};
use serde_json::{Value, json};

use crate::world::{World, Wrong, compact, plan, plan_with, records};

fn auto(cut: u64, pins: &str) -> Plan {
    let table = format!("[[table]]\nfile = 'records.parquet'\ncolumns = 'auto'\npins = {{ {pins} }}\n");
    plan_with(&format!("cut = {{ records = {cut} }}"), &table)
}

fn orders() -> Vec<Value> {
    vec![
        json!({"price": 1, "zip": 10115, "items": [{"n": 1}]}),
        json!({"price": 2, "zip": "D-80331"}),
        json!({"price": 1.5, "coupon": "SPRING", "items": [{"n": 0.5, "sku": "a"}]}),
        json!({"price": "n/a", "user": {"id": 7}}),
        json!({"price": 4, "zip": 20095}),
        json!([1, 2]),
    ]
}

fn with_orders(seed: u64) -> (World, Log) {
    let world = World::new(seed);
    let log = world.log();
    for (order, type_no) in orders().iter().zip([0, 0, 0, 0, 5, 0]) {
        log.append(TypeNo(type_no), order.to_string().as_bytes()).unwrap();
    }
    (world, log)
}

fn stored(world: &World) -> Vec<Value> {
    let all = records(&world.read(&auto(1, ""), None, 0..u64::MAX));
    all.iter().map(|(_, _, bytes)| serde_json::from_slice(bytes).unwrap()).collect()
}

fn table(world: &World) -> Dataset {
    SealedTables::of(&world.memory.store()).look().unwrap()
}

fn zip(dataset: &Dataset) -> (String, u64) {
    let column = dataset.shape().unwrap().columns().into_iter().find(|column| column.name == "zip").unwrap();
    (column.kind.to_string(), column.misfits)
}

#[test]
fn the_shape_and_the_records_are_the_same_unsealed_sealed_and_merged() {
    let (world, log) = with_orders(1);
    let plan = auto(2, "");
    let store = world.memory.store();
    let live = LiveTables::new(plan.clone(), &store, &Scratch::in_memory(1 << 20), &world.time.clock());
    let unsealed = live.snapshot(log.reader()).unwrap();
    // Each chunk has a sealer of its own, which knows only what the store says.
    (0..3).for_each(|_| drop(world.sealer(&plan, &log).step().unwrap()));
    assert_eq!((table(&world).chunks().len(), table(&world).shape()), (3, unsealed.shape()));
    assert_eq!(stored(&world), orders());
    compact(&plan, &store, u64::MAX).unwrap();
    assert_eq!((table(&world).chunks().len(), table(&world).shape()), (1, unsealed.shape()));
    assert_eq!(stored(&world), orders());
    assert_eq!(records(&world.read(&plan, None, 4..5))[0].1, 5, "a record keeps its type");
    assert_eq!(audit(&store, Depth::Digests, &mut |_, _| {}).unwrap().problems, []);
}

#[test]
fn a_chunk_that_ends_within_a_part_of_the_head_leaves_no_work_for_the_next_query() {
    let world = World::new(3);
    let log = world.log();
    let plan = auto(3, "");
    let padding = "x".repeat(20 << 10);
    let live = LiveTables::new(
        plan.clone(),
        &world.memory.store(),
        &Scratch::in_memory(1 << 20),
        &world.time.clock(),
    );
    for number in 1..=8 {
        log.append(TypeNo(0), format!(r#"{{"n":{number},"p":"{padding}"}}"#).as_bytes()).unwrap();
        if number % 2 == 0 {
            live.snapshot(log.reader()).unwrap();
        }
    }
    world.sealer(&plan, &log).step().unwrap();
    live.refresh(log.reader()).unwrap();
    let known = live.table_status(log.reader()).unwrap().dataset;
    assert_eq!((known.chunks().len(), known.rows("records")), (1, 8));
}

#[test]
fn between_quick_chunks_the_parts_of_the_head_are_merged_only_if_there_are_very_many() {
    let world = World::new(6);
    let log = world.log();
    let store = world.memory.store();
    let scratch = Scratch::in_memory(64 << 20);
    let live = LiveTables::new(auto(1_000, ""), &store, &scratch, &world.time.clock());
    // Eight of these are too large for a query to merge.
    let record = format!(r#"{{"p":"{}"}}"#, "x".repeat(140 << 10));
    let files_after = |parts: usize| {
        for _ in 0..parts {
            log.append(TypeNo(0), record.as_bytes()).unwrap();
            live.snapshot(log.reader()).unwrap();
        }
        live.tend_between_chunks(log.reader()).unwrap();
        let known = live.table_status(log.reader()).unwrap().dataset;
        let table = known.iceberg("records", "s3://bucket", &mut IcebergManifests::default()).unwrap();
        assert_eq!(table.rows, log.next_id().get() - 1);
        table.files
    };
    assert_eq!(files_after(20), 20);
    assert!(files_after(180) < 100);
}

#[test]
fn a_long_merged_file_waits_on_a_disk_and_comes_whole_into_a_directory_and_a_bucket() {
    let world = World::new(4);
    let mut dice = Random::new(4);
    let plan = auto(8_500, "");
    let log = world.log();
    let texts: Vec<_> = (0..16 * 8_500)
        .map(|_| format!(r#"{{"n":"x{:x}{:x}{:x}"}}"#, dice.next(), dice.next(), dice.next()))
        .collect();
    for some in texts.chunks(8_500) {
        log.append_batch(
            &some.iter().fold(rtrans::Batch::new(), |batch, text| batch.push(TypeNo(0), text.as_bytes())),
        )
        .unwrap();
    }
    let directory = Store::on_disk("file:///nowhere", &SimDisk::new(5).disk()).unwrap();
    for (store, consumer) in [(directory, "one"), (world.memory.store(), "other")] {
        let plan = Plan { consumer: consumer.to_owned(), ..plan.clone() };
        let clock = world.time.clock();
        let spare = SimDisk::new(6);
        spare.capacity(2 << 30);
        let sealer = Sealer::open_on(plan.clone(), Source::Writer(log.clone()), &store, &clock).unwrap();
        sealer.trusting_store().seal_all().unwrap();
        let scratch = Scratch::on_disk(spare.disk(), 0).unwrap();
        let mut keeper = Keeper::new(plan, Upkeep::default(), &store, &clock).with_scratch(&scratch);
        let calls = spare.calls();
        let merged = (0..3).find_map(|_| keeper.step().unwrap().merged).unwrap();
        assert!(spare.calls() > calls + 3 && spare.files().unwrap().is_empty(), "{:?}", spare.trace());
        let entry = &merged.files["records.parquet"];
        let bytes = store.read_file(&merged, "records.parquet").unwrap();
        assert_eq!(
            (entry.rows, &entry.sha256),
            (texts.len() as u64, &hex::encode(ring::digest::digest(&ring::digest::SHA256, &bytes)))
        );
        assert_eq!(audit(&store, Depth::Digests, &mut |_, _| {}).unwrap().problems, []);
    }
}

#[test]
fn a_key_that_comes_after_thousands_of_rows_of_a_chunk_gets_its_column() {
    let world = World::new(2);
    let log = world.log();
    let mut batch = rtrans::Batch::new();
    for _ in 0..9000 {
        batch = batch.push(TypeNo(0), br#"{"n":1}"#);
    }
    log.append_batch(&batch.push(TypeNo(0), br#"{"n":0.5,"late":true}"#)).unwrap();
    world.sealer(&auto(9001, ""), &log).step().unwrap();
    let all = stored(&world);
    assert_eq!((all.len(), &all[0], &all[9000]), (9001, &json!({"n": 1}), &json!({"n": 0.5, "late": true})));
}

#[test]
fn a_pin_changes_the_whole_table_or_nothing_wherever_the_store_fails() {
    let mut has_failed_halfway = false;
    let pinned = auto(2, "zip = 'text'");
    for calls in 0.. {
        let (world, log) = with_orders(3);
        world.sealer(&auto(2, ""), &log).seal_all().unwrap();
        let before = table(&world);
        world.memory.go_wrong(calls, Wrong::Off);
        let is_done = world.sealer(&pinned, &log).step().is_ok();
        world.memory.heal();
        let between = table(&world);
        if zip(&between) == ("long".to_owned(), 1) {
            assert_eq!(between.chunks(), before.chunks(), "after {calls} calls");
            has_failed_halfway |= world.memory.store().manifest(4).unwrap().is_some();
        } else {
            assert!(
                between.chunks().iter().all(|chunk| !before.chunks().contains(chunk)),
                "after {calls} calls"
            );
        }
        world.sealer(&pinned, &log).step().unwrap();
        assert_eq!(
            (zip(&table(&world)), stored(&world)),
            (("text".to_owned(), 0), orders()),
            "after {calls} calls"
        );
        if is_done {
            break;
        }
    }
    assert!(has_failed_halfway);
}

/// Returns 40 chunks, each with one order.
fn with_many_chunks() -> (World, Log) {
    let world = World::new(9);
    let log = world.log();
    for order in orders().iter().cycle().take(40) {
        log.append(TypeNo(0), order.to_string().as_bytes()).unwrap();
    }
    world.sealer(&auto(1, ""), &log).seal_all().unwrap();
    (world, log)
}

/// Repeats some work in a store that goes away after so many calls. Returns how many tries have failed.
fn in_spite_of_outages(world: &World, calls: u64, mut work: impl FnMut() -> bool) -> usize {
    let failures = (0..200).position(|_| {
        world.memory.go_wrong(calls, Wrong::Off);
        let is_done = work();
        world.memory.heal();
        is_done
    });
    failures.expect("the work ends")
}

#[test]
fn a_pin_goes_on_where_a_failure_has_stopped_it_and_makes_the_same_table() {
    let pinned = auto(1, "zip = 'text'");
    let (calm, log) = with_many_chunks();
    calm.sealer(&pinned, &log).step().unwrap();
    for calls in 40..40 + repetitions(2, 12) {
        let (world, log) = with_many_chunks();
        let mut sealer = world.sealer(&pinned, &log);
        assert!(in_spite_of_outages(&world, calls, || sealer.step().is_ok()) > 3, "{calls} calls");
        assert_eq!((table(&world).shape(), stored(&world)), (table(&calm).shape(), stored(&calm)));
    }
}

#[test]
fn another_pin_does_not_go_on_with_the_chunks_of_an_interrupted_one() {
    let (world, log) = with_many_chunks();
    let before = stored(&world);
    let mut sealer = world.sealer(&auto(1, "zip = 'json'"), &log);
    while world.memory.store().manifest(45).unwrap().is_none() {
        world.memory.go_wrong(40, Wrong::Off);
        sealer.step().unwrap_err();
        world.memory.heal();
    }
    drop(sealer);
    let next = (45..80).find(|next| world.memory.store().manifest(*next).unwrap().is_none()).unwrap();
    world.sealer(&auto(1, "zip = 'text'"), &log).step().unwrap();
    assert_eq!((zip(&table(&world)), stored(&world)), (("text".to_owned(), 0), before));
    let made: Vec<u64> = table(&world).chunks().iter().map(|chunk| chunk.sequence).collect();
    assert_eq!(made, (next..next + 40).collect::<Vec<_>>(), "each chunk is made once");
}

#[test]
fn an_erasure_goes_on_where_a_failure_has_stopped_it() {
    let (world, _log) = with_many_chunks();
    let store = world.memory.store();
    let clock = world.time.clock();
    let before = stored(&world);
    let mut keeper = Keeper::new(auto(1, ""), Upkeep::default(), &store, &clock);
    keeper.last_sealed().unwrap();
    let records: Vec<u64> = (1..40).collect();
    assert!(in_spite_of_outages(&world, 60, || keeper.erase(&records).is_ok()) > 3);
    assert_eq!(stored(&world), before[39..]);
}

#[test]
fn a_pin_for_a_key_that_has_not_come_rewrites_no_row_and_binds_later_sealers() {
    let (world, log) = with_orders(4);
    world.sealer(&auto(2, ""), &log).seal_all().unwrap();
    let rows = |dataset: Dataset| {
        dataset.chunks().iter().map(|chunk| chunk.files["records.parquet"].clone()).collect()
    };
    let before: Vec<_> = rows(table(&world));
    world.sealer(&auto(2, "tax = 'decimal(9,2)'"), &log).step().unwrap();
    assert_eq!(rows(table(&world)), before);
    log.append(TypeNo(0), br#"{"tax":1}"#).unwrap();
    world.sealer(&auto(1, ""), &log).step().unwrap();
    assert_eq!(table(&world).shape().unwrap().columns().pop().unwrap().kind.to_string(), "decimal(9,2)");
}

#[test]
fn a_store_keeps_the_kind_of_columns_that_it_began_with() {
    let plans = [auto(2, ""), plan("cut = { records = 2 }")];
    for (first, second) in [(&plans[0], &plans[1]), (&plans[1], &plans[0])] {
        let (world, log) = with_orders(5);
        world.sealer(first, &log).step().unwrap();
        let refused = world.sealer(second, &log).step();
        assert_matches!(&refused, Err(Error::Plan { key, .. }) if key == "table.columns", "{refused:?}");
    }
}

#[test]
fn a_table_that_was_kept_up_through_seals_rollbacks_and_pins_equals_one_that_is_read_anew() {
    for seed in 0..repetitions(3, 12) {
        let world = World::new(seed);
        let mut random = Random::new(seed);
        let log = world.log();
        let store = world.memory.store();
        let scratch = Scratch::in_memory(64 << 20);
        let open = || LiveTables::new(auto(7, ""), &store, &scratch, &world.time.clock());
        let live = open();
        let padding = "x".repeat(6 << 10);
        for _ in 0..60 {
            let key = random.below(6);
            let value = ["1", "0.5", "\"a\"", "{\"b\":1}"][usize::try_from(random.below(4)).unwrap()];
            match random.below(12) {
                0 => drop(world.sealer(&auto(7, ""), &log).step().unwrap()),
                1 => drop(world.sealer(&auto(7, &format!("k{key} = 'text'")), &log).step().unwrap()),
                // Sealed records are final, so this may be refused.
                2 => drop(log.truncate_after(log.last().and_then(TransId::previous))),
                _ => {
                    drop(
                        log.append(TypeNo(0), format!(r#"{{"k{key}":{value},"p":"{padding}"}}"#).as_bytes()),
                    );
                }
            }
            live.refresh(log.reader()).unwrap();
            let kept = live.snapshot(log.reader()).unwrap();
            let anew = open().snapshot(log.reader()).unwrap();
            assert_eq!(
                (kept.shape(), kept.rows("records")),
                (anew.shape(), log.next_id().get() - 1),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn a_chunk_with_the_schema_of_a_later_version_is_not_given_up() {
    let (world, log) = with_orders(1);
    world.sealer(&auto(6, ""), &log).step().unwrap();
    let manifest_name = "manifests/00000000000000000001.json";
    let mut chunk: Manifest = table(&world).chunks()[0].clone();

    let later = br#"{"rule":999}"#;
    let entry = chunk.files.get_mut("_shape-1.json").unwrap();
    entry.bytes = later.len() as u64;
    entry.blake3 = blake3::hash(later).to_hex().to_string();
    entry.sha256 = hex::encode(ring::digest::digest(&ring::digest::SHA256, later));
    chunk.chunk = chunk.computed_id().unwrap().to_hex();
    world.memory.set(&chunk.object_name("_shape-1.json"), later.to_vec());
    world.memory.set(manifest_name, chunk.encode());

    let names = world.memory.names();
    let error = accept_loss(&world.memory.store(), &world.time.clock()).unwrap_err();
    assert_matches!(error, Error::NewerFormat { .. }, "{error}");
    assert_eq!(world.memory.names(), names);
}
