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
    types.declarations(|_, _| false).into_iter().filter_map(|declaration| declaration.pin).collect()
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
        assert_eq!((pins(&types), notes(&types)), (vec![], String::new()), "{cell}");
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
    let doubtful = "v;w\n1.200;a\n";
    let commas = "v;w\n2,50;b\n";
    let points = "v;w\n2.5;c\n";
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
        ("v;w\n1.234,50;\n(7,25);\n", StoredType::Inferred("text"), r#"{"v":"1.234,50"} {"v":"(7,25)"}"#),
        ("v;w\n1.234,50;\nsoon;\n", StoredType::Inferred("double"), r#"{"v":1234.50} {"v":"soon"}"#),
        ("v,w\n\"1,200\",2.5\n", StoredType::Inferred("text"), r#"{"v":"1,200","w":2.5}"#),
        ("v;w\n1.200;\nNA;\n", StoredType::Inferred("text"), r#"{"v":"1.200"} {"v":"NA"}"#),
        ("v,w\n12E4,\n", StoredType::Inferred("double"), r#"{"v":12E4}"#),
        ("v,w\n 2026-03-01,\n", StoredType::Absent, r#"{"v":"2026-03-01"}"#),
        ("v,w\n 2026-03-01,\n", StoredType::Inferred("text"), r#"{"v":" 2026-03-01"}"#),
        ("v;w\n1.200;\n", StoredType::Pinned("double(1.234,5)"), r#"{"v":1200}"#),
        ("v;w\n1.200;\n", StoredType::Inferred("double"), r#"{"v":1.200}"#),
    ] {
        let mut types = survey(body);
        types.adapt(|name| if name == "v" { stored } else { StoredType::Absent });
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

#[test]
fn a_narrow_first_table_is_not_skipped_as_titles() {
    let second = "sku,qty,price,tax\na,2,3,1\nb,5,6,1\n";
    for first in [
        "Name,City\nAnn,Rome\nBob,Oslo\n",
        "name,city\nann,rome\n",
        "Name,City,Age\nAnn,Rome,3\n",
        "Ann,3\nBob,4\nCy,5\n",
        "name\nann\nbob\n",
    ] {
        for gap in ["", "\n"] {
            let body = format!("{first}{gap}{second}");
            assert!(lines(body.as_bytes(), Format::Csv.into(), LIMIT).is_err(), "{body}");
        }
    }
    let body = format!("full name;city\nAnn Lee;Rome\nBob Ek;Oslo\n\n{second}c,7,8,1\n");
    assert!(lines(body.as_bytes(), Format::Csv.into(), LIMIT).is_err());

    let body = format!("Sales report\nShop:,North\nFrom:,March\nTo:,May\n\n{second}");
    assert_eq!(read(&body), read(second));
    assert!(warnings(&body).contains(r#"4 ("Sales report", "Shop:,North", "From:,March", "To:,May")"#));
}

#[test]
fn exponents_are_numbers_only_beside_a_separator_or_a_sign() {
    let codes = column(&["7", "0E123", "12E4"]);
    assert_eq!(read(&codes), r#"{"v":"7"} {"v":"0E123"} {"v":"12E4"}"#);
    assert!(notes(&survey(&codes)).contains(r#""0E123" in line 3 may be a code"#));
    for other in ["2.5", "-2", "1e-05", "1E+05"] {
        assert_eq!(read(&column(&["12E4", other])), format!(r#"{{"v":12E4}} {{"v":{other}}}"#));
    }
}

#[test]
fn a_column_is_pinned_if_its_first_value_would_choose_a_wrong_type() {
    let beyond_double = "9007199254740993";
    let beyond_long = "9223372036854775808";
    for (cells, pin) in [
        (&["2024-03-08", "pending"][..], Some("text")),
        (&["2024-03-08T10:00:00Z", "03/10/2024"], Some("text")),
        (&["pending", "2024-03-08"], None),
        (&[beyond_double, "1.5"], Some("decimal(38,9)")),
        (&["0.123456789012", beyond_double], Some("decimal(38,12)")),
        (&[beyond_double, "1.5e-7"], Some("double")),
        (&["5", beyond_double], None),
        (&["5", beyond_long], Some("decimal(38,0)")),
        (&["5", &"9".repeat(39)], Some("text")),
        (&["1.5", "1e999"], Some("text")),
        (&["1.5", "1e308"], None),
    ] {
        assert_eq!(pins(&survey(&column(cells))).first().map(String::as_str), pin, "{cells:?}");
    }
}

#[test]
fn columns_of_one_name_are_judged_together_across_headers() {
    for (first, second, expected) in [
        ("v;w\n1.200;\n", "x;v\n1;2,50\n", r#"{"v":1200} {"x":1,"v":2.50}"#),
        ("v;w\n1.200;\n", "x;v\n2,5;3.400\n", r#"{"v":1200} {"x":2.5,"v":3400}"#),
        ("v,w\n10115,\n", "x;v\n1;01067\n", r#"{"v":"10115"} {"x":1,"v":"01067"}"#),
        ("v,w\n1.200,\n", "x;v\n1;2,50\n", r#"{"v":1.200} {"x":1,"v":2.50}"#),
        ("v;w\n1.5;\n", "v;w\n2,5;\n", r#"{"v":1.5} {"v":2.5}"#),
    ] {
        let mut one = survey(first);
        let mut other = survey(second);
        ColumnTypes::share(&mut [(&mut one, "a.csv"), (&mut other, "b.csv")]);
        assert_eq!(format!("{} {}", convert(first, &one), convert(second, &other)), expected);
    }
    for second in ["x,v\n1,13/02/2026\n", "x,v\n13/02/2026,03/04/2026\n"] {
        let mut one = survey("v,w\n01/02/2026,\n");
        let mut other = survey(second);
        ColumnTypes::share(&mut [(&mut one, "a.csv"), (&mut other, "b.csv")]);
        assert_eq!(pins(&one), ["date(%d/%m/%Y)"], "{second}");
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
        types.adapt(|_| StoredType::Pinned(pin));
        for record in convert(&body, &types).split_whitespace() {
            prop_assert!(serde_json::from_str::<serde_json::Value>(record).is_ok(), "{}", record);
        }
    }
}
