//! Parses record ids from the output of SQL engines. Does no I/O.
//!
//! A misread id would permanently erase the wrong row, so all ambiguous input is rejected.

use serde_json::{Deserializer, Value};

const COLUMN: &str = "_record";

/// Parses one id per line, with an optional `_record` header, or JSON with the key `_record`. Returns the ids sorted
/// and deduplicated.
pub(crate) fn parse(text: &str) -> Result<Vec<u64>, String> {
    let mut ids =
        if text.trim_start().starts_with(['[', '{']) { parse_json(text) } else { parse_lines(text) }?;
    ids.sort_unstable();
    ids.dedup();
    Ok(ids)
}

fn parse_lines(text: &str) -> Result<Vec<u64>, String> {
    let lines =
        text.lines().map(|line| line.trim().trim_matches('"')).zip(1..).filter(|(line, _)| !line.is_empty());
    let mut lines = lines.peekable();
    lines.next_if(|(line, _)| *line == COLUMN);
    let shown = |line: &str| line.chars().take(40).collect::<String>();
    lines
        .map(|(line, line_number)| {
            parse_id(line)
                .ok_or_else(|| format!("line {line_number} is not a value of {COLUMN}: {:?}", shown(line)))
        })
        .collect()
}

fn parse_json(text: &str) -> Result<Vec<u64>, String> {
    let mut ids = Vec::new();
    for value in Deserializer::from_str(text).into_iter() {
        let rows = match value.map_err(|error| format!("the input is not JSON: {error}"))? {
            Value::Array(rows) => rows,
            row => vec![row],
        };
        for row in rows {
            let cell = if row.is_object() { row.get(COLUMN) } else { Some(&row) };
            // Some engines put long numbers into quotes.
            let id = cell.and_then(|cell| cell.as_u64().or_else(|| parse_id(cell.as_str()?)));
            let id = id.ok_or_else(|| format!("row {} has no integer in {COLUMN}", ids.len() + 1))?;
            ids.push(id);
        }
    }
    Ok(ids)
}

fn parse_id(text: &str) -> Option<u64> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forms_of_engines_are_read() {
        let json = r#"[{"_record":7,"id":1}, {"_record":"3"}]"#;
        for text in [
            "7\n3\n7",
            "_record\r\n3\r\n\r\n7\r\n",
            "\"_record\"\n\"7\"\n 3",
            "[7, 3]",
            json,
            "{\"_record\":3}\n{\"_record\":7}",
        ] {
            assert_eq!(parse(text), Ok(vec![3, 7]), "{text}");
        }
        assert_eq!((parse(""), parse("[]\n")), (Ok(Vec::new()), Ok(Vec::new())));
    }

    #[test]
    fn what_could_be_another_column_or_is_cut_short_is_rejected() {
        for text in [
            "id\n7",
            "7,3",
            "7|3",
            "7 3",
            "1,000",
            "7.0",
            "-7",
            "+7",
            "NULL",
            "│ 7 │",
            "[{\"id\":7}]",
            "[7, 3",
            "[7.5]",
            "7\n_record",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
