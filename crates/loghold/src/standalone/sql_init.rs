//! `loghold sql-init`: prints the setup code that a SQL engine needs to read the chunks with the right types and with
//! partition pruning.
//!
//! A data directory is rejected if an engine would interpret its path as a glob pattern.

use std::path::PathBuf;

use cli::args::lease::{SqlEngine, SqlInitArguments};
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::output::print;
use cli::text::sql::sql_literal;

const DUCKDB: &str = include_str!("sql_init/duckdb.sql");
const POLARS: &str = include_str!("sql_init/polars.py");
const DATAFUSION: &str = include_str!("sql_init/datafusion.py");
/// Templates that attach the Iceberg catalog of a running server.
const ATTACH: &str = include_str!("sql_init/attach.sql");
const ATTACH_IN_PYTHON: &str = include_str!("sql_init/attach.py");

/// The environment variable in which `loghold with` passes its child process the path of the list of leased chunk
/// files.
const FILES_VARIABLE: &str = "LOGHOLD_FILES_JSON";

/// The Hive-style partition directories between a dataset's directory and a table's file.
const PARTITION_GLOB: &str = "first_block=*/last_block=*/chunk=*";

pub(crate) fn run(arguments: &SqlInitArguments, settings: &Settings) -> CommandResult<Exit> {
    if let Some(url) = &arguments.attach {
        let url = url.as_str().trim_end_matches('/');
        let text = match arguments.engine {
            SqlEngine::Duckdb => ATTACH.replace("'@URL@'", &sql_literal(url)),
            SqlEngine::Polars | SqlEngine::Datafusion => {
                ATTACH_IN_PYTHON.replace("\"@URL@\"", &python_literal(url))
            }
        };
        return print(|out| out.write_all(text.as_bytes()));
    }
    settings.manager_options()?;
    let dirs = settings.data_dirs().iter().map(absolute_dir).collect::<CommandResult<Vec<String>>>()?;
    let text = match arguments.engine {
        SqlEngine::Duckdb => duckdb_script(&dirs, std::env::var(FILES_VARIABLE).ok().as_deref()),
        SqlEngine::Polars => POLARS.replace("@DIRS@", &python_list(&dirs)),
        SqlEngine::Datafusion => DATAFUSION.replace("@DIRS@", &python_list(&dirs)),
    };
    print(|out| out.write_all(text.as_bytes()))
}

fn absolute_dir(dir: &PathBuf) -> CommandResult<String> {
    let shown = dir.display();
    let path = std::path::absolute(dir)
        .map_err(|error| CommandError::io(format!("resolving the path {shown}"), &error))?;
    let text = path.to_str().ok_or_else(|| {
        CommandError::usage(format!("the path {shown} is not UTF-8, which engines require"))
    })?;
    if text.contains(['*', '?', '[', ']', '{', '}']) {
        return Err(CommandError::usage(format!(
            "the path {shown} contains one of * ? [ ] {{ }}, which engines interpret as glob patterns"
        )));
    }
    Ok(text.trim_end_matches('/').to_string())
}

/// Returns the SQL macros. Inside `loghold with`, it also sets a SQL variable to the leased files.
fn duckdb_script(dirs: &[String], files: Option<&str>) -> String {
    let globs: Vec<String> = dirs
        .iter()
        .map(|dir| {
            let start = sql_literal(&format!("{dir}/dataset_id="));
            let middle = sql_literal(&format!("/{PARTITION_GLOB}/"));
            format!("{start} || loghold_dataset(dataset) || {middle} || table_name || '.parquet'")
        })
        .collect();
    let hidden: Vec<String> = dirs.iter().map(|dir| sql_literal(&format!("{dir}/.hidden/*"))).collect();
    // The generated SQL macros have one chunk glob per data directory. `DuckDB` fails unless at least one of the globs
    // matches a file.
    let text = DUCKDB.replace("@GLOBS@", &sql_list(&globs)).replace("@HIDDEN@", &sql_list(&hidden));
    let Some(files) = files else { return text };
    let list = sql_literal(files);
    let read = format!("read_json({list}, format = 'array', columns = {{path: 'VARCHAR'}})");
    format!("{text}SET VARIABLE loghold_files = (SELECT list(path) FROM {read});\n")
}

/// Returns a SQL list, or the item itself if there is only one.
fn sql_list(items: &[String]) -> String {
    match items {
        [item] => item.clone(),
        items => format!("[{}]", items.join(",\n       ")),
    }
}

fn python_list(dirs: &[String]) -> String {
    let texts: Vec<String> = dirs.iter().map(|dir| python_literal(dir)).collect();
    format!("[{}]", texts.join(", "))
}

/// Quotes a Python string literal. JSON strings are valid in Python too.
fn python_literal(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_directories_cannot_leave_their_quotes() {
        let dirs = ["/it's".to_string(), "/a\"\\b".to_string()];
        assert!(duckdb_script(&dirs, Some("/x'y")).contains("read_json('/x''y'"));
        assert!(duckdb_script(&dirs, None).contains("'/it''s/dataset_id='"));
        assert_eq!(python_list(&dirs), r#"["/it's", "/a\"\\b"]"#);
    }

    #[test]
    fn a_directory_that_is_a_pattern_is_rejected() {
        assert_eq!(absolute_dir(&"/data/*".into()).unwrap_err().exit, Exit::Usage);
        assert_eq!(absolute_dir(&"/data/".into()).unwrap(), "/data");
    }
}
