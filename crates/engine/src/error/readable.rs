//! Makes `DataFusion`'s messages readable. They name Arrow's types, and some end with a debug dump.

/// Arrow's types without parameters, and their names in SQL.
const SIMPLE_TYPES: [(&str, &str); 19] = [
    ("Utf8", "VARCHAR"),
    ("Utf8View", "VARCHAR"),
    ("LargeUtf8", "VARCHAR"),
    ("Int8", "TINYINT"),
    ("Int16", "SMALLINT"),
    ("Int32", "INTEGER"),
    ("Int64", "BIGINT"),
    ("UInt8", "UTINYINT"),
    ("UInt16", "USMALLINT"),
    ("UInt32", "UINTEGER"),
    ("UInt64", "UBIGINT"),
    ("Float16", "FLOAT"),
    ("Float32", "FLOAT"),
    ("Float64", "DOUBLE"),
    ("Date32", "DATE"),
    ("Date64", "DATE"),
    ("Boolean", "BOOLEAN"),
    ("BinaryView", "BLOB"),
    ("LargeBinary", "BLOB"),
];

/// Arrow's types that have parameters, and their names in SQL without them.
const PARAMETERIZED_TYPES: [(&str, &str); 14] = [
    ("Timestamp", "TIMESTAMP"),
    ("Time32", "TIME"),
    ("Time64", "TIME"),
    ("Duration", "INTERVAL"),
    ("Interval", "INTERVAL"),
    ("Decimal128", "DECIMAL"),
    ("Decimal256", "DECIMAL"),
    ("List", "LIST"),
    ("LargeList", "LIST"),
    ("FixedSizeList", "LIST"),
    ("FixedSizeBinary", "UUID"),
    ("Struct", "STRUCT"),
    ("Map", "MAP"),
    ("Dictionary", "DICTIONARY"),
];

/// Returns the first line of a message, with SQL's names for types and literals, up to where a debug dump begins.
pub(super) fn readable(message: &str) -> String {
    let line = message.lines().next().unwrap_or_default();
    // Of nested errors, the innermost one has the reason.
    let mut rest = line.rsplit("Error during planning: ").next().unwrap_or(line);
    let mut output = String::new();

    while let Some(first) = rest.chars().next() {
        let length = rest.find(|ch: char| !ch.is_alphanumeric() && ch != '_').unwrap_or(rest.len());
        let (word, after) = rest.split_at(length.max(first.len_utf8()));
        let sql_name =
            |types: &[(&str, &'static str)]| types.iter().find(|(arrow, _)| *arrow == word).map(|it| it.1);
        rest = after;
        match (parenthesized(after), sql_name(&SIMPLE_TYPES)) {
            // A literal, such as `Int64(1)` or `Utf8("a")`.
            (Some((value, after)), Some(_)) => {
                output.push_str(&value.replace('"', "'"));
                rest = after;
            }
            (None, Some(name)) => output.push_str(name),
            (Some((_, after)), None) if let Some(name) = sql_name(&PARAMETERIZED_TYPES) => {
                output.push_str(name);
                rest = after;
            }
            // A literal with its metadata, such as `Literal(Float64(0.1), None)`.
            (Some((inside, after)), None) if word == "Literal" => {
                output.push_str(&readable(inside.trim_end_matches(", None")));
                rest = after;
            }
            // The suffix of a column's internal label, as in `total#output2`.
            _ if word == "#" && (after.starts_with("output") || after.starts_with("element")) => {
                rest = after.trim_start_matches(char::is_alphanumeric);
            }
            _ if is_rust_type(word) && (after.starts_with('(') || after.starts_with(" {")) => break,
            _ => output.push_str(word),
        }
    }

    output.trim_end_matches([' ', '.', ',', ':', '(', '[']).to_owned()
}

fn is_rust_type(word: &str) -> bool {
    word.starts_with(|ch: char| ch.is_ascii_uppercase()) && word.contains(|ch: char| ch.is_ascii_lowercase())
}

/// Splits `(inside) after` at the matching parenthesis.
fn parenthesized(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix('(')?;
    let mut depth = 1;
    let end = text.find(|ch| {
        depth += i32::from(ch == '(') - i32::from(ch == ')');
        depth == 0
    })?;
    Some((text.get(..end)?, text.get(end + 1..)?))
}
