//! Tests that the proposed plan makes one row of each record, whatever the log began with.

use rtrans::{Record, TransId, TypeNo};
use sealer::{Line, Plan, Proposal};
use serde_json::Value;

use crate::world::World;

fn records(first: u64, payloads: &[&str]) -> Vec<Record> {
    let record = |(id, payload): (TransId, &&str)| Record {
        id,
        type_no: TypeNo(0),
        appended_at: None,
        bytes: payload.as_bytes().to_vec(),
    };
    (first..).filter_map(TransId::new).zip(payloads).map(record).collect()
}

fn plan_for(payloads: &[&str]) -> Plan {
    Plan::parse(&Proposal::of(&records(1, payloads)).to_toml("file:///nowhere")).unwrap()
}

#[test]
fn every_later_record_comes_back_whatever_its_number_its_keys_and_its_types() {
    let first = [r#"{"number":1,"type":"click","amount":10}"#, r#"{"number":2,"type":"view","amount":20}"#];
    let later = [
        r#"{"number":1,"type":"purchase","amount":19.99,"coupon":"SPRING"}"#,
        r#"{"slot":"a","block_number":0,"transid":"x","chunk":[1]}"#,
        r#"{"number":"none","amount":{"cents":5}}"#,
        "[1,2]",
    ];
    let plan = plan_for(&first);
    let world = World::new(1);
    let all = [&first[..], &later].concat();
    let log = world.log();
    for payload in &all {
        log.append(TypeNo(0), payload.as_bytes()).unwrap();
    }
    let mut sealer = world.sealer(&plan, &log).questioning_first_chunk().to_end();
    let chunks = sealer.seal_all().unwrap();
    assert_eq!((chunks[0].dataset.as_str(), chunks[0].files["records.parquet"].rows), ("example", 6));
    assert_eq!((sealer.rejected(), sealer.unmapped()), (None, None));
    let value = |line: &Line| match line {
        Line::Record { record, .. } => serde_json::from_slice(&record.bytes).unwrap(),
        other => panic!("{other:?}"),
    };
    let found: Vec<Value> = world.read(&plan, None, 0..100).iter().map(value).collect();
    assert_eq!(found, all.iter().map(|text| text.parse().unwrap()).collect::<Vec<Value>>());
}

#[test]
fn the_plan_does_not_depend_on_the_records() {
    for payloads in [&[r#"{"number":7,"hash":"0xab"}"#][..], &["a,b", "1,2"], &["[]", ""]] {
        assert_eq!(plan_for(payloads), plan_for(&[]), "{payloads:?}");
    }
}

#[test]
fn the_first_blocks_are_those_of_the_first_four_records() {
    assert_eq!(Proposal::of(&records(11, &["{}"; 6])).first_blocks(), 10..=13);
    assert_eq!(Proposal::of(&records(1, &[r#"{"number":7}"#])).first_blocks(), 0..=0);
}

#[test]
fn the_name_of_the_store_cannot_leave_its_quotes() {
    let store = "file:///a\"b'\\c\n\u{7f}é";
    assert_eq!(Plan::parse(&Proposal::of(&[]).to_toml(store)).unwrap().store, store);
}

#[test]
fn the_pin_in_the_comment_works_as_it_is_written() {
    let text = Proposal::of(&[]).to_toml("file:///nowhere").replace("# pins", "pins");
    assert_eq!(Plan::parse(&text).unwrap().pins().len(), 1);
}
