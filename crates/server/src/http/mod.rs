//! The HTTP API: ingestion (native, OTLP, Elasticsearch), SQL, MCP, stream administration, the Schema Registry, the data
//! manager, metrics, health probes, and the web UI.
//!
//! - Authentication is in `authentication`. Authorization is in `route` (the scope of each route) and `context` (the
//!   scope check).
//! - Backpressure is in `body` and `intake` (request memory), `streams::record_stream` (response memory) and `state` (concurrency
//!   limits).

mod alerts;
pub(crate) mod chunks;
pub(crate) mod ingest;
mod mcp;
pub(crate) mod monitor;
mod otlp_schema;
mod query;
mod registry;
mod response;
mod routes;
pub(crate) mod routing;
pub(crate) mod standby;
mod state;
#[expect(clippy::needless_pass_by_value, reason = "all routes have one signature")]
mod streams;
mod ui;
mod views;

use std::sync::Arc;
use std::time::Duration;

use cli::process::stop_signal::wait_closed;
use data_manager::DataManagerImpl;
use host::locked;
use http_server::{Listener, Server};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::http::monitor::overview;
use crate::http::routing::context::ClientKind;
use crate::http::routing::openapi;
use crate::http::routing::router::Router;
use crate::http::state::ApiState;
use crate::http::state::history;
use crate::s3::IcebergRest;
use crate::state::ServerState;

/// How often the web UI is sent the server's state (the body of `/v1/overview`).
const OVERVIEW_INTERVAL: Duration = Duration::from_secs(1);

/// The HTTP API: shared state and router. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct HttpApi {
    api: Arc<ApiState>,
    router: Arc<Router>,
}

impl HttpApi {
    pub(crate) fn new(server: &Arc<ServerState>, rest: &Arc<IcebergRest>) -> HttpApi {
        let routes = routes::all();
        let api = Arc::new(ApiState::new(server, rest, openapi::document(&routes)));
        HttpApi { router: Arc::new(Router::new(routes, registry::routes(), &api)), api }
    }

    /// Serves the HTTP API port until the server shuts down.
    pub(crate) async fn serve_tcp(&self, listener: Option<TcpListener>) {
        if let Some(listener) = listener {
            self.serve(
                listener,
                &self.api.http_server,
                ClientKind::Network,
                self.api.server.shutdown_signal(),
            )
            .await;
        }
    }

    /// Serves CLI commands on the Unix socket, until the sender of `running` is dropped or the server shuts down.
    pub(crate) async fn serve_unix_socket(self, listener: UnixListener, running: watch::Receiver<()>) {
        self.serve(listener, &Server::default(), ClientKind::LocalUser, running).await;
    }

    async fn serve(
        &self,
        listener: impl Listener,
        server: &Server,
        client: ClientKind,
        running: watch::Receiver<()>,
    ) {
        let router = Arc::clone(&self.router);
        let handler = move |request, address| router.handle(request, client, address);
        let shutdown = async {
            tokio::select! {
                () = wait_closed(running) => {}
                () = wait_closed(self.api.server.shutdown_signal()) => {}
            }
        };
        server.serve_with_peer_address(listener, handler, shutdown).await;
    }

    /// Returns a task that publishes the events of a hold on `/v1/events`, until the hold is closed.
    pub(crate) fn publish_manager_events(
        &self,
        manager: &DataManagerImpl,
    ) -> impl Future<Output = ()> + use<> {
        self.api.events.publish_manager_events(manager)
    }

    /// Background task that records the samples for `/v1/history`, and sends the server's state (the body of
    /// `/v1/overview`) to its subscribers on `/v1/events`, if any. Never returns.
    pub(crate) async fn run_sampler(self) {
        let mut ticker = tokio::time::interval(OVERVIEW_INTERVAL);
        ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let ticks_per_sample = history::SAMPLE_INTERVAL.as_secs() / OVERVIEW_INTERVAL.as_secs();
        for tick in (0..ticks_per_sample).cycle() {
            ticker.tick().await;
            let api = Arc::clone(&self.api);
            if tick == 0 {
                let sample = overview::sample(&api);
                locked(&api.history).add(sample);
            }
            if api.events.has_overview_subscribers() {
                // Ignore a panic while sending the server's state to the subscribers of `/v1/events`: the next tick
                // sends it again.
                let _failed =
                    spawn_blocking(move || api.events.publish_overview(&overview::overview(&api))).await;
            }
        }
    }
}
