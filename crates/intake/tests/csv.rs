//! Tests for how CSV is judged: its header, its numbers and dates, and the table that receives it.

#![cfg(test)]

use intake::{ColumnTypes, Format, StoredType, csv_lines, lines, survey_csv};
use proptest::prelude::*;

const LIMIT: usize = 1 << 20;

fn survey(body: &str) -> ColumnTypes {
    survey_csv(body.as_bytes(), Format::Csv.into(), LIMIT).unwrap().0
}

fn warnings(body: &str) -> String {
    survey_csv(body.as_bytes(), Format::Csv.into(), LIMIT).unwrap().1.join("\n")
}

fn convert(body: &str, types: &ColumnTypes) -> String {
    let lines = csv_lines(body.as_bytes(), Format::Csv.into(), types.clone(), LIMIT).unwrap();
    String::from_utf8(lines).unwrap().trim_end().replace('\n', " ")
}

fn read(body: &str) -> String {
    convert(body, &survey(body))
}

fn notes(types: &ColumnTypes) -> String {
    types.notes(|name, kind| format!("pin {name} {kind}")).join("\n")
}

/// Returns a file whose column `v` has these cells.
fn column(cells: &[&str]) -> String {
    ["v|w\n".to_owned(), cells.join("|\n"), "|\n".to_owned()].concat()
}

fn pins(types: &ColumnTypes) -> Vec<String> {
    types.declarations(|_| false).into_iter().filter_map(|declaration| declaration.pin).collect()
}

#[test]
fn dates_are_judged_by_their_whole_column() {
    for (cells, pin) in [
        (&["2021-02-03 13:12"][..], "local_time"),
        (&["2016/01/01 00:30:04", "NA"], "local_time"),
        (&["2026-03-01", "2026-03-01T09:30:00Z"], "time"),
        (&["Jan 1 2000", "1-Feb-2000"], "date"),
        (&["01.04.2019", "31.03.2019"], "date(%d.%m.%Y)"),
        (&["01.04.2019"], "date(%d.%m.%Y)"),
        (&["1/2/2022", "08/17/2022"], "date(%m/%d/%Y)"),
        (&["17-08-2022 9:30:00", "01-08-2022 09:30:00.25"], "timestamp(%d-%m-%Y %H:%M:%S%.f)"),
        (&["8/17/2022 9:30 PM"], "timestamp(%m/%d/%Y %I:%M %p)"),
    ] {
        assert_eq!(pins(&survey(&column(cells))), [pin], "{cells:?}");
    }
    assert_eq!(pins(&survey("a,b\n01/02/2026,13/02/2026\n")), ["date(%d/%m/%Y)"; 2]);
}

#[test]
fn ambiguous_dates_and_versions_get_no_pin() {
    for (cells, note) in [
        (&["01/02/2026"][..], "`pin v date(%d/%m/%Y)` or `pin v date(%m/%d/%Y)`"),
        (&["1/22/20"], "with `pin v date(%m/%d/%y)`"),
        (&["01-Mar-26"], "with `pin v date(%d-%b-%y)`"),
        (&["13/02/2026", "02/13/2026"], "differ in format"),
        (&["31.03.2019", "01.04.2019", "31.02.2019"], "\"31.02.2019\" in line 4 is not a date"),
    ] {
        let types = survey(&column(cells));
        assert!(pins(&types).is_empty() && notes(&types).contains(note), "{cells:?}: {}", notes(&types));
    }
    for cell in ["2026-03-01", "2026-03-01 09:30:00.5+01:00", "6.1.7601", "2024.1.5", "1.2.10", "May", "1.5"]
    {
        let types = survey(&format!("v,w\n{cell},1\n"));
        assert_eq!((types.declarations(|_| false), notes(&types)), (vec![], String::new()), "{cell}");
    }
}

#[test]
fn numbers_have_their_usual_spellings() {
    assert_eq!(
        read(&column(&[".097", "-.5", "+1.25", "5.", "+3"])),
        r#"{"v":0.097} {"v":-0.5} {"v":1.25} {"v":5} {"v":3}"#
    );
    assert_eq!(read("v;w\n,5;1\n"), r#"{"v":0.5,"w":1}"#);
    for cell in ["+1.4155550123", "+49", "1.", "..5", "+--5"] {
        assert_eq!(read(&column(&[cell])), format!(r#"{{"v":"{cell}"}}"#));
    }
}

#[test]
fn files_with_equal_headers_are_judged_together() {
    let (doubtful, commas, points) = ("v;w\n1.200;a\n", "v;w\n2,50;b\n", "v;w\n2.5;c\n");
    let mut types = survey(doubtful);
    assert_eq!(convert(doubtful, &types), r#"{"v":"1.200","w":"a"}"#);
    assert!(notes(&types).contains("`pin v double(1.234,5)`"));
    assert!(types.merge(&survey(commas), "b.csv"));
    assert_eq!(convert(doubtful, &types), r#"{"v":1200,"w":"a"}"#);
    assert!(!types.merge(&survey(points), "c.csv") && !types.merge(&survey("v;x\n1;2\n"), "d.csv"));
    assert!(types.merge(&survey("v;w\n5 kg;e\n"), "e.csv"));
    assert!(notes(&types).contains("stays text"));
}

#[test]
fn values_keep_the_form_that_the_table_has() {
    for (body, stored, expected) in [
        ("v,w\n.097,\n", StoredType::Absent, r#"{"v":0.097}"#),
        ("v,w\n.097,\n", StoredType::Inferred("double"), r#"{"v":0.097}"#),
        ("v,w\n.097,\n", StoredType::Inferred("text"), r#"{"v":".097"}"#),
        ("v,w\n.097,\n", StoredType::Pinned("text"), r#"{"v":".097"}"#),
        ("v,w\n.097,\n", StoredType::Unknown, r#"{"v":".097"}"#),
        ("v,w\n31.03.2019,\nNA,\n", StoredType::Pinned("date(%d.%m.%Y)"), r#"{"v":"31.03.2019"} {}"#),
        ("v,w\n31.03.2019,\nNA,\n", StoredType::Inferred("text"), r#"{"v":"31.03.2019"} {"v":"NA"}"#),
        ("v;w\n2,50;\n", StoredType::Inferred("text"), r#"{"v":"2,50"}"#),
        ("v;w\n1.200;\n", StoredType::Pinned("double(1.234,5)"), r#"{"v":1200}"#),
        ("v;w\n1.200;\n", StoredType::Inferred("double"), r#"{"v":1.200}"#),
    ] {
        let mut types = survey(body);
        assert_eq!(types.declarations(|_| false).len(), 1, "{body}");
        types.adapt([("v", stored)]);
        assert_eq!(convert(body, &types), expected, "{stored:?}");
    }
}

#[test]
fn a_stray_quote_in_tsv_costs_no_row() {
    for end in ["\n", "\r\n"] {
        let body = ["id\tt", "1\t\"Open", "2\t\"Al\" Bo", "3\t12\"", "4\t\"a", "b\"", "5\t\"last"].join(end);
        let titles =
            [r#"\"Open"#, r#"\"Al\" Bo"#, r#"12\""#, &format!("a{}b", end.escape_default()), r#"\"last"#];
        let records: Vec<_> =
            (1..).zip(titles).map(|(id, title)| format!(r#"{{"id":{id},"t":"{title}"}}"#)).collect();
        assert_eq!(read(&body), records.join(" "));
        assert!(warnings(&body).contains("line 2 is the first with a stray quote"));
    }
    assert!(warnings("id,t\n1,\"Open\n2,plain\n3,12\"\n").contains("line 2 spans lines that look like rows"));
}

#[test]
fn a_first_row_of_data_is_not_taken_as_the_header() {
    for value in
        ["2026-03-01", "31.03.2019 10:00", "9:30", "2020", "2026-03", "true", "$5", "10.0.0.1", "a@b.no"]
    {
        let body = format!("a,{value}\nb,{value}\n");
        let error = lines(body.as_bytes(), Format::Csv.into(), LIMIT).unwrap_err().to_string();
        assert!(error.contains("add a header"), "{value}: {error}");
    }
    assert_eq!(read("land,1/22/20,2020\nNO,1,2\n"), r#"{"land":"NO","1/22/20":1,"2020":2}"#);
    assert!(warnings("Ann,login\nBo,login\n").contains("\"login\" is also a value"));
}

#[test]
fn a_preamble_is_skipped_with_a_warning() {
    let table = "Date;Payee;Sum\n13.03.2026;A;-5,00\n14.03.2026;B;-6,00\n";
    for preamble in
        ["Account;Giro\nBalance;1.234,56\n\n", "Account;Giro\nPeriod;March\n", "Bank;;\nAccount;Giro;\n;;\n"]
    {
        let body = format!("{preamble}{table}");
        assert_eq!(read(&body), read(table), "{preamble}");
        assert!(warnings(&body).contains("titles: 2"), "{preamble}");
    }
    assert_eq!(read("Source,Bank,\n\nLand,1960,1961,\nNO,,5,\n"), r#"{"Land":"NO","1961":5}"#);
    for body in
        ["name,age\nAnn,3\n\nname,age,city\nBo,4,Oslo\n", "name,city\nAnn,Oslo\nBo,Rome,IT\nCy,Bern,CH\n"]
    {
        assert!(lines(body.as_bytes(), Format::Csv.into(), LIMIT).is_err(), "{body}");
    }
}

proptest! {
    #[test]
    fn respelled_numbers_give_valid_json(
        cells in prop::collection::vec("[-+]{0,2}[01]{0,2}[.,]?[01]{0,3}(e1)?", 1..4),
        pin in prop::sample::select(&["double", "double(1.234,5)", "double(1,234.5)"][..]),
    ) {
        let body = column(&cells.iter().map(String::as_str).collect::<Vec<_>>());
        let mut types = survey(&body);
        types.adapt([("v", StoredType::Pinned(pin))]);
        for record in convert(&body, &types).split_whitespace() {
            prop_assert!(serde_json::from_str::<serde_json::Value>(record).is_ok(), "{}", record);
        }
    }
}
