//! Fetches the data for `status`, `top` and `debug bundle`, from local data directories or from a server's HTTP API.

use std::time::Duration;

use api::chunk_operations::bundle::{Bundle, BundleOperation};
use api::chunk_operations::context::Context;
use api::chunk_operations::inspect::{StatusOperation, StatusSnapshot};
use cli::args::stream::WatchedArguments;
use cli::process::exit::{Cause, CommandError, CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use client::client::ApiClient;
use data_manager::DataManagerImpl;
use reqwest::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// The timeout for each HTTP request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Where the status comes from.
#[derive(Debug)]
pub(crate) enum StatusSource {
    /// Local data directories, accessed through the server that has them open, or directly if there is none.
    Directories,
    /// A server's HTTP API. `is_explicit` is false if `--server` was not given.
    Server { client: Box<ApiClient>, is_explicit: bool },
}

#[derive(Debug, Deserialize)]
struct Overview {
    #[serde(flatten)]
    seen: StatusSnapshot,
    #[serde(default)]
    has_streams: bool,
}

impl StatusSource {
    pub(crate) fn from_arguments(
        watched: &WatchedArguments,
        context: &Context,
    ) -> CommandResult<StatusSource> {
        let is_named = watched.server.is_some();
        if is_named && !context.settings.global.data_dir.is_empty() {
            return Err(CommandError::usage(
                "--server and --data-dir cannot be used together: give one of them",
            ));
        }
        if !is_named && !context.settings.data_dirs().is_empty() {
            return Ok(StatusSource::Directories);
        }
        let server = watched
            .server(std::env::var("LOGHOLD_HTTP").ok().as_deref())
            .map_err(|reason| CommandError::usage(format!("LOGHOLD_HTTP: {reason}")))?;
        let mut client = ApiClient::new(&server, &context.settings)?;
        client.retry_timeout = Duration::ZERO;
        Ok(StatusSource::Server { client: Box::new(client), is_explicit: is_named })
    }

    pub(super) fn fetch_status(
        &self,
        context: &Context,
        operation: &StatusOperation,
    ) -> CommandResult<StatusSnapshot> {
        let StatusSource::Server { client, is_explicit: is_named } = self else {
            let open: fn(&Context) -> CommandResult<DataManagerImpl> =
                if matches!(operation, StatusOperation::Through) {
                    Context::open_for_reading
                } else {
                    Context::open_unlocked
                };
            return context.access(open)?.run(operation);
        };

        let result = current_thread_runtime()?.block_on(async {
            let Overview { mut seen, has_streams } = match get(client, "overview", &[]).await {
                // A token with only the `monitor` scope may not read the full report at `/v1/overview`, so fall back to
                // the health status at `/v1/status`.
                Err(error) if error.cause == Cause::MissingScope => {
                    let status = get(client, "status", &[]).await.map_err(|_| error)?;
                    return Ok(StatusSnapshot {
                        status,
                        fetched_bytes: 0,
                        streams: None,
                        tables: Vec::new(),
                        alerts: Vec::new(),
                    });
                }
                response => response?,
            };
            if has_streams {
                seen.streams = Some(get(client, "streams", &[("last-hour", "true")]).await?);
            }
            CommandResult::Ok(seen)
        });
        result.map_err(|failure| with_usage_exit(failure, client, *is_named))
    }

    /// Fetches the diagnostic bundle for a bug report.
    pub(crate) fn fetch_bundle(&self, context: &Context) -> CommandResult<Bundle> {
        let StatusSource::Server { client, is_explicit: is_named } = self else {
            return context.access(Context::open_for_reading)?.run(&BundleOperation);
        };
        current_thread_runtime()?
            .block_on(get(client, "bundle", &[]))
            .map_err(|failure| with_usage_exit(failure, client, *is_named))
    }
}

/// A command that names no server, and finds none at the default address, lacks an argument.
fn with_usage_exit(failure: CommandError, client: &ApiClient, is_explicit: bool) -> CommandError {
    if is_explicit || client.has_connected() {
        return failure;
    }
    CommandError { exit: Exit::Usage, ..failure }
}

async fn get<T: DeserializeOwned>(
    client: &ApiClient,
    path: &str,
    query: &[(&str, &str)],
) -> CommandResult<T> {
    client.fetch_json(|| client.api_request(Method::GET, &[path], query).timeout(REQUEST_TIMEOUT)).await
}
