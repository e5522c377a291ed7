//! Writes the query of `loghold view create --latest`: the current row of each Kafka key.
//!
//! The order of events is that of their append times. A recovery keeps those, but gives its records later ids.

use api::reports::stream::StreamReport;
use cli::process::exit::{CommandError, CommandResult};
use cli::terminal::output::print_message;
use quantity::counted;
use serde_json::{Map, Value};
use streams::table_of;

use crate::client::ApiClient;
use crate::query::query_rows;

/// How many of the newest rows show the keys and types of an `after` that is one column of JSON.
const SAMPLED_ROWS: usize = 10_000;

const NEWEST_FIRST: &str = "_appended_at DESC, _record DESC";

/// Where Debezium's envelope is: at the top of a value, or where the JSON converter puts it beside its schema.
const ENVELOPE_PREFIXES: [&str; 2] = ["", "payload."];

pub(crate) async fn sql_for(client: &ApiClient, name: &str) -> CommandResult<String> {
    let stream: StreamReport = client.get_stream(name).await?;
    let table = format!("\"{}\"", table_of(name));
    let (system, _) = query_rows(client, &format!("SELECT * FROM {table} LIMIT 0")).await?;
    let has = |name: &str| system.iter().any(|column| column.name == name);
    if !has("_key") {
        let error = CommandError::usage(format!("no record of {name} has a key yet"));
        return Err(error.hint("create the view once a Kafka producer has sent one"));
    }

    let is_envelope = |prefix: &&str| {
        let has = |key| stream.has_column(&format!("{prefix}{key}"));
        has("op") && has("source") && (has("after") || has("before"))
    };
    let envelope = ENVELOPE_PREFIXES.into_iter().find(is_envelope);
    // The id or the text of a key's schema changes when a column of the key is widened, but its JSON does not.
    let key = match envelope {
        _ if has("kafka$key_json") => "coalesce(\"kafka$key_json\", _key)",
        _ if has("_key_json") && !stream.has_column("_key_json") => "coalesce(_key_json, _key)",
        Some("payload.") => "coalesce(_key->>'payload', _key)",
        _ => "_key",
    };
    let newest = format!(
        "_record IN (SELECT _record FROM {table} WHERE _key IS NOT NULL\n    \
         QUALIFY row_number() OVER (PARTITION BY {key} ORDER BY {NEWEST_FIRST}) = 1)"
    );

    if !stream.expire.is_empty() {
        print_message(&format!(
            "warning: the rows of {name} expire ({}), so a key that has not changed since then leaves the view",
            stream.expire.join(", ")
        ));
    }

    let Some(prefix) = envelope else {
        let keyless = count(client, &table, "_key IS NULL").await?;
        if keyless > 0 {
            client
                .notes
                .note(&format!("warning: the view leaves out {} without a key", counted(keyless, "row")));
        }
        return Ok(format!("SELECT * FROM {table}\nWHERE {newest}\n  AND NOT _tombstone"));
    };

    let has_row = format!("t.{prefix}op IN ('c', 'r', 'u')");
    if count(client, &table, &format!("_key IS NULL AND {has_row}")).await? > 0 {
        let error = CommandError::usage(format!(
            "{name} has changes without a key, so their rows cannot be told apart"
        ));
        return Err(
            error.hint("give the source table a primary key, or set the connector's message.key.columns")
        );
    }
    let unread = count(client, &table, "_raw IS NOT NULL").await?;
    if unread > 0 {
        print_message(&format!(
            "warning: {} of {name} could not be read, and the view lacks a key whose newest change is one of them: \
             they are in the column _raw",
            counted(unread, "change")
        ));
    }

    let columns = source_columns(client, &stream, &table, &format!("{prefix}after")).await?;
    let [time, record] = ["_appended_at", "_record"].map(|column| {
        format!(
            "(SELECT {column} FROM {table} AS t WHERE t.{prefix}op = 't' ORDER BY {NEWEST_FIRST} LIMIT 1)"
        )
    });
    let follows_truncation = format!(
        "coalesce(_appended_at > {time}\n    OR (_appended_at = {time}\n      AND _record > {record}), true)"
    );
    Ok(format!(
        "SELECT {columns} FROM {table} AS t\nWHERE {newest}\n  AND {has_row}\n  AND {follows_truncation}"
    ))
}

async fn count(client: &ApiClient, table: &str, condition: &str) -> CommandResult<u64> {
    let (_, rows) =
        query_rows(client, &format!("SELECT count(*) FROM {table} AS t WHERE {condition}")).await?;
    Ok(rows.into_iter().flatten().flatten().find_map(|count| count.parse().ok()).unwrap_or(0))
}

/// Returns the expressions for the columns of the source table, which are within `after`.
async fn source_columns(
    client: &ApiClient,
    stream: &StreamReport,
    table: &str,
    after: &str,
) -> CommandResult<String> {
    let name = &stream.row.name;
    let within = stream.columns.iter().filter(|column| column.path.starts_with(&format!("{after}.")));
    let lacks_values = within.into_iter().any(|column| column.misfits > 0)
        || stream.notes.iter().any(|note| note.contains(&format!("of {after} went into _rest")));
    if lacks_values {
        print_message(&format!(
            "warning: the view lacks values that fit no column: `loghold stream show {name}` lists them"
        ));
    }

    match stream.columns.iter().find(|column| column.path == after).map(|column| column.kind.as_str()) {
        Some("json") => {}
        Some(_) => return Ok(format!("t.{after}.*")),
        None => {
            return Err(CommandError::usage(format!(
                "{name} has only deletions yet, so its columns are not known"
            )));
        }
    }

    print_message(&format!(
        "warning: {after} is one column of JSON, so the view has only the keys of its newest rows: after a change of the source \
         table, create it again with --replace"
    ));
    let sample = format!(
        "SELECT t.{after} FROM {table} AS t WHERE t.{after} IS NOT NULL ORDER BY _record DESC LIMIT {SAMPLED_ROWS}"
    );
    let (_, rows) = query_rows(client, &sample).await?;
    let rows = rows.into_iter().flatten().flatten();
    let rows: Vec<Map<String, Value>> = rows.filter_map(|json| serde_json::from_str(&json).ok()).collect();
    let mut keys: Vec<&String> = Vec::new();
    for key in rows.iter().flat_map(Map::keys) {
        if !keys.contains(&key) {
            keys.push(key);
        }
    }

    let column = |key: &String| {
        let values = || rows.iter().filter_map(|row| row.get(key)).filter(|value| !value.is_null());
        let types = [
            ("BOOLEAN", Value::is_boolean as fn(&Value) -> bool),
            ("BIGINT", Value::is_i64),
            ("DOUBLE", Value::is_number),
        ];
        let kind = types.into_iter().find(|(_, fits)| values().next().is_some() && values().all(fits));
        let text = format!("t.{after}->>'{}'", key.replace('\'', "''"));
        let value = kind.map_or_else(|| format!("({text})"), |(kind, _)| format!("CAST({text} AS {kind})"));
        format!("{value} AS \"{}\"", key.replace('"', "\"\""))
    };
    Ok(keys.into_iter().map(column).collect::<Vec<_>>().join(",\n  "))
}
