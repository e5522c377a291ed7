use proptest::prelude::*;
use unicode_width::UnicodeWidthStr;

use super::ColumnKind::{Number, Struct, Text, Unbroken};
use super::*;

/// Builds a row, in which `~` is NULL.
fn row(values: &[&str]) -> Row {
    values.iter().map(|value| (*value != "~").then(|| (*value).to_owned())).collect()
}

fn table(columns: &[(&str, ColumnKind)], width: usize) -> Table {
    Table::new(columns.iter().copied(), width, false)
}

fn written(table: &mut Table, rows: &[Row]) -> String {
    let mut out = Vec::new();
    table.write_rows(&mut out, rows).unwrap();
    String::from_utf8(out).unwrap()
}

#[track_caller]
fn assert_lines(actual: &str, expected: &[&str]) {
    assert_eq!(actual.lines().map(str::trim_end).collect::<Vec<_>>(), expected, "\n{actual}");
}

#[test]
fn columns_align_by_display_width_and_numbers_to_the_right() {
    let rows = [row(&["東京都", "7"]), row(&["Zoe\u{308}", "1200"]), row(&["🚀❤\u{fe0f}", "~"])];
    assert_lines(
        &written(&mut table(&[("city", Text), ("n", Number)], 12), &rows),
        &["city       n", "──────  ────", "東京都     7", "Zoe\u{308}     1200", "🚀❤\u{fe0f}    NULL"],
    );
}

#[test]
fn text_wraps_in_its_column_and_rules_enclose_the_row() {
    let long = "the connection to the payment provider timed out";
    let rows = [row(&["1", "up"]), row(&["2", long]), row(&["3", "down"]), row(&["4", "up"])];
    let rule = format!("─  {}", RULE.repeat(37));
    assert_lines(
        &written(&mut table(&[("n", Number), ("message", Text)], 40), &rows),
        &[
            "n  message",
            &rule,
            "1  up",
            &rule,
            "2  the connection to the payment",
            "   provider timed out",
            &rule,
            "3  down",
            "4  up",
        ],
    );
}

#[test]
fn rows_turn_vertical_unless_their_columns_stay_readable() {
    let is_vertical = |kind, length, width| {
        written(&mut table(&[("v", kind)], width), &[row(&[&"7".repeat(length)])]).starts_with("── row 1")
    };
    assert!(!is_vertical(Text, 108, 36));
    assert!(is_vertical(Text, 109, 36), "more than three lines");
    assert!(is_vertical(Text, 40, 35), "too narrow a column");
    for kind in [Number, Unbroken, Struct] {
        assert!(!is_vertical(kind, 40, 40) && is_vertical(kind, 41, 40), "{kind:?}");
    }
}

#[test]
fn later_rows_widen_the_columns_and_then_turn_vertical() {
    let mut table = table(&[("a", Number), ("b", Number)], 12);
    assert_lines(&written(&mut table, &[row(&["1", "2"])]), &["a  b", "─  ─", "1  2"]);
    assert_lines(&written(&mut table, &[row(&["3", "4"])]), &["3  4"]);
    assert_lines(&written(&mut table, &[row(&["500", "6"])]), &["", "  a  b", "───  ─", "500  6"]);
    assert_lines(
        &written(&mut table, &[row(&["7", "1234567890"])]),
        &["── row 4 ───", "a  7", "b", "  1234567890"],
    );
    assert_lines(&written(&mut table, &[row(&["8", "9"])]), &["── row 5 ───", "a  8", "b  9"]);
    assert_eq!(table.row_count(), 5);
}

#[test]
fn a_vertical_row_has_a_line_for_each_field_of_a_struct() {
    let json = r#"{"z":1.50,"a.b":"x\ny","in":{"n":18446744073709551617,"e":{}},"l":[1],"no":null}"#;
    let trace = "Error: boom\n\tat Shop.pay(Shop.java:7)";
    assert_lines(
        &written(
            &mut table(&[("p", Struct), ("q", Struct), ("trace", Text)], 30),
            &[row(&[json, "~", trace])],
        ),
        &[
            "── row 1 ─────────────────────",
            "p.z      1.50",
            "p.\"a.b\"  x",
            "         y",
            "p.in.n   18446744073709551617",
            "p.in.e   {}",
            "p.l      [1]",
            "p.no     NULL",
            "q        NULL",
            "trace",
            "  Error: boom",
            "      at Shop.pay(Shop.java:7)",
        ],
    );
}

#[test]
fn only_a_real_null_is_dimmed() {
    let mut table = Table::new([("v", Text)], 80, true);
    let rows = [row(&["NULL"]), row(&["~"])];
    assert!(written(&mut table, &rows).ends_with("\nNULL\n\u{1b}[2mNULL\u{1b}[0m\n"));
    table.turn_vertical();
    let text = written(&mut table, &rows);
    assert!(text.contains("  NULL\n") && text.ends_with("  \u{1b}[2mNULL\u{1b}[0m\n"), "{text:?}");
}

#[test]
fn control_characters_are_escaped_in_values_names_and_keys() {
    let mut table = table(&[("a\n\u{1b}", Struct)], 80);
    let rows = [row(&["{\"\\u0007\":\"\\r\u{9b}\u{202e}\"}"])];
    assert!(written(&mut table, &rows).starts_with("a\\n\\u{1b}\n"));
    table.turn_vertical();
    assert_eq!(written(&mut table, &rows).lines().last(), Some(r#"a\n\u{1b}."\u{7}"  \r\u{9b}\u{202e}"#));
}

#[test]
fn an_empty_result_shows_its_names_at_any_width() {
    for (width, expected) in [(13, ["first  second", "─────  ──────"]), (12, ["first,", "second"])]
    {
        let mut out = Vec::new();
        table(&[("first", Text), ("second", Text)], width).write_names(&mut out).unwrap();
        assert_lines(&String::from_utf8(out).unwrap(), &expected);
    }
}

fn any_text() -> impl Strategy<Value = String> {
    prop_oneof!["[a-c ,]{0,60}", "[a 東🚀❤\u{fe0f}\u{308}\u{200d}\n\t\r\u{1b}\u{9b}]{0,12}", "(?s).{0,50}"]
}

/// Returns columns, and batches of rows for them.
fn any_result() -> impl Strategy<Value = (Vec<(String, ColumnKind)>, Vec<Vec<Row>>)> {
    let column = (any_text(), prop::sample::select(vec![Text, Unbroken, Number]));
    prop::collection::vec(column, 1..4).prop_flat_map(|columns| {
        let row = prop::collection::vec(prop::option::of(any_text()), columns.len());
        (Just(columns), prop::collection::vec(prop::collection::vec(row, 0..3), 1..3))
    })
}

fn without_spaces(text: &str) -> String {
    text.replace([' ', '\n'], "")
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn no_line_exceeds_the_width_or_has_a_control_character((columns, batches) in any_result(), width in 8..200usize) {
        let mut table = Table::new(columns.iter().map(|(name, kind)| (name.as_str(), *kind)), width, false);
        for batch in &batches {
            for line in written(&mut table, batch).split('\n') {
                prop_assert!(line.width() <= width && !line.contains(char::is_control), "{line:?}");
            }
        }
    }

    #[test]
    fn the_vertical_layout_loses_no_character((columns, batches) in any_result(), width in 12..200usize) {
        let mut table = Table::new(columns.iter().map(|(name, kind)| (name.as_str(), *kind)), width, false);
        table.turn_vertical();
        for row in batches.concat() {
            let fields = columns.iter().zip(&row).map(|((name, _), value)| sanitize_name(name) + &cell_text(value.as_deref()));
            let expected: String = fields.collect();
            let text = written(&mut table, &[row]);
            prop_assert_eq!(without_spaces(text.split_once('\n').unwrap().1), without_spaces(&expected));
        }
    }

    #[test]
    fn wrapping_drops_only_line_feeds(text in any_text(), width in 0..40usize) {
        prop_assert_eq!(wrap(&text, width).concat(), text.replace('\n', ""));
    }
}
