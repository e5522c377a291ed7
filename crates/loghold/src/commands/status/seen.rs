//! `Seen`: everything that `status` and `top` show, and the two ways to ask for it.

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

/// A daemon that takes longer for an answer counts as silent.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Whom the command asks.
#[derive(Debug)]
pub(crate) enum Asked {
    /// The daemon that has the data directories, or else the directories themselves.
    Directories,
    /// A daemon's API. `is_named` is false if the command line has not named it.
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
        let server = watched.server(std::env::var("LOGHOLD_HTTP").ok().as_deref());
        let mut client = Client::new(
            &server.map_err(|why| Failure::usage(format!("LOGHOLD_HTTP: {why}")))?,
            &context.settings,
        )?;
        client.patience = Duration::ZERO;
        Ok(Asked::Daemon { client: Box::new(client), is_named })
    }

    pub(super) fn look(&self, context: &Context, looking: &Looking) -> Outcome<Seen> {
        let Asked::Daemon { client, is_named } = self else {
            let open: fn(&Context) -> Outcome<Hold> =
                if matches!(looking, Looking::Through) { Context::look } else { Context::glance };
            return context.access(open)?.ask(looking);
        };
        let seen = runtime()?.block_on(async {
            let Overview { mut seen, has_streams } = match get(client, "overview", &[]).await {
                // A token with the scope `monitor` gets only the health.
                Err(refused) if client.has_connected() && refused.message.contains("scope") => {
                    let status = get(client, "status", &[]).await.map_err(|_| refused)?;
                    return Ok(Seen { status, fetched_bytes: 0, streams: None, tables: Vec::new() });
                }
                answer => answer?,
            };
            if has_streams {
                seen.streams = Some(get(client, "streams", &[("last-hour", "true")]).await?);
            }
            Outcome::Ok(seen)
        });
        seen.map_err(|failure| with_hint(failure, client, *is_named))
    }

    /// Returns the document for a bug report.
    pub(crate) fn gather(&self, context: &Context) -> Outcome<Bundle> {
        let Asked::Daemon { client, is_named } = self else {
            return context.access(Context::look)?.ask(&Gathering);
        };
        runtime()?
            .block_on(get(client, "bundle", &[]))
            .map_err(|failure| with_hint(failure, client, *is_named))
    }
}

fn with_hint(failure: Failure, client: &Client, is_named: bool) -> Failure {
    if is_named || client.has_connected() {
        return failure;
    }
    Failure::usage(format!("no data directory is given, and {}", failure.message)).hint(
        "start `loghold serve DIR`, name a daemon with --server, or name a data directory with --data-dir",
    )
}

async fn get<T: DeserializeOwned>(client: &Client, path: &str, query: &[(&str, &str)]) -> Outcome<T> {
    client.ask(|| client.request_in_api(Method::GET, &[path], query).timeout(SILENCE_MAX)).await
}
