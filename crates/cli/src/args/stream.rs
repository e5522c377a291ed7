//! Arguments of the client commands for named streams: `append`, `tail`, `streams`, `stream`, `query`, `sql` and
//! `backup`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand, ValueEnum, ValueHint};
use quantity::parse_duration;
use streams::Setting;
use url::Url;

use crate::args::dir::dir_parser;

/// The default address of `loghold serve DIR`.
pub const DEFAULT_SERVER: &str = "http://127.0.0.1:9700";

const SERVER_HEADING: &str = "Server options";

const TOKEN_HELP: &str = "Authenticate with the token in this file [default: LOGHOLD_HTTP_TOKEN, or the file \
     LOGHOLD_HTTP_TOKEN_FILE]";

pub(crate) const APPEND_HELP: &str = "\
The input is JSON (an object, an array, JSON Lines or pretty-printed values), CSV with a header row, or text lines, \
optionally compressed with gzip or zstd. A file may also be Parquet, in which case new columns get its types. \
The first append creates the stream and its table.

Files are validated first, so nothing is appended if one has an error, or a value that does not fit its column. \
Records from a pipe are appended as they arrive, and an error reports how many were appended. A header finds \
existing columns as SQL does, and key=value directories become columns.

A file is loaded once: the same command again sends only new files and new records. A file whose records the \
stream may have already, such as a copy or a second export, is refused by name, and the others are loaded. A \
directory is read recursively in name order, skipping hidden files, READMEs, checksums and markers such as \
_SUCCESS. With --resume, files may still grow, rotate or get compressed, as for a command that cron runs. \
--follow does the same until it is stopped.

Examples:
  loghold append clicks clicks.json.gz
  loghold append orders orders.csv
  loghold append orders export.txt --delimiter ';' --encoding windows-1251 --dry-run
  loghold append events history/ --table-only
  loghold append logs /var/log/nginx --follow --parse --filename file
  tail -F app.log | loghold append app --format lines";

pub(crate) const QUERY_HELP: &str = "\
The query runs on the server, and sees every acknowledged record. The SQL dialect is DataFusion's, with \
additions from DuckDB; `loghold sql` runs DuckDB itself. SHOW TABLES lists the tables, and DESCRIBE NAME shows a \
table's columns.

On a terminal, the table is fitted to the window, and wide rows are printed vertically, one field per line. \
-o vertical forces that layout.

-o json, jsonl, csv and parquet export the rows in those formats. -o sheet is CSV for spreadsheets, which would take some \
text for formulas or numbers. -o raw prints only tab-separated values.

On a terminal, `loghold query` without SQL opens an interactive prompt with completion. Its history is saved \
in ~/.local/state/loghold/sql_history, or under XDG_STATE_HOME.

Examples:
  loghold query 'SELECT customer.city, sum(total) FROM orders GROUP BY ALL'
  loghold query -o parquet 'SELECT * FROM orders' > orders.parquet";

pub(crate) const SQL_HELP: &str = "\
Requires duckdb 1.4 or later on the PATH, with the extensions iceberg, avro and httpfs. The query runs on this \
machine, with all stream tables attached as the catalog lh. To run SQL on the server instead, without \
installing anything, use `loghold query`. The exit code is DuckDB's, or 127 if duckdb is not found.

If the server runs with --keys, set LOGHOLD_CATALOG_KEY to ACCESS_KEY:SECRET.

Example:
  loghold sql 'SELECT count(*), sum(total) FROM orders'";

const PIN_HELP: &str = "\
Types, with their aliases:
  text                string, varchar
  json                any JSON value
  bool                boolean
  long                bigint: a 64-bit integer
  double              a 64-bit floating-point number
  decimal(P,S)        P digits, S of them after the decimal point
  date                a calendar date
  time                timestamptz: a timestamp with time zone, not a time of day
  local_time          timestamp: a timestamp without time zone

Types that parse a string:
  fields(FORMAT)      json, logfmt, access_log, syslog, cri, or a pattern with <name> for a field and <_> to skip one
  date(FORMAT)        strftime directives, such as %d.%m.%Y
  timestamp(FORMAT)   the same, with a time of day
  time in ZONE        local times of a zone such as Europe/Berlin; also time(FORMAT) in ZONE
  double(1.234,5)     numeric strings with a decimal comma; double(1,234.5) for a decimal point

Types that read a number as a count from 1970 on:
  time(UNIT)          s, ms, us or ns; also timestamp(UNIT)
  date(days)

The type auto removes a pin, and re-enables a dropped column. A pin never loses data: values that do not fit \
the type are kept in _rest.

Examples:
  loghold stream pin orders total 'decimal(18,2)'
  loghold stream pin web _text 'fields(access_log)'
  loghold stream pin app log 'fields(<time> <level> [<thread>] <message>)'
  loghold stream pin app log.time 'time in America/New_York'
  loghold stream pin bank Date 'date(%m/%d/%Y)'";

const DROP_COLUMN_HELP: &str = "\
The table is rewritten without the column's values, and they are also omitted from future rows. The log \
retains complete records according to the setting keep, so tail and Kafka consumers still receive the values.

Examples:
  loghold stream drop-column users profile.password
  loghold stream pin users profile.password auto     # re-enables the column";

const ERASE_HELP: &str = "\
Without --where, the command reads _record values from stdin: one per line, or the output of `loghold query` \
with -o json, jsonl or raw.

The command exits once the rows are gone from the table, and reports which deletions are still pending. \
Replaced files are deleted after the grace period. Consumers skip the records immediately. The log deletes \
their bytes once its named consumers have read past them, and keeps all other records. `loghold stream show` \
reports the progress.

Before you retry an erasure after a failover or a restore, run the query again: the _record numbers of lost \
records are reused.

Example:
  loghold stream erase orders --where \"email = 'a@example.com'\"";

pub(super) const ERASE_EVERYWHERE_HELP: &str = "\
The value matches whole values and whole words, in any case: ann@example.com spares joann@example.com. The \
receipt does not contain it.

The exit code is 0 if a second search finds nothing, and the server will delete the replaced files by itself. \
It is 4 if something is left, which the receipt names. To erase by a condition, use `loghold stream erase`.

Example:
  loghold erase --everywhere ann@example.com";

const SET_HELP: &str = "\
Settings:
  expire      table retention (TTL): an age since arrival such as 30d, a size such as 1TiB, or never
  keep        log retention for consumers; does not affect rows: an age, a size, unseen, or all
  seal-after  the maximum time until a record is flushed to the store

Settings that affect only Kafka clients:
  partitions           the topic's partition count; it can only increase
  cleanup-policy       delete; compact, which keeps the last record of each key; or compact,delete
  log-compaction       on, or off for a compacted topic that keeps its whole log
  compaction-lag       the age up to which a record is not compacted
  tombstone-retention  how long a tombstone stays after its first compaction
  batch-bytes          the maximum size of a producer batch
  unknown-schemas      refuse or accept a record whose schema id is unknown

After a recovery has lost which files were loaded, load-progress=default lets append send new files again.

Separate two limits with a comma. The value default reverts a setting to the server option of the same \
name. Stream settings are saved in the stream's directory and in the store, so they survive a failover.

Example:
  loghold stream set orders expire=30d keep=7d seal-after=10s";

pub(crate) const BACKUP_HELP: &str = "\
The backup contains a consistent snapshot of each stream: its log, consumers, settings and table. To restore \
it, copy it and serve the copy, because a server modifies its directory: `cp -a TO NEW_DIR`, then `loghold serve \
NEW_DIR`. The backup has its own store, so it does not affect the original.

Run the command on the server's machine, as the server's user, and with its credentials if the store is a bucket.

Example:
  loghold backup ./data /mnt/backups/monday";

#[derive(Debug, Args)]
pub struct BackupArguments {
    /// The data directory of `loghold serve DIR`
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
    pub dir: PathBuf,
    /// The backup directory, which must be empty or not exist
    #[arg(value_name = "TO", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
    pub to: PathBuf,
    /// Do not copy tables whose store is outside DIR. To restore such a backup, serve a copy with --take-over
    #[arg(long)]
    pub without_tables: bool,
}

/// How a command reaches the daemon.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = SERVER_HEADING)]
pub struct ServerArguments {
    /// The server's HTTP address: a URL, HOST:PORT, or a local port
    #[arg(long, value_name = "URL", env = "LOGHOLD_HTTP", hide_env_values = true, default_value = DEFAULT_SERVER, value_parser = parse_server)]
    pub server: Url,
    #[arg(help = TOKEN_HELP, long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub token_file: Option<PathBuf>,
}

/// How `status` and `top` reach a daemon, unless they are given a data directory.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = SERVER_HEADING)]
pub struct WatchedArguments {
    #[arg(
        help = "The server's HTTP address: a URL, HOST:PORT, or a local port [default without --data-dir: \
            LOGHOLD_HTTP, or 9700]"
    )]
    #[arg(long, value_name = "URL", value_parser = parse_server)]
    pub server: Option<Url>,
    #[arg(help = TOKEN_HELP, long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    token_file: Option<PathBuf>,
}

impl WatchedArguments {
    /// Returns the server to contact: `--server`, else the value of the environment variable, else the default.
    pub fn server(&self, variable: Option<&str>) -> Result<ServerArguments, String> {
        let server = match &self.server {
            Some(server) => server.clone(),
            None => parse_server(variable.unwrap_or(DEFAULT_SERVER))?,
        };
        Ok(ServerArguments { server, token_file: self.token_file.clone() })
    }
}

/// The stream that a command is about.
#[derive(Debug, Args)]
pub struct NamedStream {
    /// The stream name
    #[arg(value_name = "NAME", value_parser = parse_name)]
    pub name: String,
}

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub struct AppendArguments {
    #[command(flatten)]
    pub stream: NamedStream,
    /// Input files or directories, or - for stdin
    #[arg(value_name = "FILE", default_value = "-", value_hint = ValueHint::AnyPath)]
    pub files: Vec<PathBuf>,
    /// The input format; auto detects it from the file name, and then from the content
    #[arg(long, value_enum, default_value = "auto")]
    pub format: InputFormat,
    /// Append one record per element of the array at this path, such as Records or data.items
    #[arg(long, value_name = "PATH")]
    pub each: Option<intake::BatchPath>,
    /// For Parquet files exported from this stream: restore its keys, JSON types, formats and load progress
    #[arg(long, value_name = "STREAM")]
    pub like: Option<String>,
    /// Add each record's file name, as given, to this column
    #[arg(long, value_name = "COLUMN")]
    pub filename: Option<String>,
    /// Send all records of the files, also those that the stream already has
    #[arg(long, conflicts_with_all = ["resume", "follow", "as_known"])]
    pub again: bool,
    /// The files may still be written: a last record without its line break waits, and an invalid file stops no other
    #[arg(long)]
    pub resume: bool,
    /// Keep running, and append the lines that the files get, and new files; implies --resume
    #[arg(short, long, conflicts_with_all = ["complete", "as_known", "dry_run", "strict", "like"])]
    pub follow: bool,
    /// With --resume, the files are finished, so a last record without its line break does not wait
    #[arg(long)]
    pub complete: bool,
    /// Take a refused file for the known one, and skip as many records as that had
    #[arg(long)]
    pub as_known: bool,
    /// Print the files, the columns and the values that would not fit, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Load files with values that do not fit their columns, with other columns than the table's, or with a cut last row
    #[arg(long, conflicts_with = "strict")]
    pub lenient: bool,
    /// Check a pipe like a file, and also refuse JSON whose keys look renamed
    #[arg(long)]
    pub strict: bool,
    /// Store the records in the table, and give them to no consumer, as for history
    #[arg(long)]
    pub table_only: bool,
    /// Retry timeout: fail if the server is unreachable or busy for this long
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    pub patience: Duration,
    #[command(flatten)]
    pub server: ServerArguments,
    #[command(flatten)]
    pub text: TextArguments,
}

/// The options of `append` that replace guesses about text.
#[derive(Debug, Args)]
#[command(next_help_heading = "Text and CSV")]
pub struct TextArguments {
    /// The encoding, such as windows-1251 or shift_jis [default: that of the byte order mark, or UTF-8]
    #[arg(long, value_name = "NAME")]
    #[expect(clippy::doc_markdown, reason = "this is the help")]
    pub encoding: Option<intake::Charset>,
    /// Ignore this many lines at the start of each file
    #[arg(long, value_name = "LINES", default_value = "0", hide_default_value = true)]
    pub skip: u64,
    /// Keep a stack trace in the record of its log event; REGEX matches the first line of each event [default: a timestamp or a level]
    #[arg(long, value_name = "REGEX", num_args = 0..=1, require_equals = true, default_missing_value = "auto")]
    #[arg(conflicts_with_all = ["each", "header", "columns", "delimiter", "escape"])]
    pub multiline: Option<intake::FirstLine>,
    /// Split the lines of a new stream into columns; FORMAT is that of `stream pin`, such as nginx [default: detected]
    #[arg(long, value_name = "FORMAT", num_args = 0..=1, require_equals = true, default_missing_value = "auto")]
    #[arg(conflicts_with_all = ["each", "header", "columns", "delimiter", "escape"])]
    pub parse: Option<String>,
    /// The first row of CSV is its header, whatever it looks like
    #[arg(long)]
    pub header: bool,
    /// The names of the columns, separated by commas, for CSV without a header; with --header, they replace it
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub columns: Vec<String>,
    /// The character between cells, such as ';', tab or '\x01' [default: detected]
    #[arg(long, value_name = "CHAR", value_parser = parse_delimiter)]
    pub delimiter: Option<u8>,
    /// The character before a quote within a quoted cell, such as Spark's '\'; that also decodes dumps of PostgreSQL and
    /// ClickHouse [default: another quote]
    #[expect(clippy::doc_markdown, reason = "this is the help")]
    #[arg(long, value_name = "CHAR", value_parser = parse_character)]
    pub escape: Option<u8>,
}

fn parse_delimiter(text: &str) -> Result<u8, String> {
    Some(parse_character(text)?)
        .filter(|byte| *byte != b'"')
        .ok_or_else(|| "a quote cannot separate cells".to_owned())
}

fn parse_character(text: &str) -> Result<u8, String> {
    let byte = match text {
        "tab" | r"\t" => Some(b'\t'),
        "space" => Some(b' '),
        "backslash" | r"\\" => Some(b'\\'),
        _ if text.len() == 1 => text.bytes().next(),
        _ => text.strip_prefix(r"\x").and_then(|digits| u8::from_str_radix(digits, 16).ok()),
    };
    byte.filter(|byte| byte.is_ascii() && !b"\r\n".contains(byte))
        .ok_or_else(|| r"expected one ASCII character, tab, space, or a code such as \x01".to_owned())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum InputFormat {
    Auto,
    #[value(alias = "jsonl", alias = "ndjson")]
    Json,
    #[value(alias = "tsv")]
    Csv,
    #[value(alias = "text")]
    Lines,
}

#[derive(Debug, Args)]
pub struct TailArguments {
    #[command(flatten)]
    pub stream: NamedStream,
    /// Wait for new records until ^C
    #[arg(short, long)]
    pub follow: bool,
    /// Start with the last N records [default: 10]
    #[arg(short = 'n', long, value_name = "N")]
    pub lines: Option<u64>,
    /// Resume from this consumer's position, and commit the printed records. A new consumer starts at the first record,
    /// or at -n
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    pub consumer: Option<String>,
    #[command(flatten)]
    pub server: ServerArguments,
}

#[derive(Debug, Subcommand)]
pub enum StreamCommand {
    /// Show a stream's schema, settings and misfits (type mismatches)
    Show {
        #[command(flatten)]
        stream: NamedStream,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Override a column's type, or parse its strings; existing rows are rewritten
    #[command(after_help = PIN_HELP)]
    Pin {
        #[command(flatten)]
        stream: NamedStream,
        #[arg(help = "The field's path in a record, such as total or items[].qty")]
        #[arg(required_unless_present = "cancel")]
        column: Option<String>,
        #[arg(
            help = "text, json, bool, long, double, decimal(P,S), date, time, local_time, or a parsing type \
                listed below"
        )]
        #[arg(value_name = "TYPE", required_unless_present = "cancel")]
        kind: Option<String>,
        /// Cancel the stream's unfinished pins, and delete their files
        #[arg(long, conflicts_with = "column")]
        cancel: bool,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Remove a column's existing and future values from the table
    #[command(after_help = DROP_COLUMN_HELP)]
    DropColumn {
        #[command(flatten)]
        stream: NamedStream,
        #[arg(help = "The field's path in a record, such as password or items[].price")]
        #[arg(value_name = "PATH")]
        column: String,
        /// Also remove the field from new records, and all present records from the log once its consumers have read them
        #[arg(long)]
        purge_log: bool,
        /// Skip the confirmation prompt
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Change stream settings: table retention (TTL), log retention and the seal interval
    #[command(after_help = SET_HELP)]
    Set {
        #[command(flatten)]
        stream: NamedStream,
        /// Settings such as expire=30d
        #[arg(value_name = "SETTING=VALUE", required = true, value_parser = parse_setting)]
        settings: Vec<Setting>,
        /// Skip the confirmation prompt if rows would be deleted
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Delete selected records permanently from the table, the store and the log
    #[command(after_help = ERASE_HELP)]
    Erase(EraseArguments),
    /// Make a table readable after data loss: rebuild lost files from the log, and discard unrecoverable rows and
    /// corrupt records
    AcceptLoss {
        #[command(flatten)]
        stream: NamedStream,
        /// Skip the confirmation prompt
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Add checksums and the index for text searches to the files of earlier versions; can be interrupted and repeated
    Index {
        #[command(flatten)]
        stream: NamedStream,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Resume a table that was paused after the server crashed twice while processing it
    Resume {
        #[command(flatten)]
        stream: NamedStream,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Remove a consumer, so that the log no longer retains records for it
    RmConsumer {
        #[command(flatten)]
        stream: NamedStream,
        /// The consumer name
        #[arg(value_parser = parse_name)]
        consumer: String,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Delete a stream with its records and its table
    Rm {
        #[command(flatten)]
        stream: NamedStream,
        /// Skip the confirmation prompt
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        server: ServerArguments,
    },
}

#[derive(Debug, Args)]
pub struct EraseArguments {
    #[command(flatten)]
    pub stream: NamedStream,
    /// Erase the rows that match this SQL condition [default: the _record values on stdin]
    #[arg(long = "where", value_name = "CONDITION", allow_hyphen_values = true)]
    pub condition: Option<String>,
    /// Show the number of matching rows and a sample, without erasing anything
    #[arg(long)]
    pub dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub server: ServerArguments,
}

#[derive(Debug, Args)]
pub struct EraseEverywhereArguments {
    /// The value, such as an email address; - reads it from stdin
    #[arg(long = "everywhere", value_name = "VALUE", allow_hyphen_values = true)]
    pub value: String,
    /// Show the matches by stream and column, without erasing anything
    #[arg(long)]
    pub dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub server: ServerArguments,
}

#[derive(Debug, Args)]
pub struct QueryArguments {
    #[arg(help = "The query [default: the SQL on stdin, or a prompt on a terminal]")]
    // A query may begin with a `--` comment, which is not a flag.
    #[arg(value_name = "SQL", allow_hyphen_values = true)]
    pub sql: Option<String>,
    /// Do not read or write the prompt's history file
    #[arg(long, env = "LOGHOLD_NO_HISTORY", hide_env_values = true, value_parser = FalseyValueParser::new())]
    pub no_history: bool,
    /// Bypass the server's cache of partial aggregates, as for a benchmark
    #[arg(long)]
    pub no_cache: bool,
    #[command(flatten)]
    pub server: ServerArguments,
}

#[derive(Debug, Args)]
pub struct SqlArguments {
    #[arg(help = "The query [default: the SQL on stdin, or DuckDB's shell on a terminal]")]
    // A query may begin with a `--` comment, which is not a flag.
    #[arg(allow_hyphen_values = true)]
    pub query: Option<String>,
    #[command(flatten)]
    pub server: ServerArguments,
}

/// Rejects only the names that would change the URL path of a request. The server does the full validation.
fn parse_name(text: &str) -> Result<String, String> {
    if matches!(text, "" | "." | "..") {
        return Err("a name may contain only letters, digits, and . _ -".to_owned());
    }
    Ok(text.to_owned())
}

fn parse_setting(text: &str) -> Result<Setting, String> {
    let (name, value) = text.split_once('=').ok_or("expected SETTING=VALUE, such as expire=30d")?;
    Setting::parse(name, value)
}

/// Parses `--server`. Also accepts the listen addresses of `serve --http`, because both options read `LOGHOLD_HTTP`.
fn parse_server(text: &str) -> Result<Url, String> {
    let text = text.trim();
    let full_url = match text.trim_start_matches(':').parse::<u16>() {
        Ok(port) => format!("http://127.0.0.1:{port}"),
        Err(_) if text.contains("://") => text.to_owned(),
        Err(_) => format!("http://{text}"),
    };
    let full_url = full_url.replace("://0.0.0.0", "://127.0.0.1").replace("://[::]", "://[::1]");
    let is_plain = |url: &Url| {
        matches!(url.scheme(), "http" | "https") && !url.authority().contains('@') && url.query().is_none()
    };
    let usage =
        || format!("expected a URL such as {DEFAULT_SERVER}; pass a token separately, with --token-file");
    Url::parse(&full_url).ok().filter(is_plain).ok_or_else(usage)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_a_url_or_a_listen_address() {
        for given in ["9700", ":9700", "127.0.0.1:9700", "0.0.0.0:9700", "http://127.0.0.1:9700/"] {
            assert_eq!(parse_server(given).unwrap().as_str(), "http://127.0.0.1:9700/");
        }
        assert_eq!(parse_server("https://logs.example/hold").unwrap().path(), "/hold");
        for wrong in ["", "ftp://host", "http://me:secret@host", "host:port"] {
            assert!(parse_server(wrong).is_err(), "{wrong}");
        }
    }
}
