//! Fetches the data for `status`, `top` and `debug bundle`, from local data directories or from a server's HTTP API.

use crate::args::stream::WatchedArguments;
use crate::commands::stream::client::Client;
use crate::operations::bundle::{Bundle, Gathering};
use crate::operations::context::Context;
use crate::operations::looking::{Looking, Seen};
use crate::process::exit::{Failure, Outcome};
use crate::process::runtime::runtime;
use data_manager::Hold;
use reqwest::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::time::Duration;

/// The timeout for each HTTP request.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Where the status comes from.
#[derive(Debug)]
pub(crate) enum Asked {
    /// Local data directories, accessed through the server that has them open, or directly if there is none.
    Directories,
    /// A server's HTTP API. `is_explicit` is false if `--server` was not given.
    Daemon { client: Box<Client>, is_named: bool },
}

#[derive(Debug, Deserialize)]
struct Overview {
    #[serde(flatten)]
    seen: Seen,
    #[serde(default)]
    has_streams: bool,
}

impl Asked {
    pub(crate) fn of(watched: &WatchedArguments, context: &Context) -> Outcome<Asked> {
        let is_named = watched.server.is_some();
        if is_named && !context.settings.given.data_dir.is_empty() {
            return Err(Failure::usage("--server and --data-dir contradict each other: give one of them"));
        }
        if !is_named && !context.settings.data_dirs().is_empty() {
            return Ok(Asked::Directories);
        }
        let server = watched
            .server(std::env::var("LOGHOLD_HTTP").ok().as_deref())
            .map_err(|reason| Failure::usage(format!("LOGHOLD_HTTP: {reason}")))?;
        let mut client = Client::new(&server, &context.settings)?;
        client.patience = Duration::ZERO;
        Ok(Asked::Daemon { client: Box::new(client), is_named })
    }

    pub(super) fn look(&self, context: &Context, operation: &Looking) -> Outcome<Seen> {
        let Asked::Daemon { client, is_named } = self else {
            let open: fn(&Context) -> Outcome<Hold> =
                if matches!(operation, Looking::Through) { Context::look } else { Context::glance };
            return context.access(open)?.ask(operation);
        };
        let result = runtime()?.block_on(async {
            let Overview { mut seen, has_streams } = match get(client, "overview", &[]).await {
                // A token with only the `monitor` scope may read the health status, but not the overview.
                Err(error) if client.has_connected() && error.message.contains("scope") => {
                    let status = get(client, "status", &[]).await.map_err(|_| error)?;
                    return Ok(Seen { status, fetched_bytes: 0, streams: None, tables: Vec::new() });
                }
                response => response?,
            };
            if has_streams {
                seen.streams = Some(get(client, "streams", &[("last-hour", "true")]).await?);
            }
            Outcome::Ok(seen)
        });
        result.map_err(|failure| with_hint(failure, client, *is_named))
    }

    /// Fetches the diagnostic bundle for a bug report.
    pub(crate) fn gather(&self, context: &Context) -> Outcome<Bundle> {
        let Asked::Daemon { client, is_named } = self else {
            return context.access(Context::look)?.ask(&Gathering);
        };
        runtime()?
            .block_on(get(client, "bundle", &[]))
            .map_err(|failure| with_hint(failure, client, *is_named))
    }
}

fn with_hint(failure: Failure, client: &Client, is_explicit: bool) -> Failure {
    if is_explicit || client.has_connected() {
        return failure;
    }
    Failure::usage(format!("no data directory is given, and {}", failure.message)).hint(
        "start `loghold serve DIR`, name a daemon with --server, or name a data directory with --data-dir",
    )
}

async fn get<T: DeserializeOwned>(client: &Client, path: &str, query: &[(&str, &str)]) -> Outcome<T> {
    client.ask(|| client.request_in_api(Method::GET, &[path], query).timeout(SILENCE_MAX)).await
}
