//! Tests realistic input: mixed record types, late and duplicate records, missing block numbers, and a log that ends.

use std::assert_matches;

use host::sim::Random;
use rtrans::{Reader, TransId, TypeNo};
use sealer::{Error, Halt, Line, Plan, Sealer, Source, Step};
use serde_json::Value;

use crate::world::{Memory, World, compact, plan_with};

const BY_N: &str = "numbering = { field = 'n' }\n[cut]\nrecords = 3";
const NUMBERS: &str = "[[table]]\nfile = 'numbers.parquet'\ncolumns = [{ name = 'n', type = 'i64' }]\n";

fn appended(world: &World, payloads: &[&str]) -> rtrans::Log {
    let log = world.log();
    for payload in payloads {
        log.append(TypeNo(0), payload.as_bytes()).unwrap();
    }
    log
}

/// Returns the block, the table and one value of each sealed row.
fn rows(world: &World, plan: &Plan, column: &str) -> Vec<(u64, String, Value)> {
    let lines = world.read(plan, None, 0..u64::MAX).into_iter().map(|line| match line {
        Line::Row { block, table, mut values, .. } => {
            (block, table, values.remove(column).unwrap_or(Value::Null))
        }
        other => panic!("no row: {other:?}"),
    });
    lines.collect()
}

#[test]
fn a_record_that_names_no_block_belongs_to_the_first_one_that_is_named() {
    let world = World::new(1);
    let plan = plan_with(BY_N, NUMBERS);
    let log = appended(&world, &["hello", r#"{"n":17000001}"#, r#"{"n":17000002}"#, r#"{"n":17000003}"#]);
    let chunks = world.sealer(&plan, &log).to_end().seal_all().unwrap();
    assert_eq!((chunks[0].first_block, chunks.last().unwrap().last_block), (17_000_001, 17_000_003));
    assert_eq!(rows(&world, &plan, "n")[0].0, 17_000_001);
    // The same after a chunk: the next chunk does not cover the blocks between them.
    for payload in ["x", r#"{"n":18000000}"#] {
        log.append(TypeNo(0), payload.as_bytes()).unwrap();
    }
    let chunks = world.sealer(&plan, &log).to_end().seal_all().unwrap();
    assert_eq!((chunks[0].first_block, chunks[0].gaps.len()), (18_000_000, 0));
    // Records without a block wait for one that has a block.
    log.append(TypeNo(0), b"y").unwrap();
    assert_eq!(world.sealer(&plan, &log).to_end().step().unwrap(), Step::Waiting { records: 0 });
}

#[test]
fn skipped_ids_get_no_rows_and_later_records_keep_their_numbers() {
    let world = World::new(1);
    let plan = plan_with("", "[[table]]\nfile = 'records.parquet'\ncolumns = 'auto'\n");
    let log = appended(&world, &[r#"{"n":1}"#]);
    log.skip_to(TransId::new(10).unwrap(), log.new_timeline().unwrap()).unwrap();
    log.append(TypeNo(0), br#"{"n":10}"#).unwrap();
    log.skip_to(TransId::new(20).unwrap(), log.new_timeline().unwrap()).unwrap();

    let chunks = world.sealer(&plan, &log).to_end().seal_all().unwrap();
    assert_eq!(chunks.last().unwrap().last_transid, 19);
    let sealed = crate::world::records(&world.read(&plan, None, 0..u64::MAX));
    assert!(sealed.iter().map(|(id, _, _)| *id).eq([1, 10]));
}

#[test]
fn late_records_stop_sealing_or_are_set_aside_as_the_plan_says() {
    let payloads = [r#"{"n":5}"#, r#"{"n":6}"#, r#"{"n":5}"#, r#"{"n":6}"#, r#"{"n":7}"#];
    let stopping = plan_with(BY_N, NUMBERS);
    let world = World::new(1);
    let log = appended(&world, &payloads);
    let halted = world.sealer(&stopping, &log).step();
    assert_matches!(halted, Err(Error::Halted(Halt::NumberFell { found: 5, least: 6, .. })), "{halted:?}");
    let plan = plan_with(&format!("late = 'reject'\n{BY_N}"), NUMBERS);
    world.sealer(&plan, &log).to_end().seal_all().unwrap();
    let tables: Vec<_> =
        rows(&world, &plan, "n").into_iter().map(|(block, table, _)| (block, table)).collect();
    let expected = [(5, "numbers"), (6, "numbers"), (6, "_rejected"), (6, "numbers"), (7, "numbers")];
    assert_eq!(tables, expected.map(|(block, table)| (block, table.to_owned())));
}

#[test]
fn a_linked_block_that_comes_once_more_is_set_aside_with_all_that_is_said_of_it() {
    let text = format!("late = 'reject'\nparent = {{ hash = 'h', parent = 'p' }}\n{BY_N}");
    let world = World::new(1);
    let plan = plan_with(&text, NUMBERS);
    let log = appended(
        &world,
        &[
            r#"{"n":5,"h":"a","p":"0"}"#,
            r#"{"n":5,"tx":1}"#,
            r#"{"n":5,"h":"a","p":"0"}"#,
            r#"{"n":5,"tx":1}"#,
            r#"{"n":6,"h":"b","p":"a"}"#,
        ],
    );
    let chunks = world.sealer(&plan, &log).to_end().seal_all().unwrap();
    let rejected: u64 =
        chunks.iter().filter_map(|chunk| chunk.files.get("_rejected.parquet")).map(|file| file.rows).sum();
    assert_eq!(rejected, 2);
    assert_eq!(chunks.last().unwrap().last_hash.as_deref(), Some("b"));
    log.append(TypeNo(0), br#"{"n":7,"h":"d","p":"c"}"#).unwrap();
    let halted = world.sealer(&plan, &log).to_end().step();
    assert_matches!(halted, Err(Error::Halted(Halt::ParentDiffers { .. })), "{halted:?}");
}

#[test]
fn records_of_several_kinds_have_a_table_each_and_are_not_rejected_by_the_others() {
    let tables = "[[table]]\nwhere = { kind = 'block' }\nfile = 'blocks.parquet'\ncolumns = [{ name = 'hash', type = 'binary' }]\n\
                  [[table]]\nwhere = { kind = ['log', 'event'] }\nfile = 'logs.parquet'\n\
                  columns = [{ name = 'topics', type = 'list(binary)', required = true }]\n";
    let world = World::new(1);
    let plan = plan_with("[cut]\nrecords = 9", tables);
    let payloads = [
        r#"{"kind":"block","hash":"0xaa"}"#,
        r#"{"kind":"log","topics":["0x01","0x02"]}"#,
        r#"{"kind":"event","topics":[]}"#,
        r#"{"kind":"log"}"#,
        r#"{"kind":"other"}"#,
    ];
    let log = appended(&world, &payloads);
    world.sealer(&plan, &log).to_end().seal_all().unwrap();
    let found = rows(&world, &plan, "topics");
    let tables: Vec<&str> = found.iter().map(|(_, table, _)| table.as_str()).collect();
    assert_eq!(tables, ["blocks", "logs", "logs", "_rejected", "_rejected"]);
    assert_eq!(found[1].2, serde_json::json!(["0x01", "0x02"]));
    let reasons: Vec<Value> =
        rows(&world, &plan, "reason").into_iter().skip(3).map(|(_, _, reason)| reason).collect();
    assert_eq!(reasons, ["logs.parquet: topics is missing", "it is not what `where` asks for in any table"]);
}

#[test]
fn a_first_chunk_is_questioned_before_anything_is_written() {
    let tables = |kind: &str| {
        format!(
            "[[table]]\nfile = 't.parquet'\ncolumns = [{{ name = 'at', type = '{kind}' }}, {{ name = 'x', type = 'i64' }}]\n"
        )
    };
    let text = "[cut]\nrecords = 3";
    let payloads =
        [r#"{"at":1764590400,"x":1}"#, r#"{"at":1764590401,"x":"one"}"#, r#"{"at":1764590402,"x":null}"#];
    for (kind, doubt) in [
        ("timestamp_us", Some("at in t.parquet")),
        ("date", Some("t.parquet: at is no date")),
        ("timestamp_s", None),
    ] {
        let world = World::new(1);
        let log = appended(&world, &payloads);
        let plan = plan_with(text, &tables(kind));
        let sealed = world.sealer(&plan, &log).questioning_first_chunk().step();
        match doubt {
            Some(doubt) => {
                let Err(Error::FirstChunk { what, .. }) = sealed else { panic!("{kind}: {sealed:?}") };
                assert!(what.contains(doubt), "{what}");
                assert_eq!(world.memory.names(), <[String; 0]>::default());
                assert_eq!(log.finalized().unwrap(), None, "the records can still be rolled back");
                assert_matches!(
                    world.sealer(&plan, &log).step().unwrap(),
                    Step::Sealed(_),
                    "unless it is told to"
                );
            }
            None => assert_matches!(sealed, Ok(Step::Sealed(_)), "{kind}: {sealed:?}"),
        }
    }
}

#[test]
fn a_log_that_was_trimmed_begins_where_it_begins() {
    let world = World::new(1);
    let plan = plan_with("[cut]\nrecords = 2", NUMBERS);
    let log = appended(&world, &[r#"{"n":1}"#; 6]);
    log.trim_before(TransId::new(4).unwrap()).unwrap();
    for _ in 0..2 {
        // The position of a sealer that has sealed nothing does not stop the next one.
        assert_matches!(world.sealer(&plan, &log).step().unwrap(), Step::Sealed(_) | Step::Waiting { .. });
    }
    let first = &world.memory.object("manifests/00000000000000000001.json");
    let first = sealer::Manifest::decode("1", first).unwrap();
    assert_eq!((first.first_transid, first.last_transid, first.first_block), (4, 5, 3));
}

#[test]
fn columns_may_come_and_go_and_compaction_keeps_them_all() {
    let table = |columns: &str| {
        plan_with("[cut]\nrecords = 1", &format!("[[table]]\nfile = 't.parquet'\ncolumns = [{columns}]\n"))
    };
    let world = World::new(1);
    let a = "{ name = 'a', type = 'i64', required = true }";
    let plans = [
        table(a),
        table("{ name = 'b', type = 'list(utf8)' }, { name = 'a', type = 'i64' }"),
        table("{ name = 'b', type = 'list(utf8)' }"),
    ];
    let log = world.log();
    for plan in &plans {
        log.append(TypeNo(0), br#"{"a":1,"b":["x"]}"#).unwrap();
        world.sealer(plan, &log).seal_all().unwrap();
    }
    let before = world.read(&plans[2], None, 0..9);
    let written = compact(&plans[2], &world.memory.store(), 1 << 30).unwrap();
    assert_eq!(written[0].replaces.len(), 3);
    let values =
        |column| rows(&world, &plans[2], column).into_iter().map(|(_, _, value)| value).collect::<Vec<_>>();
    assert_eq!(values("a"), [Value::from(1), Value::from(1), Value::Null]);
    assert_eq!(values("b"), [Value::Null, serde_json::json!(["x"]), serde_json::json!(["x"])]);
    assert_eq!(before.len(), 3);
}

#[test]
fn a_column_keeps_its_type_and_its_spelling() {
    let table = |column: &str| {
        plan_with("[cut]\nrecords = 1", &format!("[[table]]\nfile = 't.parquet'\ncolumns = [{column}]\n"))
    };
    let world = World::new(1);
    let log = appended(&world, &[r#"{"a":1}"#]);
    world.sealer(&table("{ name = 'Price', from = 'a', type = 'timestamp_s' }"), &log).seal_all().unwrap();
    for (column, part) in [
        ("{ name = 'Price', from = 'a', type = 'utf8' }", "type of Price"),
        ("{ name = 'price', from = 'a', type = 'timestamp_s' }", "name of price"),
    ] {
        let refused = world.sealer(&table(column), &log).step();
        assert_matches!(&refused, Err(Error::Plan { key, .. }) if key.contains(part), "{refused:?}");
    }
    // The same type with another unit in the records.
    let other = table("{ name = 'Price', from = 'a', type = 'timestamp_ms' }");
    assert_eq!(world.sealer(&other, &log).step().unwrap(), Step::Waiting { records: 0 });
}

#[test]
fn a_chunk_ends_where_it_does_when_each_record_is_looked_at() {
    let named = std::env::var("LOGHOLD_SEED").ok().and_then(|seed| seed.parse().ok());
    for seed in named.map_or(0..20, |seed: u64| seed..seed + 1) {
        let world = World::new(seed);
        let mut dice = Random::new(seed);
        let log = world.log();
        let mut block = 5;
        for _ in 0..dice.below(1_500) {
            block += dice.below(12) / 10;
            let padding = " ".repeat(usize::try_from(dice.below(300)).unwrap());
            let payload = if dice.once_in(9) { padding } else { format!("{{\"n\":{block}{padding}}}") };
            log.append(TypeNo(0), payload.as_bytes()).unwrap();
        }
        let lag = dice.below(3);
        let records = 200 + dice.below(500);
        let bytes = 50_000 + dice.below(60_000);
        log.sync().unwrap();
        let reader = Reader::open_on(&world.sim.disk()).unwrap();
        let chunks = [Source::Writer(log), Source::Reader(reader)].map(|source| {
            let consumer = if matches!(source, Source::Writer(_)) { "looks" } else { "strides" };
            let plan = plan_with(
                &format!(
                    "consumer = '{consumer}'\nnumbering = {{ field = 'n' }}\nfinality = {{ lag = {lag} }}\n[cut]\nrecords = {records}\n\
                     bytes = {bytes}"
                ),
                NUMBERS,
            );
            let store = Memory::default().store();
            let sealer = Sealer::open_on(plan, source, &store, &world.time.clock()).unwrap();
            sealer.trusting_store().seal_all().unwrap()
        });
        assert_eq!(chunks[0], chunks[1], "seed {seed}");
    }
}
