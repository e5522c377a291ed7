//! The HTTP API: ingestion (native, OTLP, Elasticsearch), SQL, stream administration, the hold (chunk cache), metrics,
//! health probes, and the web UI.
//!
//! - Authentication is in `authentication`. Authorization is in `route` (the scope of each route) and `context` (the
//!   scope check).
//! - Backpressure is in `body` and `intake` (request memory), `log_stream` (response memory) and `state` (concurrency
//!   limits).

mod api;
mod append;
mod body;
mod call;
mod coverage;
#[expect(clippy::unnecessary_wraps, reason = "all routes have one signature")]
mod elastic;
mod endless;
mod envelope;
mod events;
mod given;
mod headers;
mod history;
#[expect(clippy::unnecessary_wraps, clippy::needless_pass_by_value, reason = "all routes have one signature")]
mod hold;
mod intake;
mod log;
mod log_stream;
mod memory_metrics;
mod metrics;
mod openapi;
mod otlp;
#[expect(clippy::unnecessary_wraps, clippy::needless_pass_by_value, reason = "all routes have one signature")]
mod overview;
mod page;
mod parameters;
mod permission;
mod process;
mod protocol;
mod query;
#[expect(clippy::unnecessary_wraps, clippy::needless_pass_by_value, reason = "all routes have one signature")]
mod ready;
#[cfg(test)]
mod reference;
mod reply;
mod route;
mod router;
mod routes;
mod settings;
pub(super) mod standby;
mod stream_metrics;
#[expect(clippy::needless_pass_by_value, reason = "all routes have one signature")]
mod streams;
mod upkeep;
mod wrapped;

use std::sync::Arc;
use std::time::Duration;

use data_manager::Hold;
use host::locked;
use http_server::{Listener, Server};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::process::stop_signal::end_of;
use crate::server::daemon::Daemon;
use crate::server::http::api::Api;
use crate::server::http::call::Client;
use crate::server::http::router::Router;
use crate::server::s3::Rest;

/// How often the web UI gets a new overview.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The HTTP API: shared state and router. Cloning is cheap.
#[derive(Clone, Debug)]
pub(super) struct Http {
    api: Arc<Api>,
    router: Arc<Router>,
}

impl Http {
    pub(super) fn new(server: &Arc<Daemon>, rest: &Arc<Rest>) -> Http {
        let routes = routes::all();
        let api = Arc::new(Api::new(server, rest, openapi::of(&routes)));
        Http { router: Arc::new(Router::new(routes, &api)), api }
    }

    /// Serves the HTTP API port until the server shuts down.
    pub(super) async fn serve_operators(&self, listener: Option<TcpListener>) {
        if let Some(listener) = listener {
            self.serve(listener, &self.api.server, Client::Anybody, self.api.daemon.running()).await;
        }
    }

    /// Serves CLI commands on the Unix socket, until the sender of `running` is dropped or the server shuts down.
    pub(super) async fn serve_shells(self, listener: UnixListener, running: watch::Receiver<()>) {
        self.serve(listener, &Server::default(), Client::OwnUser, running).await;
    }

    async fn serve(
        &self,
        listener: impl Listener,
        server: &Server,
        client: Client,
        running: watch::Receiver<()>,
    ) {
        let router = Arc::clone(&self.router);
        let handler = move |request, address| router.answer(request, client, address);
        let shutdown = async {
            tokio::select! {
                () = end_of(running) => {}
                () = end_of(self.api.daemon.running()) => {}
            }
        };
        server.serve_peers(listener, handler, shutdown).await;
    }

    /// Returns a task that publishes the events of a hold on `/v1/events`, until the hold is closed.
    pub(super) fn follow(&self, hold: &Hold) -> impl Future<Output = ()> + use<> {
        self.api.events.follow(hold)
    }

    /// Background task that samples `/v1/history`, and publishes the overview while there are subscribers. Never
    /// returns.
    pub(super) async fn keep_watching(self) {
        let mut ticker = tokio::time::interval(LOOK_EVERY);
        ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let ticks_per_sample = history::EVERY.as_secs() / LOOK_EVERY.as_secs();
        for tick in (0..ticks_per_sample).cycle() {
            ticker.tick().await;
            let api = Arc::clone(&self.api);
            if tick == 0 {
                let sample = overview::sample(&api);
                locked(&api.history).add(sample);
            }
            if api.events.is_watched() {
                // A failure is ignored, because the next tick retries.
                let _failed = spawn_blocking(move || api.events.show(&overview::overview(&api))).await;
            }
        }
    }
}
