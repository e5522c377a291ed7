//! Tests that a plan with named columns loses nothing silently: it reports the values that match no column, and rejects
//! a record that matches none at all.

use rtrans::TypeNo;
use sealer::{Line, Plan, UnmappedValues};

use crate::world::World;

const COUNTED: &str = "numbering = 'one-per-block'";
const ORDERS: &str = "[[table]]\nfile = 'orders.parquet'\n\
                      columns = [{ name = 'user', type = 'utf8', from = 'user.name' }, { name = 'amount', type = 'i64' }]\n";

/// Seals records as one chunk. Returns the untaken values, and the rejected records with their reasons.
fn sealed(numbering: &str, tables: &str, payloads: &[&str]) -> (UnmappedValues, Vec<(u64, String)>) {
    let text = format!("dataset = 'a'\nstore = 'file:///a'\nfinality = {{ lag = 0 }}\n{numbering}\n{tables}");
    let plan = Plan::parse(&text).unwrap();
    let world = World::new(1);
    let log = world.log();
    for payload in payloads {
        log.append(TypeNo(0), payload.as_bytes()).unwrap();
    }
    let mut sealer = world.sealer(&plan, &log).to_end();
    assert_eq!(sealer.seal_all().unwrap().len(), 1);
    let lines = world.read(&plan, None, 0..100);
    let reason = |line: &Line| match line {
        Line::Row { id, table, values, .. } if table == "_rejected" => {
            assert_eq!(lines.iter().filter(|line| line.id() == Some(*id)).count(), 1, "it has no other row");
            Some((id.get(), values["reason"].as_str().unwrap().to_owned()))
        }
        _ => None,
    };
    (sealer.unmapped().cloned().unwrap_or_default(), lines.iter().filter_map(reason).collect())
}

/// Returns each key with its number of records and the first one.
fn keys(unmapped: &UnmappedValues) -> Vec<(&str, u64, u64)> {
    unmapped.keys().map(|(key, count)| (key, count.records, count.first.get())).collect()
}

#[test]
fn keys_without_a_column_are_counted_once_for_each_record_at_any_depth() {
    let payloads = [
        r#"{"user":{"name":"a","age":null},"amount":1,"note":null}"#,
        r#"{"user":{"name":"a","age":5},"amount":1,"coupon":"A","coupon":"B"}"#,
        r#"{"user":"b","amount":1,"coupon":{"a":1}}"#,
        r#"{"user.name":"c","user.age":6}"#,
    ];
    let (unmapped, rejected) = sealed(COUNTED, ORDERS, &payloads);
    assert_eq!(keys(&unmapped), [("user.age", 2, 2), ("coupon", 2, 2), ("user", 1, 3)]);
    assert_eq!((unmapped.others(), rejected), (None, Vec::new()));
}

#[test]
fn the_items_of_a_list_that_no_column_names_are_counted() {
    let table = "[[table]]\nfile = 'a.parquet'\n\
                 columns = [{ name = 'a', type = 'i64', from = 'topics.0' }, { name = 'b', type = 'json' }]";
    let (unmapped, _) = sealed(COUNTED, table, &[r#"{"topics":[1],"b":{"c":[1]}}"#, r#"{"topics":[1,2]}"#]);
    assert_eq!(keys(&unmapped), [("topics.1", 1, 2)]);
}

#[test]
fn only_the_tables_that_have_a_row_of_a_record_take_its_values() {
    let tables = "[[table]]\nfile = 'a.parquet'\nwhere = { kind = 'a' }\ncolumns = [{ name = 'x', type = 'i64' }]\n\
                  [[table]]\nfile = 'b.parquet'\nwhere = { kind = ['a', 'b'] }\ncolumns = [{ name = 'y', type = 'i64' }]";
    let payloads = [
        r#"{"n":1,"kind":"a","x":1,"y":1}"#,
        r#"{"n":1,"kind":"a","x":1,"y":"no"}"#,
        r#"{"n":2,"kind":"b","x":1}"#,
    ];
    let (unmapped, _) = sealed("numbering = { field = 'n' }", tables, &payloads);
    assert_eq!(keys(&unmapped), [("y", 1, 2), ("kind", 1, 3), ("x", 1, 3)]);
}

#[test]
fn a_record_that_is_kept_whole_has_no_unmapped_values() {
    let payloads =
        [r#"{"amount":1,"kind":"kept","a":1}"#, r#"{"amount":"x","b":1}"#, r#"{"amount":1,"c":1}"#];
    let raw = format!("{ORDERS}[[table]]\nfile = 'raw.parquet'\ncolumns = 'raw'\n");
    assert!(sealed(COUNTED, &raw, &payloads).0.is_empty());
    let (unmapped, _) = sealed(COUNTED, &format!("{raw}where = {{ kind = 'kept' }}"), &payloads);
    assert_eq!(keys(&unmapped), [("c", 1, 3)]);
}

#[test]
fn keys_beyond_the_first_twenty_and_long_ones_are_counted_together() {
    let long = format!(r#"{{"amount":1,"{}":1}}"#, "k".repeat(201));
    let many = (0..30).map(|number| format!(r#"{{"amount":1,"a{number}":1,"b{number}":1}}"#));
    let payloads: Vec<String> = [long].into_iter().chain(many).collect();
    let (unmapped, _) = sealed(COUNTED, ORDERS, &payloads.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(unmapped.keys().count(), 20);
    let text = unmapped.to_string();
    assert!(text.starts_with(r#"no column takes "a0", "b0" (in 1 record, first in record 2), "#), "{text}");
    assert!(text.ends_with(", other keys (in 21 records, first in record 1)"), "{text}");
}

#[test]
fn a_record_without_any_key_of_a_column_is_rejected_and_one_with_null_is_not() {
    let payloads = [
        r#"[{"amount":2}]"#,
        r#"{"amount":1}"#,
        r#"{"User":"f","Amount":5}"#,
        r#"{"amount":null}"#,
        r#"{"user":null}"#,
        r#"{"user":{"id":1}}"#,
        "7",
        "{}",
    ];
    let (unmapped, rejected) = sealed(COUNTED, ORDERS, &payloads);
    assert_eq!(rejected.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [1, 3, 6, 7, 8]);
    assert_eq!(rejected[1].1, r#"orders.parquet: it has no key of a column: {"Amount":5,"User":"f"}"#);
    assert!(unmapped.is_empty(), "{unmapped}");
}

#[test]
fn a_block_a_condition_a_table_without_columns_and_another_table_each_find_something() {
    let other = |columns: &str| format!("{ORDERS}[[table]]\nfile = 'other.parquet'\ncolumns = [{columns}]");
    for (numbering, tables) in [
        ("numbering = { field = 'n' }", ORDERS.to_owned()),
        (COUNTED, format!("{ORDERS}where = {{ n = 1 }}")),
        (COUNTED, other("")),
        (COUNTED, other("{ name = 'n', type = 'i64' }")),
    ] {
        let (unmapped, rejected) = sealed(numbering, &tables, &[r#"{"n":1,"User":"f"}"#]);
        assert_eq!(rejected, [], "{tables}");
        assert!(keys(&unmapped).contains(&("User", 1, 1)), "{tables}");
    }
}
