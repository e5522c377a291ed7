//! The HTTP API for operators and their programs: the web page, the state of the hold as JSON, metrics,
//! probes, a stream of events, and the log.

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

/// How often the page gets the whole state.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The API with its routes. Cloning is cheap.
#[derive(Clone, Debug)]
pub(super) struct Http {
    api: Arc<Api>,
    router: Arc<Router>,
}

impl Http {
    pub(super) fn new(daemon: &Arc<Daemon>, rest: &Arc<Rest>) -> Http {
        let routes = routes::all();
        let api = Arc::new(Api::new(daemon, rest, openapi::of(&routes)));
        Http { router: Arc::new(Router::new(routes, &api)), api }
    }

    /// Answers operators and their programs until the daemon stops.
    pub(super) async fn serve_operators(&self, listener: Option<TcpListener>) {
        if let Some(listener) = listener {
            self.serve(listener, &self.api.server, Client::Anybody, self.api.daemon.running()).await;
        }
    }

    /// Answers the commands of shells until the sender of `running` is dropped.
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
        let answer = move |request, address| router.answer(request, (client, address));
        let end = async {
            tokio::select! {
                () = end_of(running) => {}
                () = end_of(self.api.daemon.running()) => {}
            }
        };
        server.serve_peers(listener, answer, end).await;
    }

    /// Passes the events of a hold on, until it is closed.
    pub(super) fn follow(&self, hold: &Hold) -> impl Future<Output = ()> + use<> {
        self.api.events.follow(hold)
    }

    /// Takes samples for the history, and publishes the whole state while somebody watches. It never ends.
    pub(super) async fn keep_watching(self) {
        let mut looks = tokio::time::interval(LOOK_EVERY);
        looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let looks_a_sample = history::EVERY.as_secs() / LOOK_EVERY.as_secs();
        for look in (0..looks_a_sample).cycle() {
            looks.tick().await;
            let api = Arc::clone(&self.api);
            if look == 0 {
                let sample = overview::sample(&api);
                locked(&api.history).add(sample);
            }
            if api.events.is_watched() {
                // If it fails, the next look tries again.
                let _failed = spawn_blocking(move || api.events.show(&overview::overview(&api))).await;
            }
        }
    }
}
