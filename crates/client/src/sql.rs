//! `loghold sql`: replaces this process with the `duckdb` on the PATH, attached to the server's Iceberg catalog.

use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use api::reports::table::StreamsReport;
use cli::args::OutputFormat;
use cli::args::settings::Settings;
use cli::args::stream::SqlArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::text::sql::sql_literal;
use url::Url;

use crate::client::ApiClient;

const DUCKDB: &str = "duckdb";

/// The `duckdb` extensions for reading an Iceberg catalog. `iceberg` depends on the other two.
const EXTENSIONS: [&str; 3] = ["httpfs", "avro", "iceberg"];

/// The environment variable with `ACCESS_KEY:SECRET`, for a server that runs with `--keys`. `duckdb` reads the variable
/// itself, so the secret never appears on a command line.
const KEY_VARIABLE: &str = "LOGHOLD_CATALOG_KEY";

/// Replaces this process with `duckdb`, and therefore returns only on failure.
pub fn run(arguments: &SqlArguments, settings: &Settings) -> CommandResult<Exit> {
    let client = ApiClient::new(&arguments.server, settings)?;
    let StreamsReport { namespace, engines, needs_key, .. } =
        current_thread_runtime()?.block_on(client.get(&[]))?;
    let catalog = engines
        .and_then(|engines| catalog_url(&engines, &client.server))
        .ok_or_else(|| client.unexpected_response("the response names no catalog"))?;
    // DuckDB 2 has renamed the option, and prints a warning about the former name among the results.
    let url_option = if check_duckdb()?.starts_with("v1.") { "ENDPOINT" } else { "URI" };

    let has_key = std::env::var_os(KEY_VARIABLE).is_some_and(|key| !key.is_empty());
    if needs_key && !has_key {
        let hint = format!(
            "set {KEY_VARIABLE} to one of the server's --keys, as ACCESS_KEY:SECRET; a server with tokens needs that option"
        );
        return Err(
            CommandError::new(Exit::Error, format!("the catalog at {catalog} needs a key")).hint(hint)
        );
    }
    let access = if has_key { oauth_options(&catalog) } else { "AUTHORIZATION_TYPE 'none'".to_owned() };

    // DuckDB accepts only one CA file, which replaces the system's trust store.
    let trust = match settings.global.ca_file.last() {
        Some(file) if catalog.starts_with("https:") => {
            format!("SET ca_cert_file = {}; ", sql_literal(&file.to_string_lossy()))
        }
        _ => String::new(),
    };
    let setup = format!(
        "LOAD httpfs; LOAD avro; LOAD iceberg; {trust}ATTACH 'loghold' AS lh (TYPE iceberg, {url_option} {}, {access}); USE lh.\"{}\";",
        sql_literal(&catalog),
        namespace.replace('"', "\"\"")
    );

    let mut duckdb = Command::new(DUCKDB);
    duckdb.args(["-cmd", &setup]).args(match settings.format {
        OutputFormat::Json => &["-json"][..],
        OutputFormat::Jsonl => &["-jsonlines"],
        OutputFormat::Raw => &["-list", "-noheader"],
        OutputFormat::Table => &[],
    });
    if let Some(query) = &arguments.query {
        duckdb.args(["-c", query]);
    }
    // `exec` replaces this process, so DuckDB owns the terminal, the signals and the exit code.
    Err(spawn_error(&duckdb.exec()))
}

/// Returns the catalog's URL. A wildcard host (`0.0.0.0` or `[::]`) is replaced with the host of the HTTP API.
fn catalog_url(s3_endpoint: &str, server: &Url) -> Option<String> {
    let mut url = Url::parse(s3_endpoint).ok()?;
    if matches!(url.host_str(), Some("0.0.0.0" | "[::]")) {
        url.set_host(server.host_str()).ok()?;
    }
    Some(url.as_str().trim_end_matches('/').to_owned())
}

fn oauth_options(catalog: &str) -> String {
    let part = |number| format!("regexp_extract(getenv('{KEY_VARIABLE}'), '([^:]*):(.*)', {number})");
    let tokens = sql_literal(&format!("{catalog}/v1/oauth/tokens"));
    format!("CLIENT_ID {}, CLIENT_SECRET {}, OAUTH2_SERVER_URI {tokens}", part(1), part(2))
}

/// Returns the version of `duckdb`. Fails if an extension is missing: `duckdb` would otherwise try to download it, and
/// could report a confusing network error.
fn check_duckdb() -> CommandResult<String> {
    let query = "SELECT 'lacks ' || extension_name AS answer FROM duckdb_extensions() WHERE NOT installed AND NOT loaded \
                 UNION ALL SELECT 'version ' || version()";
    let output = Command::new(DUCKDB).args(["-list", "-c", query]).stdin(Stdio::null()).output();
    let stdout = output.map_err(|error| spawn_error(&error))?.stdout;
    let stdout = String::from_utf8_lossy(&stdout);
    let is_missing = |name: &&str| stdout.lines().any(|line| line.strip_prefix("lacks ") == Some(name));
    let missing: Vec<&str> = EXTENSIONS.into_iter().filter(is_missing).collect();
    if missing.is_empty() {
        return Ok(stdout
            .lines()
            .find_map(|line| line.strip_prefix("version "))
            .unwrap_or_default()
            .to_owned());
    }
    let message = format!("DuckDB lacks extensions that it needs to read the tables: {}", missing.join(", "));
    Err(CommandError::new(Exit::Error, message).hint(format!(
        "install them once with {}, or use `loghold query`, which does not need DuckDB",
        install_command(&missing)
    )))
}

fn install_command(extensions: &[&str]) -> String {
    format!("`duckdb -c 'INSTALL {}'`", extensions.join("; INSTALL "))
}

fn spawn_error(error: &io::Error) -> CommandError {
    if error.kind() != ErrorKind::NotFound {
        return CommandError::new(Exit::NotRunnable, format!("running {DUCKDB}: {error}"));
    }
    CommandError::new(Exit::NoCommand, "duckdb was not found on the PATH").hint(format!(
        "`loghold query` runs SQL without DuckDB. Or install DuckDB with `pip install duckdb-cli`, `brew \
         install duckdb` or from https://duckdb.org/install, and its extensions with {}",
        install_command(&EXTENSIONS)
    ))
}
