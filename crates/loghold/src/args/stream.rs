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
pub(crate) const DEFAULT_SERVER: &str = "http://127.0.0.1:9700";

const SERVER_HEADING: &str = "Server options";

const TOKEN_HELP: &str =
    "Send the token in this file [default: LOGHOLD_HTTP_TOKEN, or the file LOGHOLD_HTTP_TOKEN_FILE]";

pub(crate) const APPEND_HELP: &str = "\
The input is JSON (an object, an array, lines, or indented values), CSV with a header, or lines of text. It may be compressed with gzip or zstd. A file may also be Parquet, whose types become the types of new columns. The first append makes the stream and its table.

Files are checked first, so a fault in one appends nothing. Records from a pipe are appended as they come, and a failure says how many there were.

A directory stands for the files below it, sorted by name, except for hidden ones and those such as _SUCCESS. The stream remembers each file by its content, so --resume continues any interrupted load. Without it, a file is appended again.

Examples:
  loghold append clicks clicks.json.gz
  loghold append orders orders.csv
  loghold append events history/ --resume
  tail -F app.log | loghold append app --format lines";

pub(crate) const QUERY_HELP: &str = "\
The daemon answers, with every record that it has acknowledged. Write the SQL as for DuckDB. SHOW TABLES lists the tables, and DESCRIBE NAME the columns of one.

On a terminal, the table fits its width, and wide rows turn vertical, with one field on each line. -o vertical always prints them so.

-o json, jsonl, csv and parquet print the rows in these formats. -o raw prints only values, with a tab between them.

On a terminal, `loghold query` without SQL opens a prompt with completion. Its history is in ~/.local/state/loghold/sql_history, or below XDG_STATE_HOME.

Examples:
  loghold query 'SELECT customer.city, sum(total) FROM orders GROUP BY ALL'
  loghold query -o parquet 'SELECT * FROM orders' > orders.parquet";

pub(crate) const SQL_HELP: &str = "\
This runs the duckdb on the PATH, 1.4 or later, with its extensions iceberg, avro and httpfs. The tables of all streams are attached as lh. The exit code is DuckDB's, or 127 if there is no duckdb.

If the daemon has --keys, set LOGHOLD_CATALOG_KEY to ACCESS_KEY:SECRET.

Example:
  loghold sql 'SELECT count(*), sum(total) FROM orders'";

const PIN_HELP: &str = "\
Types that parse a string:
  fields(FORMAT)      json, logfmt, access_log, syslog, or a pattern with <name> for a field and <_> for the rest
  date(FORMAT)        strftime directives, such as %d.%m.%Y
  timestamp(FORMAT)   the same with a time of day
  double(1.234,5)     numbers in text with a decimal comma; double(1,234.5) with a point

The type auto removes a pin, and accepts a dropped column again. No pin loses a value.

Examples:
  loghold stream pin orders total 'decimal(18,2)'
  loghold stream pin web _text 'fields(access_log)'
  loghold stream pin app log 'fields(<level> [<thread>] <message>)'
  loghold stream pin bank Date 'date(%m/%d/%Y)'";

const DROP_COLUMN_HELP: &str = "\
The table is rewritten without the values, and later records lose them too. The log keeps each record whole for as long as the setting keep says, so tail and Kafka consumers still get them.

Examples:
  loghold stream drop-column users profile.password
  loghold stream pin users profile.password auto     # accepts it again";

const ERASE_HELP: &str = "\
Without --where, the input has values of the column _record: one on each line, or as `loghold query` prints them with -o json, jsonl or raw.

The command ends when the rows have left the table, and says what is still waiting. Replaced files go after the grace. Consumers skip the records at once. The log deletes them with all earlier ones, as soon as its consumers have passed them. `loghold stream show` has the progress.

Before you repeat an erasure after a take-over or a restore, run the query again. The number of a record that was lost goes to another one.

Example:
  loghold stream erase orders --where \"email = 'a@example.com'\"";

const SET_HELP: &str = "\
The settings are:
  expire      when rows leave the table: an age since their arrival such as 30d, a size such as 1TiB, or never
  keep        which sealed records stay in the log: an age, a size, unseen, or all
  seal-after  how long a record waits at most until it is in the store

Only Kafka's clients notice these:
  partitions      how many the topic has; the number can only grow
  cleanup-policy  delete; compact, which keeps every record in the log; or compact,delete
  batch-bytes     the largest batch that a producer may send

Two bounds are separated by a comma. The value default leaves a setting to the daemon's option of the same name. The stream stores its settings in its directory and in the store, so they survive a take-over.

Example:
  loghold stream set orders expire=30d keep=7d seal-after=10s";

pub(crate) const BACKUP_HELP: &str = "\
The copy has each stream as it was at one moment, with its log, its consumers, its settings and its table. `loghold serve TO` opens it. It has a store of its own, so it does not disturb the original.

Run this on the daemon's machine, as its user, and with its credentials if the store is a bucket.

Example:
  loghold backup ./data /mnt/backups/monday";

#[derive(Debug, Args)]
pub(crate) struct BackupArguments {
    /// The directory of `loghold serve DIR`
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
    pub(crate) dir: PathBuf,
    /// The directory for the copy, which is empty or missing
    #[arg(value_name = "TO", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
    pub(crate) to: PathBuf,
    /// Leave the tables in their store, if that is not in DIR. The copy then continues them with `serve TO --take-over`
    #[arg(long)]
    pub(crate) without_tables: bool,
}

/// How a command reaches the daemon.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = SERVER_HEADING)]
pub(crate) struct ServerArguments {
    /// The daemon's API: a URL, HOST:PORT, or a port of this machine
    #[arg(long, value_name = "URL", env = "LOGHOLD_HTTP", hide_env_values = true, default_value = DEFAULT_SERVER, value_parser = parse_server)]
    pub(crate) server: Url,
    #[arg(help = TOKEN_HELP, long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(crate) token_file: Option<PathBuf>,
}

/// How `status` and `top` reach a daemon, unless they are given a data directory.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = SERVER_HEADING)]
pub(crate) struct WatchedArguments {
    #[arg(
        help = "Ask the daemon at this URL, HOST:PORT or port [default without --data-dir: LOGHOLD_HTTP, or 9700]"
    )]
    #[arg(long, value_name = "URL", value_parser = parse_server)]
    pub(crate) server: Option<Url>,
    #[arg(help = TOKEN_HELP, long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    token_file: Option<PathBuf>,
}

impl WatchedArguments {
    /// Returns the server to contact: `--server`, else the value of the environment variable, else the default.
    pub(crate) fn server(&self, variable: Option<&str>) -> Result<ServerArguments, String> {
        let server = match &self.server {
            Some(server) => server.clone(),
            None => parse_server(variable.unwrap_or(DEFAULT_SERVER))?,
        };
        Ok(ServerArguments { server, token_file: self.token_file.clone() })
    }
}

/// The stream that a command is about.
#[derive(Debug, Args)]
pub(crate) struct NamedStream {
    /// The name of the stream
    #[arg(value_name = "NAME", value_parser = parse_name)]
    pub(crate) name: String,
}

#[derive(Debug, Args)]
pub(crate) struct AppendArguments {
    #[command(flatten)]
    pub(crate) stream: NamedStream,
    /// Files with records, directories of them, or - for stdin
    #[arg(value_name = "FILE", default_value = "-", value_hint = ValueHint::AnyPath)]
    pub(crate) files: Vec<PathBuf>,
    /// The format of the input; auto goes by the name of a file, and then by its beginning
    #[arg(long, value_enum, default_value = "auto")]
    pub(crate) format: InputFormat,
    /// Make a record of each element of the array at this path, such as Records or data.items
    #[arg(long, value_name = "PATH")]
    pub(crate) each: Option<intake::BatchPath>,
    /// The Parquet files were exported from this stream: restore the keys and the JSON types of its columns
    #[arg(long, value_name = "STREAM")]
    pub(crate) like: Option<String>,
    /// Send only the records of these files that the stream does not have yet
    #[arg(long)]
    pub(crate) resume: bool,
    /// Give up if the daemon is away or busy for longer than this
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    pub(crate) patience: Duration,
    #[command(flatten)]
    pub(crate) server: ServerArguments,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum InputFormat {
    Auto,
    #[value(alias = "jsonl", alias = "ndjson")]
    Json,
    #[value(alias = "tsv")]
    Csv,
    #[value(alias = "text")]
    Lines,
}

#[derive(Debug, Args)]
pub(crate) struct TailArguments {
    #[command(flatten)]
    pub(crate) stream: NamedStream,
    /// Wait for new records, until ^C
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Begin with the last N records [default: 10]
    #[arg(short = 'n', long, value_name = "N")]
    pub(crate) lines: Option<u64>,
    /// Continue after the position of this consumer, and commit what was printed. A new consumer begins with the first record, or where -n says
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    pub(crate) consumer: Option<String>,
    #[command(flatten)]
    pub(crate) server: ServerArguments,
}

#[derive(Debug, Subcommand)]
pub(crate) enum StreamCommand {
    /// Show the columns of a stream's table, and the values that did not fit them
    Show {
        #[command(flatten)]
        stream: NamedStream,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Choose the type of a column, or parse its text; rows that are there are written again
    #[command(after_help = PIN_HELP)]
    Pin {
        #[command(flatten)]
        stream: NamedStream,
        #[arg(help = "The path of the value in a record, such as total or items[].qty")]
        #[arg(required_unless_present = "cancel")]
        column: Option<String>,
        #[arg(
            help = "text, json, bool, long, double, decimal(P,S), date, time, local_time, or one of those below"
        )]
        #[arg(value_name = "TYPE", required_unless_present = "cancel")]
        kind: Option<String>,
        /// Stop the pins of this stream that are not finished, and remove their files
        #[arg(long, conflicts_with = "column")]
        cancel: bool,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Remove a column's old and future values from the table
    #[command(after_help = DROP_COLUMN_HELP)]
    DropColumn {
        #[command(flatten)]
        stream: NamedStream,
        #[arg(help = "The path of the value in a record, such as password or items[].price")]
        #[arg(value_name = "PATH")]
        column: String,
        /// Do not ask first
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Store when its rows expire, what its log keeps, and how soon it is sealed
    #[command(after_help = SET_HELP)]
    Set {
        #[command(flatten)]
        stream: NamedStream,
        /// Settings such as expire=30d
        #[arg(value_name = "SETTING=VALUE", required = true, value_parser = parse_setting)]
        settings: Vec<Setting>,
        /// Do not ask first if rows would be removed
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Erase some records from the table, the store and the log
    #[command(after_help = ERASE_HELP)]
    Erase(EraseArguments),
    /// Seal lost files again from the log, and give up the rest and damaged records, so that the table answers
    AcceptLoss {
        #[command(flatten)]
        stream: NamedStream,
        /// Do not ask first
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Let a table work again that was paused because the daemon had died twice in its work
    Resume {
        #[command(flatten)]
        stream: NamedStream,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Remove a consumer, so that the log stops keeping records for it
    RmConsumer {
        #[command(flatten)]
        stream: NamedStream,
        /// The name of the consumer
        #[arg(value_parser = parse_name)]
        consumer: String,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Remove a stream with its records and its table
    Rm {
        #[command(flatten)]
        stream: NamedStream,
        /// Do not ask first
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        server: ServerArguments,
    },
}

#[derive(Debug, Args)]
pub(crate) struct EraseArguments {
    #[command(flatten)]
    pub(crate) stream: NamedStream,
    /// Erase the rows for which this SQL is true [default: the records whose numbers are on stdin]
    #[arg(long = "where", value_name = "CONDITION", allow_hyphen_values = true)]
    pub(crate) condition: Option<String>,
    /// Show how many rows are selected and some of them, and erase nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask first
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) server: ServerArguments,
}

#[derive(Debug, Args)]
pub(crate) struct QueryArguments {
    #[arg(help = "The query [default: the SQL on stdin, or a prompt on a terminal]")]
    // A query may begin with a `--` comment, which is not a flag.
    #[arg(value_name = "SQL", allow_hyphen_values = true)]
    pub(crate) sql: Option<String>,
    /// Do not read or write the prompt's history file
    #[arg(long, env = "LOGHOLD_NO_HISTORY", hide_env_values = true, value_parser = FalseyValueParser::new())]
    pub(crate) no_history: bool,
    #[command(flatten)]
    pub(crate) server: ServerArguments,
}

#[derive(Debug, Args)]
pub(crate) struct SqlArguments {
    #[arg(help = "The query [default: the SQL on stdin, or DuckDB's shell on a terminal]")]
    // A query may begin with a `--` comment, which is not a flag.
    #[arg(allow_hyphen_values = true)]
    pub(crate) query: Option<String>,
    #[command(flatten)]
    pub(crate) server: ServerArguments,
}

/// Rejects only the names that would change the URL path of a request. The server does the full validation.
fn parse_name(text: &str) -> Result<String, String> {
    if matches!(text, "" | "." | "..") {
        return Err("a name has letters, digits, and . _ -".to_owned());
    }
    Ok(text.to_owned())
}

fn parse_setting(text: &str) -> Result<Setting, String> {
    let (name, value) = text.split_once('=').ok_or("a setting has the form expire=30d")?;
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
    let usage = || format!("a server has the form {DEFAULT_SERVER}, and a token is given by itself");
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
