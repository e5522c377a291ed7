//! `loghold sql`: becomes the `duckdb` on the PATH, attached to the daemon's catalog.

use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use url::Url;

use crate::args::OutputFormat;
use crate::args::settings::Settings;
use crate::args::stream::SqlArguments;
use crate::commands::sql_init::sql_text;
use crate::commands::stream::client::Client;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::runtime;
use crate::reports::table::StreamsReport;

const DUCKDB: &str = "duckdb";

/// The extensions that read a catalog. `iceberg` needs the other two.
const EXTENSIONS: [&str; 3] = ["httpfs", "avro", "iceberg"];

/// Has `ACCESS_KEY:SECRET` for a daemon with `--keys`. The engine reads it itself, so that no command line shows it.
const KEY_VARIABLE: &str = "LOGHOLD_CATALOG_KEY";

pub(crate) fn run(arguments: &SqlArguments, settings: &Settings) -> Outcome<Exit> {
    let client = Client::new(&arguments.server, settings)?;
    let StreamsReport { namespace, engines, needs_key, .. } = runtime()?.block_on(client.get(&[]))?;
    let catalog = engines
        .and_then(|engines| reachable(&engines, &client.server))
        .ok_or_else(|| client.foreign("it names no catalog"))?;
    expect_extensions()?;
    let has_key = std::env::var_os(KEY_VARIABLE).is_some_and(|key| !key.is_empty());
    if needs_key && !has_key {
        let hint = format!("put one of the daemon's --keys into {KEY_VARIABLE}, as ACCESS_KEY:SECRET");
        return Err(Failure::new(Exit::Error, format!("the catalog at {catalog} needs a key")).hint(hint));
    }
    let access = if has_key { with_key(&catalog) } else { "AUTHORIZATION_TYPE 'none'".to_owned() };
    // The engine takes one file of authorities, in place of those of the system.
    let trusted = settings.given.ca_file.last().filter(|_| catalog.starts_with("https:"));
    let trust = trusted
        .map(|file| format!("SET ca_cert_file = {}; ", sql_text(&file.to_string_lossy())))
        .unwrap_or_default();
    let setup = format!(
        "LOAD httpfs; LOAD avro; LOAD iceberg; {trust}ATTACH 'loghold' AS lh (TYPE iceberg, ENDPOINT {}, {access}); USE lh.\"{}\";",
        sql_text(&catalog),
        namespace.replace('"', "\"\"")
    );
    let mut duckdb = Command::new(DUCKDB);
    duckdb.args(["-cmd", &setup]).args(match settings.format {
        OutputFormat::Json => &["-json"][..],
        OutputFormat::Jsonl => &["-jsonlines"],
        OutputFormat::Raw => &["-list", "-noheader"],
        OutputFormat::Table => &[],
    });
    duckdb.args(arguments.query.iter().flat_map(|query| ["-c", query]));
    // The process is replaced, so the terminal, signals and the exit code are the engine's own.
    Err(not_started(&duckdb.exec()))
}

/// Returns the catalog's address. One that stands for all addresses of its machine gets the host of the API.
fn reachable(engines: &str, server: &Url) -> Option<String> {
    let mut url = Url::parse(engines).ok()?;
    if matches!(url.host_str(), Some("0.0.0.0" | "[::]")) {
        url.set_host(server.host_str()).ok()?;
    }
    Some(url.as_str().trim_end_matches('/').to_owned())
}

fn with_key(catalog: &str) -> String {
    let part = |number| format!("regexp_extract(getenv('{KEY_VARIABLE}'), '([^:]*):(.*)', {number})");
    let tokens = sql_text(&format!("{catalog}/v1/oauth/tokens"));
    format!("CLIENT_ID {}, CLIENT_SECRET {}, OAUTH2_SERVER_URI {tokens}", part(1), part(2))
}

/// Fails if an extension is missing. The engine would try to download it, and report a fault of the network.
fn expect_extensions() -> Outcome<()> {
    let query = "SELECT 'lacks ' || extension_name AS answer FROM duckdb_extensions() WHERE NOT installed AND NOT loaded";
    let asked = Command::new(DUCKDB).args(["-list", "-c", query]).stdin(Stdio::null()).output();
    let answer = asked.map_err(|error| not_started(&error))?.stdout;
    let answer = String::from_utf8_lossy(&answer);
    let is_missing = |name: &&str| answer.lines().any(|line| line.strip_prefix("lacks ") == Some(name));
    let missing: Vec<&str> = EXTENSIONS.into_iter().filter(is_missing).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let message = format!("DuckDB lacks extensions that it needs to read the tables: {}", missing.join(", "));
    Err(Failure::new(Exit::Error, message).hint(format!(
        "get them once with {}, or use `loghold query`, which needs no DuckDB",
        install_command(&missing)
    )))
}

fn install_command(extensions: &[&str]) -> String {
    format!("`duckdb -c 'INSTALL {}'`", extensions.join("; INSTALL "))
}

fn not_started(error: &io::Error) -> Failure {
    if error.kind() != ErrorKind::NotFound {
        return Failure::new(Exit::NotRunnable, format!("running {DUCKDB}: {error}"));
    }
    Failure::new(Exit::NoCommand, "there is no duckdb on the PATH").hint(format!(
        "`loghold query` answers SQL without it. Or get DuckDB with `pip install duckdb-cli`, `brew install duckdb` or from https://duckdb.org/install, and its \
         extensions with {}",
        install_command(&EXTENSIONS)
    ))
}
