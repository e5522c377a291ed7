//! Standby mode and failover: while another server owns the namespace, this server proxies its clients to the owner,
//! and waits to take over.
//!
//! A standby opens no stream, log or data manager. It keeps its sockets when it becomes the owner, so no connection is
//! rejected during a failover.

pub(crate) mod monitor;
mod probing;

use std::sync::Arc;
use std::time::Duration;

use budget::Budget;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::restart::{restart_as_fenced, was_fenced};
use cli::process::stop_signal::{Signals, StopSignal, wait_closed};
use cli::terminal::notes::Notes;
use host::{Clock, Disk};
use rustix::process::Signal;
use streams::{Endpoints, IfClaimed, Standby, StartRole};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::config::ServerConfig;
use crate::config::location::{is_store_outage, startup_error};
use crate::failover::monitor::FailoverMonitor;
use crate::http::standby::handle_request;
use crate::listeners::{CERTIFICATE_POLL_INTERVAL, Credentials, PerPort, Sockets};
use crate::postgres::reject_on_standby;
use crate::proxy::endpoints::{advertised_endpoints, loopback_endpoints};
use crate::proxy::{OwnerPorts, Port, ProxyRoute, proxy_tcp};

/// The delay before retrying a startup that failed because of a store outage.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// What a server does after checking who owns its namespace.
pub(crate) enum StartupAction {
    /// Start as the owner. If another server claims the namespace first, restart as a standby if `may_stand_by` is set,
    /// and fail otherwise.
    Start {
        may_stand_by: bool,
    },
    /// Failover: this server was a standby, and has claimed the namespace.
    Failover(Box<PromotedStandby>),
    Exit(Exit),
}

/// A standby that has claimed the namespace. Its proxy keeps clients waiting until the server has started.
pub(crate) struct PromotedStandby {
    pub(crate) sockets: Option<Sockets>,
    pub(crate) if_claimed: IfClaimed,
    /// Buffers a stop signal that arrives during the failover.
    pub(crate) stop: StopSignal,
    /// Whether the standby has already printed the server's startup message.
    pub(crate) has_reported: bool,
    /// Whether the listening sockets came from systemd (socket activation), which then also restarts the server.
    is_socket_activated: bool,
    local_ports: Arc<OwnerPorts>,
    route: watch::Sender<ProxyRoute>,
    running: watch::Sender<()>,
}

impl PromotedStandby {
    /// Completes the failover: routes the waiting clients to this server's own ports, and stops the proxy's listeners.
    pub(crate) fn complete_failover(self) -> StopSignal {
        // Point the proxy at this server's own ports before stopping its listeners. In the other order, a waiting
        // client could be rejected.
        self.route.send_replace(ProxyRoute::Forward(self.local_ports));
        drop(self.running);
        self.stop
    }
}

/// Runs as a standby for as long as another server owns the namespace. Calls `report` once clients can be served.
pub(crate) fn wait_for_ownership(
    config: &Arc<ServerConfig>,
    runtime: &Runtime,
    report: impl Fn(&Sockets) -> CommandResult<()>,
) -> CommandResult<StartupAction> {
    let Some(location) = config.location.as_ref().filter(|location| location.has_journal()) else {
        return Ok(StartupAction::Start { may_stand_by: false });
    };
    let credentials = Credentials::read(&config.auth)?;
    // Create the data directory if it is missing. An error is ignored here, and reported later when the streams open
    // the directory.
    drop(Disk::open(&location.dir));
    let mut standby = match Standby::choose_role(&location.node_config(config, None)?, &Clock::system())
        .map_err(startup_error)?
    {
        StartRole::Standalone => return Ok(StartupAction::Start { may_stand_by: false }),
        StartRole::Candidate => return Ok(StartupAction::Start { may_stand_by: true }),
        StartRole::Standby(standby) if !standby.can_follow() => {
            return Err(startup_error(standby.not_owner_error()));
        }
        StartRole::Standby(standby) => *standby,
    };
    let sockets = Sockets::open(config, &credentials, &Notes::new(&config.settings))?;
    let endpoints = advertised_endpoints(config, &sockets);
    if let Some(owner) = &standby.owner().endpoints {
        ensure_same_protection(&endpoints, owner)?;
    }
    standby.set_endpoints(endpoints);
    runtime.block_on(run_standby(standby, config, Arc::new(credentials), sockets, report))
}

/// Handles a startup error. After a store outage, a server that has already served clients restarts itself, because it
/// may have no supervisor to restart it.
pub(crate) fn handle_startup_error(
    error: CommandError,
    promoted: Option<Box<PromotedStandby>>,
    config: &ServerConfig,
    runtime: &Runtime,
) -> CommandResult<Exit> {
    let was_serving = was_fenced()
        || promoted.as_ref().is_some_and(|promoted| promoted.has_reported && !promoted.is_socket_activated);
    if !(was_serving && is_store_outage(&error)) {
        return Err(error);
    }
    Notes::new(&config.settings).print_line(&format!("{}; retrying", error.message));
    runtime.block_on(async {
        let mut stop = if let Some(promoted) = promoted { promoted.stop } else { StopSignal::listen()? };
        let exit = timeout(RESTART_DELAY, stop.received()).await.map_err(|_| restart_as_fenced())?;
        Ok(if exit == Exit::Terminated { Exit::Done } else { exit })
    })
}

/// Fails if the owner requires authentication or TLS and this standby does not, because an automatic failover would
/// then expose the data.
fn ensure_same_protection(local: &Endpoints, owner: &Endpoints) -> CommandResult<()> {
    if let Some(option) = local.protections_lacking(owner).first() {
        let message = format!(
            "the last owner of this namespace used {option}, and this server would serve its records \
             without that protection"
        );
        return Err(CommandError::usage(message).hint(format!(
            "give this server {option} too; to run without it, stop the owner, and add --take-over"
        )));
    }
    Ok(())
}

async fn run_standby(
    standby: Standby,
    config: &Arc<ServerConfig>,
    credentials: Arc<Credentials>,
    sockets: Sockets,
    report: impl Fn(&Sockets) -> CommandResult<()>,
) -> CommandResult<StartupAction> {
    let mut stop = StopSignal::listen()?;
    let mut hangups = Signals::listen(&[Signal::HUP])?;
    let route = watch::Sender::new(ProxyRoute::Wait {
        reason: "the owner has not responded yet".to_owned(),
        probe_error: None,
        since: None,
    });
    let running = watch::Sender::new(());
    let (bucket_error, bucket_errors) = watch::channel(None);

    let PerPort { s3, http, kafka, postgres } = sockets.listeners()?;
    let budget = Budget::new(config.memory());
    for (listener, port) in [(s3, Port::S3), (kafka, Port::Kafka)] {
        let close = |_, _| async {};
        tokio::spawn(proxy_tcp(
            listener,
            port,
            route.subscribe(),
            running.subscribe(),
            budget.connections,
            close,
        ));
    }

    let tls = credentials.tls.clone();
    let reject = move |client, reason| reject_on_standby(client, tls, reason);
    tokio::spawn(proxy_tcp(
        postgres,
        Port::Postgres,
        route.subscribe(),
        running.subscribe(),
        budget.connections,
        reject,
    ));

    let server = credentials.http_server(&budget).with_http2();
    let shared_credentials = Arc::clone(&credentials);
    let routes = route.subscribe();
    let is_running = running.subscribe();
    let shutdown = wait_closed(running.subscribe());
    let http_proxy = tokio::spawn(async move {
        let Some(listener) = http else { return };
        server
            .serve_with_peer_address(
                listener,
                move |request, address| {
                    handle_request(
                        Arc::clone(&shared_credentials),
                        routes.clone(),
                        bucket_errors.clone(),
                        is_running.clone(),
                        request,
                        address,
                    )
                },
                shutdown,
            )
            .await;
    });

    let notes = Notes::new(&config.settings);
    let mut has_reported = false;
    let on_ready = || {
        if !std::mem::replace(&mut has_reported, true) {
            report(&sockets)?;
            notes.note("clients can use these addresses in the same way as the owner's; ^C stops");
        }
        Ok(())
    };

    let endpoints = advertised_endpoints(config, &sockets);
    let mut monitor = Box::pin(
        FailoverMonitor::new(standby, config, endpoints, &route, bucket_error).until_claimed(on_ready),
    );
    let outcome = tokio::select! {
        claimed = &mut monitor => Ok(claimed?),
        exit = stop.received() => Err(exit),
        never = reload_credentials(&credentials, config, &mut hangups) => match never {},
    };

    let if_claimed = match outcome {
        Ok(if_claimed) => if_claimed,
        Err(exit) => {
            // `monitor`, the future that watches the owner, is no longer polled but must stay alive: it owns the proxy
            // connections of the in-flight requests.
            drop(running);
            sockets.stop_listening();
            drop(http_proxy.await);
            return Ok(StartupAction::Exit(if exit == Exit::Terminated { Exit::Done } else { exit }));
        }
    };

    drop(monitor);
    notes.note("failover: taking over the namespace");
    let local_ports = Arc::new(OwnerPorts::new(&loopback_endpoints(config, &sockets), config));
    let is_socket_activated = sockets.is_socket_activated;
    Ok(StartupAction::Failover(Box::new(PromotedStandby {
        sockets: Some(sockets),
        if_claimed,
        stop,
        has_reported,
        is_socket_activated,
        local_ports,
        route,
        running,
    })))
}

/// Reloads a standby's credentials on SIGHUP, and its certificate whenever that is renewed.
async fn reload_credentials(credentials: &Credentials, config: &ServerConfig, hangups: &mut Signals) -> ! {
    let notes = Notes::new(&config.settings);
    loop {
        if timeout(CERTIFICATE_POLL_INTERVAL, hangups.received()).await.is_err() {
            credentials.load_renewed_certificate(&config.auth);
            continue;
        }
        match Credentials::read(&config.auth) {
            Ok(newer) => {
                credentials.replace(newer);
                notes.note("reloaded the tokens and certificate");
            }
            Err(error) => notes.note(&error.message),
        }
    }
}
