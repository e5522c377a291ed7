//! Quotes and parses SQL identifiers and literals as `PostgreSQL` does.

use datafusion::error::Result;

use crate::postgres::sql_error;

/// The keywords of `PostgreSQL` 15 that cannot be a name everywhere. Each has a blank on both sides.
pub const KEYWORDS: &str = " all analyse analyze and any array as asc asymmetric authorization between bigint binary bit \
    boolean both case cast char character check coalesce collate collation column concurrently constraint create cross \
    current_catalog current_date current_role current_schema current_time current_timestamp current_user dec decimal \
    default deferrable desc distinct do else end except exists extract false fetch float for foreign freeze from full \
    grant greatest group grouping having ilike in initially inner inout int integer intersect interval into is isnull \
    join lateral leading least left like limit localtime localtimestamp national natural nchar none normalize not \
    notnull null nullif numeric offset on only or order out outer overlaps overlay placing position precision primary \
    real references returning right row select session_user setof similar smallint some substring symmetric table \
    tablesample then time timestamp to trailing treat trim true union unique user using values varchar variadic \
    verbose when where window with xmlattributes xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse xmlpi \
    xmlroot xmlserialize xmltable ";

/// Returns a name as an identifier, in double quotes only if it needs them.
pub fn quote_ident(name: &str) -> String {
    let is_plain = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_')
        && !KEYWORDS.contains(&format!(" {name} "));
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// Returns a text as a string literal.
pub fn quote_literal(text: &str) -> String {
    let prefix = if text.contains('\\') { "E" } else { "" };
    format!("{prefix}'{}'", text.replace('\'', "''").replace('\\', "\\\\"))
}

/// Splits a qualified name such as `public."Orders"` into its names. Unless `is_strict`, other text may follow it.
///
/// # Errors
/// If the text is no qualified name.
pub fn parse_ident(text: &str, is_strict: bool) -> Result<Vec<String>> {
    let invalid = || sql_error("22023", format!("string is not a valid identifier: \"{text}\""));
    let mut names = Vec::new();
    let mut rest = text;
    loop {
        let (name, after) = first_name(rest.trim_ascii_start()).ok_or_else(invalid)?;
        names.push(name);
        let after = after.trim_ascii_start();
        match after.strip_prefix('.') {
            Some(next) => rest = next,
            None if after.is_empty() || !is_strict => return Ok(names),
            None => return Err(invalid()),
        }
    }
}

/// Returns the name that a text begins with, and the text after it.
fn first_name(text: &str) -> Option<(String, &str)> {
    let Some(mut rest) = text.strip_prefix('"') else {
        let is_letter = |ch: char| ch.is_ascii_alphabetic() || ch == '_' || !ch.is_ascii();
        let end = text.find(|ch: char| !(is_letter(ch) || ch.is_ascii_digit() || ch == '$'));
        let (name, rest) = text.split_at(end.unwrap_or(text.len()));
        return name.starts_with(is_letter).then(|| (name.to_ascii_lowercase(), rest));
    };
    let mut name = String::new();
    loop {
        let (part, after) = rest.split_once('"')?;
        name.push_str(part);
        match after.strip_prefix('"') {
            Some(next) => rest = next,
            None => return (!name.is_empty()).then_some((name, after)),
        }
        name.push('"');
    }
}
