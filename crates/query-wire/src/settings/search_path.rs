//! The value of the setting `search_path`.

use crate::PostgresSession;
use crate::settings::definition::value_of;

/// Returns the schemas that a query's search path names, in order. A user name grants nothing and owns no schema, and
/// there are no temporary tables, so `$user` and `pg_temp` are left out.
pub fn search_path(session: &PostgresSession) -> Vec<String> {
    let mut schemas = value_of(session, "search_path").and_then(parse).unwrap_or_default();
    schemas.retain(|schema| !matches!(schema.as_str(), "" | "$user" | "pg_temp"));
    schemas
}

/// Parses identifiers that are separated by commas.
pub(crate) fn parse(path: &str) -> Option<Vec<String>> {
    let mut schemas = Vec::new();
    let mut rest = path.trim();
    while !rest.is_empty() {
        if !schemas.is_empty() {
            rest = rest.strip_prefix(',')?.trim_start();
        }
        let (schema, after) = if rest.starts_with('"') { quoted_name(rest)? } else { plain_name(rest)? };
        schemas.push(schema);
        rest = after.trim_start();
    }
    Some(schemas)
}

fn plain_name(text: &str) -> Option<(String, &str)> {
    let end = text.find(|next: char| next == ',' || next.is_whitespace()).unwrap_or(text.len());
    let (name, rest) = text.split_at(end);
    (end > 0).then(|| (name.to_ascii_lowercase(), rest))
}

/// Two quotes within the name stand for one.
fn quoted_name(mut text: &str) -> Option<(String, &str)> {
    let mut parts = Vec::new();
    while let Some(inside) = text.strip_prefix('"') {
        let (part, rest) = inside.split_once('"')?;
        parts.push(part);
        text = rest;
    }
    Some((parts.join("\""), text))
}
